//! The recent changes of one namespace, and which of them yield.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::LogIndex;
use model::range::KeyRangeV1;

use super::LogPointV1;
use super::gaps::{GapV1, Gaps};
use crate::hash::RunningHash;
use crate::table::{ChangeLog, LoggedChange};

/// A key or service is noisy above this share of its namespace's bytes. Gaps are merged above the same
/// share. It changes only with the state version.
const NOISY_SHARE: u64 = 8;
/// Number of the sums of bytes by the hash of the key. No result depends on it.
const BUCKETS: usize = 32;

/// A change in a [`RetainedLog`]. Its key is the name of what may be noisy, and is empty if nothing is.
pub(crate) trait RetainedChange: LoggedChange {
    /// Whether the oldest changes go entry by entry, and not one by one.
    const HAS_WHOLE_ENTRIES: bool;

    /// The log entry.
    fn at(&self) -> LogPointV1;

    /// Whether the change has deleted its key.
    fn is_deletion(&self) -> bool;
}

/// The keys of an undo file. Their later deletions must stay known, so that its undo skips them.
#[derive(Debug, Clone)]
pub(crate) struct FiledKeys {
    /// Index of the file's entry.
    pub(crate) index: LogIndex,
    /// All keys in the file begin with this.
    pub(crate) prefix: Bytes,
}

/// The changes of one namespace, oldest first. It has all changes after its reach, except for its gaps.
#[derive(Debug, Clone)]
pub(crate) struct RetainedLog<C> {
    changes: ChangeLog<C>,
    /// The entry that has created the namespace, unless that is older than the records.
    pub(crate) begin: Option<LogPointV1>,
    /// The last entry that was dropped as the oldest.
    pub(crate) dropped: Option<LogPointV1>,
    /// The gaps after the reach, and the earlier ones that undo files need.
    pub(crate) gaps: Gaps,
    /// The bytes of the changes by the hash of their keys. They spare most trims the search for a noisy key.
    buckets: [u64; BUCKETS],
}

impl<C> Default for RetainedLog<C> {
    fn default() -> Self {
        let (changes, gaps) = (ChangeLog::default(), Gaps::default());
        Self { changes, begin: None, dropped: None, gaps, buckets: [0; BUCKETS] }
    }
}

impl<C: RetainedChange> RetainedLog<C> {
    /// Size of the changes and the gaps in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.changes.bytes() + self.gaps.bytes()
    }

    pub(crate) fn changes(&self) -> &ChangeLog<C> {
        &self.changes
    }

    /// Returns the entry after which the changes are kept. `None` if that is the beginning of the records.
    pub(crate) fn reach(&self) -> Option<LogPointV1> {
        // Nothing is dropped before the beginning.
        self.dropped.or(self.begin)
    }

    /// Returns the gaps that end after the reach, as [`Gaps::iter`] does.
    pub(crate) fn open_gaps(&self) -> impl Iterator<Item = (&[u8], bool, LogPointV1)> {
        let reach = self.reach().unwrap_or_default();
        self.gaps.iter().filter(move |(.., up_to)| up_to.index > reach.index)
    }

    /// Returns the kept changes above an index in order, for the keys of a range or for all. It needs
    /// [`RetainedChange::HAS_WHOLE_ENTRIES`].
    pub(crate) fn after<'a>(
        &'a self,
        index: LogIndex,
        range: Option<&'a KeyRangeV1>,
    ) -> impl Iterator<Item = &'a C> {
        let index = self.dropped.map_or(index, |dropped| dropped.index.max(index));
        self.changes.after(index, range.map_or(&[], std::slice::from_ref))
    }

    /// Like [`Self::after`], for the changes of the entry with this index.
    pub(crate) fn of_entry(&self, index: LogIndex) -> impl Iterator<Item = &C> {
        let from_entry = self.after(LogIndex(index.0.saturating_sub(1)), None);
        from_entry.take_while(move |change| change.index() == index)
    }

    pub(crate) fn push(&mut self, change: C) {
        self.buckets[bucket(change.key())] += change.bytes();
        self.changes.push(change);
    }

    /// Replaces the changes for which `is_wanted` is true, or removes them. Their keys must stay the same.
    pub(crate) fn replace(
        &mut self,
        is_wanted: impl Fn(&C) -> bool,
        mut replace: impl FnMut(&C) -> Option<C>,
    ) {
        self.changes.replace(is_wanted, |old| {
            let new = replace(old);
            let sum = &mut self.buckets[bucket(old.key())];
            *sum = *sum - old.bytes() + new.as_ref().map_or(0, C::bytes);
            new
        });
    }

    /// Frees about this many bytes, or fewer if they have to come from several sources.
    pub(super) fn free(&mut self, bytes: u64, files: &[FiledKeys]) {
        let can_merge = self.gaps.len() > 1 || self.changes.first().is_none();

        if let Some((key, last)) = self.noisy_key() {
            self.free_key(key, last, bytes);
        } else if can_merge && self.gaps.bytes() > self.bytes() / NOISY_SHARE {
            self.gaps.merge();
        } else {
            self.free_oldest(bytes, files);
        }
    }

    /// Drops the oldest changes, until they have had this many bytes.
    pub(super) fn free_oldest(&mut self, bytes: u64, files: &[FiledKeys]) {
        let wanted = self.changes.bytes().saturating_sub(bytes);
        self.drop_while(|_, left| left > wanted, files);
    }

    /// Drops the oldest change as long as `goes_on` is true for it and the size of all changes.
    pub(crate) fn drop_while(&mut self, goes_on: impl Fn(&C, u64) -> bool, files: &[FiledKeys]) {
        let mut last: Option<LogPointV1> = None;

        while let Some(first) = self.changes.first() {
            let at = first.at();
            let ends_entry = C::HAS_WHOLE_ENTRIES && last.is_some_and(|it| it.index == at.index);
            if !ends_entry && !goes_on(first, self.changes.bytes()) {
                break;
            }

            if first.is_deletion() && concerns_file(files, first.key(), false, at) {
                self.gaps.add(gap_of(first));
            }
            self.buckets[bucket(first.key())] -= first.bytes();
            self.changes.remove_first();
            last = Some(at);
        }

        if last.is_some() {
            self.dropped = last;
            self.forget_gaps(files);
        }
    }

    /// Drops the changes and the gaps of the entries below this index.
    pub(crate) fn expire(&mut self, below: LogIndex, files: &[FiledKeys]) {
        self.drop_while(|first, _| first.index() < below, files);

        let ends = self.open_gaps().map(|(.., up_to)| up_to);
        self.dropped = ends.filter(|up_to| up_to.index < below).max().or(self.dropped);
        self.forget_gaps(files);
    }

    /// Drops all changes, so that the log begins after this entry.
    pub(crate) fn begin_at(&mut self, now: LogPointV1, files: &[FiledKeys]) {
        self.drop_while(|_, _| true, files);

        (self.changes, self.begin, self.dropped) = (ChangeLog::default(), Some(now), None);
        self.forget_gaps(files);
    }

    /// Drops the changes of one entry. Its keys get gaps, of at most `gap_bytes_max` together.
    pub(crate) fn drop_entry(&mut self, index: LogIndex, gap_bytes_max: u64) {
        let gaps = self.of_entry(index).map(gap_of).collect();

        self.replace(|change| change.index() == index, |_| None);
        self.gaps.add_merged(gaps, gap_bytes_max);
    }

    /// Returns the largest key with several entries and over its share of the bytes, and its last entry.
    fn noisy_key(&self) -> Option<(Bytes, LogIndex)> {
        let share = self.bytes() / NOISY_SHARE;
        if self.buckets.iter().all(|bytes| *bytes <= share) {
            return None;
        }

        let mut uses: BTreeMap<&[u8], KeyUse> = BTreeMap::new();
        let is_suspect = |key: &[u8]| !key.is_empty() && self.buckets[bucket(key)] > share;
        for change in self.changes.iter().filter(|change| is_suspect(change.key())) {
            let index = change.index();
            let used =
                uses.entry(change.key()).or_insert(KeyUse { bytes: 0, first: index, last: index });
            used.bytes += change.bytes();
            used.last = index;
        }

        let noisy =
            uses.into_iter().filter(|(_, used)| used.bytes > share && used.first < used.last);
        let (key, used) = noisy.max_by_key(|(_, used)| used.bytes)?;
        Some((Bytes::copy_from_slice(key), used.last))
    }

    /// Drops the oldest entries of a key, until they have had this many bytes. The `last` one stays, so
    /// that the key's latest change can be taken back.
    fn free_key(&mut self, key: Bytes, last: LogIndex, bytes: u64) {
        let (mut freed, mut up_to) = (0, LogPointV1::default());
        for change in self.changes.iter().filter(|change| change.key() == key) {
            if freed >= bytes || change.index() == last {
                break;
            }
            freed += change.bytes();
            up_to = change.at();
        }

        self.replace(|change| change.index() <= up_to.index && change.key() == key, |_| None);
        self.gaps.add(GapV1 { name: key, is_prefix: false, up_to });
    }

    /// Removes the gaps that the reach has passed, unless an undo file needs them.
    fn forget_gaps(&mut self, files: &[FiledKeys]) {
        let reach = self.reach().unwrap_or_default();
        self.gaps.retain(|name, is_prefix, up_to| {
            up_to.index > reach.index || concerns_file(files, name, is_prefix, up_to)
        });
    }

    pub(super) fn has_right_sizes(&self) -> bool {
        let mut buckets = [0; BUCKETS];
        self.changes.iter().for_each(|change| buckets[bucket(change.key())] += change.bytes());

        buckets == self.buckets
            && buckets.iter().sum::<u64>() == self.changes.bytes()
            && self.gaps.has_right_size()
    }
}

/// The size of a key's changes, with the indexes of the first and the last.
struct KeyUse {
    bytes: u64,
    first: LogIndex,
    last: LogIndex,
}

fn bucket(key: &[u8]) -> usize {
    let mut hash = RunningHash::new(0);
    hash.bytes(key);
    hash.value() as usize % BUCKETS
}

fn gap_of(change: &impl RetainedChange) -> GapV1 {
    GapV1 { name: Bytes::copy_from_slice(change.key()), is_prefix: false, up_to: change.at() }
}

/// Whether a change of a key, or of any with a prefix, may be one of a key in an earlier undo file.
fn concerns_file(files: &[FiledKeys], name: &[u8], is_prefix: bool, at: LogPointV1) -> bool {
    let mut earlier = files.iter().filter(|file| file.index < at.index);
    earlier.any(|file| name.starts_with(&file.prefix) || is_prefix && file.prefix.starts_with(name))
}
