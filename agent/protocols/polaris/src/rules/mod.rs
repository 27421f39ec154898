//! Translates traffic rules into the messages of Polaris (no I/O). Its libraries apply them in the
//! process of the application. [`model::traffic::polaris`] names what gets lost.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::slice::from_ref;

use model::Name;
use model::row::{
    InstanceGroupV1, LabelConditionV1, NameMap, TrafficLimitV1, TrafficRouteV1, TrafficRulesV1,
};

use crate::messages::nearby_levels::Level;
use crate::messages::{
    Amount, Breaker, BreakerConditions, BreakerScope, Destination, ErrorCondition, Fallback,
    Matcher, NearbyLevels, NearbyRule, PackedNearbyLevels, Period, RateLimit, Recovery, Route,
    ServicePattern, Source, Trigger, error_condition, matcher, revision_of, trigger,
};

/// The label for the path of a call, which has a special place in the rules of Polaris.
const PATH_LABEL: &str = "path";

/// A priority after all those that a group can have.
const LAST_PRIORITY: u32 = 10;

/// The codes that count as errors if a breaker also looks at durations. Without a response, Spring
/// Cloud Tencent reports -1.
const ERROR_CODES: &str = r"^(5\d\d|-\d+)$";

/// The weights of one priority are scaled to this sum. polaris-go moves one unit of weight from the last
/// group to the first, so that 9:1 would become 10:0, and polaris-java adds weights in an `int`.
const WEIGHT_SUM: u64 = 1_000_000;

/// The service for which rules are translated, and what the translation takes from the agent.
pub(crate) struct RuleTarget<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) service: &'a str,
    /// The labels that all callers of this agent have.
    pub(crate) node: &'a NameMap,
    /// The metadata of each instance that gets calls.
    pub(crate) usable: &'a [&'a BTreeMap<String, String>],
}

impl RuleTarget<'_> {
    pub(crate) fn routes(&self, rules: &TrafficRulesV1) -> Vec<Route> {
        rules.routes.iter().map(|route| self.route(route)).collect()
    }

    pub(crate) fn limits(&self, rules: &TrafficRulesV1) -> Vec<RateLimit> {
        rules.limits.iter().map(|limit| self.limit(limit)).collect()
    }

    fn route(&self, route: &TrafficRouteV1) -> Route {
        let mut labels = self.condition(&route.when);
        if let Some(path) = labels.remove(PATH_LABEL) {
            labels.insert("$path".to_owned(), path);
        }
        let all = Some("*".to_owned());
        let sources = vec![Source { service: all.clone(), namespace: all, labels }];
        // Clients would give its share to a group even if all its instances have failed.
        let groups = route.to.iter().filter(|group| group.weight > 0 && self.has_instances(group));
        // Without any destination, they would go on to the next route.
        let rest = InstanceGroupV1 { meta: NameMap::new(), weight: 1, priority: LAST_PRIORITY };
        let groups: Vec<&InstanceGroupV1> = groups.chain([&rest]).collect();
        let destinations = groups.iter().map(|group| self.destination(group, &groups)).collect();
        Route { sources, destinations }
    }

    fn has_instances(&self, group: &InstanceGroupV1) -> bool {
        self.usable.iter().any(|metadata| {
            group
                .meta
                .iter()
                .all(|(key, value)| metadata.get(&**key).is_some_and(|it| **it == **value))
        })
    }

    fn destination(&self, group: &InstanceGroupV1, all: &[&InstanceGroupV1]) -> Destination {
        let rivals = all.iter().filter(|other| other.priority == group.priority);
        let sum: u64 = rivals.map(|other| u64::from(other.weight)).sum();
        let weight = (u64::from(group.weight) * WEIGHT_SUM / sum.max(1)).max(2);
        let pair = |(key, value): (&Name, &Name)| (key.to_string(), one_of(from_ref(value)));
        Destination {
            service: Some(self.service.to_owned()),
            namespace: Some(self.namespace.to_owned()),
            metadata: group.meta.iter().map(pair).collect(),
            priority: Some(group.priority),
            weight: u32::try_from(weight).ok(),
        }
    }

    fn limit(&self, limit: &TrafficLimitV1) -> RateLimit {
        let mut labels = self.condition(&limit.when);
        if !limit.per.is_empty() && !self.node.contains_key(&*limit.per) {
            labels.entry(limit.per.to_string()).or_insert_with(|| regex(".+"));
        }
        let method = labels.remove(PATH_LABEL);
        // Clients count in whole seconds.
        let seconds = whole_seconds(limit.period_ms);
        let sharers = if limit.is_global { self.usable.len().max(1) as u64 } else { 1 };
        let calls = u64::from(limit.rate) * u64::from(seconds) * 1_000 / limit.period_ms.max(1);
        let calls = u32::try_from(calls / sharers).unwrap_or(u32::MAX).max(1);
        let rule = RateLimit {
            id: Some(limit.name.to_string()),
            name: Some(limit.name.to_string()),
            service: Some(self.service.to_owned()),
            namespace: Some(self.namespace.to_owned()),
            scope: 1,
            labels,
            method,
            amounts: vec![Amount { calls: Some(calls), period: Some(Period { seconds }) }],
            counts_together: Some(limit.per.is_empty()),
            revision: None,
        };
        RateLimit { revision: Some(revision_of(&rule)), ..rule }
    }

    /// Returns the part of a condition that the labels of the node do not meet already.
    fn condition(&self, when: &LabelConditionV1) -> BTreeMap<String, Matcher> {
        let open = when.iter().filter(|(key, values)| {
            !self.node.get(&***key).is_some_and(|own| values.contains(own))
        });
        open.map(|(key, values)| (key.to_string(), one_of(values))).collect()
    }
}

/// Returns the rule for nearby routing, unless Polaris knows none of its levels.
pub(crate) fn nearby(rules: &TrafficRulesV1) -> Option<NearbyRule> {
    let nearby = rules.nearby.as_ref()?;
    let levels = || nearby.levels.iter().filter_map(|key| level(key));
    let widest = if nearby.is_strict { levels().max()? } else { Level::All };
    let value = Some(NearbyLevels { narrowest: levels().min()?.into(), widest: widest.into() });
    let type_url = "type.googleapis.com/v1.NearbyRoutingConfig".to_owned();
    let config = Some(PackedNearbyLevels { type_url, value });
    Some(NearbyRule { id: "nearby".to_owned(), enable: true, policy: 2, config })
}

pub(crate) fn breaker(rules: &TrafficRulesV1) -> Option<Breaker> {
    let breaker = rules.breaker?;
    let consecutive = (breaker.consecutive > 0).then(|| Trigger {
        kind: trigger::Kind::Consecutive.into(),
        errors: breaker.consecutive,
        ..Trigger::default()
    });
    let rate = (breaker.error_rate > 0).then(|| Trigger {
        kind: trigger::Kind::ErrorRate.into(),
        percent: breaker.error_rate.div_ceil(TrafficRulesV1::WHOLE / 100),
        window_seconds: whole_seconds(breaker.window_ms),
        calls_min: breaker.calls_min,
        ..Trigger::default()
    });
    let errors = [
        (error_condition::Input::Code, regex(ERROR_CODES)),
        (error_condition::Input::Milliseconds, one_of(&[breaker.slow_ms.to_string().into()])),
    ];
    let errors = errors.into_iter().filter(|_| breaker.slow_ms > 0);
    let errors =
        errors.map(|(input, it)| ErrorCondition { input: input.into(), matcher: Some(it) });
    let triggers = consecutive.into_iter().chain(rate).collect();
    let conditions = BreakerConditions { errors: errors.collect(), triggers };
    let any = Some(ServicePattern { service: "*".to_owned(), namespace: "*".to_owned() });
    let rule = Breaker {
        id: "breaker".to_owned(),
        name: "breaker".to_owned(),
        enable: true,
        level: 4,
        scope: Some(BreakerScope { caller: any.clone(), called: any }),
        errors: conditions.errors.clone(),
        triggers: conditions.triggers.clone(),
        recovery: Some(Recovery { pause_seconds: whole_seconds(breaker.pause_ms), successes: 3 }),
        fallback: Some(Fallback {}),
        conditions: vec![conditions],
        revision: String::new(),
    };
    Some(Breaker { revision: revision_of(&rule), ..rule })
}

fn level(key: &str) -> Option<Level> {
    match key {
        "campus" => Some(Level::Campus),
        "zone" => Some(Level::Zone),
        "region" => Some(Level::Region),
        _ => None,
    }
}

fn whole_seconds(ms: u64) -> u32 {
    u32::try_from(ms.div_ceil(1_000)).unwrap_or(u32::MAX)
}

/// Returns the matcher for exactly these values. The Go library compiles an expression for each call,
/// so one is only used if a value would be taken for a list or a wildcard.
fn one_of(values: &[Name]) -> Matcher {
    if values.iter().any(|value| value.is_empty() || value.contains([',', '*', '{'])) {
        let escaped: Vec<String> = values.iter().map(|value| regex::escape(value)).collect();
        return regex(&format!("^(?:{})$", escaped.join("|")));
    }
    let kind = if values.len() == 1 { matcher::Kind::Exact } else { matcher::Kind::OneOf };
    Matcher { kind: kind.into(), value: Some(values.join(",")) }
}

fn regex(expression: &str) -> Matcher {
    Matcher { kind: matcher::Kind::Regex.into(), value: Some(expression.to_owned()) }
}
