//! Tests that autopilot manages servers that are added, removed, moved and replaced. Clients must
//! see no errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use model::command::STATE_VERSION;
use serde_json::Value;
use support::process::{Cluster, Muster, PATIENT, RARE_ELECTIONS, cli};
use support::{Network, PATIENCE, eventually, http, now, within};

use crate::peers::{QUICK, configure, peers, wait_for_peers};

/// A [`Load`] ends only after this many writes, however slow the machine is.
const WRITES_MIN: u32 = 20;

/// A client that repeatedly increments a key by compare-and-set, through a client agent. It stops
/// at the first error, lost write or write that was applied twice.
struct Load {
    stop: Arc<AtomicBool>,
    writer: JoinHandle<Result<u32, String>>,
}

impl Load {
    fn start(address: String) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&stop);
        let writer = support::thread(move || {
            let (mut index, mut writes) = (0, 0_u32);
            while !ends.load(Ordering::Relaxed) || writes < WRITES_MIN {
                let path = format!("/v1/kv/load?cas={index}");
                let wrote = http(&address, "PUT", &path, writes.to_string().as_bytes())?;
                if (wrote.status, wrote.text().as_str()) != (200, "true") {
                    return Err(format!("write {writes}: {} {}", wrote.status, wrote.text()));
                }
                let read = http(&address, "GET", "/v1/kv/load", b"")?;
                if read.status != 200 {
                    return Err(format!("read {writes}: {} {}", read.status, read.text()));
                }
                index = read.json()[0]["ModifyIndex"].as_u64().ok_or("no index")?;
                writes += 1;
            }
            Ok(writes)
        });
        Self { stop, writer }
    }

    fn end(self) -> u32 {
        self.stop.store(true, Ordering::Relaxed);
        let writes = self.writer.join().expect("no panic");
        writes.unwrap_or_else(|error| panic!("the client saw an error: {error}"))
    }
}

#[test]
fn servers_are_added_replaced_and_removed_under_load() {
    let mut cluster = Cluster::start_with(&[PATIENT]);
    let client = cluster.client_with(11, &[PATIENT]);
    configure(&client, QUICK);
    let load = Load::start(client.address());
    let at = client.address();
    let (dir, network) = (cluster.dir.path().to_owned(), cluster.network);
    // Join through the fourth server, because the first three servers will be removed.
    let join = format!("-retry-join={}", network.ip(4));
    let args = ["-server", &join, PATIENT];
    let member = |n: u8| Muster::member(&dir, &network, n, &format!("s{n}"), &args);

    // Add two servers.
    let (fourth, fifth) = (member(4), member(5));
    wait_for_peers(&at, &["s1+", "s2+", "s3+", "s4+", "s5+"]);
    // Two of the first three servers leave, including the leader.
    let mut leader = cluster.leader();
    for _ in 0..2 {
        let mut leaving = cluster.servers.remove(leader);
        let gone = format!("s{}+", leaving.ip.rsplit('.').next().expect("an address"));
        let (code, _, err) = cli(&["leave", &format!("-http-addr={}", leaving.address())]);
        assert_eq!(code, 0, "{err}");
        leaving.wait(PATIENCE);
        within(2 * PATIENCE, &format!("{gone} is no peer"), || {
            let found = peers(&at)?;
            if found.contains(&gone) { Err(format!("{found:?}")) } else { Ok(()) }
        });
        leader = 0;
    }
    // Kill a server for good and start a new one. Autopilot must remove the dead one.
    drop(fifth);
    let sixth = member(6);
    let last = cluster.servers[0].ip.rsplit('.').next().expect("an address").to_owned();
    wait_for_peers(&at, &[&format!("s{last}+"), "s4+", "s6+"]);
    let writes = load.end();
    for server in [&cluster.servers[0], &fourth, &sixth] {
        eventually("it has the last write", || {
            let found = http(&server.address(), "GET", "/v1/kv/load?raw&stale", b"")?.text();
            if found == (writes - 1).to_string() { Ok(()) } else { Err(found) }
        });
    }
}

#[test]
fn a_server_that_comes_back_at_another_address_is_found_there() {
    // Autopilot removes servers that are down for some time. These arguments disable this, because
    // one server will be down for longer.
    let mut cluster = Cluster::start_with(&[PATIENT]);
    let client = cluster.client_with(11, &[PATIENT]);
    // Do not choose the first server, because the other servers join through its address.
    let moving = if cluster.leader() == 1 { 2 } else { 1 };
    let load = Load::start(client.address());
    cluster.servers[moving].kill();
    let n = u8::try_from(moving + 1).expect("small");
    let name = format!("s{n}");
    let ip = cluster.network.ip(20 + n);
    let args = [
        "-server".to_owned(),
        format!("-node={name}"),
        format!("-bind={ip}"),
        format!("-client={ip}"),
        format!("-data-dir={}", cluster.dir.path().join(&name).display()),
        format!(
            "-retry-join={}",
            cluster.network.ip(u8::try_from((moving + 1) % 3 + 1).expect("s"))
        ),
        "-retry-interval=2s".to_owned(),
    ];
    let mut moved =
        Muster::prepare(cluster.dir.path(), &ip, &format!("{name}-moved"), args.to_vec());
    moved.start();
    let wanted = format!("{ip}:8300");
    within(2 * PATIENCE, "the configuration has the new address", || {
        let found =
            http(&client.address(), "GET", "/v1/operator/raft/configuration", b"")?.try_json()?;
        let at = found["Servers"].as_array().into_iter().flatten().find(|one| one["Node"] == *name);
        match at {
            Some(server) if server["Address"] == *wanted && server["Voter"] == true => Ok(()),
            _ => Err(found.to_string()),
        }
    });
    client.put("/v1/kv/moved", "yes");
    within(2 * PATIENCE, "it follows there", || {
        let found = http(&moved.address(), "GET", "/v1/kv/moved?raw&stale", b"")?.text();
        if found == "yes" { Ok(()) } else { Err(found) }
    });
    load.end();
}

#[test]
fn servers_that_were_removed_or_lost_their_log_can_return() {
    let mut cluster = Cluster::start_with(&[PATIENT]);
    configure(&cluster.servers[0], QUICK);
    let address = format!("-http-addr={}", cluster.servers[0].address());
    assert_eq!(cli(&["operator", "autopilot", "set-config", &address, "-min-quorum=2"]).0, 0);
    // Do not choose the first server, because the other servers join through its address.
    let away = if cluster.leader() == 1 { 2 } else { 1 };
    let other = cluster.servers[(away + 1) % 3].address();
    let all = ["s1+", "s2+", "s3+"];
    cluster.servers[away].kill();
    within(2 * PATIENCE, "it is removed", || match peers(&other)?.len() {
        2 => Ok(()),
        count => Err(count.to_string()),
    });
    let put = |key: &str| http(&other, "PUT", &format!("/v1/kv/{key}"), b"x").map(|a| a.text());
    assert_eq!(put("while/away"), Ok("true".to_owned()));
    // The server's own log still contains the configuration in which it is a voter.
    cluster.servers[away].start();
    wait_for_peers(&other, &all);
    let has = |server: &Muster, key: &str| {
        within(2 * PATIENCE, &format!("it has {key}"), || {
            let found = http(&server.address(), "GET", &format!("/v1/kv/{key}?raw&stale"), b"")?;
            if found.text() == "x" { Ok(()) } else { Err(found.text()) }
        });
    };
    has(&cluster.servers[away], "while/away");

    cluster.servers[away].kill();
    let data = cluster.dir.path().join(format!("s{}", away + 1));
    std::fs::rename(data.join("raft"), cluster.dir.path().join("raft-away")).expect("moved");
    // A server with its old id but without its log must not vote, because it might vote twice in a
    // term.
    cluster.servers[away].start();
    let refused = cluster.servers[away].wait(PATIENCE);
    assert_eq!(refused.code(), Some(1));
    let data = data.to_string_lossy();
    let reset = format!("-data-dir={data}");
    let (code, _, said) = cli(&["operator", "raft", "reset", &reset]);
    assert_eq!(code, 0, "{said}");
    cluster.servers[away].start();
    has(&cluster.servers[away], "while/away");
    assert_eq!(put("after"), Ok("true".to_owned()));
    has(&cluster.servers[away], "after");
    wait_for_peers(&other, &all);
    assert!(cluster.servers.iter_mut().all(Muster::running), "nobody died of it");
}

#[test]
fn peers_json_recovers_from_permanent_loss_of_quorum() {
    let mut cluster = Cluster::start();
    for n in 0..50 {
        cluster.servers[0].put(&format!("/v1/kv/k/{n}"), n.to_string());
    }
    let survivor = cluster.leader();
    let id = cluster.servers[survivor].json("/v1/agent/self")["Config"]["NodeID"].clone();
    for server in &mut cluster.servers {
        server.kill();
    }
    let n = survivor + 1;
    let raft = cluster.dir.path().join(format!("s{n}")).join("raft");
    assert!(raft.join("peers.info").exists());
    for other in (1..=3).filter(|other| *other != n) {
        std::fs::remove_dir_all(cluster.dir.path().join(format!("s{other}"))).expect("lost");
    }
    let address = format!("{}:8300", cluster.servers[survivor].ip);
    let order = serde_json::json!([{"id": id, "address": address, "non_voter": false}]);
    std::fs::write(raft.join("peers.json"), order.to_string()).expect("written");
    cluster.servers[survivor].start();
    let alone = &cluster.servers[survivor];
    alone.wait_for_leader();
    let keys = alone.json("/v1/kv/k/?keys&consistent");
    assert_eq!(keys.as_array().map(Vec::len), Some(50), "{keys}");
    assert_eq!(peers(&alone.address()), Ok(vec![format!("s{n}+")]));
    assert!(!raft.join("peers.json").exists());
    alone.put("/v1/kv/after", "x");

    // New servers replace the lost servers.
    configure(alone, QUICK);
    let join = format!("-retry-join={}", alone.ip);
    let members: Vec<Muster> = [4, 5]
        .map(|n| {
            let args = ["-server", &join];
            Muster::member(cluster.dir.path(), &cluster.network, n, &format!("s{n}"), &args)
        })
        .into();
    wait_for_peers(&alone.address(), &[&format!("s{n}+"), "s4+", "s5+"]);
    for member in &members {
        eventually("it has everything", || {
            let found = http(&member.address(), "GET", "/v1/kv/k/?keys&stale", b"")?;
            let count =
                if found.status == 200 { found.json().as_array().map_or(0, Vec::len) } else { 0 };
            if count == 50 { Ok(()) } else { Err(found.text()) }
        });
    }
    // The new servers must work without the survivor.
    cluster.servers[survivor].kill();
    within(2 * PATIENCE, "the new ones go on", || {
        let answer = http(&members[0].address(), "PUT", "/v1/kv/later", b"x")?;
        if answer.text() == "true" { Ok(()) } else { Err(answer.text()) }
    });
}

#[test]
fn a_server_that_never_votes_follows_and_stays_a_non_voter() {
    let cluster = Cluster::start();
    configure(&cluster.servers[0], QUICK);
    let fourth = Muster::member(
        cluster.dir.path(),
        &cluster.network,
        4,
        "s4",
        &["-server", "-non-voting-server"],
    );
    let fifth = Muster::member(cluster.dir.path(), &cluster.network, 5, "s5", &["-server"]);
    let at = cluster.servers[0].address();
    // The fifth server joined later and has become a voter by now.
    wait_for_peers(&at, &["s1+", "s2+", "s3+", "s4-", "s5+"]);
    cluster.servers[0].put("/v1/kv/k", "v");
    eventually("it follows", || {
        let found = http(&fourth.address(), "GET", "/v1/kv/k?raw&stale", b"")?.text();
        if found == "v" { Ok(()) } else { Err(found) }
    });
    assert_eq!(fourth.put("/v1/kv/by/four", "x"), "true");
    let found = within(2 * PATIENCE, "autopilot has looked", || {
        let state = http(&at, "GET", "/v1/operator/autopilot/state", b"")?.try_json()?;
        let servers = state["Servers"].as_object().ok_or("no servers")?.clone();
        let found = servers.values().find(|server| server["Name"] == "s4").cloned();
        let found = found.ok_or_else(|| state.to_string())?;
        // Autopilot may have looked before the fifth server became a voter.
        let voters = state["Voters"].as_array().map(Vec::len);
        if servers.len() == 5 && found["Healthy"] == true && voters == Some(4) {
            Ok(found)
        } else {
            Err(state.to_string())
        }
    });
    assert_eq!(
        (&found["Status"], &found["NodeType"]),
        (&"non-voter".into(), &"read-replica".into())
    );
    assert_eq!(
        (&found["ReadReplica"], &found["Meta"]["muster-state-version"]),
        (&true.into(), &STATE_VERSION.to_string().into())
    );
    let (code, out, _) = cli(&["operator", "raft", "list-peers", &format!("-http-addr={at}")]);
    let line = out.lines().find(|line| line.starts_with("s4 ")).unwrap_or_default();
    assert!(code == 0 && line.contains("  follower  false  "), "{out}");
    let meta: Value = eventually("it is registered", || {
        let service = cluster.servers[0].json("/v1/catalog/service/consul");
        let found = service.as_array().into_iter().flatten().find(|one| one["Node"] == "s4");
        found.map(|one| one["ServiceMeta"].clone()).ok_or_else(|| service.to_string())
    });
    assert_eq!((&meta["non_voter"], &meta["read_replica"]), (&"true".into(), &"true".into()));
    // Leadership cannot be transferred to a server that does not vote.
    let id = found["ID"].as_str().expect("an id");
    let path = format!("/v1/operator/raft/transfer-leader?id={id}");
    let refused = cluster.servers[0].http("POST", &path, "");
    assert!(refused.status == 500 && refused.text().contains(id), "{}", refused.text());
    // A voter that restarts as a non-voting server loses its vote.
    drop(fifth);
    let args = ["-server", "-non-voting-server"];
    let fifth = Muster::member(cluster.dir.path(), &cluster.network, 5, "s5", &args);
    wait_for_peers(&at, &["s1+", "s2+", "s3+", "s4-", "s5-"]);
    cluster.servers[0].put("/v1/kv/k", "v");
    drop(fifth);
}

#[test]
fn operators_can_transfer_leadership_and_remove_peers() {
    let cluster = Cluster::start_with(&[RARE_ELECTIONS]);
    // A transfer fails if the other server does not take over within a second.
    let (leader, id) = eventually("a transfer", || {
        let leader = cluster.leader();
        let next = &cluster.servers[(leader + 1) % 3];
        let id =
            next.json("/v1/agent/self")["Config"]["NodeID"].as_str().expect("an id").to_owned();
        let at = format!("-http-addr={}", cluster.servers[(leader + 2) % 3].address());
        match cli(&["operator", "raft", "transfer-leader", "-id", &id, &at]) {
            (0, out, _) if out == "Success\n" => Ok(((leader + 1) % 3, id)),
            failed => Err(format!("{failed:?}")),
        }
    });
    assert_eq!(cluster.leader(), leader);
    let other = cluster.servers[(leader + 2) % 3].address();
    let at = format!("-http-addr={other}");
    let (code, _, err) =
        cli(&["operator", "raft", "transfer-leader", "-id", &id.replace('-', ""), &at]);
    assert!(code == 1 && err.contains("was not found in the Raft configuration"), "{err}");

    for args in [&["-id", "a", "-address", "b"][..], &[]] {
        let all = [&["operator", "raft", "remove-peer"], args, &[&*at]].concat();
        let (code, _, err) = cli(&all);
        assert!(code == 1 && err.starts_with("Error removing peer: "), "{err}");
    }
    let address = format!("{}:8300", cluster.servers[(leader + 1) % 3].ip);
    let (code, out, err) =
        cli(&["operator", "raft", "remove-peer", &format!("-address={address}"), &at]);
    let said = format!("Removed peer with address \"{address}\"\n");
    assert_eq!((code, out), (0, said), "{err}");
    let found = peers(&other).expect("answers");
    assert_eq!(found.len(), 2, "{found:?}");
    // The removed server is still running, but the leader does not add it again immediately.
    let (code, out, _) = cli(&["operator", "raft", "list-peers", &at]);
    assert_eq!((code, out.lines().count()), (0, 3), "{out}");
}

#[test]
fn autopilot_is_configured_and_seen_through_the_command_line() {
    let cluster = Cluster::start_with(&[RARE_ELECTIONS]);
    let run_at = |server: &Muster, words: &[&str]| {
        let at = format!("-http-addr={}", server.address());
        cli(&[&["operator", "autopilot"], words, &[&*at]].concat())
    };
    let run = |words: &[&str]| run_at(&cluster.servers[1], words);
    eventually("it is configured", || match run(&["get-config"]) {
        (0, ..) => Ok(()),
        (_, _, err) => Err(err),
    });
    let (_, out, _) = run(&["get-config"]);
    let defaults = "CleanupDeadServers = true\nLastContactThreshold = 200ms\n\
        MaxTrailingLogs = 250\nMinQuorum = 0\nServerStabilizationTime = 10s\n\
        RedundancyZoneTag = \"\"\nDisableUpgradeMigration = false\nUpgradeVersionTag = \"\"\n";
    assert_eq!(out, defaults);
    let flags = [
        "set-config",
        "-cleanup-dead-servers=false",
        "-min-quorum=3",
        "-last-contact-threshold=5s",
        "-max-trailing-logs=10000",
    ];
    let (code, out, err) = run(&flags);
    assert_eq!((code, out.as_str()), (0, "Configuration updated!\n"), "{err}");
    let (_, out, _) = run(&["get-config"]);
    let changed = defaults
        .replace("CleanupDeadServers = true", "CleanupDeadServers = false")
        .replace("MinQuorum = 0", "MinQuorum = 3")
        .replace("200ms", "5s")
        .replace("= 250", "= 10000");
    assert_eq!(out, changed);
    assert_eq!(run(&["set-config", "-min-quorum=x"]).0, 1);
    assert_eq!(run(&["state", "-format=xml"]).0, 1);

    let state = within(2 * PATIENCE, "all is well", || {
        let (code, out, err) = run(&["state"]);
        let well = out.contains("Healthy:                      true\n")
            && out.contains("\nFailure Tolerance:            1\n");
        if code == 0 && well { Ok(out) } else { Err(format!("{out}{err}")) }
    });
    assert_eq!(state.matches("      Status:          ").count(), 3, "{state}");
    let version = format!("         \"muster-state-version\": \"{STATE_VERSION}\"\n");
    assert!(state.contains(&version), "{state}");
    let (code, out, _) = run(&["state", "-format=json"]);
    let json: Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((code, json["Voters"].as_array().map(Vec::len)), (0, Some(3)));

    // The HTTP status of the health endpoint must match the health of the cluster.
    let health =
        |server: &Muster| http(&server.address(), "GET", "/v1/operator/autopilot/health", b"");
    eventually("the cluster is healthy", || match health(&cluster.servers[0])? {
        answer if answer.status == 200 => Ok(()),
        answer => Err(answer.text()),
    });
    let mut cluster = cluster;
    let dead = (cluster.leader() + 1) % 3;
    cluster.servers[dead].kill();
    let other = &cluster.servers[(dead + 1) % 3];
    within(2 * PATIENCE, "the dead server is seen", || {
        let answer = health(other)?;
        let json = answer.try_json()?;
        let ill = json["Servers"].as_array().into_iter().flatten();
        let ill = ill.filter(|server| server["Healthy"] == false).count();
        if (answer.status, ill) == (429, 1) && json["FailureTolerance"] == 0 {
            Ok(())
        } else {
            Err(json.to_string())
        }
    });
    // With a minimum quorum of three, the dead server remains a peer even though cleanup is
    // enabled.
    assert_eq!(run_at(other, &["set-config", "-cleanup-dead-servers=true"]).0, 0);
    other.wait_for_members(PATIENCE, 4, &[&*format!("s{}", dead + 1)]);
    let count = |address: &str| peers(address).map(|found| found.len());
    // Wait longer than the interval at which autopilot checks the servers.
    let begun = now();
    while begun.elapsed() < Duration::from_secs(12) {
        if let Ok(count) = count(&other.address()) {
            assert_eq!(count, 3);
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(run_at(other, &["set-config", "-min-quorum=2"]).0, 0);
    within(2 * PATIENCE, "the dead server is removed", || match count(&other.address())? {
        2 => Ok(()),
        count => Err(count.to_string()),
    });
}

#[test]
fn five_servers_survive_the_loss_of_two_and_one_server_works_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut servers: Vec<Muster> =
        (1..=5).map(|n| Muster::server(dir.path(), &network, n, 5)).collect();
    for server in &servers {
        server.wait_for_leader();
    }
    wait_for_peers(&servers[0].address(), &["s1+", "s2+", "s3+", "s4+", "s5+"]);
    let leader = servers[0].wait_for_leader();
    let leads = |server: &Muster| leader == format!("\"{}:8300\"", server.ip);
    let at = servers.iter().position(leads).expect("one of them");
    servers[at].kill();
    servers[(at + 1) % 5].kill();
    within(2 * PATIENCE, "three of five go on", || {
        let answer = http(&servers[(at + 2) % 5].address(), "PUT", "/v1/kv/k", b"v")?;
        if answer.text() == "true" { Ok(()) } else { Err(answer.text()) }
    });

    let alone = Muster::member(dir.path(), &Network::new(), 1, "alone", &["-server", "-bootstrap"]);
    alone.wait_for_leader();
    assert_eq!(peers(&alone.address()), Ok(vec!["alone+".to_owned()]));
    assert_eq!(alone.put("/v1/kv/k", "v"), "true");
    eventually("it is healthy", || {
        let answer = http(&alone.address(), "GET", "/v1/operator/autopilot/health", b"")?;
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
}

#[test]
fn peers_json_may_have_a_host_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = support::Network::new();
    let mut server = Muster::server(dir.path(), &network, 1, 1);
    server.wait_for_leader();
    server.kill();

    // The system's resolver knows this name for the server's address without a name server.
    let ip: std::net::Ipv4Addr = server.ip.parse().expect("an address");
    let file = dir.path().join("s1/raft/peers.json");
    std::fs::write(&file, format!(r#"["{:#x}:8300"]"#, ip.to_bits())).expect("written");
    server.start();

    assert!(server.wait_for_leader().contains(&format!("{ip}:8300")));
    assert!(!file.exists());
}
