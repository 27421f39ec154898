//! Examples of messages and log entries for traffic rules.

use std::sync::Arc;

use model::LogIndex;
use model::command::Command;
use model::row::{
    CircuitBreakerV1, DatacenterDrainV1, FailoverV1, InstanceGroupV1, LabelConditionV1,
    NearbyRoutingV1, TrafficLimitV1, TrafficRouteV1, TrafficRulesV1, TrafficRulesV2,
    UsableMinimumV1,
};
use model::rpc::{Body, Op};
use model::traffic::remote::{AclDomain, CatalogPart, RemoteRead, RemoteService, TargetState};
use model::traffic::{QuotaGrant, QuotaRequest, RuleList, TrafficCommandV1, TrafficOp};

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

fn regional_rules() -> TrafficRulesV2 {
    let minimum = UsableMinimumV1 { share: 500_000, count: 2 };
    let failover = Some(FailoverV1 { nearest: 1, datacenters: vec!["dc2".into()], minimum });
    let mut rules = TrafficRulesV2 { failover, ..(&rules()).into() };
    rules.routes[0].to[0].datacenter = "dc3".into();
    rules
}

fn drain() -> DatacenterDrainV1 {
    DatacenterDrainV1 { reason: "move".into(), since_ms: 7_000 }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let limit = "l".into();
    let loan = QuotaRequest { limit, bucket: 7, owed: 1, bridged: 2, wanted: 3, assumed_level: -4 };
    let remote = RemoteRead { service: "web".into(), connect: true, may_be_missing: false };
    let domain = AclDomain { primary: "dc1".into(), default_allow: true };
    let part = CatalogPart::MeshInstances("web".into());
    vec![
        ("traffic whole rules", TrafficOp::Rules(Some("web".into())).into()),
        ("traffic drain read", TrafficOp::Drain.into()),
        ("traffic remote", TrafficOp::Remote(remote).into()),
        ("traffic for server", TrafficOp::ForServer(domain, part).into()),
        ("traffic list", TrafficOp::List.into()),
        ("traffic read", TrafficOp::Read("web".into()).into()),
        ("traffic write", TrafficOp::Write(TrafficCommandV1::Delete("web".into(), None)).into()),
        ("traffic borrow", TrafficOp::Borrow("web".into(), vec![loan]).into()),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let list = RuleList {
        local: vec![Arc::new(rules())],
        regional: vec![Arc::new(regional_rules())],
        drain: Some(Arc::new(drain())),
    };
    let state = TargetState::Refused("no".into());
    let remote = RemoteService { state, instances: Some(Vec::new()) };
    vec![
        ("rule list", Body::RuleList(Box::new(list))),
        ("remote service", Body::RemoteService(Box::new(remote))),
        ("traffic rules", Body::TrafficRules(vec![Arc::new(rules())])),
        ("quota grants", Body::QuotaGrants(vec![QuotaGrant { tokens: 3, level: -500 }])),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let command = |command| Command::TrafficV1(Box::new(command));
    vec![
        ("traffic put", command(TrafficCommandV1::Put(rules(), Some(LogIndex(300))))),
        ("traffic put regional", command(TrafficCommandV1::PutV2(regional_rules(), None))),
        ("traffic drain", command(TrafficCommandV1::Drain(Some(drain())))),
        ("traffic delete", command(TrafficCommandV1::Delete("web".into(), None))),
    ]
}
