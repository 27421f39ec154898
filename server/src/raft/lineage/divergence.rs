//! Keeps a server's log whole if the other servers of its lineage have continued without its entries.
//!
//! Both sides refuse each other's messages before Raft sees them, so neither cuts an entry or deposes a
//! leader. A message does not show which side is the cluster. Only the survey decides that: the server
//! that contradicts a leader with a quorum stays out.

use std::io;
use std::net::SocketAddr;

use model::rpc::RpcError;
use model::{Name, NodeId};
use net::{Channel, LineageId};
use openraft::EntryPayload;
use openraft::storage::RaftLogReader as _;
use serde::{Deserialize, Serialize};

use super::guard::{LineageGuard, LineageStanding};
use super::record::contradicts;
use super::survey::ANSWER_MAX;
use super::terms::{AppliedTermsV1, FirstCommandV1};
use crate::planted::{Bug, planted};
use crate::raft::encoding::{EntryV1, message, read_message};
use crate::raft::membership::leadership::LeaderStatus;
use crate::raft::metrics;
use crate::raft::replication::inbound::{RaftRequestHandler, broken};
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::types::{Entry, LogId, Vote};

/// The response to [`method::TERMS`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TermsReportV1 {
    pub(super) node: NodeId,
    pub(super) name: Name,
    pub(super) lineage: Option<LineageId>,
    pub(super) is_diverged: bool,
    applied: AppliedTermsV1,
    leader: Option<WorkingLeaderV1>,
}

/// A leader that has committed an entry in its term, and that a quorum still follows.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct WorkingLeaderV1 {
    term: u64,
    last_index: u64,
}

impl RaftRequestHandler {
    /// Handles a request for the terms that this server has applied.
    pub(in crate::raft) fn report_terms(&self) -> TermsReportV1 {
        let applied = self.log.terms().applied.clone();
        let applied_term = applied.last().map(|id| id.leader_id.term);
        let term = metrics::look(&self.raft, LeaderStatus::of).term_with_quorum();
        let last_index = self.log.bounds().last_log_id.map_or(0, |id| id.index);

        TermsReportV1 {
            node: self.us,
            name: self.name.clone(),
            lineage: self.lineage.id(),
            is_diverged: self.lineage.standing() == LineageStanding::Diverged,
            applied,
            leader: term
                .filter(|_| term == applied_term)
                .map(|term| WorkingLeaderV1 { term, last_index }),
        }
    }
}

/// Asks a server for its terms. Returns `None` if it does not answer, or does not know the question.
pub(super) async fn ask_terms(
    transport: &dyn RaftTransport,
    at: SocketAddr,
) -> Option<TermsReportV1> {
    let call = transport.call(at, Channel::RaftControl, method::TERMS, message(&()), ANSWER_MAX);
    let report: TermsReportV1 = read_message(&call.await.ok()?).ok()?;
    report.applied.is_within_limits().then_some(report)
}

/// Describes a server that stays out, with both remedies.
pub(super) fn describe_diverged(server: &str) -> String {
    format!(
        "{server} has writes which the cluster lacks, as after other servers have returned from older \
         disk images. It stays out, and keeps its data. Either reset it, which gives up these writes, or \
         recover the cluster from it with peers.json, which gives up the cluster's later ones"
    )
}

impl LineageGuard {
    /// Fails if the sender of a message has applied entries that contradict this server's log.
    pub(super) async fn check_terms(&self, theirs: &AppliedTermsV1) -> Result<(), RpcError> {
        if self.is_contradicted_by(theirs).await.map_err(broken)? {
            return Err(self.refusal());
        }

        let has_learned = self.log.terms().applied.learn_from(theirs);
        if has_learned {
            self.log.store_terms().await.map_err(broken)?;
        }
        Ok(())
    }

    /// Fails if a leader's log has one of these entries, and so cannot have the last one that this server
    /// knows to be committed.
    pub(in crate::raft) fn check_ids(
        &self,
        leader: Vote,
        entries: impl IntoIterator<Item = LogId>,
    ) -> Result<(), RpcError> {
        let Some(committed) = self.last_committed() else { return Ok(()) };
        let is_other_log = entries.into_iter().any(|entry| contradicts(entry, committed));
        if !is_other_log || planted(Bug::DivergenceIgnored) {
            return Ok(());
        }

        // A former leader may lack committed entries. Raft refuses it anyway.
        if self.log.vote().is_some_and(|own| own.leader_id.term > leader.leader_id.term) {
            return Ok(());
        }
        Err(self.refuse_leader(leader))
    }

    /// Fails if the log has the id of one of these entries with another content. Raft would skip the entry.
    pub(in crate::raft) async fn check_contents(
        &self,
        leader: Vote,
        entries: &[Entry],
    ) -> Result<(), RpcError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let is_new = self.log.bounds().last_log_id.is_none_or(|own| own.index < first.log_id.index);
        if is_new || planted(Bug::DivergenceIgnored) {
            return Ok(());
        }

        let range = first.log_id.index..=last.log_id.index;
        let held = self.log.reader().try_get_log_entries(range).await.map_err(broken)?;
        let bytes = |entry: &Entry| message(&EntryV1::from(entry));
        let differs = |own: &Entry| {
            let found = entries.binary_search_by_key(&own.log_id, |entry| entry.log_id);
            found.is_ok_and(|at| bytes(&entries[at]) != bytes(own))
        };
        if held.iter().any(differs) { Err(self.refuse_leader(leader)) } else { Ok(()) }
    }

    /// Returns the last entry that this server has applied, or is about to apply.
    pub(super) fn last_committed(&self) -> Option<LogId> {
        let applied = self.log.terms().applied.last();
        applied.max(self.log.committed())
    }

    /// Makes this server stay out, also after a restart, if a working leader lacks its entries.
    /// `committed` is [`Self::last_committed`] from before the report was asked for.
    pub(super) async fn follow_terms(
        &self,
        report: &TermsReportV1,
        committed: Option<LogId>,
    ) -> io::Result<()> {
        let Some(leader) = report.leader else { return Ok(()) };
        if !self.standing().takes_part() || planted(Bug::DivergenceIgnored) {
            return Ok(());
        }

        // A leader has all entries that were committed up to its term.
        let owed = committed.filter(|id| id.leader_id.term <= leader.term);
        let was_refused = *rt::lock(&self.refused_leader) == Some((report.node, leader.term));
        let lacks_entries = owed.is_some_and(|id| was_refused || leader.last_index < id.index);
        if !lacks_entries && !self.is_contradicted_by(&report.applied).await? {
            return Ok(());
        }

        self.standing.set_if_new(LineageStanding::Diverged);
        self.log.terms().diverged_in = self.id();
        self.log.store_terms().await
    }

    async fn is_contradicted_by(&self, theirs: &AppliedTermsV1) -> io::Result<bool> {
        if planted(Bug::DivergenceIgnored) {
            return Ok(false);
        }
        let applied = {
            let ours = &self.log.terms().applied;
            if ours.contradicts(theirs) {
                return Ok(true);
            }
            ours.last().map_or(0, |id| id.index)
        };

        // Entries that are not applied yet would be, because their ids match.
        let last = self.log.bounds().last_log_id.map_or(0, |id| id.index);
        let is_pending = |command: &FirstCommandV1| (applied + 1..=last).contains(&command.index());
        for (term, command) in theirs.first_commands().filter(|(_, command)| is_pending(command)) {
            let index = command.index();
            let held = self.log.reader().try_get_log_entries(index..=index).await?;
            let is_same = |entry: &Entry| match &entry.payload {
                EntryPayload::Normal(own) => FirstCommandV1::of(index, &own.0) == command,
                EntryPayload::Blank | EntryPayload::Membership(_) => false,
            };
            if held.iter().any(|entry| entry.log_id.leader_id.term == term && !is_same(entry)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn refuse_leader(&self, leader: Vote) -> RpcError {
        *rt::lock(&self.refused_leader) =
            Some((leader.leader_id.voted_for.0, leader.leader_id.term));
        self.refusal()
    }

    fn refusal(&self) -> RpcError {
        self.survey_soon();
        RpcError::Protocol(format!("server {} has applied other entries", self.us))
    }
}
