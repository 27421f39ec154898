//! Settings for several datacenters: the WAN pool of the servers, and the addresses at which other
//! datacenters reach this node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use agent::config::{FederationSettings, WanPool};

use super::agent_config::join;
use super::limits::RECONNECT_TIMEOUT_MIN;
use super::node::NodeSettings;
use crate::config::address;
use crate::config::interface::InterfaceAddress;
use crate::config::tree::SettingsTree;

/// Settings that each set an address of one IP family. Columns: the setting, the tag that the agent
/// gives to the address, and whether the family is IPv4.
const FAMILIES: [(&str, &str, bool); 4] = [
    ("advertise_addr_ipv4", "lan_ipv4", true),
    ("advertise_addr_ipv6", "lan_ipv6", false),
    ("advertise_addr_wan_ipv4", "wan_ipv4", true),
    ("advertise_addr_wan_ipv6", "wan_ipv6", false),
];

/// Settings that only make sense with a WAN pool. If one of them is set, the server does not start
/// without the pool.
const POOL_SETTINGS: [&str; 5] =
    ["ports.serf_wan", "serf_wan", "retry_join_wan", "start_join_wan", "advertise_addr_wan"];

/// Reads the settings for several datacenters.
pub(super) fn read(
    tree: &SettingsTree,
    node: &NodeSettings,
    interfaces: &[InterfaceAddress],
    warnings: &mut Vec<String>,
) -> Result<FederationSettings, String> {
    let advertise_wan = match tree.filled("advertise_addr_wan") {
        None => None,
        Some(text) => Some(reachable("advertise_addr_wan", text, interfaces)?),
    };
    let primary = tree.text("primary_datacenter").unwrap_or_default().to_lowercase();
    Ok(FederationSettings {
        primary_datacenter: primary,
        translate_wan_addrs: tree.is_on("translate_wan_addrs"),
        advertise_wan,
        tagged_addresses: tagged_addresses(tree, interfaces)?,
        pool: pool(tree, node, advertise_wan, interfaces, warnings)?,
    })
}

fn reachable(setting: &str, text: &str, interfaces: &[InterfaceAddress]) -> Result<IpAddr, String> {
    let ip = address::single(setting, text, interfaces)?;
    if ip.is_unspecified() {
        return Err(format!("{setting} cannot be {ip}; give an address that others can reach"));
    }
    Ok(ip)
}

/// Returns the tagged addresses of the node. Ignores a configured address if its tag is `lan`,
/// `wan` or in [`FAMILIES`], because the agent sets these tags itself.
fn tagged_addresses(
    tree: &SettingsTree,
    interfaces: &[InterfaceAddress],
) -> Result<BTreeMap<String, String>, String> {
    let own =
        |tag: &str| matches!(tag, "lan" | "wan") || FAMILIES.iter().any(|(_, its, _)| *its == tag);
    let mut tagged = tree.text_map("tagged_addresses");
    tagged.retain(|tag, _| !own(tag));
    for (setting, tag, ipv4) in FAMILIES {
        let Some(text) = tree.filled(setting) else { continue };
        let ip = reachable(setting, text, interfaces)?;
        if ip.is_ipv4() != ipv4 {
            return Err(format!("{setting} {ip} is an address of the wrong family"));
        }
        tagged.insert(tag.to_owned(), ip.to_string());
    }
    Ok(tagged)
}

fn pool(
    tree: &SettingsTree,
    node: &NodeSettings,
    advertise_wan: Option<IpAddr>,
    interfaces: &[InterfaceAddress],
    warnings: &mut Vec<String>,
) -> Result<Option<WanPool>, String> {
    let join = join(tree, "_wan", interfaces, warnings)?;
    let allowed = tree.networks("serf_wan_allowed_cidrs")?;
    let port = node.ports.serf_wan.filter(|_| node.role.server);
    let Some(port) = port else {
        if !join.addresses.is_empty() {
            let why = if node.role.server { "ports.serf_wan is -1" } else { "it is not a server" };
            warnings.push(format!("retry_join_wan has no effect on this agent, because {why}"));
        }
        return Ok(None);
    };
    let bind = match tree.filled("serf_wan") {
        Some(text) => address::single("serf_wan", text, interfaces)?,
        None => node.addresses.bind,
    };
    let set = |path: &&str| {
        !tree.texts(path).is_empty() || tree.filled(path).is_some() || tree.int(path).is_some()
    };
    Ok(Some(WanPool {
        bind: SocketAddr::new(bind, port),
        advertise: SocketAddr::new(advertise_wan.unwrap_or(node.addresses.advertise), port),
        allowed,
        join,
        reconnect_timeout: tree
            .seconds("reconnect_timeout_wan", 72 * 3600)
            .max(RECONNECT_TIMEOUT_MIN),
        required: POOL_SETTINGS.iter().any(set),
    }))
}

#[cfg(test)]
mod tests {
    use model::NodeId;
    use serde_json::{Value, json};

    use super::super::{MachineFacts, build};
    use super::*;

    fn built(object: Value) -> Result<(FederationSettings, Vec<String>), String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"bind_addr": "127.0.0.1", "data_dir": "/x"}))?;
        tree.merge_object("a.json", &object)?;
        let machine = MachineFacts {
            host_name: "host".to_owned(),
            interfaces: Vec::new(),
            open_files: 1_000,
        };
        let settings = build(&tree, false, &machine, |_| Ok(NodeId([1; 16])))?;
        Ok((settings.agent.federation, settings.warnings))
    }

    #[test]
    fn every_server_has_a_wan_pool_and_needs_it_only_if_a_setting_says_so() {
        let pool = |object| built(object).expect("valid").0.pool;
        let default = pool(json!({"server": true})).expect("a pool");
        let address = "127.0.0.1:8302".parse().expect("an address");
        assert_eq!((default.bind, default.advertise, default.required), (address, address, false));
        let set = pool(json!({"server": true, "advertise_addr_wan": "192.0.2.7",
            "ports": {"serf_wan": 9302}, "retry_join_wan": ["192.0.2.8"]}));
        let set = set.expect("a pool");
        assert_eq!(set.bind, "127.0.0.1:9302".parse().expect("an address"));
        assert_eq!(set.advertise, "192.0.2.7:9302".parse().expect("an address"));
        assert!(set.required && set.join.addresses == ["192.0.2.8"]);
        assert!(pool(json!({"server": true, "ports": {"serf_wan": -1}})).is_none());
        let (client, warnings) = built(json!({"retry_join_wan": ["192.0.2.8"]})).expect("valid");
        assert!(client.pool.is_none() && warnings[0].contains("not a server"), "{warnings:?}");
    }

    #[test]
    fn default_port_of_the_wan_pool_can_be_used_for_another_purpose() {
        let ports = json!({"server": true, "ports": {"http": 8302}});
        let (found, warnings) = built(ports).expect("valid");
        assert!(found.pool.is_none());
        assert!(warnings.iter().any(|text| text.contains("because HTTP uses")), "{warnings:?}");
        let ports = json!({"server": true, "ports": {"http": 8302, "serf_wan": 8302}});
        let error = built(ports).expect_err("both are set");
        assert!(error.contains("already configured for HTTP"), "{error}");
    }

    #[test]
    fn addresses_for_other_datacenters_are_checked() {
        let (found, _) = built(json!({"advertise_addr_wan_ipv6": "2001:db8::1",
            "tagged_addresses": {"lan": "ignored", "site": "10.1.1.1"}}))
        .expect("valid");
        let tags = [("site", "10.1.1.1"), ("wan_ipv6", "2001:db8::1")];
        let tags = tags.map(|(tag, address)| (tag.to_owned(), address.to_owned()));
        assert_eq!(found.tagged_addresses, tags.into());
        for (object, said) in [
            (json!({"advertise_addr_wan": "0.0.0.0"}), "advertise_addr_wan cannot be 0.0.0.0"),
            (json!({"advertise_addr_wan_ipv4": "::1"}), "is an address of the wrong family"),
            (json!({"serf_wan_allowed_cidrs": ["x"]}), "serf_wan_allowed_cidrs"),
        ] {
            let error = built(object).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
