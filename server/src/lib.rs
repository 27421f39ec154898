//! The part of Muster that only servers run: Raft, the RPC endpoint, the leader's tasks and
//! bootstrapping. The state machine is in the crate `state`.
//!
//! This crate does not depend on HTTP, DNS or the agent. It uses gossip through
//! [`model::gossip::members::Membership`] and serves agents through [`model::backend::Backend`].
//!
//! | module | purpose |
//! |---|---|
//! | [`start`](start()) | starts a server with all its parts |
//! | [`config`] | settings |
//! | `config_entry` | checks changes of config entries |
//! | `intentions` | reads and changes single intentions in their config entries |
//! | `acl` | access control |
//! | `appconfig` | the configuration centre: checks of contents, secrets, subscribers |
//! | `audit` | the lines of the audit log |
//! | `bootstrap` | creates the first Raft configuration |
//! | `client_limits` | rates of requests and number of connections, which a reload can change |
//! | `master_keys` | the keys that encrypt the data keys of secret files |
//! | `endpoint` | handles requests |
//! | `open_port` | whether the RPC port lets any machine get around the ACLs |
//! | `roster` | the voters and the running agents, which a change of the gossip key must reach |
//! | `peers` | requests to other servers, apart from Raft messages |
//! | `datacenters` | the interface for requests to other datacenters |
//! | [`delays`] | what made requests slow |
//! | `primary` | decides which datacenter is the primary one, and what a secondary one copies |
//! | `flood_join` | brings all servers of this datacenter into the WAN pool |
//! | `gauges` | metrics that are measured at regular intervals |
//! | `leader` | the tasks of the leader |
//! | `leader_search` | asks the other servers while the leader is out of reach |
//! | `leaderless` | metrics and warnings while there is no leader |
//! | `lists` | sends agents the differences to the lists of instances that they have |
//! | [`consensus`] | the interface to Raft |
//! | [`raft`] | Raft |
//! | `query` | prepared queries: templates, selection of instances, failover |
//! | `remote_catalog` | reads services in other datacenters for failovers, once for all callers |
//! | `search` | the search over services and files |
//! | `expression` | the expressions in templates of prepared queries and in binding rules |
//! | [`tree_captures`] | the znodes as they were between pipelined writes |
//! | `undo` | the undo files and the default snapshots of a server |
//! | [`unsaved_data`] | the data that waits for its undo file |
//! | `watched` | values whose changes can be watched without holding a lock |
//! | [`planted`] | deliberate bugs that the simulator must find (feature `planted`) |
//! | `sim` | interfaces for the simulator in `tests/sim` (feature `sim`) |

mod acl;
mod appconfig;
mod audit;
mod backups;
mod bootstrap;
mod client_limits;
pub mod config;
mod config_entry;
pub mod consensus;
mod datacenters;
pub mod delays;
mod diagnosis;
mod endpoint;
mod expression;
mod flood_join;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod gauges;
mod intentions;
mod leader;
mod leader_search;
mod leaderless;
mod lists;
mod master_keys;
mod open_port;
mod peers;
pub mod planted;
mod primary;
mod problems;
mod query;
pub mod raft;
mod remote_catalog;
mod roster;
mod search;
#[cfg(feature = "sim")]
pub mod sim;
mod start;
mod time_gauges;
pub mod tree_captures;
mod undo;
pub mod unsaved_data;
mod watched;

pub use backups::{check_snapshot_folder, is_scheduled_name};
pub use client_limits::{ClientLimitSettings, ClientLimits, LimitMode};
pub use config::{
    AclConfig, AuditSink, BootstrapMode, Config, ConfigEntrySource, ConnectCaSettings,
    RegistrationFormat, SnapshotSchedule, TokenSource, UndoConfig, ZnodeServices,
};
pub use master_keys::MasterKeys;
pub use roster::{Roster, RosterSource};
pub use start::{RunningServer, StartError, start};
