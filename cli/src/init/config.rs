//! The configuration of servers and client agents, in HCL.

use std::net::{IpAddr, SocketAddr};

use super::cluster::{ClusterPlan, HTTPS_PORT, PlannedServer};
use super::features::AdapterPort;

/// Directory from which the package's service reads its configuration.
pub(super) const CONFIG_DIR: &str = "/etc/muster.d";
/// Name of the configuration file. It replaces the package's file, whose settings for a single
/// server would otherwise be merged with it.
pub(super) const CONFIG_FILE: &str = "muster.hcl";
/// Name of the authority's certificate, which `tls cert create` expects by default.
pub(super) const CA_FILE: &str = "consul-agent-ca.pem";
pub(super) const CERT_FILE: &str = "server.pem";
pub(super) const KEY_FILE: &str = "server-key.pem";
pub(super) const MASTER_KEYS_FILE: &str = "master.keys";
/// Data directory. The package's single server has another one, so its data stays out of the
/// cluster.
const DATA_DIR: &str = "/var/lib/muster/cluster";
/// Directory for scheduled snapshots. The package's service can write only below `/var/lib/muster`.
pub(super) const SNAPSHOT_DIR: &str = "/var/lib/muster/snapshots";
const OWN_SETTINGS: &str =
    "# \"muster init -update\" writes this file again, so put your own settings into another one.";

pub(super) fn server(cluster: &ClusterPlan, server: &PlannedServer) -> String {
    let (PlannedServer { name, address, .. }, token) = (server, &server.token.secret);
    let dns_token = &cluster.dns_token.secret;
    let shared = shared(cluster);
    let role = match server.is_voter {
        true => format!("bootstrap_expect = {}", cluster.voter_count()),
        false => "non_voting_server = true".to_owned(),
    };
    let addresses = for_adapters(cluster, |it| format!("  {} = \"{address}\"\n", it.name));
    let (ports, features) = (adapter_ports(cluster), server_features(cluster));
    let others: Vec<SocketAddr> = cluster.datacenters.all_servers().collect();
    let wan = match others.is_empty() {
        true => String::new(),
        false => format!("retry_join_wan   = {}\n", list(others.iter().map(SocketAddr::ip))),
    };
    // A promoted datacenter keeps what it needs to give the role away again.
    let replication = match cluster.is_primary() && cluster.replication_token.is_none() {
        true => "",
        false => "  enable_token_replication   = true\n",
    };
    let last_tokens = last_tokens(cluster);
    format!(
        r#"# Configuration of the server {name}. It contains secrets.
{OWN_SETTINGS}

{shared}

server           = true
{role}
node_name        = "{name}"
bind_addr        = "{address}"
{wan}
# Other machines use HTTPS. HTTP and DNS listen only on 127.0.0.1.
addresses {{
  https = "{address}"
{addresses}}}
ports {{
  https = {HTTPS_PORT}
{ports}}}
{features}
tls {{
  defaults {{
    ca_file   = "{CONFIG_DIR}/{CA_FILE}"
    cert_file = "{CONFIG_DIR}/{CERT_FILE}"
    key_file  = "{CONFIG_DIR}/{KEY_FILE}"
  }}
  internal_rpc {{
    verify_incoming        = true
    verify_outgoing        = true
    verify_server_hostname = true
  }}
}}

# Issue certificates to client agents.
auto_encrypt {{
  allow_tls = true
}}

audit {{
  enabled = true
  sink "file" {{
    path             = "{DATA_DIR}/audit.json"
    rotate_bytes     = 67108864
    rotate_max_files = 15
  }}
}}

acl {{
  enabled        = true
  default_policy = "deny"

  strict_service_permissions = true
{replication}
  tokens {{
    agent = "{token}"
    dns   = "{dns_token}"

    {last_tokens}
  }}
}}
"#
    )
}

/// Returns the lines for the tokens that depend on the role of the datacenter.
fn last_tokens(cluster: &ClusterPlan) -> String {
    let mut lines = Vec::new();
    if let Some(token) = &cluster.replication_token {
        lines.push(format!("replication = \"{}\"", token.secret));
    }
    if cluster.lacks_replication_token() {
        lines.push("# \"muster init -finish\" creates the replication token.".to_owned());
    } else if cluster.is_primary() && cluster.has_empty_servers {
        lines.push("# Only empty servers need this token, which has all permissions.".to_owned());
        lines.push(format!("initial_management = \"{}\"", cluster.management_token));
    } else if cluster.is_primary() {
        lines.push("# The management token is in the servers' data.".to_owned());
    }
    lines.join("\n    ")
}

pub(super) fn client(cluster: &ClusterPlan) -> String {
    let (client_token, dns_token) = (&cluster.client_token.secret, &cluster.dns_token.secret);
    let shared = shared(cluster);
    let ports = match adapter_ports(cluster).as_str() {
        "" => String::new(),
        ports => format!("\n# The adapters listen only on 127.0.0.1.\nports {{\n{ports}}}\n"),
    } + &for_adapters(cluster, |adapter| adapter_block(adapter, &[]));
    format!(
        r#"# Configuration of a client agent. It contains secrets.
{OWN_SETTINGS}

{shared}

# The node has the name of its host. Set bind_addr to the address of this machine, unless the machine
# has exactly one private IPv4 address and reaches the servers with it.
# bind_addr = "10.0.1.7"

# The services of this machine stay in use while the agent restarts. "muster leave" takes them out.
leave_on_terminate      = false
skip_leave_on_interrupt = true
{ports}
tls {{
  internal_rpc {{
    ca_file                = "{CONFIG_DIR}/{CA_FILE}"
    verify_outgoing        = true
    verify_server_hostname = true
  }}
}}

# Get a certificate from the servers, and renew it.
auto_encrypt {{
  tls = true
}}

acl {{
  enabled        = true
  default_policy = "deny"

  strict_service_permissions = true

  tokens {{
    agent = "{client_token}"
    dns   = "{dns_token}"
  }}
}}
"#
    )
}

/// Returns the settings that are equal on all agents.
fn shared(cluster: &ClusterPlan) -> String {
    let ClusterPlan { datacenter, gossip_key, servers, .. } = cluster;
    let addresses = list(servers.iter().map(|server| server.address));
    let primary = match cluster.is_primary() && cluster.is_first {
        true => String::new(),
        false => format!("\n\nprimary_datacenter = \"{}\"", cluster.primary_name()),
    };
    format!(
        r#"datacenter = "{datacenter}"
data_dir   = "{DATA_DIR}"
retry_join = {addresses}
encrypt    = "{gossip_key}"{primary}"#
    )
}

/// Returns the blocks for the optional parts of a server, each after an empty line.
fn server_features(cluster: &ClusterPlan) -> String {
    let features = &cluster.features;
    let mut blocks = vec![for_adapters(cluster, |it| adapter_block(it, &["tls = true"]))];
    if features.has_ui {
        blocks.push(block("ui_config", &["enabled = true"]));
    }
    if features.master_keys.is_some() {
        let file = format!("master_key_file = \"{CONFIG_DIR}/{MASTER_KEYS_FILE}\"");
        blocks.push(block("appconfig", &[&file]));
    }
    if features.has_backups {
        let path = format!("path     = \"{SNAPSHOT_DIR}\"");
        blocks.push(block("snapshot_schedule", &["interval = \"1h\"", "retain   = 48", &path]));
    }
    blocks.concat()
}

fn block(name: &str, lines: &[&str]) -> String {
    format!("\n{name} {{\n  {}\n}}\n", lines.join("\n  "))
}

/// Returns the block of an adapter with these lines and its own, or nothing if there are none.
fn adapter_block(adapter: &AdapterPort, lines: &[&str]) -> String {
    let mut lines = lines.to_vec();
    // These protocols cannot name a namespace.
    if matches!(adapter.name, "apollo" | "spring_config") {
        lines.extend([
            "# The credentials of a client choose the namespace of its team.",
            "team_namespaces = true",
        ]);
    }
    if lines.is_empty() { String::new() } else { block(adapter.name, &lines) }
}

fn adapter_ports(cluster: &ClusterPlan) -> String {
    for_adapters(cluster, |it| format!("  {} = {}\n", it.name, cluster.features.port_of(it)))
}

fn for_adapters(cluster: &ClusterPlan, text: impl Fn(&AdapterPort) -> String) -> String {
    cluster.features.adapters.iter().map(text).collect()
}

fn list(addresses: impl Iterator<Item = IpAddr>) -> String {
    let texts: Vec<String> = addresses.map(|address| format!("\"{address}\"")).collect();
    format!("[{}]", texts.join(", "))
}
