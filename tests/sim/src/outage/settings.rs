//! The settings of the simulated agents. They are the defaults of the binary, except that there is no
//! WAN pool and no reserve on the disk.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use adapter::{Adapter, AdapterSettings, EnabledAdapter, ListenerSettings};
use agent::config::{AclSettings, AdapterPort, HttpListen, JoinSettings, ReloadableSettings};
use gossip::{PoolSecurity, Timing, TimingProfile};
use model::acl::AgentTokens;
use model::gossip::keyring::GossipKey;
use model::row::SecretV1;
use model::{DEFAULT_NAMESPACE, NodeId};
use node::NodeConfig;
use rt::net::SourceFilter;
use server::config::ConnectCaSettings;
use server::{AclConfig, BootstrapMode};

use super::scenario::{AgentId, OutageScenario};
use super::tokens::{TokenPlan, TokenUser};

pub(super) const CONSUL_PORT: u16 = 8500;
pub(super) const DNS_PORT: u16 = 8600;
pub(super) const NACOS_PORT: u16 = 8848;
pub(super) const NACOS_GRPC_PORT: u16 = 9848;
pub(super) const EUREKA_PORT: u16 = 8761;
pub(super) const POLARIS_PORT: u16 = 8091;
const RPC_PORT: u16 = 8300;
const GOSSIP_PORT: u16 = 8301;

const THREE_DAYS: Duration = Duration::from_secs(72 * 3_600);

pub(super) fn node_id(id: AgentId) -> NodeId {
    NodeId([id as u8 + 1; 16])
}

/// Returns the settings for one start of an agent.
pub(super) fn node_config(
    scenario: &OutageScenario,
    id: AgentId,
    ip: IpAddr,
    data_dir: &Path,
    is_first_start: bool,
) -> NodeConfig {
    let adapters: [(&'static dyn Adapter, u16); 3] = [
        (&nacos::NacosAdapter, NACOS_PORT),
        (&eureka::EurekaAdapter, EUREKA_PORT),
        (&polaris::PolarisAdapter, POLARIS_PORT),
    ];
    let adapters = adapters.map(|(adapter, port)| EnabledAdapter {
        adapter,
        settings: AdapterSettings::default(),
        listener: ListenerSettings {
            addresses: vec![ip],
            port,
            namespace: scenario.namespace.unwrap_or(DEFAULT_NAMESPACE).into(),
            token: "".into(),
            tls: false,
        },
        port_setting: format!("ports.{}", adapter.protocol().name()),
    });
    let agent = agent_config(scenario, id, ip, data_dir, &adapters);
    NodeConfig {
        server: id
            .is_server()
            .then(|| server_config(&agent, TokenPlan::of(scenario), is_first_start)),
        agent,
        adapters: adapters.into(),
        adapter_connections_max: 10_000,
        rpc_tls: tls::RpcTls::off(),
        auto_encrypt: None,
    }
}

fn agent_config(
    scenario: &OutageScenario,
    id: AgentId,
    ip: IpAddr,
    data_dir: &Path,
    adapters: &[EnabledAdapter],
) -> agent::Config {
    let gossip_address = |ip| SocketAddr::new(ip, GOSSIP_PORT);
    let key = GossipKey::new(&[7; 32]).ok().filter(|_| scenario.has_gossip_key);
    // Servers with ACLs and without a key form a cluster only if their settings name a network.
    let sources = SourceFilter::new([ip]);
    let adapter_port = |it: &EnabledAdapter| AdapterPort {
        protocol: it.adapter.protocol().name(),
        address: it.listener.address(ip),
        has_all_addresses: false,
        namespace: it.listener.namespace.clone(),
        tls: false,
        serves_teams: false,
    };
    agent::Config {
        node_id: node_id(id),
        node_name: id.to_string(),
        datacenter: "dc1".into(),
        domain: "consul".into(),
        alt_domain: String::new(),
        server: id.is_server(),
        dev: false,
        bind: ip,
        advertise: ip,
        serf_lan_bind: gossip_address(ip),
        serf_lan_advertise: gossip_address(ip),
        cluster_label: String::new(),
        gossip_security: PoolSecurity {
            keys: key.into_iter().collect(),
            sources,
            ..Default::default()
        },
        serf_wan_port: None,
        federation: Default::default(),
        server_port: RPC_PORT,
        http: vec![HttpListen::Tcp(SocketAddr::new(ip, CONSUL_PORT))],
        dns: Vec::new(),
        dns_tls: Vec::new(),
        dns_https: Vec::new(),
        grpc_port: None,
        sidecar_ports: None,
        connect_enabled: true,
        denies_without_intention: false,
        data_dir: Some(data_dir.to_owned()),
        bootstrap: false,
        bootstrap_expect: if id.is_server() { 3 } else { 0 },
        non_voter: false,
        join: JoinSettings {
            addresses: AgentId::SERVERS
                .map(|server| gossip_address(server.first_ip()).to_string())
                .into(),
            interval: Duration::from_secs(30),
            attempts_max: 0,
        },
        rejoin_after_leave: false,
        reconnect_timeout: THREE_DAYS,
        adapters: adapters.iter().map(|it| it.adapter.protocol().name()).collect(),
        adapter_ports: adapters.iter().map(adapter_port).collect(),
        enable_script_checks: false,
        enable_local_script_checks: false,
        docker_host: String::new(),
        containers: None,
        check_update_interval: Duration::from_secs(300),
        check_output_bytes_max: 4_096,
        default_query_time: Duration::from_secs(300),
        max_query_time: Duration::from_secs(600),
        rpc_hold_timeout: Duration::from_secs(7),
        kv_value_bytes_max: 512 << 10,
        txn_body_bytes_max: 512 << 10,
        http_max_header_bytes: 1 << 20,
        http_access: Default::default(),
        rpc_handshake_timeout: Duration::from_secs(5),
        discovery_max_stale: Duration::ZERO,
        last_known_good_max_age: THREE_DAYS,
        last_known: Default::default(),
        cache_key_prefixes: vec!["config/".to_owned()],
        use_peers: true,
        trust_peers: false,
        disable_http_unprintable_char_filter: false,
        disable_coordinates: false,
        remote_exec: false,
        ui: None,
        leave_drain_time: Duration::from_secs(5),
        acl: AclSettings {
            enabled: scenario.has_acls,
            default_allow: !scenario.has_acls,
            ..AclSettings::default()
        },
        tls: Default::default(),
        reloadable: reloadable(TokenPlan::of(scenario), id),
    }
}

fn reloadable(tokens: TokenPlan, id: AgentId) -> ReloadableSettings {
    let secret = |user| SecretV1((*tokens.secret(user)).into());
    ReloadableSettings {
        log_level: "info".into(),
        services: Vec::new(),
        checks: Vec::new(),
        templates: Default::default(),
        node_meta: BTreeMap::new(),
        discard_check_output: false,
        dns: Default::default(),
        protection_threshold: Default::default(),
        http_response_headers: BTreeMap::new(),
        http_max_conns_per_client: 200,
        rpc_limits: Default::default(),
        gossip_lan: Timing::lan(),
        gossip_wan: Timing::of(TimingProfile::Wan),
        advertise_reconnect_timeout: None,
        tokens: AgentTokens {
            agent: secret(TokenUser::Agent(id)),
            dns: secret(TokenUser::Dns),
            ..AgentTokens::default()
        },
        https: None,
        check_tls: Default::default(),
    }
}

fn server_config(agent: &agent::Config, tokens: TokenPlan, is_first_start: bool) -> server::Config {
    let address = SocketAddr::new(agent.bind, RPC_PORT);
    server::Config {
        node_id: agent.node_id,
        node_id_is_new: is_first_start,
        node_name: agent.node_name.clone(),
        datacenter: agent.datacenter.clone(),
        rpc_bind: address,
        rpc_advertise: address,
        data_dir: agent.data_dir.clone(),
        bootstrap: BootstrapMode::Expect(agent.bootstrap_expect),
        raft_multiplier: 1,
        raft_snapshot_threshold: rt::Tunable::new(16_384),
        raft_trailing_logs: rt::Tunable::new(10_240),
        rpc_hold_timeout: agent.rpc_hold_timeout,
        client_limits: Default::default(),
        rpc_handshake_timeout: agent.rpc_handshake_timeout,
        session_ttl_min: Duration::from_secs(10),
        session_grace_period: Duration::from_secs(8),
        kv_value_bytes_max: agent.kv_value_bytes_max,
        protection_threshold: Default::default(),
        leave_drain_time: agent.leave_drain_time,
        reconnect_timeout: agent.reconnect_timeout,
        non_voter: false,
        autopilot: Default::default(),
        // The keys of the authority come from the system's random source. Grants need them, and only
        // their signatures differ between two runs.
        connect: Some(ConnectCaSettings { cluster_id: None, config: Default::default() }),
        disk_reserve_bytes: 0,
        grpc_port: None,
        acl: AclConfig {
            enabled: agent.acl.enabled,
            default_allow: agent.acl.default_allow,
            initial_management: SecretV1((*tokens.secret(TokenUser::Manager)).into()),
            ..AclConfig::default()
        },
        config_entries: Default::default(),
        tls: tls::RpcTls::off(),
        peer_policy: Default::default(),
        audit: None,
        master_keys: Default::default(),
        snapshot_schedule: None,
        undo: Default::default(),
        agent_facts: Default::default(),
        znode_services: Vec::new(),
    }
}
