//! The storage of a simulated server.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use rt::host::SimHost;
use rt::{Clock, Tasks};

use super::{
    FileSystem, INLINE, RaftEnvironment, RaftTransport, SharedBackend, StorageFaultHandler,
    WitnessMemory, disk,
};
use crate::raft::{Raft, RaftConfig, StartError};

/// Function that is called before each write to the witness file, which stores the number of the
/// last commit. The argument is the new content of the file. If the function returns an error, the
/// write is rejected.
pub type WitnessHook = dyn Fn(&[u8; 32]) -> io::Result<()> + Send + Sync;

/// A simulated disk, as one run of a server sees it.
#[derive(Clone)]
pub struct SimDisk {
    /// The log file and its journal.
    pub log: [Arc<dyn redb::StorageBackend>; 2],
    /// Content of the file `commit-seq`, which stores the number of the last commit. `None` if the
    /// log is new.
    pub witness: Option<[u8; 32]>,
    /// Called before each write to the file `commit-seq`.
    pub on_witness: Arc<WitnessHook>,
    /// Returns how long the next commit takes.
    pub pace: Arc<dyn Fn() -> Duration + Send + Sync>,
    /// The file system for snapshots, with absolute paths.
    pub files: Arc<dyn FileSystem>,
    /// A real directory, in which archives are assembled.
    pub data_dir: std::path::PathBuf,
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimDisk")
    }
}

/// The storage of a server that [`crate::start()`] starts in a simulated process. It is the
/// `storage` of that process's [`rt::host::SimMachine`].
#[derive(Clone)]
pub struct SimStorage {
    /// The disk.
    pub disk: SimDisk,
    /// Called when storage fails. In production, the process would end at this point.
    pub on_fault: Arc<dyn Fn(&str) + Send + Sync>,
}

impl SimStorage {
    pub(crate) fn of_this_process() -> Option<Self> {
        SimHost::current()?.machine()?.storage.as_ref()?.downcast_ref().cloned()
    }

    /// Starts Raft on this storage, without threads of its own.
    pub(crate) async fn start_raft(
        self,
        config: RaftConfig,
        transport: Arc<dyn RaftTransport>,
        clock: Clock,
        tasks: &Tasks,
    ) -> Result<Arc<Raft>, StartError> {
        let Self { disk: from, on_fault } = self;
        let witness = WitnessMemory::new(from.witness, from.on_witness);
        let parts = RaftEnvironment {
            transport,
            disk: disk(from.log.map(SharedBackend), witness, from.pace, from.files),
            stepping: INLINE,
            on_fault: StorageFaultHandler::new(move |what, place, _| {
                on_fault(&format!("{place}: {what}"))
            }),
        };
        let raft_config = RaftConfig { data_dir: Some(from.data_dir), ..config };
        Raft::assemble(raft_config, parts, clock, tasks).await
    }
}
