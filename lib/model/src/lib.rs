//! Types shared by agents and servers: replicated and stored data ([`row`], [`command`]), the RPC
//! protocol ([`rpc`]), and the interfaces between agent, server and gossip ([`backend`],
//! [`gossip::members`]).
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
//! | [`gossip`] | members, keys, events and coordinates of gossip |
//! | [`row`] | rows of the tables: replicated, stored in snapshots, sent by servers |
//! | [`command`] | commands of the Raft log and their outcomes |
//! | [`catalog`] | rules about nodes, services and checks |
//! | [`client_lease`] | leases of the clients of etcd, Nacos, Eureka and ZooKeeper |
//! | [`instance`] | instances of Nacos and Eureka, and their view of all instances |
//! | [`config_entry`] | config entries: kinds, fields and rules, and requests for them |
//! | [`connect`] | identities of services, their certificate authority, and intentions |
//! | [`primary`] | replication from the primary datacenter, and its promotion |
//! | [`namespace`] | names and limits of namespaces |
//! | [`appconfig`] | the configuration centre: its command, requests, limits and grey rules |
//! | [`etcd_auth`] | etcd's users and roles: their command and requests, and what they allow |
//! | [`traffic`] | traffic rules: their command and requests, their limits, token buckets |
//! | [`txn`] | operations of a transaction and their results |
//! | [`range`] | transactions on ranges of keys, with etcd's rules |
//! | [`znode`] | ZooKeeper's znodes and sessions: their command, requests, ACLs and events |
//! | [`history`] | reads of recent changes, and the settings for keeping them |
//! | [`timeline`] | what has happened to instances, nodes and locks, and why |
//! | [`undo`] | taking back changes of keys, deletions of namespaces, and restores |
//! | [`erasure`] | how agents learn which of their stored values were erased |
//! | [`query`] | requests to write and run prepared queries |
//! | [`diagnosis`] | the facts that `muster doctor` judges |
//! | [`problem_report`] | how the problems of agents reach the leader |
//! | [`rpc`] | requests and replies between agents and servers |
//! | [`backend`] | the interface of agents to the servers |
//! | [`text`] | parsers and formats of the text that users write |
//! | [`hash`] | short hashes that must never change |
//! | [`wire`] | the binary encoding of rows, commands and RPC |
//! | [`api`] | Consul's JSON: written from rows, parsed into rows |

pub mod acl;
pub mod api;
pub mod appconfig;
pub mod backend;
pub mod catalog;
pub mod client_lease;
pub mod command;
pub mod config_entry;
pub mod connect;
pub mod diagnosis;
pub mod erasure;
pub mod etcd_auth;
pub mod gossip;
pub mod hash;
pub mod history;
pub mod id;
pub mod instance;
pub mod namespace;
pub mod primary;
pub mod problem_report;
pub mod query;
pub mod range;
pub mod row;
pub mod rpc;
pub mod text;
pub mod timeline;
pub mod traffic;
pub mod txn;
pub mod undo;
pub mod wire;
pub mod znode;

pub use id::{AclId, EventId, LeaseId, LogIndex, Name, NodeId, QueryId, SessionId};
pub use namespace::DEFAULT_NAMESPACE;

/// Consul release whose API Muster implements. Agents report it as their version, because clients
/// check the version.
pub const CONSUL_VERSION: &str = "1.21.4";

/// Version of this program.
pub const MUSTER_VERSION: &str = env!("CARGO_PKG_VERSION");
