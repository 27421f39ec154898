//! Tests a server whose disk is full, fails or loses power. The server stops acknowledging writes
//! and logs the reason. It waits for space, but exits after other errors. Afterwards it still has
//! everything that it ever acknowledged.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use support::disk::{Disk, Shim};
use support::dns::addresses;
use support::http::request;
use support::process::{Muster, PATIENT, cli};
use support::{Network, PATIENCE, eventually, http};

use crate::faults::Registers;

/// Returns the single log line in which a process says why it exited.
fn last_words(server: &Muster) -> String {
    let log = std::fs::read_to_string(&server.log).expect("a log");
    let lines: Vec<&str> = log
        .lines()
        .filter(|line| line.starts_with("fatal:") || line.starts_with("error:"))
        .collect();
    assert_eq!(lines.len(), 1, "one line says it:\n{}", server.tail());
    assert!(!log.contains("panicked"), "{}", server.tail());
    lines[0].to_owned()
}

/// Writes distinct keys until `stop` is set, and returns the acknowledged ones.
fn writer(
    address: String,
    stop: Arc<AtomicBool>,
    bytes: usize,
    round: usize,
) -> std::thread::JoinHandle<BTreeSet<String>> {
    support::thread(move || {
        let mut acknowledged = BTreeSet::new();
        let value = vec![b'x'; bytes];
        let mut n = 0_u32;
        while !stop.load(Ordering::Relaxed) {
            let key = format!("w/{round}-{n:06}");
            let path = format!("/v1/kv/{key}");
            let limit = Duration::from_secs(10);
            match request(&address, "PUT", &path, &[], &value, limit) {
                Ok(answer) if answer.status == 200 && answer.text() == "true" => {
                    acknowledged.insert(key);
                }
                Ok(_) => {}
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
            n += 1;
        }
        acknowledged
    })
}

/// Checks that all acknowledged keys exist.
#[track_caller]
fn nothing_lost(server: &Muster, acknowledged: &BTreeSet<String>) {
    let kept: BTreeSet<String> = eventually("the keys", || {
        let answer = http(&server.address(), "GET", "/v1/kv/w/?keys&consistent", b"")?;
        serde_json::from_slice(&answer.body).map_err(|error| format!("{error}: {}", answer.text()))
    });
    let lost: Vec<&String> = acknowledged.difference(&kept).collect();
    assert!(lost.is_empty(), "{} of {} are lost: {lost:?}", lost.len(), acknowledged.len());
}

fn settings(dir: &Path, text: &str) -> String {
    let file = dir.join("settings.json");
    std::fs::write(&file, text).expect("written");
    format!("-config-file={}", file.display())
}

const PAUSED: &str = "the disk is full: this server";

#[track_caller]
fn wait_for_write(server: &Muster) {
    eventually("a write", || http(&server.address(), "PUT", "/v1/kv/w/last", b"x")?.try_json());
}

#[test]
fn a_full_disk_pauses_a_server_and_loses_no_acknowledged_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 24) else { return };
    let network = Network::new();
    let file = settings(dir.path(), r#"{"limits": {"disk_reserve": 0}}"#);
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let args = ["-server", "-bootstrap", &file, &data];
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &args);
    server.wait_for_leader();
    server.wait_for_node("s1");
    server.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
    server.put("/v1/kv/w/first", "x");
    let stop = Arc::new(AtomicBool::new(false));
    let writing = writer(server.address(), Arc::clone(&stop), 20_000, 0);
    eventually("some writes", || {
        let count = http(&server.address(), "GET", "/v1/kv/w/?keys&stale", b"")?;
        if count.text().matches("w/").count() > 20 { Ok(()) } else { Err(count.text()) }
    });
    let filler = disk.fill();
    server.wait_for_log(PAUSED);
    stop.store(true, Ordering::Relaxed);
    let answers_reads = |server: &Muster| {
        let read = || http(&server.address(), "GET", "/v1/kv/w/first?stale", b"")?.try_json();
        eventually("a stale read", read);
        assert_eq!(addresses(&server.ip, "s1.node.consul").1, [server.ip.as_str()]);
        assert!(server.json("/v1/agent/services")["web"].is_object());
    };
    answers_reads(&server);
    let services =
        |server: &Muster| server.json("/v1/agent/services").as_object().map(|it| it.len());
    for number in 0..100 {
        let service = format!(r#"{{"Name": "new-{number}", "Check": {{"TTL": "10s"}}}}"#);
        server.put("/v1/agent/service/register", &service);
    }
    for signal in [libc::SIGKILL, libc::SIGTERM] {
        server.signal(signal);
        server.wait(PATIENCE);
        std::fs::remove_file(&server.log).expect("removed");
        server.start();
        server.wait_for_log(PAUSED);
        answers_reads(&server);
        assert_eq!(services(&server), Some(101), "registrations use the reserved space");
    }

    std::fs::remove_file(&filler).expect("removed");
    wait_for_write(&server);
    let acknowledged = writing.join().expect("no panic");
    assert!(acknowledged.len() > 20, "only {}", acknowledged.len());
    nothing_lost(&server, &acknowledged);
    server.kill();
    server.start();
    nothing_lost(&server, &acknowledged);
    server.kill();
}

#[test]
fn a_snapshot_waits_for_disk_space() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 24) else { return };
    let network = Network::new();
    let file =
        settings(dir.path(), r#"{"limits": {"disk_reserve": 0}, "raft_snapshot_threshold": 100}"#);
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let mut server =
        Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &file, &data]);
    wait_for_write(&server);
    let filler = disk.fill();
    let keys: BTreeSet<String> = (0..120).map(|n| format!("w/{n}")).collect();
    for key in &keys {
        server.put(&format!("/v1/kv/{key}"), "x");
    }
    server.wait_for_log("no room for a snapshot");
    std::fs::remove_file(&filler).expect("removed");
    eventually("a snapshot", || {
        let raft = &server.json("/v1/agent/self")["Stats"]["raft"];
        if raft["last_snapshot_index"] == "0" { Err(raft.to_string()) } else { Ok(()) }
    });
    server.kill();
    server.start();
    nothing_lost(&server, &keys);
    server.kill();
}

/// File systems that copy on write can also refuse to overwrite the journal, and to sync it.
#[test]
fn a_leader_without_space_for_its_journal_is_replaced_and_returns() {
    for (count, call) in [(1, 'w'), (3, 's')] {
        let dirs: Vec<_> = (0..count).map(|_| tempfile::tempdir().expect("a directory")).collect();
        let (network, mut servers) = (Network::new(), Vec::new());
        for (n, dir) in (1..).zip(&dirs) {
            let Some(shim) = Shim::build(dir.path()) else { return };
            let mut server = Muster::prepare_server(dir.path(), &network, n, count);
            server.variables = shim.variables();
            server.start();
            servers.push((server, shim));
        }
        servers.iter().for_each(|(server, _)| wait_for_write(server));
        let address = servers[0].0.wait_for_leader();
        servers.sort_by_key(|(server, _)| address != format!("\"{}:8300\"", server.ip));
        let (full, shim) = &servers[0];
        shim.order(call, libc::ENOSPC);
        let limit = Duration::from_secs(1);
        let answer = request(&full.address(), "PUT", "/v1/kv/other", &[], b"x", limit);
        assert!(count > 1 || !answer.is_ok_and(|it| it.status == 200), "no disk has this write");
        full.wait_for_log(PAUSED);
        let mut keys = BTreeSet::from(["w/last".to_owned()]);
        if let Some((other, _)) = servers.get(1) {
            eventually("a write", || other.http("PUT", "/v1/kv/w/new", "x").try_json());
            assert_ne!(other.wait_for_leader(), address);
            keys.insert("w/new".to_owned());
        }
        full.json("/v1/kv/w/last?stale");
        shim.heal();
        wait_for_write(full);
        let full = &mut servers[0].0;
        full.kill();
        full.start();
        nothing_lost(full, &keys);
    }
}

#[test]
fn writes_are_refused_and_reads_continue_while_the_disk_is_nearly_full() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 48) else { return };
    let network = Network::new();
    let file = settings(dir.path(), r#"{"limits": {"disk_reserve": 16000000}}"#);
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let args = ["-server", "-bootstrap", &file, &data];
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &args);
    server.wait_for_leader();
    server.put("/v1/kv/k", "before");
    let filler = disk.fill_but(8_000_000);
    let refusal = eventually("a refusal", || {
        let answer = http(&server.address(), "PUT", "/v1/kv/k", b"after")?;
        if answer.status == 500 { Ok(answer.text()) } else { Err(answer.status.to_string()) }
    });
    assert!(
        refusal.contains("disk space exhausted") && refusal.contains("free space"),
        "{refusal}"
    );
    server.get("/v1/kv/k?raw");
    let (code, findings, _) = cli(&["doctor", &format!("-http-addr={}", server.address())]);
    assert!(code == 2 && findings.contains("The disk of s1 has only"), "{findings}");
    assert_eq!(server.http("DELETE", "/v1/kv/other", "").text(), "true");
    assert_eq!(server.http("PUT", "/v1/session/create", "{}").status, 500);
    assert!(server.running());
    std::fs::remove_file(&filler).expect("removed");
    eventually("writes are taken again", || {
        let answer = http(&server.address(), "PUT", "/v1/kv/k", b"after")?;
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
    server.kill();
}

#[test]
fn a_server_whose_log_fills_the_disk_frees_the_space() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 96) else { return };
    let network = Network::new();
    let file = settings(dir.path(), r#"{"limits": {"disk_reserve": 70000000}}"#);
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let args = ["-server", "-bootstrap", &file, &data];
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &args);
    server.wait_for_leader();
    let mut acknowledged = BTreeSet::new();
    let log = disk.path.join("data/raft/raft.redb");
    // Each round writes into the reserve, but leaves most of it free, however fast it is.
    for round in 0..2 {
        for _ in 0..140 {
            let answer = server.http("PUT", "/v1/kv/large", vec![b'x'; 200_000]);
            assert!(answer.status == 200 || answer.text().contains("disk space exhausted"));
        }
        eventually("the file of the log has shrunk", || {
            let bytes = std::fs::metadata(&log).expect("the log").blocks() * 512;
            if bytes < 30_000_000 { Ok(()) } else { Err(format!("{bytes} bytes")) }
        });
        let key = format!("w/{round}");
        eventually("writes are taken again", || {
            let answer = server.http("PUT", &format!("/v1/kv/{key}"), "x");
            if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
        });
        acknowledged.insert(key);
        server.kill();
        server.start();
        nothing_lost(&server, &acknowledged);
    }
    server.kill();
}

/// The leader of three servers has a small disk. When the disk is nearly full, the leader transfers
/// its leadership and the other servers report the problem. When the disk is full, only this server
/// pauses.
#[test]
fn a_leader_whose_disk_fills_hands_over_and_only_this_server_pauses() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 64) else { return };
    let network = Network::new();
    let file = settings(dir.path(), r#"{"limits": {"disk_reserve": 16000000}}"#);
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let servers: Vec<Muster> = (1..=3)
        .map(|n| {
            let mut args = vec!["-server", "-bootstrap-expect=3", &*file];
            args.extend((n == 3).then_some(&*data));
            Muster::member(dir.path(), &network, n, &format!("s{n}"), &args)
        })
        .collect();
    let leader = |ask: usize| servers[ask].wait_for_leader().contains(&servers[2].ip);
    eventually("the third leads", || {
        if (0..3).all(leader) {
            return Ok(());
        }
        let peers = servers[0].json("/v1/operator/raft/configuration");
        let third =
            peers["Servers"].as_array().into_iter().flatten().find(|one| one["Node"] == "s3");
        let id = third.and_then(|one| one["ID"].as_str()).ok_or("not yet in Raft")?;
        let path = format!("/v1/operator/raft/transfer-leader?id={id}");
        let answer = servers[0].http("POST", &path, "");
        Err(answer.text())
    });
    servers[0].put("/v1/kv/w/first", "x");

    let filler = disk.fill_but(8_000_000);
    eventually("it hands over", || if leader(0) { Err("not yet".to_owned()) } else { Ok(()) });
    let health = |name: &str| {
        // The health endpoint responds with status 429 while a server is unhealthy.
        let answer = servers[0].http("GET", "/v1/operator/autopilot/health", "").json();
        let list = answer["Servers"].as_array().cloned().unwrap_or_default();
        let one = list.into_iter().find(|one| one["Name"] == name);
        (answer["FailureTolerance"].as_u64(), one.and_then(|one| one["Healthy"].as_bool()))
    };
    eventually("it is known", || match (health("s3"), health("s1")) {
        ((Some(0), Some(false)), (_, Some(true))) => Ok(()),
        seen => Err(format!("{seen:?}")),
    });
    eventually("the new leader says so", || {
        let logs = servers[..2].iter().map(|one| std::fs::read_to_string(&one.log));
        let logs: String = logs.map(|log| log.expect("a log")).collect();
        let line = logs.lines().find(|line| line.contains("nearly full") && line.contains("s3"));
        line.map(|_| ()).ok_or(logs)
    });
    // The other servers have free space, so writes continue until the small disk is full.
    let stop = Arc::new(AtomicBool::new(false));
    let writing = writer(servers[0].address(), Arc::clone(&stop), 100_000, 0);
    servers[2].wait_for_log(PAUSED);
    servers[0].put("/v1/kv/w/alone", "x");
    stop.store(true, Ordering::Relaxed);
    let acknowledged = writing.join().expect("no panic");
    assert!(acknowledged.len() > 20, "only {}", acknowledged.len());

    std::fs::remove_file(&filler).expect("removed");
    servers[2].wait_for_leader();
    for server in &servers {
        nothing_lost(server, &acknowledged);
    }
}

#[test]
fn a_failed_write_or_sync_stops_a_server_and_loses_no_acknowledged_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(shim) = Shim::build(dir.path()) else { return };
    let network = Network::new();
    let mut args: Vec<String> = ["-server", "-bootstrap", "-node=s1"].map(str::to_owned).to_vec();
    let ip = network.ip(1);
    args.extend([format!("-bind={ip}"), format!("-client={ip}")]);
    args.push(format!("-data-dir={}", dir.path().join("s1").display()));
    let mut server = Muster::prepare(dir.path(), &ip, "s1", args);
    server.variables = shim.variables();
    server.start();
    server.wait_for_leader();
    server.put("/v1/kv/w/first", "x");
    let mut all = BTreeSet::from(["w/first".to_owned()]);
    let registers = Registers::start([&server].into_iter());
    server.kill();
    let faults = [
        ('s', libc::EIO, "Input/output error"),
        ('w', libc::EIO, "Input/output error"),
        ('w', libc::EROFS, "Read-only file system"),
    ];
    for (round, (what, errno, said)) in faults.into_iter().enumerate() {
        let _ = std::fs::remove_file(&server.log);
        server.start();
        server.wait_for_leader();
        nothing_lost(&server, &all);
        let stop = Arc::new(AtomicBool::new(false));
        let writing = writer(server.address(), Arc::clone(&stop), 100, round);
        let before = server.json("/v1/agent/self")["Stats"]["raft"]["last_log_index"].clone();
        let before: u64 = before.as_str().and_then(|text| text.parse().ok()).expect("a number");
        eventually("some writes", || {
            let now = server.json("/v1/agent/self")["Stats"]["raft"]["last_log_index"].clone();
            let now: u64 = now.as_str().and_then(|text| text.parse().ok()).unwrap_or(0);
            if now > before + 100 { Ok(()) } else { Err(now.to_string()) }
        });
        shim.order(what, errno);
        let code = server.wait(PATIENCE).code();
        assert_eq!(code, Some(1), "{what}{errno}: {}", server.tail());
        stop.store(true, Ordering::Relaxed);
        all.extend(writing.join().expect("no panic"));
        let line = last_words(&server);
        assert!(line.contains("raft") && line.contains(said), "{what}{errno}: {line}");
        shim.heal();
    }
    assert!(all.len() > 40, "only {}", all.len());
    let _ = std::fs::remove_file(&server.log);
    server.start();
    server.wait_for_leader();
    nothing_lost(&server, &all);
    registers.judge();
}

#[test]
fn a_leader_whose_disk_fails_is_replaced_and_loses_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut servers = Vec::new();
    for n in 1..=3 {
        let own = dir.path().join(format!("of-s{n}"));
        std::fs::create_dir(&own).expect("a directory");
        let Some(shim) = Shim::build(&own) else { return };
        let ip = network.ip(n);
        let args = vec![
            format!("-node=s{n}"),
            format!("-bind={ip}"),
            format!("-client={ip}"),
            format!("-data-dir={}", own.join("data").display()),
            format!("-retry-join={}", network.ip(1)),
            "-retry-interval=2s".to_owned(),
            "-server".to_owned(),
            "-bootstrap-expect=3".to_owned(),
            PATIENT.to_owned(),
        ];
        let mut server = Muster::prepare(dir.path(), &ip, &format!("s{n}"), args);
        server.variables = shim.variables();
        server.start();
        servers.push((server, shim));
    }
    for (server, _) in &servers {
        server.wait_for_leader();
    }
    let registers = Registers::start(servers.iter().map(|(server, _)| server));
    let mut all = BTreeSet::new();
    for round in 0..2 {
        let place = servers[0].0.wait_for_leader();
        let leads = |(server, _): &(Muster, Shim)| place == format!("\"{}:8300\"", server.ip);
        let leader = servers.iter().position(leads).expect("one of them");
        let asked = &servers[(leader + 1) % 3].0;
        let stop = Arc::new(AtomicBool::new(false));
        let writing = writer(asked.address(), Arc::clone(&stop), 100, round);
        let count = || {
            let answer = http(&asked.address(), "GET", "/v1/kv/w/?keys&stale", b"")?;
            Ok::<_, String>(answer.text().matches("w/").count())
        };
        let go_on = |from: usize| {
            eventually("writes", || match count()? {
                now if now > from + 20 => Ok(now),
                now => Err(now.to_string()),
            })
        };
        let before = go_on(count().expect("it answers"));
        servers[leader].1.order(if round == 0 { 's' } else { 'w' }, libc::EIO);
        go_on(before);
        let code = servers[leader].0.wait(PATIENCE).code();
        assert_eq!(code, Some(1), "{}", servers[leader].0.tail());
        stop.store(true, Ordering::Relaxed);
        all.extend(writing.join().expect("no panic"));
        let line = last_words(&servers[leader].0);
        // Each commit writes the journal and then the file with the commit's number. Another thread
        // writes the database. Any of these writes can be the first to fail.
        let files = ["/raft/journal", "/raft/commit-seq", "/raft/raft.redb"];
        let place = files.iter().any(|file| line.contains(file));
        assert!(place && line.contains("Input/output error"), "{line}");
        servers[leader].1.heal();
        std::fs::remove_file(&servers[leader].0.log).expect("a log");
        servers[leader].0.start();
        for (server, _) in &servers {
            server.wait_for_leader();
            nothing_lost(server, &all);
        }
    }
    registers.judge();
    assert!(all.len() > 40, "only {}", all.len());
}

#[test]
fn after_a_power_cut_of_all_servers_nothing_acknowledged_is_lost() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::ext4(dir.path(), 256) else { return };
    let network = Network::new();
    let mut servers: Vec<Muster> = (1..=3)
        .map(|n| {
            let data = format!("-data-dir={}", disk.path.join(format!("s{n}")).display());
            let args = ["-server", "-bootstrap-expect=3", &data];
            Muster::member(dir.path(), &network, n, &format!("s{n}"), &args)
        })
        .collect();
    for server in &servers {
        server.wait_for_leader();
    }
    let registers = Registers::start(servers.iter());
    let (mut all, mut lost_unsynced) = (BTreeSet::new(), false);
    for round in 0..2 {
        let stop = Arc::new(AtomicBool::new(false));
        let writing = writer(servers[round].address(), Arc::clone(&stop), 500, round);
        let path = format!("/v1/kv/round/{round}");
        servers[0].put(&path, "x");
        let reached = |count: usize| {
            let address = servers[2].address();
            eventually("writes", move || {
                let answer = http(&address, "GET", "/v1/kv/w/?keys&stale", b"")?;
                let now = answer.text().matches("w/").count();
                if now > count { Ok(()) } else { Err(now.to_string()) }
            });
        };
        reached(all.len() + 60);
        // A file that was not synced must be gone after a power cut. Otherwise the cuts were not
        // simulated correctly, and the test proves nothing. In a single round, a server may sync
        // the file system between the next two steps.
        let unsynced = disk.path.join(format!("unsynced-{round}"));
        std::fs::write(&unsynced, b"x").expect("written");
        disk.cut_power();
        stop.store(true, Ordering::Relaxed);
        all.extend(writing.join().expect("no panic"));
        for server in &mut servers {
            server.kill();
        }
        disk.mount_again();
        lost_unsynced |= !unsynced.exists();
        for server in &mut servers {
            server.start();
        }
        for server in &servers {
            server.wait_for_leader();
            nothing_lost(server, &all);
        }
    }
    registers.judge();
    assert!(lost_unsynced, "the power was not cut");
    assert!(all.len() > 60, "only {}", all.len());
    for server in &mut servers {
        server.kill();
    }
}

#[test]
fn a_read_only_data_directory_is_refused_in_one_line() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::ext4(dir.path(), 32) else { return };
    let network = Network::new();
    let file = settings(dir.path(), r#"{"limits": {"disk_reserve": 0}}"#);
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let args = ["-server", "-bootstrap", &file, &data];
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &args);
    server.wait_for_leader();
    server.put("/v1/kv/w/k", "v");
    server.kill();
    disk.remount("ro");
    let _ = std::fs::remove_file(&server.log);
    server.start();
    assert_eq!(server.wait(PATIENCE).code(), Some(1));
    let line = last_words(&server);
    assert!(line.contains("Read-only file system") && line.contains("data"), "{line}");
    disk.remount("rw");
    server.start();
    server.wait_for_leader();
    nothing_lost(&server, &BTreeSet::from(["w/k".to_owned()]));
    server.kill();
}
