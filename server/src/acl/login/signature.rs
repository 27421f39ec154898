//! Splits a JSON Web Token into its parts, and verifies its signature (RFC 7515, RFC 7518).

use aws_lc_rs::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

/// The algorithms with which tokens can be signed, by name. Symmetric ones are missing on purpose:
/// anyone who knows the key of an auth method could sign with it.
static ALGORITHMS: [(&str, Algorithm); 10] = [
    ("RS256", Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256)),
    ("RS384", Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384)),
    ("RS512", Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512)),
    ("PS256", Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA256)),
    ("PS384", Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA384)),
    ("PS512", Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA512)),
    ("ES256", Algorithm::Ecdsa(&signature::ECDSA_P256_SHA256_FIXED)),
    ("ES384", Algorithm::Ecdsa(&signature::ECDSA_P384_SHA384_FIXED)),
    ("ES512", Algorithm::Ecdsa(&signature::ECDSA_P521_SHA512_FIXED)),
    ("EdDSA", Algorithm::Ed25519),
];

#[derive(Clone, Copy)]
enum Algorithm {
    Rsa(&'static RsaParameters),
    Ecdsa(&'static dyn VerificationAlgorithm),
    Ed25519,
}

/// Returns the names of all algorithms with which tokens can be signed.
pub(super) fn algorithm_names() -> impl Iterator<Item = &'static str> {
    ALGORITHMS.iter().map(|(name, _)| *name)
}

/// A public key. Each type is used only with its own algorithms.
pub(super) enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// A point on a curve (SEC 1 §2.3.3).
    Ecdsa(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl PublicKey {
    /// Creates an RSA key from big-endian numbers, which may begin with zeros.
    pub(super) fn rsa(modulus: &[u8], exponent: &[u8]) -> Self {
        let trimmed =
            |number: &[u8]| number.iter().copied().skip_while(|byte| *byte == 0).collect();
        Self::Rsa(RsaPublicKeyComponents { n: trimmed(modulus), e: trimmed(exponent) })
    }
}

/// A token whose signature has not been verified yet.
pub(super) struct SignedToken {
    /// Name of the algorithm; one of [`algorithm_names`].
    pub(super) algorithm_name: &'static str,
    /// Id of the key that has signed the token, if the token names it.
    pub(super) key_id: Option<String>,
    algorithm: Algorithm,
    /// Header and claims as they were sent.
    signed: String,
    signature: Vec<u8>,
    claims: Value,
}

impl SignedToken {
    /// Parses a token. As in Consul, white space in it is ignored. Returns `None` if the token is
    /// damaged, or not signed with a supported algorithm.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text: String = text.split_whitespace().collect();
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part: &str| {
            serde_json::from_slice::<Value>(&decode(part)?).ok().filter(Value::is_object)
        };
        let header = object(header)?;
        // This lists extensions that must be understood (RFC 7515 §4.1.11), and none is supported.
        if !header["crit"].is_null() {
            return None;
        }
        let (algorithm_name, algorithm) =
            *ALGORITHMS.iter().find(|(name, _)| header["alg"] == *name)?;
        Some(Self {
            algorithm_name,
            key_id: header["kid"].as_str().filter(|id| !id.is_empty()).map(str::to_owned),
            algorithm,
            signed: signed.to_owned(),
            signature: decode(signature)?,
            claims: object(claims)?,
        })
    }

    /// Returns the claims of the token if this key has signed it.
    pub(super) fn verify(&self, key: &PublicKey) -> Option<Value> {
        let (message, proof) = (self.signed.as_bytes(), &self.signature[..]);
        let verified = match (self.algorithm, key) {
            (Algorithm::Rsa(algorithm), PublicKey::Rsa(key)) => {
                key.verify(algorithm, message, proof)
            }
            (Algorithm::Ecdsa(algorithm), PublicKey::Ecdsa(key)) => {
                UnparsedPublicKey::new(algorithm, key).verify(message, proof)
            }
            (Algorithm::Ed25519, PublicKey::Ed25519(key)) => {
                UnparsedPublicKey::new(&signature::ED25519, key).verify(message, proof)
            }
            _ => return None,
        };
        verified.ok().map(|()| self.claims.clone())
    }
}

/// Decodes base64url. Some providers add padding, although RFC 7515 forbids it.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests;
