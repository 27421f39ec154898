//! Decides when to take a snapshot and how much of the log to keep after it. Both decisions limit
//! the number of log entries and their bytes.

/// A snapshot is taken when this many bytes of log have been written since the previous snapshot.
/// If the previous snapshot is larger than this, its size counts instead.
const SNAPSHOT_LOG_BYTES: u64 = 128 << 20;

/// Maximum bytes of log that are kept although a snapshot covers them. Followers that lag need
/// these entries.
const KEPT_BYTES: u64 = 64 << 20;

/// Default of [`crate::raft::RaftConfig::lag_bytes_max`].
pub(crate) const LAG_BYTES_MAX: u64 = 1 << 30;

/// Everything that determines whether a snapshot is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotInputs {
    /// Index of the last applied entry.
    pub(crate) applied: u64,
    /// Last log index that the newest snapshot covers; 0 if there is no snapshot.
    pub(crate) snapshot: u64,
    /// Bytes of log written since the newest snapshot.
    pub(crate) bytes_since: u64,
    /// Size of the newest snapshot in bytes; 0 if there is no snapshot.
    pub(crate) snapshot_bytes: u64,
    /// Number of entries after which a snapshot is taken. The limit is higher if the state is
    /// large.
    pub(crate) threshold: u64,
}

impl SnapshotInputs {
    /// Returns whether a snapshot should be taken now.
    ///
    /// Each snapshot writes the whole state. The limits for entries and bytes therefore grow with
    /// the size of the state, so that snapshots never write more bytes than the log does.
    pub(crate) fn is_due(&self) -> bool {
        let entries = self.applied.saturating_sub(self.snapshot);
        let bytes_max = self.snapshot_bytes.max(SNAPSHOT_LOG_BYTES);
        let entries_max =
            u128::from(self.threshold) * u128::from(bytes_max) / u128::from(SNAPSHOT_LOG_BYTES);
        entries > 0 && (u128::from(entries) >= entries_max || self.bytes_since >= bytes_max)
    }
}

/// Safety margin in bytes, for deciding whether a snapshot or a compaction fits and frees space.
const SPARE_BYTES: u64 = 1 << 20;

/// The use of a disk whose space is low, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct DiskUse {
    pub(super) free: u64,
    /// The part of the log that no snapshot covers.
    pub(super) new_log: u64,
    pub(super) newest_snapshot: u64,
    /// The snapshot that the next one would replace.
    pub(super) older_snapshot: u64,
}

impl DiskUse {
    /// Returns the size up to which another snapshot fits on the disk and frees space. It frees
    /// space at once if it is clearly smaller than what it replaces. If most of the data was
    /// deleted, it takes two snapshots to replace the large one.
    pub(super) fn useful_snapshot_bytes(self) -> u64 {
        let replaced = (self.new_log / 2 + self.older_snapshot).max(self.newest_snapshot / 2);
        replaced.min(self.free / 2).saturating_sub(SPARE_BYTES)
    }
}

/// Returns whether there is enough free space to compact the file of a log with this many bytes.
/// Records may be moved to holes in the file, and each takes up to twice its size.
pub(super) fn can_compact(log_bytes: u64, free: u64) -> bool {
    log_bytes.saturating_mul(2) < free.saturating_sub(SPARE_BYTES)
}

/// Returns the last index that can be purged from the log, or `None` if nothing can be purged.
///
/// `snapshot` is the last index that the newest snapshot covers, `purged` is the last purged index,
/// and `trailing` is the number of entries to keep. For a number of bytes, `keeping` returns the
/// lowest index after which the log has at most this many bytes.
pub(crate) fn purge_upto(
    snapshot: u64,
    purged: u64,
    trailing: u64,
    keeping: impl Fn(u64) -> u64,
) -> Option<u64> {
    let by_entries = snapshot.saturating_sub(trailing);
    let by_bytes = keeping(KEPT_BYTES).min(snapshot);
    Some(by_entries.max(by_bytes)).filter(|upto| *upto > purged)
}

/// Returns whether the log is too long to keep entries for followers that lag.
///
/// A large state needs a longer log, so twice the size of the newest snapshot is allowed in addition
/// to `lag_bytes_max`:
///
/// - The log may become as long as this snapshot before the next one is taken.
/// - A follower may begin to receive this snapshot just before that. It then needs all of this log,
///   and also what is written during the transfer. This is as much again if the log grows as fast as
///   the snapshot is sent.
pub(crate) fn is_too_long(log_bytes: u64, lag_bytes_max: u64, snapshot_bytes: u64) -> bool {
    log_bytes > lag_bytes_max.saturating_add(snapshot_bytes.saturating_mul(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_by_entries_or_bytes_whichever_is_first() {
        let idle = SnapshotInputs {
            applied: 60_000,
            snapshot: 60_000,
            bytes_since: 0,
            snapshot_bytes: 1_000,
            threshold: 50_000,
        };
        for (facts, due) in [
            (idle, false),
            (SnapshotInputs { bytes_since: SNAPSHOT_LOG_BYTES, ..idle }, false),
            (SnapshotInputs { snapshot: 10_001, ..idle }, false),
            (SnapshotInputs { snapshot: 10_000, ..idle }, true),
            (SnapshotInputs { snapshot: 59_999, bytes_since: SNAPSHOT_LOG_BYTES, ..idle }, true),
            (SnapshotInputs { snapshot: 59_999, threshold: 0, ..idle }, true),
        ] {
            assert_eq!(facts.is_due(), due, "{facts:?}");
        }
    }

    /// The commands are chunks of 1 MiB, like those that restore an archive. Each chunk is stored
    /// both in the log and in the state.
    #[test]
    fn snapshots_of_a_growing_state_write_no_more_than_twice_its_size() {
        const PIECE: u64 = 1 << 20;
        for pieces in [1_000, 10_000] {
            let (mut snapshot, mut written) = (0, 0);
            for applied in 1..=pieces {
                let facts = SnapshotInputs {
                    applied,
                    snapshot,
                    bytes_since: (applied - snapshot) * PIECE,
                    snapshot_bytes: snapshot * PIECE,
                    threshold: 50_000,
                };
                if facts.is_due() {
                    snapshot = applied;
                    written += applied * PIECE;
                }
            }
            assert!(snapshot > pieces / 4, "the log is cut off now and then");
            assert!(written <= 2 * pieces * PIECE, "{written} bytes for {pieces} pieces");
        }
    }

    #[test]
    fn a_large_state_takes_more_entries_until_its_next_snapshot() {
        let facts = |entries| SnapshotInputs {
            applied: entries,
            snapshot: 0,
            bytes_since: 0,
            snapshot_bytes: 4 * SNAPSHOT_LOG_BYTES,
            threshold: 50_000,
        };
        assert!(!facts(199_999).is_due() && facts(200_000).is_due());
    }

    /// A log that is about to be replaced by the next snapshot must not count as too long, even if
    /// as much again is written while a follower receives the current snapshot.
    #[test]
    fn the_log_of_a_large_state_may_be_longer() {
        for snapshot_bytes in [0, LAG_BYTES_MAX, 100 * LAG_BYTES_MAX] {
            let next_snapshot_at = snapshot_bytes.max(SNAPSHOT_LOG_BYTES) + KEPT_BYTES;
            let after_transfer = next_snapshot_at + snapshot_bytes;
            assert!(!is_too_long(after_transfer, LAG_BYTES_MAX, snapshot_bytes));
            let twice = LAG_BYTES_MAX + 2 * snapshot_bytes;
            assert!(is_too_long(twice + 1, LAG_BYTES_MAX, snapshot_bytes));
        }
    }

    #[test]
    fn with_little_space_a_snapshot_must_fit_and_free_space() {
        for (mebibytes, is_useful, case) in [
            ([1, 100, 100, 0, 0], true, "one key was overwritten"),
            ([30, 100, 30, 0, 0], false, "all data in the log is in use"),
            ([30, 100, 0, 30, 30], false, "nothing has changed"),
            ([30, 100, 20, 30, 30], true, "it replaces an equal one and the log"),
            ([30, 40, 20, 30, 30], false, "it hardly fits"),
            ([1, 100, 0, 30, 0], true, "the data was deleted"),
            ([1, 100, 0, 1, 30], true, "the older snapshot has the deleted data"),
        ] {
            let [state, free, new_log, newest_snapshot, older_snapshot] =
                mebibytes.map(|count: u64| count << 20);
            let disk = DiskUse { free, new_log, newest_snapshot, older_snapshot };
            assert_eq!(state <= disk.useful_snapshot_bytes(), is_useful, "{case}");
        }
    }

    #[test]
    fn the_log_kept_behind_a_snapshot_is_limited_in_entries_and_bytes() {
        assert_eq!(purge_upto(50_000, 0, 20_000, |_| 0), Some(30_000));
        assert_eq!(purge_upto(50_000, 30_000, 20_000, |_| 0), None);
        assert_eq!(purge_upto(50_000, 0, 20_000, |_| 49_000), Some(49_000));
        assert_eq!(purge_upto(50_000, 0, 20_000, |_| 70_000), Some(50_000));
        assert_eq!(purge_upto(100, 0, 20_000, |_| 0), None);
        assert_eq!(purge_upto(100, 0, 0, |_| 0), Some(100));
    }
}
