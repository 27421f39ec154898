//! The in-memory part of the log: its bounds and its newest entries.

use std::collections::VecDeque;
use std::ops::Range;

use openraft::storage::LogState;

use super::sizes::LogSizes;
use crate::raft::encoding::VotePermissionV1;
use crate::raft::types::{Entry, LogId, TypeConfig, Vote, entry_bytes};

/// Maximum bytes of entries that stay in memory after they were written to disk. Replication reads
/// recent entries from memory, and older ones from disk for a follower that lags further. 8 MiB are
/// what a busy cluster writes in about a second.
const TAIL_BYTES_MAX: usize = 8 << 20;

/// Maximum number of such entries. A small entry needs about twice the memory that it counts as.
pub(super) const TAIL_ENTRIES_MAX: usize = 16_384;

/// The pending purge and committed index. They need no commit of their own, and are written
/// together with the next job of the log's writer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DeferredWrites {
    pub(super) purged: Option<LogId>,
    pub(super) committed: Option<LogId>,
}

/// The in-memory part of the log.
///
/// Invariant: `start` divides the log. Entries below `start` are in redb and do not change any
/// more. All entries from `start` on are in `entries`. A truncation also moves `start` back,
/// because outdated records may stay on disk for a moment and must not be read.
#[derive(Debug, Default)]
pub(super) struct LogTail {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    vote_permission: Option<VotePermissionV1>,
    start: u64,
    entries: VecDeque<HeldEntry>,
    bytes: usize,
    /// Number of appends so far. The number of an append is its ticket. [`LogTail::done`] gets this
    /// ticket when redb has stored the append. Only then may the entries of the append be dropped
    /// from memory.
    tickets: u64,
    tickets_done: u64,
    /// Number of truncations and purges so far. If this number changes while entries are read from
    /// disk, the read is repeated.
    cuts: u64,
    riders: DeferredWrites,
    sizes: LogSizes,
}

#[derive(Debug)]
struct HeldEntry {
    entry: Entry,
    bytes: usize,
    ticket: u64,
}

/// Says which entries of a range must be read from disk, and contains those that are in memory.
#[derive(Debug, PartialEq)]
pub(super) struct ReadPlan {
    /// Indexes of the entries that must be read from disk. They come before the entries in
    /// `memory`. The range may be empty.
    pub(super) disk: Range<u64>,
    /// The value of [`LogTail::cuts`] for which the plan is valid.
    pub(super) cuts: u64,
    /// The entries that follow those from disk. They were already in memory.
    pub(super) memory: Vec<Entry>,
}

/// The content of the files when the log was opened.
#[derive(Debug, Default)]
pub(super) struct RecoveredLog {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
    /// See [`super::LogHandle::vote_permission`].
    pub(super) vote_permission: Option<VotePermissionV1>,
    pub(super) sizes: LogSizes,
}

fn next(id: Option<&LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

impl LogTail {
    pub(super) fn new(found: RecoveredLog) -> Self {
        let start = next(found.last.as_ref()).max(next(found.purged.as_ref()));
        Self {
            vote: found.vote,
            committed: found.committed,
            purged: found.purged,
            last: found.last.max(found.purged),
            vote_permission: found.vote_permission,
            start,
            sizes: found.sizes,
            ..Self::default()
        }
    }

    pub(super) fn state(&self) -> LogState<TypeConfig> {
        LogState { last_purged_log_id: self.purged, last_log_id: self.last }
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(super) fn set_vote(&mut self, vote: Vote) {
        self.vote = Some(vote);
    }

    /// Returns the permission to vote. A leader gives the permission together with a vote request.
    /// The permission is only valid once this server has also stored its vote for that leader.
    pub(super) fn vote_permission(&self) -> Option<VotePermissionV1> {
        let voted = |permission: &VotePermissionV1| {
            !matches!(permission, VotePermissionV1::Learner(_)) || self.vote.is_some()
        };
        self.vote_permission.filter(voted)
    }

    pub(super) fn set_vote_permission(&mut self, permission: VotePermissionV1) {
        self.vote_permission = Some(permission);
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        self.committed
    }

    pub(super) fn sizes(&self) -> &LogSizes {
        &self.sizes
    }

    /// Sets the committed index, which is written together with the next commit.
    ///
    /// An index beyond the end of the log is not written. After a crash, it would refer to missing
    /// entries.
    pub(super) fn set_committed(&mut self, committed: Option<LogId>) {
        self.committed = committed;
        if committed <= self.last {
            self.riders.committed = committed;
        }
    }

    /// Whether the committed index has changed since it was last queued for the disk.
    pub(super) fn has_unsaved_committed(&self) -> bool {
        self.riders.committed.is_some()
    }

    /// Takes the pending purge and committed index, to write them with the job that is about to be
    /// queued.
    pub(super) fn take_riders(&mut self) -> DeferredWrites {
        std::mem::take(&mut self.riders)
    }

    /// Appends entries and returns a ticket that identifies this append.
    pub(super) fn append(&mut self, entries: &[Entry]) -> Result<u64, &'static str> {
        self.tickets += 1;
        for entry in entries {
            let index = entry.log_id.index;
            let empty = self.last.is_none() && self.entries.is_empty();
            if !empty && index != next(self.last.as_ref()) {
                return Err("an append would leave a hole in the log");
            }
            if empty {
                self.start = index;
            }
            let bytes = entry_bytes(entry);
            self.bytes += bytes;
            self.sizes.push(index, bytes);
            self.last = Some(entry.log_id);
            self.entries.push_back(HeldEntry { entry: entry.clone(), bytes, ticket: self.tickets });
        }
        Ok(self.tickets)
    }

    /// Called when redb has stored the append with this ticket and all earlier appends. If the
    /// entries in memory exceed a limit, drops the oldest of the stored entries.
    pub(super) fn done(&mut self, ticket: u64) {
        self.tickets_done = self.tickets_done.max(ticket);
        self.drop_stored(TAIL_ENTRIES_MAX);
    }

    /// Drops all entries that redb has stored, and frees their space.
    pub(super) fn shrink(&mut self) {
        self.drop_stored(0);
        self.entries.shrink_to_fit();
    }

    fn drop_stored(&mut self, entries_max: usize) {
        while (self.bytes > TAIL_BYTES_MAX || self.entries.len() > entries_max)
            && self.entries.front().is_some_and(|held| held.ticket <= self.tickets_done)
        {
            self.pop_front();
        }
    }

    /// Returns the estimated memory of the entries, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes + self.entries.capacity() * size_of::<HeldEntry>()
    }

    fn pop_front(&mut self) {
        if let Some(held) = self.entries.pop_front() {
            self.bytes -= held.bytes;
            self.start = held.entry.log_id.index + 1;
        }
    }

    /// Removes the entries that follow the entry `after`. Returns whether there were any such
    /// entries.
    pub(super) fn truncate_after(&mut self, after: Option<LogId>) -> bool {
        if next(after.as_ref()) >= next(self.last.as_ref()) {
            return false;
        }
        self.cuts += 1;
        let keep_below = next(after.as_ref());
        while self.entries.back().is_some_and(|held| held.entry.log_id.index >= keep_below) {
            if let Some(held) = self.entries.pop_back() {
                self.bytes -= held.bytes;
            }
        }
        self.last = after.max(self.purged);
        self.start = self.start.min(next(self.last.as_ref()));
        self.sizes.truncate_after(after.map(|id| id.index));
        true
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        if self.purged >= Some(upto) {
            return;
        }
        self.cuts += 1;
        self.purged = Some(upto);
        self.riders.purged = Some(upto);
        while self.entries.front().is_some_and(|held| held.entry.log_id.index <= upto.index) {
            self.pop_front();
        }
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
            self.start = upto.index + 1;
        }
        self.sizes.purge_upto(upto.index);
    }

    /// Returns which entries of this range must be read from disk, and also the entries that are in
    /// memory. The entries from memory have at most `bytes_max` bytes in total, unless a single
    /// entry is larger.
    pub(super) fn plan(&self, wanted: Range<u64>, bytes_max: usize) -> ReadPlan {
        let first = next(self.purged.as_ref());
        let end = next(self.last.as_ref());
        let wanted = wanted.start.max(first)..wanted.end.min(end);
        let disk = wanted.start..wanted.end.min(self.start).max(wanted.start);
        let skip = wanted.start.saturating_sub(self.start);
        let count = wanted.end.saturating_sub(wanted.start.max(self.start));
        let (mut memory, mut bytes) = (Vec::new(), 0);
        let held = self.entries.iter().skip(usize::try_from(skip).unwrap_or(usize::MAX));
        for held in held.take(usize::try_from(count).unwrap_or(usize::MAX)) {
            bytes += held.bytes;
            if bytes > bytes_max && !memory.is_empty() {
                break;
            }
            memory.push(held.entry.clone());
        }
        ReadPlan { disk, cuts: self.cuts, memory }
    }

    /// Returns whether the plan is still valid.
    pub(super) fn holds(&self, plan: &ReadPlan) -> bool {
        self.cuts == plan.cuts
    }
}
