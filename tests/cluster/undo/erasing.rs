//! Erased values leave the disks of servers and agents.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use support::process::Cluster;
use support::{Muster, eventually, within};

use super::{KEY, ROOT, Writer, ask, assert_nothing_lost, put, put_large_tree, run, run_as, start};

/// The time in which the manual says that the values are gone.
const PROMISED: Duration = Duration::from_secs(120);

const TEAM: &str = "0b6f7c52-91d4-4e0a-8c37-5a2e9d14f6b8";

/// Returns the files below a path that have a text, also if they are compressed.
fn search(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| search(&entry.path(), text)).collect();
    }

    let mut bytes = fs::read(path).unwrap_or_default();
    let mut unpacked = Vec::new();
    _ = flate2::read::MultiGzDecoder::new(&bytes[..]).read_to_end(&mut unpacked);
    bytes.append(&mut unpacked);

    let pattern = regex::bytes::Regex::new(&regex::escape(text)).expect("a pattern");
    Vec::from_iter(pattern.is_match(&bytes).then(|| path.to_owned()))
}

/// Waits until no file below a path has a text, unless it is excused.
fn wait_until_gone(path: &Path, text: &str, is_excused: fn(&Path) -> bool) {
    within(PROMISED, &format!("{text} is gone"), || {
        let mut found = search(path, text);
        found.retain(|path| !is_excused(path));
        std::thread::sleep(Duration::from_millis(200));
        if found.is_empty() { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

fn wait_until_stored(path: &Path, text: &str) {
    eventually(&format!("{text} is in {}", path.display()), || {
        search(path, text).pop().ok_or_else(|| "in no file".to_owned())
    });
}

/// Starts an agent that asks the servers about erasures each second.
fn start_agent(cluster: &Cluster, n: u8) -> Muster {
    let acl = format!(
        "-hcl=acl {{ enabled = true, default_policy = \"deny\", token_ttl = \"1500ms\", tokens {{ agent = \"{ROOT}\" }} }}"
    );
    let agent =
        Muster::member(cluster.dir.path(), &cluster.network, n, &format!("c{n}"), &[KEY, &acl]);
    agent.wait_for_leader();
    agent
}

/// Returns the body of a read, once it succeeds.
fn read(agent: &Muster, path: &str) -> String {
    eventually(path, || match ask(agent, ROOT, "GET", path, "") {
        answer if answer.status == 200 => Ok(answer.text()),
        answer => Err(answer.text()),
    })
}

#[test]
fn erased_values_leave_all_disks_and_other_answers_for_outages_stay() {
    let mut cluster = start(3, ROOT);
    let dir = cluster.dir.path().to_owned();
    let mut agents = [4, 5].map(|n| start_agent(&cluster, n));
    let server = &cluster.servers[0];
    let rules = r#"key_prefix "config/web/" { policy = "write" }"#;
    put(server, "/v1/acl/policy", &json!({"Name": "web", "Rules": rules}).to_string());
    put(
        server,
        "/v1/acl/token",
        &json!({"SecretID": TEAM, "Policies": [{"Name": "web"}]}).to_string(),
    );

    // Each secret gets into the log, a transaction's outcome, and the answers of both agents.
    put(server, "/v1/kv/config/web/limit", "harmless");
    put(server, "/v1/kv/config/web/password", "first-secret");
    put(server, "/v1/kv/config/db/password", "second-secret");
    for (agent, name) in agents.iter().zip(["c4", "c5"]) {
        read(agent, "/v1/kv/config/?recurse");
        for key in ["web/limit", "web/password", "db/password"] {
            read(agent, &format!("/v1/kv/config/{key}?raw"));
        }
        wait_until_stored(&dir.join(name), "first-secret");
        wait_until_stored(&dir.join(name), "second-secret");
    }
    let steps = |key: &str| json!([{"KV": {"Verb": "get", "Key": key}}, {"KV": {"Verb": "delete", "Key": key}}]);
    put(&agents[1], "/v1/txn", &steps("config/web/password").to_string());
    put(server, "/v1/kv/config/db/password", "replaced");

    // An undo file gets the second one.
    put_large_tree(server, 12);
    put(server, "/v1/kv/large/copy", "second-secret");
    run(server, "kv delete", &["-recurse", "large/"]);
    wait_until_stored(&dir.join("s1/undo/keys"), "second-secret");

    // One key, while the second agent is off.
    agents[1].kill();
    let term = cluster.settled_term();
    let writer = Writer::start(&cluster);
    let (code, _, error) = run_as(server, TEAM, "undo", &["-erase", "config/db/password"]);
    assert!(code == 1 && error.contains("Permission denied"), "{error}");
    let (code, said, remains) =
        run_as(&agents[0], TEAM, "undo", &["-erase", "config/web/password"]);
    assert!(code == 0 && said.contains("Erased the earlier values of the key"), "{said}{remains}");
    for place in ["default snapshots and undo files", "backups", "templates", "history for streams"]
    {
        assert!(remains.contains(place), "{remains}");
    }
    assert!(!remains.contains("current value"), "{remains}");

    agents[1].start();
    wait_until_gone(&dir, "first-secret", |path| path.iter().any(|part| part == "undo"));
    for name in ["s1/raft", "c4", "c5"] {
        wait_until_stored(&dir.join(name), "second-secret");
    }

    // Everything, while the first agent is off. The restart spares the second one its pause between two copies.
    agents.iter_mut().for_each(Muster::kill);
    agents[1].start();
    run(server, "operator history set", &["-mode=on", "kv"]);
    let (_, remains) = run(server, "undo", &["-erase"]);
    assert!(remains.contains("operator history set -namespace=default -mode=off kv"), "{remains}");
    wait_until_gone(&dir, "second-secret", |path| path.iter().any(|part| part == "c4"));
    agents[0].start();
    wait_until_gone(&dir, "second-secret", |_| false);
    wait_until_gone(&dir, "first-secret", |_| false);

    assert_nothing_lost(server, &writer.stop());
    assert_eq!(cluster.settled_term(), term);

    cluster.servers.iter_mut().for_each(Muster::kill);
    for agent in &agents {
        assert_eq!(read(agent, "/v1/kv/config/web/limit?raw"), "harmless");
        let list = read(agent, "/v1/kv/config/?recurse");
        assert!(list.contains("config/web/limit") && !list.contains("password"), "{list}");
    }
}
