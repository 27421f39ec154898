//! Signs grants, with which agents prove their registrations to each other while no server can be
//! reached.
//!
//! The signing key is derived from the key of the datacenter's first root certificate. So all servers
//! have the same one, and it needs no row of its own.

use aws_lc_rs::hmac;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use bytes::Bytes;
use model::Name;
use model::acl::{Grant, GrantReply, GrantRequest, GrantTerms};
use model::row::ConnectCaV1;
use model::rpc::RpcError;

use super::{Subject, rejected};

/// Validity of a grant in milliseconds: 72 hours, like the certificate of an agent.
const VALID_MS: u64 = 72 * 3_600_000;

/// Maximum number of grants for one token, and of exceptions in one grant. Further rules get none.
const RULES_MAX: usize = 256;

/// Returns the grants of a token in a namespace. They end no later than the token.
pub(crate) fn sign_grants(
    authority: &ConnectCaV1,
    subject: &Subject,
    namespace: &Name,
    request: &GrantRequest,
    now_ms: u64,
) -> Result<GrantReply, RpcError> {
    let (Some(token), Some(permissions)) = (subject.identity(), subject.authority()) else {
        return Err(RpcError::AclNotFound);
    };
    let key =
        signing_key(authority).ok_or_else(|| rejected("the cluster has no key for grants"))?;
    let token_end = if token.expires_ms == 0 { u64::MAX } else { token.expires_ms };
    let mut grants = Vec::new();
    for (services, exceptions) in permissions.writable_services().take(RULES_MAX) {
        if exceptions.len() > RULES_MAX {
            continue;
        }
        let terms = GrantTerms {
            node: request.node,
            agent_key: request.agent_key,
            namespace: Name::clone(namespace),
            services,
            exceptions,
            expires_ms: token_end.min(now_ms + VALID_MS),
        };
        let signature = Bytes::copy_from_slice(key.sign(&terms.signed_text()).as_ref());
        grants.push(Grant { terms, signature });
    }
    let server_keys = key.public_key().as_ref().try_into().into_iter().collect();
    Ok(GrantReply { server_keys, grants })
}

fn signing_key(authority: &ConnectCaV1) -> Option<Ed25519KeyPair> {
    let secret = &authority.roots.iter().find(|root| !root.key_pem.0.is_empty())?.key_pem.0;
    let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), b"muster grants");
    Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).ok()
}
