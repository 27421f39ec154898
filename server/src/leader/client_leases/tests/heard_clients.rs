//! What the clients that the leader still hears say about the silent ones.

use std::ops::Range;

use PortState::{Accepting, Refusing, Silent};
use model::row::InstanceStatusV1;

use super::*;

/// The clients of the service `web` that fall silent. Each has the address with its number.
const SILENT: Range<u64> = 1..7;

/// A client that goes on renewing.
const HEARD: u64 = 20;

fn key(id: u64) -> LeaseKeyV1 {
    LeaseKeyV1 { kind: ClientKindV1::Nacos, id }
}

fn instance(lease: u64, host: u64, port: u16) -> NewInstanceV1 {
    NewInstanceV1::new(format!("{lease}-{host}").into(), format!("10.0.0.{host}").into(), port)
}

impl TestLeader {
    fn with_ports(ports: PortState) -> Self {
        Self { range: ProbeRange::Network, ports, ..Self::new() }
    }

    /// Returns a leader with the [`SILENT`] clients, whose leases run out after 9 s.
    fn with_silent_clients(ports: PortState) -> Self {
        let mut leader = Self::with_ports(ports);
        SILENT.for_each(|id| leader.add(id, "web", 9_000, vec![instance(id, id, 80)]));
        leader
    }

    fn add(&mut self, id: u64, service: &str, ttl_ms: u64, instances: Vec<NewInstanceV1>) {
        let lease = Some(InstanceLeaseV1 { id, ttl_ms, grace_ms: 0 });
        let new = InstanceRegistrationV1 { service: service.into(), lease, instances };
        let changes = vec![InstanceChangeV1::Register(new)];
        let command = InstanceCommandV1 { kind: Some(ClientKindV1::Nacos), owner: None, changes };
        self.apply(Command::InstancesV1(Box::new(command)));
        self.run_until(self.now_ms);
    }

    /// Runs until this second, while the `heard` clients renew. Returns how many of [`SILENT`] are left.
    fn left_at(&mut self, second: u64, heard: &[u64]) -> usize {
        while self.now_ms < second * 1_000 {
            heard.iter().for_each(|id| assert!(self.renew(key(*id))));
            self.run_until(self.now_ms + 1_000);
        }
        SILENT.filter(|id| self.lease(key(*id)).is_some()).count()
    }
}

#[test]
fn a_heard_client_lets_the_instances_that_it_contradicts_leave_after_40_seconds() {
    let at = |host, port| instance(HEARD, host, port);
    let with_status = |status| NewInstanceV1 { status, ..at(9, 80) };
    // Columns: the silent clients' ports, the heard client's service and instances, how many of six stay.
    for (ports, service, instances, left) in [
        (Silent, "web", vec![at(9, 80)], 0),
        (Silent, "web", vec![with_status(InstanceStatusV1::Down)], 6),
        (Silent, "web", vec![with_status(InstanceStatusV1::OutOfService)], 6),
        (Silent, "db", vec![at(1, 80)], 6),
        (Accepting, "web", vec![at(9, 80)], 6),
        (Accepting, "db", vec![at(1, 80)], 5),
        (Accepting, "db", vec![at(1, 81)], 6),
        (Accepting, "Web", vec![at(1, 80)], 6),
        (Accepting, "db", vec![at(1, 80), at(2, 80)], 6),
    ] {
        let row = format!("{ports:?}, {service}, {instances:?}");
        let mut leader = TestLeader::with_silent_clients(ports);
        leader.add(HEARD, service, 9_000, instances);
        assert_eq!([48, 52].map(|second| leader.left_at(second, &[HEARD])), [6, left], "{row}");
    }
}

#[test]
fn a_silent_client_with_several_addresses_stays_although_its_first_one_is_reused() {
    let mut leader = TestLeader::with_silent_clients(Accepting);
    leader.add(1, "web", 9_000, vec![instance(1, 1, 80), instance(1, 9, 80)]);
    leader.add(HEARD, "db", 9_000, vec![instance(HEARD, 1, 80)]);
    assert_eq!(leader.left_at(100, &[HEARD]), 6);
}

#[test]
fn a_client_with_several_services_stays_if_any_of_them_keeps_it() {
    let mut leader = TestLeader::with_silent_clients(Silent);
    leader.add(1, "db", 9_000, vec![instance(0, 1, 80)]);
    leader.add(HEARD, "web", 9_000, vec![instance(HEARD, 9, 80)]);
    assert_eq!(leader.left_at(52, &[HEARD]), 1);
}

#[test]
fn a_client_with_a_long_lease_is_not_heard_only_because_it_is_not_late_yet() {
    let mut leader = TestLeader::with_silent_clients(Silent);
    leader.add(HEARD, "web", 180_000, vec![instance(HEARD, 9, 80)]);
    leader.left_at(2, &[HEARD]);
    SILENT.for_each(|id| leader.disconnect(key(id)));
    assert_eq!(leader.left_at(110, &[]), 6);
}

/// An agent renews a connection's lease every 15 s, until it gives up after 24 s of silence.
#[test]
fn renewals_for_a_dead_connection_do_not_last_long_enough_to_count() {
    let mut leader = TestLeader::with_silent_clients(Silent);
    leader.add(HEARD, "web", 45_000, vec![instance(HEARD, 9, 80)]);
    for second in [8, 23] {
        leader.left_at(second, &[]);
        leader.renew(key(HEARD));
    }
    leader.left_at(24, &[]);
    leader.disconnect(key(HEARD));
    assert_eq!(leader.left_at(200, &[]), 6);
}

#[test]
fn the_40_seconds_begin_again_after_a_silence_and_after_an_election() {
    let mut leader = TestLeader::with_silent_clients(Silent);
    leader.add(HEARD, "web", 9_000, vec![instance(HEARD, 9, 80)]);
    leader.left_at(30, &[HEARD]);
    leader.left_at(40, &[]);
    assert_eq!(leader.left_at(78, &[HEARD]), 6);

    // The leases run out again after their 9 s and the 10 s that a new leader adds.
    leader.elect();
    assert_eq!([78 + 58, 78 + 62].map(|second| leader.left_at(second, &[HEARD])), [6, 0]);
}

#[test]
fn closed_connections_do_not_empty_a_service_at_once() {
    // Columns: their ports, the second in which the service gets another instance, and how many of the two
    // closed ones are left after 1, 9 and 12 s.
    for (ports, successor, left) in [
        (Accepting, None, [2, 2, 0]),
        (Silent, None, [2, 2, 0]),
        (Refusing, None, [0, 0, 0]),
        (Accepting, Some(1), [0, 0, 0]),
        (Accepting, Some(9), [2, 0, 0]),
    ] {
        let mut leader = TestLeader::with_ports(ports);
        leader.add(HEARD, "db", 45_000, vec![instance(HEARD, 9, 80)]);
        for id in [1, 2] {
            leader.add(id, "web", 45_000, vec![instance(id, id, 80)]);
            leader.disconnect(key(id));
        }

        let found = [1, 9, 12].map(|second| {
            if successor == Some(second) {
                leader.add(30, "web", 45_000, vec![instance(30, 30, 80)]);
            }
            let left = leader.left_at(second, &[HEARD]);
            assert_eq!(leader.timers.tick(&leader.state, leader.range, leader.now()).kept, 0);
            left
        });
        assert_eq!(found, left, "{ports:?}, {successor:?}");
        leader.now_ms += 20_000;
        assert_eq!(leader.timers.start_probes(usize::MAX, leader.now()), []);
    }
}

#[test]
fn a_program_that_closes_its_port_just_after_its_connection_leaves_soon() {
    let mut leader = TestLeader::with_silent_clients(Accepting);
    SILENT.for_each(|id| leader.disconnect(key(id)));
    leader.run_until(100);
    leader.ports = Refusing;
    assert_eq!(leader.left_at(1, &[]), 0);
}

#[test]
fn look_for_heard_clients_that_takes_several_steps_reaches_all_late_ones() {
    let mut leader = TestLeader::with_ports(Silent);
    // Each of ten services has six silent clients and one that is heard.
    let silent = 1..=60;
    let heard = Vec::from_iter(61..=70);
    for id in silent.clone().chain(heard.clone()) {
        leader.add(id, &format!("s{}", id % 10), 9_000, vec![instance(id, id, 80)]);
    }

    let mut left_at = |second| {
        leader.left_at(second, &heard);
        silent.clone().filter(|id| leader.lease(key(*id)).is_some()).count()
    };
    assert_eq!([left_at(40), left_at(60)], [60, 0]);
}
