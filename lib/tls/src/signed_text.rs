//! Verifies the signatures of requests, with which clients prove that they know a token.

use aws_lc_rs::hmac;
use model::acl::SignedText;

/// Whether the holder of this secret has made the signature.
pub fn has_signed(secret: &str, signed: &SignedText) -> bool {
    SignedText::keys_of(secret).iter().any(|key| {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key.as_bytes());
        hmac::verify(&key, &signed.text, &signed.signature).is_ok()
    })
}
