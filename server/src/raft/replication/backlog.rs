//! Decides when a proposal may enter the log, and which ones an overloaded leader refuses (no I/O).
//!
//! A follower answers a heartbeat only once the entries before it are on its disk. If the log had
//! seconds of uncommitted entries, the leader would hear of its majority too late and step down. So the
//! log gets only a little at a time. Other proposals wait here, where they can still be refused.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Uncommitted bytes from which only urgent commands enter the log.
const WINDOW_BYTES: usize = 2 << 20;

/// Each command counts as at least this many bytes, because it costs time however small it is.
pub(super) const COMMAND_BYTES_MIN: usize = 1 << 10;

/// A proposal is old after this share of its client's timeout, but not before [`OLD_MIN`]. It waits at most
/// twice as long, so that the client gets the refusal before it gives up on this server.
const OLD_SHARE: u32 = 7;
const OLD_MIN: Duration = Duration::from_secs(1);

/// A proposal that is this many times smaller than the oldest one is not the cause of the overload.
const SMALLER: usize = 16;

/// The proposals that wait for room in the log.
pub(super) struct ProposalBacklog<T> {
    /// The oldest first, with their sizes and times.
    waiting: VecDeque<(T, usize, Instant)>,
    /// Age of the oldest one from which further ones are refused at once.
    old: Duration,
}

/// What to do with a proposal.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BacklogVerdict<T> {
    Submit(T),
    Refuse(T),
}

impl<T> ProposalBacklog<T> {
    pub(super) fn new(write_timeout: Duration) -> Self {
        Self { waiting: VecDeque::new(), old: (write_timeout / OLD_SHARE).max(OLD_MIN) }
    }

    /// Adds a proposal. Returns it if it is refused.
    pub(super) fn push(&mut self, proposal: T, bytes: usize, now: Instant) -> Option<T> {
        let is_overloaded = |(_, oldest_bytes, since): &(T, usize, Instant)| {
            now >= *since + self.old && bytes > oldest_bytes / SMALLER
        };
        if self.waiting.front().is_some_and(is_overloaded) {
            return Some(proposal);
        }
        self.waiting.push_back((proposal, bytes, now));
        None
    }

    /// Removes the oldest proposal, unless it must go on waiting. `uncommitted` is in bytes.
    pub(super) fn pop(&mut self, uncommitted: usize, now: Instant) -> Option<BacklogVerdict<T>> {
        let has_room = uncommitted < WINDOW_BYTES;
        let (proposal, ..) =
            self.waiting.pop_front_if(|(.., since)| has_room || now >= *since + 2 * self.old)?;
        Some(if has_room {
            BacklogVerdict::Submit(proposal)
        } else {
            BacklogVerdict::Refuse(proposal)
        })
    }

    /// Returns when the oldest proposal has waited for too long.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.front().map(|(.., since)| *since + 2 * self.old)
    }
}

#[cfg(test)]
mod tests {
    use super::BacklogVerdict::{Refuse, Submit};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_log_makes_proposals_wait_and_an_old_queue_refuses_them() {
        let (mut backlog, start) = (ProposalBacklog::new(Duration::from_secs(7)), Instant::now());
        let after = |ms| start + Duration::from_millis(ms);
        assert_eq!(backlog.push("first", 100_000, start), None);
        assert_eq!(backlog.push("second", 100_000, after(900)), None);
        assert_eq!(backlog.pop(WINDOW_BYTES, after(1_000)), None);
        assert_eq!(backlog.push("late", 100_000, after(1_000)), Some("late"));
        assert_eq!(backlog.push("small", COMMAND_BYTES_MIN, after(1_000)), None);
        assert_eq!(backlog.deadline(), Some(after(2_000)));
        assert_eq!(backlog.pop(WINDOW_BYTES, after(2_000)), Some(Refuse("first")));
        assert_eq!(backlog.pop(WINDOW_BYTES, after(2_000)), None);
        for next in ["second", "small"] {
            assert_eq!(backlog.pop(WINDOW_BYTES - 1, after(2_000)), Some(Submit(next)));
        }
        assert_eq!(backlog.deadline(), None);
    }
}
