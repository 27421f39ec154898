//! Cluster membership with the SWIM protocol, on a thread of its own. The library foca is the
//! protocol core. Around it are our own envelope, codec, member table and stream exchange. A
//! process can run both a LAN pool and a WAN pool ([`PoolKind`]).
//!
//! Gossip only hints at who is alive; the catalog in Raft is the authority.
//!
//! foca chooses which member to probe, and spreads the updates. This crate decides whether a
//! suspected member is down, from two kinds of evidence: whether the member answers other members,
//! and whether its port refuses packets. In a pool of five or more members, a node that receives
//! nothing from anyone suspects no member. But after a minute without any packet, it marks all
//! other members as failed.
//!
//! These features are left out on purpose:
//!
//! - Compression. Two members exchange only the entries in which they differ.
//! - A second cipher for processors without AES instructions.
//! - TLS. The gossip keys encrypt streams too.
//! - Considering the location of the members that are asked to confirm a failure. Any eight members
//!   will do.
//!
//! | modules | purpose |
//! |---|---|
//! | `handle`, `start`, [`join`], `config`, `timing`, `pool` | what the process uses: starting a pool, finding members, the handle |
//! | `core`, `inspect`, `measure` | the core: takes events and the time, calls the parts, returns effects |
//! | `context`, `timers` | what all parts share |
//! | `failure` | failure detection: probes, suspicion, and why a member was marked as failed |
//! | `lifecycle` | joining, refuting, leaving, and the removal of members that are gone |
//! | `sync` | exchanges of member tables, and attempts to reach failed members |
//! | `keyring` | encryption, and keyring requests to all members |
//! | `events` | events: fired, relayed, delivered once |
//! | `members` | the member table, foca and its adapters, and how changes spread |
//! | `coordinate` | round-trip times, our network coordinate, and its upload to the servers |
//! | `discovery` | the addresses to join, from DNS, SRV records, clouds or programs |
//! | `io` | sockets, files and the thread |
//! | `wire` | wire formats; README.md describes every byte |
//! | `sim` | many cores on virtual time, for tests only |

mod config;
mod context;
mod coordinate;
mod core;
mod discovery;
mod events;
mod failure;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod handle;
mod inspect;
mod io;
pub mod join;
mod keyring;
mod lifecycle;
mod measure;
mod members;
pub mod planted;
mod pool;
pub mod problems;
#[cfg(any(test, fuzzing, feature = "sim"))]
pub mod sim;
mod start;
mod sync;
mod timers;
mod timing;
mod wire;

pub use config::{GossipConfig, GossipError, JoinSettings, PoolSecurity, TOMBSTONE_TIMEOUT};
pub use coordinate::upload;
pub use discovery::{check_join_entry, srv_records};
pub use events::DeliveredEvent;
pub use handle::{AnsweringNode, Gossip};
pub use io::everywhere::{ClusterKeyring, KeyringOutcome, KeyringStatus};
pub use io::keyfile::path as keyring_path;
pub use io::messages::MemberMessage;
pub use io::tunnel::TunnelRequest;
pub use io::views::{LocalServer, ServerViewSource};
pub use keyring::unreached::{KeyringReach, MemberStanding, ServerView, UnreachedMember};
pub use lifecycle::reap::reconnect_tag;
pub use members::announce;
pub use pool::PoolKind;
pub use start::{check, start};
pub use timing::{SuspicionTime, Timing, TimingProfile};

#[cfg(test)]
mod tests;
