//! Tests that the pool recovers after network partitions.

use gossip::sim::Sim;
use model::gossip::members::MemberState;

use crate::{SECOND, say, seeds, variable};

/// Separates the pool into two halves for `apart` seconds and reconnects them.
fn heal(seed: u64, members: usize, apart: u32) {
    let mut sim = Sim::settled(seed, members);
    sim.run(SECOND * 2);
    heal_pool(sim, apart);
}

fn heal_pool(mut sim: Sim, apart: u32) {
    let members = sim.count();
    sim.cut = (0..members / 2).collect();
    sim.run(SECOND * apart);
    assert!(sim.known() < 0.6, "each side has marked the other one as failed");
    sim.cut.clear();
    let took = sim.run_until(SECOND * 100, "whole again", Sim::all_know_all);
    say(&format!("{members} members, cut in two for {apart} s: whole after {took:.1?}"));
    assert!(took <= SECOND * 10, "{took:?}");
    let before = sim.history.len();
    sim.run(SECOND * 30);
    assert!(sim.all_know_all() && sim.history.len() == before, "no state changes afterwards");
}

/// The partition lasts so long that members no longer try to reconnect every few seconds. The nodes
/// can exchange only datagrams, so the pool must recover without streams.
pub(crate) fn by_datagrams(seed: u64) {
    let mut sim = Sim::settled(seed, 100);
    sim.without_tcp = (0..100).collect();
    heal_pool(sim, 400);
}

#[test]
fn two_and_three_members() {
    seeds("healing::two_and_three_members", 20, |seed| {
        heal(seed, 2, 60);
        heal(seed, 3, 60);
    });
}

#[test]
fn two_members_among_dead_ones() {
    seeds("healing::two_members_among_dead_ones", 20, |seed| {
        let mut sim = Sim::settled(seed, 5);
        (2..5).for_each(|index| sim.kill_machine(index));
        sim.cut = (0..1).collect();
        sim.run(SECOND * 120);
        sim.cut.clear();
        let has_found = |sim: &Sim| sim.state(0, 1) == Some(MemberState::Alive);
        assert!(!has_found(&sim));
        sim.run_until(SECOND * 3, "found in the first round", has_found);
    });
}

#[test]
fn a_hundred_members() {
    let members = variable("MEMBERS").unwrap_or(100) as usize;
    seeds("healing::a_hundred_members", 3, |seed| {
        heal(seed, members, 60);
        heal(seed, members, 120);
    });
}

#[test]
fn without_streams() {
    seeds("healing::without_streams", 1, by_datagrams);
}
