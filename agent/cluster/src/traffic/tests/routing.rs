//! Which instances get which share.

use std::collections::BTreeMap;
use std::time::Duration;

use model::row::NameMap;
use model::rpc::Instance;
use serde_json::{Value, json};

use super::{instance, labels, rules};
use crate::traffic::breaker::TrippedBreakers;
use crate::traffic::{
    BreakerState, CallerLabels, EvenSequence, RouteChoice, RoutedList, RoutingCandidate,
};

fn instances(words: &str) -> Vec<Instance> {
    words.split(' ').map(instance).collect()
}

/// Routes for a caller with these labels. `tripped` names breakers, such as `a=open b=trial`.
fn route<'a>(document: &Value, all: &'a [Instance], caller: &str, tripped: &str) -> RoutedList<'a> {
    let (rules, given) = (rules(document), labels(caller));
    let choice = RouteChoice::new(&rules, CallerLabels { given: &given, node: &NameMap::new() });
    let mut breakers = TrippedBreakers::new();
    for (at, (id, state)) in labels(tripped).into_iter().enumerate() {
        let state = if &*state == "open" { BreakerState::Open } else { BreakerState::HalfOpen };
        breakers.insert(("".into(), id), (state, Duration::from_secs(at as u64)));
    }
    let mut candidates = all.iter().map(|it| RoutingCandidate::new(it, it.checks.is_empty()));
    RoutedList::new(&rules, (&choice, "dc1"), Some(&breakers), &mut candidates)
}

/// Returns the weight of each instance, or why it is left out.
fn shown(document: &Value, words: &str, caller: &str, tripped: &str) -> String {
    let all = instances(words);
    let list = route(document, &all, caller, tripped);
    let words = list.entries.iter().map(|(_, placement)| match placement.exclusion {
        Some(exclusion) => format!("{exclusion:?}"),
        None => placement.weight.to_string(),
    });
    words.collect::<Vec<_>>().join(" ")
}

fn group(version: &str, weight: u32, priority: u32) -> Value {
    json!({"Meta": {"v": version}, "Weight": weight, "Priority": priority})
}

#[test]
fn routes_follow_labels_weights_and_priorities() {
    let document = json!({"Routes": [
        {"Name": "testers", "When": {"user": ["ann", "bob"], "team": "qa"}, "To": group("2", 1, 0)},
        {"Name": "strict", "When": {"user": "eve"}, "To": group("9", 1, 0), "Strict": true},
        {"Name": "canary", "To": [group("1", 95, 0), group("2", 5, 0), group("3", 1, 1), group("4", 0, 0)]},
    ]});
    for (all, caller, wanted) in [
        ("a,v=1 b,v=1 c,v=2", "", "4750 4750 500"),
        ("a,v=1,3 b,node.v=1 c,v=2,node.v=1 d,v=1,0", "", "7125 2375 500 NoWeight"),
        ("a,v=1 b,v=2", "user=bob team=qa", "NotInRoute 10000"),
        ("a,v=1 b,v=2", "user=bob", "9500 500"),
        ("a,v=1 b,v=2", "user=bob user=joe team=qa", "9500 500"),
        ("a,v=1 b,v=2,critical", "user=ann team=qa", "10000 Unhealthy"),
        ("a,v=1 b,v=2", "user=eve", "NotInRoute NotInRoute"),
        ("a,v=2 b,v=3 c,v=4 d", "", "10000 LowerPriority Isolated NotInRoute"),
        ("a,v=1,critical b,v=3 c", "", "Unhealthy 10000 NotInRoute"),
        ("a,v=4 b c", "", "Isolated 5000 5000"),
        ("a,v=1,0 b,v=1,0", "", "5000 5000"),
        ("a,critical", "", "Unhealthy"),
    ] {
        assert_eq!(shown(&document, all, caller, ""), wanted, "{all} for {caller}");
    }
}

#[test]
fn calls_stay_in_the_narrowest_place_that_is_healthy_enough() {
    let others = "d,zone=b,region=r e,node.zone=a,node.region=other";
    let here = "zone=a region=r";
    // Columns: the states of three instances in the caller's zone, `Strict`, the caller, the result.
    for (states, is_strict, caller, wanted) in [
        (["1", "1", "critical"], false, here, "5000 5000 Unhealthy NotNearby NotNearby"),
        (["1", "critical", "critical"], false, here, "5000 Unhealthy Unhealthy 5000 NotNearby"),
        (
            ["1", "maintenance", "maintenance"],
            false,
            here,
            "10000 Unhealthy Unhealthy NotNearby NotNearby",
        ),
        (["critical"; 3], false, here, "Unhealthy Unhealthy Unhealthy 5000 5000"),
        (["critical"; 3], true, here, "Unhealthy Unhealthy Unhealthy 10000 NotNearby"),
        (["1"; 3], false, "region=other", "NotNearby NotNearby NotNearby NotNearby 10000"),
        (["1"; 3], true, "region=far", "NotNearby NotNearby NotNearby NotNearby NotNearby"),
        (["1"; 3], true, "", "2000 2000 2000 2000 2000"),
    ] {
        let [a, b, c] = states.map(|state| format!("zone=a,region=r,{state}"));
        let all = format!("a,{a} b,{b} c,{c} {others}");
        let document = json!({"Nearby": {"Strict": is_strict}});
        assert_eq!(shown(&document, &all, caller, ""), wanted, "{states:?} for {caller}");
    }
    // Each group keeps its share, wherever its instances are.
    let to = [group("1", 95, 0), group("2", 5, 0)];
    let document = json!({"Nearby": {}, "Routes": {"Name": "canary", "To": to}});
    let all = "a,v=1,zone=a b,v=1,zone=b c,v=2,zone=b";
    assert_eq!(shown(&document, all, "zone=a", ""), "9500 NotNearby 500");
}

#[test]
fn breakers_leave_out_a_limited_share_and_never_the_last_instance() {
    for (all, excluded_max, tripped, wanted) in [
        ("a b c d", 0.5, "c=open b=open a=open", "5000 BreakerOpen BreakerOpen 5000"),
        ("a b", 1.0, "a=open b=open", "BreakerOpen 10000"),
        ("a b,critical", 1.0, "a=open", "10000 Unhealthy"),
        ("a b", 0.5, "a=trial", "909 9091"),
    ] {
        let document = json!({"Breaker": {"MaxExcluded": excluded_max}});
        assert_eq!(shown(&document, all, "", tripped), wanted, "{all} with {tripped}");
    }
    let to = [group("1", 50, 0), group("2", 50, 0)];
    let document = json!({"Breaker": {}, "Routes": {"Name": "halves", "To": to}});
    assert_eq!(shown(&document, "a,v=1 b,v=1 c,v=2", "", "a=trial"), "455 4545 5000");
    assert_eq!(shown(&document, "a,v=1 b,v=2", "", "b=trial"), "9091 909");
}

#[test]
fn a_rotation_is_exact_wherever_it_starts_and_whichever_turns_a_client_gets() {
    for (start, stride) in [(0, 1), (u64::MAX, 1), (1 << 63, 2), (12_345_678_901_234_567, 3)] {
        let rotation = EvenSequence::new(start);
        let turns = std::iter::repeat_with(|| rotation.turn()).step_by(stride).take(10_000);
        let canary = turns.filter(|turn| *turn >= 0.95).count();
        assert!((495..=505).contains(&canary), "{canary} from {start} in steps of {stride}");
    }
}

#[test]
fn keys_follow_the_weights_and_keep_their_instance() {
    let (document, all) = (json!({"Breaker": {}}), instances("a,6 b,3 c,1"));
    let (before, after) = (route(&document, &all, "", ""), route(&document, &all[..2], "", ""));
    let mut counts = BTreeMap::<String, u32>::new();
    for key in (0..2_000).map(|number| format!("user-{number}")) {
        let [old, new] =
            [&before, &after].map(|it| it.pick_by_key(&key).expect("one").service.id.to_string());
        assert!(old == new || old == "c", "{key} has moved from {old} to {new}");
        *counts.entry(old).or_default() += 1;
    }
    for (id, wanted) in [("a", 1_200), ("b", 600), ("c", 200)] {
        assert!(counts[id].abs_diff(wanted) < 80, "{counts:?}");
    }
    let picked =
        [0.0, 0.61, 0.95, 1.0].map(|turn| before.pick(turn).expect("one").service.id.to_string());
    assert_eq!(picked, ["a", "b", "c", "c"]);
}
