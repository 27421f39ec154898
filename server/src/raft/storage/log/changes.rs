//! The changes that one or more commits make to the log, merged into their shortest form. The
//! journal stores one such value for each commit. redb, the database that holds the older part of
//! the log, takes over the merged changes of many commits at once.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::record;
use super::tail::DeferredWrites;
use super::writer::{LogWork, LogWriterJob};
use crate::raft::encoding::{LogIdV1, VoteV1};

/// Changes of the log. First, all records from index `cut` on are deleted. Then `entries` are
/// added. This format is released and must never be edited.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogChangesV1 {
    pub(super) vote: Option<VoteV1>,
    pub(super) purged: Option<LogIdV1>,
    pub(super) committed: Option<LogIdV1>,
    /// Index from which records are deleted. `None` if nothing is truncated.
    pub(super) cut: Option<u64>,
    /// New records in ascending order of their index. Indexes may be missing if the log was purged
    /// beyond its end, which happens when a snapshot is installed.
    pub(super) entries: Vec<(u64, Bytes)>,
}

impl LogChangesV1 {
    /// Merges the changes that these jobs make to the log.
    pub(super) fn of(jobs: &[LogWriterJob]) -> Self {
        let (mut changes, mut riders) = (Self::default(), DeferredWrites::default());
        for job in jobs {
            riders.purged = job.riders.purged.max(riders.purged);
            riders.committed = job.riders.committed.or(riders.committed);
            match &job.work {
                LogWork::Append { entries, .. } => {
                    let records = entries
                        .iter()
                        .map(|entry| (entry.log_id.index, Bytes::from(record::seal_entry(entry))));
                    changes.entries.extend(records);
                }
                LogWork::Truncate { from } => changes.cut_off(*from),
                LogWork::Vote { vote, .. } => changes.vote = Some(VoteV1::from(vote)),
                LogWork::PermitVote { .. }
                | LogWork::StoreLineage { .. }
                | LogWork::StoreTerms { .. }
                | LogWork::Sync { .. }
                | LogWork::Compact { .. }
                | LogWork::Rewrite { .. }
                | LogWork::Close { .. } => {}
            }
        }
        changes.purged = riders.purged.as_ref().map(LogIdV1::from);
        changes.committed = riders.committed.as_ref().map(LogIdV1::from);
        changes
    }

    /// Merges later changes into this value.
    pub(super) fn add(&mut self, later: Self) {
        self.vote = later.vote.or(self.vote);
        self.purged = later.purged.or(self.purged);
        self.committed = later.committed.or(self.committed);
        if let Some(from) = later.cut {
            self.cut_off(from);
        }
        self.entries.extend(later.entries);
    }

    fn cut_off(&mut self, from: u64) {
        let kept = self.entries.partition_point(|(index, _)| *index < from);
        self.entries.truncate(kept);
        self.cut = Some(self.cut.map_or(from, |before| before.min(from)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(
        cut: Option<u64>,
        indexes: std::ops::Range<u64>,
        mark: &'static [u8],
    ) -> LogChangesV1 {
        let entries = indexes.map(|index| (index, Bytes::from_static(mark))).collect();
        LogChangesV1 { cut, entries, ..LogChangesV1::default() }
    }

    #[test]
    fn a_later_truncation_removes_earlier_entries() {
        let mut all = changes(None, 5..9, b"a");
        all.add(changes(Some(7), 7..8, b"b"));
        all.add(changes(Some(8), 8..10, b"c"));
        let found: Vec<(u64, &[u8])> = all.entries.iter().map(|(at, of)| (*at, &**of)).collect();
        assert_eq!(found, [(5, &b"a"[..]), (6, b"a"), (7, b"b"), (8, b"c"), (9, b"c")]);
        assert_eq!(all.cut, Some(7));
        all.add(changes(Some(2), 2..3, b"d"));
        assert_eq!((all.cut, all.entries.len()), (Some(2), 1));
    }
}
