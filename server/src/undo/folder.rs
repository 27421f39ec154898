//! The names and places of the files for undo. All functions block the thread.
//!
//! `undo/` in the data directory has a folder for each kind of undo file. Its folder `snapshots` has one
//! for each cluster that has used the directory, named by the id of the cluster's lineage.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use model::LogIndex;
use model::undo::{SavedFile, SavedSnapshot, ServerFiles, SnapshotOrigin, UndoKindV1};
use net::LineageId;

use super::retention::{FileKind, KeptFile};
use crate::backups::{self, ArchiveName};
use crate::config::Config;

/// The least space in bytes that these files leave free, unless that is over a third of the disk.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// The files of one server.
#[derive(Debug, Clone)]
pub(crate) struct UndoFolder {
    data_dir: Option<PathBuf>,
    /// The folder of `snapshot_schedule`.
    configured: Option<PathBuf>,
    cluster: Option<LineageId>,
    /// 0 if undo is off.
    pub(super) bytes_max: u64,
    reserve_bytes: u64,
}

impl UndoFolder {
    pub(crate) fn new(config: &Config, cluster: Option<LineageId>) -> Self {
        let undo = &config.undo;
        Self {
            data_dir: config.data_dir.clone(),
            configured: config.snapshot_schedule.as_ref().map(|schedule| schedule.path.clone()),
            cluster,
            bytes_max: if undo.replicated.is_enabled { undo.disk_bytes_max } else { 0 },
            reserve_bytes: config.disk_reserve_bytes,
        }
    }

    /// Returns the folder into which this server writes files of a kind.
    fn of_kind(&self, kind: FileKind) -> Option<PathBuf> {
        match kind {
            FileKind::Undo(kind) => Some(self.data_dir.as_ref()?.join("undo").join(kind.name())),
            FileKind::Snapshot(_) => Some(self.snapshots()?.join(self.cluster?.to_string())),
        }
    }

    /// Creates the folder for files of a kind, removes incomplete files from it, and returns it.
    pub(super) fn prepare(&self, kind: FileKind) -> io::Result<Option<PathBuf>> {
        let Some(place) = self.of_kind(kind) else { return Ok(None) };
        rt::os::create_private_folders(&place)?;
        backups::prepare(&place)?;
        Ok(Some(place))
    }

    fn snapshots(&self) -> Option<PathBuf> {
        Some(self.data_dir.as_ref()?.join("undo").join("snapshots"))
    }

    /// Returns all complete files, sorted by name.
    pub(super) fn list(&self) -> Vec<KeptFile> {
        let own = self.of_kind(FileKind::DEFAULT_SNAPSHOT);
        let clusters = self.snapshots().into_iter().flat_map(|folder| entries(&folder));
        let snapshots = clusters.map(|entry| match Some(entry.path()) == own {
            true => (FileKind::DEFAULT_SNAPSHOT, entry.path()),
            false => (FileKind::Snapshot(SnapshotOrigin::EarlierCluster), entry.path()),
        });
        let configured = self
            .configured
            .clone()
            .map(|path| (FileKind::Snapshot(SnapshotOrigin::Configured), path));
        let undo = UndoKindV1::ALL.map(FileKind::Undo).into_iter();
        let undo = undo.filter_map(|kind| Some((kind, self.of_kind(kind)?)));

        let folders = snapshots.chain(configured).chain(undo);
        let files = folders.flat_map(|(kind, folder)| {
            entries(&folder).filter_map(move |entry| {
                let name = ArchiveName::parse(entry.file_name().to_str()?)?;
                Some(KeptFile {
                    kind,
                    name,
                    bytes: entry.metadata().ok()?.len(),
                    path: entry.path(),
                })
            })
        });
        let mut files: Vec<_> = files.collect();
        files.sort_by_key(|file| file.name);
        files
    }

    /// Returns the path of a file. An undo file must have the time of its event, because an earlier cluster
    /// may have used the same index.
    pub(crate) fn find(&self, wanted: &SavedFile, event_ms: u64) -> Option<PathBuf> {
        let found = self.list().into_iter().find(|file| match (wanted, file.kind) {
            (SavedFile::Undo(index), FileKind::Undo(_)) => {
                file.name == ArchiveName { wall_ms: event_ms, index: index.0 }
            }
            (SavedFile::Snapshot(name), FileKind::Snapshot(_)) => file.name.text() == **name,
            _ => false,
        });
        found.map(|file| file.path)
    }

    /// Describes all files for a reply.
    pub(crate) fn describe(&self) -> ServerFiles {
        let mut described = ServerFiles::default();

        for KeptFile { kind, name, bytes, .. } in self.list() {
            let index = LogIndex(name.index);
            match kind {
                FileKind::Undo(_) => described.undo_files.push(index),
                FileKind::Snapshot(origin) => described.snapshots.push(SavedSnapshot {
                    name: name.text().into(),
                    wall_ms: name.wall_ms,
                    index,
                    bytes,
                    origin,
                }),
            }
        }
        described
    }

    /// Returns the maximum size of a new file of this kind. Without a data directory, nothing limits it.
    pub(crate) fn room(&self, kind: FileKind) -> io::Result<u64> {
        let Some(data_dir) = &self.data_dir else { return Ok(u64::MAX) };
        let disk = rt::os::disk_space(data_dir)?;
        let spare = disk.free.saturating_sub(self.free_bytes_min(disk.total));
        Ok(spare.min(kind.quota(self.bytes_max)))
    }

    /// Like [`Self::room`], for a file that must not push out another one.
    pub(super) fn unused_room(&self, kind: FileKind) -> io::Result<u64> {
        let used: u64 = self.list().iter().filter(|it| it.kind == kind).map(|it| it.bytes).sum();
        Ok(self.room(kind)?.min(kind.quota(self.bytes_max).saturating_sub(used)))
    }

    /// Returns the number of bytes by which the free space is too small.
    pub(super) fn missing_bytes(&self) -> io::Result<u64> {
        let Some(data_dir) = &self.data_dir else { return Ok(0) };
        let disk = rt::os::disk_space(data_dir)?;
        Ok(self.free_bytes_min(disk.total).saturating_sub(disk.free))
    }

    /// At least twice the reserve, so that these files have gone before the server refuses writes.
    fn free_bytes_min(&self, disk_bytes: u64) -> u64 {
        self.reserve_bytes.saturating_mul(2).max(FREE_BYTES_MIN.min(disk_bytes / 3))
    }
}

/// Most of these folders do not exist until they get their first file.
fn entries(folder: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}
