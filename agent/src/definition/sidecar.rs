//! Sidecar services: the proxy that a service defines in `connect.sidecar_service` (Consul docs,
//! "Deploy sidecar services").
//!
//! A sidecar gets its defaults in two steps. Those that follow from its service are set when the
//! definition is read. The port, and everything that contains it, is set when the agent registers
//! the sidecar, because it depends on the other services of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use model::Name;
use model::row::ServiceV1;
use serde_json::Value;

use super::check::sidecar_checks;
use super::fields::{DefinitionSyntax, FieldError};
use super::service::{RawService, add_tagged};
use super::{DefinitionError, ServiceDefinition};

/// Follows the id and the name of a service in those of its sidecar.
const SUFFIX: &str = "-sidecar-proxy";

/// The ports for sidecars whose definitions have none. `None` if all sidecars must name a port.
pub type SidecarPorts = Option<RangeInclusive<u16>>;

/// The error for a sidecar that cannot get a port. The text is Consul's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no port provided for sidecar_service and {}", shortage(.ports.as_ref()))]
pub struct NoSidecarPort {
    /// Id of the service that defines the sidecar.
    pub service: Name,
    ports: SidecarPorts,
}

fn shortage(ports: Option<&RangeInclusive<u16>>) -> String {
    match ports {
        None => "auto-assignment disabled in config".to_owned(),
        Some(ports) => {
            format!("none left in the configured range [{}, {}]", ports.start(), ports.end())
        }
    }
}

/// Returns the id of the sidecar of the service with this id.
pub(crate) fn sidecar_id(service: &str) -> String {
    format!("{service}{SUFFIX}")
}

/// Returns the id of the service whose sidecar has this id.
pub(crate) fn sidecar_parent(sidecar: &str) -> Option<&str> {
    sidecar.strip_suffix(SUFFIX)
}

/// Validates the sidecar of `parent`, and sets the defaults that follow from `parent`.
pub(super) fn build(
    mut raw: RawService,
    parent: &ServiceV1,
    dialect: DefinitionSyntax,
) -> Result<ServiceDefinition, FieldError> {
    raw.id = sidecar_id(&parent.id);
    for (field, default) in [
        (&mut raw.name, format!("{}{SUFFIX}", parent.name)),
        (&mut raw.kind, "connect-proxy".to_owned()),
        (&mut raw.address, parent.address.to_string()),
    ] {
        if field.is_empty() {
            *field = default;
        }
    }
    if raw.tags.is_empty() {
        raw.tags.clone_from(&parent.tags);
    }
    if raw.meta.is_empty() {
        raw.meta = parent.meta.clone().unwrap_or_default();
    }
    raw.locality = raw.locality.or_else(|| parent.locality.as_deref().cloned());
    let (pointer, token) = (raw.pointer.clone(), raw.token.clone());
    raw.proxy = raw
        .proxy
        .in_front_of(parent)
        .map_err(|error| FieldError::decode(&pointer, error.to_string()))?;

    let sidecar = raw.build(dialect).map_err(|fault| match (dialect, fault.error) {
        (DefinitionSyntax::Api, DefinitionError::Invalid(text)) => {
            let usual = || format!("Invalid SidecarService: {text}");
            FieldError::invalid("", fault.sidecar_text.unwrap_or_else(usual))
        }
        (_, error) if fault.pointer.is_empty() => FieldError::new(&pointer, error),
        (_, error) => FieldError::new(&fault.pointer, error),
    })?;
    Ok(ServiceDefinition { token, ..sidecar })
}

impl ServiceDefinition {
    /// Returns the complete definition of this service's sidecar, if it has one. The sidecar gets
    /// `free_port` unless it names a port itself.
    pub fn completed_sidecar(&self, free_port: u16) -> Option<Self> {
        let mut sidecar = self.sidecar.as_deref()?.clone();
        let row = &mut sidecar.service;
        if row.port == 0 {
            row.port = free_port;
        }
        let tagged = row.tagged_addresses.iter();
        let mut tagged = tagged.map(|(tag, address)| (Name::clone(tag), address.clone())).collect();
        add_tagged(&mut tagged, &row.address, row.port);
        row.tagged_addresses = tagged.into_iter().collect();
        if sidecar.checks.is_empty() {
            sidecar.checks = sidecar_checks(row, listener(row), &self.service.id);
        }
        if sidecar.token.is_empty() {
            sidecar.token.clone_from(&self.token);
        }
        for check in &mut sidecar.checks {
            check.token.clone_from(&sidecar.token);
        }
        Some(sidecar)
    }
}

/// Returns the `host:port` at which a sidecar should listen. A sidecar without an address is
/// expected on the host of its local service.
fn listener(sidecar: &ServiceV1) -> String {
    let proxy = sidecar.proxy_json.as_deref().and_then(|json| serde_json::from_str(json).ok());
    let proxy: Value = proxy.unwrap_or_default();
    let host = match &*sidecar.address {
        "" => proxy.get("LocalServiceAddress").and_then(Value::as_str).unwrap_or_default(),
        address => address,
    };
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{}", sidecar.port)
    } else {
        format!("{host}:{}", sidecar.port)
    }
}

/// Returns these services, each followed by its sidecar as a complete definition.
///
/// `registered` are the services that the agent has now, each with whether it stays registered. A
/// sidecar without a port keeps the port that it has now, or else gets the lowest free one.
pub fn with_sidecars<'a>(
    services: Vec<ServiceDefinition>,
    ports: &SidecarPorts,
    registered: impl Iterator<Item = (&'a ServiceV1, bool)>,
) -> Result<Vec<ServiceDefinition>, NoSidecarPort> {
    let rows = services.iter().map(|definition| &definition.service);
    let sidecars = services.iter().filter_map(|one| Some(&one.sidecar.as_ref()?.service));
    let mut used: BTreeSet<u16> = rows.chain(sidecars.clone()).map(|row| row.port).collect();
    // The automatic port of each sidecar that needs one. 0 until it is chosen.
    let mut chosen: BTreeMap<Name, u16> =
        sidecars.filter(|row| row.port == 0).map(|row| (Name::clone(&row.id), 0)).collect();
    let in_range = |port| ports.as_ref().is_some_and(|ports| ports.contains(&port));
    // Most registrations need no port. They must not cost more on an agent with many services.
    if !chosen.is_empty() {
        let named = used.clone();
        for (row, stays) in registered {
            match chosen.get_mut(&row.id) {
                Some(port) if in_range(row.port) && !named.contains(&row.port) => *port = row.port,
                None if stays => {}
                _ => continue,
            }
            used.insert(row.port);
        }
    }
    let mut free = ports.clone().into_iter().flatten().filter(|port| !used.contains(port));
    let mut all = Vec::with_capacity(services.len());
    for mut definition in services {
        let port = definition.sidecar.as_ref().and_then(|one| chosen.get_mut(&one.service.id));
        let port = match port {
            Some(port) if *port == 0 => {
                let service = Name::clone(&definition.service.id);
                *port =
                    free.next().ok_or_else(|| NoSidecarPort { service, ports: ports.clone() })?;
                *port
            }
            port => port.map_or(0, |port| *port),
        };
        let sidecar = definition.completed_sidecar(port);
        definition.sidecar = None;
        all.push(definition);
        all.extend(sidecar);
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
