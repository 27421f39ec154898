//! Keeps instances while many clients of a namespace are silent together (no I/O).
//!
//! The clients have then more likely lost their way to the registry, for example because a load balancer
//! is down. So their ports, and the clients that the leader still hears, decide whether their instances leave.
//! An instance that cannot be probed stays only if it belongs to Eureka, and many of Eureka's clients are late.
//!
//! The same probes keep the last instances of a service for a moment after their connections have closed,
//! however few the clients are.
//!
//! | module | contents |
//! |---|---|
//! | `trigger` | when the brake holds |
//! | `table` | whether one instance then stays |
//! | `late_clients` | the late clients and their probes |
//! | `losses` | how many instances of each service have silent ports |
//! | `hearing` | the heard clients that contradict the late ones |
//! | `context` | the inputs |

mod context;
mod hearing;
mod late_clients;
mod losses;
mod table;
mod trigger;

use std::collections::BTreeMap;

use model::Name;
use model::instance::checker::PortState;
use model::row::{ClientKindV1, LeaseKeyV1};

pub(super) use self::context::BrakeContext;
use self::hearing::HearingRound;
use self::late_clients::LateClients;
use self::losses::ServiceLosses;
use self::table::SilentInstance;
pub(crate) use self::trigger::BRAKED_KINDS;
pub(super) use self::trigger::KEPT_MAX_MS;
use self::trigger::{BrakeTrigger, ClientCount};
use super::lease_timer::{LeaseTimer, TimersByKey};
use crate::leader::probing::PortAddress;

/// Shortest time between two counts of the late clients, in milliseconds. A count visits all timers.
const COUNT_GAP_MS: u64 = 250;

/// Shortest time between two looks for heard clients, in milliseconds. A look costs more than a count, and
/// its results matter only after [`table::HEARD_MIN_MS`].
const HEARING_GAP_MS: u64 = 2_000;

/// The brake of one namespace.
#[derive(Debug, Default)]
pub(super) struct RemovalBrake {
    trigger: BrakeTrigger,
    /// While the brake does not hold, only those whose connections have just closed.
    clients: LateClients,
    losses: ServiceLosses,
    /// The leases whose connections have closed since the last tick.
    closed: Vec<LeaseKeyV1>,
    /// The results of [`hearing::are_all_late`] since the last count.
    all_late: BTreeMap<Name, bool>,
    /// The look for heard clients, while it needs further steps. Each count takes one.
    hearing: Option<HearingRound>,
    next_count_ms: u64,
    next_hearing_ms: u64,
}

/// What happens to a lease whose time has run out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseVerdict {
    Expires,
    /// The brake keeps it.
    Kept,
    /// It stays for a moment, because its connection has closed and a service would be empty without it.
    AwaitsReconnection,
}

impl RemovalBrake {
    /// Has the port of a client probed whose connection has closed, so that the result is there when its
    /// lease runs out.
    pub(super) fn on_disconnect(&mut self, key: LeaseKeyV1) {
        self.closed.push(key);
    }

    /// Follows the time. Must be called before the decisions of each tick.
    pub(super) fn on_tick(&mut self, at: BrakeContext<'_>, timers: &TimersByKey) {
        for key in std::mem::take(&mut self.closed) {
            self.add_client(at, timers, key);
        }

        if self.trigger.holds() {
            self.count(at, timers);
        }
        if !self.trigger.holds() {
            let has_just_closed = |timer: &LeaseTimer| timer.has_just_closed(at.now_ms);
            self.clients.remove_unless(|key| timers.get(&key).is_some_and(has_just_closed));
        }
    }

    /// Decides about a lease whose time has run out.
    pub(super) fn decide(
        &mut self,
        at: BrakeContext<'_>,
        timers: &TimersByKey,
        key: LeaseKeyV1,
    ) -> LeaseVerdict {
        let Some(timer) = timers.get(&key) else { return LeaseVerdict::Expires };
        // The grace of an overdue lease adds nothing to the limit.
        let since_ms = if timer.is_overdue { timer.late_ms } else { timer.deadline_ms };
        if !BRAKED_KINDS.contains(&key.kind) || at.now_ms >= since_ms + KEPT_MAX_MS {
            return LeaseVerdict::Expires;
        }

        self.count(at, timers);
        if self.trigger.holds() && at.now_ms < since_ms + self.trigger.kept_max_ms(at.now_ms) {
            self.add_client(at, timers, key);
            if self.keeps(key, at.now_ms) {
                return LeaseVerdict::Kept;
            }
        }
        if timer.has_just_closed(at.now_ms) && self.may_run_as_last(at, timers, key) {
            return LeaseVerdict::AwaitsReconnection;
        }
        LeaseVerdict::Expires
    }

    /// Returns the next port whose probe is due, and takes that probe for running.
    pub(super) fn start_probe(&mut self, now_ms: u64) -> Option<(LeaseKeyV1, PortAddress)> {
        self.clients.start_probe(now_ms)
    }

    pub(super) fn on_probe(&mut self, key: LeaseKeyV1, port: PortState, now_ms: u64) {
        if let Some(client) = self.clients.get(key) {
            self.losses.on_probe(client, port);
            self.clients.on_probe(key, port, now_ms);
        }
    }

    /// Begins, prolongs or ends the brake, unless the clients were counted a moment ago.
    fn count(&mut self, at: BrakeContext<'_>, timers: &TimersByKey) {
        if at.now_ms < self.next_count_ms {
            return;
        }
        self.next_count_ms = at.now_ms + COUNT_GAP_MS;
        self.all_late.clear();

        let count = ClientCount::new(at, timers);
        let has_held = self.trigger.holds();
        self.trigger.on_count(at, &count);
        if !self.trigger.holds() {
            self.losses = ServiceLosses::default();
            self.hearing = None;
            return;
        }

        for returned in self.clients.remove_unless(|key| count.late.contains_key(&key)) {
            self.losses.end_first_probe(&returned);
        }
        self.losses.forget_old(at.now_ms);
        if !has_held {
            self.clients.iter_mut().for_each(|(_, client)| self.losses.add(at, client));
        }
        for key in count.late.into_keys() {
            self.add_client(at, timers, key);
        }

        if at.now_ms >= self.next_hearing_ms {
            self.next_hearing_ms = at.now_ms + HEARING_GAP_MS;
            self.hearing.get_or_insert_default();
        }
        self.hearing.take_if(|round| round.step(at, timers, &mut self.clients));
    }

    fn add_client(&mut self, at: BrakeContext<'_>, timers: &TimersByKey, key: LeaseKeyV1) {
        let added = timers.get(&key).and_then(|timer| self.clients.add(at, key, timer));
        if let Some(client) = added.filter(|_| self.trigger.holds()) {
            self.losses.add(at, client);
        }
    }

    /// Whether the table keeps any instance of a lease.
    fn keeps(&self, key: LeaseKeyV1, now_ms: u64) -> bool {
        let Some(client) = self.clients.get(key) else {
            return key.kind == ClientKindV1::Eureka && self.trigger.are_many_of_eureka_late;
        };
        let Some(port) = client.port else { return true };

        let age_ms = |since_ms: Option<u64>| since_ms.map_or(0, |since_ms| now_ms - since_ms);
        let mut instances = client.instances.iter().map(|instance| SilentInstance {
            port,
            address_reused_ms: age_ms(client.reused_since_ms),
            are_most_silent: self.losses.are_most_silent(&instance.service),
            service_heard_ms: age_ms(instance.heard_since_ms),
        });
        instances.any(SilentInstance::stays)
    }

    /// Whether a client may still run, and has a service whose instances are all late.
    fn may_run_as_last(
        &mut self,
        at: BrakeContext<'_>,
        timers: &TimersByKey,
        key: LeaseKeyV1,
    ) -> bool {
        let client = self.clients.get(key).filter(|it| it.port != Some(PortState::Refusing));
        client.into_iter().flat_map(|client| &client.instances).any(|instance| {
            let known = self.all_late.entry(Name::clone(&instance.service));
            *known.or_insert_with(|| hearing::are_all_late(at, timers, &instance.service))
        })
    }
}
