//! Simulates the gossip of hundreds of agents in one thread on virtual time. README.md explains how
//! to repeat or add a scenario.
//!
//! The tests check how soon dead members are detected, and that running members are not marked as
//! failed. They also check joining and the recovery from partitions, and measure the traffic. The
//! module `datacenters` tests several LAN pools that a WAN pool connects. The module `peers`
//! tests discovery while no server can be reached.

mod calm;
mod datacenters;
mod detection;
mod determinism;
mod federation;
mod healing;
mod joining;
mod peers;
mod planted;
mod sealed;
mod traffic;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use gossip::sim::Sim;
use rt::Rng;

const SECOND: Duration = Duration::from_secs(1);

fn variable(name: &str) -> Option<u64> {
    #[expect(clippy::disallowed_methods, reason = "environment variables select what to run")]
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is no number")))
}

/// Prints a line in the output of `scripts/test sim gossip`.
#[expect(clippy::print_stdout, reason = "prints measurements for people")]
fn say(line: &str) {
    println!("{line}");
}

/// Runs a scenario with the seeds 1 to `fixed`, and also with a random seed if `NEW_SEED=1` is set.
/// If the variable `SEED` is set, runs only that seed. `test` is the scenario's name for
/// `scripts/test sim gossip`.
fn seeds<T>(test: &str, fixed: u64, run: impl Fn(u64) -> T) -> Vec<T> {
    let seeds = match variable("SEED") {
        Some(seed) => vec![seed],
        None => {
            let random = variable("NEW_SEED").filter(|new| *new == 1);
            (1..=fixed).chain(random.map(|_| Rng::from_os().u64() >> 32)).collect()
        }
    };
    let told = |seed: u64| {
        catch_unwind(AssertUnwindSafe(|| run(seed))).unwrap_or_else(|panic| {
            // The command to repeat a run must contain the size of the pool, but not the number of
            // runs.
            let size = variable("MEMBERS").map(|members| format!("MEMBERS={members} "));
            let size = size.unwrap_or_default();
            say(&format!("replay: {size}scripts/test sim gossip {test} {seed}"));
            resume_unwind(panic)
        })
    };
    seeds.into_iter().map(told).collect()
}

/// Returns a percentile of a sorted sample: the value that the given share of the sample does not
/// exceed.
fn percentile(sample: &[Duration], share: f64) -> Duration {
    let rank = (sample.len() as f64 * share).ceil() as usize;
    sample[rank.clamp(1, sample.len()) - 1]
}

/// A function that changes one node of the simulation, for example to inject a fault.
type Change = fn(&mut Sim, usize);

/// Repeatedly injects a fault into each of these nodes and removes it again, for the time `span`.
/// Each node has its own random times. A fault lasts for a number of seconds in the range `bad`.
/// The node then works for a number of seconds in the range `good`.
fn in_turns(
    sim: &mut Sim,
    rng: &Rng,
    nodes: impl Iterator<Item = usize>,
    span: Duration,
    (bad, good): (RangeInclusive<u64>, RangeInclusive<u64>),
    (begin, end): (Change, Change),
) {
    let pause = |range: &RangeInclusive<u64>| {
        let length = range.end() - range.start();
        SECOND * u32::try_from(*range.start()).expect("short") + rng.jitter(SECOND * length as u32)
    };
    let until = sim.now + span;
    let mut changes: BTreeSet<(Duration, usize, bool)> =
        nodes.map(|node| (sim.now + rng.jitter(SECOND * 5), node, true)).collect();
    while let Some((at, node, suffers)) = changes.pop_first() {
        if at > until && suffers {
            continue;
        }
        sim.run(at.saturating_sub(sim.now));
        if suffers {
            begin(sim, node);
            changes.insert((at + pause(&bad), node, false));
        } else {
            end(sim, node);
            changes.insert((at + pause(&good), node, true));
        }
    }
}
