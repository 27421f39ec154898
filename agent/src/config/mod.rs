//! Settings of an agent. The binary has already parsed and checked them and filled in defaults.
//!
//! Nearly all modules import this one, so it imports only modules that import no others.

mod containers;
mod http_access;
mod templates;
mod vault;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use cluster::{AclSettings, AnswerLimits, LastKnownSettings};
use cluster::{ClusterSettings, RpcLimits};
pub use gossip::JoinSettings;
use gossip::{PoolSecurity, Timing};
pub use listener::HttpListen;
use listener::HttpsTls;
use model::NodeId;
use model::acl::AgentTokens;
pub use model::acl::DownPolicy;
use model::catalog::protection::HealthyThreshold;
use model::text::network::IpNetwork;
use tls::{ClientTls, Credentials};

pub use self::containers::ContainerSettings;
pub use self::http_access::HttpAccess;
pub use self::templates::{
    CommandEnvironment, ReloadCommand, TemplateDefinition, TemplateDestination, TemplateSettings,
    TemplateWait,
};
pub use self::vault::{VaultClientSettings, VaultCredential, VaultLogin, VaultTiming};
use crate::definition::{CheckDefinition, ServiceDefinition, SidecarPorts};

/// Settings that cannot change while the process runs.
#[derive(Debug, Clone)]
pub struct Config {
    /// Id of the node.
    pub node_id: NodeId,
    /// Name of the node.
    pub node_name: String,
    /// Name of the datacenter, in lower case.
    pub datacenter: String,
    /// DNS domain in lower case, without leading or trailing dot, such as `consul`.
    pub domain: String,
    /// Alternative DNS domain; empty if there is none.
    pub alt_domain: String,
    /// Whether this process also runs a server.
    pub server: bool,
    /// Whether the agent runs with `-dev` and stores nothing on disk.
    pub dev: bool,
    /// Address to bind for cluster traffic.
    pub bind: IpAddr,
    /// Address announced to other nodes.
    pub advertise: IpAddr,
    /// Address on which gossip listens (UDP and TCP).
    pub serf_lan_bind: SocketAddr,
    /// Gossip address announced to other nodes.
    pub serf_lan_advertise: SocketAddr,
    /// Label of the cluster. Nodes with different labels ignore each other.
    pub cluster_label: String,
    /// Encryption keys of gossip, and the networks to which the addresses of members must belong.
    pub gossip_security: PoolSecurity,
    /// Port that servers announce as `wan_join_port`; `None` without a WAN pool.
    pub serf_wan_port: Option<u16>,
    /// Settings for several datacenters.
    pub federation: FederationSettings,
    /// RPC port of the server in this process, announced in its gossip tags.
    pub server_port: u16,
    /// HTTP listeners; empty if HTTP is disabled.
    pub http: Vec<HttpListen>,
    /// DNS listeners (UDP and TCP); empty if DNS is disabled.
    pub dns: Vec<SocketAddr>,
    /// Listeners for DNS over TLS.
    pub dns_tls: Vec<SocketAddr>,
    /// Listeners for DNS over HTTPS.
    pub dns_https: Vec<SocketAddr>,
    /// gRPC port to announce; `None` if gRPC is disabled.
    pub grpc_port: Option<u16>,
    /// Ports for sidecar services that name none.
    pub sidecar_ports: SidecarPorts,
    /// Whether `connect` is enabled in the settings of this node.
    pub connect_enabled: bool,
    /// Whether `default_intention_policy` is `deny` in the settings of this node.
    pub denies_without_intention: bool,
    /// Data directory; `None` with `-dev`.
    pub data_dir: Option<PathBuf>,
    /// Whether to announce the gossip tag `bootstrap=1`.
    pub bootstrap: bool,
    /// Value of the gossip tag `expect`; 0 for no tag.
    pub bootstrap_expect: u32,
    /// Whether the server never votes. Announced as `nonvoter=1` and `read_replica=1`.
    pub non_voter: bool,
    /// How to find the cluster at start.
    pub join: JoinSettings,
    /// Whether to rejoin known peers even after an intentional leave.
    pub rejoin_after_leave: bool,
    /// How long failed members are remembered before they are removed.
    pub reconnect_timeout: Duration,
    /// Names of the protocol adapters that have a port.
    pub adapters: Vec<&'static str>,
    /// The ports of these adapters.
    pub adapter_ports: Vec<AdapterPort>,
    /// Whether to allow script checks from any source: the HTTP API and configuration files.
    pub enable_script_checks: bool,
    /// Whether script checks from configuration files are allowed.
    pub enable_local_script_checks: bool,
    /// Address of Docker, as in the variable `DOCKER_HOST`. Empty for its usual socket.
    pub docker_host: String,
    /// How to register containers; `None` if the agent registers none.
    pub containers: Option<ContainerSettings>,
    /// Maximum delay before a new output of a check is sent to the catalog if the status of the
    /// check stays the same. 0 means no delay.
    pub check_update_interval: Duration,
    /// Maximum output kept for a check, in bytes.
    pub check_output_bytes_max: usize,
    /// Wait time of a blocking query that does not specify one.
    pub default_query_time: Duration,
    /// Maximum wait time of a blocking query.
    pub max_query_time: Duration,
    /// Maximum time that a request waits for a leader.
    pub rpc_hold_timeout: Duration,
    /// Maximum size of a value in the key-value store, in bytes.
    pub kv_value_bytes_max: usize,
    /// Maximum size of the body of a transaction request, in bytes. If
    /// [`Config::kv_value_bytes_max`] is larger, that limit applies instead.
    pub txn_body_bytes_max: usize,
    /// Maximum size of the head of an HTTP request, in bytes.
    pub http_max_header_bytes: usize,
    /// Access rules of the HTTP server: blocked paths, clients that may write, and the maximum
    /// number of connections.
    pub http_access: HttpAccess,
    /// Maximum time for the handshake of an RPC connection.
    pub rpc_handshake_timeout: Duration,
    /// Maximum staleness of catalog and health answers. If it is not 0, catalog and health requests
    /// that specify no consistency mode use `stale` reads.
    pub discovery_max_stale: Duration,
    /// While no server can be reached, a client agent answers from stored data. This is the maximum
    /// age of that data. 0 if the agent stores none.
    pub last_known_good_max_age: Duration,
    /// How much of that data a client agent stores.
    pub last_known: LastKnownSettings,
    /// Prefixes of the keys that can be read during an outage. Unless the list is empty, bound
    /// prefixes count too.
    pub cache_key_prefixes: Vec<String>,
    /// Whether agents tell each other about instances while no server can be reached.
    pub use_peers: bool,
    /// Whether the new instances of other agents need no evidence that they were allowed.
    pub trust_peers: bool,
    /// Whether unprintable characters are allowed in keys and paths.
    pub disable_http_unprintable_char_filter: bool,
    /// Whether to disable network coordinates. The agent then sends none to the servers, and does
    /// not sort responses by distance.
    pub disable_coordinates: bool,
    /// Whether to run programs for `muster exec`.
    pub remote_exec: bool,
    /// How to serve the web UI; `None` if it is disabled.
    pub ui: Option<UiSettings>,
    /// How long a leaving agent continues to answer requests.
    pub leave_drain_time: Duration,
    /// Settings of access control.
    pub acl: AclSettings,
    /// HTTPS listeners.
    pub tls: TlsListeners,
    /// Settings that a reload may change.
    pub reloadable: ReloadableSettings,
}

impl Config {
    /// Returns the settings that the crate `cluster` needs.
    pub(crate) fn cluster(&self) -> ClusterSettings {
        ClusterSettings {
            node_name: self.node_name.clone(),
            datacenter: model::rpc::datacenter_name(&self.datacenter),
            translate_wan_addrs: self.federation.translate_wan_addrs,
            server: self.server,
            data_dir: self.data_dir.clone(),
            last_known_good_max_age: self.last_known_good_max_age,
            last_known: self.last_known,
            acl: self.acl,
        }
    }
}

/// Settings of the web UI.
#[derive(Debug, Clone)]
pub struct UiSettings {
    /// Path of the UI, with a slash at both ends.
    pub path: String,
    /// Folder whose files are served instead of those in the program.
    pub dir: Option<PathBuf>,
    /// The manual that the UI shows.
    pub manual: Manual,
}

/// The manual. The binary provides it, so that a changed page does not rebuild this crate.
#[derive(Debug, Clone, Copy)]
pub struct Manual {
    /// Returns a page as JSON, a picture or an example, by its path.
    pub file: fn(&str) -> Option<Vec<u8>>,
    /// Returns the sections that contain some words, as JSON.
    pub search: fn(&str) -> Vec<u8>,
}

/// Listeners that use TLS.
#[derive(Debug, Clone)]
pub struct TlsListeners {
    /// HTTPS listeners; empty if HTTPS is disabled.
    pub https: Vec<HttpListen>,
    /// Maximum time for the TLS handshake of an HTTPS connection.
    pub handshake_timeout: Duration,
}

impl Default for TlsListeners {
    fn default() -> Self {
        Self { https: Vec::new(), handshake_timeout: Duration::from_secs(5) }
    }
}

/// A port of a protocol adapter, as its clients see it.
#[derive(Debug, Clone)]
pub struct AdapterPort {
    /// Name of the adapter.
    pub protocol: &'static str,
    /// The address at which clients reach the port.
    pub address: SocketAddr,
    /// Whether the port is open on all other addresses of the machine too.
    pub has_all_addresses: bool,
    /// The namespace of clients that name none.
    pub namespace: model::Name,
    /// Whether clients must use TLS.
    pub tls: bool,
    /// Whether the credentials of a client can choose another namespace.
    pub serves_teams: bool,
}

/// Settings for several datacenters.
#[derive(Debug, Clone, Default)]
pub struct FederationSettings {
    /// Name of the primary datacenter; empty if our datacenter is the primary one.
    pub primary_datacenter: String,
    /// Whether answers about another datacenter contain the addresses that clients in our
    /// datacenter can reach.
    pub translate_wan_addrs: bool,
    /// Address announced to other datacenters. `None` if it is the same as the address announced in
    /// our own datacenter.
    pub advertise_wan: Option<IpAddr>,
    /// Addresses of the node in addition to the announced ones, by tag.
    pub tagged_addresses: BTreeMap<String, String>,
    /// The WAN pool; `None` on client agents, and if it is off.
    pub pool: Option<WanPool>,
}

/// Settings of the WAN pool, whose members are the servers of all datacenters.
#[derive(Debug, Clone)]
pub struct WanPool {
    /// Address on which the gossip of the WAN pool listens.
    pub bind: SocketAddr,
    /// Gossip address of the WAN pool that is announced to other servers.
    pub advertise: SocketAddr,
    /// Networks to which the addresses of members must belong. An empty list allows all addresses.
    pub allowed: Vec<IpNetwork>,
    /// How to find servers of other datacenters.
    pub join: JoinSettings,
    /// How long failed members are remembered before they are removed.
    pub reconnect_timeout: Duration,
    /// Whether the server refuses to start if it cannot bind the port of the WAN pool. False if no
    /// setting asks for the pool. Another program may then be using the port.
    pub required: bool,
}

/// Settings that a reload may change.
#[derive(Debug, Clone)]
pub struct ReloadableSettings {
    /// Log level: trace, debug, info, warn or error.
    pub log_level: String,
    /// Services defined in configuration files, with their checks.
    pub services: Vec<ServiceDefinition>,
    /// Checks that configuration files define on their own, not as part of a service.
    pub checks: Vec<CheckDefinition>,
    /// Templates that the agent renders.
    pub templates: TemplateSettings,
    /// Metadata of the node, without the entries that the agent adds.
    pub node_meta: BTreeMap<String, String>,
    /// Whether to discard the output of checks.
    pub discard_check_output: bool,
    /// Settings of DNS responses.
    pub dns: DnsSettings,
    /// Protection threshold that this agent applies to services without a threshold of their own.
    pub protection_threshold: HealthyThreshold,
    /// Headers added to every HTTP response.
    pub http_response_headers: BTreeMap<String, String>,
    /// Maximum number of HTTP connections from one client address.
    pub http_max_conns_per_client: usize,
    /// Limits for the requests that clients of the agent cause at the servers.
    pub rpc_limits: RpcLimits,
    /// Timing of gossip in the LAN pool.
    pub gossip_lan: Timing,
    /// Timing of gossip in the WAN pool.
    pub gossip_wan: Timing,
    /// How long other nodes remember this node after it failed. `None` if each node uses its own
    /// setting.
    pub advertise_reconnect_timeout: Option<Duration>,
    /// Tokens that the agent uses.
    pub tokens: AgentTokens,
    /// Certificate of the HTTPS listeners; `None` if HTTPS is disabled or has no certificate.
    pub https: Option<HttpsTls>,
    /// TLS settings of checks.
    pub check_tls: Arc<CheckTls>,
}

impl ReloadableSettings {
    /// Takes the certificate of the `old` settings if the new ones have none, because the HTTPS
    /// listeners stay open until a restart.
    pub(crate) fn keep_certificate(&mut self, old: &ReloadableSettings) {
        if self.https.is_none() {
            self.https.clone_from(&old.https);
        }
    }
}

/// TLS settings of checks.
#[derive(Debug, Default)]
pub struct CheckTls {
    /// Trusted authorities, and the certificate that the agent shows.
    pub trust: ClientTls,
    /// Replaces `trust` for checks without `tls_server_name`. It accepts a certificate for the agent's name
    /// too, because Consul before 1.17 requires that one.
    pub trust_with_agent_name: Option<ClientTls>,
}

/// Settings of DNS responses.
#[derive(Debug, Clone)]
pub struct DnsSettings {
    /// Whether any server may answer, not only the leader.
    pub allow_stale: bool,
    /// Maximum staleness of an answer from a server that is not the leader.
    pub max_stale: Duration,
    /// TTL of the records in answers about nodes.
    pub node_ttl: Duration,
    /// TTL of service records, by service name. The key `*` applies to all services, and a key such
    /// as `web*` to all services whose names begin with `web`.
    pub service_ttl: BTreeMap<String, Duration>,
    /// Whether to omit instances with status warning. Critical instances are always omitted.
    pub only_passing: bool,
    /// Whether to set the TC bit when a response is truncated.
    pub enable_truncate: bool,
    /// Maximum number of answers in a UDP response to a client that accepts no more than 512 bytes.
    /// Clients that announce a larger size with EDNS have no such limit.
    pub udp_answer_limit: usize,
    /// Maximum number of address records in a response; 0 for no limit.
    pub a_record_limit: usize,
    /// Whether to disable name compression.
    pub disable_compression: bool,
    /// Whether to add TXT records with node metadata.
    pub node_meta_txt: bool,
    /// SOA fields in seconds: refresh, retry, expire and minimum TTL.
    pub soa: (u32, u32, u32, u32),
    /// DNS servers to ask about names outside of our domains. If there are none, such queries are
    /// refused.
    pub recursors: Vec<SocketAddr>,
    /// Order in which the recursors are asked.
    pub recursor_strategy: RecursorStrategy,
    /// How long to wait for one recursor before the next one is asked.
    pub recursor_timeout: Duration,
    /// Certificate for DNS over TLS and HTTPS.
    pub certificate: Option<Credentials>,
}

/// Order in which the recursors are asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecursorStrategy {
    /// In the configured order.
    Sequential,
    /// In a new random order for each query.
    Random,
}

impl Default for DnsSettings {
    fn default() -> Self {
        Self {
            allow_stale: true,
            max_stale: Duration::from_secs(10 * 365 * 24 * 3600),
            node_ttl: Duration::ZERO,
            service_ttl: BTreeMap::new(),
            only_passing: false,
            enable_truncate: false,
            udp_answer_limit: 3,
            a_record_limit: 0,
            disable_compression: false,
            node_meta_txt: true,
            soa: (3600, 600, 86_400, 0),
            recursors: Vec::new(),
            recursor_strategy: RecursorStrategy::Sequential,
            recursor_timeout: Duration::from_secs(2),
            certificate: None,
        }
    }
}
