//! Moves commits from the journal to redb, while the writer continues with new commits.
//!
//! A transfer contains the commits of one half of the journal, as one transaction. There is at most
//! one transfer at a time. So if redb is slower than the commits, the writer waits as soon as both
//! halves are full.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use redb::{Database, ReadableDatabase as _, ReadableTable as _, Table};

use super::changes::LogChangesV1;
use super::file::{LOG, META, meta};
use super::tail::LogTail;
use super::writer::WriteFailure;
use super::{Shared, record};
use crate::raft::fault::StorageFaultHandler;

/// Number of purged records that a transfer can delete in addition to the number that it adds. So
/// purged records cannot accumulate, and no transfer takes much longer than others.
const PURGE_SLICE: u64 = 5_000;

/// A cursor is closed after this many bytes of records. Until then, it copies them to a buffer. A
/// larger buffer would not stay in the processor's cache.
const CURSOR_BYTES: usize = 128 << 10;

/// Time without a transfer after which the stored entries leave the memory. A follower that still lacks
/// them gets them from disk, as it would in a busy cluster after one second.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// Commits that redb takes over from the journal.
pub(super) struct JournalTransfer {
    /// The merged changes of these commits.
    pub(super) changes: LogChangesV1,
    /// Number of the last one of these commits.
    pub(super) sequence: u64,
    /// Ticket of the newest append in these commits (see `LogTail::tickets`).
    pub(super) ticket: u64,
    /// Index below which these and all earlier commits have purged the log.
    pub(super) purged_below: u64,
}

impl JournalTransfer {
    fn run(self, shared: &Shared) -> Result<(), WriteFailure> {
        let started = rt::Clock::system().now();
        take_over(&shared.db(), &self.changes, self.sequence, self.purged_below)?;
        shared.space.until_stored().map_err(redb::Error::Io)?;
        change_tail(shared, |tail| tail.done(self.ticket));
        metrics::histogram!("muster.raft.log.settle_seconds").record(started.elapsed());
        Ok(())
    }
}

/// Changes the tail, and reports its new size.
fn change_tail(shared: &Shared, change: impl FnOnce(&mut LogTail)) {
    let mut tail = shared.tail();
    change(&mut tail);
    shared.tail_memory.set(tail.memory());
}

/// Waits for the next message to the thread of the transfers. Shrinks the tail if that takes long.
fn receive<T>(messages: &Receiver<T>, shared: &Shared) -> Option<T> {
    if let Ok(message) = messages.recv_timeout(QUIET_TIME) {
        return Some(message);
    }

    change_tail(shared, LogTail::shrink);
    messages.recv().ok()
}

/// Runs transfers, one after another.
pub(super) enum JournalTransfers {
    /// A thread runs them. The channel has no buffer, so sending the next transfer waits until the
    /// current one is complete. Sending `None` only waits.
    Thread(SyncSender<Option<JournalTransfer>>, JoinHandle<()>),
    /// For simulations: holds the current transfer until [`JournalTransfers::start`] runs it.
    Deferred(Option<JournalTransfer>),
}

impl JournalTransfers {
    /// Starts the thread. It ends when the returned value is dropped, or when a transfer fails. A
    /// failure is reported at once, even if no further commit follows.
    pub(super) fn on_thread(
        shared: Arc<Shared>,
        on_fault: StorageFaultHandler,
    ) -> io::Result<Self> {
        let (sender, transfers) = sync_channel::<Option<JournalTransfer>>(0);
        let builder = std::thread::Builder::new().name("raft-log-redb".to_owned());
        let thread = builder.spawn(move || {
            rt::fatal_on_panic("raft log transfer", move || {
                for transfer in std::iter::from_fn(|| receive(&transfers, &shared)).flatten() {
                    if let Err(failed) = transfer.run(&shared) {
                        failed.report(&shared.place, &on_fault);
                        break;
                    }
                }
            });
        })?;
        Ok(Self::Thread(sender, thread))
    }

    /// Waits until the current transfer is complete, and then starts the next one if there is one.
    pub(super) fn start(
        &mut self,
        next: Option<JournalTransfer>,
        shared: &Shared,
    ) -> Result<(), WriteFailure> {
        match self {
            Self::Thread(sender, _) => sender.send(next).map_err(|_| WriteFailure::stopped()),
            Self::Deferred(current) => match std::mem::replace(current, next) {
                Some(current) => current.run(shared),
                None => Ok(()),
            },
        }
    }

    /// Ends the thread, after its current transfer. Until then, the thread keeps the database open.
    pub(super) fn stop(&mut self) {
        if let Self::Thread(sender, thread) = std::mem::replace(self, Self::Deferred(None)) {
            drop(sender);
            // This only fails if the thread has panicked, and then the process is ending.
            let _ = thread.join();
        }
    }

    /// Returns whether a transfer waits for the next call of [`JournalTransfers::start`].
    pub(super) fn is_deferred(&self) -> bool {
        matches!(self, Self::Deferred(Some(_)))
    }
}

/// Writes changes up to and including commit `sequence` to redb. Also deletes some of the records
/// below index `purged_below`, if there are any.
pub(super) fn take_over(
    db: &Database,
    changes: &LogChangesV1,
    sequence: u64,
    purged_below: u64,
) -> Result<(), redb::Error> {
    let transaction = db.begin_write()?;
    {
        let mut log = transaction.open_table(LOG)?;
        if let Some(from) = changes.cut {
            log.retain_in(from.., |_, _| false)?;
        }
        // Delete first. The pages that this reads would otherwise push the new ones out of the cache.
        // After a snapshot was installed, there may be millions of indexes without a record. So
        // begin at the first record that exists.
        let first = log.first()?.map_or(purged_below, |(index, _)| index.value());
        let most = PURGE_SLICE + changes.entries.len() as u64;
        let purged = first..purged_below.min(first.saturating_add(most));
        if !purged.is_empty() {
            log.retain_in(purged, |_, _| false)?;
        }
        append(&mut log, &changes.entries)?;
        let mut table = transaction.open_table(META)?;
        let mut put =
            |key: &'static str, bytes: Vec<u8>| table.insert(key, bytes.as_slice()).map(|_| ());
        if let Some(vote) = &changes.vote {
            put(meta::VOTE, record::seal(meta::VOTE.as_bytes(), vote))?;
        }
        for (key, id) in [(meta::PURGED, &changes.purged), (meta::COMMITTED, &changes.committed)] {
            if let Some(id) = id {
                put(key, record::seal(key.as_bytes(), id))?;
            }
        }
        put(meta::SEQUENCE, record::seal(meta::SEQUENCE.as_bytes(), &sequence))?;
    }
    transaction.commit()?;
    Ok(())
}

/// Deletes all records below index `purged_below`, and shrinks the file. redb must have taken over
/// all commits, of which `sequence` is the last.
pub(super) fn compact(
    shared: &Shared,
    sequence: u64,
    purged_below: u64,
) -> Result<(), redb::Error> {
    let mut db = shared.db.write().unwrap_or_else(PoisonError::into_inner);
    while first_index(&db)?.is_some_and(|first| first < purged_below) {
        take_over(&db, &LogChangesV1::default(), sequence, purged_below)?;
    }
    db.compact(redb::CompactionMode::Balanced)?;
    Ok(())
}

fn first_index(db: &Database) -> Result<Option<u64>, redb::Error> {
    let log = db.begin_read()?.open_table(LOG)?;
    Ok(log.first()?.map(|(index, _)| index.value()))
}

/// Adds new records after the last record in redb. Uses a cursor, which is 1.3 times as fast as
/// single inserts.
fn append(
    log: &mut Table<'_, u64, &'static [u8]>,
    entries: &[(u64, Bytes)],
) -> Result<(), redb::Error> {
    let stale = match (log.last()?, entries.first()) {
        (Some((key, _)), Some((first, _))) if key.value() >= *first => Some(first),
        _ => None,
    };
    if let Some(first) = stale {
        return Err(redb::Error::Corrupted(format!("entry {first} is on disk already")));
    }
    let mut entries = entries.iter().peekable();
    while entries.peek().is_some() {
        let mut cursor = log.upper_bound_mut(std::ops::Bound::<u64>::Unbounded)?;
        let mut bytes = 0;
        while let Some((index, record)) = entries.next_if(|_| bytes < CURSOR_BYTES) {
            cursor.insert_before(*index, &**record)?;
            bytes += record.len();
        }
        cursor.close()?;
    }
    Ok(())
}
