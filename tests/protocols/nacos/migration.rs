//! `migrate -from=nacos://…`. The source is another agent with the adapter.

use serde_json::json;

use super::client::{HttpClient, JavaClient, PORT, instance, with};
use crate::harness::{ACL, DevAgent, ROOT, admin};
use crate::support::process::{BackgroundProcess, cli};

#[test]
fn files_are_copied_and_instances_are_mirrored() {
    let (source, target) = (DevAgent::start(&format!("{PORT}\n{ACL}")), DevAgent::start(PORT));
    let mut old = JavaClient::of(&source);
    old.set_header("accessToken", ROOT);
    // More than one page.
    for number in 0..51 {
        old.publish(&format!("{number}.yml"), "a: [", json!({"type": "yaml"}));
    }
    old.publish("Dev_1/app", "größe=1\r\n", json!({"type": "properties"}));
    let (from, to) =
        (format!("-from=nacos://admin@{}", source.ip), format!("-http-addr={}", target.address()));
    let password = format!("-from-token={ROOT}");
    let migrate =
        |flags: &[&str]| cli(&[&["migrate", &*from, &*to, &*password][..], flags].concat());

    let (code, _, error) = migrate(&["-from-token=wrong"]);
    assert!(code == 1 && error.contains("cannot log in as admin"), "{error}");
    let (code, output, error) = migrate(&["-dry-run"]);
    assert!(code == 0 && output.contains("Files: 52 in Nacos, 52 to write"), "{output}{error}");
    assert_eq!(admin(&target).get("file/shop/0.yml").status, 404);
    let (code, output, error) = migrate(&[]);
    assert!(code == 0 && output.contains("Files: 52 in Nacos, 52 written"), "{output}{error}");
    let new = JavaClient::of(&target);
    let copied = new.query("Dev_1/app");
    assert!(
        copied["content"] == "größe=1\r\n" && copied["contentType"] == "properties",
        "{copied}"
    );
    assert_eq!(migrate(&["-compare"]).0, 0);
    new.publish("7.yml", "newer", json!({}));
    let (code, output, _) = migrate(&["-compare"]);
    assert_eq!((code, output.trim()), (1, "different: file shop/7.yml in default: content"));

    let changes = json!({"weight": 0.25, "clusterName": "east"});
    assert_eq!(old.try_register("Dev_1/G@@web", with(instance("10.0.0.1"), changes.clone())), 0);
    admin(&target).ok("DELETE", "file/shop/8.yml", "");
    let _following = BackgroundProcess::start(&["migrate", &from, &to, &password, "-follow"]);
    let (http, query) = (HttpClient::of(&target), "namespaceId=Dev_1&serviceName=G@@web");
    let host = http.wait_for_hosts(query, "10.0.0.1")["hosts"][0].take();
    assert_eq!(with(host.clone(), changes), host);
    assert_eq!(host["metadata"], instance("10.0.0.1")["metadata"]);
    assert_eq!(new.query("7.yml")["content"], "newer");
    assert_eq!(admin(&target).get("file/shop/8.yml").status, 404);
    old.connection.client.disconnect();
    http.wait_for_hosts(query, "");
}
