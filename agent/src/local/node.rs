//! This node's own record in the catalog.

use model::Name;
use model::row::{NameMap, NodeV1};

use crate::config::{Config, ReloadableSettings};

/// The part of this node's record that a reload cannot change.
#[derive(Debug)]
pub(super) struct NodeTemplate {
    row: NodeV1,
}

impl NodeTemplate {
    pub(super) fn of(config: &Config) -> Self {
        let address: Name = config.advertise.to_string().into();
        let wan = config.federation.advertise_wan.unwrap_or(config.advertise);
        let mut tagged = NameMap::new();
        for (tag, ip) in [("lan", config.advertise), ("wan", wan)] {
            let family = if ip.is_ipv4() { "ipv4" } else { "ipv6" };
            tagged.insert(tag.into(), ip.to_string().into());
            tagged.insert(format!("{tag}_{family}").into(), ip.to_string().into());
        }
        for (tag, address) in &config.federation.tagged_addresses {
            tagged.insert(tag.as_str().into(), address.as_str().into());
        }
        Self {
            row: NodeV1 {
                name: config.node_name.as_str().into(),
                id: Some(config.node_id),
                address,
                tagged_addresses: Some(tagged),
                ..NodeV1::default()
            },
        }
    }

    /// Returns this node's record, with the metadata from these settings.
    pub(super) fn row(&self, settings: &ReloadableSettings) -> NodeV1 {
        let pairs = settings.node_meta.iter();
        let mut meta: model::row::NameMap =
            pairs.map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect();
        meta.insert("consul-network-segment".into(), "".into());
        meta.insert("consul-version".into(), model::CONSUL_VERSION.into());
        NodeV1 { meta: Some(meta), ..self.row.clone() }
    }
}
