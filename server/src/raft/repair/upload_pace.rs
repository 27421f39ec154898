//! Limits how slowly the archive of a restore may arrive. Only one restore runs at a time, so an
//! upload that hangs or trickles would block all others.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use model::backend::ByteStream;
use model::rpc::RpcError;
use rt::Clock;

use crate::raft::membership::rejected;

/// Longest pause of an upload. It is above the 10 s for which an agent waits for its client, so that
/// the agent reports such a client.
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// Lowest rate of an upload that lasts longer than [`PAUSE_MAX`].
const BYTES_PER_SECOND_MIN: u32 = 16 << 10;

/// The time for which an upload may still keep the leader waiting. Waiting uses it up, and each byte
/// earns some back.
pub(super) struct UploadPace {
    allowance: Duration,
}

impl UploadPace {
    pub(super) fn new() -> Self {
        Self { allowance: PAUSE_MAX }
    }

    /// Returns the next part of the archive; `None` at its end.
    pub(super) async fn next(
        &mut self,
        archive: &mut ByteStream,
        clock: &Clock,
    ) -> Result<Option<Bytes>, RpcError> {
        let deadline = clock.now() + self.allowance;
        let Ok(part) = tokio::time::timeout_at(deadline, archive.next()).await else {
            return Err(rejected(format!(
                "the upload of the snapshot has paused for {PAUSE_MAX:?}, or is slower than {} KiB/s; \
                 nothing was restored",
                BYTES_PER_SECOND_MIN >> 10
            )));
        };
        let part = part.transpose()?;

        let bytes = part.as_ref().map_or(0, |part| part.len() as u64);
        let earned = Duration::from_secs(bytes) / BYTES_PER_SECOND_MIN;
        let left = deadline.saturating_duration_since(clock.now());
        self.allowance = (left + earned).min(PAUSE_MAX);
        Ok(part)
    }
}
