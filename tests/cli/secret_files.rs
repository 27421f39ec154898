//! Secrets from files of their own, and settings that come through a pipe.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use support::process::cli;
use support::{Muster, Network, eventually};

use crate::{dev_with, run};

#[test]
fn keygen_writes_a_private_file_and_never_replaces_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("gossip.key");
    let out = format!("-out={}", file.display());

    assert_eq!(cli(&["keygen", &out]), (0, String::new(), String::new()));
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
    let key = fs::read_to_string(&file).expect("a key");

    let (code, _, error) = cli(&["keygen", &out]);
    assert!(code == 1 && error.contains("already exists"), "{error}");
    let (_dir, dev) = dev_with(&[&format!("-encrypt-file={}", file.display())]);
    assert!(run(&dev, &["keyring"], &["-list"]).1.contains(key.trim()));
    assert!(!dev.get("/v1/agent/self").text().contains(key.trim()));
}

#[test]
fn a_reload_reads_the_file_of_a_token_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("token");
    fs::write(&file, "wrong-secret\n").expect("written");
    let tokens = format!(r#"initial_management = "right-secret", default_file = {file:?}"#);
    let acl = format!("-hcl=acl {{ enabled = true, tokens {{ {tokens} }} }}");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[&acl]);
    dev.wait_for_leader();
    let reload = || dev.http("PUT", "/v1/agent/reload?token=right-secret", "");
    let has_token = || dev.get("/v1/acl/token/self").status == 200;
    eventually("the first token exists", || {
        let answer = reload();
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
    assert!(!has_token());

    fs::write(&file, "right-secret\r\n").expect("written");
    assert_eq!(reload().status, 200);
    assert!(has_token());

    fs::write(&file, "").expect("written");
    assert!(reload().text().contains("token is empty"));
    assert!(has_token());
    assert!(!dev.tail().contains("-secret"));
}

#[test]
fn a_reload_keeps_the_settings_from_a_pipe() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let flags = ["-dev", &format!("-bind={ip}"), &format!("-client={ip}"), "-config-format=hcl"];
    let script = r#"exec "$@" -config-file=<(echo 'service { name = "web" }')"#;
    let mut dev = Muster::prepare(dir.path(), &ip, "dev", flags.map(str::to_owned).to_vec())
        .wrapped(["bash", "-c", script, "bash"].map(str::to_owned).to_vec());
    dev.start();
    dev.wait_for_leader();

    dev.put("/v1/agent/reload", "");
    assert_eq!(dev.json("/v1/agent/services")["web"]["Service"], "web");
}
