//! Settings that can change while the agent runs (reload).

use agent::config::ReloadableSettings;
use client::watch::WatchDefinition;
use gossip::TimingProfile;
use model::api::metadata;

use super::limits::{self, RECONNECT_TIMEOUT_MIN};
use super::node::NodeSettings;
use super::{acl, dns, pace, tls};
use crate::config::block::ConfigBlock;
use crate::config::tree::SettingsTree;
use crate::config::{definitions, templates};
use crate::log;

/// Reads the settings that can change while the agent runs, except the watches.
pub(super) fn reloadable(
    tree: &SettingsTree,
    node: &NodeSettings,
    warnings: &mut Vec<String>,
) -> Result<ReloadableSettings, String> {
    let (services, checks) = definitions::all(tree, warnings)?;
    let node_meta = tree.text_map("node_meta");
    let pairs = node_meta.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    metadata::validate(pairs, metadata::ReservedKeys::Refused)
        .map_err(|error| tree.locate_at(&["node_meta"], error))?;
    let protection_threshold = node.tunables.protection_threshold();
    Ok(ReloadableSettings {
        log_level: log::parse_level(tree.filled("log_level").unwrap_or("info"))
            .map_err(|why| format!("log_level {why}"))?,
        services,
        checks,
        templates: templates::settings(
            tree,
            &node.name,
            &node.datacenter,
            protection_threshold,
            warnings,
        )?,
        node_meta,
        discard_check_output: tree.is_on("discard_check_output"),
        dns: dns::read(tree, warnings)?,
        protection_threshold,
        http_response_headers: tree.text_map("http_config.response_headers"),
        http_max_conns_per_client: limits::http_conns_per_client(tree),
        rpc_limits: limits::rpc(tree)?,
        gossip_lan: pace::read(tree, "gossip_lan", TimingProfile::Lan, warnings)?,
        gossip_wan: pace::read(tree, "gossip_wan", TimingProfile::Wan, warnings)?,
        advertise_reconnect_timeout: tree
            .duration("advertise_reconnect_timeout")
            .map(|time| time.max(RECONNECT_TIMEOUT_MIN)),
        tokens: acl::tokens(tree),
        https: tls::https(tree, &node.rpc_tls, warnings)?,
        check_tls: tls::checks(tree, warnings)?.into(),
    })
}

/// Reads the watches that the agent itself runs. A reload replaces them too.
pub(super) fn watches(tree: &SettingsTree) -> Result<Vec<WatchDefinition>, String> {
    let parse = |block: &ConfigBlock| {
        WatchDefinition::new(block.value()).map_err(|error| block.explain(&error, &error))
    };
    tree.blocks("watches").iter().map(parse).collect()
}
