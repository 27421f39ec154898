//! Opens the storage of a server at its start: the log, the newest snapshot and the state machine.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::NodeId;
use rt::Tasks;

use super::log::{LogHandle, LogLocation, LogStore, ThreadMode, raft_directory};
use super::machine::{PublishedState, StateMachine, note_restore};
use super::snapshot::SnapshotStore;
use crate::raft::fault::{StartError, StorageFaultHandler};
use crate::raft::types::LogId;

/// The opened storage. openraft's core takes `store` and `machine`.
pub(in crate::raft) struct OpenedStorage {
    pub(in crate::raft) store: LogStore,
    pub(in crate::raft) log: LogHandle,
    pub(in crate::raft) snapshots: SnapshotStore,
    pub(in crate::raft) machine: StateMachine,
    pub(in crate::raft) published: Arc<PublishedState>,
}

/// Opens the storage of the server `owner`. Creates the storage if it does not exist.
pub(in crate::raft) fn open_storage(
    disk: LogLocation,
    data_dir: Option<&Path>,
    owner: NodeId,
    stepping: ThreadMode,
    on_fault: StorageFaultHandler,
    tasks: &Tasks,
) -> Result<OpenedStorage, StartError> {
    let simulated = match &disk {
        LogLocation::Simulated { files, .. } => Some(Arc::clone(files)),
        LogLocation::Directory(_) | LogLocation::Memory => None,
    };
    let (store, log) = LogStore::open(disk, owner, stepping, on_fault, tasks)?;
    let began = tokio::time::Instant::now();
    let (snapshots, loaded) = match simulated {
        Some(files) => SnapshotStore::open_on(files, PathBuf::from("/snapshots"))?,
        None => SnapshotStore::open(data_dir)?,
    };
    note_restore(began.elapsed());
    let covered = loaded.as_ref().and_then(|(meta, _)| meta.last_log_id);
    must_meet(log.bounds().last_purged_log_id, covered, data_dir)?;
    let (machine, published) = StateMachine::new(snapshots.clone(), loaded, log.clone(), stepping);
    Ok(OpenedStorage { store, log, snapshots, machine, published })
}

/// Fails if entries are missing between the newest snapshot and the first entry of the log.
/// openraft does not check this, and would start from a state that lacks the effect of these
/// entries.
pub(in crate::raft) fn must_meet(
    purged: Option<LogId>,
    covered: Option<LogId>,
    data_dir: Option<&Path>,
) -> Result<(), StartError> {
    match purged.filter(|purged| covered.is_none_or(|id| id.index < purged.index)) {
        None => Ok(()),
        Some(purged) => {
            let place = data_dir.map_or_else(|| PathBuf::from("snapshots"), raft_directory);
            let what =
                format!("no snapshot covers log entry {}, the last purged one", purged.index);
            Err(StartError::damaged(&place.join("snapshots"), what))
        }
    }
}
