//! The servers' answer about a token, in the form that requests use.

use std::sync::Arc;

use model::acl::{AclIdentity, ParsedPolicyCache, TokenHome};
use model::rpc::RpcError;

use super::{AclError, Caller};

/// The servers' answer about a token.
#[derive(Debug, Clone)]
pub(super) enum TokenResolution {
    /// The token exists.
    Valid(Arc<TokenPermissions>),
    /// There is no such token.
    Missing,
}

/// The policies of a token, and their compiled form.
#[derive(Debug)]
pub(super) struct TokenPermissions {
    pub(super) identity: AclIdentity,
    pub(super) caller: Arc<Caller>,
    pub(super) home: Arc<TokenHome>,
}

impl TokenResolution {
    /// Returns the caller. A token that has expired since the servers were asked counts as missing.
    pub(super) fn caller(&self, now_ms: u64) -> Result<Arc<Caller>, AclError> {
        match self {
            Self::Valid(it) if it.identity.expires_ms == 0 || now_ms < it.identity.expires_ms => {
                Ok(Arc::clone(&it.caller))
            }
            Self::Valid(_) | Self::Missing => Err(RpcError::AclNotFound.into()),
        }
    }
}

impl TokenPermissions {
    /// Compiles the policies, and shares them with the other users of `rules`. Fails for an identity
    /// that a server could not check, which must never be kept as the permissions of a token.
    pub(super) fn compile(
        mut identity: AclIdentity,
        rules: &ParsedPolicyCache,
    ) -> Result<Arc<Self>, AclError> {
        let caller = Arc::new(Caller::sharing(&mut identity, rules)?);
        let home = Arc::clone(caller.home().ok_or_else(RpcError::remote_outage)?);
        Ok(Arc::new(Self { identity, caller, home }))
    }
}
