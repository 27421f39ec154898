//! The flags of `lock` for scheduled jobs.

use std::fs;
use std::time::Duration;

use support::process::{BackgroundProcess, cli_with};
use support::{PATIENCE, now};

use super::{holder, process_in, sleeper, take_lock_away};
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
fn standby_takes_over_after_the_lock_delay() {
    let (dir, dev) = dev();
    let file = dir.path().join("holder");
    let _holder = dev.start_command(&["lock"], &["-lock-delay=6s", "p", &sleeper(&file)]);
    process_in(&file);
    let session = dev.json(&format!("/v1/session/info/{}", holder(&dev).expect("a holder")));
    assert_eq!(session[0]["LockDelay"], 6_000_000_000_u64);

    let lost = now();
    take_lock_away(&dev);
    assert_eq!(run(&dev, &["lock"], &["-timeout=13s", "p", "echo ran"]).1, "ran\n");
    assert!(lost.elapsed() > Duration::from_secs(5), "{:?}", lost.elapsed());
}

#[test]
fn flags_that_cannot_work_are_refused() {
    for (flags, said) in [
        (&["-lock-delay=5s"][..], "must be above 5s"),
        (&["-lock-delay=5.0001s"], "must be above 5s"),
        (&["-lock-delay=61s"], "must be at most 60s"),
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
