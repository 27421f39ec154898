//! Services and checks registered on this node, and the anti-entropy that keeps the catalog equal
//! to them.
//!
//! | module | what |
//! |---|---|
//! | `state` | in-memory state: services and checks of this node (no I/O) |
//! | `entry` | a registered service, and a registered check |
//! | `load` | creates the registries at the start, one for each namespace |
//! | `merge` | adds definitions from configuration files and from disk to the state |
//! | `restrictions` | the definitions that only `default` accepts |
//! | `characters` | the names and addresses that no namespace accepts |
//! | `containers` | services that belong to containers |
//! | `node` | the node's own record |
//! | `status` | statuses of TTL and alias checks; outputs (no I/O) |
//! | `ids` | maps by id; the catalog compares ids without regard to case |
//! | `store` | `local.redb`: definitions and TTL states that survive a restart |
//! | `shared_ids` | checks that were given the same id (no I/O) |
//! | `maintenance` | maintenance mode, by commands at this agent and by requests in the catalog |
//! | `activity` | logs what happens to services and checks, and keeps removals and drains for the leader |
//! | `dormancy` | services whose checks were critical for too long |
//! | `lost_addresses` | takes services out of use while the machine lacks their address |
//! | `offer` | what this agent tells its peers while no server can be reached |
//! | `offline` | the registry of an agent that does not run |
//! | `unplaced` | registrations whose namespace is not certain yet |
//! | `transfer` | sets the services of a deleted namespace aside, and wakes them |
//! | `paused` | the guard that pauses anti-entropy |
//! | `sync` | anti-entropy: copies services and checks to the catalog |
//! | [`LocalRegistry`] | the interface that HTTP endpoints, checks and reload use |

mod activity;
mod characters;
mod containers;
mod dormancy;
mod entry;
mod error;
mod ids;
mod load;
mod lost_addresses;
mod maintenance;
mod merge;
mod node;
mod offer;
mod offline;
mod paused;
mod restrictions;
mod service;
mod shared_ids;
mod state;
pub(crate) mod status;
mod store;
mod sync;
mod transfer;
mod unplaced;

pub use activity::Requester;
pub use characters::{reason_to_skip_check, reason_to_skip_service};
pub use entry::DefinitionSource;
pub use error::LocalError;
pub use lost_addresses::MachineAddresses;
pub use paused::SyncPause;
pub use restrictions::{permit_check, permit_service};
pub use service::LocalRegistry;
pub use state::{CHECKS_MAX, NAMESPACE_PART, SERVICES_MAX};
pub use store::StoreError;

pub(crate) use entry::CheckJob;
pub(crate) use load::{DormantKey, LoadedRegistries, SyncWaiters, load};
pub(crate) use merge::namespaces_in_files;
pub(crate) use sync::CatalogSyncer;
pub(crate) use transfer::Transfer;
pub(crate) use unplaced::UnplacedRegistration;
