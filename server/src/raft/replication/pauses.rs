//! Times in which this server holds back heartbeats or elections. They depend on how long flushes take,
//! and openraft's own timeouts cannot change while it runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use rt::Clock;
use tokio::time::Instant;

use crate::delays::RecentDelays;
use crate::raft::storage::log::VoteSavedHook;
use crate::raft::timing::RaftTiming;

/// Says which messages to other servers are dropped at present. Clones share their content.
#[derive(Clone, Default)]
pub(in crate::raft) struct MessagePauses {
    heartbeats: Arc<AtomicBool>,
    elections_until: Arc<Mutex<Option<Instant>>>,
}

impl MessagePauses {
    pub(in crate::raft) fn set_heartbeats_paused(&self, are_paused: bool) {
        self.heartbeats.store(are_paused, Ordering::Relaxed);
    }

    pub(super) fn are_heartbeats_paused(&self) -> bool {
        self.heartbeats.load(Ordering::Relaxed)
    }

    /// Returns what the log does after it has flushed a vote. With a slow disk, this server gives the
    /// running election time to end. Another one would need new flushes, and time out too.
    pub(in crate::raft) fn on_vote_saved(&self, delays: RecentDelays) -> VoteSavedHook {
        let elections_until = Arc::clone(&self.elections_until);
        Box::new(move || {
            let pause = RaftTiming::disk_wait(delays.flush_time());
            *rt::lock(&elections_until) = Some(Clock::system().now() + pause);
        })
    }

    pub(super) fn are_elections_paused(&self) -> bool {
        rt::lock(&self.elections_until).is_some_and(|until| Clock::system().now() < until)
    }
}
