//! The processor of a server, which handles the messages of agents one after another.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use model::backend::{BoxFuture, ByteStream};
use net::{Channel, Handler, NetError, Peer};
use tokio::time::{Instant, sleep_until};

/// Processor time for a new connection.
const ACCEPT_COST: Duration = Duration::from_micros(100);
/// Processor time for a message without its body.
const MESSAGE_COST: Duration = Duration::from_micros(50);
/// Processor time for each byte of a message. With this value, registering ten services takes half
/// a millisecond. A release build needs less, even on a slow processor.
const BYTE_COST: Duration = Duration::from_nanos(300);
/// Processor time for each byte of a reply.
const SENT_BYTE_COST: Duration = Duration::from_nanos(10);

/// The messages of agents that a server has handled in one second.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    /// Number of requests.
    pub requests: u64,
    /// Bytes of the replies.
    pub sent_bytes: u64,
}

pub(super) struct Processor(Mutex<ProcessorState>);

struct ProcessorState {
    /// When all work is done.
    free_at: Instant,
    /// When the measurement began.
    since: Instant,
    /// Longest time that a message had to wait until it was handled.
    longest_wait: Duration,
    /// For each second of the measurement.
    traffic: Vec<Traffic>,
}

impl Processor {
    pub(super) fn new() -> Self {
        let (now, longest_wait) = (Instant::now(), Duration::ZERO);
        Self(Mutex::new(ProcessorState { free_at: now, since: now, longest_wait, traffic: vec![] }))
    }

    /// Waits until the processor has done this work, after all earlier work.
    async fn work(&self, cost: Duration, traffic: Traffic) {
        let done = {
            let (mut state, now) = (rt::lock(&self.0), Instant::now());
            let wait = state.free_at.saturating_duration_since(now);
            state.longest_wait = state.longest_wait.max(wait);
            state.free_at = now + wait + cost;
            let second = (now - state.since).as_secs() as usize;
            if state.traffic.len() <= second {
                state.traffic.resize(second + 1, Traffic::default());
            }
            state.traffic[second].requests += traffic.requests;
            state.traffic[second].sent_bytes += traffic.sent_bytes;
            state.free_at
        };
        sleep_until(done).await;
    }

    /// Accepts a connection.
    pub(super) async fn accept(&self) {
        self.work(ACCEPT_COST, Traffic::default()).await;
    }

    async fn receive(&self, body: &Bytes) {
        let cost = MESSAGE_COST + BYTE_COST * u32::try_from(body.len()).unwrap_or(u32::MAX);
        self.work(cost, Traffic { requests: 1, sent_bytes: 0 }).await;
    }

    async fn send(&self, body: &Bytes) {
        let cost = SENT_BYTE_COST * u32::try_from(body.len()).unwrap_or(u32::MAX);
        self.work(cost, Traffic { requests: 0, sent_bytes: body.len() as u64 }).await;
    }

    /// Returns the longest wait and the traffic of each second, and begins a new measurement.
    pub(super) fn take_measurement(&self) -> (Duration, Vec<Traffic>) {
        let mut state = rt::lock(&self.0);
        state.since = Instant::now();
        (std::mem::take(&mut state.longest_wait), std::mem::take(&mut state.traffic))
    }
}

/// Passes requests to a server once its processor has time for them.
pub(super) struct Busy {
    pub(super) processor: Arc<Processor>,
    pub(super) inner: Arc<dyn Handler>,
}

impl Handler for Busy {
    fn lost(&self, peer: &Peer) {
        self.inner.lost(peer);
    }

    fn call(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        let (processor, inner) = (Arc::clone(&self.processor), Arc::clone(&self.inner));
        let peer = peer.clone();
        Box::pin(async move {
            processor.receive(&body).await;
            let reply = inner.call(&peer, channel, method, body).await?;
            processor.send(&reply).await;
            Ok(reply)
        })
    }

    fn stream(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        let (processor, inner) = (Arc::clone(&self.processor), Arc::clone(&self.inner));
        let peer = peer.clone();
        Box::pin(async move {
            processor.receive(&first).await;
            inner.stream(&peer, channel, method, first, incoming).await
        })
    }
}
