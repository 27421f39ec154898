//! Rules of `api-gateway`, `http-route`, `tcp-route` and of certificates.

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::schema::{int, list, object, set, text, texts};
use super::gateway::is_domain_name;
use super::{RuleResult, check_tls_versions, ensure};
use crate::text::duration::quote;

pub(super) fn complete_gateway(entry: &mut Value) {
    let listeners = entry.get_mut("Listeners").and_then(Value::as_array_mut);
    for listener in listeners.into_iter().flatten() {
        let protocol = text(listener, "Protocol").to_lowercase();
        set(listener, "Protocol", protocol.into());
    }
}

pub(super) fn check_gateway(entry: &Value) -> RuleResult {
    let mut names = BTreeSet::new();
    for (i, listener) in list(entry, "Listeners").iter().enumerate() {
        let (name, protocol) = (text(listener, "Name"), text(listener, "Protocol"));
        ensure(names.insert(name), || format!("multiple listeners with the name {}", quote(name)))?;
        ensure(matches!(protocol, "http" | "tcp"), || {
            format!(
                "unsupported listener protocol {}, must be one of 'tcp', or 'http'",
                quote(protocol)
            )
        })?;
        let port = int(listener, "Port");
        ensure((1..=65535).contains(&port), || {
            format!("listener port {port} not in the range 1-65535")
        })?;
        let host = text(listener, "Hostname");
        ensure(host.is_empty() || protocol == "http", || {
            "hostname specification is only supported for protocol 'http'".to_owned()
        })?;
        ensure(host.is_empty() || host == "*" || is_domain_name(host), || {
            format!("host {} must be a valid DNS hostname", quote(host))
        })?;
        let Some(tls) = object(listener, "TLS") else { continue };
        check_tls_versions(tls, ["MinVersion", "MaxVersion"], &format!("Listeners[{i}].TLS"))?;
        for certificate in list(tls, "Certificates") {
            let kind = text(certificate, "Kind");
            ensure(matches!(kind, "inline-certificate" | "file-system-certificate"), || {
                format!("unsupported certificate kind: {}", quote(kind))
            })?;
            ensure(!text(certificate, "Name").is_empty(), || {
                "certificate reference must have a name".to_owned()
            })?;
        }
    }
    Ok(())
}

fn check_parents(entry: &Value) -> RuleResult {
    for (i, parent) in list(entry, "Parents").iter().enumerate() {
        let kind = text(parent, "Kind");
        ensure(matches!(kind, "" | "api-gateway"), || {
            format!("unsupported parent kind: {}, must be 'api-gateway'", quote(kind))
        })?;
        ensure(!text(parent, "Name").is_empty(), || format!("Parents[{i}]: Name is required"))?;
    }
    Ok(())
}

pub(super) fn check_http_route(entry: &Value) -> RuleResult {
    check_parents(entry)?;
    for host in texts(entry, "Hostnames") {
        ensure(host == "*" || is_domain_name(host), || {
            format!("host {} must be a valid DNS hostname", quote(host))
        })?;
    }
    for (i, rule) in list(entry, "Rules").iter().enumerate() {
        for (j, condition) in list(rule, "Matches").iter().enumerate() {
            check_http_match(condition, &format!("Rules[{i}].Matches[{j}]"))?;
        }
        for (j, service) in list(rule, "Services").iter().enumerate() {
            let place = format!("Rules[{i}].Services[{j}]");
            ensure(!text(service, "Name").is_empty(), || format!("{place}: Name is required"))?;
            ensure(int(service, "Weight") >= 0, || format!("{place}: Weight is negative"))?;
        }
    }
    Ok(())
}

fn check_http_match(condition: &Value, place: &str) -> RuleResult {
    for (field, kinds) in [
        ("Headers", &["exact", "prefix", "suffix", "present", "regex"][..]),
        ("Query", &["exact", "present", "regex"]),
    ] {
        for named in list(condition, field) {
            let kind = text(named, "Match");
            ensure(kinds.contains(&kind), || {
                format!("{place}.{field}: {} is not one of {}", quote(kind), kinds.join(", "))
            })?;
            ensure(!text(named, "Name").is_empty(), || {
                format!("{place}.{field}: Name is required")
            })?;
        }
    }
    let Some(path) = object(condition, "Path") else { return Ok(()) };
    let (kind, value) = (text(path, "Match"), text(path, "Value"));
    ensure(matches!(kind, "" | "exact" | "prefix" | "regex"), || {
        format!("{place}.Path: {} is not one of exact, prefix, regex", quote(kind))
    })?;
    ensure(!matches!(kind, "exact" | "prefix") || value.starts_with('/'), || {
        format!("{place}.Path: {} does not begin with '/'", quote(value))
    })
}

pub(super) fn check_tcp_route(entry: &Value) -> RuleResult {
    let services = list(entry, "Services");
    ensure(services.len() <= 1, || "tcp-route currently only supports one service".to_owned())?;
    for service in services {
        ensure(!text(service, "Name").is_empty(), || "Services[0]: Name is required".to_owned())?;
    }
    check_parents(entry)
}

pub(super) fn check_certificate(entry: &Value) -> RuleResult {
    for field in ["Certificate", "PrivateKey"] {
        ensure(!text(entry, field).is_empty(), || format!("{field} is required"))?;
    }
    Ok(())
}
