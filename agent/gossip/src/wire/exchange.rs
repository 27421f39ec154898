//! Messages with which two nodes exchange member tables over a stream. One node sends a hello and
//! its table entries. The other answers with a refusal, or with a welcome and its own entries.
//! README.md describes the bytes. Each connection carries one exchange.

use bytes::BufMut;
use model::NodeId;
use model::gossip::members::MemberState;

use crate::wire::buckets::BucketHashes;
use crate::wire::identity::{Id, Incarnation};
use crate::wire::record::{LeaveIntent, NodeRecord, RECORD_MAX};
use crate::wire::{MEMBERS_MAX, Malformed, WireReader, put_block, put_id};

/// Version of the exchange format.
pub(crate) const VERSION: u8 = 1;
/// Maximum size of a hello, welcome or refusal, in bytes.
pub(crate) const HELLO_MAX: usize = 4 * 1_024;
/// Maximum size of the frame with member-table entries, in bytes.
pub(crate) const STATE_MAX: usize = 8 * 1_024 * 1_024;
const TEXT_MAX: usize = 1_024;
/// Size of the smallest entry of a [`FullState`] in bytes.
const ENTRY_MIN: usize = 42;

/// First byte of a frame's body, which says what the frame contains.
pub(crate) mod frame {
    pub(crate) const HELLO: u8 = 1;
    pub(crate) const STATE: u8 = 2;
    pub(crate) const WELCOME: u8 = 3;
    pub(crate) const REFUSAL: u8 = 4;
    pub(crate) const PING: u8 = 5;
    pub(crate) const PONG: u8 = 6;
    pub(crate) const SHARE: u8 = 7;
    pub(crate) const MESSAGE: u8 = 8;
    pub(crate) const TUNNEL: u8 = 9;
}

/// Introduces a node to the other side. This is the first frame in both directions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hello {
    /// The cluster's label.
    pub(crate) label: String,
    pub(crate) datacenter: String,
    /// Identity of the node's current run.
    pub(crate) id: Id,
    pub(crate) name: String,
    /// One hash for each bucket (group of members) of the node's table. The other side compares
    /// them with its own, to find the buckets that differ.
    pub(crate) buckets: BucketHashes,
    /// The node for which the hello is meant. Any other one refuses it. `None` in a welcome, and in a
    /// hello to a join address.
    pub(crate) expected: Option<NodeId>,
}

impl Hello {
    /// Encodes the frame's body. `kind` says whether the frame is a hello or a welcome.
    pub(crate) fn encode(&self, kind: u8) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        out.put_u8(kind);
        out.put_u8(VERSION);
        out.put_u8(0); // flags
        out.put_u32(0); // key id
        put_id(&mut out, &self.id);
        for text in [&self.label, &self.datacenter, &self.name] {
            put_block(&mut out, text.as_bytes());
        }
        self.buckets.put(&mut out);
        out.extend(self.expected.iter().flat_map(|node| node.0));
        out
    }

    /// Decodes the body of a frame of this kind.
    pub(crate) fn decode(kind: u8, bytes: &[u8]) -> Result<Self, HelloError> {
        let mut reader = WireReader(bytes);
        if reader.u8()? != kind {
            return Err(HelloError::Malformed(Malformed));
        }
        let version = reader.u8()?;
        if version != VERSION {
            return Err(HelloError::Version(version));
        }
        reader.take(5)?;
        let id = reader.id()?;
        let mut text = || reader.text(TEXT_MAX).map(str::to_owned);
        let (label, datacenter, name) = (text()?, text()?, text()?);
        let buckets = BucketHashes::take(&mut reader)?;
        let expected = if reader.is_empty() { None } else { Some(reader.node()?) };
        Ok(Self { id, label, datacenter, name, buckets, expected })
    }
}

/// Why a hello could not be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HelloError {
    /// The other side uses another version of the exchange format.
    Version(u8),
    /// The bytes are not a valid hello.
    Malformed(Malformed),
}

impl From<Malformed> for HelloError {
    fn from(malformed: Malformed) -> Self {
        Self::Malformed(malformed)
    }
}

/// Reasons why this node refuses an exchange with another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RefusalKind {
    /// This node has contacted itself.
    Yourself = 1,
    /// The other node uses another version of the exchange format.
    Version = 2,
    /// The other node belongs to another cluster.
    Label = 3,
    /// The other node belongs to another datacenter.
    Datacenter = 4,
    /// The other node's name is already used by a live node with another id.
    NameTaken = 5,
    /// The other node's id is already used by a live node with another name or address.
    ConflictingId = 6,
    /// This node is leaving, or has too many members.
    Busy = 7,
    /// This node requires encryption, but the other node did not start with the handshake for
    /// encryption.
    WrongKey = 8,
    /// The other node's address is outside the networks in which members are allowed.
    Network = 9,
    /// The hello is meant for another node. The text is the id of this one.
    OtherNode = 10,
}

/// The answer to a hello if this node refuses the exchange. The other node shows the text in its
/// log or to its user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HelloRefusal {
    pub(crate) kind: RefusalKind,
    pub(crate) text: String,
}

impl HelloRefusal {
    pub(crate) fn new(kind: RefusalKind, text: String) -> Self {
        Self { kind, text }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![frame::REFUSAL, VERSION, self.kind as u8];
        let text = self.text.as_bytes();
        put_block(&mut out, &text[..text.len().min(TEXT_MAX)]);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = WireReader(bytes);
        if reader.u8()? != frame::REFUSAL {
            return Err(Malformed);
        }
        reader.u8()?;
        let kind = match reader.u8()? {
            1 => RefusalKind::Yourself,
            2 => RefusalKind::Version,
            3 => RefusalKind::Label,
            4 => RefusalKind::Datacenter,
            5 => RefusalKind::NameTaken,
            6 => RefusalKind::ConflictingId,
            7 => RefusalKind::Busy,
            8 => RefusalKind::WrongKey,
            9 => RefusalKind::Network,
            10 => RefusalKind::OtherNode,
            _ => return Err(Malformed),
        };
        let text = String::from_utf8_lossy(reader.block(TEXT_MAX)?);
        // Remove control characters, because the text is printed in logs and terminals.
        let text = text.chars().filter(|c| !c.is_control()).collect();
        Ok(Self { kind, text })
    }
}

/// An entry of a member table, as sent in an exchange. It contains what the sender knows about one
/// node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SyncEntry {
    pub(crate) id: Id,
    pub(crate) incarnation: Incarnation,
    pub(crate) state: MemberState,
    /// Number of seconds since the node entered this state.
    pub(crate) age: u32,
    pub(crate) intent: Option<LeaveIntent>,
    pub(crate) record: Option<NodeRecord>,
}

impl SyncEntry {
    /// Encodes the fields with which an entry begins in both formats of a member table.
    pub(super) fn put_head(&self, out: &mut Vec<u8>) {
        put_id(out, &self.id);
        out.put_u16(self.incarnation);
        out.put_u8(self.state as u8);
        out.put_u32(self.age);
    }

    /// Decodes the output of [`Self::put_head`] as an entry without intent and record.
    pub(super) fn take_head(reader: &mut WireReader<'_>) -> Result<Self, Malformed> {
        let (id, incarnation) = (reader.id()?, reader.u16()?);
        let state = match reader.u8()? {
            1 => MemberState::Alive,
            2 => MemberState::Leaving,
            3 => MemberState::Left,
            4 => MemberState::Failed,
            _ => return Err(Malformed),
        };
        Ok(Self { id, incarnation, state, age: reader.u32()?, intent: None, record: None })
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.put_head(out);
        put_block(out, &self.intent.as_ref().map(LeaveIntent::encode).unwrap_or_default());
        put_block(out, &self.record.as_ref().map(NodeRecord::encode).unwrap_or_default());
    }

    fn take(reader: &mut WireReader<'_>) -> Result<Self, Malformed> {
        let head = Self::take_head(reader)?;
        let intent = match reader.block(LeaveIntent::LEN)? {
            [] => None,
            bytes => Some(LeaveIntent::decode(bytes)?),
        };
        let record = match reader.block(RECORD_MAX)? {
            [] => None,
            bytes => Some(NodeRecord::decode(bytes)?),
        };
        let ours = |node| node == head.id.node;
        if !intent.is_none_or(|intent| ours(intent.node))
            || !record.as_ref().is_none_or(|record| ours(record.node))
        {
            return Err(Malformed);
        }
        Ok(Self { intent, record, ..head })
    }
}

/// Encodes the number of entries, and then as many entries as fit into the frame.
pub(super) fn put_entries(
    out: &mut Vec<u8>,
    entries: &[SyncEntry],
    put: impl Fn(&mut Vec<u8>, &SyncEntry),
) {
    let count_at = out.len();
    out.put_u32(0);
    let mut count = 0_u32;
    for entry in entries {
        let before = out.len();
        put(out, entry);
        if out.len() > STATE_MAX {
            out.truncate(before);
            metrics::counter!("memberlist.pushpull.truncated").increment(1);
            break;
        }
        count += 1;
    }
    out[count_at..count_at + 4].copy_from_slice(&count.to_be_bytes());
}

/// Decodes the entries that fill the rest of a frame. Each takes at least `entry_min` bytes.
pub(super) fn take_entries(
    mut reader: WireReader<'_>,
    entry_min: usize,
    take: impl Fn(&mut WireReader<'_>) -> Result<SyncEntry, Malformed>,
) -> Result<Vec<SyncEntry>, Malformed> {
    let count = usize::try_from(reader.u32()?).map_err(|_| Malformed)?;
    // If the remaining bytes are too few for this many entries, return an error before allocating
    // memory for them.
    if count > MEMBERS_MAX || count > reader.len() / entry_min {
        return Err(Malformed);
    }
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entries.push(take(&mut reader)?);
    }
    if reader.is_empty() { Ok(entries) } else { Err(Malformed) }
}

/// The entries with which a node begins an exchange, each with its whole record. The answer is a
/// [`crate::wire::share::MemberTablePart`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FullState {
    /// The sender's Lamport time.
    pub(crate) ltime: u64,
    pub(crate) entries: Vec<SyncEntry>,
}

impl FullState {
    /// Encodes the frame's body. Entries that do not fit are sent in the next exchange.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16 + self.entries.len() * 256);
        out.put_u8(frame::STATE);
        out.put_u64(self.ltime);
        put_entries(&mut out, &self.entries, |out, entry| entry.put(out));
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = WireReader(bytes);
        if reader.u8()? != frame::STATE {
            return Err(Malformed);
        }
        let ltime = reader.u64()?;
        Ok(Self { ltime, entries: take_entries(reader, ENTRY_MIN, SyncEntry::take)? })
    }
}
