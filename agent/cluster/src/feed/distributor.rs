//! The core of a shared read: decides what it asks for, and what each subscriber gets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;

use model::LogIndex;
use model::range::KeyRangeV1;

use super::change::{FeedChange, FeedUpdate};
use super::range_map::RangeMap;

/// Maximum number of ranges that a shared read names. A server checks each of them for each reply.
pub(super) const RANGES_MAX: usize = 64;

/// Size in bytes after which an update gets no further entry.
const UPDATE_BYTES: usize = 512 << 10;

pub(super) type SubscriberId = u64;

pub(super) struct ChangeDistributor {
    /// Whether the read asks for the whole topic, and not only for the ranges of its subscribers.
    is_whole: bool,
    /// The index up to which the read is complete.
    position: LogIndex,
    /// The highest index that a subscriber wants the read to reach.
    wanted: LogIndex,
    /// Whether the next read must return without waiting for a change.
    is_urgent: bool,
    is_closed: bool,
    recent: RecentChanges,
    ranges: RangeMap<SubscribedRange>,
    subscribers: BTreeMap<SubscriberId, Subscriber>,
    /// The subscribers that wait for progress.
    waiting: BTreeSet<SubscriberId>,
    next_id: SubscriberId,
}

/// The latest changes that the read has returned. They are numbered consecutively.
struct RecentChanges {
    changes: VecDeque<Arc<FeedChange>>,
    /// Number of the oldest change.
    first: usize,
    /// The changes after this index are all here.
    floor: LogIndex,
    bytes: usize,
}

struct SubscribedRange {
    /// The index after which the read has asked for this range; `None` until it does.
    since: Option<LogIndex>,
    subscribers: BTreeSet<SubscriberId>,
}

struct Subscriber {
    range: KeyRangeV1,
    /// The subscriber has taken all its changes up to this index, or does not want them.
    taken: LogIndex,
    /// Numbers of the recent changes among which are its next ones. `None` if it has none up to the
    /// position of the read.
    pending: Option<Range<usize>>,
    /// The index at which it wants an update even without changes.
    wanted: Option<LogIndex>,
    waker: Option<Waker>,
}

/// The next step of a subscriber.
#[derive(Debug)]
pub(super) enum SubscriberStep {
    /// Wait until its waker is called.
    Wait,
    Deliver(FeedUpdate),
    /// Read the changes after `after` by itself, from a server that has reached `position`.
    CatchUp {
        after: LogIndex,
        position: LogIndex,
    },
    /// Like `CatchUp`, and then join another read, because this one has ended.
    Rejoin {
        after: LogIndex,
        position: LogIndex,
    },
}

/// The next request of a shared read.
#[derive(Debug)]
pub(super) struct NextFeedRead {
    /// Empty for the whole topic.
    pub(super) ranges: Vec<KeyRangeV1>,
    pub(super) after: LogIndex,
    pub(super) not_before: LogIndex,
    pub(super) may_wait: bool,
}

impl ChangeDistributor {
    /// Creates a read that begins after `position`.
    pub(super) fn new(is_whole: bool, position: LogIndex) -> Self {
        Self {
            is_whole,
            position,
            wanted: LogIndex::ZERO,
            is_urgent: true,
            is_closed: false,
            recent: RecentChanges { changes: VecDeque::new(), first: 0, floor: position, bytes: 0 },
            ranges: RangeMap::new(),
            subscribers: BTreeMap::new(),
            waiting: BTreeSet::new(),
            next_id: 0,
        }
    }

    /// Whether a subscriber of this range can join.
    pub(super) fn has_room_for(&self, range: &KeyRangeV1) -> bool {
        let has_room = self.ranges.len() < RANGES_MAX || self.ranges.get(range).is_some();
        !self.is_closed && (self.is_whole || has_room)
    }

    pub(super) fn recent_bytes(&self) -> usize {
        self.recent.bytes
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether the request that waits at a server must be replaced.
    pub(super) fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    /// Adds a subscriber that wants the changes after `taken`.
    pub(super) fn join(&mut self, range: KeyRangeV1, taken: LogIndex) -> SubscriberId {
        let id = self.next_id;
        self.next_id += 1;
        let since = self.is_whole.then_some(LogIndex::ZERO);
        let new = SubscribedRange { since, subscribers: BTreeSet::new() };
        let subscribed = self.ranges.get_or_insert(&range, new);
        subscribed.subscribers.insert(id);
        self.is_urgent |= subscribed.since.is_none();
        let pending = (taken < self.position).then(|| self.recent.after(taken));
        self.subscribers
            .insert(id, Subscriber { range, taken, pending, wanted: None, waker: None });
        id
    }

    pub(super) fn leave(&mut self, id: SubscriberId) {
        let Some(subscriber) = self.subscribers.remove(&id) else { return };
        self.waiting.remove(&id);
        self.ranges.retain_one(&subscriber.range, |range| {
            range.subscribers.remove(&id);
            !range.subscribers.is_empty()
        });
    }

    /// Records that a subscriber has read its changes up to this index by itself.
    pub(super) fn on_caught_up(&mut self, id: SubscriberId, taken: LogIndex) {
        let Some(subscriber) = self.subscribers.get_mut(&id) else { return };
        subscriber.taken = subscriber.taken.max(taken);
        if subscriber.taken >= self.position {
            subscriber.pending = None;
        }
    }

    /// Makes sure that a subscriber gets an update once it is complete up to this index.
    pub(super) fn want(&mut self, id: SubscriberId, index: LogIndex) -> Option<Waker> {
        let subscriber = self.subscribers.get_mut(&id)?;
        subscriber.wanted = subscriber.wanted.max(Some(index));
        if index > self.position {
            self.waiting.insert(id);
            self.is_urgent |= index > self.wanted;
            self.wanted = self.wanted.max(index);
        }
        subscriber.waker.take()
    }

    /// Returns the index up to which a subscriber has taken all its changes.
    pub(super) fn complete(&self, id: SubscriberId) -> LogIndex {
        let Some(subscriber) = self.subscribers.get(&id) else { return LogIndex::ZERO };
        match subscriber.pending.is_none() && self.since(subscriber).is_some() {
            true => subscriber.taken.max(self.position),
            false => subscriber.taken,
        }
    }

    fn since(&self, subscriber: &Subscriber) -> Option<LogIndex> {
        match self.is_whole {
            true => Some(LogIndex::ZERO),
            false => self.ranges.get(&subscriber.range)?.since,
        }
    }

    /// Takes the next changes of a subscriber. If there are none, `waker` is called later.
    pub(super) fn take(&mut self, id: SubscriberId, waker: &Waker) -> SubscriberStep {
        let since = self.subscribers.get(&id).and_then(|subscriber| self.since(subscriber));
        let (position, mut changes) = (self.position, Vec::new());
        let Some(subscriber) = self.subscribers.get_mut(&id) else { return SubscriberStep::Wait };
        let after = subscriber.taken;
        match since {
            Some(since) if subscriber.pending.is_some() && after < since.max(self.recent.floor) => {
                return SubscriberStep::CatchUp { after, position };
            }
            Some(_) => changes = subscriber.take(&self.recent, position),
            None => {}
        }
        let complete = subscriber.taken;
        let is_wanted = subscriber.wanted.take_if(|wanted| *wanted <= complete).is_some();
        if is_wanted || !changes.is_empty() {
            return SubscriberStep::Deliver(FeedUpdate { changes, complete });
        }
        if self.is_closed {
            return SubscriberStep::Rejoin { after: complete, position };
        }
        subscriber.waker = Some(waker.clone());
        SubscriberStep::Wait
    }

    /// Returns the next request, or closes the read if it has no subscribers. Adds the subscribers
    /// that can continue to `woken`.
    pub(super) fn begin_read(&mut self, woken: &mut Vec<Waker>) -> Option<NextFeedRead> {
        self.is_closed |= self.subscribers.is_empty();
        if self.is_closed {
            return None;
        }
        let (after, mut ranges) = (self.position, Vec::new());
        if !self.is_whole {
            for (range, subscribed) in self.ranges.iter_mut() {
                ranges.push(range.clone());
                if subscribed.since.is_some() {
                    continue;
                }
                subscribed.since = Some(after);
                for id in &subscribed.subscribers {
                    let Some(subscriber) = self.subscribers.get_mut(id) else { continue };
                    subscriber.pending =
                        (subscriber.taken < after).then(|| self.recent.after(after));
                    woken.extend(subscriber.waker.take());
                }
            }
        }
        let may_wait = !std::mem::take(&mut self.is_urgent);
        Some(NextFeedRead { ranges, after, not_before: after.max(self.wanted), may_wait })
    }

    /// Records that the last request has failed, or that its reply was cut short.
    pub(super) fn on_unfinished(&mut self) {
        self.is_urgent = true;
    }

    /// Distributes the reply to the last request. Earlier changes are dropped as far as they have
    /// more than `bytes_max`.
    pub(super) fn on_reply(
        &mut self,
        changes: Vec<Arc<FeedChange>>,
        complete: LogIndex,
        bytes_max: usize,
        woken: &mut Vec<Waker>,
    ) {
        while self.recent.bytes > bytes_max {
            self.recent.drop_oldest();
        }

        for change in changes {
            let number = self.recent.first + self.recent.changes.len();
            let ranges = self.ranges.containing(change.key()).filter(|range| range.since.is_some());
            for id in ranges.flat_map(|range| &range.subscribers) {
                if let Some(subscriber) = self.subscribers.get_mut(id) {
                    woken.extend(subscriber.on_change(change.index, number));
                }
            }
            self.recent.bytes += change.bytes;
            self.recent.changes.push_back(change);
        }
        self.position = self.position.max(complete);
        self.waiting.retain(|id| {
            let Some(subscriber) = self.subscribers.get_mut(id) else { return false };
            let waits = subscriber.wanted.is_some_and(|wanted| wanted > self.position);
            woken.extend(subscriber.waker.take_if(|_| !waits));
            waits
        });
    }

    /// Drops the recent changes that all subscribers have taken. It looks at each subscriber.
    pub(super) fn drop_taken(&mut self) {
        if self.recent.changes.is_empty() {
            return;
        }

        let behind = self.subscribers.values().filter(|subscriber| subscriber.pending.is_some());
        let taken = behind.map(|subscriber| subscriber.taken).min().unwrap_or(self.position);
        while self.recent.changes.front().is_some_and(|oldest| oldest.index <= taken) {
            self.recent.drop_oldest();
        }
        self.recent.changes.shrink_to_fit();
    }

    /// Ends the read. Each subscriber takes its remaining changes, and then joins another read.
    pub(super) fn close(&mut self, woken: &mut Vec<Waker>) {
        self.is_closed = true;
        woken.extend(self.subscribers.values_mut().filter_map(|each| each.waker.take()));
    }
}

impl RecentChanges {
    /// Returns the numbers of the changes after an index.
    fn after(&self, index: LogIndex) -> Range<usize> {
        let skipped = self.changes.partition_point(|change| change.index <= index);
        self.first + skipped..self.first + self.changes.len()
    }

    fn drop_oldest(&mut self) {
        if let Some(oldest) = self.changes.pop_front() {
            self.first += 1;
            self.bytes -= oldest.bytes;
            self.floor = oldest.index;
        }
    }
}

impl Subscriber {
    /// Records a change in the subscriber's range.
    fn on_change(&mut self, index: LogIndex, number: usize) -> Option<Waker> {
        if index <= self.taken {
            return None;
        }
        match &mut self.pending {
            Some(pending) => pending.end = number + 1,
            None => {
                // The subscriber has missed nothing before this entry, however long ago it last ran.
                self.taken = LogIndex(index.0 - 1);
                self.pending = Some(number..number + 1);
            }
        }
        self.waker.take()
    }

    /// Takes pending changes, which must all be among the recent ones.
    fn take(&mut self, recent: &RecentChanges, position: LogIndex) -> Vec<Arc<FeedChange>> {
        let (mut changes, mut bytes) = (Vec::<Arc<FeedChange>>::new(), 0);
        let pending = self.pending.take().unwrap_or_default();
        for number in pending.start.max(recent.first)..pending.end {
            let change = &recent.changes[number - recent.first];
            if let Some(last) = changes.last()
                && bytes >= UPDATE_BYTES
                && last.index < change.index
            {
                (self.taken, self.pending) = (last.index, Some(number..pending.end));
                return changes;
            }
            if change.index > self.taken && self.range.contains(change.key()) {
                bytes += change.bytes;
                changes.push(Arc::clone(change));
            }
        }
        self.taken = self.taken.max(position);
        changes
    }
}
