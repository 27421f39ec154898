//! A file that queues its operations in memory while the disk is full.
//!
//! redb cannot continue after an error, and cannot open a file without writing to it. So it must
//! not see that the disk is full. The queue keeps the order of writes and syncs, so the disk always
//! has a content that a crash could have left.

use std::collections::VecDeque;
use std::io;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use redb::{BackendError, StorageBackend};
use rt::disk::is_full;
use rt::os::forget_cached;

/// A file of the log. A sync has made data durable only once [`QueuedFile::is_behind`] is false.
/// Callers wait for that after each commit, which also limits the queue.
#[derive(Debug, Clone)]
pub(super) struct QueuedFile {
    pub(super) path: PathBuf,
    file: Arc<dyn StorageBackend>,
    queue: Arc<Mutex<OperationQueue>>,
    is_behind: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct OperationQueue {
    /// All operations since the last successful sync.
    operations: VecDeque<FileOperation>,
    /// Number of these that the operating system has accepted.
    done: usize,
    has_failed_sync: bool,
    /// Whether an error other than a full disk has occurred. Nothing is repeated after that.
    is_broken: bool,
}

#[derive(Debug)]
enum FileOperation {
    Write(u64, Vec<u8>),
    SetLength(u64),
    Sync,
}

impl QueuedFile {
    pub(super) fn new(path: PathBuf, file: Arc<dyn StorageBackend>) -> Self {
        Self { path, file, queue: Arc::default(), is_behind: Arc::default() }
    }

    /// Whether operations wait for disk space.
    pub(super) fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::SeqCst)
    }

    /// Tries the waiting operations again.
    pub(super) fn catch_up(&self) -> io::Result<()> {
        self.attempt(&mut rt::lock(&self.queue))
    }

    fn push(&self, operation: FileOperation) -> io::Result<()> {
        let mut queue = rt::lock(&self.queue);
        queue.operations.push_back(operation);
        if self.is_behind() {
            return Ok(());
        }
        self.attempt(&mut queue).or_else(|cause| if is_full(&cause) { Ok(()) } else { Err(cause) })
    }

    fn attempt(&self, queue: &mut OperationQueue) -> io::Result<()> {
        if queue.is_broken {
            return Err(io::Error::other("an earlier write to it has failed"));
        }
        let result = self.run(queue);
        match &result {
            Err(cause) if !is_full(cause) => queue.is_broken = true,
            result => self.is_behind.store(result.is_err(), Ordering::SeqCst),
        }
        result
    }

    fn run(&self, queue: &mut OperationQueue) -> io::Result<()> {
        while let Some(operation) = queue.operations.get(queue.done) {
            match operation {
                FileOperation::Write(offset, data) => self.file.write(*offset, data)?,
                FileOperation::SetLength(length) => self.file.set_len(*length)?,
                FileOperation::Sync => {
                    self.sync(queue)?;
                    continue;
                }
            }
            queue.done += 1;
        }
        Ok(())
    }

    /// After a failed sync, the kernel may have dropped the data, and a second sync would succeed
    /// without it. So the data is written again, and then read back from the disk.
    fn sync(&self, queue: &mut OperationQueue) -> io::Result<()> {
        let count = std::mem::take(&mut queue.done);
        self.file.sync_data().inspect_err(|_| queue.has_failed_sync = true)?;
        if queue.has_failed_sync {
            self.verify(&queue.operations.make_contiguous()[..count])?;
            queue.has_failed_sync = false;
        }
        queue.operations.drain(..=count);
        Ok(())
    }

    fn verify(&self, operations: &[FileOperation]) -> io::Result<()> {
        forget_cached(&self.path)?;
        for (at, operation) in operations.iter().enumerate() {
            let FileOperation::Write(offset, data) = operation else { continue };
            let (mut found, mut expected) = (vec![0; data.len()], data.clone());
            self.read_padded(*offset, &mut found)?;
            operations[at + 1..].iter().for_each(|later| later.apply(*offset, &mut expected));
            if found != expected {
                return Err(io::Error::other("the disk has lost data after a failed sync"));
            }
        }
        Ok(())
    }

    /// Reads from the file itself, with zeros beyond its end.
    fn read_padded(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (stored, missing) = out.split_at_mut(distance(offset, self.file.len()?, out.len()));
        missing.fill(0);
        if stored.is_empty() { Ok(()) } else { Ok(self.file.read(offset, stored)?) }
    }
}

impl FileOperation {
    /// Applies the operation to a copy of the bytes from `start` on.
    fn apply(&self, start: u64, bytes: &mut [u8]) {
        let size = bytes.len();
        match self {
            Self::Write(offset, data) => {
                let from = &data[distance(*offset, start, data.len())..];
                let to = &mut bytes[distance(start, *offset, size)..];
                let shared = from.len().min(to.len());
                to[..shared].copy_from_slice(&from[..shared]);
            }
            Self::SetLength(length) => bytes[distance(start, *length, size)..].fill(0),
            Self::Sync => {}
        }
    }
}

/// Returns `to - from`, limited to the range from 0 to `max`.
fn distance(from: u64, to: u64, max: usize) -> usize {
    usize::try_from(to.saturating_sub(from)).map_or(max, |distance| distance.min(max))
}

impl StorageBackend for QueuedFile {
    fn len(&self) -> Result<u64, BackendError> {
        let queue = rt::lock(&self.queue);
        Ok(queue.operations.iter().fold(self.file.len()?, |length, operation| match operation {
            FileOperation::Write(offset, data) => length.max(offset + data.len() as u64),
            FileOperation::SetLength(new) => *new,
            FileOperation::Sync => length,
        }))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if !self.is_behind() {
            return self.file.read(offset, out);
        }
        if offset.saturating_add(out.len() as u64) > self.len()? {
            return Err(BackendError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        let queue = rt::lock(&self.queue);
        self.read_padded(offset, out)?;
        queue.operations.iter().for_each(|operation| operation.apply(offset, out));
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        Ok(self.push(FileOperation::SetLength(length))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.push(FileOperation::Sync)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.push(FileOperation::Write(offset, data.to_vec()))?)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    /// A disk that loses all writes, and fails syncs, on request.
    #[derive(Debug, Default)]
    struct LossyDisk {
        content: InMemoryBackend,
        loses_writes: AtomicBool,
        fails_syncs: AtomicBool,
    }

    impl StorageBackend for LossyDisk {
        fn len(&self) -> Result<u64, BackendError> {
            self.content.len()
        }
        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            StorageBackend::read(&self.content, offset, out)
        }
        fn set_len(&self, length: u64) -> Result<(), BackendError> {
            self.content.set_len(length)
        }
        fn sync_data(&self) -> Result<(), BackendError> {
            match self.fails_syncs.load(Ordering::SeqCst) {
                true => Err(BackendError::Io(io::ErrorKind::StorageFull.into())),
                false => Ok(()),
            }
        }
        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            match self.loses_writes.load(Ordering::SeqCst) {
                true => Ok(()),
                false => StorageBackend::write(&self.content, offset, data),
            }
        }
    }

    fn content(file: &dyn StorageBackend) -> io::Result<Vec<u8>> {
        let mut bytes = vec![9; distance(0, file.len()?, 100)];
        file.read(0, &mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn data_of_a_failed_sync_is_written_again_and_read_back() -> io::Result<()> {
        for keeps_losing in [false, true] {
            let disk = Arc::new(LossyDisk::default());
            let named = tempfile::NamedTempFile::new()?;
            let file = QueuedFile::new(named.path().to_owned(), Arc::<LossyDisk>::clone(&disk));
            disk.loses_writes.store(true, Ordering::SeqCst);
            disk.fails_syncs.store(true, Ordering::SeqCst);
            file.set_len(4)?;
            file.write(0, b"abcd")?;
            file.write(1, b"B")?;
            file.sync_data()?;
            file.set_len(3)?;
            file.set_len(6)?;
            file.write(4, b"ef")?;
            assert!(file.catch_up().is_err() && file.is_behind());
            assert_eq!(content(&file)?, b"aBc\0ef");
            assert_eq!(content(&*disk)?, [0; 4], "nothing overtakes a sync");

            disk.loses_writes.store(keeps_losing, Ordering::SeqCst);
            disk.fails_syncs.store(false, Ordering::SeqCst);
            assert_eq!((file.catch_up().is_err(), file.is_behind()), (keeps_losing, keeps_losing));
            assert_eq!(content(&*disk)? == b"aBc\0ef", !keeps_losing);
        }
        Ok(())
    }
}
