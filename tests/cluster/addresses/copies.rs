//! Machines that run on a copy of another one's data directory.

use std::process::Command;

use support::{Muster, PATIENCE, eventually, within};

use super::{FAILED, Subnet, expect_cluster, start, wait_for_alive, wait_for_doctor};

const STOPPED: &str = "has stopped joining until it is restarted";

/// Starts a copy of a running agent at address `n`.
fn start_copy(subnet: &Subnet, original: &Muster, name: &str, n: u8, flags: &[&str]) -> Muster {
    let folder = format!("{name}-copy");
    original.signal(libc::SIGSTOP);
    let folders = [subnet.data_dir(name), subnet.data_dir(&folder)];
    let copied = Command::new("cp").arg("-R").args(folders).status();
    original.signal(libc::SIGCONT);
    assert!(copied.expect("cp runs").success());

    let mut copy = subnet.prepare(n, &folder, flags);
    copy.replace_argument(&format!("-node={folder}"), &format!("-node={name}"));
    start(&mut copy);
    copy
}

/// Checks that the catalog has the nodes of both originals at their own addresses.
#[track_caller]
fn expect_addresses(server: &Muster, originals: [(&str, &Muster); 2]) {
    for (name, original) in originals {
        let node = server.json(&format!("/v1/catalog/node/{name}"));
        assert_eq!(node["Node"]["Address"], original.ip, "{name}");
    }
}

#[test]
fn copies_stop_joining_and_do_not_take_the_place_of_their_originals() {
    let subnet = Subnet::new();
    let join = subnet.retry_join(1);
    let keep_voters = "-hcl=autopilot { cleanup_dead_servers = false }";
    let server_flags = ["-server", "-bootstrap-expect=3", &join, keep_voters];
    let [s1, _s2, mut s3] = [1, 2, 3].map(|n| subnet.start(n, &format!("s{n}"), &server_flags));
    s1.wait_for_leader();
    s1.put("/v1/kv/who", "prod");
    let mut web = subnet.client(30, "web", 1);
    s1.wait_for_node("s3");

    let copies = [
        start_copy(&subnet, &web, "web", 40, &[&join]),
        start_copy(&subnet, &s3, "s3", 41, &server_flags),
    ];
    for copy in &copies {
        within(2 * PATIENCE, "the copy stops joining", || {
            expect_addresses(&s1, [("web", &web), ("s3", &s3)]);
            let log = std::fs::read_to_string(&copy.log).expect("a log");
            if log.contains(STOPPED) { Ok(()) } else { Err(copy.tail()) }
        });
        wait_for_doctor(copy, STOPPED);
    }
    let original = &web.ip;
    let copy = &copies[0].ip;
    let both =
        format!("at {original}:8301 and at {copy}:8301; the one at {copy}:8301 has started later");
    wait_for_doctor(&copies[0], &both);
    wait_for_doctor(&s1, &both);

    web.kill();
    s3.kill();
    s1.wait_for_members(PATIENCE, FAILED, &["s3", "web"]);
    for copy in &copies {
        assert_eq!(copy.command(&["join"], &[&s1.ip]).0, 1);
        assert_eq!(s1.command(&["join"], &[&copy.ip]).0, 1);
    }
    start(&mut web);
    start(&mut s3);

    wait_for_alive(&s1, &["s1", "s2", "s3", "web"]);
    expect_cluster(&web, "prod");
    expect_addresses(&s1, [("web", &web), ("s3", &s3)]);
    eventually("the original votes", || {
        let peers = s1.get("/v1/status/peers").text();
        if peers.contains(&format!("{}:8300", s3.ip)) { Ok(()) } else { Err(peers) }
    });
}
