//! An agent's access to the servers, whichever protocol its clients use: permissions, cached reads,
//! answers during an outage, and limits.
//!
//! This crate reaches the servers only through [`model::backend::Backend`], and knows no wire
//! format of clients.
//!
//! | module | contents |
//! |---|---|
//! | `handles` | [`Cluster`]: the other parts together, as protocol adapters get them |
//! | [`contact`] | the one value that says whether the agent is in an outage |
//! | `dismissal` | a server that may be cut off sends clients to the other servers |
//! | [`view`] | a cache of reads that follows changes; equal reads share one entry |
//! | `index_check` | ends blocking reads whose index has gone back |
//! | `known_lists` | the last list of each long service, so that servers send only differences |
//! | [`pacing`] | paces the clients that get whole lists |
//! | [`last_known`] | the last answers of the servers, for the time in which none can be reached |
//! | [`merge`] | corrects these answers with what other agents say |
//! | [`appconfig`] | follows configuration files for clients, and reports these clients to the leader |
//! | [`feed`] | delivers every change of keys or of the catalog to subscribers |
//! | [`leases`] | renews client leases and registers instances, in batches |
//! | [`traffic`] | applies traffic rules: routing, circuit breakers and rate limits |
//! | [`acl`] | what the token of a request may do, and the tokens of the agent itself |
//! | `deadline` | the time that a read has left |
//! | `link` | tests whether the servers are silent, and asks the leader for its state |
//! | `rpc_limits` | limits the requests that clients cause at the servers |
//! | `shared_limit` | keeps a reserve of watches for the tokens that hold few |
//! | `waiter_limit` | keeps waiting requests from taking all connections and streams |
//! | `recent_writes` | the configuration files that clients have just changed |
//! | [`addresses`] | chooses the address and port at which a caller reaches a node or an instance |
//! | [`wan_address`] | replaces the addresses in answers about other datacenters |
//! | [`record`] | encodes the records in the agent's files |
//! | `settings` | the settings that these modules need |
//! | `fake` | fake servers and members for tests; other crates need the feature `fake` |

pub mod acl;
pub mod addresses;
pub mod appconfig;
pub mod contact;
mod deadline;
mod dismissal;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
pub mod feed;
mod handles;
mod index_check;
mod known_lists;
pub mod last_known;
pub mod leases;
mod link;
pub mod merge;
pub mod pacing;
pub mod problems;
mod recent_writes;
pub mod record;
mod rpc_limits;
mod settings;
mod shared_limit;
pub mod traffic;
pub mod view;
mod waiter_limit;
pub mod wan_address;

pub use deadline::Deadline;
pub use dismissal::ClientDismissal;
pub use handles::Cluster;
pub use index_check::IndexCheckBackend;
pub use known_lists::DeltaBackend;
pub use recent_writes::RecentWrites;
pub use rpc_limits::{LimitedBackend, RpcLimits};
pub use settings::{AclSettings, AnswerLimits, ClusterSettings, LastKnownSettings};
pub use waiter_limit::{STREAMS_MAX, Waiter, WaiterLimit, WaiterPermit};

/// The files of this crate in the data directory whose contents hold only in the agent's datacenter.
pub const DATACENTER_FILES: [&str; 6] = [
    acl::NAMESPACES_FILE,
    last_known::FILE,
    last_known::PERMISSIONS_FILE,
    merge::CORRECTIONS_FILE,
    leases::INSTANCES_FILE,
    leases::LEASES_FILE,
];
