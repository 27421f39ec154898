//! Failures that a cluster must survive.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;
use support::process::{Cluster, Muster, PATIENT};
use support::{Network, PATIENCE, eventually, http, now, within};

use crate::peers::{QUICK, configure};

#[test]
fn killing_the_leader_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start_with(&[PATIENT]);
    let client = cluster.client_with(11, &[PATIENT]);
    let stop = Arc::new(AtomicBool::new(false));
    let writer = {
        let (address, stop) = (client.address(), Arc::clone(&stop));
        support::thread(move || {
            let (mut acknowledged, mut longest) = (Vec::new(), Duration::ZERO);
            let mut n = 0_u32;
            while !stop.load(Ordering::Relaxed) {
                let start = now();
                let path = format!("/v1/kv/w/{n:06}");
                if let Ok(answer) = http(&address, "PUT", &path, b"x")
                    && answer.status == 200
                    && answer.text() == "true"
                {
                    acknowledged.push(format!("w/{n:06}"));
                }
                longest = longest.max(start.elapsed());
                n += 1;
            }
            (acknowledged, longest)
        })
    };
    let mut elections = Vec::new();
    for _ in 0..2 {
        let count = |address: &str| {
            let answer = http(address, "GET", "/v1/kv/w/?keys&stale", b"")?;
            serde_json::from_slice::<Vec<String>>(&answer.body)
                .map(|keys| keys.len())
                .map_err(|error| error.to_string())
        };
        let before = eventually("writes", || count(&client.address()));
        let leader = cluster.leader();
        cluster.servers[leader].kill();
        let killed = now();
        let other = cluster.servers[(leader + 1) % 3].address();
        eventually("the next write", || {
            let answer = http(&other, "PUT", "/v1/kv/next", b"x")?;
            if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
        });
        elections.push(killed.elapsed());
        eventually("writes go on", || match count(&other)? {
            after if after > before + 20 => Ok(()),
            after => Err(after.to_string()),
        });
        cluster.servers[leader].start();
        cluster.servers[leader].wait_for_leader();
    }
    stop.store(true, Ordering::Relaxed);
    let (acknowledged, longest) = writer.join().expect("no panic");
    // On a busy machine, a single election may take longer.
    assert!(elections.iter().any(|time| *time < Duration::from_secs(5)), "{elections:?}");
    assert!(longest < Duration::from_secs(30), "one write took {longest:?}");
    let kept = client.json("/v1/kv/w/?keys&consistent");
    let kept: Vec<&str> =
        kept.as_array().into_iter().flatten().filter_map(|key| key.as_str()).collect();
    for key in &acknowledged {
        assert!(kept.binary_search(&key.as_str()).is_ok(), "{key} was acknowledged and is lost");
    }
    assert!(acknowledged.len() > 30, "only {} writes", acknowledged.len());
}

#[test]
fn a_killed_agent_turns_critical_and_its_locks_are_freed() {
    let cluster = Cluster::start();
    let mut dying = cluster.client(11);
    let watching = cluster.client(12);
    dying.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
    eventually("web is healthy", || {
        let found = watching.json("/v1/health/service/web?passing");
        if found.as_array().is_some_and(|list| list.len() == 1) {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
    let session = dying.http("PUT", "/v1/session/create", r#"{"LockDelay": "1s"}"#).json();
    let session = session["ID"].as_str().expect("an id").to_owned();
    assert_eq!(dying.put(&format!("/v1/kv/lock?acquire={session}"), "x"), "true");
    let other = watching.http("PUT", "/v1/session/create", "{}").json();
    let other = other["ID"].as_str().expect("an id").to_owned();

    dying.kill();
    eventually("serfHealth of c11 is critical", || {
        let checks = watching.json("/v1/health/node/c11");
        let is_critical = checks[0]["CheckID"] == "serfHealth" && checks[0]["Status"] == "critical";
        if is_critical { Ok(()) } else { Err(checks.to_string()) }
    });
    watching.wait_for_members(PATIENCE, 4, &["c11"]);
    assert_eq!(watching.json("/v1/health/service/web?passing"), json!([]));
    assert_eq!(watching.json("/v1/catalog/service/web").as_array().map(Vec::len), Some(1));
    eventually("the lock is free after its delay", || {
        match watching.put(&format!("/v1/kv/lock?acquire={other}"), "y") {
            won if won == "true" => Ok(()),
            won => Err(won),
        }
    });
    assert_eq!(watching.json(&format!("/v1/session/info/{session}")), json!([]));
    assert_eq!(watching.json("/v1/session/node/c11"), json!([]));
    dying.start();
    eventually("web is back", || {
        let found = watching.json("/v1/health/service/web?passing");
        if found.as_array().is_some_and(|list| list.len() == 1) {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
    watching.wait_for_members(PATIENCE, 1, &["c11", "c12", "s1", "s2", "s3"]);
}

#[test]
fn all_data_is_back_after_a_restart_of_all_servers() {
    let mut cluster = Cluster::start();
    let client = cluster.client(11);
    client.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
    for n in 0..50 {
        client.put(&format!("/v1/kv/k/{n}"), n.to_string());
    }
    for server in &mut cluster.servers {
        server.kill();
    }
    let error = http(&client.address(), "GET", "/v1/agent/services", b"").expect("still answers");
    assert_eq!(error.status, 200, "what is local needs no server");
    for server in &mut cluster.servers {
        server.start();
    }
    for server in &cluster.servers {
        server.wait_for_leader();
    }
    eventually("the client reaches the servers", || {
        let answer = http(&client.address(), "GET", "/v1/kv/k/?keys&consistent", b"")?;
        let count =
            if answer.status == 200 { answer.json().as_array().map_or(0, Vec::len) } else { 0 };
        if count == 50 { Ok(()) } else { Err(answer.text()) }
    });
    eventually("web is healthy", || {
        let found = client.json("/v1/health/service/web?passing");
        if found.as_array().is_some_and(|list| list.len() == 1) {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
}

/// On Kubernetes, for example, all servers have new addresses if they are restarted together.
#[test]
fn servers_that_all_move_at_once_elect_a_leader() {
    let network = Network::new();
    let new_address = |n: u8| network.ip(100 + n);
    let mut cluster = Cluster::start_as(3, network, |_, server| {
        (1..=3)
            .fold(server, |server, n| server.argument(&format!("-retry-join={}", new_address(n))))
    });
    cluster.servers[0].put("/v1/kv/a", "kept");
    cluster.servers.iter_mut().for_each(Muster::kill);
    for (n, server) in (1..).zip(&mut cluster.servers) {
        server.move_to(&new_address(n));
        server.start();
    }
    for server in &cluster.servers {
        server.wait_for_leader();
    }
    eventually("the configuration has the new addresses", || {
        let answer = http(&cluster.servers[0].address(), "GET", "/v1/status/peers", b"")?;
        let text = answer.text();
        let moved = (1..=3).all(|n| text.contains(&format!("{}:8300", new_address(n))));
        if moved { Ok(()) } else { Err(text) }
    });
    assert_eq!(cluster.servers[1].get("/v1/kv/a?raw").text(), "kept");
}

#[test]
fn without_a_quorum_writes_wait_and_then_fail() {
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    cluster.servers[(leader + 1) % 3].kill();
    cluster.servers[(leader + 2) % 3].kill();
    let start = now();
    let answer = cluster.servers[leader].http("PUT", "/v1/kv/k", "v");
    assert_eq!(
        (answer.status, answer.text().contains("No cluster leader")),
        (500, true),
        "{}",
        answer.text()
    );
    let waited = start.elapsed();
    assert!(waited > Duration::from_secs(5) && waited < Duration::from_secs(40), "{waited:?}");
}

#[test]
fn services_are_found_while_most_servers_are_down() {
    let mut cluster = Cluster::start();
    let agent = cluster.client(11);
    agent.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
    let survivor = cluster.leader();
    let path = "/v1/health/service/web?passing";
    eventually("the survivor itself has the service", || {
        let found = cluster.servers[survivor].json(&format!("{path}&stale"));
        let count = found.as_array().map(Vec::len);
        if count == Some(1) { Ok(()) } else { Err(found.to_string()) }
    });
    cluster.servers[(survivor + 1) % 3].kill();
    cluster.servers[(survivor + 2) % 3].kill();
    // The agent was never asked for this service.
    for muster in [&cluster.servers[survivor], &agent] {
        eventually("web is found without a leader", || {
            let answer = muster.get(path);
            let is_leaderless = answer.header("X-Consul-KnownLeader") == "false";
            if answer.status == 200 && is_leaderless { Ok(()) } else { Err(answer.text()) }
        });
        let answer = muster.get(path);
        assert_eq!(answer.json().as_array().map(Vec::len), Some(1), "{}", answer.text());
        assert!(["last-known-good", "peers"].contains(&answer.header("X-Muster-Source")));
        assert_eq!(muster.get("/v1/kv/a").status, 500);
    }
}

#[test]
fn servers_restarted_one_by_one_are_not_noticed_by_a_client_that_waits() {
    let mut cluster = Cluster::start_with(&[PATIENT]);
    let client = cluster.client_with(11, &[PATIENT]);
    let stop = Arc::new(AtomicBool::new(false));
    let writer = {
        let (address, stop) = (client.address(), Arc::clone(&stop));
        support::thread(move || {
            let mut index = 0;
            let mut writes = 0_u32;
            while !stop.load(Ordering::Relaxed) {
                // Each write requires the index of the previous one. If a write were applied twice,
                // that index would be outdated.
                let path = format!("/v1/kv/count?cas={index}");
                let wrote = http(&address, "PUT", &path, writes.to_string().as_bytes())?;
                if (wrote.status, wrote.text().as_str()) != (200, "true") {
                    return Err(format!("write {writes}: {} {}", wrote.status, wrote.text()));
                }
                let read = http(&address, "GET", "/v1/kv/count", b"")?;
                if read.status != 200 {
                    return Err(format!("read {writes}: {} {}", read.status, read.text()));
                }
                index = read.json()[0]["ModifyIndex"].as_u64().ok_or("no index")?;
                writes += 1;
            }
            Ok(writes)
        })
    };
    let count = |address: &str| {
        let answer = http(address, "GET", "/v1/kv/count?raw&stale", b"")?;
        answer.text().parse::<u32>().map_err(|error| format!("{error}: {}", answer.text()))
    };
    for server in &mut cluster.servers {
        server.signal(libc::SIGTERM);
        server.wait(PATIENCE);
        server.start();
        server.wait_for_leader();
        let address = server.address();
        let before = eventually("it has the data", || count(&address));
        eventually("it follows", || match count(&address)? {
            now if now > before + 5 => Ok(()),
            now => Err(now.to_string()),
        });
        assert!(!writer.is_finished(), "{:?}", writer.join().expect("no panic"));
    }
    stop.store(true, Ordering::Relaxed);
    let writes = writer.join().expect("no panic");
    assert!(writes.as_ref().is_ok_and(|writes| *writes > 15), "{writes:?}");
}

#[test]
fn a_server_that_lost_its_disk_comes_back_under_its_name() {
    let mut cluster = Cluster::start();
    configure(&cluster.servers[0], QUICK);
    let lost = (cluster.leader() + 1) % 3;
    let other = (lost + 1) % 3;
    for n in 0..20 {
        cluster.servers[other].put(&format!("/v1/kv/k/{n}"), "x");
    }
    cluster.servers[lost].kill();
    let data = cluster.dir.path().join(format!("s{}", lost + 1));
    std::fs::rename(&data, cluster.dir.path().join("away")).expect("moved");
    cluster.servers[lost].start();
    let address = cluster.servers[lost].address();
    within(2 * PATIENCE, "it has everything and votes", || {
        let answer = http(&address, "GET", "/v1/kv/k/?keys&stale", b"")?;
        let keys = if answer.status == 200 { answer.json() } else { json!([]) };
        let raft = http(&address, "GET", "/v1/operator/raft/configuration", b"")?;
        let raft = if raft.status == 200 { raft.json() } else { json!({}) };
        let place = format!("{}:8300", address.trim_end_matches(":8500"));
        let voters = raft["Servers"].as_array().map_or(0, |list| {
            list.iter()
                .filter(|one| one["Address"] == place.as_str() && one["Voter"] == true)
                .count()
        });
        match (keys.as_array().map_or(0, Vec::len), voters) {
            (20, 1) => Ok(()),
            _ => Err(format!("{keys} {raft}")),
        }
    });
}

#[test]
fn a_server_that_returns_with_its_id_but_without_data_loses_no_acknowledged_write() {
    let id = |n: u8, muster: Muster| {
        muster
            .argument(&format!("-node-id=1111111{n}-1111-1111-1111-111111111111"))
            .argument(PATIENT)
    };
    let mut cluster = Cluster::start_as(3, Network::new(), id);
    let leader = cluster.leader();
    let (witness, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.servers[behind].kill();
    assert_eq!(cluster.servers[leader].put("/v1/kv/x", "precious"), "true");
    for one in [leader, witness] {
        cluster.servers[one].kill();
    }
    let data = cluster.dir.path().join(format!("s{}", witness + 1));
    std::fs::rename(&data, cluster.dir.path().join("away")).expect("moved");
    // The leader stays down, and neither of the other two servers has the write. One of them never
    // received it, and the other has lost it.
    for one in [witness, behind] {
        cluster.servers[one].start();
    }
    let names = [witness, behind].map(|one| format!("s{}", one + 1));
    let mut names = names.each_ref().map(String::as_str);
    names.sort_unstable();
    cluster.servers[behind].wait_for_members(PATIENCE, 1, &names);
    let together = now();
    while together.elapsed() < Duration::from_secs(8) {
        let leader = http(&cluster.servers[behind].address(), "GET", "/v1/status/leader", b"");
        assert_eq!(leader.map(|answer| answer.text()), Ok("\"\"".to_owned()));
        std::thread::sleep(Duration::from_millis(100));
    }
    cluster.servers[leader].start();
    let read = |server: &Muster| {
        within(2 * PATIENCE, "it has the write", || {
            let answer = http(&server.address(), "GET", "/v1/kv/x?raw&consistent", b"")?;
            if answer.text() == "precious" { Ok(()) } else { Err(answer.text()) }
        });
    };
    cluster.servers.iter().for_each(read);
    // The server votes again once it has caught up.
    within(2 * PATIENCE, "all three are well and vote", || {
        let at = cluster.servers[leader].address();
        let health = http(&at, "GET", "/v1/operator/autopilot/health", b"")?.try_json()?;
        let voters = health["Servers"].as_array().into_iter().flatten();
        let voters = voters.filter(|server| server["Voter"] == true).count();
        if (voters, &health["Healthy"]) == (3, &true.into()) {
            Ok(())
        } else {
            Err(health.to_string())
        }
    });
    cluster.servers[behind].kill();
    cluster.servers[witness].wait_for_leader();
    read(&cluster.servers[witness]);
}
