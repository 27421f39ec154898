//! Settings of the agent.

use std::net::SocketAddr;
use std::time::Duration;

use ::gossip::PoolSecurity;
use agent::config::{AnswerLimits, JoinSettings, LastKnownSettings, TlsListeners};
use rt::net::SourceFilter;
use server::BootstrapMode;

use super::node::{self, NodeSettings};
use super::{
    MachineFacts, access, acl, connect, containers, dns, gossip, reloadable as reload, tls, ui, wan,
};
use crate::config::interface::InterfaceAddress;
use crate::config::tree::SettingsTree;
use crate::config::{LISTED_MAX, address, definitions};

/// Default size limit of the head of an HTTP request, in bytes.
const HTTP_HEADER_BYTES: usize = 1 << 20;

/// Default maximum age of the answers that an agent returns while no server can be reached, in
/// seconds: three days, so that a weekend without servers changes nothing.
const LAST_KNOWN_GOOD_SECONDS: u64 = 72 * 3_600;

/// Shortest pause between two attempts to join.
pub(super) const RETRY_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Minimum value of the settings `default_query_time` and `max_query_time`. With a shorter wait,
/// clients that follow changes would send requests almost without a pause.
pub(super) const QUERY_TIME_MIN: Duration = Duration::from_secs(1);

/// Reads the settings of the agent. The id of the node is not known yet.
pub(super) fn read(
    tree: &SettingsTree,
    node: &NodeSettings,
    machine: &MachineFacts,
    warnings: &mut Vec<String>,
) -> Result<agent::Config, String> {
    let NodeSettings { role, ports, addresses, limits, .. } = node;
    let reloadable = reload::reloadable(tree, node, warnings)?;
    let domain = dns::domain(tree)?;
    let alt_domain = dns::alt_domain(tree, &node.datacenter)?;
    if role.server && reloadable.advertise_reconnect_timeout.is_some() {
        return Err("advertise_reconnect_timeout can only be used on a client".to_owned());
    }
    let scripts = Scripts::read(tree, warnings);
    definitions::startable(
        tree,
        &reloadable.services,
        &reloadable.checks,
        &ports.sidecars,
        scripts.from_anywhere || scripts.from_files,
        node.data_dir.as_deref(),
        warnings,
    )?;
    let acl = acl::read(tree)?;
    acl::warn_not_enabled(tree, warnings);
    acl::warn_open(&acl, &addresses.http, warnings);
    let gossip_security = gossip_security(tree, node, warnings)?;
    let denies = acl.enabled && !acl.default_allow;
    let sources = if denies { SourceFilter::default() } else { gossip_security.sources.clone() };
    Ok(agent::Config {
        node_id: node::UNKNOWN_ID,
        node_name: node.name.clone(),
        datacenter: node.datacenter.clone(),
        domain: domain.clone(),
        alt_domain: alt_domain.clone(),
        server: role.server,
        dev: node.dev,
        bind: addresses.bind,
        advertise: addresses.advertise,
        serf_lan_bind: SocketAddr::new(addresses.serf_lan, ports.serf_lan),
        serf_lan_advertise: SocketAddr::new(addresses.advertise, ports.serf_lan),
        cluster_label: gossip::label(tree)?,
        gossip_security,
        serf_wan_port: ports.serf_wan.filter(|_| role.server),
        federation: wan::read(tree, node, &machine.interfaces, warnings)?,
        server_port: ports.server,
        http: addresses.http.clone(),
        dns: addresses.dns.clone(),
        dns_tls: addresses.dns_tls.clone(),
        dns_https: addresses.dns_https.clone(),
        grpc_port: ports.grpc,
        sidecar_ports: ports.sidecars.clone(),
        connect_enabled: connect::is_enabled(tree),
        denies_without_intention: connect::allows_by_default(tree)? == Some(false),
        data_dir: node.data_dir.clone(),
        bootstrap: role.bootstrap == BootstrapMode::Alone,
        bootstrap_expect: match role.bootstrap {
            BootstrapMode::Expect(count) => count,
            BootstrapMode::Alone | BootstrapMode::Wait => 0,
        },
        non_voter: role.non_voter,
        join: join(tree, "", &machine.interfaces, warnings)?,
        cache_key_prefixes: match tree.value("appconfig.cache_key_prefixes") {
            Some(_) => tree.texts("appconfig.cache_key_prefixes"),
            None => vec!["config/".to_owned()],
        },
        rejoin_after_leave: tree.is_on("rejoin_after_leave"),
        reconnect_timeout: limits.reconnect_timeout,
        adapters: Vec::new(),
        adapter_ports: Vec::new(),
        enable_script_checks: scripts.from_anywhere,
        enable_local_script_checks: scripts.from_files,
        docker_host: containers::docker_host(tree),
        containers: containers::read(tree)?,
        check_update_interval: tree.seconds("check_update_interval", 300),
        check_output_bytes_max: tree.positive("check_output_max_size", 4096)?,
        default_query_time: at_least(tree, "default_query_time", 300, QUERY_TIME_MIN, warnings),
        max_query_time: at_least(tree, "max_query_time", 600, QUERY_TIME_MIN, warnings),
        rpc_hold_timeout: limits.rpc_hold_timeout,
        kv_value_bytes_max: limits.kv_value_bytes,
        txn_body_bytes_max: limits.txn_body_bytes,
        http_max_header_bytes: tree
            .positive_or_default("http_config.max_header_bytes", HTTP_HEADER_BYTES)?,
        http_access: access::read(tree, machine, [&domain, &alt_domain], sources)?,
        rpc_handshake_timeout: limits.rpc_handshake_timeout,
        discovery_max_stale: tree.seconds("discovery_max_stale", 0),
        last_known_good_max_age: tree.seconds("last_known_good_max_age", LAST_KNOWN_GOOD_SECONDS),
        last_known: last_known(tree)?,
        // Without last known answers, the operator prefers errors to answers without servers.
        use_peers: tree.bool("discovery.use_peers").unwrap_or_else(|| {
            !tree.seconds("last_known_good_max_age", LAST_KNOWN_GOOD_SECONDS).is_zero()
        }),
        trust_peers: tree.is_on("discovery.trust_peers"),
        disable_http_unprintable_char_filter: tree.is_on("disable_http_unprintable_char_filter"),
        disable_coordinates: tree.is_on("disable_coordinates"),
        remote_exec: remote_exec(tree, warnings),
        ui: ui::read(tree, node.dev, warnings)?,
        leave_drain_time: limits.leave_drain_time,
        acl,
        tls: TlsListeners {
            https: addresses.https.clone(),
            handshake_timeout: limits.https_handshake_timeout,
        },
        reloadable,
    })
}

/// Reads what a client agent stores for the time in which no server can be reached.
fn last_known(tree: &SettingsTree) -> Result<LastKnownSettings, String> {
    let limits = |block: &str, default: AnswerLimits| -> Result<AnswerLimits, String> {
        Ok(AnswerLimits {
            answers: tree.positive(&format!("{block}.cache_max_answers"), default.answers)?,
            bytes: tree.positive(&format!("{block}.cache_max_bytes"), default.bytes)?,
        })
    };
    let default = LastKnownSettings::default();
    Ok(LastKnownSettings {
        discovery: limits("discovery", default.discovery)?,
        configuration: limits("appconfig", default.configuration)?,
        cache_secrets: tree.is_on("appconfig.cache_secrets"),
    })
}

/// Which checks may run commands.
#[derive(Debug, Clone, Copy)]
struct Scripts {
    /// Whether checks from any source may run commands: from files and from the HTTP API.
    from_anywhere: bool,
    /// Whether checks from configuration files may run commands.
    from_files: bool,
}

impl Scripts {
    fn read(tree: &SettingsTree, warnings: &mut Vec<String>) -> Self {
        let from_anywhere = tree.is_on("enable_script_checks");
        if from_anywhere {
            warnings.push(
                "command checks may be registered over HTTP: anyone who can reach the HTTP port \
                 can run programs on this machine; enable_local_script_checks allows them only in \
                 files"
                    .to_owned(),
            );
        }
        let from_files = tree.bool("enable_local_script_checks").unwrap_or(from_anywhere);
        Self { from_anywhere, from_files }
    }
}

/// Reads whether this node runs programs for `muster exec`. Off by default, as in Consul.
fn remote_exec(tree: &SettingsTree, warnings: &mut Vec<String>) -> bool {
    let enabled = tree.bool("disable_remote_exec") == Some(false);
    if enabled {
        warnings.push(
            "disable_remote_exec is false: anyone who may fire the event _rexec and write keys \
             with this prefix can run programs on this machine"
                .to_owned(),
        );
    }
    enabled
}

/// Reads the settings that protect gossip, and warns if the protection is incomplete.
fn gossip_security(
    tree: &SettingsTree,
    node: &NodeSettings,
    warnings: &mut Vec<String>,
) -> Result<PoolSecurity, String> {
    let security = gossip::read(tree, node.dev)?;
    if !gossip::is_encrypted(&security, node.data_dir.as_deref()) {
        let is_rpc_open = node.role.server && !tls::protects_rpc(tree);
        gossip::warn_unprotected(node.addresses.bind, is_rpc_open, warnings);
    }
    gossip::warn(&security, node.addresses.advertise, warnings);
    Ok(security)
}

/// Reads the settings for joining a pool. Their names end with `suffix`, which is empty for the LAN
/// pool and `_wan` for the WAN pool.
///
/// An entry that can never be joined causes a warning. It is an error if this leaves nothing to
/// join, neither in this pool nor in the LAN pool.
pub(super) fn join(
    tree: &SettingsTree,
    suffix: &str,
    interfaces: &[InterfaceAddress],
    warnings: &mut Vec<String>,
) -> Result<JoinSettings, String> {
    let (addresses, mut unusable) = join_entries(tree, suffix, interfaces)?;
    if addresses.is_empty()
        && join_entries(tree, "", interfaces)?.0.is_empty()
        && let Some(why) = unusable.pop()
    {
        return Err(why);
    }
    let more = unusable.len().saturating_sub(LISTED_MAX);
    for why in unusable.into_iter().take(LISTED_MAX) {
        warnings.push(format!("{}; this entry is ignored", tree.locate(why)));
    }
    if more > 0 {
        warnings.push(format!("{more} more entries of retry_join{suffix} are ignored"));
    }
    let (interval, max) = (format!("retry_interval{suffix}"), format!("retry_max{suffix}"));
    Ok(JoinSettings {
        addresses,
        interval: at_least(tree, &interval, 30, RETRY_INTERVAL_MIN, warnings),
        // As in Consul, a negative number means no limit, like 0.
        attempts_max: u32::try_from(tree.int(&max).unwrap_or(0).max(0)).unwrap_or(u32::MAX),
    })
}

/// Returns the usable entries for joining a pool, and the errors of all others.
fn join_entries(
    tree: &SettingsTree,
    suffix: &str,
    interfaces: &[InterfaceAddress],
) -> Result<(Vec<String>, Vec<String>), String> {
    let (mut usable, mut errors) = (Vec::new(), Vec::new());
    for path in ["retry_join", "start_join"].map(|path| format!("{path}{suffix}")) {
        for entry in address::members(&path, &tree.texts(&path), interfaces)? {
            match ::gossip::check_join_entry(&entry) {
                Ok(()) => usable.push(entry),
                Err(why) => errors.push(format!("{path}: {why}")),
            }
        }
    }
    Ok((usable, errors))
}

/// Reads a duration. If it is below the minimum, returns the minimum and adds a warning. `default`
/// is in seconds.
fn at_least(
    tree: &SettingsTree,
    path: &str,
    default: u64,
    min: Duration,
    warnings: &mut Vec<String>,
) -> Duration {
    let given = tree.seconds(path, default);
    if given < min {
        warnings.push(format!("{path} {given:?} is changed to {min:?}, the minimum"));
    }
    given.max(min)
}
