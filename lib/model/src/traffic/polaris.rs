//! Names the parts of traffic rules that the libraries of Polaris cannot follow.

use crate::row::{FailoverV1, TrafficRulesV2};

/// The levels of nearby routing that Polaris knows, from the smallest place to the largest.
const LEVELS: [&str; 3] = ["campus", "zone", "region"];

/// Returns one sentence for each such part. It begins with the path of the field.
pub fn warnings(rules: &TrafficRulesV2) -> Vec<String> {
    let mut found = Vec::new();
    let mut warn = |applies: bool, field: &str, text: &str| {
        if applies {
            found.push(format!("{field}: {text}"));
        }
    };
    for (at, route) in rules.routes.iter().enumerate() {
        warn(
            route.is_strict || route.to.iter().any(|group| group.weight == 0),
            &format!("Routes[{at}]"),
            "if no group can take a call, clients of Polaris use all instances, despite Strict or \
             a Weight of 0",
        );
    }
    for (at, route) in rules.routes.iter().enumerate() {
        warn(
            route.to.iter().any(|group| !group.datacenter.is_empty()),
            &format!("Routes[{at}].To"),
            "clients of Polaris ignore the groups that name a datacenter",
        );
    }
    warn(
        !rules.routes.is_empty() && rules.failover.as_ref().is_some_and(FailoverV1::has_targets),
        "Failover",
        "for clients of Polaris, the service fails over as a whole, and not each group",
    );
    if let Some(nearby) = &rules.nearby {
        let position = |key: &str| LEVELS.iter().position(|level| *level == key);
        let levels: Option<Vec<_>> = nearby.levels.iter().map(|key| position(key)).collect();
        warn(
            levels.is_none_or(|levels| !levels.is_sorted()),
            "Nearby.Levels",
            "clients of Polaris know only campus, zone and region, in this order",
        );
        warn(
            nearby.is_strict || !nearby.levels.iter().map(|key| &**key).eq(["zone", "region"]),
            "Nearby",
            "polaris-go ignores Levels and Strict, and uses its own settings",
        );
        warn(
            nearby.healthy_min > 0,
            "Nearby.MinHealthy",
            "clients of Polaris leave a place only if it has no healthy instance",
        );
    }
    for (at, limit) in rules.limits.iter().enumerate() {
        let field = |name: &str| format!("Limits[{at}].{name}");
        let has_lists =
            limit.when.iter().any(|(key, values)| *key != limit.per && values.len() > 1);
        warn(
            limit.is_global,
            &field("Scope"),
            "with Polaris, each healthy instance allows an equal part of the Rate, and there is no \
             Fallback",
        );
        warn(
            !limit.per.is_empty(),
            &field("Per"),
            "clients of Polaris do not limit calls that lack this label",
        );
        warn(
            !limit.per.is_empty() && has_lists,
            &field("When"),
            "together with Per, clients of Polaris count each of these values separately",
        );
    }
    if let Some(breaker) = rules.breaker {
        warn(true, "Breaker", "polaris-go before 1.6 ignores it, and uses its own settings");
        warn(
            breaker.excluded_max < TrafficRulesV2::WHOLE,
            "Breaker.MaxExcluded",
            "clients of Polaris leave out any number of instances, unless none would remain",
        );
        warn(
            breaker.slow_ms > 0,
            "Breaker.Slow",
            "with it, polaris-java counts only slow calls and the codes 5xx or below 0 as errors",
        );
    }
    found
}
