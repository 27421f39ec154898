//! Runs many seeds without a planted bug. None of the runs may fail.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use sim::{Report, Scenario, run};

/// Default number of seeds of `Scenario::general`.
const GENERAL_SEEDS: u64 = 20;
/// Default number of seeds of `Scenario::usurpers`.
const USURPERS_SEEDS: u64 = 5;
/// Default number of seeds of `Scenario::dozers`.
const DOZERS_SEEDS: u64 = 5;
/// Default number of seeds of `Scenario::multipliers`.
const MULTIPLIERS_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::snapshots`.
const SNAPSHOTS_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::restores`.
const RESTORES_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::wipes`.
const WIPES_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::strangers`.
const STRANGERS_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::images`.
const IMAGES_SEEDS: u64 = 24;
/// Default number of seeds of `Scenario::busy`.
const BUSY_SEEDS: u64 = 5;
/// Default number of seeds of `Scenario::blackouts`.
const BLACKOUTS_SEEDS: u64 = 5;
/// Default number of seeds of `Scenario::releases`.
const RELEASES_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::revisions`.
const REVISIONS_SEEDS: u64 = 6;
/// Default number of seeds of `Scenario::zookeeper`.
const ZOOKEEPER_SEEDS: u64 = 3;
/// Default number of seeds of `Scenario::laggards` and `Scenario::wrong_mtu`.
const LAGGARDS_SEEDS: u64 = 3;
/// Default number of seeds of `Scenario::slow_disks` and `Scenario::slow_followers`.
const SLOW_DISKS_SEEDS: u64 = 2;

fn variable(name: &str) -> Option<u64> {
    #[expect(clippy::disallowed_methods, reason = "environment variables select the seeds")]
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is no number")))
}

#[expect(clippy::print_stdout, reason = "prints measurements for people")]
fn show(seed: u64, report: &Report, took: Duration) {
    let Report { counts, crashes, term, entries, expired, time, .. } = report;
    println!(
        "seed {seed}: {time:?} in {took:.1?}, {counts:?}, {crashes} crashes, term {term}, {entries} \
         entries, {expired} sessions and leases expired"
    );
}

/// Writes the trace of the last run to the file that `TRACE` names.
pub(crate) fn keep(report: &Report) {
    #[expect(clippy::disallowed_methods, reason = "the variable `TRACE` names the file")]
    if let Some(path) = std::env::var_os("TRACE") {
        std::fs::write(path, &report.trace).expect("the trace is written");
    }
}

/// Runs the seeds that the environment variables select, or else the first `count`. No run may fail.
fn all_well(test: &str, count: u64, scenario: fn(u64) -> Scenario) {
    let (first, count) = match variable("SEED") {
        Some(seed) => (seed, 1),
        None => (variable("FIRST").unwrap_or(1), variable("SEEDS").unwrap_or(count)),
    };
    let (next, failed) = (AtomicU64::new(first), Mutex::new(Vec::new()));
    let now = || {
        #[expect(clippy::disallowed_methods, reason = "real time, for people")]
        Instant::now()
    };
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        let begun = now();
        if seed >= first + count {
            return;
        }
        let report = run(scenario(seed));
        show(seed, &report, begun.elapsed());
        keep(&report);
        if let Some(what) = &report.failure {
            failed.lock().expect("no panic").push(format!(
                "{what}\nreplay: (cd tests/sim && SEED={seed} cargo test -p sim --profile sim --test \
                 sim {test} -- --nocapture)"
            ));
        }
    };
    // Run two seeds at a time, because each run uses one thread.
    std::thread::scope(|scope| {
        scope.spawn(work);
        scope.spawn(work);
    });
    let failed = failed.into_inner().expect("no panic");
    assert!(failed.is_empty(), "{} failed:\n{}", failed.len(), failed.join("\n\n"));
}

#[test]
fn seeds() {
    all_well("seeds::seeds", GENERAL_SEEDS, Scenario::general);
}

#[test]
fn usurpers() {
    all_well("seeds::usurpers", USURPERS_SEEDS, Scenario::usurpers);
}

#[test]
fn dozers() {
    all_well("seeds::dozers", DOZERS_SEEDS, Scenario::dozers);
}

#[test]
fn multipliers() {
    all_well("seeds::multipliers", MULTIPLIERS_SEEDS, Scenario::multipliers);
}

#[test]
fn snapshots() {
    all_well("seeds::snapshots", SNAPSHOTS_SEEDS, Scenario::snapshots);
}

#[test]
fn restores() {
    all_well("seeds::restores", RESTORES_SEEDS, Scenario::restores);
}

#[test]
fn busy() {
    all_well("seeds::busy", BUSY_SEEDS, Scenario::busy);
}

#[test]
fn blackouts() {
    all_well("seeds::blackouts", BLACKOUTS_SEEDS, Scenario::blackouts);
}

#[test]
fn wipes() {
    all_well("seeds::wipes", WIPES_SEEDS, Scenario::wipes);
}

#[test]
fn images() {
    all_well("seeds::images", IMAGES_SEEDS, Scenario::images);
}

#[test]
fn strangers() {
    all_well("seeds::strangers", STRANGERS_SEEDS, Scenario::strangers);
}

#[test]
fn releases() {
    all_well("seeds::releases", RELEASES_SEEDS, Scenario::releases);
}

#[test]
fn revisions() {
    all_well("seeds::revisions", REVISIONS_SEEDS, Scenario::revisions);
}

#[test]
fn zookeeper() {
    all_well("seeds::zookeeper", ZOOKEEPER_SEEDS, Scenario::zookeeper);
}

#[test]
fn laggards() {
    all_well("seeds::laggards", LAGGARDS_SEEDS, Scenario::laggards);
}

#[test]
fn slow_disks() {
    all_well("seeds::slow_disks", SLOW_DISKS_SEEDS, Scenario::slow_disks);
}

#[test]
fn slow_followers() {
    all_well("seeds::slow_followers", SLOW_DISKS_SEEDS, Scenario::slow_followers);
}

#[test]
fn wrong_mtu() {
    all_well("seeds::wrong_mtu", LAGGARDS_SEEDS, Scenario::wrong_mtu);
}
