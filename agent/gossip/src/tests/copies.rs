//! Nodes that start at another address with the id of a member: copies, and machines that have moved.

use std::net::SocketAddr;
use std::time::Duration;

use model::gossip::members::MembershipError;

use super::sim::{Sim, config, node_id};
use crate::handle::AnsweringNode;

const SECOND: Duration = Duration::from_secs(1);
/// The node whose data directory is used at another address.
const ORIGINAL: usize = 1;
/// The member with a faulty network.
const FAULTY: usize = 2;

type JoinResult = Result<AnsweringNode, MembershipError>;

/// Starts a node with the id and the name of the original, a minute later than that one. With
/// `asks_first`, it knows the address of its last run.
fn start_elsewhere(sim: &mut Sim, asks_first: bool) -> usize {
    let index = sim.add();
    let mut settings = config(index);
    (settings.node_id, settings.node_name) = (node_id(ORIGINAL), config(ORIGINAL).node_name);
    sim.restart_as(index, settings, 60_000);
    if asks_first {
        sim.with(index, |core, _| core.sync.own_id.ask_first(Some(config(ORIGINAL).advertise)));
    }
    index
}

/// Contacts these members at once, and returns the results a second later.
fn attempt(sim: &mut Sim, index: usize, members: &[usize]) -> Vec<JoinResult> {
    let tokens: Vec<u64> = members.iter().map(|member| sim.join(index, *member)).collect();
    sim.run(SECOND);
    tokens.iter().map(|token| sim.join_result(index, *token).expect("ended").clone()).collect()
}

#[track_caller]
fn expect_refusals(sim: &mut Sim, index: usize, members: &[usize], attempts: usize) {
    for _ in 0..attempts {
        for result in attempt(sim, index, members) {
            assert!(matches!(result, Err(MembershipError::IdTaken(_))), "{result:?}");
        }
    }
}

/// Returns the address under which a member lists the original's name.
fn listed(sim: &Sim, by: usize) -> SocketAddr {
    sim.members(by).by_name(&config(ORIGINAL).node_name).expect("listed").address
}

#[test]
fn a_member_without_udp_asks_the_holder_over_tcp() {
    let mut sim = Sim::joined(41, 3);
    sim.without_udp.insert(FAULTY);
    let copy = start_elsewhere(&mut sim, false);

    expect_refusals(&mut sim, copy, &[FAULTY], 20);
    assert_eq!(listed(&sim, 0), config(ORIGINAL).advertise);
}

#[test]
fn a_short_pause_does_not_cost_the_id() {
    let mut sim = Sim::joined(42, 3);
    let copy = start_elsewhere(&mut sim, false);

    sim.freeze(ORIGINAL);
    expect_refusals(&mut sim, copy, &[0, 2], 2);
    sim.thaw(ORIGINAL);
    expect_refusals(&mut sim, copy, &[0, 2], 5);
}

#[test]
fn one_acceptance_does_not_overrule_a_refusal() {
    // Columns: whether the copy reaches the original, and the members of its first and later attempts.
    for (reaches_original, first, later) in [
        (true, &[FAULTY][..], &[FAULTY][..]),
        (false, &[0, FAULTY], &[FAULTY, 0]),
        (false, &[0], &[FAULTY]),
    ] {
        let mut sim = Sim::joined(43, 4);
        let copy = start_elsewhere(&mut sim, true);
        sim.cut.between(FAULTY, ORIGINAL);
        if !reaches_original {
            sim.cut.between(copy, ORIGINAL);
        }

        expect_refusals(&mut sim, copy, first, 1);
        expect_refusals(&mut sim, copy, later, 20);
        assert!([0, FAULTY, 3].iter().all(|by| listed(&sim, *by) == config(ORIGINAL).advertise));

        // Nor does the copy get in by being contacted.
        assert!(attempt(&mut sim, FAULTY, &[copy])[0].is_err());
        assert_eq!(sim.members(copy).list.len(), 1);
    }
}

#[test]
fn a_machine_that_has_moved_is_admitted_despite_a_member_without_udp() {
    for is_host_up in [true, false] {
        let mut sim = Sim::joined(44, 4);
        sim.without_udp.insert(FAULTY);
        if is_host_up {
            sim.kill(ORIGINAL)
        } else {
            sim.kill_machine(ORIGINAL)
        }
        let moved = start_elsewhere(&mut sim, true);

        expect_refusals(&mut sim, moved, &[0, FAULTY, 3], 1);
        assert!(attempt(&mut sim, moved, &[0, FAULTY, 3]).iter().all(Result::is_ok));
        sim.run(SECOND * 60);
        assert!([0, 3].iter().all(|by| listed(&sim, *by) == config(moved).advertise));
        assert_eq!(sim.nodes[moved].core.sync.own_id.lost_at, None);
    }
}

#[test]
fn nodes_that_have_all_moved_find_each_other() {
    let mut sim = Sim::new(45);
    for index in 0..3 {
        sim.add();
        sim.with(index, |core, _| core.sync.own_id.ask_first(None));
    }
    for index in 0..3 {
        sim.join(index, (index + 1) % 3);
    }
    sim.run_until(SECOND * 3, "all know all", Sim::all_know_all);
}

#[test]
fn a_refusal_names_both_addresses_and_the_later_process() {
    let mut sim = Sim::joined(46, 3);
    let copy = start_elsewhere(&mut sim, true);

    let error = attempt(&mut sim, copy, &[0]).remove(0).expect_err("refused").to_string();
    let wanted =
        "at 10.0.0.2:8301 and at 10.0.0.4:8301; the one at 10.0.0.4:8301 has started later";
    assert!(error.contains(wanted), "{error}");
}

#[test]
fn a_running_node_notices_that_its_id_was_taken() {
    for members in [3, 8] {
        let mut sim = Sim::joined(47, members);
        sim.freeze(ORIGINAL);
        sim.run(SECOND * 10);
        let copy = start_elsewhere(&mut sim, true);
        assert!(attempt(&mut sim, copy, &[0])[0].is_ok());
        sim.run(SECOND * 2);

        sim.thaw(ORIGINAL);
        sim.run_until(SECOND * 10, "the loss is logged", |sim| {
            sim.nodes[ORIGINAL].core.sync.own_id.lost_at.is_some()
        });
    }
}
