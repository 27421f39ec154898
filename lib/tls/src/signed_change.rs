//! A stand-in for an ACL token that allows exactly one change of instances.
//!
//! An agent gives it to other agents, so that they can write a change for it without learning the token.
//! It is `signed:ACCESSOR:TIME:PROOF`. The proof is an HMAC-SHA256 with the token's secret, in hex.

use aws_lc_rs::{constant_time, hmac};
use model::AclId;
use model::instance::InstanceChangeV1;
use model::row::ClientKindV1;
use model::wire::{self, WireKind};

/// Everything that such a stand-in is bound to.
#[derive(Debug, Clone, Copy)]
pub struct SignedChange<'a> {
    /// The token whose permissions apply.
    pub accessor: AclId,
    /// When the client has made the change, in Unix milliseconds.
    pub accepted_ms: u64,
    /// The client's protocol.
    pub kind: ClientKindV1,
    /// Namespace of the service.
    pub namespace: &'a str,
    /// Name of the service.
    pub service: &'a str,
    /// The change.
    pub change: &'a InstanceChangeV1,
}

impl SignedChange<'_> {
    /// Returns the accessor and the time that a stand-in names. `None` for other tokens.
    pub fn claims(token: &str) -> Option<(AclId, u64)> {
        let mut fields = token.strip_prefix("signed:")?.split(':');
        Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    }

    /// Returns the stand-in for the token with this secret.
    pub fn token(&self, secret: &str) -> String {
        let Self { accessor, accepted_ms, kind, namespace, service, change } = self;
        let fields = (accepted_ms, kind, namespace, service, change);
        let text = wire::append(b"muster change".to_vec(), WireKind::PeerMessage, &fields);
        let proof = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), &text);
        format!("signed:{accessor}:{accepted_ms}:{}", model::text::hex(proof.as_ref()))
    }

    /// Whether `token` is the stand-in for this change and this secret.
    pub fn is_proven(&self, token: &str, secret: &str) -> bool {
        constant_time::verify_slices_are_equal(self.token(secret).as_bytes(), token.as_bytes())
            .is_ok()
    }
}
