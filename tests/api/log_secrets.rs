//! What the log, and the clients that follow it, must not learn.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::json;
use support::appconfig::AppClient;
use support::process::BackgroundProcess;
use support::{Muster, Network, eventually};

#[test]
fn passwords_of_invalid_urls_are_in_no_output() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let url = "http://mon:pa#s3cret@127.0.0.1:1/";

    dev.put(
        "/v1/agent/check/register",
        json!({"Name": "c", "HTTP": url, "Interval": "1s"}).to_string(),
    );
    dev.wait_for_log("check is now critical");
    let output = dev.json("/v1/agent/checks")["c"]["Output"].to_string();
    assert!(output.contains("http://mon:***@127.0.0.1:1/"), "{output}");

    let flags = ["-name=web", &format!("-check-http={url}")];
    let (code, _, error) = dev.command(&["services", "register"], &flags);
    assert!(code == 1 && error.contains("mon:***@"), "{error}");
}

#[test]
fn query_and_body_of_a_check_stay_in_its_output_and_the_timeline() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-node=n", "-log-level=trace"]);
    dev.wait_for_leader();
    let service = TcpListener::bind((&*ip, 0)).expect("a port");
    let url = format!("http://{}/health?apikey=s3cret", service.local_addr().expect("an address"));

    let check = json!({"CheckID": "c", "HTTP": url, "Interval": "1s", "Status": "passing"});
    dev.put("/v1/agent/service/register", json!({"Name": "web", "Check": check}).to_string());
    dev.put(
        "/v1/agent/check/register",
        json!({"Name": "alias", "AliasService": "web", "Status": "passing"}).to_string(),
    );
    let (mut probe, _) = service.accept().expect("a probe");
    BufReader::new(&probe).lines().find(|line| line.as_ref().expect("a header").is_empty());
    probe.write_all(b"HTTP/1.1 503 Busy\r\nContent-Length: 9\r\n\r\ndb=s3cret").expect("sent");

    dev.wait_for_log("check=c service=web output=\"503 Busy\"");
    eventually("the timeline has the output", || {
        let events = dev.get("/v1/catalog/history?service=web").text();
        if events.contains("db=s3cret") { Ok(()) } else { Err(events) }
    });
    let log = dev.wait_for_log("check is now critical: check=alias");
    assert!(!log.contains("s3cret"), "{log}");
}

#[test]
fn monitor_shows_only_the_events_that_its_token_may_read() {
    const ROOT: &str = "5d0e6a52-7c1b-4f0a-8e43-2b9a1c7d3e60";
    let dir = tempfile::tempdir().expect("a directory");
    let acl = format!(
        r#"-hcl=acl {{ enabled = true, default_policy = "deny"
        tokens {{ initial_management = "{ROOT}", agent = "{ROOT}" }} }}"#
    );
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &acl]);
    let admin = AppClient::of(&dev).with("X-Consul-Token", ROOT);
    dev.wait_for_leader();
    admin.wait_until_ready();
    admin.put("/v1/namespace/team", "{}");
    let change = |path: &str, body: String| {
        let answer = admin.send("PUT", path, body);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    };

    let rules = r#"agent "n" { policy = "read" } service "mine" { policy = "read" }
        session "db" { policy = "read" } key_prefix "mine/" { policy = "read" }"#;
    admin.put("/v1/acl/policy", json!({"Name": "p", "Rules": rules}).to_string());
    let token = admin.put("/v1/acl/token", json!({"Policies": [{"Name": "p"}]}).to_string());
    let file = dir.path().join("monitor");
    let address = format!("-http-addr={}", dev.address());
    let token = format!("-token={}", token["SecretID"].as_str().expect("a secret"));
    let _monitor = BackgroundProcess::with_stdout_file(&["monitor", &address, &token], &file);
    let shown = |text: &str| {
        let lines = std::fs::read_to_string(&file).expect("the output");
        if lines.contains(text) { Ok(lines) } else { Err(lines) }
    };
    let mut number = 0;
    eventually("the monitor runs", || {
        number += 1;
        let service = json!({"Name": "mine", "ID": format!("probe-{number}")});
        change("/v1/agent/service/register", service.to_string());
        shown("service registered")
    });

    for (namespace, name, id) in [("default", "other", "hidden-1"), ("team", "mine", "hidden-2")] {
        let agent =
            |path: &str, body: String| change(&format!("/v1/agent/{path}ns={namespace}"), body);
        let check = json!({"CheckID": id, "TTL": "1h", "Status": "passing"});
        agent("service/register?", json!({"Name": name, "ID": id, "Check": check}).to_string());
        agent(&format!("check/fail/{id}?"), String::new());
        agent(&format!("service/maintenance/{id}?enable=true&"), String::new());
        agent(&format!("check/deregister/{id}?"), String::new());
        agent(&format!("service/deregister/{id}?"), String::new());
    }
    change("/v1/agent/maintenance?enable=true&reason=hidden-3", String::new());
    for status in ["passing", "critical"] {
        let check = json!({"Name": "hidden-4", "Status": status});
        admin.put(
            "/v1/catalog/register",
            json!({"Node": "x", "Address": "a", "Check": check}).to_string(),
        );
    }
    admin.put("/v1/catalog/register", json!({"Node": "db", "Address": "a"}).to_string());
    for key in ["hidden-5", "mine/lock"] {
        let session =
            admin.put("/v1/session/create", json!({"Node": "db", "Checks": []}).to_string());
        let id = session["ID"].as_str().expect("an id");
        admin.put(&format!("/v1/kv/{key}?acquire={id}"), "");
        admin.put("/v1/catalog/deregister", json!({"Node": "db"}).to_string());
        admin.put("/v1/catalog/register", json!({"Node": "db", "Address": "a"}).to_string());
    }

    let lines = eventually("the lost lock is shown", || shown("mine/lock"));
    assert!(!lines.contains("hidden") && !lines.contains("reads."), "{lines}");
    for number in 1..=5 {
        dev.wait_for_log(&format!("hidden-{number}"));
    }
}
