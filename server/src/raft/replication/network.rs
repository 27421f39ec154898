//! Sends openraft's messages to other servers. Each kind of message has its own channel.

use std::collections::BTreeMap;
use std::future::Future;
use std::io::{self, Read, SeekFrom};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use model::backend::ByteStream;
use model::rpc::RpcError;
use net::{Channel, NetError};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, alias::SnapshotOf};
use rt::Clock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::appends;
use super::inbound::off;
use super::lag::FollowerLag;
use super::pacing::{AppendPacing, LeaderProgress};
use super::pauses::MessagePauses;
use super::transport::{RaftTransport, method};
use crate::planted::{Bug, planted};
use crate::raft::encoding::{
    AddressedRequestV1, AppendResponseV1, AppendV1, SnapshotAnswerV1, SnapshotMetaV1,
    SnapshotOpenV1, StreamAppendResponseV1, TransferResponseV1, TransferV1, VoteRequestV1,
    VoteResponseV1, message, read_message,
};
use crate::raft::membership::lease::AnnouncedCommit;
use crate::raft::storage::log::ThreadMode;
use crate::raft::storage::snapshot::{ReadableFile, SnapshotError, StoredSnapshot};
use crate::raft::timing::RaftTiming;
use crate::raft::types::{RaftId, RaftNode, TypeConfig, Vote};

/// Bytes of a snapshot per message.
const SNAPSHOT_MESSAGE_BYTES: usize = 1 << 20;

/// Number of snapshot messages that are read from the file in advance.
const SNAPSHOT_AHEAD: usize = 2;

/// Time limit for transferring and installing a snapshot. A slow network may need minutes. A dead
/// connection is detected long before the limit.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Timeout for opening an append stream.
const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The current address of each server. openraft keeps using an existing [`RaftLink`] when a
/// configuration change only changes the server's address. A link therefore looks up the current
/// address at each call.
#[derive(Clone, Default)]
pub(crate) struct ServerAddresses(Arc<Mutex<KnownAddresses>>);

#[derive(Default)]
struct KnownAddresses {
    /// Addresses in the Raft configuration.
    configured: BTreeMap<RaftId, SocketAddr>,
    /// Addresses at which gossip sees live servers. They take precedence over the configured
    /// addresses. If all servers have moved, they must find each other to elect a leader, and only
    /// a leader can correct the configuration.
    seen: BTreeMap<RaftId, SocketAddr>,
}

impl ServerAddresses {
    fn lock(&self) -> MutexGuard<'_, KnownAddresses> {
        rt::lock(&self.0)
    }

    /// Updates the addresses from a configuration.
    pub(crate) fn follow<'a>(&self, nodes: impl Iterator<Item = (&'a RaftId, &'a RaftNode)>) {
        self.lock().configured = nodes.map(|(id, node)| (*id, node.address)).collect();
    }

    /// Replaces the addresses at which gossip sees live servers. Returns whether they have changed.
    pub(in crate::raft) fn see(&self, servers: BTreeMap<RaftId, SocketAddr>) -> bool {
        let mut known = self.lock();
        let has_changed = known.seen != servers;
        known.seen = servers;
        has_changed
    }

    /// Returns the servers of the configuration and those that gossip sees.
    pub(in crate::raft) fn all(&self) -> BTreeMap<RaftId, SocketAddr> {
        let known = self.lock();
        known.configured.iter().chain(&known.seen).map(|(id, at)| (*id, *at)).collect()
    }

    pub(in crate::raft) fn get(&self, id: &RaftId) -> Option<SocketAddr> {
        let known = self.lock();
        known.seen.get(id).or_else(|| known.configured.get(id)).copied()
    }
}

/// Creates the [`RaftLink`]s to other servers.
#[derive(Clone)]
pub(crate) struct RaftLinks {
    pub(crate) transport: Arc<dyn RaftTransport>,
    pub(crate) stepping: ThreadMode,
    pub(crate) addresses: ServerAddresses,
    pub(in crate::raft) announced: AnnouncedCommit,
    pub(in crate::raft) lag: FollowerLag,
    pub(in crate::raft) progress: LeaderProgress,
    pub(in crate::raft) pauses: MessagePauses,
    pub(in crate::raft) timing: RaftTiming,
}

/// Sends messages to one server. All links share the connections of `transport`.
pub(crate) struct RaftLink {
    transport: Arc<dyn RaftTransport>,
    stepping: ThreadMode,
    target: RaftId,
    /// Address that the server had when this link was created.
    was_at: SocketAddr,
    addresses: ServerAddresses,
    announced: AnnouncedCommit,
    lag: FollowerLag,
    progress: LeaderProgress,
    pauses: MessagePauses,
    timing: RaftTiming,
    /// Whether this link is for heartbeats. Heartbeats are single calls on the control channel, so
    /// that they never wait behind log entries.
    heartbeat: bool,
}

impl RaftLinks {
    fn link(&self, target: RaftId, node: &RaftNode, heartbeat: bool) -> RaftLink {
        RaftLink {
            transport: Arc::clone(&self.transport),
            stepping: self.stepping,
            target,
            was_at: node.address,
            addresses: self.addresses.clone(),
            announced: self.announced.clone(),
            lag: self.lag.clone(),
            progress: self.progress.clone(),
            pauses: self.pauses.clone(),
            timing: self.timing,
            heartbeat,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for RaftLinks {
    type Network = RaftLink;

    async fn new_client(&mut self, target: RaftId, node: &RaftNode) -> RaftLink {
        self.link(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: RaftId, node: &RaftNode) -> RaftLink {
        self.link(target, node, true)
    }

    async fn new_snapshot_client(&mut self, target: RaftId, node: &RaftNode) -> RaftLink {
        self.link(target, node, false)
    }
}

impl RaftLink {
    fn to(&self) -> SocketAddr {
        self.addresses.get(&self.target).unwrap_or(self.was_at)
    }

    /// Sends the part of the snapshot that the receiver does not have yet, and waits until the
    /// receiver has installed the snapshot.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, StoredSnapshot>,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (stored, bytes) = (snapshot.snapshot.clone(), snapshot.snapshot.bytes());
        let opened = off(self.stepping, move || Ok((stored.read()?, stored.outline()?))).await;
        let opened: Result<_, SnapshotError> = opened.map_err(|cause| unsent(&cause))?;
        let (file, outline) = opened.map_err(|cause| unsent(&cause))?;
        let meta = SnapshotMetaV1::from(&snapshot.meta);
        let request = SnapshotOpenV1 { vote: (&vote).into(), meta, bytes, outline };
        let open = message(&AddressedRequestV1 { to: self.target.0, request });
        let (start, from) = oneshot::channel();
        let outgoing = outgoing(file, from, self.stepping);
        let (to, number) = (self.to(), method::SNAPSHOT);
        let stream =
            self.transport.stream(to, Channel::Snapshot, number, open, outgoing, SNAPSHOT_TIMEOUT);
        let mut answers = stream.await.map_err(|cause| StreamingError::from(rpc_error(&cause)))?;
        let mut start = Some(start);
        while let Some(answer) = answers.next().await {
            let answer = answer.map_err(|cause| StreamingError::from(stream_error(&cause)))?;
            match read_message(&answer).map_err(|cause| unsent(&cause))? {
                SnapshotAnswerV1::Installed(vote) => return Ok(SnapshotResponse::new(vote.into())),
                SnapshotAnswerV1::Held(held) if held <= bytes => match start.take() {
                    // Sending the offset only fails if the stream has just been closed. The loop
                    // notices this by itself, so ignore the error.
                    Some(start) => drop(start.send(held)),
                    None => return Err(unsent(&"the receiver sent its start position twice")),
                },
                SnapshotAnswerV1::Held(_) => return Err(unsent(&"invalid number of held bytes")),
            }
        }
        Err(unsent(&"the stream ended without a response"))
    }

    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: u16,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, RPCError<TypeConfig>> {
        let body = message(&AddressedRequestV1 { to: self.target.0, request });
        let call = self.transport.call(self.to(), Channel::RaftControl, method, body, timeout);
        let answer = call.await.map_err(|cause| rpc_error(&cause))?;
        read_message(&answer).map_err(|cause| RPCError::Network(NetworkError::new(&cause)))
    }
}

/// Converts an error for openraft. After the error `Unreachable`, openraft pauses before it
/// retries. After all other errors, it retries at once.
fn rpc_error(cause: &NetError) -> RPCError<TypeConfig> {
    match cause {
        NetError::Connect { .. } | NetError::Refused { .. } | NetError::Stopping => {
            RPCError::Unreachable(Unreachable::new(cause))
        }
        // The other server does not run Raft, or it may not vote yet.
        NetError::Remote(_) => RPCError::Unreachable(Unreachable::new(cause)),
        cause => RPCError::Network(NetworkError::new(cause)),
    }
}

/// Converts the error of a stream. `Protocol` means that the request arrived but was rejected, for
/// example because another server now has this address. An immediate retry would fail too, so
/// openraft must pause.
fn stream_error(cause: &RpcError) -> RPCError<TypeConfig> {
    match cause {
        RpcError::Protocol(_) => RPCError::Unreachable(Unreachable::new(cause)),
        cause => RPCError::Network(NetworkError::new(cause)),
    }
}

/// Decodes one response of an append stream.
fn appended(
    answer: Result<Bytes, RpcError>,
) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
    let answer = answer.map_err(|cause| stream_error(&cause))?;
    let answer: StreamAppendResponseV1 =
        read_message(&answer).map_err(|cause| RPCError::Network(NetworkError::new(&cause)))?;
    Ok(answer.into())
}

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

impl RaftNetworkV2<TypeConfig> for RaftLink {
    type SnapshotData = StoredSnapshot;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if self.pauses.are_heartbeats_paused() {
            return Err(held_back("this leader cannot reach a quorum"));
        }

        self.announced.raise(request.leader_commit);
        let timeout = self.timing.heartbeat_timeout();
        let answer: AppendResponseV1 =
            self.call(method::APPEND, &AppendV1::from(&request), timeout).await?;
        answer.result(&request).map_err(|cause| RPCError::Network(NetworkError::new(&cause)))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeat {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        // Connect only when there is something to send.
        let link: &'s RaftLink = self;
        let opening = async move {
            let mut input = input;
            let Some(first) = input.next().await else {
                return Ok::<_, RPCError<TypeConfig>>(stream::empty().boxed());
            };
            if link.pauses.gives_way() {
                let cause = NetworkError::<TypeConfig>::from_string("this leader gives way");
                return Err(RPCError::Unreachable(Unreachable::new(&cause)));
            }
            let last = first.entries.last().map(|entry| entry.log_id).or(first.prev_log_id);
            let (opening, requests) = appends::begin(first);
            let (to, announced) = (link.target.0, link.announced.clone());
            let outgoing: ByteStream = Box::pin(requests.map(move |request| {
                announced.raise(request.leader_commit);
                let request = AppendV1::from(&request);
                Ok(message(&AddressedRequestV1 { to, request }))
            }));
            let number = method::APPEND_STREAM;
            let none = Bytes::new();
            let limit = STREAM_OPEN_TIMEOUT;
            let (transport, to) = (&link.transport, link.to());
            let open = transport.stream(to, Channel::RaftLog, number, none, outgoing, limit).await;
            if planted(Bug::CommitWithoutQuorum) && open.is_err() {
                return Ok(stream::once(std::future::ready(Ok(Ok(last)))).boxed());
            }
            let answers = open.map_err(|cause| rpc_error(&cause))?;
            let pacing = AppendPacing::new(link.progress.clone());
            Ok(opening.answers(input, answers.map(appended), &link.lag, pacing).boxed())
        };
        let results = stream::once(opening).try_flatten();
        Box::pin(std::future::ready(Ok(Box::pin(results) as AppendResults<'s>)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let asked = Clock::system().now();
        let request = VoteRequestV1::from(&request);
        let answer: VoteResponseV1 =
            self.call(method::VOTE, &request, self.timing.vote_timeout()).await?;

        let answer = VoteResponse::from(answer);
        if answer.vote_granted {
            self.pauses.on_vote_granted(Clock::system().now() - asked);
        }
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        if self.pauses.are_elections_paused() {
            return Err(held_back("the last election may still wait for slow disks"));
        }

        let answer: VoteResponseV1 =
            self.call(method::PRE_VOTE, &VoteRequestV1::from(&request), option.soft_ttl()).await?;
        Ok(answer.into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, StoredSnapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let covers = snapshot.meta.last_log_id.map_or(0, |last| last.index);
        let _transfer = self.lag.begin_transfer(covers);
        let sending = self.send_snapshot(vote, snapshot);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = tokio::time::timeout(SNAPSHOT_TIMEOUT, sending) => {
                let late = || NetworkError::from_string("the snapshot was not installed in time");
                sent.unwrap_or_else(|_| Err(StreamingError::Network(late())))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer: TransferResponseV1 =
            self.call(method::TRANSFER, &TransferV1::from(&request), option.soft_ttl()).await?;
        Ok(answer.into())
    }
}

fn held_back(reason: &str) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(format!("not sent, because {reason}")))
}

fn unsent(cause: &dyn std::fmt::Display) -> StreamingError<TypeConfig> {
    let text = format!("cannot send the snapshot: {cause}");
    StreamingError::Network(NetworkError::from_string(text))
}

fn unreadable(cause: io::Error) -> RpcError {
    RpcError::Broken(format!("cannot read the snapshot: {cause}"))
}

/// Waits until the receiver has requested an offset, then streams the snapshot file from there in
/// messages. If the receiver never requests an offset, the stream is empty.
fn outgoing(
    mut file: Box<dyn ReadableFile>,
    from: oneshot::Receiver<u64>,
    stepping: ThreadMode,
) -> ByteStream {
    let opening = async move {
        let from = from.await.ok()?;
        let moved = off(stepping, move || file.seek(SeekFrom::Start(from)).map(|_| file)).await;
        let file = moved.and_then(|file| file.map_err(unreadable));
        let blocks = file.and_then(|file| file_stream(file, stepping));
        Some(blocks.unwrap_or_else(|cause| stream::once(std::future::ready(Err(cause))).boxed()))
    };
    Box::pin(stream::once(opening).filter_map(std::future::ready).flatten())
}

/// Streams the rest of the file. A thread reads the file a few messages ahead of the connection.
fn file_stream(
    mut file: Box<dyn ReadableFile>,
    stepping: ThreadMode,
) -> Result<ByteStream, RpcError> {
    if stepping == ThreadMode::Inline {
        return Ok(Box::pin(stream::unfold(file, |mut file| async {
            let block = next_block(&mut file)?;
            Some((block, file))
        })));
    }
    let (blocks, taken) = tokio::sync::mpsc::channel(SNAPSHOT_AHEAD);
    std::thread::Builder::new()
        .name("raft-snapshot-send".to_owned())
        .spawn(move || {
            while let Some(block) = next_block(&mut file) {
                // The receiving end is closed if the transfer was cancelled.
                if blocks.blocking_send(block).is_err() {
                    break;
                }
            }
        })
        .map_err(unreadable)?;
    Ok(Box::pin(stream::unfold(taken, |mut taken| async {
        let block = taken.recv().await?;
        Some((block, taken))
    })))
}

/// Returns the next block of the file, or `None` at its end.
fn next_block(file: &mut impl Read) -> Option<Result<Bytes, RpcError>> {
    let mut block = Vec::with_capacity(SNAPSHOT_MESSAGE_BYTES);
    match file.take(SNAPSHOT_MESSAGE_BYTES as u64).read_to_end(&mut block) {
        Ok(0) => None,
        Ok(_) => Some(Ok(block.into())),
        Err(cause) => Some(Err(unreadable(cause))),
    }
}
