use cluster::record::{decode, encode};
use futures_util::FutureExt as _;

use super::*;

async fn opened(path: &Path) -> Result<StoreContents, StoreError> {
    open(path.to_owned())
        .await
        .map(|(_, mut loaded)| loaded.remove(DEFAULT_NAMESPACE).unwrap_or_default())
}

#[tokio::test]
async fn damaged_file_is_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("local.redb");
    assert!(opened(&path).await.expect("created").services.is_empty());
    let whole = std::fs::read(&path).expect("it is there");
    for (what, bytes) in [
        ("empty", Vec::new()),
        ("no database", b"hello".repeat(2000)),
        ("cut", whole[..whole.len() / 2].to_vec()),
    ] {
        std::fs::write(&path, bytes).expect("written");
        let text = opened(&path).await.expect_err(what).to_string();
        assert!(text.contains(path.to_str().expect("text")), "{what}: {text}");
    }
    std::fs::write(&path, whole).expect("written");
    opened(&path).await.expect("whole again");
}

#[tokio::test]
async fn another_programs_file_and_a_later_version_are_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("local.redb");
    opened(&path).await.expect("created");
    let set = |key: &str, value: &[u8]| {
        let database = Database::open(&path).expect("opens");
        let write = database.begin_write().expect("begins");
        write.open_table(META).expect("there").insert(key, value).expect("set");
        write.commit().expect("committed");
    };
    set("version", &(VERSION + 1).to_le_bytes());
    let text = opened(&path).await.expect_err("later").to_string();
    assert!(text.contains("has version 3 and was written by a later release"), "{text}");
    assert!(text.contains(model::MUSTER_VERSION), "{text}");
    set("magic", b"other");
    let text = opened(&path).await.expect_err("foreign").to_string();
    assert!(text.contains("another program's file"), "{text}");
}

#[tokio::test]
async fn a_damaged_record_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("local.redb");
    opened(&path).await.expect("created");
    {
        let database = Database::open(&path).expect("opens");
        let write = database.begin_write().expect("begins");
        let record =
            StatusRecord { status: Status::Passing, output: "fine".into(), expires_wall_ms: 1 };
        let mut bytes = encode(&record);
        assert_eq!(decode::<StatusRecord>(&bytes), Ok(record));
        *bytes.last_mut().expect("not empty") ^= 1;
        write.open_table(STATUSES).expect("there").insert("c", bytes.as_slice()).expect("set");
        write.commit().expect("committed");
    }
    let text = opened(&path).await.expect_err("damaged").to_string();
    assert!(text.contains("status of c: checksum"), "{text}");
    assert!(text.contains("move the file away"), "{text}");
}

#[tokio::test]
async fn a_flipped_bit_is_refused_or_harmless() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("local.redb");
    opened(&path).await.expect("created");
    {
        let database = Database::open(&path).expect("opens");
        let write = database.begin_write().expect("begins");
        for n in 0..50 {
            let output = format!("fine {n}");
            let record = StatusRecord { status: Status::Passing, output, expires_wall_ms: n };
            let (key, bytes) = (format!("c{n}"), encode(&record));
            write
                .open_table(STATUSES)
                .expect("there")
                .insert(&*key, bytes.as_slice())
                .expect("set");
        }
        write.commit().expect("committed");
    }
    let good = opened(&path).await.expect("whole").statuses;
    let whole = std::fs::read(&path).expect("it is there");
    let header = (0..512).step_by(7);
    let pages =
        (0..whole.len()).step_by(4_096).map(|at| (at + at / 4_096 % 512) * 8 + at / 4_096 % 8);
    let mut refused = 0;
    for bit in header.chain(pages) {
        let mut bad = whole.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        std::fs::write(&path, &bad).expect("written");
        match opened(&path).await {
            Ok(loaded) => assert_eq!(loaded.statuses, good, "bit {bit}"),
            Err(error) => {
                let text = error.to_string();
                assert!(text.contains("local.redb") && !text.contains('\n'), "{text}");
                refused += 1;
            }
        }
    }
    assert!(refused > 10, "only {refused} were refused");
}

fn changes(edits: impl IntoIterator<Item = RowEdit>) -> PendingEdits {
    let mut changes = PendingEdits::default();
    edits.into_iter().for_each(|edit| changes.add(&DEFAULT_NAMESPACE.into(), edit));
    changes
}

#[tokio::test]
async fn failed_writes_are_repeated_when_the_disk_works_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let (path, away) = (folder.path().join("local.redb"), folder.path().join("away"));
    let (store, _) = open(path.clone()).await.expect("created");
    let record =
        |n| StatusRecord { status: Status::Passing, output: "".into(), expires_wall_ms: n };
    let noted = |id: &str, n| RowEdit::PutStatus(id.into(), record(n));
    store.write(changes([noted("a", 1)])).expect("written");
    // Simulate a failure, after which redb refuses all work. Also move the file away, so that it
    // cannot be opened again.
    store.state.lock().expect("not poisoned").database = None;
    std::fs::rename(&path, &away).expect("moved");
    let refused = store.write(changes([RowEdit::DropCheck("a".into()), noted("b", 2)]));
    assert!(refused.expect_err("no file").to_string().contains("when the disk recovers"));
    assert!(store.write(changes([noted("c", 3)])).is_err() && store.behind());
    std::fs::rename(&away, &path).expect("moved back");
    store.write(changes([])).expect("written");
    assert!(!store.behind());
    drop(store);
    let (store, loaded) = open(path.clone()).await.expect("opens");
    let ids: Vec<&str> = loaded[DEFAULT_NAMESPACE].statuses.keys().map(|id| &**id).collect();
    assert_eq!(ids, ["b", "c"]);

    // If changes had to be dropped, the write must return an error.
    let many = (0..=changes::ROWS_MAX).map(|n| RowEdit::DropService(n.to_string().into()));
    assert!(store.write(changes(many)).is_err());
    assert!(store.write(changes([])).is_err() && !store.behind());
}

#[tokio::test]
async fn agent_starts_on_a_full_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("local.redb");
    let state = CommitState { database: None, missing: true, unsaved: PendingEdits::default() };
    let store = StoreFile { path: path.clone(), state: Mutex::new(state) };
    assert!(store.behind(), "it is tried again without being asked");
    let record = StatusRecord { status: Status::Passing, output: "".into(), expires_wall_ms: 1 };
    store.write(changes([RowEdit::PutStatus("a".into(), record)])).expect("there is room now");
    drop(store);
    assert!(opened(&path).await.expect("opens").statuses.contains_key("a"));
}

#[tokio::test(start_paused = true)]
async fn clients_wait_a_limited_time_for_a_hanging_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let (open, _) = open(folder.path().join("local.redb")).await.expect("created");
    let tasks = rt::Tasks::new();
    let store = open.start(&tasks);
    let hanging = store.hang();
    let ticket = store.put(vec![RowEdit::DropService("a".into())]);
    let waiting = store.saved(ticket);
    tokio::pin!(waiting);
    // Advance the paused clock by hand, because it does not advance while a blocking thread runs.
    assert!(waiting.as_mut().now_or_never().is_none());
    tokio::time::advance(CLIENT_WAIT).await;
    let error = waiting.await.expect_err("it hangs").to_string();
    assert!(error.contains("the disk does not respond; the change is in effect"), "{error}");
    drop(hanging);
    store.saved(ticket).await.expect("written after all");
    tasks.stop_and_wait(Duration::from_secs(10)).await;
}
