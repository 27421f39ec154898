//! The protocol with which agents tell each other about instances while no server can be reached.
//! This crate opens no socket or file. README.md describes the protocol and its messages.
//!
//! Each agent has three roles. As an *owner*, it sends a statement about its instances of each
//! service to the three *directories* of that name. As a *reader*, it subscribes there to the names
//! that its clients ask for. A [`PeerReport`] applies the statements, and gossip's view of their
//! owners, to the last known rows.
//!
//! | module | contents |
//! |---|---|
//! | `handle` | [`PeerHandle`] and [`Subscription`]: what the rest of the agent uses |
//! | `report` | merges last known rows with what peers say |
//! | `core` | takes events and the time, calls the roles, returns messages |
//! | [`contact`] | decides whether an agent is in an outage |
//! | `mode` | whether the protocol runs |
//! | `roles` | owner, directory and reader |
//! | `roster` | the members, and the choice of directories among them |
//! | `topic`, `offer` | what statements are about, and what they contain |
//! | `evidence` | signs and verifies statements if access control is on |
//! | `wire` | the messages |
//! | `sim` | many cores on virtual time, for tests only |

pub mod contact;
mod core;
mod evidence;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod handle;
mod mode;
mod offer;
pub mod planted;
mod report;
mod roles;
mod roster;
#[cfg(any(test, fuzzing, feature = "sim"))]
pub mod sim;
#[cfg(test)]
mod tests;
mod topic;
mod wire;

pub use self::core::{PeerCore, PeerSettings, PeerStats};
pub use self::evidence::GrantKeys;
pub use self::handle::{PeerHandle, SharedRows, Subscription};
pub use self::mode::DiscoveryMode;
pub use self::offer::{ClientOffer, LocalOffer, LocalService, PeerBackup, RemovedInstance};
pub use self::report::{InstanceSummary, PeerReport, node_status};
pub use self::roster::{MemberRing, TAG};
pub use self::topic::DiscoverySubject;
pub use self::wire::{DATAGRAM_MAX, MESSAGE_MAX};
