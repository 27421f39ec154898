//! Collects the facts for `muster doctor`. The agent judges them.
//!
//! | module | purpose |
//! |---|---|
//! | `agent_reports` | the problems that agents report to the leader |
//! | `catalog` | the services that are not healthy, in all namespaces, and the blocked nodes |
//! | `newest_key` | whether all servers have the newest master key |
//! | `own_facts` | what this server reports about itself |
//! | `roots` | the root certificates that need an operator |

mod agent_reports;
mod catalog;
mod gossip;
mod newest_key;
mod own_facts;
mod roots;

pub(crate) use self::agent_reports::AgentReports;
pub(crate) use self::catalog::{UnhealthyServices, blocked_nodes, namesakes, orphaned_syncs};
pub(crate) use self::gossip::gossip_facts;
pub(crate) use self::newest_key::check_newest_key;
pub(crate) use self::own_facts::own_facts;
