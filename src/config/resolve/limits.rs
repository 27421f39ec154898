//! Maximum sizes and times that the agent and the server share, and limits for their clients.

use std::time::Duration;

use cluster::RpcLimits;
use rt::Rate;
use server::{ClientLimitSettings, LimitMode};

use crate::config::tree::SettingsTree;

/// Default limit of HTTP connections per client address. Consul's default of 200 is too low for
/// scrapers that watch many services.
const HTTP_CONNS_PER_CLIENT: usize = 10_000;

/// As in Consul, a client may send as many requests at once as the rate limit allows in this many
/// seconds. For example, with a limit of 5 requests per second, 50 requests can arrive at once.
const REQUEST_BURST_SECONDS: f64 = 10.0;

/// Largest `limits.kv_max_value_size` in bytes.
const KV_VALUE_BYTES_MAX: usize = 8 << 20;

/// Largest `limits.txn_max_req_len` in bytes. A transaction must fit in one frame of 16 MiB,
/// together with the overhead of its log entry.
const TXN_BODY_BYTES_MAX: usize = 12 << 20;

/// Smallest `limits.cache_memory` in bytes.
const CACHE_MEMORY_MIN: usize = 64 << 20;

/// Shortest `reconnect_timeout`, the time after which failed members are removed.
pub(super) const RECONNECT_TIMEOUT_MIN: Duration = Duration::from_secs(60);

/// Time limit of a handshake if no other is set.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum sizes and times that the agent and the server share. `agent::Config` describes them.
#[derive(Debug)]
pub(super) struct Limits {
    pub(super) kv_value_bytes: usize,
    pub(super) txn_body_bytes: usize,
    pub(super) reconnect_timeout: Duration,
    pub(super) rpc_hold_timeout: Duration,
    pub(super) rpc_handshake_timeout: Duration,
    pub(super) https_handshake_timeout: Duration,
    pub(super) leave_drain_time: Duration,
    /// Limits for the clients of a server. The server starts with them, and a reload replaces them.
    pub(super) clients: ClientLimitSettings,
}

impl Limits {
    pub(super) fn read(tree: &SettingsTree) -> Result<Self, String> {
        let size = |path: &str, most: usize| match tree.positive(path, 512 * 1024)? {
            bytes if bytes <= most => Ok(bytes),
            bytes => Err(format!("{path} {bytes} must be at most {most} ({} MiB)", most >> 20)),
        };
        let reconnect_timeout = tree.seconds("reconnect_timeout", 72 * 3600);
        Ok(Self {
            kv_value_bytes: size("limits.kv_max_value_size", KV_VALUE_BYTES_MAX)?,
            txn_body_bytes: size("limits.txn_max_req_len", TXN_BODY_BYTES_MAX)?,
            reconnect_timeout: reconnect_timeout.max(RECONNECT_TIMEOUT_MIN),
            rpc_hold_timeout: tree.seconds("performance.rpc_hold_timeout", 7),
            rpc_handshake_timeout: handshake_timeout(tree, "limits.rpc_handshake_timeout"),
            https_handshake_timeout: handshake_timeout(tree, "limits.https_handshake_timeout"),
            leave_drain_time: tree.seconds("performance.leave_drain_time", 5),
            clients: clients(tree)?,
        })
    }
}

/// Reads the memory of all caches, in bytes.
pub(super) fn cache_memory(tree: &SettingsTree) -> Result<usize, String> {
    match tree.positive("limits.cache_memory", rt::CACHE_MEMORY_DEFAULT)? {
        bytes @ ..CACHE_MEMORY_MIN => {
            Err(format!("limits.cache_memory {bytes} must be at least {CACHE_MEMORY_MIN} (64 MiB)"))
        }
        bytes => Ok(bytes),
    }
}

/// Reads the limit of HTTP connections per client address.
pub(super) fn http_conns_per_client(tree: &SettingsTree) -> usize {
    connections(tree, "limits.http_max_conns_per_client", HTTP_CONNS_PER_CLIENT)
}

/// Reads a limit of connections. As in Consul, 0 and negative numbers mean that there is no limit.
fn connections(tree: &SettingsTree, path: &str, default: usize) -> usize {
    let Some(given) = tree.int(path) else { return default };
    usize::try_from(given).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

/// Reads the limits for the requests that the agent sends to servers for its clients.
pub(super) fn rpc(tree: &SettingsTree) -> Result<RpcLimits, String> {
    let burst = tree.positive_or_default("limits.rpc_max_burst", 1_000)? as f64;
    let rate = rate(tree, "limits.rpc_rate").map(|per_second| Rate { per_second, burst });
    Ok(RpcLimits { rate, timeout: tree.seconds("limits.rpc_client_timeout", 60) })
}

/// Reads the limits for the clients of a server.
fn clients(tree: &SettingsTree) -> Result<ClientLimitSettings, String> {
    let mode = match tree.text("limits.request_limits.mode").unwrap_or_default() {
        "" | "disabled" => LimitMode::Disabled,
        "permissive" => LimitMode::Permissive,
        "enforcing" => LimitMode::Enforcing,
        other => {
            return Err(format!(
                "limits.request_limits.mode: invalid mode: \"{other}\"; use disabled, permissive \
                 or enforcing"
            ));
        }
    };
    let limit = |path| {
        let per_second = rate(tree, path)?;
        // With a rate below 0.1, a burst would be less than one request.
        let burst = (per_second * REQUEST_BURST_SECONDS).max(per_second.min(1.0).ceil());
        Some(Rate { per_second, burst })
    };
    let connections_per_address = connections(tree, "limits.rpc_max_conns_per_client", 100);
    Ok(ClientLimitSettings {
        mode,
        reads: limit("limits.request_limits.read_rate"),
        writes: limit("limits.request_limits.write_rate"),
        connections_per_address,
    })
}

/// Reads a number of requests per second. Returns `None` if it is not set or negative, which means
/// that there is no limit.
fn rate(tree: &SettingsTree, path: &str) -> Option<f64> {
    tree.number(path).filter(|per_second| *per_second >= 0.0)
}

/// Reads the time limit of a handshake. 0 means the default, so that there is always a limit.
fn handshake_timeout(tree: &SettingsTree, path: &str) -> Duration {
    tree.nonzero_duration(path, HANDSHAKE_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn handshakes_always_have_a_time_limit() {
        for (text, seconds) in [("0s", 5), ("2s", 2)] {
            let mut tree = SettingsTree::default();
            let limits = json!({"rpc_handshake_timeout": text, "https_handshake_timeout": text});
            tree.merge_object("a.json", &json!({"limits": limits})).expect("valid keys");
            let limits = Limits::read(&tree).expect("valid");
            let found = [limits.rpc_handshake_timeout, limits.https_handshake_timeout];
            assert_eq!(found, [Duration::from_secs(seconds); 2], "{text}");
        }
    }

    fn with(limits: serde_json::Value) -> SettingsTree {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"limits": limits})).expect("valid keys");
        assert!(tree.warnings.is_empty(), "{:?}", tree.warnings);
        tree
    }

    #[test]
    fn rates_are_unlimited_if_they_are_negative_or_missing() {
        let rate = |per_second, burst| Some(Rate { per_second, burst });
        // Columns: setting, limit for what the agent sends to servers, limit for what a server
        // receives.
        for (setting, sent, received) in [
            (json!(null), None, None),
            (json!(-1), None, None),
            (json!(2.5), rate(2.5, 7.0), rate(2.5, 25.0)),
            (json!(0.01), rate(0.01, 7.0), rate(0.01, 1.0)),
            (json!(0), rate(0.0, 7.0), rate(0.0, 0.0)),
        ] {
            let limits = json!({"rpc_rate": setting, "rpc_max_burst": 7,
                "request_limits": {"mode": "enforcing", "write_rate": setting}});
            let tree = with(limits);
            assert_eq!(rpc(&tree).expect("valid").rate, sent, "{setting}");
            let found = Limits::read(&tree).expect("valid").clients;
            assert_eq!((found.mode, found.writes), (LimitMode::Enforcing, received), "{setting}");
            assert_eq!(found.reads, None);
        }
    }

    #[test]
    fn defaults_limit_connections_but_no_rates() {
        let tree = SettingsTree::default();
        let limits = Limits::read(&tree).expect("valid");
        assert_eq!(limits.clients, ClientLimitSettings::default());
        let rpc = rpc(&tree).expect("valid");
        assert_eq!(rpc, RpcLimits { rate: None, timeout: Duration::from_secs(60) });
        let error = Limits::read(&with(json!({"request_limits": {"mode": "on"}})));
        assert!(error.is_err_and(|error| error.contains("invalid mode: \"on\"")));
    }
}
