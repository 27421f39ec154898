//! Writes the log. The writer combines all queued jobs into one commit, writes the commit to the
//! journal and then notifies the callers. When one half of the journal is full, its commits are
//! moved to redb while the writer uses the other half. [`LogWriter::run`] writes one commit. A thread
//! calls it in a loop.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metrics::Histogram;
use openraft::storage::IOFlushed;
use redb::Database;
use tokio::sync::{mpsc, oneshot};

use super::changes::LogChangesV1;
use super::disk::CommitDelay;
use super::file::{FILE, JOURNAL, META, WITNESS, meta};
use super::journal::Journal;
use super::rewrite::{RewriteOutcome, replace_file};
use super::tail::DeferredWrites;
use super::transfer::{JournalTransfer, JournalTransfers, compact};
use super::witness::{self, Witness};
use super::{Shared, record};
use crate::delays::DelayCause;
use crate::planted::{Bug, planted};
use crate::raft::encoding::VotePermissionV1;
use crate::raft::fault::StorageFaultHandler;
use crate::raft::types::{Entry, LogId, TypeConfig, Vote, entry_bytes};

/// Maximum number of queued jobs. When the queue is full, appends wait, which slows down openraft.
pub(super) const QUEUE_MAX: usize = 4_096;

/// Maximum bytes of entries in one commit. Without this limit, the callers whose entries come first
/// would wait too long for their callbacks.
const COMMIT_BYTES_MAX: usize = 8 << 20;

/// A job for the writer. Jobs are processed in order.
pub(super) struct LogWriterJob {
    pub(super) riders: DeferredWrites,
    pub(super) work: LogWork,
}

pub(super) enum LogWork {
    /// Appends entries. Calls back once the entries are on disk.
    Append { ticket: u64, entries: Vec<Entry>, done: IOFlushed<TypeConfig> },
    /// Saves a vote. Responds once the vote is on disk.
    Vote { vote: Vote, done: oneshot::Sender<io::Result<()>> },
    /// Deletes all entries from this index on.
    Truncate { from: u64 },
    /// Stores the reason why this server may take part in Raft. Responds once the reason is on
    /// disk.
    PermitVote { permission: VotePermissionV1, done: oneshot::Sender<io::Result<()>> },
    /// Stores the current lineage of the log. Responds once it is on disk.
    StoreLineage { done: oneshot::Sender<io::Result<()>> },
    /// Stores the terms of the applied entries. Responds once they are on disk.
    StoreTerms { done: oneshot::Sender<io::Result<()>> },
    /// Responds once all jobs queued before this one are on disk.
    Sync { done: oneshot::Sender<io::Result<()>> },
    /// Shrinks the file of redb to the entries that are not purged, and responds.
    Compact { done: oneshot::Sender<io::Result<()>> },
    /// See [`super::LogHandle::rewrite`].
    Rewrite { position: u64, erasure: u64, done: oneshot::Sender<io::Result<()>> },
    /// Writes the pending changes, responds and stops the writer.
    Close { done: oneshot::Sender<io::Result<()>> },
}

impl LogWriterJob {
    fn bytes(&self) -> usize {
        match &self.work {
            LogWork::Append { entries, .. } => entries.iter().map(entry_bytes).sum(),
            _ => 0,
        }
    }
}

/// The state of the log's writer.
pub(super) struct LogWriter {
    pub(super) shared: Arc<Shared>,
    /// The file of redb, if it is on a real disk.
    pub(super) path: Option<PathBuf>,
    pub(super) witness: Option<Box<dyn Witness>>,
    pub(super) journal: Journal,
    /// Moves the commits of the journal's other half to redb.
    pub(super) transfers: JournalTransfers,
    /// The commits in the journal's current half.
    pub(super) pending: LogChangesV1,
    /// Ticket of the newest append (see `LogTail::tickets`).
    pub(super) ticket: u64,
    /// Number of the last commit.
    pub(super) sequence: u64,
    /// Index below which the commits before `pending` have purged the log.
    pub(super) purged_below: u64,
    pub(super) on_fault: StorageFaultHandler,
    /// Whether a write has failed. After a failure, nothing more is written.
    pub(super) failed: bool,
    pub(super) meters: LogMeters,
}

/// Metrics of commits.
pub(super) struct LogMeters {
    commit: Histogram,
    /// The same as `commit`, with Consul's name.
    dispatch: Histogram,
    jobs: Histogram,
}

impl Default for LogMeters {
    fn default() -> Self {
        Self {
            commit: metrics::histogram!("muster.raft.log.commit_seconds"),
            dispatch: metrics::histogram!("raft.leader.dispatchLog"),
            jobs: metrics::histogram!("muster.raft.log.commit_jobs"),
        }
    }
}

/// An I/O error of one of the log's files.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub(super) struct WriteFailure {
    /// Name of the file.
    file: &'static str,
    what: String,
}

impl WriteFailure {
    fn of(file: &'static str) -> impl Fn(io::Error) -> Self {
        move |cause| Self { file, what: cause.to_string() }
    }

    /// Returns the error for a transfer that cannot start because an earlier one has failed.
    pub(super) fn stopped() -> Self {
        Self { file: FILE, what: "an earlier write to it has failed".to_owned() }
    }

    /// Reports the error. In production, this ends the process. `log` is the path of the log.
    pub(super) fn report(&self, log: &str, on_fault: &StorageFaultHandler) {
        on_fault.raise(
            &format!("cannot write the Raft log: {}", self.what),
            &Path::new(log).with_file_name(self.file).display().to_string(),
            "repair the disk, then start again; only saved data was acknowledged",
        );
    }
}

impl<E: Into<redb::Error>> From<E> for WriteFailure {
    fn from(cause: E) -> Self {
        Self { file: FILE, what: cause.into().to_string() }
    }
}

impl LogWriter {
    /// Writes the changes of these jobs as one commit, then responds to the jobs. Returns `false`
    /// if one of the jobs was a `Close`.
    fn run(&mut self, jobs: Vec<LogWriterJob>) -> bool {
        let closes = jobs.iter().any(|job| matches!(job.work, LogWork::Close { .. }));
        let mut rewritten = Ok(());
        let result = self.attempt(|writer| {
            // This commit may overwrite the part of the journal that the start has moved to redb.
            writer.until_stored(FILE)?;
            writer.commit(&jobs)?;
            for job in &jobs {
                let shared = &writer.shared;
                match &job.work {
                    LogWork::PermitVote { permission, .. } => {
                        store_row(&shared.db(), meta::VOTE_PERMISSION, permission)?;
                    }
                    LogWork::StoreLineage { .. } => {
                        store_row(&shared.db(), meta::LINEAGE, &**shared.lineage.load())?;
                    }
                    LogWork::StoreTerms { .. } => {
                        let terms = rt::lock(&shared.stored_terms).clone();
                        store_row(&shared.db(), meta::TERMS, &terms)?;
                    }
                    _ => {}
                }
            }
            if jobs.iter().any(|job| matches!(job.work, LogWork::Compact { .. })) {
                writer.settle()?;
                compact(&writer.shared, writer.sequence, writer.purged_below)?;
            }
            for job in &jobs {
                if let LogWork::Rewrite { position, erasure, .. } = job.work {
                    rewritten = writer.rewrite(position, erasure)?;
                }
            }
            writer.until_stored(FILE)?;
            // Before the log is closed, move all commits to redb, so that the closed log is
            // complete without its journal.
            if closes { writer.settle() } else { Ok(()) }
        });
        if closes {
            // End the thread before the response. Otherwise it could still write to the file of redb
            // when the caller already copies the files, or opens the log again.
            self.transfers.stop();
        }
        // Report the newest append first. openraft then ignores the older ones, because it only
        // needs to know up to which entry the log is stored. In the other order, the first report
        // would wake openraft's task. If that task found a second report right after it, it would
        // sleep for about a millisecond to collect more.
        for job in jobs.into_iter().rev() {
            let answer = || result.clone().map_err(io::Error::other);
            match job.work {
                LogWork::Append { done, .. } => done.io_completed(answer()),
                LogWork::Vote { done, .. }
                | LogWork::PermitVote { done, .. }
                | LogWork::StoreLineage { done }
                | LogWork::StoreTerms { done }
                | LogWork::Sync { done }
                | LogWork::Compact { done }
                | LogWork::Close { done } => {
                    let _ = done.send(answer());
                }
                LogWork::Rewrite { done, .. } => {
                    let _ = done.send(answer().and(rewritten.clone().map_err(io::Error::other)));
                }
                LogWork::Truncate { .. } => {}
            }
        }
        !closes
    }

    /// Runs a write operation. Once an operation has failed, no further one is run.
    fn attempt(
        &mut self,
        write: impl FnOnce(&mut Self) -> Result<(), WriteFailure>,
    ) -> Result<(), String> {
        if self.failed {
            return Err("an earlier write to the log has failed".to_owned());
        }
        write(self).map_err(|failed| {
            self.failed = true;
            failed.report(&self.shared.place, &self.on_fault);
            failed.what
        })
    }

    fn until_stored(&self, file: &'static str) -> Result<(), WriteFailure> {
        self.shared.space.until_stored().map_err(WriteFailure::of(file))
    }

    fn commit(&mut self, jobs: &[LogWriterJob]) -> Result<(), WriteFailure> {
        let started = rt::Clock::system().now();
        self.shared.delays.begin(DelayCause::Disk, started);
        let changes = LogChangesV1::of(jobs);
        let number = self.sequence + 1;
        let mut written =
            self.journal.append(number, &changes).map_err(WriteFailure::of(JOURNAL))?;
        if !written && self.journal.fits(&changes) {
            self.hand_over()?;
            written = self.journal.append(number, &changes).map_err(WriteFailure::of(JOURNAL))?;
        }
        self.until_stored(JOURNAL)?;
        self.pending.add(changes);
        self.sequence = number;
        let tickets = jobs.iter().filter_map(|job| match job.work {
            LogWork::Append { ticket, .. } => Some(ticket),
            _ => None,
        });
        self.ticket = tickets.fold(self.ticket, u64::max);
        if !written {
            // This commit is larger than half of the journal, so only redb can store it.
            self.settle()?;
        }
        if let Some(witness) = &mut self.witness {
            let bytes = witness::encode(self.sequence);
            match witness.write(&bytes) {
                // The witness may lag, as it does after a power failure.
                Err(cause) if rt::disk::is_full(&cause) => {}
                written => written.map_err(WriteFailure::of(WITNESS))?,
            }
        }
        let ended = rt::Clock::system().now();
        self.shared.delays.end(DelayCause::Disk, ended);
        let took = ended.saturating_duration_since(started);
        self.meters.commit.record(took);
        self.meters.dispatch.record(took);
        self.meters.jobs.record(jobs.len() as f64);
        Ok(())
    }

    /// Clears the journal, and replaces the file of redb. The new file records the erasure, so it comes last.
    fn rewrite(&mut self, position: u64, erasure: u64) -> Result<RewriteOutcome, WriteFailure> {
        self.settle()?;
        if self.purged_below <= position {
            return Ok(Err("the purge of the log has not reached the disk yet".to_owned()));
        }

        self.until_stored(FILE)?;
        self.journal.clear().map_err(WriteFailure::of(JOURNAL))?;
        self.until_stored(JOURNAL)?;

        match &self.path {
            Some(path) => replace_file(&self.shared, path, self.purged_below, erasure),
            None => {
                store_row(&self.shared.db(), meta::ERASED, &erasure)?;
                Ok(Ok(()))
            }
        }
    }

    /// Starts to move the commits of the journal's current half to redb. The next commits are
    /// written to the other half.
    fn hand_over(&mut self) -> Result<(), WriteFailure> {
        let changes = std::mem::take(&mut self.pending);
        if let Some(purged) = changes.purged {
            self.purged_below = LogId::from(purged).index + 1;
        }
        let (sequence, ticket, purged_below) = (self.sequence, self.ticket, self.purged_below);
        let transfer = JournalTransfer { changes, sequence, ticket, purged_below };
        // This waits until redb has stored the commits of the other half. Only then may they be
        // overwritten.
        self.transfers.start(Some(transfer), &self.shared)?;
        self.journal.switch();
        if planted(Bug::JournalReusedEarly) {
            self.journal.switch();
        }
        Ok(())
    }

    /// Waits until redb has stored all commits that were handed over.
    fn finish_transfer(&mut self) -> Result<(), WriteFailure> {
        self.transfers.start(None, &self.shared)
    }

    /// Moves all commits from the journal to redb, and waits until redb has stored them.
    fn settle(&mut self) -> Result<(), WriteFailure> {
        self.hand_over()?;
        self.finish_transfer()
    }
}

/// Stores a row of the table `meta` that hardly ever changes. It is written directly to redb and not to
/// the journal.
fn store_row(db: &Database, key: &str, value: &impl serde::Serialize) -> Result<(), redb::Error> {
    let transaction = db.begin_write()?;
    let row = record::seal(key.as_bytes(), value);
    transaction.open_table(META)?.insert(key, row.as_slice())?;
    transaction.commit()?;
    Ok(())
}

/// Takes the first job and the jobs queued after it, up to the size limits of one commit.
fn take(first: LogWriterJob, jobs: &mut mpsc::Receiver<LogWriterJob>) -> Vec<LogWriterJob> {
    let mut bytes = first.bytes();
    let mut batch = vec![first];
    while batch.len() < QUEUE_MAX && bytes < COMMIT_BYTES_MAX {
        let Ok(job) = jobs.try_recv() else { break };
        bytes += job.bytes();
        batch.push(job);
    }
    batch
}

/// Runs the writer on a thread of its own until it is closed or all senders are dropped.
pub(super) fn on_thread(
    mut writer: LogWriter,
    mut jobs: mpsc::Receiver<LogWriterJob>,
) -> io::Result<()> {
    std::thread::Builder::new().name("raft-log".to_owned()).spawn(move || {
        rt::fatal_on_panic("raft log writer", move || {
            // After a start on a full disk, no job may arrive before this wait has ended.
            let _ = writer.attempt(|writer| writer.until_stored(FILE));
            while let Some(first) = jobs.blocking_recv() {
                if !writer.run(take(first, &mut jobs)) {
                    break;
                }
            }
        });
    })?;
    Ok(())
}

/// Runs the writer as a future, for simulations. A transfer to redb takes until no job arrives for
/// the duration of a commit, or until the writer needs the other half of the journal.
pub(super) async fn stepped(
    mut writer: LogWriter,
    mut jobs: mpsc::Receiver<LogWriterJob>,
    pace: CommitDelay,
) {
    loop {
        let transferring = writer.transfers.is_deferred() && !writer.failed;
        let first = tokio::select! {
            biased;
            first = jobs.recv() => first,
            () = pace.commit(), if transferring => {
                let _ = writer.attempt(LogWriter::finish_transfer);
                continue;
            }
        };
        let Some(first) = first else { break };
        let mut batch = take(first, &mut jobs);
        if planted(Bug::TruncateNotOrdered) {
            batch.sort_by_key(|job| matches!(job.work, LogWork::Truncate { .. }));
        }
        if planted(Bug::CallbackBeforeSync) {
            batch.iter_mut().for_each(call_back_early);
        }

        // A simulated disk takes its time before the commit, and not during it.
        writer.shared.delays.begin(DelayCause::Disk, rt::Clock::system().now());
        pace.commit().await;
        let is_open = writer.run(batch);
        writer.shared.delays.end(DelayCause::Disk, rt::Clock::system().now());
        if !is_open {
            break;
        }
    }
}

/// Reports an append as stored although it is not written yet. This is a deliberate bug, which the
/// simulator must find (see [`Bug::CallbackBeforeSync`]).
fn call_back_early(job: &mut LogWriterJob) {
    if let LogWork::Append { done, .. } = &mut job.work {
        std::mem::replace(done, IOFlushed::noop()).io_completed(Ok(()));
    }
}
