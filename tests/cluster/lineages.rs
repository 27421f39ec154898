//! Servers that return with the data of another lineage, or with none, and what operators are told.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::json;
use support::process::Cluster;
use support::{Muster, Network, eventually, http};

/// Each server has the addresses of all others, because it may be killed before it has saved them.
fn start_cluster() -> Cluster {
    Cluster::start_as(3, Network::new(), |_, server| server)
}

fn data_dir(cluster: &Cluster, server: usize) -> PathBuf {
    cluster.dir.path().join(format!("s{}", server + 1))
}

/// Starts a server that was stopped as a cluster of one.
fn recover(cluster: &mut Cluster, server: usize) {
    let data = data_dir(cluster, server);
    let id = fs::read_to_string(data.join("node-id")).expect("it has an id");
    let server = &mut cluster.servers[server];
    let peers = json!([{"id": id.trim(), "address": format!("{}:8300", server.ip)}]);
    fs::write(data.join("raft/peers.json"), peers.to_string()).expect("written");
    server.start();
}

fn read(agent: &Muster, query: &str) -> Result<String, String> {
    let answer = http(&agent.address(), "GET", &format!("/v1/kv/db?raw{query}"), b"")?;
    if answer.status == 200 { Ok(answer.text()) } else { Err(answer.text()) }
}

#[track_caller]
fn wait_for_value(agent: &Muster, query: &str, value: &str) {
    eventually(&format!("{value} at {}", agent.ip), || match read(agent, query)? {
        found if found == value => Ok(()),
        other => Err(other),
    });
}

#[track_caller]
fn write(agent: &Muster, value: &str) {
    eventually("a write", || {
        let answer = http(&agent.address(), "PUT", "/v1/kv/db", value.as_bytes())?;
        if answer.text() == "true" { Ok(()) } else { Err(answer.text()) }
    });
}

/// Waits until `doctor` reports a failure with all these parts, wherever it breaks its lines.
#[track_caller]
fn doctor_shows(agent: &Muster, parts: &[&str]) -> String {
    eventually(&format!("{parts:?}"), || {
        let (code, out, err) = agent.command(&["doctor"], &[]);
        let text = out.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_shown = code == 2 && parts.iter().all(|part| text.contains(part));
        if is_shown { Ok(text) } else { Err(format!("{code}\n{out}{err}")) }
    })
}

fn peer_count(server: &Muster) -> usize {
    server.json("/v1/operator/raft/configuration")["Servers"].as_array().map_or(0, Vec::len)
}

/// Returns a cluster of stopped servers, of which only the first lacks the write `lost`.
fn lose_all_servers(mut cluster: Cluster) -> Cluster {
    write(&cluster.servers[0], "first");
    wait_for_value(&cluster.servers[0], "&stale", "first");
    cluster.servers[0].kill();
    write(&cluster.servers[1], "lost");
    cluster.servers[1].kill();
    cluster.servers[2].kill();
    cluster
}

#[test]
fn lost_server_that_returns_after_a_recovery_stays_out_until_it_is_reset() {
    let mut cluster = lose_all_servers(start_cluster());
    recover(&mut cluster, 0);
    for _ in 0..30 {
        write(&cluster.servers[0], "recovered");
    }

    cluster.servers[1].start();
    cluster.servers[1].wait_for_log("this server was left out of a recovery with peers.json");
    doctor_shows(&cluster.servers[0], &["s2 was left out of a recovery", "raft reset -force"]);
    assert_eq!(peer_count(&cluster.servers[0]), 1);
    assert_ne!(read(&cluster.servers[1], "&stale").as_deref(), Ok("lost"));

    cluster.servers[1].kill();
    let data = format!("-data-dir={}", data_dir(&cluster, 1).display());
    let (code, _, error) = support::process::cli(&["operator", "raft", "reset", "-force", &data]);
    assert_eq!(code, 0, "{error}");
    cluster.servers[1].start();
    wait_for_value(&cluster.servers[1], "&stale", "recovered");
    assert!(data_dir(&cluster, 1).join("raft.reset-1").is_dir(), "its old data is kept");
}

#[test]
fn agent_does_not_return_to_the_servers_that_a_recovery_has_left_out() {
    let cluster = start_cluster();
    let join = format!("-retry-join={}", cluster.servers[1].ip);
    let mut agent =
        cluster.client_with(9, &[&join, r#"-hcl=performance { rpc_hold_timeout = "1s" }"#]);
    let mut cluster = lose_all_servers(cluster);
    recover(&mut cluster, 0);
    write(&agent, "recovered");
    let saved = cluster.dir.path().join("c9/replaced-histories");
    eventually("the agent has saved the recovery", || {
        fs::metadata(&saved).map_err(|it| it.to_string())
    });

    // The two others never meet the recovered server, so they elect a leader.
    cluster.servers[0].kill();
    agent.kill();
    cluster.servers[1].start();
    cluster.servers[2].start();
    wait_for_value(&cluster.servers[1], "", "lost");
    agent.start();
    agent.wait_for_log("a recovery with peers.json has replaced its history");
    doctor_shows(&agent, &["use a server that a recovery has left out"]);
    assert_ne!(agent.http("PUT", "/v1/kv/db", "wrong").status, 200);
    assert_ne!(read(&agent, "").as_deref(), Ok("lost"));

    // An operator who prefers their data recovers from one of them, and the agent follows.
    cluster.servers[1].kill();
    cluster.servers[2].kill();
    recover(&mut cluster, 1);
    wait_for_value(&agent, "", "lost");
}

#[test]
fn servers_return_from_volumes_that_were_not_mounted() {
    let mut cluster = start_cluster();
    write(&cluster.servers[0], "real");
    let aside = |cluster: &Cluster, server| data_dir(cluster, server).with_extension("real");
    for server in 0..3 {
        cluster.servers[server].kill();
        fs::rename(data_dir(&cluster, server), aside(&cluster, server)).expect("moved");
    }
    cluster.servers.iter_mut().for_each(Muster::start);
    for _ in 0..30 {
        write(&cluster.servers[0], "empty");
    }

    for server in [2, 1, 0] {
        cluster.servers[server].kill();
        fs::remove_dir_all(data_dir(&cluster, server)).expect("removed");
        fs::rename(aside(&cluster, server), data_dir(&cluster, server)).expect("moved");
        cluster.servers[server].start();
        if server == 2 {
            cluster.servers[2].wait_for_log("has the data of another cluster");
            doctor_shows(&cluster.servers[0], &["s3 has the data of another cluster"]);
        }
    }
    for server in &cluster.servers {
        wait_for_value(server, "&consistent", "real");
        wait_for_value(server, "&stale", "real");
    }
}

#[test]
fn messages_name_the_server_that_still_has_the_data() {
    let mut cluster = start_cluster();
    write(&cluster.servers[0], "kept");
    wait_for_value(&cluster.servers[0], "&stale", "kept");
    for server in [1, 2] {
        cluster.servers[server].kill();
        fs::remove_dir_all(data_dir(&cluster, server)).expect("lost");
    }
    cluster.servers[1..].iter_mut().for_each(Muster::start);

    let cause = "so they cannot vote: s2, s3. The cluster's data is on: s1";
    for server in &cluster.servers {
        server.wait_for_log(cause);
        doctor_shows(server, &[cause, "old data directories", "peers.json"]);
    }

    cluster.servers[0].kill();
    recover(&mut cluster, 0);
    for server in &cluster.servers {
        wait_for_value(server, "&stale", "kept");
    }
}

/// Copies the data directory of a stopped server. Returns the copy.
fn take_image(cluster: &Cluster, server: usize) -> PathBuf {
    let data = data_dir(cluster, server);
    let image = data.with_extension("image");
    let copied = Command::new("cp").arg("-a").arg(&data).arg(&image).status();
    assert!(copied.expect("cp runs").success());
    image
}

fn restore_image(cluster: &mut Cluster, server: usize, image: PathBuf) {
    let data = data_dir(cluster, server);
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(image, data).expect("moved");
    cluster.servers[server].start();
}

#[test]
fn server_keeps_its_writes_when_the_others_return_from_disk_images() {
    let mut cluster = start_cluster();
    write(&cluster.servers[0], "first");
    cluster.servers.iter_mut().for_each(Muster::kill);
    let images = [0, 1].map(|server| take_image(&cluster, server));

    cluster.servers.iter_mut().for_each(Muster::start);
    (0..50).for_each(|_| write(&cluster.servers[0], "lost"));
    write(&cluster.servers[0], "last");
    wait_for_value(&cluster.servers[2], "&stale", "last");
    cluster.servers.iter_mut().for_each(Muster::kill);

    for (server, image) in images.into_iter().enumerate() {
        restore_image(&mut cluster, server, image);
    }
    write(&cluster.servers[0], "new");
    cluster.servers[2].start();
    cluster.servers[2].wait_for_log("this server has writes which the cluster lacks");
    let remedies =
        ["s3 has writes which the cluster lacks", "reset it", "recover the cluster from it"];
    doctor_shows(&cluster.servers[0], &remedies);
    write(&cluster.servers[0], "goes on");

    cluster.servers.iter_mut().for_each(Muster::kill);
    recover(&mut cluster, 2);
    wait_for_value(&cluster.servers[2], "", "last");
}

#[test]
fn blocking_queries_end_when_their_index_has_gone_back() {
    let mut cluster = Cluster::start_as(1, Network::new(), |_, server| server);
    let agent = cluster.client(9);
    let set = |port: u16| {
        let service = json!({"Service": "web", "Port": port});
        let node = json!({"Node": "n", "Address": "127.0.0.1", "Service": service});
        eventually("a registration", || {
            let body = node.to_string();
            let answer = http(&agent.address(), "PUT", "/v1/catalog/register", body.as_bytes())?;
            if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
        });
        write(&agent, &port.to_string());
    };
    set(7001);
    cluster.servers[0].kill();
    let image = take_image(&cluster, 0);

    cluster.servers[0].start();
    (7002..7050).for_each(set);
    let paths = ["/v1/kv/db?raw", "/v1/health/service/web?stale", "/v1/health/service/web?cached"];
    let indexes = paths.map(|path| agent.get(path).index());
    cluster.servers[0].kill();
    restore_image(&mut cluster, 0, image);
    wait_for_value(&agent, "&consistent", "7001");

    for asked in [&agent, &cluster.servers[0]] {
        for (path, index) in paths.iter().zip(indexes) {
            let answer = asked.get(&format!("{path}&index={index}&wait=5m"));
            // An answer that was merged during the outage gets a higher index for its new rows.
            assert_ne!(answer.index(), index, "{path}");
            assert!(answer.text().contains("7001"), "{path}: {}", answer.text());
        }
    }
}
