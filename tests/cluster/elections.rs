//! A leader must keep its leadership despite other load on the machine or a slow disk.
//!
//! `MUSTER_LOAD_SECONDS` sets how long each load lasts.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use support::namespaces::Namespaces;
use support::process::{Cluster, PATIENT};
use support::processor_waits;
use support::{Network, PATIENCE, http, now, thread, within};

/// Default duration of the load, in seconds.
const SECONDS: u64 = 18;
/// Number of attempts if the machine stalls.
const ATTEMPTS: usize = 5;
/// If a thread waits for a processor for this long, late heartbeats can cause an election. They are
/// sent every 84 ms, and the shortest election timeout is 200 ms.
const STALL: Duration = Duration::from_millis(100);
/// Maximum for the fastest write with its read. If a write had to wait for a slow disk several
/// times, or for an election, even the fastest one would take longer.
const FASTEST_MAX: Duration = Duration::from_secs(1);

#[expect(clippy::disallowed_methods, reason = "this variable is an argument of the tests")]
fn seconds() -> Duration {
    let asked = std::env::var("MUSTER_LOAD_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(asked.unwrap_or(SECONDS))
}

/// Writes and reads through a server until this time has passed. Returns the shortest time that a
/// write and its read took together.
fn use_server(address: &str, time: Duration) -> Duration {
    let began = now();
    let (mut writes, mut shortest) = (0, Duration::MAX);
    while began.elapsed() < time {
        let sent = now();
        let wrote = http(address, "PUT", "/v1/kv/load", writes.to_string().as_bytes());
        let wrote = wrote.expect("an answer");
        assert_eq!((wrote.status, wrote.text().as_str()), (200, "true"));
        let read = http(address, "GET", "/v1/kv/load?raw&consistent", b"").expect("an answer");
        assert_eq!(read.text(), writes.to_string());
        shortest = shortest.min(sent.elapsed());
        writes += 1;
    }
    shortest
}

/// Checks that `load` causes no election. If there is one, the machine may have stalled, so that
/// all heartbeats were late. In this case, repeats `load`.
fn assert_no_election(cluster: &Cluster, what: &str, load: impl Fn()) {
    processor_waits::measure();
    for _ in 0..ATTEMPTS {
        let (term, began) = (cluster.settled_term(), now());
        load();
        if cluster.settled_term() == term {
            return;
        }
        let waited = processor_waits::longest(began, now());
        assert!(waited >= STALL, "an election {what}, but processors were free within {waited:?}");
    }
    support::skip(&format!("the machine stalled in each attempt, so there were elections {what}"));
}

#[test]
fn busy_processors_cause_no_election() {
    let cluster = Cluster::start_with(&[PATIENT]);
    let stop = Arc::new(AtomicBool::new(false));
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    let burners: Vec<_> = (0..2 * cores)
        .map(|_| {
            let stop = Arc::clone(&stop);
            thread(move || {
                let mut sum = 0_u64;
                while !stop.load(Ordering::Relaxed) {
                    sum = std::hint::black_box(sum.wrapping_mul(31).wrapping_add(7));
                }
                sum
            })
        })
        .collect();
    assert_no_election(&cluster, "while the processors were busy", || {
        let other = (cluster.leader() + 1) % 3;
        let fastest = use_server(&cluster.servers[other].address(), seconds());
        assert!(fastest < FASTEST_MAX, "the fastest write took {fastest:?}");
    });
    stop.store(true, Ordering::Relaxed);
    for burner in burners {
        burner.join().expect("no panic");
    }
}

#[test]
fn a_leader_that_cannot_commit_does_not_keep_five_servers_from_electing() {
    // Use a separate thread, because the test enters another network namespace.
    thread(reach_too_few).join().expect("no panic");
}

/// One of five servers is dead, and the leader reaches only one of the other three. So the leader
/// has no quorum, and these three could elect a new leader. But one of them still hears from the
/// old leader, and therefore refuses to vote. This ends when the old leader notices that it has no
/// quorum.
#[expect(clippy::print_stderr, reason = "prints its figures")]
fn reach_too_few() {
    let Some(namespaces) = Namespaces::new(5) else { return };
    namespaces.enter();
    let mut cluster =
        Cluster::start_as(5, Network::apart(), |n, server| server.wrapped(namespaces.wrap(n)));
    let term = cluster.settled_term();
    let leader = cluster.leader();
    let place = |k: usize| (leader + k) % 5;
    cluster.servers[place(1)].kill();
    let number = |server: usize| u8::try_from(server + 1).expect("few servers");
    for far in [place(2), place(3)] {
        namespaces.cut(number(leader), number(far));
        namespaces.cut(number(far), number(leader));
    }
    let cut = now();
    let address = cluster.servers[place(2)].address();
    within(2 * PATIENCE, "another leads", || match cluster.standing(place(2)) {
        Some((its, _)) if its > term => {
            let answer = http(&address, "PUT", "/v1/kv/k", b"v")?;
            if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
        }
        seen => Err(format!("{seen:?}")),
    });
    eprintln!("elected past a leader that could not commit: {:?} after the cut", cut.elapsed());
    namespaces.mend();
    cluster.servers[place(1)].start();
    cluster.settled_term();
}

/// Source code of a library that delays each fsync by half a second while a certain file exists.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
static void delay(void) {
    const char *path = getenv("SLOW_FSYNC_WHILE");
    if (path && access(path, F_OK) == 0) usleep(500000);
}
int fsync(int fd) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    delay();
    return real(fd);
}
int fdatasync(int fd) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    delay();
    return real(fd);
}
"#;

fn shim(dir: &Path) -> PathBuf {
    let (source, library) = (dir.join("slow.c"), dir.join("slow.so"));
    std::fs::write(&source, SHIM).expect("written");
    let output = Command::new("cc")
        .args(["-shared", "-fPIC", "-O2", "-o"])
        .arg(&library)
        .arg(&source)
        .arg("-ldl")
        .output()
        .expect("a C compiler: scripts/test installs one");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

#[test]
fn a_slow_disk_of_any_one_server_causes_no_election() {
    let dir = tempfile::tempdir().expect("a directory");
    let library = shim(dir.path());
    let library = library.to_str().expect("UTF-8");
    let switch = |n: u8| dir.path().join(format!("slow-{n}"));
    let cluster = Cluster::start_as(3, Network::new(), |n, server| {
        let switch = switch(n);
        server
            .variable("LD_PRELOAD", library)
            .variable("SLOW_FSYNC_WHILE", switch.to_str().expect("UTF-8"))
            .argument(PATIENT)
    });
    for n in 1..=3_u8 {
        assert_no_election(&cluster, &format!("while server {n} was slow"), || {
            std::fs::write(switch(n), "").expect("written");
            // Write through another server, because the agent of the slow server keeps its own data
            // on the slow disk, too.
            let through = &cluster.servers[usize::from(n) % 3];
            let fastest = use_server(&through.address(), seconds() / 3);
            std::fs::remove_file(switch(n)).expect("removed");
            // The disks of the other two servers are fast, so these servers form a quorum.
            assert!(fastest < FASTEST_MAX, "{fastest:?} for a write while server {n} was slow");
        });
    }
    // Check that the library really delays syncs: a registration on the slow server must take
    // longer.
    std::fs::write(switch(1), "").expect("written");
    let began = now();
    cluster.servers[0].put("/v1/agent/check/register", r#"{"Name": "c", "TTL": "60s"}"#);
    assert!(began.elapsed() >= Duration::from_millis(500), "{:?}", began.elapsed());
}
