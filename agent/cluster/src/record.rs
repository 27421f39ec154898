//! Encodes the records in the agent's files. A record begins with a CRC-32 (little endian) of all
//! bytes that follow. These bytes are the value, encoded by [`wire`].

use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::rpc::RpcError;
use model::wire::{self, WireKind};
use rt::Tasks;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::problems;

/// Maximum size of a record that is read: far above any definition that HTTP accepts.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

/// Shortest time between two writes of a file, and the pause after one that failed.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Shortest time between two writes if a client waits for the second one.
const AWAITED_PAUSE: Duration = Duration::from_millis(50);

/// Size of a file in bytes from which the pauses between its writes grow with it. So the written bytes
/// depend only on how long the file keeps changing.
const PAUSE_BYTES: usize = 512 << 10;

/// Longest time that a client waits for a write.
const SAVE_WAIT: Duration = Duration::from_millis(750);

/// Encodes a record with its checksum.
pub fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    let body = wire::encode(WireKind::AgentRecord, record);
    let mut bytes = crc32fast::hash(&body).to_le_bytes().to_vec();
    bytes.extend_from_slice(&body);
    bytes
}

/// Decodes a record. Returns an error text if it is damaged.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode_up_to(bytes, RECORD_BYTES_MAX)
}

fn decode_up_to<T: DeserializeOwned>(bytes: &[u8], bytes_max: usize) -> Result<T, String> {
    let (sum, body) = bytes.split_first_chunk::<4>().ok_or("shorter than its checksum")?;
    let (expected, found) = (u32::from_le_bytes(*sum), crc32fast::hash(body));
    if expected != found {
        return Err(format!("checksum {found:x}, expected {expected:x}"));
    }
    wire::decode(WireKind::AgentRecord, body, bytes_max).map_err(|e| e.to_string())
}

/// Reads a file with one record. `None` if there is none, or if it is damaged.
pub async fn load<T: DeserializeOwned + Send + 'static>(path: PathBuf) -> Option<T> {
    load_up_to(path, RECORD_BYTES_MAX).await
}

/// Like [`load`], for a file with another maximum size.
pub(crate) async fn load_up_to<T: DeserializeOwned + Send + 'static>(
    path: PathBuf,
    bytes_max: usize,
) -> Option<T> {
    let read = move || {
        let mut bytes = Vec::new();
        File::open(&path).ok()?.take(bytes_max as u64).read_to_end(&mut bytes).ok()?;
        let damaged = |error: &String| {
            tracing::warn!(path = %path.display(), %error, "ignoring a damaged file");
        };
        decode_up_to(&bytes, bytes_max).inspect_err(damaged).ok()
    };
    rt::spawn_blocking(read).await.ok()?
}

/// Replaces a file by an encoded record that only this user can read. If that fails, logs a warning
/// and returns false.
pub async fn save(path: PathBuf, record: Vec<u8>) -> bool {
    let write = move || {
        let failed = |error: &io::Error| {
            tracing::warn!(path = %path.display(), %error,
                "cannot write a file that this agent needs after a restart without servers");
        };
        let written = rt::disk::replace(&path, &record);
        problems::OUTAGE_FILES.note(path.display(), &written);
        written.inspect_err(failed).is_ok()
    };
    rt::spawn_blocking(write).await.unwrap_or(false)
}

/// The task that writes a file.
pub struct RecordSaver {
    changed: Arc<Notify>,
    /// Notified when a client waits for the next write.
    awaited: Arc<Notify>,
    /// Counts the beginnings and the ends of the writes.
    progress: watch::Receiver<u64>,
}

/// Starts a task that writes a file after each notification, also after one just before the stop.
pub fn keep_saved(
    path: PathBuf,
    changed: &Arc<Notify>,
    tasks: &Tasks,
    record: impl Fn() -> Vec<u8> + Send + Sync + 'static,
) -> RecordSaver {
    let ((steps, progress), stop) = (watch::channel(0), tasks.token());
    let saver = RecordSaver { changed: Arc::clone(changed), awaited: Arc::default(), progress };
    let (changed, awaited) = (Arc::clone(changed), Arc::clone(&saver.awaited));
    tasks.spawn("record file", async move {
        loop {
            tokio::select! {
                biased;
                () = changed.notified() => {}
                () = stop.cancelled() => return,
            }
            steps.send_modify(|count| *count += 1);
            let content = record();
            let factor =
                u32::try_from(content.len().div_ceil(PAUSE_BYTES)).unwrap_or(u32::MAX).max(1);
            let is_saved = save(path.clone(), content).await;
            steps.send_modify(|count| *count += 1);
            if !is_saved && !stop.is_cancelled() {
                changed.notify_one();
            }
            let short_pause = async {
                sleep(AWAITED_PAUSE * factor).await;
                awaited.notified().await;
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = short_pause, if is_saved => {}
                () = sleep(if is_saved { SAVE_PAUSE * factor } else { RETRY_PAUSE }) => {}
            }
        }
    });
    saver
}

impl RecordSaver {
    /// Has the file written soon, and waits for that. A slow or failing disk delays this by at most
    /// [`SAVE_WAIT`]. Fails if the agent is stopping, and has written the file for the last time.
    pub(crate) async fn save_now(&self) -> Result<(), RpcError> {
        let mut progress = self.progress.clone();
        let end = progress.borrow().next_multiple_of(2) + 2;
        self.changed.notify_one();
        self.awaited.notify_one();
        match timeout(SAVE_WAIT, progress.wait_for(|count| *count >= end)).await {
            Ok(Err(_)) => Err(RpcError::Leaving),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn client_that_waits_for_a_write_gets_it_before_the_usual_pause_ends() {
        let (folder, tasks) = (tempfile::tempdir().expect("a folder"), Tasks::new());
        let (path, value) = (folder.path().join("record"), Arc::new(AtomicU64::new(0)));
        let saved = Arc::clone(&value);
        let record = move || encode(&saved.load(Ordering::Relaxed));
        let saver = keep_saved(path.clone(), &Arc::default(), &tasks, record);
        for number in 1..=3 {
            value.store(number, Ordering::Relaxed);
            assert_eq!(saver.save_now().await, Ok(()));
            assert_eq!(load(path.clone()).await, Some(number));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn large_file_that_keeps_changing_is_written_less_often() {
        let folder = tempfile::tempdir().expect("a folder");
        let changed = Arc::<Notify>::default();
        let record = || vec![0; 10 * PAUSE_BYTES];
        let saver = keep_saved(folder.path().join("record"), &changed, &Tasks::new(), record);

        for _ in 0..25 {
            changed.notify_one();
            sleep(SAVE_PAUSE).await;
        }
        assert_eq!(*saver.progress.borrow() / 2, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn client_learns_that_a_stopping_agent_writes_nothing_more() {
        let (folder, tasks) = (tempfile::tempdir().expect("a folder"), Tasks::new());
        let saver = keep_saved(folder.path().join("record"), &Arc::default(), &tasks, Vec::new);
        tasks.token().cancel();
        sleep(AWAITED_PAUSE).await;
        assert_eq!(saver.save_now().await, Err(RpcError::Leaving));
    }
}
