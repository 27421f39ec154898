//! The events of the timeline, see [`model::timeline`].
//!
//! Writes only append to one list for each namespace, and keep no index. Reads search that list.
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

use imbl::{OrdMap, Vector};
use model::Name;
use model::timeline::{EventKindV1, TimelineEventV1};

pub(crate) use self::stored::StoredTimelineV1;

// All servers must keep the same events, so these numbers change only with the state version.

/// Age in milliseconds at which the next event of its namespace drops an event.
const AGE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// Size of the events of all namespaces together, in bytes.
const BYTES_MAX: u64 = if cfg!(test) { 64 << 10 } else { 32 << 20 };
/// Bytes that an event counts in addition to its texts.
const EVENT_BYTES: usize = 192;
/// A trim frees this many bytes at least, so that few writes have to look for the largest namespace.
const TRIM_BYTES: u64 = BYTES_MAX / 256;

/// The events of all namespaces. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct TimelineLogs {
    /// The time from which events are recorded. `None` until the state version has the timeline.
    begin_ms: Option<u64>,
    logs: OrdMap<Name, Arc<EventLog>>,
    /// Sum of the sizes of `logs`.
    bytes: u64,
}

/// The events of one namespace, oldest first.
#[derive(Debug, Clone, Default)]
struct EventLog {
    events: Vector<Arc<TimelineEventV1>>,
    bytes: u64,
    /// The time of the last event that was dropped, in Unix milliseconds.
    dropped_ms: Option<u64>,
}

impl TimelineLogs {
    /// Size of all events in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends the events of one log entry, and drops those that are too old or too many.
    fn append(&mut self, namespace: &Name, events: Vec<Arc<TimelineEventV1>>) {
        let Some(now_ms) = events.first().map(|event| event.wall_ms) else { return };
        let log = match self.logs.get_mut(namespace) {
            Some(log) => log,
            None => self.logs.entry(Name::clone(namespace)).or_default(),
        };
        let log = Arc::make_mut(log);

        self.bytes -= log.bytes;
        log.drop_while(|first, _| now_ms >= first.wall_ms.saturating_add(AGE_MS_MAX));
        events.into_iter().for_each(|event| log.push(event));
        self.bytes += log.bytes;

        self.trim();
    }

    /// Drops the oldest events of the largest namespaces, until the rest is within the limit.
    fn trim(&mut self) {
        while self.bytes > BYTES_MAX {
            let largest = self.logs.iter().max_by_key(|(_, log)| log.bytes);
            let Some(name) = largest.map(|(name, _)| Name::clone(name)) else { return };
            let Some(log) = self.logs.get_mut(&name).map(Arc::make_mut) else { return };

            let wanted = log.bytes.saturating_sub(TRIM_BYTES);
            self.bytes -= log.bytes;
            log.drop_while(|_, bytes| bytes > wanted);
            self.bytes += log.bytes;
        }
    }

    fn remove(&mut self, namespace: &str) {
        self.bytes -= self.logs.remove(namespace).map_or(0, |log| log.bytes);
    }

    /// Invariant: the sizes follow from the events, and are within the limit.
    pub(crate) fn verify(&self) -> Result<(), String> {
        let events = self.logs.values().flat_map(|log| &log.events);
        match events.map(|event| size(event)).sum::<u64>() == self.bytes && self.bytes <= BYTES_MAX
        {
            true => Ok(()),
            false => Err("the size of the timeline does not follow from its events".into()),
        }
    }
}

impl EventLog {
    fn push(&mut self, event: Arc<TimelineEventV1>) {
        self.bytes += size(&event);
        self.events.push_back(event);
    }

    /// Drops the oldest event as long as `goes_on` is true for it and the size of the log.
    fn drop_while(&mut self, goes_on: impl Fn(&TimelineEventV1, u64) -> bool) {
        while let Some(first) = self.events.front().filter(|first| goes_on(first, self.bytes)) {
            self.bytes -= size(first);
            self.dropped_ms = Some(first.wall_ms);
            self.events.pop_front();
        }
    }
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
