//! Settings of the server.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use model::row::AutopilotV1;
use server::ClientLimits;

use super::node::{self, NodeSettings};
use super::{acl, connect, master_keys, schedule, znode_services};
use crate::config::tree::SettingsTree;

/// Free disk space in bytes below which a leader refuses writes. The space is enough for pending
/// writes, a snapshot of a medium-sized state and the agent's own files. On a small disk,
/// [`DISK_RESERVE_SHARE`] applies.
const DISK_RESERVE: u64 = 128 << 20;

/// On a small file system, the reserve is its size divided by this number.
const DISK_RESERVE_SHARE: u64 = 10;

/// Longest time for which the locks of a failed node may stay taken.
const SESSION_GRACE_MAX: Duration = Duration::from_secs(3_600);

/// Reads the settings of the server. Returns `None` if the node runs no server. The returned
/// settings do not contain the id of the node yet.
pub(super) fn read(
    tree: &SettingsTree,
    node: &NodeSettings,
    warnings: &mut Vec<String>,
) -> Result<Option<server::Config>, String> {
    let NodeSettings { role, ports, addresses, limits, .. } = node;
    // Check these settings on client agents too, although only a server uses them.
    let raft_multiplier = raft_multiplier(tree)?;
    let session_grace_period = session_grace_period(tree)?;
    let snapshot_schedule = schedule::read(tree, role.server)?;
    warnings.extend(snapshot_schedule.as_ref().and_then(schedule::folder_warning));
    let undo = super::undo::read(tree)?;
    let znode_services = znode_services::read(tree, role.server)?;
    let connect = connect::read(tree, warnings)?;
    if !role.server {
        return Ok(None);
    }
    Ok(Some(server::Config {
        node_id: node::UNKNOWN_ID,
        node_id_is_new: false,
        node_name: node.name.clone(),
        datacenter: node.datacenter.clone(),
        rpc_bind: SocketAddr::new(addresses.bind, ports.server),
        rpc_advertise: SocketAddr::new(addresses.advertise, ports.server),
        data_dir: node.data_dir.clone().filter(|_| !node.dev),
        bootstrap: role.bootstrap,
        raft_multiplier,
        raft_snapshot_threshold: node.tunables.raft_snapshot_threshold.clone(),
        raft_trailing_logs: node.tunables.raft_trailing_logs.clone(),
        disk_reserve_bytes: disk_reserve(tree, node.data_dir.as_deref())?,
        rpc_hold_timeout: limits.rpc_hold_timeout,
        client_limits: ClientLimits::new(&limits.clients),
        rpc_handshake_timeout: limits.rpc_handshake_timeout,
        session_ttl_min: tree.seconds("session_ttl_min", 10),
        session_grace_period,
        kv_value_bytes_max: limits.kv_value_bytes,
        protection_threshold: node.tunables.protection_threshold.clone(),
        leave_drain_time: limits.leave_drain_time,
        reconnect_timeout: limits.reconnect_timeout,
        non_voter: role.non_voter,
        autopilot: autopilot(tree)?,
        connect,
        snapshot_schedule,
        undo,
        znode_services,
        grpc_port: ports.grpc,
        acl: acl::server(tree, node)?,
        master_keys: master_keys::read(tree)?,
        // Placeholder. The function `build` replaces it.
        config_entries: server::ConfigEntrySource::default(),
        // Placeholders. The process replaces them when it starts.
        tls: tls::RpcTls::off(),
        peer_policy: Default::default(),
        audit: None,
        agent_facts: Default::default(),
    }))
}

fn raft_multiplier(tree: &SettingsTree) -> Result<u32, String> {
    let multiplier = tree.int("performance.raft_multiplier").unwrap_or(1);
    u32::try_from(multiplier)
        .ok()
        .filter(|number| (1..=10).contains(number))
        .ok_or_else(|| format!("performance.raft_multiplier {multiplier} must be between 1 and 10"))
}

fn session_grace_period(tree: &SettingsTree) -> Result<Duration, String> {
    let period = tree.seconds("session_grace_period", 8);
    if period > SESSION_GRACE_MAX {
        return Err(format!("session_grace_period {period:?} must be at most 1h"));
    }
    Ok(period)
}

/// Returns the autopilot configuration that the first leader stores.
fn autopilot(tree: &SettingsTree) -> Result<AutopilotV1, String> {
    let default = AutopilotV1::default();
    let number = |key: &str, default: u64| match tree.int(key) {
        None => Ok(default),
        Some(value) => {
            u64::try_from(value).map_err(|_| format!("{key} {value} must be at least 0"))
        }
    };
    let ns = |key: &str, default: i64| {
        let given = tree.duration(key).map(|duration| i64::try_from(duration.as_nanos()));
        given.transpose().map(|ns| ns.unwrap_or(default)).map_err(|_| format!("{key} is too long"))
    };
    let text = |key: &str| tree.text(key).unwrap_or("").into();
    Ok(AutopilotV1 {
        cleanup_dead_servers: tree
            .bool("autopilot.cleanup_dead_servers")
            .unwrap_or(default.cleanup_dead_servers),
        last_contact_threshold_ns: ns(
            "autopilot.last_contact_threshold",
            default.last_contact_threshold_ns,
        )?,
        max_trailing_logs: number("autopilot.max_trailing_logs", default.max_trailing_logs)?,
        min_quorum: number("autopilot.min_quorum", default.min_quorum)?,
        server_stabilization_time_ns: ns(
            "autopilot.server_stabilization_time",
            default.server_stabilization_time_ns,
        )?,
        redundancy_zone_tag: text("autopilot.redundancy_zone_tag"),
        disable_upgrade_migration: tree
            .bool("autopilot.disable_upgrade_migration")
            .unwrap_or(default.disable_upgrade_migration),
        upgrade_version_tag: text("autopilot.upgrade_version_tag"),
        ..default
    })
}

/// Returns the number of bytes to keep free on a server's disk.
fn disk_reserve(tree: &SettingsTree, data_dir: Option<&Path>) -> Result<u64, String> {
    match tree.int("limits.disk_reserve") {
        Some(bytes) => u64::try_from(bytes)
            .map_err(|_| format!("limits.disk_reserve {bytes} must be 0 or more")),
        None => Ok(default_reserve(data_dir.and_then(file_system_bytes))),
    }
}

/// Returns the default reserve for a file system of this size. `None` means that the size is
/// unknown.
fn default_reserve(size: Option<u64>) -> u64 {
    size.map_or(DISK_RESERVE, |size| DISK_RESERVE.min(size / DISK_RESERVE_SHARE))
}

/// Returns the size of the file system that holds this directory, or will hold it once it is
/// created.
fn file_system_bytes(dir: &Path) -> Option<u64> {
    // The last ancestor of a relative path is the empty path, which means the current directory.
    let here = |dir: &Path| dir.as_os_str().is_empty();
    let found = dir
        .ancestors()
        .map(|dir| if here(dir) { Path::new(".") } else { dir })
        .find_map(|dir| rt::os::disk_space(dir).ok())?;
    Some(found.total)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn grace_period_of_sessions_is_eight_seconds_and_at_most_an_hour() {
        assert_eq!(session_grace_period(&SettingsTree::default()), Ok(Duration::from_secs(8)));
        for (text, seconds) in [("0s", Some(0)), ("1h", Some(3_600)), ("61m", None)] {
            let mut tree = SettingsTree::default();
            tree.set("a", "session_grace_period", json!(text)).expect("valid");
            assert_eq!(session_grace_period(&tree).ok(), seconds.map(Duration::from_secs));
        }
    }

    #[test]
    fn reserve_is_a_tenth_of_a_small_disk_and_128_mib_of_a_large_one() {
        for (size, reserve) in
            [(Some(60 << 20), 6 << 20), (Some(100 << 30), 128 << 20), (None, 128 << 20)]
        {
            assert_eq!(default_reserve(size), reserve);
        }
        assert!(file_system_bytes(Path::new("none/of/these")).is_some_and(|size| size > 0));
        let mut tree = SettingsTree::default();
        tree.set("a", "limits.disk_reserve", json!(0)).expect("valid");
        assert_eq!(disk_reserve(&tree, None), Ok(0), "the setting replaces the default");
    }
}
