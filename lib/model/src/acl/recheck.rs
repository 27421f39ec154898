//! The request with which an agent finds out whether the data that it keeps for an outage still
//! applies. It works without ACLs too, and needs no permission: the hash of a secret proves that the
//! agent has seen the token.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::AclIdentity;
use crate::id::{AclId, LogIndex, Name};
use crate::wire::{self, WireKind};

/// Maximum number of tokens in a request, and of namespaces.
pub const RECHECK_ITEMS_MAX: usize = 4_096;

/// The tokens and namespaces for which an agent keeps data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecheckRequest {
    /// The tokens.
    pub tokens: Vec<TokenFingerprint>,
    /// The namespaces.
    pub namespaces: BTreeSet<Name>,
}

/// A token as an agent knows it after a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenFingerprint {
    /// Its accessor id.
    pub accessor: AclId,
    /// SHA-256 of its secret.
    pub secret_hash: [u8; 32],
    /// A hash that changes with its permissions.
    pub fingerprint: [u8; 32],
}

/// The answer to a [`RecheckRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecheckReply {
    /// Id of the cluster's certificate authority, if it has one. A snapshot carries it along.
    pub cluster_id: Option<Name>,
    /// Whether the leader refuses registrations, because disks are nearly full.
    pub refuses_registrations: bool,
    /// The verdict on each token.
    pub tokens: Vec<TokenVerdict>,
    /// For each namespace, the index of its creation, or 0 if the server cannot tell. `None` if it
    /// does not exist, or if none of the tokens may see it.
    pub namespaces: Vec<Option<LogIndex>>,
}

/// The state of a [`TokenFingerprint`] on a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenVerdict {
    /// It has the same permissions.
    Unchanged,
    /// It has these permissions now.
    Changed(AclIdentity),
    /// It was deleted, or has expired.
    Gone,
    /// Only the primary datacenter can tell, or the reply has no room for its permissions.
    Undecided,
}

impl TokenFingerprint {
    /// Describes the token with this secret and these permissions.
    pub fn new(secret_hash: [u8; 32], identity: &AclIdentity) -> Self {
        // Policies that are made from templates have no index, but their ids depend on their rules.
        let policies: Vec<_> =
            identity.policies.iter().map(|it| (it.id, it.modify_index)).collect();
        let facts = (policies, identity.default_allow, identity.expires_ms);
        let fingerprint = Sha256::digest(wire::encode(WireKind::AgentRecord, &facts)).into();
        Self { accessor: identity.accessor, secret_hash, fingerprint }
    }
}

/// Returns the hash under which agents store what belongs to a token.
pub fn secret_hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}
