//! Decides which answers are stored, written and deleted (no I/O).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use model::rpc::Body;
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

use super::listings::{ListingIndex, ListingKind};
use super::read_key::{DecodedRead, ReadKey};
use super::values::AnswerEdit;
use crate::settings::AnswerLimits;

/// Memory that one row stands for, in bytes. Nodes, instances and checks take about this much. Keys
/// and files count as one more row for each such part of their size.
pub(super) const ROW_BYTES: usize = 1_600;

/// Typical memory of an answer with its key, but without its rows, in bytes.
const ANSWER_BYTES: usize = 300;

/// Number of rows after which no further answer is added to a write.
const ROWS_PER_WRITE: usize = 2_000;

/// Time after which an answer is stored again although its index is the same, in milliseconds.
/// After a restore, the same index can stand for other rows.
const REPEAT_MS: u64 = 60_000;

/// Like [`REPEAT_MS`], for answers whose index does not tell whether they have changed.
const REPEAT_UNINDEXED_MS: u64 = 5_000;

/// Maximum age that an answer without rows may have had when the agent lost the servers, in
/// milliseconds. An older answer is not returned, because services may have been registered between
/// the answer and the outage. An answer that the agent's cache keeps current is confirmed at least
/// every two and a half minutes.
const EMPTY_AGE_MAX_MS: u64 = 300_000;

/// The properties of an answer, apart from its rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AnswerInfo {
    /// Index of the answer.
    pub(super) index: LogIndex,
    /// Time at which the answer was last known to be current, in Unix milliseconds.
    pub(super) confirmed_ms: u64,
    /// Time from which the token is invalid, in Unix milliseconds; 0 if it never expires.
    pub(super) expires_ms: u64,
    /// Whether rows were left out because the token may not read them.
    pub(super) filtered: bool,
    /// Number of rows.
    pub(super) rows: u32,
    /// Size of the rows on disk in bytes; 0 if the rows are not on disk.
    pub(super) bytes: u32,
    /// Checksum of the rows on disk.
    pub(super) checksum: u32,
    /// Hash of the names of the rows; 0 without access control. It is not stored on disk.
    #[serde(skip)]
    pub(super) names_hash: u64,
    /// The same hash if the answer's index does not tell whether it has changed; else 0.
    #[serde(skip)]
    pub(super) unindexed_hash: u64,
    /// Whether the rows have secrets that are not written, so that they must stay in memory.
    #[serde(skip)]
    pub(super) has_secrets: bool,
    /// Whether it is the result of a prepared query that needed no failover.
    #[serde(skip)]
    pub(super) is_local_result: bool,
}

#[derive(Debug)]
struct StoredAnswer {
    info: AnswerInfo,
    /// The rows, if they are in memory. While servers respond, rows stay in memory only until they
    /// are written to disk.
    body: Option<Arc<Body>>,
    /// Whether `body` is newer than the rows on disk.
    unsaved: bool,
    /// Whether the answer is in [`StoredAnswers::queue`].
    queued: bool,
    /// Whether `info` is newer than on disk.
    touched: bool,
    /// Time at which the rows were last stored, in Unix milliseconds.
    stored_ms: u64,
    /// Time of the first answer to this read that this process has, in Unix milliseconds.
    first_ms: u64,
}

impl StoredAnswer {
    fn new(info: AnswerInfo) -> Self {
        Self {
            info,
            body: None,
            unsaved: false,
            queued: false,
            touched: false,
            stored_ms: 0,
            first_ms: info.confirmed_ms,
        }
    }

    /// Whether the read was repeated for less than [`REPEAT_MS`] so far.
    fn is_short_lived(&self) -> bool {
        self.info.confirmed_ms.saturating_sub(self.first_ms) < REPEAT_MS
    }

    fn rows_in_memory(&self) -> usize {
        self.body.as_ref().map_or(0, |_| self.info.rows as usize)
    }
}

/// The stored answers of one share, by key.
#[derive(Debug)]
pub(super) struct StoredAnswers {
    age_max_ms: u64,
    limits: AnswerLimits,
    answers: BTreeMap<Arc<[u8]>, StoredAnswer>,
    listings: ListingIndex,
    /// Answers to write, with the oldest first.
    queue: VecDeque<ReadKey>,
    /// Keys to delete from the disk.
    removed: BTreeSet<Arc<[u8]>>,
    /// Size of all answers on disk in bytes.
    bytes: u64,
    /// Number of rows in memory.
    rows: usize,
    /// Time at which a server last confirmed any answer, in Unix milliseconds.
    contact_ms: u64,
}

impl StoredAnswers {
    /// Creates an empty table. Answers are dropped if they have not been confirmed for
    /// `age_max_ms`.
    pub(super) fn new(age_max_ms: u64, limits: AnswerLimits) -> Self {
        Self {
            age_max_ms,
            limits,
            answers: BTreeMap::new(),
            listings: ListingIndex::default(),
            queue: VecDeque::new(),
            removed: BTreeSet::new(),
            bytes: 0,
            rows: 0,
            contact_ms: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// Returns the estimated memory in bytes. The rows of most answers are only on disk.
    pub(super) fn memory(&self) -> usize {
        self.rows * ROW_BYTES + self.answers.len() * ANSWER_BYTES
    }

    /// Returns the maximum number of rows in memory. An answer with more rows is not stored.
    fn rows_max(&self) -> usize {
        self.limits.bytes / ROW_BYTES
    }

    /// Whether there are answers to write.
    pub(super) fn has_unsaved(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Adds the answers that were found on disk, except those for which a newer answer was stored
    /// in the meantime.
    pub(super) fn load(&mut self, found: Vec<(Arc<[u8]>, AnswerInfo)>, now_ms: u64) {
        for (key, info) in found {
            self.bytes += u64::from(info.bytes);
            self.contact_ms = self.contact_ms.max(info.confirmed_ms);
            let answer = self.entry(key, info);
            (answer.info.bytes, answer.info.checksum) = (info.bytes, info.checksum);
        }
        self.expire(now_ms);
        self.make_room();
    }

    /// Whether the stored answer is newer than an answer with this index, and was confirmed a short
    /// time ago. If so, the server that sent this index lags behind the other servers.
    pub(super) fn has_newer(&self, key: &[u8], index: Option<LogIndex>, now_ms: u64) -> bool {
        self.answers.get(key).zip(index).is_some_and(|(answer, index)| {
            index < answer.info.index && now_ms.saturating_sub(answer.info.confirmed_ms) < REPEAT_MS
        })
    }

    /// Returns the stored answer if the names of its rows have another hash.
    pub(super) fn with_other_rows(&self, key: &[u8], names_hash: u64) -> Option<AnswerInfo> {
        self.answers.get(key).map(|answer| answer.info).filter(|info| info.names_hash != names_hash)
    }

    /// Whether the stored answer has this [`AnswerInfo::unindexed_hash`].
    pub(super) fn has_unindexed_hash(&self, key: &[u8], hash: u64) -> bool {
        self.answers.get(key).is_some_and(|answer| answer.info.unindexed_hash == hash)
    }

    /// Records that a server has answered with this index and this many rows. Returns false if the
    /// rows must be stored with [`StoredAnswers::put`]. `index` is `None` if it does not tell whether
    /// the rows have changed.
    pub(super) fn confirm(
        &mut self,
        key: &[u8],
        index: Option<LogIndex>,
        rows: usize,
        now_ms: u64,
    ) -> bool {
        self.contact_ms = self.contact_ms.max(now_ms);
        let Some(answer) = self.answers.get_mut(key) else { return false };
        let repeat = if index.is_some() { REPEAT_MS } else { REPEAT_UNINDEXED_MS };
        let known = index.is_none_or(|index| index == answer.info.index)
            && rows == answer.info.rows as usize
            && now_ms.saturating_sub(answer.stored_ms) < repeat;
        if known {
            answer.info.confirmed_ms = now_ms;
            answer.touched = true;
        }
        known
    }

    /// Stores an answer, and queues it to be written. `info` describes the answer; its fields about
    /// the disk and the token are ignored.
    pub(super) fn put(&mut self, read: &ReadKey, info: AnswerInfo, body: Arc<Body>) {
        let rows = info.rows as usize;
        if rows > self.rows_max() {
            // The previous answer is outdated, so it must not be used either.
            return self.remove(&read.bytes);
        }
        let replaced = self.answers.get(&read.bytes).map_or(0, StoredAnswer::rows_in_memory);
        if self.rows - replaced + rows > self.rows_max() {
            self.forget_saved();
        }
        let replaced = self.answers.get(&read.bytes).map_or(0, StoredAnswer::rows_in_memory);
        if self.rows - replaced + rows > self.rows_max() {
            // The disk does not keep up. The next request for the same data tries again. Until
            // then, the previous answer is better than none, unless the token may have lost
            // permissions.
            if self
                .with_other_rows(&read.bytes, info.names_hash)
                .is_some_and(|old| old.names_hash != 0)
            {
                self.remove(&read.bytes);
            }
            return;
        }
        self.rows = self.rows - replaced + rows;
        let answer = self.entry(Arc::clone(&read.bytes), info);
        let AnswerInfo { expires_ms, bytes, checksum, .. } = answer.info;
        answer.info = AnswerInfo { expires_ms, bytes, checksum, ..info };
        answer.body = Some(body);
        answer.stored_ms = info.confirmed_ms;
        answer.unsaved = true;
        if !std::mem::replace(&mut answer.queued, true) {
            self.queue.push_back(read.clone());
        }
        self.make_room();
    }

    /// Returns the answer with this key. If there is none, adds one with this information.
    fn entry(&mut self, key: Arc<[u8]>, info: AnswerInfo) -> &mut StoredAnswer {
        self.answers.entry(key).or_insert_with_key(|key| {
            self.listings.insert(key);
            StoredAnswer::new(info)
        })
    }

    /// Returns the key of the newest listing of each kind that can show which instances of `services`
    /// have left since the `earlier` answer to a read.
    pub(super) fn later_listings(
        &self,
        read: &DecodedRead,
        services: BTreeSet<Name>,
        earlier: AnswerInfo,
    ) -> BTreeMap<ListingKind, Arc<[u8]>> {
        let mut later = Vec::new();
        for (key, listing) in self.listings.about(read, services) {
            let Some(StoredAnswer { info, .. }) = self.answers.get(key) else { continue };
            // After a restore, the higher index can be the older one.
            let is_later = info.index > earlier.index && info.confirmed_ms >= earlier.confirmed_ms;
            if is_later && listing.sees_all_of(read, info.filtered) {
                later.push((info.index, listing.kind.clone(), Arc::clone(key)));
            }
        }

        later.sort_unstable_by_key(|(index, ..)| *index);
        let mut newest = BTreeMap::new();
        newest.extend(later.into_iter().map(|(_, kind, key)| (kind, key)));
        newest
    }

    /// Like [`StoredAnswers::get`], also if clients may no longer get the answer.
    pub(super) fn of_any_age(&self, key: &[u8]) -> Option<(AnswerInfo, Option<Arc<Body>>)> {
        self.answers.get(key).map(|answer| (answer.info, answer.body.clone()))
    }

    /// Returns an answer, and its rows if they are in memory. `None` if there is no answer, if it
    /// is too old, or if its token has expired. Answers without rows become too old earlier.
    pub(super) fn get(&self, key: &[u8], now_ms: u64) -> Option<(AnswerInfo, Option<Arc<Body>>)> {
        self.find(key, now_ms, false)
    }

    /// Like [`StoredAnswers::get`]. With `keeps_empty`, answers without rows last as long as others.
    pub(super) fn find(
        &self,
        key: &[u8],
        now_ms: u64,
        keeps_empty: bool,
    ) -> Option<(AnswerInfo, Option<Arc<Body>>)> {
        let answer = self.answers.get(key)?;
        let valid = answer.info.expires_ms == 0 || now_ms < answer.info.expires_ms;
        let young = !self.is_too_old(answer, now_ms);
        let unconfirmed_ms = self.contact_ms.saturating_sub(answer.info.confirmed_ms);
        let outdated = !keeps_empty && answer.info.rows == 0 && unconfirmed_ms > EMPTY_AGE_MAX_MS;
        (valid && young && !outdated).then(|| (answer.info, answer.body.clone()))
    }

    /// Keeps rows in memory after they were read from disk, if there is space.
    pub(super) fn remember(&mut self, key: &[u8], body: &Arc<Body>) {
        let rows = self.answers.get(key).map_or(0, |answer| answer.info.rows as usize);
        if self.rows + rows > self.rows_max() {
            self.forget_saved();
        }
        if self.rows + rows <= self.rows_max()
            && let Some(answer) = self.answers.get_mut(key)
            && answer.body.is_none()
        {
            answer.body = Some(Arc::clone(body));
            self.rows += rows;
        }
    }

    /// Drops from memory all rows that are also on disk.
    pub(super) fn forget_saved(&mut self) {
        for answer in self.answers.values_mut() {
            if !answer.unsaved && answer.info.bytes > 0 && !answer.info.has_secrets {
                self.rows -= answer.rows_in_memory();
                answer.body = None;
            }
        }
    }

    /// Returns the answers whose rows are in memory, with their keys.
    pub(super) fn in_memory(&self) -> Vec<(Arc<[u8]>, Arc<Body>)> {
        let all = self.answers.iter();
        all.filter_map(|(key, answer)| Some((Arc::clone(key), answer.body.clone()?))).collect()
    }

    /// Changes the rows that [`StoredAnswers::in_memory`] has returned, unless newer ones have arrived since.
    pub(super) fn edit_in_memory(&mut self, key: &[u8], seen: &Arc<Body>, edit: AnswerEdit<Body>) {
        let held = self.answers.get_mut(key).and_then(|answer| answer.body.as_mut());
        let Some(body) = held.filter(|body| Arc::ptr_eq(body, seen)) else { return };

        match edit {
            AnswerEdit::Keep => {}
            AnswerEdit::Replace(edited) => *body = Arc::new(edited),
            AnswerEdit::Remove => self.remove(key),
        }
    }

    /// Records that a copy of the file has changed or left out the rows of an answer.
    pub(super) fn on_edited_on_disk(&mut self, key: &[u8], is_removed: bool) {
        let Some(answer) = self.answers.get_mut(key) else { return };
        if is_removed && !answer.unsaved {
            return self.remove(key);
        }

        // The next answer must be written, even if it equals the one before the change.
        answer.info.checksum = 0;
        answer.stored_ms = 0;
        answer.touched = true;
    }

    /// Returns the next answers to write.
    pub(super) fn next_unsaved(&mut self) -> Vec<(ReadKey, Arc<Body>)> {
        let (mut next, mut rows) = (Vec::new(), 0);
        while rows < ROWS_PER_WRITE {
            let Some(read) = self.queue.pop_front() else { break };
            let Some(answer) = self.answers.get_mut(&read.bytes) else { continue };
            answer.queued = false;
            if let Some(body) = answer.body.clone().filter(|_| answer.unsaved) {
                rows += 1 + answer.info.rows as usize;
                next.push((read, body));
            }
        }
        next
    }

    /// Queues an answer of [`StoredAnswers::next_unsaved`] again, because it could not be written
    /// yet.
    pub(super) fn requeue(&mut self, read: ReadKey) {
        if let Some(answer) = self.answers.get_mut(&read.bytes)
            && !std::mem::replace(&mut answer.queued, true)
        {
            self.queue.push_back(read);
        }
    }

    /// Records the size and checksum of the encoded rows `body`. If they differ from the rows on
    /// disk, returns the information to write with them. Returns `None` if there is nothing to
    /// write.
    pub(super) fn save(
        &mut self,
        key: &[u8],
        body: &Arc<Body>,
        (bytes, checksum): (u32, u32),
        expires_ms: u64,
    ) -> Option<AnswerInfo> {
        let answer = self.answers.get_mut(key)?;
        // A newer answer may have arrived since `next_unsaved`.
        answer.unsaved = answer.body.as_ref().is_some_and(|newest| !Arc::ptr_eq(newest, body));
        answer.touched = true;
        let differs = (answer.info.bytes, answer.info.checksum) != (bytes, checksum);
        self.bytes = self.bytes - u64::from(answer.info.bytes) + u64::from(bytes);
        answer.info = AnswerInfo { expires_ms, bytes, checksum, ..answer.info };
        let info = answer.info;
        // An earlier answer to the same read may still wait for its deletion. Cancel the deletion,
        // because the new answer has the same key.
        self.removed.remove(key);
        self.make_room();
        differs.then_some(info)
    }

    /// Records that the rows of an answer could not be written. They stay in memory, and are queued
    /// again.
    pub(super) fn unsave(&mut self, read: ReadKey, body: Arc<Body>) {
        let Some(answer) = self.answers.get_mut(&read.bytes) else { return };
        self.bytes -= u64::from(answer.info.bytes);
        (answer.info.bytes, answer.info.checksum) = (0, 0);
        answer.unsaved = true;
        if answer.body.is_none() {
            answer.body = Some(body);
            self.rows += answer.info.rows as usize;
        }
        self.requeue(read);
    }

    /// Returns the information about each answer whose information has changed since the last
    /// write. The rows of the answers are not included.
    pub(super) fn take_touched(&mut self) -> Vec<(Arc<[u8]>, AnswerInfo)> {
        let touched = self.answers.iter_mut().filter(|(_, answer)| {
            // If there are newer rows, the information is written together with them.
            answer.touched && !answer.unsaved && answer.info.bytes > 0
        });
        let taken = touched.map(|(key, answer)| {
            answer.touched = false;
            (Arc::clone(key), answer.info)
        });
        taken.collect()
    }

    /// Returns the keys to delete from the disk.
    pub(super) fn take_removed(&mut self) -> Vec<Arc<[u8]>> {
        std::mem::take(&mut self.removed).into_iter().collect()
    }

    /// Queues keys again, because they could not be deleted from the disk.
    pub(super) fn restore_removed(&mut self, keys: Vec<Arc<[u8]>>) {
        self.removed.extend(keys);
    }

    /// Removes an answer.
    pub(super) fn remove(&mut self, key: &[u8]) {
        if let Some((key, answer)) = self.answers.remove_entry(key) {
            self.listings.remove(&key);
            self.rows -= answer.rows_in_memory();
            self.bytes -= u64::from(answer.info.bytes);
            if answer.info.bytes > 0 {
                self.removed.insert(key);
            }
        }
    }

    /// Removes all answers whose keys begin with `part`.
    pub(super) fn remove_all(&mut self, part: &[u8]) {
        self.remove_if(part, &|_, _| true);
    }

    /// Like [`StoredAnswers::remove_all`], for those that meet a condition.
    pub(super) fn remove_if(
        &mut self,
        part: &[u8],
        is_outdated: &dyn Fn(&[u8], &AnswerInfo) -> bool,
    ) {
        let from = (Bound::Included(part), Bound::Unbounded);
        let all = self.answers.range::<[u8], _>(from).take_while(|(key, _)| key.starts_with(part));
        let outdated = all.filter(|(key, answer)| is_outdated(key, &answer.info));
        let keys: Vec<_> = outdated.map(|(key, _)| Arc::clone(key)).collect();
        keys.iter().for_each(|key| self.remove(key));
    }

    /// Removes the answers that are too old.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let old = self.answers.iter().filter(|(_, answer)| self.is_too_old(answer, now_ms));
        let old: Vec<_> = old.map(|(key, _)| Arc::clone(key)).collect();
        old.iter().for_each(|key| self.remove(key));
    }

    fn is_too_old(&self, answer: &StoredAnswer, now_ms: u64) -> bool {
        now_ms.saturating_sub(answer.info.confirmed_ms) > self.age_max_ms
    }

    /// Removes answers if there are too many, or if they are too large. Answers without rows are
    /// removed first, so that requests for many names that do not exist cannot displace the other
    /// answers. Next are short-lived reads beyond half of all answers, such as those of jobs that have
    /// ended. Last are the answers that were confirmed longest ago.
    ///
    /// Frees a sixteenth more than necessary, because this function sorts all answers, and should
    /// not do so for every new answer.
    fn make_room(&mut self) {
        if self.fits(16) {
            return;
        }
        let rank = |(key, answer): (&Arc<[u8]>, &StoredAnswer)| {
            (
                answer.info.rows > 0,
                answer.info.confirmed_ms,
                Arc::clone(key),
                answer.is_short_lived(),
            )
        };
        let mut order: Vec<_> = self.answers.iter().map(rank).collect();
        order.sort_unstable();

        let (empty, others) = order.split_at(order.partition_point(|(has_rows, ..)| !has_rows));
        let short_lived = others.iter().filter(|(.., is_short_lived)| *is_short_lived);
        let surplus = short_lived.clone().count().saturating_sub(order.len() / 2);

        for (_, _, key, _) in empty.iter().chain(short_lived.take(surplus)).chain(others) {
            if self.fits(15) {
                break;
            }
            self.remove(key);
        }
    }

    /// Whether the answers take at most this many sixteenths of the limits.
    fn fits(&self, sixteenths: usize) -> bool {
        let part = |limit: usize| limit - limit / 16 * (16 - sixteenths);
        self.answers.len() <= part(self.limits.answers)
            && self.bytes <= part(self.limits.bytes) as u64
    }
}

#[cfg(test)]
mod tests;
