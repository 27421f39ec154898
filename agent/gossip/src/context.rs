//! The state that all parts of the core share: the members, the SWIM library, timers, effects and
//! the clock.
//!
//! A part of the core, such as failure detection, borrows the context while it handles an event.
//! Parts never call each other. If a part needs something from another part, it queues a
//! [`CoreRequest`], and the core passes the request on after the call.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::{Members, MembershipError};
use model::gossip::tags::Tags;
use rt::Rng;

use crate::config::GossipConfig;
use crate::coordinate::rtt::RttTracker;
use crate::events::DeliveredEvent;
use crate::handle::AnsweringNode;
use crate::io::peers::PeersFile;
use crate::keyring::handshake::EncryptionSettings;
use crate::keyring::rekey::KeyringTask;
use crate::keyring::ring::KeyList;
use crate::keyring::seal::DatagramCipher;
use crate::members::broadcast::Broadcasts;
use crate::members::codec::{self, SharedMemberTable, SwimCodec, kind};
use crate::members::entry::MemberEntry;
use crate::members::swim::{State, Swim, Timer, Update};
use crate::members::swim_output::{SwimNotification, SwimOutput};
use crate::members::table::MemberTable;
use crate::planted::{Bug, planted};
use crate::timers::{TimerAction, Timers};
use crate::wire::dropped;
use crate::wire::envelope::{ClusterLabel, DatagramBuilder, ExtensionKind, way};
use crate::wire::failure_reason::FailureReason;
use crate::wire::identity::{Id, Incarnation, MemberSlot, short};
use crate::wire::question::LivenessQuestion;
use crate::wire::record::{BriefRecord, LamportClock, LeaveIntent, NodeRecord, RECORD_MAX};

/// Minimum time between two TurnUndead messages to the same member. Such a message tells the member
/// that this node considers it down. Also the minimum time between two refutations that this node
/// sends when it receives such messages.
pub(crate) const TURN_UNDEAD_EVERY: Duration = Duration::from_secs(5);

/// An action that the driver must carry out.
#[derive(Debug)]
pub(crate) enum DriverAction {
    /// Send a datagram.
    Send { to: SocketAddr, bytes: Vec<u8> },
    /// Connect to `to`, send the frames `hello` and `state`, read the two frames of the response,
    /// and pass them to `Core::on_dialed`.
    Dial { token: u64, to: SocketAddr, hello: Vec<u8>, state: Vec<u8> },
    /// Send an empty datagram to `to` from a separate, connected socket. If the system reports that
    /// the port is closed, call `Core::on_refused`. Otherwise do nothing.
    Knock { node: NodeId, to: SocketAddr },
    /// Connect to `to`, and close the connection. If that succeeds, call `Core::on_listening`.
    StreamKnock { node: NodeId, to: SocketAddr },
    /// Connect to `to`, send `frame`, read one frame and pass it to `Core::on_pong`. If no response
    /// arrives, do nothing.
    StreamPing { node: NodeId, to: SocketAddr, frame: Vec<u8> },
    /// An attempt to join has succeeded or failed. `token` is the value that `Core::join` returned
    /// for the attempt.
    Joined { token: u64, result: Result<AnsweringNode, MembershipError> },
    /// The published list of members has changed.
    Publish(Arc<Members>),
    /// Write the file of known peers.
    Persist(PeersFile),
    /// Deliver an event to the agent.
    DeliveredEvent(DeliveredEvent),
    /// Deliver a message of another protocol to the agent.
    Message { from: NodeId, body: Vec<u8> },
    /// This node has announced its leave for long enough, so the process may stop.
    Left,
    /// Carry out a task for the keyring, such as writing it to disk or answering a request.
    Keys(KeyringTask),
    /// The gossip keys have changed. The pool uses these keys from now on.
    Rekeyed(Arc<KeyList>),
}

/// A notification from the SWIM library, or a request from one part of the core to another part.
#[derive(Debug)]
pub(crate) enum CoreRequest {
    /// A member is up. It was unknown or down before.
    MemberUp(NodeId),
    /// Check now whether this member is alive, because other members consider it gone.
    Check(NodeId),
    /// Check this member, which may have failed. In a large pool, only some of the nodes carry out
    /// the check.
    ProbeNow(NodeId),
    /// This member has answered a ping over TCP.
    AnsweredStream(NodeId),
    /// End the check of this member. The member is down, has started again, or was removed.
    StopCheck(NodeId),
    /// The SWIM library sent or received a packet for a probe.
    ProbeNote(SwimNotification),
    /// The SWIM library wants this timer to fire after this time.
    Schedule(Timer<MemberSlot>, Duration),
    /// Other members suspect this node of having failed, so it may be slow.
    Suspected,
    /// Handle a leave intent that another member's table contains. A leave intent announces that a
    /// node leaves on purpose.
    Intent(LeaveIntent),
    /// The SWIM library has given this node a new identity.
    Rejoined(MemberSlot),
    /// Another member knows an identity of this node with a higher generation than the current one.
    Superseded(Id),
    /// Save the file of known peers, which the next start needs.
    Persist,
    /// Compare our member table with that of the given member.
    Compare(NodeId),
    /// Send the node `node` the entries that its member table lacks.
    Push { to: SocketAddr, node: NodeId, lacking: BTreeSet<NodeId> },
}

/// Extra data for one member. It is added to the SWIM library's packet to this member.
struct MemberExtra {
    node: NodeId,
    extension: ExtensionKind,
    body: Vec<u8>,
}

/// The state that all parts of the core share. See the module documentation.
pub(crate) struct CoreContext {
    /// Time of the current event, measured from a fixed moment. Never goes back.
    pub(crate) now: Duration,
    /// When the current datagram reached this machine.
    pub(crate) arrived: Duration,
    pub(crate) config: GossipConfig,
    pub(crate) label: ClusterLabel,
    pub(crate) rng: Rng,
    pub(crate) lamport: LamportClock,
    pub(crate) table: Box<MemberTable>,
    swim: Swim,
    /// Contains `table` during each call of the SWIM library, because the library's codec needs the
    /// member table.
    lent: SharedMemberTable,
    /// For each member that this node considers down: when this node last told the member so.
    told_down: BTreeMap<NodeId, Duration>,
    pub(crate) broadcasts: Broadcasts,
    pub(crate) timers: Timers,
    pub(crate) effects: VecDeque<DriverAction>,
    /// Requests that the core must still pass on, oldest first.
    pub(crate) requests: VecDeque<CoreRequest>,
    pub(crate) seal: DatagramCipher,
    pub(crate) rtts: RttTracker,
    /// Digest of the user events that this node knows. Each ack contains this digest.
    pub(crate) events_digest: Option<[u8; 8]>,
    /// Whether this node has started to leave.
    pub(crate) leaving: bool,
    /// Whether gossip packets were sent since the driver last checked this flag. The driver uses it
    /// for metrics.
    pub(crate) gossiped: bool,
}

impl CoreContext {
    /// Creates the context of a pool whose only member is this node. `generation` distinguishes
    /// this start of the node from earlier ones.
    pub(crate) fn new(config: GossipConfig, generation: u64, rng: Rng, now: Duration) -> Self {
        let own = Id::new(config.node_id, config.advertise, generation);
        let label = ClusterLabel::new(&config.label, config.scope());
        let mut table = Box::new(MemberTable::new(own, config.security.allowed.clone(), now));
        let own_slot = table.own_slot();
        let lent = Rc::new(RefCell::new(Box::new(MemberTable::new(own, Vec::new(), now))));
        let codec = SwimCodec::new(Rc::clone(&lent));
        table.set_record(config.record(generation));
        Self {
            now,
            arrived: now,
            label,
            lamport: LamportClock::default(),
            table,
            swim: Swim::new(own_slot, &config.timing, rng.fork(), codec),
            lent,
            told_down: BTreeMap::new(),
            broadcasts: Broadcasts::default(),
            timers: Timers::default(),
            effects: VecDeque::new(),
            requests: VecDeque::new(),
            seal: DatagramCipher::new(
                EncryptionSettings::new(&config.security),
                label,
                &config.node_id,
            ),
            rtts: RttTracker::new(config.pool),
            events_digest: None,
            leaving: false,
            gossiped: false,
            rng,
            config,
        }
    }

    /// Sets the time of the current event.
    pub(crate) fn set_now(&mut self, now: Duration) {
        (self.now, self.table.now) = (now, now);
    }

    /// Our current identity.
    pub(crate) fn own(&self) -> Id {
        self.table.own
    }

    /// Returns this node's incarnation. The SWIM library reveals the incarnation only in the
    /// headers of its packets. So this function makes the library write a packet, which is not
    /// sent.
    pub(crate) fn own_incarnation(&mut self) -> Incarnation {
        let own = self.table.own_slot();
        self.lend_table(|swim| swim.announce(own, &mut SwimOutput::default()));
        self.table.get(&self.config.node_id).map_or(0, |own| own.peer.incarnation)
    }

    /// Whether the SWIM library considers this member active.
    pub(crate) fn is_live(&self, node: &NodeId) -> bool {
        self.table.get(node).is_some_and(MemberEntry::is_live)
    }

    /// Number of other members that the SWIM library considers active.
    pub(crate) fn others(&self) -> usize {
        self.swim.others()
    }

    /// Number of updates and broadcasts that are still queued.
    pub(crate) fn backlog(&self) -> usize {
        self.swim.backlog() + self.broadcasts.len()
    }

    /// Number of packets in which each membership update is sent.
    pub(crate) fn sendings(&self) -> u32 {
        self.config.timing.sendings(self.others() + 1)
    }

    /// Adapts the SWIM library's settings to the timings and to the size of the pool.
    pub(crate) fn resize(&mut self) {
        self.swim.tune(self.config.timing.gossip_fanout, self.sendings());
    }

    /// Calls the SWIM library, and gives its codec the member table for the duration of the call.
    fn lend_table<R>(&mut self, call: impl FnOnce(&mut Swim) -> R) -> R {
        std::mem::swap(&mut self.table, &mut *self.lent.borrow_mut());
        let result = call(&mut self.swim);
        std::mem::swap(&mut self.table, &mut *self.lent.borrow_mut());
        result
    }

    /// Calls the SWIM library, then handles what the call produced.
    pub(crate) fn with_swim<R>(&mut self, call: impl FnOnce(&mut Swim, &mut SwimOutput) -> R) -> R {
        self.call_swim(None, None, call)
    }

    /// Like [`CoreContext::with_swim`]. If the SWIM library reports members as down, `why` is recorded
    /// as the reason. `extra` names a member, and is added to the packet for this member.
    fn call_swim<R>(
        &mut self,
        why: Option<FailureReason>,
        mut extra: Option<MemberExtra>,
        call: impl FnOnce(&mut Swim, &mut SwimOutput) -> R,
    ) -> R {
        let mut output = SwimOutput::default();
        let result = self.lend_table(|swim| call(swim, &mut output));
        for note in output.notes {
            self.on_note(note, why);
        }
        let timers = output.timers.into_iter();
        self.requests.extend(timers.map(|(timer, after)| CoreRequest::Schedule(timer, after)));
        for (to, payload) in output.packets {
            self.send(to, &payload, &mut extra);
        }
        let superseded_by = self.table.superseded_by.take();
        self.requests.extend(superseded_by.map(CoreRequest::Superseded));
        result
    }

    /// Applies a notification of the SWIM library to the member table, and passes the notification
    /// on to the other parts of the core.
    fn on_note(&mut self, note: SwimNotification, why: Option<FailureReason>) {
        let (SwimNotification::Up(slot)
        | SwimNotification::Down(slot)
        | SwimNotification::Renamed(slot)) = note
        else {
            let request = match note {
                SwimNotification::Rejoined(slot) => CoreRequest::Rejoined(slot),
                _ => CoreRequest::ProbeNote(note),
            };
            return self.requests.push_back(request);
        };
        let Some(Id { node, .. }) = self.table.id(slot) else { return };
        let request = match note {
            SwimNotification::Up(_) => {
                self.table.on_up(self.now, &node);
                CoreRequest::MemberUp(node)
            }
            SwimNotification::Down(_) => {
                self.table.on_down(self.now, &node, why);
                CoreRequest::StopCheck(node)
            }
            _ => {
                self.table.on_renamed(&node);
                CoreRequest::StopCheck(node)
            }
        };
        self.requests.push_back(request);
        self.resize();
    }

    /// Wraps a message of the SWIM library in our packet format and sends it. The destination is
    /// always an address from our own member table. If a packet contains the address of an unknown
    /// node, nothing is sent to that address.
    fn send(&mut self, to: MemberSlot, payload: &[u8], extra: &mut Option<MemberExtra>) {
        let turn_undead = codec::is(payload, kind::TURN_UNDEAD);
        let seen = self.table.id(to).and_then(|id| self.table.other(&id.node));
        let Some(((to, incarnation), peer)) = seen.map(|entry| (entry.run(), entry.peer)) else {
            return dropped("unknown addressee");
        };
        if turn_undead && !self.may_tell_down(to.node) {
            return;
        }
        let suspected = peer.suspected.then_some(incarnation);
        let own = self.own();
        let mut builder =
            DatagramBuilder::new(short(&own.node), way(self.label, &own, &to), payload.len());
        if codec::is(payload, kind::ACK) {
            builder.put(ExtensionKind::Digest, &self.table.digest().encode());
            builder.put(ExtensionKind::Coordinate, &self.rtts.say(self.now, self.arrived));
            if let Some(digest) = self.events_digest {
                builder.put(ExtensionKind::EventsDigest, &digest);
            }
        } else if let Some(number) = codec::probe_number(payload) {
            self.rtts.on_ping(self.now, to.node, to.addr, number);
        }
        if codec::is(payload, kind::PING) && suspected.is_some() {
            // Tell a suspected member about the suspicion in the ping itself (Lifeguard's buddy
            // system).
            builder.put(ExtensionKind::Check, &LivenessQuestion { nonce: 0, suspected }.encode());
        }
        if let Some(extra) = extra.take_if(|extra| extra.node == to.node) {
            builder.put(extra.extension, &extra.body);
        } else if !turn_undead {
            self.broadcasts.fill(&mut builder);
        }
        let bytes = self.seal.seal(builder.finish(payload), own.generation);
        metrics::counter!("memberlist.udp.sent").increment(bytes.len() as u64);
        self.effects.push_back(DriverAction::Send { to: to.addr, bytes });
    }

    /// Returns whether this node should now tell `node` that it considers `node` down.
    fn may_tell_down(&mut self, node: NodeId) -> bool {
        let now = self.now;
        self.told_down.retain(|_, told| now < *told + TURN_UNDEAD_EVERY);
        let new = !self.told_down.contains_key(&node);
        if new {
            self.told_down.insert(node, now);
        }
        new
    }

    /// Sends a heartbeat with extra data to one member.
    pub(crate) fn send_extra(&mut self, to: Id, extension: ExtensionKind, body: Vec<u8>) {
        let Some(slot) = self.table.slot(&to) else { return };
        let extra = MemberExtra { node: to.node, extension, body };
        self.call_swim(None, Some(extra), |swim, output| swim.announce(slot, output));
    }

    /// Sends a heartbeat with extra data to a member, at the address that is stored for this
    /// member.
    pub(crate) fn send_to_member(
        &mut self,
        node: &NodeId,
        extension: ExtensionKind,
        body: Vec<u8>,
    ) {
        if let Some(id) = self.table.other(node).map(MemberEntry::id) {
            self.send_extra(id, extension, body);
        }
    }

    /// Passes a member's packet to the SWIM library. Returns false if the packet is malformed.
    pub(crate) fn receive(&mut self, from: Id, packet: &[u8]) -> bool {
        if codec::check(packet).is_err() {
            return false;
        }
        self.table.begin_packet(self.now, from);
        let why = FailureReason::reported_by(from.node);
        self.call_swim(Some(why), None, |swim, output| swim.receive(packet, output))
    }

    /// Sends queued updates and broadcasts to a few members.
    pub(crate) fn gossip(&mut self) {
        self.gossiped = true;
        self.with_swim(|swim, output| swim.gossip(output));
    }

    /// Handles the SWIM library's gossip timer, which was due at `at`. If there is nothing to send,
    /// the timer rests until there is something to send.
    pub(crate) fn on_gossip_due(&mut self, at: Duration, timer: Timer<MemberSlot>) {
        if self.backlog() == 0 {
            return self.timers.rest(at, timer);
        }
        self.gossiped = true;
        self.with_swim(|swim, output| swim.fire(timer, output));
        // The SWIM library does not gossip if it has no updates. But other broadcasts may be
        // queued, so send them here.
        if !self.broadcasts.is_empty() && self.swim.backlog() == 0 {
            self.gossip();
        }
    }

    /// Gives the SWIM library updates that did not arrive in a packet. If `broadcast` is true, also
    /// queues the updates for gossip.
    pub(crate) fn apply(&mut self, updates: Vec<Update<Id>>, broadcast: bool) {
        self.apply_because(None, updates, broadcast);
    }

    /// Like [`CoreContext::apply`]. `why` is the reason to record for members that the updates declare
    /// down.
    pub(crate) fn apply_because(
        &mut self,
        why: Option<FailureReason>,
        updates: Vec<Update<Id>>,
        broadcast: bool,
    ) {
        let updates: Vec<_> = updates.iter().map(|update| self.table.by_slot(update)).collect();
        self.call_swim(why, None, |swim, output| swim.apply(updates, broadcast, output));
    }

    /// Like [`CoreContext::apply`], for updates from other nodes. The updates are filtered by the same
    /// rules as updates in packets.
    pub(crate) fn apply_admitted(&mut self, updates: Vec<Update<Id>>, broadcast: bool) {
        let updates: Vec<_> = updates.iter().map(|update| self.table.admit(update, None)).collect();
        if !updates.is_empty() {
            self.apply(updates, broadcast);
        }
    }

    /// Refutes a suspicion about this node. Raises our incarnation above `suspected`, the
    /// incarnation at which this node is suspected. `None` stands for our current incarnation.
    pub(crate) fn refute(&mut self, suspected: Option<Incarnation>) {
        let own_incarnation = self.own_incarnation();
        let suspected = suspected.unwrap_or(own_incarnation);
        if suspected >= own_incarnation {
            metrics::counter!("memberlist.msg.refute").increment(1);
            self.requests.push_back(CoreRequest::Suspected);
            if planted(Bug::NeverRefutes) {
                return;
            }
            self.apply(vec![Update::new(self.own(), suspected, State::Suspect)], true);
        }
    }

    /// Replaces this node's tags, and broadcasts its new record (name and tags).
    pub(crate) fn set_own_tags(&mut self, tags: Tags) {
        let own = self.table.get(&self.config.node_id).and_then(MemberEntry::record);
        let Some(own) = own.filter(|own| own.tags != tags) else { return };
        let record = NodeRecord { version: own.version + 1, tags, ..own };
        if let Some(found) = record.too_large() {
            let limit = RECORD_MAX;
            tracing::error!(
                bytes = found,
                limit,
                "gossip tags not changed: the node name and the new tags are too large"
            );
            return;
        }
        self.set_own_record(record);
    }

    /// Replaces this node's record (name and tags) and broadcasts it.
    pub(crate) fn set_own_record(&mut self, record: NodeRecord) {
        self.table.set_record(record.clone());
        self.spread_record(&record);
    }

    /// Broadcasts a node's record, which contains its name and tags.
    pub(crate) fn spread_record(&mut self, record: &NodeRecord) {
        // Omit tags that many members share. This saves four fifths of the bytes when many nodes
        // start together. A member that does not know these tags gets them when it next exchanges
        // member tables.
        let (extension, bytes) = if self.table.has_common_tags(record) {
            (ExtensionKind::Brief, BriefRecord::of(record).encode())
        } else {
            (ExtensionKind::Record, record.encode())
        };
        self.broadcast(extension, record.node, bytes);
    }

    /// Queues a broadcast about a node.
    pub(crate) fn broadcast(&mut self, extension: ExtensionKind, node: NodeId, bytes: Vec<u8>) {
        let sendings = self.sendings();
        self.broadcasts.add(extension, node, bytes, sendings);
    }

    /// Removes a member from the table and from the SWIM library.
    pub(crate) fn forget(&mut self, id: &Id) {
        if let Some(slot) = self.table.slot(id) {
            // The SWIM library removes only members that are down, which is the case here.
            self.with_swim(|swim, output| swim.forget(slot, output));
        }
        self.table.remove(&id.node);
        self.rtts.forget(&id.node);
        self.requests.push_back(CoreRequest::StopCheck(id.node));
    }

    /// Publishes the list of members if it has changed.
    pub(crate) fn publish(&mut self) {
        if let Some(members) = self.table.publish() {
            self.effects.push_back(DriverAction::Publish(members));
        }
    }

    /// Starts a timer.
    pub(crate) fn schedule(&mut self, after: Duration, due: TimerAction) {
        self.timers.push(self.now + after, due);
    }
}
