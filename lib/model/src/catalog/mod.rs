//! Rules about the nodes, services and checks of the catalog, which agents and servers share.
//!
//! | module | contents |
//! |---|---|
//! | [`compare`] | finds out whether a registration changes a row of the catalog |
//! | [`delta`] | sends only the changed instances of a service |
//! | [`instance_list`] | applies such changes without copying the list |
//! | [`filtered`] | applies `?filter=` to a whole table on a server |
//! | [`summary`] | what web UIs show of all services, summed up |
//! | [`ports`] | the named ports of an instance |
//! | `spelling` | the spelling in which clients get an address |
//! | [`protection`] | decides whether answers contain instances that are not healthy |
//! | [`overview`] | nodes with everything on them, and numbers of healthy objects |
//! | [`agent_action`] | who has asked an agent for a removal or a drain |
//! | [`blocked_gossip`] | the checks of a node whose agent runs although gossip cannot reach it |
//! | [`logged_output`] | the part of a check's output that may be logged |
//! | [`maintenance`] | the checks that hold a drain, and requests to begin or end one |
//! | [`node_copy`] | the copy of an agent's node in another namespace |
//! | [`serf_health`] | the check that shows the state of a node in gossip |

pub mod agent_action;
pub mod blocked_gossip;
pub mod compare;
pub mod delta;
pub mod filtered;
pub mod instance_list;
pub mod logged_output;
pub mod maintenance;
pub mod node_copy;
pub mod overview;
pub mod ports;
pub mod protection;
pub mod serf_health;
mod spelling;
pub mod summary;
