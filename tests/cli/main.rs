//! Tests the command line against a real agent.

mod acl;
mod appconfig;
mod approvals;
mod certificates;
mod check_flags;
mod config;
mod config_files;
mod docs;
mod doctor;
mod escapes;
mod exec;
mod export;
mod hints;
mod image;
mod imports;
mod init_regions;
mod input;
mod intention;
mod jobs;
mod kv;
mod ldap;
mod lease;
mod lifetime;
mod lists;
mod lock;
mod login_proxy;
mod logs;
mod lost_region;
mod maintenance;
mod manual;
mod migrate;
mod namespace;
mod output;
mod process;
mod query;
mod quick_start;
mod rollouts;
mod rotation;
mod round_trips;
mod secret_files;
mod secure_setup;
mod session;
mod shell;
mod small_cluster;
mod sync;
mod sync_files;
mod sync_kubernetes;
mod targets;
mod team;
mod template;
mod terminal;
mod tls;
mod tls_server;
mod top;
mod traffic;
mod undo;
mod watch;

use serde_json::Value;
use support::appconfig::AppClient;
use support::process::{cli, cli_with};
use support::{Muster, Network, eventually};

#[test]
fn exit_codes_and_help() {
    let (code, _, err) = cli(&[]);
    assert_eq!(code, 127);
    assert!(err.contains("Everyday commands:"), "{err}");
    assert_eq!(cli(&["help", "kv"]), cli(&["kv", "-help"]));
    assert_eq!(cli(&["help", "kv", "get"]), cli(&["kv", "get", "-help"]));
    assert_eq!(cli(&["bogus"]).0, 127);
    assert_eq!(cli(&["kv"]).0, 1);
    assert_eq!(cli(&["--help"]).0, 0);
    for command in [
        &["agent"][..],
        &["members"],
        &["join"],
        &["leave"],
        &["force-leave"],
        &["reload"],
        &["kv", "get"],
        &["kv", "put"],
        &["kv", "delete"],
        &["services", "register"],
        &["services", "deregister"],
        &["catalog", "nodes"],
        &["catalog", "services"],
        &["catalog", "datacenters"],
        &["config", "read"],
        &["config", "list"],
        &["config", "write"],
        &["config", "delete"],
        &["connect", "proxy"],
        &["intention", "create"],
        &["info"],
        &["version"],
        &["operator", "history", "list"],
        &["operator", "history", "set"],
        &["operator", "raft", "list-peers"],
        &["operator", "usage", "instances"],
        &["validate"],
        &["maint"],
        &["monitor"],
        &["debug"],
        &["exec"],
        &["completion"],
        &["man"],
        &["services", "export"],
        &["services", "exported-services"],
        &["snapshot", "save"],
        &["snapshot", "restore"],
        &["snapshot", "inspect"],
        &["snapshot", "decode"],
        &["kv", "export"],
        &["kv", "import"],
        &["lock"],
        &["namespace", "create"],
        &["session", "create"],
        &["session", "list"],
        &["session", "node"],
        &["session", "info"],
        &["session", "renew"],
        &["session", "destroy"],
        &["query", "list"],
        &["query", "get"],
        &["query", "put"],
        &["query", "delete"],
        &["query", "execute"],
        &["query", "explain"],
        &["rtt"],
        &["watch"],
        &["event"],
        &["top"],
        &["template", "render"],
        &["template", "status"],
        &["traffic", "explain"],
        &["tls", "ca", "create"],
        &["tls", "cert", "create"],
        &["keygen"],
        &["keyring"],
        &["login"],
        &["logout"],
        &["acl", "bootstrap"],
        &["acl", "explain"],
        &["acl", "set-agent-token"],
        &["acl", "auth-method", "create"],
        &["acl", "binding-rule", "create"],
        &["acl", "policy", "update"],
        &["acl", "role", "update"],
        &["acl", "templated-policy", "preview"],
        &["acl", "token", "update"],
    ] {
        let mut args = command.to_vec();
        args.push("-help");
        let (code, out, _) = cli(&args);
        assert_eq!(code, 0, "{command:?}");
        assert!(out.starts_with(&format!("Usage: muster {}", command.join(" "))), "{out}");
    }
    for args in [&["kv", "get", "key", "-h"][..], &["members", "x", "--help"], &["kv", "-help"]] {
        let (code, out, err) = cli(args);
        assert!(code == 0 && out.starts_with("Usage: muster"), "{args:?}: {out}{err}");
    }
    for (args, said) in [
        (&["agent", "-bogus"][..], "flag provided but not defined: -bogus"),
        (&["agent", "-dev", "-http-port=x"], "invalid value \"x\" for flag -http-port"),
        (&["agent", "-dev", "extra"], "Unexpected extra arguments: [\"extra\"]"),
        (&["agent", "-dev", "-bind=127", ".0.0.1"], "write --bind=VALUE or -bind VALUE"),
        (&["validate", "-config-format=a", ".b"], "PowerShell splits -config-format=VALUE"),
        (&["agent", "-dev", "-config-file=/none/a.json"], "/none/a.json"),
        (&["agent", "-dev", "-config-dir=/none"], "/none"),
        (&["agent", "-dev", "-retry-interval=5"], "-retry-interval"),
        (&["agent", "-dev", "-encrypt=AQE="], "key size must be 16, 24 or 32 bytes"),
        (&["agent", "-dev", "-bootstrap-expect=3"], "not allowed in dev mode"),
        (&["agent", "-dev", "-raft-protocol=2"], "raft_protocol 2"),
    ] {
        let (code, _, err) = cli(args);
        assert_eq!((code, err.lines().count()), (1, 1), "{args:?}: {err}");
        assert!(err.starts_with("error: ") && err.contains(said), "{args:?}: {err}");
    }
    let (code, _, err) = cli(&["members", "-bogus"]);
    assert_eq!(code, 1);
    assert!(err.contains("flag provided but not defined: -bogus"), "{err}");
    let (code, _, err) = cli(&["members", "-http-addr=127.0.0.1:1"]);
    assert_eq!(code, 1);
    assert!(err.contains("127.0.0.1:1"), "{err}");
}

/// Starts an agent that is ready for sessions.
fn dev() -> (tempfile::TempDir, Muster) {
    dev_with(&[])
}

/// Like [`dev`], for requests and commands in a namespace.
fn dev_in(namespace: Option<&str>) -> (tempfile::TempDir, Muster) {
    let (dir, dev) = dev();
    (dir, dev.enter(namespace))
}

/// Like [`dev`], but starts the agent with additional arguments.
fn dev_with(args: &[&str]) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dev = Muster::dev(dir.path(), &network.ip(1), &[&["-node=n"], args].concat());
    dev.wait_for_leader();
    eventually("serfHealth of the own node", || {
        let checks = dev.json("/v1/health/node/n");
        if checks[0]["CheckID"] == "serfHealth" { Ok(()) } else { Err(checks.to_string()) }
    });
    (dir, dev)
}

/// Starts an agent whose ACLs allow nothing without a token, and waits until it accepts files.
fn dev_with_acls(root: &str, args: &[&str]) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let tokens = format!("tokens {{ initial_management = {root:?} agent = {root:?} }}");
    let acl = format!("-hcl=acl {{ enabled = true default_policy = \"deny\" {tokens} }}");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[&[&*acl], args].concat());
    dev.wait_for_leader();
    AppClient::of(&dev).with("X-Consul-Token", root).wait_until_ready();
    (dir, dev)
}

/// Runs a command against this agent. `words` is the command's name, `rest` its flags and
/// arguments.
fn run(dev: &Muster, words: &[&str], rest: &[&str]) -> (i32, String, String) {
    dev.command(words, rest)
}

#[test]
fn mistyped_command_is_named_with_the_one_that_was_meant() {
    for (args, code, said) in [
        (&["membres"][..], 127, "unknown command \"membres\"; did you mean \"members\"?\n"),
        (&["bogus"], 127, "unknown command \"bogus\"; see muster -help\n"),
        (
            &["peering", "list"],
            127,
            "command \"peering\" is not supported: Muster does not have cluster peering\n",
        ),
        (&["kv", "gte", "x"], 1, "unknown command \"kv gte\"; did you mean \"kv get\"?\n"),
        (
            &["operator", "raft", "list"],
            1,
            "unknown command \"operator raft list\"; did you mean \"operator raft list-peers\"?\n",
        ),
    ] {
        assert_eq!(cli(args), (code, String::new(), said.to_owned()), "{args:?}");
    }
    let (code, out, err) = cli(&["kv"]);
    assert_eq!((code, out.as_str()), (1, ""), "a script takes no help for a value");
    assert!(err.starts_with("Usage: muster kv <command>"), "{err}");
}

#[test]
fn version_is_what_clients_check() {
    let (code, out, _) = cli(&["version", "-format=json"]);
    assert_eq!(code, 0);
    let version: Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(version["Version"], "1.21.4");
    assert_eq!(version["MusterVersion"], env!("CARGO_PKG_VERSION"));
    assert_eq!(cli(&["--version"]).0, 0);
}

#[test]
fn commands_do_what_they_say() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dev = Muster::dev(dir.path(), &network.ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let address = format!("-http-addr={}", dev.address());
    let run = |words: &[&str], rest: &[&str]| {
        let mut args = words.to_vec();
        args.push(&address);
        args.extend(rest);
        cli(&args)
    };
    assert_eq!(
        run(&["kv", "put"], &["a/b", "hello"]),
        (0, "Success! Data written to: a/b\n".into(), String::new())
    );
    assert_eq!(run(&["kv", "get"], &["a/b"]).1, "hello\n");
    assert_eq!(run(&["kv", "get"], &["-keys", "a"]).1, "a/\n");
    assert_eq!(run(&["kv", "get"], &["-recurse", "a"]).1, "a/b:hello\n");
    let (_, detailed, _) = run(&["kv", "get"], &["-detailed", "a/b"]);
    assert!(
        detailed.contains("LockIndex        0") && detailed.contains("Session          -"),
        "{detailed}"
    );
    let (code, _, err) = run(&["kv", "put"], &["-cas", "-modify-index=0", "a/b", "x"]);
    assert_eq!(code, 1);
    assert_eq!(
        err,
        "Error! Did not write to a/b: CAS performed with index=0 and key already exists.\n"
    );
    let exported = run(&["kv", "export"], &["a/"]).1;
    let text =
        "[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"aGVsbG8=\"\n\t}\n]\n";
    assert_eq!(exported, text);
    assert_eq!(run(&["kv", "export"], &["none/"]).1, "[]\n");
    let imported = run(&["kv", "import"], &["-prefix=copy", &exported]);
    assert_eq!(imported, (0, "Imported: copy/a/b\n".into(), String::new()));
    assert_eq!(run(&["kv", "get"], &["copy/a/b"]).1, "hello\n");
    let broken = r#"[{"key": "x", "value": "eA=="}, {"key": "y", "value": "!"}]"#;
    assert_eq!(run(&["kv", "import"], &[broken]).0, 1);
    assert_eq!(run(&["kv", "get"], &["x"]).0, 1, "nothing is written of what is broken");
    assert_eq!(run(&["kv", "delete"], &["a/b"]).1, "Success! Deleted key: a/b\n");
    let (code, _, err) = run(&["kv", "get"], &["a/b"]);
    assert_eq!(code, 1);
    assert!(err == "Error! No key exists at: a/b\n", "{err}");

    let file = dir.path().join("web.json");
    std::fs::write(
        &file,
        r#"{"service": {"name": "web", "port": 80, "tags": ["v1"], "check": {"ttl": "30s"}}}"#,
    )
    .expect("written");
    let file = file.display().to_string();
    assert_eq!(run(&["services", "register"], &[&file]).1, "Registered service: web\n");
    assert_eq!(run(&["services", "register"], &["-name=db", "-port=5432", "-tag=x"]).0, 0);
    eventually("the catalog has them", || {
        let out = run(&["catalog", "services"], &["-tags"]).1;
        if out == "consul\ndb          x\nweb         v1\n" { Ok(()) } else { Err(out) }
    });
    assert_eq!(run(&["services", "deregister"], &["-id=db"]).1, "Deregistered service: db\n");
    assert_eq!(run(&["services", "deregister"], &[&file]).1, "Deregistered service: web\n");
    assert_eq!(run(&["catalog", "datacenters"], &[]).1, "dc1\n");
    let nodes = run(&["catalog", "nodes"], &[]).1;
    assert!(nodes.starts_with("Node  ID") && nodes.contains(&dev.ip), "{nodes}");
    let members = run(&["members"], &[]).1;
    assert!(members.contains("alive") && members.contains("server"), "{members}");
    assert_eq!(run(&["members"], &["-status=failed"]).0, 2);
    assert_eq!(run(&["members"], &["-status=^(al|le)"]).0, 0);
    let detailed = run(&["members"], &["-detailed"]).1;
    assert!(detailed.contains("Tags") && detailed.contains("role=consul"), "{detailed}");
    let peers = run(&["operator", "raft", "list-peers"], &[]).1;
    assert!(peers.contains("leader") && peers.contains("true"), "{peers}");
    let info = run(&["info"], &[]).1;
    assert!(info.contains("raft:") && info.contains("\tstate = Leader"), "{info}");
    assert_eq!(run(&["reload"], &[]).1, "Configuration reload triggered\n");
    assert_eq!(run(&["leave"], &[]).1, "Graceful leave complete\n");
}

#[test]
fn the_environment_says_which_agent_is_asked() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dev = Muster::dev(dir.path(), &network.ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let (right, wrong) = (format!("http://{}", dev.address()), "127.0.0.1:1");
    let asked = |variables: &[(&str, &str)]| cli_with(variables, &["catalog", "datacenters"]);
    assert_eq!(asked(&[("CONSUL_HTTP_ADDR", &right)]).0, 0);
    assert_eq!(asked(&[("MUSTER_HTTP_ADDR", &right), ("CONSUL_HTTP_ADDR", wrong)]).0, 0);
    assert_eq!(asked(&[("MUSTER_HTTP_ADDR", wrong), ("CONSUL_HTTP_ADDR", &right)]).0, 1);
    let flag = format!("-http-addr={right}");
    assert_eq!(cli_with(&[("MUSTER_HTTP_ADDR", wrong)], &["catalog", "nodes", &flag]).0, 0);
}

#[test]
fn registering_tags_that_dns_cannot_query_causes_a_warning() {
    let (_dir, dev) = dev();
    let log = || std::fs::read_to_string(&dev.log).expect("the log");
    let said = "tags that cannot be queried over DNS: \"a=1\"";
    let (code, _, err) = run(&dev, &["services", "register"], &["-name=web", "-tag=a=1", "-tag=b"]);
    assert!(code == 0 && err.contains(said), "{err}");
    dev.put("/v1/agent/service/register", r#"{"Name": "db", "Tags": ["a=1"]}"#);
    eventually("the agent logs it for both", || match log().matches(said).count() {
        2 => Ok(()),
        _ => Err(log()),
    });
    dev.put("/v1/agent/service/register", r#"{"Name": "db", "Tags": ["a=1"]}"#);
    dev.put("/v1/agent/service/register", r#"{"Name": "last", "Tags": ["c=1"]}"#);
    eventually("the agent logs the last one", || match log().contains("\"c=1\"") {
        true => Ok(()),
        false => Err(log()),
    });
    assert_eq!(log().matches(said).count(), 2, "a known service causes no further warning");
}

#[test]
fn files_of_windows_editors_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        let text = format!("\u{feff}{text}\r\n");
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&path, bytes).expect("written");
        path.display().to_string()
    };
    let (address, token) = (format!("-http-addr={}", dev.address()), file("token", "secret"));
    let definition = file("web.json", r#"{"Name": "web", "Service": {"Service": "web"}}"#);
    let (token, definition) = (format!("-token-file={token}"), format!("@{definition}"));
    let (code, _, err) = cli(&["query", "put", &address, &token, &definition]);
    assert_eq!(code, 0, "{err}");
    assert_eq!(dev.json("/v1/query")[0]["Name"], "web");
}

#[test]
fn validate_finds_data_that_prevents_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, data) = (dir.path().join("a.json"), dir.path().join("data"));
    let id = "40e4a748-2192-161a-0510-9bf59fe950b5";
    let config = serde_json::json!({"data_dir": data, "bind_addr": "127.0.0.1"});
    let with_id = serde_json::json!({"data_dir": data, "bind_addr": "127.0.0.1", "node_id": id});
    for (name, content, config, said) in [
        ("checkpoint-signature", "x", &config, "holds the data of a Consul agent"),
        ("node-id", "half", &config, "node-id is damaged"),
        ("retired-ids", id, &with_id, "was retired"),
    ] {
        std::fs::create_dir(&data).expect("made");
        std::fs::write(data.join(name), content).expect("written");
        std::fs::write(&file, config.to_string()).expect("written");
        let (code, _, err) = cli(&["validate", &file.display().to_string()]);
        assert!(code == 1 && err.contains(said), "{name}: {err}");
        let files = std::fs::read_dir(&data).expect("a directory").count();
        assert_eq!(files, 1, "validate writes nothing");
        std::fs::remove_dir_all(&data).expect("removed");
    }
    assert_eq!(cli(&["validate", &file.display().to_string()]).0, 0);
    assert!(!data.exists(), "validate does not create the directory");
}

#[test]
fn validate_warns_of_cluster_ports_that_others_reach() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("a.json");
    let shown = file.display().to_string();
    let write = |text: &str| std::fs::write(&file, text).expect("written");
    write(r#"{"data_dir": "/none", "bind_addr": "10.0.0.1"}"#);
    let (code, out, err) = cli(&["validate", &shown]);
    assert_eq!((code, out.as_str()), (0, "Configuration is valid!\n"));
    assert_eq!((err.lines().count(), err.contains("neither encrypted")), (1, true), "{err}");
    write(r#"{"data_dir": "/none", "bind_addr": "127.0.0.1"}"#);
    assert_eq!(cli(&["validate", &shown]).2, "");
    write(r#"{"data_dir": "/none", "bind_addr": "127.0.0.1", "ports": {"htp": 1}}"#);
    let (code, _, err) = cli(&["validate", &shown]);
    assert!(code == 1 && err.contains("ports.htp"), "{err}");
}
