//! Breaks in the past of the primary datacenter, and promotions, with real processes.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use model::command::STATE_VERSION;
use serde_json::{Value, json};
use support::{Muster, Network, eventually};

use crate::secondary::{PRIMARY, ROOT, both, run, server, wait_for_copies};

const TOKENS: &str = r#"enable_token_replication = true, token_ttl = "1s""#;

fn secret(number: u8) -> String {
    format!("6a1253d2-1785-24fd-91c2-f8e78c7455{number:02}")
}

fn accessor(number: u8) -> String {
    format!("7b1253d2-1785-24fd-91c2-f8e78c7455{number:02}")
}

fn create(server: &Muster, number: u8) {
    let [accessor, secret] = [accessor(number), secret(number)];
    let command =
        format!("acl token create -accessor={accessor} -secret={secret} -service-identity=web");
    run(server, &command).expect("created");
}

fn delete(server: &Muster, number: u8) {
    run(server, &format!("acl token delete -accessor-id={}", accessor(number))).expect("deleted");
}

/// Whether the server accepts a token. Its agent does not cache the permission for this request.
fn accepts(server: &Muster, secret: &str) -> bool {
    server.get(&format!("/v1/catalog/services?consistent&token={secret}")).status == 200
}

fn wait_for_token(server: &Muster, number: u8, is_stored: bool) {
    eventually("the token is copied or deleted", || {
        let read = run(server, &format!("acl token read -accessor-id={}", accessor(number)));
        if read.is_ok() == is_stored { Ok(()) } else { Err(server.tail()) }
    });
}

fn wait_for_overview(server: &Muster, is_expected: impl Fn(&Value) -> bool) -> Value {
    eventually("the state of replication", || {
        let overview = server.get(&format!("/v1/operator/primary?token={ROOT}")).try_json()?;
        if is_expected(&overview) { Ok(overview) } else { Err(overview.to_string()) }
    })
}

fn findings(server: &Muster) -> Vec<String> {
    let report = server.json(&format!("/v1/doctor/cluster?token={ROOT}"));
    let all = report["Findings"].as_array().into_iter().flatten();
    all.map(|it| format!("{}: {}", it["Code"].as_str().unwrap_or_default(), it["Message"]))
        .collect()
}

#[track_caller]
fn assert_finding(server: &Muster, start: &str, text: &str) {
    let found = findings(server);
    assert!(found.iter().any(|it| it.starts_with(start) && it.contains(text)), "{found:#?}");
}

/// Waits until the copies have versions. The first rounds may come before the servers have raised their state version.
fn wait_for_versions(primary: &Muster, secondary: &Muster) {
    wait_for_copies(secondary);
    for server in [primary, secondary] {
        eventually("the state version", || {
            let info = run(server, "info")?;
            let wanted = format!("cluster_state_version = {STATE_VERSION}");
            if info.contains(&wanted) { Ok(()) } else { Err(info) }
        });
    }
    run(secondary, "operator primary follow").expect("a round");
}

fn joined(dir: &Path, networks: &[Network; 2]) -> (Muster, Muster) {
    let (near, far) = both(dir, networks, TOKENS, PRIMARY);
    wait_for_versions(&near, &far);
    (near, far)
}

#[test]
fn a_restore_of_the_primary_datacenter_revives_nothing_in_another_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (near, far) = joined(dir.path(), &networks);
    create(&far, 1);
    create(&far, 2);
    let file = dir.path().join("dc1.snap").display().to_string();
    let snapshot = |verb: &str| {
        let address = format!("-http-addr={}", near.address());
        support::process::cli(&["snapshot", verb, &address, &format!("-token={ROOT}"), &file])
    };
    assert_eq!(snapshot("save").0, 0);

    delete(&far, 1);
    create(&far, 3);
    create(&far, 4);
    let deny = json!({"Action": "deny"}).to_string();
    let intention = format!("/v1/connect/intentions/exact?source=web&destination=db&token={ROOT}");
    far.put(&intention, &deny);
    let (code, _, notice) = snapshot("restore");
    assert!(code == 0 && notice.contains("there will be differences"), "{notice}");

    assert!(accepts(&near, &secret(1)) && !accepts(&far, &secret(1)));
    wait_for_overview(&far, |it| it["HeldBack"] == 4);
    assert!(accepts(&far, &secret(3)) && !accepts(&far, &secret(1)));
    assert_eq!(far.json(&intention)["Action"], "deny");
    assert_finding(&far, "differences-held", "service-intentions db (only-here)");
    assert_finding(&near, "differences-held", "dc2 holds back");

    // Later revocations arrive, and what only dc2 has can be deleted there.
    delete(&near, 2);
    wait_for_token(&far, 2, false);
    delete(&far, 3);
    assert!(!accepts(&far, &secret(3)));
    assert_eq!(far.http("DELETE", &intention, "").status, 200);
    assert_eq!(far.get(&intention).status, 404);

    let preview = run(&far, "operator primary follow -dry-run").expect("a preview");
    assert!(preview.contains(&accessor(1)) && preview.contains(&accessor(4)), "{preview}");
    assert!(accepts(&far, &secret(4)));
    run(&far, "operator primary follow").expect("accepted");
    assert!(accepts(&far, &secret(1)) && !accepts(&far, &secret(4)));
    wait_for_overview(&far, |it| it["HeldBack"] == 0);
}

#[test]
fn a_handover_under_writes_loses_none_and_outlasts_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let first = server(dir.path(), &networks[0], "dc1", r#"tokens { replication = "" }"#, &[]);
    let join = format!("-retry-join-wan={}", networks[0].ip(1));
    let mut second = server(dir.path(), &networks[1], "dc2", TOKENS, &[PRIMARY, &join]);
    wait_for_versions(&first, &second);
    first.put(&format!("/v1/namespace?token={ROOT}"), r#"{"Name": "shop"}"#);

    let is_done = AtomicBool::new(false);
    let write = |server: &Muster, prefix: &str| {
        let mut names = Vec::new();
        while names.len() < 5 || !is_done.load(Ordering::SeqCst) && names.len() < 2_000 {
            let name = format!("{prefix}{}", names.len());
            server.put(&format!("/v1/acl/policy?token={ROOT}"), json!({"Name": name}).to_string());
            names.push(name);
        }
        names
    };
    let written = std::thread::scope(|scope| {
        let writers = [scope.spawn(|| write(&first, "a")), scope.spawn(|| write(&second, "b"))];
        let promoted = run(&second, "operator primary promote");
        wait_for_overview(&first, |it| it["Primary"] == "dc2" || promoted.is_err());
        is_done.store(true, Ordering::SeqCst);
        assert!(promoted.expect("promoted").contains("dc1 hands over all its changes"));
        writers.map(|writer| writer.join().expect("no write has failed")).concat()
    });

    for server in [&first, &second] {
        eventually("all policies", || {
            let policies = server.get(&format!("/v1/acl/policies?token={ROOT}")).text();
            let missing = written.iter().find(|name| !policies.contains(&format!("\"{name}\"")));
            missing.map_or(Ok(()), |name| Err(name.clone()))
        });
        wait_for_overview(server, |it| it["HeldBack"] == 0 && it["Promotions"] == 1);
    }
    assert_finding(&second, "primary-setting-old", "settings of dc2 still make dc1");
    assert_finding(&second, "namespaces-differ", "shop");

    second.kill();
    second.start();
    second.wait_for_leader();
    assert!(run(&second, "operator primary promote").expect("repeated").contains("already"));
    create(&second, 1);
    wait_for_token(&first, 1, true);
    assert_eq!(second.http("PUT", "/v1/acl/bootstrap", "").status, 403);
}

#[test]
fn a_lost_primary_datacenter_returns_as_a_secondary_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let acl = r#"token_ttl = "1s", tokens { replication = "" }"#;
    let mut old = server(dir.path(), &networks[0], "dc1", acl, &[]);
    let join = format!("-retry-join-wan={}", networks[0].ip(1));
    let acl = format!(r#"{TOKENS}, tokens {{ initial_management = "{}" }}"#, secret(9));
    let mut new = server(dir.path(), &networks[1], "dc2", &acl, &[PRIMARY, &join]);
    wait_for_versions(&old, &new);
    create(&new, 1);
    new.kill();
    create(&old, 2);
    old.kill();
    new.start();
    new.wait_for_leader();

    let refusal = run(&new, "operator primary promote").expect_err("dc1 is silent");
    assert!(refusal.contains("add -force"), "{refusal}");
    let said = run(&new, "operator primary promote -force").expect("promoted");
    assert!(said.contains("The copies of dc2 are"), "{said}");
    delete(&new, 1);
    assert_eq!(new.http("PUT", "/v1/acl/bootstrap", "").status, 403);
    let roots = eventually("a second root", || {
        let roots = new.json("/v1/connect/ca/roots");
        if roots["Roots"][1].is_object() { Ok(roots) } else { Err(new.tail()) }
    });
    assert!(!accepts(&new, &secret(9)), "no token is made from the settings");

    // Without a token for replication, dc1 asks dc2 about each token.
    old.start();
    old.wait_for_leader();
    eventually("both meet", || {
        old.http("PUT", &format!("/v1/agent/join/{}?wan=1&token={ROOT}", new.ip), "")
            .try_json()
            .ok();
        let overview = old.get(&format!("/v1/operator/primary?token={ROOT}")).try_json()?;
        if overview["Primary"] == "dc2" { Ok(()) } else { Err(overview.to_string()) }
    });
    assert!(!accepts(&old, &secret(1)));
    assert_finding(&new, "replication-token-missing", "dc1");
    eventually("dc1 trusts the new root", || {
        let own = old.json("/v1/connect/ca/roots");
        let ids = |it: &Value| [it["Roots"][0]["ID"].clone(), it["Roots"][1]["ID"].clone()];
        if ids(&own) == ids(&roots) { Ok(()) } else { Err(own.to_string()) }
    });
    old.json(&format!("/v1/agent/connect/ca/leaf/web?token={ROOT}"));

    old.put(
        &format!("/v1/agent/token/replication?token={ROOT}"),
        json!({"Token": ROOT}).to_string(),
    );
    wait_for_token(&old, 1, false);
    let overview = wait_for_overview(&old, |it| it["HeldBack"] == 1);
    assert_eq!(overview["Differences"][0]["ID"], accessor(2));
    assert!(accepts(&old, &secret(2)) && !accepts(&new, &secret(2)));
}

#[test]
fn two_primary_datacenters_by_their_settings_are_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (near, mut far) = joined(dir.path(), &networks);
    far.kill();
    far.replace_argument(PRIMARY, r#"-hcl=primary_datacenter = "dc2""#);
    far.start();
    far.wait_for_leader();

    wait_for_overview(&near, |it| it["Datacenters"][1]["Primary"] == "dc2");
    assert_finding(&near, "primary-disputed", "dc1: dc1, dc2: dc2");
}
