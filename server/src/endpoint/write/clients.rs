//! Client leases, and the instances of Nacos and Eureka.
//!
//! Permissions and results depend on the stored rows, so each operation first confirms that this
//! server still leads and has applied all earlier entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::client_lease::{
    ClientLeaseCommandV1, LEASES_MAX, LeaseOp, LeaseReply, LeaseStatus, PAGE_LEASES_MAX,
    RENEWALS_MAX, RenewalResult, TTL_MS,
};
use model::command::Command;
use model::instance::names::{nacos_second_key, nacos_service};
use model::instance::{CHANGES_MAX, InstanceChangeV1, InstanceCommandV1, METADATA_BYTES_MAX};
use model::row::{ClientKindV1, ClientLeaseV1, InstanceKeyV1, LeaseKeyV1};
use model::rpc::{Body, RpcError};
use model::{LogIndex, Name};
use state::{ChangeVerdict, State, Table};

use super::{WriteScope, session};
use crate::acl::ClientPermissions;
use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Maximum number of instances with details in a namespace, and of services with settings.
const INSTANCES_MAX: usize = 2_000_000;

impl Endpoint {
    pub(super) async fn client_lease(&self, frame: &WriteScope<'_>, op: &LeaseOp) -> WriteResult {
        let consensus = &self.parts.consensus;
        consensus.confirm_lease().await?;
        frame.permissions(&consensus.state()).check(op)?;
        let revision = || consensus.state().table_index(frame.namespace, Table::Kv);
        let mut index = revision();
        let reply = match op {
            LeaseOp::Grant { id, ttl_ms } => {
                LeaseReply::Granted(self.grant(frame, *id, *ttl_ms).await?)
            }
            LeaseOp::Revoke(key) => {
                let (at, existed) =
                    self.propose_lease(frame, ClientLeaseCommandV1::Revoke(*key)).await?;
                index = revision().min(at);
                LeaseReply::Revoked(existed)
            }
            LeaseOp::Renew(_, ids) if ids.len() > RENEWALS_MAX => {
                return Err(rejected(format!("more than {RENEWALS_MAX} renewals at once")));
            }
            LeaseOp::Renew(kind, ids) => {
                if *kind == ClientKindV1::ZooKeeper {
                    self.end_revoked_sessions(frame, ids).await?;
                }
                LeaseReply::Renewed(self.renew_client_leases(frame, *kind, ids).await?)
            }
            LeaseOp::Inspect { key, with_attached } => {
                LeaseReply::Lease(self.inspect_lease(frame, *key, *with_attached)?)
            }
            LeaseOp::List { kind, after, limit } => {
                let state = consensus.state();
                let leases = state.clients(frame.namespace).leases();
                let kinds = ClientKindV1::ALL.into_iter();
                let kinds = kinds.filter(|one| kind.is_none_or(|kind| kind == *one));
                let rows = kinds.flat_map(|kind| leases.of_kind(kind, *after));
                let rows: Vec<_> = rows.take(PAGE_LEASES_MAX.min(*limit) as usize).collect();
                LeaseReply::Leases(self.lease_statuses(frame.namespace, &rows)?)
            }
        };
        Ok((index.max(LogIndex(1)), reply.into()))
    }

    async fn grant(
        &self,
        frame: &WriteScope<'_>,
        chosen: Option<u64>,
        ttl_ms: u64,
    ) -> Result<Option<u64>, RpcError> {
        if !TTL_MS.contains(&ttl_ms) {
            return Err(rejected("a lease must last for 1 to 9,000,000,000 seconds"));
        }
        admit_lease(&self.parts.consensus.state(), frame.namespace, ClientKindV1::Etcd)?;
        let id = chosen.unwrap_or_else(|| {
            // A retry gets the same id. It is positive as a signed number.
            let random = u128::from_be_bytes(session::id(frame.retry, &self.parts.rng).0);
            (((random >> 64) ^ random) as u64 >> 1).max(1)
        });
        let grant = ClientLeaseCommandV1::Grant { id, ttl_ms, owner: frame.accessor() };
        Ok(self.propose_lease(frame, grant).await?.1.then_some(id))
    }

    async fn propose_lease(
        &self,
        frame: &WriteScope<'_>,
        command: ClientLeaseCommandV1,
    ) -> Result<(LogIndex, bool), RpcError> {
        let (index, body) = self.propose(frame, Command::ClientLeaseV1(Box::new(command))).await?;
        Ok((index, body != Body::Bool(false)))
    }

    /// Restarts the timers of leases. Only overdue ones need a log entry.
    async fn renew_client_leases(
        &self,
        frame: &WriteScope<'_>,
        kind: ClientKindV1,
        ids: &[u64],
    ) -> Result<Vec<RenewalResult>, RpcError> {
        let (consensus, namespace) = (&self.parts.consensus, frame.namespace);
        let mut denied = BTreeSet::new();
        let late = {
            let state = consensus.state();
            let (leases, permissions) =
                (state.clients(namespace).leases(), frame.permissions(&state));
            let found = ids.iter().filter_map(|id| leases.get(LeaseKeyV1 { kind, id: *id }));
            let (allowed, refused): (Vec<&ClientLeaseV1>, Vec<_>) =
                found.map(|row| &**row).partition(|row| permissions.renews(row));
            denied.extend(refused.iter().map(|row| row.key.id));
            self.parts.duties.client_leases.renew(namespace, &allowed, self.now())?
        };
        if !late.is_empty() {
            // The stamp of a retry may stand for other leases.
            let frame = frame.without_retry();
            self.propose_lease(&frame, ClientLeaseCommandV1::Revive(late)).await?;
        }
        // Look again, because a lease may have ended meanwhile.
        let state = consensus.state();
        let leases = state.clients(namespace).leases();
        let result = |id: &u64| match leases.get(LeaseKeyV1 { kind, id: *id }) {
            None => RenewalResult::Unknown,
            Some(_) if denied.contains(id) => RenewalResult::Denied,
            Some(row) => RenewalResult::Renewed(row.ttl_ms),
        };
        Ok(ids.iter().map(result).collect())
    }

    fn inspect_lease(
        &self,
        frame: &WriteScope<'_>,
        key: LeaseKeyV1,
        with_attached: bool,
    ) -> Result<Option<LeaseStatus>, RpcError> {
        let state = self.parts.consensus.state();
        // A key may have joined the lease since the first check.
        frame.permissions(&state).check(&LeaseOp::Inspect { key, with_attached })?;
        let tables = state.clients(frame.namespace);
        let rows = Vec::from_iter(tables.leases().get(key));
        let mut found = self.lease_statuses(frame.namespace, &rows)?.pop();
        if let Some(status) = found.as_mut().filter(|_| with_attached) {
            status.keys = tables.keys_of(key).cloned().collect();
            status.instances = tables
                .instances_of(key)
                .map(|row| InstanceKeyV1 { node: Name::clone(&row.node), id: Name::clone(&row.id) })
                .collect();
        }
        Ok(found)
    }

    fn lease_statuses(
        &self,
        namespace: &str,
        rows: &[&Arc<ClientLeaseV1>],
    ) -> Result<Vec<LeaseStatus>, RpcError> {
        let plain: Vec<&ClientLeaseV1> = rows.iter().map(|row| &***row).collect();
        let remaining =
            self.parts.duties.client_leases.remaining_ms(namespace, &plain, self.now())?;
        let statuses = rows.iter().zip(remaining).map(|(row, remaining_ms)| LeaseStatus {
            row: Arc::clone(row),
            remaining_ms,
            keys: Vec::new(),
            instances: Vec::new(),
        });
        Ok(statuses.collect())
    }

    /// Proposes the changes that are allowed and needed, all in one log entry. A registration that
    /// changes nothing only renews its lease.
    pub(super) async fn write_instances(
        &self,
        frame: &WriteScope<'_>,
        kind: Option<ClientKindV1>,
        changes: &[InstanceChangeV1],
    ) -> WriteResult {
        if changes.len() > CHANGES_MAX {
            return Err(rejected(format!("more than {CHANGES_MAX} changes of instances at once")));
        }
        if kind == Some(ClientKindV1::ZooKeeper) {
            return Err(rejected("only the leader registers the instances of znodes"));
        }
        // Repeating the changes is harmless, and a retry may need others of them.
        let frame = &frame.without_retry();
        self.parts.consensus.confirm_lease().await?;
        let state = self.parts.consensus.state();
        let mut index = state.applied();
        let is_strict = self.parts.config.acl.strict_service_permissions;
        let mut changes = changes.to_vec();
        if kind == Some(ClientKindV1::Nacos) {
            changes.iter_mut().for_each(|change| avoid_taken_keys(&state, frame.namespace, change));
        }
        let mut verdicts: Vec<_> =
            changes.iter().map(|it| frame.judge(&state, kind, it, is_strict)).collect();
        drop(state);
        if verdicts.contains(&Ok(ChangeVerdict::Missing)) {
            admit_edits_of_new_instances(&changes, &mut verdicts);
        }

        let unchanged = changes.iter().zip(&verdicts).enumerate().filter_map(|(at, found)| {
            let (InstanceChangeV1::Register(new), Ok(ChangeVerdict::Unchanged)) = found else {
                return None;
            };
            Some((at, new.lease.filter(|_| !new.instances.is_empty())?.id))
        });
        let (places, ids): (Vec<usize>, Vec<u64>) = unchanged.unzip();
        if let Some(kind) = kind.filter(|_| !ids.is_empty()) {
            let renewed = self.renew_client_leases(frame, kind, &ids).await?;
            for (at, result) in places.into_iter().zip(renewed) {
                if result == RenewalResult::Unknown {
                    verdicts[at] = Ok(ChangeVerdict::Needed);
                }
            }
        }

        let needed =
            changes.into_iter().zip(&verdicts).filter(|(_, it)| **it == Ok(ChangeVerdict::Needed));
        let changes: Vec<_> = needed.map(|(change, _)| change).collect();
        if !changes.is_empty() {
            let command = InstanceCommandV1 { kind, owner: frame.accessor(), changes };
            index = self.propose(frame, Command::InstancesV1(Box::new(command))).await?.0;
        }
        Ok((index, Body::Batch(verdicts.into_iter().map(|it| result_of(it?)).collect())))
    }
}

impl WriteScope<'_> {
    fn permissions<'a>(&'a self, state: &'a State) -> ClientPermissions<'a> {
        ClientPermissions { subject: self.subject, state, namespace: self.namespace }
    }

    /// Returns what a change would do. Fails if it is invalid, forbidden, or beyond a limit.
    fn judge(
        &self,
        state: &State,
        kind: Option<ClientKindV1>,
        change: &InstanceChangeV1,
        is_strict: bool,
    ) -> Result<ChangeVerdict, RpcError> {
        change.check().map_err(rejected)?;
        self.permissions(state).change(kind, change, is_strict)?;
        let tables = state.clients(self.namespace);
        let rows = match (change, kind) {
            (InstanceChangeV1::Register(new), Some(kind)) => {
                let lease = new.lease.map(|lease| LeaseKeyV1 { kind, id: lease.id });
                if lease.is_some_and(|key| tables.leases().get(key).is_none()) {
                    admit_lease(state, self.namespace, kind)?;
                }
                let added = new.instances.iter().filter(|it| tables.details(&it.key).is_none());
                Some(added.count())
                    .filter(|it| *it > 0)
                    .map_or(0, |it| it + tables.instance_count())
            }
            (InstanceChangeV1::PutSettings(new), _) if tables.settings(&new.name).is_none() => {
                tables.settings_count() + 1
            }
            _ => 0,
        };
        if rows > INSTANCES_MAX {
            let text =
                format!("a namespace can have {INSTANCES_MAX} instances or services at most");
            return Err(rejected(text));
        }
        Ok(tables.judge(kind, change))
    }
}

/// Gives the instances of a change their second keys where they would replace a persistent instance
/// of Nacos with an ephemeral one, or an instance of another spelling of the service.
fn avoid_taken_keys(state: &State, namespace: &str, change: &mut InstanceChangeV1) {
    let tables = state.clients(namespace);
    let place = |key: &mut InstanceKeyV1, has_lease: bool| {
        let Some(service) = nacos_service(&key.node, &key.id) else { return };
        let is_taken = tables.details(key).map(|old| {
            old.kind == ClientKindV1::Nacos
                && (*old.service != *service || has_lease && old.lease.is_none())
        });
        // An instance keeps its second key also after the first one has become free.
        let second = nacos_second_key(key, has_lease);
        if is_taken == Some(true) || tables.details(&second).is_some() {
            *key = second;
        }
    };
    match change {
        InstanceChangeV1::Register(new) => {
            new.instances.iter_mut().for_each(|it| place(&mut it.key, new.lease.is_some()));
        }
        InstanceChangeV1::PrepareOverride(key, _) => place(key, true),
        _ => {}
    }
}

/// Lets the edits through whose instances an earlier change of the same batch creates.
fn admit_edits_of_new_instances(
    changes: &[InstanceChangeV1],
    verdicts: &mut [Result<ChangeVerdict, RpcError>],
) {
    let mut created = BTreeSet::<&InstanceKeyV1>::new();
    for (change, verdict) in changes.iter().zip(verdicts) {
        match (change, &*verdict) {
            (InstanceChangeV1::Register(new), Ok(ChangeVerdict::Needed)) => {
                created.extend(new.instances.iter().map(|it| &it.key));
            }
            (InstanceChangeV1::Edit(key, _), Ok(ChangeVerdict::Missing))
                if created.contains(key) =>
            {
                *verdict = Ok(ChangeVerdict::Needed);
            }
            _ => {}
        }
    }
}

/// Fails if a namespace has no room for another lease of this kind.
fn admit_lease(state: &State, namespace: &str, kind: ClientKindV1) -> Result<(), RpcError> {
    match state.clients(namespace).leases().count(kind) < LEASES_MAX {
        true => Ok(()),
        false => Err(rejected(format!(
            "a namespace can have {LEASES_MAX} leases of {} at most",
            kind.name()
        ))),
    }
}

fn result_of(verdict: ChangeVerdict) -> Result<Body, RpcError> {
    match verdict {
        ChangeVerdict::Needed | ChangeVerdict::Unchanged => Ok(Body::Bool(true)),
        ChangeVerdict::Missing => Ok(Body::Bool(false)),
        ChangeVerdict::Foreign => Err(RpcError::Forbidden(
            "the instance with this address and id was registered through another protocol, or \
             for another service; change it there"
                .to_owned(),
        )),
        ChangeVerdict::TooLarge => Err(rejected(format!(
            "the metadata of the instance would exceed {METADATA_BYTES_MAX} bytes"
        ))),
    }
}
