//! The addresses that the proxy listens on, and the targets of its connections (no I/O).

use std::time::Duration;

use serde_json::Value;

use crate::address::Address;
use crate::api::{list, text};

const LOOPBACK: &str = "127.0.0.1";

/// The settings of a proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxySettings {
    /// The service whose identity the proxy has.
    pub service: String,
    /// The listener for other services. `None` if the service only makes calls.
    pub inbound: Option<InboundSettings>,
    /// The listeners for the service's own calls.
    pub upstreams: Vec<UpstreamSettings>,
}

/// Settings for the connections from other services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InboundSettings {
    pub(crate) listen: Address,
    /// Address of the service.
    pub(crate) service: Address,
    pub(crate) handshake_timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) connections_max: usize,
}

/// Settings for the connections to one other service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpstreamSettings {
    pub(crate) listen: Address,
    /// Name of the service, or name or id of the prepared query.
    pub(crate) name: String,
    pub(crate) is_query: bool,
    /// Empty for the agent's datacenter.
    pub datacenter: String,
    /// Replaces the time limit of the discovery chain.
    pub(crate) connect_timeout: Option<Duration>,
}

impl ProxySettings {
    /// Reads the definition of a proxy, as `/v1/agent/service/<id>` returns it.
    pub(crate) fn of_definition(definition: &Value) -> Result<Self, String> {
        if text(&definition["Kind"]) != "connect-proxy" {
            return Err(format!("service {} is not of the kind connect-proxy", definition["ID"]));
        }
        let proxy = &definition["Proxy"];
        let config = &proxy["Config"];
        let hosts = [text(&config["bind_address"]), text(&definition["Address"])];
        let host = hosts.into_iter().find(|host| !host.is_empty()).unwrap_or("0.0.0.0");
        let listen = port(&config["bind_port"]).or_else(|| port(&definition["Port"]));
        let listen = listen.map(|port| Address::Tcp(host.to_owned(), port));
        let inbound = listen.zip(local_address(proxy, "LocalService")).map(|(listen, service)| {
            let defaults = InboundSettings::new(listen, service);
            let most = number(&config["max_inbound_connections"]);
            InboundSettings {
                handshake_timeout: millis(&config["handshake_timeout_ms"])
                    .unwrap_or(defaults.handshake_timeout),
                connect_timeout: millis(&config["local_connect_timeout_ms"])
                    .unwrap_or(defaults.connect_timeout),
                connections_max: most
                    .and_then(|most| most.try_into().ok())
                    .unwrap_or(defaults.connections_max),
                ..defaults
            }
        });
        Ok(Self {
            service: text(&proxy["DestinationServiceName"]).to_owned(),
            inbound,
            upstreams: list(&proxy["Upstreams"]).iter().filter_map(upstream).collect(),
        })
    }
}

impl InboundSettings {
    /// Creates settings with Consul's time limits.
    pub fn new(listen: Address, service: Address) -> Self {
        Self {
            listen,
            service,
            handshake_timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(1),
            connections_max: usize::MAX,
        }
    }
}

impl UpstreamSettings {
    /// Parses `name[.service|.query][.datacenter]:[address:]port`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (target, listen) = text.split_once(':').ok_or("it must be like db:8181")?;
        let mut parts = target.splitn(3, '.');
        let name = parts.next().filter(|name| !name.is_empty()).ok_or("the name is missing")?;
        let is_query = match parts.next() {
            None | Some("" | "service") => false,
            Some("query") => true,
            Some(_) => return Err("the name may only be followed by .service or .query".into()),
        };
        Ok(Self {
            listen: Address::parse(listen, LOOPBACK)?,
            name: name.to_owned(),
            is_query,
            datacenter: parts.next().unwrap_or_default().to_owned(),
            connect_timeout: None,
        })
    }
}

/// Reads an upstream of a definition. `None` if the proxy cannot serve it.
fn upstream(fields: &Value) -> Option<UpstreamSettings> {
    let name = text(&fields["DestinationName"]);
    if !text(&fields["DestinationPeer"]).is_empty() {
        tracing::warn!(upstream = name, "upstream ignored: cluster peering is not supported");
        return None;
    }
    Some(UpstreamSettings {
        listen: local_address(fields, "LocalBind")?,
        name: name.to_owned(),
        is_query: text(&fields["DestinationType"]) == "prepared_query",
        datacenter: text(&fields["Datacenter"]).to_owned(),
        connect_timeout: millis(&fields["Config"]["connect_timeout_ms"]),
    })
}

/// Reads an address on this machine from the fields whose names begin with `prefix`.
fn local_address(fields: &Value, prefix: &str) -> Option<Address> {
    let field = |name: &str| &fields[format!("{prefix}{name}")];
    match (text(field("SocketPath")), text(field("Address"))) {
        ("", "") => Some(Address::Tcp(LOOPBACK.to_owned(), port(field("Port"))?)),
        ("", host) => Some(Address::Tcp(host.to_owned(), port(field("Port"))?)),
        (path, _) => {
            Some(Address::Unix(path.into(), u32::from_str_radix(text(field("SocketMode")), 8).ok()))
        }
    }
}

/// Returns a number above 0, which may be written as a text.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| text(value).parse().ok()).filter(|number| *number > 0)
}

pub(crate) fn port(value: &Value) -> Option<u16> {
    number(value)?.try_into().ok()
}

fn millis(value: &Value) -> Option<Duration> {
    number(value).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tcp(host: &str, port: u16) -> Address {
        Address::Tcp(host.to_owned(), port)
    }

    #[test]
    fn definition_gives_listeners_and_limits() {
        let upstreams = json!([
            {"DestinationName": "db", "LocalBindPort": 81, "Datacenter": "dc2",
             "Config": {"connect_timeout_ms": "250"}},
            {"DestinationName": "near", "DestinationType": "prepared_query",
             "LocalBindSocketPath": "/run/near", "LocalBindSocketMode": "0660"},
            {"DestinationName": "far", "DestinationPeer": "other", "LocalBindPort": 82},
        ]);
        let config =
            json!({"bind_port": 22, "handshake_timeout_ms": 5, "max_inbound_connections": 7});
        let proxy = json!({"DestinationServiceName": "web", "LocalServicePort": 80,
            "Config": config, "Upstreams": upstreams});
        let mut definition =
            json!({"ID": "p", "Kind": "connect-proxy", "Port": 21, "Proxy": proxy});
        let settings = ProxySettings::of_definition(&definition).expect("a proxy");
        let inbound = InboundSettings {
            handshake_timeout: Duration::from_millis(5),
            connections_max: 7,
            ..InboundSettings::new(tcp("0.0.0.0", 22), tcp(LOOPBACK, 80))
        };
        let db = UpstreamSettings {
            connect_timeout: Some(Duration::from_millis(250)),
            ..UpstreamSettings::parse("db.service.dc2:81").expect("valid")
        };
        let near = UpstreamSettings {
            listen: Address::Unix("/run/near".into(), Some(0o660)),
            ..UpstreamSettings::parse("near.query:1").expect("valid")
        };
        let upstreams = vec![db, near];
        assert_eq!(
            settings,
            ProxySettings { service: "web".into(), inbound: Some(inbound), upstreams }
        );

        definition["Proxy"]["LocalServicePort"] = json!(0);
        assert_eq!(ProxySettings::of_definition(&definition).expect("a proxy").inbound, None);
        definition["Kind"] = json!("");
        let error = ProxySettings::of_definition(&definition).expect_err("no proxy");
        assert_eq!(error, "service \"p\" is not of the kind connect-proxy");
    }

    #[test]
    fn upstream_flag_has_an_optional_type_datacenter_and_address() {
        let parsed = UpstreamSettings::parse("db.query.dc2:[::1]:81").expect("valid");
        assert_eq!((&*parsed.name, parsed.is_query, &*parsed.datacenter), ("db", true, "dc2"));
        assert_eq!(parsed.listen, tcp("::1", 81));
        assert_eq!(UpstreamSettings::parse("db:81").expect("valid").listen, tcp(LOOPBACK, 81));
        for invalid in ["db", ":81", "db.dc2:81", "db:x"] {
            assert!(UpstreamSettings::parse(invalid).is_err(), "{invalid}");
        }
    }
}
