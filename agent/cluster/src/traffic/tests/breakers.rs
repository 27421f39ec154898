//! When breakers open and close.

use std::time::Duration;

use model::traffic::CallReport;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{TestServers, instance, rules, scope};
use crate::traffic::breaker::Breaker;
use crate::traffic::{BreakerState, RoutingCandidate, RoutingWatch};

fn report(address: &str, is_ok: bool, count: u32) -> CallReport {
    CallReport { address: address.into(), port: 80, is_ok, duration: Duration::ZERO, count }
}

#[test]
fn errors_open_a_breaker_and_successes_close_it() {
    let rule = rules(&json!({"Breaker": {"Consecutive": 4, "Slow": "2s"}})).breaker.expect("given");
    // `+3` are three successes, `-3` errors, `~3` slow calls, and `w3` three seconds.
    for (events, wanted) in [
        ("-3 +1 -3", "closed"),
        ("-3 -1", "open"),
        ("+50 ~4", "open"),
        ("-0 -3 +0 -1", "open"),
        ("-3 +1 -3 +2 -1", "open"),
        ("+6 -2 +1 -2", "closed"),
        ("-3 +1 -3 +2 w61 -1", "closed"),
        ("-3 +1 -3 +2 w50 -1", "open"),
        ("-4 +9 w29", "open"),
        ("-4 w29 -1 w1", "half-open"),
        ("-4 w30 +2", "half-open"),
        ("-4 w30 +2 +1 -3", "closed"),
        ("-4 w30 +2 -1 w29", "open"),
        ("-4 w30 w29 +1 w29", "half-open"),
        ("-4 w30 w30", "closed"),
        ("+4294967295 +4294967295 -4294967295", "open"),
    ] {
        let (mut breaker, mut now) = (Breaker::default(), Duration::ZERO);
        for event in events.split(' ') {
            let (kind, count) = (&event[..1], event[1..].parse::<u32>().expect("a number"));
            if kind == "w" {
                now += Duration::from_secs(count.into());
                assert!(breaker.on_tick(rule, now));
            } else {
                let duration = Duration::from_secs(if kind == "~" { 2 } else { 1 });
                let report = CallReport { duration, ..report("a", kind != "-", count) };
                breaker.on_report(&report, rule, now);
            }
        }
        assert_eq!(breaker.state.as_str(), wanted, "{events}");
    }
}

#[tokio::test(start_paused = true)]
async fn watches_wake_at_each_step_and_idle_breakers_are_forgotten() {
    let (servers, all, web) = (TestServers::new(), ["a", "b"].map(instance), "web".into());
    servers.change(|state| state.instances = all.to_vec());
    servers.put_rules(&json!({"Breaker": {}}));
    let agent = servers.agent(1);
    let mut watch = agent.watch(&scope(), &web).await;
    let weights = |watch: &RoutingWatch| {
        let routing = watch.routing().expect("rules");
        let list = routing.route_at_home(
            &routing.choose(&[]),
            all.iter().map(|it| RoutingCandidate::new(it, true)),
        );
        list.entries.iter().map(|(_, placement)| placement.weight).collect::<Vec<_>>()
    };
    agent.report(&scope(), &web, &[report("unknown", false, 99), report("a", false, 9)]).await;
    assert!(watch.is_current());
    agent.report(&scope(), &web, &[report("a", false, 1)]).await;
    let (start, listed) = (Instant::now(), agent.breakers("", "default"));
    let listed: Vec<_> = listed.iter().map(|it| (&*it.id, it.state, it.errors)).collect();
    assert_eq!(listed, [("a", BreakerState::Open, 10)]);
    assert_eq!(agent.breakers("", "other"), []);
    for (seconds, wanted) in [(0, [0, 10_000]), (30, [909, 9_091]), (60, [5_000, 5_000])] {
        watch.changed().await;
        assert_eq!((start.elapsed().as_secs(), weights(&watch)), (seconds, wanted.to_vec()));
    }
    sleep(Duration::from_secs(700)).await;
    assert_eq!(agent.breakers("", "default"), []);
}
