//! Opens the log's files: creates them if they are missing, checks them and rejects damaged ones.
//! The README of folder `raft` describes their format.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use model::NodeId;
use model::command::STATE_VERSION;
use redb::backends::{FileBackend, InMemoryBackend};
use redb::{
    Builder, Database, DatabaseError, ReadableDatabase as _, ReadableTable, TableDefinition,
};
use rt::os::{self, forget_cached};
use serde::{Deserialize, Serialize};

use super::changes::LogChangesV1;
use super::disk::{LogLocation, SharedBackend};
use super::journal::{self, Journal, JournalError};
use super::owner::{OWNER, OwnerRecord, read_owner, write_owner};
use super::queued_file::QueuedFile;
use super::record;
use super::rewrite::draft_path;
use super::sizes::LogSizes;
use super::tail::RecoveredLog;
use super::transfer::take_over;
use super::witness::{self, Witness, WitnessError, WitnessFile};
use crate::raft::encoding::{LogIdV1, VotePermissionV1, VoteV1};
use crate::raft::fault::StartError;
use crate::raft::lineage::{StoredLineageV1, StoredTermsV1};
use crate::raft::types::{LogId, entry_bytes, raised_version};

pub(super) const LOG: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("log");
pub(super) const META: TableDefinition<'static, &'static str, &'static [u8]> =
    TableDefinition::new("meta");

/// Keys of the database table `meta`.
pub(super) mod meta {
    pub(in super::super) const FORMAT: &str = "format";
    pub(in super::super) const SEQUENCE: &str = "sequence";
    pub(in super::super) const VOTE: &str = "vote";
    pub(in super::super) const PURGED: &str = "purged";
    pub(in super::super) const COMMITTED: &str = "committed";
    pub(in super::super) const JOURNAL: &str = "journal";
    pub(in super::super) const VOTE_PERMISSION: &str = "enrolled";
    pub(in super::super) const LINEAGE: &str = "history";
    pub(in super::super) const TERMS: &str = "terms";
    pub(in super::super) const ERASED: &str = "erased";
}

/// Version of the log's format. Format 2 added the journal, which contains the newest commits.
const FORMAT: u32 = 2;
pub(super) const FILE: &str = "raft.redb";
pub(super) const JOURNAL: &str = "journal";
pub(super) const WITNESS: &str = "commit-seq";
/// Name of the log's directory while it is being created. The directory is renamed once it is
/// complete.
const UNFINISHED: &str = "raft.new";

/// Size of redb's page cache in bytes. Most reads of log entries are served from memory and need no
/// cache. The cache only holds the inner tree pages that each commit reads. A larger cache would
/// only cost memory.
const CACHE_BYTES: usize = 4 << 20;

/// The value that the database stores under the key `format`: the log's format, the release that
/// wrote it, and the log's owner.
#[derive(Serialize, Deserialize)]
struct FormatV1 {
    format: u32,
    release: String,
    owner: NodeId,
}

pub(super) struct OpenedLog {
    pub(super) db: Database,
    /// Path of the log, for error messages.
    pub(super) place: String,
    pub(super) witness: Option<Box<dyn Witness>>,
    pub(super) journal: Journal,
    pub(super) sequence: u64,
    pub(super) found: RecoveredLog,
    pub(super) lineage: StoredLineageV1,
    pub(super) terms: StoredTermsV1,
    /// See [`super::LogHandle::erased`].
    pub(super) erased: u64,
    /// The files below `db` and `journal`, in this order, if they are on a real disk.
    pub(super) files: Vec<QueuedFile>,
}

/// Returns the directory `raft` of a data directory.
pub(crate) fn raft_directory(data_dir: &Path) -> PathBuf {
    data_dir.join("raft")
}

/// Opens the log, or creates it if there is none.
///
/// redb may panic when it opens or reads a damaged file. This function returns such a panic as an
/// error.
pub(super) fn open(disk: LogLocation, owner: NodeId) -> Result<OpenedLog, StartError> {
    let path = match &disk {
        LogLocation::Directory(data_dir) => raft_directory(data_dir).join(FILE),
        _ => PathBuf::from(FILE),
    };
    rt::panic_as_error(|| open_disk(disk, owner)).unwrap_or_else(|panic| {
        Err(StartError::damaged(&path, format!("its structure is invalid ({panic})")))
    })
}

fn open_disk(disk: LogLocation, owner: NodeId) -> Result<OpenedLog, StartError> {
    match disk {
        LogLocation::Directory(data_dir) => {
            let directory = raft_directory(&data_dir);
            if is_consuls(&directory) {
                return Err(StartError::OfConsul { path: directory });
            }
            let owned_by = read_owner(&data_dir)?;
            if is_new(&directory)? {
                match owned_by {
                    OwnerRecord::Missing => {}
                    // The owner file was written before a reset and still names the old id. The
                    // server now has a new id, so this is not an error.
                    OwnerRecord::By(other) if other != owner => {}
                    OwnerRecord::By(_) => {
                        let what =
                            "it is missing or empty, though this server had a Raft log in it";
                        return Err(StartError::damaged(&directory, what));
                    }
                    OwnerRecord::Unreadable => {
                        let what = "it contains no server id, and the Raft log is missing";
                        return Err(StartError::damaged(&data_dir.join(OWNER), what));
                    }
                }
                create(&data_dir, owner)?;
            }
            let opened = open_directory(&directory, owner)?;
            if owned_by != OwnerRecord::By(owner) {
                write_owner(&data_dir, owner)?;
            }
            Ok(opened)
        }
        LogLocation::Memory => {
            let path = Path::new(FILE);
            let db = builder().create_with_backend(InMemoryBackend::new());
            let db = db.map_err(|cause| refusal(path, cause))?;
            let journal = SharedBackend(Arc::new(InMemoryBackend::new()));
            initialise(&db, path, owner, MARK_OF_NO_FILE)?;
            create_journal(&journal, MARK_OF_NO_FILE, journal::BYTES_MIN, Path::new(JOURNAL))?;
            whole(db, path, (journal, Path::new(JOURNAL)), None, owner)
        }
        LogLocation::Simulated { backend, journal, witness, pace: _, files: _ } => {
            let path = Path::new(FILE);
            let new = witness.read().is_none();
            let db = builder().create_with_backend(backend);
            let db = db.map_err(|cause| refusal(path, cause))?;
            let mut witness = witness;
            if new {
                initialise(&db, path, owner, MARK_OF_NO_FILE)?;
                let place = Path::new(JOURNAL);
                create_journal(&journal, MARK_OF_NO_FILE, SIMULATED_JOURNAL_BYTES, place)?;
                let bytes = witness::encode(1);
                witness.write(&bytes).map_err(|e| StartError::io("write", path, e))?;
            }
            let said = witness.read().map(|said| (Box::new(witness) as _, said));
            whole(db, path, (journal, Path::new(JOURNAL)), said, owner)
        }
    }
}

/// Constant mark of the journal's records, for a journal in memory or on a simulated disk. In a
/// journal file, the mark is random and secret instead, so that data from clients cannot be
/// mistaken for a record.
const MARK_OF_NO_FILE: [u8; 8] = [0x6d; 8];
/// Size of the journal in simulations. It is small, so that the journal is often full.
const SIMULATED_JOURNAL_BYTES: u64 = 16 << 10;

fn create_journal(
    file: &SharedBackend,
    mark: [u8; 8],
    bytes: u64,
    path: &Path,
) -> Result<(), StartError> {
    Journal::create(file.clone(), mark, bytes)
        .map(|_| ())
        .map_err(|cause| StartError::io("make", path, cause))
}

/// Creates the journal file. Returns the random mark that identifies its records.
fn create_journal_file(directory: &Path) -> Result<[u8; 8], StartError> {
    let path = directory.join(JOURNAL);
    let rng = rt::Rng::from_os();
    let mark = rng.u64().to_le_bytes();
    // An interrupted start may have left an incomplete file, so overwrite it.
    let mut options = fs::OpenOptions::new();
    let file = open_bytes(options.read(true).write(true).create(true).truncate(true), &path)?;
    create_journal(&file, mark, journal::BYTES_MIN + rng.below(journal::BYTES_MORE), &path)?;
    sync_directory(directory)?;
    Ok(mark)
}

fn open_bytes(options: &fs::OpenOptions, path: &Path) -> Result<SharedBackend, StartError> {
    let file = options.open(path).map_err(|cause| match cause.kind() {
        io::ErrorKind::NotFound => StartError::damaged(path, "it is missing"),
        _ => StartError::io("open", path, cause),
    })?;
    Ok(SharedBackend(Arc::new(FileBackend::new(file))))
}

/// Returns whether there is no log yet: the directory is missing or empty.
fn is_new(directory: &Path) -> Result<bool, StartError> {
    match fs::read_dir(directory) {
        Ok(mut files) => Ok(files.next().is_none()),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(cause) => Err(StartError::io("read", directory, cause)),
    }
}

/// Returns whether the directory holds the Raft log of a Consul server and no log of Muster.
fn is_consuls(directory: &Path) -> bool {
    let holds = |name: &str| directory.join(name).exists();
    !holds(FILE) && (holds("raft.db") || holds("wal"))
}

/// Creates the directory with an empty log. The directory gets its final name last, so that a crash
/// never leaves an incomplete log under that name.
fn create(data_dir: &Path, owner: NodeId) -> Result<(), StartError> {
    let unfinished = data_dir.join(UNFINISHED);
    if let Err(cause) = fs::remove_dir_all(&unfinished)
        && cause.kind() != io::ErrorKind::NotFound
    {
        return Err(StartError::io("remove", &unfinished, cause));
    }
    let snapshots = unfinished.join("snapshots");
    for folder in [&unfinished, &snapshots] {
        rt::os::create_private_folder(folder).map_err(|e| StartError::io("make", folder, e))?;
    }
    let path = unfinished.join(FILE);
    let db = builder().create(&path).map_err(|cause| refusal(&path, cause))?;
    initialise(&db, &path, owner, create_journal_file(&unfinished)?)?;
    db.close().map_err(|cause| refusal(&path, cause))?;
    let witness = unfinished.join(WITNESS);
    WitnessFile::create(&witness, 1).map_err(|e| StartError::io("make", &witness, e))?;
    sync_directory(&unfinished)?;
    let directory = raft_directory(data_dir);
    os::rename(&unfinished, &directory).map_err(|e| StartError::io("make", &directory, e))?;
    sync_directory(data_dir)
}

/// Syncs a directory, so that the names of its files survive a power failure.
pub(super) fn sync_directory(directory: &Path) -> Result<(), StartError> {
    os::sync_folder(directory).map_err(|cause| StartError::io("sync", directory, cause))
}

fn open_directory(directory: &Path, owner: NodeId) -> Result<OpenedLog, StartError> {
    let path = directory.join(FILE);
    match fs::metadata(&path) {
        Ok(found) if found.len() == 0 => {
            return Err(StartError::damaged(&path, "it is empty, though it held the Raft log"));
        }
        Ok(_) => {}
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => {
            let what = "it is missing, though other files of the Raft log are there";
            return Err(StartError::damaged(&path, what));
        }
        Err(cause) => return Err(StartError::io("read", &path, cause)),
    }
    let witness_path = directory.join(WITNESS);
    let (witness, said) = WitnessFile::open(&witness_path).map_err(|cause| match cause.kind() {
        io::ErrorKind::NotFound => StartError::damaged(&witness_path, "it is missing"),
        io::ErrorKind::InvalidData => StartError::damaged(&witness_path, cause),
        _ => StartError::io("read", &witness_path, cause),
    })?;
    witness::decode(&said).map_err(|cause| match cause {
        WitnessError::Newer { format, release } => {
            let known = witness::FORMAT;
            StartError::Newer { path: witness_path.clone(), release, format, known }
        }
        cause => StartError::damaged(&witness_path, cause),
    })?;
    // After a failed sync, the cache may have pages that never reached the disk, and redb would treat
    // them as durable. The journal still has their content.
    forget_cached(&path).map_err(|cause| StartError::io("read", &path, cause))?;
    let (db, db_file) = open_database(&path)?;
    // A crash may have left a copy.
    _ = fs::remove_file(draft_path(&path));
    let found = head(&db, &path, owner)?;
    if found.mark.is_none() {
        let mark = create_journal_file(directory)?;
        write_head(&db, owner, mark, found.sequence).map_err(|e| unwritten(&path, e))?;
    }
    let journal_path = directory.join(JOURNAL);
    let journal_file = open_queued(&journal_path)?;
    let journal = SharedBackend(Arc::new(journal_file.clone()));
    let opened =
        whole(db, &path, (journal, &journal_path), Some((Box::new(witness), said)), owner)?;
    Ok(OpenedLog { files: vec![db_file, journal_file], ..opened })
}

/// Opens the existing file of redb.
pub(super) fn open_database(path: &Path) -> Result<(Database, QueuedFile), StartError> {
    let file = open_queued(path)?;
    let db = builder().create_with_backend(file.clone()).map_err(|cause| refusal(path, cause))?;
    Ok((db, file))
}

fn open_queued(path: &Path) -> Result<QueuedFile, StartError> {
    let file = open_bytes(fs::OpenOptions::new().read(true).write(true), path)?;
    Ok(QueuedFile::new(path.to_owned(), file.0))
}

pub(super) fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    builder
}

fn refusal(path: &Path, cause: DatabaseError) -> StartError {
    match cause {
        DatabaseError::DatabaseAlreadyOpen => StartError::InUse { path: path.to_owned() },
        DatabaseError::Storage(redb::StorageError::Io(cause))
            if !matches!(
                cause.kind(),
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
            ) =>
        {
            StartError::io("open", path, cause)
        }
        cause => StartError::damaged(path, cause),
    }
}

/// Converts an error that redb returned while writing a file at start. Reports a full disk as such,
/// and not as a damaged file.
fn unwritten(path: &Path, cause: redb::Error) -> StartError {
    match cause {
        redb::Error::Io(cause) => StartError::io("write", path, cause),
        cause => StartError::damaged(path, cause),
    }
}

/// Converts an error that redb returned while reading a file at start.
fn unreadable<E: Into<redb::Error>>(path: &Path) -> impl Fn(E) -> StartError {
    move |cause| StartError::damaged(path, cause.into())
}

/// Returns the value that the database stores under the key `format`.
pub(super) fn format_row(format: u32, release: &str, owner: NodeId) -> Vec<u8> {
    let row = FormatV1 { format, release: release.to_owned(), owner };
    record::seal(meta::FORMAT.as_bytes(), &row)
}

fn initialise(
    db: &Database,
    path: &Path,
    owner: NodeId,
    journal: [u8; 8],
) -> Result<(), StartError> {
    write_head(db, owner, journal, 1).map_err(|cause| unwritten(path, cause))
}

/// Writes the format, the owner and the journal's random mark.
///
/// The commit number is written in a second commit. So if redb rolls back its last commit, only
/// this number is lost, and not the mark.
fn write_head(
    db: &Database,
    owner: NodeId,
    journal: [u8; 8],
    sequence: u64,
) -> Result<(), redb::Error> {
    let transaction = db.begin_write()?;
    {
        let mut table = transaction.open_table(META)?;
        let format = format_row(FORMAT, env!("CARGO_PKG_VERSION"), owner);
        table.insert(meta::FORMAT, format.as_slice())?;
        let journal = record::seal(meta::JOURNAL.as_bytes(), &journal);
        table.insert(meta::JOURNAL, journal.as_slice())?;
    }
    transaction.commit()?;
    take_over(db, &LogChangesV1::default(), sequence, 0)
}

/// The metadata at the beginning of a log.
struct Head {
    /// Number of the last commit in redb.
    sequence: u64,
    /// Random bytes that mark the journal's records. The mark distinguishes records from data that
    /// clients wrote. `None` if there is no journal yet.
    mark: Option<[u8; 8]>,
}

/// Reads the log's metadata. Rejects logs in a newer format and logs of other servers.
fn head(db: &Database, path: &Path, owner: NodeId) -> Result<Head, StartError> {
    let read = db.begin_read().map_err(unreadable(path))?;
    let table = read.open_table(META).map_err(unreadable(path))?;
    let format: FormatV1 = get(&table, path, meta::FORMAT)?
        .ok_or_else(|| StartError::damaged(path, "its format is missing"))?;
    if format.format > FORMAT {
        let FormatV1 { format, release, .. } = format;
        return Err(StartError::Newer { path: path.to_owned(), release, format, known: FORMAT });
    }
    if format.owner != owner {
        let (owner, us) = (format.owner.to_string(), owner.to_string());
        return Err(StartError::Foreign { path: path.to_owned(), owner, us });
    }
    let sequence = get(&table, path, meta::SEQUENCE)?
        .ok_or_else(|| StartError::damaged(path, "its commit sequence is missing"))?;
    let mark = get(&table, path, meta::JOURNAL)?;
    if format.format == FORMAT && mark.is_none() {
        return Err(StartError::damaged(path, "the mark of its journal is missing"));
    }
    Ok(Head { sequence, mark })
}

/// Some commits may only be in the journal so far. Adds them to the database redb. Returns the
/// journal and the number of the last commit.
fn replay(
    db: &Database,
    path: &Path,
    (file, journal_path): (SharedBackend, &Path),
    head: &Head,
) -> Result<(Journal, u64), StartError> {
    let mark = head.mark.unwrap_or_default();
    let opened = Journal::open(file, mark, head.sequence);
    let (journal, changes, last) = opened.map_err(|cause| match cause {
        JournalError::Io(cause) => StartError::io("read", journal_path, cause),
        cause => StartError::damaged(journal_path, cause),
    })?;
    if last > head.sequence {
        take_over(db, &changes, last, 0).map_err(|cause| unwritten(path, cause))?;
    }
    Ok((journal, last))
}

/// Reads the whole log once. Checks that every record is intact, that no index is missing, and that
/// no acknowledged commit is lost.
fn whole(
    db: Database,
    path: &Path,
    journal: (SharedBackend, &Path),
    witness: Option<(Box<dyn Witness>, [u8; witness::WITNESS_BYTES])>,
    owner: NodeId,
) -> Result<OpenedLog, StartError> {
    let (journal, sequence) = replay(&db, path, journal, &head(&db, path, owner)?)?;
    let witness = match witness {
        None => None,
        Some((witness, said)) => {
            let said = witness::decode(&said).map_err(|e| StartError::damaged(path, e))?;
            if sequence < said {
                let what = format!(
                    "its newest commit is number {sequence}, but commit {said} was acknowledged \
                     ({WITNESS})"
                );
                return Err(StartError::damaged(path, what));
            }
            Some(witness)
        }
    };
    let read = db.begin_read().map_err(unreadable(path))?;
    let table = read.open_table(META).map_err(unreadable(path))?;
    let vote: Option<VoteV1> = get(&table, path, meta::VOTE)?;
    let purged: Option<LogIdV1> = get(&table, path, meta::PURGED)?;
    let committed: Option<LogIdV1> = get(&table, path, meta::COMMITTED)?;
    let told: Option<VotePermissionV1> = get(&table, path, meta::VOTE_PERMISSION)?;
    let lineage = get(&table, path, meta::LINEAGE)?.unwrap_or_default();
    let terms = get(&table, path, meta::TERMS)?.unwrap_or_default();
    let erased = get(&table, path, meta::ERASED)?.unwrap_or_default();
    let purged: Option<LogId> = purged.map(LogId::from);
    let log = read.open_table(LOG).map_err(unreadable(path))?;
    let (last, sizes) = scan(&log, path, purged)?;
    let last = last.max(purged);
    let committed = committed.map(LogId::from).filter(|committed| Some(*committed) <= last);
    let vote = vote.map(Into::into);
    // A log from before the row `enrolled` existed has a vote or an entry without it. Its server may vote.
    let used = vote.is_some() || last.is_some();
    let vote_permission = told.or(used.then_some(VotePermissionV1::New));
    let found = RecoveredLog { vote, committed, purged, last, vote_permission, sizes };
    drop((table, log, read));
    let place = path.display().to_string();
    Ok(OpenedLog {
        db,
        place,
        witness,
        journal,
        sequence,
        found,
        lineage,
        terms,
        erased,
        files: Vec::new(),
    })
}

/// Reads and checks all records that are not purged. Returns the id of the last entry, and the
/// sizes of the entries.
fn scan(
    log: &impl ReadableTable<u64, &'static [u8]>,
    path: &Path,
    purged: Option<LogId>,
) -> Result<(Option<LogId>, LogSizes), StartError> {
    let first = purged.map_or(0, |purged| purged.index + 1);
    let (mut last, mut sizes): (Option<LogId>, _) = (None, LogSizes::default());
    for item in log.range(first..).map_err(unreadable(path))? {
        let (key, value) = item.map_err(unreadable(path))?;
        let index = key.value();
        let entry = record::open_entry(index, value.value())
            .map_err(|cause| StartError::damaged(path, format!("log entry {index}: {cause}")))?;
        let before = last.or(purged);
        let follows = before.is_none_or(|before| before.index + 1 == index);
        if entry.log_id.index != index || !follows || before > Some(entry.log_id) {
            let what = format!("log entry {index} does not follow the one before it");
            return Err(StartError::damaged(path, what));
        }
        if let Some(version) = raised_version(&entry).filter(|it| *it > STATE_VERSION) {
            let what = format!("state version {version} from log entry {index} on");
            return Err(StartError::NewerState { path: path.to_owned(), what });
        }
        sizes.push(index, entry_bytes(&entry));
        last = Some(entry.log_id);
    }
    Ok((last, sizes))
}

fn get<T: serde::de::DeserializeOwned>(
    table: &impl ReadableTable<&'static str, &'static [u8]>,
    path: &Path,
    key: &'static str,
) -> Result<Option<T>, StartError> {
    let Some(bytes) = table.get(key).map_err(unreadable(path))? else { return Ok(None) };
    record::open(key.as_bytes(), bytes.value())
        .map(Some)
        .map_err(|cause| StartError::damaged(path, format!("meta row {key}: {cause}")))
}
