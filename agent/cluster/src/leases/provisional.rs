//! The changes of instances that this agent has accepted without the servers (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::instance::{CatalogInstance, InstanceChangeV1, InstanceRegistrationV1, NewInstanceV1};
use model::row::{
    CheckV1, ClientKindV1, InstanceDetailsV1, InstanceKeyV1, LeaseKeyV1, NodeV1,
    SERVICE_MAINTENANCE, ServiceV1, Status, WeightsV1,
};
use model::rpc::{Instance, RpcError};
use model::text::case;
use model::{LogIndex, Name, wire};
use peers::{ClientOffer, RemovedInstance};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::ClientScope;

/// Maximum size of all changes together, in bytes. Further ones are refused.
const BYTES_MAX: usize = 32 << 20;

/// Each change counts as this many bytes in addition to its encoding.
const CHANGE_BYTES: usize = 512;

/// How long peers still learn of a change after the catalog has it, because their rows may lag.
const LINGER: Duration = Duration::from_secs(5);

/// The facts about a change that an agent needs to accept it without the servers.
#[derive(Debug, Clone, Default)]
pub struct ChangeTarget {
    /// Name of the service in the catalog.
    pub service: Name,
    /// The instances that the lease of a registration has had so far.
    pub replaced: Vec<InstanceKeyV1>,
    /// Whether the lease lasts as long as a connection, and needs no heartbeats.
    pub is_held: bool,
}

/// A namespace, and the name of a service in lower case.
pub(super) type ServiceKey = (Name, Name);

/// The object of a change. A later change of the same object replaces the earlier one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChangeKey {
    Lease(LeaseKeyV1),
    Instance(InstanceKeyV1),
}

#[derive(Debug)]
struct AcceptedChange {
    /// Orders the changes.
    number: u64,
    /// When the client has made the change, in Unix milliseconds.
    accepted_ms: u64,
    scope: ClientScope,
    change: InstanceChangeV1,
    bytes: usize,
    instances: Vec<CatalogInstance>,
    removed: Vec<RemovedInstance>,
    /// How long a heartbeat keeps the instances; `None` if they need none.
    ttl: Option<Duration>,
    /// When the change is forgotten.
    end: Option<Instant>,
    is_written: bool,
}

/// A change that the catalog does not have yet.
pub(super) struct UnwrittenChange {
    pub(super) service: ServiceKey,
    pub(super) key: ChangeKey,
    pub(super) number: u64,
    pub(super) scope: ClientScope,
    pub(super) change: InstanceChangeV1,
}

/// A change in the form for the disk.
#[derive(Serialize, Deserialize)]
pub(super) struct SavedChange {
    pub(super) scope: ClientScope,
    pub(super) change: InstanceChangeV1,
    pub(super) service: Name,
    pub(super) replaced: Vec<InstanceKeyV1>,
    pub(super) accepted_ms: u64,
}

/// The accepted changes, by service.
#[derive(Debug, Default)]
pub(super) struct ProvisionalChanges {
    services: BTreeMap<ServiceKey, BTreeMap<ChangeKey, AcceptedChange>>,
    last_number: u64,
    bytes: usize,
    /// The services whose offers have changed since [`ProvisionalChanges::take_offers`].
    pub(super) changed: BTreeSet<ServiceKey>,
}

impl ChangeKey {
    /// Returns `None` for changes that only the servers can make.
    pub(super) fn of(kind: ClientKindV1, change: &InstanceChangeV1) -> Option<Self> {
        match change {
            InstanceChangeV1::Register(new) => match (new.lease, &new.instances[..]) {
                (Some(lease), _) => Some(Self::Lease(LeaseKeyV1 { kind, id: lease.id })),
                (None, [only]) => Some(Self::Instance(only.key.clone())),
                (None, _) => None,
            },
            InstanceChangeV1::EndLease(id) => Some(Self::Lease(LeaseKeyV1 { kind, id: *id })),
            InstanceChangeV1::Deregister(key) => Some(Self::Instance(key.clone())),
            _ => None,
        }
    }
}

pub(super) fn service_key(scope: &ClientScope, service: &str) -> ServiceKey {
    (Name::clone(&scope.namespace), service.to_lowercase().into())
}

impl ProvisionalChanges {
    /// Stores a change. `now` is the time, also in Unix milliseconds.
    pub(super) fn accept(
        &mut self,
        scope: &ClientScope,
        change: InstanceChangeV1,
        target: &ChangeTarget,
        (now, wall_ms): (Instant, u64),
    ) -> Result<(), RpcError> {
        let key = ChangeKey::of(scope.kind, &change).ok_or(RpcError::NoLeader)?;
        let (service, bytes) =
            (service_key(scope, &target.service), wire::encoded_length(&change) + CHANGE_BYTES);
        let old = self.services.get(&service).and_then(|changes| changes.get(&key));
        let rest = self.bytes - old.map_or(0, |old| old.bytes);
        if rest + bytes > BYTES_MAX {
            return Err(RpcError::Busy);
        }
        let mut gone: BTreeSet<InstanceKeyV1> = target.replaced.iter().cloned().collect();
        if let Some(old) = old {
            gone.extend(old.instances.iter().map(CatalogInstance::key));
            gone.extend(old.removed.iter().map(|removed| removed.key.clone()));
        }
        let (mut instances, mut ttl) = (Vec::new(), None);
        if let InstanceChangeV1::Register(registration) = &change {
            for new in &registration.instances {
                gone.retain(|key| !is_same(key, &new.key));
                instances.push(rows(scope.kind, registration, new, wall_ms));
            }
            let lease = registration.lease.filter(|_| !target.is_held && !instances.is_empty());
            ttl = lease.map(|lease| Duration::from_millis(lease.ttl_ms));
        }
        let changes = self.services.entry(service.clone()).or_default();
        if let InstanceChangeV1::Deregister(key) = &change {
            gone.insert(key.clone());
            // Heartbeats must no longer find the instance's lease.
            for other in changes.values_mut() {
                other.instances.retain(|instance| !is_same(&instance.key(), key));
            }
        }
        // A removal must not be repeated once its instance has registered again.
        for other in changes.values_mut().filter(|other| other.is_written) {
            other.removed.retain(|old| !instances.iter().any(|new| is_same(&new.key(), &old.key)));
        }
        let removal = |key| RemovedInstance {
            key,
            service: Name::clone(&target.service),
            removed_ms: wall_ms,
        };
        self.last_number += 1;
        let accepted = AcceptedChange {
            number: self.last_number,
            accepted_ms: wall_ms,
            scope: scope.clone(),
            change,
            bytes,
            instances,
            removed: gone.into_iter().map(removal).collect(),
            ttl,
            end: ttl.map(|ttl| now + ttl),
            is_written: false,
        };
        changes.insert(key, accepted);
        self.bytes = rest + bytes;
        self.changed.insert(service);
        Ok(())
    }

    /// Records a heartbeat. Returns the TTL if its lease has instances that only this agent knows.
    pub(super) fn renew(
        &mut self,
        service: &ServiceKey,
        lease: LeaseKeyV1,
        now: Instant,
    ) -> Option<Duration> {
        let accepted = self.services.get_mut(service)?.get_mut(&ChangeKey::Lease(lease))?;
        let ttl =
            accepted.ttl.filter(|_| !accepted.is_written && !accepted.instances.is_empty())?;
        accepted.end = Some(now + ttl);
        Some(ttl)
    }

    /// Whether the catalog has yet to learn of a removal in a service. Its new instances must then
    /// not get lost, or the service would be left without any.
    pub(super) fn has_unwritten_removal(&self, service: &ServiceKey) -> bool {
        let mut changes = self.services.get(service).into_iter().flat_map(BTreeMap::values);
        changes.any(|it| !it.is_written && !it.removed.is_empty())
    }

    /// Whether there are changes of a service, and whether some of them are not written yet.
    pub(super) fn state_of(&self, service: &ServiceKey) -> (bool, bool) {
        let changes = self.services.get(service);
        (changes.is_some(), changes.is_some_and(|all| all.values().any(|it| !it.is_written)))
    }

    /// Returns the changes that the catalog lacks, oldest first.
    pub(super) fn unwritten(&self) -> Vec<UnwrittenChange> {
        let mut found = Vec::new();
        for (service, changes) in &self.services {
            for (key, it) in changes.iter().filter(|(_, it)| !it.is_written) {
                let (service, key, scope) = (service.clone(), key.clone(), it.scope.clone());
                let (number, change) = (it.number, it.change.clone());
                found.push(UnwrittenChange { service, key, number, scope, change });
            }
        }
        found.sort_unstable_by_key(|unwritten| unwritten.number);
        found
    }

    /// Like [`ProvisionalChanges::unwritten`], with all that is needed to accept them again. Leaves out
    /// those whose tokens need not be stored, because their clients will send them again in time.
    pub(super) fn to_save(&self) -> Vec<SavedChange> {
        let saved = |UnwrittenChange { service, key, scope, change, .. }: UnwrittenChange| {
            let AcceptedChange { removed, accepted_ms, .. } = &self.services[&service][&key];
            let service = removed.first().map_or(service.1, |it| Name::clone(&it.service));
            let replaced = removed.iter().map(|it| it.key.clone()).collect();
            SavedChange { scope, change, service, replaced, accepted_ms: *accepted_ms }
        };
        let shrinking: BTreeSet<&ServiceKey> =
            self.services.keys().filter(|service| self.has_unwritten_removal(service)).collect();
        let comes_again = |it: &UnwrittenChange| {
            matches!(&it.change, InstanceChangeV1::Register(new) if new.lease.is_some())
                && !shrinking.contains(&it.service)
        };
        let all = self.unwritten().into_iter();
        all.filter(|it| it.scope.token.is_empty() || !comes_again(it)).map(saved).collect()
    }

    /// Records the leader's answer to a change. A refused one is forgotten by the next
    /// [`ProvisionalChanges::expire`].
    pub(super) fn on_written(&mut self, sent: &UnwrittenChange, is_refused: bool, now: Instant) {
        let accepted = self.services.get_mut(&sent.service).and_then(|all| all.get_mut(&sent.key));
        if let Some(accepted) = accepted.filter(|accepted| accepted.number == sent.number) {
            accepted.is_written = true;
            accepted.end = Some(if is_refused { now } else { now + LINGER });
        }
    }

    /// Forgets the registrations without heartbeats, and the changes that the catalog has.
    pub(super) fn expire(&mut self, now: Instant) {
        self.services.retain(|service, changes| {
            for (_, ended) in changes.extract_if(.., |_, it| it.end.is_some_and(|end| end <= now)) {
                self.bytes -= ended.bytes;
                self.changed.insert(service.clone());
            }
            !changes.is_empty()
        });
    }

    /// Keeps the removals that the catalog has for longer, because a restore would undo them.
    pub(super) fn keep_removals(&mut self, now: Instant) {
        self.written_removals().for_each(|it| it.end = Some(now + LINGER));
    }

    /// Has these removals written again.
    pub(super) fn repeat_removals(&mut self) {
        self.written_removals().for_each(|it| (it.is_written, it.end) = (false, None));
    }

    fn written_removals(&mut self) -> impl Iterator<Item = &mut AcceptedChange> {
        let all = self.services.values_mut().flat_map(BTreeMap::values_mut);
        all.filter(|it| it.is_written && it.change.only_removes() && !it.removed.is_empty())
    }

    /// Returns the new offers of the services that have changed since the last call.
    pub(super) fn take_offers(&mut self) -> Vec<(ServiceKey, ClientOffer)> {
        let offer = |service: ServiceKey| {
            let mut offer = ClientOffer::default();
            for accepted in self.services.get(&service).into_iter().flat_map(BTreeMap::values) {
                offer.instances.extend_from_slice(&accepted.instances);
                offer.removed.extend_from_slice(&accepted.removed);
            }
            (service, offer)
        };
        std::mem::take(&mut self.changed).into_iter().map(offer).collect()
    }

    /// Returns the number of changes that the catalog lacks.
    pub(super) fn unwritten_count(&self) -> usize {
        self.services.values().flat_map(BTreeMap::values).filter(|it| !it.is_written).count()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }
}

pub(super) fn is_same(one: &InstanceKeyV1, other: &InstanceKeyV1) -> bool {
    case::same(&one.node, &other.node) && case::same(&one.id, &other.id)
}

/// Returns the rows that the catalog will have for an instance. Their indexes are 0.
pub(super) fn rows(
    kind: ClientKindV1,
    registration: &InstanceRegistrationV1,
    new: &NewInstanceV1,
    wall_ms: u64,
) -> CatalogInstance {
    let (InstanceKeyV1 { node, id }, name) = (&new.key, &registration.service);
    let details = InstanceDetailsV1 {
        key: new.key.clone(),
        service: Name::clone(name),
        kind,
        lease: registration.lease.map(|lease| lease.id),
        status: new.status,
        weight: new.weight,
        metadata: new.metadata.clone(),
        record: new.record.clone(),
        version: new.version,
        overrides: None,
        registered_ms: wall_ms,
        updated_ms: wall_ms,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    let service = ServiceV1 {
        node: Name::clone(node),
        id: Name::clone(id),
        name: Name::clone(name),
        address: Name::clone(&new.address),
        port: new.port,
        tags: new.tags.clone(),
        meta: Some(details.split_metadata().0),
        weights: WeightsV1 { passing: new.weight.rounded(), warning: new.weight.rounded() },
        ..ServiceV1::default()
    };
    let check = |prefix: &str, title: String, is_critical: bool| {
        Arc::new(CheckV1 {
            node: Name::clone(node),
            id: format!("{prefix}{id}").into(),
            name: title.into(),
            status: if is_critical { Status::Critical } else { Status::Passing },
            service_id: Name::clone(id),
            service_name: Name::clone(name),
            ..CheckV1::default()
        })
    };
    let maintenance = || check(SERVICE_MAINTENANCE, "Service Maintenance Mode".to_owned(), true);
    let mut checks = Vec::from_iter(details.is_taken_out().then(maintenance));
    checks.push(check("service:", format!("Status in {}", kind.name()), new.status.is_failure()));
    let node = NodeV1 {
        name: Name::clone(node),
        address: Name::clone(&new.address),
        meta: Some([("external-node".into(), "true".into())].into()),
        ..NodeV1::default()
    };
    let rows = Instance { node: Arc::new(node), service: Arc::new(service), checks };
    CatalogInstance { rows, details: Some(Arc::new(details)) }
}

#[cfg(test)]
mod tests {
    use model::instance::InstanceLeaseV1;

    use super::*;

    const TTL: Duration = Duration::from_secs(15);

    fn scope() -> ClientScope {
        ClientScope { kind: ClientKindV1::Nacos, namespace: "default".into(), token: "".into() }
    }

    fn instance(id: &str) -> NewInstanceV1 {
        NewInstanceV1::new(id.into(), "10.0.0.1".into(), 80)
    }

    fn register(lease: u64, ids: &[&str]) -> InstanceChangeV1 {
        let lease = Some(InstanceLeaseV1 { id: lease, ttl_ms: rt::millis(TTL), grace_ms: 0 });
        let instances = ids.iter().copied().map(instance).collect();
        InstanceChangeV1::Register(InstanceRegistrationV1 {
            service: "Web".into(),
            lease,
            instances,
        })
    }

    fn accept(changes: &mut ProvisionalChanges, change: InstanceChangeV1, replaced: &[&str]) {
        let replaced = replaced.iter().map(|id| instance(id).key).collect();
        let target = ChangeTarget { service: "Web".into(), replaced, is_held: false };
        changes.accept(&scope(), change, &target, (Instant::now(), 7)).expect("there is room");
    }

    fn offered(changes: &mut ProvisionalChanges) -> String {
        let (_, offer) = changes.take_offers().pop().expect("a new offer");
        let added = offer.instances.iter().map(|it| format!("+{}", it.rows.service.id));
        added.chain(offer.removed.iter().map(|it| format!("-{}", it.key.id))).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_registration_replaces_the_instances_of_its_lease() {
        let mut changes = ProvisionalChanges::default();
        accept(&mut changes, register(1, &["a", "b"]), &["a", "old"]);
        assert_eq!(offered(&mut changes), "+a+b-old");
        accept(&mut changes, register(1, &["b"]), &[]);
        assert_eq!(offered(&mut changes), "+b-a-old");
        accept(&mut changes, InstanceChangeV1::EndLease(1), &[]);
        assert_eq!(offered(&mut changes), "-a-b-old");
        let written: Vec<_> = changes.unwritten().into_iter().map(|it| it.change).collect();
        assert_eq!(written, [InstanceChangeV1::EndLease(1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn instances_stay_while_they_send_heartbeats() {
        let (mut changes, start) = (ProvisionalChanges::default(), Instant::now());
        let (web, lease) =
            (service_key(&scope(), "WEB"), |id| LeaseKeyV1 { kind: scope().kind, id });
        for (id, name) in [(1, "a"), (2, "b"), (3, "c")] {
            accept(&mut changes, register(id, &[name]), &[]);
        }
        accept(&mut changes, InstanceChangeV1::Deregister(instance("c").key), &[]);
        assert_eq!(changes.renew(&web, lease(1), start + TTL / 2), Some(TTL));
        assert_eq!(changes.renew(&web, lease(3), start + TTL / 2), None);
        changes.expire(start + TTL);
        assert_eq!((offered(&mut changes).as_str(), changes.unwritten_count()), ("+a-c", 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_removal_is_saved_with_the_new_instances_of_its_service() {
        let (mut changes, now) = (ProvisionalChanges::default(), (Instant::now(), 7));
        let scope = ClientScope { token: "secret".into(), ..scope() };
        let target = ChangeTarget { service: "Web".into(), ..ChangeTarget::default() };
        let (new, removal) =
            (register(1, &["new"]), InstanceChangeV1::Deregister(instance("a").key));
        let mut saved_after = |change: &InstanceChangeV1| {
            changes.accept(&scope, change.clone(), &target, now).expect("there is room");
            Vec::from_iter(changes.to_save().into_iter().map(|it| it.change))
        };
        assert_eq!(saved_after(&new), []);
        assert_eq!(saved_after(&removal), [new, removal]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_is_forgotten_once_its_newest_form_is_written() {
        let (mut changes, now) = (ProvisionalChanges::default(), Instant::now());
        accept(&mut changes, register(1, &["a"]), &[]);
        let first = changes.unwritten().remove(0);
        accept(&mut changes, register(1, &["b"]), &[]);
        changes.on_written(&first, false, now);
        let second = changes.unwritten().remove(0);
        changes.on_written(&second, false, now);
        changes.expire(now + LINGER / 2);
        assert_eq!(offered(&mut changes), "+b-a");
        changes.expire(now + LINGER);
        assert_eq!(
            (offered(&mut changes).as_str(), changes.is_empty(), changes.bytes),
            ("", true, 0)
        );
    }
}
