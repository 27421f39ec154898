//! The traffic rules of a service as JSON (no I/O).
//!
//! Case and underscores in the names of fields make no difference. As HCL requires, a single object
//! can stand for a list, and a list with one element for an object.

use serde_json::{Map, Value, json};

use crate::api::input;
use crate::row::{
    CircuitBreakerV1, FailoverV1, InstanceGroupV2, LabelConditionV1, NameMap, NearbyRoutingV1,
    TrafficLimitV1, TrafficRouteV2, TrafficRulesV2, UsableMinimumV1,
};
use crate::rpc::datacenter_name;
use crate::text::duration::{GoDuration, quote};
use crate::text::suggest::nearest_key;
use crate::text::{case, shortened};
use crate::traffic::{self, InvalidRule};
use crate::{LogIndex, Name};

type ParseResult<T> = Result<T, InvalidRule>;

/// Reads and checks the rules for a service.
pub fn parse(service: &str, document: &Value) -> ParseResult<TrafficRulesV2> {
    let known = [
        "Service",
        "Routes",
        "Nearby",
        "Limits",
        "Breaker",
        "Failover",
        "CreateIndex",
        "ModifyIndex",
    ];
    let fields = RuleFields::new(document, &known)?;
    if fields.read("Service", text)?.is_some_and(|it| !case::same(&it, service)) {
        return Err(InvalidRule::new("Service", format!("must be {} or left out", quote(service))));
    }
    let rules = TrafficRulesV2 {
        service: service.into(),
        routes: fields.list("Routes", route)?,
        nearby: fields.read("Nearby", nearby)?,
        limits: fields.list("Limits", limit)?,
        breaker: fields.read("Breaker", breaker)?,
        failover: fields.read("Failover", failover)?,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    traffic::check(&rules).map(|()| rules)
}

fn route(value: &Value) -> ParseResult<TrafficRouteV2> {
    let fields = RuleFields::new(value, &["Name", "When", "To", "Strict"])?;
    Ok(TrafficRouteV2 {
        name: fields.read("Name", text)?.unwrap_or_default(),
        when: fields.read("When", condition)?.unwrap_or_default(),
        to: fields.list("To", group)?,
        is_strict: fields.read("Strict", flag)?.unwrap_or(false),
    })
}

fn group(value: &Value) -> ParseResult<InstanceGroupV2> {
    let fields = RuleFields::new(value, &["Meta", "Weight", "Priority", "Datacenter"])?;
    Ok(InstanceGroupV2 {
        meta: fields.read("Meta", metadata)?.unwrap_or_default(),
        weight: fields.read("Weight", count)?.unwrap_or(100),
        priority: fields.read("Priority", count)?.unwrap_or(0),
        datacenter: datacenter_name(&fields.read("Datacenter", text)?.unwrap_or_default()),
    })
}

fn failover(value: &Value) -> ParseResult<FailoverV1> {
    let fields =
        RuleFields::new(value, &["Datacenters", "NearestN", "MinHealthy", "MinInstances"])?;
    let names = fields.read("Datacenters", texts)?;
    let nearest = fields.read("NearestN", count)?;
    if names.is_none() && nearest.is_none() {
        return Err(wrong("needs Datacenters or NearestN; Datacenters = [] turns it off"));
    }

    Ok(FailoverV1 {
        nearest: nearest.unwrap_or(0),
        datacenters: names.iter().flatten().map(|name| datacenter_name(name)).collect(),
        minimum: UsableMinimumV1 {
            share: fields.read("MinHealthy", share)?.unwrap_or(0),
            count: fields.read("MinInstances", count)?.unwrap_or(0),
        },
    })
}

fn nearby(value: &Value) -> ParseResult<NearbyRoutingV1> {
    let fields = RuleFields::new(value, &["Levels", "MinHealthy", "Strict"])?;
    let levels = fields.read("Levels", texts)?;
    Ok(NearbyRoutingV1 {
        levels: levels.unwrap_or_else(|| vec!["zone".into(), "region".into()]),
        healthy_min: fields.read("MinHealthy", share)?.unwrap_or(TrafficRulesV2::WHOLE / 2),
        is_strict: fields.read("Strict", flag)?.unwrap_or(false),
    })
}

fn limit(value: &Value) -> ParseResult<TrafficLimitV1> {
    let known = ["Name", "When", "Per", "Rate", "Period", "Scope", "Fallback"];
    let fields = RuleFields::new(value, &known)?;
    Ok(TrafficLimitV1 {
        name: fields.read("Name", text)?.unwrap_or_default(),
        when: fields.read("When", condition)?.unwrap_or_default(),
        per: fields.read("Per", text)?.unwrap_or_default(),
        rate: fields.read("Rate", count)?.ok_or_else(|| InvalidRule::new("Rate", "is missing"))?,
        period_ms: fields.read("Period", millis)?.unwrap_or(1_000),
        is_global: match fields.read("Scope", text)?.as_deref() {
            None | Some("local") => false,
            Some("global") => true,
            Some(_) => return Err(InvalidRule::new("Scope", "must be \"local\" or \"global\"")),
        },
        fallback: fields.read("Fallback", count)?,
    })
}

fn breaker(value: &Value) -> ParseResult<CircuitBreakerV1> {
    let known = ["Consecutive", "ErrorRate", "MinCalls", "Window", "Slow", "Pause", "MaxExcluded"];
    let fields = RuleFields::new(value, &known)?;
    Ok(CircuitBreakerV1 {
        consecutive: fields.read("Consecutive", count)?.unwrap_or(10),
        error_rate: fields.read("ErrorRate", share)?.unwrap_or(TrafficRulesV2::WHOLE / 2),
        calls_min: fields.read("MinCalls", count)?.unwrap_or(10),
        window_ms: fields.read("Window", millis)?.unwrap_or(60_000),
        slow_ms: fields.read("Slow", millis)?.unwrap_or(0),
        pause_ms: fields.read("Pause", millis)?.unwrap_or(30_000),
        excluded_max: fields.read("MaxExcluded", share)?.unwrap_or(TrafficRulesV2::WHOLE / 2),
    })
}

/// The fields of an object that are not `null`, by their usual names.
struct RuleFields<'a>(Vec<(&'static str, &'a Value)>);

impl<'a> RuleFields<'a> {
    fn new(value: &'a Value, known: &[&'static str]) -> ParseResult<Self> {
        let mut fields: Vec<(&'static str, &'a Value)> = Vec::new();
        for (key, value) in object(value)? {
            let plain = key.replace('_', "");
            let Some(name) = known.iter().find(|name| name.eq_ignore_ascii_case(&plain)) else {
                let hint = match nearest_key(key, known.iter().copied()) {
                    Some(meant) => format!("did you mean {meant}?"),
                    None => format!("there are {}", known.join(", ")),
                };
                return Err(InvalidRule::new(&shortened(key), format!("unknown field; {hint}")));
            };
            if fields.iter().any(|(earlier, _)| earlier == name) {
                return Err(InvalidRule::new(name, "is given in two spellings"));
            }
            fields.extend((!value.is_null()).then_some((*name, value)));
        }
        Ok(Self(fields))
    }

    fn get(&self, name: &str) -> Option<&'a Value> {
        self.0.iter().find(|(own, _)| *own == name).map(|(_, value)| *value)
    }

    fn read<T>(&self, name: &str, parse: fn(&Value) -> ParseResult<T>) -> ParseResult<Option<T>> {
        self.get(name).map(parse).transpose().map_err(|error| error.within(name))
    }

    fn list<T>(&self, name: &str, parse: fn(&Value) -> ParseResult<T>) -> ParseResult<Vec<T>> {
        let items = self.get(name).map(elements).unwrap_or_default().iter().enumerate();
        items.map(|(at, it)| parse(it).map_err(|e| e.within(&format!("{name}[{at}]")))).collect()
    }
}

fn wrong(cause: &str) -> InvalidRule {
    InvalidRule::new("", cause)
}

fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn object(value: &Value) -> ParseResult<&Map<String, Value>> {
    match elements(value) {
        [Value::Object(members)] => Ok(members),
        _ => Err(wrong("must be one object")),
    }
}

fn condition(value: &Value) -> ParseResult<LabelConditionV1> {
    let pair = |(key, values): (&String, &Value)| {
        let values = texts(values).map_err(|error| error.within(&shortened(key)))?;
        Ok((Name::from(key.as_str()), values))
    };
    object(value)?.iter().map(pair).collect()
}

fn metadata(value: &Value) -> ParseResult<NameMap> {
    let pair = |(key, value): (&String, &Value)| {
        let value = text(value).map_err(|error| error.within(&shortened(key)))?;
        Ok((Name::from(key.as_str()), value))
    };
    object(value)?.iter().map(pair).collect()
}

fn texts(value: &Value) -> ParseResult<Vec<Name>> {
    elements(value).iter().map(text).collect()
}

fn text(value: &Value) -> ParseResult<Name> {
    match value {
        Value::String(text) => Ok(text.as_str().into()),
        Value::Number(_) | Value::Bool(_) => Err(wrong("must be a string; put it in quotes")),
        _ => Err(wrong("must be a string")),
    }
}

fn flag(value: &Value) -> ParseResult<bool> {
    value.as_bool().ok_or_else(|| wrong("must be true or false"))
}

fn count(value: &Value) -> ParseResult<u32> {
    let whole = value.as_f64().filter(|it| it.fract() == 0.0 && (0.0..=1e9).contains(it));
    whole.map(|it| it as u32).ok_or_else(|| wrong("must be a whole number from 0 to 1000000000"))
}

fn share(value: &Value) -> ParseResult<u32> {
    let share = value.as_f64().filter(|share| (0.0..=1.0).contains(share));
    let millionths = share.map(|share| (share * f64::from(TrafficRulesV2::WHOLE)).round() as u32);
    millionths.ok_or_else(|| wrong("must be a number from 0 to 1, such as 0.5"))
}

fn millis(value: &Value) -> ParseResult<u64> {
    // A number would be nanoseconds, which nobody means.
    let duration = input::duration(value).ok().flatten().filter(|_| value.is_string());
    let nanoseconds = duration.and_then(|duration| u64::try_from(duration.0).ok());
    let millis = nanoseconds.map(|nanoseconds| nanoseconds.div_ceil(1_000_000));
    millis.ok_or_else(|| wrong("must be a duration with a unit, such as \"30s\""))
}

/// Returns the document for these rules, with all defaults. `Failover` and `Datacenter` appear only if they
/// are set. [`parse`] reads it again.
pub fn to_json(rules: &TrafficRulesV2) -> Value {
    let share = |millionths: u32| f64::from(millionths) / f64::from(TrafficRulesV2::WHOLE);
    let duration = |ms: u64| GoDuration::from_millis(ms).to_string();
    let route = |route: &TrafficRouteV2| {
        let group = |it: &InstanceGroupV2| {
            let mut group = json!({"Meta": it.meta, "Weight": it.weight, "Priority": it.priority});
            if !it.datacenter.is_empty() {
                group["Datacenter"] = json!(it.datacenter);
            }
            group
        };
        let to: Value = route.to.iter().map(group).collect();
        json!({"Name": route.name, "When": route.when, "To": to, "Strict": route.is_strict})
    };
    let limit = |limit: &TrafficLimitV1| {
        json!({
            "Name": limit.name,
            "When": limit.when,
            "Per": limit.per,
            "Rate": limit.rate,
            "Period": duration(limit.period_ms),
            "Scope": if limit.is_global { "global" } else { "local" },
            "Fallback": limit.fallback,
        })
    };
    let nearby = rules.nearby.as_ref().map(|it| {
        json!({"Levels": it.levels, "MinHealthy": share(it.healthy_min), "Strict": it.is_strict})
    });
    let breaker = rules.breaker.map(|breaker| {
        json!({
            "Consecutive": breaker.consecutive,
            "ErrorRate": share(breaker.error_rate),
            "MinCalls": breaker.calls_min,
            "Window": duration(breaker.window_ms),
            "Slow": duration(breaker.slow_ms),
            "Pause": duration(breaker.pause_ms),
            "MaxExcluded": share(breaker.excluded_max),
        })
    });
    let routes: Value = rules.routes.iter().map(route).collect();
    let limits: Value = rules.limits.iter().map(limit).collect();
    let mut document = json!({
        "Service": rules.service,
        "Routes": routes,
        "Nearby": nearby,
        "Limits": limits,
        "Breaker": breaker,
        "CreateIndex": rules.create_index.0,
        "ModifyIndex": rules.modify_index.0,
    });
    if let Some(failover) = &rules.failover {
        document["Failover"] = json!({
            "Datacenters": failover.datacenters,
            "NearestN": failover.nearest,
            "MinHealthy": share(failover.minimum.share),
            "MinInstances": failover.minimum.count,
        });
    }
    document
}
