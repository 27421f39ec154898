//! A real HAProxy follows a prepared query, while its datacenter is drained and a machine reboots.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use support::process::signal;
use support::{Muster, Network, eventually, http, installed, thread};

use super::{maint, shut_down, wait_for_counts};
use crate::federation::Federation;

/// Without retries and checks of its own, HAProxy passes on each failure of an instance.
const TEMPLATE: &str = r#"defaults
    mode tcp
    retries 0
    timeout connect 30s
    timeout client 30s
    timeout server 30s
listen web
    bind ADDRESS
{{- range query "web" }}
    server {{ .Node }} {{ .Address }}:{{ .Port }}
{{- end }}
"#;

struct HaProxy(Child);

impl HaProxy {
    fn start(dir: &Path) -> Self {
        let mut command = Command::new(installed("haproxy"));
        command.arg("-W").arg("-f").arg(dir.join("haproxy.cfg")).arg("-p").arg(dir.join("pid"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Self(command.spawn().expect("HAProxy starts"))
    }
}

impl Drop for HaProxy {
    fn drop(&mut self) {
        // Unlike SIGKILL, this signal also ends the workers.
        signal(self.0.id(), libc::SIGTERM);
        let _ = self.0.wait();
    }
}

/// Starts an instance that answers with its name, and registers it without a check. So only a drain keeps
/// calls away from it. While the returned flag is set, it fails all requests.
fn instance(agent: &Muster, name: &'static str) -> Arc<AtomicBool> {
    let listener = TcpListener::bind((agent.ip.as_str(), 0)).expect("bound");
    let port = listener.local_addr().expect("an address").port();
    let is_down = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_down);
    thread(move || {
        for mut stream in listener.incoming().flatten().filter(|_| !flag.load(Ordering::SeqCst)) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ = write!(stream, "HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\n{name}");
        }
    });

    agent.wait_for_leader();
    agent.put("/v1/agent/service/register", json!({"Name": "web", "Port": port}).to_string());
    is_down
}

/// Starts two datacenters. The client agent of the first one keeps HAProxy's file current.
fn start_datacenters(dir: &Path, network: Network, listen: &str) -> Federation {
    let pid = dir.join("pid").display().to_string();
    let template = json!({
        "contents": TEMPLATE.replace("ADDRESS", listen),
        "destination": dir.join("haproxy.cfg"),
        "command": format!("test ! -s {pid} || kill -USR2 $(cat {pid})"),
    });
    let file = dir.join("balancer.json");
    std::fs::write(&file, json!({"template": template}).to_string()).expect("written");

    let settings = format!("-config-file={}", file.display());
    Federation::start_as(&[1, 1], network, |n, it| if n == 3 { it.argument(&settings) } else { it })
}

#[test]
fn datacenter_is_evacuated_and_a_drained_machine_reboots_without_a_failed_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let listen = format!("{}:8080", network.ip(3));
    let both = start_datacenters(dir.path(), network, &listen);
    let desk = &both.servers[0][0];
    let mut first = Muster::client(dir.path(), &both.network, 11);
    let second = Muster::client(dir.path(), &both.network, 12);
    let is_first_down = instance(&first, "a");
    let is_second_down = instance(&second, "b");
    instance(&both.servers[1][0], "z");
    wait_for_counts(desk, "web", (2, 2));
    wait_for_counts(desk, "web?dc=dc2", (1, 1));

    let (code, _, error) =
        desk.command(&["query", "put"], &["-name=web", "-service=web", "-failover=dc2"]);
    assert_eq!(code, 0, "{error}");
    eventually("the file names the instances", || {
        let text = std::fs::read_to_string(dir.path().join("haproxy.cfg")).unwrap_or_default();
        if text.contains("c11") && text.contains("c12") { Ok(()) } else { Err(text) }
    });
    let _haproxy = HaProxy::start(dir.path());
    eventually("HAProxy listens", || http(&listen, "GET", "/", b""));

    // The client records the instance that has answered, or else what went wrong.
    let answers = Arc::new(Mutex::new(Vec::new()));
    let is_done = Arc::new(AtomicBool::new(false));
    let client = thread({
        let answers = Arc::clone(&answers);
        let is_done = Arc::clone(&is_done);
        move || {
            while !is_done.load(Ordering::SeqCst) {
                let answer = http(&listen, "GET", "/", b"").map_or_else(|it| it, |it| it.text());
                rt::lock(&answers).push(answer);
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    });
    let until_served_by = |names: &[&str]| {
        let start = rt::lock(&answers).len();
        eventually(&format!("{names:?} get the requests"), || {
            let answers = rt::lock(&answers);
            let last = answers[start..].last_chunk::<50>().ok_or("too few requests")?;
            let seen: BTreeSet<&str> = last.iter().map(String::as_str).collect();
            if seen.iter().eq(names) { Ok(()) } else { Err(format!("{seen:?}")) }
        });
    };
    until_served_by(&["a", "b"]);

    maint(desk, &["-enable", "-service-name=web", "-reason=evacuation"]);
    until_served_by(&["z"]);
    is_first_down.store(true, Ordering::SeqCst);
    is_second_down.store(true, Ordering::SeqCst);

    maint(desk, &["-enable", "-node=c11", "-reason=new disk"]);
    shut_down(&mut first);
    wait_for_counts(desk, "web", (1, 0));
    first.start();
    wait_for_counts(desk, "web", (2, 0));
    until_served_by(&["z"]);

    // The datacenter returns before the program on the rebooted machine is ready.
    is_second_down.store(false, Ordering::SeqCst);
    maint(desk, &["-disable", "-service-name=web"]);
    until_served_by(&["b"]);
    is_first_down.store(false, Ordering::SeqCst);
    maint(&first, &["-disable"]);
    until_served_by(&["a", "b"]);

    is_done.store(true, Ordering::SeqCst);
    client.join().expect("the client has not panicked");
    let answers = rt::lock(&answers);
    let failures: Vec<&String> = answers.iter().filter(|answer| answer.len() != 1).collect();
    assert!(failures.is_empty(), "of {} requests, these failed: {failures:?}", answers.len());
}
