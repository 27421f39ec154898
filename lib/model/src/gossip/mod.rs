//! Types of gossip that servers and commands need too. The protocol is in the crate `gossip`.
//!
//! | module | contents |
//! |---|---|
//! | [`event`] | events that gossip delivers to every agent: user events, a new leader |
//! | [`coordinate`] | distances between nodes, from their network coordinates |
//! | [`members`] | the members of a gossip pool, and the interface to gossip |
//! | [`keyring`] | gossip encryption keys, and operations on them |
//! | [`inspect`] | diagnostic details of the gossip members |
//! | [`tags`] | tags that gossip members publish about themselves |

pub mod coordinate;
pub mod event;
pub mod inspect;
pub mod keyring;
pub mod members;
pub mod tags;
