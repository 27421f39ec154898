//! The characters that new names, ids and addresses must not have.

use serde_json::{Value, json};
use support::process::cli;
use support::{Muster, Network};

const NGINX_BLOCK: &str = "10.0.0.5:80;\n}\nserver { listen 81; }";

fn dev(args: &[&str]) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[&["-node=n"], args].concat());
    dev.wait_for_leader();
    dev.wait_for_node("n");
    (dir, dev)
}

#[test]
fn each_way_to_register_refuses_them_and_names_the_field() {
    let (_dir, dev) = dev(&[]);
    let on_node = |key: &str, value: Value| json!({"Node": "db", "Address": "a", key: value});
    let set = |kind: &str, row: Value| json!([{kind: {"Verb": "set", kind: row}}]);
    let service = json!({"Service": "web", "Address": "a\\"});
    let set_service = json!([{"Service": {"Verb": "set", "Node": "n", "Service": service}}]);
    let wan = json!({"wan": {"Address": "a'b", "Port": 1}});
    let sidecar = json!({"SidecarService": {"Address": "a b"}});
    let check = json!({"Name": "c\u{1b}", "CheckID": "c", "TTL": "1h"});

    let at_agent = "agent/service/register";
    for (path, body, field) in [
        (at_agent, json!({"Name": "web", "Address": NGINX_BLOCK}), "service address"),
        (at_agent, json!({"Name": "web", "ID": "web-1\r"}), "service ID"),
        (at_agent, json!({"Name": "web", "TaggedAddresses": wan}), "tagged address"),
        (at_agent, json!({"Name": "web", "Port": 1, "Connect": sidecar}), "service address"),
        (at_agent, json!({"Name": "web", "Check": check}), "check name"),
        ("agent/check/register", json!({"Name": "c", "ID": "c\0", "TTL": "1h"}), "check ID"),
        ("catalog/register", json!({"Node": "db\n", "Address": "a"}), "node name"),
        ("catalog/register", json!({"Node": "db", "Address": "a;"}), "node address"),
        ("catalog/register", on_node("TaggedAddresses", json!({"wan": "a b"})), "tagged address"),
        ("catalog/register", on_node("Service", json!({"Service": "web\t"})), "service name"),
        ("catalog/register", on_node("Check", json!({"Name": "c\t"})), "check ID"),
        ("txn", set("Node", json!({"Node": "db", "Address": "{a}"})), "node address"),
        ("txn", set_service, "service address"),
        ("txn", set("Check", json!({"Node": "n", "CheckID": "c\n"})), "check ID"),
    ] {
        let answer = dev.http("PUT", &format!("/v1/{path}"), body.to_string());
        let is_named = answer.text().contains(&format!("{field} must not contain"));
        assert!(answer.status >= 400 && is_named, "{body}: {} {}", answer.status, answer.text());
    }
    assert_eq!(dev.json("/v1/agent/services"), json!({}));
    assert_eq!(dev.json("/v1/catalog/node/db"), Value::Null);
}

#[test]
fn ids_with_unprintable_characters_can_be_deregistered() {
    let (_dir, dev) = dev(&[]);
    let id = "web\u{200b}";
    dev.put("/v1/agent/service/register", json!({"Name": id}).to_string());
    dev.put("/v1/agent/check/register", json!({"Name": id, "TTL": "1h"}).to_string());

    for kind in ["service", "check"] {
        dev.put(&format!("/v1/agent/{kind}/deregister/web%E2%80%8B"), "");
        assert_eq!(dev.json(&format!("/v1/agent/{kind}s")), json!({}));
    }
}

#[test]
fn such_a_service_in_a_file_is_skipped_with_its_checks() {
    let folder = tempfile::tempdir().expect("a directory");
    let file = folder.path().join("services.json");
    let settings = json!({
        "data_dir": folder.path(),
        "bind_addr": "127.0.0.1",
        "services": [{"name": "bad", "address": NGINX_BLOCK}, {"name": "good"}],
        "checks": [{"name": "of-bad", "service_id": "bad", "ttl": "1h"}, {"name": "c\td", "ttl": "1h"}],
    });
    std::fs::write(&file, settings.to_string()).expect("written");

    let (code, out, err) = cli(&["validate", &file.display().to_string()]);
    let said = out + &err;
    assert!(code == 0 && said.contains("this service is ignored: service address"), "{said}");

    let (_dir, dev) = dev(&[&format!("-config-file={}", file.display())]);
    let log = dev.wait_for_log("service ignored");
    assert!(log.lines().any(|it| it.contains("[ERROR]") && it.contains("service=bad")), "{log}");

    dev.put("/v1/agent/reload", "");
    let services = dev.json("/v1/agent/services");
    assert!(services["good"].is_object() && services["bad"].is_null(), "{services}");
    assert_eq!(dev.json("/v1/agent/checks"), json!({}));
}
