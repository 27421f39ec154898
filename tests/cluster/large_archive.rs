//! Saves and restores so much data that the costs which grow with it show.

use std::process::Stdio;
use std::time::Duration;

use serde_json::json;
use support::process::{command_without_cloud, program};
use support::processor_waits;
use support::{Muster, Network, PATIENCE, now};

/// Memory that a command may allocate, in KiB. It is half of the data in the test.
const COMMAND_KIB_MAX: u64 = 48 << 10;

fn start(dir: &tempfile::TempDir) -> Muster {
    let server = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    server.wait_for_leader();
    server
}

/// Runs a command that must succeed. Returns the highest resident memory that it had allocated, in KiB.
fn peak_kib(args: &[&str]) -> u64 {
    let mut command = command_without_cloud(program());
    let mut child = command.args(args).stdout(Stdio::null()).spawn().expect("the program runs");
    let status = format!("/proc/{}/status", child.id());

    let mut peak = 0;
    while child.try_wait().expect("a status").is_none() {
        let text = std::fs::read_to_string(&status).unwrap_or_default();
        let line = text.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        peak = peak
            .max(line.map_or(0, |it| it.trim_end_matches("kB").trim().parse().expect("a size")));
        std::thread::sleep(Duration::from_millis(5));
    }

    assert!(child.wait().expect("a status").success(), "{args:?}");
    peak
}

#[test]
fn saving_and_inspecting_need_less_memory_than_the_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = start(&dir);
    for number in 0..COMMAND_KIB_MAX * 2 / 256 {
        server.put(&format!("/v1/kv/large/{number}"), vec![b'x'; 256 << 10]);
    }

    let file = dir.path().join("state.snap").display().to_string();
    let address = format!("-http-addr={}", server.address());
    for args in
        [["snapshot", "save", &address, &file], ["snapshot", "inspect", "-kvdetails", &file]]
    {
        let peak = peak_kib(&args);
        assert!((1..COMMAND_KIB_MAX).contains(&peak), "{args:?} took {peak} KiB");
    }
}

#[test]
fn writes_wait_for_a_small_part_of_a_restore() {
    processor_waits::measure();
    let dir = tempfile::tempdir().expect("a directory");
    let server = start(&dir);
    let value = "dnZ2".repeat(30);
    for batch in 0..600 {
        let set = |n| json!({"KV": {"Verb": "set", "Key": format!("{batch}/{n}"), "Value": value}});
        server.put("/v1/txn", json!(Vec::from_iter((0..128).map(set))).to_string());
    }
    let file = dir.path().join("state.snap").display().to_string();
    assert_eq!(server.command(&["snapshot", "save"], &[&file]).0, 0);

    let began = now();
    let restore = server.start_command(&["snapshot", "restore"], &[&file]);
    let mut longest = Duration::ZERO;
    std::thread::scope(|scope| {
        let ended = scope.spawn(|| restore.end(PATIENCE));
        while !ended.is_finished() {
            let sent = now();
            server.put("/v1/kv/meanwhile", "v");
            longest =
                longest.max((now() - sent).saturating_sub(processor_waits::between(sent, now())));
        }
        assert_eq!(ended.join().expect("no panic").0, 0);
    });

    let total = began.elapsed();
    assert!(longest < total / 6, "a write waited for {longest:?} of {total:?}");
}
