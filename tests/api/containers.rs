//! Registration of containers. Every agent here uses a fake of Docker on a socket of its own.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::dns::short;
use support::docker::{FakeDocker, container};
use support::process::cli;
use support::{Muster, Network, eventually, within};

/// Writes a configuration file. Returns the argument with which an agent reads it.
fn file(dir: &Path, name: &str, settings: &Value) -> String {
    let file = dir.join(name);
    std::fs::write(&file, settings.to_string()).expect("written");
    format!("-config-file={}", file.display())
}

/// Waits until `look` returns what is expected.
#[track_caller]
fn until(expected: &[&str], look: impl Fn() -> Vec<String>) {
    eventually(&format!("{expected:?}"), || match look() {
        found if found == expected => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

/// Returns the names of the services in the catalog, without that of the servers.
fn catalog(agent: &Muster, query: &str) -> Vec<String> {
    let found = agent.json(&format!("/v1/catalog/services{query}"));
    let mut names: Vec<String> = found.as_object().expect("a map").keys().cloned().collect();
    names.retain(|name| name != "consul");
    names.sort();
    names
}

/// Runs `containers status` until its output contains a text. Returns exit code and output.
#[track_caller]
fn status(agent: &Muster, flags: &[&str], text: &str) -> (i32, String) {
    let address = format!("-http-addr={}", agent.address());
    let args = [&["containers", "status", address.as_str()][..], flags].concat();
    eventually(text, || {
        let (code, out, error) = cli(&args);
        let all = out + &error;
        if all.contains(text) { Ok((code, all)) } else { Err(all) }
    })
}

#[test]
fn health_that_is_stored_after_its_event_is_not_missed() {
    let dir = tempfile::tempdir().expect("a directory");
    let docker = FakeDocker::start();
    let settings = file(dir.path(), "a.json", &json!({"containers": docker.settings()}));
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[&settings]);
    dev.wait_for_leader();
    let mut web = container("web", 8080, json!({}));

    // The agent ignores the second event, so it stands for a change that comes after the first.
    for (action, health, wanted) in
        [("health_status", "healthy", "passing"), ("exec_die", "unhealthy", "critical")]
    {
        web["State"]["Health"] = json!({"Status": health});
        docker.put(action, &web);
        within(Duration::from_secs(30), wanted, || {
            let checks = dev.json("/v1/health/checks/web");
            if checks[0]["Status"] == wanted { Ok(()) } else { Err(checks.to_string()) }
        });
    }
}

#[test]
fn dns_follows_a_container_through_its_life() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let (docker, ip) = (FakeDocker::start(), network.ip(1));
    let settings = json!({"containers": docker.settings(), "enable_script_checks": true});
    let dev = Muster::dev(dir.path(), &ip, &["-node=n", &file(dir.path(), "a.json", &settings)]);
    dev.wait_for_leader();
    let listener = TcpListener::bind((ip.as_str(), 0)).expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    let labels = json!({"SERVICE_TAGS": "v1", "SERVICE_CHECK_TCP": "true"});
    let mut web = container("web", port, labels);
    web["State"]["Health"] = json!({"Status": "healthy", "Log": []});
    docker.put("start", &web);
    let found = || short(&ip, &["v1.web.service.consul"]);
    until(&[&ip], found);
    let (code, shown) = status(&dev, &[], &format!("registered  web at {ip}:{port}"));
    assert_eq!(code, 0, "{shown}");
    for (action, field, value, is_found) in [
        ("health_status: unhealthy", "Health", json!({"Status": "unhealthy"}), false),
        ("health_status: healthy", "Health", json!({"Status": "healthy"}), true),
        ("pause", "Paused", json!(true), false),
        ("unpause", "Paused", json!(false), true),
    ] {
        web["State"][field] = value;
        docker.put(action, &web);
        until(is_found.then_some(ip.as_str()).as_slice(), found);
    }
    dev.put("/v1/agent/reload", "");
    assert_eq!(dev.json("/v1/agent/service/n:web:80")["Port"], port);
    eventually("the metric", || {
        let text = dev.get("/v1/agent/metrics?format=prometheus").text();
        if text.contains("\nmuster_containers_registered 1") { Ok(()) } else { Err(text) }
    });
    web["State"]["Running"] = json!(false);
    docker.put("die", &web);
    until(&[], || catalog(&dev, ""));

    docker.put("start", &container("job", 1, json!({"SERVICE_CHECK_CMD": "test $SERVICE_PORT"})));
    let command = eventually("a command", || docker.commands().pop().ok_or_else(String::new));
    assert_eq!(command, json!(["/bin/sh", "-c", "test 1"]));
}

#[test]
fn address_fits_the_network_of_the_container() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let (docker, ip) = (FakeDocker::start(), network.ip(1));
    let mut lan = container("lan", 1, Value::Null);
    lan["NetworkSettings"] = json!({"Ports": {}, "Networks": {"lan": {"IPAddress": "127.9.9.9"}}});
    let mut six = container("six", 2, Value::Null);
    six["NetworkSettings"]["Ports"]["80/tcp"][0]["HostIp"] = json!("::");
    let mut host = container("host", 3, json!({"SERVICE_8002_NAME": "admin"}));
    host["HostConfig"]["NetworkMode"] = json!("host");
    for container in [lan, six, host] {
        docker.put("start", &container);
    }
    let settings = json!({"containers": docker.settings()});
    let dev = Muster::dev(dir.path(), &ip, &[&file(dir.path(), "a.json", &settings)]);
    dev.wait_for_leader();
    until(&["admin", "host", "lan"], || catalog(&dev, ""));
    for text in ["lan at 127.9.9.9:80", "only for IPv6", &format!("admin at {ip}:8002")] {
        status(&dev, &[], text);
    }
}

#[test]
fn restarts_of_docker_and_of_the_agent_lose_nothing_and_leave_nothing_behind() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let docker = FakeDocker::start();
    let [a, b, c, d] = [("a", 1), ("b", 2), ("c", 3), ("d", 4)]
        .map(|(name, port)| container(name, port, Value::Null));
    docker.put("start", &a);
    docker.put("start", &b);
    let server = Muster::server(dir.path(), &network, 1, 1);
    server.wait_for_leader();
    let settings = file(dir.path(), "a.json", &json!({"containers": docker.settings()}));
    let mut client = Muster::member(dir.path(), &network, 2, "n", &[&settings]);
    until(&["a", "b"], || catalog(&server, ""));

    docker.go_down();
    docker.remove(&a);
    docker.put("start", &c);
    let (code, shown) = status(&client, &[], "cannot connect to Docker");
    assert!(code == 1 && shown.contains("registered  a at"), "{shown}");
    docker.come_up();
    until(&["b", "c"], || catalog(&server, ""));

    // The response comes when this change and all earlier ones are on disk.
    client.put("/v1/agent/service/maintenance/n:c:80?enable=true", "");
    client.kill();
    docker.go_down();
    docker.remove(&b);
    let stray = json!({"Node": "n", "SkipNodeUpdate": true, "Service": {"Service": "stray"}});
    server.put("/v1/catalog/register", stray.to_string());
    client.start();
    // The stray service disappears when the agent has compared its services with the catalog.
    until(&["b", "c"], || catalog(&server, ""));
    docker.fail_inspections(true);
    docker.put("start", &d);
    docker.come_up();
    status(&client, &[], "cannot inspect it: out of order");
    assert_eq!(catalog(&server, ""), ["b", "c"]);
    docker.fail_inspections(false);
    until(&["c", "d"], || catalog(&server, ""));
    assert!(client.json("/v1/agent/checks")["_service_maintenance:n:c:80"].is_object());
}

#[test]
fn status_says_why_a_container_is_not_registered() {
    const ROOT: &str = "11111111-1111-1111-1111-111111111111";
    const WEB: &str = "22222222-2222-2222-2222-222222222222";
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let docker = FakeDocker::start();
    let mut settings = json!({"containers": docker.settings(), "acl": {"enabled": true,
        "default_policy": "deny", "tokens": {"initial_management": ROOT, "agent": ROOT}}});
    settings["containers"]["token"] = json!(WEB);
    let dev = Muster::dev(dir.path(), &network.ip(1), &[&file(dir.path(), "a.json", &settings)]);
    dev.wait_for_leader();
    let root = format!("?token={ROOT}");
    let token = json!({"SecretID": WEB, "ServiceIdentities": [{"ServiceName": "web"}]});
    eventually("the token", || {
        let answer = dev.http("PUT", &format!("/v1/acl/token{root}"), token.to_string());
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
    let marker = dir.path().join("ran");
    let script = format!("touch {}", marker.display());
    let mut hidden = container("hidden", 4, Value::Null);
    hidden["NetworkSettings"]["Ports"]["80/tcp"] = Value::Null;
    for container in [
        container("web", 1, Value::Null),
        container("db", 2, Value::Null),
        container("web2", 3, json!({"SERVICE_NAME": "web", "SERVICE_CHECK_SCRIPT": script})),
        hidden,
        container("odd", 5, json!({"SERVICE_\u{1b}[2J": "x", "SERVICE_CHECK_TTL": "soon"})),
    ] {
        docker.put("start", &container);
    }
    let flag = format!("-token={ROOT}");
    for reason in [
        ":db:80\": the servers refuse it",
        "need the setting enable_script_checks",
        "ignored     port 80/tcp: it is not published",
        "port 80/tcp: SERVICE_CHECK_TTL: ",
    ] {
        let (code, shown) = status(&dev, &[&flag], reason);
        assert!(code == 0 && !shown.contains('\u{1b}'), "{shown}");
    }
    until(&["web"], || catalog(&dev, &root));
    let (_, json) = status(&dev, &[&flag, "-format=json"], "\"registered\"");
    let found: Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(found["Containers"].as_array().map(Vec::len), Some(5));
    assert!(!marker.exists());
}
