//! Tests what the seeds draw, without running it.

use sim::outage::{OutageScenario, Step};

const DAY: u64 = 24 * 3_600;

fn longest_wait(scenario: &OutageScenario) -> u64 {
    let seconds = |step: &Step| if let Step::Wait(seconds) = step { *seconds } else { 0 };
    scenario.steps.iter().map(seconds).max().unwrap_or_default()
}

#[test]
fn a_third_has_only_servers_and_few_outages_last_for_days() {
    let scenarios: Vec<_> = (1..=30_000).map(OutageScenario::draw).collect();
    assert_eq!(scenarios.iter().filter(|it| it.client_agents == 0).count(), 10_000);
    let long = scenarios.iter().map(|it| (it.seed, longest_wait(it))).filter(|it| it.1 > DAY);
    let long: Vec<_> = long.collect();
    assert!((1..15).contains(&long.len()), "{long:?}");
    assert!(long.iter().any(|(_, seconds)| (3 * DAY..=4 * DAY).contains(seconds)), "{long:?}");
}
