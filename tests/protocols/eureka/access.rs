//! Tokens, users and namespaces.

use super::*;
use crate::harness::{ACL, DevAgent, ROOT, admin, token};

#[test]
fn callers_see_and_change_only_what_their_tokens_allow() {
    let listeners = r#"eureka { listeners = [{ port = 8762, namespace = "dev" }] }"#;
    let agent = DevAgent::start(&format!("{PORTS}{listeners}{ACL}"));
    let with_rules = |rules: &str| eureka(&agent).with_password("any", &token(&agent, rules));
    let reads_all = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let policy =
        admin(&agent).put("/v1/acl/policy", json!({"Name": "p", "Rules": reads_all}).to_string());
    let secret =
        admin(&agent).put("/v1/acl/token", json!({"Policies": [{"Name": "p"}]}).to_string());
    let reader =
        eureka(&agent).with("X-Consul-Token", secret["SecretID"].as_str().expect("a secret"));
    let (root, orders) = (
        eureka(&agent).with_password("", ROOT),
        with_rules(r#"service "orders" { policy = "write" }"#),
    );
    // The copy that all complete readers share is loaded with this token.
    assert_eq!(statuses(&reader), "");

    let anonymous = eureka(&agent).get("/eureka/apps/");
    assert!(anonymous.status == 401 && anonymous.header("WWW-Authenticate").starts_with("Basic"));
    for (client, status) in [
        (&eureka(&agent), 401),
        (&eureka(&agent).with_password("ann", "wrong"), 401),
        (&reader, 403),
        (&orders, 403),
        (&root, 204),
    ] {
        assert_eq!(register(client, &instance("pay", 2)), status);
    }
    assert_eq!(
        (register(&orders, &instance("orders", 1)), renew(&orders, "orders", 1)),
        (204, 200)
    );
    for client in [&reader, &orders] {
        assert_eq!(renew(client, "pay", 2), 403);
        assert_eq!(client.send("DELETE", &path_of("pay", 2), "").status, 403);
    }
    wait_for_statuses(&reader, "UP_2_ h1:orders:8080=UP h2:pay:8080=UP");
    assert_eq!(summary(&orders, "/eureka/apps/delta", "status"), "UP_1_ h1:orders:8080=UP");
    assert_eq!(orders.get("/eureka/instances/h2:pay:8080").status, 404);

    let path = format!("/v1/acl/policy/{}", policy["ID"].as_str().expect("an id"));
    let rules = r#"service "pay" { policy = "read" }"#;
    admin(&agent).put(&path, json!({"Name": "p", "Rules": rules}).to_string());
    wait_for_statuses(&reader, "UP_1_ h2:pay:8080=UP");
    assert_eq!(register(&orders, &instance("orders", 3)), 204);
    wait_for_statuses(&root, "UP_3_ h1:orders:8080=UP h3:orders:8080=UP h2:pay:8080=UP");
    assert_eq!(root.send("DELETE", &path_of("orders", 3), "").status, 200);
    wait_for_statuses(&orders, "UP_1_ h1:orders:8080=UP");

    admin(&agent).put("/v1/namespace", r#"{"Name": "dev"}"#);
    let dev = PortClient::of(&agent, 8762).with("Accept", "application/json");
    let dev = dev.with_password("", ROOT);
    assert_eq!(register(&dev, &instance("web", 4)), 204);
    assert_eq!(statuses(&dev), "UP_1_ h4:web:8080=UP");
    assert_eq!(root.get("/eureka/apps/WEB").status, 404);
}
