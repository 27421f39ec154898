//! The directory: stores the statements of some topics, passes them on to readers, and asks the
//! owners that readers miss.
//!
//! Each change of a topic has a number. A subscriber has at most one update in flight, which has
//! the latest statement of every owner that changed since the subscriber's cursor. So a slow reader
//! needs no queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::gossip::members::MemberState;
use model::{Name, NodeId};

use super::{LEASE, NEVER, Retry, RoleContext, STORED_BYTES_MAX, TOPICS_MAX, due_first};
use crate::mode::DiscoveryMode;
use crate::offer::ServiceNames;
use crate::roster::MemberRing;
use crate::topic::{SubjectKind, Topic};
use crate::wire::{
    DirectoryUpdate, MISSING_MAX, MessagePart, Statement, SubscribeRequest, TopicCursor, digest,
};

/// A subscriber gets an update without changes when this much of its lease is left. It has then missed
/// two renewals, and its acknowledgement may find a way through another agent.
const REMIND_BEFORE: Duration = Duration::from_secs(20);

/// Time in which owners notice an outage or a change of the members, and reach their directories.
const SETTLE_TIME: Duration = Duration::from_millis(1_500);

/// A directory with subscribers asks the owner when this much of a lease is left.
const ASK_BEFORE: Duration = Duration::from_secs(10);

/// Statements are added to an update until it has this many bytes.
const UPDATE_BYTES: usize = 256 << 10;

/// Number of the directories of a service that put its name into the list of names.
const LISTERS: usize = 2;

/// Minimum time between two computations of the listed names.
const LISTING_GAP: Duration = Duration::from_millis(200);

/// The size that a subscriber counts against [`STORED_BYTES_MAX`].
const SUBSCRIBER_BYTES: usize = 128;

/// The topics for which other agents have chosen this one.
#[derive(Debug, Default)]
pub(crate) struct DirectoryRole {
    topics: BTreeMap<Topic, TopicEntry>,
    /// Size of all statements and subscribers.
    pub(crate) bytes: usize,
    /// The members as they were at least [`SETTLE_TIME`] ago, in this outage.
    settled: Option<Arc<MemberRing>>,
    /// The next value of `settled`, and its time.
    settling: Option<(Duration, Arc<MemberRing>)>,
    has_new_names: bool,
    next_listing: Duration,
}

#[derive(Debug, Default)]
struct TopicEntry {
    /// The latest change.
    head: TopicCursor,
    is_complete: bool,
    digest: u64,
    statements: BTreeMap<NodeId, StoredStatement>,
    /// The owners, by the number of their latest change.
    changes: BTreeMap<u64, NodeId>,
    subscribers: BTreeMap<NodeId, Subscriber>,
    /// The owners that were asked and have not answered.
    questions: BTreeMap<NodeId, Retry>,
    due: Duration,
}

#[derive(Debug)]
struct StoredStatement {
    statement: Statement,
    bytes: usize,
    sequence: u64,
    lease_end: Duration,
    /// The proven instances in the statement, with their tags.
    names: ServiceNames,
}

#[derive(Debug)]
struct Subscriber {
    acknowledged: u64,
    /// The last change in the update that is in flight.
    sent: u64,
    /// The reader got all changes up to this one from other directories.
    skipped: u64,
    /// Owners whose statements the reader wants although its cursor is past them.
    wanted: Vec<NodeId>,
    retry: Retry,
    lease_end: Duration,
}

impl DirectoryRole {
    fn entry(&mut self, ctx: &RoleContext, topic: &Topic) -> Option<&mut TopicEntry> {
        if !self.topics.contains_key(topic) && self.topics.len() < TOPICS_MAX {
            let head = TopicCursor { epoch: ctx.rng.u64().max(1), sequence: 1 };
            self.topics
                .insert(topic.clone(), TopicEntry { head, due: NEVER, ..Default::default() });
        }
        let entry = self.topics.get_mut(topic)?;
        entry.due = entry.due.min(ctx.now);
        Some(entry)
    }

    pub(crate) fn on_publish(
        &mut self,
        ctx: &mut RoleContext,
        topic: Topic,
        statement: Statement,
        lease: Duration,
    ) {
        let (owner, version, bytes) = (statement.owner, statement.version, statement.bytes());
        let room = STORED_BYTES_MAX.saturating_sub(self.bytes);
        let Some(entry) = self.entry(ctx, &topic) else { return };
        let lease_end = ctx.now + lease.min(LEASE);
        match entry.statements.get_mut(&owner) {
            Some(old) if old.statement.version > version => {}
            Some(old) if old.statement.version == version => {
                old.lease_end = old.lease_end.max(lease_end);
            }
            Some(old) if bytes > room + old.bytes => return,
            None if bytes > room => return,
            _ => {
                let old = entry.remove(owner);
                let names = listed_names(ctx, &topic, &statement);
                let is_same = old.as_ref().map_or(names.is_empty(), |old| old.names == names);
                entry.head.sequence += 1;
                entry.digest ^= digest(owner, version);
                let sequence = entry.head.sequence;
                entry.changes.insert(sequence, owner);
                let stored = StoredStatement { statement, bytes, sequence, lease_end, names };
                entry.statements.insert(owner, stored);
                self.has_new_names |= !is_same;
                self.bytes = self.bytes + bytes - old.map_or(0, |old| old.bytes);
            }
        }
        ctx.outbox.push(owner, &MessagePart::Stored { topic, version });
    }

    pub(crate) fn on_subscribe(
        &mut self,
        ctx: &RoleContext,
        from: NodeId,
        topic: &Topic,
        request: SubscribeRequest,
    ) {
        let is_full = self.bytes >= STORED_BYTES_MAX;
        let Some(entry) = self.entry(ctx, topic) else { return };
        let old = entry.subscribers.remove(&from);
        if old.is_none() && is_full {
            return;
        }
        let SubscribeRequest { cursor, digest, mut missing } = request;
        let head = entry.head;
        let acknowledged = if cursor.epoch == head.epoch { cursor.sequence } else { 0 };
        let acknowledged = acknowledged.min(head.sequence);
        let skips = acknowledged == 0 && digest != 0 && digest == entry.digest;
        missing.truncate(MISSING_MAX);
        if topic.kind() == SubjectKind::Node && entry.statements.is_empty() {
            missing.push(ctx.own);
        }
        missing.retain(|owner| {
            let stored = entry.statements.get(owner);
            if stored.is_none() && ctx.roster.peer(*owner).is_some() {
                entry.questions.entry(*owner).or_insert(Retry::at(ctx.now));
            }
            stored.is_some_and(|stored| stored.sequence <= acknowledged)
        });
        // An update that is still in flight keeps its timer.
        let in_flight = old.as_ref().filter(|old| acknowledged > 0 && acknowledged < old.sent);
        let subscriber = Subscriber {
            acknowledged,
            sent: in_flight.map_or(acknowledged, |old| old.sent),
            skipped: if skips { head.sequence } else { 0 },
            wanted: missing,
            retry: in_flight.map_or(Retry::at(ctx.now), |old| old.retry),
            lease_end: ctx.now + LEASE,
        };
        entry.subscribers.insert(from, subscriber);
        self.bytes += if old.is_none() { SUBSCRIBER_BYTES } else { 0 };
    }

    pub(crate) fn on_unsubscribe(&mut self, now: Duration, from: NodeId, topic: &Topic) {
        let Some(entry) = self.topics.get_mut(topic) else { return };
        if entry.subscribers.remove(&from).is_some() {
            entry.due = entry.due.min(now);
            self.bytes -= SUBSCRIBER_BYTES;
        }
    }

    /// Looks at all topics again, because the members or the mode have changed.
    pub(crate) fn review(&mut self, now: Duration) {
        for entry in self.topics.values_mut() {
            entry.due = entry.due.min(now);
        }
        self.has_new_names = true;
    }

    pub(crate) fn on_time(&mut self, ctx: &mut RoleContext) {
        self.settle(ctx);
        let times = self.topics.iter().map(|(topic, entry)| (topic, entry.due));
        for topic in due_first(times, ctx.now) {
            if !ctx.outbox.has_room() {
                break;
            }
            let Some(entry) = self.topics.get_mut(&topic) else { continue };
            let is_chosen = ctx.roster.rank(&topic, ctx.own).is_some();
            let (freed, had_names) = entry.expire(ctx, is_chosen);
            self.bytes -= freed;
            self.has_new_names |= had_names;
            if entry.statements.is_empty() && entry.subscribers.is_empty() {
                self.topics.remove(&topic);
                continue;
            }
            let was_chosen = |old: &Arc<MemberRing>| {
                !ctx.roster.has_grown_since(old) && old.rank(&topic, ctx.own).is_some()
            };
            let is_complete = match topic.kind() {
                SubjectKind::Node => !entry.statements.is_empty(),
                _ => {
                    is_chosen
                        && !ctx.roster.is_isolated()
                        && self.settled.as_ref().is_some_and(was_chosen)
                }
            };
            entry.head.sequence += u64::from(is_complete && !entry.is_complete);
            entry.is_complete = is_complete;
            let due = entry.ask_owners(ctx, &topic, is_chosen).min(entry.send_updates(ctx, &topic));
            entry.due = due.max(ctx.now);
        }
    }

    /// Lets `settled` follow the members with a delay.
    fn settle(&mut self, ctx: &RoleContext) {
        if ctx.mode == DiscoveryMode::Normal {
            (self.settled, self.settling) = (None, None);
            return;
        }
        if let Some((_, roster)) = self.settling.take_if(|(due, _)| *due <= ctx.now) {
            self.settled = Some(roster);
            self.review(ctx.now);
        }
        let is_current = self.settled.as_ref().is_some_and(|it| Arc::ptr_eq(it, &ctx.roster));
        if !is_current && self.settling.is_none() {
            self.settling = Some((ctx.now + SETTLE_TIME, Arc::clone(&ctx.roster)));
        }
    }

    /// Returns the names that this directory lists, if they may have changed.
    pub(crate) fn take_names(
        &mut self,
        ctx: &RoleContext,
    ) -> Option<BTreeMap<Topic, ServiceNames>> {
        if !self.has_new_names || ctx.now < self.next_listing {
            return None;
        }
        (self.has_new_names, self.next_listing) = (false, ctx.now + LISTING_GAP);
        let mut lists: BTreeMap<Topic, BTreeMap<&Name, BTreeSet<&Name>>> = BTreeMap::new();
        for (topic, entry) in &self.topics {
            if ctx.roster.rank(topic, ctx.own).is_none_or(|rank| rank >= LISTERS) {
                continue;
            }
            let has_left =
                |id| ctx.roster.by_id(id).is_some_and(|it| it.state == MemberState::Left);
            let stored = entry.statements.values().filter(|it| !has_left(it.statement.owner));
            for (name, tags) in stored.flat_map(|stored| &stored.names) {
                lists.entry(topic.listed_in()).or_default().entry(name).or_default().extend(tags);
            }
        }
        let owned = |(name, tags): (&Name, BTreeSet<&Name>)| -> (Name, Vec<Name>) {
            (Name::clone(name), tags.into_iter().cloned().collect())
        };
        let lists = lists.into_iter();
        Some(lists.map(|(topic, list)| (topic, list.into_iter().map(owned).collect())).collect())
    }

    pub(crate) fn deadline(&self) -> Duration {
        let listing = if self.has_new_names { self.next_listing } else { NEVER };
        let settling = self.settling.as_ref().map_or(NEVER, |(due, _)| *due);
        self.topics.values().map(|entry| entry.due).fold(listing.min(settling), Duration::min)
    }

    pub(crate) fn topics(&self) -> usize {
        self.topics.len()
    }
}

impl TopicEntry {
    fn remove(&mut self, owner: NodeId) -> Option<StoredStatement> {
        self.questions.remove(&owner);
        let old = self.statements.remove(&owner)?;
        self.changes.remove(&old.sequence);
        self.digest ^= digest(owner, old.statement.version);
        Some(old)
    }

    /// Removes subscribers and statements whose leases have ended. As long as there are subscribers,
    /// the statements of members stay, so that their owners are asked when they can be reached.
    /// Returns the number of freed bytes, and whether listed names were removed.
    fn expire(&mut self, ctx: &RoleContext, is_chosen: bool) -> (usize, bool) {
        let before = self.subscribers.len();
        self.subscribers.retain(|_, subscriber| ctx.now < subscriber.lease_end);
        let (mut freed, mut had_names) =
            ((before - self.subscribers.len()) * SUBSCRIBER_BYTES, false);
        let is_needed = is_chosen && !self.subscribers.is_empty();
        let expired = self.statements.iter().filter(|(owner, stored)| {
            stored.lease_end <= ctx.now && !(is_needed && ctx.roster.by_id(**owner).is_some())
        });
        for owner in expired.map(|(owner, _)| *owner).collect::<Vec<_>>() {
            if let Some(old) = self.remove(owner) {
                freed += old.bytes;
                had_names |= !old.names.is_empty();
            }
        }
        (freed, had_names)
    }

    /// Asks the owners that readers miss, that have restarted, or whose leases end soon. Returns when
    /// to call this function again.
    fn ask_owners(&mut self, ctx: &mut RoleContext, topic: &Topic, is_chosen: bool) -> Duration {
        if !is_chosen || self.subscribers.is_empty() {
            self.questions.clear();
            return self.statements.values().map(|it| it.lease_end).min().unwrap_or(NEVER);
        }
        let mut due = NEVER;
        for (owner, stored) in &self.statements {
            let Some(member) = ctx.roster.by_id(*owner) else {
                due = due.min(stored.lease_end);
                continue;
            };
            let ask_at = stored.lease_end.saturating_sub(ASK_BEFORE);
            if ask_at <= ctx.now || stored.statement.version.generation < member.generation {
                self.questions.entry(*owner).or_insert(Retry::at(ctx.now));
            } else {
                self.questions.remove(owner);
                due = due.min(ask_at);
            }
        }
        self.questions.retain(|owner, _| ctx.roster.peer(*owner).is_some());
        for (owner, retry) in &mut self.questions {
            if ctx.may_send(*retry) {
                ctx.request(*owner, &MessagePart::Ask { topic: topic.clone() }, retry);
            }
            due = due.min(retry.due);
        }
        due
    }

    /// Sends updates to the subscribers that lack something. Returns when to call this function again.
    fn send_updates(&mut self, ctx: &mut RoleContext, topic: &Topic) -> Duration {
        let head = self.head.sequence;
        let next_update = |ctx: &RoleContext, id: &NodeId, it: &Subscriber| {
            let lacks = it.acknowledged < head || !it.wanted.is_empty();
            let earliest =
                if lacks { Duration::ZERO } else { it.lease_end.saturating_sub(REMIND_BEFORE) };
            if ctx.roster.peer(*id).is_some() { it.retry.due.max(earliest) } else { NEVER }
        };
        let times = self.subscribers.iter().map(|(id, it)| (id, next_update(ctx, id, it)));
        for id in due_first(times, ctx.now) {
            if !ctx.outbox.has_room() {
                break;
            }
            let Some(mut subscriber) = self.subscribers.remove(&id) else { continue };
            let update = self.update(&subscriber);
            subscriber.sent = update.cursor.sequence;
            // If this update is lost, the reader names these owners again.
            subscriber.wanted = Vec::new();
            let part = MessagePart::Update { topic: topic.clone(), update };
            ctx.request(id, &part, &mut subscriber.retry);
            self.subscribers.insert(id, subscriber);
        }
        let times =
            self.subscribers.iter().map(|(id, it)| next_update(ctx, id, it).min(it.lease_end));
        times.min().unwrap_or(NEVER)
    }

    fn update(&self, subscriber: &Subscriber) -> DirectoryUpdate {
        let (mut statements, mut bytes, mut cursor) = (Vec::new(), 0, self.head);
        let first = subscriber.acknowledged.max(subscriber.skipped) + 1;
        let changed = self.changes.range(first..).map(|(_, owner)| owner);
        for owner in changed.chain(&subscriber.wanted) {
            let Some(stored) = self.statements.get(owner) else { continue };
            if bytes >= UPDATE_BYTES {
                if stored.sequence >= first {
                    cursor.sequence = stored.sequence - 1;
                }
                break;
            }
            bytes += stored.bytes;
            statements.push(stored.statement.clone());
        }
        DirectoryUpdate {
            after: subscriber.acknowledged,
            cursor,
            is_current: cursor == self.head,
            is_complete: self.is_complete,
            is_abridged: subscriber.skipped > 0,
            statements,
        }
    }
}

/// Returns the names and tags of the proven instances in a statement about a service.
fn listed_names(ctx: &RoleContext, topic: &Topic, statement: &Statement) -> ServiceNames {
    let is_service = topic.kind() == SubjectKind::Service;
    let Some(claims) = is_service.then(|| ctx.claims(topic, statement)).flatten() else {
        return Vec::new();
    };
    let rows = claims.content.service_rows();
    let rows = rows.filter(|row| topic.subject.has_name(&row.name) && claims.is_proven(row));
    let mut names: ServiceNames =
        rows.map(|row| (Name::clone(&row.name), row.tags.clone())).collect();
    names.dedup();
    names
}
