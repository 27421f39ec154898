//! Finds and loads undo files and scheduled snapshots. A server that lacks a file gets it from another one,
//! with the token of the request.

use std::fs::File;
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use futures_util::stream;
use model::backend::ByteStream;
use model::rpc::{ARCHIVE_TIME_MAX, Consistency, RaftServer, Request, RpcError};
use model::undo::{SavedFile, ServerFiles, UndoEventV1, UndoKindV1, UndoOp};
use model::{LogIndex, Name};
use state::{LostData, State};
use tokio::io::AsyncReadExt as _;

use crate::acl::UndoCaller;
use crate::endpoint::family::diagnosis::on_thread;
use crate::endpoint::{Endpoint, rejected};
use crate::raft::archive::{self, TableLoader};

/// Maximum wait for the list of another server.
const LIST_TIME_MAX: Duration = Duration::from_secs(2);
/// Size in bytes of the messages in which a file is sent.
const MESSAGE_BYTES: usize = 256 << 10;

/// The files of all servers.
#[derive(Default)]
pub(super) struct ClusterFiles {
    pub(super) servers: Vec<FilesOfServer>,
    /// The names of the servers that have not answered.
    pub(super) unreachable: Vec<Name>,
}

pub(super) struct FilesOfServer {
    pub(super) name: Name,
    /// `None` for this server.
    address: Option<SocketAddr>,
    pub(super) files: ServerFiles,
}

impl ClusterFiles {
    /// Returns the servers that have a file.
    pub(super) fn holders(&self, file: &SavedFile) -> impl Iterator<Item = &FilesOfServer> {
        self.servers.iter().filter(|server| server.files.has(file))
    }
}

/// A file that this server has, or is about to write.
enum OwnCopy {
    Unsaved(LostData),
    File(PathBuf),
}

impl Endpoint {
    /// Returns those files of this server that the caller may use.
    pub(super) async fn own_files(&self, caller: &UndoCaller) -> Result<ServerFiles, RpcError> {
        self.wait_for_files(LIST_TIME_MAX / 2, |_| true).await;
        // Data leaves this list only after its file is complete, so it comes first.
        let unsaved = self.parts.consensus.unsaved_data().map(|it| it.events()).unwrap_or_default();
        let folder = self.undo_folder();
        let mut files = on_thread(move || folder.describe()).await?;
        files.undo_files.extend(unsaved.iter().map(|event| event.index));

        let state = self.parts.consensus.state();
        let usable =
            state.undo().filed_events().filter(|it| caller.require_event(it, &state).is_ok());
        let undo_files =
            usable.map(|it| it.index).filter(|it| files.undo_files.contains(it)).collect();
        let snapshots = caller.require_management().map_or(Vec::new(), |()| files.snapshots);
        Ok(ServerFiles { undo_files, snapshots })
    }

    /// Waits until this server has written the files of these entries, or has failed to.
    pub(super) async fn wait_for_files(
        &self,
        limit: Duration,
        is_meant: impl Fn(LogIndex) -> bool,
    ) {
        // Without a data directory, the data stays in memory.
        let unsaved = self.parts.consensus.unsaved_data();
        if let Some(unsaved) = unsaved.filter(|_| self.parts.config.data_dir.is_some()) {
            _ = tokio::time::timeout(limit, unsaved.gone(is_meant)).await;
        }
    }

    /// Asks all servers at once for the files that the caller may use.
    pub(super) async fn cluster_files(
        &self,
        request: &Request,
        caller: &UndoCaller,
    ) -> Result<ClusterFiles, RpcError> {
        let ask = |server: RaftServer| async move {
            let address: SocketAddr = server.address.parse().ok()?;
            let asking =
                self.parts.peers.ask(address, question(request, UndoOp::OwnFiles), LIST_TIME_MAX);
            let reply = tokio::time::timeout(LIST_TIME_MAX, asking).await.ok()?.ok()?;
            Some((address, reply.body.try_into().ok()?))
        };
        let (_, mut others) = self.parts.consensus.configuration();
        others.retain(|server| server.id != self.parts.config.node_id);
        let answers = join_all(others.iter().cloned().map(ask)).await;

        let name = self.parts.config.node_name.as_str().into();
        let own = FilesOfServer { name, address: None, files: self.own_files(caller).await? };
        let mut all = ClusterFiles { servers: vec![own], unreachable: Vec::new() };
        for (server, answer) in others.into_iter().zip(answers) {
            let name = if server.node.is_empty() { server.address } else { server.node };
            match answer {
                Some((address, files)) => {
                    all.servers.push(FilesOfServer { name, address: Some(address), files });
                }
                None => all.unreachable.push(name),
            }
        }
        Ok(all)
    }

    /// Returns the state in a file, from the first server whose copy is intact.
    pub(super) async fn load_file(
        &self,
        request: &Request,
        caller: &UndoCaller,
        file: &SavedFile,
    ) -> Result<State, RpcError> {
        let mut failure = match self.load_own(file).await {
            Ok(Some(state)) => return Ok(state),
            Ok(None) => None,
            Err(error) => Some(error),
        };

        let files = self.cluster_files(request, caller).await?;
        for address in files.holders(file).filter_map(|server| server.address) {
            let question = question(request, UndoOp::Download(file.clone()));
            let loaded = async {
                let nothing = Box::pin(stream::empty());
                let sending =
                    self.parts.peers.exchange(address, question, nothing, ARCHIVE_TIME_MAX);
                self.parts.consensus.read_archive(sending.await?.1).await
            };
            match loaded.await {
                Ok(state) => return Ok(state),
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.unwrap_or_else(|| missing(file, &files.unreachable)))
    }

    /// Returns a file of this server for another one. The caller needs the permissions to use it.
    pub(super) async fn download(
        &self,
        caller: &UndoCaller,
        file: &SavedFile,
    ) -> Result<ByteStream, RpcError> {
        let state = self.parts.consensus.state();
        match file {
            SavedFile::Snapshot(_) => caller.require_management()?,
            SavedFile::Undo(index) => {
                let event = filed_event(&state, *index).ok_or_else(|| missing(file, &[]))?;
                caller.require_event(&event, &state)?;
                if event.kind == UndoKindV1::Namespace {
                    let part = self.load_own(file).await?.ok_or_else(|| missing(file, &[]))?;
                    caller.require_rows(&event.namespace, &part, &state)?;
                }
            }
        }
        self.content_of(file).await
    }

    /// Returns a file of this server. It checks no permissions.
    pub(super) async fn content_of(&self, file: &SavedFile) -> Result<ByteStream, RpcError> {
        match self.own_copy(file).await?.ok_or_else(|| missing(file, &[]))? {
            OwnCopy::Unsaved(data) => {
                let saved = on_thread(move || data.to_state()).await?;
                self.parts.consensus.archive_of(&saved, &self.parts.config.datacenter)
            }
            OwnCopy::File(path) => {
                Ok(content(tokio::fs::File::open(path).await.map_err(unreadable)?))
            }
        }
    }

    async fn own_copy(&self, file: &SavedFile) -> Result<Option<OwnCopy>, RpcError> {
        let mut event_ms = 0;
        if let SavedFile::Undo(index) = file {
            if let Some(data) = self.parts.consensus.unsaved_data().and_then(|it| it.get(*index)) {
                return Ok(Some(OwnCopy::Unsaved(data)));
            }
            event_ms =
                filed_event(&self.parts.consensus.state(), *index).map_or(0, |it| it.wall_ms);
        }

        let folder = self.undo_folder();
        let file = file.clone();
        on_thread(move || folder.find(&file, event_ms).map(OwnCopy::File)).await
    }

    async fn load_own(&self, file: &SavedFile) -> Result<Option<State>, RpcError> {
        let Some(copy) = self.own_copy(file).await? else { return Ok(None) };

        let load = move || match copy {
            OwnCopy::Unsaved(data) => Ok(data.to_state()),
            OwnCopy::File(path) => {
                let bytes = BufReader::new(File::open(path).map_err(unreadable)?);
                Ok(archive::inspect(bytes, TableLoader::default())
                    .map_err(unreadable)?
                    .into_state())
            }
        };
        on_thread(load).await?.map(Some)
    }
}

/// Returns the event with this index, if it has an undo file.
pub(super) fn filed_event(state: &State, index: LogIndex) -> Option<UndoEventV1> {
    state.undo().filed_events().find(|event| event.index == index).cloned()
}

/// Returns the question to another server on behalf of a request.
fn question(request: &Request, op: UndoOp) -> Request {
    Request {
        token: Name::clone(&request.token),
        consistency: Consistency::Stale,
        hold_ms: rt::millis(LIST_TIME_MAX),
        trace_id: request.trace_id,
        ..Request::new(op.into())
    }
}

fn content(file: tokio::fs::File) -> ByteStream {
    Box::pin(stream::try_unfold(file, |mut file| async move {
        let mut part = BytesMut::with_capacity(MESSAGE_BYTES);
        let read = file.read_buf(&mut part).await.map_err(unreadable)?;
        Ok((read > 0).then(|| (Bytes::from(part), file)))
    }))
}

fn unreadable(cause: impl std::fmt::Display) -> RpcError {
    rejected(format!("a server cannot read its copy of the file: {cause}"))
}

fn missing(file: &SavedFile, unreachable: &[Name]) -> RpcError {
    let what = match file {
        SavedFile::Undo(index) => format!("the undo file of index {index}"),
        SavedFile::Snapshot(name) => format!("the snapshot {name}"),
    };
    rejected(match unreachable {
        [] => format!("no server has {what}"),
        names => format!("no server that answers has {what}; these did not: {}", names.join(", ")),
    })
}
