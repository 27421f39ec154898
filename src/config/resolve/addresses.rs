//! Addresses on which the node listens, and the address that it advertises.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use adapter::EnabledAdapter;
use agent::config::HttpListen;

use super::ports::Ports;
use crate::config::address;
use crate::config::interface::InterfaceAddress;
use crate::config::tree::SettingsTree;

#[derive(Debug)]
pub(super) struct NodeAddresses {
    /// Address on which the RPC port listens.
    pub(super) bind: IpAddr,
    /// Address at which other nodes reach this one.
    pub(super) advertise: IpAddr,
    /// Address on which gossip listens.
    pub(super) serf_lan: IpAddr,
    pub(super) http: Vec<HttpListen>,
    pub(super) https: Vec<HttpListen>,
    pub(super) dns: Vec<SocketAddr>,
    pub(super) dns_tls: Vec<SocketAddr>,
    pub(super) dns_https: Vec<SocketAddr>,
}

impl NodeAddresses {
    pub(super) fn read(
        tree: &SettingsTree,
        ports: &Ports,
        interfaces: &[InterfaceAddress],
        warnings: &mut Vec<String>,
    ) -> Result<Self, String> {
        let bind = tree.text("bind_addr").unwrap_or("0.0.0.0");
        let bind = address::single("bind_addr", bind, interfaces)?;
        let advertise = advertise(tree, bind, interfaces, warnings)?;
        let serf_lan = match tree.filled("serf_lan") {
            Some(text) => address::single("serf_lan", text, interfaces)?,
            None => bind,
        };
        let http = client_addresses(tree, "addresses.http", interfaces)?;
        let https = client_addresses(tree, "addresses.https", interfaces)?;
        let dns = client_addresses(tree, "addresses.dns", interfaces)?;
        Ok(Self {
            bind,
            advertise,
            serf_lan,
            http: http_listeners(&http, ports.http)?,
            https: http_listeners(&https, ports.https)?,
            dns: dns_listeners(&dns, ports.dns)?,
            dns_tls: dns_listeners(&dns, ports.dns_tls)?,
            dns_https: dns_listeners(&dns, ports.dns_https)?,
        })
    }
}

fn advertise(
    tree: &SettingsTree,
    bind: IpAddr,
    interfaces: &[InterfaceAddress],
    warnings: &mut Vec<String>,
) -> Result<IpAddr, String> {
    let Some(text) = tree.filled("advertise_addr") else {
        return address::advertise(
            bind,
            interfaces,
            joins_other_machines(tree, interfaces)?,
            warnings,
        );
    };
    let ip = address::single("advertise_addr", text, interfaces)?;
    if ip.is_unspecified() {
        return Err(format!(
            "advertise_addr cannot be {ip}; give an address that the other members can reach"
        ));
    }
    Ok(ip)
}

/// Whether this node may tell its advertised address to members on other machines.
fn joins_other_machines(
    tree: &SettingsTree,
    interfaces: &[InterfaceAddress],
) -> Result<bool, String> {
    let mut settings = vec!["retry_join", "start_join"];
    if tree.is_on("server") && tree.filled("advertise_addr_wan").is_none() {
        settings.extend(["retry_join_wan", "start_join_wan"]);
    }
    for setting in settings {
        let entries = address::members(setting, &tree.texts(setting), interfaces)?;
        if !entries.iter().all(|entry| address::is_loopback_entry(entry)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the addresses on which a service for clients listens: its own setting, or `client_addr`.
pub(super) fn client_addresses(
    tree: &SettingsTree,
    path: &str,
    interfaces: &[InterfaceAddress],
) -> Result<Vec<String>, String> {
    let (setting, text) = match tree.filled(path) {
        Some(text) => (path, text),
        None => ("client_addr", tree.text("client_addr").unwrap_or("127.0.0.1")),
    };
    address::several(setting, text, interfaces)
}

fn http_listeners(addresses: &[String], port: Option<u16>) -> Result<Vec<HttpListen>, String> {
    let Some(port) = port else { return Ok(Vec::new()) };
    addresses
        .iter()
        .map(|address| match address.strip_prefix("unix://") {
            Some(path) => Ok(HttpListen::Unix(PathBuf::from(path))),
            None => Ok(HttpListen::Tcp(SocketAddr::new(ip(address)?, port))),
        })
        .collect()
}

fn dns_listeners(addresses: &[String], port: Option<u16>) -> Result<Vec<SocketAddr>, String> {
    let Some(port) = port else { return Ok(Vec::new()) };
    addresses
        .iter()
        .map(|address| {
            if address.starts_with("unix://") {
                return Err(format!(
                    "addresses.dns: {address}: DNS cannot listen on a socket file; without \
                     this setting, it uses client_addr"
                ));
            }
            Ok(SocketAddr::new(ip(address)?, port))
        })
        .collect()
}

fn ip(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| format!("\"{text}\" is not an IP address"))
}

/// Fails if two listeners have the same address and port. Called before any listener is opened.
///
/// Removes the WAN pool if another listener uses the pool's port and no setting asks for the pool.
pub(super) fn check_collisions(
    tree: &SettingsTree,
    agent: &mut agent::Config,
    server: Option<&server::Config>,
    adapters: &[EnabledAdapter],
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let mut listeners: Vec<(&str, SocketAddr)> = vec![("Serf LAN", agent.serf_lan_bind)];
    for (name, listens) in [("HTTP", &agent.http), ("HTTPS", &agent.tls.https)] {
        listeners.extend(listens.iter().filter_map(|listen| match listen {
            HttpListen::Tcp(address) => Some((name, *address)),
            HttpListen::Unix(_) => None,
        }));
    }
    listeners.extend(agent.dns.iter().map(|address| ("DNS", *address)));
    listeners.extend(agent.dns_tls.iter().map(|address| ("DNS over TLS", *address)));
    listeners.extend(agent.dns_https.iter().map(|address| ("DNS over HTTPS", *address)));
    listeners.extend(server.map(|server| ("RPC", server.rpc_bind)));
    for enabled in adapters {
        let title = enabled.adapter.title();
        listeners.extend(enabled.sockets().into_iter().map(|address| (title, address)));
    }
    if let Some((bind, required)) =
        agent.federation.pool.as_ref().map(|pool| (pool.bind, pool.required))
    {
        let user = listeners.iter().find(|(_, address)| collide(*address, bind));
        match user.filter(|_| !required) {
            None => listeners.push(("Serf WAN", bind)),
            Some((user, _)) => {
                warnings.push(format!(
                    "running without the WAN pool, which connects datacenters, because {user} uses \
                     its port {}; to use it, choose a free port with -serf-wan-port",
                    bind.port()
                ));
                agent.federation.pool = None;
                agent.serf_wan_port = None;
            }
        }
    }
    for (i, (first, one)) in listeners.iter().enumerate() {
        for (second, other) in listeners.iter().skip(i + 1) {
            if collide(*one, *other) {
                let error = format!("{second} address {other} already configured for {first}");
                if let Some(enabled) = adapters.iter().rfind(|it| it.sockets().contains(other)) {
                    return Err(format!("{}: {error}", enabled.port_setting));
                }
                return Err(tree.locate_at(&colliding_settings(tree, [*second, *first]), error));
            }
        }
    }
    Ok(())
}

/// Returns the settings that make two listeners collide: their ports, or the addresses of the
/// listener if it collides with itself.
fn colliding_settings(tree: &SettingsTree, listeners: [&str; 2]) -> Vec<&'static str> {
    let [(one, address), (other, _)] = listeners.map(|listener| match listener {
        "HTTP" => ("ports.http", "addresses.http"),
        "HTTPS" => ("ports.https", "addresses.https"),
        "DNS" => ("ports.dns", "addresses.dns"),
        "DNS over TLS" => ("ports.dns_tls", "addresses.dns"),
        "DNS over HTTPS" => ("ports.dns_https", "addresses.dns"),
        "RPC" => ("ports.server", "bind_addr"),
        "Serf WAN" => ("ports.serf_wan", "serf_wan"),
        _ => ("ports.serf_lan", "serf_lan"),
    });
    match (one == other, tree.filled(address)) {
        (false, _) => vec![one, other],
        (true, Some(_)) => vec![address],
        (true, None) => vec!["client_addr"],
    }
}

/// Returns whether two listeners cannot be open at the same time.
fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    let same_ip =
        one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    same_ip && one.port() == other.port()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_addresses_of_other_machines_rule_out_loopback() {
        let wan = json!({"server": true, "retry_join_wan": ["10.0.0.1"]});
        let mut own_address = wan.clone();
        own_address["advertise_addr_wan"] = "10.0.0.2".into();
        for (object, wanted) in [
            (json!({}), false),
            (json!({"retry_join": ["127.0.0.1:9301"]}), false),
            (json!({"retry_join": ["127.0.0.1, 10.0.0.1"]}), true),
            (json!({"start_join": ["servers.example.com"]}), true),
            (wan, true),
            (own_address, false),
        ] {
            let mut tree = SettingsTree::default();
            tree.merge_object("a.json", &object).expect("valid");
            assert_eq!(joins_other_machines(&tree, &[]), Ok(wanted), "{object}");
        }
    }
}
