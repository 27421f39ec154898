//! Defaults and rules of each kind. If Consul has the same rule, the error text is Consul's.
//!
//! | module | kinds |
//! |---|---|
//! | `service` | `service-defaults`, `proxy-defaults` |
//! | `routing` | `service-router`, `service-splitter` |
//! | `resolver` | `service-resolver` |
//! | `intentions` | `service-intentions` |
//! | `mesh` | `mesh`, `exported-services`, `jwt-provider` |
//! | `gateway` | `ingress-gateway`, `terminating-gateway` |
//! | `api_gateway` | `api-gateway`, its routes and certificates |

mod api_gateway;
mod gateway;
mod intentions;
mod mesh;
mod resolver;
mod routing;
mod service;

use serde_json::Value;

use super::InvalidEntry;
use super::kind::ConfigKind;
use super::schema::{map, text};
use crate::text::duration::quote;

/// The name that stands for all services or all hosts.
const WILDCARD: &str = "*";

/// Maximum length of the name of an entry, in bytes.
const NAME_BYTES_MAX: usize = 4 << 10;
const META_PAIRS_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
const META_VALUE_BYTES_MAX: usize = 512;

/// Outcome of checking a rule.
type RuleResult = Result<(), InvalidEntry>;

/// Returns an error with this text unless the condition is fulfilled.
fn ensure(condition: bool, error: impl FnOnce() -> String) -> RuleResult {
    if condition { Ok(()) } else { Err(InvalidEntry(error())) }
}

/// Fills in the defaults of a kind and normalises values that have several spellings.
pub(super) fn complete(kind: ConfigKind, entry: &mut Value) {
    match kind {
        ConfigKind::ServiceDefaults => service::complete_service_defaults(entry),
        ConfigKind::ProxyDefaults => service::complete_proxy_defaults(entry),
        ConfigKind::ServiceRouter => routing::complete_router(entry),
        ConfigKind::ServiceIntentions => intentions::complete(entry),
        ConfigKind::IngressGateway => gateway::complete_ingress(entry),
        ConfigKind::ApiGateway => api_gateway::complete_gateway(entry),
        _ => {}
    }
}

/// Checks the rules for an entry. `complete` must have filled in the defaults before.
pub(super) fn check(kind: ConfigKind, entry: &Value) -> RuleResult {
    let name = text(entry, "Name");
    ensure(name.len() <= NAME_BYTES_MAX, || {
        format!("Name of {} bytes exceeds {NAME_BYTES_MAX}", name.len())
    })?;
    kind.stored_name(name)?;
    ensure(kind == ConfigKind::Mesh || !name.is_empty(), || "Name is required".to_owned())?;
    check_meta(entry)?;
    match kind {
        ConfigKind::ServiceDefaults => service::check_service_defaults(entry),
        ConfigKind::ProxyDefaults => service::check_proxy_defaults(entry),
        ConfigKind::ServiceRouter => routing::check_router(entry),
        ConfigKind::ServiceSplitter => routing::check_splitter(entry),
        ConfigKind::ServiceResolver => resolver::check(entry),
        ConfigKind::ServiceIntentions => intentions::check(entry),
        ConfigKind::Mesh => mesh::check_mesh(entry),
        ConfigKind::ExportedServices => mesh::check_exported_services(entry),
        ConfigKind::JwtProvider => mesh::check_jwt_provider(entry),
        ConfigKind::IngressGateway => gateway::check_ingress(entry),
        ConfigKind::TerminatingGateway => gateway::check_terminating(entry),
        ConfigKind::ApiGateway => api_gateway::check_gateway(entry),
        ConfigKind::HttpRoute => api_gateway::check_http_route(entry),
        ConfigKind::TcpRoute => api_gateway::check_tcp_route(entry),
        ConfigKind::InlineCertificate | ConfigKind::FileSystemCertificate => {
            api_gateway::check_certificate(entry)
        }
        // Only Consul's controller writes these entries.
        ConfigKind::BoundApiGateway => Ok(()),
    }
}

/// Returns the services to which a router, splitter or resolver sends requests. Some can be empty
/// or occur several times.
pub(super) fn destinations(kind: ConfigKind, entry: &Value) -> Vec<&str> {
    match kind {
        ConfigKind::ServiceRouter => routing::router_destinations(entry),
        ConfigKind::ServiceSplitter => routing::splitter_destinations(entry),
        ConfigKind::ServiceResolver => resolver::destinations(entry),
        _ => Vec::new(),
    }
}

pub(crate) fn check_meta(entry: &Value) -> RuleResult {
    ensure(map(entry, "Meta").count() <= META_PAIRS_MAX, || {
        format!("Meta exceeds maximum element count {META_PAIRS_MAX}")
    })?;
    for (key, value) in map(entry, "Meta") {
        ensure(key.len() <= META_KEY_BYTES_MAX, || {
            format!("Meta key {} exceeds maximum length {META_KEY_BYTES_MAX}", quote(key))
        })?;
        ensure(value.as_str().is_none_or(|value| value.len() <= META_VALUE_BYTES_MAX), || {
            let key = quote(key);
            format!("Meta value for key {key} exceeds maximum length {META_VALUE_BYTES_MAX}")
        })?;
    }
    Ok(())
}

/// Checks the fields that set the versions of TLS. `place` names the object in errors.
fn check_tls_versions(object: &Value, [min, max]: [&str; 2], place: &str) -> RuleResult {
    const VERSIONS: [&str; 6] = ["", "TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2", "TLSv1_3"];
    let number = |field: &str| VERSIONS.iter().position(|version| *version == text(object, field));
    for field in [min, max] {
        ensure(number(field).is_some(), || {
            let value = quote(text(object, field));
            format!("{place}.{field}: {value} is not one of {}", VERSIONS[1..].join(", "))
        })?;
    }
    // The first two elements of `VERSIONS` do not name a version, so they cannot be compared.
    let (min, max) = (number(min).filter(|at| *at > 1), number(max).filter(|at| *at > 1));
    ensure(min.zip(max).is_none_or(|(min, max)| min <= max), || {
        format!("{place}: the highest TLS version is lower than the lowest one")
    })
}
