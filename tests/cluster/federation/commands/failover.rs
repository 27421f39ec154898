//! What operators see of calls that leave a datacenter, and how they drain one.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use support::Muster;
use support::process::program;

use super::{admin, arguments, check, start, wait_for};

/// Registers an instance on a node without an agent. It has the address of the server's HTTP API, which accepts
/// connections.
fn register(server: &Muster, namespace: &str, service: &str, id: &str) {
    let service = json!({"Service": service, "ID": id, "Port": 8500});
    let body =
        json!({"Node": format!("ext-{namespace}"), "Address": server.ip, "Service": service});
    admin(server).put(&format!("/v1/catalog/register?ns={namespace}"), body.to_string());
}

/// Runs `traffic write` with these rules, and checks its output.
#[track_caller]
fn write(agent: &Muster, rest: &str, rules: &Value, parts: &[&str]) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("rules.json");
    std::fs::write(&file, rules.to_string()).expect("written");
    check(agent, "traffic write", &format!("{rest} {}", file.display()), 0, parts)
}

/// Runs the drain on a terminal, answers no, and returns what the terminal has shown.
fn decline_drain(agent: &Muster) -> String {
    let arguments = arguments(agent, "maint", "-enable -whole-datacenter").join(" ");
    let mut terminal = Command::new("script")
        .args(["--quiet", "--command", &format!("{} {arguments}", program()), "/dev/null"])
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script runs");

    terminal.stdin.take().expect("piped").write_all(b"n\n").expect("typed");
    String::from_utf8_lossy(&terminal.wait_with_output().expect("it ends").stdout).into_owned()
}

#[test]
fn commands_show_where_calls_go_and_drain_a_datacenter() {
    let mut all = start(3);
    let [first, second, third] = [0, 1, 2].map(|at| &all.servers[at][0]);
    check(first, "namespace create", "-name=shop", 0, &[]);
    for (server, namespace, service, id) in [
        (first, "default", "web", "web-1"),
        (first, "default", "web", "web-2"),
        (first, "default", "db", "db-1"),
        (first, "default", "cache", "cache-1"),
        (first, "shop", "cart", "cart-1"),
        (second, "default", "web", "web-3"),
        (second, "default", "web", "web-4"),
        (second, "default", "stock", "stock-1"),
    ] {
        register(server, namespace, service, id);
    }
    // The server does not listen on this port.
    let closed =
        json!({"Node": "ext", "Address": third.ip, "Service": {"Service": "web", "Port": 1}});
    admin(third).put("/v1/catalog/register", closed.to_string());

    write_rules(&all.client);
    diagnose(&all.client, second);
    drain(&all.client, second);
    use_token_of_one_datacenter(&all.client);

    all.servers[2][0].kill();
    wait_for(&all.client, "doctor", "web", 1, &["The target dc3 does not answer", "dc2 accepts"]);
    let flags = "-enable -whole-datacenter -dry-run";
    check(&all.client, "maint", flags, 0, &["web service 2 dc2: 2, dc3: silent leave\n"]);
}

fn write_rules(agent: &Muster) {
    let mistakes = json!({"Failover": {"Datacenters": ["dc22", "dc2"]}});
    let warnings = [
        "there is no datacenter \"dc22\"; did you mean \"dc2\"?",
        "dc2 has no instance of \"db\" that you may read",
    ];
    write(agent, "-dry-run db", &mistakes, &warnings);
    let strict = json!({"Failover": {"NearestN": 1}, "Nearby": {"Strict": true}});
    write(agent, "cache", &strict, &["Failover: never applies, because Nearby.Strict"]);

    let web = json!({
        "Failover": {"Datacenters": ["dc2", "dc3"], "MinHealthy": 1},
        "Routes": [{"Name": "shift", "To": [{"Datacenter": "dc2", "Weight": 10}, {"Weight": 90}]}],
    });
    let rows =
        ["shift (all) 2 90.0%", "shift (all) in dc2 2 10.0%", "dc1 (home) 2\ndc2 2\ndc3 1\n"];
    let outputs = [
        write(agent, "web", &web, &rows),
        write(agent, "*", &json!({"Failover": {"Datacenters": ["dc2"]}}), &[]),
    ];
    assert!(!outputs.concat().contains("warning"), "{outputs:?}");

    let cart = json!({"Failover": {"Datacenters": ["dc2"]}});
    write(agent, "-namespace=shop cart", &cart, &["dc2 has no instance"]);
    check(agent, "traffic list", "", 0, &["* - - - no dc2\n", "web shift - - no dc2, dc3\n"]);
    check(agent, "query put", "-name=many -service=web -failover=dc2 -min-instances=3", 0, &[]);
}

/// `other` is the server of dc2.
fn diagnose(agent: &Muster, other: &Muster) {
    let rows = ["the default of the namespace", "dc2 open 100.0%", "dc2 ext-default stock-1"];
    wait_for(agent, "traffic explain", "stock", 0, &rows);
    let output = check(agent, "traffic explain", "db", 0, &["\nNode ID"]);
    assert!(!output.contains("Target"), "{output}");
    wait_for(agent, "query execute", "many", 0, &[" dc1\n", " dc2\n"]);

    let accepts = format!("The target dc2 accepts a connection at {}", other.address());
    let findings = [
        "The route shift sends 10.0% of the calls to dc2",
        &accepts,
        "cannot connect to web in the target dc3",
    ];
    wait_for(agent, "doctor", "web", 1, &findings);
    let output = wait_for(agent, "doctor", "stock", 1, &["so 100.0% of the calls go to dc2"]);
    assert!(!output.contains("has no instances"), "{output}");
}

/// The agent reports the refusal as a problem for a while, which changes the exit code of `doctor`.
fn use_token_of_one_datacenter(agent: &Muster) {
    let rules = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let policy = json!({"Name": "here", "Rules": rules, "Datacenters": ["dc1"]});
    admin(agent).put("/v1/acl/policy", policy.to_string());
    let token = json!({"Policies": [{"Name": "here"}]});
    let token = admin(agent).put("/v1/acl/token", token.to_string());
    let token = format!("-token={}", token["SecretID"].as_str().expect("a secret"));
    wait_for(agent, "doctor", &format!("{token} web"), 1, &["The target dc2 refuses this token"]);
    check(agent, "maint", &format!("{token} -enable -whole-datacenter"), 1, &["operator:write"]);
}

/// `other` is the server of dc2.
fn drain(agent: &Muster, other: &Muster) {
    let preview = [
        "default web service 2 dc2: 2, dc3: 1 leave\n",
        "default db namespace 1 dc2: 0 stay",
        "default many query 2 dc2: 2 some stay",
        "shop cart service 1 dc2: 0 stay",
        "without a failover in default: cache\n",
    ];
    // The drain is for all namespaces, and so is its preview.
    check(agent, "maint", "-namespace=shop -enable -whole-datacenter -dry-run", 0, &preview);
    check(agent, "maint", "-enable -whole-datacenter -service=web-1", 1, &["cannot be used with"]);
    let screen = decline_drain(agent);
    assert!(screen.contains("Drain the datacenter dc1? [y/N]"), "{screen}");
    assert_eq!(check(agent, "maint", "-list", 0, &[]), "");

    let flags = "-datacenter=dc1 -enable -whole-datacenter -reason=power";
    check(other, "maint", flags, 0, &[preview[0], "maintenance is now enabled for dc1"]);
    check(agent, "maint", "-list", 0, &["whole datacenter power"]);
    let ending = "muster maint -disable -whole-datacenter -datacenter=dc1";
    wait_for(agent, "doctor", "", 1, &["dc1 has been drained for", "Reason: power", ending]);
    wait_for(agent, "doctor", "web", 1, &["This datacenter is drained, so 100.0% of the calls"]);
    wait_for(agent, "doctor", "cache", 1, &["calls stay here, because cache has no failover"]);
    wait_for(agent, "traffic explain", "web", 0, &["Left out: this datacenter is drained"]);

    let back = json!({"Failover": {"Datacenters": ["dc1"]}});
    write(other, "web", &back, &["dc1 is drained"]);
    check(other, "maint", "-enable -whole-datacenter -dry-run", 0, &["dc1: drained stay"]);

    check(agent, "maint", "-disable -whole-datacenter", 0, &["is now disabled for dc1"]);
    assert_eq!(check(agent, "maint", "-list", 0, &[]), "");
}
