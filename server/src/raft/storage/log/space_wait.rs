//! Makes the log's threads wait while the disk is full. Meanwhile, the server behaves as if it were
//! cut off from the others: it neither leads, nor votes, nor accepts entries.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::queued_file::QueuedFile;
use crate::problems;
use crate::watched::ValueSender;

/// Pause between two attempts to write to a full disk.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Waits until the log's files have stored their queues.
pub(super) struct SpaceWait {
    /// Empty if the log is not on a real disk. Only the log's writer changes the list.
    files: ArcSwap<Vec<QueuedFile>>,
    pub(super) is_full: ValueSender<bool>,
    /// Held by the thread that makes the attempts.
    turn: Mutex<()>,
}

impl SpaceWait {
    pub(super) fn new(files: Vec<QueuedFile>) -> Self {
        let is_full = ValueSender::new(files.iter().any(QueuedFile::is_behind));
        Self { files: ArcSwap::from_pointee(files), is_full, turn: Mutex::default() }
    }

    /// Takes a file off the list. Its queue no longer reaches the disk.
    pub(super) fn remove_file(&self, path: &Path) -> Option<QueuedFile> {
        let mut files = Vec::clone(&self.files.load());
        let removed = files.remove(files.iter().position(|file| file.path == path)?);
        self.files.store(Arc::new(files));
        Some(removed)
    }

    pub(super) fn add_file(&self, file: QueuedFile) {
        let mut files = Vec::clone(&self.files.load());
        files.push(file);
        self.files.store(Arc::new(files));
    }

    /// Blocks until all syncs so far have reached the disk. Nothing may rely on them before.
    pub(super) fn until_stored(&self) -> io::Result<()> {
        let behind = || self.files.load().iter().find(|file| file.is_behind()).cloned();
        if behind().is_none() {
            return Ok(());
        }
        let _turn = rt::lock(&self.turn);
        let mut problem = problems::RAFT_DISK.handle();
        while let Some(file) = behind() {
            match file.catch_up() {
                Err(cause) if rt::disk::is_full(&cause) => {
                    self.is_full.set_if_new(true);
                    if problem.fail(&cause) {
                        tracing::error!(path = %file.path.display(), %cause,
                            "the disk is full: this server leaves Raft to the others and answers \
                             only stale reads until there is free space");
                    }
                    std::thread::sleep(RETRY_PAUSE);
                }
                result => result?,
            }
        }
        if problem.is_failing() {
            tracing::info!("the Raft log can be written again: this server takes part in Raft");
        }
        self.is_full.set_if_new(false);
        Ok(())
    }
}
