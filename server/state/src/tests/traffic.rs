//! Traffic rules: conditions, the limit for a namespace, and restores.

use model::LogIndex;
use model::command::{Command, Outcome};
use model::row::{DatacenterDrainV1, TrafficLimitV1, TrafficRulesV1};
use model::rpc::Body;
use model::traffic::{RuleList, TrafficCommandV1, TrafficOp, document};
use serde_json::json;

use super::fixture::Machine;
use super::restore::restore;

/// Returns a command that stores rules whose size grows with `bytes`.
fn put(service: &str, bytes: usize, cas: Option<u64>) -> Command {
    let limit = TrafficLimitV1 { per: "x".repeat(bytes).into(), ..TrafficLimitV1::default() };
    let rules =
        TrafficRulesV1 { service: service.into(), limits: vec![limit], ..Default::default() };
    Command::TrafficV1(Box::new(TrafficCommandV1::Put(rules, cas.map(LogIndex))))
}

/// Returns a command that stores rules with a failover, and with a route that sends all calls to dc2.
pub(super) fn put_regional(service: &str) -> Command {
    let route =
        json!({"Name": "away", "To": [{"Weight": 0}, {"Datacenter": "dc2"}], "Strict": true});
    let rules = json!({"Routes": [route], "Failover": {"NearestN": 1}});
    let rules = document::parse(service, &rules).expect("valid");
    Command::TrafficV1(Box::new(TrafficCommandV1::PutV2(rules, None)))
}

fn whole(machine: &Machine) -> RuleList {
    RuleList::of(&machine.ask(&TrafficOp::Rules(None).into()).body).expect("rules")
}

fn delete(service: &str, cas: Option<u64>) -> Command {
    Command::TrafficV1(Box::new(TrafficCommandV1::Delete(service.into(), cas.map(LogIndex))))
}

fn services(machine: &Machine) -> Vec<String> {
    let Body::TrafficRules(rows) = machine.ask(&TrafficOp::List.into()).body else {
        panic!("rules")
    };
    rows.iter().map(|row| row.service.to_string()).collect()
}

#[test]
fn writes_follow_their_conditions_and_ignore_case() {
    let mut machine = Machine::default();
    assert_eq!(machine.run(put("web", 1, Some(0))), Outcome::Bool(true));
    let index = machine.index_of(&TrafficOp::List.into());
    // Columns: the command, its outcome, and whether the index has risen afterwards.
    for (command, has_held, has_risen) in [
        (put("WEB", 2, Some(0)), false, false),
        (delete("Web", Some(index + 1)), false, false),
        (put("web", 1, None), true, false),
        (delete("db", None), true, false),
        (put("Web", 2, Some(index)), true, true),
        (put("api", 1, None), true, true),
    ] {
        assert_eq!(machine.run(command.clone()), Outcome::Bool(has_held), "{command:?}");
        assert_eq!(machine.index_of(&TrafficOp::List.into()) > index, has_risen, "{command:?}");
    }
    let mut restored = Machine::default();
    assert_eq!(restore(&mut restored, &machine), Outcome::Done);
    assert_eq!(services(&restored), ["api", "Web"]);
    assert_eq!(restored.run(delete("web", None)), Outcome::Bool(true));
    assert_eq!(services(&restored), ["api"]);
}

#[test]
fn the_rules_of_a_namespace_have_a_limit() {
    let (mut machine, third) = (Machine::default(), TrafficCommandV1::NAMESPACE_BYTES_MAX / 3);
    for service in ["a", "b", "a"] {
        assert_eq!(machine.run(put(service, third, None)), Outcome::Bool(true));
    }
    assert!(matches!(machine.run(put("c", third, None)), Outcome::Rejected(_)));
    assert_eq!(machine.run(put("b", 1, None)), Outcome::Bool(true));
    assert_eq!(machine.run(put("c", third, None)), Outcome::Bool(true));
}

#[test]
fn regional_rules_have_a_local_part_that_leaves_no_caller_without_instances() {
    let mut machine = Machine::default();
    for command in [put_regional("web"), put_regional("db"), put_regional("api")] {
        assert_eq!(machine.run(command), Outcome::Bool(true));
    }
    machine.run(put("DB", 1, None));
    machine.run(delete("api", None));

    let mut restored = Machine::default();
    assert_eq!(restore(&mut restored, &machine), Outcome::Done);
    let RuleList { local, regional, .. } = whole(&restored);
    assert_eq!(services(&restored), ["DB", "web"]);
    assert_eq!(Vec::from_iter(regional.iter().map(|it| &*it.service)), ["web"]);
    assert!(local[1].routes[0].to.is_empty() && !local[1].routes[0].is_strict, "{local:?}");
}

#[test]
fn a_drain_keeps_its_beginning_and_no_restore_changes_it() {
    let drain = |since_ms: Option<u64>| {
        let row = since_ms.map(|since_ms| DatacenterDrainV1 { reason: "move".into(), since_ms });
        Command::TrafficV1(Box::new(TrafficCommandV1::Drain(row)))
    };
    let mut machine = Machine::default();
    machine.run(put("web", 1, None));
    for (since_ms, wanted, has_risen) in
        [(Some(5), Some(5), true), (Some(9), Some(5), false), (None, None, true)]
    {
        let index = machine.index_of(&TrafficOp::Rules(None).into());
        machine.run(drain(since_ms));
        assert_eq!(whole(&machine).drain.map(|it| it.since_ms), wanted);
        assert_eq!(machine.index_of(&TrafficOp::Rules(None).into()) > index, has_risen);
    }

    let mut drained = Machine::default();
    drained.run(drain(Some(7)));
    let undrained = machine.clone();
    assert_eq!(restore(&mut machine, &drained), Outcome::Done);
    assert_eq!(restore(&mut drained, &undrained), Outcome::Done);
    let since = [machine, drained].map(|it| whole(&it).drain.map(|it| it.since_ms));
    assert_eq!(since, [None, Some(7)]);
}
