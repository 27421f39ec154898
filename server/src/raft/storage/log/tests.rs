//! Tests of the log store: openraft's own test suite, crashes, damaged files, and a comparison with
//! a simple model.

mod crashes;
mod model;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogStorageExt as _, RaftStateMachine as _};
use openraft::testing::log::{StoreBuilder, Suite};
use redb::backends::InMemoryBackend;
use redb::{BackendError, StorageBackend};
use rt::Tasks;
use state::State;

use super::disk::SharedBackend;
use super::witness::WitnessMemory;
use super::*;
use crate::raft::storage::machine::StateMachine;
use crate::raft::storage::snapshot::SnapshotStore;
use crate::raft::storage::snapshot::files::SystemFiles;
use crate::raft::types::{EncodedCommand, RaftId, SnapshotMeta, log_id};

const OWNER: NodeId = NodeId([7; 16]);

fn open_at(data_dir: &Path, tasks: &Tasks) -> Result<(LogStore, LogHandle), StartError> {
    let disk = LogLocation::Directory(data_dir.to_owned());
    LogStore::open(disk, OWNER, ThreadMode::Threads, StorageFaultHandler::fatal(), tasks)
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    Entry::new_normal(log_id(term, index), EncodedCommand(vec![index as u8; bytes].into()))
}

async fn all(store: &mut LogStore) -> Vec<Entry> {
    store.get_log_reader().await.try_get_log_entries(..).await.expect("readable")
}

const LOG_FILES: [&str; 3] = ["raft.redb", "journal", "commit-seq"];

/// Copies a data directory in the state in which a crash would leave it.
fn crashed_copy(data_dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("temporary directory");
    let raft = copy.path().join("raft");
    std::fs::create_dir(&raft).expect("directory");
    for file in LOG_FILES {
        std::fs::copy(data_dir.join("raft").join(file), raft.join(file)).expect("copy");
    }
    copy
}

struct InTemporary;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, (tempfile::TempDir, Tasks)> for InTemporary {
    async fn build(
        &self,
    ) -> Result<
        ((tempfile::TempDir, Tasks), LogStore, StateMachine),
        openraft::StorageError<TypeConfig>,
    > {
        let directory = tempfile::tempdir().expect("temporary directory");
        let tasks = Tasks::new();
        let (store, log) = open_at(directory.path(), &tasks).expect("opens");
        let (snapshots, loaded) = SnapshotStore::open(Some(directory.path())).expect("opens");
        let (machine, _) = StateMachine::new(snapshots, loaded, log, ThreadMode::Threads);
        Ok(((directory, tasks), store, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openrafts_suite_passes() {
    Suite::test_all(InTemporary).await.expect("the contract of the store");
}

#[tokio::test]
async fn acknowledged_changes_survive_a_crash() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let tasks = Tasks::new();
    let (mut store, _handle) = open_at(directory.path(), &tasks).expect("opens");
    let vote = Vote::new_committed(3, RaftId(OWNER));
    store.save_vote(&vote).await.expect("saved");
    store.blocking_append((1..=20).map(|i| entry(3, i, 100))).await.expect("appended");
    store.truncate_after(Some(log_id(3, 15))).await.expect("truncated");
    store.purge(log_id(3, 5)).await.expect("purged");
    store.save_committed(Some(log_id(3, 12))).await.expect("noted");
    store.blocking_append([entry(3, 16, 10)]).await.expect("appended");

    let copy = crashed_copy(directory.path());
    let (mut again, handle) = open_at(copy.path(), &tasks).expect("opens after the crash");
    assert_eq!(handle.vote(), Some(vote));
    assert_eq!(again.read_committed().await.expect("read"), Some(log_id(3, 12)));
    let entries = all(&mut again).await;
    assert_eq!(entries, all(&mut store).await);
    let indexes: Vec<u64> = entries.iter().map(|entry| entry.log_id.index).collect();
    assert_eq!(indexes, (6..=16).collect::<Vec<_>>());
}

#[tokio::test]
async fn after_a_purge_past_its_end_the_log_continues_there() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let tasks = Tasks::new();
    let (mut store, handle) = open_at(directory.path(), &tasks).expect("opens");
    store.blocking_append((1..=10).map(|i| entry(1, i, 10))).await.expect("appended");
    store.purge(log_id(2, 50)).await.expect("purged");
    store.blocking_append((51..=52).map(|i| entry(2, i, 10))).await.expect("appended");
    handle.close().await.expect("closed");
    drop((store, handle));
    let (mut store, _) = reopen(directory.path(), &tasks).await;
    let state = store.get_log_state().await.expect("state");
    assert_eq!(state.last_purged_log_id, Some(log_id(2, 50)));
    assert_eq!(state.last_log_id, Some(log_id(2, 52)));
    assert_eq!(all(&mut store).await.len(), 2);
}

/// Reopens the log. Retries for a moment, because the thread of the previous writer releases the
/// file shortly after it has confirmed that the log is closed.
async fn reopen(data_dir: &Path, tasks: &Tasks) -> (LogStore, LogHandle) {
    once_released(|| open_at(data_dir, tasks)).await
}

/// Repeats an attempt to open the log until its files are no longer in use, for at least a minute.
async fn once_released<T>(open: impl Fn() -> Result<T, StartError>) -> T {
    for _ in 0..6_000 {
        match open() {
            Err(StartError::InUse { .. }) => {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            opened => return opened.expect("opens again"),
        }
    }
    panic!("the files stayed in use");
}

#[tokio::test]
async fn an_append_is_limited_in_bytes_and_a_larger_entry_is_sent_alone() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let tasks = Tasks::new();
    let (mut store, handle) = open_at(directory.path(), &tasks).expect("opens");
    let sizes = [400 << 10, 400 << 10, 400 << 10, 3 << 20, 10];
    let entries = sizes.iter().zip(1..).map(|(bytes, i)| entry(1, i, *bytes));
    store.blocking_append(entries).await.expect("appended");
    for round in ["from memory", "from disk"] {
        let mut reader = store.get_log_reader().await;
        for (start, count) in [(1, 2), (2, 2), (3, 1), (4, 1), (5, 1)] {
            let read = reader.limited_get_log_entries(start, 6).await.expect("read");
            assert_eq!(read.len(), count, "{round}, from {start}");
        }
        if round == "from memory" {
            handle.close().await.expect("closed");
            let (again, _) = {
                let copy = crashed_copy(directory.path());
                let opened = open_at(copy.path(), &tasks).expect("opens");
                std::mem::forget(copy);
                opened
            };
            store = again;
        }
    }
}

fn refusal(data_dir: &Path) -> String {
    let tasks = Tasks::new();
    let refused = open_at(data_dir, &tasks).map(|_| ()).expect_err("refused");
    let text = refused.to_string();
    assert!(!text.contains('\n'), "one line: {text}");
    assert!(text.contains(&data_dir.display().to_string()), "names the file: {text}");
    text
}

async fn filled() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("temporary directory");
    let tasks = Tasks::new();
    let (mut store, handle) = open_at(directory.path(), &tasks).expect("opens");
    store.save_vote(&Vote::new(1, RaftId(OWNER))).await.expect("saved");
    for i in 1..=50 {
        store.blocking_append([entry(1, i, 200)]).await.expect("appended");
    }
    handle.close().await.expect("closed");
    drop((store, handle));
    reopen(directory.path(), &tasks).await.1.close().await.expect("closed");
    // The writer's thread still writes to the files after it has confirmed that the log is closed,
    // because redb finishes its file when it is dropped. A copy made meanwhile could be damaged.
    once_released(|| examine(directory.path(), OWNER)).await;
    crashed_copy(directory.path())
}

#[tokio::test]
async fn missing_empty_and_truncated_files_are_rejected() {
    let whole = filled().await;
    let redb = |dir: &Path| dir.join("raft/raft.redb");

    let missing = crashed_copy(whole.path());
    std::fs::remove_file(redb(missing.path())).expect("removed");
    assert!(refusal(missing.path()).contains("raft.redb is damaged: it is missing"));

    let empty = crashed_copy(whole.path());
    std::fs::write(redb(empty.path()), b"").expect("emptied");
    assert!(refusal(empty.path()).contains("raft.redb is damaged: it is empty"));

    let bytes = std::fs::read(redb(whole.path())).expect("read");
    for keep in [1, 100, 4_096, bytes.len() / 2, bytes.len() - 4_096] {
        let cut = crashed_copy(whole.path());
        std::fs::write(redb(cut.path()), &bytes[..keep]).expect("cut");
        match open_at(cut.path(), &Tasks::new()) {
            Err(error) => {
                assert!(error.to_string().contains("raft.redb"), "cut at {keep}: {error}")
            }
            // Only free pages at the end of the file were cut off, so the log is still complete.
            Ok((mut store, _)) => {
                assert!(keep > 4_096, "cut at {keep}");
                assert_eq!(all(&mut store).await.len(), 50, "cut at {keep}");
            }
        }
    }

    let no_journal = crashed_copy(whole.path());
    let journal = no_journal.path().join("raft/journal");
    std::fs::remove_file(&journal).expect("removed");
    assert!(refusal(no_journal.path()).contains("journal is damaged: it is missing"));
    std::fs::write(&journal, [0; 4_096]).expect("written");
    assert!(refusal(no_journal.path()).contains("journal is damaged"));

    let no_witness = crashed_copy(whole.path());
    std::fs::remove_file(no_witness.path().join("raft/commit-seq")).expect("removed");
    assert!(refusal(no_witness.path()).contains("commit-seq is damaged: it is missing"));

    let bad_witness = crashed_copy(whole.path());
    std::fs::write(bad_witness.path().join("raft/commit-seq"), [1; 32]).expect("written");
    assert!(refusal(bad_witness.path()).contains("commit-seq is damaged"));
}

#[tokio::test]
async fn the_witness_reveals_a_commit_that_was_rolled_back() {
    let whole = filled().await;
    let path = whole.path().join("raft/commit-seq");
    let said: [u8; 32] = std::fs::read(&path).expect("read").try_into().expect("32 bytes");
    let sequence = witness::decode(&said).expect("a witness");
    std::fs::write(&path, witness::encode(sequence + 1)).expect("written");
    let text = refusal(whole.path());
    assert!(text.contains("raft.redb is damaged") && text.contains("acknowledged"), "{text}");
    // After a power failure, the witness file may be older than the log.
    std::fs::write(&path, witness::encode(sequence - 3)).expect("written");
    open_at(whole.path(), &Tasks::new()).expect("opens");
}

#[tokio::test]
async fn the_log_of_another_server_is_refused() {
    let whole = filled().await;
    let disk = LogLocation::Directory(whole.path().to_owned());
    let opened = LogStore::open(
        disk,
        NodeId([8; 16]),
        ThreadMode::Threads,
        StorageFaultHandler::fatal(),
        &Tasks::new(),
    );
    assert!(matches!(opened.map(|_| ()), Err(StartError::Foreign { .. })));
}

/// Returns the positions of the bits that the test flips, one after the other. There are many in
/// the header, and one in each page. If `MUSTER_TEST_WHOLE` is set, as in nightly runs, there is
/// one in each sector.
fn bits(bytes: usize) -> impl Iterator<Item = usize> {
    #[expect(clippy::disallowed_methods, reason = "chooses how much a test does")]
    let whole = std::env::var_os("MUSTER_TEST_WHOLE").is_some();
    let (step, header) = if whole { (512, 1) } else { (4_096, 13) };
    let body = (0..bytes).step_by(step).map(move |at| {
        // Flip a bit at a different position in each sector or page.
        let n = at / step;
        let byte = at + n.wrapping_mul(2_654_435_761) % step;
        byte.min(bytes - 1) * 8 + n % 8
    });
    (0..512 * 8).step_by(header).chain(body)
}

/// Flips single bits in one of the log's files. After each flip, checks that the log is either
/// rejected, or complete and unchanged. Returns how often the log was rejected.
async fn flip_each(log: &Path, name: &str, good: &[Entry], vote: Vote) -> usize {
    let tasks = Tasks::new();
    let bytes = std::fs::read(log.join("raft").join(name)).expect("read");
    let copy = crashed_copy(log);
    let mut refused = 0;
    let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    for bit in bits(written) {
        let mut bad = bytes.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        // Use new files each time, because the previous writer may still have its files open.
        for file in LOG_FILES {
            let path = copy.path().join("raft").join(file);
            std::fs::remove_file(&path).expect("removed");
            if file == name {
                std::fs::write(&path, &bad).expect("written");
            } else {
                std::fs::copy(log.join("raft").join(file), &path).expect("copied");
            }
        }
        match open_at(copy.path(), &tasks) {
            Err(error) => {
                let text = error.to_string();
                assert!(text.contains("/raft/") && !text.contains('\n'), "bit {bit}: {text}");
                refused += 1;
            }
            Ok((mut store, handle)) => {
                assert_eq!(all(&mut store).await, good, "bit {bit}");
                assert_eq!(handle.vote(), Some(vote), "bit {bit}");
            }
        }
    }
    refused
}

#[tokio::test]
async fn a_flipped_bit_is_detected_or_harmless() {
    let vote = Vote::new(1, RaftId(OWNER));
    let closed = filled().await;
    let good = {
        let copy = crashed_copy(closed.path());
        let (mut store, _handle) = open_at(copy.path(), &Tasks::new()).expect("opens");
        all(&mut store).await
    };
    assert_eq!(good.len(), 50);
    let refused = flip_each(closed.path(), "raft.redb", &good, vote).await;
    // The exact number depends on how writes were combined into commits. Some flips are harmless:
    // the database header contains two commits, and only the newer one is used.
    assert!(refused > 5, "closed: only {refused} refused");

    // Repeat the test with a log that was not closed. Copy the log while nothing is being written,
    // as after a kill.
    let directory = tempfile::tempdir().expect("temporary directory");
    let (mut store, handle) = open_at(directory.path(), &Tasks::new()).expect("opens");
    store.save_vote(&vote).await.expect("saved");
    for i in 1..=120 {
        store.blocking_append([entry(1, i, 3_000)]).await.expect("appended");
    }
    store.truncate_after(Some(log_id(1, 110))).await.expect("truncated");
    store.purge(log_id(1, 10)).await.expect("purged");
    store.blocking_append([entry(2, 111, 100)]).await.expect("appended");
    // Closing the log moves all commits from the journal to redb. Later commits stay in the journal.
    handle.close().await.expect("closed");
    drop((store, handle));
    let (mut store, _handle) = reopen(directory.path(), &Tasks::new()).await;
    for i in 112..=150 {
        store.blocking_append([entry(2, i, 3_000)]).await.expect("appended");
    }
    let good = all(&mut store).await;
    assert_eq!(good.len(), 140);
    let crashed = crashed_copy(directory.path());
    for name in ["raft.redb", "journal"] {
        let refused = flip_each(crashed.path(), name, &good, vote).await;
        assert!(refused > 5, "{name}, crashed: only {refused} refused");
    }
}

#[tokio::test]
async fn a_newer_format_is_refused_and_names_the_release_that_wrote_it() {
    let whole = filled().await;
    let path = whole.path().join("raft/raft.redb");
    let db = Database::open(&path).expect("opens");
    let write = db.begin_write().expect("begins");
    let format = file::format_row(9, "7.1.0", OWNER);
    let mut table = write.open_table(file::META).expect("there");
    table.insert(file::meta::FORMAT, format.as_slice()).expect("set");
    drop(table);
    write.commit().expect("committed");
    drop(db);
    let text = refusal(whole.path());
    assert!(text.contains("newer release (7.1.0) in format 9"), "{text}");
}

/// A disk whose syncs can be made to fail.
#[derive(Debug)]
struct Failing {
    inner: InMemoryBackend,
    fail: Arc<AtomicBool>,
}

impl StorageBackend for Failing {
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.inner.set_len(len)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        if self.fail.load(Ordering::Relaxed) {
            return Err(io::Error::other("the disk is gone").into());
        }
        self.inner.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.inner.write(offset, data)
    }
}

#[tokio::test]
async fn after_a_failed_sync_nothing_is_acknowledged() {
    let fail = Arc::new(AtomicBool::new(false));
    let backend = Failing { inner: InMemoryBackend::new(), fail: Arc::clone(&fail) };
    let told = Arc::new(AtomicUsize::new(0));
    let on_fault = {
        let told = Arc::clone(&told);
        StorageFaultHandler::new(move |what, place, _| {
            assert!(what.contains("the disk is gone"), "{what}");
            assert_eq!(place, "journal", "the file that failed");
            told.fetch_add(1, Ordering::Relaxed);
        })
    };
    let disk = LogLocation::Simulated {
        backend: SharedBackend(Arc::new(InMemoryBackend::new())),
        journal: SharedBackend(Arc::new(backend)),
        witness: WitnessMemory::default(),
        pace: CommitDelay::default(),
        files: Arc::new(SystemFiles),
    };
    let tasks = Tasks::new();
    let (mut store, handle) =
        LogStore::open(disk, OWNER, ThreadMode::Inline, on_fault, &tasks).expect("opens");
    store.blocking_append([entry(1, 1, 10)]).await.expect("appended");
    fail.store(true, Ordering::Relaxed);
    assert!(store.blocking_append([entry(1, 2, 10)]).await.is_err());
    fail.store(false, Ordering::Relaxed);
    assert!(store.blocking_append([entry(1, 3, 10)]).await.is_err());
    assert!(store.save_vote(&Vote::new(9, RaftId(OWNER))).await.is_err());
    assert!(handle.close().await.is_err());
    assert_eq!(handle.vote(), None);
    assert_eq!(told.load(Ordering::Relaxed), 1, "told once");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_installed_after_the_queued_truncation() {
    let disk = LogLocation::Simulated {
        backend: SharedBackend(Arc::new(InMemoryBackend::new())),
        journal: SharedBackend(Arc::new(InMemoryBackend::new())),
        witness: WitnessMemory::default(),
        // Commits are slow here, so that a call which does not wait for them finishes first.
        pace: CommitDelay(Some(Arc::new(|| std::time::Duration::from_secs(1)))),
        files: Arc::new(SystemFiles),
    };
    let tasks = Tasks::new();
    let open = || {
        LogStore::open(
            disk.clone(),
            OWNER,
            ThreadMode::Inline,
            StorageFaultHandler::fatal(),
            &tasks,
        )
        .expect("opens")
    };
    let (mut store, handle) = open();
    store.blocking_append((1..=20).map(|i| entry(1, i, 10))).await.expect("appended");
    let (snapshots, _) = SnapshotStore::open(None).expect("in memory");
    let last_log_id = Some(log_id(2, 10));
    let meta = SnapshotMeta { last_log_id, ..SnapshotMeta::default() };
    let snapshot = snapshots.dump(meta.clone(), &State::default()).expect("written");
    let (mut machine, _) = StateMachine::new(snapshots, None, handle, ThreadMode::Inline);
    store.truncate_after(Some(log_id(1, 5))).await.expect("queued");
    machine.install_snapshot(&meta, snapshot).await.expect("installed");
    // Reopen the log with the content that a power failure would leave at this moment.
    let (_, found) = open();
    assert_eq!(found.bounds().last_log_id, Some(log_id(1, 5)));
}

#[test]
fn many_small_entries_leave_the_memory_once_they_are_stored() {
    let count = tail::TAIL_ENTRIES_MAX as u64 + 100;
    let entries = Vec::from_iter((0..count).map(|index| entry(1, index, 1)));
    let mut tail = LogTail::default();

    let ticket = tail.append(&entries).expect("no hole");
    assert!(tail.plan(0..count, 0).disk.is_empty());

    tail.done(ticket);
    assert_eq!(tail.plan(0..count, 0).disk, 0..100);
}

#[test]
fn a_quiet_log_keeps_only_the_entries_in_memory_that_redb_lacks() {
    let mut tail = LogTail::default();
    let stored = tail.append(&[entry(1, 0, 1), entry(1, 1, 1)]).expect("no hole");
    tail.append(&[entry(1, 2, 1)]).expect("no hole");
    tail.done(stored);

    tail.shrink();
    let plan = tail.plan(0..3, usize::MAX);
    assert_eq!((plan.disk, plan.memory.len()), (0..2, 1));
}
