//! Makes a leader give way if its heartbeats pass, but its entries do not.
//!
//! Entries also stay uncommitted while disks or links are slow, and another leader would not help then.
//! So a stall only starts a test. The leader gives way if its own probes reach no quorum, and those of
//! a follower do. If the fault is everywhere, no follower passes the test, and the leader stays.
//!
//! A transfer of leadership is impossible, because no follower can get the leader's last entries. The
//! leader falls silent instead, and the others hold an ordinary election.

use std::time::Duration;

use openraft::{Instant as _, ServerState};
use tokio::time::{sleep, timeout};

use super::is_alone;
use crate::raft::metrics::{RaftMetrics, RoleMetrics};
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::timing::RaftTiming;
use crate::raft::types::RaftId;

/// How far a leader's log is committed.
#[derive(Debug, Clone, Copy)]
struct CommitProgress {
    term: u64,
    committed: Option<u64>,
    last: Option<u64>,
    /// Time since a quorum has answered. `None` if none has yet.
    without_quorum: Option<Duration>,
}

impl CommitProgress {
    /// Returns `None` unless this server leads other voters.
    fn of(metrics: &RaftMetrics) -> Option<Self> {
        let has_voters = !is_alone(&metrics.membership_config, &metrics.id);
        (has_voters && metrics.state == ServerState::Leader).then(|| Self {
            term: metrics.current_term,
            committed: metrics.local_committed.map(|id| id.index),
            last: metrics.last_log_index,
            without_quorum: metrics.last_quorum_acked.as_deref().map(|acked| acked.elapsed()),
        })
    }

    /// Whether entries have waited since then, and none was committed, although a quorum answers.
    fn is_stalled_since(self, before: Self) -> bool {
        let has_quorum =
            self.without_quorum.is_some_and(|it| it < RaftTiming::SHORTEST.leader_lost());
        let is_unchanged = self.term == before.term && self.committed == before.committed;
        has_quorum && is_unchanged && before.last > before.committed
    }
}

/// Runs until openraft's core ends.
pub(in crate::raft) async fn watch(inbound: RaftRequestHandler) {
    let RaftRequestHandler { raft: core, links, .. } = &inbound;
    let mut metrics = RoleMetrics::of(core);
    let mut has_warned = false;

    loop {
        let Some(before) = metrics.look_new(CommitProgress::of) else {
            if metrics.changed().await.is_err() {
                return;
            }
            continue;
        };
        let mut is_stalled =
            || metrics.look_new(CommitProgress::of).is_some_and(|now| now.is_stalled_since(before));

        sleep(RaftTiming::SHORTEST.read_timeout()).await;
        if !is_stalled() || links.reaches_quorum(core, None).await {
            has_warned = false;
            continue;
        }

        let successor = links.find_successor(core).await;
        if !is_stalled() {
            continue;
        }
        if let Some(successor) = successor {
            give_way(&inbound, &mut metrics, successor).await;
        } else if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "writes fail, because only small messages reach the other servers, and none of them \
                 could lead instead. Check the MTU of the network"
            );
        }
    }
}

/// Sends nothing until another server leads, or until even the slowest election would have ended.
async fn give_way(inbound: &RaftRequestHandler, metrics: &mut RoleMetrics, successor: RaftId) {
    tracing::warn!(%successor,
        "giving up leadership, because only small messages reach the other servers. Check the MTU \
         of this server's network");

    inbound.pauses.set_gives_way(true);
    _ = timeout(RaftTiming::LONGEST.leader_lost(), metrics.changed()).await;
    inbound.pauses.set_gives_way(false);
}
