//! `znode_services`: the znodes whose registrations the leader shows in the catalog.

use model::DEFAULT_NAMESPACE;
use model::znode::is_valid_path;
use serde_json::Value;
use server::{RegistrationFormat, ZnodeServices};

use super::protocols::namespace;
use crate::config::shortened;
use crate::config::tree::SettingsTree;

/// The keys of an entry.
const KEYS: [&str; 4] = ["path", "format", "namespace", "prefix"];

/// Maximum number of entries.
const ENTRIES_MAX: usize = 1_024;

/// Maximum length of a prefix, which leaves room in a DNS label for the rest of a name.
const PREFIX_BYTES_MAX: usize = 32;

pub(super) fn read(tree: &SettingsTree, server: bool) -> Result<Vec<ZnodeServices>, String> {
    let entries = tree.value("znode_services").and_then(Value::as_array);
    let entries = entries.map_or(&[][..], Vec::as_slice);
    if !entries.is_empty() && !server {
        return Err("'znode_services' requires 'server = true'".to_owned());
    }
    if entries.len() > ENTRIES_MAX {
        return Err(format!("znode_services may have at most {ENTRIES_MAX} entries"));
    }
    let each = entries.iter().enumerate();
    each.map(|(i, entry)| read_entry(&format!("znode_services[{i}]"), entry)).collect()
}

fn read_entry(place: &str, entry: &Value) -> Result<ZnodeServices, String> {
    let mut texts = [""; KEYS.len()];
    for (key, value) in entry.as_object().into_iter().flatten() {
        let Some(at) = KEYS.iter().position(|known| known.eq_ignore_ascii_case(key)) else {
            let key = shortened(key);
            return Err(format!(
                "{place}: unknown key \"{key}\"; use path, format, namespace or prefix"
            ));
        };
        texts[at] = value.as_str().ok_or_else(|| format!("{place}.{key} must be a text"))?.trim();
    }
    let [path, format, name, prefix] = texts;
    let path = path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(path);
    if !is_valid_path(path, false) {
        return Err(format!("{place}.path must be the path of a znode, such as \"/dubbo\""));
    }
    let format = match format.to_ascii_lowercase().as_str() {
        "dubbo" => RegistrationFormat::Dubbo,
        "curator" => RegistrationFormat::Curator,
        _ => return Err(format!("{place}.format must be \"dubbo\" or \"curator\"")),
    };
    if prefix.len() > PREFIX_BYTES_MAX
        || !prefix.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-')
    {
        return Err(format!(
            "{place}.prefix may have at most {PREFIX_BYTES_MAX} letters, digits and hyphens"
        ));
    }
    Ok(ZnodeServices {
        namespace: namespace(place, if name.is_empty() { DEFAULT_NAMESPACE } else { name })?,
        path: path.into(),
        format,
        prefix: prefix.to_ascii_lowercase().into(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn given(entry: &Value, server: bool) -> Result<Vec<ZnodeServices>, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"znode_services": [entry]}))?;
        read(&tree, server)
    }

    #[test]
    fn an_entry_needs_a_path_and_a_format() {
        let valid = json!({"Path": "/dubbo/", "format": "Dubbo", "prefix": "ZK-"});
        let wanted = ZnodeServices {
            namespace: "default".into(),
            path: "/dubbo".into(),
            format: RegistrationFormat::Dubbo,
            prefix: "zk-".into(),
        };
        assert_eq!(given(&valid, true), Ok(vec![wanted]));
        for (entry, server, said) in [
            (valid, false, "server = true"),
            (json!({"format": "dubbo"}), true, "znode_services[0].path"),
            (json!({"path": "dubbo", "format": "dubbo"}), true, "znode_services[0].path"),
            (json!({"path": "/a"}), true, "znode_services[0].format"),
            (json!({"path": "/a", "format": "curator", "prefix": "a.b"}), true, ".prefix"),
            (json!({"path": "/a", "format": "curator", "namespace": "a b"}), true, "namespace"),
            (json!({"path": 1}), true, "must be a text"),
            (json!({"root": "/a"}), true, "unknown key \"root\""),
        ] {
            let error = given(&entry, server).expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
