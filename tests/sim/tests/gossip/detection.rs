//! Measures how long it takes until the first member, and until all members, detect that a member
//! is dead.

use std::time::Duration;

use gossip::sim::{Sim, StateChange};
use model::gossip::members::MemberState;
use rt::Rng;

use crate::{SECOND, percentile, say, seeds, variable};

/// Pool sizes to test. Columns: number of members, deaths per run, number of runs, and three limits
/// in milliseconds. Deaths are 15 s apart.
///
/// The first and the third limit are for the time until the first member detects a death: its
/// median and its 99th percentile. The second limit is for the median time until all members detect
/// the death.
const SIZES: [(usize, usize, u64, [u64; 3]); 7] = [
    (3, 1, 100, [5_200, 5_200, 9_000]),
    (5, 1, 100, [5_200, 5_200, 9_000]),
    (10, 3, 40, [5_200, 5_200, 9_000]),
    (20, 5, 20, [5_200, 5_200, 9_000]),
    (50, 10, 10, [5_200, 5_500, 9_000]),
    (100, 10, 10, [5_200, 5_500, 9_000]),
    (300, 20, 3, [5_200, 5_500, 9_000]),
];

/// Detection times of one death: until the first member has marked the dead member as failed, and
/// until all members have.
type Found = (Duration, Duration);

fn deaths(seed: u64, members: usize, deaths: usize, die: fn(&mut Sim, usize)) -> Vec<Found> {
    deaths_in(Sim::settled(seed, members), seed, deaths, die)
}

fn deaths_in(mut sim: Sim, seed: u64, deaths: usize, die: fn(&mut Sim, usize)) -> Vec<Found> {
    sim.run(SECOND * 3);
    let mut found = Vec::new();
    for victim in 0..deaths {
        // Spread the deaths over the whole probe period.
        sim.run(SECOND * 5 + Duration::from_millis((seed * 37 + victim as u64 * 61) % 1_000));
        let (died, before) = (sim.now, sim.history.len());
        die(&mut sim, victim);
        sim.run_until(SECOND * 60, "found by all", |sim| sim.all_hold(victim, MemberState::Failed));
        let news = sim.history[before..].iter().filter(|seen| seen.of == victim);
        let failed = news.filter(|seen| seen.state == MemberState::Failed).map(|seen| seen.at);
        let (first, last) =
            failed.fold((Duration::MAX, died), |(first, last), at| (first.min(at), last.max(at)));
        found.push((first - died, last - died));
    }
    let dead: Vec<usize> = (0..deaths).collect();
    assert!(sim.false_failures(&dead).is_empty(), "{:?}", sim.false_failures(&dead));
    found
}

fn size(test: &str, row: (usize, usize, u64, [u64; 3])) {
    let (members, dying, runs, limits) = row;
    let found = seeds(test, runs, |seed| deaths(seed, members, dying, Sim::kill_machine)).concat();
    judge(members, &found, limits);
}

/// Three members of twenty die.
pub(crate) fn twenty(seed: u64) {
    judge(20, &deaths(seed, 20, 3, Sim::kill_machine), SIZES[3].3);
}

/// A tenth of the members dies at the same time.
fn tenth(seed: u64, members: usize) {
    let mut sim = Sim::settled(seed, members);
    sim.run(SECOND * 5);
    let dead: Vec<usize> = (0..members).step_by(10).collect();
    dead.iter().for_each(|dead| sim.kill_machine(*dead));
    let found = |sim: &Sim| dead.iter().all(|dead| sim.all_hold(*dead, MemberState::Failed));
    let took = sim.run_until(SECOND * 30, "all found by all", found);
    say(&format!("{} of {members} die at once: all know after {took:.1?}", dead.len()));
    assert!(took <= SECOND * 10, "{took:?}");
    assert!(sim.false_failures(&dead).is_empty(), "{:?}", sim.false_failures(&dead));
}

/// All members but `survivors` die at the same time, after a quiet minute. Returns the time until
/// the survivors know of all deaths.
fn most_die(seed: u64, members: usize, survivors: usize, die: fn(&mut Sim, usize)) -> Duration {
    let mut sim = Sim::settled(seed, members);
    sim.run(SECOND * 60 + Duration::from_millis(seed * 37 % 1_000));
    let mut dead: Vec<usize> = (0..members).collect();
    Rng::from_seed(seed).shuffle(&mut dead);
    dead.truncate(members - survivors);
    dead.iter().for_each(|dead| die(&mut sim, *dead));
    let found = |sim: &Sim| dead.iter().all(|dead| sim.all_hold(*dead, MemberState::Failed));
    let took = sim.run_until(SECOND * 60, "all found by the survivors", found);
    assert!(sim.false_failures(&dead).is_empty(), "{:?}", sim.false_failures(&dead));
    took
}

/// Runs [`most_die`] with several seeds, and returns the longest time.
fn longest(members: usize, survivors: usize, die: fn(&mut Sim, usize)) -> Duration {
    let test = "detection::most_of_a_small_pool_dies_at_once";
    let took = seeds(test, 20, |seed| most_die(seed, members, survivors, die));
    took.into_iter().max().unwrap_or_default()
}

/// Measures detection in a network with 10 % loss and 50 ms jitter.
fn lossy(seed: u64) -> Vec<Found> {
    let mut sim = Sim::settled(seed, 100);
    (sim.loss, sim.jitter) = (0.1, SECOND / 20);
    deaths_in(sim, seed, 10, Sim::kill_machine)
}

/// Isolated members mark all others as failed, but the other members ignore these reports. Members
/// that really die or leave must still be detected.
fn among_false_alarms(seed: u64) {
    let mut sim = Sim::settled(seed, 30);
    sim.cut.one_way(3..30, 0..3);
    sim.run(SECOND * 15);
    sim.kill_machine(3);
    sim.leave(4);
    sim.run_until(SECOND * 5, "may go", |sim| sim.has_left(4));
    sim.kill_machine(4);
    sim.run(SECOND * 10);
    for by in 5..30 {
        assert_eq!(sim.state(by, 3), Some(MemberState::Failed), "the dead member at n{by}");
        assert_eq!(sim.state(by, 4), Some(MemberState::Left), "the member that left at n{by}");
    }
    let wrong =
        |seen: &&StateChange| seen.state == MemberState::Failed && seen.by >= 5 && seen.of >= 4;
    assert_eq!(sim.history.iter().find(wrong), None);
}

fn judge(members: usize, found: &[Found], limits: [u64; 3]) {
    let sorted = |pick: fn(&Found) -> Duration| {
        let mut times: Vec<Duration> = found.iter().map(pick).collect();
        times.sort();
        times
    };
    let (first, all) = (sorted(|found| found.0), sorted(|found| found.1));
    let figures = [percentile(&first, 0.5), percentile(&all, 0.5), percentile(&first, 0.99)];
    say(&format!(
        "{members} members, {} deaths: first {:.1?}, all {:.1?}, first p99 {:.1?}, worst {:.1?}",
        found.len(),
        figures[0],
        figures[1],
        figures[2],
        all.last().expect("one"),
    ));
    for (figure, limit) in figures.into_iter().zip(limits) {
        assert!(figure <= Duration::from_millis(limit), "{members} members: {figure:?}");
    }
}

#[test]
fn the_dead_are_found_among_false_alarms() {
    seeds("detection::the_dead_are_found_among_false_alarms", 20, among_false_alarms);
}

#[test]
fn a_tenth_that_dies_at_once_is_found() {
    seeds("detection::a_tenth_that_dies_at_once_is_found", 3, |seed| {
        tenth(seed, 100);
        tenth(seed, 300);
    });
}

#[test]
fn most_of_a_small_pool_dies_at_once() {
    for (members, survivors) in [(3, 1), (5, 2), (8, 2), (8, 5)] {
        let took = longest(members, survivors, Sim::kill);
        say(&format!("{survivors} of {members} survive, ports refuse: all known after {took:.1?}"));
        assert!(took <= SECOND * 5, "{took:?}");
    }
    // Without refusals, the survivors cannot tell for a while whether they are cut off themselves.
    for (members, survivors) in [(5, 2), (8, 2)] {
        let took = longest(members, survivors, Sim::kill_machine);
        say(&format!("{survivors} of {members} survive, no refusals: all known after {took:.1?}"));
    }
}

#[test]
fn the_dead_are_found_on_a_bad_network() {
    let found = seeds("detection::the_dead_are_found_on_a_bad_network", 5, lossy).concat();
    judge(100, &found, [5_500, 8_000, 10_000]);
}

#[test]
fn the_dead_are_found_in_small_pools() {
    SIZES[..4].iter().for_each(|row| size("the_dead_are_found_in_small_pools", *row));
}

#[test]
fn the_dead_are_found_in_large_pools() {
    match variable("MEMBERS") {
        Some(members) => {
            let row = (members as usize, 20, variable("RUNS").unwrap_or(1), SIZES[6].3);
            size("the_dead_are_found_in_large_pools", row);
        }
        None => SIZES[4..].iter().for_each(|row| size("the_dead_are_found_in_large_pools", *row)),
    }
}
