//! `sync services` between clusters of Muster, and `sync status`.

mod failures;

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::process::{BackgroundProcess, cli};
use support::{Muster, Network, PATIENCE, eventually, within};

use crate::{dev, dev_with, run};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

fn start(agent: &Muster, flags: &[&str]) -> BackgroundProcess {
    let address = format!("-http-addr={}", agent.address());
    BackgroundProcess::start(&[&["sync", "services", &address], flags].concat())
}

fn consul(agent: &Muster) -> String {
    format!("consul://{}", agent.ip)
}

/// Returns the registration of an instance with the address `10.0.0.HOST`.
fn instance(service: &str, host: u8, status: &str) -> String {
    json!({"Node": format!("h{host}"), "Address": format!("10.0.0.{host}"),
        "Service": {"Service": service, "Port": 80, "Tags": ["v1"], "Meta": {"zone": "a"},
            "Weights": {"Passing": 3, "Warning": 1}},
        "Check": {"CheckID": service, "Name": "up", "ServiceID": service, "Status": status}})
    .to_string()
}

fn register(agent: &Muster, service: &str, host: u8) {
    agent.put("/v1/catalog/register", instance(service, host, "passing"));
}

fn deregister(agent: &Muster, host: u8) {
    agent.put("/v1/catalog/deregister", json!({"Node": format!("h{host}")}).to_string());
}

/// Returns the hosts of the passing instances. `service` may be followed by `?` and a query.
fn hosts(agent: &Muster, service: &str) -> String {
    let (service, query) = service.split_once('?').unwrap_or((service, ""));
    let all = agent.json(&format!("/v1/health/service/{service}?passing&{query}"));
    let all = all.as_array().into_iter().flatten();
    let mut hosts: Vec<&str> =
        all.filter_map(|it| it["Node"]["Address"].as_str()?.rsplit('.').next()).collect();
    hosts.sort_unstable();
    hosts.join(" ")
}

#[track_caller]
fn expect(agent: &Muster, service: &str, wanted: &str) {
    eventually(&format!("{service} has the hosts {wanted}"), || {
        let found = hosts(agent, service);
        if found == wanted { Ok(()) } else { Err(found) }
    });
}

/// Waits until the only sync has a status that contains this text.
#[track_caller]
fn expect_status(agent: &Muster, wanted: &str) -> Value {
    eventually(&format!("the status has {wanted}"), || {
        let (_, output, _) =
            run(agent, &["sync", "status"], &["-format=json", &format!("-token={ROOT}")]);
        let all: Value = serde_json::from_str(&output).unwrap_or_default();
        if all[1].is_null() && all.to_string().contains(wanted) {
            Ok(all[0].clone())
        } else {
            Err(output)
        }
    })
}

const OK: &str = r#""State":"ok""#;

fn server(dir: &Path, network: &Network) -> Muster {
    let server = Muster::member(dir, network, 1, "s1", &["-server", "-bootstrap-expect=1"]);
    server.wait_for_leader();
    server
}

#[test]
fn both_directions_follow_and_a_restart_writes_nothing() {
    let ((_a, here), (_b, there)) = (dev(), dev());
    register(&there, "web", 1);
    register(&there, "db", 1);
    register(&here, "web", 2);
    register(&here, "private", 2);
    let flags = ["-name=old", "-import=*", "-export=w*", &consul(&there)];
    let command = |flag: &str| run(&here, &["sync", "services", flag], &flags);
    let planned = "import db: would write 10.0.0.1:80\nimport web: would write 10.0.0.1:80\n\
        export web: would write 10.0.0.2:80\n";
    assert_eq!(command("-dry-run"), (0, planned.to_owned(), String::new()));
    assert_eq!((hosts(&here, "db"), here.json("/v1/kv/?keys")), (String::new(), json!([])));

    let sync = start(&here, &flags);
    expect(&here, "web", "1 2");
    expect(&there, "web", "1 2");
    expect(&here, "db", "1");
    let copy = here.json("/v1/health/service/db")[0].take();
    assert_eq!(copy["Node"]["Node"], "10-0-0-1-via-old");
    let meta = json!({"zone": "a", "muster-sync": "old", "muster-sync-origin": consul(&there)});
    let copy = &copy["Service"];
    assert_eq!(
        (&copy["Meta"], &copy["Tags"], &copy["Weights"]["Passing"]),
        (&meta, &json!(["v1"]), &json!(3))
    );
    assert_eq!(hosts(&there, "private"), "");
    there.put("/v1/catalog/register", instance("db", 1, "critical"));
    expect(&here, "db", "");
    // Copies that are removed by hand come back, each service on its own.
    here.put("/v1/catalog/deregister", r#"{"Node": "10-0-0-1-via-old"}"#);
    expect(&here, "web", "1 2");
    eventually("the failing copy is back", || match here.json("/v1/health/checks/db") {
        checks if checks[0]["Status"] == "critical" => Ok(()),
        checks => Err(checks.to_string()),
    });
    expect_status(&here, "instances: 2 to import, 1 to export");
    assert!(command("-cleanup").2.contains("sync old is running"));

    sync.signal(libc::SIGTERM);
    assert_eq!(sync.end(PATIENCE).0, 0);
    expect_status(&here, "stopped");
    assert_eq!(run(&here, &["sync", "status"], &[]).0, 2);
    let sync = start(&here, &flags);
    expect_status(&here, OK);
    sync.signal(libc::SIGTERM);
    let output = "Sync old is running\nUp to date: instances: 2 to import, 1 to export\n";
    assert_eq!(sync.end(PATIENCE), (0, output.to_owned(), String::new()));

    register(&there, "web", 3);
    assert_eq!(
        command("-once"),
        (0, "import web: 1 written, 0 removed\n".to_owned(), String::new())
    );
    assert_eq!(command("-cleanup").0, 0);
    assert_eq!((hosts(&here, "web"), hosts(&there, "web")), ("2".to_owned(), "1 3".to_owned()));
    for agent in [&here, &there] {
        assert!(!agent.get("/v1/catalog/nodes").text().contains("-via-"));
    }
    assert_eq!(here.json("/v1/kv/?keys"), json!([]));
    expect(&here, "muster-sync", "");
}

#[test]
fn nothing_returns_to_its_origin_in_a_ring_of_three() {
    let clusters = [dev(), dev(), dev()];
    let agent = |n: u8| &clusters[usize::from(n % 3)].1;
    // All have the same name, so two of them feed each cluster under it.
    let _syncs = [0, 1, 2].map(|n| {
        register(agent(n), "web", n + 1);
        start(agent(n), &["-name=ring", "-import=*", "-export=*", &consul(agent(n + 1))])
    });
    (0..3).for_each(|n| expect(agent(n), "web", "1 2 3"));
    deregister(agent(0), 1);
    (0..3).for_each(|n| expect(agent(n), "web", "2 3"));
    (0..3).for_each(|n| drop(expect_status(agent(n), OK)));
}

#[test]
fn second_process_takes_over_and_the_first_one_notices() {
    let (dir, network, (_dir, there)) =
        (tempfile::tempdir().expect("a directory"), Network::new(), dev());
    let here = server(dir.path(), &network);
    let client = Muster::client(dir.path(), &network, 2);
    client.wait_for_leader();
    let flags = ["-import=*", &consul(&there)];
    let first = start(&here, &flags);
    assert_eq!(expect_status(&here, OK)["Node"], "s1");
    let (printed, address) =
        (dir.path().join("printed"), format!("-http-addr={}", client.address()));
    let second = BackgroundProcess::with_stdout_file(
        &[&["sync", "services", &address], &flags[..]].concat(),
        &printed,
    );

    first.signal(libc::SIGSTOP);
    register(&there, "web", 1);
    within(Duration::from_secs(20), "the second process works", || {
        Some(()).filter(|()| hosts(&here, "web") == "1").ok_or_else(String::new)
    });
    expect_status(&here, r#""Node":"c2""#);
    first.signal(libc::SIGCONT);
    register(&there, "web", 2);
    expect(&here, "web", "1 2");
    // The catalog has a change before the process gets the reply and prints its line.
    eventually("the second process has made both changes", || {
        let output = std::fs::read_to_string(&printed).unwrap_or_default();
        if output.matches("import web: 1 written").count() == 2 { Ok(()) } else { Err(output) }
    });
    second.signal(libc::SIGTERM);
    second.end(PATIENCE);
    expect_status(&here, r#""Node":"s1","State":"ok""#);
    first.signal(libc::SIGTERM);
    let (_, output, errors) = first.end(PATIENCE);
    assert!(
        !output.contains("written") && errors.contains("has lost its lock"),
        "{output}{errors}"
    );
}

#[test]
fn source_that_is_down_or_returns_empty_removes_nothing() {
    let ((_a, here), (_b, mut there)) = (dev(), dev());
    (1..=3).for_each(|host| register(&there, "web", host));
    let sync = start(&here, &["-import=*", &consul(&there)]);
    expect_status(&here, OK);
    there.kill();
    assert!(expect_status(&here, r#""State":"failing""#)["LastSuccess"].is_string());
    let (code, table, _) = run(&here, &["sync", "status"], &[]);
    assert!(code == 2 && table.contains("s ago"), "{table}");
    let metrics = here.get("/v1/agent/metrics?format=prometheus").text();
    assert!(metrics.contains("\nmuster_sync_failing 1"), "{metrics}");

    sync.signal(libc::SIGTERM);
    sync.end(PATIENCE);
    let _sync = start(&here, &["-import=*", &consul(&there)]);
    assert!(expect_status(&here, r#""State":"failing""#)["LastSuccess"].is_string());

    there.start();
    expect_status(&here, "their copies stay for 90 s");
    register(&there, "web", 4);
    expect(&here, "web", "1 2 3 4");
    deregister(&there, 4);
    expect(&here, "web", "1 2 3");
}

#[test]
fn least_permissions_work_between_namespaces_and_fewer_remove_nothing() {
    let acl = format!(
        r#"-hcl=acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "{ROOT}", agent = "{ROOT}" }} }}"#
    );
    let start_cluster = |namespace: &str, rules: &str| {
        let dir = tempfile::tempdir().expect("a directory");
        let agent = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &acl]);
        agent.wait_for_leader();
        let admin = AppClient::of(&agent).with("X-Consul-Token", ROOT);
        admin.wait_until_ready();
        admin.put("/v1/namespace", json!({"Name": namespace}).to_string());
        let policy =
            admin.put("/v1/acl/policy", json!({"Name": "sync", "Rules": rules}).to_string());
        let token = admin.put("/v1/acl/token", r#"{"Policies": [{"Name": "sync"}]}"#);
        let text = |value: &Value| value.as_str().expect("a text").to_owned();
        (dir, agent, admin, text(&policy["ID"]), text(&token["SecretID"]))
    };
    let rules = r#"key_prefix "muster-sync/" { policy = "write" }
        session_prefix "" { policy = "write" }
        service "muster-sync" { policy = "write" }
        node_prefix "" { policy = "read" }
        namespace "new" {
            service_prefix "" { policy = "write" }
            service "locked" { policy = "read" }
            node_prefix "" { policy = "write" }
        }"#;
    let (_a, here, _, _, token) = start_cluster("new", rules);
    let nodes = r#"node_prefix "" { policy = "read" }"#;
    let rules = format!(r#"namespace "old" {{ {nodes} service_prefix "" {{ policy = "read" }} }}"#);
    let (_b, there, admin, policy, from_token) = start_cluster("old", &rules);
    for service in ["db", "locked", "web"] {
        admin.put("/v1/catalog/register?ns=old", instance(service, 1, "passing"));
    }
    let (token, from_token) = (format!("-token={token}"), format!("-from-token={from_token}"));
    let flags = [
        "-namespace=new",
        "-from-namespace=old",
        &token,
        &from_token,
        "-import=*",
        &consul(&there),
    ];
    let sync = start(&here, &flags);
    let status = expect_status(&here, r#""State":"incomplete""#);
    assert!(status["Details"].to_string().contains("cannot import locked"), "{status}");
    let web = format!("web?ns=new&token={ROOT}");
    expect(&here, &web, "1");
    assert_eq!(hosts(&here, &format!("web?token={ROOT}")), "");

    let rules = format!(r#"namespace "old" {{ {nodes} service "db" {{ policy = "read" }} }}"#);
    admin.put(
        &format!("/v1/acl/policy/{policy}"),
        json!({"Name": "sync", "Rules": rules}).to_string(),
    );
    sync.signal(libc::SIGTERM);
    sync.end(PATIENCE);
    let _sync = start(&here, &flags);
    expect_status(&here, "the token needs service:read");
    assert_eq!(hosts(&here, &web), "1");
}

#[test]
fn instances_pass_through_the_protocols_of_eureka_and_nacos() {
    for (scheme, port) in [("eureka", "-eureka-port=8761"), ("nacos", "-nacos-port=8848")] {
        let ((_a, here), (_b, there)) = (dev_with(&[port]), dev_with(&[port]));
        register(&here, "web", 1);
        register(&there, "web", 2);
        // Each imports from the other, so a copy without its mark would never go.
        let flags = |other: &Muster| format!("{scheme}://{}", other.ip);
        let _back = start(&there, &["-import=web", &flags(&here)]);
        let _sync = start(&here, &["-import=*", "-export=db", &flags(&there)]);
        register(&here, "db", 3);
        [&here, &there].into_iter().for_each(|agent| expect(agent, "web", "1 2"));
        expect(&there, "db", "3");
        expect_status(&here, "instances: 1 to import, 1 to export");
        expect_status(&there, "instances: 1 to import");
        deregister(&there, 2);
        here.put("/v1/catalog/register", instance("db", 3, "critical"));
        [&here, &there].into_iter().for_each(|agent| expect(agent, "web", "1"));
        expect(&there, "db", "");
    }
}

#[test]
fn passwords_reach_no_output_and_no_status() {
    let (_dir, here) = dev();
    for scheme in ["consul", "eureka", "nacos"] {
        let address = format!("{scheme}://me:hunter2@{}:1", here.ip);
        let sync = start(&here, &["-import=*", &address]);
        let status = expect_status(&here, "cannot reach").to_string();
        sync.signal(libc::SIGTERM);
        let (_, output, errors) = sync.end(PATIENCE);
        let mut all = [status, output, errors, here.get("/v1/agent/services").text()].concat();
        for wrong in [format!("{address},b"), format!("x{address}"), format!("{address}?a")] {
            all += &run(&here, &["sync", "services"], &["-import=*", &wrong]).2;
        }
        all += &cli(&["sync", "services", &address, "-once"]).2;
        assert!(!all.contains("hunter2"), "{all}");
        assert_eq!(run(&here, &["sync", "services"], &["-cleanup", &address]).0, 0);
    }
}
