//! All settings that Consul knows, their types, and how this release handles them.

use std::sync::LazyLock;

use adapter::SettingKind;

use crate::protocols::ADAPTERS;

/// Type of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingType {
    Text,
    /// `true` or `false`.
    Bool,
    /// Whole number.
    Int,
    /// Number that may have a fraction.
    Number,
    /// Text in Go's duration syntax.
    Duration,
    /// List of texts.
    Texts,
    /// Object of texts.
    TextMap,
    /// Object whose inner keys are checked elsewhere.
    Object,
    /// List of objects whose inner keys are checked elsewhere.
    Objects,
}

impl SettingType {
    /// Whether the values from several sources are combined. Otherwise the last one counts.
    pub(super) fn is_merged(self) -> bool {
        matches!(self, Self::Texts | Self::TextMap | Self::Object | Self::Objects)
    }
}

/// How this release of Muster handles a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingSupport {
    /// Supported.
    Built,
    /// Ignored without a warning: it disables something that Muster does not have, or requests
    /// something that Muster always does.
    Moot,
    /// Not supported yet: ignored with one warning.
    Later,
    /// A setting that protects the cluster, but is not supported yet. The agent refuses to start if
    /// the setting's value would enable the protection.
    Guard,
    /// Another name for the setting with this path.
    Alias(&'static str),
}

/// A setting.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SettingKey {
    /// Dotted path in lower case.
    pub(crate) path: &'static str,
    pub(crate) kind: SettingType,
    pub(crate) support: SettingSupport,
}

const fn key(path: &'static str, kind: SettingType, support: SettingSupport) -> SettingKey {
    SettingKey { path, kind, support }
}

/// Returns all settings.
fn all() -> impl Iterator<Item = &'static SettingKey> {
    declared().chain(SECRET_FILES.iter().map(|(_, file)| file))
}

/// The secrets, apart from the tokens of the adapters and the settings that these declare as secret.
const SECRETS: [&str; 12] = [
    "encrypt",
    "acl.tokens.initial_management",
    "acl.tokens.default",
    "acl.tokens.agent",
    "acl.tokens.agent_recovery",
    "acl.tokens.replication",
    "acl.tokens.config_file_service_registration",
    "acl.tokens.dns",
    "containers.token",
    "vault.token",
    "vault.k8s_service_account_token",
    "zookeeper.sasl_users",
];

/// The path of each secret, with the setting for its file. A map of secrets has a map of files.
static SECRET_FILES: LazyLock<Vec<(&str, SettingKey)>> = LazyLock::new(|| {
    let mut secrets = Vec::from(SECRETS.map(str::to_owned));
    for adapter in ADAPTERS {
        let own = adapter.settings().iter().filter(|it| matches!(it.kind, SettingKind::Secret));
        let names = own.map(|setting| setting.name).chain(["token"]);
        secrets.extend(names.map(|name| format!("{}.{name}", adapter.protocol().name())));
    }

    let with_file = |secret: &SettingKey| {
        (secret.path, key(format!("{}_file", secret.path).leak(), secret.kind, Built))
    };
    declared().filter(|key| secrets.iter().any(|path| path == key.path)).map(with_file).collect()
});

/// Returns the path of each secret, and that of the setting for its file.
pub(super) fn secrets_with_files() -> impl Iterator<Item = (&'static str, &'static str)> {
    SECRET_FILES.iter().map(|(secret, file)| (*secret, file.path))
}

/// Returns all settings but those for the files of secrets.
fn declared() -> impl Iterator<Item = &'static SettingKey> {
    static OF_ADAPTERS: LazyLock<Vec<SettingKey>> = LazyLock::new(of_adapters);
    KEYS.iter().chain(OF_ADAPTERS.iter())
}

/// Derives the settings of the protocol adapters. Their paths live as long as the process.
fn of_adapters() -> Vec<SettingKey> {
    let mut keys = Vec::new();
    for adapter in ADAPTERS {
        let name = adapter.protocol().name();
        let mut add = |path: String, kind| keys.push(key(path.leak(), kind, Built));
        add(format!("ports.{name}"), Int);
        add(format!("addresses.{name}"), Text);
        let shared = [("namespace", Text), ("token", Text), ("tls", Bool), ("listeners", Objects)];
        let own = adapter.settings().iter().map(|setting| match setting.kind {
            SettingKind::Text | SettingKind::Secret => (setting.name, Text),
            SettingKind::Bool => (setting.name, Bool),
            SettingKind::Number(..) => (setting.name, Int),
            SettingKind::Duration(..) => (setting.name, Duration),
            SettingKind::Texts => (setting.name, Texts),
            SettingKind::TextMap => (setting.name, TextMap),
        });
        for (setting, kind) in shared.into_iter().chain(own) {
            add(format!("{name}.{setting}"), kind);
        }
    }
    keys
}

/// Returns the setting with this path.
pub(crate) fn find(path: &str) -> Option<&'static SettingKey> {
    all().find(|key| key.path == path)
}

/// Returns the paths of all settings, without deprecated names.
pub(super) fn current_paths() -> impl Iterator<Item = &'static str> {
    all().filter(|key| !matches!(key.support, Alias(_))).map(|key| key.path)
}

/// Some old settings of Consul also turn on a second setting. Returns the second setting for the
/// path of an old one.
pub(crate) fn also_enabled_by(path: &str) -> Option<&'static SettingKey> {
    match path {
        "acl_datacenter" => find("acl.enabled"),
        "acl_replication_token" => find("acl.enable_token_replication"),
        _ => None,
    }
}

/// Returns whether there are settings below this path.
pub(crate) fn is_group(path: &str) -> bool {
    all().any(|key| key.path.strip_prefix(path).is_some_and(|rest| rest.starts_with('.')))
}

use SettingSupport::{Alias, Built, Guard, Later, Moot};
use SettingType::{Bool, Duration, Int, Number, Object, Objects, Text, TextMap, Texts};

static KEYS: &[SettingKey] = &[
    // Settings for the node and its addresses.
    key("node_name", Text, Built),
    key("node_id", Text, Built),
    key("node_meta", TextMap, Built),
    key("datacenter", Text, Built),
    key("primary_datacenter", Text, Built),
    key("data_dir", Text, Built),
    key("bind_addr", Text, Built),
    key("client_addr", Text, Built),
    key("advertise_addr", Text, Built),
    key("advertise_addr_ipv4", Text, Built),
    key("advertise_addr_ipv6", Text, Built),
    key("advertise_addr_wan", Text, Built),
    key("advertise_addr_wan_ipv4", Text, Built),
    key("advertise_addr_wan_ipv6", Text, Built),
    key("serf_lan", Text, Built),
    key("serf_wan", Text, Built),
    key("tagged_addresses", TextMap, Built),
    key("translate_wan_addrs", Bool, Built),
    key("locality", Object, Later),
    key("disable_host_node_id", Bool, Moot),
    key("pid_file", Text, Built),
    key("server", Bool, Built),
    key("server_name", Text, Built),
    key("server_rejoin_age_max", Duration, Later),
    key("bootstrap", Bool, Built),
    key("bootstrap_expect", Int, Built),
    key("read_replica", Bool, Built),
    key("non_voting_server", Bool, Built),
    // Settings for the ports and addresses on which the agent listens.
    key("ports.dns", Int, Built),
    // Consul does not have the next two settings.
    key("ports.dns_tls", Int, Built),
    key("ports.dns_https", Int, Built),
    key("ports.http", Int, Built),
    key("ports.https", Int, Built),
    key("ports.grpc", Int, Built),
    key("ports.grpc_tls", Int, Later),
    key("ports.serf_lan", Int, Built),
    key("ports.serf_wan", Int, Built),
    key("ports.server", Int, Built),
    key("ports.proxy_min_port", Int, Moot),
    key("ports.proxy_max_port", Int, Moot),
    key("ports.sidecar_min_port", Int, Built),
    key("ports.sidecar_max_port", Int, Built),
    key("ports.expose_min_port", Int, Later),
    key("ports.expose_max_port", Int, Later),
    key("addresses.dns", Text, Built),
    key("addresses.http", Text, Built),
    key("addresses.https", Text, Built),
    key("addresses.grpc", Text, Later),
    key("addresses.grpc_tls", Text, Later),
    key("unix_sockets.user", Text, Built),
    key("unix_sockets.group", Text, Built),
    key("unix_sockets.mode", Text, Built),
    // Settings for joining and leaving a cluster.
    key("retry_join", Texts, Built),
    key("retry_interval", Duration, Built),
    key("retry_max", Int, Built),
    key("start_join", Texts, Built),
    key("start_join_wan", Texts, Built),
    key("retry_join_wan", Texts, Built),
    key("retry_interval_wan", Duration, Built),
    key("retry_max_wan", Int, Built),
    key("rejoin_after_leave", Bool, Built),
    key("leave_on_terminate", Bool, Built),
    key("skip_leave_on_interrupt", Bool, Built),
    key("reconnect_timeout", Duration, Built),
    key("reconnect_timeout_wan", Duration, Built),
    key("advertise_reconnect_timeout", Duration, Built),
    // Settings for the protection of gossip.
    key("cluster_label", Text, Built),
    key("encrypt", Text, Built),
    key("encrypt_verify_incoming", Bool, Built),
    key("encrypt_verify_outgoing", Bool, Built),
    key("disable_keyring_file", Bool, Built),
    key("trusted_networks", Texts, Built),
    key("serf_lan_allowed_cidrs", Texts, Built),
    key("serf_wan_allowed_cidrs", Texts, Built),
    // Settings for TLS. Those of `tls.grpc` have no effect, because nothing listens for gRPC yet.
    key("tls.defaults.ca_file", Text, Built),
    key("tls.defaults.ca_path", Text, Built),
    key("tls.defaults.cert_file", Text, Built),
    key("tls.defaults.key_file", Text, Built),
    key("tls.defaults.tls_min_version", Text, Built),
    key("tls.defaults.tls_cipher_suites", Text, Built),
    key("tls.defaults.verify_incoming", Bool, Built),
    key("tls.defaults.verify_outgoing", Bool, Built),
    key("tls.defaults.verify_server_hostname", Bool, Built),
    key("tls.defaults.use_auto_cert", Bool, Built),
    key("tls.internal_rpc.ca_file", Text, Built),
    key("tls.internal_rpc.ca_path", Text, Built),
    key("tls.internal_rpc.cert_file", Text, Built),
    key("tls.internal_rpc.key_file", Text, Built),
    key("tls.internal_rpc.tls_min_version", Text, Built),
    key("tls.internal_rpc.tls_cipher_suites", Text, Built),
    key("tls.internal_rpc.verify_incoming", Bool, Built),
    key("tls.internal_rpc.verify_outgoing", Bool, Built),
    key("tls.internal_rpc.verify_server_hostname", Bool, Built),
    key("tls.internal_rpc.use_auto_cert", Bool, Built),
    key("tls.https.ca_file", Text, Built),
    key("tls.https.ca_path", Text, Built),
    key("tls.https.cert_file", Text, Built),
    key("tls.https.key_file", Text, Built),
    key("tls.https.tls_min_version", Text, Built),
    key("tls.https.tls_cipher_suites", Text, Built),
    key("tls.https.verify_incoming", Bool, Built),
    key("tls.https.verify_outgoing", Bool, Built),
    key("tls.https.verify_server_hostname", Bool, Built),
    key("tls.https.use_auto_cert", Bool, Built),
    key("tls.grpc.ca_file", Text, Moot),
    key("tls.grpc.ca_path", Text, Moot),
    key("tls.grpc.cert_file", Text, Moot),
    key("tls.grpc.key_file", Text, Moot),
    key("tls.grpc.tls_min_version", Text, Moot),
    key("tls.grpc.tls_cipher_suites", Text, Moot),
    key("tls.grpc.tls_ecdh_curves", Text, Moot),
    key("tls.grpc.verify_incoming", Bool, Moot),
    // The agent refuses to start if one of the next two settings is set.
    key("tls.grpc.verify_outgoing", Bool, Built),
    key("tls.grpc.verify_server_hostname", Bool, Built),
    key("tls.grpc.use_auto_cert", Bool, Moot),
    key("ca_file", Text, Alias("tls.defaults.ca_file")),
    key("ca_path", Text, Alias("tls.defaults.ca_path")),
    key("cert_file", Text, Alias("tls.defaults.cert_file")),
    key("key_file", Text, Alias("tls.defaults.key_file")),
    key("tls_cipher_suites", Text, Alias("tls.defaults.tls_cipher_suites")),
    key("tls_min_version", Text, Alias("tls.defaults.tls_min_version")),
    key("tls_prefer_server_cipher_suites", Bool, Moot),
    key("verify_incoming", Bool, Alias("tls.defaults.verify_incoming")),
    key("verify_incoming_https", Bool, Alias("tls.https.verify_incoming")),
    key("verify_incoming_rpc", Bool, Alias("tls.internal_rpc.verify_incoming")),
    key("verify_outgoing", Bool, Alias("tls.defaults.verify_outgoing")),
    key("verify_server_hostname", Bool, Alias("tls.internal_rpc.verify_server_hostname")),
    key("auto_encrypt.tls", Bool, Built),
    key("auto_encrypt.allow_tls", Bool, Built),
    key("auto_encrypt.dns_san", Texts, Built),
    key("auto_encrypt.ip_san", Texts, Built),
    // Settings for protection that is not supported yet.
    key("auto_config", Object, Guard),
    key("tls.defaults.tls_ecdh_curves", Text, Guard),
    key("tls.internal_rpc.tls_ecdh_curves", Text, Guard),
    key("tls.https.tls_ecdh_curves", Text, Guard),
    // Settings for access control.
    key("acl.enabled", Bool, Built),
    key("acl.default_policy", Text, Built),
    key("acl.down_policy", Text, Built),
    key("acl.token_ttl", Duration, Built),
    key("acl.policy_ttl", Duration, Built),
    key("acl.role_ttl", Duration, Built),
    key("acl.enable_key_list_policy", Bool, Built),
    key("acl.strict_service_permissions", Bool, Built),
    key("acl.enable_token_replication", Bool, Built),
    key("acl.enable_token_persistence", Bool, Built),
    key("acl.msp_disable_bootstrap", Bool, Later),
    key("acl.tokens.initial_management", Text, Built),
    key("acl.tokens.default", Text, Built),
    key("acl.tokens.agent", Text, Built),
    key("acl.tokens.agent_recovery", Text, Built),
    key("acl.tokens.replication", Text, Built),
    key("acl.tokens.config_file_service_registration", Text, Built),
    key("acl.tokens.dns", Text, Built),
    key("acl.tokens.managed_service_provider", Objects, Later),
    key("acl.tokens.master", Text, Alias("acl.tokens.initial_management")),
    key("acl.tokens.agent_master", Text, Alias("acl.tokens.agent_recovery")),
    key("acl_token", Text, Alias("acl.tokens.default")),
    key("acl_agent_token", Text, Alias("acl.tokens.agent")),
    key("acl_agent_master_token", Text, Alias("acl.tokens.agent_recovery")),
    key("acl_master_token", Text, Alias("acl.tokens.initial_management")),
    key("acl_replication_token", Text, Alias("acl.tokens.replication")),
    key("acl_enable_key_list_policy", Bool, Alias("acl.enable_key_list_policy")),
    key("acl_enforce_version_8", Bool, Moot),
    key("enable_acl_replication", Bool, Alias("acl.enable_token_replication")),
    key("acl_datacenter", Text, Alias("primary_datacenter")),
    key("acl_default_policy", Text, Alias("acl.default_policy")),
    key("acl_down_policy", Text, Alias("acl.down_policy")),
    key("acl_ttl", Duration, Alias("acl.token_ttl")),
    // Settings for DNS, HTTP and the web UI.
    key("domain", Text, Built),
    key("alt_domain", Text, Built),
    // Settings for the certificate of DNS over TLS and DNS over HTTPS. Consul does not have the
    // next two settings.
    key("tls.dns.cert_file", Text, Built),
    key("tls.dns.key_file", Text, Built),
    key("recursors", Texts, Built),
    key("dns_config.allow_stale", Bool, Built),
    key("dns_config.max_stale", Duration, Built),
    key("dns_config.node_ttl", Duration, Built),
    key("dns_config.service_ttl", TextMap, Built),
    key("dns_config.enable_truncate", Bool, Built),
    key("dns_config.only_passing", Bool, Built),
    key("dns_config.recursor_strategy", Text, Built),
    key("dns_config.recursor_timeout", Duration, Built),
    key("dns_config.disable_compression", Bool, Built),
    key("dns_config.udp_answer_limit", Int, Built),
    key("dns_config.a_record_limit", Int, Built),
    key("dns_config.enable_additional_node_meta_txt", Bool, Built),
    key("dns_config.soa.refresh", Int, Built),
    key("dns_config.soa.retry", Int, Built),
    key("dns_config.soa.expire", Int, Built),
    key("dns_config.soa.min_ttl", Int, Built),
    key("dns_config.use_cache", Bool, Moot),
    key("dns_config.cache_max_age", Duration, Moot),
    key("dns_config.prefer_namespace", Bool, Later),
    key("http_config.response_headers", TextMap, Built),
    key("http_config.block_endpoints", Texts, Built),
    key("http_config.allow_write_http_from", Texts, Built),
    key("http_config.use_cache", Bool, Later),
    key("http_config.max_header_bytes", Int, Built),
    key("http_config.read_timeout", Duration, Later),
    key("http_config.read_header_timeout", Duration, Later),
    key("http_config.write_timeout", Duration, Later),
    key("http_config.idle_timeout", Duration, Later),
    key("disable_kv_key_validation", Bool, Later),
    key("disable_http_unprintable_char_filter", Bool, Built),
    key("default_query_time", Duration, Built),
    key("max_query_time", Duration, Built),
    key("discovery_max_stale", Duration, Built),
    // Consul does not have the next settings, up to those of the web UI.
    key("discovery.protection_threshold", Number, Built),
    key("discovery.use_peers", Bool, Built),
    key("discovery.trust_peers", Bool, Built),
    key("last_known_good_max_age", Duration, Built),
    key("discovery.cache_max_answers", Int, Built),
    key("discovery.cache_max_bytes", Int, Built),
    key("appconfig.cache_max_answers", Int, Built),
    key("appconfig.cache_max_bytes", Int, Built),
    key("appconfig.cache_key_prefixes", Texts, Built),
    key("appconfig.cache_secrets", Bool, Built),
    key("appconfig.master_key_file", Text, Built),
    key("http_config.allowed_hosts", Texts, Built),
    key("http_config.trusted_proxies", Texts, Built),
    key("ui_config.enabled", Bool, Built),
    key("ui_config.dir", Text, Built),
    key("ui_config.content_path", Text, Built),
    key("ui_config.metrics_provider", Text, Later),
    key("ui_config.metrics_provider_files", Texts, Later),
    key("ui_config.metrics_provider_options_json", Text, Later),
    key("ui_config.metrics_proxy", Object, Later),
    key("ui_config.dashboard_url_templates", TextMap, Later),
    key("ui", Bool, Alias("ui_config.enabled")),
    key("ui_dir", Text, Alias("ui_config.dir")),
    key("ui_content_path", Text, Alias("ui_config.content_path")),
    // Definitions of services and checks.
    key("service", Objects, Built),
    key("services", Objects, Built),
    key("check", Objects, Built),
    key("checks", Objects, Built),
    key("watches", Objects, Built),
    key("enable_script_checks", Bool, Built),
    key("enable_local_script_checks", Bool, Built),
    key("enable_agent_tls_for_checks", Bool, Built),
    key("check_update_interval", Duration, Built),
    key("check_output_max_size", Int, Built),
    key("discard_check_output", Bool, Built),
    key("enable_central_service_config", Bool, Later),
    key("default_intention_policy", Text, Built),
    // Settings for templates, which Consul does not have.
    key("template", Objects, Built),
    key("template_dirs", Texts, Built),
    key("vault.address", Text, Built),
    key("vault.enabled", Bool, Built),
    key("vault.namespace", Text, Built),
    key("vault.token", Text, Built),
    key("vault.vault_agent_token_file", Text, Built),
    key("vault.unwrap_token", Bool, Built),
    key("vault.renew_token", Bool, Built),
    key("vault.client_user_agent", Text, Built),
    key("vault.default_lease_duration", Duration, Built),
    key("vault.lease_renewal_threshold", Number, Built),
    key("vault.k8s_auth_role_name", Text, Built),
    key("vault.k8s_service_account_token", Text, Built),
    key("vault.k8s_service_account_token_path", Text, Built),
    key("vault.k8s_service_mount_path", Text, Built),
    key("vault.ssl.enabled", Bool, Built),
    key("vault.ssl.verify", Bool, Built),
    key("vault.ssl.ca_cert", Text, Built),
    key("vault.ssl.ca_cert_bytes", Text, Built),
    key("vault.ssl.ca_path", Text, Built),
    key("vault.ssl.cert", Text, Built),
    key("vault.ssl.key", Text, Built),
    key("vault.ssl.server_name", Text, Built),
    key("vault.retry.backoff", Duration, Built),
    key("vault.retry.max_backoff", Duration, Built),
    key("vault.retry.enabled", Bool, Moot),
    key("vault.retry.attempts", Int, Moot),
    key("vault.transport", Object, Moot),
    key("vault.grace", Duration, Moot),
    // Settings for the registration of containers, which Consul does not have.
    key("containers.enabled", Bool, Built),
    key("containers.socket", Text, Built),
    key("containers.internal", Bool, Built),
    key("containers.explicit", Bool, Built),
    key("containers.ip", Text, Built),
    key("containers.use_ip_from_label", Text, Built),
    key("containers.tags", Texts, Built),
    key("containers.deregister", Text, Built),
    key("containers.token", Text, Built),
    // Settings for servers.
    key("performance.leave_drain_time", Duration, Built),
    key("performance.raft_multiplier", Int, Built),
    key("performance.rpc_hold_timeout", Duration, Built),
    key("performance.grpc_keepalive_interval", Duration, Moot),
    key("performance.grpc_keepalive_timeout", Duration, Moot),
    key("performance.enable_xds_load_balancing", Bool, Moot),
    key("protocol", Int, Built),
    key("raft_protocol", Int, Built),
    key("raft_snapshot_threshold", Int, Built),
    key("raft_snapshot_interval", Duration, Moot),
    key("raft_trailing_logs", Int, Built),
    key("raft_prevote_disabled", Bool, Later),
    key("raft_logstore", Object, Moot),
    key("raft_boltdb", Object, Moot),
    key("autopilot.cleanup_dead_servers", Bool, Built),
    key("autopilot.last_contact_threshold", Duration, Built),
    key("autopilot.max_trailing_logs", Int, Built),
    key("autopilot.min_quorum", Int, Built),
    key("autopilot.server_stabilization_time", Duration, Built),
    key("autopilot.redundancy_zone_tag", Text, Built),
    key("autopilot.disable_upgrade_migration", Bool, Built),
    key("autopilot.upgrade_version_tag", Text, Built),
    key("snapshot_schedule.interval", Duration, Built),
    key("snapshot_schedule.retain", Int, Built),
    key("snapshot_schedule.path", Text, Built),
    key("undo.enabled", Bool, Built),
    key("undo.history_max_bytes", Int, Built),
    key("undo.disk_max_bytes", Int, Built),
    key("znode_services", Objects, Built),
    key("session_ttl_min", Duration, Built),
    key("session_grace_period", Duration, Built),
    key("config_entries.bootstrap", Objects, Built),
    key("connect.enabled", Bool, Built),
    key("connect.ca_provider", Text, Built),
    key("connect.ca_config", Object, Built),
    key("connect.enable_mesh_gateway_wan_federation", Bool, Later),
    key("connect.enable_serverless_plugin", Bool, Later),
    key("connect.virtual_ip_cidr_v4", Text, Later),
    key("connect.virtual_ip_cidr_v6", Text, Later),
    key("token_dirs", Text, Later),
    key("federation_state_anti_entropy_sync_interval", Duration, Later),
    key("feature_gates", Object, Later),
    key("peering", Object, Later),
    key("segment", Text, Later),
    key("segments", Objects, Later),
    // Settings for the timing of gossip.
    key("gossip_lan.profile", Text, Built),
    key("gossip_lan.gossip_interval", Duration, Built),
    key("gossip_lan.gossip_nodes", Int, Built),
    key("gossip_lan.probe_interval", Duration, Built),
    key("gossip_lan.probe_timeout", Duration, Built),
    key("gossip_lan.suspicion_mult", Int, Built),
    key("gossip_lan.retransmit_mult", Int, Built),
    key("gossip_wan.profile", Text, Built),
    key("gossip_wan.gossip_interval", Duration, Built),
    key("gossip_wan.gossip_nodes", Int, Built),
    key("gossip_wan.probe_interval", Duration, Built),
    key("gossip_wan.probe_timeout", Duration, Built),
    key("gossip_wan.suspicion_mult", Int, Built),
    key("gossip_wan.retransmit_mult", Int, Built),
    key("disable_coordinates", Bool, Built),
    key("disable_remote_exec", Bool, Built),
    // Settings that limit resources.
    key("limits.http_max_conns_per_client", Int, Built),
    key("limits.https_handshake_timeout", Duration, Built),
    key("limits.request_limits.mode", Text, Built),
    key("limits.request_limits.read_rate", Number, Built),
    key("limits.request_limits.write_rate", Number, Built),
    key("limits.rpc_handshake_timeout", Duration, Built),
    key("limits.rpc_client_timeout", Duration, Built),
    key("limits.rpc_rate", Number, Built),
    key("limits.rpc_max_burst", Int, Built),
    key("limits.rpc_max_conns_per_client", Int, Built),
    key("limits.rpc_max_header_bytes", Int, Later),
    key("limits.grpc_max_conns_per_client", Int, Later),
    key("limits.http_max_request_body_size", Int, Later),
    key("limits.kv_max_value_size", Int, Built),
    key("limits.cache_memory", Int, Built),
    key("limits.disk_reserve", Int, Built),
    key("limits.txn_max_req_len", Int, Built),
    key("cache", Object, Later),
    // Settings for logs and metrics.
    key("log_level", Text, Built),
    key("log_json", Bool, Built),
    key("log_file", Text, Built),
    key("log_rotate_bytes", Int, Built),
    key("log_rotate_duration", Duration, Built),
    key("log_rotate_max_files", Int, Built),
    key("enable_syslog", Bool, Built),
    key("syslog_facility", Text, Built),
    key("audit.enabled", Bool, Built),
    key("audit.sink", Object, Built),
    key("audit.rpc_enabled", Bool, Moot),
    key("enable_debug", Bool, Moot),
    key("telemetry.prometheus_retention_time", Duration, Moot),
    key("telemetry.disable_hostname", Bool, Built),
    key("telemetry.metrics_prefix", Text, Built),
    key("telemetry.statsd_address", Text, Built),
    key("telemetry.statsite_address", Text, Built),
    key("telemetry.dogstatsd_addr", Text, Built),
    key("telemetry.dogstatsd_tags", Texts, Built),
    key("telemetry.filter_default", Bool, Built),
    key("telemetry.prefix_filter", Texts, Built),
    key("telemetry.enable_host_metrics", Bool, Later),
    key("telemetry.certificate", Object, Later),
    key("telemetry.retry_failed_connection", Bool, Moot),
    key("telemetry.disable_per_tenancy_usage_metrics", Bool, Moot),
    key("telemetry.circonus_api_app", Text, Later),
    key("telemetry.circonus_api_token", Text, Later),
    key("telemetry.circonus_api_url", Text, Later),
    key("telemetry.circonus_broker_id", Text, Later),
    key("telemetry.circonus_broker_select_tag", Text, Later),
    key("telemetry.circonus_check_display_name", Text, Later),
    key("telemetry.circonus_check_force_metric_activation", Text, Later),
    key("telemetry.circonus_check_id", Text, Later),
    key("telemetry.circonus_check_instance_id", Text, Later),
    key("telemetry.circonus_check_search_tag", Text, Later),
    key("telemetry.circonus_check_tags", Text, Later),
    key("telemetry.circonus_submission_interval", Text, Later),
    key("telemetry.circonus_submission_url", Text, Later),
    // Settings that other editions of Consul have. They are accepted, because configuration files
    // may contain them.
    key("auto_reload_config", Bool, Built),
    key("cloud", Object, Later),
    key("disable_anonymous_signature", Bool, Moot),
    key("disable_update_check", Bool, Moot),
    key("experiments", Texts, Moot),
    key("license_path", Text, Later),
    key("partition", Text, Later),
    key("reporting", Object, Moot),
    key("snapshot_agent", Object, Later),
    key("primary_gateways", Texts, Later),
    key("primary_gateways_interval", Duration, Later),
    key("use_streaming_backend", Bool, Moot),
    key("rpc.enable_streaming", Bool, Moot),
    key("xds.update_max_per_second", Number, Later),
    // Consul's test kit for Go sets this to the version that the program has printed.
    key("version", Text, Moot),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_unique_and_aliases_lead_somewhere() {
        let mut seen = std::collections::BTreeSet::new();
        for key in all() {
            assert!(seen.insert(key.path), "{} stands twice", key.path);
            if let Alias(target) = key.support {
                assert!(find(target).is_some_and(|key| key.support == Built), "{target}");
            }
            assert!(!is_group(key.path), "{} is both a setting and a group", key.path);
        }
    }
}
