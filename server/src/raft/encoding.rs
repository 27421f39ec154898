//! Our own versions of openraft's types, for disk and network. openraft may change its encodings in
//! any release, but these stay the same. A struct or variant that was released is never edited. A
//! change needs a new version of the struct.

mod convert;

use std::net::SocketAddr;

use bytes::Bytes;
use model::wire::{self, WireError, WireKind};
use model::{Name, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) use self::convert::{SERVERS_MAX, unid};

/// Maximum bytes of an encoded command. A network frame carries at most 16 MiB. The remaining MiB
/// is for the data that is sent along with the command.
pub(crate) const ENTRY_BYTES_MAX: usize = 15 << 20;

/// Maximum bytes of a Raft message between servers, which is sent as one network frame.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Why bytes from another server or from a file are not a valid message or record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EncodingError {
    /// The bytes cannot be decoded.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The encoding is valid, but openraft cannot represent the value.
    #[error("malformed: {0}")]
    Value(&'static str),
}

/// Term and index of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogIdV1 {
    term: u64,
    index: u64,
}

/// The term and the candidate for which a server has voted, and whether a quorum has voted for the
/// same candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteV1 {
    term: u64,
    node: NodeId,
    committed: bool,
}

/// A Raft configuration. It has one set of voters, or two while the voters change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MembershipV1 {
    configs: Vec<Vec<NodeId>>,
    nodes: Vec<(NodeId, Name, SocketAddr)>,
}

/// A Raft configuration and the id of the log entry that contains it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredMembershipV1 {
    log_id: Option<LogIdV1>,
    membership: MembershipV1,
}

/// A log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryV1 {
    log_id: LogIdV1,
    payload: PayloadV1,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum PayloadV1 {
    Blank,
    Normal(Bytes),
    Membership(MembershipV1),
}

/// The last log entry that a snapshot covers, and the Raft configuration at that entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotMetaV1 {
    last_log_id: Option<LogIdV1>,
    last_membership: StoredMembershipV1,
}

/// A request and the id of the server that must handle it.
///
/// Connections are made by address. The server at an address may have lost its data and its id, or
/// another server may have been started there. The votes and acknowledgements of such a server must
/// never count as those of the server that was there before.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AddressedRequestV1<T> {
    pub(crate) to: NodeId,
    pub(crate) request: T,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequestV1 {
    vote: VoteV1,
    pub(crate) last_log_id: Option<LogIdV1>,
    leadership_transfer: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteResponseV1 {
    vote: VoteV1,
    granted: bool,
    last_log_id: Option<LogIdV1>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct AppendV1 {
    vote: VoteV1,
    prev_log_id: Option<LogIdV1>,
    entries: Vec<EntryV1>,
    leader_commit: Option<LogIdV1>,
}

/// Hashes of the replicated state at certain log indexes, oldest first.
#[derive(Serialize, Deserialize)]
pub(crate) struct CheckpointsV1 {
    checkpoints: Vec<(u64, u64)>,
}

/// Tells a server that the hash of its state differs from that of other servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HashMismatchV1 {
    pub(crate) index: u64,
    /// The hash that the other servers have.
    pub(crate) hash: u64,
    /// Number of voters that have this hash.
    pub(crate) agreeing: u32,
    /// Number of all voters.
    pub(crate) voters: u32,
    /// Whether `agreeing` is a majority.
    pub(crate) decided: bool,
}

/// The response to one append request of a stream.
#[derive(Serialize, Deserialize)]
pub(crate) enum StreamAppendResponseV1 {
    Matched(Option<LogIdV1>),
    Conflict(LogIdV1),
    HigherVote(VoteV1),
}

/// The response to a single append request.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendResponseV1 {
    Success,
    PartialSuccess(Option<LogIdV1>),
    Conflict,
    HigherVote(VoteV1),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TransferV1 {
    from_leader: VoteV1,
    to: NodeId,
    last_log_id: Option<LogIdV1>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum TransferResponseV1 {
    Accepted,
    VoteChanged { expected: VoteV1, actual: VoteV1 },
    LogNotFlushed { expected: Option<LogIdV1>, actual: Option<LogIdV1> },
}

/// Opens a stream that transfers a snapshot. The receiver responds with the number of bytes that it
/// already has, and the sender continues after them.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotOpenV1 {
    pub(crate) vote: VoteV1,
    pub(crate) meta: SnapshotMetaV1,
    pub(crate) bytes: u64,
    /// SHA-256 of the snapshot's header, trailer and block checksums (see README.md). It identifies
    /// the file, so the receiver can resume an interrupted transfer of the same file.
    pub(crate) outline: [u8; 32],
}

/// The receiver's responses during a snapshot transfer: `Held` at the start and `Installed` at the
/// end. A receiver that has voted for a newer leader only sends `Installed`, with that vote.
#[derive(Serialize, Deserialize)]
pub(crate) enum SnapshotAnswerV1 {
    /// Number of verified bytes that the receiver has from an interrupted transfer of the same
    /// file.
    Held(u64),
    Installed(VoteV1),
}

/// The reason why a server that started with an empty log may vote. See module `readmission`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum VotePermissionV1 {
    /// The server's id is new, so no other server can have relied on its votes.
    New,
    /// The server created a cluster of its own, in which it is the only voter.
    Alone,
    /// A leader permitted the server to vote. Contains the id of the last committed log entry at
    /// that time.
    Learner(Option<LogIdV1>),
}

/// A server's report about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatsV1 {
    pub(crate) node: NodeId,
    pub(crate) state_version: u32,
    pub(crate) last_log_id: Option<LogIdV1>,
    pub(crate) contact_ms: Option<u64>,
}

/// Asks a server for its report about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatsRequestV1 {
    /// The newest version of the report that the sender can read: 3 for [`StatsV3`].
    pub(crate) newest: u32,
}

/// [`StatsV1`] and the state of the disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatsV2 {
    pub(crate) first: StatsV1,
    pub(crate) disk: Option<DiskSpaceV1>,
}

/// [`StatsV2`] and whether the server may vote. Servers send this one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatsV3 {
    pub(crate) second: StatsV2,
    pub(crate) may_vote: bool,
}

/// The disk space of a server, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskSpaceV1 {
    pub(crate) free: u64,
    pub(crate) reserve: u64,
    pub(crate) low: bool,
}

/// Encodes a message.
pub(crate) fn message<T: Serialize>(value: &T) -> Bytes {
    wire::encode_exact(WireKind::RaftMessage, value).into()
}

/// Decodes a message.
pub(crate) fn read_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    Ok(wire::decode(WireKind::RaftMessage, bytes, MESSAGE_BYTES_MAX)?)
}
