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

use super::Moment;
use crate::leases::OpenConnection;

/// Time beyond its TTL after which a new leader has expired a lease, with a margin.
const LEADER_EXTRA: Duration = Duration::from_secs(15);

/// Time beyond its TTL for which a dormant lease is kept. Behind a load balancer, an agent gets only
/// some of the heartbeats.
const DORMANT_MAX: Duration = Duration::from_secs(600);

/// Minimum time for which a client that was sent away counts as running. It may first have to try
/// servers that never answer.
const AWAY_MIN: Duration = Duration::from_secs(45);

/// Time in which such a client finds a server once there is a leader.
const MOVE_TIME: Duration = Duration::from_secs(7);

/// Longest time for which a client of the last run counts as running. It ends before peers take all that
/// this agent offers for heard.
const REMEMBERED_MAX: Duration = owners::CLIENTS_MOVE_TIME.saturating_sub(Duration::from_secs(2));

/// How long peers still learn of a change after the catalog has it, because their rows may lag.
pub(super) const LINGER: Duration = Duration::from_secs(5);

/// The same for a removal that the catalog had already.
const REPEATED_REMOVAL_LINGER: Duration = Duration::from_secs(1);

/// Number of heartbeats without a gap after which a client no longer seems to use other agents too.
const STEADY_HEARTBEATS: u8 = 12;

/// The same for a client that has registered at another agent.
pub(super) const MOVED_HEARTBEATS: u8 = 6;

/// The same for a client that has registered at this agent.
const FIRST_HEARTBEATS: u8 = 2;

/// Time after which a connection that a server without a leader has not closed is one that has come back.
const CONNECTION_STAY: Duration = Duration::from_secs(15);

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
    /// This agent has sent it to others, so its silence says nothing for a while. The catalog must not
    /// learn of it from here, because it may have ended since.
    SentAway,
    /// Only an earlier run has heard it, or this one before a long stall, so peers may have given it up meanwhile.
    Remembered,
    /// Its heartbeats have stopped while no leader could notice that.
    Silent,
    /// The same at an agent that was cut off or down, and that the client may only have left.
    Missed,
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

impl LeaseWatch {
    fn has_resumed_after(self, time: Instant) -> bool {
        matches!(self, Self::Resumed(since) if time <= since)
    }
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
    pub(super) accepted: Option<Box<AcceptedChange>>,
    pub(super) liveness: ClientLiveness,
    pub(super) heard: Instant,
    /// How far stalls have moved `heard` beyond the latest heartbeat, in milliseconds.
    pub(super) excused_ms: u32,
    /// Whether the lease still has extra time from an outage or election, so that the leader must learn of silence.
    pub(super) is_awaited: bool,
    /// The number of heartbeats that must come without a gap until the client counts as using only this
    /// agent. Behind a load balancer, it never reaches 0.
    pub(super) roaming: u8,
    /// Whether the client has returned after this server has sent it away.
    pub(super) has_come_back: bool,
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
            accepted: None,
            liveness: ClientLiveness::Beating,
            heard: now,
            excused_ms: 0,
            is_awaited: false,
            roaming: FIRST_HEARTBEATS,
            has_come_back: false,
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
        ENTRY_BYTES + wire::encoded_length(&self.rows) + removed
    }

    pub(super) fn ttl(&self) -> Duration {
        Duration::from_millis(self.terms.map_or(0, |terms| terms.ttl_ms))
    }

    pub(super) fn is_connected(&self) -> bool {
        matches!(&self.liveness, ClientLiveness::Connected(open) if open.strong_count() > 0)
    }

    /// Whether this agent hears the client, or needs none.
    pub(super) fn is_running(&self) -> bool {
        use ClientLiveness::{Dormant, Missed, Remembered, SentAway, Silent};
        !matches!(self.liveness, SentAway | Remembered | Silent | Missed | Dormant)
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.liveness, ClientLiveness::Silent | ClientLiveness::Missed)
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

    /// Notes whether the client has skipped this agent since its last heartbeat was accepted. Clients
    /// send three heartbeats in a TTL.
    pub(super) fn note_arrival(&mut self, now: Instant) {
        if matches!(self.liveness, ClientLiveness::SentAway) {
            self.has_come_back = true;
            // Trying the other servers takes less time than two heartbeats.
            if now - self.heard >= self.ttl() / 3 * 2 {
                self.roaming = STEADY_HEARTBEATS;
            }
        } else if self.terms.is_some() {
            let has_skipped = now - self.heard > self.ttl() / 2;
            self.roaming =
                if has_skipped { STEADY_HEARTBEATS } else { self.roaming.saturating_sub(1) };
        }
    }

    /// Gives the client more time, because this process has not run for `stall`.
    pub(super) fn on_stall(&mut self, now: Instant, stall: Duration) {
        if matches!(self.liveness, ClientLiveness::SentAway) {
            self.heard = now.min(self.heard + stall);
        } else if matches!(self.liveness, ClientLiveness::Beating) {
            if now - self.heard >= self.ttl() && self.has_lease() {
                self.liveness = ClientLiveness::Remembered;
            }
            let silence_ms = u32::try_from(rt::millis(now - self.heard)).unwrap_or(u32::MAX);
            (self.heard, self.excused_ms) = (now, self.excused_ms.saturating_add(silence_ms));
        }
    }

    /// Keeps a client that was sent away for a moment, because this server reaches others again. These may
    /// hear it, and are about to elect a leader.
    pub(super) fn on_reunion(&mut self, now: Instant) {
        if matches!(self.liveness, ClientLiveness::SentAway) {
            self.heard += (now - self.heard).saturating_sub(self.ttl().saturating_sub(LINGER));
        }
    }

    /// Stops to count on a client that was sent away in the previous outage, because another one begins. It has
    /// not come back, and a leader may have had news of it since.
    pub(super) fn on_next_outage(&mut self, watch: LeaseWatch) {
        let is_away = matches!(self.liveness, ClientLiveness::SentAway)
            && watch.has_resumed_after(self.heard);
        if is_away && self.has_lease() && self.is_provisional() {
            (self.liveness, self.accepted) = (ClientLiveness::Missed, None);
        }
    }

    /// Takes a client that has had other owners, or is silent, for one behind a load balancer. After a
    /// restart, this agent no longer knows the gaps between its earlier heartbeats.
    pub(super) fn assume_roaming(&mut self, node: &str) {
        if self.is_silent() || !self.is_only_owner(node) {
            self.roaming = STEADY_HEARTBEATS;
        } else if self.is_provisional() {
            // Such rows name only this agent, wherever else the client has been.
            self.roaming = MOVED_HEARTBEATS;
        }
    }

    /// Whether the client has shown that it finds no better server than this one, which may be cut off.
    pub(super) fn is_stranded(&self) -> bool {
        self.has_come_back && self.roaming == 0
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
        if self.is_connected() && stored.instances.len() < self.rows.len() {
            self.need = Some(CatalogNeed::Repair);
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

    /// Follows the time. Returns false if the registration can be forgotten.
    pub(super) fn on_time(
        &mut self,
        now: Instant,
        watch: LeaseWatch,
        cut_off_since: Option<Instant>,
        may_miss_servers: bool,
        node: &str,
    ) -> bool {
        let has_stayed = |since: Instant| now >= self.heard.max(since) + CONNECTION_STAY;
        if self.is_connected() && cut_off_since.is_some_and(has_stayed) {
            (self.has_come_back, self.roaming) = (true, 0);
        }
        let was_silent = self.is_silent();
        let had_to_leave =
            matches!(self.liveness, ClientLiveness::SentAway | ClientLiveness::Remembered);
        let stays = self.follow_liveness(now, watch, cut_off_since.is_some(), node);
        // The client probably uses another agent, which the rows here do not name as an owner.
        if had_to_leave && matches!(self.liveness, ClientLiveness::Dormant) {
            self.roaming = STEADY_HEARTBEATS;
        }
        // A client that had already missed two heartbeats has not left because of the cut.
        let was_heard = |since: Instant| since < self.heard + self.ttl() / 3 * 2;
        let may_have_left = had_to_leave
            || self.roaming > 0 && (may_miss_servers || cut_off_since.is_some())
            || cut_off_since.is_some_and(was_heard) && !self.is_stranded();
        if self.is_silent() && !was_silent && may_have_left {
            self.liveness = ClientLiveness::Missed;
        }
        if self.is_awaited && !self.is_running() && now - self.heard >= self.ttl() {
            (self.is_awaited, self.need) = (false, Some(CatalogNeed::Silence));
        }
        stays
    }

    fn follow_liveness(
        &mut self,
        now: Instant,
        watch: LeaseWatch,
        is_cut_off: bool,
        node: &str,
    ) -> bool {
        if matches!(self.liveness, ClientLiveness::Connected(_)) && !self.is_connected() {
            (self.liveness, self.heard, self.has_come_back) =
                (ClientLiveness::SentAway, now, false);
        }
        if watch != LeaseWatch::Interrupted {
            self.accepted.take_if(|accepted| accepted.end.is_some_and(|end| end <= now));
        }
        let (ttl, silence) = (self.ttl(), now - self.heard);
        let is_interrupted = watch == LeaseWatch::Interrupted;
        // The rows of readers may not have the client's move yet.
        let is_just_resumed = matches!(watch, LeaseWatch::Resumed(since) if now < since + LINGER);
        // The client of a provisional instance has then registered through the leader, or has ended.
        let is_superseded = |patience| {
            let is_over = |since: Instant| now >= since.max(self.heard) + patience;
            matches!(watch, LeaseWatch::Resumed(since) if is_over(since)) && self.is_provisional()
        };
        match self.liveness {
            ClientLiveness::Unneeded => return self.accepted.is_some(),
            ClientLiveness::Connected(_) => {}
            // Only a leader can say whose heartbeat that was, and it must then learn of the silence.
            _ if self.rows.is_empty() => {
                return silence < DORMANT_MAX || is_interrupted || is_just_resumed;
            }
            ClientLiveness::SentAway if is_superseded(MOVE_TIME) => return false,
            ClientLiveness::Remembered if is_superseded(self.return_time()) => return false,
            ClientLiveness::Beating | ClientLiveness::SentAway if silence < ttl => {}
            ClientLiveness::Remembered
                if silence < REMEMBERED_MAX && (silence < ttl || is_cut_off) => {}
            ClientLiveness::SentAway if (is_cut_off || is_just_resumed) && silence < AWAY_MIN => {}
            ClientLiveness::Beating | ClientLiveness::SentAway | ClientLiveness::Remembered => {
                // A client that has used only this agent has not been heard since the leader is back.
                let has_ended_in_outage =
                    self.is_running() && self.roaming == 0 && watch.has_resumed_after(self.heard);
                self.liveness = if is_interrupted || has_ended_in_outage {
                    ClientLiveness::Silent
                } else {
                    ClientLiveness::Dormant
                };
                if self.is_unwritten() || self.need == Some(CatalogNeed::Repair) {
                    (self.accepted, self.need) = (None, Some(CatalogNeed::Confirmation));
                }
            }
            // The leader may have failed just before it would have expired the lease.
            ClientLiveness::Dormant
                if is_interrupted && self.is_only_owner(node) && !self.is_provisional() =>
            {
                self.liveness = ClientLiveness::Silent;
            }
            ClientLiveness::Dormant => return silence < ttl + DORMANT_MAX,
            ClientLiveness::Silent | ClientLiveness::Missed => {
                return match watch {
                    LeaseWatch::Interrupted => true,
                    LeaseWatch::Resumed(since) => now < since + ttl + LEADER_EXTRA,
                    LeaseWatch::Complete => false,
                };
            }
        }
        true
    }

    /// Returns the time in which a running client comes back after a restart of this agent. A lease of
    /// Nacos without a grace period belongs to a connection, which returns without waiting for a heartbeat.
    fn return_time(&self) -> Duration {
        let has_grace = self.terms.is_some_and(|terms| terms.grace_ms > 0);
        if self.kind == ClientKindV1::Nacos && !has_grace { MOVE_TIME } else { self.ttl() / 2 }
    }

    fn is_only_owner(&self, node: &str) -> bool {
        self.rows.first().is_some_and(|first| owners::of(&first.rows).eq([node]))
    }

    /// Adds what peers must know. A server that `is_cut_off` is sure only of stranded clients.
    pub(super) fn add_to(&self, offer: &mut ClientOffer, is_cut_off: bool) {
        let is_unconfirmed = match self.liveness {
            ClientLiveness::Unneeded | ClientLiveness::Silent | ClientLiveness::Dormant => false,
            ClientLiveness::SentAway | ClientLiveness::Remembered | ClientLiveness::Missed => true,
            ClientLiveness::Beating | ClientLiveness::Connected(_) => {
                is_cut_off && !self.is_stranded()
            }
        };
        if is_unconfirmed {
            offer.removed.extend(self.rows.iter().map(RemovedInstance::unconfirmed));
        }
        if matches!(self.liveness, ClientLiveness::SentAway | ClientLiveness::Remembered) {
            offer.removed.extend(self.rows.iter().map(RemovedInstance::away));
        }
        match self.liveness {
            ClientLiveness::Silent | ClientLiveness::Missed => {
                offer.removed.extend(self.rows.iter().map(RemovedInstance::silent));
                // A reader that must keep silent instances has no other source for these rows.
                offer.instances.extend(self.rows.iter().filter(|it| it.is_provisional()).cloned());
            }
            ClientLiveness::Dormant => {}
            _ => offer.instances.extend_from_slice(&self.rows),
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
