//! A new key in the setting `encrypt` rotates the gossip key, and no rotation cuts off a voter.

use std::fs;
use std::path::Path;
use std::time::Duration;

use support::process::Cluster;
use support::{Muster, Network, PATIENCE, eventually, within};

const OLD: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const NEW: &str = "qxycTi/SsePj/TZzCBmNXw==";
const ALIVE: u64 = 1;
/// The time that the manual promises for a rotation.
const ROTATION_MAX: Duration = Duration::from_secs(120);

fn configure(dir: &Path, name: &str, key: &str) -> String {
    let file = dir.join(format!("{name}.hcl"));
    fs::write(&file, format!("encrypt = {key:?}")).expect("written");
    format!("-config-file={}", file.display())
}

fn wait_for_keys(dir: &Path, name: &str, wanted: &[&str], limit: Duration) {
    within(limit, &format!("{name} has the keys {wanted:?}"), || {
        let file = fs::read(dir.join(name).join("serf/local.keyring")).expect("a keyring");
        let keys: Vec<String> = serde_json::from_slice(&file).expect("a list");
        if keys == wanted { Ok(()) } else { Err(format!("{keys:?}")) }
    });
}

/// Waits until `muster doctor` prints a text, and returns its exit code.
fn wait_for_finding(agent: &Muster, text: &str) -> i32 {
    within(ROTATION_MAX, text, || match agent.command(&["doctor"], &[]) {
        (code, report, _) if report.contains(text) => Ok(code),
        (_, report, _) => Err(report),
    })
}

#[test]
fn changing_encrypt_everywhere_rotates_the_key() {
    let folder = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dir = folder.path();
    let start = |n, name, flags: &[&str]| {
        Muster::member(dir, &network, n, name, &[&[&*configure(dir, name, OLD)], flags].concat())
    };
    let mut server = start(1, "s1", &["-server", "-bootstrap-expect=1"]);
    let reloaded = start(2, "c2", &[]);
    let mut absent = start(3, "c3", &[]);
    ["c2", "c3"].into_iter().for_each(|name| server.wait_for_node(name));
    absent.signal(libc::SIGTERM);
    absent.wait(PATIENCE);

    configure(dir, "s1", NEW);
    server.kill();
    server.start();
    wait_for_keys(dir, "s1", &[OLD, NEW], PATIENCE);
    assert_eq!(wait_for_finding(&server, "lack the new key: c2.dc1"), 2);
    wait_for_keys(dir, "c2", &[OLD], PATIENCE);

    configure(dir, "c2", NEW);
    assert_eq!(reloaded.command(&["reload"], &[]).2, "", "no restart is needed");
    ["s1", "c2"].into_iter().for_each(|name| wait_for_keys(dir, name, &[NEW], ROTATION_MAX));
    assert_eq!(reloaded.put("/v1/kv/a", ""), "true");

    configure(dir, "c3", NEW);
    absent.start();
    server.wait_for_members(PATIENCE, ALIVE, &["c2", "c3", "s1"]);

    // A removed key does not return.
    configure(dir, "c2", OLD);
    reloaded.put("/v1/agent/reload", "");
    wait_for_finding(&reloaded, "use the gossip key of its setting");
    wait_for_keys(dir, "c2", &[NEW], PATIENCE);
    wait_for_keys(dir, "c3", &[NEW], ROTATION_MAX);
}

#[test]
fn a_minority_of_servers_changes_keys_only_by_force() {
    let flag = format!("-encrypt={OLD}");
    let mut cluster = Cluster::start_as(3, Network::new(), |_, server| server.argument(&flag));
    cluster.servers[0].wait_for_members(PATIENCE, ALIVE, &["s1", "s2", "s3"]);
    assert_eq!(cluster.servers[0].command(&["keyring"], &["-install", NEW]).0, 0);
    cluster.servers[1..].iter_mut().for_each(Muster::kill);
    let dir = cluster.dir.path();
    let server = &cluster.servers[0];
    server.wait_for_members(PATIENCE, ALIVE, &["s1"]);

    eventually("there is no leader", || {
        let (code, _, error) = server.command(&["keyring"], &["-use", NEW]);
        assert_eq!(code, 1, "the key was used");
        assert!(error.contains("s2.dc1: not reached, and it is a voting server"), "{error}");
        if error.contains("dc1 has no leader") { Ok(()) } else { Err(error) }
    });
    assert_eq!(server.command(&["keyring"], &["-remove", NEW]).0, 1);
    wait_for_keys(dir, "s1", &[OLD, NEW], PATIENCE);

    let list = server.get("/v1/operator/keyring");
    assert_eq!(list.header("X-Muster-Unreached"), "s2.dc1, s3.dc1");
    assert!(server.command(&["keyring"], &["-list"]).1.contains("===> s3: not reached"));

    let (code, _, warning) = server.command(&["keyring"], &["-force", "-use", NEW]);
    assert!(code == 0 && warning.contains("s2.dc1, s3.dc1"), "{warning}");
    wait_for_keys(dir, "s1", &[NEW, OLD], PATIENCE);
}

#[test]
fn a_keyring_file_that_keeps_encryption_on_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut agent =
        Muster::member(dir.path(), &network, 1, "c1", &[&configure(dir.path(), "c1", OLD)]);
    agent.wait_for_log("Node ID");

    agent.kill();
    configure(dir.path(), "c1", "");
    agent.start();
    agent.wait_for_log("to turn encryption off, delete this file");
}
