//! All registrations that this agent owns, by service (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::instance::{CatalogRegistration, InstanceChangeV1, owners};
use model::row::{InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1};
use model::rpc::RpcError;
use model::text::case::fold_str;
use model::{LogIndex, Name};
use peers::ClientOffer;
use tokio::time::Instant;

use super::Moment;
use super::entry::{
    AcceptedChange, CatalogNeed, ClientLiveness, LINGER, LeaseWatch, OwnedRegistration,
};
use super::rows;
use crate::contact::ContactPhase;
use crate::leases::{ChangeTarget, ClientScope};

/// Maximum size of all registrations, in bytes. The agent does not become the owner of further ones.
const BYTES_MAX: usize = 1 << 30;

/// Maximum size of the accepted changes, in bytes. Further ones are refused.
const ACCEPTED_BYTES_MAX: usize = 32 << 20;

/// After a longer time between two looks during an outage, the process was suspended and has missed
/// heartbeats.
const SUSPENDED: Duration = Duration::from_secs(4);

/// A namespace, and the name of a service in lower case.
pub(in crate::leases) type ServiceKey = (Name, Name);

/// Identifies a registration. The key of an instance is in lower case.
pub(in crate::leases) type EntryKey = (ServiceKey, RegistrationSubjectV1);

pub(in crate::leases) fn service_key(scope: &ClientScope, service: &str) -> ServiceKey {
    (Name::clone(&scope.namespace), fold_str(service))
}

fn lease_key(scope: &ClientScope, service: &str, id: u64) -> EntryKey {
    (service_key(scope, service), RegistrationSubjectV1::Lease(LeaseKeyV1 { kind: scope.kind, id }))
}

/// Returns the registration that a change replaces. `None` for changes that only the servers can make.
pub(in crate::leases) fn entry_key(
    scope: &ClientScope,
    service: &str,
    change: &InstanceChangeV1,
) -> Option<EntryKey> {
    let leased = |id| RegistrationSubjectV1::Lease(LeaseKeyV1 { kind: scope.kind, id });
    let subject = match change {
        InstanceChangeV1::Register(new) => match (new.lease, &new.instances[..]) {
            (Some(lease), _) => leased(lease.id),
            (None, [only]) => RegistrationSubjectV1::Instance(only.key.folded()),
            (None, _) => return None,
        },
        InstanceChangeV1::EndLease(id) => leased(*id),
        InstanceChangeV1::Deregister(key) => RegistrationSubjectV1::Instance(key.folded()),
        _ => return None,
    };
    Some((service_key(scope, service), subject))
}

/// A change that a client has made through this agent.
pub(in crate::leases) struct ClientChange<'a> {
    pub(in crate::leases) key: &'a EntryKey,
    pub(in crate::leases) scope: &'a ClientScope,
    pub(in crate::leases) change: &'a InstanceChangeV1,
    pub(in crate::leases) target: &'a ChangeTarget,
}

/// What this agent can answer to a heartbeat by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::leases) enum HeartbeatEffect {
    /// It keeps a registration with this TTL that the catalog lacks.
    Unwritten(Duration),
    /// It speaks for a registration with this TTL.
    Owned(Duration),
    /// It cannot speak for the registration.
    Unknown,
}

pub(in crate::leases) struct OwnedTable {
    /// Name of this agent's node.
    pub(super) node: Name,
    pub(super) services: BTreeMap<ServiceKey, BTreeMap<RegistrationSubjectV1, OwnedRegistration>>,
    /// The registrations for which a request is due. Some of them may no longer need it.
    pub(super) due: BTreeSet<(CatalogNeed, EntryKey)>,
    /// The services whose offers may have changed.
    changed: BTreeSet<ServiceKey>,
    /// Whether the peers get offers.
    pub(super) is_speaking: bool,
    phase: ContactPhase,
    /// Since when this is a server whose clients may do better at other servers.
    cut_off_since: Option<Instant>,
    pub(super) watch: LeaseWatch,
    looked: Instant,
    /// Whether the last look has found a client whose silence the leader would need to learn of.
    has_awaited: bool,
    last_number: u64,
    totals: Totals,
}

/// Sums over all registrations.
#[derive(Default)]
struct Totals {
    bytes: usize,
    accepted_bytes: usize,
    unwritten: usize,
}

impl Totals {
    fn add(&mut self, entry: &OwnedRegistration) {
        self.bytes += entry.bytes;
        self.accepted_bytes += if entry.accepted.is_some() { entry.bytes } else { 0 };
        self.unwritten += usize::from(entry.is_unwritten());
    }

    fn remove(&mut self, entry: &OwnedRegistration) {
        self.bytes -= entry.bytes;
        self.accepted_bytes -= if entry.accepted.is_some() { entry.bytes } else { 0 };
        self.unwritten -= usize::from(entry.is_unwritten());
    }
}

impl OwnedTable {
    pub(super) fn new(node: Name, now: Instant) -> Self {
        Self {
            node,
            services: BTreeMap::new(),
            due: BTreeSet::new(),
            changed: BTreeSet::new(),
            is_speaking: false,
            phase: ContactPhase::Electing,
            cut_off_since: None,
            watch: LeaseWatch::Complete,
            looked: now,
            has_awaited: false,
            last_number: 0,
            totals: Totals::default(),
        }
    }

    pub(in crate::leases) fn has_room(&self) -> bool {
        self.totals.bytes < BYTES_MAX
    }

    /// Returns the number of accepted changes that the catalog lacks.
    pub(in crate::leases) fn unwritten(&self) -> usize {
        self.totals.unwritten
    }

    /// Whether anything depends on the time to the second.
    pub(super) fn is_busy(&self) -> bool {
        !self.services.is_empty()
            && (self.is_speaking
                || self.has_awaited
                || self.totals.accepted_bytes > 0
                || self.watch == LeaseWatch::Interrupted)
    }

    pub(super) fn get(&self, (service, subject): &EntryKey) -> Option<&OwnedRegistration> {
        self.services.get(service)?.get(subject)
    }

    /// Records that a change of the client is on its way to the leader, or no longer is. Meanwhile, this
    /// agent states nothing about the registration itself, which could undo the change.
    pub(in crate::leases) fn count_live_write(&mut self, key: &EntryKey, has_begun: bool) {
        let entry = self.services.get_mut(&key.0).and_then(|all| all.get_mut(&key.1));
        let Some(entry) = entry else { return };
        entry.live_writes = entry.live_writes.saturating_add_signed(if has_begun { 1 } else { -1 });
        if let Some(need) = entry.need.filter(|_| !has_begun) {
            self.due.insert((need, key.clone()));
        }
    }

    /// Records a change that the leader has committed, with the registration from its reply.
    pub(in crate::leases) fn on_committed(
        &mut self,
        made: &ClientChange<'_>,
        stored: Option<CatalogRegistration>,
        now: Moment,
    ) {
        let was_unwritten = self.get(made.key).is_some_and(OwnedRegistration::is_unwritten);
        // After an outage, peers may still show older changes, and a restore would undo this one.
        let is_kept = was_unwritten || !self.phase.is_normal();
        let Some(mut entry) = self.entry_for(made, stored.as_ref(), now) else { return };
        if !(was_unwritten && entry.rows.is_empty()) {
            entry.on_written(is_kept, now.instant);
        }
        let is_single = matches!(made.key.1, RegistrationSubjectV1::Instance(_));
        if is_kept || is_single {
            self.take_from_others(made.key, &entry);
        }
        let stays = match stored {
            Some(stored) => entry.on_catalog(stored, &self.node, now),
            None => entry.has_lease() || entry.accepted.is_some(),
        };
        match stays && (self.has_room() || self.get(made.key).is_some()) {
            true => self.insert(made.key.clone(), entry),
            false => self.remove(made.key),
        }
    }

    /// Accepts a change without the leader. `now` has the time at which the client has made it.
    pub(in crate::leases) fn accept(
        &mut self,
        made: &ClientChange<'_>,
        now: Moment,
    ) -> Result<(), RpcError> {
        let mut entry = self.entry_for(made, None, now).ok_or(RpcError::Leaving)?;
        let old =
            self.get(made.key).filter(|old| old.accepted.is_some()).map_or(0, |old| old.bytes);
        if self.totals.accepted_bytes - old + entry.size() > ACCEPTED_BYTES_MAX {
            return Err(RpcError::Busy);
        }
        entry.needs_writing();
        self.take_from_others(made.key, &entry);
        self.insert(made.key.clone(), entry);
        Ok(())
    }

    /// Returns the registration after a change, as one that the catalog lacks. `None` if it has instances
    /// of a connection that has closed meanwhile.
    fn entry_for(
        &self,
        ClientChange { key, scope, change, target }: &ClientChange<'_>,
        stored: Option<&CatalogRegistration>,
        now: Moment,
    ) -> Option<OwnedRegistration> {
        let old = self.get(key);
        let old_rows = old.map_or(&[][..], |old| &old.rows);
        let mut entry = OwnedRegistration::new(
            scope.kind,
            Some(Name::clone(&scope.token)),
            Name::clone(&target.service),
            now.instant,
        );
        let mut removed: Vec<InstanceKeyV1> = old.into_iter().flat_map(|old| old.keys()).collect();
        // The adapter does not know the keys that a repair or the leader has chosen.
        if removed.is_empty() {
            removed.clone_from(&target.replaced);
            if matches!(change, InstanceChangeV1::EndLease(_)) {
                removed.retain(|instance| !self.is_registered(&key.0, instance));
            }
        }
        let old_change = old.and_then(|old| old.accepted.as_deref());
        removed.extend(old_change.into_iter().flat_map(|it| it.removed.iter().cloned()));
        match change {
            InstanceChangeV1::Register(new) => {
                entry.terms = new.lease;
                entry.rows = match stored.filter(|it| it.instances.len() >= new.instances.len()) {
                    Some(stored) => stored.instances.clone(),
                    None => rows::expected_rows(scope.kind, new, &self.node, old_rows, now.wall_ms),
                };
            }
            InstanceChangeV1::Deregister(instance) => removed.push(instance.clone()),
            _ => {}
        }
        entry.liveness = match &target.connection {
            _ if entry.rows.is_empty() || entry.terms.is_none() => ClientLiveness::Unneeded,
            Some(connection) if connection.strong_count() == 0 => return None,
            Some(connection) => ClientLiveness::Connected(connection.clone()),
            None => ClientLiveness::Beating,
        };
        if !removed.is_empty() {
            let mut seen: BTreeSet<_> = entry.keys().map(|key| key.folded()).collect();
            removed.retain(|key| seen.insert(key.folded()));
        }
        let unwritten = old_change.filter(|_| old.is_some_and(OwnedRegistration::is_unwritten));
        let of_connection = old.filter(|old| {
            target.connection.is_some() || matches!(old.liveness, ClientLiveness::Connected(_))
        });
        let details = of_connection.iter().flat_map(|old| &old.rows).flat_map(|row| &row.details);
        let connected_ms = details.map(|details| details.updated_ms).max();
        entry.accepted = Some(Box::new(AcceptedChange {
            service: Name::clone(&target.service),
            accepted_ms: now.wall_ms,
            removed,
            removed_ms: connected_ms.unwrap_or(now.wall_ms),
            taken_over_ms: unwritten
                .filter(|_| matches!(key.1, RegistrationSubjectV1::Lease(_)))
                .map(|it| it.taken_over_ms.unwrap_or(it.accepted_ms)),
            end: None,
        }));
        entry.needs_writing();
        Some(entry)
    }

    /// Whether any registration has an instance, as that of a client's next connection does.
    fn is_registered(&self, service: &ServiceKey, instance: &InstanceKeyV1) -> bool {
        let entries = self.services.get(service).into_iter().flat_map(BTreeMap::values);
        entries.flat_map(OwnedRegistration::keys).any(|key| key == *instance)
    }

    /// Lets the other registrations of a service follow a change of their instances: those with a lease
    /// lose them, and earlier removals no longer hide them.
    fn take_from_others(&mut self, key: &EntryKey, entry: &OwnedRegistration) {
        let registered: BTreeSet<_> = entry.keys().map(|key| key.folded()).collect();
        let taken = match &key.1 {
            RegistrationSubjectV1::Lease(_) => registered.clone(),
            RegistrationSubjectV1::Instance(_) if !registered.is_empty() => BTreeSet::new(),
            RegistrationSubjectV1::Instance(removed) => [removed.clone()].into(),
        };
        let is_concerned = |other: &OwnedRegistration| {
            let mut removed = other.accepted.iter().flat_map(|it| &it.removed);
            other.kind == entry.kind
                && (!other.is_connected() && other.keys().any(|key| taken.contains(&key.folded()))
                    || removed.any(|key| registered.contains(&key.folded())))
        };
        let others = self.services.get(&key.0).into_iter().flatten();
        let others = others.filter(|(subject, other)| **subject != key.1 && is_concerned(other));
        for subject in Vec::from_iter(others.map(|(subject, _)| subject.clone())) {
            self.update(&(key.0.clone(), subject), |other| {
                let had_rows = !other.rows.is_empty();
                if other.terms.is_some() && !other.is_connected() {
                    other.give_up(&taken);
                }
                if let Some(accepted) = &mut other.accepted {
                    accepted.removed.retain(|key| !registered.contains(&key.folded()));
                }
                if other.is_unwritten() {
                    other.needs_writing();
                }
                !had_rows || !other.rows.is_empty()
            });
        }
    }

    /// Records a heartbeat. `may_write` says whether its token is known to have the permission; if not,
    /// it must be the previous one.
    pub(in crate::leases) fn on_heartbeat(
        &mut self,
        scope: &ClientScope,
        (service, id): (&str, u64),
        may_write: bool,
        now: Instant,
    ) -> HeartbeatEffect {
        let key = &lease_key(scope, service, id);
        let entry = self.services.get_mut(&key.0).and_then(|all| all.get_mut(&key.1));
        let Some(entry) = entry else {
            if may_write && self.has_room() {
                let token = Some(Name::clone(&scope.token));
                self.insert(
                    key.clone(),
                    OwnedRegistration::new(scope.kind, token, service.into(), now),
                );
            }
            return HeartbeatEffect::Unknown;
        };
        let is_same_token = entry.token.as_ref() == Some(&scope.token);
        if matches!(entry.liveness, ClientLiveness::Unneeded) || !is_same_token && !may_write {
            return HeartbeatEffect::Unknown;
        }
        let was_stranded = entry.is_stranded();
        entry.note_arrival(now);
        (entry.heard, entry.is_awaited) = (now, false);
        let effect = match entry.terms {
            Some(_) if entry.is_unwritten() => HeartbeatEffect::Unwritten(entry.ttl()),
            Some(_) if !entry.rows.iter().any(|row| owners::is_overdue(&row.rows)) => {
                HeartbeatEffect::Owned(entry.ttl())
            }
            _ => HeartbeatEffect::Unknown,
        };
        // Nearly all heartbeats end here.
        if is_same_token
            && entry.is_running()
            && !matches!(entry.need, Some(CatalogNeed::Confirmation | CatalogNeed::Write))
            && entry.is_stranded() == was_stranded
        {
            return effect;
        }
        self.update(key, |entry| {
            if !entry.is_running() {
                entry.liveness = ClientLiveness::Beating;
            }
            if entry.need == Some(CatalogNeed::Silence) {
                entry.need = Some(CatalogNeed::Confirmation);
            }
            if !is_same_token {
                // The changes of others must be read with this token from now on.
                entry.token = Some(Name::clone(&scope.token));
                entry.need.get_or_insert(CatalogNeed::Owner);
            }
            true
        });
        effect
    }

    /// Whether the client of a lease sends some of its heartbeats to other agents.
    pub(in crate::leases) fn is_roaming(
        &self,
        scope: &ClientScope,
        service: &str,
        id: u64,
    ) -> bool {
        self.get(&lease_key(scope, service, id)).is_some_and(|entry| entry.roaming > 0)
    }

    /// Records that the client of a lease was told to try other servers.
    pub(in crate::leases) fn on_sent_away(&mut self, scope: &ClientScope, service: &str, id: u64) {
        self.update(&lease_key(scope, service, id), |entry| {
            if matches!(entry.liveness, ClientLiveness::Beating) {
                (entry.liveness, entry.has_come_back) = (ClientLiveness::SentAway, false);
            }
            true
        });
    }

    /// Takes over a change that others have made in the catalog.
    pub(super) fn on_foreign_change(
        &mut self,
        scope: &ClientScope,
        stored: CatalogRegistration,
        now: Moment,
    ) {
        let (key, node) =
            ((service_key(scope, &stored.service), stored.subject.clone()), self.node.clone());
        // The reply to a request that is due will have this change too.
        let is_news = |entry: &&OwnedRegistration| {
            !matches!(entry.liveness, ClientLiveness::Unneeded)
                && entry.need.is_none_or(|need| need == CatalogNeed::Owner)
                && entry.index < stored.index
        };
        if self.get(&key).filter(is_news).is_some() {
            self.update(&key, |entry| {
                entry.accepted = None;
                entry.on_catalog(stored, &node, now)
            });
        }
    }

    /// Returns the scopes of all registrations whose tokens are known.
    pub(super) fn scopes(&self) -> BTreeSet<ClientScope> {
        let mut scopes = BTreeSet::new();
        for ((namespace, _), entries) in &self.services {
            let tokens =
                entries.values().filter_map(|entry| Some((entry.kind, entry.token.as_ref()?)));
            for (kind, token) in tokens.collect::<BTreeSet<_>>() {
                let (namespace, token) = (Name::clone(namespace), Name::clone(token));
                scopes.insert(ClientScope { kind, namespace, token });
            }
        }
        scopes
    }

    /// Has all registrations of a scope compared, which removes those that the servers refuse.
    pub(super) fn doubt_scope(&mut self, scope: &ClientScope) {
        self.update_all(true, |entry| {
            if entry.token.as_ref() == Some(&scope.token) && entry.has_lease() {
                entry.need.get_or_insert(CatalogNeed::Owner);
            }
            true
        });
    }

    /// Follows the agent's contact with the servers. A change of the phase judges the clients as those of
    /// a server that is cut off if it is one before or after, because they may have moved.
    pub(super) fn on_status(
        &mut self,
        phase: ContactPhase,
        is_cut_off: bool,
        is_speaking: bool,
        now: Instant,
    ) {
        self.set_cut_off(is_cut_off || self.cut_off_since.is_some(), now);
        self.on_contact(phase, is_speaking, now);
        self.set_cut_off(is_cut_off, now);
    }

    /// Follows whether this is a server that may be cut off.
    pub(super) fn set_cut_off(&mut self, is_cut_off: bool, now: Instant) {
        if self.cut_off_since.is_some() != is_cut_off {
            self.cut_off_since = is_cut_off.then_some(now);
            self.changed.extend(self.services.keys().cloned());
        }
    }

    /// Follows the phase, and whether the peers need offers.
    pub(super) fn on_contact(&mut self, phase: ContactPhase, is_speaking: bool, now: Instant) {
        let is_interrupted =
            |phase: ContactPhase| phase.is_lost() || phase == ContactPhase::Replaced;
        let before = std::mem::replace(&mut self.phase, phase);
        let is_same = before == phase || before.is_lost() && phase.is_lost();
        let is_turn = !is_same && (is_interrupted(before) || is_interrupted(phase));
        if !is_turn && is_speaking == self.is_speaking {
            return;
        }
        self.on_time(now);
        self.is_speaking = is_speaking;
        self.changed.extend(self.services.keys().cloned());
        if !is_turn {
            return;
        }
        // A leader has decided about the silent clients of the last outage.
        let is_decided = matches!(self.watch, LeaseWatch::Resumed(since) if now >= since + LINGER);
        self.watch =
            if is_interrupted(phase) { LeaseWatch::Interrupted } else { LeaseWatch::Resumed(now) };
        self.due.clear();
        self.update_all(true, |entry| {
            (entry.index, entry.has_come_back) = (LogIndex::ZERO, false);
            let has_lease = entry.has_lease();
            entry.is_awaited = has_lease && !is_interrupted(phase);
            // A restore keeps only the instances with a lease.
            if entry.is_unwritten() || before == ContactPhase::Replaced && !has_lease {
                entry.needs_writing();
            } else if has_lease {
                entry.need = Some(CatalogNeed::Confirmation);
            }
            !(is_decided && entry.is_abandoned())
        });
        self.on_time(now);
    }

    /// Awaits the next heartbeat of each client, because a new leader has given all leases their full time.
    pub(in crate::leases) fn on_new_leader(&mut self, now: Instant) {
        if !self.phase.is_lost() {
            let entries = self.services.values_mut().flat_map(BTreeMap::values_mut);
            entries.for_each(|entry| entry.is_awaited = entry.has_lease());
            self.on_time(now);
        }
    }

    pub(super) fn on_time(&mut self, now: Instant) {
        let was_suspended =
            self.is_busy() && now - std::mem::replace(&mut self.looked, now) > SUSPENDED;
        let (watch, cut_off_since, node) = (self.watch, self.cut_off_since, self.node.clone());
        self.looked = now;
        let mut has_awaited = false;
        self.update_all(false, |entry| {
            if was_suspended && matches!(entry.liveness, ClientLiveness::Beating) {
                entry.heard = now;
            }
            let stays = entry.on_time(now, watch, cut_off_since, &node);
            has_awaited |= entry.is_awaited && !entry.is_connected();
            stays
        });
        self.has_awaited = has_awaited;
    }

    /// Returns the new offers of the services that have changed since the last call.
    pub(super) fn take_offers(&mut self) -> Vec<(ServiceKey, ClientOffer)> {
        let offer = |service: ServiceKey| {
            let mut offer = ClientOffer::default();
            let entries = self.services.get(&service).filter(|_| self.is_speaking);
            for entry in entries.into_iter().flat_map(BTreeMap::values) {
                entry.add_to(&mut offer, self.cut_off_since.is_some());
            }
            (service, offer)
        };
        std::mem::take(&mut self.changed).into_iter().map(offer).collect()
    }

    /// Changes a registration. It is removed if `change` returns false.
    pub(super) fn update(
        &mut self,
        key: &EntryKey,
        change: impl FnOnce(&mut OwnedRegistration) -> bool,
    ) {
        let entry = self.services.get_mut(&key.0).and_then(|all| all.get_mut(&key.1));
        let Some(entry) = entry else { return };
        self.totals.remove(entry);
        let stays = change(entry);
        entry.bytes = entry.size();
        self.totals.add(entry);
        match entry.need {
            _ if !stays => return self.remove(key),
            Some(need) if !self.phase.is_lost() => _ = self.due.insert((need, key.clone())),
            _ => {}
        }
        self.touch(&key.0);
    }

    /// Like [`OwnedTable::update`] for all registrations, if `change` leaves their rows as they are.
    /// Without `is_due`, a request becomes due only if `change` has changed the need.
    pub(super) fn update_all(
        &mut self,
        is_due: bool,
        mut change: impl FnMut(&mut OwnedRegistration) -> bool,
    ) {
        let Self { services, totals, due, changed, is_speaking, phase, .. } = self;
        let offered = |entry: &OwnedRegistration| {
            (std::mem::discriminant(&entry.liveness), entry.accepted.is_some(), entry.is_stranded())
        };
        services.retain(|service, entries| {
            entries.retain(|subject, entry| {
                let (before, old_need) = (offered(entry), entry.need);
                totals.remove(entry);
                let stays = change(entry);
                if stays {
                    totals.add(entry);
                }
                if *is_speaking && (!stays || before != offered(entry)) {
                    changed.insert(service.clone());
                }
                let is_due = is_due || entry.need != old_need;
                if let Some(need) = entry.need.filter(|_| is_due && stays && !phase.is_lost()) {
                    due.insert((need, (service.clone(), subject.clone())));
                }
                stays
            });
            !entries.is_empty()
        });
    }

    pub(super) fn insert(&mut self, key: EntryKey, mut entry: OwnedRegistration) {
        self.last_number += 1;
        (entry.number, entry.bytes) = (self.last_number, entry.size());
        entry.live_writes = self.get(&key).map_or(0, |old| old.live_writes);
        self.totals.add(&entry);
        self.touch(&key.0);
        if let Some(need) = entry.need.filter(|_| !self.phase.is_lost()) {
            self.due.insert((need, key.clone()));
        }
        if let Some(old) = self.services.entry(key.0).or_default().insert(key.1, entry) {
            self.totals.remove(&old);
        }
    }

    pub(in crate::leases) fn remove(&mut self, (service, subject): &EntryKey) {
        let Some(entries) = self.services.get_mut(service) else { return };
        let Some(old) = entries.remove(subject) else { return };
        if entries.is_empty() {
            self.services.remove(service);
        }
        self.totals.remove(&old);
        self.touch(service);
    }

    /// Records that the offer of a service may have changed.
    fn touch(&mut self, service: &ServiceKey) {
        if self.is_speaking {
            self.changed.insert(service.clone());
        }
    }
}
