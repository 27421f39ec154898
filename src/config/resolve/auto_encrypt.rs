//! `auto_encrypt`: servers issue certificates to client agents.

use std::net::{Ipv4Addr, Ipv6Addr};

use node::CertificateNames;

use super::tls;
use crate::config::tree::SettingsTree;

/// Checks the settings. Returns the names for the certificate of this agent, or `None` if the agent
/// does not request one. The error texts are Consul's.
pub(super) fn read(
    tree: &SettingsTree,
    server: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<CertificateNames>, String> {
    let (requests, issues) = (tree.is_on("auto_encrypt.tls"), tree.is_on("auto_encrypt.allow_tls"));
    if server && requests {
        return Err("auto_encrypt.tls can only be used on a client.".to_owned());
    }
    if !server && issues {
        return Err("auto_encrypt.allow_tls can only be used on a server.".to_owned());
    }
    if issues && !tls::protects_rpc(tree) {
        warnings.push(
            "auto_encrypt.allow_tls has little effect without tls.internal_rpc.verify_incoming: \
             agents can connect without a certificate"
                .to_owned(),
        );
    }
    if !requests {
        return Ok(None);
    }

    let mut names = local_names();
    names.dns.extend(tree.texts("auto_encrypt.dns_san").iter().map(|name| name.as_str().into()));
    for text in tree.texts("auto_encrypt.ip_san") {
        let invalid = |_| format!("auto_encrypt.ip_san \"{text}\" is not an IP address");
        names.addresses.push(text.parse().map_err(invalid)?);
    }
    Ok(Some(names))
}

/// Returns the names that each certificate has, so that programs on this machine can use HTTPS.
fn local_names() -> CertificateNames {
    CertificateNames {
        dns: vec!["localhost".into()],
        addresses: vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn with(object: &Value, server: bool) -> Result<Option<CertificateNames>, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({ "auto_encrypt": object }))?;
        read(&tree, server, &mut Vec::new())
    }

    #[test]
    fn servers_issue_certificates_and_client_agents_request_them() {
        let mut names = local_names();
        names.dns.push("a.example".into());
        names.addresses.push([10, 0, 0, 1].into());
        let all = json!({"tls": true, "dns_san": ["a.example"], "ip_san": ["10.0.0.1"]});
        let client_only = "auto_encrypt.tls can only be used on a client.".to_owned();
        let server_only = "auto_encrypt.allow_tls can only be used on a server.".to_owned();
        let no_address = "auto_encrypt.ip_san \"a\" is not an IP address".to_owned();
        for (object, server, wanted) in [
            (json!({}), false, Ok(None)),
            (json!({"tls": false, "allow_tls": false}), true, Ok(None)),
            (json!({"tls": true}), false, Ok(Some(local_names()))),
            (all, false, Ok(Some(names))),
            (json!({"tls": true}), true, Err(client_only)),
            (json!({"allow_tls": true}), true, Ok(None)),
            (json!({"allow_tls": true}), false, Err(server_only)),
            (json!({"tls": true, "ip_san": ["a"]}), false, Err(no_address)),
        ] {
            assert_eq!(with(&object, server), wanted, "{object}");
        }
    }
}
