//! Providers that the program `discover` asks. A script stands for it.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::{SECRET, Site, assert_joins};

const AZURE: &str = r#"provider=azure tag_name="a b" tag_value=$HOME;* secret_access_key=s3cret"#;
const ECS: &str = "provider=aws service=ecs endpoint=http://127.0.0.1:1 secret_access_key=s3cret";

/// Puts a `discover` into the site's folder. It records its arguments and repeats them on both
/// outputs. From its second run on, it also prints the server's address.
fn install(site: &Site) {
    let script = format!(
        r#"#!/bin/sh
        echo "$@" && echo "$@" >&2
        [ -e "$0.arguments" ] && echo {}
        printf '%s|' "$@" >"$0.arguments"
        "#,
        site.network.ip(1)
    );
    let file = site.dir.path().join("discover");
    fs::write(&file, script).expect("written");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("executable");
}

#[test]
fn discover_gets_the_parameters_without_a_shell() {
    let site = Site::new();
    install(&site);
    let _server = site.server();

    let agent = site.agent(&[("PATH", site.folder())], &[&format!("-retry-join={AZURE}")]);
    assert_joins(&agent);

    agent.wait_for_log("discover has printed no IP address");
    assert_eq!(
        fs::read_to_string(site.dir.path().join("discover.arguments")).expect("recorded"),
        r#"-q|addrs|provider=azure|tag_name="a b"|tag_value=$HOME;*|secret_access_key=s3cret|"#
    );
}

#[test]
fn a_missing_discover_is_a_warning_or_an_error_if_nothing_else_is_left() {
    let site = Site::new();
    let advice = "install HashiCorp's program discover";

    for entry in [AZURE, ECS] {
        let (code, output) = site.validate(&[entry]);
        assert!(code != 0 && output.contains(advice) && !output.contains(SECRET), "{output}");

        let (code, output) = site.validate(&["127.0.0.1", entry]);
        assert!(code == 0 && output.contains(advice) && output.contains("ignored"), "{output}");
    }

    install(&site);
    let (code, output) = site.validate(&[AZURE, ECS]);
    assert!(code == 0 && !output.contains("ignored"), "{output}");
    let (code, output) = site.validate(&["provider=k8s"]);
    assert!(code != 0 && output.contains("headless service"), "{output}");
}
