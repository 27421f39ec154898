//! Judges the recent events of a service.

use std::collections::BTreeMap;

use model::Name;
use model::rpc::Instance;
use model::text::case::fold;
use model::text::date::rfc3339;
use model::timeline::{EventKindV1, HealthV1, Timeline, TimelineEventV1};

use super::finding::Finding;
use super::kinds::*;

/// A check flaps if its status has changed this often within [`FLAP_MS`]. A restart makes two changes.
const FLAP_CHANGES: usize = 6;
const FLAP_MS: u64 = 10 * 60 * 1_000;
/// Maximum number of findings of each kind.
const NAMED_MAX: usize = 10;

/// The timeline of a service, and the time of the diagnosis in Unix milliseconds.
pub(crate) struct HistoryEvidence {
    pub(crate) timeline: Timeline,
    pub(crate) now_ms: u64,
}

/// A node and the id of an instance, in lower case.
type InstanceKey = (Name, Name);

pub(super) fn judge_history(
    history: &HistoryEvidence,
    instances: &[&Instance],
    found: &mut Vec<Finding>,
) {
    let mut by_instance: BTreeMap<InstanceKey, Vec<&TimelineEventV1>> = BTreeMap::new();
    // The statuses of a restored catalog have no events.
    let entries = &history.timeline.entries;
    let restore = entries.iter().rposition(|entry| entry.event.kind == EventKindV1::Restored);
    for event in entries[restore.unwrap_or(0)..].iter().map(|entry| &*entry.event) {
        if let (Some(node), Some((_, id))) = (&event.node, &event.instance) {
            by_instance.entry((fold(node), fold(id))).or_default().push(event);
        }
    }
    let first = restore.or(history.timeline.has_more.then_some(0)).and_then(|at| entries.get(at));
    let known_ms = first.map_or(history.timeline.kept_since_ms, |entry| entry.event.wall_ms);

    let mut statuses = Vec::new();
    let mut flapping = Vec::new();
    for Instance { node, service, checks } in instances.iter().copied() {
        let events =
            by_instance.get(&(fold(&node.name), fold(&service.id))).map_or(&[][..], |it| it);
        let about =
            |finding: Finding| finding.with("instance", &service.id).with("node", &node.name);
        flapping.extend(flaps(events, history.now_ms).map(about));

        let health = HealthV1::of(checks.iter().map(|check| &**check));
        let change_ms =
            events.iter().rfind(|event| event.before != event.after).map(|it| it.wall_ms);
        let kind = if change_ms.is_some() { &STATUS_SINCE } else { &STATUS_OLDER };
        let finding =
            kind.with("status", health.name()).with("since", time(change_ms.unwrap_or(known_ms)));
        statuses.push(((health, change_ms), about(finding)));
    }

    found.extend(flapping.into_iter().take(NAMED_MAX));
    statuses.sort_by_key(|(worst_and_newest, _)| std::cmp::Reverse(*worst_and_newest));
    found.extend(statuses.into_iter().take(NAMED_MAX).map(|(_, finding)| finding));
}

/// Says when and why a service that has no instances lost its last one.
pub(super) fn last_removal(history: &HistoryEvidence) -> Option<Finding> {
    let event = &history.timeline.entries.last()?.event;
    let (EventKindV1::Deregistered(cause), Some(node), Some((_, id))) =
        (&event.kind, &event.node, &event.instance)
    else {
        return None;
    };

    let finding = LAST_REMOVED.with("instance", id).with("node", node);
    Some(finding.with("since", time(event.wall_ms)).with("reason", cause.text()))
}

fn flaps(events: &[&TimelineEventV1], now_ms: u64) -> impl Iterator<Item = Finding> {
    let mut changes: BTreeMap<&Name, usize> = BTreeMap::new();
    // The first result after a registration is no change.
    let later =
        events.windows(2).filter(|pair| !matches!(pair[0].kind, EventKindV1::Registered { .. }));
    let later = later.map(|pair| pair[1]);
    for event in later.filter(|event| event.wall_ms.saturating_add(FLAP_MS) >= now_ms) {
        if let (EventKindV1::Check(_), Some(check)) = (&event.kind, &event.check) {
            *changes.entry(check).or_default() += 1;
        }
    }

    let frequent = changes.into_iter().filter(|(_, count)| *count >= FLAP_CHANGES);
    frequent.map(|(check, count)| CHECK_FLAPS.with("check", check).with("count", count))
}

fn time(wall_ms: u64) -> String {
    rfc3339(wall_ms - wall_ms % 1_000)
}
