//! Rules about the nodes, services and checks of the catalog, which agents and servers share.
//!
//! | module | contents |
//! |---|---|
//! | [`compare`] | finds out whether a registration changes a row of the catalog |
//! | [`delta`] | sends only the changed parts of a long list of instances |
//! | [`ports`] | the named ports of an instance |
//! | [`protection`] | decides whether answers contain instances that are not healthy |
//! | [`overview`] | nodes with everything on them, and numbers of healthy objects |
//! | [`blocked_gossip`] | the checks of a node whose agent runs although gossip cannot reach it |
//! | [`serf_health`] | the check that shows the state of a node in gossip |

pub mod blocked_gossip;
pub mod compare;
pub mod delta;
pub mod overview;
pub mod ports;
pub mod protection;
pub mod serf_health;
