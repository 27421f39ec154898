//! Slow disks make writes slow, but not impossible. A disk that hangs is named in the log.

use std::time::{Duration, Instant};

use support::disk::Shim;
use support::process::{Cluster, PATIENT};
use support::processor_waits;
use support::{Network, eventually, http, now};

use super::{becomes, own_time};

const FLUSH: Duration = Duration::from_secs(1);
/// Longest time until there is a leader that commits.
const ELECTION_MAX: Duration = Duration::from_secs(30);
/// Time for which that leader must stay.
const STABLE_TIME: Duration = Duration::from_secs(15);
/// If a thread waits for a processor for this long, late heartbeats can cause an election.
const STALL: Duration = Duration::from_millis(100);
/// Number of attempts if the machine stalls.
const ATTEMPTS: usize = 4;

/// Starts three voters with the usual timeouts of Raft. `shim` returns the disk of each.
fn start<'a>(shim: impl Fn(usize) -> &'a Shim) -> Cluster {
    processor_waits::measure();
    let cluster = Cluster::start_as(3, Network::new(), |n, mut server| {
        server.variables = shim(usize::from(n - 1)).variables();
        server.argument(PATIENT)
    });

    becomes("one server may fail", Some(1), || {
        let health = cluster.servers[0].get("/v1/operator/autopilot/health");
        health.try_json().ok()?["FailureTolerance"].as_u64()
    });
    cluster
}

/// Writes a new value at a server, and reads it there in the default mode.
fn write_and_read(address: &str) -> Result<(), String> {
    let value = format!("{:?}", now());
    let sent = now();
    http(address, "PUT", "/v1/kv/k", value.as_bytes())?.try_json()?;
    assert!(sent.elapsed() >= FLUSH, "a write was answered before its flush");

    let read = http(address, "GET", "/v1/kv/k?raw", b"")?.text();
    eprintln!("a write and a read at {address}: {:.2?}", sent.elapsed());
    if read == value { Ok(()) } else { Err(read) }
}

/// Checks that a leader commits soon after `since`, and stays while clients use all running servers.
fn check_leader(cluster: &Cluster, since: Instant) -> Result<(), String> {
    let running = (0..3).filter(|i| cluster.standing(*i).is_some());
    let addresses = Vec::from_iter(running.map(|i| cluster.servers[i].address()));

    eventually("a leader that commits", || write_and_read(&addresses[0]));
    if own_time("a leader that commits", since, now()) > ELECTION_MAX {
        return Err("the election took too long".to_owned());
    }

    let leader = cluster.leader();
    let before = cluster.standing(leader);
    let elected = now();
    for address in addresses.iter().cycle().take_while(|_| elected.elapsed() < STABLE_TIME) {
        write_and_read(address)?;
    }

    let after = cluster.standing(leader);
    if after == before {
        Ok(())
    } else {
        Err(format!("the term went from {before:?} to {after:?}"))
    }
}

/// Repeats [`check_leader`] if a stall of the machine explains its failure.
#[track_caller]
fn assert_stable_leader(cluster: &Cluster) {
    for _ in 0..ATTEMPTS {
        let began = now();
        let Err(error) = check_leader(cluster, began) else { return };

        let waited = processor_waits::longest(began, now());
        assert!(waited >= STALL, "{error}, but processors were free within {waited:?}");
        eprintln!("{error}, after a stall of {waited:?}");
    }
    support::skip("the machine stalled in each attempt, so no leader stayed with slow disks");
}

#[test]
fn servers_with_slow_disks_elect_and_keep_a_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(shim) = Shim::build(dir.path()) else { return };
    let mut cluster = start(|_| &shim);

    shim.delay_syncs(FLUSH);
    assert_stable_leader(&cluster);

    let leader = cluster.leader();
    cluster.servers[leader].kill();
    assert_stable_leader(&cluster);
}

/// Returns a disk for each of three servers, in these directories.
fn separate_disks(dirs: &[tempfile::TempDir; 3]) -> Option<Vec<Shim>> {
    dirs.iter().map(|dir| Shim::build(dir.path())).collect()
}

#[test]
fn a_leader_with_the_only_fast_disk_stays() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let Some(shims) = separate_disks(&dirs) else { return };
    let cluster = start(|i| &shims[i]);

    let leader = cluster.leader();
    (0..3).filter(|i| *i != leader).for_each(|i| shims[i].delay_syncs(FLUSH));
    let began = now();
    let before = cluster.standing(leader);
    assert_stable_leader(&cluster);

    assert!(cluster.standing(leader) == before || processor_waits::have_stalled_since(began));
}

#[test]
fn a_follower_whose_flush_hangs_names_its_disk_and_not_the_network() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let Some(shims) = separate_disks(&dirs) else { return };
    let cluster = start(|i| &shims[i]);

    let leader = cluster.leader();
    let hanging = (leader + 1) % 3;
    let follower = &cluster.servers[hanging];
    let log = || std::fs::read_to_string(&follower.log).expect("a log");
    let earlier = log().len();

    let began = now();
    shims[hanging].delay_syncs(Duration::from_secs(600));
    cluster.servers[leader].put("/v1/kv/k", "v");
    becomes("clients are served", "v", || follower.get("/v1/kv/k?raw").text());

    let advice = eventually("advice in the log", || {
        let new = log().split_off(earlier);
        if new.contains("Check ") { Ok(new) } else { Err(new) }
    });
    if processor_waits::have_stalled_since(began) && advice.contains("network") {
        return support::skip("the machine stalled, so the leader may have been out of reach");
    }
    assert!(advice.contains("Check the disk") && !advice.contains("network"), "{advice}");
}
