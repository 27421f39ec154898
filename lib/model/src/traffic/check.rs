//! Decides which traffic rules may be stored. Errors name fields as the JSON document does.

use std::ops::RangeInclusive;

use crate::id::Name;
use crate::row::{
    CircuitBreakerV1, FailoverV1, LabelConditionV1, NearbyRoutingV1, TrafficLimitV1,
    TrafficRouteV2, TrafficRulesV2, UsableMinimumV1,
};
use crate::text::duration::GoDuration;

/// Maximum size of the key or the value of a label, and of the name of a service, in bytes.
pub const LABEL_BYTES_MAX: usize = 512;

/// Maximum size of the encoded rules of a service, in bytes.
const RULES_BYTES_MAX: usize = 64 << 10;

/// Maximum number of routes, of limits, of the groups of a route, and of the datacenters of a failover.
const LIST_MAX: usize = 64;

/// Maximum number of the levels of nearby routing, and of the keys in `When` and `Meta`.
const KEYS_MAX: usize = 16;

/// Maximum size of the name of a route, limit or datacenter, in bytes.
const NAME_BYTES_MAX: usize = 64;

const HOUR_MS: u64 = 3_600_000;

/// Why traffic rules are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}{}{cause}", if .field.is_empty() { "" } else { ": " })]
pub struct InvalidRule {
    /// Path of the field, such as `Routes[0].To`; empty for the whole document.
    pub field: String,
    /// The problem with it.
    pub cause: String,
}

impl InvalidRule {
    /// Creates the error for a field.
    pub fn new(field: &str, cause: impl Into<String>) -> Self {
        Self { field: field.to_owned(), cause: cause.into() }
    }

    /// Puts the path of the surrounding object before that of the field.
    #[must_use]
    pub fn within(self, parent: &str) -> Self {
        let dot = if self.field.is_empty() { "" } else { "." };
        Self { field: format!("{parent}{dot}{}", self.field), ..self }
    }
}

type CheckResult = Result<(), InvalidRule>;

/// Fails unless the rules are valid.
pub fn check(rules: &TrafficRulesV2) -> CheckResult {
    text("Service", &rules.service)?;
    require(
        rules.selects_instances() || !rules.limits.is_empty() || rules.failover.is_some(),
        "",
        "there are no rules: give Routes, Nearby, Limits, Breaker or Failover, or delete the rules",
    )?;
    number("Routes", rules.routes.len(), 0..=LIST_MAX, " routes")?;
    number("Limits", rules.limits.len(), 0..=LIST_MAX, " limits")?;
    let size = crate::wire::encoded_length(rules);
    if size > RULES_BYTES_MAX {
        let cause = format!("the rules take {size} bytes, and may take {RULES_BYTES_MAX}");
        return Err(InvalidRule::new("", cause));
    }
    for (at, one) in rules.routes.iter().enumerate() {
        route(one, &rules.routes[..at]).map_err(|error| error.within(&format!("Routes[{at}]")))?;
    }
    for (at, one) in rules.limits.iter().enumerate() {
        limit(one, &rules.limits[..at]).map_err(|error| error.within(&format!("Limits[{at}]")))?;
    }
    rules.nearby.as_ref().map_or(Ok(()), nearby).map_err(|error| error.within("Nearby"))?;
    rules.failover.as_ref().map_or(Ok(()), failover).map_err(|error| error.within("Failover"))?;
    if &*rules.service == TrafficRulesV2::NAMESPACE_DEFAULT && rules.is_regional() {
        namespace_default(rules)?;
    }
    rules.breaker.as_ref().map_or(Ok(()), breaker).map_err(|error| error.within("Breaker"))
}

fn failover(failover: &FailoverV1) -> CheckResult {
    number("Datacenters", failover.datacenters.len(), 0..=LIST_MAX, " names")?;
    number("NearestN", failover.nearest as usize, 0..=LIST_MAX, "")?;
    for (at, name) in failover.datacenters.iter().enumerate() {
        datacenter("Datacenters", name)?;
        let is_new = !failover.datacenters[..at].contains(name);
        require(is_new, "Datacenters", &format!("has {name} twice"))?;
    }
    share("MinHealthy", failover.minimum.share)
}

fn namespace_default(rules: &TrafficRulesV2) -> CheckResult {
    let has_others = rules.selects_instances() || !rules.limits.is_empty();
    require(!has_others, "", "the default of a namespace can have only Failover")?;
    require(
        rules.failover.as_ref().is_none_or(|it| it.minimum == UsableMinimumV1::default()),
        "Failover",
        "the default of a namespace applies only while no local instance is usable, so it cannot \
         have MinHealthy or MinInstances",
    )
}

fn datacenter(field: &str, name: &str) -> CheckResult {
    let is_plain =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte);
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain);
    require(
        is_valid,
        field,
        "the name of a datacenter has 1 to 64 letters, digits, dashes and underscores",
    )
}

fn route(route: &TrafficRouteV2, earlier: &[TrafficRouteV2]) -> CheckResult {
    name(&route.name, earlier.iter().any(|other| other.name == route.name))?;
    condition(&route.when)?;
    if let Some(other) = earlier.iter().find(|it| it.when.is_empty() || it.when == route.when) {
        let cause = format!("can never apply, because \"{}\" takes its callers first", other.name);
        return Err(InvalidRule::new("", cause));
    }
    number("To", route.to.len(), 1..=LIST_MAX, " groups")?;
    for (at, group) in route.to.iter().enumerate() {
        let field = |name: &str| format!("To[{at}].{name}");
        number(&field("Weight"), group.weight as usize, 0..=1_000_000, "")?;
        number(&field("Priority"), group.priority as usize, 0..=9, "")?;
        number(&field("Meta"), group.meta.len(), 0..=KEYS_MAX, " keys")?;
        group.meta.keys().try_for_each(|key| text(&field("Meta"), key))?;
        if !group.datacenter.is_empty() {
            datacenter(&field("Datacenter"), &group.datacenter)?;
        }
    }
    Ok(())
}

fn limit(limit: &TrafficLimitV1, earlier: &[TrafficLimitV1]) -> CheckResult {
    name(&limit.name, earlier.iter().any(|other| other.name == limit.name))?;
    condition(&limit.when)?;
    if !limit.per.is_empty() {
        label_key("Per", &limit.per)?;
    }
    number("Rate", limit.rate as usize, 1..=1_000_000_000, "")?;
    duration("Period", limit.period_ms, 1_000..=24 * HOUR_MS)?;
    let Some(fallback) = limit.fallback else { return Ok(()) };
    require(limit.is_global, "Fallback", "only a limit with the Scope \"global\" can have one")?;
    number("Fallback", fallback as usize, 0..=1_000_000_000, "")
}

fn nearby(nearby: &NearbyRoutingV1) -> CheckResult {
    number("Levels", nearby.levels.len(), 1..=KEYS_MAX, " keys")?;
    for (at, level) in nearby.levels.iter().enumerate() {
        label_key("Levels", level)?;
        require(!nearby.levels[..at].contains(level), "Levels", "has the same key twice")?;
    }
    share("MinHealthy", nearby.healthy_min)
}

fn breaker(breaker: &CircuitBreakerV1) -> CheckResult {
    let can_open = breaker.consecutive > 0 || breaker.error_rate > 0;
    require(can_open, "", "can never open, because Consecutive and ErrorRate are both 0")?;
    share("ErrorRate", breaker.error_rate)?;
    share("MaxExcluded", breaker.excluded_max)?;
    number("MinCalls", breaker.calls_min as usize, 1..=1_000_000_000, "")?;
    duration("Window", breaker.window_ms, 1_000..=HOUR_MS)?;
    duration("Slow", breaker.slow_ms, 0..=HOUR_MS)?;
    duration("Pause", breaker.pause_ms, 1_000..=HOUR_MS)
}

fn condition(when: &LabelConditionV1) -> CheckResult {
    number("When", when.len(), 0..=KEYS_MAX, " keys")?;
    when.iter().try_for_each(|(key, values)| {
        label_key("When", key)?;
        require(!values.is_empty(), &format!("When.{key}"), "needs at least one value")
    })
}

/// Names are sent in headers, so they have few kinds of characters.
fn name(name: &Name, is_taken: bool) -> CheckResult {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    require(!name.is_empty(), "Name", "is missing")?;
    let cause = "must have at most 64 letters, digits, dots, dashes and underscores";
    require(is_plain && name.len() <= NAME_BYTES_MAX, "Name", cause)?;
    require(!is_taken, "Name", &format!("\"{name}\" is used twice"))
}

/// Callers write a label as `key:value`, so its key has no colon.
fn label_key(field: &str, key: &str) -> CheckResult {
    text(field, key)?;
    require(!key.contains(':'), field, "the key of a label cannot contain a colon")
}

fn text(field: &str, text: &str) -> CheckResult {
    let cause = format!("a name must have 1 to {LABEL_BYTES_MAX} bytes");
    require((1..=LABEL_BYTES_MAX).contains(&text.len()), field, &cause)
}

fn share(field: &str, millionths: u32) -> CheckResult {
    require(millionths <= TrafficRulesV2::WHOLE, field, "must be from 0 to 1")
}

/// `unit` names the elements if the number is the length of a list, and is empty otherwise.
fn number(field: &str, value: usize, range: RangeInclusive<usize>, unit: &str) -> CheckResult {
    let verb = if unit.is_empty() { "be" } else { "have" };
    let cause = format!("must {verb} from {} to {}{unit}, not {value}", range.start(), range.end());
    require(range.contains(&value), field, &cause)
}

fn duration(field: &str, ms: u64, range: RangeInclusive<u64>) -> CheckResult {
    let [from, to, value] = [*range.start(), *range.end(), ms].map(GoDuration::from_millis);
    require(range.contains(&ms), field, &format!("must be from {from} to {to}, not {value}"))
}

fn require(holds: bool, field: &str, cause: &str) -> CheckResult {
    if holds { Ok(()) } else { Err(InvalidRule::new(field, cause)) }
}
