//! Settings for the protection of gossip: encryption keys, the cluster label, and which addresses
//! may join.

use std::net::IpAddr;
use std::path::Path;

use gossip::{PoolSecurity, keyring_path};
use rt::net::SourceFilter;

use crate::config::tree::SettingsTree;

/// Maximum length of `cluster_label` in bytes. The label is sent with every handshake.
const LABEL_MAX: usize = 255;

/// Reads `cluster_label`.
pub(super) fn label(tree: &SettingsTree) -> Result<String, String> {
    let label = tree.text("cluster_label").unwrap_or_default();
    if label.len() > LABEL_MAX || label.chars().any(char::is_control) {
        return Err(format!(
            "cluster_label {label:?} must be printable and at most {LABEL_MAX} bytes long"
        ));
    }
    Ok(label.to_owned())
}

/// Reads the settings that protect gossip.
pub(super) fn read(tree: &SettingsTree, dev: bool) -> Result<PoolSecurity, String> {
    let key = tree.filled("encrypt");
    let key = key.map(|text| text.parse().map_err(|why| format!("encrypt has invalid key: {why}")));
    let on = |path| tree.bool(path).unwrap_or(true);
    Ok(PoolSecurity {
        keys: key.transpose()?.into_iter().collect(),
        keyring_file: !dev && !tree.bool("disable_keyring_file").unwrap_or(false),
        verify_incoming: on("encrypt_verify_incoming"),
        verify_outgoing: on("encrypt_verify_outgoing"),
        allowed: tree.networks("serf_lan_allowed_cidrs")?,
        sources: SourceFilter::new(tree.networks("trusted_networks")?),
    })
}

/// Returns whether gossip will be encrypted, with the configured key or with keys stored by an
/// earlier run.
pub(super) fn is_encrypted(security: &PoolSecurity, data_dir: Option<&Path>) -> bool {
    let kept = data_dir.filter(|_| security.keyring_file);
    !security.keys.is_empty() || kept.is_some_and(|dir| keyring_path(dir).exists())
}

/// Warns if other machines can reach gossip without a key. `is_rpc_open` says whether they can also use
/// an RPC port without a certificate.
pub(super) fn warn_unprotected(bind: IpAddr, is_rpc_open: bool, warnings: &mut Vec<String>) {
    if bind.is_loopback() {
        return;
    }
    let ports = match is_rpc_open {
        true => format!("gossip and RPC on {bind} are"),
        false => format!("gossip on {bind} is"),
    };
    warnings.push(format!(
        "{ports} neither encrypted nor authenticated: any machine of a private network can join; \
         set encrypt to a key from muster keygen"
    ));
}

/// Warns if members may refuse this agent, or if gossip is not fully protected.
pub(super) fn warn(security: &PoolSecurity, advertise: IpAddr, warnings: &mut Vec<String>) {
    if !security.allows(advertise) {
        warnings.push(format!(
            "serf_lan_allowed_cidrs does not include this agent's own address {advertise}: members \
             with the same list will refuse it"
        ));
    }
    let strict = security.verify_incoming && security.verify_outgoing;
    if !strict && !security.keys.is_empty() {
        warnings.push(
            "encrypt_verify_incoming or encrypt_verify_outgoing is off: gossip and RPC are not \
             protected by the key until both are on"
                .to_owned(),
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn tree(object: Value) -> SettingsTree {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &object).expect("valid");
        tree
    }

    #[test]
    fn gossip_is_unprotected_by_default() {
        let default = read(&SettingsTree::default(), false).expect("valid");
        assert!(default.keys.is_empty() && !default.sources.admits([203, 0, 113, 1].into()));
        let security = read(
            &tree(json!({
                "encrypt": "pUqJrVyVRj5jsiYEkM/tFQ==", "encrypt_verify_outgoing": false,
                "disable_keyring_file": true, "serf_lan_allowed_cidrs": "10.0.0.0/8, 172.16.0.0/12",
            })),
            false,
        )
        .expect("valid");
        assert_eq!((security.keys.len(), security.keyring_file), (1, false));
        assert!(security.verify_incoming && !security.verify_outgoing);
        let mut warnings = Vec::new();
        warn(&security, [10, 1, 1, 1].into(), &mut warnings);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        warn(&security, [192, 168, 1, 1].into(), &mut warnings);
        assert!(warnings.iter().any(|text| text.contains("own address 192.168.1.1")));
        assert!(
            !read(&SettingsTree::default(), true).expect("valid").keyring_file,
            "-dev keeps none"
        );
    }

    #[test]
    fn mistakes_name_the_setting() {
        for (object, said) in [
            (json!({"encrypt": "short"}), "encrypt has invalid key: "),
            (json!({"encrypt": "AQE="}), "key size must be 16, 24 or 32 bytes"),
            (json!({"serf_lan_allowed_cidrs": ["10.0.0.0"]}), "serf_lan_allowed_cidrs: "),
            (json!({"trusted_networks": ["all"]}), "trusted_networks: "),
        ] {
            let error = read(&tree(object), false).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
        let long = json!({"cluster_label": "x".repeat(256)});
        assert!(
            label(&tree(long)).is_err() && label(&SettingsTree::default()) == Ok(String::new())
        );
    }
}
