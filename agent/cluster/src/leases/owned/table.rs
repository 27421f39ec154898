//! All registrations that this agent owns, by service (no I/O).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::instance::{CatalogRegistration, owners};
use model::row::{LeaseKeyV1, RegistrationSubjectV1};
use model::text::case::fold_str;
use model::{LogIndex, Name};
use peers::ClientOffer;
use tokio::time::Instant;

use super::entry::{CatalogNeed, ClientLiveness, LINGER, LeaseWatch, OwnedRegistration};
use super::{Moment, OpenConnection};
use crate::contact::ContactPhase;
use crate::leases::ClientScope;

/// Maximum size of all registrations, in bytes. The agent does not become the owner of further ones.
pub(super) const BYTES_MAX: usize = 1 << 30;

/// Time between two calls of [`OwnedTable::on_tick`]. It is a small part of the shortest usual TTL.
pub(super) const TICK: Duration = Duration::from_secs(1);

/// A gap of this length between two ticks is a stall: the process has not run, as when its virtual machine
/// is paused. Clients of Nacos give up a connection that has not answered for this long.
const STALL_MIN: Duration = Duration::from_secs(3);

/// Time that a new leader adds to each lease. A heartbeat in this time does not shorten the lease.
const ELECTION_EXTRA: Duration = Duration::from_secs(10);

/// A namespace, and the name of a service in lower case.
pub(in crate::leases) type ServiceKey = (Name, Name);

/// Identifies a registration. The key of an instance is in lower case.
pub(in crate::leases) type EntryKey = (ServiceKey, RegistrationSubjectV1);

/// The registrations of one service. They are boxed, because a map reserves room for many more.
type Registrations = BTreeMap<RegistrationSubjectV1, Box<OwnedRegistration>>;

pub(in crate::leases) fn service_key(scope: &ClientScope, service: &str) -> ServiceKey {
    (Name::clone(&scope.namespace), fold_str(service))
}

fn lease_key(scope: &ClientScope, service: &str, id: u64) -> EntryKey {
    (service_key(scope, service), RegistrationSubjectV1::Lease(LeaseKeyV1 { kind: scope.kind, id }))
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
    /// The same at a server that was already cut off when it accepted the previous heartbeat. The leader must
    /// not miss this one too, so the client is sent away before it registers here.
    Undelivered,
}

pub(in crate::leases) struct OwnedTable {
    /// Name of this agent's node.
    pub(super) node: Name,
    pub(super) services: BTreeMap<ServiceKey, Registrations>,
    /// The registrations for which a request is due. Some of them may no longer need it.
    pub(super) due: BTreeSet<(CatalogNeed, EntryKey)>,
    /// The services whose offers may have changed.
    changed: BTreeSet<ServiceKey>,
    /// Whether the peers get offers.
    pub(super) is_speaking: bool,
    pub(super) phase: ContactPhase,
    /// Since when this is a server whose clients may do better at other servers.
    cut_off_since: Option<Instant>,
    /// Until when the silence of a client proves nothing, because it may use a server out of sight.
    doubt_end: Option<Instant>,
    pub(super) watch: LeaseWatch,
    /// When the process was last known to run. `None` before the first tick.
    ticked: Option<Instant>,
    /// When the latest stall was noticed.
    stall_end: Option<Instant>,
    /// When this agent last learnt of a new leader.
    elected: Option<Instant>,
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
    pub(super) fn new(node: Name) -> Self {
        Self {
            node,
            services: BTreeMap::new(),
            due: BTreeSet::new(),
            changed: BTreeSet::new(),
            is_speaking: false,
            phase: ContactPhase::Electing,
            cut_off_since: None,
            doubt_end: None,
            watch: LeaseWatch::Complete,
            ticked: None,
            stall_end: None,
            elected: None,
            has_awaited: false,
            last_number: 0,
            totals: Totals::default(),
        }
    }

    pub(in crate::leases) fn has_room(&self) -> bool {
        self.totals.bytes < BYTES_MAX
    }

    /// Returns the size of all registrations, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.totals.bytes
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
        self.services.get(service)?.get(subject).map(|entry| &**entry)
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
                let entry = OwnedRegistration::new(scope.kind, token, service.into(), now);
                self.insert(key.clone(), entry);
            }
            return HeartbeatEffect::Unknown;
        };
        let is_same_token = entry.token.as_ref() == Some(&scope.token);
        if matches!(entry.liveness, ClientLiveness::Unneeded) || !is_same_token && !may_write {
            return HeartbeatEffect::Unknown;
        }
        let is_first_since_cut =
            entry.is_running() && self.cut_off_since.is_some_and(|since| entry.heard < since);
        (entry.heard, entry.excused_ms) = (now, 0);
        entry.is_awaited &= self.elected.is_some_and(|time| now < time + ELECTION_EXTRA);
        let effect = match entry.terms {
            Some(_) if entry.is_unwritten() => HeartbeatEffect::Unwritten(entry.ttl()),
            Some(_) if !entry.rows.iter().any(|row| owners::is_overdue(&row.rows)) => {
                HeartbeatEffect::Owned(entry.ttl())
            }
            None if is_first_since_cut => HeartbeatEffect::Undelivered,
            _ => HeartbeatEffect::Unknown,
        };
        // Nearly all heartbeats end here.
        if is_same_token
            && entry.is_running()
            && !matches!(entry.need, Some(CatalogNeed::Confirmation | CatalogNeed::Write))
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

    /// Records that the client of a lease was told to try other servers.
    pub(in crate::leases) fn on_sent_away(&mut self, scope: &ClientScope, service: &str, id: u64) {
        self.update(&lease_key(scope, service, id), |entry| {
            if matches!(entry.liveness, ClientLiveness::Beating) {
                entry.liveness = ClientLiveness::Away;
            }
            true
        });
    }

    /// Records that the client of a connection has answered the request for a sign of life.
    pub(in crate::leases) fn on_sign_of_life(&mut self, connection: &OpenConnection) {
        for key in connection.take_waiting() {
            self.update(&key, |entry| {
                entry.on_sign_of_life();
                true
            });
        }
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
            let need = stored.instances.is_empty().then(|| self.need_of_doubt());
            self.update(&key, |entry| {
                (entry.accepted, entry.need) = (None, need);
                entry.on_catalog(&key, stored, &node, now)
            });
        }
    }

    /// Returns the need of a registration that the catalog may no longer have. A restore removes instances
    /// before this agent notices it, and these must be written again.
    fn need_of_doubt(&self) -> CatalogNeed {
        match self.phase {
            ContactPhase::Replaced => CatalogNeed::Confirmation,
            _ => CatalogNeed::Owner,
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
        let need = self.need_of_doubt();
        self.update_all(true, |entry| {
            if entry.token.as_ref() == Some(&scope.token) && entry.has_lease() {
                entry.need.get_or_insert(need);
            }
            true
        });
    }

    /// Follows the agent's contact with the servers.
    pub(super) fn on_status(
        &mut self,
        phase: ContactPhase,
        is_cut_off: bool,
        is_speaking: bool,
        now: Instant,
    ) {
        if is_cut_off || self.cut_off_since.is_some() {
            self.doubt_silence(now);
        }
        self.cut_off_since = is_cut_off.then(|| self.cut_off_since.unwrap_or(now));
        self.on_contact(phase, is_speaking, now);
    }

    /// Records that clients may use a server that this one cannot hear. The doubt lasts a moment longer, until
    /// the rows of readers have the moves of these clients.
    pub(super) fn doubt_silence(&mut self, now: Instant) {
        self.doubt_end = Some(now + LINGER);
    }

    /// Follows the phase, and whether the peers need offers.
    pub(super) fn on_contact(&mut self, phase: ContactPhase, is_speaking: bool, now: Instant) {
        let is_interrupted =
            |phase: ContactPhase| phase.is_outage() || phase == ContactPhase::Replaced;
        let before = std::mem::replace(&mut self.phase, phase);
        let is_same = before == phase || before.is_outage() && phase.is_outage();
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
            entry.index = LogIndex::ZERO;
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
        if self.phase.is_outage() {
            return;
        }
        self.elected = Some(now);
        self.last_number += 1;
        let number = self.last_number;
        self.update_all(true, |entry| {
            entry.is_awaited = entry.has_lease();
            // A report of silence that is on its way may reach only the old leader.
            if entry.need == Some(CatalogNeed::Silence) {
                entry.number = number;
            }
            true
        });
        self.on_time(now);
    }

    /// Whether the process has not run for a while, until at most a [`TICK`] ago.
    pub(in crate::leases) fn has_just_stalled(&self, now: Instant) -> bool {
        self.is_overdue(now) || self.stall_end.is_some_and(|end| now <= end + TICK)
    }

    fn is_overdue(&self, now: Instant) -> bool {
        self.ticked.is_some_and(|ticked| now - ticked >= STALL_MIN)
    }

    /// Records that the process runs, and follows the time if anything depends on it. Must be called
    /// regularly, also while the table is empty: its first registration may have waited through a stall.
    pub(super) fn on_tick(&mut self, now: Instant) {
        if self.is_busy() || self.is_overdue(now) {
            self.on_time(now);
        }
        self.ticked = Some(now);
    }

    /// Looks at all registrations. Clients are not blamed for the silence during a stall.
    pub(super) fn on_time(&mut self, now: Instant) {
        let stall = self.ticked.filter(|_| self.is_overdue(now)).map(|ticked| now - ticked);
        if stall.is_some() {
            (self.ticked, self.stall_end) = (Some(now), Some(now));
        }
        let watch = self.watch;
        let node = self.node.clone();
        let may_have_moved =
            self.cut_off_since.is_some() || self.doubt_end.is_some_and(|end| now < end);
        let mut has_awaited = false;
        self.update_all(false, |entry| {
            if let Some(stall) = stall {
                entry.on_stall(now, stall);
            }
            let stays = entry.on_time(now, watch, may_have_moved, &node);
            has_awaited |= entry.is_awaited && !entry.is_connected();
            stays
        });
        self.has_awaited = has_awaited;
    }

    /// Returns the new offers of the services that have changed since the last call.
    pub(super) fn take_offers(&mut self) -> Vec<(ServiceKey, ClientOffer)> {
        let offer = |service: ServiceKey| {
            let entries = self.services.get(&service).filter(|_| self.is_speaking);
            let entries = entries.into_iter().flat_map(BTreeMap::values);
            let has_silent = entries.clone().any(|entry| entry.is_silent());
            let running = entries.clone().filter(|entry| has_silent && entry.is_running());
            let running = running.flat_map(|entry| entry.keys()).map(|key| key.folded()).collect();

            let mut offer = ClientOffer::default();
            entries.for_each(|entry| entry.add_to(&mut offer, &running));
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
            Some(need) if !self.phase.is_outage() => _ = self.due.insert((need, key.clone())),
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
            (std::mem::discriminant(&entry.liveness), entry.accepted.is_some())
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
                if let Some(need) = entry.need.filter(|_| is_due && stays && !phase.is_outage()) {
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
        self.totals.add(&entry);
        self.touch(&key.0);
        if let Some(need) = entry.need.filter(|_| !self.phase.is_outage()) {
            self.due.insert((need, key.clone()));
        }

        match self.services.entry(key.0).or_default().entry(key.1) {
            Entry::Occupied(place) => {
                let old = &mut **place.into_mut();
                self.totals.remove(old);
                *old = OwnedRegistration { live_writes: old.live_writes, ..entry };
            }
            Entry::Vacant(place) => _ = place.insert(Box::new(entry)),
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
