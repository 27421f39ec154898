//! Transfers leadership, on an operator's request or before this server leaves or stops.
//!
//! openraft cannot cancel a transfer. Once it has begun, the leader sends no heartbeats and accepts
//! no writes until the next election. A transfer therefore only begins if another voter is ready
//! to lead. That voter must have responded after the transfer was requested, and must have stored
//! all entries that the leader's log had at that time.

use std::time::Duration;

use model::NodeId;
use model::rpc::RpcError;
use openraft::Instant as _;

use super::rejected;
use crate::raft::metrics::{RaftMetrics, RaftMetricsWatch};
use crate::raft::types::{RaftId, RaftInstant};
use crate::raft::{Node, errors};

/// Maximum time between the beginning of a transfer and the election of another server.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval at which the leader checks whether a successor has caught up. Each change of openraft's
/// metrics also causes a check.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Another voter and its progress, as this leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TransferCandidate {
    id: RaftId,
    /// Whether the server has responded since the transfer of leadership was requested.
    answers: bool,
    /// Index of the last entry that the server has stored.
    matched: u64,
}

/// Returns the next leader: a server that responds and has stored the log entry with index `goal`.
/// If there are several such servers, returns the one with the longest log.
fn successor(candidates: &[TransferCandidate], goal: u64) -> Option<RaftId> {
    let able = candidates.iter().filter(|one| one.answers && one.matched >= goal);
    able.max_by_key(|one| one.matched).map(|one| one.id)
}

/// Returns an error that says for each other voter why it cannot become the leader.
fn refusal(candidates: &[TransferCandidate], goal: u64) -> RpcError {
    let reason = |one: &TransferCandidate| {
        if one.answers {
            let behind = goal.saturating_sub(one.matched);
            format!("server {} is {behind} entries behind", one.id)
        } else {
            format!("server {} does not answer", one.id)
        }
    };
    let reasons: Vec<String> = candidates.iter().map(reason).collect();
    rejected(format!("leadership was not transferred: {}", reasons.join(", ")))
}

impl Node {
    /// See [`crate::consensus::Consensus::transfer`].
    pub(in crate::raft) async fn transfer_leadership(
        &self,
        to: Option<NodeId>,
    ) -> Result<(), RpcError> {
        self.must_lead()?;
        let to = self.await_successor(to.map(RaftId)).await?;
        let mut metrics = RaftMetricsWatch::of(&self.core);
        self.handed_over.mark(metrics.look(|metrics| metrics.current_term));
        self.core.trigger().transfer_leader(to).await.map_err(|e| errors::of_fatal(&e))?;
        let us = RaftId(self.config.node_id);
        let replaced = async {
            loop {
                let leader = metrics.look_new(|metrics| metrics.current_leader);
                if leader.is_some_and(|leader| leader != us) {
                    return Ok(());
                }
                metrics.changed().await.map_err(|_| RpcError::Leaving)?;
            }
        };
        let late = || RpcError::Broken(format!("server {to} did not take over leadership in time"));
        tokio::time::timeout(TRANSFER_TIMEOUT, replaced).await.unwrap_or_else(|_| Err(late()))
    }

    /// Waits until another voter can take over leadership. If `wanted` is set, waits for that
    /// voter.
    async fn await_successor(&self, wanted: Option<RaftId>) -> Result<RaftId, RpcError> {
        let began = self.inbound.clock.now();
        let mut metrics = RaftMetricsWatch::of(&self.core);
        let goal = metrics.look(|metrics| metrics.last_log_index).unwrap_or(0);
        // Request new responses. A server that has just died may have answered the previous
        // heartbeat.
        self.core.trigger().heartbeat().await.map_err(|e| errors::of_fatal(&e))?;
        loop {
            let since = self.inbound.clock.now().saturating_duration_since(began);
            let others = metrics.look_new(others);
            let candidates = candidates(&others, wanted, since);
            if candidates.is_empty() {
                return Err(rejected(wanted.map_or_else(
                    || "there is no other voter to take over leadership".to_owned(),
                    |id| format!("server {id} is not another voter of this cluster"),
                )));
            }
            if let Some(found) = successor(&candidates, goal) {
                return Ok(found);
            }
            if since >= self.timing.election_max() {
                return Err(refusal(&candidates, goal));
            }
            tokio::select! {
                biased;
                changed = metrics.changed() => changed.map_err(|_| RpcError::Leaving)?,
                () = tokio::time::sleep(LOOK_AGAIN) => {}
            }
            self.must_lead()?;
        }
    }
}

/// Another voter: its id, when it last responded, and the index of the last entry that it has
/// stored.
type OtherVoter = (RaftId, Option<RaftInstant>, u64);

fn others(metrics: &RaftMetrics) -> Vec<OtherVoter> {
    let matched = |id: &RaftId| metrics.replication.as_ref()?.get(id)?.as_ref().map(|at| at.index);
    let answered = |id: &RaftId| metrics.heartbeat.as_ref()?.get(id)?.as_deref().copied();
    let voters = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
    voters.map(|id| (id, answered(&id), matched(&id).unwrap_or(0))).collect()
}

/// Returns the other voters and whether they are ready to lead. If `wanted` is set, returns only
/// that voter. `since` is the time since the transfer was requested. A voter that has not responded
/// within this time is not ready.
fn candidates(
    others: &[OtherVoter],
    wanted: Option<RaftId>,
    since: Duration,
) -> Vec<TransferCandidate> {
    let able = others.iter().filter(|(id, ..)| wanted.is_none_or(|wanted| wanted == *id));
    able.map(|(id, answered, matched)| {
        let answers = answered.is_some_and(|at| at.elapsed() <= since);
        TransferCandidate { id: *id, answers, matched: *matched }
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(n: u8, answers: bool, matched: u64) -> TransferCandidate {
        TransferCandidate { id: RaftId(NodeId([n; 16])), answers, matched }
    }

    #[test]
    fn only_a_responding_server_with_all_entries_can_take_over() {
        let chosen = |list: &[TransferCandidate]| successor(list, 10).map(|id| id.0.0[0]);
        assert_eq!(chosen(&[]), None);
        assert_eq!(chosen(&[candidate(1, false, 10), candidate(2, true, 9)]), None);
        assert_eq!(chosen(&[candidate(1, false, 12), candidate(2, true, 10)]), Some(2));
        assert_eq!(chosen(&[candidate(1, true, 12), candidate(2, true, 10)]), Some(1));
    }

    #[test]
    fn a_failed_transfer_gives_the_reason_for_each_server() {
        let text = refusal(&[candidate(1, false, 10), candidate(2, true, 7)], 10).to_string();
        assert!(text.contains("does not answer") && text.contains("3 entries behind"), "{text}");
    }
}
