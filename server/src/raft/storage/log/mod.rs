//! The Raft log. Commits are first written to a journal, which makes them durable. Later another
//! thread moves them to a file of the database redb. The newest entries are also kept in memory.
//!
//! openraft's core only waits for the disk in [`LogStore::save_vote`]. For an append, a callback
//! tells openraft when the entries are on disk. Truncations take effect in memory at once, and
//! reach the disk in the order in which they were queued. Purges and the committed index are
//! written together with the next commit, or once appends pause.

mod changes;
mod disk;
mod file;
mod journal;
mod owner;
mod queued_file;
mod record;
mod rewrite;
mod sizes;
mod space_wait;
mod tail;
mod transfer;
mod witness;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::{Stream, StreamExt as _, stream};
use model::NodeId;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, alias::EntryOf};
use redb::{Database, ReadableDatabase as _, ReadableTable as _};
use tokio::sync::{mpsc, oneshot};

use self::changes::LogChangesV1;
#[cfg(feature = "sim")]
pub(crate) use self::disk::SharedBackend;
pub(crate) use self::disk::{CommitDelay, LogLocation};
use self::file::OpenedLog;
pub(crate) use self::file::raft_directory;
pub(crate) use self::owner::OWNER;
use self::space_wait::SpaceWait;
use self::tail::{LogTail, ReadPlan};
use self::transfer::JournalTransfers;
#[cfg(feature = "sim")]
pub(crate) use self::witness::WitnessMemory;
use self::writer::{LogMeters, LogWork, LogWriter, LogWriterJob, QUEUE_MAX};
use crate::delays::RecentDelays;
use crate::planted::{Bug, planted};
use crate::raft::encoding::VotePermissionV1;
use crate::raft::fault::{StartError, StorageFaultHandler};
use crate::raft::lineage::{StoredLineageV1, StoredTermsV1};
use crate::raft::types::{Entry, LogId, TypeConfig, Vote, entry_bytes};
use crate::watched::{ValueReceiver, ValueSender};

/// Time without an append after which the committed index gets a write of its own. Followers learn
/// that index with the next heartbeat, which comes much sooner.
const IDLE_AFTER: Duration = Duration::from_millis(500);

/// See [`crate::raft::fuzz_log_record`].
#[cfg(any(test, fuzzing))]
pub(in crate::raft) fn fuzz_record(bytes: &[u8]) {
    let _ = record::open_entry(7, bytes);
    let _ = record::open_entry(7, &record::sealed(7, bytes));
}

/// See [`crate::raft::fuzz_journal`].
#[cfg(any(test, fuzzing))]
pub(in crate::raft) fn fuzz_journal(bytes: &[u8]) {
    journal::fuzz(bytes);
}

/// Maximum bytes of entries in one AppendEntries request, and in one step of reading the log for a
/// replay. An entry larger than this is sent or read alone.
pub(crate) const APPEND_BYTES_MAX: usize = 1 << 20;

/// Maximum number of entries that are read in one step when the log is replayed.
const STEP_ENTRIES: u64 = 1_024;

/// Maximum number of attempts to read entries. A read is repeated if entries were truncated or
/// purged meanwhile.
const REREADS_MAX: usize = 8;

/// Opens the log in a data directory in the same way as a starting server, checks all of it and
/// closes it again. Returns the id of the last purged entry.
pub(crate) fn examine(data_dir: &Path, owner: NodeId) -> Result<Option<LogId>, StartError> {
    file::open(LogLocation::Directory(data_dir.to_owned()), owner).map(|opened| opened.found.purged)
}

/// Determines which threads run the log's writer, reads from disk and other blocking work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ThreadMode {
    /// The log's writer has two threads of its own. Reads from disk and other blocking work also
    /// run on separate threads.
    Threads,
    /// The caller's async runtime runs everything, as in simulations.
    Inline,
}

/// Runs after a vote is on the disk.
pub(crate) type VoteSavedHook = Box<dyn Fn() + Send + Sync>;

/// The log store that openraft's core uses.
pub(crate) struct LogStore {
    pub(crate) on_vote_saved: Option<VoteSavedHook>,
    shared: Arc<Shared>,
    jobs: mpsc::Sender<LogWriterJob>,
}

/// State shared by the store, its readers and its writer.
struct Shared {
    tail: Mutex<LogTail>,
    tail_memory: rt::MemoryGauge,
    /// Only a compaction and a rewrite take the lock for writing.
    db: RwLock<Database>,
    space: SpaceWait,
    /// Path of the log, for error messages.
    place: String,
    stepping: ThreadMode,
    /// Commits that took long.
    delays: RecentDelays,
    lineage: ArcSwap<StoredLineageV1>,
    terms: Mutex<StoredTermsV1>,
    /// The value of `terms` that was last given to the writer.
    stored_terms: Mutex<StoredTermsV1>,
    /// Index of the entry that was last appended. It may not be on disk yet.
    appended: ValueSender<u64>,
    /// Index of the last entry that was committed since the log was opened.
    committed: Arc<AtomicU64>,
    /// See [`LogHandle::erased`].
    erased: AtomicU64,
}

impl Shared {
    fn db(&self) -> RwLockReadGuard<'_, Database> {
        self.db.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn tail(&self) -> MutexGuard<'_, LogTail> {
        rt::lock(&self.tail)
    }
}

/// Gives the rest of the server access to the log, and can close the log.
#[derive(Clone)]
pub(crate) struct LogHandle {
    shared: Arc<Shared>,
    jobs: mpsc::Sender<LogWriterJob>,
}

/// Reads log entries: recent ones from memory, older ones from disk.
#[derive(Clone)]
pub(crate) struct LogReader {
    shared: Arc<Shared>,
}

impl LogStore {
    /// Opens the log of this server and starts the writer.
    pub(crate) fn open(
        disk: LogLocation,
        owner: NodeId,
        stepping: ThreadMode,
        on_fault: StorageFaultHandler,
        tasks: &rt::Tasks,
    ) -> Result<(Self, LogHandle), StartError> {
        let pace = match &disk {
            LogLocation::Simulated { pace, .. } => pace.clone(),
            LogLocation::Directory(_) | LogLocation::Memory => CommitDelay::default(),
        };
        let OpenedLog {
            db,
            place,
            witness,
            journal,
            sequence,
            found,
            lineage,
            terms,
            erased,
            files,
        } = file::open(disk, owner)?;
        let purged_below = found.purged.map_or(0, |purged| purged.index + 1);
        let path = files.first().map(|file| file.path.clone());
        let shared = Arc::new(Shared {
            tail: Mutex::new(LogTail::new(found)),
            tail_memory: rt::MemoryGauge::new("raft_log"),
            db: RwLock::new(db),
            space: SpaceWait::new(files),
            place,
            stepping,
            delays: RecentDelays::default(),
            lineage: ArcSwap::from_pointee(lineage),
            stored_terms: Mutex::new(terms.clone()),
            terms: Mutex::new(terms),
            appended: ValueSender::default(),
            committed: Arc::default(),
            erased: AtomicU64::new(erased),
        });
        let no_thread = |cause| StartError::io("start the writer of", shared.place.as_ref(), cause);
        let transfers = match stepping {
            ThreadMode::Threads => {
                JournalTransfers::on_thread(Arc::clone(&shared), on_fault.clone())
            }
            ThreadMode::Inline => Ok(JournalTransfers::Deferred(None)),
        };
        let writer = LogWriter {
            shared: Arc::clone(&shared),
            path,
            witness,
            journal,
            transfers: transfers.map_err(no_thread)?,
            pending: LogChangesV1::default(),
            ticket: 0,
            sequence,
            purged_below,
            on_fault,
            failed: false,
            meters: LogMeters::default(),
        };
        let (jobs, queue) = mpsc::channel(QUEUE_MAX);
        if planted(Bug::RestartForgets) {
            forget_uncommitted(&mut shared.tail(), &jobs);
        }
        match stepping {
            ThreadMode::Threads => writer::on_thread(writer, queue).map_err(no_thread)?,
            ThreadMode::Inline => {
                tasks.spawn("raft log writer", writer::stepped(writer, queue, pace))
            }
        }
        let handle = LogHandle { shared: Arc::clone(&shared), jobs: jobs.clone() };
        Ok((Self { on_vote_saved: None, shared, jobs }, handle))
    }

    /// Queues work for the writer. The job also contains the pending purge and committed index, if
    /// there are any.
    async fn queue(&self, work: LogWork) -> io::Result<()> {
        let riders = self.shared.tail().take_riders();
        self.jobs.send(LogWriterJob { riders, work }).await.map_err(|_| stopped())
    }

    fn reader(&self) -> LogReader {
        LogReader { shared: Arc::clone(&self.shared) }
    }
}

fn stopped() -> io::Error {
    io::Error::other("the writer of the Raft log has stopped")
}

impl LogHandle {
    /// Returns the record of what has delayed this server, for example slow commits.
    pub(crate) fn delays(&self) -> RecentDelays {
        self.shared.delays.clone()
    }

    /// Whether the log waits for disk space.
    pub(crate) fn is_full(&self) -> bool {
        self.shared.space.is_full.get()
    }

    /// Watches whether the log waits for disk space.
    pub(crate) fn watch_full(&self) -> ValueReceiver<bool> {
        self.shared.space.is_full.watch()
    }

    /// Watches the index of the entry that was last appended. It is 0 until the first append.
    pub(crate) fn watch_appended(&self) -> ValueReceiver<u64> {
        self.shared.appended.watch()
    }

    /// Returns the index of the last committed entry, which the log keeps up to date. It is 0 until
    /// the first commit.
    pub(crate) fn committed_index(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared.committed)
    }

    /// Returns the id of the last purged entry and the id of the last entry.
    pub(crate) fn bounds(&self) -> LogState<TypeConfig> {
        self.shared.tail().state()
    }

    /// Returns the last entry known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.shared.tail().committed()
    }

    /// Returns a reader of log entries.
    pub(crate) fn reader(&self) -> LogReader {
        LogReader { shared: Arc::clone(&self.shared) }
    }

    /// Returns the vote, or `None` if this server has never voted.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.tail().vote()
    }

    /// Returns the reason why this server may take part in Raft. Returns `None` if it may not take
    /// part yet. See module `readmission`.
    pub(crate) fn vote_permission(&self) -> Option<VotePermissionV1> {
        self.shared.tail().vote_permission()
    }

    /// Stores the reason why this server may vote. It is stored in the log's file, because a server
    /// that loses its log must also lose the permission to vote.
    pub(crate) async fn permit_vote(&self, permission: VotePermissionV1) -> io::Result<()> {
        self.ask(|done| LogWork::PermitVote { permission, done }).await?;
        self.shared.tail().set_vote_permission(permission);
        Ok(())
    }

    /// Returns the lineage to which the log belongs.
    pub(crate) fn lineage(&self) -> Arc<StoredLineageV1> {
        self.shared.lineage.load_full()
    }

    /// Replaces the lineage at once. The result waits until it is on disk.
    pub(crate) fn store_lineage(
        &self,
        lineage: StoredLineageV1,
    ) -> impl Future<Output = io::Result<()>> {
        self.shared.lineage.store(Arc::new(lineage));
        self.ask(|done| LogWork::StoreLineage { done })
    }

    /// Gives access to the terms of the applied entries.
    pub(crate) fn terms(&self) -> MutexGuard<'_, StoredTermsV1> {
        rt::lock(&self.shared.terms)
    }

    /// Writes the terms if they have anything new. Does not wait for space on a full disk, because the
    /// caller may be the snapshot that frees some.
    pub(crate) async fn store_terms(&self) -> io::Result<()> {
        {
            let terms = self.terms();
            let mut stored = rt::lock(&self.shared.stored_terms);
            if !terms.adds_to(&stored) || self.is_full() {
                return Ok(());
            }
            stored.clone_from(&terms);
        }

        let mut is_full = self.watch_full();
        tokio::select! {
            biased;
            stored = self.ask(|done| LogWork::StoreTerms { done }) => stored,
            _ = is_full.until(|is_full| *is_full) => Ok(()),
        }
    }

    /// Returns the approximate size in bytes of the log after this index.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.shared.tail().sizes().bytes_after(index)
    }

    /// Returns the lowest index after which the log has at most `bytes_max` bytes.
    pub(crate) fn index_keeping(&self, bytes_max: u64) -> u64 {
        self.shared.tail().sizes().index_keeping(bytes_max)
    }

    /// Waits until all appends and truncations queued so far are on disk.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        self.ask(|done| LogWork::Sync { done }).await
    }

    /// Writes the committed index whenever appends have paused, until the log is closed. A server that
    /// restarts without a leader applies entries only up to that index, and would lack the last write.
    pub(crate) async fn save_committed_when_idle(self) {
        let mut appended = self.watch_appended();
        while appended.changed().await.is_ok() {
            let mut before = None;
            while before.replace(appended.get_new()) != Some(appended.get()) {
                tokio::time::sleep(IDLE_AFTER).await;
            }
            let is_unsaved = self.shared.tail().has_unsaved_committed();
            if is_unsaved && !self.is_full() && self.sync().await.is_err() {
                return;
            }
        }
    }

    /// Returns the space of purged entries to the file system. Appends wait in the meantime.
    pub(crate) async fn compact(&self) -> io::Result<()> {
        self.ask(|done| LogWork::Compact { done }).await
    }

    /// Returns the index of the last erasure whose values the log's files no longer have; 0 if there is none.
    pub(crate) fn erased(&self) -> u64 {
        self.shared.erased.load(Ordering::Relaxed)
    }

    /// Leaves nothing of the purged entries in the log's files, and records that for an erasure. Appends wait
    /// in the meantime. Fails unless the log is purged up to `position`.
    pub(crate) async fn rewrite(&self, position: u64, erasure: u64) -> io::Result<()> {
        self.ask(|done| LogWork::Rewrite { position, erasure, done }).await?;
        self.shared.erased.store(erasure, Ordering::Relaxed);
        Ok(())
    }

    /// Writes all changes that are only in memory, and stops the writer.
    pub(crate) async fn close(&self) -> io::Result<()> {
        self.ask(|done| LogWork::Close { done }).await
    }

    /// Queues work for the writer and waits for the result.
    async fn ask(
        &self,
        work: impl FnOnce(oneshot::Sender<io::Result<()>>) -> LogWork,
    ) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        let riders = self.shared.tail().take_riders();
        self.jobs.send(LogWriterJob { riders, work: work(done) }).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        Ok(self.shared.tail().state())
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if planted(Bug::VoteNotSaved) {
            self.shared.tail().set_vote(*vote);
            return Ok(());
        }
        let (done, saved) = oneshot::channel();
        self.queue(LogWork::Vote { vote: *vote, done }).await?;
        saved.await.map_err(|_| stopped())??;
        self.shared.tail().set_vote(*vote);

        if let Some(hook) = &self.on_vote_saved {
            hook();
        }
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.shared.tail().set_committed(committed);
        self.shared.committed.store(committed.map_or(0, |id| id.index), Ordering::Relaxed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.tail().committed())
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let (ticket, riders) = {
            let mut tail = self.shared.tail();
            // Take the pending purge and committed index before adding the new entries, so that
            // both reach the disk no later than these entries.
            let riders = tail.take_riders();
            (tail.append(&entries).map_err(io::Error::other)?, riders)
        };
        if let Some(last) = entries.last() {
            self.shared.appended.set(last.log_id.index);
        }
        let work = LogWork::Append { ticket, entries, done };
        self.jobs.send(LogWriterJob { riders, work }).await.map_err(|refused| {
            if let LogWork::Append { done, .. } = refused.0.work {
                done.io_completed(Err(stopped()));
            }
            stopped()
        })
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let riders = {
            let mut tail = self.shared.tail();
            // Module `lineage` refuses such a leader. This ends the process if its check came too early.
            let index = |id: Option<LogId>| id.map(|id| id.index);
            let kept = index(tail.committed()).min(index(tail.state().last_log_id));
            if index(last) < kept && !planted(Bug::DivergenceIgnored) {
                return Err(io::Error::other("refusing to cut committed entries off the Raft log"));
            }
            if !tail.truncate_after(last) {
                return Ok(());
            }
            tail.take_riders()
        };
        let from = last.map_or(0, |last| last.index + 1);
        let job = LogWriterJob { riders, work: LogWork::Truncate { from } };
        self.jobs.send(job).await.map_err(|_| stopped())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.shared.tail().purge(upto);
        Ok(())
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(plain(&range), usize::MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.tail().vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.read(start..end, APPEND_BYTES_MAX).await?;
        debug_assert!(
            entries.first().is_none_or(|first| first.log_id.index == start),
            "openraft purges no entry that it reads for a follower"
        );
        Ok(entries)
    }

    /// Reads entries in steps, so that a long replay never holds the whole log in memory.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let steps =
            stream::try_unfold((self.clone(), plain(&range)), |(reader, left)| async move {
                if left.is_empty() {
                    return Ok::<_, io::Error>(None);
                }
                let end = left.end.min(left.start.saturating_add(STEP_ENTRIES));
                let step = reader.read(left.start..end, APPEND_BYTES_MAX).await?;
                let Some(last) = step.last() else { return Ok(None) };
                let left = last.log_id.index + 1..left.end;
                Ok(Some((step, (reader, left))))
            });
        steps.flat_map(|step| match step {
            Ok(entries) => stream::iter(entries.into_iter().map(Ok)).left_stream(),
            Err(cause) => stream::iter([Err(cause)]).right_stream(),
        })
    }
}

fn plain(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl LogReader {
    /// Returns the entries of this range that are in the log. Stops before their total size exceeds
    /// `bytes_max`, but returns at least one entry if the range has any.
    async fn read(&self, wanted: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        for _ in 0..REREADS_MAX {
            let plan = self.shared.tail().plan(wanted.clone(), bytes_max);
            if plan.disk.is_empty() {
                return Ok(plan.memory);
            }
            let read = self.read_disk(plan.disk.clone(), bytes_max).await;
            if self.shared.tail().holds(&plan) {
                return self.joined(plan, read?, bytes_max);
            }
        }
        Err(io::Error::other("the Raft log was truncated or purged too often during a read"))
    }

    /// Returns the entries that were read from disk, followed by those from memory. Fails if an
    /// entry is missing on disk.
    fn joined(
        &self,
        plan: ReadPlan,
        read: ReadEntries,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        let ReadEntries { mut entries, mut bytes, cut } = read;
        let follows = entries.windows(2).all(|w| w[0].log_id.index + 1 == w[1].log_id.index);
        let reached = entries.last().map(|last| last.log_id.index + 1);
        if !follows || (!cut && reached.is_some_and(|reached| reached != plan.disk.end)) {
            let what = format!("{}: entries of {:?} are missing", self.shared.place, plan.disk);
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        if cut {
            return Ok(entries);
        }
        for entry in plan.memory {
            bytes = bytes.saturating_add(entry_bytes(&entry));
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn read_disk(&self, range: Range<u64>, bytes_max: usize) -> io::Result<ReadEntries> {
        let shared = Arc::clone(&self.shared);
        let read = move || read_range(&shared, range, bytes_max);
        match self.shared.stepping {
            ThreadMode::Inline => read(),
            ThreadMode::Threads => {
                tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
            }
        }
    }
}

/// The entries that were read from disk.
struct ReadEntries {
    entries: Vec<Entry>,
    bytes: usize,
    /// Whether reading stopped because of the byte limit.
    cut: bool,
}

/// Reads entries from disk until the next one would exceed the limit.
fn read_range(shared: &Shared, range: Range<u64>, bytes_max: usize) -> io::Result<ReadEntries> {
    let (db, place) = (shared.db(), &shared.place);
    let failed = |cause: redb::Error| io::Error::other(format!("{place}: {cause}"));
    let read = db.begin_read().map_err(|e| failed(e.into()))?;
    let log = read.open_table(file::LOG).map_err(|e| failed(e.into()))?;
    let (mut entries, mut bytes) = (Vec::new(), 0_usize);
    for item in log.range(range).map_err(|e| failed(e.into()))? {
        let (key, value) = item.map_err(|e| failed(e.into()))?;
        let entry = record::open_entry(key.value(), value.value()).map_err(|cause| {
            let what = format!("{place}: log entry {}: {cause}", key.value());
            io::Error::new(io::ErrorKind::InvalidData, what)
        })?;
        let with_it = bytes.saturating_add(entry_bytes(&entry));
        if with_it > bytes_max && !entries.is_empty() {
            return Ok(ReadEntries { entries, bytes, cut: true });
        }
        bytes = with_it;
        entries.push(entry);
    }
    Ok(ReadEntries { entries, bytes, cut: false })
}

/// Drops the log entries after the committed index. This is a deliberate bug, which the simulator
/// must find (see [`Bug::RestartForgets`]).
fn forget_uncommitted(tail: &mut LogTail, jobs: &mpsc::Sender<LogWriterJob>) {
    let kept = tail.committed().max(tail.state().last_purged_log_id);
    if let Some(last) = kept
        && tail.truncate_after(kept)
    {
        let work = LogWork::Truncate { from: last.index + 1 };
        let _ = jobs.try_send(LogWriterJob { riders: tail.take_riders(), work });
    }
}
