//! Times in which this server holds back heartbeats, entries or elections. Most depend on how long
//! flushes take, and openraft's own timeouts cannot change while it runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rt::Clock;
use tokio::time::Instant;

use crate::delays::RecentDelays;
use crate::raft::storage::log::VoteSavedHook;
use crate::raft::timing::RaftTiming;

/// Says which messages to other servers are dropped at present. Clones share their content.
#[derive(Clone, Default)]
pub(in crate::raft) struct MessagePauses(Arc<PauseState>);

#[derive(Default)]
struct PauseState {
    heartbeats: AtomicBool,
    gives_way: AtomicBool,
    elections_until: Mutex<Option<Instant>>,
    /// The slowest of the votes that were granted lately: how long it took, and until when that counts.
    slowest_vote: Mutex<Option<(Duration, Instant)>>,
}

impl MessagePauses {
    pub(in crate::raft) fn set_heartbeats_paused(&self, are_paused: bool) {
        self.0.heartbeats.store(are_paused, Ordering::Relaxed);
    }

    pub(super) fn are_heartbeats_paused(&self) -> bool {
        self.0.heartbeats.load(Ordering::Relaxed) || self.gives_way()
    }

    /// Holds back all messages of this leader, so that the others elect a new one.
    pub(in crate::raft) fn set_gives_way(&self, gives_way: bool) {
        self.0.gives_way.store(gives_way, Ordering::Relaxed);
    }

    pub(super) fn gives_way(&self) -> bool {
        self.0.gives_way.load(Ordering::Relaxed)
    }

    /// Returns what the log does after it has flushed a vote. With a slow disk, this server gives the
    /// running election time to end. Another one would need new flushes, and time out too.
    pub(in crate::raft) fn on_vote_saved(&self, delays: RecentDelays) -> VoteSavedHook {
        let state = Arc::clone(&self.0);
        Box::new(move || {
            let pause = RaftTiming::disk_wait(delays.flush_time());
            *rt::lock(&state.elections_until) = Some(Clock::system().now() + pause);
        })
    }

    /// Whether this server neither starts an election nor agrees to one.
    pub(super) fn are_elections_paused(&self) -> bool {
        rt::lock(&self.0.elections_until).is_some_and(|until| Clock::system().now() < until)
    }

    /// Records how long another server needed to grant its vote.
    pub(super) fn on_vote_granted(&self, took: Duration) {
        if took > self.voters_flush_time() {
            // Longer than the wait itself, which begins only after an election timeout.
            let until = Clock::system().now() + RaftTiming::disk_wait(took) * 2;
            *rt::lock(&self.0.slowest_vote) = Some((took, until));
        }
    }

    /// Returns how long the flushes of this server's voters take, if it has just been elected. They
    /// answer their new leader only after another flush. Later, heartbeats wait for no disk.
    pub(in crate::raft) fn voters_flush_time(&self) -> Duration {
        let slowest = *rt::lock(&self.0.slowest_vote);
        let recent = slowest.filter(|(_, until)| Clock::system().now() < *until);
        recent.map_or(Duration::ZERO, |(took, _)| took)
    }
}
