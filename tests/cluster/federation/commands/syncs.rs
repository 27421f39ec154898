//! A team with two datacenters copies files and services between them.

use serde_json::json;
use support::{Muster, eventually};

use super::{admin, check, in_background, start, wait_for};

/// Creates a token in the primary datacenter, waits for its copy, and returns its flag.
fn token_with_role(primary: &Muster, secondary: &Muster, role: &str) -> String {
    let token = json!({"Roles": [{"Name": role}]});
    let token = admin(primary).put("/v1/acl/token", token.to_string());
    let flag = format!("-token={}", token["SecretID"].as_str().expect("a secret"));

    wait_for(secondary, "acl token read", &format!("{flag} -self"), 0, &[role]);
    flag
}

#[test]
fn sync_from_its_own_agent_has_the_token_and_notices_a_silent_datacenter() {
    let mut both = start(2);
    let dir = tempfile::tempdir().expect("a directory");
    let password = dir.path().join("password");
    std::fs::write(&password, "first").expect("written");
    let far = &both.servers[0][0];
    let near = &both.servers[1][0];

    let team = format!("-user=ann -password-file={} shop", password.display());
    check(far, "team create", &team, 0, &[]);
    admin(far).put("file/cart/db.yml?ns=shop", "pool: 1");
    let owner = token_with_role(far, near, "shop-owner");

    let files = format!("{owner} -once -namespace=shop -from-datacenter=dc1");
    let own = format!("{files} muster://{}", near.address());
    check(near, "sync files", &own, 1, &[r#"Namespace "shop" does not exist"#]);
    check(near, "team create", "-user=ann shop", 0, &[]);
    check(near, "sync files", &own, 0, &["Up to date: files: 1, apps: 1"]);

    // Another agent gets no token, and then hides everything.
    let other = format!("{files} muster://{}", far.address());
    check(near, "sync files", &other, 1, &["the files * may not be read without a token"]);
    let keys = format!("-once -app= -prefix=conf/ muster://{}", far.address());
    check(near, "sync files", &keys, 1, &["the keys conf/* may not be read without a token"]);
    let services = format!("-once -import=* -from-namespace=shop consul://{}", far.address());
    check(near, "sync services", &services, 1, &["-from-token-file"]);

    let stock = json!({"Node": "x", "Address": "192.0.2.1", "Service": {"Service": "stock"}});
    admin(far).put("/v1/catalog/register", stock.to_string());
    let source = |scheme: &str| format!("-from-datacenter=dc1 {scheme}://{}", near.address());
    let _syncs = [
        ("sync services", format!("-name=services -import=stock {}", source("consul"))),
        ("sync files", format!("-name=files -interval=1h {}", source("muster"))),
    ]
    .map(|(command, rest)| in_background(near, command, &rest));

    wait_for_syncs(near, "ok");
    both.servers[0][0].kill();
    let near = &both.servers[1][0];
    wait_for_syncs(near, "failing");
    check(near, "catalog instances", "stock", 0, &["192.0.2.1"]);
}

#[track_caller]
fn wait_for_syncs(agent: &Muster, state: &str) {
    eventually(state, || {
        let (_, output) = super::run(agent, "sync status", "");
        if output.matches(&format!(" n2 {state} ")).count() == 2 { Ok(()) } else { Err(output) }
    });
}

#[test]
fn team_create_asks_the_primary_datacenter_for_what_has_no_copy_yet() {
    let both = start(2);
    let dir = tempfile::tempdir().expect("a directory");
    let password = dir.path().join("password");
    std::fs::write(&password, "first").expect("written");
    let primary = &both.servers[0][0];
    let secondary = &both.servers[1][0];

    // A wrong token stops the replication, once the requests that have the right one have returned.
    wait_for(secondary, "acl token list", "", 0, &["Initial Management Token"]);
    let wrong = "replication 00000000-0000-4000-8000-000000000009";
    check(secondary, "acl set-agent-token", wrong, 0, &[]);
    check(primary, "acl policy create", "-name=wake", 0, &[]);
    eventually("the replication fails", || {
        let status = admin(secondary).get("/v1/acl/replication").text();
        if status.contains("ACL not found") { Ok(()) } else { Err(status) }
    });

    let team = format!("-user=ann -password-file={} shop", password.display());
    check(primary, "team create", &team, 0, &[]);
    let output = check(secondary, "team create", "-user=ann shop", 0, &["keeps the password"]);
    assert_eq!(output.matches("Created").count(), 1, "only the namespace is new: {output}");
}
