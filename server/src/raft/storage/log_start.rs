//! Finds out how far the log reaches back. A follower that was away for longer needs a snapshot.

use model::command::EnvelopeV1;
use model::wire::{self, WireKind};
use openraft::{EntryPayload, RaftLogReader as _};

use super::log::LogHandle;
use crate::consensus::LogStart;
use crate::raft::encoding::ENTRY_BYTES_MAX;

/// Number of entries among which the first command is expected. Elections and changes of the servers
/// write entries without a time.
const SEARCHED_MAX: u64 = 32;

/// Returns the beginning of the log, or `None` if it has no command.
pub(in crate::raft) async fn find(log: LogHandle, known: Option<LogStart>) -> Option<LogStart> {
    let position = log.bounds().last_purged_log_id.map_or(0, |id| id.index + 1);
    if known.is_some_and(|known| known.position == position) {
        return known;
    }

    for index in position..position + SEARCHED_MAX {
        let entries = log.reader().try_get_log_entries(index..=index).await.ok()?;
        if let EntryPayload::Normal(command) = &entries.first()?.payload {
            let envelope: EnvelopeV1 =
                wire::decode(WireKind::Envelope, &command.0, ENTRY_BYTES_MAX).ok()?;
            return Some(LogStart { position, proposed_ms: envelope.wall_ms });
        }
    }
    None
}
