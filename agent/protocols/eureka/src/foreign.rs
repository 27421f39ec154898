//! Describes the instances of other protocols as Eureka's clients expect them (no I/O).

use model::Name;
use model::instance::CatalogInstance;
use model::instance::aliases::group_alias;
use model::row::{CheckV1, ClientKindV1};
use model::text::url::without_password;
use serde_json::Value;

use crate::instance::{Instance, Port, app_name};

pub(crate) fn describe(found: &CatalogInstance) -> Instance {
    let service = &found.rows.service;
    let address = Name::from(&*found.address_for(ClientKindV1::Eureka));
    let id = [&*service.node, &*service.id].join(":").into();
    let alias = group_alias(&service.name);
    let app = app_name(alias.as_ref().unwrap_or(&service.name));
    let mut instance = Instance::new(id, app, address.clone());
    instance.metadata = found.metadata();
    // Spring marks the instances with TLS in this way, in Consul and in Nacos.
    let is_secure = instance.metadata.get("secure").is_some_and(|secure| &**secure == "true");
    instance.port = Port { number: service.port.into(), is_enabled: !is_secure };
    instance.secure_port.is_enabled = is_secure;
    let vips = alias.map(|alias| format!("{alias},{}", service.name).into());
    instance.texts[..2].fill(vips.or_else(|| Some(service.name.clone())));

    let scheme = if is_secure { "https" } else { "http" };
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_string() };
    let ports = ["management.port", "management-port"].into_iter();
    let mut ports = ports.filter_map(|key| instance.metadata.get(key)?.parse::<u16>().ok());
    let actuator = format!("{scheme}://{host}:{}/actuator", ports.next().unwrap_or(service.port));
    let mut checks = found.rows.checks.iter().filter(|check| !check.service_id.is_empty());
    let health = checks.find_map(|check| checked_url(check, &host));
    let health = health.unwrap_or_else(|| format!("{actuator}/health"));
    let actuator = health.strip_suffix("/health").unwrap_or(&actuator);
    instance.set_text("homePageUrl", &format!("{scheme}://{host}:{}/", service.port));
    instance.set_text("statusPageUrl", &format!("{actuator}/info"));
    instance.set_text("healthCheckUrl", &health);
    instance
}

/// Returns the URL of an HTTP check without credentials and query, and with `host` for a loopback
/// address. Agents do not copy definitions to the catalog, so their checks have it only in the output.
fn checked_url(check: &CheckV1, host: &str) -> Option<String> {
    let definition = check.definition_json.as_ref().and_then(|it| serde_json::from_str(it).ok());
    let definition: Value = definition.unwrap_or_default();
    let in_output = || {
        let answered = || check.output.strip_prefix("HTTP GET ")?.split_once(": ");
        Some(answered().or_else(|| check.output.strip_prefix("Get \"")?.split_once('"'))?.0)
    };
    let url = without_password(definition["HTTP"].as_str().or_else(in_output)?);
    let url = url.split(['?', '#']).next()?;
    let (scheme, rest) = url.split_once("://").filter(|it| matches!(it.0, "http" | "https"))?;
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let authority = authority.rsplit('@').next()?;
    let port = ["localhost", "127.0.0.1", "[::1]"].iter().find_map(|it| authority.strip_prefix(it));
    Some(match port.filter(|port| port.is_empty() || port.starts_with(':')) {
        Some(port) => format!("{scheme}://{host}{port}/{path}"),
        None => format!("{scheme}://{authority}/{path}"),
    })
}
