//! `ports`: the ports on which the node listens.

use agent::definition::SidecarPorts;

use crate::config::tree::SettingsTree;

/// Ports of the node. `None` means that the listener is disabled.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) dns: Option<u16>,
    pub(super) dns_tls: Option<u16>,
    pub(super) dns_https: Option<u16>,
    pub(super) http: Option<u16>,
    pub(super) https: Option<u16>,
    pub(super) grpc: Option<u16>,
    pub(super) server: u16,
    pub(super) serf_lan: u16,
    pub(super) serf_wan: Option<u16>,
    pub(super) sidecars: SidecarPorts,
}

impl Ports {
    pub(super) fn read(tree: &SettingsTree, warnings: &mut Vec<String>) -> Result<Self, String> {
        let ports = Self {
            dns: optional(tree, "ports.dns", 8600)?,
            dns_tls: optional(tree, "ports.dns_tls", -1)?,
            dns_https: optional(tree, "ports.dns_https", -1)?,
            http: optional(tree, "ports.http", 8500)?,
            https: optional(tree, "ports.https", -1)?,
            // Disabled by default, because Muster does not offer gRPC yet. Consul's default with
            // `-dev` is 8502.
            grpc: optional(tree, "ports.grpc", -1)?,
            server: required(tree, "ports.server", 8300)?,
            serf_lan: required(tree, "ports.serf_lan", 8301)?,
            serf_wan: optional(tree, "ports.serf_wan", 8302)?,
            sidecars: sidecars(tree),
        };
        if tree.int("ports.grpc").is_some_and(|port| port > 0) {
            let text = "ports.grpc: the port is advertised, but nothing listens on it yet";
            warnings.push(text.to_owned());
        }
        Ok(ports)
    }
}

/// Reads the range of automatic ports for sidecars. 0 or a negative number disables it.
fn sidecars(tree: &SettingsTree) -> SidecarPorts {
    let port = |path, default| {
        let port = tree.int(path).unwrap_or(default);
        (port > 0).then(|| u16::try_from(port).unwrap_or(u16::MAX))
    };
    Some(port("ports.sidecar_min_port", 21_000)?..=port("ports.sidecar_max_port", 21_255)?)
}

/// Reads the port of an optional listener. 0 or a negative number disables the listener.
pub(super) fn optional(
    tree: &SettingsTree,
    path: &str,
    default: i64,
) -> Result<Option<u16>, String> {
    match tree.int(path).unwrap_or(default) {
        port if port <= 0 => Ok(None),
        port => u16::try_from(port).map(Some).map_err(|_| {
            format!("{path}: {port} is out of range; use 1 to 65535, or -1 to disable")
        }),
    }
}

/// Reads the port of a listener that cannot be disabled.
fn required(tree: &SettingsTree, path: &str, default: i64) -> Result<u16, String> {
    optional(tree, path, default)?.ok_or_else(|| format!("{path} must be a port from 1 to 65535"))
}
