//! The core: takes events and the time, calls the roles, and returns the messages to send.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::gossip::members::MemberState;
use model::instance::owners::CLIENTS_MOVE_TIME;
use model::text::case::fold;
use model::{Name, NodeId};
use rt::Rng;

use crate::contact::ContactStatus;
use crate::evidence::{GrantKeys, VerifiedStatement};
use crate::mode::DiscoveryMode;
use crate::offer::{ClientOffer, LocalOffer, PeerBackup};
use crate::report::PeerReport;
use crate::roles::directory::DirectoryRole;
use crate::roles::owner::InstancePublisher;
use crate::roles::reader::SubscriberRole;
use crate::roles::{NEVER, RETURN_TIME, RoleContext};
use crate::roster::{MemberRing, RESTART_MAX, position};
use crate::topic::{DiscoverySubject, SubjectKind, Topic};
use crate::wire::{self, Forwarding, MessagePart, Outbox};

/// Minimum time between two turns. Together with the budget of a turn, it limits each role to 6,400
/// datagrams or 13 MB per second.
const TURN_GAP: Duration = Duration::from_millis(20);

/// The times after the start of an outage at which an agent alarms others. The second is for lost
/// messages, and for peers that still had a leader at the first.
const ALARM_TIMES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(1_100)];

/// Time in which an agent that was cut off finds the other members after the first one, and gets their
/// statements.
const REUNION_TIME: Duration = Duration::from_secs(4);

/// Time without gossip that counts as an isolation. A shorter one is usual when many members fail at once.
const LONG_DEAFNESS: Duration = Duration::from_secs(15);

/// Time in which the leader's verdict about a failed member arrives. Only its gossip may be blocked.
const VERDICT_TIME: Duration = Duration::from_secs(1);

/// The settings of the protocol on one agent.
#[derive(Debug, Clone, Copy)]
pub struct PeerSettings {
    /// The agent's node.
    pub node: NodeId,
    /// Whether new instances of peers need a grant: access control is on, and the operator does not
    /// trust peers.
    pub needs_evidence: bool,
}

/// The size of an agent's part in the protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerStats {
    /// Number of topics that the agent publishes.
    pub published: usize,
    /// Number of topics that it stores as a directory.
    pub stored: usize,
    /// Number of topics that it follows.
    pub subscribed: usize,
    /// Encoded size of the statements in all three roles, in bytes.
    pub bytes: usize,
}

/// The state of the protocol on one agent.
///
/// A driver calls [`PeerCore::set_time`], passes on what has happened, and ends with
/// [`PeerCore::turn`]. While [`PeerCore::is_active`] is true, it also passes on the members and the
/// node's services before each turn, if they have changed or the core was not active before.
#[derive(Debug)]
pub struct PeerCore {
    ctx: RoleContext,
    owner: InstancePublisher,
    directory: DirectoryRole,
    reader: SubscriberRole,
    /// The times of the alarms that are still to be sent, the next one last.
    alarms: Vec<Duration>,
    /// The times at which all reports change by themselves.
    report_changes: BTreeSet<Duration>,
    /// The messages of other agents that this one passes on. They are kept apart from its own, whose copies
    /// may go through further agents.
    carried: Outbox,
    /// The backups that have arrived since [`PeerCore::take_backups`], with their owners.
    backups: Vec<(NodeId, PeerBackup)>,
    /// Whether a peer has sent an alarm since [`PeerCore::take_alarm`].
    is_alarmed: bool,
    /// Whether an outage has begun since the last turn.
    is_outage_new: bool,
    /// Whether the agent has had a leader since its start.
    has_had_leader: bool,
    /// When the mode last stopped being normal, if the agent had had a leader by then.
    normal_until: Option<Duration>,
    next_turn: Duration,
}

impl PeerCore {
    /// Creates a core in the normal mode.
    pub fn new(settings: PeerSettings, rng: Rng) -> Self {
        let ctx = RoleContext {
            own: settings.node,
            now: Duration::ZERO,
            wall_ms: 0,
            started: None,
            mode: DiscoveryMode::Normal,
            mode_since: Duration::ZERO,
            outage_since: NEVER,
            connect_end: Duration::ZERO,
            deaf_since: None,
            outdated_until: Duration::ZERO,
            may_be_cut_off: false,
            has_no_server: false,
            doubt_end: None,
            reunion_end: Duration::ZERO,
            roster: Arc::default(),
            stopped_servers: BTreeSet::new(),
            stopped_since: Duration::ZERO,
            live_server_since: None,
            refused_until: Duration::ZERO,
            failed_since: BTreeMap::new(),
            awaited: BTreeMap::new(),
            needs_evidence: settings.needs_evidence,
            credentials: GrantKeys::default(),
            outbox: Outbox::default(),
            forwarding: Forwarding::default(),
            rng,
        };
        Self {
            ctx,
            owner: InstancePublisher::default(),
            directory: DirectoryRole::default(),
            reader: SubscriberRole::default(),
            alarms: Vec::new(),
            report_changes: BTreeSet::new(),
            carried: Outbox::default(),
            backups: Vec::new(),
            is_alarmed: false,
            is_outage_new: false,
            has_had_leader: false,
            normal_until: None,
            next_turn: Duration::ZERO,
        }
    }

    /// Sets the time of the following calls: monotonic time since any start, and Unix milliseconds.
    pub fn set_time(&mut self, now: Duration, wall_ms: u64) {
        (self.ctx.now, self.ctx.wall_ms) = (now.max(self.ctx.now), wall_ms);
        self.ctx.started.get_or_insert(now);
    }

    /// Returns the mode.
    pub fn mode(&self) -> DiscoveryMode {
        self.ctx.mode
    }

    /// Whether the protocol is running: the mode is not normal, or the agent still publishes or stores
    /// statements for other agents.
    pub fn is_active(&self) -> bool {
        self.ctx.mode != DiscoveryMode::Normal
            || self.owner.topics() > 0
            || self.directory.topics() > 0
    }

    /// Passes on the agent's contact with the servers, which decides about the mode.
    pub fn set_contact(&mut self, contact: &ContactStatus) {
        let (now, mode) = (self.ctx.now, DiscoveryMode::from(contact.phase));
        self.prolong_doubt();
        if self.ctx.has_only_catalog() && self.ctx.deaf_since.is_some() {
            self.ctx.outdated_until = NEVER;
        } else if mode == DiscoveryMode::Normal {
            self.ctx.outdated_until = Duration::ZERO;
        }
        let before = std::mem::replace(&mut self.ctx.mode, mode);
        let was_cut_off = std::mem::replace(&mut self.ctx.may_be_cut_off, contact.may_be_cut_off());
        let has_no_server = contact.phase.is_outage() && !contact.link.connected;
        let had_no_server = std::mem::replace(&mut self.ctx.has_no_server, has_no_server);
        if (was_cut_off, had_no_server, before) != (self.ctx.may_be_cut_off, has_no_server, mode) {
            self.reader.change_all();
            self.reader.review(now);
        }
        if before == DiscoveryMode::Normal && mode != before {
            self.normal_until = self.has_had_leader.then_some(now);
        }
        self.has_had_leader = contact.has_had_leader;
        if before == mode {
            return;
        }
        self.alarms.clear();
        self.ctx.mode_since = now;
        self.report_changes.insert(now + RETURN_TIME);
        self.report_changes.extend(Some(self.ctx.outdated_until).filter(|end| now < *end));
        match mode {
            DiscoveryMode::Outage => {
                self.alarms.extend(ALARM_TIMES.iter().rev().map(|delay| now + *delay));
                (self.is_outage_new, self.ctx.outage_since) = (true, now);
            }
            DiscoveryMode::Returning => self.is_outage_new |= before == DiscoveryMode::Normal,
            DiscoveryMode::Normal => {
                self.report_changes.clear();
                self.reader.reset(&mut self.ctx);
            }
        }
        self.directory.review(now);
    }

    /// Returns the time since the agent last had a leader, or `None` if this run has had none. A leader
    /// that has just returned does not count, because gossip may not have found all members again.
    pub fn leaderless(&self) -> Option<Duration> {
        match self.ctx.mode {
            DiscoveryMode::Normal => self.has_had_leader.then_some(Duration::ZERO),
            _ => self.normal_until.map(|end| self.ctx.now - end),
        }
    }

    /// Records whether this agent has stopped receiving gossip.
    pub fn set_deaf(&mut self, is_deaf: bool) {
        let now = self.ctx.now;
        if is_deaf == self.ctx.deaf_since.is_some() {
            return;
        }
        if self.ctx.has_only_catalog() {
            self.ctx.outdated_until = now + RETURN_TIME;
        }
        if self.ctx.deaf_since.is_some_and(|since| now >= since + LONG_DEAFNESS) {
            self.ctx.reunion_end = now + REUNION_TIME;
        }
        self.ctx.deaf_since = is_deaf.then_some(now);
        self.reader.review(now);
        if self.ctx.mode != DiscoveryMode::Normal {
            self.report_changes.insert(now + RETURN_TIME);
        }
    }

    /// Must precede each change that can end this agent's isolation.
    fn prolong_doubt(&mut self) {
        if self.ctx.may_miss_clients() && self.ctx.has_members() {
            self.ctx.doubt_end = Some(self.ctx.now + REUNION_TIME);
        }
    }

    /// Whether this is a server in an outage whose clients may also use a server that it cannot hear.
    pub fn may_miss_servers(&self) -> bool {
        self.ctx.may_miss_servers()
    }

    /// Whether this agent follows any subject.
    pub fn has_readers(&self) -> bool {
        self.reader.topics() > 0
    }

    /// Returns whether a peer has lost the servers since the last call.
    pub fn take_alarm(&mut self) -> bool {
        std::mem::take(&mut self.is_alarmed)
    }

    /// Replaces the node names of the other servers, which are given only while none of them runs. After a
    /// restart, gossip does not know them.
    pub fn set_stopped_servers(&mut self, names: &[Name]) {
        let names = names.iter().map(fold).collect();
        if self.ctx.stopped_servers != names {
            (self.ctx.stopped_servers, self.ctx.stopped_since) = (names, self.ctx.now);
            self.report_changes.insert(self.ctx.now + RETURN_TIME);
            self.reader.change_all();
            self.reader.review(self.ctx.now);
        }
    }

    /// Records that this agent has had no room for the instance of a client. That client runs, and may have come
    /// from any owner. So the time in which clients move begins again.
    pub fn on_client_refused(&mut self) {
        self.ctx.refused_until = self.ctx.now + CLIENTS_MOVE_TIME;
    }

    /// Replaces the members.
    pub fn set_roster(&mut self, roster: Arc<MemberRing>) {
        let now = self.ctx.now;
        let ends = roster.failed().filter_map(|id| Some((id, self.wait_end(&roster, id)?)));
        self.ctx.awaited = ends.filter(|(_, end)| now < *end).collect();
        if self.ctx.has_members() && !self.ctx.roster.has_live_server() && roster.has_live_server()
        {
            self.ctx.connect_end = now + RETURN_TIME;
            self.report_changes.insert(self.ctx.connect_end);
        }
        let since = self.ctx.live_server_since.unwrap_or(now);
        self.ctx.live_server_since = roster.has_live_server().then_some(since);
        if roster.may_be_cut_off() != self.ctx.roster.may_be_cut_off() {
            self.reader.change_all();
        }
        self.prolong_doubt();
        if self.ctx.roster.may_be_cut_off() {
            self.ctx.reunion_end = now + REUNION_TIME;
        }
        self.ctx.roster = roster;
        let before = std::mem::take(&mut self.ctx.failed_since);
        if self.ctx.is_server() || !self.ctx.roster.is_isolated() {
            let since = |id| (id, before.get(&id).copied().unwrap_or(now));
            self.ctx.failed_since = self.ctx.roster.failed().map(since).collect();
        }
        self.owner.review(now);
        self.directory.review(now);
        self.reader.review(now);
    }

    /// Returns until when the services of a member stay in use, which the new `roster` has as failed.
    fn wait_end(&self, roster: &MemberRing, id: NodeId) -> Option<Duration> {
        let age = match self.ctx.roster.by_id(id).map(|it| it.state) {
            Some(MemberState::Alive) => None,
            Some(_) => return self.ctx.awaited.get(&id).copied(),
            // The core was resting when the member failed, or this agent has restarted.
            None => roster.failure_age(id),
        };
        // After a restart, this agent learns when a member has failed, but not how.
        let may_have_crashed = age.is_some() && roster.silence(id).is_zero();
        let is_awaited = roster.awaited.contains(&id) || may_have_crashed;
        let rest = is_awaited.then(|| RESTART_MAX.saturating_sub(age.unwrap_or_default()));
        let for_verdict = (self.ctx.mode == DiscoveryMode::Returning).then_some(VERDICT_TIME);
        Some(self.ctx.now + rest.max(for_verdict)?)
    }

    /// Replaces the services and checks of this node. The offer for `default` must be the first.
    pub fn set_local(&mut self, offers: Vec<LocalOffer>) {
        self.owner.set_local(&self.ctx, offers);
    }

    /// Replaces what clients of Nacos and Eureka have changed in a service through this agent.
    pub fn set_clients(&mut self, namespace: &Name, service: &str, offer: ClientOffer) {
        let subject = DiscoverySubject::service(namespace, service);
        if subject.is_valid() {
            self.owner.set_clients(&self.ctx, Topic::of(subject), offer);
        }
    }

    /// Replaces the backup of this agent, whose node has this name.
    pub fn set_backup(&mut self, node: &str, content: Bytes) {
        self.owner.set_backup(&self.ctx, Topic::backup(node), content);
    }

    /// Returns the backups that other agents have sent since the last call.
    pub fn take_backups(&mut self) -> Vec<(NodeId, PeerBackup)> {
        std::mem::take(&mut self.backups)
    }

    /// Replaces the keys and grants.
    pub fn set_credentials(&mut self, credentials: GrantKeys) {
        self.owner.sign_again(&credentials.differing_grants(&self.ctx.credentials));
        self.ctx.credentials = credentials;
    }

    /// Begins to follow a subject. Returns false if there are too many, or if its name is too long.
    pub fn watch(&mut self, subject: &DiscoverySubject) -> bool {
        self.reader.watch(subject)
    }

    /// Stops following a subject.
    pub fn unwatch(&mut self, subject: &DiscoverySubject) {
        self.reader.unwatch(&mut self.ctx, subject);
    }

    /// Returns what is known about a subject. `known` are the nodes of its last known rows; their
    /// agents are asked if they do not speak by themselves.
    pub fn report(
        &mut self,
        subject: &DiscoverySubject,
        known: &mut dyn Iterator<Item = &Name>,
    ) -> PeerReport {
        let own = |topic: &Topic| VerifiedStatement::own(self.owner.content(topic));
        self.reader.report(&self.ctx, subject, known, &own)
    }

    /// Handles a message of another agent. Parts that cannot be decoded are skipped.
    pub fn on_message(&mut self, from: NodeId, message: &[u8]) {
        let own = self.ctx.own;
        for part in wire::decode(message) {
            match part {
                MessagePart::Forward { to, message } if to != own => {
                    self.carried.push(to, &MessagePart::Forwarded { from, message });
                }
                MessagePart::Forwarded { from: sender, message } if sender != own => {
                    self.ctx.forwarding.on_forwarded(sender, from, self.ctx.now);
                    wire::decode(&message).for_each(|part| self.on_part(sender, part));
                }
                part => self.on_part(from, part),
            }
        }
    }

    fn on_part(&mut self, from: NodeId, part: MessagePart) {
        let ctx = &mut self.ctx;
        match part {
            MessagePart::Alarm => self.is_alarmed = true,
            MessagePart::Publish { statement, .. } if statement.owner != from => {}
            MessagePart::Publish { topic, statement, .. }
                if topic.kind() == SubjectKind::Backup =>
            {
                let (version, content) = (statement.version, statement.content);
                self.backups
                    .extend((from != ctx.own).then_some((from, PeerBackup { version, content })));
                ctx.outbox.push(from, &MessagePart::Stored { topic, version });
            }
            MessagePart::Ask { topic } | MessagePart::Subscribe { topic, .. }
                if topic.kind() == SubjectKind::Backup => {}
            MessagePart::Publish { topic, statement, lease_ms } => {
                let lease = Duration::from_millis(lease_ms.into());
                self.directory.on_publish(ctx, topic, statement, lease);
            }
            MessagePart::Stored { topic, version } => self.owner.on_stored(from, &topic, version),
            MessagePart::Ask { topic } => self.owner.on_ask(ctx, from, topic),
            MessagePart::Subscribe { topic, request } => {
                self.directory.on_subscribe(ctx, from, &topic, request);
            }
            MessagePart::Update { topic, update } => {
                self.reader.on_update(ctx, from, topic, update)
            }
            MessagePart::Unsubscribe { topic } => {
                self.directory.on_unsubscribe(ctx.now, from, &topic)
            }
            // A message is forwarded only once.
            MessagePart::Forward { .. } | MessagePart::Forwarded { .. } => {}
        }
    }

    /// Does what is due. Returns the messages to send, with their receivers.
    pub fn turn(&mut self) -> Vec<(NodeId, Vec<u8>)> {
        if self.ctx.now < self.next_turn {
            return Vec::new();
        }
        self.next_turn = self.ctx.now + TURN_GAP;
        if std::mem::take(&mut self.is_outage_new) {
            self.owner.publish_all(&self.ctx);
        }
        let is_due = self.report_changes.first().is_some_and(|time| *time <= self.ctx.now);
        self.report_changes.retain(|time| *time > self.ctx.now);
        if self.ctx.doubt_end.take_if(|end| *end <= self.ctx.now).is_some() || is_due {
            self.reader.change_all();
        }
        self.send_alarms();
        self.ctx.outbox.renew_budget();
        self.directory.on_time(&mut self.ctx);
        if let Some(names) = self.directory.take_names(&self.ctx) {
            self.owner.set_names(&self.ctx, names);
        }
        self.ctx.outbox.renew_budget();
        self.owner.on_time(&mut self.ctx);
        self.ctx.outbox.renew_budget();
        self.reader.on_time(&mut self.ctx);
        if !self.is_active() {
            self.owner.forget_local();
            self.ctx.roster = Arc::default();
            self.ctx.live_server_since = None;
            self.ctx.failed_since.clear();
        }
        let own = self.ctx.own;
        let (to_self, mut to_others): (Vec<_>, Vec<_>) =
            self.ctx.outbox.take().into_iter().partition(|(to, _)| *to == own);
        let RoleContext { forwarding, roster, rng, now, .. } = &mut self.ctx;
        to_others.extend(forwarding.copies(&to_others, own, roster, rng, *now));
        to_others.extend(self.carried.take());
        for (_, message) in to_self {
            self.on_message(own, &message);
        }
        to_others
    }

    /// Alarms the next peer on the ring, so that all are reached, and two random ones, so that this
    /// happens quickly. A peer passes the alarm on only if it has lost the servers too.
    fn send_alarms(&mut self) {
        let ctx = &mut self.ctx;
        if self.alarms.pop_if(|due| *due <= ctx.now).is_none() {
            return;
        }
        let starts = [position(ctx.own), ctx.rng.u64(), ctx.rng.u64()];
        let next =
            |start: u64| ctx.roster.following(start).map(|it| it.id).find(|id| *id != ctx.own);
        for to in starts.into_iter().filter_map(next).collect::<BTreeSet<_>>() {
            ctx.outbox.push(to, &MessagePart::Alarm);
        }
    }

    /// Returns the subjects whose reports have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<DiscoverySubject> {
        for topic in self.owner.take_changed() {
            self.reader.on_own_change(topic);
        }
        self.reader.take_changed()
    }

    /// Returns the time of the next turn; `None` if the core only waits for events.
    pub fn deadline(&self) -> Option<Duration> {
        let has_work =
            !self.ctx.outbox.is_empty() || !self.carried.is_empty() || self.is_outage_new;
        let times = [
            if has_work { Duration::ZERO } else { NEVER },
            self.alarms.last().copied().unwrap_or(NEVER),
            self.ctx.doubt_end.unwrap_or(NEVER),
            self.report_changes.first().copied().unwrap_or(NEVER),
            self.owner.deadline(),
            self.directory.deadline(),
            self.reader.deadline(self.ctx.mode),
        ];
        times.into_iter().min().filter(|due| *due != NEVER).map(|due| due.max(self.next_turn))
    }

    /// Returns the size of the state.
    pub fn stats(&self) -> PeerStats {
        PeerStats {
            published: self.owner.topics(),
            stored: self.directory.topics(),
            subscribed: self.reader.topics(),
            bytes: self.owner.bytes() + self.directory.bytes + self.reader.bytes,
        }
    }
}
