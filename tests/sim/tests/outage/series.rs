//! Runs many scenarios side by side, and prints which rules they break.

#![expect(clippy::print_stdout, reason = "prints the results for people")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use sim::outage::{Judge, OutageScenario, Violation};

use crate::{check, number};

/// The problems that no scenario may have.
const NEVER_TOLERATED: [&str; 4] = ["rule 1", "rule 2", "rule 3", NOT_COMPLETED];

const NOT_COMPLETED: &str = "not completed";

/// Runs named scenarios on all cores, or on `JOBS` of them. `noun` says what the names stand for. Up to
/// `tolerated_percent` of them may break the rules from 4 on.
pub(crate) fn passes(
    noun: &str,
    scenarios: &[(String, OutageScenario)],
    tolerated_percent: usize,
) -> bool {
    let next = AtomicUsize::new(0);
    let names_by_problem = Mutex::new(BTreeMap::<String, BTreeSet<&str>>::new());
    let work = || {
        let mut judge = Judge::start().expect("a judge");
        while let Some((name, scenario)) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            for problem in run_one(noun, name, scenario, &mut judge) {
                rt::lock(&names_by_problem).entry(problem).or_default().insert(name);
            }
        }
    };

    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    std::thread::scope(|scope| {
        for _ in 0..number("JOBS").unwrap_or(cores).max(1).min(scenarios.len() as u64) {
            scope.spawn(work);
        }
    });

    let names_by_problem = rt::lock(&names_by_problem);
    let failed = BTreeSet::from_iter(names_by_problem.values().flatten());
    println!("{} of {} {noun}s failed", failed.len(), scenarios.len());
    for (problem, names) in &*names_by_problem {
        println!("    {problem}: {} ({})", names.len(), joined(names));
    }

    let problems = Vec::from_iter(names_by_problem.keys().map(String::as_str));
    is_tolerated(&problems, failed.len(), scenarios.len(), tolerated_percent)
}

fn is_tolerated(problems: &[&str], failed: usize, all: usize, tolerated_percent: usize) -> bool {
    let is_severe = problems.iter().any(|problem| NEVER_TOLERATED.contains(problem));
    !is_severe && failed * 100 <= all * tolerated_percent
}

#[test]
fn only_a_share_of_the_scenarios_may_fail_and_none_by_the_first_three_rules() {
    for (problem, failed, all, percent, expected) in [
        ("rule 4", 80, 2_000, 4, true),
        ("rule 8", 81, 2_000, 4, false),
        ("rule 4", 1, 6, 4, false),
        ("rule 4", 1, 2_000, 0, false),
        ("rule 3", 1, 2_000, 4, false),
        (NOT_COMPLETED, 1, 2_000, 4, false),
    ] {
        assert_eq!(is_tolerated(&[problem], failed, all, percent), expected, "{problem}, {failed}");
    }
}

/// Runs a scenario, and prints its result. Returns its kinds of problems, such as `rule 4`.
#[expect(clippy::disallowed_methods, reason = "measures the real time of a scenario")]
fn run_one(noun: &str, name: &str, scenario: &OutageScenario, judge: &mut Judge) -> Vec<String> {
    let began = Instant::now();
    let (report, mut violations) = check(name, scenario, judge);

    let mut problems = BTreeMap::new();
    problems.extend(report.failure.map(|failure| (NOT_COMPLETED.to_owned(), failure)));
    violations.sort_by_key(|violation| violation.rule);
    for of_rule in violations.chunk_by(|one, other| one.rule == other.rule) {
        problems.insert(format!("rule {}", of_rule[0].rule), summary(of_rule));
    }

    let lines: String = problems.values().flat_map(|line| ["\n    ", line]).collect();
    let verdict = if problems.is_empty() { "passed" } else { "FAILED" };
    println!("{noun} {name} {verdict}: {:.0?} in {:.1?}{lines}", report.time, began.elapsed());
    problems.into_keys().collect()
}

/// Describes the first violation, and names the subjects of the others.
fn summary(violations: &[Violation]) -> String {
    let subjects = violations[1..].iter().map(|it| it.subject.as_str()).collect();
    match violations.len() - 1 {
        0 => violations[0].to_string(),
        more => format!("{}; {more} more about {}", violations[0], joined(&subjects)),
    }
}

fn joined(names: &BTreeSet<&str>) -> String {
    Vec::from_iter(names.iter().copied()).join(", ")
}
