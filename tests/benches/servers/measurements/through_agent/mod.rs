//! Measures everyday operations through a client agent, at a usual size and at ten times that.
//!
//! One client sends one request at a time. The processor time is that of the servers, the agent
//! and the command together.
//!
//! | module | contents |
//! |---|---|
//! | `site` | the servers with their agent, and how an operation is measured |
//! | `requests` | single reads and writes, with each kind of protection |
//! | `keys`, `catalog`, `tokens` | operations on large tables |
//! | `queries` | prepared queries and DNS |
//! | `checks` | an agent with many checks |
//! | `following` | changes of a service that an agent follows, and names that do not exist |
//! | `regions` | failover rules and promotions |
//! | `waiting` | the times for which people and programs wait |
//! | `recovery` | undo, erasing, the timeline, drains and the reading of Consul's snapshots, which only Muster has |

mod catalog;
mod checks;
mod following;
mod keys;
mod queries;
mod recovery;
mod regions;
mod requests;
mod site;
mod tokens;
mod waiting;

use crate::Bench;
use crate::programs::program::Kind;
use crate::table::Table;

/// The factors for the usual sizes.
const SCALES: [u64; 2] = [1, 10];

/// Runs those measurements that were selected.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let has = |set| bench.options.has(set);
    let is_muster = bench.program.kind == Kind::Muster;

    if has("agent-requests") {
        requests::run(bench, table).await?;
    }
    if has("agent-waiting") {
        waiting::run(bench, table).await?;
    }
    if has("agent-following") {
        following::missing_names(bench, table).await?;
        following::changes(bench, 50, table).await?;
        following::changes(bench, 5_000, table).await?;
    }
    if has("agent-checks") {
        checks::in_large_agent(bench, table).await?;
    }

    for scale in SCALES {
        if has("agent-keys") {
            keys::run(bench, 10_000 * scale, table).await?;
        }
        if has("agent-catalog") {
            catalog::run(bench, 2_000 * scale, table).await?;
        }
        if has("agent-queries") {
            queries::run(bench, 100 * scale, table).await?;
        }
        if has("agent-tokens") {
            tokens::run(bench, 500 * scale, table).await?;
        }
        if has("agent-checks") {
            checks::run(bench, 200 * scale, table).await?;
        }
        if has("undo") && is_muster {
            recovery::undo(bench, 3_000 * scale, table).await?;
        }
        if has("erasing") && is_muster {
            recovery::erasing(bench, 7_000 * scale, table).await?;
        }
        if has("consul-snapshot") && is_muster {
            recovery::consul_snapshot(bench, 7_000 * scale, table).await?;
        }
        if has("failover") && is_muster {
            regions::failover(bench, 70 * scale, table).await?;
        }
        if has("promotion") && is_muster {
            regions::promotion(bench, 300 * scale, table).await?;
        }
        if has("timeline") && is_muster {
            recovery::timeline(bench, 3_000 * scale, table).await?;
        }
        if has("drains") && is_muster {
            recovery::drains(bench, 3_000 * scale, table).await?;
        }
    }
    Ok(())
}
