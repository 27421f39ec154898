//! Tests `muster doctor` and the warnings about backups, with several servers and a client agent.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::certificates::Authority;
use support::process::{Cluster, cli};
use support::processor_waits;
use support::{Muster, Network, eventually};

const ROOT: &str = "5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10";
const GOSSIP_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const MASTER_KEY: &str = "k1 AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

fn run(agent: &Muster, token: &str, words: &[&str], rest: &[&str]) -> (i32, String, String) {
    let (address, token) = (format!("-http-addr={}", agent.address()), format!("-token={token}"));
    cli(&[words, &[&address, &token], rest].concat())
}

/// Runs a command that must succeed with all permissions, and returns its stdout and stderr.
#[track_caller]
fn manage(agent: &Muster, words: &[&str], rest: &[&str]) -> (String, String) {
    eventually(&words.join(" "), || match run(agent, ROOT, words, rest) {
        (0, out, err) => Ok((out, err)),
        (_, _, err) => Err(err),
    })
}

/// Waits until the output of `doctor` has this exit code and all of these parts.
#[track_caller]
fn shows(agent: &Muster, token: &str, rest: &[&str], exit: i32, parts: &[&str]) -> String {
    eventually(&format!("{exit} with {parts:?}"), || {
        let (code, out, err) = run(agent, token, &["doctor"], rest);
        let is_shown = code == exit && parts.iter().all(|part| out.contains(part));
        if is_shown { Ok(out) } else { Err(format!("{code}\n{out}{err}")) }
    })
}

fn with_settings(agent: Muster, settings: &Value) -> Muster {
    let file = agent.log.with_extension("json");
    fs::write(&file, settings.to_string()).expect("written");
    agent.argument(&format!("-config-file={}", file.display()))
}

fn write_keys(path: &Path, keys: &str) {
    use std::os::unix::fs::PermissionsExt as _;
    fs::write(path, keys).expect("written");
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("allowed");
}

fn acl() -> Value {
    json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": ROOT, "agent": ROOT, "dns": ROOT}})
}

#[test]
fn a_safe_cluster_is_fine_until_servers_differ_fail_and_vanish() {
    let certificates = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(certificates.path(), "ca");
    let own = authority.issue("server.dc1.consul");
    let shared = json!({"acl": acl(), "encrypt": GOSSIP_KEY, "tls": {"internal_rpc": {
        "ca_file": authority.file, "cert_file": own.certificate, "key_file": own.key,
        "verify_incoming": true, "verify_outgoing": true, "verify_server_hostname": true}}});
    let mut cluster = Cluster::start_as(3, Network::new(), |_, server| {
        let [keys, audit, folder] =
            ["keys", "audit", "backups"].map(|end| server.log.with_extension(end));
        write_keys(&keys, MASTER_KEY);
        let mut settings = shared.clone();
        settings["appconfig"] = json!({"master_key_file": keys});
        settings["audit"] = json!({"enabled": true, "sink": {"file": {"path": audit}}});
        settings["snapshot_schedule"] = json!({"interval": "1h", "path": folder});
        settings["limits"] = json!({"disk_reserve": 1});
        settings["autopilot"] = json!({"cleanup_dead_servers": false});
        with_settings(server, &settings)
    });
    let client = Muster::prepare_member(cluster.dir.path(), &cluster.network, 11, "c11", &[]);
    let mut client = with_settings(client, &shared);
    client.start();
    manage(&client, &["appconfig", "publish"], &["-secret", "shop/db.yml", "password: x"]);
    let fine =
        ["1 of 3 voting servers may fail", "The last scheduled snapshot is", "use access control"];
    shows(&client, ROOT, &[], 0, &fine);
    assert!(manage(&client, &["top"], &[]).0.contains("The last scheduled snapshot is"));

    // A weak token learns only of what it may read.
    for (namespace, service) in [("prod", "pay"), ("prod", "vault"), ("private", "pay")] {
        run(&client, ROOT, &["namespace", "create"], &[namespace]);
        let body = json!({"Node": "x", "Address": "10.0.0.1", "Service": {"Service": service},
            "Check": {"Name": service, "ServiceID": service, "Status": "critical"}});
        let path = format!("/v1/catalog/register?ns={namespace}&token={ROOT}");
        client.put(&path, body.to_string());
    }
    shows(&client, ROOT, &[], 2, &["prod (2): pay, vault", "private (1): pay"]);
    let rules = r#"-rules=service "pay" { policy = "read" }
        namespace "prod" { service "pay" { policy = "read" } node_prefix "" { policy = "read" } }"#;
    manage(&client, &["acl", "policy", "create"], &["-name=team", rules]);
    let weak = "7c1d2e3f-0b7d-4c52-9a61-2d8e4f7b6a10";
    manage(
        &client,
        &["acl", "token", "create"],
        &["-policy-name=team", &format!("-secret={weak}")],
    );
    let seen = [
        shows(&client, weak, &[], 2, &["prod (1): pay", "operator:read", "agent:read"]),
        shows(&client, weak, &["pay"], 2, &["pay in the namespace prod", "Give it node:read"]),
        shows(&client, weak, &["-namespace=prod", "vault"], 1, &["Permission denied"])
            .replace("vault", ""),
        shows(&client, "", &[], 1, &["operator:read"]),
    ];
    for hidden in ["vault", "private", "s1", "c11", "k1", "ok  "] {
        assert!(!seen.concat().contains(hidden), "{hidden}: {seen:#?}");
    }
    shows(&client, "0c1d2e3f-0b7d-4c52-9a61-2d8e4f7b6a10", &[], 1, &["ACL not found"]);

    // One server comes back with another setting and another master key.
    let mut third = cluster.servers.pop().expect("three servers");
    third.kill();
    let down =
        shows(&client, ROOT, &[], 2, &["s3 has failed", "Only 2 of 3", "of s3 were not checked"]);
    assert!(!down.contains("No server lacks"), "{down}");
    write_keys(&third.log.with_extension("keys"), &MASTER_KEY.replace("k1", "k2"));
    let mut third = third.argument("-hcl=session_ttl_min = \"1s\"");
    third.start();
    let differs = r#"session_ttl_min differs: "10s" (s1, s2), "1s" (s3)"#;
    shows(&client, ROOT, &[], 2, &[differs, "The master key k1 is missing on s3"]);
    let (_, err) = manage(&client, &["appconfig", "key", "list"], &[]);
    assert!(err.contains("k1 is missing on s3"), "{err}");

    cluster.servers.iter_mut().for_each(Muster::kill);
    shows(&third, ROOT, &[], 2, &["has no leader", "may be outdated"]);
    third.kill();
    processor_waits::within(Duration::from_secs(8), || run(&client, ROOT, &["doctor"], &[]));
    shows(&client, ROOT, &[], 2, &["No server answers", "No template fails on c11"]);
    let (_, out, _) = run(&client, ROOT, &["doctor"], &["pay"]);
    assert!(out.contains("Other namespaces were not searched"), "{out}");
}

fn snapshots(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path().display().to_string());
    paths.filter(|path| path.ends_with(".snap")).collect()
}

fn wait_for_metric(server: &Muster, name: &str, test: fn(f64) -> bool) {
    eventually(name, || {
        let text = server.get("/v1/agent/metrics?format=prometheus").text();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.filter(|value| test(*value)).map(drop).ok_or(format!("{value:?}"))
    });
}

#[test]
fn a_new_cluster_keeps_the_old_snapshots_and_a_restore_names_missing_master_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let (folder, keys) = (dir.path().join("backups"), dir.path().join("keys"));
    let start = |name: &str, mut settings: Value| {
        settings["snapshot_schedule"] = json!({"interval": "1m", "retain": 1, "path": folder});
        let args = ["-server", "-bootstrap"];
        let server = Muster::prepare_member(dir.path(), &Network::new(), 1, name, &args);
        let mut server = with_settings(server, &settings);
        server.start();
        server.wait_for_leader();
        server
    };
    write_keys(&keys, MASTER_KEY);
    let mut old = start("old", json!({"appconfig": {"master_key_file": keys}}));
    shows(&old, "", &[], 1, &["no data to save yet"]);
    assert_eq!(snapshots(&folder), [""; 0]);
    // These writes leave no data, but raise the index above that of a new cluster.
    (0..100).for_each(|_| _ = old.http("DELETE", "/v1/kv/none", ""));
    manage(&old, &["appconfig", "publish"], &["-secret", "shop/db.yml", "password: x"]);
    wait_for_metric(&old, "muster_snapshot_age_seconds", |age| age < 60.0);
    old.kill();
    // Make the next snapshot due.
    let saved = snapshots(&folder).remove(0);
    let (_, index) = saved.rsplit_once('-').expect("an index");
    let file = format!("{}/muster-1000-{index}", folder.display());
    fs::rename(&saved, &file).expect("renamed");
    let (_, out, _) = cli(&["snapshot", "inspect", &file]);
    assert!(out.contains("Secret files need the master keys: k1"), "{out}");

    let mut new = start("new", json!({}));
    new.put("/v1/kv/lock", "a client has come back");
    wait_for_metric(&new, "muster_snapshot_schedule_failing", |failing| failing == 1.0);
    shows(&new, "", &[], 2, &["has those of an earlier cluster"]);
    assert_eq!(snapshots(&folder), [&*file]);
    let copy = format!("{}/copy", dir.path().display());
    fs::rename(&file, &copy).expect("moved");
    let (out, err) = manage(&new, &["snapshot", "restore"], &[&copy]);
    assert!(out == "Restored snapshot\n" && err.contains("k1 is missing on new"), "{out}{err}");
    wait_for_metric(&new, "muster_appconfig_unavailable_keys", |keys| keys == 1.0);
    new.kill();

    // With ACLs, the restore removes the token with which the servers could be asked.
    fs::remove_dir_all(&folder).expect("removed");
    fs::write(&folder, "a file is in the way").expect("written");
    let guarded = start("guarded", json!({"acl": {"enabled": true, "default_policy": "deny"}}));
    let (first, _) = eventually("the first token", || {
        match run(&guarded, "", &["acl", "bootstrap"], &["-format=json"]) {
            (0, out, err) => Ok((out, err)),
            (_, _, err) => Err(err),
        }
    });
    let first: Value = serde_json::from_str(&first).expect("JSON");
    let token = first["SecretID"].as_str().expect("a secret");
    shows(&guarded, token, &[], 2, &["guarded cannot save scheduled snapshots"]);
    let (_, _, err) = run(&guarded, token, &["snapshot", "restore"], &[&copy]);
    assert!(err.contains("need the master keys k1"), "{err}");
}

#[test]
fn three_leaders_in_one_datacenter_are_a_failure() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let start = |n: u8| {
        Muster::member(dir.path(), &network, n, &format!("s{n}"), &["-server", "-bootstrap"])
    };
    let servers = [1, 2, 3].map(start);
    shows(&servers[0], "", &[], 2, &["are not in its Raft cluster: s2, s3"]);
    shows(&servers[1], "", &[], 2, &["are not in its Raft cluster: s1, s3"]);
    let log = fs::read_to_string(&servers[0].log).expect("a log");
    assert!(!log.contains("restart it without"), "{log}");
}

#[test]
fn the_tokens_of_the_agent_are_tried() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let server = Muster::prepare_member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap"]);
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": ROOT, "agent": ROOT}});
    let mut server = with_settings(server, &json!({"acl": acl}));
    server.start();
    manage(&server, &["services", "register"], &["-name=web"]);
    for service in [&[][..], &["web"]] {
        shows(&server, ROOT, service, 1, &["callers get NXDOMAIN"]);
    }
    let deleted = "7c1d2e3f-0b7d-4c52-9a61-2d8e4f7b6a10";
    manage(&server, &["acl", "set-agent-token"], &["dns", deleted]);
    shows(&server, ROOT, &[], 2, &["acl.tokens.dns of this agent does not exist", "SERVFAIL"]);
    shows(&server, ROOT, &["web"], 2, &["acl.tokens.dns of this agent does not exist"]);
    manage(&server, &["acl", "set-agent-token"], &["dns", ROOT]);
    shows(&server, ROOT, &["web"], 0, &["1 of 1"]);
}
