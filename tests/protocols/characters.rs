//! Adapters refuse the same characters in names and addresses as Consul's API.

use serde_json::json;
use support::eventually;

use crate::harness::{PortClient, ServerAndClient};

#[test]
fn eureka_refuses_them_with_and_without_servers() {
    let mut cluster = ServerAndClient::start("ports { eureka = 8761 }");
    let eureka = PortClient::of(&cluster.client, 8761).with("Content-Type", "application/json");
    let register = |id: &str, host: &str| {
        let instance = json!({
            "instanceId": id, "app": "WEB", "hostName": host, "ipAddr": host, "status": "UP",
            "port": {"$": 80, "@enabled": "true"}, "dataCenterInfo": {"name": "MyOwn"},
        });
        eureka.send("POST", "/eureka/apps/WEB", json!({"instance": instance}).to_string())
    };
    let assert_refused = || {
        for (id, host, field) in [("a", "a;b", "instance address"), ("a\u{7}b", "a", "instance ID")]
        {
            let answer = register(id, host);
            let is_named = answer.text().contains(&format!("{field} must not contain"));
            assert!(answer.status == 400 && is_named, "{} {}", answer.status, answer.text());
        }
    };

    assert_eq!(register("first", "127.0.0.9").status, 204);
    assert_refused();

    cluster.server.kill();
    eventually("the agent accepts an instance itself", || match register("second", "127.0.0.9") {
        answer if answer.status == 204 => Ok(()),
        answer => Err(answer.text()),
    });
    assert_refused();
}
