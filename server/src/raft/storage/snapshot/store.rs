//! Stores snapshots as `raft/snapshots/<term>-<index>/state.bin`, or in memory.
//!
//! The log is purged up to the newest snapshot. A snapshot may therefore only be used once the name
//! of its directory is synced to disk. This also applies to a snapshot that is found at start,
//! because the process may have been killed between renaming the directory and syncing the name.

use std::collections::BTreeSet;
use std::io::{self, BufReader, BufWriter, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use state::State;

use super::files::{FileSystem, ReadableFile, SystemFiles, WritableFile};
use super::format::{self, SnapshotError, SnapshotOutline, SnapshotSource};
use super::incoming::{
    self, IncomingSnapshot, InterruptedSnapshot, PartialSnapshot, SnapshotAnnouncement,
    SnapshotSink,
};
use crate::planted::{Bug, planted};
use crate::raft::storage::log::raft_directory;
use crate::raft::types::SnapshotMeta;

const FILE: &str = "state.bin";
const UNFINISHED: &str = ".tmp";

/// Number of snapshots kept: the newest and one older one.
const KEPT: usize = 2;

pub(super) const BUFFER_BYTES: usize = 1 << 20;

/// The store of snapshots. Clones share the same store.
#[derive(Clone)]
pub(crate) struct SnapshotStore {
    location: Location,
    newest: Arc<Mutex<Option<StoredSnapshot>>>,
    claims: Claims,
    /// The received part of a snapshot whose transfer was interrupted.
    kept: InterruptedSnapshot,
}

/// Unfinished directories that are still in use and must not be removed.
type Claims = Arc<Mutex<BTreeSet<PathBuf>>>;

/// Protects the directory of an unfinished snapshot from being removed. Dropping this claim does no
/// I/O. The directory is removed when the next snapshot begins.
pub(super) struct SnapshotDirGuard {
    claims: Claims,
    directory: PathBuf,
}

impl SnapshotDirGuard {
    fn new(claims: &Claims, directory: &Path) -> Arc<Self> {
        let (claims, directory) = (Arc::clone(claims), directory.to_owned());
        rt::lock(&claims).insert(directory.clone());
        Arc::new(Self { claims, directory })
    }
}

impl Drop for SnapshotDirGuard {
    fn drop(&mut self) {
        rt::lock(&self.claims).remove(&self.directory);
    }
}

#[derive(Clone)]
enum Location {
    Directory(Arc<dyn FileSystem>, PathBuf),
    Memory,
}

/// An opened store and the newest snapshot that was found in it.
pub(crate) type LoadedStore = (SnapshotStore, Option<(SnapshotMeta, State)>);

/// A complete snapshot. This value is only a handle. The content stays on disk, or in memory if the
/// store is in memory.
#[derive(Clone)]
pub(crate) struct StoredSnapshot {
    pub(crate) meta: SnapshotMeta,
    data: Data,
    bytes: u64,
    /// The state in this snapshot, if it was already loaded to verify the snapshot. In that case,
    /// the installation uses it and need not load the snapshot again.
    loaded: Option<Arc<State>>,
    /// Protects the directory of a snapshot that was received but is not installed yet.
    _claim: Option<Arc<SnapshotDirGuard>>,
}

#[derive(Clone)]
enum Data {
    File(Arc<dyn FileSystem>, PathBuf),
    Memory(Bytes),
}

impl std::fmt::Debug for StoredSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "snapshot of {} bytes: {}", self.bytes, self.meta)
    }
}

impl SnapshotStore {
    /// Opens the snapshot store of a data directory, or a store in memory. Removes unfinished
    /// snapshots, then reads and checks the newest complete one.
    pub(crate) fn open(data_dir: Option<&Path>) -> Result<LoadedStore, SnapshotError> {
        match data_dir {
            Some(data_dir) => {
                let raft = raft_directory(data_dir);
                rt::os::create_private_folders(&raft).map_err(io_error("make", &raft))?;
                let directory = raft.join("snapshots");
                Self::open_on(Arc::new(SystemFiles), directory)
            }
            None => Ok((Self::at(Location::Memory), None)),
        }
    }

    /// Opens the snapshot store in this directory. The parent directory must exist.
    pub(crate) fn open_on(
        files: Arc<dyn FileSystem>,
        directory: PathBuf,
    ) -> Result<LoadedStore, SnapshotError> {
        match files.make_directory(&directory) {
            Ok(()) => {
                // Sync the name of the new directory too. Otherwise a power failure could remove
                // the directory with everything in it.
                let parent = directory.parent().unwrap_or(&directory);
                files.sync_names(parent).map_err(io_error("sync", parent))?;
            }
            Err(cause) if cause.kind() == io::ErrorKind::AlreadyExists => {}
            Err(cause) => return Err(io_error("make", &directory)(cause)),
        }
        let snapshots = Self::at(Location::Directory(Arc::clone(&files), directory.clone()));
        snapshots.remove_unfinished(&*files, &directory)?;
        let Some(path) = sweep_whole(&*files, &directory)?.pop() else {
            return Ok((snapshots, None));
        };
        // The process may have been killed between renaming the snapshot's directory and syncing
        // the name, so sync the name now. The log will be purged up to this snapshot. A power
        // failure must therefore not undo the renaming.
        sync_names(&*files, &path)?;
        sync_names(&*files, &directory)?;
        let stored = StoredSnapshot::file(&files, path.join(FILE))?;
        let (meta, state) = stored.load()?;
        let stored = StoredSnapshot { meta: meta.clone(), ..stored };
        *snapshots.newest() = Some(stored);
        Ok((snapshots, Some((meta, state))))
    }

    fn at(location: Location) -> Self {
        let (newest, claims, kept) =
            (Arc::default(), Claims::default(), InterruptedSnapshot::default());
        Self { location, newest, claims, kept }
    }

    fn newest(&self) -> MutexGuard<'_, Option<StoredSnapshot>> {
        rt::lock(&self.newest)
    }

    /// Removes the directories of unfinished snapshots that are not in use.
    fn remove_unfinished(
        &self,
        files: &dyn FileSystem,
        snapshots: &Path,
    ) -> Result<(), SnapshotError> {
        for name in files.list(snapshots).map_err(io_error("read", snapshots))? {
            let path = snapshots.join(name);
            let unfinished = path.to_string_lossy().ends_with(UNFINISHED);
            if unfinished && !rt::lock(&self.claims).contains(&path) {
                remove(files, &path)?;
            }
        }
        Ok(())
    }

    /// Returns the newest complete snapshot.
    pub(crate) fn current(&self) -> Option<StoredSnapshot> {
        self.newest().clone()
    }

    /// Returns the size in bytes of all readable snapshots on disk. Blocks the calling thread.
    pub(crate) fn bytes_on_disk(&self) -> u64 {
        let Location::Directory(files, snapshots) = &self.location else { return 0 };
        let names = files.list(snapshots).unwrap_or_default();
        let paths = names.into_iter().map(|name| snapshots.join(name).join(FILE));
        paths.filter_map(|path| StoredSnapshot::file(files, path).ok()).map(|it| it.bytes).sum()
    }

    /// Writes the state as a snapshot. Call this on a thread of its own, because it reads and sorts
    /// the whole state.
    pub(crate) fn dump(
        &self,
        meta: SnapshotMeta,
        state: &State,
    ) -> Result<StoredSnapshot, SnapshotError> {
        let blocks = state::snapshot::dump(state);
        let (mut sink, path, _claim) = self.sink(&format!("dump-{}", name(&meta)))?;
        match &mut sink {
            SnapshotSink::Memory(bytes) => format::write(bytes, &meta, blocks),
            SnapshotSink::File { file, .. } => {
                let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut **file);
                format::write(&mut out, &meta, blocks).and_then(|()| out.flush())
            }
        }
        .map_err(io_error("write", &path))?;
        self.settle(sink, &path, meta)
    }

    /// Begins to receive a snapshot into a directory called `name`.
    ///
    /// Part of the same snapshot may have been kept from an interrupted transfer. In that case,
    /// that part is checked and the transfer continues after it.
    pub(crate) fn begin(
        &self,
        announced: SnapshotAnnouncement,
        name: &str,
    ) -> Result<IncomingSnapshot, SnapshotError> {
        if let Some(part) = incoming::take(&self.kept, &announced) {
            match part.trim() {
                Ok(part) => return Ok(IncomingSnapshot::new(part, &self.kept)),
                Err(cause) => {
                    tracing::warn!(%cause,
                        "cannot resume the interrupted transfer of a snapshot; receiving the \
                         snapshot from the beginning")
                }
            }
        }
        let (sink, path, claim) = self.sink(name)?;
        let left = announced.bytes;
        Ok(IncomingSnapshot::new(
            PartialSnapshot { announced, sink, left, path, claim },
            &self.kept,
        ))
    }

    /// Creates a file for a new snapshot.
    fn sink(
        &self,
        name: &str,
    ) -> Result<(SnapshotSink, PathBuf, Option<Arc<SnapshotDirGuard>>), SnapshotError> {
        let Location::Directory(files, snapshots) = &self.location else {
            return Ok((SnapshotSink::Memory(Vec::new()), PathBuf::from("in memory"), None));
        };
        let directory = snapshots.join(format!("{name}{UNFINISHED}"));
        // Remove unfinished directories before claiming the new one. Otherwise an old directory
        // with the same name would count as in use and would not be removed.
        self.remove_unfinished(&**files, snapshots)?;
        let claim = SnapshotDirGuard::new(&self.claims, &directory);
        files.make_directory(&directory).map_err(io_error("make", &directory))?;
        let path = directory.join(FILE);
        let file = files.create(&path).map_err(io_error("make", &path))?;
        Ok((SnapshotSink::File { files: Arc::clone(files), file, directory }, path, Some(claim)))
    }

    /// Removes what interrupted transfers have left behind.
    ///
    /// Discards the kept part of a snapshot if it already existed at the previous call. Removes the
    /// directories of unfinished snapshots that are not in use.
    pub(crate) fn sweep(&self) -> Result<(), SnapshotError> {
        incoming::age(&self.kept);
        match &self.location {
            Location::Directory(files, snapshots) => self.remove_unfinished(&**files, snapshots),
            Location::Memory => Ok(()),
        }
    }

    /// Removes all snapshots that are older than the newest one, also unfinished ones.
    pub(crate) fn remove_older(&self) -> Result<(), SnapshotError> {
        let Some(newest) = self.current() else { return Ok(()) };
        incoming::discard_older(&self.kept, &newest.meta);
        let Location::Directory(files, snapshots) = &self.location else { return Ok(()) };

        // A directory after that of the newest snapshot may not be synced yet.
        let whole = sweep_whole(&**files, snapshots)?;
        let kept = snapshots.join(name(&newest.meta));
        let older = whole.iter().position(|path| *path == kept).unwrap_or(0);
        for path in &whole[..older] {
            remove(&**files, path)?;
        }

        self.remove_unfinished(&**files, snapshots)?;
        sync_names(&**files, snapshots)
    }

    /// Verifies a received snapshot by loading it. The snapshot only becomes the store's newest one
    /// when it is installed.
    pub(crate) fn verify(
        &self,
        incoming: IncomingSnapshot,
    ) -> Result<StoredSnapshot, SnapshotError> {
        let PartialSnapshot { announced, sink, path, claim, .. } = incoming.whole()?;
        let stored = match sink {
            SnapshotSink::Memory(bytes) => StoredSnapshot::memory(bytes.into())?,
            SnapshotSink::File { files, mut file, .. } => {
                file.sync().map_err(io_error("sync", &path))?;
                StoredSnapshot::file(&files, path.clone())?
            }
        };
        // Compare the whole snapshot with the announced one. The checksum of each block may be
        // valid even if the blocks come from two different snapshots.
        if stored.outline()? != announced.outline {
            let what = "it is not the one that was announced".to_owned();
            return Err(SnapshotError::Damaged { path, what });
        }
        let (meta, state) = stored.load()?;
        Ok(StoredSnapshot { meta, loaded: Some(Arc::new(state)), _claim: claim, ..stored })
    }

    /// Records a verified snapshot as the newest one of the store. Returns the state in it.
    pub(crate) fn install(&self, stored: StoredSnapshot) -> Result<State, SnapshotError> {
        let state = stored.state()?;
        let meta = stored.meta.clone();
        // A partly received snapshot is no longer needed. It is either older than the installed
        // one, or the leader will send it again.
        let former = rt::lock(&self.kept).take();
        drop(former);
        let is_newest = self.current().is_some_and(|newest| newest.meta == meta);
        if is_newest {
            return Ok(state);
        }
        match stored.data {
            Data::Memory(bytes) => self.record(StoredSnapshot::memory(bytes)?),
            Data::File(files, path) => {
                let directory = path.parent().unwrap_or(&path).to_owned();
                let file = files.open(&path).map_err(io_error("open", &path))?;
                self.settle(SnapshotSink::File { files, file, directory }, &path, meta)?;
            }
        }
        Ok(state)
    }

    /// Records a complete snapshot as the newest one, unless there is a newer one. While this server
    /// writes a snapshot, it may receive a newer one from the leader and purge its log up to there.
    fn record(&self, stored: StoredSnapshot) {
        let mut newest = self.newest();
        if newest.as_ref().is_none_or(|known| known.meta.last_log_id <= stored.meta.last_log_id) {
            *newest = Some(stored);
        }
    }

    /// Syncs a written snapshot and gives it its final name. Then removes older snapshots.
    fn settle(
        &self,
        sink: SnapshotSink,
        path: &Path,
        meta: SnapshotMeta,
    ) -> Result<StoredSnapshot, SnapshotError> {
        let stored = match (sink, &self.location) {
            (SnapshotSink::Memory(bytes), _) => StoredSnapshot::memory(bytes.into())?,
            (SnapshotSink::File { .. }, Location::Memory) => {
                let what = "a store in memory cannot hold files".to_owned();
                return Err(SnapshotError::Damaged { path: path.to_owned(), what });
            }
            (SnapshotSink::File { files, file, directory }, Location::Directory(_, snapshots)) => {
                let target = snapshots.join(name(&meta));
                publish(&*files, file, &directory, &target)?;
                StoredSnapshot { meta, ..StoredSnapshot::file(&files, target.join(FILE))? }
            }
        };
        self.record(stored.clone());
        if let Location::Directory(files, snapshots) = &self.location {
            let mut whole = sweep_whole(&**files, snapshots)?;
            whole.truncate(whole.len().saturating_sub(KEPT));
            for old in whole {
                remove(&**files, &old)?;
            }
            self.remove_unfinished(&**files, snapshots)?;
        }
        Ok(stored)
    }
}

impl StoredSnapshot {
    fn file(files: &Arc<dyn FileSystem>, path: PathBuf) -> Result<Self, SnapshotError> {
        let mut file = files.open(&path).map_err(io_error("read", &path))?;
        let bytes = file.seek(SeekFrom::End(0)).map_err(io_error("read", &path))?;
        file.rewind().map_err(io_error("read", &path))?;
        let mut source = SnapshotSource {
            bytes: BufReader::with_capacity(BUFFER_BYTES, file),
            path: path.clone(),
        };
        let meta = source.meta()?;
        let data = Data::File(Arc::clone(files), path);
        Ok(Self { meta, data, bytes, loaded: None, _claim: None })
    }

    fn memory(bytes: Bytes) -> Result<Self, SnapshotError> {
        let mut source = SnapshotSource { bytes: &bytes[..], path: PathBuf::from("in memory") };
        let meta = source.meta()?;
        let length = bytes.len() as u64;
        Ok(Self { meta, data: Data::Memory(bytes), bytes: length, loaded: None, _claim: None })
    }

    /// Returns the size of the file in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Opens the snapshot for sending. The opened snapshot stays readable even if its file is
    /// removed meanwhile.
    pub(crate) fn read(&self) -> Result<Box<dyn ReadableFile>, SnapshotError> {
        Ok(match &self.data {
            Data::Memory(bytes) => Box::new(io::Cursor::new(bytes.clone())),
            Data::File(files, path) => files.open(path).map_err(io_error("read", path))?,
        })
    }

    /// Returns the hash that identifies the snapshot's content.
    pub(crate) fn outline(&self) -> Result<SnapshotOutline, SnapshotError> {
        let path = match &self.data {
            Data::Memory(_) => PathBuf::from("in memory"),
            Data::File(_, path) => path.clone(),
        };
        format::outline(SnapshotSource { bytes: self.read()?, path })
    }

    pub(super) fn state(&self) -> Result<State, SnapshotError> {
        match &self.loaded {
            Some(state) => Ok(State::clone(state)),
            None => Ok(self.load()?.1),
        }
    }

    fn load(&self) -> Result<(SnapshotMeta, State), SnapshotError> {
        match &self.data {
            Data::Memory(bytes) => {
                format::load(SnapshotSource { bytes: &bytes[..], path: PathBuf::from("in memory") })
            }
            Data::File(files, path) => {
                let file = files.open(path).map_err(io_error("read", path))?;
                let bytes = BufReader::with_capacity(BUFFER_BYTES, file);
                format::load(SnapshotSource { bytes, path: path.clone() })
            }
        }
    }
}

pub(super) fn io_error(
    action: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> SnapshotError {
    let path = path.to_owned();
    move |cause| SnapshotError::Io { action, path, cause }
}

/// Syncs a written file and gives its directory the final name. There must be no other file in the
/// directory.
fn publish(
    files: &dyn FileSystem,
    mut file: Box<dyn WritableFile>,
    directory: &Path,
    target: &Path,
) -> Result<(), SnapshotError> {
    let path = directory.join(FILE);
    if !planted(Bug::SnapshotNotSynced) {
        file.sync().map_err(io_error("sync", &path))?;
    }
    // Windows does not rename a directory with an open file.
    drop(file);
    sync_names(files, directory)?;
    let snapshots = target.parent().unwrap_or(target);
    let names = files.list(snapshots).map_err(io_error("read", snapshots))?;
    if target.file_name().is_some_and(|name| names.iter().any(|known| known == name)) {
        // A snapshot with this name already exists, so replace its file in one step. A complete
        // snapshot must exist at all times, because the log may have no entries before it.
        files.rename(&path, &target.join(FILE)).map_err(io_error("name", target))?;
        sync_names(files, target)?;
        return remove(files, directory);
    }
    files.rename(directory, target).map_err(io_error("name", target))?;
    if planted(Bug::SnapshotNameNotSynced) {
        return Ok(());
    }
    sync_names(files, snapshots)
}

fn sync_names(files: &dyn FileSystem, directory: &Path) -> Result<(), SnapshotError> {
    files.sync_names(directory).map_err(io_error("sync", directory))
}

fn remove(files: &dyn FileSystem, path: &Path) -> Result<(), SnapshotError> {
    match files.remove(path) {
        Err(cause) if cause.kind() != io::ErrorKind::NotFound => {
            Err(io_error("remove", path)(cause))
        }
        _ => Ok(()),
    }
}

/// Returns the name of a snapshot's directory: `<term>-<index>`.
fn name(meta: &SnapshotMeta) -> String {
    let id = meta.last_log_id;
    id.map_or_else(|| "0-0".to_owned(), |id| format!("{}-{}", id.leader_id.term, id.index))
}

/// Returns the directories of complete snapshots, with the newest one last.
fn sweep_whole(files: &dyn FileSystem, snapshots: &Path) -> Result<Vec<PathBuf>, SnapshotError> {
    let mut found = Vec::new();
    for name in files.list(snapshots).map_err(io_error("read", snapshots))? {
        let parsed =
            name.to_str().and_then(|name| name.split_once('-')).and_then(|(term, index)| {
                Some((index.parse::<u64>().ok()?, term.parse::<u64>().ok()?))
            });
        if let Some(place) = parsed {
            found.push((place, snapshots.join(&name)));
        }
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}
