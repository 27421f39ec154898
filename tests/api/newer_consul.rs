//! Fields, settings and checks that Consul has added since 1.21, and its later security fixes.

use serde_json::{Value, json};
use support::{Muster, Network, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

fn dev(settings: &str) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", "-hcl", settings]);
    dev.wait_for_leader();
    (dir, dev)
}

fn with_acls() -> (tempfile::TempDir, Muster) {
    let (dir, dev) = dev(&format!(
        r#"acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "{ROOT}" }} }}"#
    ));
    eventually("the first token exists", || {
        let answer = dev.http("GET", &format!("/v1/acl/token/self?token={ROOT}"), "");
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
    (dir, dev)
}

fn put(dev: &Muster, path: &str, body: &Value) -> Value {
    serde_json::from_str(&dev.put(path, body.to_string())).expect("JSON")
}

#[test]
fn a_check_of_the_type_session_passes_while_a_session_has_its_name() {
    let (_dir, dev) = dev("");
    let check = json!({"CheckID": "alive", "Name": "alive", "Type": "session",
        "Status": "critical", "Definition": {"SessionName": "esm"}});
    put(
        &dev,
        "/v1/catalog/register",
        &json!({"Node": "e", "Address": "127.0.0.9", "Check": check}),
    );
    let status = || dev.json("/v1/health/node/e")[0]["Status"].clone();
    let session = |name: &str| json!({"Node": "e", "Name": name, "NodeChecks": ["alive"]});
    let end = |session: &Value| {
        dev.put(&format!("/v1/session/destroy/{}", session["ID"].as_str().expect("an id")), "");
    };
    assert_eq!(dev.http("PUT", "/v1/session/create", session("other").to_string()).status, 500);

    let old = put(&dev, "/v1/session/create", &session("esm"));
    assert_eq!(status(), "passing");
    put(&dev, "/v1/session/create", &session("dependent"));
    let new = put(&dev, "/v1/session/create", &session("esm"));
    end(&old);
    assert_eq!(status(), "passing");

    end(&new);
    assert_eq!(status(), "critical");
    assert_eq!(dev.json("/v1/session/list"), json!([]));
}

#[test]
fn a_write_for_a_peer_changes_nothing() {
    let (_dir, dev) = dev("");
    let web = json!({"Service": "web", "ID": "web"});
    put(
        &dev,
        "/v1/catalog/register",
        &json!({"Node": "e", "Address": "127.0.0.9", "Service": web}),
    );
    let before = dev.json("/v1/catalog/node/e");

    let of_peer = json!({"Service": "web", "ID": "web", "Port": 1, "PeerName": "p"});
    for (path, body) in [
        ("catalog/deregister", json!({"Node": "e", "PeerName": "p"})),
        ("catalog/deregister", json!({"Node": "e", "ServiceID": "web", "PeerName": "p"})),
        ("catalog/register", json!({"Node": "e", "Address": "127.0.0.9", "Service": of_peer})),
        ("txn", json!([{"Node": {"Verb": "delete", "Node": {"Node": "e", "PeerName": "p"}}}])),
        ("txn", json!([{"Service": {"Verb": "delete", "Node": "e", "Service": of_peer}}])),
    ] {
        let answer = dev.http("PUT", &format!("/v1/{path}"), body.to_string());
        assert!(answer.status == 400 && answer.text().contains("PeerName"), "{body}");
    }
    assert_eq!(dev.json("/v1/catalog/node/e"), before);
}

#[test]
fn a_guess_of_node_metadata_tells_nothing_about_hidden_nodes() {
    let (_dir, dev) = with_acls();
    let node = json!({"Node": "e", "Address": "127.0.0.9", "NodeMeta": {"secret": "abc"},
        "Service": {"Service": "web"}, "Check": {"Name": "up", "ServiceID": "web"}});
    put(&dev, &format!("/v1/catalog/register?token={ROOT}"), &node);

    for path in ["catalog/nodes", "catalog/service/web", "health/service/web", "health/state/any"] {
        let guess = |value: &str| {
            let answer =
                dev.get(&format!("/v1/{path}?node-meta=secret:{value}&token={}", anyone(&dev)));
            (answer.header("X-Consul-Results-Filtered-By-ACLs").to_owned(), answer.text())
        };
        assert_eq!(guess("abc"), guess("xyz"), "{path}");
    }
}

/// Returns the secret of a new token without permissions.
fn anyone(dev: &Muster) -> String {
    let token = put(dev, &format!("/v1/acl/token?token={ROOT}"), &json!({}));
    token["SecretID"].as_str().expect("a secret").to_owned()
}

#[test]
fn a_token_keeps_its_name() {
    let (_dir, dev) = with_acls();
    let labels = |token: &Value| (token["Name"].clone(), token["Description"].clone());
    let given = json!({"Name": "web", "Description": "web servers"});

    let token = put(&dev, &format!("/v1/acl/token?token={ROOT}"), &given);
    assert_eq!(labels(&token), labels(&given));

    let path =
        format!("/v1/acl/token/{}?token={ROOT}", token["AccessorID"].as_str().expect("an id"));
    assert_eq!(labels(&put(&dev, &path, &dev.json(&path))), labels(&given));
}

#[test]
fn newer_settings_and_watches_do_not_stop_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let watch = |name: &str, parameters: &str| {
        let file = dir.path().join(name).display().to_string();
        format!(r#"{{ type = "{name}", args = ["sh", "-c", "cat >> {file}"], {parameters} }}"#)
    };
    let watches = [
        watch("connect_roots", ""),
        watch("connect_leaf", r#"service = "web""#),
        watch("agent_service", r#"service_id = "web""#),
    ];
    let (_data, dev) = dev(&format!(
        r#"
        disable_kv_key_validation = true
        token_dirs = "/run/tokens"
        http_config {{ read_timeout = "15m", idle_timeout = "2m" }}
        limits {{ grpc_max_conns_per_client = 100, http_max_request_body_size = 1048576 }}
        telemetry {{ certificate {{ enabled = true }} }}
        feature_gates {{ bootstrap = {{ a = true }} }}
        cloud {{ resource_id = "x" }}
        watches = [{}]"#,
        watches.join(",")
    ));
    let handler_got = |name: &str, wanted: &str| {
        eventually(name, || match std::fs::read_to_string(dir.path().join(name)) {
            Ok(text) if text.contains(wanted) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    };

    handler_got("connect_roots", "ActiveRootID");
    handler_got("connect_leaf", "CertPEM");
    for port in [7001, 7002] {
        dev.put("/v1/agent/service/register", json!({"Name": "web", "Port": port}).to_string());
        handler_got("agent_service", &format!(r#""Port":{port}"#));
    }
}
