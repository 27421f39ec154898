//! Settings that the agent and the server of a node share.

use std::path::PathBuf;
use std::sync::Arc;

use model::NodeId;
use node::CertificateNames;
use tls::RpcTls;

use super::MachineFacts;
use super::addresses::NodeAddresses;
use super::limits::Limits;
use super::ports::Ports;
use super::role::NodeRole;
use super::tunables::Tunables;
use crate::config::tree::SettingsTree;

/// Placeholder for the node's id in the settings until the id is known.
pub(super) const UNKNOWN_ID: NodeId = NodeId([0; 16]);

/// Settings that the agent and the server of a node share.
#[derive(Debug)]
pub(super) struct NodeSettings {
    pub(super) name: String,
    /// Name of the datacenter, in lower case.
    pub(super) datacenter: String,
    /// Directory for all data. `None` is possible only with `-dev`.
    pub(super) data_dir: Option<PathBuf>,
    /// Whether the agent runs in development mode (`-dev`).
    pub(super) dev: bool,
    pub(super) role: NodeRole,
    pub(super) ports: Ports,
    pub(super) addresses: NodeAddresses,
    pub(super) limits: Limits,
    pub(super) tunables: Tunables,
    /// The names for the certificate from the servers, if the agent requests one.
    pub(super) auto_encrypt: Option<CertificateNames>,
    pub(super) rpc_tls: Arc<RpcTls>,
}

impl NodeSettings {
    pub(super) fn read(
        tree: &SettingsTree,
        dev: bool,
        machine: &MachineFacts,
        warnings: &mut Vec<String>,
    ) -> Result<Self, String> {
        let data_dir = data_dir(tree, dev)?;
        let datacenter = datacenter(tree)?;
        check_protocols(tree)?;
        let role = NodeRole::read(tree, dev, warnings)?;
        let ports = Ports::read(tree, warnings)?;
        let addresses = NodeAddresses::read(tree, &ports, &machine.interfaces, warnings)?;
        let name = name(tree, machine, warnings)?;
        let limits = Limits::read(tree)?;
        let tunables = Tunables::read(tree)?;
        let auto_encrypt = super::auto_encrypt::read(tree, role.server, warnings)?;
        let rpc_tls = Arc::new(super::tls::rpc(tree, warnings)?);

        Ok(Self {
            name,
            datacenter,
            data_dir,
            dev,
            role,
            ports,
            addresses,
            limits,
            tunables,
            auto_encrypt,
            rpc_tls,
        })
    }
}

fn data_dir(tree: &SettingsTree, dev: bool) -> Result<Option<PathBuf>, String> {
    let dir = tree.filled("data_dir").map(PathBuf::from);
    if dir.is_none() && !dev {
        return Err(
            "data_dir cannot be empty; name a directory with -data-dir, or use -dev to try \
                    things without one"
                .to_owned(),
        );
    }
    if let Some(dir) = dir.as_deref().filter(|dir| dir.exists() && !dir.is_dir()) {
        return Err(format!("data_dir {} is not a directory", dir.display()));
    }
    Ok(dir)
}

fn datacenter(tree: &SettingsTree) -> Result<String, String> {
    let datacenter = tree.text("datacenter").unwrap_or("dc1").to_lowercase();
    let valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '_' | '-');
    if datacenter.is_empty() || !datacenter.chars().all(valid) {
        return Err(format!(
            "datacenter \"{datacenter}\" can only hold lower-case letters, digits, _ and -"
        ));
    }
    Ok(datacenter)
}

/// Refuses protocol versions of old releases of Consul.
fn check_protocols(tree: &SettingsTree) -> Result<(), String> {
    if let Some(version) = tree.int("raft_protocol").filter(|version| *version != 3) {
        return Err(format!("raft_protocol {version} is not supported; only 3 is"));
    }
    if let Some(version) = tree.int("protocol").filter(|version| !(2..=3).contains(version)) {
        return Err(format!("protocol {version} is not supported; only 2 and 3 are"));
    }
    Ok(())
}

fn name(
    tree: &SettingsTree,
    machine: &MachineFacts,
    warnings: &mut Vec<String>,
) -> Result<String, String> {
    let name = tree.filled("node_name").unwrap_or(&machine.host_name).trim().to_owned();
    if name.is_empty() {
        return Err("node_name cannot be empty; name the node with -node".to_owned());
    }
    let dns_safe = |c: char| c.is_ascii_alphanumeric() || c == '-';
    if name.len() > 63 || !name.chars().all(dns_safe) {
        warnings.push(format!(
            "node name \"{name}\" will not be found over DNS: use letters, digits and -, at most 63"
        ));
    }
    Ok(name)
}

/// Returns `node_id` if it is set. It must be a UUID.
pub(super) fn configured_id(tree: &SettingsTree) -> Result<Option<&str>, String> {
    let id = tree.filled("node_id");
    if let Some(text) = id {
        text.parse::<NodeId>().map_err(|error| format!("node_id \"{text}\" is {error}"))?;
    }
    Ok(id)
}
