//! Sends messages to other servers, over connections or through a simulated network.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use model::backend::{BoxFuture, ByteStream};
use net::{Channel, NetError, Pool};
use tokio::runtime::Handle;

/// The method numbers of Raft, on its three channels.
pub(crate) mod method {
    use net::method::RAFT;

    /// Request `VoteRequestV1`, response `VoteResponseV1`.
    pub(crate) const VOTE: u16 = RAFT;
    /// Like `VOTE`, but only asks whether the server would grant its vote.
    pub(crate) const PRE_VOTE: u16 = RAFT + 1;
    /// Request `AppendV1`, response `AppendedV1`. Used for heartbeats.
    pub(crate) const APPEND: u16 = RAFT + 2;
    /// Request `TransferV1`, response `TransferredV1`.
    pub(crate) const TRANSFER: u16 = RAFT + 3;
    /// A stream of `AppendV1` requests. The responses are a stream of `StreamAppendedV1` in the
    /// same order.
    pub(crate) const APPEND_STREAM: u16 = RAFT + 4;
    /// Transfers a snapshot. Starts with the request `SnapshotOpenV1` and the response
    /// `SnapshotAnswerV1`. Then follows a stream of the file's bytes, with a final
    /// `SnapshotAnswerV1` as the response.
    pub(crate) const SNAPSHOT: u16 = RAFT + 5;
    /// Empty request, response `CheckpointsV1`.
    pub(crate) const CHECKPOINTS: u16 = RAFT + 6;
    /// Request `DifferenceV1`, empty response.
    pub(crate) const DIFFERENCE: u16 = RAFT + 7;
    /// Asks a server for its report about itself. Request `StatsRequestV1`, response `StatsV3`.
    pub(crate) const STATS: u16 = RAFT + 8;
    /// Permits the server to take part in Raft. The request is a leader's `VoteRequestV1`, or
    /// empty. The server sends an empty response once it has stored the permission.
    pub(crate) const PERMIT_VOTE: u16 = RAFT + 9;
    /// A request of 16 KiB whose content is ignored, and an empty response. It uses the channel for
    /// snapshots, so that it neither stalls the heartbeats nor waits behind log entries.
    pub(crate) const PROBE: u16 = RAFT + 10;
    /// Asks a follower whether its probes reach a quorum without the leader. The request is the
    /// leader's id, and the response a `bool`.
    pub(crate) const CHECK_LINKS: u16 = RAFT + 11;
    /// Asks a server for the lineage of its log. Request `Option<LogSampleV1>`, response
    /// `LineageReportV1`.
    pub(crate) const LINEAGE: u16 = RAFT + 12;
    /// Asks a server for the terms that it has applied. Empty request, response `TermsReportV1`.
    pub(crate) const TERMS: u16 = RAFT + 13;
    /// Asks a server whether it claims the turn to remove erased values from its disk. Empty request,
    /// response `bool`.
    pub(crate) const ERASURE_TURN: u16 = RAFT + 14;

    /// Whether the requests of a method name their receiver and the sender's lineage. The others are
    /// questions that any server may ask any other.
    pub(crate) fn is_addressed(method: u16) -> bool {
        !matches!(method, STATS | PROBE | LINEAGE | TERMS | ERASURE_TURN)
    }
}

/// Sends requests to other servers: over connections, or through a simulated network.
#[cfg_attr(not(feature = "sim"), expect(unreachable_pub, reason = "public for the simulator"))]
pub trait RaftTransport: Send + Sync + 'static {
    /// Sends a request and returns the response. See [`Pool::call`].
    fn call(
        &self,
        to: SocketAddr,
        channel: Channel,
        method: u16,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetError>>;

    /// Opens a stream of messages. The response is a stream too. See [`Pool::stream`].
    fn stream(
        &self,
        to: SocketAddr,
        channel: Channel,
        method: u16,
        first: Bytes,
        outgoing: ByteStream,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>>;

    /// Opens a connection before it is needed. Does nothing if the transport has no connections.
    /// See [`Pool::connect`].
    fn connect(
        &self,
        _to: SocketAddr,
        _channel: Channel,
        _timeout: Duration,
    ) -> BoxFuture<'static, Result<(), NetError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Sends Raft's messages on the threads of this runtime from now on. Before this call, the
    /// shared threads of the process send them. Does nothing if the transport has no connections.
    /// See [`Pool::run_raft_on`].
    fn run_raft_on(&self, _threads: &Handle) {}

    /// Returns the servers whose connections lead through another agent. See [`Pool::detours`].
    fn indirect(&self) -> Vec<SocketAddr> {
        Vec::new()
    }
}

impl RaftTransport for Pool {
    fn call(
        &self,
        to: SocketAddr,
        channel: Channel,
        method: u16,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        Pool::call(self, to, channel, method, body, timeout)
    }

    fn stream(
        &self,
        to: SocketAddr,
        channel: Channel,
        method: u16,
        first: Bytes,
        outgoing: ByteStream,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        Pool::stream(self, to, channel, method, first, outgoing, timeout)
    }

    fn connect(
        &self,
        to: SocketAddr,
        channel: Channel,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<(), NetError>> {
        Pool::connect(self, to, channel, timeout)
    }

    fn run_raft_on(&self, threads: &Handle) {
        Pool::run_raft_on(self, threads.clone());
    }

    fn indirect(&self) -> Vec<SocketAddr> {
        self.detours().into_iter().collect()
    }
}
