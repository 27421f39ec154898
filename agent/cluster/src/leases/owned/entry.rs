//! One registration that this agent owns: what its client wants, whether that client still runs, and
//! whether the catalog agrees (no I/O).

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use model::instance::{CatalogInstance, CatalogRegistration, InstanceLeaseV1, owners};
use model::row::{ClientKindV1, InstanceKeyV1};
use model::{LogIndex, Name, wire};
use peers::{ClientOffer, RemovedInstance};
use tokio::time::Instant;

use super::{EntryKey, Moment, OpenConnection};

/// Time beyond its TTL after which a new leader has expired a lease, with a margin.
const LEADER_EXTRA: Duration = Duration::from_secs(15);

/// Time beyond its TTL for which a dormant lease is kept. Behind a load balancer, an agent gets only
/// some of the heartbeats.
const DORMANT_MAX: Duration = Duration::from_secs(600);

/// Time in which a client with a connection finds a server once there is a leader.
const MOVE_TIME: Duration = Duration::from_secs(7);

/// How long peers still learn of a change after the catalog has it, because their rows may lag.
pub(super) const LINGER: Duration = Duration::from_secs(5);

/// The same for a removal that the catalog had already.
const REPEATED_REMOVAL_LINGER: Duration = Duration::from_secs(1);

/// Each registration counts as this many bytes in addition to the encoding of its rows.
const ENTRY_BYTES: usize = 512;

/// What this agent can say about the client of a registration.
#[derive(Debug, Clone)]
pub(super) enum ClientLiveness {
    /// The registration is a removal, or its instance needs no heartbeats.
    Unneeded,
    /// The client has this connection.
    Connected(Weak<OpenConnection>),
    /// Its heartbeats arrive.
    Beating,
    /// It may use other agents: this one has sent it away, may be cut off, or has not run for a while. The
    /// catalog must not learn of it from here, because it may have ended since.
    Away,
    /// Its heartbeats have stopped while no leader could notice that.
    Silent,
    /// Nothing: its heartbeats have stopped, and the leader decides.
    Dormant,
}

/// What the catalog needs so that it agrees with this agent. The most urgent comes first: a removal must
/// not arrive before the registration of the instance's successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CatalogNeed {
    /// The registration, which it lacks.
    Write,
    /// The instances of an open connection that it has lost, or has given to another connection.
    Repair,
    /// A removal.
    Removal,
    /// A comparison, because the lease may have expired during an outage.
    Confirmation,
    /// The name of this agent as an owner.
    Owner,
    /// The news that the heartbeats have stopped, which a new leader would need a whole TTL to notice.
    Silence,
}

/// How well the leader follows the heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseWatch {
    /// It has had them all, as far as this agent knows.
    Complete,
    /// It misses them, or a restore will undo what it knows.
    Interrupted,
    /// It has had them since this time, at which it gave each lease its full TTL.
    Resumed(Instant),
}

/// A change that this agent answers for, because the catalog lacks it or may lose it.
#[derive(Debug, Clone)]
pub(super) struct AcceptedChange {
    /// Name of the service as the client has spelled it.
    pub(super) service: Name,
    /// When the client has made the change, in Unix milliseconds.
    pub(super) accepted_ms: u64,
    /// The instances that the registration no longer has.
    pub(super) removed: Vec<InstanceKeyV1>,
    /// The time of these removals for peers. A connection only removes its own registration, and so
    /// has the time of that: the client may have registered again through another connection since.
    pub(super) removed_ms: u64,
    /// When the client registered these, if the catalog has never learnt of that. It may then have them in
    /// an earlier lease.
    pub(super) taken_over_ms: Option<u64>,
    /// When the change is forgotten. `None` until the catalog has it.
    pub(super) end: Option<Instant>,
}

#[derive(Debug, Clone)]
pub(super) struct OwnedRegistration {
    pub(super) kind: ClientKindV1,
    /// The client's token. `None` after a restart, until the next heartbeat.
    pub(super) token: Option<Name>,
    /// Name of the service as the heartbeats spell it. Permissions may depend on that.
    pub(super) heard_as: Name,
    /// `None` without a lease, and while only heartbeats have come and the leader has yet to answer.
    pub(super) terms: Option<InstanceLeaseV1>,
    /// The instances as the catalog has them, or will have them.
    pub(super) rows: Vec<CatalogInstance>,
    /// The instances that a connection has lost, until its client gives a sign of life. The client may have
    /// moved to another connection and removed them there, so the catalog does not get these rows.
    pub(super) lost: Vec<CatalogInstance>,
    /// Whether peers still get `lost`. They do only if the loss has shown at the end of an outage: the lease has
    /// then probably expired, and their answers must not lack the instances until the client answers.
    pub(super) is_lost_offered: bool,
    pub(super) accepted: Option<Box<AcceptedChange>>,
    pub(super) liveness: ClientLiveness,
    pub(super) heard: Instant,
    /// How far stalls have moved `heard` beyond the latest heartbeat, in milliseconds.
    pub(super) excused_ms: u32,
    /// Whether the lease still has extra time from an outage or election, so that the leader must learn of silence.
    pub(super) is_awaited: bool,
    /// `None` if the catalog agrees.
    pub(super) need: Option<CatalogNeed>,
    /// The index of the catalog's version that `rows` have; 0 if they have none.
    pub(super) index: LogIndex,
    /// Changes whenever the client changes the registration, so that late replies are recognised.
    pub(super) number: u64,
    /// The number of the client's own changes that are on their way to the leader.
    pub(super) live_writes: u16,
    pub(super) bytes: usize,
}

impl OwnedRegistration {
    /// Creates a registration of which only a heartbeat is known.
    pub(super) fn new(
        kind: ClientKindV1,
        token: Option<Name>,
        service: Name,
        now: Instant,
    ) -> Self {
        Self {
            kind,
            token,
            heard_as: service,
            terms: None,
            rows: Vec::new(),
            lost: Vec::new(),
            is_lost_offered: false,
            accepted: None,
            liveness: ClientLiveness::Beating,
            heard: now,
            excused_ms: 0,
            is_awaited: false,
            need: Some(CatalogNeed::Owner),
            index: LogIndex::ZERO,
            number: 0,
            live_writes: 0,
            bytes: 0,
        }
    }

    /// Returns the memory that the registration counts as, in bytes.
    pub(super) fn size(&self) -> usize {
        let removed = self.accepted.as_ref().map_or(0, |it| wire::encoded_length(&it.removed));
        let lost: usize = self.lost.iter().map(wire::encoded_length).sum();
        ENTRY_BYTES + wire::encoded_length(&self.rows) + lost + removed
    }

    pub(super) fn ttl(&self) -> Duration {
        Duration::from_millis(self.terms.map_or(0, |terms| terms.ttl_ms))
    }

    pub(super) fn is_connected(&self) -> bool {
        matches!(&self.liveness, ClientLiveness::Connected(open) if open.strong_count() > 0)
    }

    /// Whether this agent hears the client, or needs none.
    pub(super) fn is_running(&self) -> bool {
        use ClientLiveness::{Away, Dormant, Silent};
        !matches!(self.liveness, Away | Silent | Dormant)
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.liveness, ClientLiveness::Silent)
    }

    /// Whether the client has fallen silent before the catalog got its registration.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_silent() && self.is_provisional()
    }

    /// Whether the catalog has none of the rows.
    fn is_provisional(&self) -> bool {
        self.rows.iter().all(CatalogInstance::is_provisional)
    }

    /// Whether the client may have ended, so that it must send another heartbeat before it gets a new lease.
    pub(super) fn has_missed_heartbeat(&self, now: Instant) -> bool {
        matches!(self.liveness, ClientLiveness::Beating) && now - self.heard > self.ttl() / 2
    }

    /// Whether the instances last only while their client is heard.
    pub(super) fn has_lease(&self) -> bool {
        self.terms.is_some() && !self.rows.is_empty()
    }

    /// Gives the client more time, because this process has not run for `stall`.
    pub(super) fn on_stall(&mut self, now: Instant, stall: Duration) {
        if matches!(self.liveness, ClientLiveness::Away) {
            self.heard = now.min(self.heard + stall);
        } else if matches!(self.liveness, ClientLiveness::Beating) {
            if now - self.heard >= self.ttl() && self.has_lease() {
                self.liveness = ClientLiveness::Away;
            }
            let silence_ms = u32::try_from(rt::millis(now - self.heard)).unwrap_or(u32::MAX);
            (self.heard, self.excused_ms) = (now, self.excused_ms.saturating_add(silence_ms));
        }
    }

    /// Whether the catalog lacks a change that this agent has accepted.
    pub(super) fn is_unwritten(&self) -> bool {
        self.accepted.is_some()
            && matches!(self.need, Some(CatalogNeed::Write | CatalogNeed::Removal))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = InstanceKeyV1> {
        self.rows.iter().map(CatalogInstance::key)
    }

    /// Marks the accepted change as one that the catalog lacks.
    pub(super) fn needs_writing(&mut self) {
        let Some(accepted) = &mut self.accepted else { return };
        accepted.end = None;
        let only_removes = self.rows.is_empty() && !accepted.removed.is_empty();
        self.need = Some(if only_removes { CatalogNeed::Removal } else { CatalogNeed::Write });
    }

    /// Records that the catalog has the accepted change, or a later one.
    pub(super) fn on_written(&mut self, is_applied: bool, now: Instant) {
        self.need = self.has_lease().then_some(CatalogNeed::Owner);
        match &mut self.accepted {
            Some(accepted) if is_applied => accepted.end = Some(now + LINGER),
            // The same removal of another agent may have come first, and readers may not have it yet.
            Some(accepted) if self.rows.is_empty() => {
                accepted.end = Some(now + REPEATED_REMOVAL_LINGER)
            }
            _ => self.accepted = None,
        }
    }

    /// Compares the registration with what the catalog has. Returns false if it can be forgotten.
    pub(super) fn on_catalog(
        &mut self,
        key: &EntryKey,
        stored: CatalogRegistration,
        node: &str,
        now: Moment,
    ) -> bool {
        self.index = stored.index;
        // An overdue lease can end before the next renewal arrives, so it counts as expired.
        let is_ending = |first: &CatalogInstance| {
            owners::is_overdue(&first.rows)
                && self.need == Some(CatalogNeed::Confirmation)
                && self.rows.first().is_some_and(|own| !owners::is_overdue(&own.rows))
        };
        if self.is_connected() && stored.instances.len() < self.rows.len() + self.lost.len() {
            self.on_loss(key, &stored.instances);
        } else if let Some(first) = stored.instances.first().filter(|it| !is_ending(it)) {
            let is_owner = owners::of(&first.rows).any(|owner| owner == node);
            self.need = (!is_owner).then_some(CatalogNeed::Owner);
            self.terms = stored.lease.or(self.terms);
            // The only heartbeat may have come before an outage, in which its TTL was not known.
            if self.rows.is_empty()
                && self.terms.is_some()
                && now.instant - self.heard >= self.ttl()
            {
                (self.liveness, self.need) = (ClientLiveness::Silent, Some(CatalogNeed::Silence));
            }
            // The next renewal makes overdue rows healthy again, so peers must not get them from here.
            let is_heard = self.is_running() && now.instant - self.heard < self.ttl();
            if !(is_heard && owners::is_overdue(&first.rows)) || self.rows.is_empty() {
                self.rows = stored.instances;
                self.rows.shrink_to_fit();
            }
        } else if self.need == Some(CatalogNeed::Confirmation) && !self.rows.is_empty() {
            // The lease has expired for lack of a leader. A client that has missed its latest heartbeats
            // may have ended, so it must first send another one.
            let silence = now.instant - self.heard;
            if silence <= self.ttl() / 2 {
                // With the true time of the heartbeat, a removal after it stays in force.
                let age_ms = rt::millis(silence) + u64::from(self.excused_ms);
                self.state_again(now.wall_ms.saturating_sub(age_ms));
            }
        } else {
            // The rows of readers may still have a silent instance when the leader's no longer do.
            return self.is_silent();
        }
        true
    }

    /// Sets aside the rows that are not among those `stored`, and asks the client for a sign of life.
    fn on_loss(&mut self, key: &EntryKey, stored: &[CatalogInstance]) {
        let was_offered = self.lost.is_empty() || self.is_lost_offered;
        self.is_lost_offered = was_offered && self.need == Some(CatalogNeed::Confirmation);

        let stored: BTreeSet<_> = stored.iter().map(|row| row.key().folded()).collect();
        self.lost.extend(self.rows.extract_if(.., |row| !stored.contains(&row.key().folded())));
        self.need = None;

        if let ClientLiveness::Connected(open) = &self.liveness
            && let Some(open) = open.upgrade()
        {
            open.ask(key);
        }
    }

    /// Has the lost instances registered again, because their client has answered.
    pub(super) fn on_sign_of_life(&mut self) {
        if self.is_connected() && !self.lost.is_empty() {
            self.rows.extend(std::mem::take(&mut self.lost));
            self.need = Some(CatalogNeed::Repair);
        }
    }

    /// Has the rows written again, as a change at this time.
    pub(super) fn state_again(&mut self, accepted_ms: u64) {
        let Some(first) = self.rows.first() else { return };
        self.accepted = Some(Box::new(AcceptedChange {
            service: Name::clone(first.service()),
            accepted_ms,
            removed: Vec::new(),
            removed_ms: accepted_ms,
            taken_over_ms: None,
            end: None,
        }));
        self.needs_writing();
    }

    /// Follows the time. `may_have_moved` says whether the client may use a server that this one cannot hear.
    /// Returns false if the registration can be forgotten.
    pub(super) fn on_time(
        &mut self,
        now: Instant,
        watch: LeaseWatch,
        may_have_moved: bool,
        node: &str,
    ) -> bool {
        let stays = self.follow_liveness(now, watch, may_have_moved, node);

        // A change that the catalog lacks must still be written if its client comes back.
        let is_overdue = !self.is_running() && now - self.heard >= self.ttl();
        if self.is_awaited && is_overdue && !self.is_unwritten() {
            (self.is_awaited, self.need) = (false, Some(CatalogNeed::Silence));
        }
        stays
    }

    fn follow_liveness(
        &mut self,
        now: Instant,
        watch: LeaseWatch,
        may_have_moved: bool,
        node: &str,
    ) -> bool {
        if matches!(self.liveness, ClientLiveness::Connected(_)) && !self.is_connected() {
            (self.liveness, self.heard) = (ClientLiveness::Away, now);
            self.lost = Vec::new();
        }
        if watch != LeaseWatch::Interrupted {
            self.accepted.take_if(|accepted| accepted.end.is_some_and(|end| end <= now));
        }
        let (ttl, silence) = (self.ttl(), now - self.heard);
        let is_interrupted = watch == LeaseWatch::Interrupted;
        let is_just_resumed = matches!(watch, LeaseWatch::Resumed(since) if now < since + LINGER);
        // The client of a provisional instance has then registered through the leader, or has ended.
        let is_over = |since: Instant| now >= since.max(self.heard) + self.return_time();
        let is_superseded = matches!(watch, LeaseWatch::Resumed(since) if is_over(since));

        match self.liveness {
            ClientLiveness::Unneeded => return self.accepted.is_some(),
            ClientLiveness::Connected(_) => {}
            // Only a leader can say whose heartbeat that was, and it must then learn of the silence.
            _ if self.rows.is_empty() => {
                return silence < DORMANT_MAX || is_interrupted || is_just_resumed;
            }
            ClientLiveness::Away if is_superseded && self.is_provisional() => return false,
            ClientLiveness::Beating | ClientLiveness::Away if silence < ttl => {}
            ClientLiveness::Beating | ClientLiveness::Away if may_have_moved => {
                self.liveness = ClientLiveness::Away;
            }
            ClientLiveness::Beating | ClientLiveness::Away => {
                self.liveness =
                    if is_interrupted { ClientLiveness::Silent } else { ClientLiveness::Dormant };
                if self.is_unwritten() || self.need == Some(CatalogNeed::Repair) {
                    (self.accepted, self.need) = (None, Some(CatalogNeed::Confirmation));
                }
            }
            // The leader may have failed just before it would have expired the lease.
            ClientLiveness::Dormant
                if is_interrupted
                    && !may_have_moved
                    && self.is_only_owner(node)
                    && !self.is_provisional() =>
            {
                self.liveness = ClientLiveness::Silent;
            }
            ClientLiveness::Dormant => return silence < ttl + DORMANT_MAX,
            ClientLiveness::Silent => {
                return match watch {
                    LeaseWatch::Interrupted => true,
                    LeaseWatch::Resumed(since) => now < since + ttl + LEADER_EXTRA,
                    LeaseWatch::Complete => false,
                };
            }
        }
        true
    }

    /// Returns the time in which a running client comes back to this agent, or finds another. A lease of
    /// Nacos without a grace period belongs to a connection, which returns without waiting for a heartbeat.
    fn return_time(&self) -> Duration {
        let has_grace = self.terms.is_some_and(|terms| terms.grace_ms > 0);
        if self.kind == ClientKindV1::Nacos && !has_grace { MOVE_TIME } else { self.ttl() / 2 }
    }

    fn is_only_owner(&self, node: &str) -> bool {
        self.rows.first().is_some_and(|first| owners::of(&first.rows).eq([node]))
    }

    /// Adds what peers must know. `running` has the instances of all running clients, in lower case. A client
    /// that has connected again has its instances in a new registration, while the old one may still be here.
    pub(super) fn add_to(&self, offer: &mut ClientOffer, running: &BTreeSet<InstanceKeyV1>) {
        match self.liveness {
            ClientLiveness::Away => {
                offer.removed.extend(self.rows.iter().map(RemovedInstance::unconfirmed));
                offer.instances.extend_from_slice(&self.rows);
            }
            ClientLiveness::Silent => {
                let silent = self.rows.iter().filter(|it| !running.contains(&it.key().folded()));
                offer.removed.extend(silent.clone().map(RemovedInstance::silent));
                // A reader that must keep silent instances has no other source for these rows.
                offer.instances.extend(silent.filter(|it| it.is_provisional()).cloned());
            }
            ClientLiveness::Dormant => {}
            _ => offer.instances.extend_from_slice(&self.rows),
        }
        if self.is_lost_offered {
            offer.instances.extend_from_slice(&self.lost);
        }
        if let Some(AcceptedChange { service, removed, removed_ms, .. }) = self.accepted.as_deref()
        {
            offer.removed.extend(removed.iter().map(|key| RemovedInstance {
                key: key.clone(),
                service: Name::clone(service),
                removed_ms: *removed_ms,
            }));
        }
    }

    /// Gives up the instances that another registration has taken over or removed.
    pub(super) fn give_up(&mut self, keys: &BTreeSet<InstanceKeyV1>) {
        self.rows.retain(|row| !keys.contains(&row.key().folded()));
    }
}
