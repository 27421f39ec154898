//! `appconfig.master_key_file`: the keys with which servers encrypt secret files.

use model::text::encoding;
use rt::os::{self, AccountKind};
use server::MasterKeys;

use crate::config::tree::SettingsTree;

const SETTING: &str = "appconfig.master_key_file";
/// Maximum size of the file. That is room for hundreds of keys.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Reads the master keys of a server. There are none if the setting is missing.
pub(super) fn read(tree: &SettingsTree) -> Result<MasterKeys, String> {
    let Some(path) = tree.filled(SETTING) else { return Ok(MasterKeys::default()) };
    read_file(path).map_err(|why| format!("{SETTING} {path}: {why}"))
}

/// Returns a warning if a server without a gossip key has master keys, and accepts connections without TLS.
pub(super) fn plain_rpc_warning(tree: &SettingsTree, rpc: &tls::RpcTls) -> Option<String> {
    (tree.filled(SETTING).is_some() && !rpc.rejects_plain()).then(|| {
        format!(
            "{SETTING} is set, but RPC does not require TLS, so secret files can travel between \
             agents and servers as plain text; set encrypt, or tls.internal_rpc.verify_incoming"
        )
    })
}

fn read_file(path: &str) -> Result<MasterKeys, String> {
    let unreadable = |error: std::io::Error| format!("cannot read this file: {error}");
    let about = std::fs::metadata(path).map_err(unreadable)?;
    if !about.is_file() || about.len() > FILE_BYTES_MAX {
        return Err(format!("must be a file of at most {} KiB", FILE_BYTES_MAX >> 10));
    }
    if let Some(access) = os::access_of(&about) {
        let mode = access.mode & 0o777;
        // Kubernetes mounts a secret for root, and lets the group of the pod read it.
        let is_own_group = Some(access.group) == os::own_account(AccountKind::Group);
        // A credential of systemd belongs to root. Its access list for the unit's user looks like a group's mode.
        let is_trusted_group = is_own_group || access.group == 0;
        if mode & if is_trusted_group { 0o037 } else { 0o077 } != 0 {
            return Err(format!("other users have access (mode {mode:04o}); run chmod 600 on it"));
        }
    }
    MasterKeys::parse(&encoding::decode(&std::fs::read(path).map_err(unreadable)?)?)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use serde_json::json;

    use super::*;

    #[test]
    fn the_file_is_private_and_may_come_from_any_editor() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("keys");
        let mut tree = SettingsTree::default();
        tree.set("a", SETTING, json!(path)).expect("valid");
        let error = |tree: &SettingsTree| read(tree).expect_err("refused");
        assert!(error(&tree).contains("cannot read this file"));
        let text = "\u{feff}k1 AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), utf16.as_slice()] {
            fs::write(&path, bytes).expect("written");
            fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("changed");
            assert!(error(&tree).contains("other users have access (mode 0644)"));
            fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("changed");
            assert!(format!("{:?}", read(&tree).expect("valid")).contains("\"k1\""));
        }
        assert!(plain_rpc_warning(&tree, &tls::current(&tls::RpcTls::off())).is_some());
        tree.set("a", SETTING, json!(dir.path())).expect("valid");
        assert!(error(&tree).contains("must be a file"));
    }
}
