//! Answers default reads without asking Raft's core.
//!
//! Asking the core takes a message to another thread and back, which costs more than the read
//! itself. The core's published metrics are enough to decide. As the leader, this server may answer
//! a read from its own state if all of these conditions are met:
//!
//! 1. A quorum has responded to a message that this server sent within the last
//!    [`RaftTiming::lease`](crate::raft::timing::RaftTiming::lease). Each server of the quorum refuses to
//!    vote for another candidate for longer than that, so there is no other leader. The published
//!    time of the last response may be older than the core's, but never newer. If this server is
//!    the only voter, it is its own quorum and needs no such time.
//! 2. This server has not begun to transfer leadership in this term. Only a transfer makes the
//!    other servers vote earlier.
//! 3. This server's state includes a log entry of this term, and therefore everything that earlier
//!    leaders acknowledged. This server itself only acknowledges writes and read indexes that its
//!    state already includes.
//! 4. This server's state includes every entry that it has announced to followers as committed. A
//!    follower may apply such an entry first and show its effect to a client. If the client's next
//!    read comes to this server, it must see the effect too.
//! 5. This server belongs to the Raft configuration. openraft may transfer leadership by itself
//!    after a leader was removed, and condition 2 does not cover such transfers.
//!
//! If one of the conditions is not met, Raft's core decides. A check that is too strict therefore
//! costs time, but never gives a wrong answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::{Instant as _, ServerState};

use super::is_alone;
use crate::raft::Node;
use crate::raft::metrics::RaftMetrics;
use crate::raft::types::{LogId, RaftInstant};

/// The highest index that this server, as a leader, has announced to followers as committed.
#[derive(Debug, Clone, Default)]
pub(in crate::raft) struct AnnouncedCommit(Arc<AtomicU64>);

impl AnnouncedCommit {
    /// Records a committed index. Call this before the index is sent to followers.
    pub(in crate::raft) fn raise(&self, committed: Option<LogId>) {
        self.0.fetch_max(committed.map_or(0, |id| id.index), Ordering::SeqCst);
    }

    fn index(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// The last term in which this server, as the leader, began to transfer leadership. 0 if it never
/// did (terms start at 1).
#[derive(Debug, Default)]
pub(in crate::raft) struct LastHandoverTerm(AtomicU64);

impl LastHandoverTerm {
    /// Records that a transfer of leadership begins. Call this before any other server can learn of
    /// the transfer.
    pub(in crate::raft) fn mark(&self, term: u64) {
        self.0.fetch_max(term, Ordering::SeqCst);
    }

    fn in_term(&self, term: u64) -> bool {
        self.0.load(Ordering::SeqCst) >= term
    }
}

/// This server's leadership, as reported by openraft's metrics.
struct QuorumContact {
    /// Whether this server leads and belongs to the Raft configuration.
    leads: bool,
    term: u64,
    /// Time at which a quorum last acknowledged this server as leader.
    acked: Option<RaftInstant>,
    /// Whether this server is the only voter.
    alone: bool,
}

impl QuorumContact {
    fn of(metrics: &RaftMetrics) -> Self {
        let configuration = &metrics.membership_config;
        let belongs = configuration.get_node(&metrics.id).is_some();
        Self {
            leads: belongs && metrics.state == ServerState::Leader,
            term: metrics.current_term,
            acked: metrics.last_quorum_acked.as_deref().copied(),
            alone: is_alone(configuration, &metrics.id),
        }
    }
}

impl Node {
    /// Returns whether this server may answer a default read from its current state. The conditions
    /// are listed at the beginning of this file.
    pub(in crate::raft) fn lease_holds(&self) -> bool {
        self.applied_as_sole_leader().is_some_and(|id| id.index >= self.announced.index())
    }

    /// Returns whether all conditions are met except the fourth.
    pub(in crate::raft) fn is_sole_leader(&self) -> bool {
        self.applied_as_sole_leader().is_some()
    }

    /// Returns the last applied entry, if all conditions are met except the fourth.
    fn applied_as_sole_leader(&self) -> Option<LogId> {
        let QuorumContact { leads, term, acked, alone } = self.metrics.look(QuorumContact::of);
        let has_quorum = alone || acked.is_some_and(|acked| acked.elapsed() < self.timing.lease());
        if !leads || !has_quorum || self.handed_over.in_term(term) {
            return None;
        }
        self.published.applied().filter(|id| id.leader_id.term == term)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::raft::types::{RaftId, RaftMembership, StoredMembership, log_id};

    #[test]
    fn a_transfer_counts_in_its_term_and_earlier_ones() {
        let handed_over = LastHandoverTerm::default();
        assert!(!handed_over.in_term(1));
        handed_over.mark(4);
        handed_over.mark(2);
        assert_eq!([3, 4, 5].map(|term| handed_over.in_term(term)), [true, true, false]);
    }

    #[test]
    fn a_removed_leader_does_not_claim_leadership() {
        let configuration = |ids: &[u64]| {
            let voters: BTreeSet<_> = ids.iter().map(|id| RaftId::from(*id)).collect();
            let membership = RaftMembership::new_with_defaults(vec![voters], []);
            Arc::new(StoredMembership::new(Some(log_id(1, 1)), membership))
        };
        let mut metrics = RaftMetrics::new_initial(RaftId::from(1));
        metrics.state = ServerState::Leader;
        for (servers, leads) in [(&[1, 2, 3][..], true), (&[2, 3], false), (&[1], true)] {
            metrics.membership_config = configuration(servers);
            assert_eq!(QuorumContact::of(&metrics).leads, leads, "{servers:?}");
        }
    }
}
