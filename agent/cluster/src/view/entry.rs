//! An entry of the agent's read cache: a question (a read request to the servers) with its latest
//! answer.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use model::LogIndex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::publication::AcceptedRows;
use super::size::ENTRY_BYTES;
use super::table::EntryTable;
use super::{ViewAnswer, ViewError, ViewQuery};
use crate::acl::Caller;
use crate::merge::AnswerReader;

/// Version of an entry that is no longer updated.
const ENDED: u64 = u64::MAX;

/// Value of `broken_ms` while the servers can be reached, and of `paused_ms` while there is no
/// pause.
const WORKS: u64 = u64::MAX;

#[derive(Debug, Clone)]
pub(super) enum EntryState {
    Asking,
    /// There is no answer, but a peer or a server may still bring one.
    Unknown,
    Answered(Arc<ViewAnswer>),
    Failed(ViewError),
}

/// The parts from which the answer of an entry is made during an outage; see `overlay`.
#[derive(Default)]
pub(super) struct OutageOverlay {
    /// The last answer of a server.
    pub(super) known: Option<Arc<ViewAnswer>>,
    /// Whether the first read of the entry has ended.
    pub(super) has_asked: bool,
    /// `None` once the outage is over.
    pub(super) reader: Option<AnswerReader>,
    pub(super) caller: Option<Arc<Caller>>,
    pub(super) has_checked_token: bool,
    pub(super) accepted: AcceptedRows,
}

pub(super) struct CacheEntry {
    pub(super) question: ViewQuery,
    /// Version of the rows: 0 until the first answer, and higher after each change of the rows.
    /// [`ENDED`] after the last update.
    version: AtomicU64,
    /// Time of the last use, in milliseconds since the table was created.
    used_ms: AtomicU64,
    /// Whether the entry was used more than once.
    asked_again: AtomicBool,
    /// Number of requests that wait for a change.
    watchers: AtomicUsize,
    /// Number of [subscriptions](super::Subscription).
    subscriptions: AtomicUsize,
    /// Time at which the answer was last known to be current, in milliseconds since the table was
    /// created. [`WORKS`] while the servers can be reached.
    broken_ms: AtomicU64,
    /// Start of the current pause between two reads, in milliseconds since the table was created.
    /// [`WORKS`] if there is no pause. Changes go unnoticed during a pause.
    paused_ms: AtomicU64,
    /// How old the server's data was when the server answered, in milliseconds.
    server_age_ms: AtomicU64,
    /// Memory of the entry in bytes; 0 until there is an answer. Changed only under the table's
    /// lock, because the table keeps the sum over all entries.
    bytes: AtomicUsize,
    state: watch::Sender<EntryState>,
    overlay: Mutex<Option<Box<OutageOverlay>>>,
    end: CancellationToken,
}

impl CacheEntry {
    pub(super) fn new(question: ViewQuery, now_ms: u64) -> Self {
        Self {
            question,
            version: AtomicU64::new(0),
            used_ms: AtomicU64::new(now_ms),
            asked_again: AtomicBool::new(false),
            watchers: AtomicUsize::new(0),
            subscriptions: AtomicUsize::new(0),
            broken_ms: AtomicU64::new(WORKS),
            paused_ms: AtomicU64::new(WORKS),
            server_age_ms: AtomicU64::new(0),
            bytes: AtomicUsize::new(0),
            state: watch::Sender::new(EntryState::Asking),
            overlay: Mutex::new(None),
            end: CancellationToken::new(),
        }
    }

    /// Records the start of a pause between two reads, or its end (`None`). Changes go unnoticed
    /// during a pause.
    pub(super) fn set_paused(&self, now_ms: Option<u64>) {
        self.paused_ms.store(now_ms.unwrap_or(WORKS), Ordering::Release);
    }

    /// Returns the answer, and waits for the first one if necessary.
    pub(super) async fn first_answer(&self) -> Result<Arc<ViewAnswer>, ViewError> {
        self.answer_that(|_| true).await
    }

    /// Waits for an answer with an index above `after`.
    pub(super) async fn answer_above(&self, after: LogIndex) -> Result<Arc<ViewAnswer>, ViewError> {
        self.answer_that(|answer| answer.reply.meta.index > after).await
    }

    /// Waits for an answer with an index below `index`.
    pub(super) async fn answer_below(&self, index: LogIndex) -> Result<Arc<ViewAnswer>, ViewError> {
        self.answer_that(|answer| answer.reply.meta.index < index).await
    }

    async fn answer_that(
        &self,
        fits: impl Fn(&ViewAnswer) -> bool,
    ) -> Result<Arc<ViewAnswer>, ViewError> {
        let mut state = self.state.subscribe();
        loop {
            let now = state.borrow_and_update().clone();
            match now {
                EntryState::Answered(answer) if fits(&answer) => return Ok(answer),
                EntryState::Failed(error) => return Err(error),
                EntryState::Unknown => return Err(ViewError::Outage),
                EntryState::Answered(_) | EntryState::Asking => {}
            }
            // Cannot fail, because the sender belongs to this entry.
            if state.changed().await.is_err() {
                return Err(ViewError::Stopping);
            }
        }
    }

    /// Returns whether a request waits for the first answer or for a change. Such an entry is not
    /// evicted.
    ///
    /// A request for the first answer counts only until the answer arrives. After that, it can read
    /// the answer even if the entry has ended.
    pub(super) fn is_awaited(&self) -> bool {
        self.is_watched() || matches!(*self.state.borrow(), EntryState::Asking)
    }

    pub(super) fn is_watched(&self) -> bool {
        self.watchers.load(Ordering::Relaxed) > 0 || self.subscriptions.load(Ordering::Relaxed) > 0
    }

    /// Counts a subscription. Returns its receiver, and whether it is the only one.
    pub(super) fn subscribe(&self) -> (watch::Receiver<EntryState>, bool) {
        (self.state.subscribe(), self.subscriptions.fetch_add(1, Ordering::Relaxed) == 0)
    }

    /// Ends a subscription. Returns whether it was the last one.
    pub(super) fn unsubscribe(&self) -> bool {
        self.subscriptions.fetch_sub(1, Ordering::Relaxed) == 1
    }

    /// Counts a request that waits for a change, until the guard is dropped.
    pub(super) fn watcher(&self) -> WaiterGuard<'_> {
        self.watchers.fetch_add(1, Ordering::Relaxed);
        WaiterGuard(self)
    }

    /// Returns the memory of the entry including its answer, in bytes; 0 until there is an answer.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Records the size of a new answer in bytes. Returns the previous value of
    /// [`CacheEntry::bytes`].
    pub(super) fn set_answer_bytes(&self, answer: usize) -> usize {
        self.bytes.swap(ENTRY_BYTES.saturating_add(answer), Ordering::Relaxed)
    }

    pub(super) fn answer(&self) -> Option<Arc<ViewAnswer>> {
        match &*self.state.borrow() {
            EntryState::Answered(answer) => Some(Arc::clone(answer)),
            EntryState::Asking | EntryState::Unknown | EntryState::Failed(_) => None,
        }
    }

    #[inline]
    pub(super) fn touch(&self, now_ms: u64) {
        // Write only values that change. Several worker threads may use the entry at the same time,
        // and each write slows down the others.
        if self.used_ms.load(Ordering::Relaxed) != now_ms {
            self.used_ms.store(now_ms, Ordering::Relaxed);
        }
        if !self.asked_again.load(Ordering::Relaxed) {
            self.asked_again.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the time since the last use. An entry is in use as long as a request waits for a
    /// change.
    pub(super) fn idle(&self, now_ms: u64) -> Duration {
        if self.is_watched() {
            self.touch(now_ms);
        }
        Duration::from_millis(now_ms.saturating_sub(self.used_ms.load(Ordering::Relaxed)))
    }

    /// Returns the sort key for eviction. Entries with the smallest key are evicted first.
    pub(super) fn worth(&self) -> (bool, u64) {
        (self.asked_again.load(Ordering::Relaxed), self.used_ms.load(Ordering::Relaxed))
    }

    /// Returns the parts of a merged answer; `None` unless there is an outage or was one.
    pub(super) fn overlay(&self) -> MutexGuard<'_, Option<Box<OutageOverlay>>> {
        rt::lock(&self.overlay)
    }

    /// Returns the last answer of a server, without what peers have said.
    pub(super) fn servers_answer(&self) -> Option<Arc<ViewAnswer>> {
        self.overlay().as_ref().map_or_else(|| self.answer(), |overlay| overlay.known.clone())
    }

    pub(super) fn has_overlay(&self) -> bool {
        self.overlay().is_some()
    }

    /// Records that neither a server nor a peer has rows so far.
    pub(super) fn set_unknown(&self) {
        self.state.send_if_modified(|state| {
            let is_first = matches!(state, EntryState::Asking);
            if is_first {
                *state = EntryState::Unknown;
            }
            is_first
        });
    }

    /// Records that a server has just answered.
    pub(super) fn set_working(&self) {
        self.broken_ms.store(WORKS, Ordering::Release);
    }

    /// Replaces the answer. The version grows only if the rows have changed.
    pub(super) fn replace(&self, answer: Arc<ViewAnswer>) {
        self.server_age_ms.store(answer.reply.meta.last_contact_ms, Ordering::Release);
        let mut moved = true;
        self.state.send_modify(|state| {
            if let EntryState::Answered(old) = state {
                moved = old.reply.body != answer.reply.body;
            }
            *state = EntryState::Answered(answer);
        });
        if moved {
            // Change the version only after the rows, so that a reader of the new version finds the
            // new rows. An ended entry keeps the version [`ENDED`].
            let _ = self.version.try_update(Ordering::AcqRel, Ordering::Acquire, |version| {
                (version != ENDED).then(|| version + 1)
            });
        }
    }

    /// Records that the servers cannot be asked now, and that the answer was last current at
    /// `confirmed_ms`.
    pub(super) fn set_broken(&self, confirmed_ms: u64) {
        self.broken_ms.store(confirmed_ms, Ordering::Release);
    }

    /// Whether the last update found no server that could answer.
    pub(super) fn is_broken(&self) -> bool {
        self.broken_ms.load(Ordering::Acquire) != WORKS
    }

    /// Returns the time since that of [`CacheEntry::set_broken`], in milliseconds; 0 if a server answers.
    pub(super) fn broken_for_ms(&self, table: &EntryTable) -> u64 {
        table.now_ms().saturating_sub(self.broken_ms.load(Ordering::Acquire))
    }

    /// Ends the entry with an error, which replaces its answer.
    pub(super) fn fail(&self, error: ViewError) {
        self.version.store(ENDED, Ordering::Release);
        self.state.send_replace(EntryState::Failed(error));
    }

    /// Ends the entry without an error. Requests that wait for its answer can still read the last
    /// answer.
    pub(super) fn end(&self) {
        self.version.store(ENDED, Ordering::Release);
        // Subscriptions, and requests that still wait for the first answer, must not wait forever.
        self.state.send_modify(|state| {
            if matches!(state, EntryState::Asking) {
                *state = EntryState::Failed(ViewError::Stopping);
            }
        });
        self.end.cancel();
    }

    /// Ends the entry with its only answer. No caller sees a version of it, so none stores anything derived.
    pub(super) fn end_with(&self, answer: Arc<ViewAnswer>) {
        self.version.store(ENDED, Ordering::Release);
        self.replace(answer);
    }

    /// Whether the entry gets no more answers.
    pub(super) fn has_ended(&self) -> bool {
        self.version.load(Ordering::Acquire) == ENDED
    }

    pub(super) async fn ended(&self) {
        self.end.cancelled().await;
    }
}

/// Counts a request that waits for a change, until this guard is dropped.
pub(super) struct WaiterGuard<'a>(&'a CacheEntry);

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A reference to a cached answer, for callers that store something derived from its rows.
/// [`EntryHandle::version`] tells them cheaply whether the rows have changed.
///
/// Holding the reference does not keep the answer in the cache. Calling [`EntryHandle::touch`]
/// does.
#[derive(Clone)]
pub struct EntryHandle {
    entry: Arc<CacheEntry>,
    table: Arc<EntryTable>,
}

impl EntryHandle {
    pub(super) fn new(entry: Arc<CacheEntry>, table: Arc<EntryTable>) -> Self {
        Self { entry, table }
    }

    /// Returns a number that grows whenever the rows change. `None` if the rows are no longer
    /// updated. In that case, the caller must ask the question again.
    #[inline]
    pub fn version(&self) -> Option<u64> {
        let version = self.entry.version.load(Ordering::Acquire);
        (version != ENDED && !self.table.is_withheld()).then_some(version)
    }

    /// Returns the version of these rows, if the cache still holds them.
    pub fn version_of(&self, answer: &Arc<ViewAnswer>) -> Option<u64> {
        // Read the version before comparing the rows. An update replaces the rows first and then
        // changes the version. So this version can be too old, but not too new. If it is too old,
        // the caller only asks the question again.
        let version = self.version()?;
        let same = self.entry.answer().is_some_and(|held| Arc::ptr_eq(&held, answer));
        same.then_some(version)
    }

    /// Returns the index of the servers' last rows, or 0. That of merged rows can be ahead of the log.
    pub(super) fn servers_index(&self) -> LogIndex {
        self.entry.servers_answer().map_or(LogIndex::ZERO, |answer| answer.reply.meta.index)
    }

    /// Records that the answer was used, which keeps it in the cache.
    #[inline]
    pub fn touch(&self) {
        self.entry.touch(self.table.now_ms());
    }

    /// Returns how long the current pause between two reads has lasted, in milliseconds; 0 if there
    /// is none. Long pauses follow large answers.
    fn paused(&self) -> u64 {
        match self.entry.paused_ms.load(Ordering::Acquire) {
            WORKS => 0,
            since => self.table.now_ms().saturating_sub(since),
        }
    }

    /// Returns how old the rows may be: the age of the server's data when it answered, plus the
    /// time since the servers could last be reached.
    ///
    /// If the servers can be reached but have no leader, the age is at least the time since they
    /// lost their leader. Blocking reads do not show this, because a server without a leader learns
    /// of no changes. During a pause between two reads, the age is at least the time since the
    /// pause began.
    pub fn age(&self) -> Duration {
        let server_age = self.entry.server_age_ms.load(Ordering::Acquire);
        let age = match self.entry.broken_ms.load(Ordering::Acquire) {
            WORKS => server_age.max(rt::millis(self.table.contact.leaderless())).max(self.paused()),
            since => server_age.saturating_add(self.table.now_ms().saturating_sub(since)),
        };
        Duration::from_millis(age)
    }

    /// Whether the last attempt to update the rows found no server that could answer.
    pub fn is_broken(&self) -> bool {
        self.entry.is_broken()
    }

    /// Returns whether the rows are as new as those of the servers. This is true if the servers can
    /// be reached, they have a leader, and there is no long pause between two reads.
    pub fn current(&self) -> bool {
        !self.entry.is_broken() && self.table.contact.has_leader() && self.paused() < 1_000
    }
}
