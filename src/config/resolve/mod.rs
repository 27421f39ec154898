//! Checks the settings, applies defaults, and builds `agent::Config` and `server::Config`.
//!
//! Each part of the settings has its own module:
//!
//! | module | settings |
//! |---|---|
//! | [`node`] | what the agent and the server of a node share: name, datacenter, data directory |
//! | [`role`] | whether the node runs a server, bootstraps a cluster, and votes |
//! | [`ports`] | ports |
//! | [`addresses`] | addresses to listen on and to advertise |
//! | [`protocols`] | ports, addresses and blocks of the protocol adapters |
//! | [`limits`] | maximum sizes and times that the agent and the server share, and rate limits |
//! | [`agent_config`] | all other settings of the agent |
//! | [`server_config`] | all other settings of the server |
//! | [`reloadable`] | settings that can change while the agent runs |
//! | [`discovery`] | `discovery` |
//! | [`dns`] | domains and `dns_config` |
//! | [`gossip`] | encryption and other protection of gossip |
//! | [`pace`] | `gossip_lan`, `gossip_wan` |
//! | [`acl`] | access control: `acl` |
//! | [`access`] | access to the HTTP API and its connection limit |
//! | [`config_entries`] | `config_entries` |
//! | [`connect`] | `connect` |
//! | [`containers`] | `containers` |
//! | [`auto_encrypt`] | `auto_encrypt`: certificates from the servers |
//! | [`tls`] | `tls`: certificates of RPC, HTTPS and checks |
//! | [`files`] | paths of files that the agent creates |
//! | [`logs`] | the log file and syslog |
//! | [`audit`] | `audit`: the file of the audit log |
//! | [`master_keys`] | `appconfig.master_key_file` |
//! | [`telemetry`] | names of metrics, and the systems that they are sent to |
//! | [`tunables`] | numbers that a reload changes while other tasks use them |
//! | [`schedule`] | `snapshot_schedule` |
//! | [`undo`] | `undo` |
//! | [`ui`] | `ui_config`: the web UI |
//! | [`wan`] | several datacenters: the WAN pool and the addresses for other datacenters |
//! | [`znode_services`] | `znode_services`: Dubbo and Curator in the catalog |

mod access;
mod acl;
mod addresses;
mod agent_config;
mod audit;
mod auto_encrypt;
mod config_entries;
mod connect;
mod containers;
mod discovery;
mod dns;
mod files;
mod gossip;
mod limits;
mod logs;
mod master_keys;
mod node;
mod pace;
mod ports;
mod protocols;
mod reloadable;
mod role;
mod schedule;
mod server_config;
mod telemetry;
mod tls;
mod tunables;
mod ui;
mod undo;
mod wan;
mod znode_services;

use std::path::PathBuf;
use std::sync::Arc;

use ::tls::{RpcTls, RpcTlsSource};
use adapter::EnabledAdapter;
use agent::telemetry::MetricNaming;
use agent::telemetry::push::Destination;
use client::watch::WatchDefinition;
use model::NodeId;
use model::row::ConfigEntryV1;
use model::text::url::without_password;
use server::{BootstrapMode, ClientLimitSettings, ClientLimits, ConfigEntrySource, MasterKeys};
use tokio::sync::watch;

use self::config_entries::read as bootstrap_entries;
use self::node::NodeSettings;
use self::reloadable::watches;
pub(crate) use self::tls::listener_lifetimes;
pub(crate) use self::tunables::Tunables;
pub(crate) use rt::os::host_name;

use super::interface::{self, InterfaceAddress};
use super::tree::SettingsTree;
use crate::log::{FileSettings, OutputSettings};

/// Properties of this machine on which defaults and templates depend.
#[derive(Debug, Clone)]
pub(crate) struct MachineFacts {
    host_name: String,
    pub(super) interfaces: Vec<InterfaceAddress>,
    /// Maximum number of files and connections that this process may have open.
    open_files: usize,
}

impl MachineFacts {
    /// Returns a machine without network interfaces, whose name is `host`.
    #[cfg(test)]
    pub(super) fn fake() -> Self {
        Self { host_name: "host".to_owned(), interfaces: Vec::new(), open_files: 1_000 }
    }

    /// Reads the properties from the operating system.
    pub(crate) fn here() -> Result<Self, String> {
        Ok(Self {
            host_name: host_name(),
            interfaces: interface::interfaces()?,
            open_files: rt::raise_open_files(),
        })
    }
}

/// Everything that the process needs to start.
#[derive(Debug)]
pub(crate) struct Settings {
    /// Settings of the agent, which every node runs.
    pub(crate) agent: agent::Config,
    /// Settings of the server. `None` if this node runs no server.
    pub(crate) server: Option<server::Config>,
    /// The listeners of the protocol adapters.
    pub(crate) adapters: Vec<EnabledAdapter>,
    /// Maximum number of connections of all adapters together.
    pub(crate) adapter_connections_max: usize,
    /// TLS of RPC, for the server and for connections to servers.
    pub(crate) rpc_tls: RpcTlsSource,
    /// Replaces [`Settings::rpc_tls`] after a reload.
    pub(crate) rpc_tls_sender: watch::Sender<Arc<RpcTls>>,
    /// Replaces `config_entries` of the server after a reload.
    pub(crate) config_entries: watch::Sender<Vec<ConfigEntryV1>>,
    /// Limits for the clients of the server.
    pub(crate) client_limit_settings: ClientLimitSettings,
    /// Changes these limits after a reload. `None` if the node runs no server.
    pub(crate) client_limits: Option<ClientLimits>,
    /// The master keys of the server, which a reload replaces. Empty if the node runs no server.
    pub(crate) master_keys: MasterKeys,
    /// Names for the certificate that this agent gets from the servers. `None` if it requests no
    /// certificate.
    pub(crate) auto_encrypt: Option<::node::CertificateNames>,
    /// File for the process id.
    pub(crate) pid_file: Option<PathBuf>,
    /// The memory of all caches, in bytes.
    pub(crate) cache_memory: usize,
    /// Whether SIGTERM makes the agent leave the cluster.
    pub(crate) leave_on_terminate: bool,
    /// Whether SIGINT ends the agent without leaving the cluster.
    pub(crate) skip_leave_on_interrupt: bool,
    /// Whether to log as JSON.
    pub(crate) log_json: bool,
    /// Where the log is written besides stdout.
    pub(crate) log_outputs: OutputSettings,
    /// The file of the server's audit log.
    pub(crate) audit_file: Option<FileSettings>,
    /// Names of the metrics.
    pub(crate) naming: MetricNaming,
    /// Systems that get the metrics.
    pub(crate) metrics_destinations: Vec<Destination>,
    /// Numbers that a reload changes. The agent and the server read the same copy of them.
    pub(crate) tunables: Tunables,
    /// Whether changed files cause a reload.
    pub(crate) auto_reload: bool,
    /// Watches that the agent itself runs.
    pub(crate) watches: Vec<WatchDefinition>,
    /// Warnings for the operator, one line each.
    pub(crate) warnings: Vec<String>,
}

impl Settings {
    /// Makes a server wait until an existing cluster adds it, instead of bootstrapping a new
    /// cluster. Returns whether the server would otherwise have bootstrapped a cluster.
    pub(crate) fn wait_to_be_added(&mut self) -> bool {
        (self.agent.bootstrap, self.agent.bootstrap_expect) = (false, 0);
        self.server.as_mut().is_some_and(|server| {
            std::mem::replace(&mut server.bootstrap, BootstrapMode::Wait) != BootstrapMode::Wait
        })
    }
}

/// Checks the settings and applies defaults. The function `node_id` receives the configured id, if
/// there is one, and returns the node's id. It is called after all checks, because it locks the
/// data directory and may write to it.
///
/// An error that names a setting by its full path gets the file and line of this setting here.
/// Errors without such a name use [`SettingsTree::locate_at`].
pub(crate) fn build(
    tree: &SettingsTree,
    dev: bool,
    machine: &MachineFacts,
    node_id: impl FnOnce(Option<&str>) -> Result<NodeId, String>,
) -> Result<Settings, String> {
    read(tree, dev, machine, node_id).map_err(|error| without_passwords(&tree.locate(error)))
}

/// Hides the passwords of the URLs in a message. Any setting may have been given a URL by mistake.
fn without_passwords(message: &str) -> String {
    let words = message.split_inclusive(' ');
    words
        .map(|word| if word.contains("://") { without_password(word) } else { word.into() })
        .collect()
}

fn read(
    tree: &SettingsTree,
    dev: bool,
    machine: &MachineFacts,
    node_id: impl FnOnce(Option<&str>) -> Result<NodeId, String>,
) -> Result<Settings, String> {
    let mut warnings = tree.warnings.clone();
    let node = NodeSettings::read(tree, dev, machine, &mut warnings)?;
    let mut agent = agent_config::read(tree, &node, machine, &mut warnings)?;
    let mut server = server_config::read(tree, &node, &mut warnings)?;
    let watches = watches(tree)?;
    if let Some(first) = tree.blocks("watches").first()
        && agent.http.is_empty()
        && agent.tls.https.is_empty()
    {
        let text = "watches need the agent's HTTP API; set ports.http or ports.https to a port";
        return Err(format!("{}: {text}", first.origin()));
    }
    let adapters = protocols::read(tree, &machine.interfaces, &mut warnings)?;
    let adapter_connections_max =
        protocols::share_with(tree, &adapters, &node.rpc_tls, &mut agent, &mut warnings)?;
    addresses::check_collisions(tree, &mut agent, server.as_ref(), &adapters, &mut warnings)?;
    let (rpc_tls_sender, rpc_tls) = watch::channel(Arc::clone(&node.rpc_tls));
    tls::warn_of_expiry(&rpc_tls.borrow(), &agent.reloadable, &mut warnings);
    let has_key = gossip::is_encrypted(&agent.gossip_security, node.data_dir.as_deref());
    if server.is_some() && !dev && !has_key {
        warnings.extend(master_keys::plain_rpc_warning(tree, &rpc_tls.borrow()));
    }
    let (config_entries, entry_source) = watch::channel(bootstrap_entries(tree, &mut warnings)?);
    let log_outputs = logs::outputs(tree)?;
    let log_file = log_outputs.file.as_ref().map(FileSettings::file);
    files::check(tree, log_file.as_deref(), agent.http.iter().chain(&agent.tls.https))?;
    let audit_file = audit::read(tree, node.role.server, &mut warnings)?;
    if let Some(file) = &audit_file {
        files::check_audit_log(tree, &file.file(), log_file.as_deref())?;
    }
    let naming = telemetry::naming(tree, &mut warnings);
    let metrics_destinations = telemetry::destinations(tree)?;
    agent.node_id = node_id(node::configured_id(tree)?)?;
    if let Some(server) = &mut server {
        server.node_id = agent.node_id;
        server.config_entries = ConfigEntrySource(entry_source);
    }
    Ok(Settings {
        adapters,
        adapter_connections_max,
        rpc_tls,
        rpc_tls_sender,
        config_entries,
        client_limit_settings: node.limits.clients,
        client_limits: server.as_ref().map(|server| server.client_limits.clone()),
        master_keys: server.as_ref().map(|server| server.master_keys.clone()).unwrap_or_default(),
        auto_encrypt: node.auto_encrypt,
        cache_memory: limits::cache_memory(tree)?,
        pid_file: tree.filled("pid_file").map(PathBuf::from),
        leave_on_terminate: tree.bool("leave_on_terminate").unwrap_or(!node.role.server),
        skip_leave_on_interrupt: tree.bool("skip_leave_on_interrupt").unwrap_or(node.role.server),
        log_json: tree.is_on("log_json"),
        log_outputs,
        audit_file,
        naming,
        metrics_destinations,
        tunables: node.tunables,
        auto_reload: tree.is_on("auto_reload_config"),
        agent,
        server,
        watches,
        warnings,
    })
}

#[cfg(test)]
mod tests;
