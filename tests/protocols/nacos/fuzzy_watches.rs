//! The fuzzy watches of client 3.

use serde_json::{Value, json};

use super::client::{JavaClient, PORT, with};
use crate::harness::{ACL, DevAgent, ServerAndClient, admin, token, wait_until_ready};

const FINISHED: &str = "FINISH_FUZZY_WATCH_INIT_NOTIFY";

/// Sends a request of the module `Config` or `Naming`, and returns its error code.
fn watch(client: &JavaClient, module: &str, pattern: &str, fields: Value) -> Value {
    let request = json!({"groupKeyPattern": pattern, "watchType": "WATCH", "initializing": true});
    let [kind, answer] = ["Request", "Response"].map(|end| format!("{module}FuzzyWatch{end}"));
    client.call(&kind, &answer, with(request, fields))["errorCode"].take()
}

#[test]
fn a_watch_of_files_reports_the_readable_matches_and_outlasts_an_outage() {
    let mut pair = ServerAndClient::start(&format!("{PORT}\n{ACL}"));
    let (api, mut client) = (admin(&pair.server), JavaClient::of(&pair.client));
    let rules =
        r#"appconfig_prefix "" { policy = "read" } appconfig "shop/db-x" { policy = "deny" }"#;
    client.set_header("accessToken", &token(&pair.server, rules));
    for file in ["shop/db%2B1", "shop/db-x", "shop/web", "pay/db", "shop/db-eu?variant=eu"] {
        api.put(&format!("file/{file}"), "1");
    }
    api.put("draft/shop/db-draft", "1");
    assert_eq!(watch(&client, "Config", "public>>shop*>>db*", json!({})), 0);
    let first = json!([{"groupKey": "db%2B1+shop+public", "changedType": "ADD_CONFIG"}]);
    assert_eq!(client.push("ConfigFuzzyWatchSyncRequest")["contexts"], first);
    assert_eq!(client.push("ConfigFuzzyWatchSyncRequest")["syncType"], FINISHED);
    let change = |method: &str, file: &str, wanted: [&str; 2]| {
        api.ok(method, &format!("file/{file}"), "1");
        let push = client.push("ConfigFuzzyWatchChangeNotifyRequest");
        assert_eq!([&push["changeType"], &push["groupKey"]], wanted);
    };
    change("PUT", "shop2/db", ["ADD_CONFIG", "db+shop2+public"]);
    change("DELETE", "shop2/db", ["DELETE_CONFIG", "db+shop2+public"]);
    pair.server.kill();
    pair.server.start();
    wait_until_ready(&pair.server);
    change("PUT", "shop/db2", ["ADD_CONFIG", "db2+shop+public"]);
}

#[test]
fn a_watch_of_services_continues_from_what_its_client_knows() {
    let agent = DevAgent::start(PORT);
    let (client, provider, pattern) =
        (JavaClient::of(&agent), JavaClient::of(&agent), "dev>>*>>web*");
    let expect_change = |wanted: [&str; 2]| {
        let push = client.push("NamingFuzzyWatchChangeNotifyRequest");
        assert_eq!([&push["changedType"], &push["serviceKey"]], wanted);
    };
    // The namespace does not exist yet.
    assert_eq!(watch(&client, "Naming", pattern, json!({})), 0);
    assert_eq!(client.push("NamingFuzzyWatchSyncRequest")["syncType"], FINISHED);
    provider.register("dev/db", "127.0.0.1");
    provider.register("dev/G@@web", "127.0.0.1");
    expect_change(["ADD_SERVICE", "dev@@G@@web"]);

    let known = json!({"initializing": false, "receivedGroupKeys": ["dev@@G@@web-old"]});
    assert_eq!(watch(&client, "Naming", pattern, known), 0);
    let missed = json!([{"serviceKey": "dev@@G@@web", "changedType": "ADD_SERVICE"}]);
    assert_eq!(client.push("NamingFuzzyWatchSyncRequest")["contexts"], missed);
    expect_change(["DELETE_SERVICE", "dev@@G@@web-old"]);
    provider.connection.client.disconnect();
    expect_change(["DELETE_SERVICE", "dev@@G@@web"]);

    assert_eq!(watch(&client, "Naming", "web*", json!({})), 400);
    let another = |number: u32| watch(&client, "Naming", &format!("dev>>*>>{number}"), json!({}));
    (2..=64).for_each(|number| assert_eq!(another(number), 0));
    assert_eq!(another(65), 50_310);
    assert_eq!(watch(&client, "Naming", pattern, json!({"watchType": "CANCEL_WATCH"})), 0);
    assert_eq!(another(65), 0);
}
