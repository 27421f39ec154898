//! Raft's timeouts and the rest of openraft's configuration.
//!
//! Each server has its own multiplier, and does not know those of the others. So the multiplier
//! only lengthens the times for which a server waits. What a server expects of the others, and what
//! they expect of it, is the same for all multipliers: the heartbeats and the leader's lease.
//!
//! A server answers nothing while it flushes a vote. So a slow disk lengthens the waits for answers too. A server
//! judges that by its own disk, and a new leader also by the time that its votes took.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use super::fault::StartError;
use crate::planted::{Bug, planted};

/// Highest allowed multiplier of the timeouts, as in Consul.
const MULTIPLIER_MAX: u32 = 10;

/// A shorter flush fits into the time limit of a vote, and lengthens no timeout.
const FLUSH_MIN: Duration = Duration::from_millis(100);
/// A longer flush lengthens the timeouts no further, so that a disk that hangs is still noticed.
const FLUSH_MAX: Duration = Duration::from_millis(1_500);
/// Most flushes for which one step waits. An election needs those of the voters, of the winner, of the
/// followers for their new leader, and of its first entry.
const FLUSHES_IN_STEP: u32 = 4;

/// Raft's timeouts for a local network. One multiplier scales all of them.
///
/// Measurements with multiplier 1: a failover takes 0.61 s in the median and 0.70 s at worst, and
/// disk stalls of 1 s cause no election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RaftTiming {
    multiplier: u64,
    /// Added to the limits of steps that wait for flushes.
    disk_wait: Duration,
}

impl RaftTiming {
    /// The shortest timeouts that any server can have.
    pub(crate) const SHORTEST: Self = Self { multiplier: 1, disk_wait: Duration::ZERO };

    /// Time between two heartbeats of the leader.
    pub(crate) const HEARTBEAT_PAUSE: Duration = Duration::from_millis(84);

    /// A flush that takes longer hangs. No wait for disks is longer.
    pub(crate) const FLUSH_HANGS: Duration = FLUSH_MAX.saturating_mul(FLUSHES_IN_STEP);

    /// The longest timeouts that any server with a fast disk can have.
    pub(crate) const LONGEST: Self = Self { multiplier: MULTIPLIER_MAX as u64, ..Self::SHORTEST };

    pub(crate) fn new(multiplier: u32) -> Result<Self, StartError> {
        if !(1..=MULTIPLIER_MAX).contains(&multiplier) {
            let text =
                format!("raft_multiplier must be between 1 and {MULTIPLIER_MAX}, not {multiplier}");
            return Err(StartError::Settings(text));
        }
        Ok(Self { multiplier: multiplier.into(), ..Self::SHORTEST })
    }

    /// Returns how much longer a step may take if each flush takes this time.
    pub(crate) fn disk_wait(flush_time: Duration) -> Duration {
        if flush_time < FLUSH_MIN {
            return Duration::ZERO;
        }
        flush_time.min(FLUSH_MAX) * FLUSHES_IN_STEP
    }

    /// Returns the timeouts for disks on which a flush takes this time. The lease and the election
    /// timeouts stay, because linearizable reads rely on them.
    pub(crate) fn with_flush_time(self, flush_time: Duration) -> Self {
        Self { disk_wait: Self::disk_wait(flush_time), ..self }
    }

    fn scaled(self, ms: u64) -> u64 {
        ms * self.multiplier
    }

    /// Returns the shortest election timeout. No server starts an election before this time has
    /// passed since it received a heartbeat.
    pub(crate) fn election_min(self) -> Duration {
        Duration::from_millis(self.scaled(200))
    }

    /// Returns the longest election timeout. A server starts an election when it has not heard from
    /// a leader for the election timeout.
    pub(crate) fn election_max(self) -> Duration {
        Duration::from_millis(self.scaled(350))
    }

    /// Returns the time limit of a heartbeat. A follower gets the next one only after that, so the limit
    /// is below the time after which any follower starts an election.
    pub(crate) fn heartbeat_timeout(self) -> Duration {
        (self.election_min() / 4).max(Self::SHORTEST.election_min())
    }

    /// Returns the time limit of a vote request. The voter answers after it has flushed its vote,
    /// which may have to wait for another flush.
    pub(crate) fn vote_timeout(self) -> Duration {
        self.election_min() + FLUSH_MAX * 2
    }

    /// Returns the duration of the leader's lease. The leader answers default reads without asking
    /// the other servers if its last contact with a quorum is not older than this duration.
    ///
    /// The lease is shorter than the shortest election timeout of any server. After a restart, a
    /// server grants no vote for its longest election timeout. So no new leader can be elected
    /// while the lease is valid.
    pub(crate) fn lease(self) -> Duration {
        let followers = if planted(Bug::LeaseScaled) { self } else { Self::SHORTEST };
        followers.election_max() / 2
    }

    /// Returns how long a server without contact to the leader continues to report that leader. The
    /// time is three times the longest election timeout. Normally, a new leader is elected long
    /// before that time has passed.
    pub(crate) fn leader_lost(self) -> Duration {
        self.election_max() * 3 + self.disk_wait
    }

    /// Returns whether a leader sends no heartbeats after this time without an answer of a quorum.
    ///
    /// In a cluster of five servers, a leader that reaches less than a quorum can cause a deadlock. It
    /// cannot commit, but its heartbeats keep the reachable followers from electing another leader. So
    /// it sends none for a while, then sends them again for the same time, and so on.
    pub(crate) fn pauses_heartbeats(self, without_quorum: Duration) -> bool {
        let overdue = without_quorum.checked_sub(self.election_max() + self.disk_wait);
        overdue.is_some_and(|time| (rt::millis(time) / self.scaled(5_000)).is_multiple_of(2))
    }

    /// Returns the time limit of each of the two steps of a read. In the first step, a quorum
    /// confirms the leader. In the second step, the state catches up.
    pub(crate) fn read_timeout(self) -> Duration {
        Duration::from_millis(self.scaled(1_000)) + self.disk_wait
    }

    /// Returns openraft's configuration.
    pub(crate) fn config(self) -> Result<Config, StartError> {
        let config = Config {
            cluster_name: "muster".to_owned(),
            heartbeat_interval: rt::millis(Self::HEARTBEAT_PAUSE),
            election_timeout_min: self.scaled(200),
            election_timeout_max: self.scaled(350),
            enable_pre_vote: Some(true),
            // A restarted leader must be elected again. Right after the start, its state may lack
            // entries that it had committed before, so it could return old data.
            enable_leader_restore: Some(false),
            // A server whose `raft` directory was moved away returns with an empty log and its old
            // id. Without this setting, the leader would not send the log entries to that server
            // again.
            allow_log_reversion: Some(true),
            // See `pauses_heartbeats`.
            quorum_loss_probe_interval: None,
            backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
            max_payload_entries: 1_024,
            max_append_entries: Some(4_096),
            // Our own task takes snapshots and purges the log (see `storage::maintenance`).
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: 1_000,
            install_snapshot_timeout: 60_000,
            ..Config::default()
        };
        config.validate().map_err(|cause| StartError::Settings(cause.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_multiplier_gives_a_valid_configuration_and_a_lease_below_any_election() {
        for multiplier in 1..=MULTIPLIER_MAX {
            let timing = RaftTiming::new(multiplier).expect("within range");
            let config = timing.config().expect("valid");
            assert!(timing.lease() < RaftTiming::SHORTEST.election_min());
            assert_eq!(timing.election_min().as_millis(), u128::from(config.election_timeout_min));
            // The lease holds even if one heartbeat is lost.
            assert!(RaftTiming::HEARTBEAT_PAUSE * 2 < timing.lease());
        }
        assert!(RaftTiming::new(0).is_err());
        assert!(RaftTiming::new(11).is_err());
    }

    #[test]
    fn slow_disks_change_neither_the_lease_nor_the_election_timeouts() {
        let fast = RaftTiming::SHORTEST;
        let slow = fast.with_flush_time(Duration::from_secs(1));
        let fixed = |it: RaftTiming| (it.lease(), it.election_min(), it.election_max());

        assert_eq!(fixed(slow), fixed(fast));
        assert_eq!(fast.with_flush_time(Duration::from_millis(50)), fast);
        assert_eq!(fast.with_flush_time(Duration::MAX).leader_lost().as_secs(), 7);
    }

    #[test]
    fn leader_without_a_quorum_pauses_its_heartbeats_later_if_disks_are_slow() {
        let pauses = |flush_ms| {
            let timing = RaftTiming::SHORTEST.with_flush_time(Duration::from_millis(flush_ms));
            [300, 400, 4_400, 5_400, 10_400]
                .map(|ms| timing.pauses_heartbeats(Duration::from_millis(ms)))
        };

        assert_eq!(pauses(1), [false, true, true, false, true]);
        assert_eq!(pauses(1_000), [false, false, true, true, false]);
    }
}
