//! Copies the undo files that the state lists, and that this server lacks, from other servers. Otherwise
//! the files would be lost when the servers are replaced one by one.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::BufReader;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use model::LogIndex;
use model::rpc::{Consistency, Request, RpcError};
use model::undo::{UndoEventV1, UndoOp};
use rt::Backoff;
use tokio::time::Instant;

use super::folder::UndoFolder;
use super::retention::{FileKind, KeptFile};
use crate::backups::{self, ArchiveName, on_disk};
use crate::peers::Peers;
use crate::raft::archive::{self, RowCounter};

/// Maximum wait until a server begins to send a file.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// Pauses after attempts that have failed.
const RETRY: Backoff = Backoff::from_millis(5_000, 3_600_000);

pub(super) struct FileCopier {
    peers: Arc<dyn Peers>,
    /// For each file that could not be copied: the time of the last attempt, and the pause after it.
    failures: BTreeMap<LogIndex, (Instant, Duration)>,
}

/// What one round of copying works with.
pub(super) struct CopyRound<'a> {
    pub(super) folder: UndoFolder,
    /// The files of this server.
    pub(super) files: &'a [KeptFile],
    /// The events that should have a file by now, oldest first.
    pub(super) listed: Vec<UndoEventV1>,
    /// The other servers.
    pub(super) servers: Vec<SocketAddr>,
    pub(super) now: Instant,
}

impl FileCopier {
    pub(super) fn new(peers: Arc<dyn Peers>) -> Self {
        Self { peers, failures: BTreeMap::new() }
    }

    /// Copies the newest missing file that can be had. Returns whether there was one.
    pub(super) async fn copy_one(&mut self, mut round: CopyRound<'_>) -> bool {
        let mut missing = std::mem::take(&mut round.listed);
        missing.retain(|event| round.files.iter().all(|file| !file.is_of(event)));
        self.failures.retain(|index, _| missing.iter().any(|event| event.index == *index));

        for event in missing.iter().rev() {
            let failure = self.failures.get(&event.index).copied();
            if round.servers.is_empty() || failure.is_some_and(|(at, pause)| round.now < at + pause)
            {
                continue;
            }
            if self.copy(event, &mut round).await {
                return true;
            }
            let pause = RETRY.after(failure.map_or(Duration::ZERO, |(_, pause)| pause));
            self.failures.insert(event.index, (round.now, pause));
        }
        false
    }

    /// Tries each server. One that does not answer is left out for the rest of the round.
    async fn copy(&self, event: &UndoEventV1, round: &mut CopyRound<'_>) -> bool {
        let kind = FileKind::Undo(event.kind);
        let folder = round.folder.clone();
        let prepare = move || Ok((folder.prepare(kind)?, folder.unused_room(kind)?));
        let Ok((Some(place), room @ 1..)) = on_disk(prepare).await else { return false };
        let path = place.join(ArchiveName::of_event(event).text());

        for server in round.servers.clone() {
            let op = UndoOp::CopyForServer(event.index);
            let request = Request { consistency: Consistency::Stale, ..Request::new(op.into()) };
            let nothing = Box::pin(stream::empty());
            let content = match self.peers.exchange(server, request, nothing, ANSWER_TIME_MAX).await
            {
                Ok((_, content)) => content,
                Err(RpcError::Rejected(_)) => continue,
                Err(_) => {
                    round.servers.retain(|other| *other != server);
                    continue;
                }
            };

            let written = path.clone();
            let verify = move || {
                let bytes = BufReader::new(File::open(&written)?);
                let is_intact = archive::inspect(bytes, RowCounter::new(|_, _| {})).is_ok();
                if is_intact { Ok(true) } else { fs::remove_file(&written).map(|()| false) }
            };
            if backups::write(&path, content, room).await.is_ok()
                && on_disk(verify).await == Ok(true)
            {
                tracing::debug!(index = %event.index, %server, "copied an undo file");
                return true;
            }
        }
        false
    }
}
