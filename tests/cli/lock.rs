//! Tests `lock`: several processes at once, and the ways in which they can end.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use support::process::{BackgroundProcess, Cluster, cli, program, signal};
use support::{PATIENCE, now};

use crate::{Muster, dev, dev_in, eventually, run};

/// Values of the field `Flags` that Consul's clients set on the keys of locks and semaphores.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

fn start(dev: &Muster, flags: &[&str], prefix: &str, script: &str) -> BackgroundProcess {
    dev.start_command(&["lock"], &[flags, &[prefix, script]].concat())
}

#[track_caller]
fn wait_for(file: &Path) -> String {
    eventually(&format!("{} is written", file.display()), || {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        if text.ends_with('\n') { Ok(text.trim().to_owned()) } else { Err(text) }
    })
}

fn nothing_is_left(dev: &Muster, prefix: &str) {
    assert_eq!(dev.get(&format!("/v1/kv/{prefix}?recurse")).status, 404);
    assert_eq!(dev.json("/v1/session/list"), json!([]));
}

support::test_in_namespaces!(
    a_lock_runs_one_program_at_a_time,
    a_semaphore_limits_the_number_of_running_programs,
    keys_have_the_layout_of_other_clients,
    waiting_for_a_lock_can_have_a_timeout,
    a_program_ends_with_its_lock,
    a_program_ends_when_no_server_can_confirm_its_lock,
    the_lock_of_a_killed_holder_can_be_acquired_again,
    a_lock_survives_the_loss_of_the_leader,
);

fn a_lock_runs_one_program_at_a_time(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let (held, done) = (dir.path().join("held"), dir.path().join("done"));
    let (held, shown) = (held.display(), done.display());
    let script = format!("mkdir {held} && sleep 0.1 && rmdir {held} && echo x >>{shown}");
    let all: Vec<BackgroundProcess> =
        (0..5).map(|_| start(&dev, &["-child-exit-code"], "p", &script)).collect();
    for one in all {
        assert_eq!(one.end(PATIENCE), (0, String::new(), String::new()));
    }
    assert_eq!(std::fs::read_to_string(&done).expect("written"), "x\n".repeat(5));
    nothing_is_left(&dev, "p");
}

fn a_semaphore_limits_the_number_of_running_programs(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let (seat, done) = (dir.path().join("seat"), dir.path().join("done"));
    let script = format!(
        "for s in 1 2; do if mkdir {0}$s 2>/dev/null; then sleep 0.2; rmdir {0}$s; echo x >>{1}; \
         exit 0; fi; done; exit 9",
        seat.display(),
        done.display()
    );
    let flags = ["-n=2", "-child-exit-code"];
    let all: Vec<BackgroundProcess> = (0..5).map(|_| start(&dev, &flags, "p/", &script)).collect();
    for one in all {
        assert_eq!(one.end(PATIENCE), (0, String::new(), String::new()));
    }
    assert_eq!(std::fs::read_to_string(&done).expect("written"), "x\n".repeat(5));
    nothing_is_left(&dev, "p");
}

fn keys_have_the_layout_of_other_clients(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let up = dir.path().join("up");
    let script = |file: &Path| {
        let facts = "$MUSTER_LOCK_KEY,$MUSTER_LOCK_INDEX,$MUSTER_LOCK_SESSION,$CONSUL_LOCK_HELD";
        format!("echo {facts},$MUSTER_LOCK_FENCE >{}; sleep 600", file.display())
    };
    let lock = start(&dev, &[], "/one//lock/", &script(&up));
    let facts = wait_for(&up);
    let entry = dev.json("/v1/kv/one/lock/.lock")[0].clone();
    assert_eq!((&entry["Flags"], &entry["LockIndex"]), (&json!(LOCK_FLAGS), &json!(1)));
    let session = entry["Session"].as_str().expect("locked").to_owned();
    let fence = &entry["ModifyIndex"];
    assert_eq!(facts, format!("one/lock/.lock,1,{session},true,{fence}"));
    let made = dev.json(&format!("/v1/session/info/{session}"))[0].clone();
    assert_eq!((&made["TTL"], &made["Behavior"]), (&json!("15s"), &json!("release")));
    let name = made["Name"].as_str().expect("a name");
    assert!(name.starts_with("Consul lock for 'echo ") && name.ends_with("' at 'one//lock/'"));
    // A key cannot be both a lock and a semaphore.
    let (code, _, err) = run(&dev, &["lock"], &["-n=2", "one/lock", "true"]);
    let said = "Lock acquisition failed: Existing key does not match semaphore use\n";
    assert_eq!((code, err.as_str()), (1, said));
    lock.signal(libc::SIGTERM);
    assert_eq!(lock.end(PATIENCE).0, 0);

    let up = dir.path().join("up2");
    let semaphore = start(&dev, &["-n=2", "-name=mine"], "some", &script(&up));
    let facts = wait_for(&up);
    let session = dev.json("/v1/session/list")[0].clone();
    assert_eq!((&session["Name"], &session["Behavior"]), (&json!("mine"), &json!("delete")));
    let id = session["ID"].as_str().expect("an id");
    assert_eq!(facts, format!("some/.lock,,{id},true,"));
    let entry = dev.json("/v1/kv/some/.lock")[0].clone();
    assert_eq!((&entry["Flags"], &entry["Session"]), (&json!(SEMAPHORE_FLAGS), &json!(null)));
    let document = dev.get("/v1/kv/some/.lock?raw").text();
    assert_eq!(document, format!(r#"{{"Limit":2,"Holders":{{"{id}":true}}}}"#));
    let contender = dev.json(&format!("/v1/kv/some/{id}"))[0].clone();
    assert_eq!((&contender["Flags"], &contender["Session"]), (&json!(SEMAPHORE_FLAGS), &json!(id)));
    for (flag, said) in [
        ("-n=3", "Lock acquisition failed: semaphore limit conflict (lock: 2, local: 3)\n"),
        ("-n=1", "Lock acquisition failed: Existing key does not match lock use\n"),
    ] {
        let (code, _, err) = run(&dev, &["lock"], &[flag, "some", "true"]);
        assert_eq!((code, err.as_str()), (1, said));
    }
    semaphore.signal(libc::SIGINT);
    assert_eq!(semaphore.end(PATIENCE).0, 0);
    nothing_is_left(&dev, "some");
}

#[test]
fn exit_codes_and_texts() {
    let (_dir, dev) = dev();
    let lock = |rest: &[&str]| run(&dev, &["lock"], rest);
    let failed = "Error running handler: exit status 3\n";
    assert_eq!(lock(&["p", "exit 3"]), (0, String::new(), failed.to_owned()));
    assert_eq!(lock(&["-child-exit-code", "p", "exit 3"]), (2, String::new(), failed.to_owned()));
    assert_eq!(lock(&["p", "echo", "$((1+1))", "x  y"]).1, "2 x y\n");
    assert_eq!(lock(&["-shell=false", "p", "--", "echo", "$((1+1))"]).1, "$((1+1))\n");
    assert_eq!(lock(&["p", "cat; echo end"]).1, "end\n", "the program reads nothing");
    let (code, _, err) = lock(&["-shell=false", "-child-exit-code", "p", "/none/program"]);
    assert!(code == 2 && err.starts_with("Error starting handler: /none/program: "), "{err}");
    let mut child = std::process::Command::new(program())
        .args(["lock", &format!("-http-addr={}", dev.address()), "-pass-stdin", "p", "tr a b"])
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .expect("the program runs");
    child.stdin.take().expect("a pipe").write_all(b"banana").expect("written");
    assert_eq!(child.wait_with_output().expect("its end").stdout, b"bbnbnb");
    let (_, out, _) = lock(&["-verbose", "p", "true"]);
    let said = [
        "Setting up lock at path: p/.lock",
        "Attempting lock acquisition",
        "Starting handler",
        "Child terminated, releasing lock",
        "Cleanup succeeded",
    ];
    assert_eq!(out.lines().collect::<Vec<_>>(), said);
    for (rest, said) in [
        (
            &[][..],
            "Key prefix and child command must be specified\nUsage: muster lock [options] <prefix> <program>…\n",
        ),
        (
            &["p"],
            "Key prefix and child command must be specified\nUsage: muster lock [options] <prefix> <program>…\n",
        ),
        (&["-n=0", "p", "true"], "Lock holder limit must be positive\n"),
        (&["-n=-1", "p", "true"], "Lock holder limit must be positive\n"),
        (&["-monitor-retry=-1", "p", "true"], "Number for 'monitor-retry' must be >= 0\n"),
        (&["-timeout=-1s", "p", "true"], "Timeout must be positive\n"),
        (
            &["-try=5", "p", "true"],
            "error: invalid value \"5\" for flag -try: time: missing unit in duration \"5\"\n",
        ),
    ] {
        assert_eq!(lock(rest), (1, String::new(), said.to_owned()), "{rest:?}");
    }
    let (code, _, err) = cli(&["lock", "-http-addr=127.0.0.1:1", "-timeout=100ms", "p", "true"]);
    let said = "Error querying Consul agent: cannot reach the agent at http://127.0.0.1:1: ";
    assert!(code == 1 && err.lines().last().is_some_and(|line| line.starts_with(said)), "{err}");
    nothing_is_left(&dev, "p");
}

fn waiting_for_a_lock_can_have_a_timeout(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let created = dev.http("PUT", "/v1/session/create", "").json();
    let other = created["ID"].as_str().expect("an id");
    let acquire = format!("/v1/kv/p/.lock?acquire={other}&flags={LOCK_FLAGS}");
    assert_eq!(dev.put(&acquire, ""), "true");
    let begun = now();
    let (code, _, err) = run(&dev, &["lock"], &["-timeout=1s", "p", "true"]);
    let said = "Shutdown triggered or timeout during lock acquisition\n";
    assert_eq!((code, err.as_str()), (1, said));
    assert!(begun.elapsed() >= Duration::from_secs(1));
    let waiting = start(&dev, &[], "p", "true");
    eventually("a second session", || {
        let sessions = dev.json("/v1/session/list");
        if sessions.as_array().is_some_and(|list| list.len() == 2) {
            Ok(())
        } else {
            Err(sessions.to_string())
        }
    });
    waiting.signal(libc::SIGTERM);
    assert_eq!(waiting.end(PATIENCE), (1, String::new(), said.to_owned()));
    let sessions = dev.json("/v1/session/list");
    assert_eq!((sessions[0]["ID"].as_str(), sessions[1].is_null()), (Some(other), true));

    // A client that waits long enough gets the lock when the holder releases it.
    let done = dir.path().join("done");
    let waiting = start(&dev, &["-try=20s"], "p", &format!("echo x >{}", done.display()));
    assert_eq!(dev.put(&format!("/v1/kv/p/.lock?release={other}&flags={LOCK_FLAGS}"), ""), "true");
    assert_eq!(waiting.end(PATIENCE).0, 0);
    assert_eq!(wait_for(&done), "x");
    let timed_out = start(&dev, &["-n=2", "-timeout=100ms"], "s", "true");
    assert_eq!(timed_out.end(PATIENCE).0, 0, "a free place is taken at once");
}

/// Reads a request, and returns its first line.
fn read_request(stream: &TcpStream) -> String {
    let mut reader = BufReader::new(stream);
    let (mut first, mut length) = (String::new(), 0);
    reader.read_line(&mut first).expect("a request");
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).expect("a header");
        let Some((name, value)) = header.split_once(':') else { break };
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().expect("a number");
        }
    }
    reader.read_exact(&mut vec![0; length]).expect("the body");
    first
}

/// Response that the tests below give to all requests, in place of an agent.
const CREATED: &[u8] =
    b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 22\r\n\r\n{\"ID\":\"x\",\"TTL\":\"30s\"}";

/// Starts a command with this listener in place of an agent.
fn start_without_agent(listener: &TcpListener, name: &[&str], args: &[&str]) -> BackgroundProcess {
    listener.set_nonblocking(true).expect("possible");
    let address = format!("-http-addr={}", listener.local_addr().expect("bound"));
    BackgroundProcess::start(&[name, &[&address], args].concat())
}

#[test]
fn what_is_created_while_the_command_stops_is_removed() {
    let (lock, register) = (&["lock"][..], &["services", "register"][..]);
    let service = &["-name=db", "-node=n", "-address=10.0.0.9", "-lease=30s"][..];
    for (name, args, create, remove, code) in [
        (lock, &["p", "true"][..], "/v1/session/create?marked ", "/v1/session/destroy/x ", 1),
        (register, service, "/v1/catalog/register?lease=30s ", "/v1/catalog/lease/revoke/x ", 0),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let command = start_without_agent(&listener, name, args);
        eventually("the command removes what it has created", || {
            let (mut stream, _) = listener.accept().map_err(|error| error.to_string())?;
            stream.set_read_timeout(Some(PATIENCE)).expect("set");
            let request = read_request(&stream);
            let path = request.strip_prefix("PUT ").unwrap_or_default();
            if path.starts_with(create) {
                command.signal(libc::SIGTERM);
                // Let the command handle the signal before it learns the id.
                std::thread::sleep(Duration::from_millis(300));
            }
            stream.write_all(CREATED).expect("sent");
            if path.starts_with(remove) { Ok(()) } else { Err(request) }
        });
        assert_eq!(command.end(PATIENCE).0, code);
    }
}

#[test]
fn a_second_signal_ends_a_command_whose_session_is_not_created() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let lock = start_without_agent(&listener, &["lock"], &["p", "true"]);
    let _unanswered = eventually("the command creates a session", || {
        let (mut stream, _) = listener.accept().map_err(|error| error.to_string())?;
        let request = read_request(&stream);
        if request.starts_with("PUT /v1/session/create?marked ") {
            return Ok(stream);
        }
        stream.write_all(CREATED).expect("sent");
        Err(request)
    });
    // Two different signals, because two equal ones could arrive as one.
    lock.signal(libc::SIGTERM);
    lock.signal(libc::SIGINT);
    // Without the second signal, the request would fail after 12 s with another message.
    let said = "Shutdown triggered or timeout during lock acquisition\n";
    assert_eq!(lock.end(PATIENCE), (1, String::new(), said.to_owned()));
}

#[test]
fn command_warns_if_its_session_is_not_marked_and_ends_at_a_refusal() {
    const FORBIDDEN: &[u8] =
        b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let lock = start_without_agent(&listener, &["lock"], &["p", "true"]);
    eventually("the command gives up", || {
        let (mut stream, _) = listener.accept().map_err(|error| error.to_string())?;
        let request = read_request(&stream);
        stream
            .write_all(if request.contains("/v1/kv/") { FORBIDDEN } else { CREATED })
            .expect("sent");
        if request.contains("/v1/session/destroy/") { Ok(()) } else { Err(request) }
    });

    let (code, _, err) = lock.end(PATIENCE);
    assert!(err.starts_with("Warning: the agent or the servers cannot mark sessions"), "{err}");
    assert!(code == 1 && err.contains("Unexpected response code: 403"), "{err}");
}

#[test]
fn signals_reach_the_program() {
    let (dir, dev) = dev();
    let (up, told) = (dir.path().join("up"), dir.path().join("told"));
    let script = format!(
        "trap 'echo usr1 >>{0}' USR1; trap 'echo term >>{0}; exit' TERM; echo up >{1}; \
         while :; do sleep 0.05; done",
        told.display(),
        up.display()
    );
    let lock = start(&dev, &["-verbose"], "p", &script);
    wait_for(&up);
    lock.signal(libc::SIGUSR1);
    assert_eq!(wait_for(&told), "usr1");
    lock.signal(libc::SIGTERM);
    let (code, out, _) = lock.end(PATIENCE);
    assert_eq!(code, 0);
    assert!(out.contains("Shutdown triggered, killing child\nTerminating child pid "), "{out}");
    assert_eq!(wait_for(&told), "usr1\nterm");
    nothing_is_left(&dev, "p");
}

fn a_program_ends_with_its_lock(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let (up, told) = (dir.path().join("up"), dir.path().join("told"));
    // The shell ends on SIGTERM, but the process that it has started ignores the signal.
    let deaf = format!(
        "trap \"echo term >{0}\" TERM; echo $$ >{1}; while :; do sleep 0.05; done",
        told.display(),
        up.display()
    );
    let script = format!("sh -c '{deaf}'; true");
    let lock = start(&dev, &["-child-exit-code"], "p", &script);
    let deaf: u32 = wait_for(&up).parse().expect("a process id");
    let session = dev.json("/v1/kv/p/.lock")[0]["Session"].clone();
    let begun = now();
    dev.put(&format!("/v1/session/destroy/{}", session.as_str().expect("locked")), "");
    assert_eq!(wait_for(&told), "term");
    // The program has 5 s to end by itself.
    let (code, _, err) = lock.end(PATIENCE);
    assert!(begun.elapsed() >= Duration::from_secs(5), "{:?}", begun.elapsed());
    assert!(code == 2 && err.starts_with("Lock lost, killing child: "), "{code}: {err}");
    eventually("what ignores SIGTERM is killed", || {
        if signal(deaf, 0) { Err("it lives".to_owned()) } else { Ok(()) }
    });
}

fn a_program_ends_when_no_server_can_confirm_its_lock(namespace: Option<&str>) {
    let (dir, mut dev) = dev_in(namespace);
    let up = dir.path().join("up");
    let script = format!("echo up >{}; sleep 600", up.display());
    let lock = start(&dev, &["-monitor-retry=1"], "p", &script);
    wait_for(&up);
    dev.kill();
    let (code, _, err) = lock.end(PATIENCE);
    assert_eq!(code, 1);
    let mut lines = err.lines();
    let lost = lines.next().unwrap_or_default();
    assert!(lost.starts_with("Lock lost, killing child: cannot watch p/.lock: "), "{err}");
    assert!(lines.next().unwrap_or_default().starts_with("Lock release failed: "), "{err}");
}

fn the_lock_of_a_killed_holder_can_be_acquired_again(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    for (name, flags) in [("lock", &["-n=1"][..]), ("semaphore", &["-n=2"])] {
        let up = dir.path().join(name);
        let script = format!("echo $$ >{}; exec sleep 600", up.display());
        let holder = start(&dev, flags, name, &script);
        let program: u32 = wait_for(&up).parse().expect("a process id");
        holder.signal(libc::SIGKILL);
        holder.end(PATIENCE);
        eventually("its program dies with it", || {
            if signal(program, 0) { Err("it lives".to_owned()) } else { Ok(()) }
        });
    }
    // The holder of the lock and one of two possible holders of the semaphore were killed. The
    // semaphore still has a free slot. The lock becomes free only when its holder's session has
    // ended and the lock-delay is over.
    let free = start(&dev, &["-n=2"], "semaphore", "true");
    assert_eq!(free.end(PATIENCE).0, 0);
    let next = start(&dev, &["-child-exit-code"], "lock", "true");
    assert_eq!(next.end(Duration::from_secs(180)), (0, String::new(), String::new()));
    eventually("no place is taken any more", || {
        let third = run(&dev, &["lock"], &["-n=2", "semaphore", "true"]);
        assert_eq!(third.0, 0);
        let left = dev.get("/v1/kv/semaphore?recurse");
        if left.status == 404 { Ok(()) } else { Err(left.text()) }
    });
    nothing_is_left(&dev, "lock");
}

fn a_lock_survives_the_loss_of_the_leader(namespace: Option<&str>) {
    let mut cluster = Cluster::start();
    let client = cluster.client(11).enter(namespace);
    let [up, go, done] = ["up", "go", "done"].map(|name| cluster.dir.path().join(name));
    let script = format!(
        "echo up >{}; until [ -e {} ]; do sleep 0.1; done; echo done >{}",
        up.display(),
        go.display(),
        done.display()
    );
    let holder = start(&client, &["-child-exit-code"], "p", &script);
    wait_for(&up);
    let next = start(&client, &["-child-exit-code"], "p", &format!("test -e {}", done.display()));
    eventually("a second session", || {
        let sessions = client.json("/v1/session/list");
        if sessions[1].is_object() { Ok(()) } else { Err(sessions.to_string()) }
    });
    let leader = cluster.leader();
    cluster.servers[leader].kill();
    // The first program runs until there is another leader.
    cluster.leader();
    std::fs::write(&go, "").expect("written");
    assert_eq!(holder.end(PATIENCE), (0, String::new(), String::new()));
    assert_eq!(next.end(PATIENCE), (0, String::new(), String::new()), "it runs after the first");
    nothing_is_left(&client, "p");
}
