//! Links and disks that are slow, but have not failed.
//!
//! | file | subject |
//! |---|---|
//! | `lagging_cluster` | three servers, one of which can get heartbeats but no log |
//! | `locks` | the holders of locks at that follower |
//! | `readers` | discovery at that follower, and what operators see of it |
//! | `distances` | datacenters that are far apart |
//! | `disks` | slow flushes on all servers or the followers, and a flush that hangs on one |
//! | `mtu` | a leader whose large packets are lost |

#![expect(clippy::print_stderr, reason = "these tests print their figures")]

mod disks;
mod distances;
mod lagging_cluster;
mod locks;
mod mtu;
mod readers;

use std::fmt::Debug;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use support::processor_waits;
use support::{Muster, dns, eventually, now};

/// Returns the length of a period without the stalls of the machine, and prints both.
fn own_time(what: &str, from: Instant, until: Instant) -> Duration {
    // If a stall has just ended, give the other threads time to record it.
    std::thread::sleep(Duration::from_millis(50).saturating_sub(now() - until));
    let stalled = processor_waits::between(from, until);

    eprintln!("{what}: {:.2?}, with stalls of {stalled:.2?}", until - from);
    (until - from).saturating_sub(stalled)
}

/// Waits until `look` returns the wanted value.
#[track_caller]
fn becomes<W, T: PartialEq<W> + Debug>(what: &str, wanted: W, look: impl Fn() -> T) {
    eventually(what, || {
        let found = look();
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

/// Returns the registration of the only instance of `db` in a datacenter.
fn instance(address: &str, status: &str) -> String {
    let check = json!({"CheckID": "db", "ServiceID": "db", "Status": status});
    json!({"Node": "db", "Address": address, "Service": {"Service": "db"}, "Check": check})
        .to_string()
}

/// Returns the definition of the prepared query `db`.
fn query(failover: &[&str]) -> String {
    json!({"Name": "db", "Service": {"Service": "db", "Failover": {"Datacenters": failover}}})
        .to_string()
}

/// Returns the addresses of a name, or the response code if there are none.
fn over_dns(agent: &Muster, name: &str) -> String {
    let (code, addresses) = dns::addresses(&agent.ip, name);
    if addresses.is_empty() { code } else { addresses.join(" ") }
}

/// Returns the addresses that a health read or a prepared query finds, or the text of its error.
fn over_http(agent: &Muster, path: &str) -> String {
    let answer = agent.get(path);
    let Ok(body) = answer.try_json() else { return answer.text() };

    let rows: &[Value] = body.get("Nodes").unwrap_or(&body).as_array().expect("a list");
    Vec::from_iter(rows.iter().filter_map(|row| row["Node"]["Address"].as_str())).join(" ")
}
