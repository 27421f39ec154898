//! Services and checks registered on this node, and the anti-entropy that keeps the catalog equal
//! to them.
//!
//! | module | what |
//! |---|---|
//! | [`definition`] | definitions of services and checks, as files and clients write them |
//! | `state` | in-memory state: services and checks of this node (no I/O) |
//! | `entry` | a registered service, and a registered check |
//! | `merge` | adds definitions from configuration files and from disk to the state |
//! | `new_check` | keeps healthy services in use while they get new checks (no I/O) |
//! | `node` | the node's own record |
//! | `node_checks` | keeps a new service out of use while a check of its node fails (no I/O) |
//! | `ttl` | decides when a TTL check turns critical (no I/O) |
//! | `alias` | computes the status of alias checks (no I/O) |
//! | `output` | truncates the output of checks (no I/O) |
//! | `ids` | maps by id; the catalog compares ids without regard to case |
//! | `unsynced` | services and checks whose catalog copy may be outdated (no I/O) |
//! | `diff` | compares the local state with the catalog and builds the writes (no I/O) |
//! | `refused_checks` | reports failures of checks whose tokens the servers refuse (no I/O) |
//! | `sync_schedule` | schedule of full comparisons and retries (no I/O) |
//! | `store` | `local.redb`: definitions and TTL states that survive a restart |
//! | `everywhere` | services that a client has deregistered everywhere |
//! | `maintenance` | maintenance mode that an operator changes through another agent |
//! | `paused` | the guard that pauses anti-entropy |
//! | `sync` | anti-entropy task: runs `diff` on the schedule of `sync_schedule` |
//! | [`Local`] | the interface that HTTP endpoints, checks and reload use |

pub(crate) mod alias;
pub mod definition;
mod diff;
mod entry;
mod error;
mod everywhere;
mod ids;
mod maintenance;
mod merge;
mod new_check;
mod node;
mod node_checks;
pub(crate) mod output;
mod paused;
mod refused_checks;
mod service;
mod state;
mod store;
mod sync;
mod sync_schedule;
mod ttl;
mod unsynced;

pub use entry::Source;
pub use error::LocalError;
pub use paused::Paused;
pub use service::Local;
pub use state::{CHECKS_MAX, SERVICES_MAX};
pub use store::StoreError;

pub(crate) use entry::CheckJob;
pub(crate) use service::load;
pub(crate) use store::{RECORD_BYTES_MAX, decode as decode_record, encode as encode_record};
