//! Encodes the records in the agent's files. A record begins with a CRC-32 (little endian) of all
//! bytes that follow. These bytes are the value, encoded by [`wire`].

use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::wire::{self, WireKind};
use rt::Tasks;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

/// Maximum size of a record that is read: far above any definition that HTTP accepts.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

/// Shortest time between two writes of a file, and the pause after one that failed.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Encodes a record with its checksum.
pub fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    let body = wire::encode(WireKind::AgentRecord, record);
    let mut bytes = crc32fast::hash(&body).to_le_bytes().to_vec();
    bytes.extend_from_slice(&body);
    bytes
}

/// Decodes a record. Returns an error text if it is damaged.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let (sum, body) = bytes.split_first_chunk::<4>().ok_or("shorter than its checksum")?;
    let (expected, found) = (u32::from_le_bytes(*sum), crc32fast::hash(body));
    if expected != found {
        return Err(format!("checksum {found:x}, expected {expected:x}"));
    }
    wire::decode(WireKind::AgentRecord, body, RECORD_BYTES_MAX).map_err(|e| e.to_string())
}

/// Reads a file with one record. `None` if there is none, or if it is damaged.
pub async fn load<T: DeserializeOwned + Send + 'static>(path: PathBuf) -> Option<T> {
    let read = move || {
        let mut bytes = Vec::new();
        File::open(&path).ok()?.take(RECORD_BYTES_MAX as u64).read_to_end(&mut bytes).ok()?;
        let damaged = |error: &String| {
            tracing::warn!(path = %path.display(), %error, "ignoring a damaged file");
        };
        decode(&bytes).inspect_err(damaged).ok()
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
        rt::disk::replace(&path, &record).inspect_err(failed).is_ok()
    };
    rt::spawn_blocking(write).await.unwrap_or(false)
}

/// Starts a task that writes a file after each notification, also after one just before the stop.
pub fn keep_saved(
    path: PathBuf,
    changed: &Arc<Notify>,
    tasks: &Tasks,
    record: impl Fn() -> Vec<u8> + Send + Sync + 'static,
) {
    let (changed, stop) = (Arc::clone(changed), tasks.token());
    tasks.spawn("record file", async move {
        loop {
            tokio::select! {
                biased;
                () = changed.notified() => {}
                () = stop.cancelled() => return,
            }
            let is_saved = save(path.clone(), record()).await;
            if !is_saved && !stop.is_cancelled() {
                changed.notify_one();
            }
            _ = tokio::time::timeout(
                if is_saved { SAVE_PAUSE } else { RETRY_PAUSE },
                stop.cancelled(),
            )
            .await;
        }
    });
}
