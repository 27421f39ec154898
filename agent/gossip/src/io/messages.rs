//! Carries the messages of other protocols between two members: a small one in a datagram, a large
//! one over a stream. A message may be lost, so its protocol must repeat it.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use model::NodeId;
use model::backend::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

use crate::context::CoreContext;
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::stream::{IncomingPeer, IoStepFuture, IoStepResult};
use crate::members::entry::MemberEntry;
use crate::wire::envelope::ExtensionKind;
use crate::wire::exchange::{STATE_MAX, VERSION, frame};
use crate::wire::identity::{Id, addressee};
use crate::wire::{Malformed, WireReader, dropped};

/// Maximum size of a message that is sent in a datagram, in bytes.
const DATAGRAM_BODY_MAX: usize = 1_200;
/// Maximum number of outgoing streams with messages.
const STREAMS_MAX: usize = 24;
/// Maximum number of messages that wait for a stream. Further ones are dropped.
const WAITING_MAX: usize = 256;
/// Maximum number of received messages that wait for the agent. Further ones are dropped.
const INBOX_MAX: usize = 8_192;
/// Maximum size of the messages in each of the two queues, in bytes.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Time limit for sending a message, plus one microsecond for each byte. It is short, because each
/// member that has just died holds a stream for this long.
const SEND_TIME: Duration = Duration::from_secs(2);

/// A message that another member has sent to this one.
#[derive(Debug)]
pub struct MemberMessage {
    /// The sender. It is a member, and it has the gossip key if encryption is required.
    pub from: NodeId,
    /// The message.
    pub body: Vec<u8>,
    _room: OwnedSemaphorePermit,
}

/// Passes received messages to the agent.
#[derive(Debug)]
pub(crate) struct MessageInbox {
    queue: mpsc::Sender<MemberMessage>,
    /// One permit for each byte that may still be queued.
    room: Arc<Semaphore>,
}

/// The messages that are being sent over streams, or wait for one.
#[derive(Default)]
pub(crate) struct MessageStreams {
    open: FuturesUnordered<BoxFuture<'static, bool>>,
    waiting: VecDeque<(BoxFuture<'static, bool>, usize)>,
    waiting_bytes: usize,
}

impl MessageInbox {
    pub(crate) fn new() -> (Self, mpsc::Receiver<MemberMessage>) {
        let (queue, messages) = mpsc::channel(INBOX_MAX);
        (Self { queue, room: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)) }, messages)
    }

    pub(crate) fn deliver(&self, from: NodeId, body: Vec<u8>) {
        let bytes = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let room = Arc::clone(&self.room).try_acquire_many_owned(bytes).ok();
        let message = room.map(|room| MemberMessage { from, body, _room: room });
        if message.is_none_or(|message| self.queue.try_send(message).is_err()) {
            dropped("message");
        }
    }
}

impl MessageStreams {
    /// Sends a message to another member, at the address in the member table.
    pub(crate) fn send(&mut self, ctx: &mut CoreContext, to: NodeId, body: Vec<u8>) {
        if body.len() <= DATAGRAM_BODY_MAX {
            return ctx.send_to_member(&to, ExtensionKind::Message, body);
        }
        let Some(to) = ctx.table.other(&to).map(MemberEntry::id) else { return };
        let bytes = body.len();
        if self.waiting.len() >= WAITING_MAX || self.waiting_bytes + bytes > QUEUE_BYTES_MAX {
            return dropped("message");
        }
        let params = HandshakeParams::new(ctx);
        let sending = write(to.addr, header(ctx, frame::MESSAGE, &to), body, params);
        let limit = SEND_TIME + Duration::from_micros(bytes as u64);
        let sending = async move { matches!(timeout(limit, sending).await, Ok(Ok(()))) };
        self.waiting.push_back((Box::pin(sending), bytes));
        self.waiting_bytes += bytes;
        self.start_waiting();
    }

    /// Drives the streams. Never returns, and loses nothing when it is cancelled.
    pub(crate) async fn run(&mut self) -> ! {
        while let Some(is_sent) = self.open.next().await {
            if !is_sent {
                dropped("message");
            }
            self.start_waiting();
        }
        std::future::pending().await
    }

    fn start_waiting(&mut self) {
        while self.open.len() < STREAMS_MAX
            && let Some((sending, bytes)) = self.waiting.pop_front()
        {
            self.waiting_bytes -= bytes;
            self.open.push(sending);
        }
    }
}

/// Returns the first frame of a stream with a message, or the start of that of a tunnel.
pub(crate) fn header(ctx: &CoreContext, kind: u8, to: &Id) -> Vec<u8> {
    let mut header = vec![kind, VERSION];
    header.put_slice(&ctx.label.0);
    header.put_u64(addressee(to));
    header.put_slice(&ctx.config.node_id.0);
    header
}

/// Such a frame, as its receiver sees it.
pub(crate) struct StreamHeader<'a> {
    pub(crate) from: NodeId,
    /// Whether it is addressed to this run of this node.
    pub(crate) is_for_this_run: bool,
    pub(crate) rest: &'a [u8],
}

/// Reads such a frame. Fails unless it is from a member.
pub(crate) fn read_header<'a>(
    ctx: &CoreContext,
    kind: u8,
    header: &'a [u8],
) -> Result<StreamHeader<'a>, Malformed> {
    let mut reader = WireReader(header);
    let is_ours = reader.u8()? == kind && reader.u8()? == VERSION && reader.take(8)? == ctx.label.0;
    let is_for_this_run = reader.u64()? == addressee(&ctx.own());
    let from = reader.node()?;
    if !is_ours || ctx.table.other(&from).is_none() {
        return Err(Malformed);
    }
    Ok(StreamHeader { from, is_for_this_run, rest: reader.0 })
}

async fn write(
    to: SocketAddr,
    header: Vec<u8>,
    body: Vec<u8>,
    params: HandshakeParams,
) -> io::Result<()> {
    let mut stream = PeerStream::connect(to, &params).await?;
    stream.write_frame(&header).await?;
    stream.write_frame(&body).await?;
    stream.finish().await
}

/// Reads the message that follows an accepted header.
pub(crate) fn read(
    mut stream: PeerStream,
    peer: IncomingPeer,
    from: NodeId,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let _until_done = peer;
        match timeout(limit, stream.read_frame(STATE_MAX)).await {
            Ok(Ok(body)) => IoStepResult::Message { from, body },
            _ => IoStepResult::Broken,
        }
    })
}
