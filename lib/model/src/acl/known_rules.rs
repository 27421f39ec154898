//! Lets a server leave out the rules that an agent has already. Hundreds of tokens can share one large
//! policy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::AclIdentity;
use crate::id::AclId;
use crate::row::AclPolicyV1;

/// Identifies the rules of a policy that an agent has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KnownRules {
    /// Id of the policy.
    pub policy: AclId,
    /// SHA-256 of the rules.
    hash: [u8; 32],
}

impl KnownRules {
    /// Maximum number of policies in one request. Servers ignore further ones.
    pub const COUNT_MAX: usize = 16;

    /// Stands in the place of rules that were left out. It is no valid policy.
    pub const LEFT_OUT: &str = "\0";

    /// Identifies the current rules of a policy.
    pub fn of(policy: &AclPolicyV1) -> Self {
        Self { policy: policy.id, hash: Sha256::digest(policy.rules.as_bytes()).into() }
    }

    /// Replaces the `known` rules in an identity by [`KnownRules::LEFT_OUT`].
    pub fn leave_out(known: &[Self], identity: &mut AclIdentity) {
        for policy in &mut identity.policies {
            let listed = known.iter().take(Self::COUNT_MAX).find(|it| it.policy == policy.id);
            if listed.is_some_and(|listed| *listed == Self::of(policy)) {
                Arc::make_mut(policy).rules = Self::LEFT_OUT.into();
            }
        }
    }
}
