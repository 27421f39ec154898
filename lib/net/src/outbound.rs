//! One connection that this process opened. Many tasks share it for their calls and streams.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use model::NodeId;
use model::backend::ByteStream;
use model::rpc::RpcError;
use rt::Tasks;
use tls::RpcTls;
use tokio::io::{AsyncRead, AsyncWrite, split};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::codec::FramedRead;

use crate::call_load::{CallClass, CallLoad};
use crate::connection::Connection;
use crate::detour::{self, Detour, Routes};
use crate::flow::{IncomingStream, SendCredit, StreamInbox, decode_error, pump};
use crate::frame::{Frame, FrameDecoder, HEADER_BYTES_MAX, read_bytes};
use crate::handshake::HandshakeError;
use crate::outbox::{ConnectionClosed, Outbox};
use crate::policy::PeerProof;
use crate::secure::{OpenedConnection, ServerTarget};
use crate::{Channel, Identity, Limits, LineageV1, NetError, PeerPolicy, secure, socket};

/// Number of open calls from which further ones are likely to start at the same time, and can share a
/// write.
const MANY_CALLS: usize = 8;

/// A call with a longer time limit waits for a change, so the lack of its answer means nothing.
const PROMPT_CALL_MAX: Duration = Duration::from_secs(10);

/// An open connection.
pub(crate) struct OutboundConnection {
    pub(crate) address: SocketAddr,
    pub(crate) node_id: NodeId,
    /// Highest state version that the server supports.
    pub(crate) state_version: u32,
    /// The lineage of the server when the connection was opened.
    pub(crate) lineage: Option<LineageV1>,
    pub(crate) proof: PeerProof,
    /// Set if the connection leads through another agent.
    pub(crate) detour: Option<Detour>,
    outbox: Arc<Outbox>,
    pending: Mutex<PendingCalls>,
    /// Notified when `pending` gets a time for `unanswered_since`.
    asked: Notify,
    pub(crate) channel: Channel,
    read_bytes: usize,
    limits: Limits,
}

/// Why a connection ended without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CleanClose {
    /// The peer closed the connection.
    Closed,
    /// This side closed the connection, because it was not used.
    Idle,
}

#[derive(Default)]
struct PendingCalls {
    last_id: u32,
    closed: bool,
    /// When the first call since the latest frame of the peer was made that expects a prompt answer.
    unanswered_since: Option<Instant>,
    by_id: HashMap<u32, Waiter>,
    /// Counts each [`CancelGuard`]. Bytes are left to the peer, which keeps the requests in memory.
    load: CallLoad,
}

enum Waiter {
    Call(oneshot::Sender<Result<Bytes, NetError>>),
    Stream {
        accepted: Option<oneshot::Sender<Result<Bytes, NetError>>>,
        inbox: Arc<StreamInbox>,
        credit: Arc<SendCredit>,
    },
}

impl Waiter {
    /// Ends the call or stream with an error.
    fn fail(self, error: NetError) {
        match self {
            Waiter::Call(answer) => {
                // Ignore the error. Sending fails only if the caller has stopped waiting.
                let _ = answer.send(Err(error));
            }
            Waiter::Stream { accepted, inbox, credit } => {
                inbox.end(Some(error.clone().into()));
                credit.close();
                if let Some(accepted) = accepted {
                    let _ = accepted.send(Err(error));
                }
            }
        }
    }
}

/// Opens a connection to a server and performs the handshake within
/// `connect_timeout`. The caller must then pass the returned connection to [`OutboundConnection::run`].
pub(crate) async fn connect(
    target: ServerTarget<'_>,
    us: &Identity,
    limits: &Limits,
    tls: &RpcTls,
    policy: &PeerPolicy,
    routes: Routes<'_>,
) -> Result<(Arc<OutboundConnection>, Connection), NetError> {
    let ServerTarget { address, channel, .. } = target;
    let failed = |cause: io::Error| NetError::Connect { address, cause: Arc::new(cause) };
    policy.check_machine(address.ip()).map_err(|why| failed(io::Error::other(why)))?;

    let mut detour = None;
    let connecting = async {
        #[cfg(any(test, feature = "sim"))]
        if let Some(network) = crate::sim::network() {
            let opened = crate::sim::open(&*network, address, us, channel).await;
            let (accepted, connection) = opened.map_err(failed)?;
            return Ok(OpenedConnection { accepted, proof: PeerProof::Lasting, connection });
        }
        let socket;
        (socket, detour) = detour::connect(address, channel, routes).await.map_err(failed)?;
        let keepalive = limits.keepalive(channel, us.role);
        socket::prepare(&socket, limits.silence(channel), keepalive).map_err(failed)?;
        // The state of a handshake is large, and is needed only at the start.
        match Box::pin(secure::open(socket, us, target, tls, policy)).await {
            Ok(opened) => Ok(opened),
            Err(HandshakeError::Refused(reason)) => Err(NetError::Refused { address, reason }),
            Err(HandshakeError::Io(cause)) => Err(failed(cause)),
            Err(error) => Err(failed(io::Error::new(io::ErrorKind::InvalidData, error))),
        }
    };
    let OpenedConnection { accepted, proof, connection } =
        timeout(limits.connect_timeout, connecting)
            .await
            .unwrap_or_else(|_| Err(failed(io::ErrorKind::TimedOut.into())))?;
    let outbound = OutboundConnection {
        address,
        node_id: accepted.node_id,
        state_version: accepted.state_version,
        lineage: accepted.lineage,
        proof,
        detour,
        outbox: Arc::new(Outbox::new(limits.unwritten_bytes_max)),
        pending: Mutex::default(),
        asked: Notify::new(),
        channel,
        read_bytes: read_bytes(us.role),
        limits: limits.clone(),
    };
    Ok((Arc::new(outbound), connection))
}

impl OutboundConnection {
    fn with<T>(&self, act: impl FnOnce(&mut PendingCalls) -> T) -> T {
        act(&mut rt::lock(&self.pending))
    }

    /// Reads and writes frames until the connection ends. Then all open calls and streams get an
    /// error.
    pub(crate) async fn run(&self, connection: Connection) -> io::Result<CleanClose> {
        let _fail_all = FailAllGuard(self);
        match connection {
            Connection::Plain(mut socket) => {
                let (reader, writer) = socket.split();
                self.transfer(reader, writer).await
            }
            Connection::Tls(stream) => {
                let (reader, writer) = split(stream);
                self.transfer(reader, writer).await
            }
            #[cfg(any(test, feature = "sim"))]
            Connection::Memory(stream) => {
                let (reader, writer) = split(stream);
                self.transfer(reader, writer).await
            }
        }
    }

    async fn transfer(
        &self,
        reader: impl AsyncRead + Unpin,
        mut writer: impl AsyncWrite + Unpin,
    ) -> io::Result<CleanClose> {
        let decoder = FrameDecoder::new(self.limits.answer_bytes_max);
        let mut reader = FramedRead::with_capacity(reader, decoder, self.read_bytes);
        let read = async {
            while let Some(frame) = reader.next().await {
                self.with(|pending| pending.unanswered_since = None);
                self.handle(frame?)?;
            }
            Ok(CleanClose::Closed)
        };
        let has_many_calls = || self.with(|pending| pending.by_id.len() >= MANY_CALLS);
        let write = self.outbox.write_to(&mut writer, has_many_calls);
        tokio::select! {
            biased;
            written = write => written.map(|()| CleanClose::Closed),
            read = read => read,
            () = self.idle(), if self.channel.is_for_requests() => Ok(CleanClose::Idle),
        }
    }

    /// Waits until the connection has not been used for `idle_max`. Then makes the connection
    /// refuse new calls.
    async fn idle(&self) {
        let mut seen = None;
        loop {
            sleep(self.limits.idle_max).await;
            let idle = self.with(|pending| {
                let idle = pending.by_id.is_empty() && seen == Some(pending.last_id);
                pending.closed |= idle;
                seen = Some(pending.last_id);
                idle
            });
            if idle {
                return;
            }
        }
    }

    /// Returns once the peer has sent nothing for this time after a call that expects a prompt answer.
    pub(crate) async fn until_unanswered(&self, time: Duration) {
        loop {
            let Some(since) = self.with(|pending| pending.unanswered_since) else {
                self.asked.notified().await;
                continue;
            };
            sleep_until(since + time).await;
            if self.with(|pending| pending.unanswered_since.take_if(|it| *it == since).is_some()) {
                return;
            }
        }
    }

    pub(crate) fn has_open_calls(&self) -> bool {
        self.with(|pending| !pending.by_id.is_empty())
    }

    /// Returns whether the connection refuses new calls.
    pub(crate) fn is_closed(&self) -> bool {
        self.with(|pending| pending.closed)
    }

    fn handle(&self, frame: Frame) -> io::Result<()> {
        // Ignore frames with an unknown id. The peer sent them before it knew that this side had
        // cancelled the call.
        match frame {
            Frame::Answer { id, body } => self.with(|pending| {
                if let Entry::Occupied(mut entry) = pending.by_id.entry(id) {
                    if let Waiter::Stream { accepted, .. } = entry.get_mut() {
                        if let Some(accepted) = accepted.take() {
                            let _ = accepted.send(Ok(body));
                        }
                    } else if let Waiter::Call(answer) = entry.remove() {
                        let _ = answer.send(Ok(body));
                    }
                }
                Ok(())
            }),
            Frame::Error { id, body } => {
                if let Some(waiter) = self.with(|pending| pending.by_id.remove(&id)) {
                    waiter.fail(NetError::Remote(decode_error(&body)));
                }
                Ok(())
            }
            Frame::Data { id, body } => self.with(|pending| match pending.by_id.get(&id) {
                Some(Waiter::Stream { inbox, .. }) => inbox
                    .push(body)
                    .map_err(|_| violation("more stream data than flow control allows")),
                Some(Waiter::Call(_)) => {
                    Err(violation("stream data for a request that is not a stream"))
                }
                None => Ok(()),
            }),
            Frame::Credit { id, bytes } => self.with(|pending| {
                if let Some(Waiter::Stream { credit, .. }) = pending.by_id.get(&id) {
                    credit.grant(bytes);
                }
                Ok(())
            }),
            Frame::End { id } => {
                let ended = self.with(|pending| pending.by_id.remove(&id));
                match ended {
                    Some(Waiter::Stream { inbox, credit, .. }) => {
                        inbox.end(None);
                        credit.close();
                        Ok(())
                    }
                    Some(Waiter::Call(_)) => {
                        Err(violation("a stream end for a request that is not a stream"))
                    }
                    None => Ok(()),
                }
            }
            Frame::Call { .. } | Frame::Open { .. } | Frame::Cancel { .. } => {
                Err(violation("a request from the side that answers requests"))
            }
        }
    }

    /// Adds a call or stream. `prompt_since` is the time of a call that expects a prompt answer.
    fn enter(
        self: &Arc<Self>,
        waiter: Waiter,
        class: CallClass,
        prompt_since: Option<Instant>,
    ) -> Result<CancelGuard, NetError> {
        let id = self.with(|pending| {
            if pending.closed {
                return Err(NetError::Closed(self.address));
            }
            if !pending.load.has_room(class, 0, &self.limits) {
                return Err(NetError::Remote(RpcError::Busy));
            }
            if prompt_since.is_some() && pending.unanswered_since.is_none() {
                pending.unanswered_since = prompt_since;
                self.asked.notify_one();
            }
            // This loop always finds a free id, because there are more ids than open calls.
            loop {
                pending.last_id = pending.last_id.wrapping_add(1);
                let id = pending.last_id;
                if let Entry::Vacant(entry) = pending.by_id.entry(id) {
                    entry.insert(waiter);
                    pending.load.add(class, 0);
                    return Ok(id);
                }
            }
        })?;
        Ok(CancelGuard { outbound: Arc::clone(self), id, class })
    }

    fn fits(&self, body: &Bytes) -> Result<(), NetError> {
        let limit = self.limits.frame_bytes_max - HEADER_BYTES_MAX;
        if body.len() > limit {
            return Err(NetError::TooLarge { found: body.len(), limit });
        }
        Ok(())
    }

    async fn send(&self, frame: Frame, deadline: Instant) -> Result<(), NetError> {
        // There is nearly always space, so do not pay for a timer.
        if self
            .outbox
            .push_if_room(&frame)
            .map_err(|ConnectionClosed| NetError::Closed(self.address))?
        {
            return Ok(());
        }
        match timeout_at(deadline, self.outbox.push_when_room(&frame)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(ConnectionClosed)) => Err(NetError::Closed(self.address)),
            Err(_) => Err(NetError::Timeout(self.address)),
        }
    }

    /// Makes a call and waits for its answer until the deadline. Dropping the returned future
    /// cancels the call on the peer.
    pub(crate) async fn call(
        self: &Arc<Self>,
        method: u16,
        body: Bytes,
        now: Instant,
        deadline: Instant,
    ) -> Result<Bytes, NetError> {
        self.fits(&body)?;
        let (sender, answer) = oneshot::channel();
        let is_prompt = self.channel == Channel::Rpc && deadline - now <= PROMPT_CALL_MAX;
        let class = CallClass::of(self.channel, method, &body);
        let cancel = self.enter(Waiter::Call(sender), class, is_prompt.then_some(now))?;
        let timeout_ms = millis(deadline - now);
        self.send(Frame::Call { id: cancel.id, method, timeout_ms, body }, deadline).await?;
        match timeout_at(deadline, answer).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(NetError::Closed(self.address)),
            Err(_) => Err(NetError::Timeout(self.address)),
        }
    }

    /// Opens a stream and waits until the deadline for the peer to accept it. Dropping the returned
    /// future or the stream cancels the stream on the peer.
    pub(crate) async fn stream(
        self: &Arc<Self>,
        method: u16,
        first: Bytes,
        outgoing: ByteStream,
        now: Instant,
        deadline: Instant,
        tasks: &Tasks,
    ) -> Result<ByteStream, NetError> {
        self.fits(&first)?;
        let (sender, accepted) = oneshot::channel();
        let inbox = Arc::new(StreamInbox::new(self.limits.stream_window_bytes));
        let credit = Arc::new(SendCredit::new(self.limits.stream_window_bytes));
        let waiter = Waiter::Stream {
            accepted: Some(sender),
            inbox: Arc::clone(&inbox),
            credit: Arc::clone(&credit),
        };
        let mut cancel = Some(self.enter(waiter, CallClass::Working, None)?);
        let id = cancel.as_ref().map_or(0, |cancel| cancel.id);
        let timeout_ms = millis(deadline - now);
        self.send(Frame::Open { id, method, timeout_ms, body: first }, deadline).await?;
        let (outbox, frame_bytes_max) = (Arc::clone(&self.outbox), self.limits.frame_bytes_max);
        tasks.spawn_until_stop("rpc stream", async move {
            // Ignore the error, which only means that the peer no longer reads the stream.
            let _ = pump(id, outgoing, &outbox, &credit, frame_bytes_max).await;
        });
        match timeout_at(deadline, accepted).await {
            Ok(Ok(result)) => {
                result?;
                let outbox = Arc::clone(&self.outbox);
                let on_drop = move || drop(cancel.take());
                Ok(Box::pin(IncomingStream { id, inbox, outbox, on_drop }))
            }
            Ok(Err(_)) => Err(NetError::Closed(self.address)),
            Err(_) => Err(NetError::Timeout(self.address)),
        }
    }
}

/// Guard of a call or stream. Dropping the guard makes this side forget the call or stream. If the
/// peer has not completed the call or stream yet, the peer is told to cancel it.
struct CancelGuard {
    outbound: Arc<OutboundConnection>,
    id: u32,
    class: CallClass,
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        let waiter = self.outbound.with(|pending| {
            pending.load.remove(self.class, 0);
            pending.by_id.remove(&self.id)
        });
        if let Some(waiter) = waiter {
            if let Waiter::Stream { inbox, credit, .. } = waiter {
                inbox.end(None);
                credit.close();
            }
            // Ignore the error. It means that the connection is closed, which has already cancelled
            // all its calls.
            let _ = self.outbound.outbox.push(&Frame::Cancel { id: self.id });
        }
    }
}

/// Guard that reports an error to all open calls and streams when the connection's task ends, for
/// whatever reason.
struct FailAllGuard<'a>(&'a OutboundConnection);

impl Drop for FailAllGuard<'_> {
    fn drop(&mut self) {
        let waiters = self.0.with(|pending| {
            pending.closed = true;
            std::mem::take(&mut pending.by_id)
        });
        self.0.outbox.close();
        // Report the error to the calls in the order of their ids, so that a simulation always has
        // the same result.
        for waiter in BTreeMap::from_iter(waiters).into_values() {
            waiter.fail(NetError::Closed(self.0.address));
        }
    }
}

fn violation(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
