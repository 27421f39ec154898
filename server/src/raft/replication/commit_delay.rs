//! Lets followers learn of commits together with the next entries, while writes follow each other
//! closely.
//!
//! After each commit, openraft sends every follower a request without entries that only announces
//! the commit. On a busy cluster, this doubles the number of messages, although the next request
//! with entries would announce the same a moment later. [`CommitDelay`] therefore waits briefly for
//! further entries. It never delays entries, nor the announcement of a single write.

use std::time::Duration;

use rt::Clock;
use tokio::time::Instant;

use super::appends::Request;
use crate::watched::Watched;

/// If two requests with entries are sent within this time, a third one is expected within the same
/// time. So stale reads at a follower are outdated by at most this much more.
const CLOSE: Duration = Duration::from_millis(3);

/// Decides when to take the next request for one follower from openraft.
pub(in crate::raft) struct CommitDelay {
    /// Index of the entry that was last appended to the leader's log.
    appended: Watched<u64>,
    /// Index of the last entry that was sent, and the time at which it was sent.
    sent: Option<(u64, Instant)>,
    /// Time until which further entries are expected.
    expected_until: Option<Instant>,
}

impl CommitDelay {
    /// `appended` is the index of the entry that was last appended to the leader's log.
    pub(in crate::raft) fn new(appended: Watched<u64>) -> Self {
        Self { appended, sent: None, expected_until: None }
    }

    /// Records a request that is being sent to the follower.
    pub(super) fn on_request(&mut self, request: &Request, now: Instant) {
        let Some(last) = request.entries.last() else { return };
        let is_close = self.sent.is_some_and(|(_, at)| now.saturating_duration_since(at) < CLOSE);
        self.expected_until = is_close.then(|| now + CLOSE);
        self.sent = Some((last.log_id.index, now));
    }

    /// Waits until there are entries to send, or until none are expected any more. The future may
    /// be dropped and created again.
    pub(super) async fn passed(&mut self) {
        if let (Some(until), Some((sent, _))) = (self.expected_until, self.sent) {
            tokio::select! {
                biased;
                _ = self.appended.until(|appended| *appended > sent) => {}
                () = Clock::system().sleep_until(until) => {}
            }
            self.expected_until = None;
        }
    }
}
