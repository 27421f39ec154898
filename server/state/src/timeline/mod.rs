//! The events of the timeline, see [`model::timeline`].
//!
//! Writes only append to one list for each namespace. Reads search that list.
//!
//! | module | purpose |
//! |---|---|
//! | `record` | turns the changes of a log entry into events |
//! | `net_changes` | the rows of the catalog before and after a whole entry |
//! | `origin` | the cause and the token of an entry |
//! | `read` | selects events, and counts the healthy instances at their times |
//! | `stored` | the events in snapshots |

mod net_changes;
mod origin;
mod read;
mod record;
mod stored;

use std::sync::Arc;

use model::timeline::{EventKindV1, TimelineEventV1};
use model::{LogIndex, Name};

pub(crate) use self::stored::StoredTimelineV1;
use crate::fold::fold;
use crate::retained::{LogPointV1, RetainedChange, RetainedLogs};
use crate::state::State;
use crate::table::LoggedChange;
use crate::versions;

// All servers must keep the same events, so these numbers change only with the state version.

/// Age in milliseconds at which the next event of its namespace drops an event.
const AGE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// Size of the events of all namespaces together, in bytes.
const BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 32 << 20 };
/// Bytes that an event counts in addition to its texts.
const EVENT_BYTES: usize = 192;

/// The events of all namespaces. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct TimelineLogs {
    /// The time from which events are recorded. `None` until the state version has the timeline.
    begin_ms: Option<u64>,
    logs: RetainedLogs<KeptEvent>,
}

/// An event in the log of its namespace.
#[derive(Debug, Clone)]
struct KeptEvent {
    event: Arc<TimelineEventV1>,
    /// The name of its service in lower case.
    service: Option<Name>,
}

impl TimelineLogs {
    /// Size of all events and gaps in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.logs.bytes()
    }

    /// Returns the entry of a namespace's oldest event.
    pub(crate) fn first_event(&self, namespace: &str) -> Option<LogPointV1> {
        self.logs.get(namespace)?.changes().first().map(KeptEvent::at)
    }

    /// Lets the past of a namespace begin with this entry.
    pub(crate) fn set_begin(&mut self, namespace: &Name, begin: LogPointV1) {
        self.logs.edit(namespace, |log| log.begin = Some(begin));
    }

    /// Makes all replicas equal at the entry that raises the state version to
    /// [`versions::NOISY_YIELD_FIRST`]. Earlier snapshots lack the index of the last dropped event.
    pub(crate) fn forget_dropped_indexes(&mut self) {
        for name in self.logs.names() {
            self.logs.edit(&name, |log| {
                log.dropped = log.dropped.map(|at| LogPointV1 { index: LogIndex::ZERO, ..at });
            });
        }
    }

    /// Invariant: the sizes follow from the events, and are within the limit.
    pub(crate) fn verify(&self) -> Result<(), String> {
        match self.logs.has_right_sizes() && self.bytes() <= BYTES_MAX {
            true => Ok(()),
            false => Err("the size of the timeline does not follow from its events".into()),
        }
    }
}

impl State {
    /// Appends the events of the current entry, and drops those that are too old or too many.
    fn append_events(&mut self, namespace: &Name, events: Vec<Arc<TimelineEventV1>>) {
        let Some(now_ms) = events.first().map(|event| event.wall_ms) else { return };
        let below = self.undo.clock.older_below(AGE_MS_MAX, self.cluster_time_ms);
        let has_clock = self.version >= versions::NOISY_YIELD_FIRST;
        let is_old = |first: &KeptEvent| match has_clock {
            true => first.index() < below,
            false => now_ms >= first.event.wall_ms.saturating_add(AGE_MS_MAX),
        };

        let logs = &mut Arc::make_mut(&mut self.timeline).logs;
        logs.edit(namespace, |log| {
            log.drop_while(|first, _| is_old(first), &[]);
            events.into_iter().for_each(|event| log.push(KeptEvent::new(event)));
        });
        logs.trim(BYTES_MAX, self.version, |_| Vec::new());
    }
}

impl KeptEvent {
    fn new(event: Arc<TimelineEventV1>) -> Self {
        Self { service: event.instance.as_ref().map(|(service, _)| fold(service)), event }
    }
}

impl LoggedChange for KeptEvent {
    fn index(&self) -> LogIndex {
        self.event.index
    }

    fn bytes(&self) -> u64 {
        size(&self.event)
    }

    fn key(&self) -> &[u8] {
        self.service.as_deref().unwrap_or_default().as_bytes()
    }
}

impl RetainedChange for KeptEvent {
    const HAS_WHOLE_ENTRIES: bool = false;

    fn at(&self) -> LogPointV1 {
        point(&self.event)
    }

    fn is_deletion(&self) -> bool {
        false
    }
}

fn point(event: &TimelineEventV1) -> LogPointV1 {
    LogPointV1 { index: event.index, wall_ms: event.wall_ms }
}

fn size(event: &TimelineEventV1) -> u64 {
    let TimelineEventV1 { node, instance, check, detail, accessor, .. } = event;
    let texts: usize =
        [node, check, detail, accessor].into_iter().flatten().map(|it| it.len()).sum();
    let names = instance.as_ref().map_or(0, |(service, id)| service.len() + id.len());
    let key = match &event.kind {
        EventKindV1::LockLost { key, .. } => key.len(),
        _ => 0,
    };
    (EVENT_BYTES + texts + names + key) as u64
}
