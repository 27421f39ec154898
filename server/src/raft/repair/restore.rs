//! Creates archives of the state and restores them.
//!
//! An archive is received and checked completely before any of it enters the log, so a damaged
//! archive changes nothing. Then the archive is split into chunks, which are proposed one after the
//! other, and which each server loads as they arrive. A final log entry makes all servers replace their
//! tables with the loaded ones (crate `state`, module `stage`).

use std::fs::File;
use std::io::{self, BufReader, Seek as _, Write};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::backend::ByteStream;
use model::command::{
    Command, Outcome, RESTORE_CHUNK_BYTES_MAX, RestoreChunkV1, RestoreCommitV1, RestoreId,
};
use model::rpc::RpcError;
use model::{LogIndex, NodeId};
use sha2::{Digest as _, Sha256};
use state::snapshot::SnapshotLoader;
use state::stage::{STAGE_BYTES_MAX, frame};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::upload_pace::UploadPace;
use crate::consensus::Proposal;
use crate::raft::membership::rejected;
use crate::raft::replication::inbound::off;
use crate::raft::storage::log::{ThreadMode, raft_directory};
use crate::raft::storage::snapshot::archive::{self, ArchiveError, ArchiveMeta};
use crate::raft::types::{SnapshotMeta, StoredMembership};
use crate::raft::{Node, errors, metrics};

/// Size in bytes of the messages in which an archive is sent to the client.
const MESSAGE_BYTES: usize = 256 << 10;
/// Maximum number of messages in the queue between the connection and the thread that writes an
/// archive.
const MESSAGES_AHEAD: usize = 4;
/// Maximum bytes of an archive. Its decompressed content has the same limit.
const ARCHIVE_BYTES_MAX: u64 = STAGE_BYTES_MAX;
/// Maximum number of archives created at the same time. Each of them keeps an old state in memory
/// and occupies a thread.
pub(in crate::raft) const ARCHIVES_MAX: usize = 4;
/// Maximum number of chunks that are read ahead from the archive while earlier ones are being
/// committed.
const PIECES_AHEAD: usize = 2;
/// Time limit for one chunk to be committed.
const PROPOSE_MAX: Duration = Duration::from_secs(30);
/// Delay before a proposal is retried, while the leader is overloaded or not ready yet.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// A checked archive in an unnamed temporary file. The file disappears when the process ends.
struct SpooledArchive {
    file: File,
    /// Total bytes of all chunks. `sha256` is the checksum of these bytes.
    length: u64,
    sha256: [u8; 32],
    /// Version of the replicated state's format that the archive needs.
    version: u32,
}

impl Node {
    /// See [`crate::consensus::Consensus::archive`].
    pub(in crate::raft) fn archive(
        &self,
        datacenter: &str,
    ) -> Result<(LogIndex, ByteStream), RpcError> {
        let permit = Arc::clone(&self.archives).try_acquire_owned().map_err(|_| RpcError::Busy)?;
        let state = self.published.state();
        let (index, applied) = (state.applied(), self.published.applied());
        let term = applied.map_or(0, |id| id.leader_id.term);
        let membership = metrics::look(&self.core, |metrics| {
            StoredMembership::clone(&metrics.membership_config)
        });
        let (configuration_index, servers) = self.servers();
        let described = servers.into_iter().map(|server| archive::ArchiveServer {
            suffrage: u8::from(!server.voter),
            id: server.id.to_string(),
            address: server.address.to_string(),
        });
        let description = ArchiveMeta {
            version: 1,
            id: format!("{term}-{index}-{}", self.inbound.clock.wall_ms()),
            index: index.0,
            term,
            peers: String::new(),
            configuration: archive::ArchiveServers { servers: described.collect() },
            configuration_index,
            size: 0,
            datacenter: Some(datacenter.to_owned()),
        };
        let meta = SnapshotMeta { last_log_id: applied, last_membership: membership };
        let write = move |out: &mut dyn Write| archive::write(out, description, &meta, &state);
        Ok((index, written(self.inbound.stepping, permit, write)?))
    }

    /// See [`crate::consensus::Consensus::restore`].
    pub(in crate::raft) async fn restore(
        self: Arc<Self>,
        archive: ByteStream,
    ) -> Result<LogIndex, RpcError> {
        self.must_lead()?;
        let one = Arc::clone(&self.restores).try_acquire_owned();
        let one = one.map_err(|_| rejected("another restore is in progress".to_owned()))?;
        let spooled = self.spool(archive).await?;
        let (done, restored) = oneshot::channel();
        // Run the restore in a separate task, so that it is completed or aborted even if the caller
        // stops waiting.
        let (tasks, node) = (self.tasks.clone(), Arc::clone(&self));
        tasks.spawn_until_stop("raft restore", async move {
            let _ = done.send(node.replay(spooled, one).await);
        });
        restored.await.unwrap_or_else(|_| Err(errors::unknown_outcome()))
    }

    /// Receives an archive and checks all of it.
    async fn spool(&self, mut archive: ByteStream) -> Result<SpooledArchive, RpcError> {
        let stepping = self.inbound.stepping;
        let directory = self.config.data_dir.as_deref().map(raft_directory);
        let mut file = off(stepping, move || unnamed(directory.as_deref()))
            .await?
            .map_err(|cause| RpcError::Broken(format!("cannot store the archive: {cause}")))?;
        let (mut bytes, mut unchecked) = (0_u64, Some(Vec::new()));
        let mut pace = UploadPace::new();
        while let Some(part) = pace.next(&mut archive, &self.inbound.clock).await? {
            if let Some(beginning) = &mut unchecked {
                beginning.extend(part.iter().take(archive::BEGINNING_BYTES - beginning.len()));
            }
            if let Some(beginning) =
                unchecked.take_if(|so_far| so_far.len() == archive::BEGINNING_BYTES)
            {
                let checked = off(stepping, move || archive::check_beginning(&beginning)).await?;
                checked.map_err(|cause| rejected(cause.to_string()))?;
            }
            bytes += part.len() as u64;
            if bytes > ARCHIVE_BYTES_MAX {
                let text = format!("the archive has more than {ARCHIVE_BYTES_MAX} bytes");
                return Err(rejected(text));
            }
            let written = off(stepping, move || file.write_all(&part).map(|()| file)).await?;
            file = written
                .map_err(|cause| RpcError::Broken(format!("cannot store the archive: {cause}")))?;
        }
        let checked = off(stepping, move || check(file)).await?;
        let spooled = checked.map_err(|cause| rejected(cause.to_string()))?;
        self.await_version(spooled.version).await?;
        Ok(spooled)
    }

    /// Waits until all voters support the state version that an archive needs. A new cluster starts
    /// with version 1, and its leader raises the version as soon as the voters have reported
    /// theirs.
    async fn await_version(&self, version: u32) -> Result<(), RpcError> {
        let supported = async {
            loop {
                match self.proposer.gate().require(version, "snapshot") {
                    Err(RpcError::NotReady) => tokio::time::sleep(BUSY_PAUSE).await,
                    decided => return decided,
                }
            }
        };
        let waited = tokio::time::timeout(PROPOSE_MAX, supported).await;
        waited.unwrap_or(Err(RpcError::NotReady))
    }

    /// Proposes the chunks of a checked archive, then the command that replaces the tables.
    async fn replay(
        &self,
        spooled: SpooledArchive,
        _one: OwnedSemaphorePermit,
    ) -> Result<LogIndex, RpcError> {
        let SpooledArchive { file, length, sha256, version: _ } = spooled;
        let id = self.restore_id(&sha256);
        // A client or a former leader may have left an earlier restore unfinished. Abort that
        // restore, because it would block this one for ten minutes.
        if let Some(left) = self.published.state().restoring() {
            self.propose(Command::RestoreAbortV1(left)).await?;
        }
        let sent = self.send_pieces(id, file).await;
        let is_sent = sent.is_ok();
        let restored = match sent {
            Ok(()) => {
                self.propose(Command::RestoreCommitV1(RestoreCommitV1 { id, length, sha256 })).await
            }
            Err(error) => Err(error),
        };
        match &restored {
            Ok(index) => {
                tracing::warn!(%index, bytes = length,
                    "restored a snapshot, which has replaced the data of the cluster")
            }
            Err(error) => {
                if is_sent && matches!(error, RpcError::Broken(_)) {
                    tracing::warn!(%error,
                        "the next leader may still complete the restore of a snapshot; check the \
                         data before you run it again");
                } else {
                    tracing::warn!(%error,
                        "restoring a snapshot failed, so the cluster still has its old data; run the \
                         restore again");
                }
                if let Err(error) = self.propose(Command::RestoreAbortV1(id)).await {
                    tracing::debug!(%error,
                        "cannot delete the uploaded data of the failed restore now; it will be \
                         deleted later");
                }
            }
        }
        restored
    }

    async fn send_pieces(&self, id: RestoreId, file: File) -> Result<(), RpcError> {
        let mut pieces = pieces(self.inbound.stepping, file)?;
        let mut offset = 0;
        while let Some(bytes) = pieces.next().await {
            let bytes = bytes?;
            let next = offset + bytes.len() as u64;
            self.propose(Command::RestoreChunkV1(RestoreChunkV1 { id, offset, bytes })).await?;
            offset = next;
        }
        Ok(())
    }

    /// Proposes a command and waits until it is applied.
    ///
    /// Chunks are proposed one at a time. If several were in flight and one of them were rejected
    /// because of overload, the next one could overtake it.
    async fn propose(&self, command: Command) -> Result<LogIndex, RpcError> {
        let give_up_at = self.inbound.clock.now() + PROPOSE_MAX;
        let applied = loop {
            match self.propose_once(command.clone()).await {
                // After either of these errors, the command is certainly not in the log, so it can be
                // proposed again. A new leader returns `NotReady` until all voters have reported that
                // they support this command.
                Err(RpcError::Busy | RpcError::NotReady)
                    if self.inbound.clock.now() < give_up_at =>
                {
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                done => break done?,
            }
        };

        match applied {
            (
                index,
                Outcome::Done
                | Outcome::Bool(_)
                | Outcome::Txn(_)
                | Outcome::RangeTxn(_)
                | Outcome::Znode(_)
                | Outcome::AppConfig(_),
            ) => Ok(index),
            (_, Outcome::Rejected(reason)) => Err(RpcError::Rejected(reason)),
        }
    }

    /// Waits for the outcome of a command for as long as committed entries are being applied.
    ///
    /// The last command takes effect whether or not anybody waits for it. So for that one, this server
    /// also waits for as long as there is a leader, which will either commit or discard it.
    async fn propose_once(&self, command: Command) -> Result<(LogIndex, Outcome), RpcError> {
        let is_last = matches!(command, Command::RestoreCommitV1(_));
        let mut proposed = pin!(self.proposer.propose(Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "restore".into(),
            reason: "".into(),
            command,
        }));

        loop {
            if let Ok(done) = tokio::time::timeout(PROPOSE_MAX, &mut proposed).await {
                return done;
            }

            let is_applying = metrics::look(&self.core, |it| it.local_committed > it.last_applied);
            let will_be_decided = is_last && self.leadership.get().leader.is_some();
            if !is_applying && !will_be_decided {
                return Err(errors::unknown_outcome());
            }
        }
    }

    /// Returns an id that no other restore has. The id is derived from the archive's content, the
    /// last applied index and the term.
    fn restore_id(&self, sha256: &[u8; 32]) -> RestoreId {
        let mut hash = Sha256::new();
        hash.update(sha256);
        hash.update(self.published.state().applied().0.to_le_bytes());
        hash.update(self.leadership.get().term.to_le_bytes());
        let mut id = [0; 16];
        id.copy_from_slice(&hash.finalize()[..16]);
        NodeId::from_random(id)
    }
}

fn unnamed(directory: Option<&Path>) -> io::Result<File> {
    match directory {
        Some(directory) => tempfile::tempfile_in(directory),
        None => tempfile::tempfile(),
    }
}

/// Reads the whole archive in the same way as the restore does later. Also builds a state from it
/// to check that this works.
fn check(mut file: File) -> Result<SpooledArchive, ArchiveError> {
    let unreadable = |cause: io::Error| ArchiveError::Content(cause.to_string());
    file.rewind().map_err(unreadable)?;
    let (mut loader, mut sha256, mut length) = (SnapshotLoader::new(), Sha256::new(), 0_u64);
    archive::read(BufReader::new(&file), |block| {
        loader.push(&block).map_err(|cause| ArchiveError::Content(cause.to_string()))?;
        let framed =
            frame(&block).ok_or_else(|| ArchiveError::Content("a block is too large".into()))?;
        sha256.update(&framed);
        length += framed.len() as u64;
        if length > STAGE_BYTES_MAX {
            let text = format!("its state has more than {STAGE_BYTES_MAX} bytes");
            return Err(ArchiveError::Content(text));
        }
        Ok(())
    })?;
    let state = loader.finish().map_err(|cause| ArchiveError::Content(cause.to_string()))?;
    state.verify().map_err(ArchiveError::Content)?;
    let (version, sha256) = (state.version(), sha256.finalize().into());
    Ok(SpooledArchive { file, length, sha256, version })
}

/// Splits the blocks of a checked archive into chunks.
fn cut(mut file: &File, mut take: impl FnMut(Bytes) -> bool) -> Result<(), ArchiveError> {
    let gone = || ArchiveError::Content("the restore was cancelled".into());
    file.rewind().map_err(|cause| ArchiveError::Content(cause.to_string()))?;
    let mut piece = Vec::with_capacity(RESTORE_CHUNK_BYTES_MAX);
    archive::read(BufReader::new(file), |block| {
        let framed =
            frame(&block).ok_or_else(|| ArchiveError::Content("a block is too large".into()))?;
        let mut rest = &framed[..];
        while !rest.is_empty() {
            let (now, later) = rest.split_at(rest.len().min(RESTORE_CHUNK_BYTES_MAX - piece.len()));
            piece.extend_from_slice(now);
            rest = later;
            if piece.len() == RESTORE_CHUNK_BYTES_MAX {
                let full =
                    std::mem::replace(&mut piece, Vec::with_capacity(RESTORE_CHUNK_BYTES_MAX));
                if !take(full.into()) {
                    return Err(gone());
                }
            }
        }
        Ok(())
    })?;
    if !piece.is_empty() && !take(piece.into()) {
        return Err(gone());
    }
    Ok(())
}

/// Returns the chunks of the archive as a stream. A thread reads the chunks slightly in advance.
fn pieces(stepping: ThreadMode, file: File) -> Result<ByteStream, RpcError> {
    let broken = |cause: ArchiveError| RpcError::Broken(cause.to_string());
    if stepping == ThreadMode::Inline {
        let mut all = Vec::new();
        let cut = cut(&file, |piece| {
            all.push(Ok(piece));
            true
        });
        cut.map_err(broken)?;
        return Ok(Box::pin(stream::iter(all)));
    }
    let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
    let work = move || {
        let cut = cut(&file, |piece| sender.blocking_send(Ok(piece)).is_ok());
        let _ = sender.blocking_send(cut.map(|()| Bytes::new()).map_err(broken));
    };
    on_thread("raft-restore", work)?;
    Ok(received(pieces))
}

/// Runs `work` on a thread and returns its output as a stream. The thread runs slightly ahead of
/// the reader, and releases the permit when it has finished.
fn written(
    stepping: ThreadMode,
    permit: OwnedSemaphorePermit,
    work: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Result<ByteStream, RpcError> {
    let failed = |cause: io::Error| RpcError::Broken(format!("cannot write the archive: {cause}"));
    if stepping == ThreadMode::Inline {
        let mut all = Vec::new();
        work(&mut all).map_err(failed)?;
        return Ok(Box::pin(stream::iter([Ok(Bytes::from(all))])));
    }
    let (sender, messages) = mpsc::channel(MESSAGES_AHEAD);
    on_thread("raft-archive", move || {
        let mut out = MessageWriter { sender, message: Vec::with_capacity(MESSAGE_BYTES) };
        let done = work(&mut out).and_then(|()| out.flush());
        let last = done.map(|()| Bytes::new()).map_err(failed);
        let _ = out.sender.blocking_send(last);
        drop(permit);
    })?;
    Ok(received(messages))
}

fn on_thread(name: &'static str, work: impl FnOnce() + Send + 'static) -> Result<(), RpcError> {
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    spawned.map(drop).map_err(|cause| RpcError::Broken(format!("cannot start {name}: {cause}")))
}

/// Turns the messages of a thread into a stream. An empty message marks the end. If the messages
/// end without an empty one, the thread has died. The stream then ends with an error, because the
/// data is incomplete.
fn received(messages: mpsc::Receiver<Result<Bytes, RpcError>>) -> ByteStream {
    Box::pin(stream::unfold(Some(messages), |messages| async {
        let mut messages = messages?;
        match messages.recv().await {
            Some(Ok(message)) if message.is_empty() => None,
            Some(Ok(message)) => Some((Ok(message), Some(messages))),
            Some(Err(error)) => Some((Err(error), None)),
            None => Some((Err(RpcError::Broken("the archive is incomplete".to_owned())), None)),
        }
    }))
}

/// Writes bytes as messages to a bounded queue.
struct MessageWriter {
    sender: mpsc::Sender<Result<Bytes, RpcError>>,
    message: Vec<u8>,
}

impl Write for MessageWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(MESSAGE_BYTES - self.message.len());
        self.message.extend_from_slice(&bytes[..count]);
        if self.message.len() == MESSAGE_BYTES {
            self.flush()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.message.is_empty() {
            return Ok(());
        }
        let message = std::mem::replace(&mut self.message, Vec::with_capacity(MESSAGE_BYTES));
        let sent = self.sender.blocking_send(Ok(message.into()));
        sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
    }
}
