//! Raft's side of a simulation: its runtime, its threads, and the parts that [`crate::sim`] needs.

mod runtime;
mod steps;
mod storage;

use std::sync::Arc;
use std::time::Duration;

pub(super) use self::runtime::DriftingRuntime;
pub use self::steps::step;
pub(super) use self::steps::stepped;
pub use self::storage::{SimDisk, SimStorage, WitnessHook};
pub(crate) use super::RaftEnvironment;
pub(crate) use super::fault::StorageFaultHandler;
pub(crate) use super::metrics::{RaftMetrics, look};
pub use super::replication::transport::RaftTransport;
use super::storage::log::{CommitDelay, LogLocation, ThreadMode};
pub(crate) use super::storage::log::{SharedBackend, WitnessMemory};
pub use super::storage::snapshot::files::{FileSystem, ReadableFile, WritableFile};
pub(crate) use super::types::{LogId, Runtime};

/// Runs everything on the caller's async runtime, without extra threads.
pub(crate) const INLINE: ThreadMode = ThreadMode::Inline;

/// Returns a simulated disk.
pub(crate) fn disk(
    [backend, journal]: [SharedBackend; 2],
    witness: WitnessMemory,
    pace: Arc<dyn Fn() -> Duration + Send + Sync>,
    files: Arc<dyn FileSystem>,
) -> LogLocation {
    LogLocation::Simulated { backend, journal, witness, pace: CommitDelay(Some(pace)), files }
}
