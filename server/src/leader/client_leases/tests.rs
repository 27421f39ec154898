//! Runs the timers against a real state, on a clock that the test advances.

mod brake;
mod heard_clients;

use std::time::Duration;

use model::client_lease::ClientLeaseCommandV1;
use model::command::Command;
use model::instance::checker::PortState;
use model::instance::{
    InstanceChangeV1, InstanceCommandV1, InstanceLeaseV1, InstanceRegistrationV1, NewInstanceV1,
};
use model::range::{PutLeaseV1, RangePutV1, RangeStepV1, RangeTxnV1};
use model::row::{ClientKindV1, ClientLeaseV1, LeaseKeyV1};
use model::{DEFAULT_NAMESPACE, LogIndex};
use proptest::prelude::*;
use state::State;
use tokio::time::Instant;

use super::brake::KEPT_MAX_MS;
use super::timers::{LeaseTimers, MOVED_MS, RECONNECT_MS, extra_ms};
use crate::endpoint::fake::envelope;
use crate::leader::probing::ProbeRange;

/// A leader whose commands are applied at once.
struct TestLeader {
    state: State,
    timers: LeaseTimers,
    start: Instant,
    now_ms: u64,
    range: ProbeRange,
    /// How all ports answer.
    ports: PortState,
}

impl TestLeader {
    fn new() -> Self {
        let (state, timers) = (State::default(), LeaseTimers::default());
        let leader = Self {
            state,
            timers,
            start: Instant::now(),
            now_ms: 0,
            range: ProbeRange::Loopback,
            ports: PortState::Refusing,
        };
        leader.elect();
        leader
    }

    fn now(&self) -> Instant {
        self.start + Duration::from_millis(self.now_ms)
    }

    fn elect(&self) {
        self.timers.begin(&self.state, self.now());
    }

    fn apply(&mut self, command: Command) {
        let index = LogIndex(self.state.applied().0 + 1);
        state::apply(&mut self.state, &[(index, envelope(command))]);
    }

    fn apply_lease(&mut self, command: ClientLeaseCommandV1) {
        self.apply(Command::ClientLeaseV1(Box::new(command)));
    }

    fn grant(&mut self, id: u64, ttl_ms: u64) {
        self.apply_lease(ClientLeaseCommandV1::Grant { id, ttl_ms, owner: None });
    }

    /// Registers an instance for each id, with a TTL of 9 s and a grace of 6 s.
    fn register(&mut self, kind: ClientKindV1, ids: std::ops::Range<u64>) {
        let changes = ids.map(|id| {
            InstanceChangeV1::Register(InstanceRegistrationV1 {
                service: "web".into(),
                lease: Some(InstanceLeaseV1 { id, ttl_ms: 9_000, grace_ms: 6_000 }),
                instances: vec![NewInstanceV1::new(id.to_string().into(), "10.0.0.1".into(), 80)],
            })
        });
        let command =
            InstanceCommandV1 { kind: Some(kind), owner: None, changes: changes.collect() };
        self.apply(Command::InstancesV1(Box::new(command)));
    }

    fn lease(&self, key: LeaseKeyV1) -> Option<&ClientLeaseV1> {
        self.state.clients(DEFAULT_NAMESPACE).leases().get(key).map(|row| &**row)
    }

    /// Renews a lease as the endpoint does. Returns whether it exists.
    fn renew(&mut self, key: LeaseKeyV1) -> bool {
        let rows = Vec::from_iter(self.lease(key));
        let late = self.timers.renew(&self.state, &DEFAULT_NAMESPACE.into(), &rows, self.now());
        let late = late.expect("it leads");
        if !late.is_empty() {
            self.apply_lease(ClientLeaseCommandV1::Revive(late));
        }
        self.lease(key).is_some()
    }

    fn disconnect(&self, key: LeaseKeyV1) {
        let row = self.lease(key).expect("it is registered");
        let namespace = DEFAULT_NAMESPACE.into();
        self.timers.on_disconnect(&namespace, row, 700, self.now()).expect("it leads");
    }

    fn due(&self) -> Vec<ClientLeaseCommandV1> {
        let due = self.timers.tick(&self.state, self.range, self.now());
        due.commands.into_iter().map(|(_, command)| command).collect()
    }

    /// Runs until this time, and ticks when the timers ask for it. Returns the number of commands.
    fn run_until(&mut self, end_ms: u64) -> usize {
        let mut count = 0;
        loop {
            let due = self.timers.tick(&self.state, self.range, self.now());
            for probe in self.timers.start_probes(usize::MAX, self.now()) {
                self.timers.on_probe(DEFAULT_NAMESPACE, probe.target.1, self.ports, self.now());
            }
            if due.commands.is_empty() {
                if self.now_ms >= end_ms {
                    return count;
                }
                let pause_ms = due.pause.map_or(u64::MAX, rt::millis);
                self.now_ms = end_ms.min(self.now_ms.saturating_add(pause_ms));
            }
            count += due.commands.len();
            due.commands.into_iter().for_each(|(_, command)| self.apply_lease(command));
        }
    }

    /// Returns the number of leases of a kind, and how many of them are overdue.
    fn counts(&self, kind: ClientKindV1) -> (usize, usize) {
        let leases = self.state.clients(DEFAULT_NAMESPACE).leases();
        (leases.count(kind), leases.of_kind(kind, None).filter(|row| row.is_overdue).count())
    }
}

#[test]
fn a_lease_ends_just_after_its_ttl_and_renewals_write_nothing() {
    let (mut leader, key) = (TestLeader::new(), LeaseKeyV1::etcd(7));
    assert_eq!(
        leader.timers.tick(&leader.state, leader.range, leader.now()).pause,
        None,
        "nothing to wait for"
    );
    leader.grant(7, 5_000);
    let index = leader.state.applied();
    for second in 1..10 {
        leader.run_until(second * 4_321);
        assert!(leader.renew(key));
    }
    let row = leader.lease(key).expect("it was renewed");
    assert_eq!(
        leader.timers.remaining_ms(DEFAULT_NAMESPACE, &[row], leader.now()),
        Ok(vec![4_999])
    );
    leader.run_until(9 * 4_321 + 5_000);
    assert_eq!(leader.state.applied(), index);
    assert_eq!(leader.run_until(9 * 4_321 + 5_001), 1);
    assert!(!leader.renew(key));
}

#[test]
fn instances_become_critical_first_and_many_end_with_one_command() {
    let (mut leader, kind) = (TestLeader::new(), ClientKindV1::Nacos);
    leader.register(kind, 0..100);
    assert_eq!((leader.run_until(9_001), leader.counts(kind)), (1, (100, 100)));
    assert!(leader.renew(LeaseKeyV1 { kind, id: 3 }));
    assert_eq!((leader.run_until(15_001), leader.counts(kind)), (0, (100, 99)));
    assert_eq!((leader.run_until(15_002), leader.counts(kind)), (1, (1, 0)));
}

#[test]
fn each_lease_with_keys_ends_in_an_entry_of_its_own() {
    let mut leader = TestLeader::new();
    (1..=9).for_each(|id| leader.grant(id, 1_000));
    for id in 1..=3 {
        let put =
            RangePutV1 { lease: PutLeaseV1::Attach(id), ..RangePutV1::new(id.to_string(), "") };
        leader.apply(Command::RangeTxnV1(Box::new(RangeTxnV1::of(RangeStepV1::Put(put)))));
    }
    assert_eq!(leader.run_until(2_000), 3 + 1);
    assert_eq!(leader.state.sizes().keys, 0);
}

#[test]
fn a_new_leader_gives_instances_time_to_return() {
    let (mut leader, kind) = (TestLeader::new(), ClientKindV1::Nacos);
    leader.register(kind, 0..1);
    leader.run_until(14_000);
    leader.register(kind, 1..2);
    leader.timers.end();
    leader.now_ms = 100_000;
    leader.elect();
    leader.run_until(100_000 + RECONNECT_MS + 9_000);
    assert_eq!(leader.counts(kind), (2, 1));
    leader.run_until(100_000 + RECONNECT_MS + 16_000);
    assert_eq!(leader.counts(kind), (0, 0));
}

#[test]
fn an_election_adds_little_to_a_session_and_an_outage_more() {
    let (timers, start) = (LeaseTimers::default(), Instant::now());
    // The seconds at which the server knows a leader.
    let extra = [0, 3, 6, 9, 12, 30, 32].map(|second| {
        let steady = timers.note_leader(start + Duration::from_secs(second));
        extra_ms(ClientKindV1::ZooKeeper, steady) / 1_000
    });
    assert_eq!(extra, [10, 7, 4, 1, 1, 10, 8]);
}

#[test]
fn eurekas_instances_that_cannot_be_probed_stay_while_many_are_late() {
    let kind = ClientKindV1::Eureka;
    // Columns: instances, how many of them stop renewing, and whether these are kept.
    for (all, silent, is_kept) in [(4, 4, false), (40, 6, false), (40, 7, true)] {
        let mut leader = TestLeader::new();
        for id in 0..all {
            leader.register(kind, id..id + 1);
            leader.run_until(id * 50);
        }
        let mut run = |from_ms: u64, to_ms: u64| {
            for ms in (from_ms..to_ms).step_by(3_000) {
                leader.run_until(ms);
                (silent..all).for_each(|id| assert!(leader.renew(LeaseKeyV1 { kind, id })));
            }
            leader.counts(kind)
        };
        let left = if is_kept { all } else { all - silent };
        assert_eq!(run(3_000, 60_000), (left as usize, 0), "{silent} of {all}");
        assert_eq!(run(60_000, KEPT_MAX_MS + 30_000), ((all - silent) as usize, 0));
    }
}

proptest! {
    /// Commands to expire are applied late, after renewals and new grants that have overtaken them.
    #[test]
    fn no_lease_ends_before_its_ttl(
        events in prop::collection::vec((0_u8..10, 0_u64..1_500), 1..100),
    ) {
        const TTL_MS: u64 = 2_000;
        let (mut leader, key) = (TestLeader::new(), LeaseKeyV1::etcd(1));
        let (mut promised_ms, mut proposed) = (0, Vec::new());
        for (event, pause_ms) in events {
            leader.now_ms += pause_ms;
            match event {
                0 if leader.lease(key).is_none() => {
                    leader.grant(1, TTL_MS);
                    promised_ms = leader.now_ms + TTL_MS;
                }
                1 => {
                    leader.apply_lease(ClientLeaseCommandV1::Revoke(key));
                    promised_ms = 0;
                }
                2 | 3 if leader.renew(key) => promised_ms = leader.now_ms + TTL_MS,
                4 | 5 => proposed.drain(..).for_each(|command| leader.apply_lease(command)),
                _ => proposed.extend(leader.due()),
            }
            prop_assert!(leader.lease(key).is_some() || leader.now_ms >= promised_ms);
        }
        leader.run_until(leader.now_ms + 2 * TTL_MS);
        prop_assert!(leader.lease(key).is_none());
    }
}

#[test]
fn a_new_leader_stops_waiting_for_a_client_that_no_owner_hears() {
    let (mut leader, kind) = (TestLeader::new(), ClientKindV1::Nacos);
    leader.register(kind, 1..4);
    leader.elect();
    let key = |id| LeaseKeyV1 { kind, id };
    assert!(leader.renew(key(3)));
    for (id, agent) in [(1, "a"), (1, "b"), (2, "a"), (2, "c"), (3, "a"), (3, "b")] {
        let (owners, now) = (["a", "b"], leader.now());
        leader.timers.on_silence(DEFAULT_NAMESPACE, key(id), &agent.into(), &owners, now);
    }
    leader.run_until(MOVED_MS - 1);
    assert_eq!(leader.counts(kind), (3, 0), "the client may have moved to another agent");
    leader.run_until(MOVED_MS + 1);
    assert_eq!(
        [1, 2, 3].map(|id| leader.lease(key(id)).map(|it| it.is_overdue)),
        [true, false, false].map(Some)
    );
}

#[test]
fn silence_takes_back_only_the_time_that_a_new_leader_has_added() {
    let (mut leader, kind) = (TestLeader::new(), ClientKindV1::Nacos);
    leader.register(kind, 1..2);
    leader.elect();
    let key = LeaseKeyV1 { kind, id: 1 };
    assert!(leader.renew(key));
    leader.timers.on_silence(DEFAULT_NAMESPACE, key, &"a".into(), &["a"], leader.now());
    leader.run_until(9_000);
    assert_eq!(leader.lease(key).map(|it| it.is_overdue), Some(false), "a renewal keeps its TTL");
    leader.run_until(9_000 + RECONNECT_MS / 2);
    assert_eq!(leader.lease(key).map(|it| it.is_overdue), Some(true));
}
