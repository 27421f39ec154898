//! Servers without `retry_join` return with new ids, so only a join address can lead to them.

use std::fs;
use std::time::Duration;

use support::{Muster, PATIENCE, eventually};

use super::{FAILED, Subnet, expect_cluster, start, wait_for_alive};

/// Exceeds the time after which each agent tries `retry_join` a second time, whether or not a server is
/// missing.
const SECOND_JOIN: Duration = Duration::from_secs(11);

/// Kills a server, and deletes its data.
fn lose_disk(subnet: &Subnet, server: &mut Muster, name: &str) {
    server.kill();
    fs::remove_dir_all(subnet.data_dir(name)).expect("deleted");
}

/// Starts three servers, of which the first one has no `retry_join`.
fn three_servers(subnet: &Subnet, flags_of_others: &[&str]) -> [Muster; 3] {
    let flags = ["-server", "-bootstrap-expect=3"];
    let others = [&flags, flags_of_others].concat();
    [subnet.start(1, "s1", &flags), subnet.start(2, "s2", &others), subnet.start(3, "s3", &others)]
}

fn wait_for_cluster(servers: &[Muster; 3]) {
    for server in servers {
        server.wait_for_leader();
    }
    servers[1].put("/v1/kv/who", "prod");
}

#[test]
fn a_server_that_has_lost_its_disk_is_found_through_the_retry_join_of_the_others() {
    let subnet = Subnet::new();
    let mut servers = three_servers(&subnet, &[&subnet.retry_join(1)]);
    wait_for_cluster(&servers);

    lose_disk(&subnet, &mut servers[0], "s1");
    servers[1].wait_for_members(PATIENCE, FAILED, &["s1"]);
    std::thread::sleep(SECOND_JOIN);
    start(&mut servers[0]);

    expect_cluster(&servers[0], "prod");
}

#[test]
fn a_server_that_has_lost_its_disk_is_found_through_a_join_before_the_last_restart() {
    let subnet = Subnet::new();
    let mut servers = three_servers(&subnet, &[]);
    assert_eq!(servers[1].command(&["join"], &[&servers[0].ip, &servers[2].ip]).0, 0);
    wait_for_cluster(&servers);
    servers[1].signal(libc::SIGTERM);
    servers[1].wait(PATIENCE);
    start(&mut servers[1]);
    wait_for_alive(&servers[1], &["s1", "s2", "s3"]);

    lose_disk(&subnet, &mut servers[0], "s1");
    servers[2].wait_for_log("run `muster join` with its address");
    start(&mut servers[0]);

    expect_cluster(&servers[0], "prod");
}

#[test]
fn a_restored_datacenter_is_found_through_an_earlier_join_or_the_log_asks_for_one() {
    let subnet = Subnet::new();
    let mut near = subnet.cluster(1, "near", &[]);
    let mut far = subnet.cluster(2, "far", &["-datacenter=dc2"]);
    assert_eq!(near.command(&["join"], &["-wan", &far.ip]).0, 0);
    let reads = |server: &Muster, dc: &str, wanted: &str| {
        eventually("the other datacenter answers", || {
            let value = server.get(&format!("/v1/kv/who?raw&dc={dc}")).text();
            if value == wanted { Ok(()) } else { Err(value) }
        });
    };
    reads(&near, "dc2", "far");

    lose_disk(&subnet, &mut far, "far");
    let far = subnet.cluster(2, "restored", &["-datacenter=dc2"]);
    reads(&near, "dc2", "restored");
    reads(&far, "dc1", "near");

    lose_disk(&subnet, &mut near, "near");
    let near = subnet.cluster(1, "new", &[]);
    far.wait_for_log("run `muster join -wan`");
    assert_eq!(far.command(&["join"], &["-wan", &near.ip]).0, 0);
    reads(&far, "dc1", "new");
}
