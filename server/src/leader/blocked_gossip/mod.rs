//! Keeps the services of a node in use while a firewall blocks only its gossip.
//!
//! An agent that receives no gossip is *deaf*, and reports that to the servers every second. If
//! gossip marks it failed meanwhile, its node is *blocked*. The leader then connects to the port of
//! each of its instances, and takes out only those that it cannot reach. A dead machine sends no
//! reports, so nothing delays its removal.
//!
//! An agent is also deaf if its address leads to another machine, whose ports prove nothing. It is then
//! *displaced*, and counts as failed.
//!
//! | module | purpose |
//! |---|---|
//! | `reports` | the reports that have arrived, and those of this server about itself |
//! | `nodes` | decides which nodes are blocked, and what their checks are (no I/O) |
//! | `port` | decides from the probes of one instance whether it is in use (no I/O) |

mod nodes;
mod port;
mod reports;

pub(super) use self::nodes::BlockedNodes;
pub(crate) use self::reports::{DeafReports, report_own_deafness};

#[cfg(test)]
mod tests;
