//! Runs many seeds without a planted bug. None of the runs may fail.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use sim::{Report, Scenario, run};

/// Default minimum number of seeds. Further seeds run until the time is up.
const SEEDS_LEAST: u64 = 50;
const SEEDS_TIME: Duration = Duration::from_secs(150);
/// Default number of seeds of `Scenario::usurpers`.
const USURPERS_LEAST: u64 = 5;
/// Default number of seeds of `Scenario::dozers`.
const DOZERS_LEAST: u64 = 5;
/// Default number of seeds of `Scenario::multipliers`.
const MULTIPLIERS_LEAST: u64 = 10;
/// Default number of seeds of `Scenario::snapshots`.
const SNAPSHOTS_LEAST: u64 = 10;
/// Default number of seeds of `Scenario::restores`.
const RESTORES_LEAST: u64 = 10;
/// Default number of seeds of `Scenario::wipes`.
const WIPES_LEAST: u64 = 10;
/// Default number of seeds of `Scenario::busy`.
const BUSY_LEAST: u64 = 8;
/// Default number of seeds of `Scenario::blackouts`.
const BLACKOUTS_LEAST: u64 = 5;
/// Default number of seeds of `Scenario::releases`.
const RELEASES_LEAST: u64 = 6;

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
         entries, {expired} sessions expired"
    );
}

/// Writes the trace of the last run to the file that `TRACE` names.
pub(crate) fn keep(report: &Report) {
    #[expect(clippy::disallowed_methods, reason = "the variable `TRACE` names the file")]
    if let Some(path) = std::env::var_os("TRACE") {
        std::fs::write(path, &report.trace).expect("the trace is written");
    }
}

/// Runs the seeds that the environment variables select. By default, runs at least `least` seeds,
/// and then further seeds until the time `for_long` has passed. No run may fail.
fn all_well(test: &str, least: u64, for_long: Duration, scenario: fn(u64) -> Scenario) {
    let (first, count, for_long) = match variable("SEED") {
        Some(seed) => (seed, 1, Duration::ZERO),
        None => {
            let for_long = if variable("SEEDS").is_some() { Duration::ZERO } else { for_long };
            (variable("FIRST").unwrap_or(1), variable("SEEDS").unwrap_or(least), for_long)
        }
    };
    let (next, failed) = (AtomicU64::new(first), Mutex::new(Vec::new()));
    let now = || {
        #[expect(clippy::disallowed_methods, reason = "real time, for people")]
        Instant::now()
    };
    let start = now();
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        let begun = now();
        if seed >= first + count && begun - start >= for_long {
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
    all_well("seeds::seeds", SEEDS_LEAST, SEEDS_TIME, Scenario::new);
}

#[test]
fn usurpers() {
    all_well("seeds::usurpers", USURPERS_LEAST, Duration::ZERO, Scenario::usurpers);
}

#[test]
fn dozers() {
    all_well("seeds::dozers", DOZERS_LEAST, Duration::ZERO, Scenario::dozers);
}

#[test]
fn multipliers() {
    all_well("seeds::multipliers", MULTIPLIERS_LEAST, Duration::ZERO, Scenario::multipliers);
}

#[test]
fn snapshots() {
    all_well("seeds::snapshots", SNAPSHOTS_LEAST, Duration::ZERO, Scenario::snapshots);
}

#[test]
fn restores() {
    all_well("seeds::restores", RESTORES_LEAST, Duration::ZERO, Scenario::restores);
}

#[test]
fn busy() {
    all_well("seeds::busy", BUSY_LEAST, Duration::ZERO, Scenario::busy);
}

#[test]
fn blackouts() {
    all_well("seeds::blackouts", BLACKOUTS_LEAST, Duration::ZERO, Scenario::blackouts);
}

#[test]
fn wipes() {
    all_well("seeds::wipes", WIPES_LEAST, Duration::ZERO, Scenario::wipes);
}

#[test]
fn releases() {
    all_well("seeds::releases", RELEASES_LEAST, Duration::ZERO, Scenario::releases);
}
