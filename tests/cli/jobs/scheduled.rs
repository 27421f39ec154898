//! The flags of `lock` for scheduled jobs.

use std::fs;

use model::text::date::rfc3339;
use rt::Clock;
use support::process::{BackgroundProcess, cli_with};
use support::{Muster, Network, PATIENCE, eventually};

use super::{holder, process_in, sleeper, wait_for};
use crate::{dev, run};

/// A period that no test outlasts.
const ONCE: &str = "-once-per=8784h";

#[test]
fn job_runs_once_in_a_period_and_a_failed_run_does_not_count() {
    let (dir, dev) = dev();
    assert_eq!(run(&dev, &["lock"], &[ONCE, "-child-exit-code", "p", "exit 1"]).0, 2);
    assert_eq!(run(&dev, &["lock"], &[ONCE, "-child-exit-code", "p", "kill -9 $$"]).0, 2);
    let file = dir.path().join("stopped");
    let stopped = dev
        .start_command(&["lock"], &[ONCE, "p", &format!("trap 'exit 0' TERM; {}", sleeper(&file))]);
    process_in(&file);
    stopped.signal(libc::SIGTERM);
    stopped.end(PATIENCE);

    let runs = dir.path().join("runs");
    let script = format!("echo run >>{}", runs.display());
    let start = |_| dev.start_command(&["lock"], &[ONCE, "-child-exit-code", "p", &script]);
    let machines: Vec<BackgroundProcess> = (0..3).map(start).collect();
    for machine in machines {
        assert_eq!(machine.end(PATIENCE), (0, String::new(), String::new()));
    }
    assert_eq!(fs::read_to_string(&runs).expect("written"), "run\n");
    assert_eq!(holder(&dev), None);

    dev.put(
        "/v1/kv/p/.last-run",
        r#"{"PeriodSeconds": 31622400, "DoneUntil": "2020-01-01T00:00:00Z"}"#,
    );
    assert_eq!(run(&dev, &["lock"], &[ONCE, "p", "echo again"]).1, "again\n");
}

#[test]
fn day_ends_at_local_midnight() {
    let (_dir, dev) = dev();
    let address = format!("-http-addr={}", dev.address());
    assert_eq!(
        cli_with(&[("TZ", "IST-5:30")], &["lock", &address, "-once-per=24h", "p", "true"]).0,
        0
    );

    let marker = dev.get("/v1/kv/p/.last-run?raw").text();
    assert!(marker.ends_with(r#"T18:30:00Z"}"#), "{marker}");
}

#[test]
fn busy_lock_has_its_own_exit_code() {
    let (dir, dev) = dev();
    let file = dir.path().join("holder");
    let _holder = dev.start_command(&["lock"], &["p", &sleeper(&file)]);
    process_in(&file);

    for code in [75, 0] {
        let flag = format!("-busy-exit-code={code}");
        let ended = run(&dev, &["lock"], &["-timeout=100ms", &flag, "p", "echo ran"]);
        assert_eq!(ended, (code, String::new(), String::new()));
    }
    let flags =
        ["lock", "-http-addr=127.0.0.1:1", "-timeout=1s", "-busy-exit-code=75", "p", "true"];
    assert_eq!(cli_with(&[], &flags).0, 1, "a missing agent is no busy lock");
}

#[test]
fn marker_beyond_the_next_period_is_an_error() {
    let (_dir, dev) = dev();
    let until = rfc3339(Clock::system().wall_ms() + 50 * 60_000);
    dev.put("/v1/kv/p/.last-run", format!(r#"{{"PeriodSeconds": 60, "DoneUntil": "{until}"}}"#));

    let (code, _, err) = run(&dev, &["lock"], &["-once-per=1m", "p", "true"]);
    assert!(code == 1 && err.contains("check the clocks"), "{code}: {err}");
}

#[test]
fn outage_of_five_seconds_ends_no_command_and_repeats_no_job() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut server = Muster::server(dir.path(), &Network::new(), 1, 1);
    server.wait_for_leader();
    server.wait_for_node("s1");
    let file = |name: &str| dir.path().join(name);
    let address = format!("-http-addr={}", server.address());
    let start = |name: &str, flag: &str, prefix: &str| {
        let script = format!(
            "echo $$ >>{}; until [ -e {} ]; do sleep 0.05; done",
            file(prefix).display(),
            file(&format!("end-{prefix}")).display()
        );
        let args = ["lock", &address, flag, "-child-exit-code", prefix, &script];
        BackgroundProcess::with_stderr_file(&args, &file(name))
    };

    // The longer delay allows for the restart of the server on a busy machine.
    let survivor = start("survivor", "-lock-delay=1m", "long");
    let finisher = start("finisher", ONCE, "once");
    process_in(&file("long"));
    process_in(&file("once"));
    let waiter = start("waiter", ONCE, "once");
    eventually("the waiter has a session", || {
        let sessions = server.json("/v1/session/list");
        if sessions[2].is_object() { Ok(()) } else { Err(sessions.to_string()) }
    });

    server.kill();
    fs::write(file("end-once"), "").expect("written");
    let latecomer = start("latecomer", ONCE, "once");
    // The waiter warns after five seconds.
    let warning = wait_for(&file("waiter"));
    assert!(warning.starts_with("Warning, retrying: "), "{warning}");
    server.start();

    for command in [finisher, waiter, latecomer] {
        assert_eq!(command.end(PATIENCE).0, 0);
    }
    assert_eq!(wait_for(&file("once")).lines().count(), 1);
    fs::write(file("end-long"), "").expect("written");
    assert_eq!(survivor.end(PATIENCE).0, 0);
}

#[test]
fn waiter_whose_session_ends_gets_a_new_one() {
    let (dir, dev) = dev();
    let file = dir.path().join("holder");
    let first = dev.start_command(&["lock"], &["p", &sleeper(&file)]);
    process_in(&file);
    let waiter = dev.start_command(&["lock"], &["-queue", "p", "echo ran"]);
    let session = eventually("the command waits", || {
        let queue = dev.json("/v1/lock/queue/p/.lock");
        queue["Waiters"][0].as_str().map(str::to_owned).ok_or_else(|| queue.to_string())
    });

    dev.put(&format!("/v1/session/destroy/{session}"), "");
    first.signal(libc::SIGTERM);
    assert_eq!(waiter.end(PATIENCE), (0, "ran\n".to_owned(), String::new()));
}

#[test]
fn flags_that_cannot_work_are_refused() {
    for (flags, said) in [
        (&["-lock-delay=61s"][..], "must be at most 60s"),
        (&["-lock-delay=9s", "-n=2"], "a semaphore has no lock-delay"),
        (&["-once-per=1h", "-n=2"], "cannot be used with -n"),
        (&["-once-per=7h"], "divide a day"),
        (&["-once-per=1d"], "for flag -once-per"),
        (&["-busy-exit-code=75"], "needs a -timeout"),
        (&["-busy-exit-code=256", "-timeout=1s"], "at most 255"),
    ] {
        let (code, _, err) =
            cli_with(&[], &[&["lock", "-http-addr=127.0.0.1:1"], flags, &["p", "true"]].concat());
        assert!(code == 1 && err.contains(said), "{flags:?}: {err}");
    }
}
