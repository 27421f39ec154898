//! The families of operations that need other steps than a read of tables or a single proposal.
//!
//! | module | purpose |
//! |---|---|
//! | `acl` | permissions, tokens and policies, see [`crate::acl`] |
//! | `query` | prepared queries, see [`crate::query`] |
//! | `archive` | operations with bodies: saving and restoring the state |
//! | `certificate` | certificates for agents (`auto_encrypt`) |
//! | `operator` | status, Raft configuration, peers, events |

pub(super) mod acl;
pub(super) mod archive;
mod certificate;
mod operator;
pub(super) mod query;
