//! `connect`: the certificate authority of the service mesh.

use server::Connect;

use crate::config::tree::Tree;

/// Reads the settings with which the first leader creates the certificate authority. `None` means
/// that the authority is disabled. Like in Consul, it is enabled by default.
pub(crate) fn read(tree: &Tree, warnings: &mut Vec<String>) -> Result<Option<Connect>, String> {
    let mut connect = Connect { cluster_id: None };
    for (name, value) in tree.object("connect.ca_config").into_iter().flatten() {
        if name.replace('_', "").eq_ignore_ascii_case("clusterid") {
            let id = value.as_str().and_then(|text| text.to_lowercase().parse().ok());
            let wrong = || format!("connect.ca_config.{name} {value} is not a UUID");
            connect.cluster_id = Some(id.ok_or_else(wrong)?);
        } else {
            warnings
                .push(format!("connect.ca_config.{name} is not supported yet and has no effect"));
        }
    }
    Ok(is_enabled(tree).then_some(connect))
}

/// Returns whether the authority is enabled. As in Consul, `auto_encrypt.allow_tls` enables it too,
/// because the authority signs the certificates of agents.
pub(super) fn is_enabled(tree: &Tree) -> bool {
    tree.bool("connect.enabled").unwrap_or(true) || tree.is_on("auto_encrypt.allow_tls")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn with(object: Value) -> Result<(Option<Connect>, usize), String> {
        let mut tree = Tree::default();
        tree.merge_object("a.json", &json!({ "connect": object }))?;
        let mut warnings = Vec::new();
        Ok((read(&tree, &mut warnings)?, warnings.len()))
    }

    #[test]
    fn connect_is_enabled_by_default() {
        let on = |cluster_id| Some(Connect { cluster_id });
        let text = "11111111-2222-3333-4444-55555555555A";
        let id = text.to_lowercase().parse().ok();
        assert!(id.is_some());
        for (object, wanted) in [
            (json!({}), (on(None), 0)),
            (json!({"enabled": true}), (on(None), 0)),
            (json!({"enabled": false}), (None, 0)),
            (json!({"enabled": true, "ca_config": {"cluster_id": text}}), (on(id), 0)),
            (json!({"ca_config": {"ClusterID": text, "leaf_cert_ttl": "72h"}}), (on(id), 1)),
        ] {
            assert_eq!(with(object.clone()), Ok(wanted), "{object}");
        }
        let error = with(json!({"ca_config": {"cluster_id": "mine"}})).expect_err("no UUID");
        assert!(error.contains("\"mine\" is not a UUID"), "{error}");
    }
}
