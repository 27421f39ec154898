//! openraft's type parameters.

use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use model::command::{Command, EnvelopeV1, Outcome};
use model::wire::{self, WireKind};
use model::{LogIndex, Name, NodeId};
use openraft::impls::leader_id_std;

/// The async runtime on which openraft runs. In a simulation, the runtime seeds the random election
/// timeouts and gives each server its own clock and process.
#[cfg(not(feature = "sim"))]
pub(crate) type Runtime = openraft::TokioRuntime;
#[cfg(feature = "sim")]
pub(crate) type Runtime =
    openraft::rt::deterministic_rng::DeterministicRng<super::sim::DriftingRuntime>;

/// Standard Raft: there is one leader per term, so a log id is a term and an index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = EncodedCommand;
    type R = (LogIndex, Outcome);
    type NodeId = RaftId;
    type Node = RaftNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, RaftId>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = RaftMembership;
    type MembershipEdit = openraft::ChangeMembers<RaftId, RaftNode>;
    type Payload = openraft::EntryPayload<EncodedCommand, RaftMembership>;
    type Entry = openraft::Entry<
        <Self::LeaderId as openraft::vote::RaftLeaderId>::Committed,
        <Self as openraft::RaftTypeConfig>::Payload,
    >;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Passes openraft's response to the caller. If this value is dropped without a response, the
/// caller gets an error.
pub(crate) struct ProposalResponder<T>(pub(super) Box<dyn FnOnce(T) + Send>);

impl<T: Send + 'static> openraft::raft::responder::Responder<TypeConfig, T>
    for ProposalResponder<T>
{
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type RaftMembership = openraft::Membership<RaftId, RaftNode>;
pub(crate) type RaftInstant = openraft::alias::InstantOf<TypeConfig>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// Returns the log id with this term and index.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: term.into(), index }
}

/// Id of a server in Raft. It is the UUID of the server's node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RaftId(pub(crate) NodeId);

impl fmt::Display for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The data about a server that the Raft configuration stores in addition to its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RaftNode {
    /// Name of the node.
    pub(crate) name: Name,
    /// Address of the server's RPC listener.
    pub(crate) address: SocketAddr,
}

/// An encoded [`model::command::EnvelopeV1`].
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EncodedCommand(pub(crate) Bytes);

impl fmt::Display for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Estimates how many bytes an entry takes in memory and on the network. All limits in bytes use
/// this estimate.
pub(crate) fn entry_bytes(entry: &Entry) -> usize {
    const FRAME: usize = 32;
    FRAME
        + match &entry.payload {
            openraft::EntryPayload::Blank => 0,
            openraft::EntryPayload::Normal(payload) => payload.0.len(),
            openraft::EntryPayload::Membership(membership) => membership.nodes().count() * 64,
        }
}

/// Returns the state version to which an entry raises the cluster, if it has that command.
pub(crate) fn raised_version(entry: &Entry) -> Option<u32> {
    /// That command is far smaller, so larger entries need not be decoded.
    const BYTES_MAX: usize = 256;

    let openraft::EntryPayload::Normal(payload) = &entry.payload else { return None };
    let envelope: EnvelopeV1 = wire::decode(WireKind::Envelope, &payload.0, BYTES_MAX).ok()?;
    match envelope.command {
        Command::StateVersionV1(version) => Some(version),
        _ => None,
    }
}

#[cfg(test)]
impl From<u64> for RaftId {
    fn from(number: u64) -> Self {
        let mut bytes = [0; 16];
        bytes[8..].copy_from_slice(&number.to_be_bytes());
        Self(NodeId(bytes))
    }
}

#[cfg(test)]
impl Default for RaftNode {
    fn default() -> Self {
        Self { name: "".into(), address: ([127, 0, 0, 1], 1).into() }
    }
}
