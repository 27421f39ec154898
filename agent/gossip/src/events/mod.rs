//! User events. Each event is sent to all members, and delivered once on each of them.
//!
//! Events have their own datagrams, at the same maximum rate as membership updates. So neither kind
//! delays the other. In shared datagrams, a flood of membership updates would never leave space for
//! an event of 512 bytes.
//!
//! Gossip does not always reach every member. So each ack contains a digest of the newest events,
//! and two members whose digests differ exchange the missing events. Members that were cut off get
//! the events in this way too.
//!
//! A node never gets events that were sent before it joined.

mod buffer;
mod wire;

use std::collections::BTreeSet;
use std::time::Duration;

use model::NodeId;
use model::gossip::event::GossipEvent;
use model::gossip::members::MembershipError;

use self::buffer::{EventBuffer, WAITING_MAX};
use self::wire::{EventFrame, EventStamp};
use crate::context::{CoreContext, DriverAction};
use crate::timers::TimerAction;
use crate::wire::envelope::ExtensionKind;
use crate::wire::identity::Id;
use crate::wire::{Malformed, WireReader, dropped};

/// Maximum total size of the events in one datagram, in bytes. Slightly less than the space that
/// the datagram has for them.
const EVENTS_SIZE_MAX: usize = 1_200;
/// Minimum number of datagrams in which each member relays an event. With memberlist's value of 4,
/// a few percent of all events would not reach every member of a small pool. The remaining members
/// would get the event only when digests are compared.
const RELAYS_MIN: u32 = 8;
/// Maximum age at which an arriving event is still relayed. Older events have already reached the
/// other members.
const PASS_ON: Duration = Duration::from_secs(30);
/// Minimum time between two requests for missing events.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of datagrams in the answer to one request for missing events.
const ANSWER_MAX: usize = 4;
/// Maximum number of requests for missing events that are answered per second. No legitimate use
/// needs more.
const ANSWERS_PER_SECOND: u32 = 20;
/// Maximum number of new events that are accepted per second. No legitimate use needs more.
const NEW_PER_SECOND: u32 = 1_000;

/// An event as it is delivered to the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveredEvent {
    /// Lamport time at which the event was sent.
    pub ltime: u64,
    /// The event itself.
    pub event: GossipEvent,
}

/// The events of a pool as this node knows them.
#[derive(Debug, Default)]
pub(crate) struct PoolEvents {
    buffer: EventBuffer,
    /// When this node first learned of another member.
    member_since: Option<Duration>,
    /// Earliest time at which the next datagrams with events may be sent.
    next_round: Duration,
    timer_set: bool,
    asked: Option<Duration>,
    second: u64,
    answers: u32,
    new: u32,
}

impl PoolEvents {
    /// Records that a member is up. If it is the first member that this node knows, discards the
    /// events that this node sent earlier, so that they are not relayed to the member.
    pub(crate) fn on_member_up(&mut self, ctx: &mut CoreContext) {
        if self.member_since.is_none() {
            self.member_since = Some(ctx.now);
            self.buffer = EventBuffer::default();
            ctx.events_digest = None;
        }
    }

    /// Number of events that are still being relayed.
    pub(crate) fn waiting(&self) -> usize {
        self.buffer.waiting()
    }

    /// Lamport time of the newest event.
    pub(crate) fn time(&self) -> u64 {
        self.buffer.newest()
    }

    /// Resets the counters once per second.
    fn count(&mut self, now: Duration) {
        if self.second != now.as_secs() {
            (self.second, self.answers, self.new) = (now.as_secs(), 0, 0);
        }
    }

    fn heard_in_time(&self, now: Duration, age: Duration) -> bool {
        self.member_since.is_some_and(|since| age <= now.saturating_sub(since))
    }

    /// Sends an event to all members, including this node.
    pub(crate) fn fire(
        &mut self,
        ctx: &mut CoreContext,
        event: GossipEvent,
    ) -> Result<(), MembershipError> {
        if self.buffer.waiting_of(&ctx.config.node_id) >= WAITING_MAX {
            return Err(MembershipError::Busy);
        }
        let stamp = EventStamp { ltime: ctx.lamport.tick(), node: ctx.config.node_id };
        let frame = EventFrame { stamp, age: Duration::ZERO, body: wire::encode(&event) };
        let sendings = if ctx.others() == 0 { 0 } else { relays(ctx) };
        self.store(ctx, &frame, sendings);
        deliver(ctx, stamp, event);
        self.schedule_relay(ctx);
        Ok(())
    }

    /// Stores an event, and queues it to be relayed in `sendings` datagrams. Returns false if the
    /// event is too old.
    fn store(&mut self, ctx: &mut CoreContext, frame: &EventFrame, sendings: u32) -> bool {
        let taken = self.buffer.take(ctx.now, frame, sendings);
        ctx.events_digest = self.buffer.digest().map(u64::to_be_bytes);
        taken
    }

    /// Handles a datagram with events.
    pub(crate) fn on_events(
        &mut self,
        ctx: &mut CoreContext,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let mut reader = WireReader(body);
        while !reader.is_empty() {
            let frame = EventFrame::take(&mut reader)?;
            self.on_event(ctx, &frame)?;
        }
        self.schedule_relay(ctx);
        Ok(())
    }

    fn on_event(&mut self, ctx: &mut CoreContext, frame: &EventFrame) -> Result<(), Malformed> {
        if self.buffer.knows(&frame.stamp) {
            return Ok(());
        }
        let event = wire::decode(&frame.body)?;
        ctx.lamport.witness(frame.stamp.ltime);
        if frame.stamp.ltime > ctx.lamport.now() {
            // The event's Lamport time is so high that no member can have reached it, so our
            // Lamport clock has ignored it. Refuse the event too. Otherwise, all other events would
            // count as too old.
            return Err(Malformed);
        }
        self.count(ctx.now);
        if self.new >= NEW_PER_SECOND {
            metrics::counter!("serf.events.dropped", "reason" => "rate").increment(1);
            return Ok(());
        }
        let sendings = if frame.age < PASS_ON { relays(ctx) } else { 0 };
        if !self.store(ctx, frame, sendings) {
            metrics::counter!("serf.events.dropped", "reason" => "old").increment(1);
            return Ok(());
        }
        self.new += 1;
        if let Some(event) = event
            && self.heard_in_time(ctx.now, frame.age)
        {
            deliver(ctx, frame.stamp, event);
        }
        Ok(())
    }

    /// Schedules the next datagrams with events. They are sent now, or one interval after the
    /// previous ones.
    fn schedule_relay(&mut self, ctx: &mut CoreContext) {
        if !self.timer_set && self.waiting() > 0 {
            self.timer_set = true;
            ctx.timers.push(ctx.now.max(self.next_round), TimerAction::Events);
        }
    }

    /// Sends events to a few random members.
    pub(crate) fn on_events_due(&mut self, ctx: &mut CoreContext) {
        self.timer_set = false;
        self.next_round = ctx.now + ctx.config.timing.gossip_period;
        let some = some_members(ctx, ctx.config.timing.gossip_fanout);
        if some.is_empty() {
            self.buffer.stop_relaying();
        }
        for id in some {
            let body = self.buffer.pack(ctx.now, EVENTS_SIZE_MAX);
            if !body.is_empty() {
                ctx.send_extra(id, ExtensionKind::Events, body);
            }
        }
        self.schedule_relay(ctx);
    }

    /// Compares our digest with that of a member that answered our probe.
    pub(crate) fn on_events_digest(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let theirs = WireReader(body).u64()?;
        let differ = self.buffer.digest() != Some(theirs);
        // While events are being relayed, digests differ anyway, so do not ask for missing events
        // yet.
        let calm = self.waiting() == 0;
        if differ && calm && self.asked.is_none_or(|asked| ctx.now >= asked + ASK_EVERY) {
            self.asked = Some(ctx.now);
            metrics::counter!("serf.events.mismatch").increment(1);
            self.send_known_events(ctx, from, true);
        }
        Ok(())
    }

    fn send_known_events(&self, ctx: &mut CoreContext, to: &NodeId, ask: bool) {
        let mut body = vec![u8::from(ask)];
        body.extend(self.buffer.short_hashes().iter().flat_map(|word| word.to_be_bytes()));
        ctx.send_to_member(to, ExtensionKind::EventsKnown, body);
    }

    /// Handles the list of events that a member knows. Sends the member the events that it lacks.
    /// If this node lacks some events, also sends its own list to the member.
    pub(crate) fn on_events_known(
        &mut self,
        ctx: &mut CoreContext,
        from: &NodeId,
        body: &[u8],
    ) -> Result<(), Malformed> {
        let mut reader = WireReader(body);
        let ask = reader.u8()? != 0;
        let mut theirs = BTreeSet::new();
        while !reader.is_empty() {
            theirs.insert(reader.u32()?);
        }
        self.count(ctx.now);
        if self.answers >= ANSWERS_PER_SECOND {
            dropped("events asked");
            return Ok(());
        }
        self.answers += 1;
        let mut bodies: Vec<Vec<u8>> = Vec::new();
        // A datagram can end with unused space that is too small for the next event. Subtract the
        // largest such space from each datagram, so that all events fit into `ANSWER_MAX`
        // datagrams.
        let room = ANSWER_MAX * (EVENTS_SIZE_MAX - model::gossip::event::EVENT_BYTES_MAX);
        for frame in self.buffer.missing(ctx.now, &theirs, room) {
            let length = wire::HEADER + frame.body.len();
            match bodies.last_mut().filter(|body| body.len() + length <= EVENTS_SIZE_MAX) {
                Some(body) => frame.put(body),
                None => {
                    let mut body = Vec::with_capacity(EVENTS_SIZE_MAX);
                    frame.put(&mut body);
                    bodies.push(body);
                }
            }
        }
        for body in bodies {
            ctx.send_to_member(from, ExtensionKind::Events, body);
        }
        if ask && self.buffer.lacks(&theirs) {
            self.send_known_events(ctx, from, false);
        }
        Ok(())
    }
}

/// Number of datagrams in which each member relays an event.
fn relays(ctx: &CoreContext) -> u32 {
    ctx.sendings().max(RELAYS_MIN)
}

fn deliver(ctx: &mut CoreContext, stamp: EventStamp, event: GossipEvent) {
    metrics::counter!("serf.events").increment(1);
    ctx.effects
        .push_back(DriverAction::DeliveredEvent(DeliveredEvent { ltime: stamp.ltime, event }));
}

/// Chooses up to `count` other live members at random.
fn some_members(ctx: &CoreContext, count: usize) -> Vec<Id> {
    let all = ctx.table.live_others().count();
    let mut chosen = BTreeSet::new();
    while chosen.len() < count.min(all) {
        chosen.insert(ctx.rng.below(all as u64));
    }
    let some = (0_u64..).zip(ctx.table.live_others()).filter(|(i, _)| chosen.contains(i));
    some.map(|(_, entry)| entry.id()).collect()
}
