//! Registrations, renewals and other changes of an instance.

use std::sync::Arc;
use std::time::Duration;

use adapter::http::{HttpParams, StatusCode};
use adapter::{AdapterContext, Sender};
use cluster::acl::Caller;
use cluster::leases::{ChangeTarget, ClientScope, HeartbeatAnswer};
use model::Name;
use model::acl::{Access, Resource};
use model::instance::aliases::derived_metadata;
use model::instance::names::{application_name, lease_id};
use model::instance::{InstanceChangeV1, InstanceEditV1, InstanceRead, InstanceReply};
use model::row::{ClientKindV1, InstanceKeyV1, InstanceStatusV1, LeaseKeyV1, NameMap};
use model::rpc::{Request, RpcError};

use crate::catalog::{InstanceOrigin, ListedInstance, registration};
use crate::copy::{RegistryCopy, WriteSlot};
use crate::error::{EurekaError, EurekaResult};
use crate::instance::{Instance, parse_status};

/// Time for which an instance is critical before it is removed, unless a setting names another.
const REAP_AFTER: Duration = Duration::from_secs(60);
/// Longest time that a renewal looks for the leader, in milliseconds.
const RENEWAL_HOLD_MS: u64 = 1_000;

/// A request that changes an instance.
pub(crate) struct InstanceCall<'a> {
    pub(crate) context: &'a AdapterContext,
    pub(crate) sender: &'a Sender,
    pub(crate) caller: &'a Caller,
    /// `None` if the caller may read nothing, or the agent has no room for its copy.
    pub(crate) copy: Option<Arc<RegistryCopy>>,
    /// Name of the application, as it is listed.
    pub(crate) app: &'a str,
    pub(crate) id: &'a str,
    pub(crate) query: HttpParams,
}

impl InstanceCall<'_> {
    pub(crate) async fn register(&self, mut instance: Instance) -> EurekaResult<()> {
        let old = self.listed().await.filter(|old| old.origin == InstanceOrigin::Eureka);
        // In Eureka, only an override takes a registered instance out, or puts it back.
        if let Some(old) = &old
            && !old.own_status.is_failure()
            && !instance.status.is_failure()
        {
            instance.status = old.own_status;
        }
        if instance.dirty_ms == 0 {
            instance.dirty_ms = self.context.clock.wall_ms();
        }
        let wanted_override = instance.overridden_status;
        let grace = self.context.settings.duration("reap_after").unwrap_or(REAP_AFTER);
        let address =
            instance.main_address(self.context.settings.bool("prefer_host_names") == Some(true));
        let needs_leader = self.claims_new_name(&instance);
        let (key, registration) = registration(instance, address, grace, |key| {
            self.copy.as_ref().is_some_and(|copy| copy.registry().is_taken(key, self.app, self.id))
        });
        let change = InstanceChangeV1::Register(registration);
        if needs_leader {
            let instances = &self.context.agent.cluster.instances;
            instances.write_at_leader(&self.scope(), self.sender.address, change.clone()).await?;
        }
        let keys = old.map(|old| old.key).into_iter().chain([key.clone()]).collect();
        self.write(change, keys).await?;
        if wanted_override.is_some() && !self.context.agent.cluster.instances.is_provisional() {
            let stored = self.of_leader(self.context.agent.hold_ms).await?;
            if stored.is_some_and(|stored| stored.instance.overridden_status.is_none()) {
                self.edit(key, vec![InstanceEditV1::OverrideStatus(wanted_override)]).await?;
            }
        }
        Ok(())
    }

    /// Renews the lease. Fails with 404 if the client must register again, and with 503 if it should
    /// use another server.
    pub(crate) async fn renew(&self) -> EurekaResult<()> {
        // Clients send the name in upper case, but the leader checks their tokens for the catalog's name.
        let service = application_name(self.app);
        self.renew_lease(&service).await?;
        let (cluster, lease) = (&self.context.agent.cluster, lease_id(self.app, self.id));
        Ok(cluster.admit_heartbeat(self.sender.address, &self.scope(), &service, lease)?)
    }

    async fn renew_lease(&self, service: &str) -> EurekaResult<()> {
        let cluster = &self.context.agent.cluster;
        let has_leader = cluster.contact.has_leader();
        // In an outage, the agent may not know the token. The leader checks it afterwards.
        let may_write = match self.require_write() {
            Err(refusal) if has_leader => return Err(refusal),
            result => result.is_ok(),
        };
        let dirty_ms = self.dirty_ms();
        let is_valid =
            |it: &ListedInstance| it.origin == InstanceOrigin::Eureka && !it.is_outdated(dirty_ms);
        let (scope, lease) = (self.scope(), lease_id(self.app, self.id));
        let answer = cluster.on_heartbeat(&scope, service, lease, may_write);
        match self.listed().await {
            // Some tools renew all instances that they see.
            Some(listed) if listed.origin == InstanceOrigin::Other => return Ok(()),
            listed if answer != HeartbeatAnswer::AskLeader => {
                let is_outdated = listed.is_some_and(|listed| listed.is_outdated(dirty_ms));
                let is_kept = answer != HeartbeatAnswer::Unknown && !is_outdated;
                return if is_kept { Ok(()) } else { Err(EurekaError::NOT_FOUND) };
            }
            Some(listed) if is_valid(&listed) && !listed.is_provisional => {}
            // A registration would fail anyway.
            _ if !has_leader => {}
            // The client may have registered through another agent a moment ago.
            _ => match Box::pin(self.of_leader(RENEWAL_HOLD_MS)).await {
                Ok(found) if found.as_ref().is_some_and(is_valid) => {}
                Ok(_) => return Err(EurekaError::NOT_FOUND),
                Err(error) if error.kind().is_outage() => {}
                Err(error) => return Err(error.into()),
            },
        }
        match cluster.leases.renew_later(&scope, lease) {
            true => Ok(()),
            false => Err(EurekaError::NOT_FOUND),
        }
    }

    pub(crate) async fn cancel(&self) -> EurekaResult<()> {
        self.require_write()?;
        let key = self.own_listed().await?.map(|listed| listed.key);
        let end = InstanceChangeV1::EndLease(lease_id(self.app, self.id));
        self.write(end, key.into_iter().collect()).await
    }

    pub(crate) async fn override_status(&self) -> EurekaResult<()> {
        let stored = self.stored().await?;
        let status = self.status_value()?.ok_or_else(no_status)?;
        if status == stored.instance.status {
            return Ok(());
        }
        let mut edits = vec![
            InstanceEditV1::OverrideStatus(Some(status)),
            InstanceEditV1::RaiseVersion(self.dirty_ms()),
        ];
        // As in Eureka, this also replaces a failure until the client reports it again.
        if stored.own_status.is_failure() {
            edits.push(InstanceEditV1::Status(status));
        }
        self.edit(stored.key, edits).await
    }

    /// Without a `value`, the status is unknown until the client has registered again.
    pub(crate) async fn remove_override(&self) -> EurekaResult<()> {
        let stored = self.stored().await?;
        let status = self.status_value()?.unwrap_or(InstanceStatusV1::Unknown);
        if stored.instance.overridden_status.is_none() {
            return Ok(());
        }
        let edits = vec![
            InstanceEditV1::OverrideStatus(None),
            InstanceEditV1::Status(status),
            InstanceEditV1::RaiseVersion(self.dirty_ms()),
        ];
        self.edit(stored.key, edits).await
    }

    /// Adds the parameters of the query to the metadata.
    pub(crate) async fn add_metadata(&self) -> EurekaResult<()> {
        let stored = self.stored().await?;
        let pairs = self.query.iter().filter(|(key, _)| !key.is_empty());
        let pairs: Vec<(Name, Name)> =
            pairs.map(|(key, value)| (key.into(), value.into())).collect();
        // The first value of a key counts.
        let mut added: NameMap = pairs.into_iter().rev().collect();
        let copies = derived_metadata(&added, false).into_iter();
        added.extend(
            copies.filter(|(key, _)| stored.instance.derived_metadata.contains_key(&**key)),
        );
        self.edit(stored.key, vec![InstanceEditV1::AddMetadata(added)]).await
    }

    fn status_value(&self) -> EurekaResult<Option<InstanceStatusV1>> {
        self.query.filled("value").map(|name| parse_status(name).ok_or_else(no_status)).transpose()
    }

    /// Returns the time at which the client has last changed its record; 0 if it names none.
    fn dirty_ms(&self) -> u64 {
        let given = self.query.get("lastDirtyTimestamp").and_then(|ms| ms.parse::<i64>().ok());
        given.map_or(0, |ms| ms.max(0).unsigned_abs())
    }

    fn scope(&self) -> ClientScope {
        let Sender { token, namespace, .. } = self.sender.clone();
        ClientScope { kind: ClientKindV1::Eureka, namespace, token }
    }

    fn require_write(&self) -> EurekaResult<()> {
        let service = application_name(self.app);
        Ok(self.caller.require(Resource::Service, Access::Write, Some(&service))?)
    }

    /// Whether an instance has a virtual address that is new for its application, and that the token
    /// may not write. Only the leader knows whether another service uses it.
    fn claims_new_name(&self, instance: &Instance) -> bool {
        instance.vips(false).chain(instance.vips(true)).any(|vip| {
            let name = application_name(vip.trim());
            !self.caller.allows(Resource::Service, Access::Write, &name)
                && name != application_name(self.app)
                && self.copy.as_ref().is_none_or(|copy| !copy.registry().has_vip(self.app, vip))
        })
    }

    /// Returns the instance as the agent's copy has it.
    async fn listed(&self) -> Option<ListedInstance> {
        let copy = self.copy.as_ref()?;
        let slot = Some(WriteSlot::of(self.app, self.id));
        if !copy.is_current(slot) {
            Box::pin(copy.wait_until_current(slot)).await.ok()?;
        }
        copy.registry().get(self.app, self.id).cloned()
    }

    /// Like [`InstanceCall::listed`], but fails if another protocol has registered the instance.
    async fn own_listed(&self) -> EurekaResult<Option<ListedInstance>> {
        match self.listed().await {
            Some(listed) if listed.origin == InstanceOrigin::Other => {
                Err(EurekaError::forbidden("this instance was not registered through Eureka"))
            }
            listed => Ok(listed),
        }
    }

    async fn of_leader(&self, hold_ms: u64) -> Result<Option<ListedInstance>, RpcError> {
        let lease = LeaseKeyV1 { kind: ClientKindV1::Eureka, id: lease_id(self.app, self.id) };
        let request = self.context.request(self.sender, InstanceRead::OfLease(lease).into());
        let reply = self.context.send(Request { hold_ms, ..request }).await?;
        Ok(InstanceReply::of(&reply.body)?.instances.first().map(ListedInstance::new))
    }

    /// Returns the instance that a request is about to edit.
    async fn stored(&self) -> EurekaResult<ListedInstance> {
        self.require_write()?;
        self.own_listed().await?;
        self.of_leader(self.context.agent.hold_ms).await?.ok_or(EurekaError::NOT_FOUND)
    }

    async fn edit(&self, key: InstanceKeyV1, edits: Vec<InstanceEditV1>) -> EurekaResult<()> {
        self.write(InstanceChangeV1::Edit(key.clone(), edits), vec![key]).await
    }

    /// Makes a change that concerns the instances with these keys.
    async fn write(&self, change: InstanceChangeV1, keys: Vec<InstanceKeyV1>) -> EurekaResult<()> {
        let (service, replaced) = (application_name(self.app), keys.clone());
        let target = ChangeTarget { service, replaced, connection: None };
        let instances = &self.context.agent.cluster.instances;
        if !instances.write(self.scope(), self.sender.address, &change, &target).await? {
            return Err(EurekaError::NOT_FOUND);
        }
        // The copy learns of a provisional change as it learns of those of other agents.
        if let Some(copy) = self.copy.as_ref().filter(|_| !instances.is_provisional()) {
            copy.on_write(WriteSlot::of(self.app, self.id), keys);
        }
        Ok(())
    }
}

/// Eureka answers this mistake with the status 500.
fn no_status() -> EurekaError {
    let text = "value must be UP, DOWN, STARTING, OUT_OF_SERVICE or UNKNOWN";
    EurekaError::new(StatusCode::INTERNAL_SERVER_ERROR, text)
}
