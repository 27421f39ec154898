//! Traffic rules: conditions, the limit for a namespace, and restores.

use model::LogIndex;
use model::command::{Command, Outcome};
use model::row::{TrafficLimitV1, TrafficRulesV1};
use model::rpc::Body;
use model::traffic::{TrafficCommandV1, TrafficOp};

use super::fixture::Machine;
use super::restore::restore;

/// Returns a command that stores rules whose size grows with `bytes`.
fn put(service: &str, bytes: usize, cas: Option<u64>) -> Command {
    let limit = TrafficLimitV1 { per: "x".repeat(bytes).into(), ..TrafficLimitV1::default() };
    let rules =
        TrafficRulesV1 { service: service.into(), limits: vec![limit], ..Default::default() };
    Command::TrafficV1(Box::new(TrafficCommandV1::Put(rules, cas.map(LogIndex))))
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
