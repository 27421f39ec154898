//! Keeps a session as ZooKeeper's Java client does, and checks what holds for all requests: the order
//! of replies and events, and that the session exists for as long as the client is connected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::Name;
use tokio::time::{Instant, sleep_until};
use zookeeper_core::codec::{
    ConnectRequest, ConnectResponse, Reply, Request, Response, WatchEvent, WatchLists, op,
    split_frame,
};

use super::agent::{Agent, Socket};
use super::{COUNTED, ZooKeeperWorld};
use crate::client::Client;
use crate::invariants::TtlHolder;

const TIMEOUT_MS: u64 = 4_000;
/// Time without a packet from the agent after which the client gives up the connection.
const SILENCE_MAX: Duration = Duration::from_millis(TIMEOUT_MS * 2 / 3);
const PING_INTERVAL: Duration = Duration::from_millis(TIMEOUT_MS / 3);
const PING_XID: i32 = -2;
/// The network silently cuts each connection within this time, in milliseconds.
const LIFE_MS_MAX: u64 = 60_000;

/// The client knows that it has lost its connection.
pub(super) struct Disconnected;

/// The result of a request.
pub(super) struct Answer {
    pub(super) result: Result<Response, i32>,
    /// Number of events for [`COUNTED`] that came before it on this connection.
    pub(super) counted: i32,
}

/// The part of a client that outlives its connections.
#[derive(Default)]
pub(super) struct SessionState {
    /// Has the id 0 while the client has no session.
    pub(super) request: ConnectRequest,
    /// The one-time watches, each with the `mzxid` that its read has returned.
    pub(super) watches: BTreeMap<Name, i64>,
}

/// One connection of a session.
pub(super) struct Connection<'a> {
    pub(super) client: &'a Arc<Client>,
    pub(super) shared: &'a ZooKeeperWorld,
    pub(super) session: &'a mut SessionState,
    socket: Socket,
    input: Vec<u8>,
    xid: i32,
    counted: i32,
    last_sent: Instant,
    last_heard: Instant,
    cut_at: Instant,
    /// Whether the client relies on its session.
    trusts: bool,
}

impl<'a> Connection<'a> {
    /// Connects to a random agent, and sets the watches again.
    pub(super) async fn open(
        client: &'a Arc<Client>,
        shared: &'a ZooKeeperWorld,
        session: &'a mut SessionState,
    ) -> Result<Self, Disconnected> {
        let (rng, now) = (&client.world.rng, Instant::now());
        let (host, tables) = (client.world.any().ok_or(Disconnected)?, Arc::clone(&shared.tables));
        let number = host.number;
        let agent = Agent { client: Arc::clone(client), tables, host, roams: rng.below(2) == 0 };
        let mut this = Self {
            client,
            shared,
            session,
            socket: agent.accept(),
            input: Vec::new(),
            xid: 0,
            counted: 0,
            // No ping is sent before the first answer.
            last_sent: now + SILENCE_MAX,
            last_heard: now,
            cut_at: now + Duration::from_millis(rng.below(LIFE_MS_MAX)),
            trusts: false,
        };
        let mut packet = Vec::new();
        this.session.request.timeout_ms = TIMEOUT_MS as i32;
        this.session.request.encode(&mut packet);
        drop(this.socket.sender.try_send(packet));
        let frame = this.receive(None).await?.ok_or(Disconnected)?;
        let response = ConnectResponse::decode(&frame).expect("a response");
        client.note(format_args!("session {:x} at {number}", response.session_id));
        (this.session.request.session_id, this.session.request.password) =
            (response.session_id, response.password);
        if response.timeout_ms == 0 {
            this.session.watches.clear();
            return Err(Disconnected);
        }
        (this.trusts, this.last_sent) = (true, now);
        if !this.session.watches.is_empty() {
            let data = this.session.watches.keys().cloned().collect();
            let last_zxid = this.session.request.last_zxid;
            this.call(Request::SetWatches(
                WatchLists { last_zxid, data, ..Default::default() }.into(),
            ))
            .await?;
        }
        Ok(this)
    }

    pub(super) async fn call(&mut self, request: Request) -> Result<Answer, Disconnected> {
        self.exchange(&[request]).await?.pop().ok_or(Disconnected)
    }

    /// Sends requests in one piece, and waits for all replies. Now and then, the connection breaks
    /// while the agent works on them.
    pub(super) async fn exchange(
        &mut self,
        requests: &[Request],
    ) -> Result<Vec<Answer>, Disconnected> {
        let (first, newest, mut packets) = (self.xid + 1, self.shared.newest(), Vec::new());
        for request in requests {
            self.xid += 1;
            request.encode(self.xid, &mut packets);
        }
        self.send(packets);
        if self.client.world.rng.below(25) == 0 {
            return Err(Disconnected);
        }
        let mut answers = Vec::new();
        for (xid, request) in (first..).zip(requests) {
            let frame = loop {
                if let Some(frame) = self.next_reply(None).await? {
                    break frame;
                }
            };
            let reply = Reply::decode(&frame, request.op()).ok().filter(|reply| reply.xid == xid);
            let Some(reply) = reply else {
                return self.fail(format!("requests are out of order: {request:?} has no reply"));
            };
            if reply.zxid < self.session.request.last_zxid
                || (request.op() == op::SYNC && reply.zxid < newest)
            {
                return self
                    .fail(format!("a client goes back in time: {request:?} gets {reply:?}"));
            }
            self.on_reply(request, &reply)?;
            answers.push(Answer { result: reply.result, counted: self.counted });
        }
        Ok(answers)
    }

    /// Waits for this time, or until a watch has fired if `watched` names its path.
    pub(super) async fn idle(
        &mut self,
        ms: u64,
        watched: Option<&str>,
    ) -> Result<(), Disconnected> {
        let end = Instant::now() + Duration::from_millis(ms);
        while Instant::now() < end && watched.is_none_or(|it| self.session.watches.contains_key(it))
        {
            if self.next_reply(Some(end)).await?.is_some() {
                return self.fail("requests are out of order: a reply has no request".to_owned());
            }
        }
        Ok(())
    }

    /// Ends the session, or leaves it to expire if the request is lost.
    pub(super) async fn close(&mut self) -> Result<(), Disconnected> {
        self.check_session();
        self.trusts = false;
        let closed = self.call(Request::CloseSession).await;
        self.session.request.session_id = 0;
        self.session.watches.clear();
        closed.and(Err(Disconnected))
    }

    /// Ends the run.
    pub(super) fn fail<T>(&self, what: String) -> Result<T, Disconnected> {
        self.client.world.fail(format!("client {}: {what}", self.client.number));
        Err(Disconnected)
    }

    fn on_reply(&mut self, request: &Request, reply: &Reply) -> Result<(), Disconnected> {
        self.client.world.history().counts.znode_replies += 1;
        self.session.request.last_zxid = reply.zxid;
        let found = match (request, &reply.result) {
            (Request::SetData { path, .. }, Ok(Response::Stat(stat))) => Some((path, stat, false)),
            (Request::GetData { path, watch }, Ok(Response::Data(_, stat))) => {
                Some((path, stat, *watch))
            }
            _ => None,
        };
        if let Some((path, stat, _)) = found {
            self.shared.record(path, stat.mzxid);
        }
        let mut watches = self.session.watches.iter();
        if let Some((path, _)) =
            watches.find(|(path, seen)| self.shared.has_changed(path, **seen, reply.zxid))
        {
            return self.fail(format!("an event comes too late: for {path}, before {reply:?}"));
        }
        if let Some((path, stat, true)) = found {
            self.session.watches.insert(Name::clone(path), stat.mzxid);
        }
        Ok(())
    }

    /// Handles the next packet, and returns it if it is the reply to a request.
    async fn next_reply(
        &mut self,
        until: Option<Instant>,
    ) -> Result<Option<Vec<u8>>, Disconnected> {
        let Some(frame) = self.receive(until).await? else { return Ok(None) };
        match Reply::xid_of(&frame) {
            Ok(PING_XID) => {}
            Ok(WatchEvent::XID) => {
                let event = WatchEvent::decode(&frame).expect("an event");
                self.client.world.history().counts.znode_events += 1;
                if &*event.path == COUNTED {
                    self.counted += 1;
                } else if self.session.watches.remove(&event.path).is_none() {
                    return self.fail(format!("an event has no watch: {event:?}"));
                }
            }
            _ => return Ok(Some(frame)),
        }
        Ok(None)
    }

    /// Returns the next frame, or `None` at the time `until`. Sends pings meanwhile.
    async fn receive(&mut self, until: Option<Instant>) -> Result<Option<Vec<u8>>, Disconnected> {
        loop {
            if let Some((frame, rest)) = split_frame(&self.input, usize::MAX).expect("a frame") {
                let frame = frame.to_vec();
                self.input = rest.to_vec();
                return Ok(Some(frame));
            }
            let silence_ends = self.last_heard + SILENCE_MAX;
            tokio::select! {
                biased;
                () = sleep_until(silence_ends) => return Err(Disconnected),
                bytes = self.socket.receiver.recv(), if Instant::now() < self.cut_at => {
                    if Instant::now() < self.cut_at {
                        self.input.extend(bytes.ok_or(Disconnected)?);
                        self.last_heard = Instant::now();
                        self.check_session();
                    }
                }
                () = sleep_until(self.last_sent + PING_INTERVAL) => {
                    let mut packet = Vec::new();
                    Request::Ping.encode(PING_XID, &mut packet);
                    self.send(packet);
                }
                () = sleep_until(until.unwrap_or(silence_ends)) => return Ok(None),
            }
        }
    }

    fn send(&mut self, packets: Vec<u8>) {
        self.last_sent = Instant::now();
        if self.last_sent < self.cut_at {
            // If the agent is gone, the next read shows that.
            drop(self.socket.sender.try_send(packets));
        }
    }

    /// Requires that the session has not ended before now, if the client relies on it.
    fn check_session(&self) {
        let (world, id) = (&self.client.world, self.session.request.session_id as u64);
        let now_us = world.trace.now_us();
        if self.trusts && world.invariants().expiry.told(TtlHolder::Lease(id), now_us, 0).is_err() {
            world.fail(format!("session {id:x} has expired while its client was connected"));
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.check_session();
    }
}
