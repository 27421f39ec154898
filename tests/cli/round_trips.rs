//! Commands that read many files or keys do not wait for a round trip for each of them.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::process::cli;
use support::{Muster, Network, PATIENCE, thread};

/// Number of files, and of keys.
const ITEMS: usize = 70;
/// Number of reads that must be under way at once.
const AT_ONCE: usize = 16;

/// Counts the reads that a relay has received, and holds them until there are [`AT_ONCE`].
#[derive(Default)]
struct ReadGate {
    count: Mutex<usize>,
    changed: Condvar,
}

impl ReadGate {
    /// Fails if the further reads do not come while this one waits.
    fn pass(&self) -> io::Result<()> {
        let mut count = self.count.lock().expect("no panic");
        *count += 1;
        self.changed.notify_all();

        let waited = self.changed.wait_timeout_while(count, PATIENCE, |count| *count < AT_ONCE);
        match waited.expect("no panic").1.timed_out() {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(()),
        }
    }
}

/// Copies one connection. Requests whose path begins with `held` pass the gate first.
fn relay(mut client: TcpStream, agent: &str, held: &str, gate: &ReadGate) -> io::Result<()> {
    let mut server = TcpStream::connect(agent)?;
    let mut from_server = server.try_clone()?;
    let mut to_client = client.try_clone()?;
    drop(thread(move || {
        _ = io::copy(&mut from_server, &mut to_client);
        _ = to_client.shutdown(Shutdown::Both);
    }));

    let mut buffer = [0; 4_096];
    while let Ok(length @ 1..) = client.read(&mut buffer) {
        if buffer.starts_with(format!("GET {held}").as_bytes()) && gate.pass().is_err() {
            break;
        }
        server.write_all(&buffer[..length])?;
    }
    server.shutdown(Shutdown::Both)
}

/// Runs a command through a relay. Returns its output, and the number of its reads below `held`.
fn run_at_distance(
    dev: &Muster,
    held: &'static str,
    words: [&str; 2],
    rest: &[&str],
) -> (String, usize) {
    let listener = TcpListener::bind((dev.ip.as_str(), 0)).expect("a free port");
    let address = format!("-http-addr={}", listener.local_addr().expect("bound"));
    let gate = Arc::new(ReadGate::default());
    let shared = (dev.address(), Arc::clone(&gate));
    drop(thread(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let (agent, gate) = shared.clone();
            drop(thread(move || relay(client, &agent, held, &gate)));
        }
    }));

    let (code, out, err) = cli(&[&words[..], &[&address], rest].concat());
    assert_eq!(code, 0, "{words:?}: {err}");
    (out, *gate.count.lock().expect("no panic"))
}

#[test]
fn files_and_their_lists_are_read_several_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    let api = AppClient::of(&dev);
    dev.wait_for_leader();
    api.wait_until_ready();
    let file = |n| json!({"App": format!("app{}", n % 35), "Name": format!("f{n}"), "Content": format!("{n}")});
    api.put("batch", json!({"Files": Value::from_iter((0..ITEMS).map(file))}).to_string());

    for (folder, held, reads) in
        [("a", "/v1/appconfig/file/", ITEMS), ("b", "/v1/appconfig/files/", 35)]
    {
        let root = dir.path().join(folder);
        let path = root.to_str().expect("text");
        assert_eq!(run_at_distance(&dev, held, ["appconfig", "export"], &[path]).1, reads);
        for n in 0..ITEMS {
            let content = std::fs::read_to_string(root.join(format!("app{}/f{n}", n % 35)));
            assert_eq!(content.expect("exported"), n.to_string());
        }

        std::fs::write(root.join("app7/f42"), "other").expect("written");
        let (out, count) =
            run_at_distance(&dev, held, ["appconfig", "import"], &["-dry-run", path]);
        assert!(out.contains("-42\n") && out.ends_with("1 of 70 files would change\n"), "{out}");
        assert_eq!(count, reads);
    }
}

#[test]
fn keys_of_a_template_are_read_several_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    dev.wait_for_leader();
    for n in 0..ITEMS {
        dev.put(&format!("/v1/kv/k{n}"), format!("{n},"));
    }
    let template = dir.path().join("keys.tpl");
    let text: String = (0..ITEMS).map(|n| format!("{{{{ key \"k{n}\" }}}}")).collect();
    std::fs::write(&template, text).expect("written");

    let found = run_at_distance(
        &dev,
        "/v1/kv/",
        ["template", "render"],
        &[template.to_str().expect("text")],
    );
    assert_eq!(found, ((0..ITEMS).map(|n| format!("{n},")).collect(), ITEMS));
}
