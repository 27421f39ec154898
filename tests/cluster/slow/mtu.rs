//! A leader whose large packets are lost gives way, but only to a server that can commit.

use std::time::Duration;

use support::http::request;
use support::namespaces::Namespaces;
use support::process::{Cluster, PATIENT};
use support::processor_waits;
use support::{Network, eventually, now};

use super::{becomes, own_time};

const WRONG_MTU: u16 = 1_400;
/// Longest time from the first large write until another leader commits.
const REPLACEMENT_MAX: Duration = Duration::from_secs(10);

fn start(namespaces: &Namespaces) -> Cluster {
    processor_waits::measure();
    namespaces.enter();
    let cluster = Cluster::start_as(3, Network::apart(), |n, server| {
        server.wrapped(namespaces.wrap(n)).argument(PATIENT)
    });
    cluster.settled_term();
    cluster
}

fn number(index: usize) -> u8 {
    u8::try_from(index + 1).expect("few servers")
}

/// Gives the leader an entry that needs several packets, and does not wait for the result.
fn write_large_value(cluster: &Cluster, leader: usize) {
    let address = cluster.servers[leader].address();
    _ = request(&address, "PUT", "/v1/kv/large", &[], &[b'x'; 3_000], Duration::from_secs(1));
}

#[test]
fn a_leader_behind_a_wrong_mtu_gives_way() {
    let Some(namespaces) = Namespaces::new(3) else { return };
    let cluster = start(&namespaces);
    let old = cluster.leader();

    namespaces.set_mtu(number(old), WRONG_MTU);
    let began = now();
    write_large_value(&cluster, old);
    becomes("another server leads", true, || cluster.leader() != old);

    let other = &cluster.servers[(old + 1) % 3];
    assert_eq!(other.put("/v1/kv/next", [b'x'; 3_000]), "true");
    assert!(own_time("a new leader commits", began, now()) <= REPLACEMENT_MAX);
    if !processor_waits::have_stalled_since(began) {
        cluster.servers[old].wait_for_log("Check the MTU of this server's network");
    }

    namespaces.set_mtu(number(old), 1_500);
    cluster.settled_term();
    eventually("the former leader catches up", || {
        cluster.servers[old].get("/v1/kv/next?stale").try_json()
    });
}

#[test]
fn the_leader_stays_if_all_servers_have_a_wrong_mtu() {
    let Some(namespaces) = Namespaces::new(3) else { return };
    let cluster = start(&namespaces);

    (1..=3).for_each(|n| namespaces.set_mtu(n, WRONG_MTU));
    let leader = cluster.leader();
    write_large_value(&cluster, leader);

    eventually("a leader finds no successor", || {
        let logs = all_logs(&cluster);
        if logs.contains("none of them could lead instead") { Ok(()) } else { Err(logs) }
    });
    assert!(!all_logs(&cluster).contains("giving up leadership"));
}

#[test]
fn a_large_entry_on_a_slow_link_does_not_make_the_leader_give_way() {
    let Some(namespaces) = Namespaces::new(3) else { return };
    let cluster = start(&namespaces);
    let leader = cluster.leader();

    // Both followers get the value after about eight seconds.
    namespaces.limit_rate(number(leader), 1_000);
    assert_eq!(cluster.servers[leader].put("/v1/kv/large", vec![b'x'; 500_000]), "true");
    assert!(!all_logs(&cluster).contains("only small messages"));
}

fn all_logs(cluster: &Cluster) -> String {
    cluster.servers.iter().map(|it| std::fs::read_to_string(&it.log).expect("a log")).collect()
}
