//! Simulates crashes while commits are in both halves of the journal, and while redb takes over one
//! of them.

use std::collections::BTreeSet;
use std::time::Duration;

use rt::Rng;

use super::*;

/// Number of operations in one run. They fill about ten halves of the journal.
const STEPS: u64 = 60;
/// Number of bytes that a disk writes completely or not at all.
const SECTOR: usize = 512;

/// The contents of a log.
#[derive(Debug, Clone, Default, PartialEq)]
struct Content {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: Vec<Entry>,
}

impl Content {
    fn last(&self) -> Option<LogId> {
        self.entries.last().map(|entry| entry.log_id).or(self.purged)
    }

    async fn of(store: &mut LogStore, handle: &LogHandle) -> Self {
        let purged = handle.bounds().last_purged_log_id;
        Self { vote: handle.vote(), purged, entries: all(store).await }
    }
}

/// An event during the use of a log.
#[derive(Debug)]
enum Event {
    /// A file changes: redb's has the number 0, the journal 1.
    File(usize, Change),
    /// The witness gets this content.
    Witness([u8; 32]),
    /// An operation begins that leads to this content. A crash may leave this content or that of
    /// any operation since the last acknowledged one.
    Began(Content),
    /// All operations that have begun are acknowledged.
    Acknowledged,
}

#[derive(Debug)]
enum Change {
    Length(u64),
    Write(u64, Vec<u8>),
    Sync,
}

type Events = Arc<Mutex<Vec<Event>>>;

/// Keeps the content of a file in memory, and records all changes.
#[derive(Debug)]
struct Recorder {
    file: usize,
    content: InMemoryBackend,
    events: Events,
}

impl Recorder {
    fn note(&self, change: Change) {
        rt::lock(&self.events).push(Event::File(self.file, change));
    }
}

impl StorageBackend for Recorder {
    fn len(&self) -> Result<u64, BackendError> {
        self.content.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.content.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.note(Change::Length(len));
        self.content.set_len(len)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        self.note(Change::Sync);
        Ok(())
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.note(Change::Write(offset, data.to_vec()));
        self.content.write(offset, data)
    }
}

/// A file on a disk that may lose everything that was not synced.
#[derive(Default)]
struct DiskFile {
    synced: Vec<u8>,
    now: Vec<u8>,
    /// Numbers of the sectors that have changed since the last sync.
    changed: BTreeSet<usize>,
}

impl DiskFile {
    fn change(&mut self, change: &Change) {
        match change {
            Change::Length(length) => {
                let (before, length) = (self.now.len(), *length as usize);
                self.now.resize(length, 0);
                self.changed.extend(before.min(length) / SECTOR..length.div_ceil(SECTOR));
            }
            Change::Write(offset, bytes) => {
                let from = *offset as usize;
                let to = from + bytes.len();
                self.now[from..to].copy_from_slice(bytes);
                self.changed.extend(from / SECTOR..to.div_ceil(SECTOR));
            }
            Change::Sync => {
                self.synced.clone_from(&self.now);
                self.changed.clear();
            }
        }
    }

    /// Returns the content after a crash. `remains` decides for the length and for each sector
    /// whether an unsynced change remains.
    fn after_crash(&self, remains: impl Fn() -> bool) -> Vec<u8> {
        let mut content = self.synced.clone();
        if remains() {
            content.resize(self.now.len(), 0);
        }
        for sector in &self.changed {
            let from = sector * SECTOR;
            let to = (from + SECTOR).min(content.len()).min(self.now.len());
            if from < to && remains() {
                content[from..to].copy_from_slice(&self.now[from..to]);
            }
        }
        content
    }
}

fn in_memory(content: &[u8]) -> SharedBackend {
    let backend = InMemoryBackend::new();
    let written = backend.set_len(content.len() as u64).and_then(|()| backend.write(0, content));
    written.expect("memory does not fail");
    SharedBackend(Arc::new(backend))
}

/// Returns a disk on which redb only takes over a half of the journal when the log is idle, or needs
/// that half.
fn simulated(
    backend: SharedBackend,
    journal: SharedBackend,
    witness: WitnessMemory,
) -> LogLocation {
    let pace = CommitDelay(Some(Arc::new(|| Duration::from_millis(1))));
    LogLocation::Simulated { backend, journal, witness, pace, files: Arc::new(SystemFiles) }
}

/// Uses a log at random, and returns everything that happens.
async fn use_log(rng: &Rng) -> Vec<Event> {
    let events = Events::default();
    let recorded = |file| {
        let (content, events) = (InMemoryBackend::new(), Arc::clone(&events));
        SharedBackend(Arc::new(Recorder { file, content, events }))
    };
    let for_witness = Arc::clone(&events);
    let on_witness = move |bytes: &[u8; 32]| {
        rt::lock(&for_witness).push(Event::Witness(*bytes));
        io::Result::Ok(())
    };
    let witness = WitnessMemory::new(None, Arc::new(on_witness));
    let disk = simulated(recorded(0), recorded(1), witness);
    let tasks = Tasks::new();
    let (mut store, handle) =
        LogStore::open(disk, OWNER, ThreadMode::Inline, StorageFaultHandler::fatal(), &tasks)
            .expect("opens");
    let note = |event| rt::lock(&events).push(event);
    let mut content = Content::default();
    note(Event::Began(content.clone()));
    note(Event::Acknowledged);
    for term in 1..=STEPS {
        match rng.below(12) {
            0 => {
                let vote = Vote::new(term, RaftId(OWNER));
                content.vote = Some(vote);
                note(Event::Began(content.clone()));
                store.save_vote(&vote).await.expect("saved");
                note(Event::Acknowledged);
            }
            1 => {
                content.entries.truncate(content.entries.len().saturating_sub(3));
                note(Event::Began(content.clone()));
                store.truncate_after(content.last()).await.expect("queued");
            }
            2 if !content.entries.is_empty() => {
                let count = content.entries.len().div_ceil(2);
                let upto = content.entries.drain(..count).next_back().map(|entry| entry.log_id);
                content.purged = upto;
                note(Event::Began(content.clone()));
                store.purge(upto.expect("an entry")).await.expect("noted");
            }
            3 => tokio::time::sleep(Duration::from_secs(1)).await,
            kind => {
                // Some entries are larger than a half of the journal.
                let bytes = if kind == 4 { 10_000 } else { rng.below(1_500) as usize };
                let first = content.last().map_or(0, |last| last.index + 1);
                let new = (first..=first + rng.below(3)).map(|index| entry(term, index, bytes));
                let new: Vec<Entry> = new.collect();
                content.entries.extend(new.clone());
                note(Event::Began(content.clone()));
                store.blocking_append(new).await.expect("appended");
                note(Event::Acknowledged);
            }
        }
    }
    handle.close().await.expect("closed");
    note(Event::Acknowledged);
    std::mem::take(&mut *rt::lock(&events))
}

/// Simulates a crash after each event. The log that remains must open, and must contain everything
/// that was acknowledged.
async fn crash_after_each(events: &[Event], rng: &Rng) {
    let mut files = [DiskFile::default(), DiskFile::default()];
    let (mut witnesses, mut allowed) = (Vec::new(), Vec::new());
    for (number, event) in events.iter().enumerate() {
        match event {
            Event::File(file, change) => files[*file].change(change),
            Event::Witness(bytes) => witnesses.push(*bytes),
            Event::Began(content) => allowed.push(content),
            Event::Acknowledged => allowed = allowed.split_off(allowed.len() - 1),
        }
        if allowed.is_empty() {
            // The log is still being created.
            continue;
        }
        // Either the process is killed, or a power cut loses all or some of the unsynced data.
        let kind = rng.below(3);
        let remains = || kind == 0 || (kind == 1 && rng.below(2) == 0);
        let lost = if kind == 0 { 0 } else { rng.below(witnesses.len() as u64) as usize };
        let witness = Some(witnesses[witnesses.len() - 1 - lost]);
        let witness = WitnessMemory::new(witness, Arc::new(|_: &[u8; 32]| io::Result::Ok(())));
        let [redb, journal] =
            [0, 1].map(|file: usize| in_memory(&files[file].after_crash(remains)));
        let disk = simulated(redb, journal, witness);
        let opened = LogStore::open(
            disk,
            OWNER,
            ThreadMode::Inline,
            StorageFaultHandler::fatal(),
            &Tasks::new(),
        );
        let (mut store, handle) =
            opened.unwrap_or_else(|error| panic!("crash {kind} after event {number}: {error}"));
        let found = Content::of(&mut store, &handle).await;
        assert!(allowed.contains(&&found), "crash {kind} after event {number}: {found:?}");
        // The log's task ends now, and frees the content of the files.
        drop((store, handle));
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_at_any_write_the_log_has_everything_acknowledged() {
    for seed in 1..=2 {
        let rng = Rng::from_seed(seed);
        let events = use_log(&rng).await;
        let syncs = events.iter().filter(|event| matches!(event, Event::File(0, Change::Sync)));
        assert!(syncs.count() > 10, "redb has taken over commits");
        crash_after_each(&events, &rng).await;
    }
}

#[tokio::test]
async fn commits_continue_while_redb_takes_over_older_ones() {
    let disk = simulated(in_memory(&[]), in_memory(&[]), WitnessMemory::default());
    let tasks = Tasks::new();
    let (mut store, handle) =
        LogStore::open(disk, OWNER, ThreadMode::Threads, StorageFaultHandler::fatal(), &tasks)
            .expect("opens");
    // redb cannot store anything else while this transaction is open.
    let transaction = store.shared.db().begin_write().expect("begins");
    // Each half of the journal has space for seven of these entries.
    for index in 0..14 {
        let append = store.blocking_append([entry(1, index, 1_000)]);
        let appended = tokio::time::timeout(Duration::from_secs(60), append).await;
        appended.expect("it does not wait for redb").expect("appended");
    }
    let append = store.blocking_append([entry(1, 14, 1_000)]);
    let appended = tokio::time::timeout(Duration::from_millis(100), append).await;
    assert!(appended.is_err(), "both halves are full");
    drop(transaction);
    handle.sync().await.expect("appended");
    assert_eq!(all(&mut store).await.len(), 15);
}

#[tokio::test]
async fn commits_that_redb_cannot_take_over_are_not_lost() {
    let fail = Arc::new(AtomicBool::new(false));
    let backend = Failing { inner: InMemoryBackend::new(), fail: Arc::clone(&fail) };
    let backend = SharedBackend(Arc::new(backend));
    let disk = simulated(backend, in_memory(&[]), WitnessMemory::default());
    let (report, reports) = std::sync::mpsc::channel();
    let on_fault = StorageFaultHandler::new(move |what, place, _| {
        let _ = report.send(format!("{place}: {what}"));
    });
    let tasks = Tasks::new();
    let (mut store, _handle) =
        LogStore::open(disk.clone(), OWNER, ThreadMode::Threads, on_fault, &tasks).expect("opens");
    let mut acknowledged = Vec::new();
    for index in 0..200 {
        fail.store(index >= 50, Ordering::Relaxed);
        let new = entry(1, index, 1_000);
        if store.blocking_append([new.clone()]).await.is_err() {
            break;
        }
        acknowledged.push(new);
    }
    assert!((50..100).contains(&acknowledged.len()), "{} appends", acknowledged.len());
    let first = reports.try_recv().expect("the failure is reported");
    assert!(first.starts_with("raft.redb: ") && first.contains("the disk is gone"), "{first}");

    fail.store(false, Ordering::Relaxed);
    let opened =
        LogStore::open(disk, OWNER, ThreadMode::Inline, StorageFaultHandler::fatal(), &tasks);
    let (mut store, _handle) = opened.expect("opens again");
    assert_eq!(all(&mut store).await, acknowledged);
}

#[tokio::test]
async fn a_stopped_thread_no_longer_uses_the_database() {
    let disk = simulated(in_memory(&[]), in_memory(&[]), WitnessMemory::default());
    let tasks = Tasks::new();
    let (store, _handle) =
        LogStore::open(disk, OWNER, ThreadMode::Inline, StorageFaultHandler::fatal(), &tasks)
            .expect("opens");
    let users = Arc::strong_count(&store.shared);
    let transfers =
        JournalTransfers::on_thread(Arc::clone(&store.shared), StorageFaultHandler::fatal());
    let mut transfers = transfers.expect("a thread");
    transfers.start(None, &store.shared).expect("it runs");
    assert_eq!(Arc::strong_count(&store.shared), users + 1);
    transfers.stop();
    assert_eq!(Arc::strong_count(&store.shared), users);
}

#[tokio::test]
async fn a_closed_log_is_complete_without_its_journal() {
    let whole = filled().await;
    let path = whole.path().join("raft/journal");
    let mut journal = std::fs::read(&path).expect("read");
    // Erase all commits behind the header. Older releases do not find all commits in the journal,
    // so they can only open a log that does not need it.
    journal[20..].fill(0);
    std::fs::write(&path, &journal).expect("written");
    let (mut store, _handle) = open_at(whole.path(), &Tasks::new()).expect("opens");
    assert_eq!(all(&mut store).await.len(), 50);
}
