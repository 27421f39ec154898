//! Drains of nodes and instances, by commands at their agents and at other ones.
//!
//! | file | what is drained |
//! |---|---|
//! | `agents` | nodes and instances with an agent, which restarts, fails or is cut off |
//! | `protocols` | instances of Nacos and Eureka |
//! | `evacuation` | a datacenter behind HAProxy |
//! | `route` | any target over HTTP, also in another datacenter |

mod agents;
mod evacuation;
mod protocols;
mod route;

use support::{Muster, PATIENCE, eventually, http};

/// Runs `muster maint` at an agent, where it must succeed. Returns its output.
#[track_caller]
fn maint(agent: &Muster, flags: &[&str]) -> String {
    let (code, out, error) = agent.command(&["maint"], flags);
    assert_eq!(code, 0, "{flags:?}: {out}{error}");
    out
}

/// Returns the rows of `muster maint -list`, with single spaces between their cells.
fn listed(agent: &Muster) -> Vec<String> {
    let table = maint(agent, &["-list"]);
    table.lines().skip(1).map(|row| Vec::from_iter(row.split_whitespace()).join(" ")).collect()
}

/// Returns the numbers of a service's instances, and of those in use. `service` may end with a query.
fn counts(agent: &Muster, service: &str) -> Result<(usize, usize), String> {
    let path = format!("/v1/health/service/{service}");
    let found = http(&agent.address(), "GET", &path, b"")?.try_json()?;
    let all = found.as_array().ok_or("no list")?;
    let in_use = all.iter().filter(|it| !it["Checks"].to_string().contains("critical"));
    Ok((all.len(), in_use.count()))
}

#[track_caller]
fn wait_for_counts(agent: &Muster, service: &str, wanted: (usize, usize)) {
    eventually(&format!("{service} has {wanted:?}"), || match counts(agent, service)? {
        found if found == wanted => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

/// Waits until an agent answers at its HTTP port, also without servers.
fn wait_for_start(agent: &Muster) {
    eventually("the agent answers", || http(&agent.address(), "GET", "/v1/agent/checks", b""));
}

/// Stops an agent as a shutdown does, so that it leaves the cluster.
fn shut_down(agent: &mut Muster) {
    agent.signal(libc::SIGTERM);
    agent.wait(PATIENCE);
}
