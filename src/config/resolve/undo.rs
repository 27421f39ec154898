//! `undo`: what servers keep so that changes can be taken back.

use model::undo::UndoSettingsV1;
use server::UndoConfig;

use crate::config::tree::SettingsTree;

/// Maximum of `undo.history_max_bytes`. Every server holds that much in memory.
const HISTORY_BYTES_MAX: u64 = 16 << 30;

pub(super) fn read(tree: &SettingsTree) -> Result<UndoConfig, String> {
    let default = UndoConfig::default();
    let size = |name: &str, default: u64, most: u64| match tree.int(name) {
        None => Ok(default),
        Some(given) => u64::try_from(given)
            .ok()
            .filter(|bytes| *bytes <= most)
            .ok_or_else(|| format!("{name} {given} must be between 0 and {most}")),
    };

    let history_bytes_max =
        size("undo.history_max_bytes", default.replicated.history_bytes_max, HISTORY_BYTES_MAX)?;
    let is_enabled = tree.bool("undo.enabled").unwrap_or(true);
    Ok(UndoConfig {
        replicated: UndoSettingsV1 { is_enabled, history_bytes_max },
        disk_bytes_max: size("undo.disk_max_bytes", default.disk_bytes_max, 1 << 50)?,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn given(block: Value) -> Result<UndoConfig, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"undo": block}))?;
        read(&tree)
    }

    #[test]
    fn sizes_outside_of_their_range_name_the_setting() {
        assert_eq!(given(json!({})), Ok(UndoConfig::default()));
        assert_eq!(given(json!({"disk_max_bytes": 0})).map(|undo| undo.disk_bytes_max), Ok(0));

        for name in ["history_max_bytes", "disk_max_bytes"] {
            let error = given(json!({name: -1})).expect_err(name);
            assert!(error.starts_with(&format!("undo.{name} -1 must be")), "{error}");
        }
    }
}
