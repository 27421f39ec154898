//! The bootstrap file of gRPC's libraries (gRFC A27, and A65 for TLS).

use cmdline::out;
use serde_json::{Value, json};

use super::{AgentAddress, BootstrapSettings, TlsFiles};

pub(super) fn bootstrap(settings: BootstrapSettings) -> Value {
    let BootstrapSettings { agent, node_id, token, mut metadata, tls_files } = settings;
    // The file has no place for a header.
    if let Some(token) = token {
        metadata.insert("token".to_owned(), token.into());
    }
    let credentials =
        if agent.is_tls { tls_credentials(&agent, tls_files) } else { json!({"type": "insecure"}) };
    let AgentAddress { host, port, .. } = agent;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    json!({
        "xds_servers": [{
            "server_uri": format!("{host}:{port}"),
            "channel_creds": [credentials],
            "server_features": ["xds_v3"],
        }],
        // The library for Node fails each call if the locality is missing.
        "node": {"id": node_id, "locality": {}, "metadata": metadata},
    })
}

fn tls_credentials(agent: &AgentAddress, files: TlsFiles) -> Value {
    if files.server_name.is_some_and(|name| name != agent.host) {
        out::error(format!(
            "warning: gRPC ignores -tls-server-name, so the agent's certificate must be for {}",
            agent.host
        ));
    }
    let mut config = json!({});
    if let Some(authority) = files.authority {
        config["ca_certificate_file"] = authority.into();
    }
    if let Some((certificate, key)) = files.identity {
        config["certificate_file"] = certificate.into();
        config["private_key_file"] = key.into();
    }
    json!({"type": "tls", "config": config})
}
