//! The messages between agents. README.md describes their bytes.
//!
//! A message is a list of independent parts. The transport may lose, repeat and reorder messages.

mod forwarding;
mod outbox;

use bytes::Bytes;
use model::NodeId;
use model::acl::SignedGrant;
use model::wire::{self, WireKind};
use serde::{Deserialize, Serialize};

pub(crate) use self::forwarding::Forwarding;
pub(crate) use self::outbox::Outbox;
use crate::topic::{Topic, hash};

/// Maximum size of a message that is sent in a datagram, in bytes. Larger ones need a stream.
pub const DATAGRAM_MAX: usize = 1_200;

/// Maximum size of a message, in bytes.
pub const MESSAGE_MAX: usize = 8 << 20;

/// Maximum size of the content of a statement, in bytes.
pub(crate) const CONTENT_MAX: usize = 4 << 20;

/// Maximum number of owners that a subscription names at once.
pub(crate) const MISSING_MAX: usize = 1_024;

/// One request or response. Variants are only appended, and agents skip those that they do not know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MessagePart {
    /// The sender has lost the servers.
    Alarm,
    /// An owner gives a directory its statement, and promises to send each newer one for `lease_ms`.
    Publish { topic: Topic, statement: Statement, lease_ms: u32 },
    /// A directory acknowledges a statement.
    Stored { topic: Topic, version: StatementVersion },
    /// A directory asks an owner for its statement, or for a new lease.
    Ask { topic: Topic },
    /// A reader begins or renews a subscription, or acknowledges an update.
    Subscribe { topic: Topic, request: SubscribeRequest },
    /// A directory sends statements to a reader.
    Update { topic: Topic, update: DirectoryUpdate },
    /// A reader ends a subscription.
    Unsubscribe { topic: Topic },
    /// The sender asks that a message be passed on to an agent that it may not reach itself.
    Forward { to: NodeId, message: Bytes },
    /// The sender passes on the message of another agent.
    Forwarded { from: NodeId, message: Bytes },
}

/// Orders the statements of one owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StatementVersion {
    /// The owner's generation in gossip.
    pub(crate) generation: u64,
    /// Grows with each statement of the owner.
    pub(crate) number: u64,
}

/// All that one owner says about one topic. Directories pass it on unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) owner: NodeId,
    pub(crate) version: StatementVersion,
    /// The encoded [`StatementBody`](crate::offer::Content). Empty if it was too large.
    pub(crate) content: Bytes,
    pub(crate) grants: Vec<SignedGrant>,
    /// Signature of [`Statement::signed_text`] with the key of the grants; empty without grants.
    pub(crate) signature: Bytes,
}

/// A position in the changes of one topic at one directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicCursor {
    /// A random number that the directory chooses when it first hears of the topic.
    pub(crate) epoch: u64,
    /// The number of a change. The first is 1.
    pub(crate) sequence: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SubscribeRequest {
    /// The reader has all changes up to this one.
    pub(crate) cursor: TopicCursor,
    /// XOR of the [`digest`] of each statement that the reader has.
    pub(crate) digest: u64,
    /// Owners from which the reader expects a statement, and got none through this directory.
    pub(crate) missing: Vec<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DirectoryUpdate {
    /// The update has all changes after this one, up to `cursor`.
    pub(crate) after: u64,
    pub(crate) cursor: TopicCursor,
    /// Whether the directory has no later changes.
    pub(crate) is_current: bool,
    /// Whether all owners that have lost the servers have had time to reach this directory.
    pub(crate) is_complete: bool,
    /// Whether the digests were equal, so that the reader's statements are left out.
    pub(crate) is_abridged: bool,
    pub(crate) statements: Vec<Statement>,
}

impl MessagePart {
    pub(crate) fn topic(&self) -> Option<&Topic> {
        match self {
            Self::Alarm | Self::Forward { .. } | Self::Forwarded { .. } => None,
            Self::Publish { topic, .. }
            | Self::Stored { topic, .. }
            | Self::Ask { topic }
            | Self::Subscribe { topic, .. }
            | Self::Update { topic, .. }
            | Self::Unsubscribe { topic } => Some(topic),
        }
    }

    /// Encodes the part with its length.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = wire::append(vec![0; 4], WireKind::PeerMessage, self);
        let length = u32::try_from(bytes.len() - 4).unwrap_or(u32::MAX);
        bytes[..4].copy_from_slice(&length.to_be_bytes());
        bytes
    }
}

impl Statement {
    /// Creates a statement that says nothing.
    pub(crate) fn empty(owner: NodeId, version: StatementVersion) -> Self {
        Self { owner, version, content: Bytes::new(), grants: Vec::new(), signature: Bytes::new() }
    }

    /// Returns the bytes that the owner signs.
    pub(crate) fn signed_text(&self, topic: &Topic) -> Vec<u8> {
        let signed = (topic, self.owner, self.version, &self.content);
        wire::append(b"muster statement".to_vec(), WireKind::PeerMessage, &signed)
    }

    /// Returns the size of the encoded statement, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        wire::encoded_length(self)
    }
}

/// Returns the share of a statement in the digest of a topic.
pub(crate) fn digest(owner: NodeId, version: StatementVersion) -> u64 {
    hash(&[&owner.0, &version.generation.to_be_bytes(), &version.number.to_be_bytes()])
}

/// Returns the valid parts of a message.
pub(crate) fn decode(message: &[u8]) -> impl Iterator<Item = MessagePart> {
    let mut rest = if message.len() <= MESSAGE_MAX { message } else { &[] };
    let frames = std::iter::from_fn(move || {
        let (length, after) = rest.split_first_chunk()?;
        let (frame, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        rest = after;
        Some(frame)
    });
    let parts = frames
        .filter_map(|it| wire::decode::<MessagePart>(WireKind::PeerMessage, it, MESSAGE_MAX).ok());
    parts.filter(|part| part.topic().is_none_or(|topic| topic.subject.is_valid()))
}
