//! Receives a snapshot. If the transfer is interrupted, the received bytes are kept, and the next
//! transfer of the same snapshot continues after them.

use std::io::{self, BufReader, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use super::files::{FileSystem, WritableFile};
use super::format::{self, SnapshotError, SnapshotOutline, SnapshotSource};
use super::store::{BUFFER_BYTES, SnapshotDirGuard, io_error};
use crate::raft::types::SnapshotMeta;

/// The sender's description of a snapshot. Snapshots with equal descriptions have the same bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotAnnouncement {
    pub(crate) meta: SnapshotMeta,
    /// Size of the file.
    pub(crate) bytes: u64,
    pub(crate) outline: SnapshotOutline,
}

/// A snapshot that is being received. If it is dropped before it is complete, the received bytes
/// stay in `kept` for the next transfer.
pub(crate) struct IncomingSnapshot {
    /// The part of the snapshot received so far. `None` once the snapshot is complete or an error
    /// has occurred.
    part: Option<PartialSnapshot>,
    kept: InterruptedSnapshot,
}

/// The received part of a snapshot.
pub(super) struct PartialSnapshot {
    pub(super) announced: SnapshotAnnouncement,
    pub(super) sink: SnapshotSink,
    pub(super) left: u64,
    pub(super) path: PathBuf,
    pub(super) claim: Option<Arc<SnapshotDirGuard>>,
}

pub(super) enum SnapshotSink {
    File { files: Arc<dyn FileSystem>, file: Box<dyn WritableFile>, directory: PathBuf },
    Memory(Vec<u8>),
}

/// The received part of a snapshot whose transfer was interrupted. At most one such part is kept.
pub(super) type InterruptedSnapshot = Arc<Mutex<Option<KeptSnapshotPart>>>;

pub(super) struct KeptSnapshotPart {
    part: PartialSnapshot,
    /// Whether [`age`] was called since this part was kept. If so, the next call discards the part.
    passed: bool,
}

/// Takes the kept part if it belongs to the announced snapshot. Discards the part if it belongs to
/// another one.
pub(super) fn take(
    slot: &InterruptedSnapshot,
    announced: &SnapshotAnnouncement,
) -> Option<PartialSnapshot> {
    let kept = rt::lock(slot).take()?;
    (kept.part.announced == *announced).then_some(kept.part)
}

/// Discards the kept part if it belongs to a snapshot before this one.
pub(super) fn discard_older(slot: &InterruptedSnapshot, newest: &SnapshotMeta) {
    let is_older =
        |kept: &mut KeptSnapshotPart| kept.part.announced.meta.last_log_id < newest.last_log_id;
    let older = rt::lock(slot).take_if(is_older);
    // Drop the part after unlocking, because dropping it closes a file.
    drop(older);
}

/// Discards the kept part if it was already there at the previous call. Periodic calls therefore
/// remove the data of transfers that are not resumed.
pub(super) fn age(slot: &InterruptedSnapshot) {
    let given_up = {
        let mut slot = rt::lock(slot);
        match &mut *slot {
            Some(kept) if !kept.passed => {
                kept.passed = true;
                None
            }
            _ => slot.take(),
        }
    };
    // Drop the part after unlocking, because dropping it closes a file.
    drop(given_up);
}

impl PartialSnapshot {
    /// Cuts the received data back to its last complete block. A transfer can only be resumed after
    /// a verified block.
    pub(super) fn trim(mut self) -> Result<Self, SnapshotError> {
        let came = self.announced.bytes.saturating_sub(self.left);
        let whole = match &mut self.sink {
            SnapshotSink::Memory(bytes) => {
                let source =
                    SnapshotSource { bytes: io::Cursor::new(&bytes[..]), path: self.path.clone() };
                let whole = format::whole_bytes(source, came)?;
                bytes.truncate(usize::try_from(whole).unwrap_or(usize::MAX));
                whole
            }
            SnapshotSink::File { files, file, .. } => {
                let bytes = files.open(&self.path).map_err(io_error("read", &self.path))?;
                let bytes = BufReader::with_capacity(BUFFER_BYTES, bytes);
                let whole =
                    format::whole_bytes(SnapshotSource { bytes, path: self.path.clone() }, came)?;
                file.set_len(whole).map_err(io_error("cut", &self.path))?;
                file.seek(SeekFrom::Start(whole)).map_err(io_error("write", &self.path))?;
                whole
            }
        };
        self.left = self.announced.bytes.saturating_sub(whole);
        Ok(self)
    }
}

impl IncomingSnapshot {
    pub(super) fn new(part: PartialSnapshot, kept: &InterruptedSnapshot) -> Self {
        Self { part: Some(part), kept: Arc::clone(kept) }
    }

    /// Returns the number of bytes received so far.
    pub(crate) fn held(&self) -> u64 {
        self.part.as_ref().map_or(0, |part| part.announced.bytes.saturating_sub(part.left))
    }

    /// Writes the next received bytes. After an error, none of the received bytes are kept.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        let Some(mut part) = self.part.take() else {
            let what = "an earlier part of its transfer has failed".to_owned();
            return Err(SnapshotError::Damaged { path: PathBuf::from("incoming"), what });
        };
        let Some(left) = part.left.checked_sub(bytes.len() as u64) else {
            let what = "more bytes were received than announced".to_owned();
            return Err(SnapshotError::Damaged { path: part.path, what });
        };
        match &mut part.sink {
            SnapshotSink::Memory(all) => all.extend_from_slice(bytes),
            SnapshotSink::File { file, .. } => {
                file.write_all(bytes).map_err(io_error("write", &part.path))?;
            }
        }
        part.left = left;
        self.part = Some(part);
        Ok(())
    }

    /// Returns the snapshot if it is complete. Otherwise the received bytes are kept for the next
    /// transfer.
    pub(super) fn whole(mut self) -> Result<PartialSnapshot, SnapshotError> {
        match self.part.take() {
            Some(part) if part.left == 0 => Ok(part),
            part => {
                let left = part.as_ref().map_or(0, |part| part.left);
                let path = part.as_ref().map_or_else(PathBuf::new, |part| part.path.clone());
                self.part = part;
                let what = format!("{left} bytes are missing");
                Err(SnapshotError::Damaged { path, what })
            }
        }
    }
}

impl Drop for IncomingSnapshot {
    /// Keeps the received bytes for the next transfer, without doing any I/O. At most one part is
    /// kept. The file of the previous part is removed when the next snapshot begins.
    fn drop(&mut self) {
        let came = self.held();
        if let Some(part) = self.part.take().filter(|_| came > 0) {
            let former = rt::lock(&self.kept).replace(KeptSnapshotPart { part, passed: false });
            // Drop the previous part after unlocking, because dropping it closes a file.
            drop(former);
        }
    }
}
