//! Deletes a working team, and takes that back.

use std::net::TcpListener;

use serde_json::{Value, json};
use support::{Muster, Network, eventually};

use super::{ROOT, ask, hinted_index, put, run, run_as};
use crate::secondary;

/// The secret of the team's programs.
const APP: &str = "00000000-0000-4000-8000-000000000004";
const REVOKED: &str = "00000000-0000-4000-8000-000000000005";

/// Creates the team `shop` with the owner `ann`, and a token for its programs.
fn create_team(agent: &Muster, root: &str) {
    let user = json!({"Name": "ann", "Password": "first"}).to_string();
    assert_eq!(ask(agent, root, "PUT", "/v1/acl/user", &user).status, 200);
    let (code, _, error) = run_as(agent, root, "team create", &["-user=ann", "shop"]);
    assert_eq!(code, 0, "{error}");

    let token = json!({"SecretID": APP, "Roles": [{"Name": "shop-app"}]}).to_string();
    assert_eq!(ask(agent, root, "PUT", "/v1/acl/token", &token).status, 200);
}

/// Returns the secret that a login of `ann` gets, or an empty text.
fn log_in(agent: &Muster) -> String {
    let login = json!({"Name": "ann", "Password": "first"}).to_string();
    let token = ask(agent, "", "POST", "/v1/acl/login/password", &login).try_json();
    token.unwrap_or_default()["SecretID"].as_str().unwrap_or_default().to_owned()
}

#[track_caller]
fn wait_for_status(agent: &Muster, token: &str, method: &str, path: &str, status: u16) {
    eventually(&format!("{status} for {path}"), || match ask(agent, token, method, path, "") {
        answer if answer.status == status => Ok(()),
        answer => Err(answer.text()),
    });
}

#[track_caller]
fn wait_for_services(server: &Muster, wanted: &[&str]) {
    eventually(&format!("the services {wanted:?}"), || {
        let found = ask(server, ROOT, "GET", "/v1/catalog/services?ns=shop", "").try_json()?;
        let names = found.as_object().ok_or("no object")?.keys();
        if names.eq(wanted) { Ok(()) } else { Err(found.to_string()) }
    });
}

/// Deletes the team, and waits until the agent has noticed that. Returns the index for the undo.
fn delete_team(agent: &Muster) -> String {
    let index = hinted_index(&run(agent, "team delete", &["shop"]));
    wait_for_status(agent, ROOT, "GET", "/v1/agent/services?ns=shop", 400);
    index
}

#[test]
fn a_deleted_team_goes_on_after_one_undo() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let acl = |tokens: &str| {
        format!(
            r#"-hcl=acl {{ enabled = true default_policy = "deny" token_ttl = "1s" tokens {{ {tokens} }} }}"#
        )
    };
    let of_server = acl(&format!("initial_management = {ROOT:?} agent = {ROOT:?}"));
    let server =
        Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &of_server]);
    let mut agent =
        Muster::member(dir.path(), &network, 2, "c2", &[&acl(&format!("agent = {ROOT:?}"))]);
    agent.wait_for_leader();
    wait_for_status(&agent, ROOT, "GET", "/v1/acl/token/self", 200);
    create_team(&agent, ROOT);

    let revoked = put(
        &agent,
        "/v1/acl/token",
        &json!({"SecretID": REVOKED, "Roles": [{"Name": "shop-app"}]}).to_string(),
    );
    run(
        &agent,
        "acl token delete",
        &[&format!("-accessor-id={}", revoked["AccessorID"].as_str().expect("an id"))],
    );
    let ann = log_in(&agent);
    assert_eq!(ask(&agent, &ann, "PUT", "/v1/kv/limit?ns=shop", "5").status, 200);

    // The checks run so rarely that only a start at once can bring their services back in time.
    let [cart, crashed] = [(); 2].map(|()| TcpListener::bind((&*agent.ip, 0)).expect("a port"));
    let tcp = |port: &TcpListener| json!({"TCP": port.local_addr().expect("bound").to_string(), "Interval": "1h"});
    for service in [
        json!({"Name": "beat", "Check": {"TTL": "1h", "Status": "passing"}}),
        json!({"Name": "cart", "Check": tcp(&cart)}),
        json!({"Name": "crashed", "Check": tcp(&crashed)}),
        json!({"Name": "plain"}),
        json!({"Name": "removed"}),
        json!({"Name": "stopped"}),
    ] {
        let answer = ask(&agent, APP, "PUT", "/v1/agent/service/register", &service.to_string());
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    wait_for_services(&server, &["beat", "cart", "crashed", "plain", "removed", "stopped"]);

    let index = delete_team(&agent);
    drop(crashed);
    assert_eq!(log_in(&server), "");
    wait_for_status(&agent, APP, "GET", "/v1/agent/services", 403);
    assert_eq!(ask(&agent, REVOKED, "PUT", "/v1/agent/service/deregister/stopped", "").status, 403);
    assert_eq!(ask(&agent, APP, "PUT", "/v1/agent/service/deregister/stopped", "").status, 200);
    put(&agent, "/v1/agent/service/deregister/removed?ns=shop", "");

    let rules = r#"operator = "write" namespace "shop" { key_prefix "" { policy = "write" } }"#;
    put(&agent, "/v1/acl/policy", &json!({"Name": "operator", "Rules": rules}).to_string());
    let operator =
        put(&agent, "/v1/acl/token", &json!({"Policies": [{"Name": "operator"}]}).to_string());
    let (code, _, refusal) =
        run_as(&agent, operator["SecretID"].as_str().expect("a secret"), "undo", &[&index]);
    assert!(code != 0 && refusal.contains("acl:write"), "{refusal}");

    let (preview, _) = run(&agent, "undo", &["-dry-run", &index]);
    for name in ["the team shop", " ann ", " shop-owner ", " shop-home "] {
        assert!(preview.contains(name), "{name}: {preview}");
    }
    let (report, _) = run(&agent, "undo", &[&index]);
    assert!(report.contains("1 user") && !report.contains("c2/"), "{report}");

    wait_for_services(&server, &["cart", "plain"]);
    wait_for_status(&agent, APP, "PUT", "/v1/agent/check/pass/service:beat", 200);
    wait_for_services(&server, &["beat", "cart", "plain"]);
    assert_eq!(ask(&server, &log_in(&server), "GET", "/v1/kv/limit?raw&ns=shop", "").text(), "5");
    assert_eq!(ask(&server, REVOKED, "GET", "/v1/kv/limit?ns=shop", "").status, 403);

    // The agent is off during the next undo. This removal waits until all earlier changes are on its disk.
    let index = delete_team(&agent);
    put(&agent, "/v1/agent/service/deregister/beat?ns=shop", "");
    agent.kill();
    run(&server, "undo", &[&index]);
    agent.start();
    wait_for_services(&server, &["cart", "plain"]);
}

#[test]
fn a_team_of_a_secondary_datacenter_returns_with_two_undos() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (_near, far) = secondary::both(
        dir.path(),
        &networks,
        "enable_token_replication = true",
        secondary::PRIMARY,
    );
    secondary::wait_for_copies(&far);
    let root = secondary::ROOT;
    create_team(&far, root);
    wait_for_status(&far, APP, "PUT", "/v1/kv/limit", 200);

    let (code, _, hints) = run_as(&far, root, "team delete", &["shop"]);
    let undos: Vec<_> =
        hints.lines().filter_map(|line| Some(line.split_once("muster undo ")?.1)).collect();
    assert!(code == 0 && undos.len() == 2 && undos[0].starts_with("-datacenter=dc1 "), "{hints}");
    wait_for_status(&far, APP, "GET", "/v1/acl/token/self", 403);

    for arguments in undos {
        let (code, _, error) = run_as(&far, root, "undo", &Vec::from_iter(arguments.split(' ')));
        assert_eq!(code, 0, "{error}");
    }
    wait_for_status(&far, APP, "GET", "/v1/kv/limit", 200);
    let overview: Value = ask(&far, root, "GET", "/v1/operator/primary", "").json();
    assert_eq!(overview["HeldBack"], 0, "{overview}");
}
