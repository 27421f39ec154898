//! No process of a job outlives its lock or its command.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use support::PATIENCE;
use support::process::{BackgroundProcess, program, signal};

use super::{holder, process_in, sleeper, state, take_lock_away, until_state, wait_for};
use crate::{Muster, dev, dev_with, eventually, run};

const LOCK: &[&str] = &["lock", "p"];
const WATCH: &[&str] = &["watch", "-type=key", "-key=k"];

/// Starts a command whose shell has a child, a child in another process group, and an orphan in another session.
/// Returns the ids of the shell and of these three.
fn start_family(
    dev: &Muster,
    dir: &Path,
    words: &[&str],
    first: &str,
) -> (BackgroundProcess, [u32; 4]) {
    let dir = tempfile::tempdir_in(dir).expect("a directory");
    let files = ["shell", "child", "group", "orphan"].map(|name| dir.path().join(name));
    let [child, group, orphan] = [1, 2, 3].map(|at| sleeper(&files[at]));
    let shell = files[0].display();
    let script = format!(
        "{first} echo $$ >{shell}; {child} & timeout 100 {group} & (setsid {orphan} &); wait"
    );

    let command = dev.start_command(&words[..1], &[&words[1..], &[&script]].concat());
    (command, files.map(|file| process_in(&file)))
}

#[test]
fn job_that_a_signal_ends_leaves_no_process() {
    let (dir, dev) = dev();
    type Ending = fn(&BackgroundProcess, u32);
    let endings: [(&str, Ending); 5] = [
        ("", |command, _| command.signal(libc::SIGHUP)),
        ("trap 'exit 0' HUP;", |command, _| command.signal(libc::SIGHUP)),
        ("", |command, _| command.signal(libc::SIGTERM)),
        ("", |_, shell| assert!(signal(shell, libc::SIGKILL))),
        ("", |_, shell| {
            let killed = Command::new("sh").args(["-c", &format!("kill -9 -{shell}")]).status();
            assert!(killed.expect("a shell").success());
        }),
    ];

    for words in [LOCK, WATCH] {
        for (number, (first, end)) in endings.into_iter().enumerate() {
            let (command, family) = start_family(&dev, dir.path(), words, first);
            end(&command, family[0]);

            if words == LOCK {
                eventually("the lock is free", || holder(&dev).map_or(Ok(()), Err));
                assert_eq!(family.map(state), [None; 4], "ending {number}");
                command.end(PATIENCE);
            } else {
                family.into_iter().for_each(|process| until_state(process, None));
            }
        }
    }
}

#[test]
fn lost_lock_ends_other_process_groups_too() {
    let (dir, dev) = dev();
    let (command, family) = start_family(&dev, dir.path(), LOCK, "");
    take_lock_away(&dev);

    // Reading the output would wait for the processes that still have it.
    until_state(command.pid(), None);
    assert_eq!(family.map(state), [None; 4]);
    let (_, _, err) = command.end(PATIENCE);
    assert!(err.starts_with("Lock lost, killing child: "), "{err}");
}

#[test]
fn job_dies_with_its_command() {
    let (dir, dev) = dev();
    for words in [LOCK, WATCH] {
        let (command, family) = start_family(&dev, dir.path(), words, "trap '' TERM;");
        command.signal(libc::SIGKILL);
        family.into_iter().for_each(|process| until_state(process, None));
    }
    assert!(holder(&dev).is_some(), "the job has ended before its lock");
}

#[test]
fn job_that_ends_by_itself_may_leave_a_daemon() {
    let (dir, dev) = dev();
    let file = dir.path().join("daemon");
    let script = format!("{} >/dev/null 2>&1 & exit 3", sleeper(&file));
    assert_eq!(run(&dev, &["lock"], &["-child-exit-code", "p", &script]).0, 2);

    let daemon = process_in(&file);
    until_state(daemon, Some('S'));
    assert!(signal(daemon, libc::SIGKILL));
}

#[test]
fn signal_that_was_ignored_at_the_start_stays_ignored() {
    let (dir, dev) = dev();
    for words in [LOCK, WATCH] {
        let [ready, seen] =
            ["ready", "seen"].map(|name| dir.path().join(format!("{name}-{}", words[0])));
        let script = format!(
            "trap 'grep SigIgn /proc/self/status >{}' USR1; echo >{}; while :; do sleep 0.05; done",
            seen.display(),
            ready.display()
        );
        let mut command = Command::new("nohup");
        command.args([program(), words[0], &format!("-http-addr={}", dev.address())]);
        command.args(&words[1..]).arg(script).env_remove("SHELL");
        let mut command =
            command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().expect("nohup");
        wait_for(&ready);

        // The command handles SIGHUP first, so the job must have outlived that.
        assert!(signal(command.id(), libc::SIGHUP) && signal(command.id(), libc::SIGUSR1));
        let ignored = u64::from_str_radix(wait_for(&seen).trim_start_matches("SigIgn:").trim(), 16);
        assert_eq!(ignored.expect("a mask") & 1, 1, "the job ignores SIGHUP too");

        assert!(signal(command.id(), libc::SIGTERM));
        assert!(command.wait().expect("its end").success());
    }
}

/// Waits until a command has started its guard, and returns the guard's id.
fn guard_of(command: &BackgroundProcess) -> u32 {
    let is_guard = |process: &u32| {
        let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
        stat.contains(&format!("(job-guard) S {} ", command.pid()))
    };
    eventually("the command has a guard", || {
        let files = fs::read_dir("/proc").expect("Linux").flatten();
        let mut processes = files.filter_map(|file| file.file_name().to_str()?.parse().ok());
        processes.find(is_guard).ok_or_else(|| "it has none".to_owned())
    })
}

#[test]
fn guard_of_a_waiting_command_ends_with_it_and_is_replaced_if_it_dies() {
    let (dir, dev) = dev();
    let running = dir.path().join("running");
    let first = dev.start_command(&["lock"], &["p", &sleeper(&running)]);
    let job = process_in(&running);

    let killed = dev.start_command(&["lock"], &["p", "true"]);
    let guard = guard_of(&killed);
    killed.signal(libc::SIGKILL);
    until_state(guard, None);

    let waiting = dev.start_command(&["lock"], &["p", "echo $MUSTER_LOCK_KEY"]);
    let guard = guard_of(&waiting);
    assert!(signal(guard, libc::SIGTERM));
    until_state(guard, None);

    assert!(signal(job, libc::SIGKILL));
    first.end(PATIENCE);
    assert_eq!(waiting.end(PATIENCE), (0, "p/.lock\n".to_owned(), String::new()));
}

#[test]
fn programs_get_huge_pages_as_muster_got_them() {
    let line = "grep THP_enabled /proc/self/status";
    let status = fs::read_to_string("/proc/self/status").expect("Linux");
    let ours = status.lines().find(|line| line.starts_with("THP_enabled")).expect("a setting");
    let (_dir, dev) = dev_with(&["-enable-script-checks"]);
    assert_eq!(run(&dev, &["lock"], &["p", line]).1.trim(), ours);

    let check = serde_json::json!({"Name": "c", "Args": ["sh", "-c", line], "Interval": "1s"});
    dev.put("/v1/agent/check/register", check.to_string());
    eventually("the check has the same setting", || {
        let output = dev.json("/v1/agent/checks")["c"]["Output"].clone();
        if output.as_str().map(str::trim) == Some(ours) { Ok(()) } else { Err(output.to_string()) }
    });
}
