//! Rules of `mesh`, `exported-services` and `jwt-provider`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::schema::{int, list, object, text};
use super::{RuleResult, check_tls_versions, ensure};
use crate::text::duration::quote;

pub(super) fn check_mesh(entry: &Value) -> RuleResult {
    let Some(tls) = object(entry, "TLS") else { return Ok(()) };
    for direction in ["Incoming", "Outgoing"] {
        if let Some(versions) = object(tls, direction) {
            let place = format!("TLS.{direction}");
            check_tls_versions(versions, ["TLSMinVersion", "TLSMaxVersion"], &place)?;
        }
    }
    Ok(())
}

pub(super) fn check_exported_services(entry: &Value) -> RuleResult {
    ensure(text(entry, "Name") == "default", || {
        "exported-services Name must be \"default\"".to_owned()
    })?;
    let mut seen = BTreeSet::new();
    for (i, service) in list(entry, "Services").iter().enumerate() {
        let name = text(service, "Name");
        ensure(!name.is_empty(), || format!("Services[{i}]: service name cannot be empty"))?;
        ensure(seen.insert(name), || {
            format!("Services[{i}]: {} is exported more than once", quote(name))
        })?;
        let consumers = list(service, "Consumers");
        ensure(!consumers.is_empty(), || {
            format!("Services[{i}]: must have at least one consumer")
        })?;
        for (j, consumer) in consumers.iter().enumerate() {
            ensure(!text(consumer, "Peer").is_empty(), || {
                format!("Services[{i}].Consumers[{j}]: must define Peer")
            })?;
        }
    }
    Ok(())
}

pub(super) fn check_jwt_provider(entry: &Value) -> RuleResult {
    let keys = object(entry, "JSONWebKeySet");
    let local = keys.and_then(|keys| object(keys, "Local"));
    let remote = keys.and_then(|keys| object(keys, "Remote"));
    ensure(local.is_some() != remote.is_some(), || {
        "must specify exactly one of Local or Remote JSON Web key set".to_owned()
    })?;
    if let Some(local) = local {
        ensure(text(local, "JWKS").is_empty() != text(local, "Filename").is_empty(), || {
            "must specify exactly one of String or filename for local keyset".to_owned()
        })?;
    }
    ensure(remote.is_none_or(|remote| !text(remote, "URI").is_empty()), || {
        "Remote JWKS URI is required".to_owned()
    })?;
    for (i, location) in list(entry, "Locations").iter().enumerate() {
        let given = ["Header", "QueryParam", "Cookie"].map(|field| object(location, field));
        let names: Vec<&str> =
            given.into_iter().flatten().map(|place| text(place, "Name")).collect();
        ensure(names.len() == 1, || {
            format!(
                "Locations[{i}] must set exactly one of: JWT location header, query param or cookie"
            )
        })?;
        ensure(names != [""], || format!("Locations[{i}]: Name is required"))?;
    }
    if let Some(forwarding) = object(entry, "Forwarding") {
        ensure(!text(forwarding, "HeaderName").is_empty(), || {
            "Header name required for forwarding config".to_owned()
        })?;
    }
    ensure(int(entry, "ClockSkewSeconds") >= 0, || "ClockSkewSeconds is negative".to_owned())
}
