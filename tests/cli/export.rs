//! `kv export` is from one moment, and no list hides anything silently.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::http::http;
use support::process::Cluster;

use crate::{Muster, dev_with_acls, run};

const ROOT: &str = "3d9a7c55-61f2-4b0e-8c1d-7e2f4a6b9c01";

fn keys_in(export: &str) -> Vec<String> {
    let entries: Vec<Value> = serde_json::from_str(export).expect("JSON");
    entries.iter().map(|entry| entry["key"].as_str().expect("a key").to_owned()).collect()
}

/// Renames a key, so that it jumps over all others, until `is_done` is set.
fn rename_all_the_time(address: &str, is_done: &AtomicBool) {
    for [old, new] in [["t/a", "t/z"], ["t/z", "t/a"]].into_iter().cycle() {
        let txn =
            json!([{"KV": {"Verb": "delete", "Key": old}}, {"KV": {"Verb": "set", "Key": new}}]);
        let answer = http(address, "PUT", "/v1/txn", txn.to_string().as_bytes());
        if is_done.load(Ordering::Relaxed) || answer.is_err() {
            return;
        }
    }
}

#[test]
fn an_export_during_writes_is_from_one_moment() {
    let cluster = Cluster::start();
    let leader = &cluster.servers[cluster.leader()];
    let follower = &cluster.servers[(cluster.leader() + 1) % 3];
    let client = cluster.client(4);
    client.wait_for_leader();

    // These keys take several parts.
    leader.put("/v1/kv/t/a", "");
    leader.put("/v1/kv/u", "");
    for batch in 0..5 {
        let set = |n| json!({"KV": {"Verb": "set", "Key": format!("t/k{batch}-{n}"), "Value": "eHl6".repeat(600)}});
        leader.put("/v1/txn", Value::from_iter((0..60).map(set)).to_string());
    }
    let streamed = client.get("/v1/kv/t/?recurse&streamed");
    assert_eq!(streamed.header("X-Muster-Key-Count"), "301");
    assert_eq!(streamed.json(), client.json("/v1/kv/t/?recurse"));

    let is_done = AtomicBool::new(false);
    let address = leader.address();
    let exports: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| rename_all_the_time(&address, &is_done));
        let agents = [leader, follower, &client].into_iter().cycle().take(12);
        let exports = agents.map(|agent| run(agent, &["kv", "export"], &["t/"])).collect();
        is_done.store(true, Ordering::Relaxed);
        exports
    });
    for (code, out, err) in exports {
        assert_eq!((code, err.as_str()), (0, ""));
        assert_eq!(keys_in(&out).len(), 301);
    }
}

/// Returns the flag for a new token with these rules.
fn token_flag(dev: &Muster, rules: &str) -> String {
    let root = AppClient::of(dev).with("X-Consul-Token", ROOT);
    root.put("/v1/acl/policy", json!({"Name": "some", "Rules": rules}).to_string());
    let token = root.put("/v1/acl/token", json!({"Policies": [{"Name": "some"}]}).to_string());
    format!("-token={}", token["SecretID"].as_str().expect("a secret"))
}

#[test]
fn an_export_fails_if_keys_may_be_hidden() {
    let (_dir, dev) = dev_with_acls(ROOT, &[]);
    for key in ["app/a", "app/secret/b", "web/c"] {
        dev.put(&format!("/v1/kv/{key}?token={ROOT}"), "1");
    }
    let rules = r#"key_prefix "" { policy = "read" } key_prefix "app/secret/" { policy = "deny" }
        key_prefix "web/secret/" { policy = "deny" }"#;
    let token = token_flag(&dev, rules);

    let check = |rest: &[&str], wanted_code, keys: &[&str]| {
        let (code, out, err) = run(&dev, &["kv", "export"], rest);
        assert_eq!(
            (code, keys_in(&out)),
            (wanted_code, keys.iter().map(|it| (*it).into()).collect())
        );
        assert_eq!(err.contains("-allow-partial"), code == 1, "{rest:?}: {err}");
    };
    check(&[], 1, &[]);
    check(&[&token], 1, &["app/a", "web/c"]);
    check(&[&token, "app/secret/"], 1, &[]);
    check(&[&token, "-allow-partial"], 0, &["app/a", "web/c"]);
    check(&[&token, "web/"], 0, &["web/c"]);

    // A caller without a token does not learn that there is no key below `web/secret/`.
    let anonymous = format!("/v1/acl/token/00000000-0000-0000-0000-000000000002?token={ROOT}");
    dev.put(&anonymous, json!({"Policies": [{"Name": "some"}]}).to_string());
    check(&["web/"], 1, &["web/c"]);
    check(&["web/c"], 0, &["web/c"]);
}

#[test]
fn lists_say_when_something_is_hidden() {
    let (_dir, dev) = dev_with_acls(ROOT, &[]);
    let root = AppClient::of(&dev).with("X-Consul-Token", ROOT);
    for (method, path, body) in [
        ("PUT", "/v1/kv/a", json!(1)),
        ("PUT", "/v1/namespace/dev", json!({})),
        ("PUT", "/v1/session/create", json!({"NodeChecks": []})),
        ("POST", "/v1/query", json!({"Name": "db", "Service": {"Service": "db"}})),
        ("PUT", "/v1/config", json!({"Kind": "service-defaults", "Name": "db"})),
    ] {
        root.ok(method, path, body.to_string());
    }
    let token = token_flag(&dev, r#"key "other" { policy = "read" }"#);

    for (command, rest) in [
        ("kv get -recurse", ""),
        ("kv get -keys", ""),
        ("catalog nodes", ""),
        ("catalog services", ""),
        ("catalog instances", "consul"),
        ("session list", ""),
        ("query list", ""),
        ("namespace list", ""),
        ("config list -kind=service-defaults", ""),
    ] {
        let said = |token: &str| {
            let flags: Vec<_> = [token, rest].into_iter().filter(|it| !it.is_empty()).collect();
            let (code, _, err) = run(&dev, &command.split(' ').collect::<Vec<_>>(), &flags);
            // 2 means that no instance was found.
            assert!(matches!(code, 0 | 2), "{command}: {err}");
            err
        };
        assert!(said(&token).contains("only what your token may read"), "{command}");
        assert!(said("").contains("You may need a token"), "{command}");
        assert_eq!(said(&format!("-token={ROOT}")), "", "{command}");
    }
}
