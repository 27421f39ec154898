//! Scenarios in which no running member may be marked as failed. The module `planted` also uses
//! them.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use gossip::sim::{Sim, StateChange};
use model::gossip::members::MemberState;
use rt::Rng;

use crate::{SECOND, in_turns, say, seeds};

const MEMBERS: usize = 100;

/// Checks that no member was marked as failed. Considers only the state changes for which `counts`
/// returns true.
fn nobody_fails(what: &str, sim: &Sim, counts: impl Fn(&StateChange) -> bool) {
    let failed: Vec<&StateChange> =
        sim.history.iter().filter(|seen| seen.state == MemberState::Failed).collect();
    let wrong: Vec<&&StateChange> = failed.iter().filter(|seen| counts(seen)).collect();
    let victims: BTreeSet<usize> = wrong.iter().map(|seen| seen.of).collect();
    say(&format!(
        "{what}: {} false failures of {} members; {} in all",
        wrong.len(),
        victims.len(),
        failed.len()
    ));
    assert!(wrong.is_empty(), "{what}: {:?}", &wrong[..wrong.len().min(10)]);
}

/// Checks that none of these nodes had to take a new identity.
fn nobody_starts_over(what: &str, sim: &Sim, nodes: Range<usize>) {
    let renewals: u64 = nodes.map(|node| sim.renewals(node)).sum();
    assert_eq!(renewals, 0, "{what}: new identities of healthy members");
}

fn lossy(seed: u64, loss: f64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    sim.loss = loss;
    sim.run(SECOND * 1_200);
    let what = format!("{:.0} % loss for 20 min", loss * 100.0);
    nobody_fails(&what, &sim, |_| true);
    nobody_starts_over(&what, &sim, 0..MEMBERS);
}

fn jittery(seed: u64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    (sim.loss, sim.jitter) = (0.1, SECOND / 20);
    sim.run(SECOND * 1_200);
    nobody_fails("10 % loss and 50 ms of jitter for 20 min", &sim, |_| true);
}

/// A tenth of the nodes repeatedly lose their network. Each outage lasts for a number of seconds in
/// the range `bad`. The time between two outages is a number of seconds in the range `good`.
fn stalls(seed: u64, bad: RangeInclusive<u64>, good: RangeInclusive<u64>) {
    let what = format!("a tenth stalls for {bad:?} s and runs for {good:?} s, 10 min");
    let mut sim = Sim::settled(seed, MEMBERS);
    let (rng, ill) = (Rng::from_seed(seed), 0..MEMBERS / 10);
    let span = SECOND * 600;
    in_turns(&mut sim, &rng, ill.clone(), span, (bad, good), (Sim::stall, Sim::unstall));
    nobody_fails(&what, &sim, |seen| !ill.contains(&seen.of));
}

fn stalling(seed: u64) {
    stalls(seed, 2..=8, 1..=4);
    stalls(seed, 8..=16, 1..=1);
    stalls(seed, 32..=32, 4..=4);
}

/// A tenth of the nodes lose their network for so long that they mark all other members as failed.
pub(crate) fn long_stalls(seed: u64) {
    stalls(seed, 50..=50, 5..=5);
}

fn freezing(seed: u64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    let (rng, ill) = (Rng::from_seed(seed), 0..MEMBERS / 10);
    let (span, pace) = (SECOND * 600, (2..=32, 1..=4));
    in_turns(&mut sim, &rng, ill.clone(), span, pace, (Sim::freeze, Sim::thaw));
    let what = "a tenth of the processes stands still for 2 to 32 s, 10 min";
    nobody_fails(what, &sim, |seen| !ill.contains(&seen.of));
}

/// Each of thirty processes is paused for 2.5 s, as happens while a virtual machine is migrated.
pub(crate) fn naps(seed: u64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    for node in 0..30 {
        sim.freeze(node);
        sim.run(SECOND * 5 / 2);
        sim.thaw(node);
        sim.run(SECOND / 2);
    }
    sim.run(SECOND * 10);
    nobody_fails("thirty of a hundred stand still for 2.5 s", &sim, |_| true);
}

/// In a pool of two, one process is paused for a while. There is no third member to confirm that
/// the paused member is alive.
pub(crate) fn naps_of_two(seed: u64) {
    let mut sim = Sim::settled(seed, 2);
    for round in 0..30 {
        sim.freeze(0);
        sim.run(SECOND * 5 / 2);
        sim.thaw(0);
        sim.run(SECOND * 3 + SECOND / 30 * round);
    }
    nobody_fails("one of two stands still for 2.5 s", &sim, |_| true);
}

/// One member is isolated for so long that it marks all others as failed. When the member returns,
/// this must not affect the others.
pub(crate) fn hermit(seed: u64) {
    let mut sim = Sim::settled(seed, 20);
    sim.cut = [0].into();
    sim.run(SECOND * 90);
    sim.cut.clear();
    sim.run(SECOND * 20);
    let what = "one of twenty was alone for 90 s";
    nobody_fails(what, &sim, |seen| ![seen.by, seen.of].contains(&0));
    nobody_starts_over(what, &sim, 1..20);
    assert!(sim.all_know_all(), "{what}: and is back");
}

/// In a small pool, machines pause one after another and lose the packets sent to them. A machine
/// that resumes has received nothing for seconds. Even so, it must not mark the other members as
/// failed.
pub(crate) fn pauses(seed: u64) {
    let mut sim = Sim::settled(seed, 4);
    let pause = |sim: &mut Sim, node: usize| {
        (0..4).for_each(|other| sim.cut.between(node, other));
        sim.freeze(node);
    };
    for round in 0..50 {
        let (one, other) = (round % 4, (round + 1) % 4);
        pause(&mut sim, one);
        sim.run(SECOND * 2);
        sim.cut.clear();
        pause(&mut sim, other);
        sim.thaw(one);
        sim.run(SECOND * 2);
        sim.cut.clear();
        sim.thaw(other);
        sim.run(SECOND * 4 + SECOND / 100 * round as u32);
    }
    nobody_fails("machines of a pool of four stand still in turns", &sim, |_| true);
}

/// Some nodes receive no packets from the others. `tenths` is the share of these nodes in tenths.
fn deafness(seed: u64, tenths: usize) {
    let mut sim = Sim::settled(seed, MEMBERS);
    let deaf = 0..MEMBERS * tenths / 10;
    sim.cut.one_way(deaf.end..MEMBERS, deaf.clone());
    sim.run(SECOND * 300);
    let what = format!("{tenths}0 % hear nothing from the others for 5 min");
    nobody_fails(&what, &sim, |seen| !deaf.contains(&seen.of) && !deaf.contains(&seen.by));
    nobody_starts_over(&what, &sim, deaf.end..MEMBERS);
}

pub(crate) fn half_deaf(seed: u64) {
    deafness(seed, 3);
}

fn half_reached(seed: u64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    let rng = Rng::from_seed(seed);
    for ill in 0..MEMBERS * 3 / 10 {
        let mut others: Vec<usize> = (0..MEMBERS).filter(|other| *other != ill).collect();
        rng.shuffle(&mut others);
        others[..MEMBERS / 2].iter().for_each(|other| sim.cut.between(ill, *other));
    }
    sim.run(SECOND * 300);
    nobody_fails("30 % of the nodes reach half of the others for 5 min", &sim, |_| true);
}

/// A firewall refuses the packets of some nodes to half of the others. To these nodes, half of the
/// pool looks as if its ports were closed.
fn half_refused(seed: u64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    let (rng, ill) = (Rng::from_seed(seed), 0..MEMBERS / 10);
    sim.cut_refuses = true;
    for from in ill.clone() {
        let mut others: Vec<usize> = (0..MEMBERS).collect();
        rng.shuffle(&mut others);
        sim.cut.one_way([from], others[..MEMBERS / 2].iter().copied());
    }
    sim.run(SECOND * 300);
    let what = "a firewall refuses half of the packets of 10 % of the nodes for 5 min";
    nobody_fails(what, &sim, |seen| !ill.contains(&seen.of));
}

/// A tenth of the nodes have busy processors: handling a packet or checking the timers takes 20 ms.
/// The test also kills other members, because detecting failures causes the most work.
fn slow(seed: u64) {
    let mut sim = Sim::settled(seed, MEMBERS);
    (0..MEMBERS / 10).for_each(|node| sim.slow(node, SECOND / 50));
    let dead: Vec<usize> = (MEMBERS - 5..MEMBERS).collect();
    for dead in &dead {
        sim.run(SECOND * 60);
        sim.kill_machine(*dead);
        sim.run_until(SECOND * 20, "found", |sim| sim.all_hold(*dead, MemberState::Failed));
    }
    let what = "a tenth has slow processors for 5 min";
    nobody_fails(what, &sim, |seen| !dead.contains(&seen.of));
}

/// Each of ten processes restarts within half a second.
pub(crate) fn restarts(seed: u64) {
    let mut sim = Sim::settled(seed, 10);
    for node in 0..10 {
        sim.run(SECOND * 3 + SECOND / 100 * (seed % 100) as u32);
        sim.kill(node);
        sim.run(SECOND / 2);
        sim.restart(node);
        sim.join(node, (node + 1) % 10);
    }
    sim.run(SECOND * 10);
    nobody_fails("ten processes are back after half a second", &sim, |_| true);
}

/// Some members leave intentionally.
pub(crate) fn departures(seed: u64) {
    let mut sim = Sim::settled(seed, 20);
    for node in 0..5 {
        sim.run(SECOND);
        sim.leave(node);
        sim.run_until(SECOND * 5, "may go", |sim| sim.has_left(node));
        sim.kill_machine(node);
    }
    sim.run(SECOND * 20);
    nobody_fails("five of twenty leave", &sim, |_| true);
    assert!((0..5).all(|node| sim.all_hold(node, MemberState::Left)), "they have left");
}

#[test]
fn loss() {
    seeds("calm::loss", 1, |seed| lossy(seed, 0.1));
}

#[test]
fn heavy_loss() {
    seeds("calm::heavy_loss", 1, |seed| lossy(seed, 0.25));
}

#[test]
fn loss_and_jitter() {
    seeds("calm::loss_and_jitter", 1, jittery);
}

#[test]
fn stalled() {
    seeds("calm::stalled", 1, |seed| {
        stalling(seed);
        long_stalls(seed);
    });
}

#[test]
fn frozen() {
    seeds("calm::frozen", 1, freezing);
}

#[test]
fn napping() {
    seeds("calm::napping", 2, |seed| {
        naps(seed);
        naps_of_two(seed);
    });
}

#[test]
fn alone() {
    seeds("calm::alone", 5, hermit);
}

#[test]
fn pausing() {
    seeds("calm::pausing", 10, pauses);
}

#[test]
fn deaf() {
    seeds("calm::deaf", 2, |seed| {
        deafness(seed, 1);
        deafness(seed, 3);
    });
}

#[test]
fn half_cut() {
    seeds("calm::half_cut", 1, half_reached);
}

#[test]
fn refused() {
    seeds("calm::refused", 2, half_refused);
}

#[test]
fn slowed() {
    seeds("calm::slowed", 2, slow);
}

#[test]
fn restarted() {
    seeds("calm::restarted", 10, restarts);
}

#[test]
fn leaving() {
    seeds("calm::leaving", 5, departures);
}
