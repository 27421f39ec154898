//! Settings for tests.

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;
use model::acl::AgentTokens;

use crate::config::{
    AclSettings, Config, DnsSettings, JoinSettings, ReloadableSettings, TlsListeners,
};

/// Returns the settings of node `n1`.
pub(crate) fn config() -> Config {
    let local: std::net::IpAddr = [127, 0, 0, 1].into();
    Config {
        node_id: NodeId([1; 16]),
        node_name: "n1".into(),
        datacenter: "dc1".into(),
        domain: "consul".into(),
        alt_domain: String::new(),
        server: true,
        dev: false,
        bind: local,
        advertise: local,
        serf_lan_bind: (local, 8301).into(),
        serf_lan_advertise: (local, 8301).into(),
        cluster_label: String::new(),
        gossip_security: Default::default(),
        serf_wan_port: None,
        federation: Default::default(),
        server_port: 8300,
        http: Vec::new(),
        dns: Vec::new(),
        dns_tls: Vec::new(),
        dns_https: Vec::new(),
        grpc_port: None,
        sidecar_ports: None,
        connect_enabled: true,
        denies_without_intention: false,
        data_dir: None,
        bootstrap: true,
        bootstrap_expect: 0,
        non_voter: false,
        join: JoinSettings {
            addresses: Vec::new(),
            interval: Duration::from_secs(30),
            attempts_max: 0,
        },
        rejoin_after_leave: false,
        reconnect_timeout: Duration::from_secs(72 * 3600),
        cache_key_prefixes: Vec::new(),
        last_known: crate::config::LastKnownSettings::default(),
        use_peers: false,
        trust_peers: false,
        adapters: Vec::new(),
        adapter_ports: Vec::new(),
        enable_script_checks: false,
        enable_local_script_checks: false,
        docker_host: String::new(),
        containers: None,
        check_update_interval: Duration::from_secs(300),
        check_output_bytes_max: 4096,
        default_query_time: Duration::from_secs(300),
        max_query_time: Duration::from_secs(600),
        rpc_hold_timeout: Duration::from_secs(7),
        kv_value_bytes_max: 512 << 10,
        txn_body_bytes_max: 512 << 10,
        http_max_header_bytes: 1 << 20,
        http_access: crate::config::HttpAccess::default(),
        rpc_handshake_timeout: Duration::from_secs(5),
        discovery_max_stale: Duration::ZERO,
        last_known_good_max_age: Duration::from_secs(72 * 3600),
        disable_http_unprintable_char_filter: false,
        disable_coordinates: false,
        remote_exec: false,
        ui: None,
        leave_drain_time: Duration::from_secs(5),
        acl: AclSettings::default(),
        tls: TlsListeners::default(),
        reloadable: reloadable(),
    }
}

/// Returns settings without services and checks.
pub(crate) fn reloadable() -> ReloadableSettings {
    ReloadableSettings {
        log_level: "info".into(),
        services: Vec::new(),
        checks: Vec::new(),
        templates: Default::default(),
        node_meta: BTreeMap::new(),
        discard_check_output: false,
        dns: DnsSettings::default(),
        protection_threshold: Default::default(),
        http_response_headers: BTreeMap::new(),
        http_max_conns_per_client: 100,
        rpc_limits: Default::default(),
        gossip_lan: gossip::Timing::lan(),
        gossip_wan: gossip::Timing::of(gossip::TimingProfile::Wan),
        advertise_reconnect_timeout: None,
        tokens: AgentTokens::default(),
        https: None,
        check_tls: Default::default(),
    }
}
