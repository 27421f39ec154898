//! The families of operations that need other steps than a read of tables or a single proposal.
//!
//! | module | purpose |
//! |---|---|
//! | `acl` | permissions, tokens and policies, see [`crate::acl`] |
//! | `login` | logins with a password or a signature |
//! | `users` | changes of one's own password, and of the members of a team |
//! | `etcd_auth` | etcd's users and roles |
//! | `query` | prepared queries, see [`crate::query`] |
//! | `remote_service` | reads of services in other datacenters, for failovers |
//! | `search` | the search over services and files |
//! | `namespace` | the namespaces of requests; changes of namespaces |
//! | `range` | transactions on ranges of keys; the history |
//! | `znodes` | writes of znodes; ZooKeeper's sessions |
//! | `znode_logins` | ends a session with the token of its ephemeral znodes |
//! | `znode_pipeline` | writes of znodes with reads between them |
//! | `import` | keys and revisions of a migration |
//! | `archive` | operations with bodies: saving and restoring the state |
//! | `key_export` | streams the keys with a prefix from one state |
//! | `undo/` | takes back changes; restores parts of snapshots |
//! | `certificate` | the certificate authority, for agents and services |
//! | `connect` | reads and writes of the authority and of intentions |
//! | `primary`, `promotion` | replication from this datacenter; changes of the primary one |
//! | `diagnosis` | the facts for `muster doctor`, see [`crate::diagnosis`] |
//! | `operator` | status, Raft configuration, peers, events |

pub(super) mod acl;
pub(super) mod archive;
pub(super) mod certificate;
mod connect;
pub(super) mod diagnosis;
mod etcd_auth;
mod import;
pub(super) mod key_export;
mod login;
pub(super) mod namespace;
mod operator;
mod primary;
mod promotion;
pub(super) mod query;
pub(super) mod range;
mod remote_service;
mod search;
mod undo;
mod users;
mod znode_logins;
mod znode_pipeline;
mod znodes;
