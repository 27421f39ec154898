//! `containers`: registration of the containers of this node, and the address of Docker.

use agent::config::ContainerSettings;
use model::row::SecretV1;
use rt::os::DOCKER_SCHEME;

use crate::config::shortened;
use crate::config::tree::SettingsTree;

/// Reads and checks the block `containers`. Returns `None` unless it is enabled.
pub(super) fn read(tree: &SettingsTree) -> Result<Option<ContainerSettings>, String> {
    let wrong = |key: &str, text: &str, right: &str| {
        format!("containers.{key} {:?} must be {right}", shortened(text))
    };
    let keep_failed = match tree.filled("containers.deregister").unwrap_or("always") {
        "always" => false,
        "on-success" => true,
        text => return Err(wrong("deregister", text, "\"always\" or \"on-success\"")),
    };
    let ip = tree.filled("containers.ip").map(|text| {
        let ip = text.trim().parse::<std::net::IpAddr>().ok().filter(|ip| !ip.is_unspecified());
        ip.ok_or_else(|| wrong("ip", text, "an IP address of this machine"))
    });
    if let Some(text) = tree.filled("containers.socket")
        && !["/", &format!("{DOCKER_SCHEME}/"), "tcp://", "http://"]
            .iter()
            .any(|start| text.starts_with(start))
    {
        return Err(wrong(
            "socket",
            text,
            &format!("an absolute path, or begin with {DOCKER_SCHEME}/ or tcp://"),
        ));
    }
    let settings = ContainerSettings {
        internal: tree.is_on("containers.internal"),
        explicit: tree.is_on("containers.explicit"),
        ip: ip.transpose()?,
        ip_label: tree.filled("containers.use_ip_from_label").map(str::to_owned),
        tags: tree.texts("containers.tags"),
        keep_failed,
        token: SecretV1(tree.text("containers.token").unwrap_or_default().trim().into()),
    };
    Ok(tree.is_on("containers.enabled").then_some(settings))
}

/// Returns the address of Docker, also for checks: the setting, or else the environment variable
/// that Docker's own programs use too. Empty if neither is set.
#[expect(clippy::disallowed_methods, reason = "the environment is read in config/")]
pub(super) fn docker_host(tree: &SettingsTree) -> String {
    match tree.filled("containers.socket") {
        Some(socket) => socket.to_owned(),
        None => std::env::var("DOCKER_HOST").unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn given(block: Value) -> Result<Option<ContainerSettings>, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &json!({"containers": block}))?;
        read(&tree)
    }

    #[test]
    fn registration_is_off_until_it_is_enabled() {
        assert_eq!(given(json!({"socket": "/run/a.sock"})), Ok(None));
        assert_eq!(given(json!({"enabled": true})), Ok(Some(ContainerSettings::default())));
        let block = json!({"enabled": true, "internal": true, "explicit": true, "ip": "10.0.0.9",
            "use_ip_from_label": "l", "tags": ["a"], "deregister": "on-success", "token": "t"});
        let expected = ContainerSettings {
            internal: true,
            explicit: true,
            ip: Some([10, 0, 0, 9].into()),
            ip_label: Some("l".to_owned()),
            tags: vec!["a".to_owned()],
            keep_failed: true,
            token: SecretV1("t".into()),
        };
        assert_eq!(given(block), Ok(Some(expected)));
    }

    #[test]
    fn mistakes_name_the_setting() {
        for (key, value) in
            [("deregister", "never"), ("ip", "0.0.0.0"), ("ip", "host"), ("socket", "a.sock")]
        {
            let error = given(json!({key: value})).expect_err(key);
            assert!(error.starts_with(&format!("containers.{key} \"{value}\" must be")), "{error}");
        }
    }
}
