//! One connection of a client.
//!
//! | module | contents |
//! |---|---|
//! | `heartbeat` | renewals, and for how long the client gets answers |
//! | `queue` | the requests that have not been answered yet |
//! | `pipeline` | sends them to the servers, and orders replies and events |
//! | `translate` | requests as reads and steps; results as responses |

mod heartbeat;
mod pipeline;
mod queue;
#[cfg(test)]
mod tests;
mod translate;

use std::net::IpAddr;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use model::Name;
use model::client_lease::RenewalResult;
use model::rpc::{Consistency, RpcError, RpcResult};
use model::znode::{SessionTicketV1, ZnodeOp, ZnodeReply, password_hash};
use tokio::time::Instant;

use self::heartbeat::Heartbeat;
use self::pipeline::Pipeline;
use crate::codec::{ConnectRequest, ConnectResponse, Malformed, Request, split_frame};
use crate::output::{IDLE_CAPACITY, OutputBuffer, PacketCounters};
use crate::planted::{Bug, planted};
use crate::{CloseReason, DriverAction, LoginResult, RefusedRequest, WatchTable};

/// Maximum size of the first packet, in bytes. Clients send 45.
const CONNECT_BYTES_MAX: usize = 1 << 10;

/// Time in which a connection must get its session.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(30);

/// Pause after an operation that was refused because there are too many. Closing the connection
/// would only cause more work.
const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// The settings that concern each connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionLimits {
    /// Maximum size of a packet from a client, without its length.
    pub packet_bytes_max: usize,
    /// A client that asks for a shorter timeout gets this one.
    pub timeout_min: Duration,
    /// A client that asks for a longer timeout gets this one.
    pub timeout_max: Duration,
}

impl Default for SessionLimits {
    fn default() -> Self {
        let (timeout_min, timeout_max) = (Duration::from_secs(4), Duration::from_secs(180));
        Self { packet_bytes_max: (1 << 20) - 1, timeout_min, timeout_max }
    }
}

/// The state of a connection, for operators.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SessionStatus {
    /// Its session with the timeout, once it has one.
    pub session: Option<(SessionTicketV1, Duration)>,
    /// Number of requests that have not been answered yet.
    pub queued: usize,
    /// Number of watches.
    pub watches: usize,
}

enum Phase {
    /// The first packet has not arrived yet.
    New,
    /// The session is requested. Has the start of the operation while that is in flight.
    Opening(ConnectRequest, Option<Instant>),
    Open(SessionTicketV1, Heartbeat),
}

/// The server's side of one connection.
///
/// After each event, the driver calls [`Session::next_action`] until it returns `None`, and then sends
/// [`Session::output`]. The events are: bytes were received or sent, an action has ended, the
/// [deadline](Session::deadline) has come, or the waker was woken.
pub struct Session {
    limits: SessionLimits,
    /// The password for a new session.
    password: [u8; 16],
    started: Instant,
    phase: Phase,
    /// The start of a packet that is not complete yet.
    input: Vec<u8>,
    has_input_ended: bool,
    pipeline: Pipeline,
    output: OutputBuffer,
    paused_until: Option<Instant>,
    end: Option<CloseReason>,
}

impl Session {
    /// Starts a connection from `address`. `password` must be random.
    pub fn new(limits: SessionLimits, address: IpAddr, password: [u8; 16], now: Instant) -> Self {
        Self {
            limits,
            password,
            started: now,
            phase: Phase::New,
            input: Vec::new(),
            has_input_ended: false,
            pipeline: Pipeline::new(address),
            output: OutputBuffer::default(),
            paused_until: None,
            end: None,
        }
    }

    /// Gives the connection the subject of its verified certificate as an id of the scheme `x509`.
    pub fn on_certificate(&mut self, subject: &str) {
        self.pipeline.on_certificate(subject);
    }

    /// Whether the driver should read from the client.
    pub fn wants_input(&self) -> bool {
        !self.has_input_ended && self.end.is_none() && !self.pipeline.queue.is_full()
    }

    /// Takes the next bytes from the client.
    pub fn on_input(&mut self, bytes: &[u8], now: Instant) {
        if let Phase::Open(_, heartbeat) = &mut self.phase {
            heartbeat.on_heard(now);
        }
        let mut input = std::mem::take(&mut self.input);
        let result = if input.is_empty() {
            self.read_packets(bytes, now).map(|used| input.extend_from_slice(&bytes[used..]))
        } else {
            input.extend_from_slice(bytes);
            self.read_packets(&input, now).map(|used| drop(input.drain(..used)))
        };
        if input.is_empty() {
            input.shrink_to(IDLE_CAPACITY);
        }
        self.input = input;
        self.end_on(result.map_err(|Malformed| CloseReason::Malformed));
    }

    /// Records that the client sends nothing more. The requests that it has sent are still handled,
    /// because some clients do not wait for the reply to `closeSession`.
    pub fn on_end_of_input(&mut self) {
        self.has_input_ended = true;
    }

    /// Returns the next thing to do. `waker` is woken when the [`WatchTable`] has news, and must always
    /// wake the same task.
    pub fn next_action(&mut self, now: Instant, waker: &Waker) -> Option<DriverAction> {
        if self.end.is_none() {
            match self.advance(now, waker) {
                Ok(action) => return action,
                Err(reason) => self.end = Some(reason),
            }
        }
        self.end.clone().map(DriverAction::Close)
    }

    /// Takes the result of [`DriverAction::Send`].
    pub fn on_reply(&mut self, result: RpcResult, now: Instant) {
        let reply = result.and_then(|it| Ok((it.meta.index, ZnodeReply::try_from(it.body)?)));
        let result = match (reply, &mut self.phase) {
            (Err(error), phase) if error.is_limited() => {
                if let Phase::Opening(_, sent) = phase {
                    *sent = None;
                }
                self.pipeline.on_refusal();
                self.paused_until = Some(now + BUSY_PAUSE);
                Ok(())
            }
            (Err(error), _) => Err(CloseReason::Unavailable(error)),
            (Ok((index, reply)), Phase::Opening(request, Some(sent))) => {
                let (request, sent) = (std::mem::take(request), *sent);
                self.on_opened(request, sent, index, &reply, now)
            }
            (Ok((index, reply)), _) => self.pipeline.on_reply(index, reply),
        };
        self.end_on(result);
    }

    /// Takes the result of [`DriverAction::Renew`].
    pub fn on_renewal(&mut self, result: Result<RenewalResult, RpcError>, now: Instant) {
        let Phase::Open(_, heartbeat) = &mut self.phase else { return };
        match result {
            Ok(RenewalResult::Renewed(_)) => heartbeat.on_confirmed(now),
            Ok(RenewalResult::Unknown) if !self.pipeline.is_closing() => {
                self.end_on(Err(CloseReason::Expired));
            }
            // A listener with another token has attached the session.
            Ok(RenewalResult::Denied) => self.end_on(Err(CloseReason::Moved)),
            Err(_) if planted(Bug::RenewalAssumed) => heartbeat.on_confirmed(now),
            Ok(RenewalResult::Unknown) | Err(_) => heartbeat.on_failed(now),
        }
    }

    /// Takes the result of [`DriverAction::Authenticate`].
    pub fn on_authentication(&mut self, result: LoginResult, now: Instant) {
        let result = self.pipeline.on_authentication(result, &mut self.output, now);
        self.end_on(result);
    }

    /// Takes the result of [`DriverAction::JoinTable`].
    pub fn on_table(&mut self, table: Arc<WatchTable>) {
        self.pipeline.on_table(table);
    }

    /// Returns the bytes that may be sent to the client now.
    pub fn output(&self, now: Instant) -> &[u8] {
        match &self.phase {
            Phase::Open(_, heartbeat)
                if !heartbeat.may_send(now) && self.end != Some(CloseReason::SessionClosed) =>
            {
                &[]
            }
            _ => self.output.unsent(),
        }
    }

    /// Records that the first bytes of [`Session::output`] were sent.
    pub fn on_sent(&mut self, length: usize) {
        self.output.on_sent(length);
    }

    /// Returns the time at which [`Session::next_action`] must be called at the latest.
    pub fn deadline(&self) -> Instant {
        let deadline = match &self.phase {
            Phase::Open(_, heartbeat) => heartbeat.deadline(),
            Phase::New | Phase::Opening(..) => self.started + CONNECT_TIME_MAX,
        };
        let delays = self.pipeline.delays.values().filter(|_| self.paused_until.is_none());
        self.paused_until.iter().chain(delays).copied().fold(deadline, Instant::min)
    }

    /// Lets the event for the next change of a path's children wait until `end`, because the client would
    /// then read all of them again. It is sent earlier if a reply or another event must follow it.
    pub fn delay_children_event(&mut self, path: Name, end: Instant) {
        self.pipeline.delays.insert(path, end);
    }

    /// Returns the id of the session if its client was heard after the last confirmed renewal. If the
    /// connection ends, one more renewal gives the client its whole timeout to find another one.
    pub fn unrenewed(&self) -> Option<u64> {
        let Phase::Open(session, heartbeat) = &self.phase else { return None };
        let has_ended = matches!(self.end, Some(CloseReason::SessionClosed | CloseReason::Expired));
        (heartbeat.is_pending() && !has_ended).then_some(session.id)
    }

    /// Returns the state of the connection.
    pub fn status(&self) -> SessionStatus {
        let session = match &self.phase {
            Phase::Open(session, heartbeat) => Some((*session, heartbeat.timeout())),
            Phase::New | Phase::Opening(..) => None,
        };
        let queued = self.pipeline.queue.entries().len();
        SessionStatus { session, queued, watches: self.pipeline.watch_count() }
    }

    /// Returns the traffic since the last call.
    pub fn take_traffic(&mut self) -> PacketCounters {
        std::mem::take(&mut self.output.traffic)
    }

    /// Returns the latest request that has got `NoAuth` since the last call.
    pub fn take_refused(&mut self) -> Option<RefusedRequest> {
        self.pipeline.refused.take()
    }

    fn end_on(&mut self, result: Result<(), CloseReason>) {
        if self.end.is_none() {
            self.end = result.err();
        }
    }

    /// Reads all complete packets, and returns their size.
    fn read_packets(&mut self, bytes: &[u8], now: Instant) -> Result<usize, Malformed> {
        let mut rest = bytes;
        loop {
            let is_first = matches!(self.phase, Phase::New);
            let bytes_max = if is_first { CONNECT_BYTES_MAX } else { self.limits.packet_bytes_max };
            let Some((frame, after)) = split_frame(rest, bytes_max)? else {
                return Ok(bytes.len() - rest.len());
            };
            rest = after;
            self.output.traffic.received += 1;
            if is_first {
                self.phase = Phase::Opening(ConnectRequest::decode(frame)?, None);
                continue;
            }
            let may_overtake = matches!(self.phase, Phase::Open(..)) && !self.output.is_full();
            match Request::decode(frame)? {
                (xid, Ok(Request::Ping)) if may_overtake => self.output.ping(xid),
                (xid, request) => self.pipeline.queue.push(xid, request, frame.len(), now),
            }
        }
    }

    fn advance(
        &mut self,
        now: Instant,
        waker: &Waker,
    ) -> Result<Option<DriverAction>, CloseReason> {
        self.paused_until.take_if(|end| now >= *end);
        let is_paused = self.paused_until.is_some();
        match &mut self.phase {
            Phase::Open(session, heartbeat) => {
                if heartbeat.begin_renewal(now)? {
                    return Ok(Some(DriverAction::Renew(session.id)));
                }
                if is_paused {
                    return Ok(None);
                }
                let action = self.pipeline.advance(*session, &mut self.output, now, waker)?;
                if self.has_input_ended && self.pipeline.queue.entries().is_empty() {
                    return Err(CloseReason::Disconnected);
                }
                Ok(action)
            }
            _ if self.has_input_ended => Err(CloseReason::Disconnected),
            Phase::New if now >= self.started + CONNECT_TIME_MAX => Err(CloseReason::Silent),
            _ if now >= self.started + CONNECT_TIME_MAX => Err(CloseReason::Unconfirmed),
            Phase::Opening(request, sent) if sent.is_none() && !is_paused => {
                *sent = Some(now);
                let timeout_ms = rt::millis(self.limits.timeout(request));
                let op = match request.session_id as u64 {
                    0 => ZnodeOp::Open { timeout_ms, password_hash: password_hash(&self.password) },
                    id => {
                        let password_hash = password_hash(&request.password);
                        ZnodeOp::Attach { id, timeout_ms, password_hash }
                    }
                };
                Ok(Some(DriverAction::Send(op, Consistency::Default)))
            }
            Phase::New | Phase::Opening(..) => Ok(None),
        }
    }

    fn on_opened(
        &mut self,
        request: ConnectRequest,
        sent: Instant,
        revision: LogIndex,
        reply: &ZnodeReply,
        now: Instant,
    ) -> Result<(), CloseReason> {
        let (read_only, timeout) =
            (request.read_only.map(|_| false), self.limits.timeout(&request));
        let session = match reply {
            ZnodeReply::Attached(session) => *session,
            ZnodeReply::Lost(_) => {
                let password = Bytes::from_static(&[0; 16]);
                self.output.connect(&ConnectResponse { password, read_only, ..Default::default() });
                return Err(CloseReason::Expired);
            }
            _ => return Err(CloseReason::Unavailable(RpcError::unexpected_reply())),
        };
        self.output.shown = LogIndex(request.last_zxid.try_into().unwrap_or(0));
        if self.output.shown > revision {
            return Err(CloseReason::FromFuture);
        }
        // The leader has reported this revision, so it includes all that the client has seen.
        self.pipeline.seen =
            if planted(Bug::PastAfterReconnect) { LogIndex::ZERO } else { revision };
        self.phase = Phase::Open(session, Heartbeat::new(timeout, sent, now));
        let is_new = request.session_id == 0;
        self.output.connect(&ConnectResponse {
            timeout_ms: rt::millis(timeout) as i32,
            session_id: session.id as i64,
            password: if is_new {
                Bytes::copy_from_slice(&self.password)
            } else {
                request.password
            },
            read_only,
        });
        Ok(())
    }
}

impl SessionLimits {
    fn timeout(&self, request: &ConnectRequest) -> Duration {
        let wanted = Duration::from_millis(request.timeout_ms.try_into().unwrap_or(0));
        wanted.min(self.timeout_max).max(self.timeout_min)
    }
}
