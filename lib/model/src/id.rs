//! Identifiers and indexes.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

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
                fmt::Display::fmt(&Uuid::from_bytes(self.0).hyphenated(), f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&Uuid::from_bytes(self.0).hyphenated(), f)
            }
        }

        impl FromStr for $name {
            type Err = NotUuid;

            fn from_str(text: &str) -> Result<Self, NotUuid> {
                // `Uuid` itself accepts further forms.
                let id: Hyphenated = text.parse().map_err(|_| NotUuid)?;
                Ok(Self(id.into_uuid().into_bytes()))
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
    /// Id of an event, chosen by the client or else by the agent that received the request.
    EventId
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
            "40e4a7482192161a05109bf59fe950b5",
            "{40e4a748-2192-161a-0510-9bf59fe950b5}",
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
