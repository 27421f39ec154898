//! The configuration of servers and client agents, in HCL.

use super::cluster::{HTTPS_PORT, NewCluster, NewServer};

/// Directory from which the package's service reads its configuration.
pub(super) const CONFIG_DIR: &str = "/etc/muster.d";
/// Name of the configuration file. It replaces the package's file, whose settings for a single
/// server would otherwise be merged with it.
pub(super) const CONFIG_FILE: &str = "muster.hcl";
/// Name of the authority's certificate, which `tls cert create` expects by default.
pub(super) const CA_FILE: &str = "consul-agent-ca.pem";
pub(super) const CERT_FILE: &str = "server.pem";
pub(super) const KEY_FILE: &str = "server-key.pem";
/// Data directory. The package's single server has another one, so its data stays out of the
/// cluster.
const DATA_DIR: &str = "/var/lib/muster/cluster";

pub(super) fn server(cluster: &NewCluster, server: &NewServer) -> String {
    let NewServer { name, address, token } = server;
    let NewCluster { management_token, dns_token, .. } = cluster;
    let (shared, count) = (shared(cluster), cluster.servers.len());
    format!(
        r#"# Configuration of the server {name}. It contains secrets.

{shared}

server           = true
bootstrap_expect = {count}
node_name        = "{name}"
bind_addr        = "{address}"

# Other machines use HTTPS. HTTP and DNS listen only on 127.0.0.1.
addresses {{
  https = "{address}"
}}
ports {{
  https = {HTTPS_PORT}
}}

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

acl {{
  enabled        = true
  default_policy = "deny"

  strict_service_permissions = true

  tokens {{
    agent = "{token}"
    dns   = "{dns_token}"

    # This token has all permissions. The line can be removed after "muster init -finish".
    initial_management = "{management_token}"
  }}
}}
"#
    )
}

pub(super) fn client(cluster: &NewCluster) -> String {
    let NewCluster { client_token, dns_token, .. } = cluster;
    let shared = shared(cluster);
    format!(
        r#"# Configuration of a client agent. It contains secrets.

{shared}

# The node has the name of its host. Set bind_addr to the address of this machine, unless the machine
# has exactly one private IPv4 address and reaches the servers with it.
# bind_addr = "10.0.1.7"

# The services of this machine stay in use while the agent restarts. "muster leave" takes them out.
leave_on_terminate      = false
skip_leave_on_interrupt = true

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
fn shared(cluster: &NewCluster) -> String {
    let NewCluster { datacenter, gossip_key, servers, .. } = cluster;
    let addresses: Vec<String> =
        servers.iter().map(|server| format!("\"{}\"", server.address)).collect();
    let addresses = addresses.join(", ");
    format!(
        r#"datacenter = "{datacenter}"
data_dir   = "{DATA_DIR}"
retry_join = [{addresses}]
encrypt    = "{gossip_key}""#
    )
}
