//! Tests of whole nodes during outages: drawn scenarios, fixed ones, and determinism.

mod determinism;
mod drawing;
mod fixed;
mod seeds;

use sim::outage::{Judge, OutageReport, OutageScenario, run};

/// The logs that a trace has unless the variable `LOG` names others.
const LOG_FILTER: &str = "info,openraft=off";

fn variable(name: &str) -> Option<String> {
    #[expect(clippy::disallowed_methods, reason = "environment variables select seeds and traces")]
    std::env::var(name).ok()
}

/// Runs and judges a scenario. Returns its report, and one line for each thing that is wrong. If the
/// variable `TRACE` names a file, writes the trace to it, and the history next to it.
fn check(scenario: &OutageScenario, judge: &mut Judge) -> (OutageReport, Vec<String>) {
    let path = variable("TRACE");
    let filter = variable("LOG").unwrap_or(LOG_FILTER.to_owned());
    let report = run(scenario, path.as_ref().map(|_| filter.as_str()));
    if let Some(path) = path {
        std::fs::write(&path, &report.trace).expect("the trace is written");
        std::fs::write(format!("{path}.json"), &report.history).expect("the history is written");
    }
    let violations = judge.judge(&report.history).expect("a verdict");
    let problems = report.failure.iter().cloned().chain(violations.iter().map(ToString::to_string));
    let problems = problems.collect();
    (report, problems)
}
