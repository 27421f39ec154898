//! Removes old tombstones, and advances cluster time, the clock that all replicas share through the
//! log's timestamps. Each round also removes old releases and expired rows.

use std::collections::VecDeque;
use std::time::Duration;

use model::LogIndex;
use model::command::Command;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{LeaderContext, retention};
use crate::appconfig::report_abandoned_rollouts;

/// Minimum lifetime of a tombstone. In Consul it is 15 min, rounded up to the next 30 s.
const TOMBSTONE_TTL: Duration = Duration::from_secs(15 * 60);
/// Interval at which tombstones and cluster time are checked.
const ROUND: Duration = Duration::from_secs(30);
/// Number of consecutive checks without a new log entry after which the leader stops advancing
/// cluster time. These checks span 90 s. By then, everything that the last log entry started has
/// expired: lock-delays (at most 60 s) and the records for detecting retries (60 s).
const QUIET_ROUNDS: u32 = 3;

/// Decides when old tombstones are removed. Does no I/O.
#[derive(Debug, Default)]
struct TombstoneReaper {
    bins: VecDeque<(Instant, LogIndex)>,
}

impl TombstoneReaper {
    /// Returns the index up to which tombstones must be removed now, or `None` if no tombstone is
    /// old enough. `newest` is the highest index of a tombstone.
    fn round(&mut self, newest: Option<LogIndex>, now: Instant) -> Option<LogIndex> {
        let known = self.bins.back().map_or(LogIndex::ZERO, |(_, index)| *index);
        if let Some(newest) = newest.filter(|newest| *newest > known) {
            self.bins.push_back((now + TOMBSTONE_TTL, newest));
        }
        let mut reap = None;
        while let Some((_, index)) = self.bins.front().filter(|(at, _)| *at <= now) {
            reap = Some(*index);
            self.bins.pop_front();
        }
        reap
    }
}

/// Decides when the leader must write a log entry for the sole purpose of advancing cluster time.
/// Does no I/O.
///
/// Cluster time only advances with log entries, and lock-delays are measured in cluster time.
/// Without these extra entries, a new leader would continue from the last timestamp in the log, and
/// old lock-delays would last longer than requested.
#[derive(Debug, Default)]
struct ClusterTimeTicker {
    seen: LogIndex,
    quiet: u32,
}

impl ClusterTimeTicker {
    fn round(&mut self, applied: LogIndex) -> bool {
        self.quiet = if applied == self.seen { self.quiet + 1 } else { 0 };
        self.seen = applied;
        self.quiet < QUIET_ROUNDS
    }

    /// Records the index of a log entry that was only written to advance cluster time. The next
    /// check does not count this entry as activity.
    fn ticked(&mut self, at: LogIndex) {
        if at.0 == self.seen.0 + 1 {
            self.seen = at;
        }
    }
}

/// Estimates cluster time while no log entry advances it. Does no I/O.
#[derive(Debug, Default)]
struct ClusterTimeEstimate {
    /// The cluster time of the latest log entry, and when it was first seen.
    latest: Option<(u64, Instant)>,
}

impl ClusterTimeEstimate {
    /// Returns the time in milliseconds that a new entry would at least have.
    fn round(&mut self, logged_ms: u64, now: Instant) -> u64 {
        self.latest.take_if(|(known_ms, _)| *known_ms != logged_ms);
        let (_, seen) = *self.latest.get_or_insert((logged_ms, now));
        logged_ms.saturating_add(rt::millis(now - seen))
    }
}

pub(super) async fn run(context: LeaderContext) {
    let mut tombstones = TombstoneReaper::default();
    let mut pulse = ClusterTimeTicker::default();
    let mut cluster_time = ClusterTimeEstimate::default();
    let mut rounds = interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut peer_stats = context.consensus.peer_stats();
    loop {
        tokio::select! {
            biased;
            _ = rounds.tick() => {}
            // A disk can fill up long before the next round.
            Ok(()) = peer_stats.changed() => {
                retention::yield_disk_space(&context).await;
                continue;
            }
        }
        let state = context.consensus.state();
        let (newest, applied) = (state.tombstone_max(), state.applied());
        let now_ms = cluster_time.round(state.cluster_time_ms(), context.clock.now());
        drop(state);

        if let Some(index) = tombstones.round(newest, context.clock.now()) {
            propose(&context, "tombstones", Command::TombstoneReapV1(index)).await;
        } else if pulse.round(applied)
            && let Some(at) = propose(&context, "cluster-time", Command::TickV1).await
        {
            pulse.ticked(at);
        }

        context.duties.subscribers.expire(context.clock.now());
        report_abandoned_rollouts(&context.consensus.state(), context.clock.wall_ms());
        retention::remove_old_releases(&context).await;
        retention::maintain_undo(&context, now_ms).await;
        // Writes get one round to remove a row, so a busy namespace needs no further log entries.
        retention::remove_expired_rows(&context, now_ms.saturating_sub(rt::millis(ROUND))).await;
    }
}

async fn propose(
    context: &LeaderContext,
    duty: &'static str,
    command: Command,
) -> Option<LogIndex> {
    let proposed = context.propose(duty, command).await;
    if let Err(error) = &proposed {
        tracing::debug!(task = duty, %error,
            "a maintenance command of the leader failed; retrying later");
    }
    proposed.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tombstones_are_reaped_after_their_time_and_once() {
        let start = Instant::now();
        let at = |round: u32| start + ROUND * round;
        let mut tombstones = TombstoneReaper::default();
        assert_eq!(tombstones.round(None, at(0)), None);
        assert_eq!(tombstones.round(Some(LogIndex(5)), at(1)), None);
        assert_eq!(tombstones.round(Some(LogIndex(5)), at(2)), None);
        assert_eq!(tombstones.round(Some(LogIndex(9)), at(3)), None);
        assert_eq!(tombstones.round(Some(LogIndex(9)), at(30)), None);
        assert_eq!(tombstones.round(Some(LogIndex(9)), at(31)), Some(LogIndex(5)));
        assert_eq!(tombstones.round(Some(LogIndex(9)), at(32)), None);
        assert_eq!(tombstones.round(Some(LogIndex(9)), at(33)), Some(LogIndex(9)));
        assert_eq!(tombstones.round(None, at(100)), None);
        assert!(tombstones.bins.is_empty());
    }

    #[test]
    fn cluster_time_advances_for_a_while_after_the_last_entry() {
        let mut pulse = ClusterTimeTicker::default();
        let mut applied = LogIndex(10);
        let mut ticks = 0;
        for _ in 0..10 {
            if pulse.round(applied) {
                ticks += 1;
                applied = LogIndex(applied.0 + 1);
                pulse.ticked(applied);
            }
        }
        assert_eq!(ticks, QUIET_ROUNDS);
        // Other log entries were applied in the meantime, so cluster time must advance.
        assert!(pulse.round(LogIndex(applied.0 + 2)));
    }
}
