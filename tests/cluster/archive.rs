//! Tests archives of the whole state: saving them, restoring them through every kind of agent, and
//! refusing damaged ones.

use std::process::Command;
use std::thread::JoinHandle;

use serde_json::{Value, json};
use support::http::{Answer, request};
use support::process::{Cluster, cli};
use support::{Muster, Network, PATIENCE, eventually, http, thread};

fn save(agent: &Muster, query: &str) -> Vec<u8> {
    // After a stall of the machine, a server does not know the leader for a moment.
    let answer = eventually("an archive from a server that knows the leader", || {
        let answer = agent.get(&format!("/v1/snapshot{query}"));
        let known = answer.header("X-Consul-KnownLeader") == "true";
        if known { Ok(answer) } else { Err(format!("{} {:?}", answer.status, answer.headers)) }
    });
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert!(answer.index() > 0, "{:?}", answer.headers);
    assert_eq!(answer.header("Content-Type"), "application/x-gzip");
    answer.body
}

fn restore(agent: &Muster, archive: &[u8]) {
    let answer = agent.http("PUT", "/v1/snapshot", archive);
    assert_eq!((answer.status, answer.text()), (200, String::new()));
}

/// Starts a blocking query on another thread. The query returns when something changes, or after a
/// minute.
fn waiting(agent: &Muster, path: &str, index: u64) -> JoinHandle<Result<Answer, String>> {
    let address = agent.address();
    let sign = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{sign}index={index}&wait=5m");
    thread(move || request(&address, "GET", &path, &[], b"", PATIENCE))
}

/// Returns data from a server's own state, without asking the leader: the keys under `a/`, and the
/// number of instances of `db`.
fn held(address: &str) -> Result<(Value, usize), String> {
    let keys = http(address, "GET", "/v1/kv/a/?keys&stale", b"")?;
    let keys = if keys.status == 200 { keys.json() } else { json!([]) };
    let services = http(address, "GET", "/v1/health/service/db?stale", b"")?;
    if services.status != 200 {
        return Err(services.text());
    }
    Ok((keys, services.json().as_array().map_or(0, Vec::len)))
}

fn everywhere(cluster: &Cluster, keys: &Value, services: usize) {
    for server in &cluster.servers {
        eventually("the restored state on every server", || match held(&server.address())? {
            held if held == (keys.clone(), services) => Ok(()),
            held => Err(format!("{held:?} on {}", server.ip)),
        });
    }
}

/// Disaster recovery: a new machine has the same node name as a machine in the archive. After the
/// restore, the catalog must contain the services of the new machine, not those in the archive.
#[test]
fn services_of_a_new_machine_replace_those_that_the_archive_has_under_its_name() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap"]);
    let passing = |server: &Muster, names: &[&str]| {
        eventually("the services of this machine alone", || {
            let found = http(&server.address(), "GET", "/v1/catalog/services", b"")?.try_json()?;
            let found: Vec<_> = found.as_object().ok_or("no list")?.keys().cloned().collect();
            let last = names.last().expect("a name");
            let path = format!("/v1/health/service/{last}?passing");
            let healthy = http(&server.address(), "GET", &path, b"")?.try_json()?;
            match found == names && healthy.as_array().is_some_and(|all| all.len() == 1) {
                true => Ok(()),
                false => Err(format!("{found:?}, {healthy}")),
            }
        });
    };
    server.wait_for_leader();
    server.put("/v1/agent/service/register", r#"{"Name": "old"}"#);
    passing(&server, &["consul", "old"]);
    let archive = save(&server, "");

    server.kill();
    std::fs::remove_dir_all(dir.path().join("s1")).expect("wiped");
    server.start();
    server.wait_for_leader();
    server.put("/v1/agent/service/register", r#"{"Name": "here"}"#);
    passing(&server, &["consul", "here"]);
    restore(&server, &archive);
    passing(&server, &["consul", "here"]);
}

#[test]
fn a_new_cluster_keeps_the_indexes_of_the_archive_and_continues_above_them() {
    let mut cluster = Cluster::start();
    let network = Network::new();
    let lost = Muster::dev(cluster.dir.path(), &network.ip(1), &[]);
    lost.wait_for_leader();
    for n in 0..200 {
        lost.put(&format!("/v1/kv/a/{}", n / 20), n.to_string());
    }
    let (keys, archive) = (lost.json("/v1/kv/a/?recurse"), save(&lost, ""));
    for n in 0..50 {
        lost.put("/v1/kv/later", n.to_string());
    }
    let mut seen = lost.get("/v1/kv/later").index();

    restore(&cluster.servers[0], &archive);
    let leader = cluster.leader();
    cluster.servers[leader].kill();
    cluster.servers[leader].start();
    for server in &cluster.servers {
        let index = eventually("a write and a consistent read", || {
            http(&server.address(), "PUT", "/v1/kv/later", server.ip.as_bytes())?;
            let read = http(&server.address(), "GET", "/v1/kv/later?raw&consistent", b"")?;
            if read.text() == server.ip { Ok(read.index()) } else { Err(read.text()) }
        });
        assert!(index > seen, "{index} after {seen}");
        seen = index;
    }
    for server in &cluster.servers {
        eventually("equal replicas", || match server.get("/v1/kv/later?stale").index() {
            index if index == seen => Ok(()),
            index => Err(index.to_string()),
        });
        assert_eq!(server.json("/v1/kv/a/?recurse&stale"), keys);
    }
}

const DATABASE: &str = r#"{"Node": "ext", "Address": "10.9.9.9",
    "Service": {"Service": "db", "Port": 5432}}"#;

#[test]
fn a_restore_replaces_all_data_on_all_servers_and_wakes_all_reads() {
    let mut cluster = Cluster::start();
    let client = cluster.client(11);
    let follower = (cluster.leader() + 1) % 3;
    client.put("/v1/kv/a/1", "old");
    client.put("/v1/catalog/register", DATABASE);
    let session = client.http("PUT", "/v1/session/create", r#"{"Name": "kept"}"#).json();
    let session = session["ID"].as_str().expect("an id").to_owned();
    let archive = save(&cluster.servers[follower], "");

    client.put("/v1/kv/a/1", "new");
    client.put("/v1/kv/a/2", "more");
    client.put("/v1/catalog/deregister", r#"{"Node": "ext"}"#);
    client.put(&format!("/v1/session/destroy/{session}"), "");
    let paths = ["/v1/kv/a/1", "/v1/kv/a/?recurse", "/v1/health/service/db", "/v1/session/list"];
    let waiting: Vec<_> = [&client, &cluster.servers[follower]]
        .into_iter()
        .flat_map(|agent| {
            paths.map(|path| {
                let index = agent.get(path).index();
                assert!(index > 0, "{path}");
                (path, index, waiting(agent, path, index))
            })
        })
        .collect();

    restore(&cluster.servers[follower], &archive);
    assert_eq!(client.get("/v1/kv/a/1?raw").text(), "old", "the next default read sees it");
    everywhere(&cluster, &json!(["a/1"]), 1);
    for (path, index, query) in waiting {
        let answer = query.join().expect("no panic");
        let answer = answer.unwrap_or_else(|error| panic!("{path} was not woken: {error}"));
        assert!(answer.index() > index, "{path}: {} after {index}", answer.index());
    }
    let info = client.json(&format!("/v1/session/info/{session}"));
    assert_eq!(info[0]["Name"], "kept", "{info}");
    assert_eq!(client.put(&format!("/v1/kv/lock?acquire={session}"), "mine"), "true");
    client.put("/v1/kv/a/3", "later");
    everywhere(&cluster, &json!(["a/1", "a/3"]), 1);

    // Save the state of a follower, and restore it through a client agent.
    let stale = save(&cluster.servers[follower], "?stale");
    client.put("/v1/kv/a/4", "lost");
    restore(&client, &stale);
    everywhere(&cluster, &json!(["a/1", "a/3"]), 1);

    for server in &mut cluster.servers {
        server.kill();
    }
    for server in &mut cluster.servers {
        server.start();
    }
    for server in &cluster.servers {
        server.wait_for_leader();
    }
    everywhere(&cluster, &json!(["a/1", "a/3"]), 1);
    // The agent may have marked all servers as failed, and has to find them again.
    eventually("the session is still there", || {
        let path = format!("/v1/session/info/{session}");
        let found = http(&client.address(), "GET", &path, b"")?.try_json()?;
        if found[0]["Name"] == "kept" { Ok(()) } else { Err(found.to_string()) }
    });
}

#[test]
fn a_server_that_was_down_during_a_restore_catches_up() {
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let down = (leader + 1) % 3;
    cluster.servers[leader].put("/v1/kv/a/1", "old");
    let archive = save(&cluster.servers[leader], "");
    cluster.servers[leader].put("/v1/kv/a/2", "more");
    everywhere(&cluster, &json!(["a/1", "a/2"]), 0);
    cluster.servers[down].kill();
    restore(&cluster.servers[(leader + 2) % 3], &archive);
    cluster.servers[leader].put("/v1/kv/a/3", "later");
    cluster.servers[down].start();
    cluster.servers[down].wait_for_leader();
    everywhere(&cluster, &json!(["a/1", "a/3"]), 0);
}

#[test]
fn damaged_archives_and_wrong_requests_change_nothing() {
    let cluster = Cluster::start();
    let server = &cluster.servers[(cluster.leader() + 1) % 3];
    server.put("/v1/kv/a/1", "old");
    let archive = save(server, "");
    server.put("/v1/kv/a/2", "new");
    // Change several bytes, because changing a single bit does not always affect the unpacked
    // content.
    let flipped = |at: usize| {
        let mut bytes = archive.clone();
        bytes[at..].iter_mut().take(6).for_each(|byte| *byte ^= 0xff);
        bytes
    };
    let refused = |query: &str, body: &[u8], said: &[&str]| {
        let answer = server.http("PUT", &format!("/v1/snapshot{query}"), body);
        let text = answer.text();
        assert_eq!(answer.status, 500, "{query}: {text}");
        assert!(said.iter().any(|said| text.contains(said)), "{query}: {text}");
    };
    let damaged = ["failed to decompress snapshot: ", "failed to read snapshot file: "];
    refused("", &archive[..archive.len() / 2], &damaged[..1]);
    refused("", &archive[..archive.len() - 1], &damaged[..1]);
    refused("", b"", &damaged[..1]);
    refused("", b"this is no archive", &damaged[..1]);
    for at in [archive.len() / 3, archive.len() / 2, archive.len() - 6] {
        refused("", &flipped(at), &damaged);
    }
    // A gzipped tar archive whose only file does not have the expected name.
    refused("", &wrong_member(), &damaged[1..]);
    refused("?stale", &archive, &["stale not allowed for restore"]);
    refused("?dc=nowhere", &archive, &["No path to datacenter"]);
    let answer = server.get("/v1/snapshot?dc=nowhere");
    assert_eq!((answer.status, answer.text().contains("No path to datacenter")), (500, true));
    assert_eq!(server.json("/v1/kv/a/?keys"), json!(["a/1", "a/2"]));
    everywhere(&cluster, &json!(["a/1", "a/2"]), 0);
    restore(server, &archive);
    everywhere(&cluster, &json!(["a/1"]), 0);
}

/// Creates a tar archive in gzip format. Stores the data without compression, so that no library is
/// needed (RFC 1952, RFC 1951 §3.2.4).
fn wrong_member() -> Vec<u8> {
    let mut tar = vec![0_u8; 512 * 3];
    tar[..9].copy_from_slice(b"other.txt");
    tar[100..107].copy_from_slice(b"0000600");
    tar[124..135].copy_from_slice(b"00000000000");
    tar[136..147].copy_from_slice(b"00000000000");
    tar[148..156].copy_from_slice(b"        ");
    tar[156] = b'0';
    tar[257..265].copy_from_slice(b"ustar\x0000");
    let sum: u32 = tar[..512].iter().map(|byte| u32::from(*byte)).sum();
    tar[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    let length = u16::try_from(tar.len()).expect("short");
    let mut gzip = vec![0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255, 1];
    gzip.extend_from_slice(&length.to_le_bytes());
    gzip.extend_from_slice(&(!length).to_le_bytes());
    gzip.extend_from_slice(&tar);
    gzip.extend_from_slice(&crc32(&tar).to_le_bytes());
    gzip.extend_from_slice(&u32::from(length).to_le_bytes());
    gzip
}

fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0_u32, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            if crc & 1 == 1 { (crc >> 1) ^ 0xedb8_8320 } else { crc >> 1 }
        })
    })
}

#[test]
fn the_command_line_saves_inspects_and_restores() {
    let cluster = Cluster::start();
    let follower = &cluster.servers[(cluster.leader() + 1) % 3];
    for n in 0..5 {
        follower.put(&format!("/v1/kv/a/b/{n}"), "x".repeat(2_000));
    }
    eventually("three nodes", || {
        let nodes = follower.json("/v1/catalog/service/consul");
        if nodes.as_array().map(Vec::len) == Some(3) { Ok(()) } else { Err(nodes.to_string()) }
    });
    let address = format!("-http-addr={}", follower.address());
    let dir = cluster.dir.path();
    let path = dir.join("state.snap");
    let file = path.to_str().expect("UTF-8");

    let (code, out, err) = cli(&["snapshot", "save", &address, file]);
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    let index = out.trim().strip_prefix("Saved and verified snapshot to index ");
    let index: u64 = index.and_then(|index| index.parse().ok()).unwrap_or_else(|| panic!("{out}"));
    assert!(path.exists() && !dir.join("state.snap.unverified").exists());
    let arguments = ["snapshot", "save", "-stale", "-append-filename=version,dc", &address, file];
    assert_eq!(cli(&arguments).0, 0);
    assert!(dir.join("state-1.21.4-dc1.snap").exists());
    assert_eq!(cli(&["snapshot", "save", "-append-filename=status,node", &address, file]).0, 0);
    let names = std::fs::read_dir(dir).expect("a folder").map(|it| it.expect("a file").file_name());
    let has_status =
        |name: &str| name.ends_with("-leader.snap") || name.ends_with("-follower.snap");
    assert_eq!(names.filter(|name| has_status(&name.to_string_lossy())).count(), 1);

    let (code, out, err) = cli(&["snapshot", "inspect", "-kvdetails", file]);
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(out.contains(&format!(" Index        {index}\n")), "{out}");
    let row = |name: &str| {
        let line = out.lines().find(|line| line.trim_start().starts_with(name));
        line.unwrap_or_else(|| panic!("{name} in {out}")).split_whitespace().collect::<Vec<_>>()
    };
    assert_eq!(row("KVS")[1], "5");
    assert_eq!(row("a/b")[1], "5");
    let (code, out, _) = cli(&["snapshot", "inspect", "-format=json", file]);
    let report: Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!((code, &report["Meta"]["Index"]), (0, &json!(index)), "{out}");
    assert_eq!(report["Stats"][0]["Name"], "KVS", "{out}");
    // `snapshot inspect` prints the same report for the unpacked state if the metadata file is next
    // to it. Without that file, it still prints the index.
    let unpacked = Command::new("tar").args(["-xzf", file, "-C"]).arg(dir).status();
    assert!(unpacked.expect("tar runs").success());
    let bare = dir.join("state.bin");
    let bare = bare.to_str().expect("UTF-8");
    assert_eq!(cli(&["snapshot", "inspect", "-format=json", bare]), (0, out, String::new()));
    std::fs::remove_file(dir.join("meta.json")).expect("removed");
    let (code, out, _) = cli(&["snapshot", "inspect", bare]);
    assert!(code == 0 && out.contains(&format!(" Index        {index}\n")), "{out}");

    let (code, out, err) = cli(&["snapshot", "decode", file]);
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    let records: Vec<Value> =
        out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let of = |kind: &str| {
        let rows = records.iter().filter(|record| record["Type"] == kind);
        rows.map(|record| record["Data"].clone()).collect::<Vec<Value>>()
    };
    assert_eq!((of("Node").len(), of("Service").len(), of("KVS").len()), (3, 3, 5), "{out}");
    let mut key = of("KVS")[4].clone();
    let listed = follower.json("/v1/kv/a/b/4")[0].clone();
    assert_eq!((key["Key"].take(), key["Value"].take()), ("a/b/4".into(), listed["Value"].clone()));
    assert_eq!(of("Service")[0]["ServiceName"], "consul");
    assert!(of("Check").iter().any(|check| check["CheckID"] == "serfHealth"), "{out}");

    follower.put("/v1/kv/a/b/5", "more");
    let (code, out, err) = cli(&["snapshot", "restore", &address, file]);
    assert_eq!((code, out.trim()), (0, "Restored snapshot"));
    assert!(err.lines().all(|line| line.contains("muster undo")), "{err}");
    let keys = eventually("the restored keys", || {
        let keys = follower.json("/v1/kv/a/?keys");
        if keys.as_array().map(Vec::len) == Some(5) { Ok(keys) } else { Err(keys.to_string()) }
    });
    assert_eq!(keys[4], "a/b/4");

    let cut = dir.join("cut.snap");
    let whole = std::fs::read(&path).expect("an archive");
    std::fs::write(&cut, &whole[..whole.len() - 20]).expect("written");
    let cut = cut.to_str().expect("UTF-8");
    for (arguments, said) in [
        (
            &["snapshot", "inspect", cut][..],
            "cut.snap is damaged or is not a Muster snapshot: failed to",
        ),
        (&["snapshot", "restore", &address, cut], "Unexpected response code: 500 (failed to"),
        (&["snapshot", "inspect", "/none/a.snap"], "cannot open snapshot /none/a.snap"),
        (&["snapshot", "save", &address, "/none/a.snap"], "/none/a.snap.unverified"),
        (&["snapshot", "save", &address], "Missing FILE argument"),
        (&["snapshot", "restore", &address, cut, cut], "Too many arguments (expected 1, got 2)"),
        (&["snapshot", "save", "-append-filename=x", &address, file], "-append-filename x"),
        (&["snapshot", "inspect", "-format=xml", file], "-format xml"),
        (&["snapshot", "inspect", "-kvdepth=0", file], "-kvdepth 0"),
    ] {
        let (code, out, err) = cli(arguments);
        assert_eq!((code, out.as_str(), err.lines().count()), (1, "", 1), "{arguments:?}: {err}");
        assert!(err.contains(said), "{arguments:?}: {err}");
    }
}

#[test]
fn a_leader_writes_what_its_schedule_says_and_it_can_be_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let path = dir.path().join("backups");
    let file = dir.path().join("schedule.json");
    let schedule = json!({"interval": "1h", "retain": 3, "path": path});
    let text = json!({"snapshot_schedule": schedule}).to_string();
    std::fs::write(&file, text).expect("written");
    let file = format!("-config-file={}", file.display());
    let server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &file]);
    server.wait_for_leader();
    server.put("/v1/kv/a/1", "an empty cluster saves nothing");
    let archive = eventually("the first archive", || {
        let entries = std::fs::read_dir(&path).map_err(|error| error.to_string())?;
        let mut names = entries.map(|entry| entry.expect("an entry").path());
        let name = names.next().ok_or("none yet")?;
        if name.extension().is_some_and(|end| end == "snap") {
            Ok(name)
        } else {
            Err("part".into())
        }
    });
    let archive = archive.to_str().expect("UTF-8");
    assert_eq!(cli(&["snapshot", "inspect", archive]).0, 0);
    let address = format!("-http-addr={}", server.address());
    let (code, out, err) = cli(&["snapshot", "restore", &address, archive]);
    assert_eq!((code, out.trim()), (0, "Restored snapshot"));
    assert!(err.lines().all(|line| line.contains("muster undo")), "{err}");
    assert_eq!(server.put("/v1/kv/a/2", "after"), "true");
}
