//! Tests of config entries: permissions, and which datacenter changes them.

use model::config_entry::{ConfigEntryRead, ConfigEntryWrite};
use model::gossip::members::MemberState;
use model::rpc::{Consistency, Meta, Reply};
use serde_json::{Value, json};

use super::*;
use crate::endpoint::fake::{address, member};

fn put_entry(payload: &Value) -> Op {
    let json = SecretV1(payload.to_string().into());
    Op::ConfigEntryWrite(Box::new(ConfigEntryWrite::Put { json, cas: None }))
}

fn delete_entry(kind: &str, name: &str) -> Op {
    let (kind, name) = (kind.into(), name.into());
    Op::ConfigEntryWrite(Box::new(ConfigEntryWrite::Delete { kind, name, cas: None }))
}

fn read_entry(kind: &str, name: &str) -> Op {
    Op::ConfigEntryRead(ConfigEntryRead::One { kind: kind.into(), name: name.into() })
}

/// Returns the names of the entries in a response, and whether it says that some were removed.
async fn list(stage: &TestEndpoint, secret: &str, read: ConfigEntryRead) -> (Vec<String>, bool) {
    let reply = ask(stage, secret, Op::ConfigEntryRead(read)).await.expect("a list");
    let Body::ConfigEntries(rows) = reply.body else { panic!("no entries") };
    (rows.iter().map(|row| row.name.to_string()).collect(), reply.meta.filtered)
}

#[tokio::test(start_paused = true)]
async fn each_kind_has_its_own_permissions() {
    let service = |level: &str| format!("service \"web\" {{ policy = \"{level}\" }}");
    let (read, write) = (service("read"), service("write"));
    let (read, write) = (read.as_str(), write.as_str());
    let intentions = "service \"web\" { policy = \"read\" intentions = \"write\" }";
    let certificate = json!({
        "Kind": "inline-certificate", "Name": "web", "Certificate": "a", "PrivateKey": "b",
    });
    let provider = json!({
        "Kind": "jwt-provider", "Name": "web", "JSONWebKeySet": {"Local": {"JWKS": "a"}},
    });
    let sources = json!([{"Name": "api", "Action": "allow"}]);
    for (payload, rules, can_read, can_write) in [
        (json!({"Kind": "service-defaults", "Name": "web"}), "", false, false),
        (json!({"Kind": "service-defaults", "Name": "web"}), read, true, false),
        (json!({"Kind": "service-defaults", "Name": "web"}), write, true, true),
        (json!({"Kind": "service-defaults", "Name": "db"}), write, false, false),
        (json!({"Kind": "proxy-defaults", "Name": "global"}), "", true, false),
        (json!({"Kind": "proxy-defaults", "Name": "global"}), "operator = \"write\"", true, true),
        (json!({"Kind": "mesh", "Name": "mesh"}), "mesh = \"write\"", true, true),
        (json!({"Kind": "ingress-gateway", "Name": "web"}), write, true, false),
        (json!({"Kind": "ingress-gateway", "Name": "web"}), "mesh = \"write\"", false, true),
        (
            json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}),
            write,
            true,
            false,
        ),
        (
            json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}),
            intentions,
            true,
            true,
        ),
        (certificate.clone(), write, false, false),
        (certificate, "mesh = \"read\"", true, false),
        (provider, write, true, false),
    ] {
        let stage = stage();
        grant(&stage, 9, "token", rules);
        let (kind, name) = (payload["Kind"].as_str(), payload["Name"].as_str());
        let (kind, name) = (kind.expect("a kind"), name.expect("a name"));
        let refused = |answer: RpcResult| matches!(answer, Err(RpcError::PermissionDenied(_)));
        let found = refused(ask(&stage, "token", put_entry(&payload)).await);
        assert_eq!(!found, can_write, "write with {rules}: {payload}");
        let found = refused(ask(&stage, "token", delete_entry(kind, name)).await);
        assert_eq!(!found, can_write, "delete with {rules}: {payload}");
        let stored = ask(&stage, MANAGER, put_entry(&payload)).await.expect("permitted");
        assert_eq!(stored.body, Body::Bool(true));
        let found = refused(ask(&stage, "token", read_entry(kind, name)).await);
        assert_eq!(!found, can_read, "read with {rules}: {payload}");
        let (names, filtered) = list(&stage, "token", ConfigEntryRead::Kind(kind.into())).await;
        assert_eq!((names.len(), filtered), (usize::from(can_read), !can_read), "{payload}");
    }
}

#[tokio::test(start_paused = true)]
async fn sending_requests_to_a_service_needs_the_permission_to_read_it() {
    let stage = stage();
    let redirect = json!({
        "Kind": "service-resolver", "Name": "web", "Redirect": {"Service": "db"},
    });
    let write = "service \"web\" { policy = \"write\" }";
    for (rules, allowed) in [
        (write.to_owned(), false),
        (format!("{write} service \"db\" {{ policy = \"read\" }}"), true),
    ] {
        grant(&stage, 9, "token", &rules);
        let answer = ask(&stage, "token", put_entry(&redirect)).await;
        assert_eq!(answer.is_ok(), allowed, "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn another_spelling_of_a_name_does_not_reach_its_entry() {
    let stage = stage();
    let entry = |name: &str| put_entry(&json!({"Kind": "service-defaults", "Name": name}));
    grant(&stage, 9, "owner", r#"service "web" { policy = "write" }"#);
    grant(&stage, 10, "other", r#"service "Web" { policy = "write" }"#);
    ask(&stage, "owner", entry("web")).await.expect("allowed");
    for op in [entry("Web"), delete_entry("service-defaults", "Web")] {
        let answer = ask(&stage, "other", op).await;
        assert!(matches!(answer, Err(RpcError::PermissionDenied(_))), "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_controller_writes_bound_gateways() {
    let stage = stage();
    let bound = json!({"Kind": "bound-api-gateway", "Name": "web"});
    for op in [put_entry(&bound), delete_entry("bound-api-gateway", "web")] {
        let error = ask(&stage, MANAGER, op).await.expect_err("refused").to_string();
        assert_eq!(error, "Permission denied: only writeable by controller");
    }
}

/// Other datacenters copy this list, and delete the entries that are missing in it.
#[tokio::test(start_paused = true)]
async fn a_list_of_all_entries_says_without_a_token_whether_it_is_complete() {
    let stage = stage();
    for name in ["web", "db"] {
        let payload = json!({"Kind": "service-defaults", "Name": name});
        ask(&stage, MANAGER, put_entry(&payload)).await.expect("permitted");
    }
    let kind = || ConfigEntryRead::Kind("service-defaults".into());
    let both = vec!["db".to_owned(), "web".to_owned()];
    assert_eq!(list(&stage, "", kind()).await, (vec![], false));
    assert_eq!(list(&stage, "", ConfigEntryRead::All).await, (vec![], true));
    assert_eq!(list(&stage, READER, ConfigEntryRead::All).await, (both, false));
}

/// Tests the documented rules for the token with which another datacenter copies the entries.
#[tokio::test(start_paused = true)]
async fn a_replication_token_with_the_documented_rules_reads_all_entries() {
    const RULES: &str = r#"service_prefix "" { policy = "read" intentions = "read" }
                           mesh = "read" operator = "read""#;
    let stage = stage();
    grant(&stage, 9, "token", RULES);
    let sources = json!([{"Name": "api", "Action": "allow"}]);
    let entries = [
        json!({"Kind": "service-defaults", "Name": "web"}),
        json!({"Kind": "proxy-defaults", "Name": "global"}),
        json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}),
        json!({"Kind": "mesh"}),
        json!({"Kind": "terminating-gateway", "Name": "out"}),
        json!({"Kind": "exported-services", "Name": "default"}),
        json!({"Kind": "jwt-provider", "Name": "a", "JSONWebKeySet": {"Local": {"JWKS": "a"}}}),
        json!({
            "Kind": "inline-certificate", "Name": "a", "Certificate": "a", "PrivateKey": "b",
        }),
    ];
    for payload in &entries {
        ask(&stage, MANAGER, put_entry(payload)).await.expect("permitted");
    }
    let (names, filtered) = list(&stage, "token", ConfigEntryRead::All).await;
    assert_eq!((names.len(), filtered), (entries.len(), false));
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_contradicts_others_is_refused() {
    let stage = stage();
    let split = json!({"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]});
    let error = ask(&stage, MANAGER, put_entry(&split)).await.expect_err("no protocol");
    assert!(error.to_string().contains("does not permit advanced routing"), "{error}");
    let http = json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"});
    for payload in [&http, &split] {
        ask(&stage, MANAGER, put_entry(payload)).await.expect("valid");
    }
    let error = ask(&stage, MANAGER, delete_entry("service-defaults", "web")).await;
    assert!(matches!(error, Err(RpcError::Rejected(_))), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_secondary_datacenter_forwards_changes_but_not_in_a_circle() {
    let peers = FakePeers::new(|_, _| {
        let meta = Meta::new(LogIndex(5), Consistency::Default);
        Box::pin(async move { Ok(Reply { meta, body: Body::Bool(true) }) })
    });
    let mut config = fake::config();
    config.acl.primary_datacenter = "dc2".into();
    let stage = TestEndpoint::with(config, peers);
    stage.gossip.federate(vec![member(2, MemberState::Alive, true, &[("dc", "dc2")])]);
    stage.consensus.lead(Some(1));
    let op = put_entry(&json!({"Kind": "mesh"}));
    let reply = ask(&stage, "secret", op.clone()).await.expect("forwarded");
    assert_eq!(reply.body, Body::Bool(true));
    let asked = || stage.peers.asked.lock().expect("no panic").clone();
    let (at, request) = asked().into_iter().next().expect("forwarded");
    assert_eq!((at, &*request.token, &*request.dc), (address(2), "secret", "dc2"));

    // A change from another datacenter goes on with less time, until none is left.
    let remote = |hold_ms| Request { dc: "dc1".into(), hold_ms, ..Request::new(op.clone()) };
    stage.endpoint.ask(remote(4_000), Caller::Remote, || None).await.expect("forwarded");
    assert!(asked()[1].1.hold_ms <= 2_000);
    let error =
        stage.endpoint.ask(remote(150), Caller::Remote, || None).await.expect_err("refused");
    assert!(error.to_string().contains("the same primary_datacenter"), "{error}");
    assert_eq!((asked().len(), stage.consensus.proposed()), (2, 0));
}
