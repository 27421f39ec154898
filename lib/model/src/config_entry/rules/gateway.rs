//! Rules of `ingress-gateway` and `terminating-gateway`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::schema::{flag, int, list, object, set, text, texts};
use super::service::check_passive_health_check;
use super::{RuleResult, WILDCARD, check_tls_versions, ensure};
use crate::text::duration::quote;

const TLS_VERSIONS: [&str; 2] = ["TLSMinVersion", "TLSMaxVersion"];

pub(super) fn complete_ingress(entry: &mut Value) {
    let listeners = entry.get_mut("Listeners").and_then(Value::as_array_mut);
    for listener in listeners.into_iter().flatten() {
        let protocol = match text(listener, "Protocol") {
            "" => "tcp".to_owned(),
            protocol => protocol.to_lowercase(),
        };
        set(listener, "Protocol", protocol.into());
    }
}

pub(super) fn check_ingress(entry: &Value) -> RuleResult {
    let tls = object(entry, "TLS");
    tls.map_or(Ok(()), |tls| check_tls_versions(tls, TLS_VERSIONS, "TLS"))?;
    if let Some(defaults) = object(entry, "Defaults") {
        let check = object(defaults, "PassiveHealthCheck");
        check.map_or(Ok(()), |check| check_passive_health_check(check, "Defaults"))?;
    }
    let uses_tls = tls.is_some_and(|tls| flag(tls, "Enabled"));
    let mut ports = BTreeSet::new();
    for listener in list(entry, "Listeners") {
        let port = int(listener, "Port");
        ensure(ports.insert(port), || format!("port {port} declared on two listeners"))?;
        check_listener(listener, port, uses_tls)?;
    }
    Ok(())
}

fn check_listener(listener: &Value, port: i64, uses_tls: bool) -> RuleResult {
    let protocol = text(listener, "Protocol");
    ensure(matches!(protocol, "tcp" | "http" | "http2" | "grpc"), || {
        format!(
            "protocol must be 'tcp', 'http', 'http2', or 'grpc'. '{protocol}' is an unsupported \
             protocol"
        )
    })?;
    let services = list(listener, "Services");
    ensure(!services.is_empty(), || format!("No service declared for listener with port {port}"))?;
    ensure(protocol == "http" || services.len() == 1, || {
        format!(
            "Multiple services per listener are only supported for protocol = 'http' (listener on \
             port {port})"
        )
    })?;
    let own_tls = object(listener, "TLS");
    own_tls.map_or(Ok(()), |tls| {
        check_tls_versions(tls, TLS_VERSIONS, &format!("TLS of the listener on port {port}"))
    })?;
    let uses_tls = uses_tls || own_tls.is_some_and(|tls| flag(tls, "Enabled"));
    let mut names = BTreeSet::new();
    let mut hosts = BTreeSet::new();
    for service in services {
        let name = text(service, "Name");
        check_service(service, protocol, port)?;
        ensure(names.insert(name), || {
            format!("Service {name} cannot be added multiple times (listener on port {port})")
        })?;
        for host in texts(service, "Hosts") {
            ensure(hosts.insert(host), || {
                format!("Hosts must be unique within a specific listener (listener on port {port})")
            })?;
            check_host(host, uses_tls)?;
        }
    }
    Ok(())
}

fn check_service(service: &Value, protocol: &str, port: i64) -> RuleResult {
    let name = text(service, "Name");
    let has_hosts = !list(service, "Hosts").is_empty();
    ensure(protocol != "tcp" || name != WILDCARD, || {
        format!(
            "Wildcard service name is only valid for protocol = 'http' (listener on port {port})"
        )
    })?;
    ensure(protocol != "tcp" || !has_hosts, || {
        format!(
            "Associating hosts to a service is not supported for the {protocol} protocol (listener \
             on port {port})"
        )
    })?;
    ensure(!name.is_empty(), || format!("Service name cannot be blank (listener on port {port})"))?;
    ensure(name != WILDCARD || !has_hosts, || {
        format!(
            "Associating hosts to a wildcard service is not supported (listener on port {port})"
        )
    })?;
    let check = object(service, "PassiveHealthCheck");
    check.map_or(Ok(()), |check| check_passive_health_check(check, name))
}

fn check_host(host: &str, uses_tls: bool) -> RuleResult {
    if host == WILDCARD {
        return ensure(!uses_tls, || {
            "Host '*' is not allowed when TLS is enabled, all hosts must be valid DNS records to \
             add as a DNSSAN"
                .to_owned()
        });
    }
    ensure(is_domain_name(host), || format!("Host {} must be a valid DNS hostname", quote(host)))?;
    ensure(!host.strip_prefix("*.").unwrap_or(host).contains(WILDCARD), || {
        let host = quote(host);
        format!(
            "Host {host} is not valid, a wildcard specifier is only allowed as the leftmost label"
        )
    })
}

/// Whether a text has the form of a DNS name (RFC 1035 §2.3.4), which may end with a dot and may
/// contain wildcards.
pub(super) fn is_domain_name(text: &str) -> bool {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'*'))
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

pub(super) fn check_terminating(entry: &Value) -> RuleResult {
    let mut seen = BTreeSet::new();
    for service in list(entry, "Services") {
        let name = text(service, "Name");
        ensure(!name.is_empty(), || "Service name cannot be blank.".to_owned())?;
        ensure(seen.insert(name), || {
            format!("Service {} was specified more than once within a namespace", quote(name))
        })?;
        let [ca, cert, key] =
            ["CAFile", "CertFile", "KeyFile"].map(|field| !text(service, field).is_empty());
        ensure((!cert && !key) || (ca && cert && key), || {
            format!(
                "Service {} must have a CertFile, CAFile, and KeyFile specified for TLS \
                 origination",
                quote(name)
            )
        })?;
    }
    Ok(())
}
