//! Work that fails shows in `doctor` and in the metrics, until it succeeds.

use std::fs;
use std::net::{TcpStream, UdpSocket};
use std::path::Path;

use serde_json::{Value, json};
use support::http::http;
use support::{Muster, Network, eventually};

use crate::secondary::{PRIMARY, ROOT, both, run};

/// A query for the address of `outside.test`.
const OUTSIDE_QUERY: &[u8] = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x07outside\x04test\0\0\x01\0\x01";

fn acl() -> String {
    format!(
        r#"-hcl=acl {{ enabled = true, default_policy = "deny"
        tokens {{ initial_management = "{ROOT}", agent = "{ROOT}" }} }}"#
    )
}

/// Sends a request with all permissions to an agent that may still be starting.
fn send(agent: &Muster, method: &str, path: &str, body: &str) -> Result<Value, String> {
    let answer =
        http(&agent.address(), method, &format!("/v1/{path}?token={ROOT}"), body.as_bytes());
    answer.map_err(|error| error.to_string())?.try_json()
}

/// Returns the finding with this task or code.
fn finding(agent: &Muster, name: &str) -> Result<Option<Value>, String> {
    let report = send(agent, "GET", "doctor/cluster", "")?;
    let mut all = report["Findings"].as_array().into_iter().flatten();
    Ok(all.find(|it| it["Arguments"]["task"] == name || it["Code"] == name).cloned())
}

/// Repeats `act` until the doctor has a finding with this part of a message.
fn shown(agent: &Muster, name: &str, part: &str, act: impl Fn()) -> Value {
    eventually(name, || {
        act();
        let found = finding(agent, name)?.unwrap_or_default();
        if found["Message"].to_string().contains(part) { Ok(found) } else { Err(found.to_string()) }
    })
}

fn gone(agent: &Muster, name: &str, act: impl Fn()) {
    eventually(name, || {
        act();
        finding(agent, name)?.map_or(Ok(()), |it| Err(it.to_string()))
    });
}

/// Creates a policy, and returns the secret of a token with it.
fn token(server: &Muster, policy: &str, rules: &str) -> String {
    let create = |kind: &str, body: Value| {
        eventually(kind, || send(server, "PUT", &format!("acl/{kind}"), &body.to_string()))
    };
    create("policy", json!({"Name": policy, "Rules": rules}));
    create("token", json!({"Policies": [{"Name": policy}]}))["SecretID"]
        .as_str()
        .expect("a secret")
        .to_owned()
}

/// Returns the value of the series whose line has this label.
fn series(agent: &Muster, token: &str, label: &str) -> String {
    let text = agent.get(&format!("/v1/agent/metrics?format=prometheus&token={token}")).text();
    let line = text.lines().find(|line| line.contains(label)).unwrap_or_default();
    line.rsplit(' ').next().unwrap_or_default().to_owned()
}

#[test]
fn a_failed_reload_and_a_lost_audit_log_show_at_another_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let own = dir.path().join("own.hcl");
    let audit = dir.path().join("audit.json");
    let settings = format!(r#"audit {{ enabled = true, sink "file" {{ path = {audit:?} }} }}"#);
    fs::write(&own, &settings).expect("written");
    let file = format!("-config-file={}", own.display());
    // This server leads, and so writes the lines of the audit log.
    let broken =
        Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &acl(), &file]);
    let asked = Muster::member(dir.path(), &network, 2, "s2", &["-server", &acl()]);
    let scraper = token(&broken, "metrics", r#"agent ":metrics" { policy = "read" }"#);

    fs::write(&own, "log_levl = 1").expect("written");
    broken.signal(libc::SIGHUP);
    let found = shown(&asked, "reload", "log_levl", || {});
    assert_eq!([&found["Level"], &found["Arguments"]["node"]], ["failure", "s1"]);
    eventually("the metric", || {
        let value = series(&broken, &scraper, r#"muster_problems{task="reload""#);
        (value == "1").then_some(()).ok_or(value)
    });
    assert!(
        !broken.get(&format!("/v1/doctor/cluster?token={scraper}")).text().contains("log_levl")
    );

    // The reload can open this file, but not even root can write to it.
    fs::write(&own, &settings).expect("written");
    eventually("the audit log exists", || {
        fs::remove_file(&audit).map_err(|error| error.to_string())
    });
    std::os::unix::fs::symlink("/dev/full", &audit).expect("a link");
    broken.signal(libc::SIGHUP);
    let write = || drop(broken.http("PUT", &format!("/v1/kv/key?token={ROOT}"), ""));
    shown(&asked, "audit-log", "audit.json", write);
    gone(&broken, "reload", || {});
    assert_eq!(series(&broken, &scraper, r#"muster_problems{task="reload""#), "0");

    fs::remove_file(&audit).expect("removed");
    gone(&asked, "audit-log", write);
}

#[test]
fn the_rule_for_metrics_opens_nothing_else_and_the_findings_are_among_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &acl()]);
    let scraper = token(&server, "metrics", r#"agent ":metrics" { policy = "read" }"#);
    let of_others = token(
        &server,
        "others",
        r#"agent_prefix "" { policy = "read" } agent "s1" { policy = "deny" }"#,
    );
    for (path, token) in [("self", &scraper), ("monitor", &scraper), ("metrics", &of_others)] {
        assert_eq!(server.get(&format!("/v1/agent/{path}?token={token}")).status, 403, "{path}");
    }

    server.put(
        &format!("/v1/agent/service/register?token={ROOT}"),
        r#"{"Name": "web", "Check": {"TTL": "1h"}}"#,
    );
    eventually("the metric", || {
        let value = series(&server, &scraper, r#"code="services-down""#);
        (value == "1").then_some(()).ok_or(value)
    });
}

#[test]
fn a_replication_without_permission_shows_in_both_datacenters() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (near, far) = both(dir.path(), &networks, "enable_token_replication = true", PRIMARY);
    eventually("the first copy", || run(&far, "acl token read -self"));
    let use_token = |secret: &str| {
        far.put(
            &format!("/v1/agent/token/replication?token={ROOT}"),
            json!({"Token": secret}).to_string(),
        )
    };

    use_token(&token(&near, "weak", r#"operator = "write""#));
    // This change ends the reads that have begun with the old token.
    token(&near, "later", "");
    assert_eq!(shown(&far, "acl-replication", "Permission denied", || {})["Level"], "failure");
    shown(&near, "acl-replication", "s1.dc2 cannot copy tokens", || {});

    use_token(ROOT);
    // A write through this datacenter ends the pause.
    gone(&far, "acl-replication", || drop(run(&far, "acl token create -policy-name=later")));
}

#[test]
fn a_clone_says_why_it_cannot_join_although_no_token_can_be_verified() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let _server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &acl()]);
    let other_dir = tempfile::tempdir().expect("a directory");
    let clone = Muster::member(other_dir.path(), &network, 2, "s1", &[&acl()]);

    shown(&clone, "join-failing", "s1", || {});
    let report = clone.get("/v1/doctor/cluster").text();
    assert!(!report.contains("Start the servers") && !report.contains("agent:read"), "{report}");
}

#[test]
fn a_dead_recursor_shows_until_it_responds() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let ip = network.ip(1);
    let recursor = format!("{}:8600", network.ip(2));
    let agent = Muster::dev(dir.path(), &ip, &[&format!("-recursor={recursor}")]);
    let client = UdpSocket::bind((ip.as_str(), 0)).expect("a socket");
    let ask = || _ = client.send_to(OUTSIDE_QUERY, (ip.as_str(), 8600)).expect("sent");
    shown(&agent, "dns-recursors", &recursor, ask);
    agent.wait_for_log("no recursor answers");

    // This one refuses the name, which shows that it runs.
    let other_dir = tempfile::tempdir().expect("a directory");
    let _recursor = Muster::dev(other_dir.path(), &network.ip(2), &[]);
    gone(&agent, "dns-recursors", ask);
}

#[test]
fn servers_that_cannot_form_one_cluster_say_why() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = |network: &Network, number: u8, name: &str, flag: &str| {
        Muster::member(dir.path(), network, number, name, &["-server", flag])
    };
    let networks = [Network::new(), Network::new()];
    let expecting = start(&networks[0], 1, "three", "-bootstrap-expect=3");
    let other = start(&networks[0], 2, "five", "-bootstrap-expect=5");
    let leading = start(&networks[1], 1, "first", "-bootstrap");
    let _rival = start(&networks[1], 2, "second", "-bootstrap");

    shown(&expecting, "bootstrap", "five has bootstrap_expect=5", || {});
    shown(&leading, "raft-servers", "leads a cluster of its own", || {});

    drop(other);
    gone(&expecting, "bootstrap", || {});
}

/// Starts a server, and client agents that read this file too.
fn with_clients(dir: &Path, network: &Network, file: &Path, count: u8) -> (Muster, Vec<Muster>) {
    let server = Muster::member(dir, network, 1, "s1", &["-server", "-bootstrap", &acl()]);
    let file = format!("-config-file={}", file.display());
    let client = |n: u8| Muster::member(dir, network, n + 1, &format!("c{n}"), &[&acl(), &file]);
    (server, (1..=count).map(client).collect())
}

#[test]
fn problems_of_client_agents_are_grouped_at_the_leader_and_at_the_next_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let own = dir.path().join("own.hcl");
    fs::write(&own, "").expect("written");
    let (mut server, clients) = with_clients(dir.path(), &network, &own, 2);
    let reader = token(&server, "one", r#"node "c2" { policy = "read" }"#);

    fs::write(&own, "hidden_name = 1").expect("written");
    for client in &clients {
        shown(client, "reload", "hidden_name", || client.signal(libc::SIGHUP));
    }
    let found = shown(&server, "reload", "Nodes (2): c1, c2", || {});
    assert_eq!(found["Level"], "failure");
    assert!(!found.to_string().contains("hidden_name"), "{found}");
    assert_eq!(series(&server, ROOT, "muster_agent_problems{"), "2");
    let seen = server.get(&format!("/v1/doctor/cluster?token={reader}")).text();
    assert!(seen.contains("Nodes (1): c2") && !seen.contains("c1"), "{seen}");

    server.kill();
    server.start();
    shown(&server, "agents-pending", "not complete yet", || {});
    gone(&server, "agents-pending", || {});
    shown(&server, "reload", "Nodes (2): c1, c2", || {});

    fs::write(&own, "").expect("written");
    clients.iter().for_each(|client| client.signal(libc::SIGHUP));
    shown(&server, "agents-ok", "of 2", || {});
    assert_eq!(series(&server, ROOT, "muster_agent_problems{"), "0");
}

#[test]
fn agent_whose_token_is_refused_is_named_through_gossip() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let own = dir.path().join("own.hcl");
    fs::write(&own, "").expect("written");
    let (server, clients) = with_clients(dir.path(), &network, &own, 1);
    let use_token = |secret: &str| {
        let body = json!({"Token": secret}).to_string();
        eventually("the token is set", || {
            let path = format!("/v1/agent/token/agent?token={ROOT}");
            let answer = http(&clients[0].address(), "PUT", &path, body.as_bytes())?;
            (answer.status == 200).then_some(()).ok_or(answer.text())
        });
    };

    // This token may report only for another node.
    use_token(&token(&server, "other", r#"node "c2" { policy = "write" }"#));
    fs::write(&own, "log_levl = 1").expect("written");
    shown(&server, "use-token", "Nodes (1): c1", || clients[0].signal(libc::SIGHUP));
    assert_eq!(finding(&server, "reload"), Ok(None));

    use_token(ROOT);
    shown(&server, "reload", "Nodes (1): c1", || {});
    gone(&server, "use-token", || {});
}

#[test]
fn too_few_open_files_a_failing_handler_and_a_lost_data_directory_reach_the_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &acl()]);
    let own_dir = tempfile::tempdir().expect("a directory");
    let watch = r#"-hcl=watches = [{ type = "nodes", args = ["false"] }]"#;
    let limit = ["sh", "-c", r#"ulimit -n 256 && exec "$@""#, "sh"].map(str::to_owned);
    let client = Muster::prepare_member(own_dir.path(), &network, 2, "c1", &[&acl(), watch]);
    let mut client = client.wrapped(limit.into());
    client.start();
    shown(&server, "watch-handler", "Nodes (1): c1", || {});

    let connect = |_| TcpStream::connect(client.address()).expect("a connection");
    let _held: Vec<TcpStream> = (0..190).map(connect).collect();
    client.wait_for_log("raise the limit of open files");
    shown(&server, "open-files", "Nodes (1): c1", || {});

    fs::remove_file(own_dir.path().join("c1/node-id")).expect("deleted");
    shown(&server, "data-dir", "Nodes (1): c1", || {});
}
