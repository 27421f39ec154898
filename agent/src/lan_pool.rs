//! The configuration of the LAN gossip pool, including the tags that this node publishes there.

use std::collections::BTreeMap;

use gossip::{GossipConfig, PoolKind, TOMBSTONE_TIMEOUT, reconnect_tag};
use model::Name;

use crate::config::Config;

impl Config {
    /// The configuration of the LAN pool. `build` is `<version>:<revision>`, as in the tag `build`.
    pub fn lan_pool(&self, build: &str) -> GossipConfig {
        GossipConfig {
            pool: PoolKind::Lan,
            node_id: self.node_id,
            node_name: self.node_name.clone(),
            datacenter: self.datacenter.clone(),
            label: self.cluster_label.clone(),
            bind: self.serf_lan_bind,
            advertise: self.serf_lan_advertise,
            tags: lan_tags(self, build),
            data_dir: self.data_dir.clone(),
            rejoin_after_leave: self.rejoin_after_leave,
            reconnect_timeout: self.reconnect_timeout,
            tombstone_timeout: TOMBSTONE_TIMEOUT,
            timing: self.reloadable.gossip_lan,
            security: self.gossip_security.clone(),
        }
    }
}

/// Returns the tags of the LAN pool. Their names and values are the same as in Consul, because
/// clients see them.
fn lan_tags(config: &Config, build: &str) -> BTreeMap<Name, Name> {
    let mut tags = BTreeMap::new();
    tags.extend(config.reloadable.advertise_reconnect_timeout.map(reconnect_tag));
    let mut set = |key: &str, value: &str| tags.insert(Name::from(key), Name::from(value));
    set("role", if config.server { "consul" } else { "node" });
    set("dc", &config.datacenter);
    set("segment", "");
    set("id", &config.node_id.to_string());
    set("vsn", "2");
    set("vsn_min", "2");
    set("vsn_max", "3");
    set("build", build);
    if config.use_peers {
        set(peers::TAG.0, peers::TAG.1);
    }
    if config.server {
        set("raft_vsn", "3");
        set("port", &config.server_port.to_string());
        set("acls", if config.acl.enabled { "1" } else { "0" });
        set("ft_fs", "1");
        set("ft_si", "1");
        if let Some(port) = config.grpc_port {
            set("grpc_port", &port.to_string());
        }
        if config.bootstrap {
            set("bootstrap", "1");
        }
        if config.bootstrap_expect > 0 {
            set("expect", &config.bootstrap_expect.to_string());
        }
        if config.non_voter {
            set("nonvoter", "1");
            set("read_replica", "1");
        }
        if let Some(port) = config.serf_wan_port {
            set("wan_join_port", &port.to_string());
        }
    }
    tags
}
