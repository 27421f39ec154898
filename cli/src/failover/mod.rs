//! What `traffic write` and `maint -whole-datacenter` need to know about other datacenters.
//!
//! | module | contents |
//! |---|---|
//! | `datacenters` | their names and their order as targets |
//! | `state` | whether one answers, and whether it is drained |
//! | `old_agents` | the agents whose release knows no failover |

mod datacenters;
mod old_agents;
mod state;

pub(crate) use self::datacenters::KnownDatacenters;
pub(crate) use self::old_agents::old_agents;
pub(crate) use self::state::{DRAIN_PATH, DatacenterState, REMOTE_MAX, is_missing_namespace};

/// Maximum number of names in one sentence.
const NAMES_MAX: usize = 20;

/// Joins names with commas, and counts those beyond a limit.
pub(crate) fn listed(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest @ [_, ..])) => format!("{}, and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
