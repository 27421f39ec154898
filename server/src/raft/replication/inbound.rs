//! Handles Raft requests from other servers.
//!
//! Each request contains the id of the server that it is meant for. A server with another id
//! rejects the request. Otherwise a server that reuses the address of a lost server would vote and
//! acknowledge entries in place of the lost one. Module `lineage` rejects the requests of other clusters.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::backend::{BoxFuture, ByteStream};
use model::rpc::{RpcError, UNHEALTHY_LAG};
use model::{Name, NodeId};
use net::{Channel, LineageV1, NetError, NodeRole, Peer};
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::{Raft, ServerState};
use rt::Clock;
use serde::de::DeserializeOwned;
use tokio::runtime::{EnterGuard, Handle};
use tokio::time::Instant;

use super::catch_up::CatchUpTracker;
use super::link_check::LinkCheck;
use super::pauses::MessagePauses;
use super::transport::method;
use crate::raft::encoding::{
    AddressedRequestV1, AppendResponseV1, AppendV1, CheckpointsV1, HashMismatchV1, LogIdV1,
    StatsV1, StatsV2, StatsV3, StreamAppendResponseV1, TransferResponseV1, TransferV1,
    VoteRequestV1, VoteResponseV1, message, read_message,
};
use crate::raft::fault::StorageFaultHandler;
use crate::raft::lineage::LineageGuard;
use crate::raft::membership::leadership::LeaderStatus;
use crate::raft::repair::replica_check;
use crate::raft::runtime::RaftRuntime;
use crate::raft::storage::disk_space::DiskSpace;
use crate::raft::storage::erasure::ErasureTurn;
use crate::raft::storage::log::{LogHandle, ThreadMode};
use crate::raft::storage::machine::{PublishedState, StateMachine};
use crate::raft::storage::snapshot::SnapshotStore;
use crate::raft::timing::RaftTiming;
use crate::raft::types::{RaftId, TypeConfig};
use crate::raft::{errors, metrics};

/// Records when this server last had contact with the leader.
#[derive(Clone)]
pub(crate) struct LeaderContact {
    clock: Clock,
    start: Instant,
    /// Time of the last contact in milliseconds since `start`, plus one. 0 if this server never
    /// heard from a leader.
    heard: Arc<AtomicU64>,
}

impl LeaderContact {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { start: clock.now(), clock, heard: Arc::default() }
    }

    fn now_ms(&self) -> u64 {
        rt::millis(self.clock.now().saturating_duration_since(self.start)).saturating_add(1)
    }

    pub(crate) fn record_contact(&self) {
        self.heard.fetch_max(self.now_ms(), Ordering::Relaxed);
    }

    /// Returns the milliseconds since the last contact, or `None` if there was none.
    pub(crate) fn ago_ms(&self) -> Option<u64> {
        match self.heard.load(Ordering::Relaxed) {
            0 => None,
            heard => Some(self.now_ms().saturating_sub(heard)),
        }
    }
}

/// Handles requests of other servers.
#[derive(Clone)]
pub(crate) struct RaftRequestHandler {
    pub(crate) us: NodeId,
    pub(in crate::raft) name: Name,
    pub(in crate::raft) lineage: LineageGuard,
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) log: LogHandle,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) published: Arc<PublishedState>,
    pub(crate) on_fault: StorageFaultHandler,
    pub(crate) contact: LeaderContact,
    pub(crate) catch_up: CatchUpTracker,
    pub(in crate::raft) pauses: MessagePauses,
    pub(in crate::raft) links: LinkCheck,
    pub(crate) clock: Clock,
    pub(crate) stepping: ThreadMode,
    pub(in crate::raft) disk_space: DiskSpace,
    pub(in crate::raft) erasure_turn: ErasureTurn,
    /// Newest version of the replicated state's format that this server supports. The leader uses
    /// it to decide which commands the log may contain.
    pub(crate) state_version: u32,
    /// Whether this server has already logged that it may not vote. The message is logged only
    /// once.
    pub(crate) refusal_logged: Arc<AtomicBool>,
    /// Numbers the received snapshots, so that their files have different names.
    pub(crate) snapshots_received: Arc<AtomicU64>,
    /// Threads on which requests are handled. `None` means the threads that receive the requests.
    pub(in crate::raft) runtime: Option<RaftRuntime>,
}

impl RaftRequestHandler {
    /// Makes new tasks run on Raft's own thread, if it has one, until the result is dropped.
    pub(in crate::raft) fn enter_runtime(&self) -> Option<EnterGuard<'_>> {
        self.runtime.as_ref().map(|runtime| runtime.handle().enter())
    }

    /// Handles one request of another server.
    pub(crate) async fn call(self, method: u16, body: Bytes) -> Result<Bytes, NetError> {
        let body =
            if method::is_addressed(method) { self.lineage.admit(&body).await? } else { body };

        match method {
            method::VOTE | method::PRE_VOTE => self.vote(method, &body).await,
            method::APPEND => self.append(&body).await,
            method::TRANSFER => {
                let request: TransferV1 = self.read(&body)?;
                let answer = self.raft.handle_transfer_leader(request.into()).await;
                Ok(message(&TransferResponseV1::from(&answer.map_err(refused)?)))
            }
            method::STATS => Ok(message(&self.stats())),
            method::LINEAGE => Ok(message(&self.report_lineage(read(&body)?).await?)),
            method::TERMS => Ok(message(&self.report_terms())),
            method::ERASURE_TURN => Ok(message(&self.erasure_turn.is_claimed())),
            method::PERMIT_VOTE => {
                let leader: Option<VoteRequestV1> = self.addressed(&body)?;
                self.permit_vote(leader).await?;
                Ok(message(&()))
            }
            method::CHECKPOINTS => {
                let () = self.read(&body)?;
                Ok(message(&CheckpointsV1::from(self.published.checkpoints())))
            }
            method::DIFFERENCE => {
                let difference: HashMismatchV1 = self.read(&body)?;
                replica_check::handle_difference(&difference, &self.published, &self.on_fault);
                Ok(message(&()))
            }
            method::PROBE => Ok(message(&())),
            method::CHECK_LINKS => {
                let leader: NodeId = self.read(&body)?;
                let could_lead = self.log.campaigns()
                    && self.links.reaches_quorum(&self.raft, Some(RaftId(leader))).await;
                Ok(message(&could_lead))
            }
            method => Err(NetError::unknown_method(Channel::RaftControl, method)),
        }
    }

    /// Handles a vote request. For [`method::PRE_VOTE`], only returns whether this server would
    /// grant the vote.
    async fn vote(&self, method: u16, body: &[u8]) -> Result<Bytes, NetError> {
        if let Err(refused) = self.check_takes_part()
            && !self.refusal_logged.swap(true, Ordering::Relaxed)
        {
            tracing::error!(
                reason = %refused,
                "refused to vote for another server: this server has no permission to vote. If it \
                 has lost its data, the other servers must first elect a leader without its vote. \
                 It can vote again when that leader has sent it all data"
            );
        }
        let request: VoteRequestV1 = self.read(body)?;
        let request = request.request(self.log.vote());
        if !self.log.votes_for(request.last_log_id) {
            return Err(RpcError::NotReady.into());
        }
        let answer = if method == method::VOTE {
            self.raft.vote(request).await
        } else {
            self.raft.pre_vote(request).await
        };
        let answer = answer.map_err(|error| refused(error.unwrap_fatal()))?;
        // Check this last: the request may have waited for the flush that begins the pause.
        if method == method::PRE_VOTE && self.pauses.are_elections_paused() {
            return Err(RpcError::NotReady.into());
        }
        Ok(message(&VoteResponseV1::from(&answer)))
    }

    /// Handles a heartbeat.
    async fn append(&self, body: &[u8]) -> Result<Bytes, NetError> {
        let arrived = self.clock.now();
        let request: AppendV1 = self.read(body)?;
        let request = convert::<_, AppendEntriesRequest<TypeConfig>>(request)?;
        self.check_entries(&request).await?;
        self.catch_up.on_heartbeat(&request, self.published.applied(), arrived);

        let answer = self.raft.append_entries(request).await;
        let answer = answer.map_err(|error| refused(error.unwrap_fatal()))?;
        // The heartbeat has kept this server from starting an election. But a leader must not count on
        // a disk that hangs: if most do, clients are served as without a leader.
        if self.log.delays().running_flush() > RaftTiming::FLUSH_HANGS {
            return Err(RpcError::Protocol(format!("the disk of server {} hangs", self.us)).into());
        }
        if !matches!(answer, Err(AppendError::HigherVote(_))) {
            self.contact.record_contact();
        }
        Ok(message(&AppendResponseV1::from(&answer)))
    }

    async fn check_entries(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), RpcError> {
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let entries = request.prev_log_id.into_iter().chain(entries);
        self.lineage.check_ids(request.vote, entries)?;
        self.lineage.check_contents(request.vote, &request.entries).await
    }

    /// See [`crate::consensus::ServerStats::contact_ms`].
    pub(in crate::raft) fn contact_ms(&self) -> Option<u64> {
        // Check the server's role, not its vote. A leader that was removed from the configuration
        // no longer leads, but its vote still says that it does.
        let leading = metrics::look(&self.raft, |metrics| {
            (metrics.state == ServerState::Leader).then(|| LeaderStatus::of(metrics))
        });
        let age = self.data_age();
        match leading {
            Some(status) => status.contact_ms(&self.contact).or(Some(0)),
            // The leader then counts this server as unhealthy.
            None if age >= UNHEALTHY_LAG => Some(rt::millis(age)),
            None => self.contact.ago_ms(),
        }
    }

    /// Returns this server's report about itself.
    pub(crate) fn stats(&self) -> StatsV3 {
        let disk = self.disk_space.stats();
        let first = StatsV1 {
            node: self.us,
            state_version: self.state_version,
            last_log_id: self.log.bounds().last_log_id.as_ref().map(LogIdV1::from),
            contact_ms: self.contact_ms(),
        };
        StatsV3 { second: StatsV2 { first, disk }, may_vote: self.check_takes_part().is_ok() }
    }

    /// Returns for how long this server has lacked entries that the leader has committed.
    pub(crate) fn data_age(&self) -> Duration {
        self.catch_up.age(self.published.applied(), self.clock.now())
    }

    /// Handles a stream of append requests and responds to them in order.
    pub(crate) fn append_stream(self, incoming: ByteStream) -> ByteStream {
        // An invalid message ends the stream of requests, and therefore also the stream of
        // responses. The leader then opens a new stream.
        let strayed = Arc::new(OnceLock::new());
        let start = (incoming, self.clone(), Arc::clone(&strayed), true);
        let requests =
            stream::unfold(start, |(mut incoming, this, strayed, is_first)| async move {
                let bytes = incoming.next().await?.ok()?;
                match this.read_append(&bytes).await {
                    Ok(request) => Some((request, (incoming, this, strayed, false))),
                    Err(refused) => {
                        // The leader opens a broken stream again at once. That is right after it has got
                        // the cluster's first lineage id, with older requests still on their way.
                        _ = strayed.set(if is_first { refused } else { broken(refused) });
                        None
                    }
                }
            });
        let contact = self.contact;
        let answers = self.raft.stream_append(Box::pin(requests.fuse())).map(move |result| {
            let result = result.map_err(|fatal| errors::of_fatal(&fatal))?;
            let answer = StreamAppendResponseV1::from(&result);
            if !matches!(answer, StreamAppendResponseV1::HigherVote(_)) {
                contact.record_contact();
            }
            Ok(message(&answer))
        });
        let end = stream::once(async move { strayed.get().cloned().map(Err) });
        Box::pin(answers.chain(end.filter_map(std::future::ready)))
    }

    async fn read_append(
        &self,
        stamped: &Bytes,
    ) -> Result<AppendEntriesRequest<TypeConfig>, RpcError> {
        let request: AppendV1 = self.read(&self.lineage.admit(stamped).await?)?;
        let request = convert(request)?;
        self.check_entries(&request).await?;
        Ok(request)
    }

    /// Decodes a request. Fails if the request is meant for another server, or if this server may
    /// not take part in Raft yet.
    pub(in crate::raft) fn read<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, NetError> {
        let AddressedRequestV1 { to, request } = read(body)?;
        self.takes(to)?;
        Ok(request)
    }

    /// Like [`Self::read`], but also accepts requests while this server has no permission to take
    /// part in Raft.
    fn addressed<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, NetError> {
        let AddressedRequestV1 { to, request } = read(body)?;
        if to == self.us { Ok(request) } else { Err(misaddressed(self.us, to).into()) }
    }

    /// Fails if a request to the server `to` must be rejected, because this server has another id, or
    /// because it must reject all Raft messages (see [`RaftRequestHandler::check_takes_part`]), also for lack
    /// of disk space.
    fn takes(&self, to: NodeId) -> Result<(), RpcError> {
        if self.log.is_full() {
            return Err(RpcError::Protocol(format!("the disk of server {} is full", self.us)));
        }
        if to == self.us { self.check_takes_part() } else { Err(misaddressed(self.us, to)) }
    }

    pub(in crate::raft) async fn off<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RpcError> {
        off(self.stepping, work).await
    }
}

/// Runs short file operations on a thread for blocking work. In a simulation, runs them directly.
pub(in crate::raft) async fn off<T: Send + 'static>(
    stepping: ThreadMode,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RpcError> {
    match stepping {
        #[cfg(feature = "sim")]
        ThreadMode::Inline => Ok(crate::raft::sim::stepped(work).await),
        #[cfg(not(feature = "sim"))]
        ThreadMode::Inline => Ok(work()),
        ThreadMode::Threads => tokio::task::spawn_blocking(work).await.map_err(broken),
    }
}

fn misaddressed(us: NodeId, to: NodeId) -> RpcError {
    RpcError::Protocol(format!("this server has the id {us}, but the request is for {to}"))
}

pub(in crate::raft) fn broken(cause: impl std::fmt::Display) -> RpcError {
    RpcError::Broken(cause.to_string())
}

fn refused(fatal: openraft::errors::Fatal<TypeConfig>) -> NetError {
    errors::of_fatal(&fatal).into()
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, NetError> {
    read_message(body).map_err(|cause| RpcError::Protocol(cause.to_string()).into())
}

pub(in crate::raft) fn convert<A, B>(from: A) -> Result<B, NetError>
where
    A: TryInto<B>,
    A::Error: std::fmt::Display,
{
    from.try_into().map_err(|cause| RpcError::Protocol(cause.to_string()).into())
}

impl net::Handler for RaftRequestHandler {
    fn threads(&self, _channel: Channel) -> Option<Handle> {
        self.runtime.as_ref().map(|runtime| runtime.handle().clone())
    }

    fn lineage(&self) -> Option<LineageV1> {
        self.log.lineage().own.as_ref().map(|lineage| lineage.lineage.clone())
    }

    fn call(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        let expected =
            if method == method::PROBE { Channel::Snapshot } else { Channel::RaftControl };
        if peer.role != NodeRole::Server || channel != expected {
            return Box::pin(std::future::ready(Err(NetError::unknown_method(channel, method))));
        }
        Box::pin(self.clone().call(method, body))
    }

    fn stream(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        let answers = match (peer.role, channel, method) {
            (NodeRole::Server, Channel::RaftLog, method::APPEND_STREAM) => {
                Ok(self.clone().append_stream(incoming))
            }
            (NodeRole::Server, Channel::Snapshot, method::SNAPSHOT) => {
                Ok(self.clone().snapshot(first, incoming))
            }
            (_, channel, method) => Err(NetError::unknown_method(channel, method)),
        };
        Box::pin(std::future::ready(answers))
    }
}
