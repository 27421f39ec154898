//! Many cores on virtual time, for the unit tests and for tests/sim.
//!
//! | module | contents |
//! |---|---|
//! | `network` | runs the cores, and delays, loses and repeats their messages |
//! | `membership` | stands in for gossip: each agent learns of changes after a delay |
//! | `rows` | builds the rows of nodes and instances, and grants |
//! | `scenario` | a long outage with faults |
//! | `truth` | the instances of that scenario, and what each answer must say about them |

mod membership;
mod network;
mod rows;
mod scenario;
mod truth;

pub use self::membership::Role;
pub use self::network::Network;
pub use self::rows::{catalog_row, credentials, healthy, local_service, node_row};
pub use self::scenario::{Costs, Scenario};
