//! Says where traffic rules have another effect for clients of xDS than for other callers.

use model::row::{CircuitBreakerV1, TrafficRouteV2, TrafficRulesV2};
use model::traffic::xds::{EXCLUDED_MAX, OVERRIDDEN_LABELS_MAX, header_name};

/// Returns one sentence for each part of the rules that these clients cannot follow. It begins with the
/// path of the field.
pub(super) fn warnings(rules: &TrafficRulesV2) -> Vec<String> {
    let mut found = Vec::new();
    for (at, route) in rules.routes.iter().enumerate() {
        found.extend(of_condition(route).iter().map(|text| format!("Routes[{at}].When: {text}")));
    }

    if !rules.limits.is_empty() {
        found.push("Limits: clients of xDS do not apply them".to_owned());
    }

    let has_standby = |it: &TrafficRouteV2| it.to.iter().any(|group| group.priority > 0);
    if let Some(breaker) = rules.breaker {
        found.extend(of_breaker(rules, breaker).into_iter().map(str::to_owned));
    } else if rules.nearby.is_some() || rules.routes.iter().any(has_standby) {
        let text = "Breaker: without one, Envoy moves to the next place or Priority only when checks \
                    fail, while gRPC moves when it cannot connect";
        found.push(text.to_owned());
    }
    found
}

fn of_condition(route: &TrafficRouteV2) -> Vec<String> {
    let (headers, labels): (Vec<_>, Vec<_>) =
        route.when.keys().partition(|key| header_name(key).is_some());

    let mut found = Vec::new();
    for key in labels {
        found.push(format!(
            "{key:?} cannot be a header, so only the labels of clients of xDS count"
        ));
    }
    if headers.len() > OVERRIDDEN_LABELS_MAX {
        found.push(format!(
            "over xDS, headers override only {OVERRIDDEN_LABELS_MAX} of the labels that match"
        ));
    }
    found
}

fn of_breaker(rules: &TrafficRulesV2, breaker: CircuitBreakerV1) -> Vec<&'static str> {
    let mut found = vec!["Breaker: over xDS, gRPC for Java does not get it"];
    if breaker.consecutive > 0 {
        found.push(
            "Breaker.Consecutive: over xDS, gRPC does not count errors in a row, and looks at \
             their rate once in each Window or Pause, whichever is shorter",
        );
    }
    if breaker.slow_ms > 0 {
        found.push("Breaker.Slow: clients of xDS do not count slow calls as errors");
    }
    if breaker.excluded_max > EXCLUDED_MAX {
        found.push("Breaker.MaxExcluded: for clients of xDS, it is at most 0.5");
    }

    if rules.nearby.as_ref().is_some_and(|nearby| nearby.healthy_min > 0) {
        found.push(
            "Nearby.MinHealthy: it does not count the instances that the breaker of a client of xDS \
             leaves out, so the client stays in its place while one is left there",
        );
    }
    found
}
