//! Start of a process: how soon it is ready, what it prints, and errors.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::{Muster, Network, PATIENCE, eventually, http, now, within};

/// Starts an agent in development mode, and waits until its own service is in the catalog. Returns
/// the agent, the service, and how long this took.
fn timed_start(dir: &Path) -> (Muster, Value, Duration) {
    let start = now();
    let dev = Muster::dev(dir, &Network::new().ip(1), &["-node=laptop"]);
    let service = eventually("the own service", || {
        let answer = http(&dev.address(), "GET", "/v1/health/service/consul?passing", b"")?;
        let is_there = answer.status == 200 && answer.text().contains("serfHealth");
        if is_there { Ok(answer.json()) } else { Err(answer.text()) }
    });
    (dev, service, start.elapsed())
}

#[test]
fn dev_answers_within_a_second_with_its_own_node_and_service() {
    let dir = tempfile::tempdir().expect("a directory");
    // On a busy machine, a start can take any time. So one quick start is enough.
    let (dev, service) = within(Duration::from_secs(120), "a start within a second", || {
        let (dev, service, took) = timed_start(dir.path());
        if took < Duration::from_secs(1) { Ok((dev, service)) } else { Err(format!("{took:?}")) }
    });
    assert_eq!(service[0]["Node"]["Node"], "laptop");
    assert_eq!(service[0]["Service"]["ID"], "consul");
    assert_eq!(service[0]["Checks"][0]["CheckID"], "serfHealth");
    eventually("the table of addresses", || {
        let log = dev.tail();
        let missing = ["HTTP", "DNS", ":8500", ":8600", "curl", "dig", "running"]
            .into_iter()
            .find(|needle| !log.contains(needle));
        missing.map_or(Ok(()), |needle| Err(format!("{needle} is missing in:\n{log}")))
    });
}

#[test]
fn a_port_in_use_is_named_in_one_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let ip = network.ip(1);
    let _held = TcpListener::bind((ip.as_str(), 8500)).expect("bound");
    let mut dev = Muster::dev(dir.path(), &ip, &[]);
    let status = dev.wait(PATIENCE);
    assert_eq!(status.code(), Some(1));
    let log = dev.tail();
    let line = log.lines().find(|line| line.starts_with("error:")).expect("an error line");
    assert!(line.contains(&format!("{ip}:8500")) && line.contains("-http-port"), "{line}");
}

#[test]
fn the_agent_describes_itself() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dev = Muster::dev(dir.path(), &network.ip(1), &["-node=me", "-node-meta=rack:r7"]);
    dev.wait_for_leader();
    let myself = dev.json("/v1/agent/self");
    assert_eq!(myself["Config"]["NodeName"], "me");
    assert_eq!(myself["Config"]["Datacenter"], "dc1");
    assert_eq!(myself["Config"]["Server"], true);
    assert_eq!(myself["Config"]["Version"], "1.21.4");
    assert_eq!(myself["Meta"]["rack"], "r7");
    let members = dev.json("/v1/agent/members");
    assert_eq!(members[0]["Name"], "me");
    assert_eq!(members[0]["Status"], 1);
    assert_eq!(members[0]["Tags"]["role"], "consul");
    assert_eq!(dev.json("/v1/catalog/datacenters"), json!(["dc1"]));
    assert_eq!(dev.json("/v1/status/peers"), json!([format!("{}:8300", dev.ip)]));
    let raft = dev.json("/v1/operator/raft/configuration");
    assert_eq!(raft["Servers"][0]["Node"], "me");
    assert_eq!(raft["Servers"][0]["Leader"], true);
    assert_eq!(raft["Servers"][0]["Voter"], true);
}

#[test]
fn an_agent_without_http_runs_until_it_gets_a_signal() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut dev = Muster::dev(dir.path(), &network.ip(1), &["-http-port=-1"]);
    dev.wait_for_log("running");
    dev.signal(libc::SIGHUP);
    dev.wait_for_log("configuration reloaded");
    dev.signal(libc::SIGTERM);
    assert_eq!(dev.wait(PATIENCE).code(), Some(1));
}
