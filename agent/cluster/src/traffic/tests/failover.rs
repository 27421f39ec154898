//! Which datacenters get calls, and which are read for that.

use std::cell::RefCell;
use std::sync::Arc;

use model::instance::CatalogInstance;
use model::row::NameMap;
use model::traffic::remote::{RemoteService, TargetState, mark_borrowed};
use serde_json::{Value, json};

use super::{instance, labels, rules};
use crate::traffic::failover::FailoverRouting;
use crate::traffic::remote_services::{RemoteDemand, RemoteSnapshot, TargetKey};
use crate::traffic::{CallerLabels, RemoteSelection, RouteChoice, RoutingCandidate, RoutingGap};

/// Reads datacenters such as `dc2: c d | dc3 drained: e`. Without a colon, the instances are not known.
fn snapshot(text: &str, may_be_missing: bool) -> RemoteSnapshot {
    let nearest = Some(["dc1", "dc3", "dc2"].map(Into::into).to_vec());
    let mut snapshot = RemoteSnapshot { nearest, ..RemoteSnapshot::default() };
    for part in text.split('|').filter(|part| !part.is_empty()) {
        let (head, words) =
            part.split_once(':').map_or((part, None), |(head, it)| (head, Some(it)));
        let mut head = head.split_whitespace();
        let datacenter = head.next().expect("a name").into();
        let state = match head.next() {
            None => TargetState::Open,
            Some("drained") => TargetState::Drained,
            Some("silent") => TargetState::Silent,
            Some(reason) => TargetState::Refused(reason.into()),
        };
        let borrowed = |word| {
            let mut rows = instance(word);
            mark_borrowed(&mut rows, &datacenter);
            CatalogInstance { rows, details: None }
        };
        let instances = words.map(|words| words.split_whitespace().map(borrowed).collect());
        let key = TargetKey { datacenter, connect: false, may_be_missing };
        snapshot.targets.insert(key, Arc::new(RemoteService { state, instances }));
    }
    snapshot
}

/// Returns the instances with their percentages or else the gap, and then the datacenters that were demanded.
/// `facts` has the labels of the caller, and the words `drained`, `tag`, `default` and `protected`.
fn shown(document: &Value, local: &str, remote: &str, facts: &str) -> String {
    let rules = rules(document);
    let has = |word| facts.split(' ').any(|fact| fact == word);
    let given = labels(facts);
    let choice = RouteChoice::new(&rules, CallerLabels { given: &given, node: &NameMap::new() });
    let local: Vec<_> = local.split_whitespace().map(instance).collect();
    let demands = RefCell::new(Vec::new());

    let routing = FailoverRouting {
        rules: &rules,
        choice: &choice,
        tripped: None,
        failover: rules.failover.as_ref().map(|it| (it, has("default"))),
        home: "dc1",
        is_drained: has("drained"),
        selection: RemoteSelection { is_by_tag: has("tag"), ..RemoteSelection::APPLICATIONS },
        snapshot: &snapshot(remote, has("default")),
        demand: &|demand| {
            if let RemoteDemand::Instances(key) = demand {
                demands.borrow_mut().push(key.datacenter);
            }
        },
    };
    let candidates = local.iter().map(|it| RoutingCandidate::new(it, it.checks.is_empty()));
    let list = routing.route(&mut candidates.map(|it| it.admitted(has("protected"))));

    let shares =
        list.included().map(|(it, at)| format!("{}{:.0}", it.rows.service.id, at.share * 100.0));
    let answer = match list.gap() {
        None => shares.collect::<Vec<_>>().join(" "),
        Some(RoutingGap::Pending) => "pending".to_owned(),
        Some(RoutingGap::Failed(error)) => format!("{:?}", error.kind()),
    };
    format!("{answer} / {}", demands.take().join(" ")).trim().to_owned()
}

fn check(document: &Value, cases: &[(&str, &str, &str, &str)]) {
    for (local, remote, facts, wanted) in cases {
        assert_eq!(shown(document, local, remote, facts), *wanted, "{local} | {remote} ({facts})");
    }
}

const BOTH: &str = "dc2: p q | dc3: x y";

#[test]
fn whole_datacenters_are_added_in_their_order_while_too_few_are_usable() {
    let failover =
        json!({"Datacenters": ["dc1", "dc2", "dc3"], "MinHealthy": 0.5, "MinInstances": 2});
    check(
        &json!({"Failover": failover}),
        &[
            ("a b c,critical d,critical", BOTH, "", "a50 b50 /"),
            ("a b,critical c,critical d,critical", BOTH, "", "a33 p33 q33 / dc2"),
            ("a b c,maintenance d,maintenance e,0", BOTH, "", "a50 b50 /"),
            ("a", BOTH, "", "a33 p33 q33 / dc2"),
            ("", "dc2: p q,critical r,0 | dc3: x y", "", "p33 x33 y33 / dc2 dc3"),
            ("a", "dc2 silent: p | dc3: x", "", "a50 x50 / dc2 dc3"),
            ("a", "dc2 drained: p | dc3 no", "", "a100 / dc2 dc3"),
            ("a", "", "", "a100 / dc2"),
            ("a b,critical c,critical", BOTH, "protected", "a33 p33 q33 / dc2"),
            ("a b,critical", "dc2: | dc3:", "protected", "a50 b50 / dc2 dc3"),
            ("a,0 b,0", BOTH, "", "p50 q50 / dc2"),
            ("a b", BOTH, "drained", "p50 q50 / dc2"),
            ("a b", "dc2: p | dc3:", "drained", "a33 b33 p33 / dc2 dc3"),
            ("a b", "", "drained", "a50 b50 / dc2"),
            ("a", BOTH, "tag", "a100 /"),
            ("a,critical", "dc2: p | dc3: x", "tag", "p100 / dc2"),
        ],
    );
    let nearest = json!({"Failover": {"NearestN": 1, "Datacenters": ["dc2", "dc3"]}});
    check(
        &nearest,
        &[("", BOTH, "", "x50 y50 / dc3"), ("", "dc2: p | dc3:", "", "p100 / dc3 dc2")],
    );
}

#[test]
fn without_usable_instances_the_best_of_the_others_answer_and_ignorance_is_no_empty_list() {
    check(
        &json!({"Failover": {"Datacenters": ["dc2", "dc3"]}}),
        &[
            ("a,critical", "dc2 silent: p | dc3 drained: x", "protected", "x100 / dc2 dc3"),
            ("a,critical", "dc2 silent: p | dc3:", "protected", "a100 / dc2 dc3"),
            ("a,critical", "dc2 silent: p q,critical | dc3:", "", "p100 / dc2 dc3"),
            ("a,critical", "dc2: | dc3: x,critical", "", "/ dc2 dc3"),
            ("a,critical", "", "", "pending / dc2"),
            ("", "dc2 silent | dc3:", "", "RemoteUnreachable / dc2 dc3"),
            ("", "dc2 no | dc3:", "", "Refused / dc2 dc3"),
        ],
    );
}

#[test]
fn each_group_fails_over_by_itself_and_after_nearby_routing() {
    let group =
        |v, weight, priority| json!({"Meta": {"v": v}, "Weight": weight, "Priority": priority});
    let routes =
        json!([{"Name": "r", "To": [group("1", 80, 0), group("2", 20, 0), group("3", 1, 1)]}]);
    let failover = json!({"Datacenters": ["dc2"]});
    let remote = "dc2: p,v=1 q,v=2 r,v=3";
    check(
        &json!({"Routes": routes, "Failover": failover}),
        &[
            ("a,v=1 b,v=2", remote, "", "a80 b20 /"),
            ("a,v=1 b,v=2,critical", remote, "", "a80 q20 / dc2"),
            ("a,v=1 b,v=2,critical", remote, "default", "a100 /"),
            ("a,v=1,critical", remote, "default", "p80 q20 / dc2"),
            ("a,v=1 b,v=2", remote, "default drained", "p80 q20 / dc2"),
        ],
    );

    let failover = json!({"Datacenters": ["dc2"], "MinHealthy": 0.5});
    let local = "a,zone=a b,zone=b,critical c,zone=b,critical";
    check(
        &json!({"Nearby": {}, "Failover": failover}),
        &[(local, BOTH, "zone=a", "a100 /"), (local, BOTH, "zone=b", "a33 p33 q33 / dc2")],
    );
}

#[test]
fn a_group_can_name_a_datacenter() {
    let to = json!([{"Weight": 90}, {"Datacenter": "dc2", "Weight": 10}, {"Datacenter": "dc3", "Weight": 0}]);
    check(
        &json!({"Routes": [{"Name": "shift", "To": to}]}),
        &[
            ("a b", BOTH, "", "a45 b45 p5 q5 / dc2"),
            ("a b", "", "", "a50 b50 / dc2"),
            ("a b", "dc2 drained: p", "", "a50 b50 / dc2"),
            ("a b", "dc2 silent: p", "", "a50 b50 / dc2"),
            ("a,critical", BOTH, "", "p50 q50 / dc2"),
            ("a", BOTH, "tag", "a100 /"),
        ],
    );
    let to = json!([{"Datacenter": "dc1"}, {"Datacenter": "dc2"}]);
    check(
        &json!({"Routes": [{"Name": "both", "To": to, "Strict": true}]}),
        &[
            ("a", "dc2: p", "", "a50 p50 / dc2"),
            ("a", "dc2: p", "drained", "p100 / dc2"),
            ("a", "dc2:", "drained", "a100 / dc2"),
        ],
    );
}
