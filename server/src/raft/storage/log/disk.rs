//! Where the log is stored: in files, in memory or on a simulated disk.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use redb::BackendError;

use super::witness::WitnessMemory;
use crate::raft::storage::snapshot::files::FileSystem;

/// Where the log is stored.
#[derive(Debug, Clone)]
pub(crate) enum LogLocation {
    /// The log is stored in files under `raft/` in this data directory.
    Directory(PathBuf),
    /// The log is only stored in memory. It is lost when the process ends.
    Memory,
    /// The log is stored on a simulated disk.
    #[cfg_attr(
        not(any(test, feature = "sim")),
        expect(dead_code, reason = "made by tests and simulations")
    )]
    Simulated {
        /// Content of the redb file.
        backend: SharedBackend,
        /// Content of the journal.
        journal: SharedBackend,
        /// Content of the witness file, which stores the number of the last commit.
        witness: WitnessMemory,
        /// Delay of each commit.
        pace: CommitDelay,
        /// The other files, such as snapshots.
        files: Arc<dyn FileSystem>,
    },
}

/// The delay of each commit to a simulated disk. `None` means no delay.
#[derive(Clone, Default)]
pub(crate) struct CommitDelay(pub(crate) Option<Arc<dyn Fn() -> Duration + Send + Sync>>);

impl CommitDelay {
    /// Waits for the duration of one commit.
    pub(super) async fn commit(&self) {
        if let Some(takes) = &self.0 {
            tokio::time::sleep(takes()).await;
        }
    }
}

impl std::fmt::Debug for CommitDelay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CommitDelay")
    }
}

/// Storage for the content of a file: a real file, or memory that replaces it. The storage is
/// shared with the database that uses it, and outlives that database.
#[derive(Debug, Clone)]
pub(crate) struct SharedBackend(pub(crate) Arc<dyn redb::StorageBackend>);

impl redb::StorageBackend for SharedBackend {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}
