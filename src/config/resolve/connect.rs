//! `connect`: the certificate authority of services. Also `default_intention_policy`.

use model::connect::CaConfig;
use server::ConnectCaSettings;

use crate::config::tree::SettingsTree;

/// Reads the settings with which the first leader creates the certificate authority. `None` means
/// that the authority is disabled. Like in Consul, it is enabled by default.
pub(crate) fn read(
    tree: &SettingsTree,
    warnings: &mut Vec<String>,
) -> Result<Option<ConnectCaSettings>, String> {
    let mut connect = ConnectCaSettings { cluster_id: None, config: CaConfig::default() };
    if let Some(provider) =
        tree.text("connect.ca_provider").filter(|it| !["", "consul"].contains(it))
    {
        warnings.push(format!(
            "connect.ca_provider {provider:?} is not supported: the built-in authority signs all \
             certificates"
        ));
    }
    let mut fields = Vec::new();
    for (name, value) in tree.object("connect.ca_config").into_iter().flatten() {
        if name.replace('_', "").eq_ignore_ascii_case("clusterid") {
            let id = value.as_str().and_then(|text| text.to_lowercase().parse().ok());
            let wrong = || format!("connect.ca_config.{name} {value} is not a UUID");
            connect.cluster_id = Some(id.ok_or_else(wrong)?);
        } else if CaConfig::has_key(name) {
            fields.push((name.as_str(), value));
        } else {
            warnings.push(format!("connect.ca_config.{name} is not supported and has no effect"));
        }
    }
    // These settings matter only to a new cluster, so a mistake must not stop an existing one.
    let checked = CaConfig::parse(&fields).and_then(|config| match config.key_pem.0.is_empty() {
        true => Ok(config),
        false => {
            tls::authority::first_root("0", &config, rt::Clock::system().wall_ms()).map(|_| config)
        }
    });
    match checked {
        Ok(config) => connect.config = config,
        Err(cause) => warnings.push(format!("connect.ca_config has no effect: {cause}")),
    }
    Ok(is_enabled(tree).then_some(connect))
}

/// Returns whether the authority is enabled. As in Consul, `auto_encrypt.allow_tls` enables it too,
/// because the authority signs the certificates of agents.
pub(super) fn is_enabled(tree: &SettingsTree) -> bool {
    tree.bool("connect.enabled").unwrap_or(true) || tree.is_on("auto_encrypt.allow_tls")
}

/// Returns whether `default_intention_policy` allows connections; `None` if it is not set.
pub(super) fn allows_by_default(tree: &SettingsTree) -> Result<Option<bool>, String> {
    match tree.text("default_intention_policy").unwrap_or_default() {
        "" => Ok(None),
        "allow" => Ok(Some(true)),
        "deny" => Ok(Some(false)),
        other => {
            Err(format!("default_intention_policy must be \"allow\" or \"deny\", not {other:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn with(object: Value) -> Result<(Option<ConnectCaSettings>, usize), String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({ "connect": object }))?;
        let mut warnings = Vec::new();
        Ok((read(&tree, &mut warnings)?, warnings.len()))
    }

    #[test]
    fn connect_is_enabled_by_default() {
        let on = |cluster_id| Some(ConnectCaSettings { cluster_id, config: CaConfig::default() });
        let text = "11111111-2222-3333-4444-55555555555A";
        let id = text.to_lowercase().parse().ok();
        assert!(id.is_some());
        for (object, wanted) in [
            (json!({}), (on(None), 0)),
            (json!({"enabled": true}), (on(None), 0)),
            (json!({"enabled": false}), (None, 0)),
            (json!({"enabled": true, "ca_config": {"cluster_id": text}}), (on(id), 0)),
            (json!({"ca_config": {"ClusterID": text, "leaf_cert_ttl": "72h"}}), (on(id), 0)),
            (json!({"ca_config": {"leaf_cert_ttl": "1s"}}), (on(None), 1)),
            (json!({"ca_config": {"private_key": "none"}}), (on(None), 1)),
            (json!({"ca_provider": "vault", "ca_config": {"address": "a"}}), (on(None), 2)),
        ] {
            assert_eq!(with(object.clone()), Ok(wanted), "{object}");
        }
        let error = with(json!({"ca_config": {"cluster_id": "mine"}})).expect_err("no UUID");
        assert!(error.contains("\"mine\" is not a UUID"), "{error}");
    }
}
