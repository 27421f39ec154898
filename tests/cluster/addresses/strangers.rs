//! An address of one cluster passes to another one.

use std::fs;

use serde_json::Value;
use support::{Muster, PATIENCE, eventually};

use super::{
    FAILED, ONLY_SERVER, Subnet, expect_cluster, member_names, start, wait_for_alive,
    wait_for_doctor, who,
};

/// Waits until the agent has met an unknown node at a member's address, or lists the member `stranger`.
fn wait_for_encounter(agent: &Muster, query: &str, stranger: &str) {
    eventually("the address is contacted", || {
        let metrics = agent.get("/v1/agent/metrics?format=prometheus").text();
        let is_listed = member_names(agent, query).iter().any(|name| name == stranger);
        if metrics.contains("other node") || is_listed { Ok(()) } else { Err(agent.tail()) }
    });
}

#[test]
fn a_reconnect_does_not_merge_the_cluster_that_has_a_failed_members_address_and_name() {
    let subnet = Subnet::new();
    let (prod, test) = (subnet.cluster(1, "prod", &[]), subnet.cluster(2, "test", &[]));
    let mut old = subnet.client(30, "ip-30", 1);

    old.kill();
    prod.wait_for_members(PATIENCE, FAILED, &["ip-30"]);
    fs::remove_dir_all(subnet.data_dir("ip-30")).expect("a new machine");
    let new = subnet.client(30, "ip-30", 2);

    wait_for_encounter(&prod, "", "test");
    assert_eq!(member_names(&prod, ""), ["ip-30", "prod"]);
    assert_eq!(member_names(&test, ""), ["ip-30", "test"]);
    prod.wait_for_members(PATIENCE, FAILED, &["ip-30"]);
    expect_cluster(&new, "test");
}

#[test]
fn a_saved_address_does_not_merge_the_cluster_that_has_it_now() {
    let subnet = Subnet::new();
    let (prod, test) = (subnet.cluster(1, "prod", &[]), subnet.cluster(2, "test", &[]));
    let mut leaving = subnet.client(30, "leaving", 1);
    let mut stopped = subnet.client(31, "stopped", 1);
    subnet.wait_until_saved("stopped", 30);

    stopped.kill();
    leaving.signal(libc::SIGTERM);
    leaving.wait(PATIENCE);
    let _new = subnet.client(30, "new", 2);
    start(&mut stopped);

    wait_for_encounter(&stopped, "", "new");
    expect_cluster(&stopped, "prod");
    wait_for_alive(&prod, &["prod", "stopped"]);
    assert_eq!(member_names(&test, ""), ["new", "test"]);
}

#[test]
fn the_wan_pool_does_not_merge_the_datacenter_that_has_a_failed_servers_address() {
    let subnet = Subnet::new();
    let prod = subnet.cluster(1, "prod", &[]);
    let join = format!("-retry-join-wan={}", prod.ip);
    let mut remote = subnet.cluster(2, "remote", &["-datacenter=dc2", &join]);
    eventually("dc2 is known", || match prod.get("/v1/kv/who?raw&dc=dc2").text() {
        value if value == "remote" => Ok(()),
        other => Err(other),
    });

    remote.kill();
    let test = subnet.cluster(2, "test", &["-datacenter=dc2"]);

    wait_for_encounter(&prod, "?wan=1", "test.dc2");
    assert_eq!(member_names(&test, "?wan=1"), ["test.dc2"]);
    let answer = prod.get("/v1/kv/who?raw&dc=dc2");
    assert_eq!(answer.status, 500, "{}", answer.text());
}

#[test]
fn requests_do_not_reach_the_server_of_another_cluster_before_gossip_has_noticed() {
    let subnet = Subnet::new();
    let mut prod = subnet.cluster(1, "prod", &[]);
    let client = subnet.start(30, "client", &[]);
    assert_eq!(prod.command(&["join"], &[&client.ip]).0, 0);
    expect_cluster(&client, "prod");

    // The agent never sees a closed port, so gossip needs seconds to mark the server as failed.
    client.signal(libc::SIGSTOP);
    prod.kill();
    let test = subnet.cluster(1, "test", &[]);
    client.signal(libc::SIGCONT);

    assert_ne!(client.http("PUT", "/v1/kv/who", "client").status, 200);
    assert_eq!(who(&test).as_deref(), Some("test"));
    client.wait_for_log("run `muster join`");
}

#[test]
fn members_that_have_exchanged_their_addresses_find_each_other_without_retry_join() {
    let subnet = Subnet::new();
    let mut agents = [("a", 1), ("b", 2), ("c", 3)].map(|(name, n)| subnet.start(n, name, &[]));
    // Only `c` has addresses from `muster join`, and it does not return.
    assert_eq!(agents[2].command(&["join"], &[&agents[0].ip, &agents[1].ip]).0, 0);
    subnet.wait_until_saved("a", 2);
    subnet.wait_until_saved("b", 1);
    agents.iter_mut().for_each(Muster::kill);

    // Nothing leads to `a`, and the address at which it knew `c` is now that of `b`.
    subnet.wait_until_saved("a", 3);
    agents[0].move_to(&subnet.network.ip(9));
    agents[1].move_to(&subnet.network.ip(3));
    agents[..2].iter_mut().for_each(start);

    wait_for_alive(&agents[1], &["a", "b"]);
}

#[test]
fn addresses_that_an_earlier_release_has_saved_lead_to_any_node() {
    let subnet = Subnet::new();
    let _prod = subnet.cluster(1, "prod", &[]);
    let folder = subnet.data_dir("old").join("serf");
    let address = format!("{}:8301", subnet.network.ip(1));
    let saved = format!(r#"{{"version":1,"generation":7,"left":false,"members":["{address}"]}}"#);
    fs::create_dir_all(&folder).expect("a folder");
    fs::write(folder.join("local.snapshot"), saved).expect("written");

    expect_cluster(&subnet.start(30, "old", &[]), "prod");
}

#[test]
fn the_doctor_reports_merged_clusters_and_the_steps_of_the_manual_part_them() {
    let subnet = Subnet::new();
    let prod = subnet.cluster(1, "prod", &[]);
    let test = subnet.cluster(2, "test", &[]);
    let client = subnet.client(30, "client", 2);
    assert_eq!(client.command(&["join"], &[&prod.ip]).0, 0);

    for server in [&prod, &test] {
        let output = wait_for_doctor(server, "cannot keep its cluster apart from another one");
        let log = fs::read_to_string(&server.log).expect("a log");
        assert!(!output.contains("empty") && !log.contains("empty data"), "{output}\n{log}");
    }

    let mut stopped = [test, client];
    stopped.iter_mut().for_each(Muster::kill);
    prod.wait_for_members(PATIENCE, FAILED, &["client", "test"]);
    for name in ["client", "test"] {
        assert_eq!(prod.command(&["force-leave"], &["-prune", name]).0, 0);
    }
    let label = "-hcl=cluster_label = \"test\"";
    let test = subnet.start(2, "test", &[ONLY_SERVER[0], ONLY_SERVER[1], label]);
    let client = subnet.start(30, "client", &[&subnet.retry_join(2), label]);

    expect_cluster(&client, "test");
    expect_cluster(&prod, "prod");
    wait_for_alive(&test, &["client", "test"]);
    assert_eq!(member_names(&prod, ""), ["prod"]);
    eventually("the catalog has only the cluster's own node", || {
        let nodes: Value = prod.json("/v1/catalog/nodes");
        if nodes.as_array().is_some_and(|all| all.len() == 1) {
            Ok(())
        } else {
            Err(nodes.to_string())
        }
    });
}
