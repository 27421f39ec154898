//! How a request names its etcd user, and the tokens that such users get.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::id::Name;

/// An etcd client, as [`Request::token`](crate::rpc::Request::token) describes it to the servers.
///
/// The user is part of the token, so that every cache and shared read that separates tokens also
/// separates etcd's users. The text begins with a zero byte, which no secret does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct EtcdCaller<'a> {
    /// Secret of the ACL token that limits the client; empty for the anonymous token.
    pub secret: &'a str,
    /// The proof that the client is an etcd user.
    pub proof: EtcdProof<'a>,
}

/// The proof that a client is an etcd user.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EtcdProof<'a> {
    /// The client has shown nothing.
    Missing,
    /// The client has sent this token, which may be an [`EtcdToken`].
    Token(&'a str),
    /// The agent has verified a certificate with this common name.
    Certificate(&'a str),
}

impl<'a> EtcdCaller<'a> {
    /// Returns the token for requests of this client.
    pub fn encode(self) -> Name {
        let (kind, text) = match self.proof {
            EtcdProof::Missing => ('-', ""),
            // A zero byte would end the proof, and let the client choose a part of the secret.
            EtcdProof::Token(text) | EtcdProof::Certificate(text) if text.contains('\0') => {
                ('t', "")
            }
            EtcdProof::Token(text) => ('t', text),
            EtcdProof::Certificate(name) => ('c', name),
        };
        format!("\0{kind}{text}\0{}", self.secret).into()
    }

    /// Returns the client that the token of a request describes. `None` for an ordinary token.
    #[inline]
    pub fn decode(token: &'a str) -> Option<Self> {
        let (proof, secret) = token.strip_prefix('\0')?.split_once('\0')?;
        let proof = match proof.split_at_checked(1)? {
            ("t", text) => EtcdProof::Token(text),
            ("c", name) => EtcdProof::Certificate(name),
            _ => EtcdProof::Missing,
        };
        Some(Self { secret, proof })
    }

    /// Returns the secret of the ACL token in the token of any request.
    #[inline]
    pub fn secret_in(token: &'a str) -> &'a str {
        Self::decode(token).map_or(token, |caller| caller.secret)
    }
}

/// The token that an etcd user gets for its password. Servers store nothing about it, so it is valid
/// on all of them until the user's key changes.
#[derive(Clone, PartialEq, Eq)]
pub struct EtcdToken {
    /// Name of the user.
    pub user: String,
    /// HMAC-SHA256 of `secret` with the user's key.
    pub signature: Vec<u8>,
    /// Secret of the user's own ACL token. Empty if the user acts with the token of the listener.
    pub secret: String,
}

impl EtcdToken {
    const PREFIX: &str = "etcd.";

    /// Returns the text for the client. It can be sent in an HTTP header.
    pub fn encode(&self) -> String {
        let parts = [self.user.as_bytes(), self.signature.as_slice(), self.secret.as_bytes()];
        format!("{}{}", Self::PREFIX, parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join("."))
    }

    /// Parses the text of a client. `None` if it does not have the form of such a token.
    pub fn decode(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(Self::PREFIX)?.splitn(3, '.');
        let mut next = || URL_SAFE_NO_PAD.decode(parts.next()?).ok();
        let (user, signature, secret) = (next()?, next()?, next()?);
        let (user, secret) = (String::from_utf8(user).ok()?, String::from_utf8(secret).ok()?);
        Some(Self { user, signature, secret })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_proof_changes_the_secret(text in "[\\x00tcé.-]{0,6}", secret in "[\\x00aé]{0,4}") {
            let proofs = [EtcdProof::Token(&text), EtcdProof::Certificate(&text)];
            for proof in proofs.into_iter().chain([EtcdProof::Missing]) {
                let token = EtcdCaller { secret: &secret, proof }.encode();
                let caller = EtcdCaller::decode(&token).expect("it was encoded");
                prop_assert_eq!(caller.secret, secret.as_str());
                let is_refused = text.contains('\0') && caller.proof == EtcdProof::Token("");
                prop_assert!(caller.proof == proof || is_refused);
            }
            // Any other text is either an ordinary secret, or ends with one.
            prop_assert!(text.ends_with(EtcdCaller::secret_in(&text)));
        }

        #[test]
        fn tokens_keep_their_parts(
            user in ".{0,8}",
            signature in any::<Vec<u8>>(),
            secret in ".{0,8}",
        ) {
            let token = EtcdToken { user, signature, secret };
            let text = token.encode();
            prop_assert!(text.bytes().all(|byte| byte.is_ascii_graphic()));
            prop_assert!(EtcdToken::decode(&text) == Some(token));
            let longer = format!("{text}.");
            prop_assert!(EtcdToken::decode(&longer).is_none());
        }
    }
}
