//! Takes back mistakes in a cluster with ACLs, while a writer and a lock holder are at work, and after the
//! leader was killed.

mod erasing;
mod files;
mod mistakes;
mod noise;
mod permissions;
mod teams;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};
use support::http::{Answer, request};
use support::process::Cluster;
use support::{Muster, Network, PATIENCE, eventually, thread};

const ROOT: &str = "7a1c5a0e-3b0f-4d55-9d5c-0c4a8b6f2e11";
const KEY: &str = "-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// Starts servers whose ACLs deny by default. Their first token has the secret `root`.
fn start(size: u8, root: &str) -> Cluster {
    let acl = format!(
        "-hcl=acl {{ enabled = true, default_policy = \"deny\", tokens {{ initial_management = \"{root}\" }} }}"
    );
    let cluster =
        Cluster::start_as(size, Network::new(), |_, server| server.argument(KEY).argument(&acl));

    eventually("the first token", || match ask(&cluster.servers[0], root, "GET", "/v1/undo", "") {
        answer if answer.status == 200 && answer.json()["Enabled"] == true => Ok(()),
        answer => Err(answer.text()),
    });

    // The tests find the leader without a token.
    let policy = json!({"Name": "agents", "Rules": r#"agent_prefix "" { policy = "read" }"#});
    let anonymous = "/v1/acl/token/00000000-0000-0000-0000-000000000002";
    for (path, body) in
        [("/v1/acl/policy", policy), (anonymous, json!({"Policies": [{"Name": "agents"}]}))]
    {
        let answer = ask(&cluster.servers[0], root, "PUT", path, &body.to_string());
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
    cluster
}

fn ask(agent: &Muster, token: &str, method: &str, path: &str, body: &str) -> Answer {
    let headers = [("X-Consul-Token", token)];
    request(&agent.address(), method, path, &headers, body.as_bytes(), PATIENCE).expect(path)
}

#[track_caller]
fn put(agent: &Muster, path: &str, body: &str) -> Value {
    let answer = ask(agent, ROOT, "PUT", path, body);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer.try_json().unwrap_or_default()
}

/// Returns the value of a key. `query` begins with `&`, or is empty.
fn value(agent: &Muster, key: &str, query: &str) -> Option<String> {
    let answer = ask(agent, ROOT, "GET", &format!("/v1/kv/{key}?raw{query}"), "");
    (answer.status == 200).then(|| answer.text())
}

/// Runs a command with a token. `line` has the words of its name, and `rest` its flags and arguments.
fn run_as(agent: &Muster, token: &str, line: &str, rest: &[&str]) -> (i32, String, String) {
    let words: Vec<&str> = line.split(' ').collect();
    agent.command(&words, &[&[&*format!("-token={token}")], rest].concat())
}

/// Runs a command that must succeed, and returns its stdout and stderr.
#[track_caller]
fn run(agent: &Muster, line: &str, rest: &[&str]) -> (String, String) {
    let (code, stdout, stderr) = run_as(agent, ROOT, line, rest);
    assert_eq!(code, 0, "{line} {rest:?}: {stdout}{stderr}");
    (stdout, stderr)
}

/// Returns the index in the hint of a command.
#[track_caller]
fn hinted_index((_, stderr): &(String, String)) -> String {
    let (_, rest) = stderr.split_once("To take this back: muster undo ").expect(stderr);
    rest.lines().next().unwrap_or_default().to_owned()
}

/// Writes `count` keys of 100 kB below `large/`. More than ten of them get an undo file.
fn put_large_tree(agent: &Muster, count: usize) {
    (0..count).for_each(|n| _ = put(agent, &format!("/v1/kv/large/{n}"), &"x".repeat(100_000)));
}

/// Takes a lock with a new session, and returns the id of that.
fn hold_lock(agent: &Muster, key: &str, query: &str) -> String {
    let session = json!({"TTL": "600s", "NodeChecks": [], "Node": "s1"}).to_string();
    let id = eventually("a session", || {
        let answer = ask(agent, ROOT, "PUT", &format!("/v1/session/create?{query}"), &session);
        Ok(answer.try_json()?["ID"].as_str().ok_or("no id")?.to_owned())
    });
    assert_eq!(put(agent, &format!("/v1/kv/{key}?acquire={id}&{query}"), "holder"), true);
    id
}

/// Kills the leader, waits for the next one, and starts the killed server again.
fn replace_leader(cluster: &mut Cluster) {
    let former = cluster.leader();
    cluster.servers[former].kill();
    cluster.leader();
    cluster.servers[former].start();
    cluster.servers[former].wait_for_leader();
}

/// Writes one new key after the other below `writer/`.
struct Writer {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Vec<String>>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        put(&cluster.servers[0], "/v1/kv/writer/first", "");
        let addresses: Vec<String> = cluster.servers.iter().map(Muster::address).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stop);

        let task = thread(move || {
            let numbers = (0..).take_while(|_| !is_stopped.load(Ordering::Relaxed));
            let acknowledged = numbers.filter_map(|n: usize| {
                std::thread::sleep(Duration::from_millis(20));
                let key = format!("writer/{n}");
                let headers = [("X-Consul-Token", ROOT)];
                let address = &addresses[n % addresses.len()];
                let answer =
                    request(address, "PUT", &format!("/v1/kv/{key}"), &headers, b"", PATIENCE);
                answer.is_ok_and(|answer| answer.status == 200).then_some(key)
            });
            acknowledged.collect()
        });
        Self { stop, task }
    }

    /// Returns the keys whose writes were acknowledged.
    fn stop(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.join().expect("the writer ends")
    }
}

/// Checks that none of the writer's acknowledged keys is missing.
fn assert_nothing_lost(agent: &Muster, written: &[String]) {
    let stored = ask(agent, ROOT, "GET", "/v1/kv/writer/?keys", "").json();
    let stored = stored.as_array().expect("keys");
    assert!(written.iter().all(|key| stored.contains(&json!(key))));
}
