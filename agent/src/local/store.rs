//! Stores the services and checks that clients registered on this agent, and the last status of
//! each check, in the file `local.redb`.
//!
//! The table `meta` holds the magic bytes and the version of the file. The tables `services`,
//! `checks`, `containers`, `ttl` (the statuses), `shared` and `commands` map ids to records (see
//! [`cluster::record`]). The table `sidecars` holds only ids. Other namespaces than `default` have tables such as `services/shop`.
//!
//! Only one task writes, and it puts all queued changes into one commit. Queueing never waits:
//! while the disk hangs or is full, the latest change of each row is kept in memory.

mod changes;
mod error;
mod tables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use model::row::Status;
use model::{DEFAULT_NAMESPACE, Name};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use rt::disk;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use self::changes::PendingEdits;
pub(crate) use self::changes::RowEdit;
pub use self::error::StoreError;
use self::tables::{CHECKS, SERVICES, STATUSES};
use super::shared_ids::SharedCheck;
use crate::definition::{CheckDefinition, ContainerId, ServiceDefinition};
use crate::problems;

const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const MAGIC: &[u8] = b"muster local";
/// Version of the file format. Files of version 1 are read in the same way.
const VERSION: u32 = 2;
/// Size of redb's cache. Small, because definitions are read only once, at start.
const CACHE_BYTES: usize = 1 << 20;
/// Disk space that is kept allocated beyond the end of the file, so that services can still register
/// when the disk is full.
const RESERVED_BYTES: u64 = 1 << 20;
/// Maximum delay before a heartbeat is written to disk, if it does not change the status of its
/// check. Also the delay for a new status of a check that the agent runs. Changes that arrive
/// during the delay are written together.
const HEARTBEAT_DELAY: Duration = Duration::from_secs(1);
/// Maximum delay before a repeated result of a check that the agent runs is written to disk. Such a
/// result only extends the time for which the stored status is valid. The delay is shorter than the
/// default timeout of checks, so the stored status is renewed before it expires.
const RESULT_DELAY: Duration = Duration::from_secs(5);
/// Time until a failed write is retried if no new change arrives.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Maximum time that a client waits for its change to be written.
const CLIENT_WAIT: Duration = Duration::from_secs(5);
/// While a write hangs, a warning is logged at this interval.
const SLOW_WRITE: Duration = Duration::from_secs(30);

/// The last status of a check, and the Unix time in milliseconds from which on it is too old to be
/// restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatusRecord {
    pub(crate) status: Status,
    pub(crate) output: String,
    pub(crate) expires_wall_ms: u64,
}

/// The content of the file, by namespace.
pub(crate) type StoredNamespaces = BTreeMap<Name, StoreContents>;

/// The stored rows of one namespace.
#[derive(Debug, Default)]
pub(crate) struct StoreContents {
    pub(crate) services: Vec<ServiceDefinition>,
    pub(crate) checks: Vec<CheckDefinition>,
    pub(crate) containers: Vec<(ContainerId, ServiceDefinition)>,
    pub(crate) statuses: BTreeMap<Name, StatusRecord>,
    pub(crate) shared: Vec<(Name, SharedCheck)>,
    pub(crate) commands: Vec<(Name, u64)>,
}

/// Queues the changes of one namespace for the writer task. Clones share the queue.
#[derive(Debug, Clone)]
pub(crate) struct RegistrationStore {
    shared: Arc<StoreState>,
    namespace: Name,
}

#[cfg(test)]
impl RegistrationStore {
    /// Blocks all writes, like a disk that hangs, until the guard is dropped.
    pub(crate) fn hang(&self) -> impl Drop + '_ {
        rt::lock(&self.shared.file.state)
    }
}

/// State shared by the writer task and the tasks that queue changes.
#[derive(Debug)]
struct StoreState {
    file: StoreFile,
    queue: Mutex<WriteQueue>,
    /// Wakes the writer for a change that a client waits for.
    urgent: Notify,
    /// Wakes the writer for a change that may wait for [`HEARTBEAT_DELAY`].
    lazy: Notify,
    /// Wakes the writer for a change that may wait for [`RESULT_DELAY`].
    rare: Notify,
    progress: watch::Sender<Progress>,
}

#[derive(Debug, Default)]
struct WriteQueue {
    changes: PendingEdits,
    /// Ticket of the last change that a client waits for.
    last: ChangeNumber,
}

/// Number of a queued change. A client uses it to wait until the change is written.
pub(crate) type ChangeNumber = u64;

/// Progress of the writer task.
#[derive(Debug, Default)]
struct Progress {
    /// All changes up to this number are on disk.
    saved: ChangeNumber,
    /// The writer has attempted to write all changes up to this number.
    tried: ChangeNumber,
    /// Why the changes after `saved` could not be written.
    error: Option<StoreError>,
}

impl RegistrationStore {
    pub(crate) fn for_namespace(&self, namespace: &Name) -> Self {
        Self { shared: Arc::clone(&self.shared), namespace: Name::clone(namespace) }
    }

    /// Queues edits to be written at once. Must be called while the
    /// [`LocalState`](super::state::LocalState) is locked, so that the file gets the edits in
    /// order.
    pub(crate) fn put(&self, edits: Vec<RowEdit>) -> ChangeNumber {
        let mut queue = self.shared.queue();
        edits.into_iter().for_each(|edit| queue.changes.add(&self.namespace, edit));
        queue.last += 1;
        self.shared.urgent.notify_one();
        queue.last
    }

    /// Queues an edit to be written within [`HEARTBEAT_DELAY`], together with others.
    pub(crate) fn put_lazily(&self, edit: RowEdit) {
        self.shared.queue().changes.add(&self.namespace, edit);
        self.shared.lazy.notify_one();
    }

    /// Queues an edit to be written within [`RESULT_DELAY`], together with others.
    pub(crate) fn put_rarely(&self, edit: RowEdit) {
        self.shared.queue().changes.add(&self.namespace, edit);
        self.shared.rare.notify_one();
    }

    /// Waits until a change is on disk, for at most [`CLIENT_WAIT`]. If this fails, the change is
    /// in effect nevertheless and will be written later.
    pub(crate) async fn saved(&self, ticket: ChangeNumber) -> Result<(), StoreError> {
        let mut progress = self.shared.progress.subscribe();
        let tried = progress.wait_for(|progress| progress.tried >= ticket);
        match tokio::time::timeout(CLIENT_WAIT, tried).await {
            Ok(Ok(progress)) if progress.saved >= ticket => Ok(()),
            Ok(Ok(progress)) => Err(progress.error.clone().unwrap_or(StoreError::Stopped)),
            Ok(Err(_)) => Err(StoreError::Stopped),
            Err(_) => Err(StoreError::Slow { path: self.shared.file.path.clone() }),
        }
    }
}

impl StoreState {
    fn queue(&self) -> MutexGuard<'_, WriteQueue> {
        rt::lock(&self.queue)
    }

    fn take(&self) -> (PendingEdits, ChangeNumber) {
        let mut queue = self.queue();
        (std::mem::take(&mut queue.changes), queue.last)
    }

    /// Waits until `queued` reports a change, and then for `delay`, so that later changes are
    /// written together with the first one.
    async fn due(queued: &Notify, delay: Duration) {
        queued.notified().await;
        tokio::time::sleep(delay).await;
    }
}

/// Opens or creates the file and reads all of it.
pub(crate) async fn open(path: PathBuf) -> Result<(StoreFile, StoredNamespaces), StoreError> {
    let stopped = StoreError::Stopped;
    rt::spawn_blocking(move || StoreFile::open(path)).await.unwrap_or(Err(stopped))
}

/// The open file and the changes that could not be written yet.
#[derive(Debug)]
pub(crate) struct StoreFile {
    path: PathBuf,
    state: Mutex<CommitState>,
}

/// State of the writer between two commits.
#[derive(Debug, Default)]
struct CommitState {
    /// `None` after a failure: redb refuses all further work until the file is opened again.
    database: Option<Database>,
    /// True if the file does not exist, because the disk was full when the agent tried to create
    /// it.
    missing: bool,
    unsaved: PendingEdits,
}

impl StoreFile {
    /// Opens the file. redb may panic on a damaged file, both when opening and when reading it;
    /// such a panic becomes an error.
    fn open(path: PathBuf) -> Result<(Self, StoredNamespaces), StoreError> {
        let shown = path.clone();
        rt::panic_as_error(|| Self::open_file(path)).unwrap_or_else(|panic| {
            let what = format!("its structure is invalid: {panic}");
            Err(StoreError::Damaged { path: shown, what })
        })
    }

    fn open_file(path: PathBuf) -> Result<(Self, StoredNamespaces), StoreError> {
        let open_error = |cause: redb::Error| match cause {
            redb::Error::Corrupted(what) => StoreError::Damaged { path: path.clone(), what },
            cause => StoreError::Open { path: path.clone(), cause: Arc::new(cause) },
        };
        if !path.exists() {
            match create(&path) {
                Err(redb::Error::Io(cause)) if disk::is_full(&cause) => {
                    tracing::error!(path = %path.display(), %cause,
                        "the disk is full: cannot create the file for registered services and \
                         checks. They are lost if this agent stops before there is free space");
                    let state = CommitState { missing: true, ..CommitState::default() };
                    return Ok((Self { path, state: Mutex::new(state) }, StoredNamespaces::new()));
                }
                made => made.map_err(open_error)?,
            }
        } else if std::fs::metadata(&path).is_ok_and(|file| file.len() == 0) {
            return Err(StoreError::Damaged { path, what: "it is empty".into() });
        }
        let database = open_database(&path).map_err(|cause| match cause {
            redb::DatabaseError::Storage(redb::StorageError::Io(cause))
                if matches!(
                    cause.kind(),
                    std::io::ErrorKind::InvalidData | std::io::ErrorKind::UnexpectedEof
                ) =>
            {
                StoreError::Damaged { path: path.clone(), what: cause.to_string() }
            }
            redb::DatabaseError::RepairAborted => {
                StoreError::Damaged { path: path.clone(), what: "it cannot be repaired".into() }
            }
            cause => open_error(cause.into()),
        })?;
        let loaded = Self::load(&path, &database)?;
        let state = CommitState { database: Some(database), ..CommitState::default() };
        Ok((Self { path, state: Mutex::new(state) }, loaded))
    }

    fn load(path: &Path, database: &Database) -> Result<StoredNamespaces, StoreError> {
        let damaged = |what: String| StoreError::Damaged { path: path.to_owned(), what };
        let failed = |cause: redb::Error| damaged(cause.to_string());
        let read = database.begin_read().map_err(|cause| failed(cause.into()))?;
        let meta = read.open_table(META).map_err(|cause| failed(cause.into()))?;
        let magic = meta.get("magic").map_err(|cause| failed(cause.into()))?;
        if magic.is_none_or(|found| found.value() != MAGIC) {
            return Err(damaged("it is another program's file".into()));
        }
        let version = meta.get("version").map_err(|cause| failed(cause.into()))?;
        let version = version
            .and_then(|found| <[u8; 4]>::try_from(found.value()).ok())
            .map(u32::from_le_bytes)
            .ok_or_else(|| damaged("it has no version".into()))?;
        if version > VERSION {
            let release = meta.get("release").map_err(|cause| failed(cause.into()))?;
            let release = release.map_or_else(
                || "unnamed".to_owned(),
                |found| String::from_utf8_lossy(found.value()).escape_debug().to_string(),
            );
            return Err(StoreError::Newer { path: path.to_owned(), release, found: version });
        }
        tables::read_all(&read).map_err(damaged)
    }

    /// Commits these changes together with earlier ones that could not be written.
    fn write(&self, changes: PendingEdits) -> Result<(), StoreError> {
        let mut state = rt::lock(&self.state);
        state.unsaved.extend(changes);
        let committed = self.commit(&mut state);
        problems::REGISTRATION_FILE.note(self.path.display(), &committed);
        committed.map_err(|cause| {
            state.database = None;
            tracing::error!(path = %self.path.display(), %cause,
                "cannot save registered services and checks; retrying. They are lost if this agent \
                 stops before the disk works again");
            StoreError::Write { path: self.path.clone(), cause: Arc::new(cause) }
        })
    }

    fn commit(&self, state: &mut CommitState) -> Result<(), redb::Error> {
        if state.unsaved.incomplete {
            return Err(redb::Error::PreviousIo);
        }
        if state.missing {
            create(&self.path)?;
            state.missing = false;
        }
        if state.database.is_none() {
            let opened = rt::panic_as_error(|| open_database(&self.path));
            state.database = Some(opened.map_err(redb::Error::Corrupted)??);
        }
        if let Some(database) = &state.database {
            put(database, &state.unsaved)?;
            reserve_space(&self.path);
        }
        state.unsaved = PendingEdits::default();
        Ok(())
    }

    /// Returns whether changes are waiting until the disk works again.
    fn behind(&self) -> bool {
        let state = rt::lock(&self.state);
        state.database.is_none() && !state.unsaved.incomplete
    }

    /// Starts the writer task. When the agent stops, the task first writes all queued changes.
    pub(crate) fn start(self, tasks: &rt::Tasks) -> RegistrationStore {
        let behind = self.behind();
        let shared = Arc::new(StoreState {
            file: self,
            queue: Mutex::default(),
            urgent: Notify::new(),
            lazy: Notify::new(),
            rare: Notify::new(),
            progress: watch::Sender::default(),
        });
        tasks.spawn("local-store", write_all(Arc::clone(&shared), behind, tasks.token()));
        RegistrationStore { shared, namespace: DEFAULT_NAMESPACE.into() }
    }
}

/// Runs the writer task. `behind` is true if earlier changes could not be written and must be
/// retried.
async fn write_all(shared: Arc<StoreState>, mut behind: bool, stop: CancellationToken) {
    loop {
        let stopping = tokio::select! {
            biased;
            () = stop.cancelled() => true,
            () = shared.urgent.notified() => false,
            () = StoreState::due(&shared.lazy, HEARTBEAT_DELAY) => false,
            () = StoreState::due(&shared.rare, RESULT_DELAY) => false,
            () = tokio::time::sleep(RETRY_DELAY), if behind => false,
        };
        let (changes, ticket) = shared.take();
        let mut result = Ok(());
        if behind || !changes.is_empty() {
            (result, behind) = write_one(&shared, changes).await;
        }
        shared.progress.send_modify(|progress| {
            progress.tried = if stopping { ChangeNumber::MAX } else { ticket };
            if result.is_ok() {
                progress.saved = ticket;
            }
            progress.error = result.err();
        });
        if stopping {
            return;
        }
    }
}

/// Writes on a blocking thread, which may hang for as long as the disk does. Also returns whether
/// unwritten changes remain, which must be retried when the disk works again.
async fn write_one(
    shared: &Arc<StoreState>,
    changes: PendingEdits,
) -> (Result<(), StoreError>, bool) {
    let writer = Arc::clone(shared);
    let mut written = rt::spawn_blocking(move || {
        let result = writer.file.write(changes);
        (result, writer.file.behind())
    });
    loop {
        match tokio::time::timeout(SLOW_WRITE, &mut written).await {
            Ok(ended) => return ended.unwrap_or((Err(StoreError::Stopped), false)),
            Err(_) => tracing::warn!(path = %shared.file.path.display(),
                "the disk does not respond: changes of services and checks are in effect, but not \
                 saved yet"),
        }
    }
}

fn builder() -> redb::Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    builder
}

/// Opens the database after dropping the file's cached pages. After a failed sync, the kernel may
/// still cache pages that never reached the disk. redb would read these pages and treat them as
/// stored.
fn open_database(path: &Path) -> Result<Database, redb::DatabaseError> {
    rt::os::forget_cached(path).map_err(redb::StorageError::Io)?;
    builder().open(path).inspect(|_| reserve_space(path))
}

/// Renews the [`RESERVED_BYTES`]. Any commit may have made the file longer or shorter.
fn reserve_space(path: &Path) {
    // Without the space, the file works as long as the disk has room.
    let _ = rt::os::reserve_space(path, RESERVED_BYTES);
}

/// Writes all of these changes in one transaction.
fn put(database: &Database, changes: &PendingEdits) -> Result<(), redb::Error> {
    let write = database.begin_write()?;
    for namespace in changes.namespaces() {
        tables::write_changes(&write, namespace, changes)?;
    }
    write.commit()?;
    Ok(())
}

/// Creates the file under a temporary name and renames it, so that a crash never leaves an
/// incomplete file.
fn create(path: &Path) -> Result<(), redb::Error> {
    let fresh = path.with_extension("redb.new");
    match std::fs::remove_file(&fresh) {
        Err(cause) if cause.kind() != std::io::ErrorKind::NotFound => {
            return Err(redb::Error::Io(cause));
        }
        _ => {}
    }
    rt::os::create_new(&fresh, rt::os::PRIVATE).map_err(redb::Error::Io)?;
    let database = builder().create(&fresh)?;
    let write = database.begin_write()?;
    {
        let mut meta = write.open_table(META)?;
        meta.insert("magic", MAGIC)?;
        meta.insert("version", VERSION.to_le_bytes().as_slice())?;
        meta.insert("release", model::MUSTER_VERSION.as_bytes())?;
        write.open_table(SERVICES)?;
        write.open_table(CHECKS)?;
        write.open_table(STATUSES)?;
    }
    write.commit()?;
    drop(database);
    rt::os::rename_durably(&fresh, path).map_err(redb::Error::Io)
}

#[cfg(test)]
mod tests;
