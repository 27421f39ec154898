//! `acl`: access control.

use std::time::Duration;

use agent::config::{AclSettings, DownPolicy, HttpListen};
use model::acl::AgentTokens;
use model::row::SecretV1;
use server::{AclConfig, TokenSource};

use super::node::NodeSettings;
use crate::config::tree::SettingsTree;

/// Default of `acl.token_ttl`, `acl.policy_ttl` and `acl.role_ttl`.
const TTL: Duration = Duration::from_secs(30);

/// Reads the settings that every agent uses, whether or not it runs a server.
pub(super) fn read(tree: &SettingsTree) -> Result<AclSettings, String> {
    let default_allow = match tree.filled("acl.default_policy").unwrap_or("allow") {
        "allow" => true,
        "deny" => false,
        other => {
            return Err(format!(
                "Unsupported default ACL policy: {other}; acl.default_policy can be allow or deny"
            ));
        }
    };
    let down_policy = match tree.filled("acl.down_policy").unwrap_or("extend-cache") {
        "allow" => DownPolicy::Allow,
        "deny" => DownPolicy::Deny,
        "extend-cache" => DownPolicy::ExtendCache,
        "async-cache" => DownPolicy::AsyncCache,
        other => {
            return Err(format!(
                "Unsupported down ACL policy: {other}; acl.down_policy can be allow, deny, \
                 extend-cache or async-cache"
            ));
        }
    };
    Ok(AclSettings {
        enabled: tree.is_on("acl.enabled"),
        default_allow,
        down_policy,
        token_ttl: ttl(tree),
        strict_service_permissions: tree.bool("acl.strict_service_permissions").unwrap_or(true),
        persist_tokens: tree.bool("acl.enable_token_persistence"),
    })
}

/// Returns how long an agent uses what it knows about a token. Consul has separate times for
/// tokens, policies and roles. Muster reads all three together, so the shortest time applies.
fn ttl(tree: &SettingsTree) -> Duration {
    let keys = ["acl.token_ttl", "acl.policy_ttl", "acl.role_ttl"];
    keys.into_iter().filter_map(|key| tree.duration(key)).min().unwrap_or(TTL)
}

/// Reads the tokens that the agent uses.
pub(super) fn tokens(tree: &SettingsTree) -> AgentTokens {
    let token = |name: &str| secret(tree, name);
    AgentTokens {
        default: token("default"),
        agent: token("agent"),
        agent_recovery: token("agent_recovery"),
        replication: token("replication"),
        config_file_service_registration: token("config_file_service_registration"),
        dns: token("dns"),
    }
}

fn secret(tree: &SettingsTree, name: &str) -> SecretV1 {
    SecretV1(tree.text(&format!("acl.tokens.{name}")).unwrap_or_default().into())
}

/// Reads the settings of a server, except `tokens`, which the process sets when it starts.
pub(super) fn server(tree: &SettingsTree, node: &NodeSettings) -> Result<AclConfig, String> {
    let AclSettings {
        enabled,
        default_allow,
        token_ttl,
        down_policy,
        strict_service_permissions,
        ..
    } = read(tree)?;
    let primary = tree.text("primary_datacenter").unwrap_or_default().to_lowercase();
    Ok(AclConfig {
        enabled,
        default_allow,
        default_intention_allow: super::connect::allows_by_default(tree)?,
        key_list_policy: tree.is_on("acl.enable_key_list_policy"),
        strict_service_permissions,
        initial_management: secret(tree, "initial_management"),
        primary_datacenter: if primary == node.datacenter { String::new() } else { primary },
        replicate_tokens: tree.is_on("acl.enable_token_replication"),
        token_ttl,
        down_policy,
        tokens: TokenSource::default(),
    })
}

/// Warns if `default_policy` denies requests, but nothing says whether access control is enabled.
pub(super) fn warn_not_enabled(tree: &SettingsTree, warnings: &mut Vec<String>) {
    if tree.text("acl.default_policy") == Some("deny") && tree.bool("acl.enabled").is_none() {
        let text = "acl.default_policy \"deny\" has no effect, and all requests are allowed; set \
                    acl.enabled = true";
        warnings.push(tree.locate(text.to_owned()));
    }
}

/// Warns if other machines can use the HTTP API without a token.
pub(super) fn warn_open(settings: &AclSettings, http: &[HttpListen], warnings: &mut Vec<String>) {
    let open = http.iter().find_map(|listen| match listen {
        HttpListen::Tcp(address) if !address.ip().to_canonical().is_loopback() => Some(address),
        HttpListen::Tcp(_) | HttpListen::Unix(_) => None,
    });
    if let Some(address) = open.filter(|_| !settings.enabled) {
        warnings.push(format!(
            "ACLs are off: anyone who can reach {address} can read and change all data over HTTP; \
             see acl.enabled"
        ));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn tree(object: &Value) -> SettingsTree {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", object).expect("known settings");
        tree
    }

    #[test]
    fn all_settings_are_read_by_their_current_and_old_names() {
        let current = json!({"acl": {"enabled": true, "default_policy": "deny",
            "down_policy": "async-cache", "token_ttl": "20s", "policy_ttl": "50s",
            "enable_token_replication": true, "enable_key_list_policy": true,
            "tokens": {"initial_management": "m", "default": "d", "agent": "a",
                "agent_recovery": "r", "replication": "p"}}});
        let old = json!({"acl_datacenter": "DC7", "acl_default_policy": "deny",
            "acl_down_policy": "async-cache", "acl_ttl": "20s", "acl_enable_key_list_policy": true,
            "acl_master_token": "m", "acl_token": "d", "acl_agent_token": "a",
            "acl_agent_master_token": "r", "acl_replication_token": "p"});
        for (object, warnings) in [(&current, 0), (&old, 10)] {
            let tree = tree(object);
            assert_eq!(tree.warnings.len(), warnings, "{:?}", tree.warnings);
            let expected = AclSettings {
                strict_service_permissions: true,
                enabled: true,
                default_allow: false,
                down_policy: DownPolicy::AsyncCache,
                token_ttl: Duration::from_secs(20),
                persist_tokens: None,
            };
            assert_eq!(read(&tree), Ok(expected));
            let tokens = tokens(&tree);
            let found = [&tokens.default, &tokens.agent, &tokens.agent_recovery];
            assert_eq!(found.map(|secret| &*secret.0), ["d", "a", "r"]);
            assert_eq!((&*tokens.replication.0, &*tokens.dns.0), ("p", ""));
            assert_eq!(&*secret(&tree, "initial_management").0, "m");
            assert!(tree.is_on("acl.enable_token_replication"));
            assert!(tree.is_on("acl.enable_key_list_policy"));
        }
        assert_eq!(tree(&old).text("primary_datacenter"), Some("DC7"));
        assert_eq!(read(&SettingsTree::default()), Ok(AclSettings::default()));
    }

    #[test]
    fn current_names_take_precedence_in_one_file() {
        let tree = tree(&json!({"acl_token": "old", "acl": {"tokens": {"default": "new",
            "master": "old", "initial_management": "new"}, "enabled": false}, "acl_datacenter": "a"}));
        assert_eq!(&*tokens(&tree).default.0, "new");
        assert_eq!(&*secret(&tree, "initial_management").0, "new");
        assert!(!tree.is_on("acl.enabled"));
    }

    #[test]
    fn mistakes_have_consuls_text() {
        for (object, said) in [
            (json!({"default_policy": "maybe"}), "Unsupported default ACL policy: maybe"),
            (json!({"down_policy": "maybe"}), "Unsupported down ACL policy: maybe"),
        ] {
            let error = read(&tree(&json!({ "acl": object }))).expect_err(said);
            assert!(error.starts_with(said), "{error}");
        }
        for (object, said) in [
            (json!({"enabled": "yes"}), "acl.enabled: expected true or false"),
            (json!({"tokens": {"defualt": "x"}}), "invalid config key acl.tokens.defualt"),
            (json!({"tokens": {"default": 7}}), "acl.tokens.default: expected a string"),
        ] {
            let error = SettingsTree::default().merge_object("a.json", &json!({ "acl": object }));
            let error = error.expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }

    #[test]
    fn open_http_ports_cause_a_warning_without_acls() {
        let on = AclSettings { enabled: true, ..AclSettings::default() };
        let listen = |text: &str| HttpListen::Tcp(text.parse().expect("an address"));
        for (settings, http, warned) in [
            (AclSettings::default(), listen("127.0.0.1:8500"), 0),
            (AclSettings::default(), listen("[::1]:8500"), 0),
            (AclSettings::default(), HttpListen::Unix("/run/x".into()), 0),
            (AclSettings::default(), listen("0.0.0.0:8500"), 1),
            (on, listen("0.0.0.0:8500"), 0),
        ] {
            let mut warnings = Vec::new();
            warn_open(&settings, std::slice::from_ref(&http), &mut warnings);
            assert_eq!(warnings.len(), warned, "{http:?}: {warnings:?}");
        }
    }
}
