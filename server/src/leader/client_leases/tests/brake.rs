//! The brake on removals, with a leader that can probe all instances.

use std::ops::Range;

use PortState::{Accepting, Refusing, Silent};

use super::super::probes::{BrakeProbes, PROBES_PER_SECOND};
use super::*;
use crate::leader::probing::ProbeSchedule as _;

const NACOS: ClientKindV1 = ClientKindV1::Nacos;

fn key(id: u64) -> LeaseKeyV1 {
    LeaseKeyV1 { kind: NACOS, id }
}

impl TestLeader {
    /// Registers `count` instances of one service, spread over the time between two heartbeats.
    fn with_instances(count: u64, ports: PortState) -> Self {
        let mut leader = Self { range: ProbeRange::Network, ports, ..Self::new() };
        leader.apply(Command::StateVersionV1(model::command::STATE_VERSION));
        for id in 0..count {
            leader.run_until(id * 3_000 / count);
            leader.register(NACOS, id..id + 1);
        }
        leader
    }

    /// Runs for this long, while only the `heard` clients renew. Returns the number of healthy instances.
    fn run_hearing(&mut self, heard: Range<u64>, seconds: u64) -> usize {
        for _ in 0..seconds {
            heard.clone().for_each(|id| assert!(self.renew(key(id))));
            self.run_until(self.now_ms + 1_000);
        }
        let (all, overdue) = self.counts(NACOS);
        all - overdue
    }

    fn is_marked(&self, id: u64) -> bool {
        self.state.clients(DEFAULT_NAMESPACE).is_marked_kept(key(id))
    }
}

#[test]
fn the_ports_decide_while_many_clients_are_silent() {
    // Columns: instances, how many of their clients fall silent, their ports, the instances that stay.
    for (all, silent, ports, left) in [
        (1, 1, Accepting, 0),
        (2, 2, Accepting, 2),
        (5, 4, Accepting, 1),
        (40, 6, Accepting, 34),
        (40, 7, Accepting, 40),
        (40, 40, Refusing, 0),
        (40, 20, Silent, 20),
        (40, 40, Silent, 40),
    ] {
        let mut leader = TestLeader::with_instances(all, ports);
        assert_eq!(leader.run_hearing(silent..all, 15), left, "{silent} of {all}: {ports:?}");
        assert_eq!(leader.run_hearing(silent..all, 585), left, "{silent} of {all}: {ports:?}");
        assert_eq!(leader.run_hearing(silent..all, 15) as u64, all - silent, "after ten minutes");
    }
}

#[test]
fn a_kept_instance_leaves_when_its_port_begins_to_refuse() {
    let mut leader = TestLeader::with_instances(6, Accepting);
    assert_eq!(leader.run_hearing(0..0, 60), 6);
    leader.ports = Refusing;
    assert_eq!(leader.run_hearing(0..0, 12), 0);
}

#[test]
fn the_last_clients_have_one_lease_to_return() {
    let mut leader = TestLeader::with_instances(10, Silent);
    assert_eq!(leader.run_hearing(0..0, 60), 10);
    assert_eq!(leader.run_hearing(0..9, 8), 10);
    assert_eq!(leader.run_hearing(0..9, 3), 9);
}

#[test]
fn one_closed_connection_counts_after_its_grace_but_many_do_not() {
    let mut leader = TestLeader::with_instances(7, Accepting);
    leader.disconnect(key(0));
    assert!(leader.renew(key(0)), "this renewal was still on its way");
    assert_eq!(leader.run_hearing(1..7, 1), 6);

    for id in 1..7 {
        leader.disconnect(key(id));
        leader.run_until(leader.now_ms + 50);
    }
    assert_eq!(leader.run_hearing(0..0, 60), 6);
}

#[test]
fn a_silent_group_stays_until_the_silence_of_the_others_could_show() {
    let other = LeaseKeyV1 { kind: ClientKindV1::Eureka, id: 9 };
    // Columns: the ports, whether the other client is heard, and the instances after 30 s and after 60 s.
    for (ports, is_heard, left) in
        [(Accepting, false, [2, 2]), (Accepting, true, [2, 0]), (Refusing, true, [0, 0])]
    {
        let mut leader = TestLeader::with_instances(2, ports);
        leader.register(other.kind, other.id..other.id + 1);
        leader.disconnect(key(0));
        leader.disconnect(key(1));

        for wanted in left {
            for _ in 0..30 {
                assert!(!is_heard || leader.renew(other));
                leader.run_until(leader.now_ms + 1_000);
            }
            assert_eq!(leader.run_hearing(0..0, 0), wanted, "{ports:?}, {is_heard}");
        }
    }
}

#[test]
fn the_check_says_that_an_instance_is_kept_until_any_leader_hears_its_client() {
    let mut leader = TestLeader::with_instances(6, Accepting);
    leader.run_hearing(0..0, 15);
    assert!(leader.is_marked(0));
    leader.run_hearing(0..1, 1);
    assert_eq!([0, 1].map(|id| leader.is_marked(id)), [false, true]);

    leader.elect();
    leader.run_hearing(0..2, 1);
    assert_eq!([1, 2].map(|id| leader.is_marked(id)), [false, true]);
}

#[test]
fn probes_have_a_limited_rate() {
    let mut leader = TestLeader::with_instances(0, Refusing);
    leader.register(NACOS, 0..1_100);
    leader.run_until(9_000);
    leader.now_ms += 1;
    assert_eq!(leader.due(), []);

    let mut probes = BrakeProbes::new(&leader.timers, leader.now());
    let started = [0, 999, 1_000]
        .map(|ms| probes.start_probes(usize::MAX, leader.now() + Duration::from_millis(ms)).len());
    assert_eq!(started, [PROBES_PER_SECOND, 0, 100]);
}
