//! The addresses from which agents connect and on which they listen, and what they say about closed ports.

use std::net::TcpListener;
use std::process::Command;

use support::namespaces::Namespaces;
use support::{Muster, Network, dns, eventually, http};

use super::{Subnet, expect_cluster, start, wait_for_doctor};

#[test]
fn connections_to_members_start_from_the_bound_address() {
    let subnet = Subnet::new();
    // The system would connect from 127.0.0.1.
    let allowed = format!("-serf-lan-allowed-cidrs={}/25", subnet.network.ip(0));
    let one_each = "-hcl=limits { rpc_max_conns_per_client = 1 }";
    let server = subnet.cluster(1, "prod", &[&allowed, one_each]);

    let join = subnet.retry_join(1);
    let direct = "-hcl=discovery { use_peers = false }";
    let clients = [30, 31].map(|n| subnet.start(n, &format!("c{n}"), &[&join, direct]));
    for client in &clients {
        expect_cluster(client, "prod");
    }

    let outsider = subnet.start(200, "outsider", &[&join]);
    let log = server.wait_for_log("refused a gossip connection from outside");
    assert!(log.contains(&outsider.ip), "{log}");
}

#[test]
fn an_agent_connects_from_another_address_if_the_bound_one_cannot_reach_the_server() {
    let Some(namespaces) = Namespaces::new(2) else { return };
    let subnet = Subnet { network: Network::apart(), ..Subnet::new() };
    namespaces.add_address(2, &subnet.network.ip(102));
    namespaces.enter();
    let rule =
        format!("rule add from {} ipproto tcp dport 8300-8301 blackhole", subnet.network.ip(102));
    assert!(Command::new("ip").args(rule.split(' ')).status().expect("ip runs").success());

    let mut server = subnet.prepare(1, "prod", &super::ONLY_SERVER).wrapped(namespaces.wrap(1));
    start(&mut server);
    server.wait_for_leader();
    server.put("/v1/kv/who", "prod");
    let join = subnet.retry_join(1);
    let mut client = subnet.prepare(102, "client", &[&join]).wrapped(namespaces.wrap(2));
    start(&mut client);

    expect_cluster(&client, "prod");
}

#[test]
fn the_wildcard_of_ipv4_also_serves_ipv6() {
    let Some(namespaces) = Namespaces::new(0) else { return };
    namespaces.enter();
    if TcpListener::bind("[::1]:0").is_err() {
        return support::skip("this machine has no IPv6");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let flags = ["-dev", "-node=n", "-client=0.0.0.0", "-eureka-port=8761"].map(String::from);
    let mut agent = Muster::prepare(dir.path(), "127.0.0.1", "dev", flags.into());
    let expect_answers = |ip: &str, host: &str| {
        for (port, path) in [(8500, "/v1/status/leader"), (8761, "/eureka/apps")] {
            let answer = http(&format!("{host}:{port}"), "GET", path, b"");
            assert_eq!(answer.map(|answer| answer.status), Ok(200), "{host}:{port}");
        }
        for transport in ["+notcp", "+tcp"] {
            assert_eq!(dns::short(ip, &["n.node.consul", transport]), ["127.0.0.1"], "{ip}");
        }
    };

    agent.start();
    agent.wait_for_log("Muster agent running");
    agent.wait_for_node("n");
    expect_answers("127.0.0.1", "127.0.0.1");
    expect_answers("::1", "[::1]");
    agent.kill();

    let _other_program = TcpListener::bind("[::1]:8500").expect("a free port");
    agent.start();
    agent.wait_for_node("n");
}

#[test]
fn each_server_of_a_new_cluster_names_the_ports_that_it_cannot_reach() {
    let subnet = Subnet::new();
    // Each server has its gossip, but not its port for RPC, on the address that it advertises.
    let servers = [1, 2, 3].map(|n| {
        let ip = subnet.network.ip(100 + n);
        let addresses = [format!("-serf-lan-bind={ip}"), format!("-advertise={ip}")];
        let join = subnet.retry_join(101);
        let flags = ["-server", "-bootstrap-expect=3", &join, &addresses[0], &addresses[1]];
        subnet.start(n, &format!("s{n}"), &flags)
    });

    for (server, other) in servers.iter().zip([2, 3, 1]) {
        let wanted = format!("s{other} at {}:8300: ", subnet.network.ip(100 + other));
        let log = server.wait_for_log(&wanted);
        let line = log.lines().find(|line| line.contains(&wanted)).expect("found above");
        assert!(line.contains("WARN") && line.contains("refused"), "{line}");
        wait_for_doctor(server, &wanted);
    }
}

#[test]
fn the_log_names_the_port_of_another_datacenter_that_cannot_be_reached() {
    let subnet = Subnet::new();
    let near = subnet.cluster(1, "near", &[]);
    let ip = subnet.network.ip(102);
    let addresses = [format!("-serf-wan-bind={ip}"), format!("-advertise-wan={ip}")];
    let join = format!("-retry-join-wan={}", near.ip);
    let _far = subnet.cluster(2, "far", &["-datacenter=dc2", &join, &addresses[0], &addresses[1]]);

    eventually("dc2 is known", || match near.get("/v1/kv/who?dc=dc2").text() {
        error if error.contains("no server currently reachable") => Ok(()),
        other => Err(other),
    });
    let log = near.wait_for_log("cannot connect to a server of another datacenter");
    assert!(log.contains(&format!("cannot connect to {ip}:8300: Connection refused")), "{log}");
}
