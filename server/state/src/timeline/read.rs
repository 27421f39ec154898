//! Selects events for a reader, and counts the healthy instances at their times.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::acl::Resource;
use model::row::ServiceV1;
use model::timeline::{
    EventKindV1, HealthV1, Timeline, TimelineEntry, TimelineEventV1, TimelineGap, TimelineRead,
};
use model::{LogIndex, Name};

use super::{KeptEvent, point};
use crate::fold::{fold, same};
use crate::retained::{EntryTimes, LogPointV1};
use crate::state::State;
use crate::table::LoggedChange as _;

/// Whether the reader may read the object with this name.
type ReadPermission<'a> = &'a dyn Fn(Resource, &[u8]) -> bool;

impl State {
    /// Returns the events that a reader wants and may read. `None` until the state version has the timeline.
    pub fn read_timeline(
        &self,
        namespace: &str,
        read: &TimelineRead,
        reads: ReadPermission<'_>,
    ) -> Option<Timeline> {
        let times = self.undo.clock.times();
        let kept_since_ms = self.kept_since_ms(namespace, read.service.as_ref(), &times)?;
        let limit = read.limit.min(TimelineRead::LIMIT_MAX) as usize;
        let mut found = Timeline { kept_since_ms, ..Timeline::default() };

        let healthy_now = read.service.as_ref().map(|name| self.healthy(namespace, name, reads));
        let mut counter = BackwardCounter { healthy: healthy_now, entry: None };
        let services = self.services_of_read_node(namespace, read, &times);
        let mut outages = ServiceOutages { services, ..ServiceOutages::default() };
        for event in self.events(namespace).rev().filter(|event| is_of_service(event, read)) {
            let wall_ms = times.wall_ms(point(event));
            if wall_ms < read.since_ms {
                break;
            }
            let is_wanted = is_on_node(event, read) && read.until_ms.is_none_or(|ms| wall_ms <= ms);
            if !is_readable(event, reads) {
                found.is_filtered |= is_wanted;
                continue;
            }

            let begins_outage = read.service.is_none()
                && outages.pass(event, |service| self.healthy(namespace, service, reads));
            let is_listed = is_wanted && (begins_outage || !repeats_node_event(event, read));
            if is_listed && found.entries.len() == limit {
                found.has_more = true;
                break;
            }

            let healthy = counter.pass(event).or(begins_outage.then_some(0));
            if is_listed {
                let mut event = Arc::clone(event);
                if event.wall_ms != wall_ms {
                    Arc::make_mut(&mut event).wall_ms = wall_ms;
                }
                found.entries.push(TimelineEntry { event, healthy, by: None });
            }
            if is_listed || found.entries.is_empty() {
                found.healthy_before = counter.healthy;
            }
        }

        if counter.entry.is_none() {
            found.healthy_before = healthy_now;
        }
        found.entries.reverse();
        Some(found)
    }

    /// Returns the services that have lost more events than their namespace, as far as the reader may read
    /// them. The shortest histories come first.
    pub fn timeline_gaps(&self, namespace: &str, reads: ReadPermission<'_>) -> Vec<TimelineGap> {
        let times = self.undo.clock.times();
        let open = self.timeline.logs.get(namespace).into_iter().flat_map(|log| log.open_gaps());
        let mut open: Vec<_> = open.collect();
        open.sort_by_key(|(.., up_to)| std::cmp::Reverse(*up_to));
        open.truncate(TimelineGap::LISTED_MAX);

        // Permissions need the name as it is spelled.
        let mut spellings: BTreeMap<&[u8], Option<&Name>> =
            open.iter().map(|(name, ..)| (*name, None)).collect();
        for kept in self.kept_events(namespace).filter(|_| !open.is_empty()) {
            if let Some(spelling) = spellings.get_mut(kept.key()) {
                *spelling = kept.event.instance.as_ref().map(|(service, _)| service);
            }
        }

        let gaps = open.iter().map(|(name, is_prefix, up_to)| {
            let spelled = spellings.get(name).copied().flatten().cloned();
            let service = spelled.unwrap_or_else(|| String::from_utf8_lossy(name).as_ref().into());
            TimelineGap { service, is_prefix: *is_prefix, kept_since_ms: times.wall_ms(*up_to) }
        });
        gaps.filter(|gap| reads(Resource::Service, gap.service.as_bytes())).collect()
    }

    /// Returns the time since which the events of a namespace are kept, or those of one of its services.
    fn kept_since_ms(
        &self,
        namespace: &str,
        service: Option<&Name>,
        times: &EntryTimes,
    ) -> Option<u64> {
        let begin = LogPointV1 { index: LogIndex::ZERO, wall_ms: self.timeline.begin_ms? };
        let Some(log) = self.timeline.logs.get(namespace) else { return Some(begin.wall_ms) };

        let reach_ms = times.wall_ms(log.reach().unwrap_or(begin));
        // The clock that has stamped the beginning may have been ahead.
        let first_ms = self.timeline.first_event(namespace).map(|at| times.wall_ms(at));
        let gap = service.and_then(|name| log.gaps.of(fold(name).as_bytes()));
        Some(gap.map_or(reach_ms.min(first_ms.unwrap_or(u64::MAX)), |up_to| times.wall_ms(up_to)))
    }

    /// Returns the events of a namespace from the log entries after this one, oldest first.
    pub fn events_after(&self, namespace: &str, index: LogIndex) -> Vec<Arc<TimelineEventV1>> {
        let newer = self.events(namespace).rev().take_while(|event| event.index > index);
        let mut events: Vec<_> = newer.cloned().collect();
        events.reverse();
        events
    }

    /// Returns the services that have lost their last instance since this time in Unix milliseconds.
    pub fn vanished_services(&self, namespace: &str, since_ms: u64) -> Vec<Name> {
        let times = self.undo.clock.times();
        let recent = self.events_since(namespace, since_ms, &times);
        let removals = recent.filter(|event| matches!(event.kind, EventKindV1::Deregistered(_)));
        let names = removals.filter_map(|event| event.instance.as_ref()).map(|(name, _)| name);
        let names: BTreeMap<Name, &Name> = names.map(|name| (fold(name), name)).collect();

        let services = &self.space(namespace).services;
        let gone = names.into_iter().filter(|(key, _)| services.named(key).next().is_none());
        gone.map(|(_, name)| Name::clone(name)).collect()
    }

    /// Returns the lower-case names of the services with events on the node that a read names. `None`
    /// unless it names only a node.
    fn services_of_read_node(
        &self,
        namespace: &str,
        read: &TimelineRead,
        times: &EntryTimes,
    ) -> Option<BTreeSet<Name>> {
        if read.node.is_none() || read.service.is_some() {
            return None;
        }

        let recent = self.events_since(namespace, read.since_ms, times);
        let on_node = recent.filter(|event| is_on_node(event, read));
        Some(on_node.filter_map(|it| it.instance.as_ref()).map(|(name, _)| fold(name)).collect())
    }

    /// Returns the events from this time in Unix milliseconds on, newest first.
    fn events_since(
        &self,
        namespace: &str,
        since_ms: u64,
        times: &EntryTimes,
    ) -> impl Iterator<Item = &Arc<TimelineEventV1>> {
        self.events(namespace).rev().take_while(move |it| times.wall_ms(point(it)) >= since_ms)
    }

    fn events(&self, namespace: &str) -> impl DoubleEndedIterator<Item = &Arc<TimelineEventV1>> {
        self.kept_events(namespace).map(|kept| &kept.event)
    }

    fn kept_events(&self, namespace: &str) -> impl DoubleEndedIterator<Item = &KeptEvent> {
        self.timeline.logs.get(namespace).into_iter().flat_map(|log| log.changes().iter())
    }

    /// Counts the healthy instances of a service that the reader may read.
    fn healthy(&self, namespace: &str, service: &Name, reads: ReadPermission<'_>) -> u32 {
        let space = self.space(namespace);
        let counts = |row: &&Arc<ServiceV1>| {
            let (node, id) = (fold(&row.node), fold(&row.id));
            let checks = space.checks.of_node(&node).chain(space.checks.of_instance(&node, &id));
            HealthV1::of(checks.map(|check| &**check)).is_healthy()
                && reads(Resource::Node, row.node.as_bytes())
                && reads(Resource::Service, row.name.as_bytes())
        };
        space.services.named(&fold(service)).filter(counts).count().try_into().unwrap_or(u32::MAX)
    }
}

/// Counts healthy instances while it passes the events from the newest to the oldest.
struct BackwardCounter {
    /// The number before the events so far.
    healthy: Option<u32>,
    /// The log entry of the last event, and the number after that entry.
    entry: Option<(LogIndex, Option<u32>)>,
}

impl BackwardCounter {
    /// Takes back an event, and returns the number after its log entry.
    fn pass(&mut self, event: &TimelineEventV1) -> Option<u32> {
        self.entry.take_if(|(index, _)| *index != event.index);
        let (_, after_entry) = *self.entry.get_or_insert((event.index, self.healthy));

        let count = |health: Option<HealthV1>| u32::from(health.is_some_and(HealthV1::is_healthy));
        self.healthy = match event.kind {
            EventKindV1::Restored => None,
            _ => self
                .healthy
                .and_then(|it| (it + count(event.before)).checked_sub(count(event.after))),
        };
        after_entry
    }
}

/// Finds the events with which services lose their last healthy instance, from the newest to the oldest.
#[derive(Default)]
struct ServiceOutages {
    /// The lower-case names of the services whose events can be listed; `None` for all. The instances
    /// of other services are not counted.
    services: Option<BTreeSet<Name>>,
    by_service: BTreeMap<Name, BackwardCounter>,
    /// The numbers before a restore are not known.
    has_passed_restore: bool,
}

impl ServiceOutages {
    /// Takes back an event, and returns whether it is such a one.
    fn pass(&mut self, event: &TimelineEventV1, healthy_now: impl FnOnce(&Name) -> u32) -> bool {
        self.has_passed_restore |= event.kind == EventKindV1::Restored;
        let [was_healthy, is_healthy] =
            [event.before, event.after].map(|health| health.is_some_and(HealthV1::is_healthy));
        let Some((service, _)) = &event.instance else { return false };
        if self.has_passed_restore || was_healthy == is_healthy {
            return false;
        }

        let key = fold(service);
        if self.services.as_ref().is_some_and(|services| !services.contains(&key)) {
            return false;
        }

        let new = || BackwardCounter { healthy: Some(healthy_now(service)), entry: None };
        let counter = self.by_service.entry(key).or_insert_with(new);
        counter.pass(event) == Some(0) && was_healthy
    }
}

fn is_of_service(event: &TimelineEventV1, read: &TimelineRead) -> bool {
    match (&read.service, &event.instance) {
        (Some(wanted), Some((service, _))) => same(wanted, service),
        (Some(_), None) => event.kind == EventKindV1::Restored,
        (None, _) => true,
    }
}

/// An event of a node is recorded for each of its instances too. Only a reader of a service needs these.
fn repeats_node_event(event: &TimelineEventV1, read: &TimelineRead) -> bool {
    read.service.is_none() && event.instance.is_some() && event.is_of_node
}

fn is_on_node(event: &TimelineEventV1, read: &TimelineRead) -> bool {
    read.node.as_ref().zip(event.node.as_ref()).is_none_or(|(wanted, node)| same(wanted, node))
}

fn is_readable(event: &TimelineEventV1, reads: ReadPermission<'_>) -> bool {
    let Some(node) = &event.node else { return true };
    match (&event.kind, &event.instance) {
        (EventKindV1::LockLost { key, .. }, _) => {
            reads(Resource::Session, node.as_bytes()) && reads(Resource::Key, key)
        }
        (_, instance) => {
            reads(Resource::Node, node.as_bytes())
                && instance
                    .as_ref()
                    .is_none_or(|(name, _)| reads(Resource::Service, name.as_bytes()))
        }
    }
}
