//! Runs the core with releases that fail a share of their requests at random, and counts the promotions.

use std::time::Duration;

use rt::Rng;

use super::core::{Rollout, RolloutAction, RolloutEvent, RolloutOutcome, RolloutRule};
use super::options::RolloutOptions;
use super::plan::ClusterView;
use super::tally::{Judge, Verdict};
use super::tests::{BASE, GREY, RULE, client, instance, ip, options};
use crate::appconfig::subscribers::Subscribers;

const SEEDS: u64 = 200;
const SAMPLE_TIME: Duration = Duration::from_secs(1);

/// Runs `-rollout=1,50%,100%` with the default hold. Returns whether it has promoted the release.
fn is_promoted(instances: u8, failing_percent: u32, seed: u64) -> bool {
    let rng = Rng::from_seed(seed);
    let mut view = ClusterView {
        release: BASE,
        rules: vec![(RULE.into(), GREY)],
        subscribers: Subscribers {
            clients: (1..=instances).map(ip).map(client).collect(),
            gap: None,
        },
        instances: (1..=instances).map(instance).collect(),
        ..ClusterView::default()
    };
    let options = RolloutOptions { hold: Duration::from_secs(120), ..options() };
    let mut rollout =
        Rollout::new(options, RolloutRule { id: RULE.into(), release: GREY, base: BASE }, &view);

    // The core looks only at the clients that a step reaches, and these get the release at once.
    view.subscribers.clients.iter_mut().for_each(|client| client.rule = RULE.into());
    let probe = |address| {
        let fails = rng.unit() * 100.0 < f64::from(failing_percent);
        Verdict { judge: Judge::Probe(address), failure: fails.then(|| "status 500".to_owned()) }
    };

    let mut now = Duration::ZERO;
    let mut event = RolloutEvent::Written;
    loop {
        event = match rollout.on_event(event, now) {
            RolloutAction::Finish(outcome) => return outcome == RolloutOutcome::Promoted,
            RolloutAction::Sample => {
                now += SAMPLE_TIME;
                let verdicts = rollout.watched_instances().into_iter().map(probe).collect();
                RolloutEvent::Sampled { view: Ok(view.clone()), verdicts, watched: SAMPLE_TIME }
            }
            _ => RolloutEvent::Written,
        };
    }
}

#[test]
fn the_manual_says_how_often_releases_are_promoted() {
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/using/rollouts.md");
    let manual = std::fs::read_to_string(manual).expect("the manual");

    let mut table = String::new();
    for percent in [0, 1, 20, 50] {
        let [few, many] = [2, 20].map(|instances| {
            (0..SEEDS).filter(|seed| is_promoted(instances, percent, *seed)).count() as u64
        });
        assert!(percent > 0 || (few, many) == (SEEDS, SEEDS));
        assert!(percent < 20 || (few, many) == (0, 0));
        table.push_str(&format!("| {percent} % | {few} | {many} |\n"));
    }
    assert!(manual.contains(&table), "the manual lacks these rows:\n{table}");
}
