//! The disk of a simulated server: its log, and its other files ([`crate::files`]).
//!
//! If the process is killed, everything that it wrote remains. A power cut loses the data that was
//! not synced, and so does a failed sync of the log.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redb::{BackendError, StorageBackend};
use rt::Rng;
use server::sim::SimDisk;
use tokio_util::sync::CancellationToken;

use crate::files::{SimFiles, Tree};
use crate::sectors::Sectors;

/// Number of versions of the witness to keep. The witness is a file that contains the number of the
/// log's last commit. After a power cut, any of these versions may be the one on disk.
const WITNESSES: usize = 4;

/// How a server crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Death {
    /// The process is killed. Everything that it wrote remains.
    Kill,
    /// Power cut: all data that was not synced is lost.
    LoseAll,
    /// Power cut: any part of the data that was not synced remains.
    Tear,
}

/// The disk of a server. Clones refer to the same disk. The disk outlives the server's process.
#[derive(Clone)]
pub(crate) struct Disk(Arc<Mutex<Inner>>);

pub(crate) struct Inner {
    /// The two files of the log: the log itself and its journal.
    log: [Sectors; 2],
    pub(crate) tree: Tree,
    witness: Vec<[u8; 32]>,
    /// Number of times that the server has started. Only the handle that was opened for the latest
    /// start may use the disk.
    start: u64,
    dead: bool,
    /// Cancelled when the disk fails while the server is running. This stops the server.
    up: CancellationToken,
    /// Number of further operations after which the disk fails. `None` if no failure is planned.
    fuse: Option<u64>,
    /// The value that `fuse` gets when the server starts again.
    fuse_of_next: Option<u64>,
    fail_sync: bool,
    /// Whether the next sync of a file other than the log fails.
    pub(crate) fail_file_sync: bool,
    /// Whether the disk is full for files other than the log, so that they cannot grow.
    pub(crate) full: bool,
    /// Whether a fault has happened after which the server may either stop or continue.
    pub(crate) excused: bool,
    /// Minimum and maximum time of a commit, in microseconds.
    pace_us: (u64, u64),
    syncs: u64,
}

/// Gives a server access to its disk, from one start of the server until it stops.
pub(crate) struct Handle {
    disk: Disk,
    start: u64,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "disk of start {}", self.start)
    }
}

fn gone() -> io::Error {
    io::Error::other("the disk is gone")
}

impl Disk {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Inner {
            log: Default::default(),
            tree: Tree::new(),
            witness: Vec::new(),
            start: 0,
            dead: false,
            up: CancellationToken::new(),
            fuse: None,
            fuse_of_next: None,
            fail_sync: false,
            fail_file_sync: false,
            full: false,
            excused: false,
            pace_us: FAST,
            syncs: 0,
        })))
    }

    /// Returns another disk with all that was written to this one so far.
    pub(crate) fn image(&self) -> Self {
        let image = Self::new();
        {
            let mut copy = image.inner();
            let inner = self.inner();
            copy.log.clone_from(&inner.log);
            copy.tree.clone_from(&inner.tree);
            copy.witness.clone_from(&inner.witness);
        }
        image
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the disk for the next start of its server. `up` is cancelled when the disk fails.
    pub(crate) fn open(&self, up: CancellationToken) -> Arc<Handle> {
        let mut inner = self.inner();
        inner.start += 1;
        inner.dead = false;
        inner.up = up;
        inner.fuse = inner.fuse_of_next.take();
        inner.fail_sync = false;
        inner.fail_file_sync = false;
        inner.excused = false;
        Arc::new(Handle { disk: self.clone(), start: inner.start })
    }

    /// Opens the disk as a server needs it. Also returns the random source of its commit times. `up` is
    /// cancelled when the disk fails, and `directory` is a real one.
    pub(crate) fn attach(
        &self,
        up: CancellationToken,
        directory: &Path,
        rng: &Rng,
    ) -> (SimDisk, Rng) {
        let handle = self.open(up);
        let files = SimFiles::new(Arc::clone(&handle), self.clone(), Rng::from_seed(rng.u64()));
        let rng = Rng::from_seed(rng.u64());
        let (disk, pace_rng) = (self.clone(), rng.clone());
        let disk = SimDisk {
            log: LogFile::both(&handle),
            witness: self.witness(),
            on_witness: Arc::new(move |bytes| handle.write_witness(bytes)),
            pace: Arc::new(move || disk.commit_time(&pace_rng)),
            files,
            data_dir: directory.to_owned(),
        };
        (disk, rng)
    }

    pub(crate) fn witness(&self) -> Option<[u8; 32]> {
        self.inner().witness.last().copied()
    }

    /// Simulates a crash. The current handle stops working, and `how` says which unsynced data is
    /// lost.
    pub(crate) fn die(&self, how: Death, rng: &Rng) {
        let mut inner = self.inner();
        let failed_sync = inner.dead && inner.fail_sync;
        inner.dead = true;
        let mut any = |versions: usize| rng.below(versions as u64 + 1) as usize;
        match how {
            Death::Kill if !failed_sync => {}
            Death::LoseAll => {
                inner.log.iter_mut().for_each(|file| file.lose(|_| 0));
                inner.tree.lose(|_| 0);
            }
            Death::Kill => inner.log.iter_mut().for_each(|file| file.lose(&mut any)),
            Death::Tear => {
                inner.log.iter_mut().for_each(|file| file.lose(&mut any));
                inner.tree.lose(any);
            }
        }
        if how != Death::Kill {
            let lost = rng.below(inner.witness.len() as u64) as usize;
            let kept = inner.witness.len() - lost;
            inner.witness.truncate(kept);
        }
    }

    /// Makes the disk fail after this number of further operations.
    pub(crate) fn light_fuse(&self, operations: u64) {
        self.inner().fuse = Some(operations);
    }

    /// Makes the disk fail after this number of operations, counted from the next start of the
    /// server.
    pub(crate) fn light_fuse_of_next(&self, operations: u64) {
        self.inner().fuse_of_next = Some(operations);
    }

    /// Makes the next sync of a file other than the log fail.
    pub(crate) fn fail_next_file_sync(&self) {
        self.inner().fail_file_sync = true;
    }

    /// Sets whether the disk is full for files other than the log.
    pub(crate) fn set_full(&self, full: bool) {
        self.inner().full = full;
    }

    /// Removes all planned faults that have not happened yet.
    pub(crate) fn mend(&self) {
        let mut inner = self.inner();
        (inner.full, inner.fail_file_sync, inner.fuse_of_next) = (false, false, None);
        inner.pace_us = FAST;
    }

    /// Makes the next sync of the log fail.
    pub(crate) fn fail_next_sync(&self) {
        self.inner().fail_sync = true;
    }

    /// Returns whether an injected fault allows the server to stop.
    pub(crate) fn is_doomed(&self) -> bool {
        let inner = self.inner();
        inner.dead || inner.fail_sync || inner.fuse.is_some() || inner.excused
    }

    /// Returns whether the disk is fast and has room.
    pub(crate) fn is_sound(&self) -> bool {
        let inner = self.inner();
        inner.pace_us == FAST && !inner.full
    }

    pub(crate) fn set_pace(&self, pace_us: (u64, u64)) {
        self.inner().pace_us = pace_us;
    }

    pub(crate) fn commit_time(&self, rng: &Rng) -> Duration {
        let (least, most) = self.inner().pace_us;
        Duration::from_micros(least + rng.below(most - least + 1))
    }

    /// Returns a hash of the disk's content and the number of syncs, for the trace.
    pub(crate) fn digest(&self) -> (u32, u64) {
        let inner = self.inner();
        let [log, journal] = [0, 1].map(|file| crc32fast::hash(inner.log[file].bytes()));
        (log ^ journal.rotate_left(1) ^ inner.tree.digest(), inner.syncs)
    }
}

/// Minimum and maximum time of a commit on a fast disk, in microseconds.
pub(crate) const FAST: (u64, u64) = (100, 3_000);
/// Minimum and maximum time of a commit on a slow disk, in microseconds.
pub(crate) const SLOW: (u64, u64) = (20_000, 900_000);
/// The same on overloaded storage that all servers share.
pub(crate) const ONE_SECOND: (u64, u64) = (1_000_000, 1_000_000);

impl Inner {
    /// Counts a change of the disk. If the number of operations in `fuse` is used up, makes the
    /// disk fail. Must be called before each change.
    pub(crate) fn changing(&mut self) -> io::Result<()> {
        match self.fuse.as_mut() {
            Some(0) => {
                self.dead = true;
                self.up.cancel();
                Err(gone())
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl Handle {
    pub(crate) fn alive(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let inner = self.disk.inner();
        if inner.start != self.start || inner.dead { Err(gone()) } else { Ok(inner) }
    }

    pub(crate) fn write_witness(&self, bytes: &[u8; 32]) -> io::Result<()> {
        let mut inner = self.alive()?;
        inner.changing()?;
        inner.witness.push(*bytes);
        if inner.witness.len() > WITNESSES {
            inner.witness.remove(0);
        }
        Ok(())
    }
}

/// One of the two files of the log.
#[derive(Debug)]
pub(crate) struct LogFile {
    handle: Arc<Handle>,
    number: usize,
}

impl LogFile {
    /// Returns the log and its journal.
    pub(crate) fn both(handle: &Arc<Handle>) -> [Arc<dyn StorageBackend>; 2] {
        [0, 1].map(|number| {
            Arc::new(Self { handle: Arc::clone(handle), number }) as Arc<dyn StorageBackend>
        })
    }
}

impl StorageBackend for LogFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.handle.alive()?.log[self.number].bytes().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.handle.alive()?.log[self.number].read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut inner = self.handle.alive()?;
        inner.changing()?;
        Ok(inner.log[self.number].set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut inner = self.handle.alive()?;
        inner.changing()?;
        if inner.fail_sync {
            inner.dead = true;
            return Err(io::Error::other("the disk says that it could not sync").into());
        }
        inner.log[self.number].sync();
        inner.syncs += 1;
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut inner = self.handle.alive()?;
        inner.changing()?;
        Ok(inner.log[self.number].write(offset, data)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(disk: &Disk) -> LogFile {
        LogFile { handle: disk.open(CancellationToken::new()), number: 0 }
    }

    #[test]
    fn only_synced_data_survives_a_power_cut() {
        let rng = Rng::from_seed(1);
        let disk = Disk::new();
        let handle = log(&disk);
        handle.set_len(1_024).expect("room");
        handle.write(0, &[1; 1_024]).expect("written");
        handle.sync_data().expect("synced");
        handle.write(100, &[2; 600]).expect("written");
        let read = |handle: &LogFile| {
            let mut bytes = [0; 1_024];
            handle.read(0, &mut bytes).map(|()| bytes)
        };
        assert_eq!(read(&handle).expect("alive")[699], 2);
        disk.die(Death::Kill, &rng);
        assert!(read(&handle).is_err(), "a dead server reads nothing");
        let handle = log(&disk);
        assert_eq!(read(&handle).expect("alive")[699], 2);
        disk.die(Death::LoseAll, &rng);
        let handle = log(&disk);
        assert_eq!(read(&handle).expect("alive"), [1; 1_024]);

        let mut seen = std::collections::BTreeSet::new();
        for _ in 0..100 {
            let handle = log(&disk);
            handle.write(0, &[1; 1_024]).expect("written");
            handle.sync_data().expect("synced");
            handle.write(0, &[3; 1_024]).expect("written");
            disk.die(Death::Tear, &rng);
            let bytes = read(&log(&disk)).expect("alive");
            seen.insert((bytes[0], bytes[511], bytes[512], bytes[1_023]));
        }
        let torn = [(1, 1, 1, 1), (1, 1, 3, 3), (3, 3, 1, 1), (3, 3, 3, 3)];
        assert_eq!(seen, torn.into());
    }

    #[test]
    fn the_disk_fails_after_its_fuse_and_after_a_failed_sync() {
        let rng = Rng::from_seed(1);
        let disk = Disk::new();
        let handle = log(&disk);
        handle.set_len(512).expect("room");
        disk.light_fuse(1);
        handle.write(0, &[1]).expect("one more");
        assert!(handle.write(0, &[2]).is_err());
        assert!(handle.sync_data().is_err());
        disk.die(Death::LoseAll, &rng);
        let handle = log(&disk);
        assert_eq!(handle.len().expect("alive"), 0);
        handle.set_len(512).expect("room");
        disk.fail_next_sync();
        assert!(handle.sync_data().is_err());
        assert!(handle.len().is_err(), "never used again");
    }
}
