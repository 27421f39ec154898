//! Members that are long dead say nothing about their addresses, or about the size of the cluster.

use std::time::Duration;

use support::{Muster, PATIENCE, dns, eventually};

use super::{FAILED, Subnet};

/// Exceeds the time after which a failure no longer counts for isolation.
const LONG_AGO: Duration = Duration::from_secs(45);

#[track_caller]
fn wait_for_answer(agent: &Muster, question: &[&str], wanted: &[&str]) {
    eventually(&format!("{question:?} gives {wanted:?}"), || {
        let found = dns::short(&agent.ip, question);
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn a_reverse_lookup_names_the_live_node_at_an_address() {
    let subnet = Subnet::new();
    let server = subnet.cluster(1, "server", &[]);
    let mut old = subnet.client(30, "ip-1", 1);
    wait_for_answer(&server, &["-x", &old.ip], &["ip-1.node.dc1.consul."]);

    old.kill();
    let new = subnet.client(30, "new-1", 1);

    for agent in [&server, &new] {
        wait_for_answer(agent, &["-x", &new.ip], &["new-1.node.dc1.consul."]);
    }
}

#[test]
fn old_failures_do_not_switch_off_failure_detection_in_an_outage() {
    let subnet = Subnet::new();
    let mut server = subnet.cluster(1, "server", &[]);
    let web = [11, 12, 13].map(|n| subnet.client(n, &format!("web-{n}"), 1));
    for agent in &web {
        agent.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
    }
    let addresses = web.each_ref().map(|agent| &*agent.ip);
    wait_for_answer(&web[0], &["web.service.consul"], &addresses);

    let names: Vec<String> = (21..=29).map(|n| format!("spot-{n}")).collect();
    let spot: Vec<Muster> = (21..).zip(&names).map(|(n, name)| subnet.client(n, name, 1)).collect();
    drop(spot);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    web[0].wait_for_members(PATIENCE, FAILED, &names);
    std::thread::sleep(LONG_AGO);

    server.kill();
    web[2].signal(libc::SIGSTOP);
    wait_for_answer(&web[0], &["web.service.consul"], &addresses[..2]);
}
