//! The state machine that openraft drives, and the published state that the rest of the server
//! reads. Module `batch` applies the entries.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::ArcSwap;
use futures_util::{FutureExt as _, Stream, TryStreamExt as _};
use net::LINEAGE_STATE_VERSION;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend};
use state::{State, WatchRegistry};

use super::apply_thread::ApplyThread;
use super::checkpoint::{RecentStateHashes, StateHashPoint};
use super::log::{LogHandle, ThreadMode};
use super::snapshot::{SnapshotStore, StoredSnapshot};
use super::wakes::WakeQueue;
use super::{batch, long_commands};
use crate::planted::{Bug, planted};
use crate::raft::lineage::{LineageRecordV1, StoredLineageV1};
use crate::raft::types::{
    Entry, LogId, RaftMembership, SnapshotMeta, StoredMembership, TypeConfig, entry_bytes,
    raised_version,
};
use crate::tree_captures::TreeCaptures;
use crate::unsaved_data::UnsavedData;
use crate::watched::{ValueReceiver, ValueSender};

/// Maximum number of entries that are applied before the new state is published.
const BATCH_ENTRIES: usize = 1_024;

/// The published state, which the rest of the server reads.
pub(crate) struct PublishedState {
    pub(super) state: ArcSwap<State>,
    registry: Arc<WatchRegistry>,
    pub(super) applied: ValueSender<Option<LogId>>,
    pub(super) epoch: ValueSender<u64>,
    checkpoints: Mutex<RecentStateHashes>,
    pub(super) wakes: WakeQueue,
    pub(crate) captures: TreeCaptures,
    pub(crate) unsaved: UnsavedData,
    stepping: ThreadMode,
}

impl PublishedState {
    /// Wakes blocking queries after changes, for as long as the server runs.
    pub(in crate::raft) async fn wake(self: Arc<Self>) {
        self.wakes.run(&self.registry).await;
    }

    /// Returns the newest published state.
    pub(crate) fn state(&self) -> Arc<State> {
        self.state.load_full()
    }

    /// Calls `read` with the newest state, without counting a reference to it.
    pub(crate) fn with_state(&self, read: &mut dyn FnMut(&State)) {
        read(&self.state.load());
    }

    /// Returns the registry of blocking queries.
    pub(crate) fn registry(&self) -> &Arc<WatchRegistry> {
        &self.registry
    }

    /// Returns the id of the last applied entry.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied.get()
    }

    /// Watches the epoch of the state, which is the number of restored archives. A new epoch means
    /// that the tables were replaced.
    pub(crate) fn watch_epoch(&self) -> ValueReceiver<u64> {
        self.epoch.watch()
    }

    /// Returns the hashes of the state at the latest checkpoints, oldest first.
    pub(crate) fn checkpoints(&self) -> Vec<StateHashPoint> {
        self.lock_checkpoints().list()
    }

    /// Returns the hash of the state at the checkpoint with this index, if there is one.
    pub(crate) fn checkpoint_at(&self, index: u64) -> Option<u64> {
        self.lock_checkpoints().at(index)
    }

    /// Records the hash of the published state, unless there is a checkpoint at its index or a later one.
    pub(in crate::raft) fn note_current_checkpoint(&self) {
        let state = self.state();
        let index = state.log_position(state.applied()).0;
        let mut checkpoints = self.lock_checkpoints();
        if checkpoints.list().last().is_none_or(|newest| newest.index < index) {
            checkpoints.note(index, state.hash());
        }
    }

    pub(super) fn lock_checkpoints(&self) -> MutexGuard<'_, RecentStateHashes> {
        rt::lock(&self.checkpoints)
    }

    /// Frees a state on a thread of its own. After a restore, that frees whole tables, for which the next
    /// writes need not wait.
    pub(super) fn free_in_background(&self, state: Option<Arc<State>>) {
        if self.stepping == ThreadMode::Threads {
            // If the thread cannot start, the state is freed here.
            _ = std::thread::Builder::new().name("raft-free".to_owned()).spawn(|| drop(state));
        }
    }

    /// Watches the last applied entry. It changes with each batch of applied entries.
    pub(crate) fn watch_applied(&self) -> ValueReceiver<Option<LogId>> {
        self.applied.watch()
    }
}

/// The state machine that openraft drives.
pub(crate) struct StateMachine {
    state: State,
    applied: Option<LogId>,
    membership: StoredMembership,
    published: Arc<PublishedState>,
    snapshots: SnapshotStore,
    log: LogHandle,
    stepping: ThreadMode,
    apply_thread: ApplyThread,
    /// The state before the last batch of entries was applied. Only set if the simulator must find
    /// the deliberate bug [`Bug::SnapshotWithoutLast`].
    before: Option<State>,
}

impl StateMachine {
    /// Creates the state machine from the newest snapshot. Without a snapshot, the state is empty.
    pub(crate) fn new(
        snapshots: SnapshotStore,
        loaded: Option<(SnapshotMeta, State)>,
        log: LogHandle,
        stepping: ThreadMode,
    ) -> (Self, Arc<PublishedState>) {
        let (meta, state) = loaded.unwrap_or_default();
        note_snapshot(&log, &meta);
        let published = Arc::new(PublishedState {
            captures: TreeCaptures::default(),
            unsaved: UnsavedData::default(),
            state: ArcSwap::from_pointee(state.clone()),
            registry: Arc::default(),
            applied: ValueSender::new(meta.last_log_id),
            epoch: ValueSender::new(state.epoch()),
            checkpoints: Mutex::default(),
            wakes: WakeQueue::default(),
            stepping,
        });
        let machine = Self {
            before: None,
            state,
            applied: meta.last_log_id,
            membership: meta.last_membership,
            published: Arc::clone(&published),
            snapshots,
            log,
            stepping,
            apply_thread: ApplyThread::new(stepping),
        };
        machine.note_checkpoint();
        (machine, published)
    }

    /// Returns the last applied entry and the Raft configuration at that point.
    pub(in crate::raft) fn reached(&self) -> (Option<LogId>, &StoredMembership) {
        (self.applied, &self.membership)
    }

    /// Replaces the Raft configuration, as if the last applied entry had contained the new one.
    pub(in crate::raft) fn replace_membership(&mut self, membership: RaftMembership) {
        self.membership = StoredMembership::new(self.applied, membership);
    }

    /// Records the current hash of the state as a checkpoint. Called when a snapshot is taken,
    /// loaded or installed, so that servers that have the same snapshot can be compared.
    fn note_checkpoint(&self) {
        if let Some(applied) = self.applied {
            self.published.lock_checkpoints().note(applied.index, self.state.hash());
        }
    }

    /// Replaces the state with a faulty one, for tests. A software defect or a memory error could
    /// have a similar effect.
    #[cfg(test)]
    pub(crate) fn corrupt_state(&mut self) {
        use model::LogIndex;

        let stray = crate::endpoint::fake::envelope(model::command::Command::TickV1);
        self.state = State::default();
        state::apply(&mut self.state, &[(LogIndex(self.applied.map_or(0, |id| id.index)), stray)]);
    }

    /// Returns the cluster's first lineage, if this entry raises the state version to one that has ids,
    /// and this server has none yet.
    fn lineage_beginning_at(&self, entry: &Entry) -> Option<LineageRecordV1> {
        let EntryPayload::Normal(command) = &entry.payload else { return None };
        let is_first = self.state.version() < LINEAGE_STATE_VERSION
            && raised_version(entry) >= Some(LINEAGE_STATE_VERSION)
            && self.log.lineage().own.is_none();
        is_first.then(|| LineageRecordV1::first(entry.log_id.index, &command.0))
    }

    fn note_terms(&self, entries: &[EntryResponder<TypeConfig>]) {
        let terms = &mut self.log.terms().applied;
        for (entry, _) in entries {
            let command = match &entry.payload {
                EntryPayload::Normal(command) => Some(&command.0[..]),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };
            terms.on_entry(entry.log_id, command);
        }
    }

    /// Applies entries. If that takes long, another thread does the work.
    async fn apply_entries(&mut self, entries: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let first = entries.iter().find_map(|(entry, _)| self.lineage_beginning_at(entry));
        if first.is_some() {
            self.log.store_lineage(StoredLineageV1::of(first)).await?;
        }

        self.note_terms(&entries);
        let mut bytes = 0;
        for (entry, _) in &entries {
            self.applied = Some(entry.log_id);
            bytes += entry_bytes(entry);
            if let EntryPayload::Membership(membership) = &entry.payload {
                self.membership = StoredMembership::new(self.applied, membership.clone());
            }
        }
        if planted(Bug::SnapshotWithoutLast) {
            self.before = Some(self.state.clone());
        }
        let batches = batch::divide(entries);
        let commands = batches.iter().flat_map(|batch| &batch.commands);
        if !long_commands::takes_long(commands, bytes, &self.state) {
            batches.into_iter().for_each(|batch| batch.finish(&mut self.state, &self.published));
            return Ok(());
        }
        // `self.state` stays empty if this function fails or is cancelled. In both cases, openraft
        // has stopped, and does not use it again.
        let (mut state, published) = (std::mem::take(&mut self.state), Arc::clone(&self.published));
        let work = move || {
            batches.into_iter().for_each(|batch| batch.finish(&mut state, &published));
            state
        };
        self.state = self.apply_thread.run(work).await?;
        Ok(())
    }
}

/// Records how long it has taken to load a snapshot.
pub(super) fn note_restore(took: std::time::Duration) {
    metrics::gauge!("raft.fsm.lastRestoreDuration").set(took.as_secs_f64() * 1_000.0);
}

fn note_snapshot(log: &LogHandle, meta: &SnapshotMeta) {
    if let Some(last) = meta.last_log_id {
        log.terms().applied.on_snapshot(last);
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = StoredSnapshot;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(first) = entries.try_next().await? {
            let mut batch = vec![first];
            while batch.len() < BATCH_ENTRIES
                && let Some(next) = entries.try_next().now_or_never()
            {
                match next? {
                    Some(next) => batch.push(next),
                    None => break,
                }
            }
            self.apply_entries(batch).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        // No start replays the entries of this snapshot again. The log's writer reports a failure.
        _ = self.log.store_terms().await;
        self.note_checkpoint();
        SnapshotWriter {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            state: Some(self.before.as_ref().unwrap_or(&self.state).clone()),
            snapshots: self.snapshots.clone(),
            stepping: self.stepping,
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        stored: StoredSnapshot,
    ) -> io::Result<()> {
        // openraft has truncated log entries that contradict the snapshot, but the writer may not
        // have deleted them on disk yet. Wait for this deletion. Otherwise a power failure could
        // leave both the entries and the snapshot on disk, and the next start would reject such a
        // log.
        self.log.sync().await?;
        let (snapshots, mode) = (self.snapshots.clone(), self.stepping);
        let began = tokio::time::Instant::now();
        let install = move || snapshots.install_when_possible(&stored, mode);
        let state = off_runtime(mode, "raft-install", install).await?.map_err(io::Error::other)?;
        note_restore(began.elapsed());
        metrics::histogram!("raft.rpc.installSnapshot").record(began.elapsed());
        let replaced = std::mem::replace(&mut self.state, state);
        note_snapshot(&self.log, meta);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.published.lock_checkpoints().clear();
        self.note_checkpoint();
        let unpublished = self.published.state.swap(Arc::new(self.state.clone()));
        self.published.wakes.replaced();
        self.published.epoch.set(self.state.epoch());
        self.published.applied.set(self.applied);
        // This frees the memory of a whole state.
        self.apply_thread.run(|| drop((replaced, unpublished))).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<TypeConfig, StoredSnapshot>>> {
        let current = self.snapshots.current();
        Ok(current.map(|stored| Snapshot { meta: stored.meta.clone(), snapshot: stored }))
    }
}

/// Writes the state to a snapshot. The state is a clone from the time when the snapshot was
/// requested, so entries can be applied meanwhile.
pub(crate) struct SnapshotWriter {
    meta: SnapshotMeta,
    /// `None` after `build_snapshot` was called.
    state: Option<State>,
    snapshots: SnapshotStore,
    stepping: ThreadMode,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotWriter {
    type SnapshotData = StoredSnapshot;

    async fn build_snapshot(
        &mut self,
    ) -> io::Result<openraft::alias::SnapshotOf<TypeConfig, StoredSnapshot>> {
        // The thread that writes the snapshot must also drop the state. This frees all rows that
        // were replaced or deleted in the meantime, which takes long if there are many.
        let Some(state) = self.state.take() else {
            return Err(io::Error::other("this snapshot was written already"));
        };
        let (snapshots, meta, mode) = (self.snapshots.clone(), self.meta.clone(), self.stepping);
        let dump = move || snapshots.dump_when_possible(&meta, &state, mode);
        let stored = off_runtime(mode, "raft-snapshot", dump).await?.map_err(io::Error::other)?;
        Ok(Snapshot { meta: stored.meta.clone(), snapshot: stored })
    }
}

/// Runs CPU-intensive work on a separate thread. In a simulation, runs it directly.
pub(crate) async fn off_runtime<T: Send + 'static>(
    stepping: ThreadMode,
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if stepping == ThreadMode::Inline {
        #[cfg(feature = "sim")]
        return Ok(crate::raft::sim::stepped(work).await);
        #[cfg(not(feature = "sim"))]
        return Ok(work());
    }
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        rt::fatal_on_panic(name, move || {
            let _ = done.send(work());
        });
    })?;
    result.await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::log_id;

    #[tokio::test]
    async fn the_thread_that_writes_a_snapshot_also_drops_its_state() {
        let (snapshots, _) = SnapshotStore::open(None).expect("in memory");
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(1, 1)),
            last_membership: StoredMembership::default(),
        };
        let (state, stepping) = (Some(State::default()), ThreadMode::Threads);
        let mut builder = SnapshotWriter { meta, state, snapshots, stepping };
        let written = builder.build_snapshot().await.expect("written");
        assert_eq!(written.meta.last_log_id, Some(log_id(1, 1)));
        assert!(builder.state.is_none());
        assert!(builder.build_snapshot().await.is_err(), "there is nothing left to write");
    }
}
