//! The task that writes a server's undo files and default snapshots, gets missing ones, and deletes them again.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use model::undo::{DAY_MS, UndoEventV1};
use rt::Clock;
use rt::problems::ProblemHandle;
use state::State;
use tokio::time::Instant;

use super::copier::{CopyRound, FileCopier};
use super::folder::UndoFolder;
use super::retention::{FileKind, KeptFile, RetentionRules};
use crate::backups::{self, ArchiveName, on_disk};
use crate::config::Config;
use crate::consensus::Consensus;
use crate::peers::Peers;
use crate::problems;
use crate::unsaved_data::UnsavedData;

/// Time between two looks at the files and at the free space.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Time between two default snapshots, unless a schedule is configured.
const HOUR_MS: u64 = DAY_MS / 24;
/// Pause after a snapshot that could not be saved.
const RETRY_PAUSE: Duration = Duration::from_secs(600);
/// Number of events whose data a server without a data directory keeps in memory.
const IN_MEMORY_MAX: usize = 16;

struct FileKeeper {
    config: Arc<Config>,
    consensus: Arc<dyn Consensus>,
    clock: Clock,
    copier: FileCopier,
    /// The earliest time for the next default snapshot.
    retry_at: Instant,
    /// Why the last file could not be saved.
    problem: ProblemHandle,
}

/// Runs as long as the server.
pub(crate) async fn run(
    config: Arc<Config>,
    consensus: Arc<dyn Consensus>,
    peers: Arc<dyn Peers>,
    clock: Clock,
) {
    let Some(unsaved) = consensus.unsaved_data() else { return };
    let retry_at = clock.now();
    let problem = problems::UNDO_FILES.handle();
    let copier = FileCopier::new(peers);
    let mut keeper =
        FileKeeper { config, consensus: Arc::clone(&consensus), clock, copier, retry_at, problem };

    loop {
        if keeper.config.data_dir.is_none() {
            keeper.forget_old_data(unsaved);
        } else if keeper.consensus.ready() {
            while keeper.round(unsaved).await {}
        }

        tokio::select! {
            biased;
            () = unsaved.added() => {}
            () = rt::sleep_until_tick(LOOK_EVERY) => {}
        }
    }
}

impl FileKeeper {
    fn folder(&self) -> UndoFolder {
        UndoFolder::new(&self.config, self.consensus.lineage_id())
    }

    fn is_wanted(&self, event: &UndoEventV1) -> bool {
        let is_listed = self.consensus.state().undo().filed_events().any(|filed| filed == event);
        is_listed && self.config.undo.replicated.is_enabled
    }

    fn forget_old_data(&self, unsaved: &UnsavedData) {
        for (age, event) in unsaved.events().iter().rev().enumerate() {
            if age >= IN_MEMORY_MAX || !self.is_wanted(event) {
                unsaved.remove(event.index);
            }
        }
    }

    /// Returns whether another round should follow at once.
    async fn round(&mut self, unsaved: &UnsavedData) -> bool {
        for event in unsaved.events() {
            if let Err(error) = self.save_undo_file(unsaved, &event).await {
                self.problem.fail(&error);
                tracing::warn!(index = %event.index, %error,
                    "cannot save an undo file, so this server cannot take that change back; free up \
                     disk space, or raise undo.disk_max_bytes");
            }
            let data = unsaved.remove(event.index);
            _ = rt::spawn_blocking(move || drop(data)).await;
        }

        let files = self.delete_surplus().await;
        if let Err(error) = self.save_snapshot_if_due(&files).await {
            self.retry_at = self.clock.now() + RETRY_PAUSE;
            self.problem.fail(&error);
            tracing::warn!(%error,
                "cannot save a default snapshot; free up disk space, or raise undo.disk_max_bytes; \
                 retrying in ten minutes");
        }
        self.copy_missing_file(unsaved, &files).await
    }

    async fn copy_missing_file(&mut self, unsaved: &UnsavedData, files: &[KeptFile]) -> bool {
        let state = self.consensus.state();
        let listed = state.undo().filed_events().filter(|event| unsaved.get(event.index).is_none());
        let listed = listed.cloned().collect();
        drop(state);

        let (_, servers) = self.consensus.configuration();
        let others = servers.iter().filter(|server| server.id != self.config.node_id);
        let servers = others.filter_map(|server| server.address.parse().ok()).collect();

        let round =
            CopyRound { folder: self.folder(), files, listed, servers, now: self.clock.now() };
        !self.consensus.has_other_lineage() && self.copier.copy_one(round).await
    }

    async fn save_undo_file(
        &mut self,
        unsaved: &UnsavedData,
        event: &UndoEventV1,
    ) -> Result<(), String> {
        // A server that starts applies the entries since its last snapshot again.
        let Some(data) = unsaved.get(event.index).filter(|_| self.is_wanted(event)) else {
            return Ok(());
        };

        let state = on_disk(move || Ok(data.to_state())).await?;
        self.save(FileKind::Undo(event.kind), ArchiveName::of_event(event), &state).await
    }

    async fn save_snapshot_if_due(&mut self, files: &[KeptFile]) -> Result<(), String> {
        let interval_ms = if self.config.snapshot_schedule.is_some() { DAY_MS } else { HOUR_MS };
        let now_ms = self.clock.wall_ms();
        // A clock that was set back must not stop the snapshots.
        let is_recent = |file: &KeptFile| {
            file.kind == FileKind::DEFAULT_SNAPSHOT
                && file.name.wall_ms.abs_diff(now_ms) < interval_ms
        };
        let state = self.consensus.state();
        let is_due = self.folder().bytes_max > 0
            && self.clock.now() >= self.retry_at
            && !files.iter().any(is_recent)
            && !self.consensus.has_other_lineage()
            && !backups::is_empty(&state);
        if !is_due {
            return Ok(());
        }

        // This test is cheap, so it needs no pause, and the problem ends as soon as there is space.
        let folder = self.folder();
        if on_disk(move || folder.missing_bytes()).await? > 0 {
            if self.problem.fail("the disk is nearly full") {
                tracing::warn!("cannot save default snapshots while the disk is nearly full");
            }
            return Ok(());
        }

        let name = ArchiveName { wall_ms: now_ms, index: state.applied().0 };
        self.save(FileKind::DEFAULT_SNAPSHOT, name, &state).await
    }

    /// Writes a file, unless it exists.
    async fn save(
        &mut self,
        kind: FileKind,
        name: ArchiveName,
        state: &State,
    ) -> Result<(), String> {
        let folder = self.folder();
        let prepare = move || {
            let path = folder.prepare(kind)?.map(|place| place.join(name.text()));
            Ok(path.filter(|path| !path.exists()).zip(Some(folder.room(kind)?)))
        };
        let Some((path, room)) = on_disk(prepare).await? else { return Ok(()) };
        let archive = self.consensus.archive_of(state, &self.config.datacenter);
        let bytes =
            backups::write(&path, archive.map_err(|error| error.to_string())?, room).await?;

        self.problem.succeed();
        tracing::debug!(path = %path.display(), bytes, "saved a file for undo");
        Ok(())
    }

    /// Returns the files that remain.
    async fn delete_surplus(&self) -> Vec<KeptFile> {
        let folder = self.folder();
        let now_ms = self.clock.wall_ms();
        let state = self.consensus.state();
        let erased = state.undo().erased();
        let listed: Vec<_> = state.undo().filed_events().map(ArchiveName::of_event).collect();
        drop(state);

        let delete = move || {
            let missing_bytes = folder.missing_bytes().unwrap_or(0);
            let rules = RetentionRules {
                now_ms,
                bytes_max: folder.bytes_max,
                erased,
                listed: &listed,
                missing_bytes,
            };
            for file in rules.surplus(&folder.list()) {
                if let Err(error) = fs::remove_file(&file.path) {
                    tracing::debug!(path = %file.path.display(), %error,
                        "cannot delete a file for undo; retrying");
                }
            }
            folder.list()
        };
        rt::spawn_blocking(delete).await.unwrap_or_default()
    }
}
