//! Tests the commands for the maintenance of a node: `maint`, `monitor` and `debug`.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use support::process::BackgroundProcess;

use crate::{cli, dev, dev_with, eventually, run};

const SOON: Duration = Duration::from_secs(30);
/// A token that must not appear in any output.
const SECRET: &str = "b7c1d0f2-5a43-4c8e-9e21-6f0a3d9c8b54";
/// A gossip key that must not appear either.
const KEY: &str = "Nx1pXvVJbC5aS0nZ2mC3Qy9oT4kD6wRrU8eLhG7fB0E=";

#[test]
fn node_and_service_are_out_of_use_during_maintenance() {
    let (_dir, dev) = dev();
    dev.put("/v1/agent/service/register", r#"{"Name": "web", "ID": "web-1"}"#);
    let maint = |args: &[&str]| run(&dev, &["maint"], args);
    let done = |text: &str| (0, format!("{text}\n"), String::new());
    let instances = |count: usize| {
        eventually("the catalog has the change", || {
            match dev.json("/v1/health/service/web?passing").as_array().map(Vec::len) {
                Some(found) if found == count => Ok(()),
                found => Err(format!("{found:?}")),
            }
        });
    };
    instances(1);
    assert_eq!(maint(&[]), (0, String::new(), String::new()));
    let enabled = maint(&["-enable", "-reason=new disk"]);
    assert_eq!(enabled, done("Node maintenance is now enabled"));
    instances(0);
    let service = maint(&["-enable", "-service=web-1"]);
    assert_eq!(service, done("Service maintenance is now enabled for \"web-1\""));
    let (code, out, _) = maint(&[]);
    let node = "Node:\n  Name:   n\n  Reason: new disk\n\nService:\n  ID:     web-1\n  Reason: ";
    assert!(code == 0 && out.starts_with(node), "{out}");
    assert_eq!(maint(&["-disable"]), done("Node maintenance is now disabled"));
    let service = maint(&["-disable", "-service=web-1"]);
    assert_eq!(service, done("Service maintenance is now disabled for \"web-1\""));
    instances(1);
    for (args, said) in [
        (&["-enable", "-disable"][..], "Only one of -enable or -disable may be provided\n"),
        (&["-reason=x"], "Reason may only be provided with -enable\n"),
        (&["-service=web-1"], "Service requires either -enable or -disable\n"),
    ] {
        assert_eq!(maint(args), (1, String::new(), said.to_owned()), "{args:?}");
    }
    for (args, said) in [
        (&["-enable", "-node=n", "-service="][..], "-service is empty"),
        (&["-enable", "-service-name="], "-service-name is empty"),
        (&["-service-name=web"], "-service-name needs -enable or -disable"),
        (&["-enable", "-list"], "-list changes nothing"),
        (&["-enable", "-node=n", "-service=web"], "-service-name takes a name"),
        (&["-enable", "-service-name=none"], "sees no such instance"),
    ] {
        let (code, _, error) = maint(args);
        assert!(code == 1 && error.contains(said), "{args:?}: {error}");
    }
    instances(1);
    let (code, _, error) = maint(&["-enable", "-service=none"]);
    assert!(code == 1 && error.starts_with("Error enabling service maintenance: "), "{error}");
}

#[test]
fn agent_without_the_route_for_drains_must_be_upgraded() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = format!("-http-addr={}", listener.local_addr().expect("bound"));
    support::thread(move || {
        for mut socket in listener.incoming().flatten() {
            let mut start = [0; 26];
            let _ = socket.read_exact(&mut start);
            let (status, body) = if &start == b"GET /v1/catalog/instances/" {
                (200, r#"[{"Node": "a", "ServiceID": "web"}, {"Node": "b", "ServiceID": "web"}]"#)
            } else {
                (404, "Invalid URL path: not a recognized HTTP API endpoint\n")
            };

            let head = format!("Connection: close\r\nContent-Length: {}", body.len());
            let _ = write!(socket, "HTTP/1.1 {status} \r\n{head}\r\n\r\n{body}");
            // Closing a socket with unread bytes would reset the connection.
            let _ = socket.read_to_end(&mut Vec::new());
        }
    });

    let (code, out, error) = cli(&["maint", &address, "-enable", "-service-name=web"]);
    assert_eq!((code, &*out, error.matches("upgrade this agent").count()), (1, "", 1), "{error}");
}

#[test]
fn monitor_shows_more_than_the_log_of_the_agent_but_no_secrets() {
    let (dir, mut dev) = dev();
    let (address, token) = (format!("-http-addr={}", dev.address()), format!("-token={SECRET}"));
    let file = |name: &str| dir.path().join(name);
    let start = |name: &str, args: &[&str]| {
        BackgroundProcess::with_stdout_file(
            &[&["monitor", &address, &token], args].concat(),
            &file(name),
        )
    };
    let read = |name: &str| std::fs::read_to_string(file(name)).expect("the output");
    let text = start("text", &["-log-level=trace"]);
    let lines = start("json", &["-log-level=debug", "-log-json"]);
    let mut count = 0;
    eventually("both show that a service was registered", || {
        count += 1;
        let path = format!("/v1/agent/service/register?token={SECRET}");
        dev.put(&path, json!({"Name": format!("web-{count}")}).to_string());
        match (read("text").contains("[DEBUG]"), read("json").lines().count()) {
            (true, 1..) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    text.signal(libc::SIGINT);
    assert_eq!(text.end(SOON), (0, String::new(), String::new()));
    assert!(!read("text").contains(SECRET), "{}", read("text"));
    let log = std::fs::read_to_string(&dev.log).expect("the log");
    assert!(!log.contains("[DEBUG]"), "the log of the agent keeps its level");
    dev.signal(libc::SIGTERM);
    dev.wait(SOON);
    let (code, _, error) = lines.end(SOON);
    assert!(code == 1 && error.starts_with("Remote side ended the monitor!"), "{code} {error}");
    for line in read("json").lines() {
        let line: Value = serde_json::from_str(line).expect("JSON");
        assert!(line["@level"].is_string() && line["@message"].is_string(), "{line}");
    }
    let (code, _, error) = cli(&["monitor", &address]);
    assert!(code == 1 && error.starts_with("Error starting monitor: "), "{error}");
}

#[test]
fn debug_packs_what_it_has_collected_without_secrets() {
    let (encrypt, tokens) =
        (format!("-encrypt={KEY}"), format!("-hcl=acl {{ tokens {{ agent = {SECRET:?} }} }}"));
    let (dir, dev) = dev_with(&[&encrypt, &tokens]);
    // The log is collected in full detail while this check runs.
    let url = format!("http://user:{SECRET}@{}/v1/none?key={SECRET}", dev.address());
    let check = json!({"Name": "web", "HTTP": url, "Header": {"Authorization": [SECRET]},
        "Interval": "1s"});
    dev.put("/v1/agent/check/register", check.to_string());
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (address, token) = (format!("-http-addr={}", dev.address()), format!("-token={SECRET}"));
    let output = format!("-output={}", path("all"));
    let all = BackgroundProcess::start(&["debug", &address, &token, &output]);
    eventually("it collects the log and a profile", || {
        let log = std::fs::read_to_string(dir.path().join("all/consul.log")).unwrap_or_default();
        let has_profile = dir.path().join("all/profile.json").exists();
        if log.contains("check=web") && has_profile { Ok(()) } else { Err(log) }
    });
    all.signal(libc::SIGINT);
    let (code, out, error) = all.end(SOON);
    let saved = format!("Saved debug archive: {}.tar.gz\n", path("all"));
    assert!(code == 0 && out.ends_with(&saved), "{out}{error}");
    let unpacked = Command::new("tar")
        .args(["-xvzf", &path("all.tar.gz"), "-C", &path("")])
        .output()
        .expect("tar runs");
    let names = String::from_utf8_lossy(&unpacked.stdout).into_owned();
    for name in ["agent", "host", "index", "members", "metrics", "profile", "raft"] {
        assert!(names.contains(&format!("all/{name}.json\n")), "{name} in {names}");
    }
    for file in std::fs::read_dir(dir.path().join("all")).expect("the files") {
        let file = file.expect("a file").path();
        let text = std::fs::read_to_string(&file).expect("text");
        assert!(!text.contains(SECRET) && !text.contains(KEY), "{}: {text}", file.display());
    }
    let index = std::fs::read(path("all/index.json")).expect("the index");
    let index: Value = serde_json::from_slice(&index).expect("JSON");
    assert_eq!((&index["Interval"], &index["AgentVersion"]), (&json!("30s"), &json!("1.21.4")));

    // Without logs and metrics, there is nothing to wait for.
    let output = format!("-output={}", path("few"));
    let few = ["debug", &address, &output, "-capture=host", "-archive=false"];
    let (code, out, error) = cli(&few);
    assert!(code == 0 && out.contains("Capture: 'host'"), "{out}{error}");
    assert!(
        dir.path().join("few/host.json").exists() && !dir.path().join("few/agent.json").exists()
    );
    let (code, _, error) = cli(&few);
    assert!(code == 1 && error.contains("output directory already exists"), "{error}");
}
