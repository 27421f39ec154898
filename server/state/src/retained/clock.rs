//! Tells the ages and times of log entries, although some leader's clock may have been wrong.
//!
//! Ages are in cluster time, which no wall clock influences. It stands still while the cluster has no leader.
//! So the *offset*, by which right wall clocks are ahead of it, never falls. An offset that breaks this order
//! shows a wrong clock, and the times of its entries are corrected when they are read.

use std::sync::Arc;

use model::LogIndex;
use serde::{Deserialize, Serialize};

use super::LogPointV1;

// All servers must keep the same marks, so these numbers change only with the state version.

/// Cluster time in milliseconds after which the next entry gets a mark. Entries may outlive their age by this.
const MARK_EVERY_MS: u64 = 10 * 60 * 1_000;
/// Offsets that differ by at most this many milliseconds count as equal.
const TOLERANCE_MS: u128 = 1_000;
/// Maximum number of marks. Those of a steady clock span two weeks.
const MARKS_MAX: usize = 2_048;

/// An entry with both its times. The entries up to the next mark have the same offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockMarkV1 {
    pub(crate) at: LogPointV1,
    pub(crate) cluster_ms: u64,
}

impl ClockMarkV1 {
    fn offset_ms(&self) -> i128 {
        i128::from(self.at.wall_ms) - i128::from(self.cluster_ms)
    }

    /// Returns the cluster time at which the entries up to the next mark all have this age.
    fn end_ms(&self, age_ms: u64) -> u64 {
        self.cluster_ms.saturating_add(MARK_EVERY_MS).saturating_add(age_ms)
    }
}

/// The recent marks, oldest first. Entries before the first mark count as if they had its age. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct EntryClock(Arc<Vec<ClockMarkV1>>);

impl EntryClock {
    /// Whether there is a mark. That needs the state version.
    pub(crate) fn has_begun(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether the newest entry must be added as a mark.
    pub(crate) fn needs(&self, entry: &ClockMarkV1) -> bool {
        self.0.last().is_none_or(|last| {
            entry.cluster_ms >= last.end_ms(0)
                || entry.offset_ms().abs_diff(last.offset_ms()) > TOLERANCE_MS
        })
    }

    pub(crate) fn add(&mut self, mark: ClockMarkV1) {
        let marks = Arc::make_mut(&mut self.0);
        if marks.len() >= MARKS_MAX {
            marks.remove(0);
        }
        marks.push(mark);
    }

    pub(crate) fn marks(&self) -> impl Iterator<Item = ClockMarkV1> + Send + use<> {
        let marks = Arc::clone(&self.0);
        (0..marks.len()).map(move |position| marks[position])
    }

    /// Returns the cluster time from which the entry with this index counts as having this age.
    pub(crate) fn end_ms(&self, index: LogIndex, age_ms: u64) -> Option<u64> {
        let next = self.0.partition_point(|mark| mark.at.index <= index);
        self.0.get(next.saturating_sub(1)).map(|mark| mark.end_ms(age_ms))
    }

    /// Returns the index below which entries have this age at a cluster time that has got its mark.
    pub(crate) fn older_below(&self, age_ms: u64, cluster_ms: u64) -> LogIndex {
        let young = self.0.partition_point(|mark| mark.end_ms(age_ms) <= cluster_ms);
        self.0.get(young).filter(|_| young > 0).map_or(LogIndex::ZERO, |mark| mark.at.index)
    }

    /// Returns the times of entries by the clock of the latest leader. An offset that is too low rises to the
    /// one before it, and an offset above the latest falls to the next one that is right.
    pub(crate) fn times(&self) -> EntryTimes {
        let latest = self.0.last().map_or(0, ClockMarkV1::offset_ms);
        let is_ahead = |offset: i128| offset > latest && offset.abs_diff(latest) > TOLERANCE_MS;
        let mut shifts: Vec<(LogIndex, i128)> = Vec::new();

        let mut right = i128::MIN;
        for marks in self.0.split_inclusive(|mark| !is_ahead(mark.offset_ms())) {
            right = right.max(marks.last().map_or(latest, ClockMarkV1::offset_ms));

            for mark in marks {
                let shift = right - mark.offset_ms();
                let shift = if shift.unsigned_abs() > TOLERANCE_MS { shift } else { 0 };
                if shift != shifts.last().map_or(0, |(_, last)| *last) {
                    shifts.push((mark.at.index, shift));
                }
            }
        }
        EntryTimes(shifts)
    }
}

/// The milliseconds to add to the times of the entries from each index on. Empty if all clocks were right.
#[derive(Debug)]
pub(crate) struct EntryTimes(Vec<(LogIndex, i128)>);

impl EntryTimes {
    /// Returns the time of an entry in Unix milliseconds.
    pub(crate) fn wall_ms(&self, at: LogPointV1) -> u64 {
        let earlier = &self.0[..self.0.partition_point(|(from, _)| *from <= at.index)];
        let shift = earlier.last().map_or(0, |(_, shift)| *shift);
        (i128::from(at.wall_ms) + shift).max(0).try_into().unwrap_or(u64::MAX)
    }
}
