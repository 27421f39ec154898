use serde_json::json;

use super::MirrorDirection::{ToConsul, ToMuster};
use super::*;
use crate::migrate::read::nodes_of;

/// Returns a node with an instance of `web` that has this status.
fn external(name: &str, status: &str) -> Value {
    json!({"Node": name, "Address": "10.0.0.1",
        "Services": [{"ID": "web", "Service": "web", "Weights": {"Passing": 5, "Warning": 0}}],
        "Checks": [{"CheckID": "c", "Status": status, "ServiceID": "web", "Definition": {"TCP": "a:1"}}]})
}

fn agent(name: &str, status: &str) -> Value {
    let mut node = external(name, status);
    node["ID"] = "7".into();
    let checks = node["Checks"].as_array_mut().expect("a list");
    checks.push(json!({"CheckID": "serfHealth", "Status": "passing"}));
    node
}

/// Returns a planned node as a cluster would list it.
fn listed(node: &CatalogNode) -> Value {
    let mut listed = node.row.clone();
    listed["Services"] = node.services.values().cloned().collect();
    listed["Checks"] = node.checks.values().cloned().collect();
    listed
}

fn one(listed: Value) -> CatalogNode {
    nodes_of(&[listed]).into_values().next().expect("a node")
}

/// Returns both mirrors of the agent `a` in Muster.
fn mirrored(status: &str) -> Vec<Value> {
    let node = one(agent("a", status));
    vec![listed(&mirror_of(&node, ToMuster)), listed(&empty_mirror_of(&node, "a"))]
}

fn planned(from: &[Value], to: &[Value], direction: MirrorDirection) -> String {
    let changes = mirrors(&nodes_of(from), &nodes_of(to), direction, &mut Vec::new());
    let words =
        changes.iter().map(|change| format!("{} {}", change.verb, text(&change.row, "Node")));
    words.collect::<Vec<_>>().join(", ")
}

#[test]
fn mirrors_have_the_default_port_and_in_muster_also_the_named_ones() {
    let ports =
        json!([{"Name": "admin", "Port": 90}, {"Name": "http", "Port": 80, "Default": true}]);
    let mut node = agent("a", "passing");
    node["Services"] = json!([{"ID": "web", "Service": "web", "Ports": ports}]);
    let node = one(node);
    for (direction, wanted) in [(ToMuster, ports), (ToConsul, Value::Null)] {
        let web = &mirror_of(&node, direction).services["web"];
        assert_eq!((&web["Port"], &web["Ports"]), (&json!(80), &wanted));
    }
}

#[test]
fn mirrors_follow_their_originals_and_leave_real_nodes_alone() {
    let (a, x) = (|| vec![agent("a", "passing")], || vec![external("x", "passing")]);
    let server = json!({"Node": "s", "Services": [{"ID": "consul", "Service": "consul"}]});
    let copy = || vec![listed(&copy_of(&one(external("x", "passing"))))];
    let mut taken_over = agent("a", "passing");
    taken_over["Meta"] = json!({MIRROR_MARK: "a"});
    for (from, to, direction, wanted) in [
        (a(), vec![], ToMuster, "create a-via-consul, create a"),
        (a(), mirrored("passing"), ToMuster, ""),
        (a(), mirrored("critical"), ToMuster, "update a-via-consul"),
        (a(), vec![agent("A", "passing")], ToConsul, "create a-via-muster"),
        (vec![], mirrored("passing"), ToMuster, "delete a, delete a-via-consul"),
        (vec![], vec![taken_over], ToMuster, ""),
        (mirrored("passing"), vec![], ToConsul, ""),
        (vec![server], vec![], ToMuster, ""),
        (x(), vec![], ToMuster, "create x"),
        (x(), copy(), ToMuster, ""),
        (x(), x(), ToMuster, ""),
        (x(), vec![external("x", "critical")], ToMuster, "create x-via-consul"),
        (x(), vec![], ToConsul, "create x-via-muster, create x"),
        (copy(), vec![], ToConsul, ""),
        (vec![], copy(), ToMuster, "delete x"),
    ] {
        assert_eq!(planned(&from, &to, direction), wanted, "{from:?} to {to:?}");
    }
}

#[test]
fn mirror_gets_its_checks_no_later_than_its_service_and_does_not_look_like_a_member() {
    let mirror = mirror_of(&one(agent("a", "critical")), ToMuster);
    assert_eq!(mirror.row.get("ID"), None);
    let wanted = [
        NodeStep::SetRow,
        NodeStep::SetChecks(vec![json!({"CheckID": "mirror:serfHealth", "Status": "passing"})]),
        NodeStep::SetService(
            json!({"ID": "web", "Service": "web", "Weights": {"Passing": 5, "Warning": 0}}),
            vec![json!({"CheckID": "c", "Status": "critical", "ServiceID": "web"})],
        ),
    ];
    assert_eq!(steps(&mirror, None), wanted);
    let emptied =
        CatalogNode { services: BTreeMap::new(), checks: BTreeMap::new(), ..mirror.clone() };
    let wanted = [
        NodeStep::RemoveService("web".to_owned()),
        NodeStep::RemoveCheck("mirror:serfHealth".to_owned()),
    ];
    assert_eq!(steps(&emptied, Some(&mirror)), wanted);
}

#[test]
fn copy_does_not_replace_a_node_of_the_target() {
    let (source, target) =
        (nodes_of(&[external("x", "passing")]), nodes_of(&[agent("x", "passing")]));
    let mut omissions = Vec::new();
    assert!(copies(&source, &target, &mut omissions).is_empty());
    assert!(omissions.len() == 1 && omissions[0].is_error());
}

#[test]
fn long_names_of_mirrors_fit_into_dns_and_stay_different() {
    let [one, other] =
        ["1", "2"].map(|end| mirror_name(&format!("{}{end}", "n".repeat(60)), ToMuster));
    assert_eq!(one.len(), LABEL_BYTES_MAX);
    assert_ne!(one, other);
}

fn compared(source: &[Value], target: &[Value]) -> String {
    let found = differences(&nodes_of(source), &nodes_of(target));
    let lines: Vec<String> = found.iter().map(|(what, difference)| difference.line(what)).collect();
    lines.join("\n").replace('"', "")
}

#[test]
fn instances_are_compared_whether_they_are_mirrored_or_real() {
    let mut without_check = agent("a", "passing");
    without_check["Checks"] = json!([{"CheckID": "serfHealth", "Status": "passing"}]);
    let mut elsewhere = agent("a", "passing");
    elsewhere["Meta"] = json!({"rack": "7"});
    for (target, wanted) in [
        (mirrored("passing"), ""),
        (vec![agent("a", "passing")], ""),
        (mirrored("critical"), "different: instance web of node a: Health"),
        (vec![without_check], "different: instance web of node a: Checks"),
        (vec![elsewhere], "different: node a: Meta"),
        (vec![], "only in Consul: instance web of node a"),
        (
            vec![agent("a", "passing"), external("x", "passing")],
            "only in Muster: instance web of node x",
        ),
    ] {
        assert_eq!(compared(&[agent("a", "passing")], &target), wanted);
    }
}

#[test]
fn mirrors_do_not_hide_a_difference_between_the_two_agents_of_a_machine() {
    let consuls = agent("a", "passing");
    let mut empty = agent("a", "passing");
    empty["Services"] = json!([]);
    let mirror = |node: &Value, direction| listed(&mirror_of(&one(node.clone()), direction));
    for (musters, is_mirrored, wanted) in [
        (agent("a", "passing"), true, ""),
        (agent("a", "critical"), true, "different: instance web of node a: Health"),
        (empty, false, "only in Consul: instance web of node a"),
        (agent("a", "passing"), false, "only in Muster: the mirror of instance web of node a"),
    ] {
        let mut source = vec![consuls.clone()];
        source.extend(is_mirrored.then(|| mirror(&musters, ToConsul)));
        assert_eq!(compared(&source, &[musters, mirror(&consuls, ToMuster)]), wanted);
    }
}

#[test]
fn node_without_instances_is_missed_unless_it_is_a_server() {
    let client = json!({"Node": "c", "Checks": [{"CheckID": "serfHealth"}]});
    let server = json!({"Node": "s", "Services": [{"ID": "consul", "Service": "consul"}]});
    assert_eq!(compared(&[client, server], &[]), "only in Consul: node c");
}
