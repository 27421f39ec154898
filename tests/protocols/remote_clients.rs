//! Without ACLs, Consul's API keeps other machines from what etcd's logins and the ACLs of znodes protect.
//!
//! The agents run in a network namespace, whose loopback interface also has the address of a "remote" client.

use std::process::Command;

use serde_json::json;
use support::http::{Answer, http, request};
use support::namespaces::Namespaces;
use support::zookeeper::{ZookeeperClient, create};
use support::{Muster, PATIENCE, eventually};
use zookeeper_core::codec::{AclEntry, CreateRequest, Request};

use crate::harness::{ACL, PortClient, ROOT, ServerAndClient, admin};

/// A connection to this address also comes from it.
const REMOTE: &str = "10.9.8.7";

/// Starts a server with the adapters' ports, and a client agent that also listens at [`REMOTE`].
/// All agents also get `settings`.
fn start(namespaces: &Namespaces, settings: &str) -> (ServerAndClient, Muster) {
    namespaces.enter();
    let added = Command::new("ip").args(["addr", "add", REMOTE, "dev", "lo"]).status();
    assert!(added.expect("ip runs").success());

    let adapters = r#"ports { etcd = 2379, zookeeper = 2181 }, zookeeper { namespace = "apps" }"#;
    let agents = ServerAndClient::start(&format!("{adapters}{settings}"));
    let addresses = format!(r#"addresses {{ http = "{} {REMOTE}" }}"#, agents.network.ip(3));
    let agent = agents.another_client(3, &format!("{addresses}{settings}"));
    (agents, agent)
}

/// Sends a request such as `GET /path BODY` to this address of the agent.
fn send(ip: &str, request: &str) -> Result<Answer, String> {
    let mut words = request.splitn(3, ' ');
    let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    http(&format!("{ip}:8500"), method, path, body.as_bytes())
}

#[track_caller]
fn assert_status(ip: &str, status: u16, requests: &[&str]) {
    for request in requests {
        let answer = send(ip, request).expect(request);
        assert_eq!(answer.status, status, "{request}: {}", answer.text());
        assert!(status != 403 || answer.text().contains("or enable ACLs"), "{}", answer.text());
    }
}

fn enable_logins(etcd: &PortClient) {
    for (method, body) in [
        ("user/add", json!({"name": "root", "password": "root"})),
        ("role/add", json!({"name": "root"})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("enable", json!({})),
    ] {
        etcd.ok("POST", &format!("/v3/auth/{method}"), body.to_string());
    }
}

#[test]
fn keys_behind_etcds_logins_are_only_for_loopback() {
    let Some(namespaces) = Namespaces::new(0) else { return };
    let (mut agents, agent) = start(&namespaces, "");
    assert_status(REMOTE, 200, &["PUT /v1/kv/config/a 1", "PUT /v1/namespace/other {}"]);
    enable_logins(&PortClient::of(&agents.server, 2379));

    let index = agent.get("/v1/kv/config/a").index();
    let reads = [
        "GET /v1/kv/config/a",
        "GET /v1/kv/config/?recurse&stale",
        "GET /v1/kv/?keys&index=1",
        &format!("GET /v1/kv/config/a?at-index={index}"),
        "GET /v1/lock/queue/config/a",
        r#"PUT /v1/txn [{"KV": {"Verb": "get-tree", "Key": "config/"}}]"#,
        "GET /v1/snapshot",
    ];
    assert_status(&agent.ip, 200, &reads);
    assert_status(REMOTE, 403, &reads);

    let bind = r#"PUT /v1/appconfig/policy/shop {"Prefix": "config/"}"#;
    let others = [
        "GET /v1/stream?topic=kv",
        "GET /v1/kv/config/a?token=%00croot%00",
        "PUT /v1/kv/config/a 2",
        "DELETE /v1/kv/?recurse",
        "PUT /v1/operator/keys {}",
        r#"PUT /v1/operator/history/kv {"Mode": "forbidden"}"#,
        "PUT /v1/snapshot",
        bind,
    ];
    assert_status(REMOTE, 403, &others);
    let open =
        ["GET /v1/catalog/services", "PUT /v1/kv/a?ns=other", "PUT /v1/appconfig/file/b/c 1"];
    assert_status(REMOTE, 200, &open);

    let files = ["GET /v1/appconfig/file/shop/a", "GET /v1/appconfig/file/shop/a?index=1"];
    assert_status(&agent.ip, 200, &[bind, files[0], files[1]]);
    assert_status(REMOTE, 403, &[files[0], files[1], "PUT /v1/appconfig/file/shop/a 2"]);

    // The refusals have not removed the last known answers, and these are not for remote clients.
    agents.server.kill();
    for request in [reads[0], files[0]] {
        eventually("the last known answer", || {
            let answer = send(&agent.ip, request)?;
            (answer.status == 200).then_some(()).ok_or_else(|| answer.text())
        });
        assert_status(REMOTE, 500, &[request]);
    }
}

#[test]
fn lost_locks_are_hidden_from_other_machines_only_without_acls() {
    for (settings, is_shown_remotely) in [("", false), (ACL, true)] {
        let Some(namespaces) = Namespaces::new(0) else { return };
        let (agents, agent) = start(&namespaces, settings);
        let root = admin(&agents.server);
        let session = root.put("/v1/session/create", r#"{"NodeChecks": []}"#);
        let session = session["ID"].as_str().expect("an id");
        assert_eq!(root.put(&format!("/v1/kv/jobs/leader?acquire={session}"), ""), true);
        root.put(&format!("/v1/session/destroy/{session}"), "");

        let etcd = PortClient::of(&agents.server, 2379);
        enable_logins(&if settings.is_empty() { etcd } else { etcd.with("Authorization", ROOT) });

        let shows_lock = |ip: &str| {
            let address = format!("{ip}:8500");
            let token = [("X-Consul-Token", ROOT)];
            let answer = request(&address, "GET", "/v1/catalog/history", &token, b"", PATIENCE);
            answer.expect("a response").json().to_string().contains("jobs/leader")
        };
        eventually("the lost lock", || shows_lock(&agent.ip).then_some(()).ok_or_else(String::new));
        assert_eq!(shows_lock(REMOTE), is_shown_remotely, "{settings}");
    }
}

#[test]
fn znodes_with_an_acl_are_only_for_loopback() {
    let Some(namespaces) = Namespaces::new(0) else { return };
    let (agents, agent) = start(&namespaces, "");
    assert_status(REMOTE, 200, &["PUT /v1/namespace/apps {}"]);
    let mut client = ZookeeperClient::of(&agents.server);
    client.ok(&[create("/open", 0)]);
    let whole = ["GET /v1/operator/znodes?ns=apps", "GET /v1/snapshot"];
    assert_status(REMOTE, 200, &whole);

    let acl = vec![AclEntry::new(31, "digest", "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=")];
    client.ok(&[Request::Create(CreateRequest { acl, ..CreateRequest::new("/private", b"x", 0) })]);

    let reads = ["GET /v1/znodes/private?ns=apps", whole[0], whole[1]];
    assert_status(&agent.ip, 200, &reads);
    assert_status(REMOTE, 403, &reads);
    assert_status(
        REMOTE,
        403,
        &["PUT /v1/operator/znodes?ns=apps []", "DELETE /v1/namespace/apps"],
    );
    assert_status(
        REMOTE,
        200,
        &["GET /v1/znodes/open?ns=apps", "GET /v1/znodes/?ns=apps", "PUT /v1/kv/a?ns=apps"],
    );
}
