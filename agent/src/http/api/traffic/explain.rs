//! `/v1/traffic/explain`: why each instance is or is not in a routed answer.

use cluster::traffic::{
    BreakerState, CallerLabels, ConsultedTarget, ExclusionReason, RoutedList, RoutingCandidate,
    RoutingDecision, RoutingGap, ServiceRouter,
};
use model::acl::{Access, Resource};
use model::catalog::protection::in_maintenance;
use model::row::{TrafficRouteV2, TrafficRulesV1, TrafficRulesV2};
use model::traffic::remote::{TargetState, borrowed_from};
use serde_json::{Map, Value, json};

use super::json_response;
use super::selection::{InstanceSelection, scope};
use crate::http::api::discovery::shown_dc;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

pub(super) async fn explain(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.discovery_options()?;
    let selection = InstanceSelection::parse(&call, call.params.is_on("connect")?)?;
    call.caller().await?.require(Resource::Service, Access::Read, Some(&selection.service))?;
    let mut read = selection.read(&call, &options).await?;
    // Callers do not wait for other datacenters while they have local instances, but an operator can.
    let is_unread = |router: &ServiceRouter| {
        let threshold = call.context.protection_threshold();
        let list = selection.route(
            router,
            (&read.rows, &read.weights),
            shown_dc(&call, &options),
            threshold,
        );
        (!list.is_settled()).then_some(RoutingGap::Pending)
    };
    _ = Box::pin(read.watch.close_gap(is_unread)).await;
    let (stored, node) = call.context.traffic.rules(&scope(&options), &selection.service).await;
    let routing = read.watch.routing().cloned().unwrap_or_default();
    let choice = selection.choose(&routing);
    let route = choice.route.and_then(|at| routing.rules().routes.get(at));
    let (dc, threshold) = (shown_dc(&call, &options), call.context.protection_threshold());
    let list = selection.route(&routing, (&read.rows, &read.weights), dc, threshold);

    let entry = |(candidate, placement): &(RoutingCandidate<'_>, RoutingDecision)| {
        let (node, service) = (&candidate.rows.node, &candidate.rows.service);
        let is_protected = !selection.is_healthy(candidate.rows);
        let (step, reason) = match placement.exclusion {
            Some(exclusion) => left_out(exclusion, candidate),
            None => {
                ("included", included((candidate, placement), routing.rules(), route, is_protected))
            }
        };
        let borrowed = candidate.borrowed.and_then(|_| borrowed_from(candidate.rows));
        json!({
            "Datacenter": borrowed.map_or(dc, |name| name),
            "Node": node.name,
            "ID": service.id,
            "Address": if service.address.is_empty() { &node.address } else { &service.address },
            "Port": service.port,
            "Share": (placement.share * 1e6).round() / 1e6,
            "Breaker": placement.breaker.as_str(),
            "Step": step,
            "Reason": reason,
        })
    };
    let labels = CallerLabels { given: &selection.labels, node: &node };
    let limits = stored.iter().flat_map(|rules| &rules.limits).filter(|it| labels.meet(&it.when));
    let limits: Value = limits.map(|limit| &*limit.name).collect();
    let instances: Value = list.entries.iter().map(entry).collect();
    let explanation = json!({
        "Service": selection.service,
        "HasRules": stored.is_some(),
        "Labels": stored.as_ref().map(|rules| used_labels(rules, labels)).unwrap_or_default(),
        "Route": route.map_or("", |route| &*route.name),
        "Limits": limits,
        "Instances": instances,
        "Failover": match routing.failover() {
            Some((_, true)) => "namespace",
            Some((_, false)) => "service",
            None => "none",
        },
        "Drained": routing.is_drained(),
        "Targets": list.targets.iter().map(|it| target(it, &list)).collect::<Value>(),
    });
    Ok(read.source.add_headers(json_response(&explanation).meta(&read.meta)))
}

/// Describes another datacenter at which routing has looked.
fn target(target: &ConsultedTarget, list: &RoutedList<'_>) -> Value {
    let shares = list.entries[target.entries.clone()].iter().map(|(_, placement)| placement.share);
    let share = shares.fold(0.0, |sum, share| sum + share);
    json!({
        "Datacenter": target.datacenter,
        "State": target.state.as_ref().map_or("unread", TargetState::as_str),
        "Share": (share * 1e6).round() / 1e6,
        "Error": match &target.state {
            Some(TargetState::Refused(reason)) => &**reason,
            _ => "",
        },
    })
}

/// Returns the caller's labels that the rules name. Other metadata of the node stays hidden.
fn used_labels(rules: &TrafficRulesV1, labels: CallerLabels<'_>) -> Map<String, Value> {
    let of_routes = rules.routes.iter().flat_map(|route| route.when.keys());
    let of_levels = rules.nearby.iter().flat_map(|nearby| &nearby.levels);
    let of_limits = rules.limits.iter().flat_map(|it| it.when.keys().chain([&it.per]));
    let keys = of_routes.chain(of_levels).chain(of_limits);
    keys.filter_map(|key| Some((key.to_string(), Value::from(&**labels.get(key)?)))).collect()
}

/// Returns the step that has left out an instance, and the reason.
fn left_out(
    exclusion: ExclusionReason,
    candidate: &RoutingCandidate<'_>,
) -> (&'static str, String) {
    let (step, reason) = match exclusion {
        ExclusionReason::Unhealthy if in_maintenance(candidate.rows) => {
            ("health", "it is in maintenance mode")
        }
        ExclusionReason::Unhealthy => ("health", "its checks do not pass"),
        ExclusionReason::NoWeight => ("weight", "its own weight is 0"),
        ExclusionReason::BreakerOpen => {
            ("breaker", "its calls have failed, so its breaker is open")
        }
        ExclusionReason::NotInRoute => ("route", "it is in no group of the route"),
        ExclusionReason::Isolated => ("route", "its group has the weight 0"),
        ExclusionReason::LowerPriority => ("route", "a group with a better priority has instances"),
        ExclusionReason::NotNearby => ("nearby", "it is too far from the caller"),
        ExclusionReason::Drained => ("failover", "this datacenter is drained"),
        ExclusionReason::NotBorrowed => {
            ("failover", "no group needs it, or its datacenter cannot take calls")
        }
    };
    (step, reason.to_owned())
}

/// Returns the reasons for which an instance is in the answer.
fn included(
    (candidate, placement): (&RoutingCandidate<'_>, &RoutingDecision),
    rules: &TrafficRulesV2,
    route: Option<&TrafficRouteV2>,
    is_protected: bool,
) -> String {
    let health = if is_protected { "unhealthy, but too few are healthy" } else { "healthy" };
    let mut reasons = vec![health.to_owned()];
    let group = route.zip(placement.group).and_then(|(route, at)| route.to.get(at));
    if candidate.borrowed.is_some() && group.is_none_or(|group| group.datacenter.is_empty()) {
        reasons.push("added by the failover".to_owned());
    }
    if route.is_some() {
        reasons.push(match group {
            Some(group) if group.meta.is_empty() && !group.datacenter.is_empty() => {
                format!("in the group of {}", group.datacenter)
            }
            None => "no group of the route has instances".to_owned(),
            Some(group) if group.meta.is_empty() => "in the group of all instances".to_owned(),
            Some(group) => {
                let pairs = group.meta.iter().map(|(key, value)| format!("{key}={value}"));
                format!("in the group {}", pairs.collect::<Vec<_>>().join(","))
            }
        });
    }
    if let Some(nearby) = rules.nearby.as_ref().filter(|_| candidate.borrowed.is_none()) {
        reasons.push(match placement.level.and_then(|at| nearby.levels.get(at)) {
            Some(level) => format!("in the caller's {level}"),
            None => "too few instances are nearby".to_owned(),
        });
    }
    match placement.breaker {
        BreakerState::Closed => {}
        BreakerState::Open => reasons.push("its breaker is open, but too many are".to_owned()),
        BreakerState::HalfOpen => reasons.push("on trial with a tenth of its weight".to_owned()),
    }
    reasons.join("; ")
}
