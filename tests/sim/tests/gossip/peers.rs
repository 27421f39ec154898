//! Discovery while no server can be reached. The scenario and its invariant are in `peers::sim`.

use peers::planted::{Bug, plant};
use peers::sim::{Costs, Scenario};

use crate::planted::find_with;
use crate::{say, seeds, variable};

fn with_evidence(seed: u64) {
    Scenario { agents: 40, needs_evidence: true, seed }.run();
}

#[test]
fn answers_are_true_in_time() {
    seeds("peers::answers", 2, with_evidence);
}

#[test]
fn costs_do_not_grow_with_the_cluster() {
    let many = variable("MEMBERS").unwrap_or(200) as usize;
    let seed = variable("SEED").unwrap_or(1);
    say(
        "| agents | instances | bytes/s, mean | busiest agent | busiest second | stored bytes, mean | most |",
    );
    let [small, large] = [many / 10, many].map(|agents| {
        let costs = Scenario { agents, needs_evidence: false, seed }.run();
        let Costs { instances, traffic_mean, traffic_max, traffic_peak, stored_mean, stored_max } =
            costs;
        say(&format!(
            "| {agents} | {instances} | {traffic_mean} | {traffic_max} | {traffic_peak} | \
             {stored_mean} | {stored_max} |"
        ));
        costs
    });
    assert!(large.traffic_mean * 2 <= small.traffic_mean * 3, "the traffic grows");
    assert!(large.stored_mean * 2 <= small.stored_mean * 3, "the memory grows");
    // The busiest of more agents is busier by chance, but far from ten times as busy.
    assert!(large.traffic_max <= small.traffic_max * 4, "one agent's traffic grows");
    assert!(large.stored_max <= small.stored_max * 4, "one agent's memory grows");
}

#[test]
fn planted_bugs_are_found() {
    for bug in [
        Bug::SilenceAccepted,
        Bug::NoRetries,
        Bug::NoHandover,
        Bug::FailuresIgnored,
        Bug::IsolationIgnored,
        Bug::NoReturnPhase,
        Bug::EvidenceIgnored,
    ] {
        let scenario: fn(u64) = match bug {
            Bug::EvidenceIgnored => with_evidence,
            _ => |seed| {
                Scenario { agents: 24, needs_evidence: false, seed }.run();
            },
        };
        find_with(plant, bug, scenario);
    }
}
