//! Tests the guarantees of each consistency mode, on leaders, on followers and on isolated servers.

use std::time::Duration;

use support::process::{Cluster, RARE_ELECTIONS};
use support::{eventually, http, now};

#[test]
fn a_consistent_read_on_any_server_sees_what_was_acknowledged_just_before() {
    let cluster = Cluster::start();
    for n in 0..60_usize {
        let text = n.to_string();
        cluster.servers[n % 3].put("/v1/kv/k", &text);
        for server in &cluster.servers {
            let answer = server.get("/v1/kv/k?consistent");
            assert_eq!(answer.header("X-Consul-Effective-Consistency"), "consistent");
            assert_eq!(answer.json()[0]["ModifyIndex"], answer.index());
            assert_eq!(server.get("/v1/kv/k?consistent&raw").text(), text);
            assert_eq!(server.get("/v1/kv/k?raw").text(), text);
        }
    }
}

#[test]
fn a_stale_answer_says_how_old_it_may_be_and_one_too_old_comes_from_the_leader() {
    let mut cluster = Cluster::start_with(&[RARE_ELECTIONS]);
    let leader = cluster.leader();
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.servers[leader].put("/v1/kv/k", "v");
    let contact = |answer: &support::http::Answer| {
        answer.header("X-Consul-LastContact").parse::<u64>().expect("a number")
    };
    eventually("the leader has contact with a majority", || {
        let answer = cluster.servers[leader].get("/v1/kv/k?stale");
        let is_current = answer.status == 200 && contact(&answer) == 0;
        if is_current { Ok(()) } else { Err(format!("{answer:?}")) }
    });
    eventually("the follower has it", || {
        let answer = cluster.servers[follower].get("/v1/kv/k?stale");
        let known = answer.header("X-Consul-KnownLeader") == "true";
        let stale = answer.header("X-Consul-Effective-Consistency") == "stale";
        let fresh = answer.status == 200 && contact(&answer) < 1_000;
        if known && stale && fresh { Ok(()) } else { Err(format!("{answer:?}")) }
    });
    // Allow only data that is at most a nanosecond old. The follower's last heartbeat is older than
    // that, so the leader answers instead.
    eventually("the leader answers instead", || {
        let answer = cluster.servers[follower].get("/v1/kv/k?max_stale=1ns");
        match answer.header("X-Consul-Effective-Consistency") {
            "leader" if answer.status == 200 && contact(&answer) == 0 => Ok(()),
            _ => Err(format!("{answer:?}")),
        }
    });
    let answer = cluster.servers[follower].get("/v1/kv/k?max_stale=1h");
    assert_eq!(answer.header("X-Consul-Effective-Consistency"), "stale");

    let killed = now();
    cluster.servers[leader].kill();
    cluster.servers[other].kill();
    let alone = &cluster.servers[follower];
    eventually("it knows no leader", || {
        let answer = alone.get("/v1/kv/k?stale&raw");
        let known = answer.header("X-Consul-KnownLeader");
        if (answer.text().as_str(), known) == ("v", "false") {
            Ok(())
        } else {
            Err(known.to_owned())
        }
    });
    let waited = Duration::from_millis(1_500);
    std::thread::sleep(waited.saturating_sub(killed.elapsed()));
    let age = contact(&alone.get("/v1/kv/k?stale"));
    // The last contact was before the kill. Measure the time after the answer, so that a stall of
    // the machine makes the range only wider.
    let upper = killed.elapsed() + Duration::from_secs(10);
    assert!((1_000..upper.as_millis() as u64).contains(&age), "{age} ms after {upper:?}");
    // The server's data is too old for this read, and there is no leader that could answer instead.
    let answer = alone.get("/v1/kv/k?max_stale=500ms");
    assert_eq!((answer.status, answer.text().as_str()), (500, "No cluster leader"));
}

#[test]
fn a_lone_survivor_that_is_started_again_answers_stale_reads_at_once() {
    let mut cluster = Cluster::start();
    // Write several keys, because a server stores the committed index only with the next write, or
    // after a pause.
    for key in ["k", "next", "last"] {
        cluster.servers[0].put(&format!("/v1/kv/{key}"), "v");
        eventually("all have it", || {
            for server in &cluster.servers {
                let path = format!("/v1/kv/{key}?stale&raw");
                let answer = http(&server.address(), "GET", &path, b"")?;
                if answer.text() != "v" {
                    return Err(answer.text());
                }
            }
            Ok(())
        });
    }
    for server in &mut cluster.servers {
        server.kill();
    }
    cluster.servers[0].start();
    let server = &cluster.servers[0];
    eventually("it answers", || http(&server.address(), "GET", "/v1/agent/self", b"").map(|_| ()));
    // The other servers refuse connections, so there is no leader to wait for.
    let answer = server.get("/v1/kv/k?stale");
    for path in ["/v1/agent/self", "/v1/status/leader", "/v1/status/peers", "/v1/agent/metrics"] {
        eventually(&format!("{path} does not wait for a leader"), || {
            let asked = now();
            assert_eq!(server.get(path).status, 200, "{path}");
            let took = asked.elapsed();
            if took < Duration::from_secs(3) { Ok(()) } else { Err(format!("{took:?}")) }
        });
    }
    assert_eq!(answer.json()[0]["Value"], "dg==");
    assert_eq!(answer.header("X-Consul-KnownLeader"), "false");
    let age: u64 = answer.header("X-Consul-LastContact").parse().expect("a number");
    assert!(age > 0, "its data is at least as old as its start");
    for mode in ["", "?consistent"] {
        assert_eq!(server.get(&format!("/v1/kv/k{mode}")).status, 500);
    }
}
