//! Rules of `service-resolver`.

use serde_json::Value;

use super::super::InvalidEntry;
use super::super::schema::{flag, int, list, map, object, text, texts};
use super::service::{check_failover_policy, check_locality};
use super::{RuleResult, WILDCARD, ensure};
use crate::text::duration::quote;
use crate::text::filter;

/// Maximum length of a subset's name, which becomes a label in DNS names.
const SUBSET_BYTES_MAX: usize = 63;

pub(super) fn check(entry: &Value) -> RuleResult {
    for (name, subset) in map(entry, "Subsets") {
        check_subset(name, subset)?;
    }
    let default = text(entry, "DefaultSubset");
    ensure(default.is_empty() || is_subset(entry, default), || {
        format!("DefaultSubset {} is not a valid subset", quote(default))
    })?;
    if let Some(redirect) = object(entry, "Redirect") {
        ensure(map(entry, "Failover").next().is_none(), || {
            "Redirect and Failover cannot both be set".to_owned()
        })?;
        check_redirect(entry, redirect)?;
    }
    for (subset, failover) in map(entry, "Failover") {
        check_failover(entry, subset, failover)?;
    }
    for field in ["ConnectTimeout", "RequestTimeout"] {
        let timeout = text(entry, field);
        ensure(!timeout.starts_with('-'), || format!("Bad {field} '{timeout}', must be >= 0"))?;
    }
    check_locality(entry)?;
    object(entry, "LoadBalancer").map_or(Ok(()), check_load_balancer)
}

fn is_subset(entry: &Value, name: &str) -> bool {
    map(entry, "Subsets").any(|(subset, _)| subset == name)
}

fn check_subset(name: &str, subset: &Value) -> RuleResult {
    ensure(!name.is_empty(), || "Subset defined with empty name".to_owned())?;
    let is_valid = name.len() <= SUBSET_BYTES_MAX
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-');
    ensure(is_valid, || {
        format!(
            "Subset {} is invalid: must be 63 characters or fewer, begin or end with lower case \
             alphanumeric characters, and contain lower case alphanumeric characters or '-' in \
             between",
            quote(name)
        )
    })?;
    let expression = text(subset, "Filter");
    if expression.is_empty() {
        return Ok(());
    }
    filter::check_syntax(expression).map_err(|error| {
        InvalidEntry(format!("Filter for subset {} is not valid: {error}", quote(name)))
    })
}

fn check_redirect(entry: &Value, redirect: &Value) -> RuleResult {
    let [service, subset, datacenter, peer] =
        ["Service", "ServiceSubset", "Datacenter", "Peer"].map(|field| text(redirect, field));
    let is_empty = [service, subset, datacenter, peer].iter().all(|value| value.is_empty());
    ensure(!is_empty, || "Redirect is empty".to_owned())?;
    for (field, value) in [("ServiceSubset", subset), ("Datacenter", datacenter)] {
        ensure(peer.is_empty() || value.is_empty(), || {
            format!("Redirect.Peer cannot be set with Redirect.{field}")
        })?;
    }
    ensure(!service.is_empty() || subset.is_empty(), || {
        "Redirect.ServiceSubset defined without Redirect.Service".to_owned()
    })?;
    let is_own = service == text(entry, "Name") && peer.is_empty();
    ensure(!is_own || subset.is_empty() || is_subset(entry, subset), || {
        let (subset, service) = (quote(subset), quote(service));
        format!("Redirect.ServiceSubset {subset} is not a valid subset of {service}")
    })
}

fn check_failover(entry: &Value, subset: &str, failover: &Value) -> RuleResult {
    let place = format!("Bad Failover[{}]", quote(subset));
    ensure(subset == WILDCARD || is_subset(entry, subset), || {
        format!("{place}: not a valid subset")
    })?;
    let (service, other) = (text(failover, "Service"), text(failover, "ServiceSubset"));
    let has_datacenters = texts(failover, "Datacenters").next().is_some();
    let targets = list(failover, "Targets");
    let is_simple = !service.is_empty() || !other.is_empty() || has_datacenters;
    ensure(is_simple || !targets.is_empty(), || {
        format!(
            "{place} one of Service, ServiceSubset, Namespace, Targets, SamenessGroup, or \
             Datacenters is required"
        )
    })?;
    ensure(!is_simple || targets.is_empty(), || {
        format!("{place}: Targets cannot be set with Service, ServiceSubset or Datacenters")
    })?;
    check_failover_subset(entry, service, other, &place)?;
    ensure(texts(failover, "Datacenters").all(|datacenter| !datacenter.is_empty()), || {
        format!("{place}.Datacenters: found empty datacenter")
    })?;
    for (i, target) in targets.iter().enumerate() {
        let place = format!("{place}.Targets[{i}]");
        let (subset, peer) = (text(target, "ServiceSubset"), text(target, "Peer"));
        for (field, value) in
            [("ServiceSubset", subset), ("Datacenter", text(target, "Datacenter"))]
        {
            ensure(peer.is_empty() || value.is_empty(), || {
                format!("{place}: Peer cannot be set with {field}")
            })?;
        }
        check_failover_subset(entry, text(target, "Service"), subset, &place)?;
    }
    check_failover_policy(object(failover, "Policy"), &format!("{place}.Policy"))
}

/// Checks the subset to which a failover leads, if it belongs to the same service.
fn check_failover_subset(entry: &Value, service: &str, subset: &str, place: &str) -> RuleResult {
    let is_own = service.is_empty() || service == text(entry, "Name");
    ensure(!is_own || subset.is_empty() || is_subset(entry, subset), || {
        let (subset, service) = (quote(subset), quote(text(entry, "Name")));
        format!("{place}.ServiceSubset {subset} is not a valid subset of {service}")
    })
}

fn check_load_balancer(balancer: &Value) -> RuleResult {
    let policy = text(balancer, "Policy");
    let policies = ["", "random", "round_robin", "least_request", "ring_hash", "maglev"];
    ensure(policies.contains(&policy), || {
        format!("Bad LoadBalancer policy: {} is not supported", quote(policy))
    })?;
    for (field, wanted) in
        [("RingHashConfig", "ring_hash"), ("LeastRequestConfig", "least_request")]
    {
        ensure(object(balancer, field).is_none() || policy == wanted, || {
            format!(
                "Bad LoadBalancer configuration. {field} specified for incompatible load balancing \
                 policy {}",
                quote(policy)
            )
        })?;
    }
    let rules = list(balancer, "HashPolicies");
    ensure(rules.is_empty() || matches!(policy, "ring_hash" | "maglev"), || {
        format!(
            "Bad LoadBalancer configuration. HashPolicies specified for non-hash-based Policy: {}",
            quote(policy)
        )
    })?;
    for (i, rule) in rules.iter().enumerate() {
        check_hash_policy(rule, &format!("Bad LoadBalancer HashPolicy[{i}]"))?;
    }
    Ok(())
}

fn check_hash_policy(rule: &Value, place: &str) -> RuleResult {
    let (field, value) = (text(rule, "Field"), text(rule, "FieldValue"));
    if flag(rule, "SourceIP") {
        return ensure(field.is_empty() && value.is_empty(), || {
            format!("{place}: cannot hash both the source address and a field")
        });
    }
    ensure(matches!(field, "header" | "cookie" | "query_parameter"), || {
        format!("{place}: {} is not a supported field", quote(field))
    })?;
    ensure(!value.is_empty(), || format!("{place}: {} needs a FieldValue", quote(field)))?;
    let Some(cookie) = object(rule, "CookieConfig") else { return Ok(()) };
    ensure(field == "cookie", || format!("{place}: cookie config provided for {}", quote(field)))?;
    ensure(!flag(cookie, "Session") || int(cookie, "TTL") == 0, || {
        format!("{place}: a session cookie cannot have an associated TTL")
    })
}

pub(super) fn destinations(entry: &Value) -> Vec<&str> {
    let mut services = Vec::new();
    services.extend(object(entry, "Redirect").map(|redirect| text(redirect, "Service")));
    for (_, failover) in map(entry, "Failover") {
        services.push(text(failover, "Service"));
        services.extend(list(failover, "Targets").iter().map(|target| text(target, "Service")));
    }
    services
}
