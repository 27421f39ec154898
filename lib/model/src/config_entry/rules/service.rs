//! Rules of `service-defaults` and `proxy-defaults`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::Value;

use super::super::schema::{int, list, object, set, text, texts};
use super::{RuleResult, WILDCARD, ensure};
use crate::text::duration::quote;

/// Name of the only entry of the kind `proxy-defaults`.
const GLOBAL: &str = "global";

pub(super) fn complete_service_defaults(entry: &mut Value) {
    lower_protocol(entry);
    let Some(upstreams) = entry.get_mut("UpstreamConfig") else { return };
    if let Some(defaults) = upstreams.get_mut("Defaults") {
        lower_protocol(defaults);
    }
    let overrides = upstreams.get_mut("Overrides").and_then(Value::as_array_mut);
    overrides.into_iter().flatten().for_each(lower_protocol);
}

fn lower_protocol(object: &mut Value) {
    let protocol = text(object, "Protocol").to_lowercase();
    if !protocol.is_empty() {
        set(object, "Protocol", protocol.into());
    }
}

pub(super) fn complete_proxy_defaults(entry: &mut Value) {
    if text(entry, "Name").is_empty() {
        set(entry, "Name", GLOBAL.into());
    }
}

pub(super) fn check_service_defaults(entry: &Value) -> RuleResult {
    ensure(text(entry, "Name") != WILDCARD, || {
        "service-defaults name must be the name of a service, and not a wildcard".to_owned()
    })?;
    let balance = text(entry, "BalanceInboundConnections");
    ensure(matches!(balance, "" | "exact_balance"), || {
        format!("invalid value for balance_inbound_connections: {balance}")
    })?;
    check_mutual_tls_mode(entry)?;
    ensure(object(entry, "RateLimits").is_none(), || {
        "invalid rate_limit config. Rate limiting is a consul enterprise feature".to_owned()
    })?;
    let (upstreams, destination) = (object(entry, "UpstreamConfig"), object(entry, "Destination"));
    ensure(upstreams.is_none() || destination.is_none(), || {
        "UpstreamConfig and Destination are mutually exclusive for service defaults".to_owned()
    })?;
    if let Some(upstreams) = upstreams {
        check_upstreams(upstreams)?;
    }
    destination.map_or(Ok(()), check_destination)?;
    check_extensions(entry)
}

fn check_mutual_tls_mode(entry: &Value) -> RuleResult {
    let mode = text(entry, "MutualTLSMode");
    ensure(matches!(mode, "" | "strict" | "permissive"), || {
        let mode = quote(mode);
        format!("Invalid MutualTLSMode {mode}. Must be one of \"\", \"strict\", or \"permissive\".")
    })
}

fn check_upstreams(upstreams: &Value) -> RuleResult {
    for (i, upstream) in list(upstreams, "Overrides").iter().enumerate() {
        let place = format!("UpstreamConfig.Overrides[{i}]");
        let name = text(upstream, "Name");
        ensure(!name.is_empty(), || format!("{place}: Name is required"))?;
        ensure(name != WILDCARD, || format!("{place}: Wildcard name is not supported"))?;
        check_upstream(upstream, &place)?;
    }
    let Some(defaults) = object(upstreams, "Defaults") else { return Ok(()) };
    ensure(text(defaults, "Name").is_empty(), || {
        "UpstreamConfig.Defaults: Name must be empty".to_owned()
    })?;
    check_upstream(defaults, "UpstreamConfig.Defaults")
}

fn check_upstream(upstream: &Value, place: &str) -> RuleResult {
    let balance = text(upstream, "BalanceOutboundConnections");
    ensure(matches!(balance, "" | "exact_balance"), || {
        format!("{place}: invalid value for balance_outbound_connections: {balance}")
    })?;
    object(upstream, "PassiveHealthCheck")
        .map_or(Ok(()), |check| check_passive_health_check(check, place))
}

/// Checks the settings for taking failing instances out of use for a while. `place` names the
/// object that contains them.
pub(super) fn check_passive_health_check(check: &Value, place: &str) -> RuleResult {
    for field in ["Interval", "BaseEjectionTime"] {
        ensure(int(check, field) >= 0, || {
            format!("{place}.PassiveHealthCheck: {field} cannot be negative")
        })?;
    }
    for field in ["EnforcingConsecutive5xx", "MaxEjectionPercent"] {
        ensure(int(check, field) <= 100, || {
            format!("{place}.PassiveHealthCheck: {field} must be a percentage from 0 to 100")
        })?;
    }
    Ok(())
}

fn check_destination(destination: &Value) -> RuleResult {
    ensure(texts(destination, "Addresses").next().is_some(), || {
        "Destination: at least one address is required".to_owned()
    })?;
    let mut seen = BTreeSet::new();
    for address in texts(destination, "Addresses") {
        ensure(seen.insert(address), || {
            format!("Destination: duplicate address {}", quote(address))
        })?;
        ensure(address.parse::<IpAddr>().is_ok() || is_host_name(address), || {
            format!("Destination: {} is neither an IP address nor a hostname", quote(address))
        })?;
    }
    let port = int(destination, "Port");
    ensure((1..=65535).contains(&port), || format!("Destination: invalid port {port}"))
}

/// Whether a text is a DNS name without a wildcard.
fn is_host_name(text: &str) -> bool {
    // A name that ends with a number would be taken for an IPv4 address.
    let ends_with_number =
        text.rsplit('.').next().is_some_and(|label| label.bytes().all(|b| b.is_ascii_digit()));
    !ends_with_number && !text.contains(WILDCARD) && super::gateway::is_domain_name(text)
}

pub(super) fn check_proxy_defaults(entry: &Value) -> RuleResult {
    check_mutual_tls_mode(entry)?;
    check_failover_policy(object(entry, "FailoverPolicy"), "FailoverPolicy")?;
    check_locality(entry)?;
    if let Some(logs) = object(entry, "AccessLogs") {
        check_access_logs(logs)?;
    }
    check_extensions(entry)
}

fn check_access_logs(logs: &Value) -> RuleResult {
    let (kind, path) = (text(logs, "Type"), text(logs, "Path"));
    ensure(matches!(kind, "" | "file" | "stdout" | "stderr"), || {
        format!("invalid access log type: {kind}")
    })?;
    ensure(kind != "file" || !path.is_empty(), || {
        "path must be specified when using file type access logs".to_owned()
    })?;
    ensure(kind == "file" || path.is_empty(), || {
        "path is only valid for file type access logs".to_owned()
    })?;
    let json = text(logs, "JSONFormat");
    ensure(json.is_empty() || text(logs, "TextFormat").is_empty(), || {
        "cannot specify both access log JSONFormat and TextFormat".to_owned()
    })?;
    let is_object = serde_json::from_str::<Value>(json).is_ok_and(|format| format.is_object());
    ensure(json.is_empty() || is_object, || "AccessLogs.JSONFormat is not a JSON object".to_owned())
}

/// Checks a policy that chooses the order of instances after a failure.
pub(super) fn check_failover_policy(policy: Option<&Value>, place: &str) -> RuleResult {
    let mode = policy.map_or("", |policy| text(policy, "Mode"));
    ensure(matches!(mode, "" | "sequential" | "order-by-locality"), || {
        let mode = quote(mode);
        format!("{place}.Mode: {mode} is neither \"sequential\" nor \"order-by-locality\"")
    })
}

/// Checks the field `PrioritizeByLocality`.
pub(super) fn check_locality(entry: &Value) -> RuleResult {
    let mode = object(entry, "PrioritizeByLocality").map_or("", |policy| text(policy, "Mode"));
    ensure(matches!(mode, "" | "none" | "failover"), || {
        let mode = quote(mode);
        format!("PrioritizeByLocality.Mode: {mode} is neither \"none\" nor \"failover\"")
    })
}

fn check_extensions(entry: &Value) -> RuleResult {
    for (i, extension) in list(entry, "EnvoyExtensions").iter().enumerate() {
        ensure(!text(extension, "Name").is_empty(), || {
            format!("invalid EnvoyExtensions[{i}]: Name is required")
        })?;
    }
    Ok(())
}
