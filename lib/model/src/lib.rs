//! Types shared by agents and servers: replicated and stored data ([`row`], [`command`]), the RPC
//! protocol ([`rpc`]), and the interfaces between agent, server and gossip ([`backend`],
//! [`members`]).
//!
//! This crate opens no socket or file, reads no clock and does not depend on an async runtime.
//! Everything here is a value or a pure function, so simulations and fuzzers can use all of it.
//!
//! The types belong to three families, which change by different rules:
//!
//! - Rows and commands ([`row`], [`command`]) are stored and replicated. Released types never
//!   change.
//! - Requests and replies ([`rpc`]) are exchanged by servers and agents of different releases. New
//!   variants are only appended.
//! - Consul's JSON ([`api`]) has separate code, which converts rows to JSON and JSON to rows. So a
//!   row can be stored in any form, and a change of Consul's API does not affect stored data.
//!
//! | module | contents |
//! |---|---|
//! | [`acl`] | access control: rules, what they allow, and requests to read and write ACL objects |
//! | [`id`] | ids and indexes: [`NodeId`], [`SessionId`], [`QueryId`], [`LogIndex`], [`Name`] |
//! | [`event`] | events that gossip delivers to every agent: user events, a new leader |
//! | [`row`] | rows of the tables: replicated, stored in snapshots, sent by servers |
//! | [`command`] | commands of the Raft log and their outcomes |
//! | [`compare`] | finds out whether a registration changes a row of the catalog |
//! | [`config_entry`] | config entries: kinds, fields and rules, and requests for them |
//! | [`coordinate`] | distances between nodes, from their network coordinates |
//! | [`txn`] | operations of a transaction and their results |
//! | [`query`] | requests to write and run prepared queries |
//! | [`protection`] | decides whether answers contain instances that are not healthy |
//! | [`rpc`] | requests and replies between agents and servers |
//! | [`backend`] | the interface of agents to the servers |
//! | [`members`] | the members of a gossip pool, and the interface to gossip |
//! | [`keyring`] | gossip encryption keys, and operations on them |
//! | [`network`] | networks in CIDR notation |
//! | [`overview`] | nodes with everything on them, and numbers of healthy objects |
//! | [`inspect`] | diagnostic details of the gossip members |
//! | [`tags`] | tags that gossip members publish about themselves |
//! | [`wire`] | the binary encoding of rows, commands and RPC |
//! | [`duration`] | durations in Go's syntax, as clients write them |
//! | [`api`] | Consul's JSON: written from rows, parsed into rows |
//! | [`date`] | wall-clock time as text |
//! | [`encoding`] | text files in UTF-8 and UTF-16 |
//! | [`regexp`] | compiles regular expressions of users |
//! | [`strconv`] | parses numbers and booleans in Go's syntax |
//! | [`suggest`] | finds the name that was meant by a mistyped one |
//! | [`filter`] | the expression language of `filter=` |
//! | [`hcl`] | HCL, the language of configuration files and policies |

pub mod acl;
pub mod api;
pub mod backend;
pub mod command;
pub mod compare;
pub mod config_entry;
pub mod coordinate;
pub mod date;
pub mod duration;
pub mod encoding;
pub mod event;
pub mod filter;
pub mod hcl;
pub mod id;
pub mod inspect;
pub mod keyring;
pub mod members;
pub mod network;
pub mod overview;
pub mod protection;
pub mod query;
pub mod regexp;
pub mod row;
pub mod rpc;
pub mod strconv;
pub mod suggest;
pub mod tags;
pub mod txn;
pub mod wire;

pub use id::{AclId, EventId, LeaseId, LogIndex, Name, NodeId, QueryId, SessionId};

/// Consul release whose API Muster implements. Agents report it as their version, because clients
/// check the version.
pub const CONSUL_VERSION: &str = "1.21.4";

/// Version of this program.
pub const MUSTER_VERSION: &str = env!("CARGO_PKG_VERSION");
