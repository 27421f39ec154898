//! Converts openraft's types to our own versions of them and back.

use std::collections::{BTreeMap, BTreeSet};

use openraft::impls::leader_id_std;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::{
    AppendResponseV1, AppendV1, CheckpointsV1, DiskSpaceV1, EncodingError, EntryV1, LogIdV1,
    MembershipV1, PayloadV1, SnapshotAnswerV1, SnapshotMetaV1, StatsV2, StatsV3,
    StoredMembershipV1, StreamAppendResponseV1, TransferResponseV1, TransferV1, VoteRequestV1,
    VoteResponseV1, VoteV1,
};
use crate::consensus::{DiskStats, ServerStats};
use crate::raft::storage::checkpoint::{KEPT_MAX, StateHashPoint};
use crate::raft::types::{
    EncodedCommand, Entry, LogId, RaftId, RaftMembership, RaftNode, SnapshotMeta, StoredMembership,
    TypeConfig, Vote, log_id,
};

/// Maximum number of servers in a configuration, including learners. This is far more than any real
/// cluster has.
pub(in crate::raft) const SERVERS_MAX: usize = 1_000;

impl From<DiskSpaceV1> for DiskStats {
    fn from(disk: DiskSpaceV1) -> Self {
        let DiskSpaceV1 { free, reserve, low } = disk;
        Self { free, reserve, low }
    }
}

impl StatsV3 {
    /// Converts the report to the type that the rest of the server uses.
    pub(crate) fn stats(self) -> ServerStats {
        let StatsV2 { first, disk } = self.second;
        ServerStats {
            id: first.node,
            state_version: first.state_version,
            last_term: first.last_log_id.map_or(0, |id| id.term),
            last_index: first.last_log_id.map_or(0, |id| id.index),
            contact_ms: first.contact_ms,
            disk: disk.map(DiskStats::from),
            may_vote: self.may_vote,
        }
    }
}

impl From<Vec<StateHashPoint>> for CheckpointsV1 {
    fn from(list: Vec<StateHashPoint>) -> Self {
        Self { checkpoints: list.into_iter().map(|one| (one.index, one.hash)).collect() }
    }
}

impl From<CheckpointsV1> for Vec<StateHashPoint> {
    fn from(list: CheckpointsV1) -> Self {
        let list = list.checkpoints.into_iter().take(KEPT_MAX);
        list.map(|(index, hash)| StateHashPoint { index, hash }).collect()
    }
}

impl From<&LogId> for LogIdV1 {
    fn from(id: &LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<LogIdV1> for LogId {
    fn from(id: LogIdV1) -> Self {
        log_id(id.term, id.index)
    }
}

impl From<&Vote> for VoteV1 {
    fn from(vote: &Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.voted_for.0,
            committed: vote.committed,
        }
    }
}

impl From<VoteV1> for Vote {
    fn from(vote: VoteV1) -> Self {
        let leader_id = leader_id_std::LeaderId { term: vote.term, voted_for: RaftId(vote.node) };
        Self { leader_id, committed: vote.committed }
    }
}

fn id(from: Option<&LogId>) -> Option<LogIdV1> {
    from.map(LogIdV1::from)
}

pub(in crate::raft) fn unid(from: Option<LogIdV1>) -> Option<LogId> {
    from.map(LogId::from)
}

impl From<&RaftMembership> for MembershipV1 {
    fn from(membership: &RaftMembership) -> Self {
        let configs = membership.get_joint_config();
        Self {
            configs: configs.iter().map(|set| set.iter().map(|id| id.0).collect()).collect(),
            nodes: membership.nodes().map(|(id, n)| (id.0, n.name.clone(), n.address)).collect(),
        }
    }
}

impl TryFrom<MembershipV1> for RaftMembership {
    type Error = EncodingError;

    fn try_from(from: MembershipV1) -> Result<Self, EncodingError> {
        if from.configs.len() > 2 || from.nodes.len() > SERVERS_MAX {
            return Err(EncodingError::Value(
                "a configuration has too many servers or sets of voters",
            ));
        }
        let nodes: BTreeMap<RaftId, RaftNode> = from
            .nodes
            .into_iter()
            .map(|(id, name, address)| (RaftId(id), RaftNode { name, address }))
            .collect();
        let configs: Vec<BTreeSet<RaftId>> =
            from.configs.into_iter().map(|set| set.into_iter().map(RaftId).collect()).collect();
        if configs.is_empty() && nodes.is_empty() {
            return Ok(RaftMembership::default());
        }
        RaftMembership::new(configs, nodes).map_err(|_| {
            EncodingError::Value("a voter of a configuration is not among its servers")
        })
    }
}

impl From<&StoredMembership> for StoredMembershipV1 {
    fn from(stored: &StoredMembership) -> Self {
        Self { log_id: id(stored.log_id().as_ref()), membership: stored.membership().into() }
    }
}

impl TryFrom<StoredMembershipV1> for StoredMembership {
    type Error = EncodingError;

    fn try_from(from: StoredMembershipV1) -> Result<Self, EncodingError> {
        Ok(StoredMembership::new(unid(from.log_id), from.membership.try_into()?))
    }
}

impl From<&SnapshotMeta> for SnapshotMetaV1 {
    fn from(meta: &SnapshotMeta) -> Self {
        Self {
            last_log_id: id(meta.last_log_id.as_ref()),
            last_membership: (&meta.last_membership).into(),
        }
    }
}

impl TryFrom<SnapshotMetaV1> for SnapshotMeta {
    type Error = EncodingError;

    fn try_from(from: SnapshotMetaV1) -> Result<Self, EncodingError> {
        Ok(SnapshotMeta {
            last_log_id: unid(from.last_log_id),
            last_membership: from.last_membership.try_into()?,
        })
    }
}

impl From<&Entry> for EntryV1 {
    fn from(entry: &Entry) -> Self {
        let payload = match &entry.payload {
            openraft::EntryPayload::Blank => PayloadV1::Blank,
            openraft::EntryPayload::Normal(payload) => PayloadV1::Normal(payload.0.clone()),
            openraft::EntryPayload::Membership(m) => PayloadV1::Membership(m.into()),
        };
        Self { log_id: (&entry.log_id).into(), payload }
    }
}

impl EntryV1 {
    /// Converts the log entry to openraft's type.
    pub(crate) fn entry(self) -> Result<Entry, EncodingError> {
        let payload = match self.payload {
            PayloadV1::Blank => openraft::EntryPayload::Blank,
            PayloadV1::Normal(bytes) => openraft::EntryPayload::Normal(EncodedCommand(bytes)),
            PayloadV1::Membership(m) => openraft::EntryPayload::Membership(m.try_into()?),
        };
        Ok(Entry { log_id: self.log_id.into(), payload })
    }
}

impl From<&VoteRequest<TypeConfig>> for VoteRequestV1 {
    fn from(request: &VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: (&request.vote).into(),
            last_log_id: id(request.last_log_id.as_ref()),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequestV1 {
    /// Converts the request for a server whose own vote is `ours`.
    ///
    /// openraft must know which leader has asked the candidate to take over, but the message only says
    /// that one has. It is the leader of the term before the candidate's. A server that follows another
    /// leader treats the request as an ordinary one.
    pub(crate) fn request(self, ours: Option<Vote>) -> VoteRequest<TypeConfig> {
        let has_asked = |leader: &Vote| {
            let is_predecessor = leader.leader_id.term.checked_add(1) == Some(self.vote.term);
            self.leadership_transfer && leader.committed && is_predecessor
        };

        VoteRequest {
            vote: self.vote.into(),
            last_log_id: unid(self.last_log_id),
            leadership_transfer_from: ours.filter(has_asked),
        }
    }
}

impl From<&VoteResponse<TypeConfig>> for VoteResponseV1 {
    fn from(response: &VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last_log_id: id(response.last_log_id.as_ref()),
        }
    }
}

impl From<VoteResponseV1> for VoteResponse<TypeConfig> {
    fn from(from: VoteResponseV1) -> Self {
        VoteResponse::new(Vote::from(from.vote), unid(from.last_log_id), from.granted)
    }
}

impl From<&AppendEntriesRequest<TypeConfig>> for AppendV1 {
    fn from(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            vote: (&request.vote).into(),
            prev_log_id: id(request.prev_log_id.as_ref()),
            entries: request.entries.iter().map(EntryV1::from).collect(),
            leader_commit: id(request.leader_commit.as_ref()),
        }
    }
}

impl TryFrom<AppendV1> for AppendEntriesRequest<TypeConfig> {
    type Error = EncodingError;

    fn try_from(from: AppendV1) -> Result<Self, EncodingError> {
        // openraft panics if one of the following conditions is false. Data from another server
        // must not be able to cause a panic.
        let mut next = from.prev_log_id.map_or(0, |id| id.index.saturating_add(1));
        for entry in &from.entries {
            if entry.log_id.index != next {
                return Err(EncodingError::Value("entries of an append are not consecutive"));
            }
            next = next.saturating_add(1);
        }
        Ok(AppendEntriesRequest {
            vote: from.vote.into(),
            prev_log_id: unid(from.prev_log_id),
            entries: from.entries.into_iter().map(EntryV1::entry).collect::<Result<_, _>>()?,
            leader_commit: unid(from.leader_commit),
        })
    }
}

impl From<&AppendResult<TypeConfig>> for StreamAppendResponseV1 {
    fn from(result: &AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(matched) => Self::Matched(id(matched.as_ref())),
            Err(AppendError::Conflict { log_id, hint: _ }) => Self::Conflict(log_id.into()),
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<StreamAppendResponseV1> for AppendResult<TypeConfig> {
    fn from(from: StreamAppendResponseV1) -> Self {
        match from {
            StreamAppendResponseV1::Matched(matched) => Ok(unid(matched)),
            StreamAppendResponseV1::Conflict(at) => Err(conflict(at.into())),
            StreamAppendResponseV1::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

fn conflict(log_id: LogId) -> AppendError<TypeConfig> {
    AppendError::Conflict { log_id, hint: None }
}

impl From<&AppendResult<TypeConfig>> for AppendResponseV1 {
    fn from(result: &AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl AppendResponseV1 {
    /// Converts the response to this request, which has the log ids that the response leaves out.
    pub(crate) fn result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, EncodingError> {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        match (self, request.prev_log_id) {
            (Self::Success, _) => Ok(Ok(last)),
            (Self::PartialSuccess(at), _) => Ok(Ok(unid(at))),
            (Self::Conflict, Some(previous)) => Ok(Err(conflict(previous))),
            (Self::Conflict, None) => {
                Err(EncodingError::Value("a conflict before the first entry"))
            }
            (Self::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote.into()))),
        }
    }
}

impl From<&TransferLeaderRequest<TypeConfig>> for TransferV1 {
    fn from(request: &TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            from_leader: request.from_leader().into(),
            to: request.to_node_id().0,
            last_log_id: id(request.last_log_id()),
        }
    }
}

impl From<TransferV1> for TransferLeaderRequest<TypeConfig> {
    fn from(from: TransferV1) -> Self {
        Self::new(from.from_leader.into(), RaftId(from.to), unid(from.last_log_id))
    }
}

impl From<&TransferLeaderResponse<TypeConfig>> for TransferResponseV1 {
    fn from(response: &TransferLeaderResponse<TypeConfig>) -> Self {
        match response {
            Ok(()) => Self::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Self::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Self::LogNotFlushed { expected: id(expected.as_ref()), actual: id(actual.as_ref()) }
            }
        }
    }
}

impl From<TransferResponseV1> for TransferLeaderResponse<TypeConfig> {
    fn from(from: TransferResponseV1) -> Self {
        match from {
            TransferResponseV1::Accepted => Ok(()),
            TransferResponseV1::VoteChanged { expected, actual } => {
                Err(TransferLeaderError::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                })
            }
            TransferResponseV1::LogNotFlushed { expected, actual } => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: unid(expected),
                    actual: unid(actual),
                })
            }
        }
    }
}

impl From<&SnapshotResponse<TypeConfig>> for SnapshotAnswerV1 {
    fn from(response: &SnapshotResponse<TypeConfig>) -> Self {
        Self::Installed((&response.vote).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_leader_that_has_asked_for_it() {
        let vote = |term, committed| VoteV1 { term, node: model::NodeId([1; 16]), committed };
        // Columns: the receiver's vote, whether the request is part of a transfer, the result.
        for (ours, leadership_transfer, overrides) in [
            (vote(4, true), true, true),
            (vote(4, true), false, false),
            (vote(4, false), true, false),
            (vote(3, true), true, false),
            (vote(5, true), true, false),
        ] {
            let request =
                VoteRequestV1 { vote: vote(5, false), last_log_id: None, leadership_transfer };
            let from = request.request(Some(ours.into())).leadership_transfer_from;
            assert_eq!(from, overrides.then(|| ours.into()), "{ours:?} {leadership_transfer}");
        }
    }
}
