//! Examples of messages and log entries for traffic rules.

use std::sync::Arc;

use model::LogIndex;
use model::command::Command;
use model::row::{
    CircuitBreakerV1, InstanceGroupV1, LabelConditionV1, NearbyRoutingV1, TrafficLimitV1,
    TrafficRouteV1, TrafficRulesV1,
};
use model::rpc::{Body, Op};
use model::traffic::{QuotaGrant, QuotaRequest, TrafficCommandV1, TrafficOp};

fn rules() -> TrafficRulesV1 {
    let when = LabelConditionV1::from([("user".into(), vec!["ann".into()])]);
    let to = vec![InstanceGroupV1 { meta: super::map(), weight: 95, priority: 1 }];
    let route = TrafficRouteV1 { name: "r".into(), when: when.clone(), to, is_strict: true };
    let limit = TrafficLimitV1 {
        name: "l".into(),
        when,
        per: "user".into(),
        rate: 100,
        period_ms: 1_000,
        is_global: true,
        fallback: Some(30),
    };
    let breaker = CircuitBreakerV1 {
        consecutive: 10,
        error_rate: 500_000,
        calls_min: 20,
        window_ms: 60_000,
        slow_ms: 2_000,
        pause_ms: 30_000,
        excluded_max: 400_000,
    };
    let levels = vec!["zone".into()];
    TrafficRulesV1 {
        service: "web".into(),
        routes: vec![route],
        nearby: Some(NearbyRoutingV1 { levels, healthy_min: 300_000, is_strict: false }),
        limits: vec![limit],
        breaker: Some(breaker),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let limit = "l".into();
    let loan = QuotaRequest { limit, bucket: 7, owed: 1, bridged: 2, wanted: 3, assumed_level: -4 };
    vec![
        ("traffic list", TrafficOp::List.into()),
        ("traffic read", TrafficOp::Read("web".into()).into()),
        ("traffic write", TrafficOp::Write(TrafficCommandV1::Delete("web".into(), None)).into()),
        ("traffic borrow", TrafficOp::Borrow("web".into(), vec![loan]).into()),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    vec![
        ("traffic rules", Body::TrafficRules(vec![Arc::new(rules())])),
        ("quota grants", Body::QuotaGrants(vec![QuotaGrant { tokens: 3, level: -500 }])),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let command = |command| Command::TrafficV1(Box::new(command));
    vec![
        ("traffic put", command(TrafficCommandV1::Put(rules(), Some(LogIndex(300))))),
        ("traffic delete", command(TrafficCommandV1::Delete("web".into(), None))),
    ]
}
