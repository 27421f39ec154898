//! Identifiers and indexes.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A short shared text, such as the name of a node, service or tag. The state shares one allocation
/// among equal names.
pub type Name = Arc<str>;

/// Index of an entry in the Raft log. Clients see such an index as `CreateIndex`, `ModifyIndex` or
/// `X-Consul-Index`. After a restore into a new cluster, the state adds an offset to Raft's number.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// The index before the first entry.
    pub const ZERO: LogIndex = LogIndex(0);
}

impl fmt::Display for LogIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The text is not a UUID of the form 8-4-4-4-12 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a UUID (8-4-4-4-12 hexadecimal digits)")]
pub struct NotUuid;

macro_rules! uuid_type {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// Creates a version 4 UUID from 16 random bytes.
            pub fn from_random(mut bytes: [u8; 16]) -> Self {
                bytes[6] = (bytes[6] & 0x0f) | 0x40;
                bytes[8] = (bytes[8] & 0x3f) | 0x80;
                Self(bytes)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_uuid(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_uuid(&self.0, f)
            }
        }

        impl FromStr for $name {
            type Err = NotUuid;

            fn from_str(text: &str) -> Result<Self, NotUuid> {
                parse_uuid(text).map(Self)
            }
        }
    };
}

uuid_type! {
    /// Id of a node: a UUID stored in the data directory. Also identifies a server in Raft and a
    /// member in gossip.
    NodeId
}

uuid_type! {
    /// Id of a session, created by the leader.
    SessionId
}

uuid_type! {
    /// Id of a prepared query, created by the leader.
    QueryId
}

uuid_type! {
    /// Id of a catalog lease, created by the leader.
    LeaseId
}

uuid_type! {
    /// Id of an ACL policy, role or binding rule, or the accessor id of an ACL token. Knowing the
    /// accessor id of a token is not enough to use the token.
    AclId
}

uuid_type! {
    /// Id of an event, created by the agent that received it from the client.
    EventId
}

/// Writes the text in one piece, which is faster. Responses contain many ids.
fn write_uuid(bytes: &[u8; 16], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let (mut text, mut at) = ([b'-'; 36], 0);
    for (i, byte) in bytes.iter().enumerate() {
        at += usize::from(matches!(i, 4 | 6 | 8 | 10));
        text[at] = HEX[usize::from(byte >> 4)];
        text[at + 1] = HEX[usize::from(byte & 15)];
        at += 2;
    }
    f.write_str(std::str::from_utf8(&text).unwrap_or_default())
}

fn parse_uuid(text: &str) -> Result<[u8; 16], NotUuid> {
    let text = text.as_bytes();
    if text.len() != 36 {
        return Err(NotUuid);
    }
    let mut bytes = [0_u8; 16];
    let mut digits = 0_usize;
    for (i, c) in text.iter().enumerate() {
        if matches!(i, 8 | 13 | 18 | 23) {
            if *c != b'-' {
                return Err(NotUuid);
            }
            continue;
        }
        let digit = char::from(*c).to_digit(16).ok_or(NotUuid)? as u8;
        let byte = bytes.get_mut(digits / 2).ok_or(NotUuid)?;
        *byte = (*byte << 4) | digit;
        digits += 1;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuid_text_round_trips_and_case_does_not_matter() {
        let id: NodeId = "40E4A748-2192-161a-0510-9bf59fe950b5".parse().expect("valid");
        assert_eq!(id.to_string(), "40e4a748-2192-161a-0510-9bf59fe950b5");
    }

    #[test]
    fn malformed_uuids_are_refused() {
        for text in [
            "",
            "40e4a748-2192-161a-0510-9bf59fe950b",
            "40e4a748-2192-161a-0510-9bf59fe950b5a",
            "40e4a748x2192-161a-0510-9bf59fe950b5",
            "40e4a748-2192-161a-0510-9bf59fe950bg",
            "40e4a748-2192-161a-0510-9bf59fe950é",
        ] {
            assert_eq!(text.parse::<NodeId>(), Err(NotUuid), "{text}");
        }
    }

    #[test]
    fn random_ids_carry_version_and_variant() {
        assert_eq!(
            SessionId::from_random([0xff; 16]).to_string(),
            "ffffffff-ffff-4fff-bfff-ffffffffffff"
        );
    }
}
