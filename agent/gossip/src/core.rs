//! The protocol core of one gossip pool. It takes events and the time, and returns effects, which
//! are actions for the driver. The core has no sockets, files, clocks or tasks.
//!
//! The core itself only dispatches. It hands each event to the responsible part, and passes on the
//! requests that the parts and the SWIM library make ([`CoreRequest`]). All parts share the
//! [`CoreContext`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::gossip::event::GossipEvent;
use model::gossip::members::{MemberState, MembershipError};
use model::{Name, NodeId};
use rt::Rng;

use crate::config::GossipConfig;
use crate::context::{CoreContext, CoreRequest, DriverAction};
use crate::events::PoolEvents;
use crate::failure::{self, FailureDetector, LATE, checking, stream_ping};
use crate::keyring::KeyringManager;
use crate::keyring::query::{KeyringReply, KeyringRequest, KeyringTarget};
use crate::keyring::ring::KeyList;
use crate::lifecycle::{MemberLifecycle, reap, refute};
use crate::members::codec;
use crate::members::entry::MemberEntry;
use crate::members::swim::Timer;
use crate::planted::{Bug, planted};
use crate::sync::dial::{self, DialResult, SyncReason};
use crate::sync::{TableSync, merge, reconnect};
use crate::timers::TimerAction;
use crate::timing::Timing;
use crate::wire::envelope::{self, DecodedDatagram, ExtensionKind, way};
use crate::wire::exchange::{HelloRefusal, RefusalKind};
use crate::wire::identity::MemberSlot;
use crate::wire::{Malformed, dropped};

/// Capacity that the queue of requests keeps when it is empty, as a number of requests.
const REQUESTS_KEPT: usize = 64;

/// The state of a pool. In all methods, `now` is the time since a fixed moment, and never goes
/// back.
pub(crate) struct Core {
    pub(crate) context: CoreContext,
    pub(crate) failure: FailureDetector,
    pub(crate) lifecycle: MemberLifecycle,
    pub(crate) sync: TableSync,
    pub(crate) keyring: KeyringManager,
    pub(crate) events: PoolEvents,
}

impl Core {
    /// Creates a pool whose only member is this node. `generation` distinguishes this start of the
    /// node from earlier ones.
    pub(crate) fn new(config: GossipConfig, generation: u64, rng: Rng, now: Duration) -> Self {
        let mut core = Self {
            context: CoreContext::new(config, generation, rng, now),
            failure: FailureDetector::new(now),
            lifecycle: MemberLifecycle::default(),
            sync: TableSync::default(),
            keyring: KeyringManager::default(),
            events: PoolEvents::default(),
        };
        let ctx = &mut core.context;
        core.lifecycle.start(ctx);
        ctx.schedule(ctx.config.timing.probe_period, TimerAction::NeighbourWatch);
        ctx.schedule(ctx.config.timing.probe_period, TimerAction::Life);
        core.sync.schedule_reconnect(ctx, Duration::from_secs(1));
        ctx.publish();
        core
    }

    /// Calls `handle` at the time `now`, then passes on the requests that the call has caused.
    pub(crate) fn at<T>(&mut self, now: Duration, handle: impl FnOnce(&mut Self) -> T) -> T {
        self.context.set_now(now);
        let result = handle(self);
        self.pass_on();
        result
    }

    /// Passes on all requests, in the order in which they were made.
    fn pass_on(&mut self) {
        while let Some(request) = self.context.requests.pop_front() {
            let ctx = &mut self.context;
            match request {
                CoreRequest::MemberUp(node) => {
                    self.lifecycle.on_member_up(ctx, &node);
                    self.events.on_member_up(ctx);
                    self.sync.own_id.on_member_up();
                }
                CoreRequest::Check(node) => self.failure.start_check(ctx, &node),
                CoreRequest::ProbeNow(node) => self.failure.probe_now(ctx, &node),
                CoreRequest::AnsweredStream(node) => self.lifecycle.claims.holders.on_pong(&node),
                CoreRequest::StopCheck(node) => drop(self.failure.checks.remove(&node)),
                CoreRequest::ProbeNote(note) => self.failure.on_probe_note(ctx, note),
                CoreRequest::Schedule(timer, after) => self.failure.schedule(ctx, timer, after),
                CoreRequest::Suspected => self.failure.health.bad(1),
                CoreRequest::Intent(intent) => self.lifecycle.take_intent(ctx, intent),
                CoreRequest::Rejoined(slot) => self.lifecycle.own_renewed_by_swim(ctx, slot),
                CoreRequest::Superseded(by) => self.lifecycle.superseded(ctx, by),
                CoreRequest::Persist => self.lifecycle.saved.save(ctx, false),
                CoreRequest::Compare(node) => self.sync.sync_with(ctx, &node, SyncReason::Sync),
                CoreRequest::Push { to, node, lacking } => self.sync.push(ctx, to, node, &lacking),
            }
        }
        // Free the memory after a large merge.
        self.context.requests.shrink_to(REQUESTS_KEPT);
    }

    /// Returns the next effect, which the driver must carry out. `None` means that there is nothing
    /// to do until the next event.
    pub(crate) fn effect(&mut self) -> Option<DriverAction> {
        let ctx = &mut self.context;
        if ctx.effects.is_empty() {
            ctx.publish();
            let last_event = ctx.now;
            if ctx.backlog() > 0 {
                ctx.timers.wake(last_event, ctx.config.timing.gossip_period);
            }
            self.failure.look_around(ctx, last_event, self.sync.differs());
        }
        ctx.effects.pop_front()
    }

    /// Returns the next effect if it sends a datagram. The driver uses this to send the answer to
    /// one packet before it reads the next packet.
    pub(crate) fn datagram(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        let effects = &mut self.context.effects;
        let next = effects.pop_front_if(|effect| matches!(effect, DriverAction::Send { .. }))?;
        let DriverAction::Send { to, bytes } = next else { return None };
        Some((to, bytes))
    }

    /// Latest time at which [`Core::on_time`] must be called.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.context.timers.next()
    }

    /// Handles a datagram that reached this machine at `arrived`, which may be some time before
    /// `now`.
    pub(crate) fn on_datagram(&mut self, now: Duration, arrived: Duration, bytes: &[u8]) {
        self.context.arrived = arrived;
        metrics::counter!("memberlist.udp.received").increment(bytes.len() as u64);
        let bytes = match self.context.seal.open(bytes) {
            Ok(bytes) => bytes,
            Err(why) => return dropped(why),
        };
        match envelope::open(&bytes) {
            Ok(opened) => self.at(now, |core| core.on_opened(&opened)),
            Err(Malformed) => dropped("envelope"),
        }
    }

    fn on_opened(&mut self, opened: &DecodedDatagram<'_>) {
        let ctx = &mut self.context;
        let Ok(peek) = codec::peek(opened.payload) else {
            return dropped("header");
        };
        // Ignore unknown senders. A node becomes known only through a stream or through another
        // member. If this node answered unknown senders, an attacker could forge source addresses
        // to direct traffic at third parties.
        let Some(held) = ctx.table.by_short(opened.sender).map(MemberEntry::id) else {
            return dropped("stranger");
        };
        let src = peek.src.unwrap_or(held);
        if src.node != held.node {
            return dropped("sender");
        }
        if opened.way != way(ctx.label, &src, &ctx.own()) {
            return refute::on_stray(ctx, &src, peek.incarnation, opened.way);
        }
        self.failure.note_datagram(ctx);
        if peek.turn_undead {
            return self.lifecycle.on_turn_undead(ctx, &src, peek.incarnation);
        }
        let was_gone = reconnect::is_gone(ctx, &src);
        if !ctx.receive(src, opened.payload) {
            dropped("foca");
        }
        let unverified = ctx.table.take_unverified();
        self.pass_on();
        let node = src.node;
        let Some(live) = self.context.table.get(&node).map(MemberEntry::is_live) else {
            return; // the sender was not admitted, because a limit was reached
        };
        // If we consider the sender down, the SWIM library ignores the whole packet. So ignore the
        // packet's Down updates here too.
        for (dead, at) in unverified.into_iter().filter(|_| live) {
            self.failure.verify_down(&mut self.context, &dead, at, node);
            self.pass_on();
        }
        for (extension, body) in &opened.extensions {
            if self.on_extension(&node, *extension, body, peek.ack && live).is_err() {
                dropped("extension");
            }
            self.pass_on();
        }
        if peek.ack {
            self.on_answered(&node, opened);
        }
        if was_gone {
            self.sync.heard_from_gone(&mut self.context, &node);
        }
    }

    /// Updates the round-trip time and our coordinate with the ack to one of our pings.
    fn on_answered(&mut self, from: &NodeId, opened: &DecodedDatagram<'_>) {
        let said = opened.extensions.iter().find(|(kind, _)| *kind == ExtensionKind::Coordinate);
        let (Some((_, said)), Some(number)) = (said, codec::probe_number(opened.payload)) else {
            return;
        };
        let ctx = &mut self.context;
        if ctx.rtts.on_answer(ctx.arrived, from, number, said, &ctx.rng).is_err() {
            dropped("coordinate");
        }
    }

    /// Handles one piece of extra data in a datagram, called an extension. `compare` says whether
    /// the datagram answers one of our probes. Digests in other datagrams are ignored.
    fn on_extension(
        &mut self,
        from: &NodeId,
        extension: ExtensionKind,
        body: &[u8],
        compare: bool,
    ) -> Result<(), Malformed> {
        let ctx = &mut self.context;
        match extension {
            ExtensionKind::Digest if compare => self.sync.on_digest(ctx, from, body),
            ExtensionKind::Digest => Ok(()),
            ExtensionKind::Record => merge::on_record(ctx, body),
            ExtensionKind::Brief => merge::on_brief(ctx, body),
            ExtensionKind::Heal => self.sync.on_heal(ctx, body),
            ExtensionKind::Intent => self.lifecycle.on_intent(ctx, body),
            ExtensionKind::Check => checking::on_question(ctx, from, body),
            ExtensionKind::Checked => self.failure.on_checked(ctx, from, body),
            ExtensionKind::Nack => self.failure.on_nack(body),
            ExtensionKind::Verify => self.failure.on_verify(ctx, from, body),
            ExtensionKind::Found => self.failure.on_found(ctx, from, body),
            ExtensionKind::FailureReason => failure::reason::on_failure_reason(ctx, body),
            // [`Core::on_answered`] handles coordinates, if the packet answers one of our pings.
            ExtensionKind::Coordinate => Ok(()),
            ExtensionKind::Events => self.events.on_events(ctx, body),
            ExtensionKind::EventsDigest if compare => self.events.on_events_digest(ctx, from, body),
            ExtensionKind::EventsDigest => Ok(()),
            ExtensionKind::EventsKnown => self.events.on_events_known(ctx, from, body),
            ExtensionKind::KeysQuestion | ExtensionKind::KeysChange => {
                self.keyring.on_member_question(ctx, from, extension, body)
            }
            ExtensionKind::Message => {
                ctx.effects.push_back(DriverAction::Message { from: *from, body: body.to_vec() });
                Ok(())
            }
            ExtensionKind::KeysReply => {
                KeyringReply::decode(body).map(|reply| self.keyring.on_reply(ctx, from, reply))
            }
        }
    }

    /// Fires all timers that are due, in order.
    pub(crate) fn on_time(&mut self, now: Duration) {
        let late = self.deadline().map_or(Duration::ZERO, |at| now.saturating_sub(at));
        if late > LATE && !planted(Bug::LagIgnored) {
            metrics::counter!("memberlist.late").increment(1);
            self.failure.shift_checks(late);
        }
        while let Some((at, due)) = self.context.timers.pop(now) {
            self.at(now, |core| core.on_due(at, due));
        }
    }

    /// Handles a timer that was due at `at`.
    fn on_due(&mut self, at: Duration, due: TimerAction) {
        let ctx = &mut self.context;
        match due {
            TimerAction::Swim(timer) => self.on_swim_timer(at, timer),
            TimerAction::Check(node) => self.failure.on_check_due(ctx, &node),
            TimerAction::Probe => self.failure.on_probe_due(ctx),
            TimerAction::Life => self.failure.on_life_due(ctx),
            TimerAction::NeighbourWatch => self.failure.on_watch_due(ctx),
            TimerAction::Nack(origin, number) => self.failure.on_nack_due(ctx, &origin, number),
            TimerAction::Reconnect => self.sync.on_reconnect_due(ctx),
            TimerAction::SecondSync => self.sync.on_second_sync_due(ctx),
            TimerAction::JoinDecision => self.sync.on_join_decision_due(ctx),
            TimerAction::IdVerdict => {
                self.sync.own_id.on_verdict_due(ctx, self.failure.is_deaf(ctx, ctx.now));
            }
            TimerAction::Sweep => reap::sweep(ctx),
            TimerAction::Persist => self.lifecycle.saved.on_due(ctx),
            TimerAction::Leave => self.lifecycle.on_leave_due(ctx),
            TimerAction::Events => self.events.on_events_due(ctx),
            TimerAction::Queries => self.keyring.on_queries_due(ctx),
        }
    }

    fn on_swim_timer(&mut self, at: Duration, timer: Timer<MemberSlot>) {
        let ctx = &mut self.context;
        match timer {
            Timer::ProbeRandomMember(_) => {
                return self.failure.on_probe_timer(ctx, at, timer, self.sync.differs());
            }
            Timer::PeriodicGossip(_) => return ctx.on_gossip_due(at, timer),
            Timer::SendIndirectProbe { .. } => self.failure.check_probed(ctx),
            _ => {}
        }
        ctx.with_swim(|swim, output| swim.fire(timer, output));
    }

    /// Joins the pool through the node at this address, unless another one is `expected`. The result
    /// arrives as [`DriverAction::Joined`] with the returned token.
    pub(crate) fn join(&mut self, now: Duration, to: SocketAddr, expected: Option<NodeId>) -> u64 {
        self.at(now, |core| core.sync.join(&mut core.context, to, expected))
    }

    /// Checks the hello of a node that contacts us. On error, returns the encoded refusal, which
    /// the caller must send to that node.
    pub(crate) fn on_hello(&mut self, now: Duration, bytes: &[u8]) -> Result<(), Vec<u8>> {
        // With the other node's entries, this one would gossip as if it had been admitted.
        if self.sync.own_id.is_refused(now) {
            let text = "the contacted node waits until its id is free".to_owned();
            return Err(HelloRefusal::new(RefusalKind::Busy, text).encode());
        }
        self.at(now, |core| core.lifecycle.on_hello(&mut core.context, bytes))
    }

    /// Merges the member-table entries that a node sent after we accepted its hello. Returns the
    /// two frames of the response.
    pub(crate) fn on_state(
        &mut self,
        now: Duration,
        hello: &[u8],
        bytes: &[u8],
    ) -> Result<(Vec<u8>, Vec<u8>), Malformed> {
        let hello = self.at(now, |core| dial::on_state(&mut core.context, hello, bytes))?;
        Ok(dial::response(&mut self.context, &hello))
    }

    /// Handles the response to a stream exchange that this node started, or the failure of the
    /// exchange.
    pub(crate) fn on_dialed(&mut self, now: Duration, token: u64, answer: DialResult) {
        self.at(now, |core| {
            let lifecycle = &mut core.lifecycle;
            core.sync.on_dialed(&mut core.context, token, answer, |ctx, hello| {
                lifecycle.check_hello(ctx, hello)
            });
        });
    }

    /// Checks whether a node is still alive. Called if the node may have failed, for example
    /// because a connection to it broke.
    pub(crate) fn probe_now(&mut self, now: Duration, node: &NodeId) {
        self.at(now, |core| core.failure.probe_now(&mut core.context, node));
    }

    /// Handles the report that the member's port refused a packet, because no process listens
    /// there.
    pub(crate) fn on_refused(&mut self, now: Duration, node: &NodeId) {
        // Late timers mean that this process was stalled, so the refusal may be old. If the port is
        // still closed, the next question to the member causes another refusal.
        if self.deadline().is_some_and(|at| now > at + LATE) {
            return;
        }
        self.at(now, |core| core.failure.on_refused(&mut core.context, node));
    }

    /// Handles the report that the member's port has accepted a connection.
    pub(crate) fn on_listening(&mut self, node: &NodeId) {
        self.lifecycle.claims.holders.on_listening(node);
    }

    /// Handles a ping over TCP. Returns the frame with the answer, or `None` if the ping is not
    /// meant for this node.
    pub(crate) fn on_stream_ping(&mut self, now: Duration, bytes: &[u8]) -> Option<Vec<u8>> {
        self.at(now, |core| stream_ping::answer(&mut core.context, bytes))
    }

    /// Handles the answer to a ping over TCP. It shows that the member is alive although it did not
    /// answer over UDP.
    pub(crate) fn on_pong(&mut self, now: Duration, node: &NodeId, bytes: &[u8]) {
        self.at(now, |core| core.failure.on_pong(&mut core.context, node, bytes));
    }

    /// Starts to leave the pool. [`DriverAction::Left`] follows when the process may stop.
    pub(crate) fn leave(&mut self, now: Duration) {
        self.at(now, |core| core.lifecycle.leave(&mut core.context));
    }

    /// Declares on an operator's behalf that a failed member has left.
    pub(crate) fn force_leave(
        &mut self,
        now: Duration,
        name: &str,
        prune: bool,
    ) -> Result<(), MembershipError> {
        self.at(now, |core| core.lifecycle.force_leave(&mut core.context, name, prune))
    }

    /// Sends an event to all members, including this node.
    pub(crate) fn fire(
        &mut self,
        now: Duration,
        event: GossipEvent,
    ) -> Result<(), MembershipError> {
        self.at(now, |core| core.events.fire(&mut core.context, event))
    }

    /// Starts a keyring request to all members, and returns its number. The result follows as
    /// `KeyringTask::Done` with the same number.
    pub(crate) fn ask_keyring(&mut self, now: Duration, request: KeyringRequest) -> u64 {
        self.at(now, |core| core.keyring.ask_members(&mut core.context, request))
    }

    /// Handles a keyring request that another member sent over a stream.
    pub(crate) fn on_stream_question(
        &mut self,
        now: Duration,
        stream: u64,
        sealed: bool,
        body: &[u8],
    ) -> Result<(), Malformed> {
        self.at(now, |core| {
            core.keyring.on_stream_question(&mut core.context, stream, sealed, body)
        })
    }

    /// Handles the reply to a keyring request that this node sent over a stream, or the failure of
    /// the request.
    pub(crate) fn on_stream_reply(
        &mut self,
        now: Duration,
        target: KeyringTarget,
        reply: Result<Vec<u8>, String>,
    ) {
        self.at(now, |core| core.keyring.on_stream_reply(&mut core.context, target, reply));
    }

    /// Handles the result of writing the keyring file.
    pub(crate) fn on_keys_stored(&mut self, now: Duration, written: Result<(), String>) {
        self.at(now, |core| core.keyring.on_keys_stored(&mut core.context, written));
    }

    /// Replaces the keys of this WAN pool, because the LAN pool of this node has changed them.
    pub(crate) fn set_ring(&mut self, ring: Arc<KeyList>) {
        self.context.seal.set_ring(ring);
    }

    /// Replaces the timings of the protocol. Timers that are already running still fire at their
    /// old time.
    pub(crate) fn set_timing(&mut self, timing: Timing) {
        self.context.config.timing = timing;
        self.context.resize();
    }

    /// Sets how long other members keep this node in their tables after it has failed.
    pub(crate) fn set_remembered(&mut self, time: Option<Duration>) {
        reap::set_remembered(&mut self.context, time);
    }

    /// Sets or removes one of this node's tags.
    pub(crate) fn set_tag(&mut self, name: &str, value: Option<Name>) {
        reap::set_own_tag(&mut self.context, name, value);
    }

    /// Tells the other members that this process is about to restart.
    pub(crate) fn announce_restart(&mut self) {
        reap::announce_restart(&mut self.context);
    }

    /// Asks the driver to write the file of known peers, even if the peers have not changed.
    pub(crate) fn save_peers(&mut self, now: Duration) {
        self.on_peers_unsaved();
        self.at(now, |core| core.lifecycle.saved.save(&mut core.context, false));
    }

    /// Records that the file of known peers could not be written. The next save then writes the
    /// file even if nothing has changed.
    pub(crate) fn on_peers_unsaved(&mut self) {
        self.lifecycle.saved.forget_last();
    }

    /// Returns statistics for operators, under the keys of Consul's `serf_lan`.
    pub(crate) fn stats(&self) -> BTreeMap<String, String> {
        let ctx = &self.context;
        let count = |state| ctx.table.count(state).to_string();
        [
            ("coordinate_resets", ctx.rtts.resets().to_string()),
            ("encrypted", (!ctx.seal.ring().is_empty()).to_string()),
            ("event_queue", self.events.waiting().to_string()),
            ("event_time", self.events.time().max(1).to_string()),
            ("failed", count(MemberState::Failed)),
            ("health_score", self.failure.health.score().to_string()),
            ("intent_queue", ctx.backlog().to_string()),
            ("left", count(MemberState::Left)),
            ("member_time", ctx.lamport.now().to_string()),
            ("members", ctx.table.len().to_string()),
            ("query_queue", "0".to_owned()),
            ("query_time", "1".to_owned()),
        ]
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
    }
}
