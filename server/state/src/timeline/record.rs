//! Turns the changes of a log entry into events.
//!
//! Invariant: each change of an instance's health has an event, so a reader can count backwards from the
//! current catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::command::{Command, EnvelopeV1, NamespaceCommandV1};
use model::row::{AGENT_ABSENT, CheckV1, SERF_HEALTH, ServiceV1, Status};
use model::timeline::{EventKindV1, HealthV1, TimelineEventV1};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use super::net_changes::{
    NetChange, OwnerChanges, RowVersion, can_be_event, is_first_reason, sorted_versions,
};
use super::origin::EntryOrigin;
use crate::change::{Change, Row, Table};
use crate::fold::{fold, same};
use crate::retained::LogPointV1;
use crate::state::{Space, State};
use crate::versions;

/// Maximum length in bytes of an output, a reason or a name of a check. It must never change.
const TEXT_BYTES_MAX: usize = 256;

impl State {
    /// Records the events of the entry that was just applied. `epoch` is the one before it.
    pub(crate) fn record_timeline(
        &mut self,
        envelope: &EnvelopeV1,
        changes: &[Change],
        epoch: u64,
    ) {
        if self.timeline.begin_ms.is_none() {
            if self.version >= versions::TIMELINE {
                Arc::make_mut(&mut self.timeline).begin_ms = Some(envelope.wall_ms);
            }
            return;
        }
        if self.epoch != epoch {
            return self.record_restore_event(envelope);
        }
        if let Command::NamespaceV1(command) = &envelope.command
            && let NamespaceCommandV1::Delete(name) = &**command
            && !changes.is_empty()
        {
            // Another team may get the name.
            return Arc::make_mut(&mut self.timeline).logs.remove(name);
        }
        if let Some(name) = self.created_namespace(changes) {
            let now = LogPointV1 { index: self.applied, wall_ms: envelope.wall_ms };
            Arc::make_mut(&mut self.timeline).set_begin(name, now);
        }

        if !changes.iter().any(|change| can_be_event(change, self.version) || ends_session(change))
        {
            return;
        }
        // Nearly all entries stay in one namespace.
        if changes.iter().all(|change| change.namespace == envelope.namespace) {
            return self.record_namespace(envelope, &envelope.namespace, changes.iter());
        }

        let mut by_namespace: BTreeMap<&Name, Vec<&Change>> = BTreeMap::new();
        for change in changes {
            by_namespace.entry(&change.namespace).or_default().push(change);
        }
        for (namespace, changes) in by_namespace {
            self.record_namespace(envelope, namespace, changes.into_iter());
        }
    }

    fn record_namespace<'a>(
        &mut self,
        envelope: &EnvelopeV1,
        namespace: &Name,
        changes: impl Iterator<Item = &'a Change> + Clone,
    ) {
        let mut recorder = EventRecorder {
            space: self.space(namespace),
            is_default: &**namespace == DEFAULT_NAMESPACE,
            origin: EntryOrigin(envelope),
            index: self.applied,
            version: self.version,
            events: Vec::new(),
        };
        let rows = sorted_versions(changes.clone(), self.version);
        for of_node in rows.chunk_by(|one, next| one.node == next.node) {
            recorder.node(of_node);
        }
        recorder.lost_locks(changes);

        let events = recorder.events;
        self.append_events(namespace, events);
    }

    fn record_restore_event(&mut self, envelope: &EnvelopeV1) {
        let event = Arc::new(blank(EventKindV1::Restored, self.applied, &EntryOrigin(envelope)));
        for name in self.timeline.logs.names() {
            if !self.has_namespace(&name) {
                Arc::make_mut(&mut self.timeline).logs.remove(&name);
            }
        }

        for name in self.namespaces().cloned().collect::<Vec<_>>() {
            let is_new = self.timeline.logs.get(&name).is_none() && &*name != DEFAULT_NAMESPACE;
            if is_new && self.version >= versions::NOISY_YIELD_FIRST {
                Arc::make_mut(&mut self.timeline).set_begin(&name, super::point(&event));
            }
            self.append_events(&name, vec![Arc::clone(&event)]);
        }
    }
}

/// Collects the events of one entry in one namespace.
struct EventRecorder<'a> {
    /// The tables after the entry.
    space: &'a Space,
    is_default: bool,
    origin: EntryOrigin<'a>,
    index: LogIndex,
    /// The state version.
    version: u32,
    events: Vec<Arc<TimelineEventV1>>,
}

/// What an entry has done to a node itself.
struct NodeChange {
    /// The worst health of the node's own checks, before and after the entry.
    health: (HealthV1, HealthV1),
    was_down: bool,
    /// The events that concern all its instances.
    shared: Vec<TimelineEventV1>,
}

impl<'a> EventRecorder<'a> {
    fn node(&mut self, versions: &[RowVersion<'a>]) {
        let Some(key) = versions.first().map(|version| &version.node) else { return };
        let (own, of_instances) =
            versions.split_at(versions.partition_point(|version| version.instance.is_none()));
        let node = self.node_itself(key, OwnerChanges(own));

        for changes in of_instances.chunk_by(|one, next| one.instance == next.instance) {
            if let Some(id) = changes.first().and_then(|version| version.instance.as_ref()) {
                self.instance((key, id), OwnerChanges(changes), &node);
            }
        }
        if node.shared.is_empty() {
            return;
        }
        for service in self.space.services.on_node(key) {
            let id = Some(fold(&service.id));
            if let (Err(_), Some(id)) =
                (of_instances.binary_search_by(|it| it.instance.cmp(&id)), &id)
            {
                self.instance((key, id), OwnerChanges::default(), &node);
            }
        }
    }

    fn node_itself(&mut self, key: &Name, changes: OwnerChanges<'_, 'a>) -> NodeChange {
        let space = self.space;
        let after = || space.checks.of_node(key).map(|check| &**check);
        if changes.0.is_empty() {
            let health = HealthV1::of(after());
            return NodeChange { health: (health, health), was_down: false, shared: Vec::new() };
        }

        let before = || changes.checks_before(after());
        let health = (HealthV1::of(before()), HealthV1::of(after()));
        let (was_down, is_down) = (before().any(shows_failure), after().any(shows_failure));
        let row = changes.own_row();
        let is_new = row.as_ref().is_some_and(|row| row.before.is_none());
        let is_gone = row.as_ref().is_some_and(|row| row.after.is_none());

        let mut shared = Vec::new();
        if was_down != is_down {
            let kind = if is_down { EventKindV1::NodeFailed } else { EventKindV1::NodeReturned };
            shared.push(self.event(kind));
        }
        // The failure of a node passes through two checks, and is one event.
        let is_covered = |check: &NetChange<'_, CheckV1>| {
            (was_down || is_down) && check.latest().is_some_and(is_of_liveness)
        };
        shared
            .extend(changes.checks().filter(|it| !is_covered(it)).filter_map(|it| self.check(&it)));
        shared.iter_mut().for_each(|event| event.is_of_node = true);

        // Copies of nodes, and the nodes that stand for addresses, come and go with their instances.
        let had_agent = before().any(|check| &*check.id == SERF_HEALTH);
        let has_agent = after().any(|check| &*check.id == SERF_HEALTH);
        let mut own = Vec::new();
        if self.is_default && has_agent && !had_agent {
            own.push(self.event(EventKindV1::NodeJoined));
        }
        if self.is_default && had_agent && is_gone {
            let kind = EventKindV1::NodeRemoved(self.origin.cause_of_removal(was_down));
            own.push(TimelineEventV1 {
                accessor: self.origin.token_of_removal(),
                ..self.event(kind)
            });
        }
        if !is_gone && (self.is_default || !is_new) {
            own.extend(shared.iter().cloned());
        }

        let name = match row.and_then(|row| row.latest()) {
            Some(Row::Node(row)) => &row.name,
            _ => space.nodes.get(key).map_or(key, |row| &row.name),
        };
        own.iter_mut().for_each(|event| event.is_of_node = true);
        let known = ((!is_new).then_some(health.0), (!is_gone).then_some(health.1));
        self.push_all(own, name, None, known);
        NodeChange { health, was_down, shared }
    }

    /// Records the events of the instance with this node and id, both in lower case.
    fn instance(&mut self, key: (&Name, &Name), changes: OwnerChanges<'_, 'a>, node: &NodeChange) {
        let space = self.space;
        let NetChange { before: old, after: new } = changes.service().unwrap_or_else(|| {
            let row = space.services.get(key.0, key.1).map(|row| &**row);
            NetChange { before: row, after: row }
        });

        // An instance that comes or goes has all its checks among the changes.
        let (own_before, own_after) = if old.is_some() && new.is_some() {
            let after: Vec<&CheckV1> =
                space.checks.of_instance(key.0, key.1).map(|it| &**it).collect();
            (HealthV1::of(changes.checks_before(after.iter().copied())), HealthV1::of(after))
        } else {
            let before = changes.checks().filter_map(|check| check.before);
            (HealthV1::of(before), HealthV1::of(changes.checks().filter_map(|check| check.after)))
        };
        let (before, after) = (own_before.max(node.health.0), own_after.max(node.health.1));

        if let Some((old, new)) = old.zip(new).filter(|(old, new)| same(&old.name, &new.name)) {
            let has_moved = (&old.address, old.port) != (&new.address, new.port);
            let moved = has_moved.then(|| self.registration(new));
            let of_checks = changes.checks().filter_map(|check| self.check(&check));
            let events: Vec<_> =
                moved.into_iter().chain(of_checks).chain(node.shared.iter().cloned()).collect();
            return self.push_all(events, &new.node, Some(new), (Some(before), Some(after)));
        }
        if let Some(old) = old {
            let kind = EventKindV1::Deregistered(self.origin.cause_of_removal(node.was_down));
            let event =
                TimelineEventV1 { accessor: self.origin.token_of_removal(), ..self.event(kind) };
            self.push_all([event], &old.node, Some(old), (Some(before), None));
        }
        if let Some(new) = new {
            let failing = changes.checks().filter(|check| self.has_first_reason(check));
            let reasons = failing.filter_map(|check| self.check(&check));
            let events: Vec<_> = [self.registration(new)].into_iter().chain(reasons).collect();
            self.push_all(events, &new.node, Some(new), (None, Some(after)));
        }
    }

    fn registration(&self, service: &ServiceV1) -> TimelineEventV1 {
        let kind = EventKindV1::Registered(service.port);
        TimelineEventV1 { detail: shortened(&service.address), ..self.event(kind) }
    }

    fn has_first_reason(&self, change: &NetChange<'_, CheckV1>) -> bool {
        change.after.is_some_and(|new| is_first_reason(change.before, new, self.version))
    }

    /// Returns the event of a check that has another health, or its first reason. A missing check counts as
    /// passing.
    fn check(&self, change: &NetChange<'_, CheckV1>) -> Option<TimelineEventV1> {
        let (before, after) = (HealthV1::of(change.before), HealthV1::of(change.after));
        let row = change.latest().filter(|_| before != after || self.has_first_reason(change))?;
        let check = shortened(&row.name).or_else(|| shortened(&row.id));

        Some(match (before, after) {
            (_, HealthV1::Maintenance) => TimelineEventV1 {
                detail: shortened(&row.notes),
                accessor: self.origin.token(),
                ..self.event(EventKindV1::DrainBegan)
            },
            (HealthV1::Maintenance, _) => TimelineEventV1 {
                accessor: self.origin.token_of_removal(),
                ..self.event(EventKindV1::DrainEnded)
            },
            _ if change.after.is_none() => {
                TimelineEventV1 { check, ..self.event(EventKindV1::CheckRemoved) }
            }
            _ => TimelineEventV1 {
                check,
                detail: (after > HealthV1::Passing).then(|| shortened(&row.output)).flatten(),
                ..self.event(EventKindV1::Check(row.status))
            },
        })
    }

    /// Records one event for each session that has ended while it held locks.
    fn lost_locks<'c>(&mut self, changes: impl Iterator<Item = &'c Change> + Clone) {
        let mut ended = changes.clone().filter(|change| ends_session(change)).peekable();
        if ended.peek().is_none() {
            return;
        }

        let mut held: BTreeMap<_, (&[u8], u32)> = BTreeMap::new();
        for change in changes {
            if let Some(Row::Kv(row)) = &change.before
                && let Some(session) = row.session()
            {
                held.entry(session).or_insert((row.key(), 0)).1 += 1;
            }
        }

        for change in ended {
            let Some(Row::Session(session)) = &change.before else { continue };
            let Some((key, count)) = held.remove(&session.id) else { continue };
            let has_node = self.space.nodes.get(&fold(&session.node)).is_some();
            let cause = self.origin.cause_of_session_end(has_node);
            let is_asked = matches!(self.origin.0.command, Command::SessionDestroyV1(_));

            let kind = EventKindV1::LockLost {
                key: Bytes::copy_from_slice(key),
                others: count - 1,
                cause,
            };
            let event = TimelineEventV1 {
                is_of_node: true,
                detail: shortened(&session.name),
                accessor: self.origin.token().filter(|_| is_asked),
                ..self.event(kind)
            };
            self.push_all([event], &session.node, None, (None, None));
        }
    }

    fn event(&self, kind: EventKindV1) -> TimelineEventV1 {
        blank(kind, self.index, &self.origin)
    }

    /// Records the events of a node or an instance. The first one carries the whole change of its health.
    fn push_all(
        &mut self,
        events: impl IntoIterator<Item = TimelineEventV1>,
        node: &Name,
        service: Option<&ServiceV1>,
        (mut before, after): (Option<HealthV1>, Option<HealthV1>),
    ) {
        for event in events {
            self.events.push(Arc::new(TimelineEventV1 {
                node: Some(Name::clone(node)),
                instance: service.map(|it| (Name::clone(&it.name), Name::clone(&it.id))),
                before: std::mem::replace(&mut before, after),
                after,
                ..event
            }));
        }
    }
}

fn blank(kind: EventKindV1, index: LogIndex, origin: &EntryOrigin<'_>) -> TimelineEventV1 {
    TimelineEventV1 {
        index,
        wall_ms: origin.0.wall_ms,
        kind,
        node: None,
        instance: None,
        is_of_node: false,
        is_from_agent: origin.is_agent(),
        before: None,
        after: None,
        check: None,
        detail: None,
        accessor: None,
    }
}

fn ends_session(change: &Change) -> bool {
    change.table == Table::Sessions && change.after.is_none()
}

fn is_of_liveness(check: &CheckV1) -> bool {
    matches!(&*check.id, SERF_HEALTH | AGENT_ABSENT)
}

fn shows_failure(check: &CheckV1) -> bool {
    is_of_liveness(check) && check.status == Status::Critical
}

/// Returns the beginning of a text, or `None` if it is empty.
fn shortened(text: &Name) -> Option<Name> {
    match text.len() {
        0 => None,
        1..=TEXT_BYTES_MAX => Some(Name::clone(text)),
        _ => Some(format!("{}…", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]).into()),
    }
}
