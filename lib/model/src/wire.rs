//! The binary encoding of rows, commands and RPC. The first byte is the kind of the value and the
//! second is the version of the encoding. The rest is written by postcard.
//!
//! No other code calls postcard. Trailing bytes are an error. The size is checked before decoding,
//! and postcard does not allocate more than the available bytes can fill.

use postcard::{DecodeError, DeserializerError};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Type of an encoded value; the first byte of every encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum WireKind {
    /// [`crate::command::EnvelopeV1`].
    Envelope = 1,
    /// [`crate::rpc::Request`].
    Request = 2,
    /// [`crate::rpc::RpcResult`].
    Answer = 3,
    /// Record of the Raft log or of its metadata.
    RaftRecord = 4,
    /// Block of a snapshot.
    SnapshotBlock = 5,
    /// Raft message between servers.
    RaftMessage = 6,
    /// Something that an agent stores on disk: a service or check definition, a check's state, a
    /// set of tags, or an answer of the servers.
    AgentRecord = 7,
    /// Part of a connection's handshake.
    Handshake = 8,
    /// Any other message between servers: for bootstrapping a cluster, or for agreeing on a read
    /// index.
    ServerMessage = 9,
    /// Part of a message between agents that have lost the servers, or a text that is signed for one.
    PeerMessage = 10,
}

/// Version of the encodings written by this release.
pub const VERSION: u8 = 1;

/// Length of kind and version.
const HEAD_BYTES: usize = 2;

/// Reasons why bytes cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// There are more bytes than the caller allows.
    #[error("{found} bytes where at most {limit} are allowed")]
    TooLong {
        /// Number of bytes.
        found: usize,
        /// Maximum number of bytes.
        limit: usize,
    },
    /// The bytes encode another kind of value, or use another version of the encoding.
    #[error("kind {kind} version {version} where kind {wanted} version {VERSION} is expected")]
    Foreign {
        /// Kind found.
        kind: u8,
        /// Version found.
        version: u8,
        /// Kind expected.
        wanted: u8,
    },
    /// The bytes are truncated, malformed, or followed by surplus bytes.
    #[error("malformed: {0}")]
    Malformed(&'static str),
}

/// Encodes a value, preceded by its kind and version.
pub fn encode<T: Serialize>(kind: WireKind, value: &T) -> Vec<u8> {
    append(Vec::new(), kind, value)
}

/// Like [`encode`], but allocates the memory at once, and only as much as necessary. Use this for
/// values that are large, or whose encoding stays in memory.
pub fn encode_exact<T: Serialize>(kind: WireKind, value: &T) -> Vec<u8> {
    append(Vec::with_capacity(encoded_length(value)), kind, value)
}

/// Returns the length of a value encoded by [`encode`] or [`append`].
pub fn encoded_length<T: Serialize>(value: &T) -> usize {
    HEAD_BYTES + body_length(value)
}

fn body_length<T: Serialize>(value: &T) -> usize {
    let length = postcard::serialized_size(value);
    length.expect("counting cannot fail for plain data")
}

/// Like [`encode`], but appends the encoding to `bytes`.
pub fn append<T: Serialize>(mut bytes: Vec<u8>, kind: WireKind, value: &T) -> Vec<u8> {
    bytes.extend([kind as u8, VERSION]);
    postcard::serialize_with_flavor(value, bytes)
        .expect("writing to a vector cannot fail for plain data")
}

/// Returns the size of an encoded value in bytes, without kind and version.
pub fn size<T: Serialize>(value: &T) -> u64 {
    body_length(value) as u64
}

/// Decodes a value. There may be at most `limit` bytes, and all of them must belong to the value.
pub fn decode<T: DeserializeOwned>(
    kind: WireKind,
    bytes: &[u8],
    limit: usize,
) -> Result<T, WireError> {
    if bytes.len() > limit {
        return Err(WireError::TooLong { found: bytes.len(), limit });
    }
    match decode_start(kind, bytes)? {
        (value, []) => Ok(value),
        _ => Err(WireError::Malformed("bytes left over")),
    }
}

/// Like [`decode`], but returns the bytes that follow the value. The caller limits the size.
pub fn decode_start<T: DeserializeOwned>(
    kind: WireKind,
    bytes: &[u8],
) -> Result<(T, &[u8]), WireError> {
    let Some((head, body)) = bytes.split_at_checked(HEAD_BYTES) else {
        return Err(WireError::Malformed("shorter than its kind and version"));
    };
    if head != [kind as u8, VERSION] {
        return Err(WireError::Foreign { kind: head[0], version: head[1], wanted: kind as u8 });
    }
    match postcard::take_from_bytes(body) {
        Ok(decoded) => Ok(decoded),
        Err(DeserializerError::Decode(DecodeError::Pop(_))) => {
            Err(WireError::Malformed("cut short"))
        }
        Err(_) => Err(WireError::Malformed("not a value of this kind")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, EnvelopeV1};

    fn envelope() -> EnvelopeV1 {
        EnvelopeV1 {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            cluster_time_ms: 7,
            wall_ms: 8,
            command: Command::TickV1,
        }
    }

    #[test]
    fn a_value_comes_back_and_trailing_bytes_are_refused() {
        let mut bytes = encode(WireKind::Envelope, &envelope());
        assert_eq!(decode::<EnvelopeV1>(WireKind::Envelope, &bytes, 100), Ok(envelope()));
        let exact = encode_exact(WireKind::Envelope, &envelope());
        assert_eq!((&exact, exact.capacity()), (&bytes, bytes.len()));
        bytes.push(0);
        assert_eq!(
            decode::<EnvelopeV1>(WireKind::Envelope, &bytes, 100),
            Err(WireError::Malformed("bytes left over"))
        );
    }

    #[test]
    fn cut_foreign_and_long_bytes_are_refused() {
        let bytes = encode(WireKind::Envelope, &envelope());
        for cut in 0..bytes.len() {
            assert!(decode::<EnvelopeV1>(WireKind::Envelope, &bytes[..cut], 100).is_err(), "{cut}");
        }
        assert!(matches!(
            decode::<EnvelopeV1>(WireKind::Request, &bytes, 100),
            Err(WireError::Foreign { .. })
        ));
        assert!(matches!(
            decode::<EnvelopeV1>(WireKind::Envelope, &bytes, 3),
            Err(WireError::TooLong { .. })
        ));
    }
}
