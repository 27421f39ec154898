//! `PUT /v1/catalog/drain`, which the commands and the web UI share.

use serde_json::{Value, json};
use support::{Muster, Network};

use super::{counts, wait_for_counts};
use crate::federation::Federation;

const DRAIN: &str = "/v1/catalog/drain";

#[test]
fn drain_goes_to_the_datacenter_and_namespace_of_the_request() {
    let both = Federation::start(&[1, 1]);
    let local = &both.servers[0][0];
    let remote = &both.servers[1][0];
    let external = json!({"Node": "db", "Address": "10.0.0.9", "Service": {"Service": "cart"}});
    remote.put("/v1/namespace/shop", "{}");
    for (agent, query) in [(local, ""), (remote, ""), (remote, "?ns=shop")] {
        agent.put(&format!("/v1/catalog/register{query}"), external.to_string());
    }

    for (enable, in_use) in [(true, 0), (false, 1), (false, 1)] {
        let body = json!({"Node": "DB", "ServiceID": "cart", "Enable": enable});
        let answer = local.http("PUT", &format!("{DRAIN}?dc=dc2&ns=shop"), body.to_string());

        assert_eq!(answer.try_json(), Ok(json!({"AwaitsAgent": false})));
        assert_eq!(counts(remote, "cart?ns=shop"), Ok((1, in_use)));
        assert_eq!([counts(local, "cart"), counts(remote, "cart")], [Ok((1, 1)), Ok((1, 1))]);
    }
    assert_eq!(remote.json("/v1/health/node/db?ns=shop"), json!([]));
}

#[test]
fn wrong_request_drains_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_node("n");
    dev.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
    wait_for_counts(&dev, "web", (1, 1));

    let with = |field: &str, value: Value| {
        let mut body = json!({"Node": "n", "Enable": true});
        body[field] = value;
        body
    };
    let long = || json!("x".repeat(65_537));
    for (body, status, text) in [
        (with("Enable", Value::Null), 400, "Must provide Enable"),
        (with("Enable", json!("false")), 400, "Request decode failed"),
        (with("Node", json!("")), 400, "Must provide Node"),
        (with("ServiceID", json!("")), 400, "ServiceID is empty"),
        (with("ServiceID", Value::Null), 400, "ServiceID is empty"),
        (with("Service", json!("web")), 400, "unknown field \"Service\""),
        (with("OverruleClient", json!(true)), 400, "only for the end"),
        (with("Node", long()), 400, "too long"),
        (with("ServiceID", long()), 400, "too long"),
        (with("Reason", long()), 400, "too long"),
        (with("Node", json!("other")), 404, "sees no node \"other\""),
        (with("ServiceID", json!("db")), 404, "sees no instance with the id \"db\" on \"n\""),
    ] {
        let answer = dev.http("PUT", DRAIN, body.to_string());
        assert!(answer.status == status && answer.text().contains(text), "{}", answer.text());
    }

    assert_eq!(counts(&dev, "web"), Ok((1, 1)));
    assert_eq!(dev.json("/v1/catalog/node/other"), Value::Null);
}
