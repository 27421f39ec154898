//! `ui_config`: the web UI.

use std::path::PathBuf;

use agent::config::{Manual, UiSettings};

use crate::config::tree::SettingsTree;

const CONTENT_PATH: &str = "ui_config.content_path";
const DIR: &str = "ui_config.dir";

const MANUAL: Manual = Manual {
    file: |name| match name.strip_suffix(".json").and_then(manual::page) {
        Some(page) => Some(page.json()),
        None => manual::file(name).map(<[u8]>::to_vec),
    },
    search: |words| serde_json::to_vec(&manual::search(words)).unwrap_or_default(),
};

/// Reads the settings of the web UI; `None` if it is disabled.
pub(super) fn read(
    tree: &SettingsTree,
    dev: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<UiSettings>, String> {
    let path = path(tree.filled(CONTENT_PATH).unwrap_or("ui"))?;
    let dir = tree.filled(DIR).map(PathBuf::from);
    let is_on = tree.is_on("ui_config.enabled");
    if let Some(dir) = &dir {
        // With -dev, the UI is enabled by default, so the user may have set only the directory.
        if is_on && !dev {
            return Err(format!("ui_config.enabled and {DIR} are mutually exclusive"));
        }
        if !dir.is_dir() {
            warnings.push(format!("{DIR}: {} is not a directory", dir.display()));
        }
    }
    Ok((is_on || dir.is_some()).then_some(UiSettings { path, dir, manual: MANUAL }))
}

/// Returns the path with a slash at both ends.
fn path(text: &str) -> Result<String, String> {
    let wrong = |rule: &str| Err(format!("{CONTENT_PATH} \"{text}\" {rule}"));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '/');
    if !text.chars().all(is_allowed) {
        return wrong("may only contain letters, digits, '-', '_' and '/'");
    }
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty()).collect();
    let Some(first) = parts.first() else {
        return wrong("must not be empty, because / belongs to the API");
    };
    let version = first.strip_prefix('v').unwrap_or_default();
    if !version.is_empty() && version.bytes().all(|byte| byte.is_ascii_digit()) {
        return wrong("must not begin with the version of an API, such as v1");
    }
    Ok(format!("/{}/", parts.join("/")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn settings(ui: serde_json::Value, dev: bool) -> Result<Option<UiSettings>, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"ui_config": ui})).expect("valid keys");
        read(&tree, dev, &mut Vec::new())
    }

    #[test]
    fn path_has_a_slash_at_both_ends() {
        for (text, path) in [
            ("", "/ui/"),
            ("/ui/", "/ui/"),
            ("registry", "/registry/"),
            ("/tools//my-ui_2", "/tools/my-ui_2/"),
            ("very", "/very/"),
        ] {
            let found = settings(json!({"enabled": true, "content_path": text}), false);
            assert_eq!(found.expect(text).expect("enabled").path, path);
        }
        for text in ["/", "a b", "ü", "/v1/", "v12/ui"] {
            let error = settings(json!({"enabled": true, "content_path": text}), false);
            assert!(error.expect_err(text).contains(CONTENT_PATH));
        }
    }

    #[test]
    fn ui_needs_a_switch_or_a_folder() {
        assert!(settings(json!({}), false).expect("valid").is_none());
        let folder = |enabled: bool, dev| settings(json!({"dir": "/", "enabled": enabled}), dev);
        for found in [folder(false, false), folder(true, true)] {
            let dir = found.expect("valid").expect("enabled").dir;
            assert_eq!(dir, Some(PathBuf::from("/")));
        }
        assert!(folder(true, false).expect_err("both").contains("mutually exclusive"));
    }
}
