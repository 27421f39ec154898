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
use model::undo::{RecoveryV1, UndoCommandV1};
use model::{DEFAULT_NAMESPACE, LogIndex, Name, NodeId};
use sha2::{Digest as _, Sha256};
use state::State;
use state::snapshot::{SnapshotLoader, dump};
use state::stage::{STAGE_BYTES_MAX, frame};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::upload_pace::UploadPace;
use crate::consensus::{Proposal, StagedState};
use crate::raft::membership::rejected;
use crate::raft::replication::inbound::off;
use crate::raft::storage::log::{ThreadMode, raft_directory};
use crate::raft::storage::snapshot::archive::{self, ArchiveError, ArchiveMeta};
use crate::raft::types::{SnapshotMeta, StoredMembership};
use crate::raft::{Node, errors, metrics};

/// Size in bytes of the messages in which an archive is sent to the client, or to the log.
const MESSAGE_BYTES: usize = RESTORE_CHUNK_BYTES_MAX;
/// Maximum number of messages in the queue between the connection and the thread that writes an
/// archive.
const MESSAGES_AHEAD: usize = 4;
/// Maximum bytes of an archive. Its decompressed content has the same limit.
const ARCHIVE_BYTES_MAX: u64 = STAGE_BYTES_MAX;
/// Maximum number of archives created at the same time. Each of them keeps an old state in memory
/// and occupies a thread.
pub(in crate::raft) const ARCHIVES_MAX: usize = 4;
/// Time limit for one chunk to be committed.
const PROPOSE_MAX: Duration = Duration::from_secs(30);
/// Delay before a proposal is retried, while the leader is overloaded or not ready yet.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// The index and the outcome of a log entry.
type Applied = Result<(LogIndex, Outcome), RpcError>;

/// The entry that follows the chunks; see [`StagedState`].
struct LastEntry {
    actor: Name,
    recovery: Option<(Name, RecoveryV1)>,
}

impl LastEntry {
    fn proposal(self, commit: RestoreCommitV1) -> Proposal {
        let Self { actor, recovery } = self;
        match recovery {
            None => Proposal { actor, ..proposal(Command::RestoreCommitV1(commit)) },
            Some((namespace, recovery)) => {
                let command = Command::UndoV1(Box::new(UndoCommandV1::Recover(commit, recovery)));
                Proposal { namespace, actor, ..proposal(command) }
            }
        }
    }
}

fn proposal(command: Command) -> Proposal {
    let namespace = DEFAULT_NAMESPACE.into();
    Proposal { namespace, retry: None, actor: "restore".into(), reason: Name::default(), command }
}

impl Node {
    /// See [`crate::consensus::Consensus::archive_of`].
    pub(in crate::raft) fn archive(
        &self,
        state: &State,
        datacenter: &str,
    ) -> Result<ByteStream, RpcError> {
        let permit = Arc::clone(&self.archives).try_acquire_owned().map_err(|_| RpcError::Busy)?;
        let state = state.for_archive();
        let index = state.applied();
        let applied = self.published.applied();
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
        written(self.inbound.stepping, Some(permit), write)
    }

    /// See [`crate::consensus::Consensus::restore`].
    pub(in crate::raft) async fn restore(
        self: Arc<Self>,
        archive: ByteStream,
        actor: Name,
    ) -> Result<LogIndex, RpcError> {
        let one = self.begin_restore()?;
        let file = self.spool(archive).await?;
        let check = move || check(&file).map(|state| (file, state.version()));
        let (file, version) = off(self.inbound.stepping, check).await?.map_err(unusable)?;
        self.await_version(version).await?;

        let pieces = pieces(self.inbound.stepping, file)?;
        Ok(self.replay_to_end(pieces, LastEntry { actor, recovery: None }, one).await?.0)
    }

    /// See [`crate::consensus::Consensus::read_archive`].
    pub(in crate::raft) async fn read_archive(
        &self,
        archive: ByteStream,
    ) -> Result<State, RpcError> {
        let file = self.spool(archive).await?;
        off(self.inbound.stepping, move || check(&file)).await?.map_err(unusable)
    }

    /// See [`crate::consensus::Consensus::restore_state`].
    pub(in crate::raft) async fn restore_state(self: Arc<Self>, staged: StagedState) -> Applied {
        let StagedState { state, actor, recovery } = staged;
        let one = self.begin_restore()?;
        self.await_version(state.version()).await?;

        let write = move |out: &mut dyn Write| {
            dump(&state).try_for_each(|block| {
                out.write_all(&frame(&block).ok_or(io::ErrorKind::FileTooLarge)?)
            })
        };
        let pieces = written(self.inbound.stepping, None, write)?;
        self.replay_to_end(pieces, LastEntry { actor, recovery }, one).await
    }

    fn begin_restore(&self) -> Result<OwnedSemaphorePermit, RpcError> {
        self.must_lead()?;
        let one = Arc::clone(&self.restores).try_acquire_owned();
        one.map_err(|_| rejected("another restore is in progress".to_owned()))
    }

    /// Runs a restore in a separate task, so that it is completed or aborted even if the caller stops waiting.
    async fn replay_to_end(
        self: Arc<Self>,
        pieces: ByteStream,
        last: LastEntry,
        one: OwnedSemaphorePermit,
    ) -> Applied {
        let (done, restored) = oneshot::channel();
        self.tasks.clone().spawn_until_stop("raft restore", async move {
            let applied = self.replay(pieces, last).await;
            drop(one);
            let _ = done.send(applied);
        });
        restored.await.unwrap_or_else(|_| Err(errors::unknown_outcome()))
    }

    /// Receives an archive into an unnamed file, which disappears when the process ends.
    async fn spool(&self, mut archive: ByteStream) -> Result<File, RpcError> {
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
                checked.map_err(unusable)?;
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
        Ok(file)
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

    /// Proposes the chunks of a checked state, then the entry that uses them.
    async fn replay(&self, pieces: ByteStream, last: LastEntry) -> Applied {
        let id = self.restore_id();
        // A client or a former leader may have left an earlier restore unfinished. Abort that
        // restore, because it would block this one for ten minutes.
        if let Some(left) = self.published.state().restoring() {
            self.propose(proposal(Command::RestoreAbortV1(left))).await?;
        }
        let is_whole = last.recovery.is_none();
        let sent = self.send_pieces(id, pieces).await;
        let bytes = sent.as_ref().ok().map(|commit| commit.length);
        let restored = match sent {
            Ok(commit) => self.propose(last.proposal(commit)).await,
            Err(error) => Err(error),
        };
        match &restored {
            Ok(_) if !is_whole => {}
            Ok((index, _)) => {
                tracing::warn!(%index, bytes,
                    "restored a snapshot, which has replaced the data of the cluster")
            }
            Err(error) => {
                if bytes.is_some() && matches!(error, RpcError::Broken(_)) {
                    tracing::warn!(%error,
                        "the next leader may still complete the restore of a snapshot; check the \
                         data before you run it again");
                } else {
                    tracing::warn!(%error,
                        "restoring a snapshot failed, so the cluster still has its old data; run the \
                         restore again");
                }
                if let Err(error) = self.propose(proposal(Command::RestoreAbortV1(id))).await {
                    tracing::debug!(%error,
                        "cannot delete the uploaded data of the failed restore now; it will be \
                         deleted later");
                }
            }
        }
        restored
    }

    async fn send_pieces(
        &self,
        id: RestoreId,
        mut pieces: ByteStream,
    ) -> Result<RestoreCommitV1, RpcError> {
        let mut sha256 = Sha256::new();
        let mut length = 0;

        while let Some(message) = pieces.next().await {
            let message = message?;
            sha256.update(&message);
            for piece in message.chunks(RESTORE_CHUNK_BYTES_MAX) {
                let chunk = RestoreChunkV1 { id, offset: length, bytes: message.slice_ref(piece) };
                self.propose(proposal(Command::RestoreChunkV1(chunk))).await?;
                length += piece.len() as u64;
            }
        }
        Ok(RestoreCommitV1 { id, length, sha256: sha256.finalize().into() })
    }

    /// Proposes a command and waits until it is applied.
    ///
    /// Chunks are proposed one at a time. If several were in flight and one of them were rejected
    /// because of overload, the next one could overtake it.
    async fn propose(&self, proposal: Proposal) -> Applied {
        let give_up_at = self.inbound.clock.now() + PROPOSE_MAX;
        let applied = loop {
            match self.propose_once(proposal.clone()).await {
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
            (_, Outcome::Rejected(reason)) => Err(RpcError::Rejected(reason)),
            applied => Ok(applied),
        }
    }

    /// Waits for the outcome of a command for as long as committed entries are being applied.
    ///
    /// The last command takes effect whether or not anybody waits for it. So for that one, this server
    /// also waits for as long as there is a leader, which will either commit or discard it.
    async fn propose_once(&self, proposal: Proposal) -> Applied {
        let is_last = matches!(proposal.command, Command::RestoreCommitV1(_) | Command::UndoV1(_));
        let mut proposed = pin!(self.proposer.propose(proposal));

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

    /// Returns an id that no other restore has. The id is derived from the last applied index and the term.
    fn restore_id(&self) -> RestoreId {
        let mut hash = Sha256::new();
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

fn unusable(cause: ArchiveError) -> RpcError {
    rejected(cause.to_string())
}

/// Reads all blocks of a received archive.
fn read_blocks(
    mut file: &File,
    block: impl FnMut(Vec<u8>) -> Result<(), ArchiveError>,
) -> Result<(), ArchiveError> {
    file.rewind().map_err(|cause| ArchiveError::Content(cause.to_string()))?;
    archive::read(BufReader::new(file), block).map(drop)
}

/// Reads the whole archive in the same way as the restore does later, and returns its state.
fn check(file: &File) -> Result<State, ArchiveError> {
    let mut loader = SnapshotLoader::new();
    let mut length = 0_u64;
    read_blocks(file, |block| {
        length += (size_of::<u32>() + block.len()) as u64;
        if length > STAGE_BYTES_MAX {
            let text = format!("its state has more than {STAGE_BYTES_MAX} bytes");
            return Err(ArchiveError::Content(text));
        }
        loader.push(&block).map_err(|cause| ArchiveError::Content(cause.to_string()))
    })?;

    let state = loader.finish().map_err(|cause| ArchiveError::Content(cause.to_string()))?;
    state.verify().map_err(ArchiveError::Content)?;
    Ok(state)
}

/// Returns the blocks of a checked archive as a restore sends them.
fn pieces(stepping: ThreadMode, file: File) -> Result<ByteStream, RpcError> {
    written(stepping, None, move |out| {
        let send = |block: Vec<u8>| {
            let framed = frame(&block).ok_or(io::Error::from(io::ErrorKind::FileTooLarge));
            let sent = framed.and_then(|framed| out.write_all(&framed));
            sent.map_err(|cause| ArchiveError::Content(cause.to_string()))
        };
        read_blocks(&file, send).map_err(io::Error::other)
    })
}

/// Runs `work` on a thread and returns its output as a stream. The thread runs slightly ahead of
/// the reader, and releases the permit when it has finished.
fn written(
    stepping: ThreadMode,
    permit: Option<OwnedSemaphorePermit>,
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
