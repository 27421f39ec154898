//! Gossip encryption keys, and the operations that list or change them on all members.

use std::fmt;
use std::str::FromStr;

use crate::api::{json, txn};
use crate::id::Name;

/// A gossip encryption key of 16, 24 or 32 bytes. As text it is base64, as in Consul.
#[derive(Clone, PartialEq, Eq)]
pub struct GossipKey(Box<[u8]>);

/// Reasons why a text is not a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseKeyError {
    /// The text is not base64. This variant contains the description of the error.
    #[error("{0}")]
    Text(String),
    /// The key has the wrong length. This variant contains the actual length in bytes.
    #[error("key size must be 16, 24 or 32 bytes, this one has {0}; muster keygen creates a key")]
    Size(usize),
}

impl GossipKey {
    /// Creates a key from these bytes.
    pub fn new(bytes: &[u8]) -> Result<Self, ParseKeyError> {
        match bytes.len() {
            16 | 24 | 32 => Ok(Self(bytes.into())),
            size => Err(ParseKeyError::Size(size)),
        }
    }

    /// Returns the secret bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the key as base64, as in settings, files and the API. There is no `Display`, so that
    /// a key cannot end up in a log by accident.
    pub fn to_base64(&self) -> String {
        let mut text = Vec::new();
        json::write_base64(&mut text, &self.0);
        String::from_utf8_lossy(&text).into_owned()
    }
}

impl FromStr for GossipKey {
    type Err = ParseKeyError;

    fn from_str(text: &str) -> Result<Self, ParseKeyError> {
        let bytes = txn::base64(text).map_err(|error| ParseKeyError::Text(error.to_string()))?;
        Self::new(&bytes)
    }
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GossipKey(hidden)")
    }
}

/// An operation on the keys of all members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyringOp {
    /// List the keys of each member.
    List,
    /// Add this key on all members.
    Install(GossipKey),
    /// Encrypt with this key on all members.
    Use(GossipKey),
    /// Remove this key on all members.
    Remove(GossipKey),
}

/// Result of a [`KeyringOp`] at one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyringMember {
    /// Name of the member.
    pub name: Name,
    /// Whether the member is also in the WAN pool.
    pub wan: bool,
    /// Response of the member.
    pub answer: KeyringAnswer,
}

/// Result of a [`KeyringOp`] in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyringDatacenter {
    /// Name of the datacenter.
    pub name: Name,
    /// Results of the datacenter's members, or the reason why the datacenter did not answer.
    pub members: Result<Vec<KeyringMember>, String>,
}

/// Response of a member to a [`KeyringOp`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyringAnswer {
    /// The member's keys as text, first the key with which the member encrypts. Members never send
    /// keys over the network. So a key that the requesting node does not have is shown as `id:` and
    /// a number.
    Keys(Vec<Name>),
    /// The member refused the operation, for this reason.
    Refused(String),
    /// The member did not respond. Contains the last error.
    Silent(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_base64_of_three_sizes() {
        for text in [
            "pUqJrVyVRj5jsiYEkM/tFQ==",
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYX",
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=",
        ] {
            let key: GossipKey = text.parse().expect(text);
            assert_eq!(key.to_base64(), text);
            assert!(!format!("{key:?}").contains(text));
        }
        for (text, said) in [
            ("", "this one has 0"),
            ("AAECAw==", "this one has 4"),
            ("not base64", "illegal base64 data at input byte 3"),
            ("pUqJrVyVRj5jsiYEkM/tFQ", "illegal base64"),
        ] {
            let error = text.parse::<GossipKey>().expect_err(text).to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
