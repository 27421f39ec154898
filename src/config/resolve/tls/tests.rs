use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

fn tree(object: &Value) -> SettingsTree {
    let mut tree = SettingsTree::default();
    tree.merge_object("a.json", object).expect("valid keys");
    tree
}

fn settings(name: &'static str, object: &Value) -> Result<Settings, String> {
    TlsBlock { tree: &tree(object), name }.settings(&mut Vec::new())
}

/// Returns a directory with a certificate (`a.pem`), its key (`a.key`), and another key (`b.key`).
fn files() -> (TempDir, impl Fn(&str) -> String) {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().to_owned();
    let path = move |name: &str| root.join(name).display().to_string();
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    std::fs::write(path("a.pem"), made.cert.pem()).expect("written");
    std::fs::write(path("a.key"), made.signing_key.serialize_pem()).expect("written");
    let other = rcgen::KeyPair::generate().expect("a key");
    std::fs::write(path("b.key"), other.serialize_pem()).expect("written");
    (dir, path)
}

#[test]
fn interfaces_inherit_missing_settings() {
    let object = json!({"tls": {
        "defaults": {"ca_file": "ca", "cert_file": "c", "verify_incoming": true,
            "verify_outgoing": true, "tls_min_version": "TLSv1_3", "verify_server_hostname": true},
        "https": {"ca_file": "", "cert_file": "h", "verify_incoming": false,
            "tls_min_version": "TLSv1_2", "tls_cipher_suites": "A, B"},
    }});
    let rpc = settings("internal_rpc", &object).expect("valid");
    assert_eq!(rpc.ca_file.as_deref(), Some(Path::new("ca")));
    assert_eq!(rpc.min_version, Version::Tls13);
    assert!(rpc.verify_incoming && rpc.verify_outgoing && rpc.verify_server_hostname);
    let https = settings("https", &object).expect("valid");
    assert_eq!((https.ca_file, https.cert_file), (None, Some(PathBuf::from("h"))));
    assert_eq!(
        (https.min_version, https.cipher_suites),
        (Version::Tls12, vec!["A".into(), "B".into()])
    );
    assert!(!https.verify_incoming && !https.verify_server_hostname);
}

#[test]
fn old_settings_have_the_same_meaning_as_in_consul() {
    for (object, rpc, https) in [
        (json!({"verify_incoming": true}), [true, false, false], true),
        (json!({"verify_incoming_rpc": true}), [true, false, false], false),
        (json!({"verify_incoming_https": true}), [false, false, false], true),
        (json!({"verify_outgoing": true}), [false, true, false], false),
        (json!({"verify_server_hostname": true}), [false, true, true], false),
    ] {
        let found = settings("internal_rpc", &object).expect("valid");
        let found = [found.verify_incoming, found.verify_outgoing, found.verify_server_hostname];
        assert_eq!(found, rpc, "{object}");
        assert_eq!(settings("https", &object).expect("valid").verify_incoming, https, "{object}");
    }
}

#[test]
fn versions_below_the_minimum_cause_one_warning() {
    for (text, version, warned) in [
        ("TLSv1_0", Version::Tls12, true),
        ("TLSv1_1", Version::Tls12, true),
        ("tls11", Version::Tls12, true),
        ("TLSv1_2", Version::Tls12, false),
        ("tls13", Version::Tls13, false),
        ("", Version::Tls12, false),
    ] {
        let tree = tree(&json!({"tls": {"defaults": {"tls_min_version": text}}}));
        let mut warnings = Vec::new();
        for name in ["internal_rpc", "https"] {
            let found = TlsBlock { tree: &tree, name }.settings(&mut warnings).expect("valid");
            assert_eq!(found.min_version, version, "{text}");
        }
        assert_eq!(warnings.len(), usize::from(warned), "{warnings:?}");
    }
}

#[test]
fn mistakes_name_the_setting_and_the_file() {
    let (_dir, path) = files();
    let (pem, key, other) = (path("a.pem"), path("a.key"), path("b.key"));
    let tls = |name: &str, value: Value| json!({"ports": {"https": 8501}, "tls": {name: value}});
    for (object, said) in [
        (
            tls("grpc", json!({"verify_outgoing": true})),
            "verify_outgoing is not valid in the tls.grpc",
        ),
        (
            tls("grpc", json!({"verify_server_hostname": true})),
            "only valid in the tls.internal_rpc",
        ),
        (
            tls("https", json!({"verify_server_hostname": false})),
            "only valid in the tls.internal_rpc",
        ),
        (tls("defaults", json!({"use_auto_cert": true})), "only valid in the tls.grpc stanza"),
        (
            tls("defaults", json!({"tls_min_version": "1.2"})),
            "tls.defaults.tls_min_version \"1.2\"",
        ),
        (
            tls("https", json!({"tls_min_version": "TLSv1_3", "tls_cipher_suites": "A"})),
            "tls.https.tls_cipher_suites cannot be set",
        ),
        (
            tls("defaults", json!({"ca_file": "/none/ca.pem"})),
            "tls.defaults.ca_file: cannot read /none",
        ),
        (tls("https", json!({"cert_file": pem})), "tls.https: cert_file and key_file"),
        (tls("https", json!({"cert_file": pem, "key_file": other})), "b.key"),
        (tls("https", json!({"cert_file": key, "key_file": key})), "tls.https.cert_file: "),
        (
            tls("https", json!({"cert_file": pem, "key_file": key, "verify_incoming": true})),
            "tls.https: verify_incoming needs a certificate authority",
        ),
        (json!({"verify_incoming": true}), "tls.internal_rpc: verify_incoming needs a certificate"),
        (json!({"verify_outgoing": true}), "tls.internal_rpc: verify_outgoing needs"),
    ] {
        let (tree, mut warnings) = (tree(&object), Vec::new());
        let found = rpc(&tree, &mut warnings).and_then(|rpc| https(&tree, &rpc, &mut warnings));
        let error = found.map(|_| ()).expect_err(said);
        assert!(error.contains(said) && error.lines().count() == 1, "{error}");
    }
}

#[test]
fn https_without_a_certificate_causes_a_warning() {
    let mut warnings = Vec::new();
    let found = https(&tree(&json!({"ports": {"https": 8501}})), &RpcTls::default(), &mut warnings);
    assert!(found.expect("valid").is_none());
    assert!(warnings.concat().starts_with("ports.https has no effect without"), "{warnings:?}");
}

#[test]
fn https_prefers_a_certificate_in_files_to_that_from_the_servers() {
    let (_dir, path) = files();
    let own = json!({"cert_file": path("a.pem"), "key_file": path("a.key")});
    for (block, uses_files) in [(own, true), (json!({}), false)] {
        let tree = tree(&json!({"auto_encrypt": {"tls": true}, "ports": {"https": 8501},
            "tls": {"defaults": {"ca_file": path("a.pem")}, "https": block}}));
        let mut warnings = Vec::new();
        let rpc = rpc(&tree, &mut warnings).expect("valid");
        let https = https(&tree, &rpc, &mut warnings).expect("valid").expect("enabled");

        assert_eq!(https.credentials().certificate().is_some(), uses_files);
        assert!(warnings.is_empty(), "{warnings:?}");
    }
}

#[test]
fn files_are_read_only_for_enabled_interfaces() {
    let (_dir, path) = files();
    let with = |port: i64, cert: &str| {
        json!({"ports": {"https": port}, "tls": {"https": {
            "cert_file": path(cert), "key_file": path("a.key")}}})
    };
    let read = |object: &Value| https(&tree(object), &RpcTls::default(), &mut Vec::new());
    assert!(read(&with(8501, "a.pem")).expect("valid").is_some());
    assert!(read(&with(-1, "none.pem")).expect("unused").is_none());
    assert!(read(&with(8501, "none.pem")).is_err());
}

#[test]
fn checks_use_the_certificate_of_the_agent_if_that_is_enabled() {
    let (_dir, path) = files();
    let tls = json!({"cert_file": path("a.pem"), "key_file": path("a.key")});
    let read = |on: bool| {
        let object = json!({"enable_agent_tls_for_checks": on, "tls": {"defaults": tls},
            "node_name": "n1"});
        checks(&tree(&object), &mut Vec::new()).expect("valid")
    };
    for on in [false, true] {
        let found = read(on);
        assert_eq!(found.trust_with_agent_name.is_some(), on);
        assert_eq!(found.trust.unverified().client_auth_cert_resolver.has_certs(), on);
    }
}
