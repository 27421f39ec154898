//! Tests what an agent refuses: a data directory that another process uses, damaged files, and
//! members of other clusters.

use support::process::{Cluster, Muster, RARE_ELECTIONS, cli};
use support::{Network, PATIENCE, eventually};

fn error_line(process: &Muster) -> String {
    let log = process.tail();
    let ends = |line: &&str| line.starts_with("error:") || line.starts_with("fatal:");
    let lines: Vec<&str> = log.lines().filter(ends).collect();
    assert!(lines.len() == 1 && !log.contains("panicked"), "not one line:\n{log}");
    lines[0].to_owned()
}

#[test]
fn two_processes_on_one_data_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let first = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap"]);
    first.wait_for_leader();
    let data = format!("-data-dir={}", dir.path().join("s1").display());
    let ip = network.ip(2);
    let args = ["-server", "-node=s2", &data, &format!("-bind={ip}"), &format!("-client={ip}")];
    let args = args.iter().map(|arg| (*arg).to_owned()).collect();
    let mut second = Muster::prepare(dir.path(), &ip, "s2", args);
    second.start();
    assert_eq!(second.wait(PATIENCE).code(), Some(1));
    let line = error_line(&second);
    assert!(line.contains("in use by another process") && line.contains("s1"), "{line}");
}

#[test]
fn damaged_files_are_refused_by_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap"]);
    server.wait_for_leader();
    server.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
    server.put("/v1/kv/k", "v");
    server.kill();
    for name in ["raft/raft.redb", "raft/commit-seq", "local.redb", "node-id"] {
        let path = dir.path().join("s1").join(name);
        let whole = std::fs::read(&path).expect("the file");
        for damaged in [Vec::new(), whole[..whole.len() / 3].to_vec(), vec![0x5a; whole.len()]] {
            std::fs::write(&path, &damaged).expect("written");
            server.start();
            let status = server.wait(PATIENCE);
            assert_eq!(status.code(), Some(1), "{name} with {} bytes", damaged.len());
            let line = error_line(&server);
            assert!(line.contains(name), "{line}");
            std::fs::remove_file(&server.log).expect("a log");
        }
        std::fs::write(&path, &whole).expect("written");
    }
    server.start();
    server.wait_for_leader();
    assert_eq!(server.get("/v1/kv/k?raw").text(), "v");
}

#[test]
fn a_member_of_another_datacenter_or_of_a_live_name_is_refused() {
    let cluster = Cluster::start();
    let stranger =
        Muster::member(cluster.dir.path(), &cluster.network, 21, "stranger", &["-datacenter=dc9"]);
    let address = format!("-http-addr={}", stranger.address());
    eventually("the stranger answers", || {
        support::http(&stranger.address(), "GET", "/v1/agent/self", b"").map(|_| ())
    });
    let (code, _, err) = cli(&["join", &address, &cluster.network.ip(1)]);
    assert_eq!(code, 1);
    assert!(err.contains("wrong datacenter") || err.contains("datacenter"), "{err}");
    cluster.servers[0].wait_for_members(PATIENCE, 1, &["s1", "s2", "s3"]);
}

#[test]
fn a_server_that_leads_its_own_cluster_does_not_disturb_another_one() {
    let cluster = Cluster::start_with(&[RARE_ELECTIONS]);
    cluster.servers[0].put("/v1/kv/k", "v");
    let term = cluster.settled_term();
    let (dir, network) = (cluster.dir.path(), &cluster.network);
    let stranger = Muster::member(dir, network, 21, "stranger", &["-server", "-bootstrap"]);
    let leader = &cluster.servers[cluster.leader()];
    for (server, said) in [(&stranger, "belongs to another cluster"), (leader, "of its own")] {
        server.wait_for_log(said);
    }
    assert_eq!(cluster.settled_term(), term);
    for server in &cluster.servers {
        eventually("its data", || match server.get("/v1/kv/k?raw&stale").text() {
            value if value == "v" => Ok(()),
            value => Err(value),
        });
        assert_eq!(server.json("/v1/operator/raft/configuration")["Servers"][2]["Voter"], true);
    }
    assert_eq!(stranger.get("/v1/kv/k").status, 404);
}

#[test]
fn invalid_and_unknown_settings_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, text, said) in [
        ("a", r#"{"encrypt": "pUqJrVyVRj5jsiYEkM/tFQ"}"#, "encrypt has invalid key"),
        ("b", r#"{"acl": {"default_policy": "maybe"}}"#, "Unsupported default ACL policy: maybe"),
        ("c", r#"{"bogus_key": 1}"#, "bogus_key"),
        ("d", r#"{"ports": {"bogus": 1}}"#, "ports.bogus"),
    ] {
        let file = dir.path().join(format!("{name}.json"));
        std::fs::write(&file, text).expect("written");
        let (code, _, err) = cli(&["agent", "-dev", "-config-file", &file.display().to_string()]);
        assert_eq!(code, 1, "{err}");
        assert!(err.contains(said), "{err}");
    }
}
