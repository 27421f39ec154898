//! The timeline in snapshots. Released variants never change.

use std::sync::Arc;

use model::Name;
use model::timeline::TimelineEventV1;
use serde::{Deserialize, Serialize};

use super::{EventLog, TimelineLogs, size};

/// An item of a snapshot. The variants are in the order in which they occur.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredTimelineV1 {
    /// The time from which events are recorded.
    Begin(u64),
    /// Begins the events of a namespace, with the time of the last one that was dropped.
    Log(Name, Option<u64>),
    Event(Arc<TimelineEventV1>),
}

impl StoredTimelineV1 {
    /// Estimates the size of the encoded item in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Event(event) => size(event) as usize,
            other => model::wire::encoded_length(other),
        }
    }
}

impl TimelineLogs {
    /// Returns all items from an O(1) copy. There are none while the previous release may read them.
    pub(crate) fn items(&self) -> impl Iterator<Item = StoredTimelineV1> + Send + use<> {
        let logs = self.logs.clone().into_iter().flat_map(|(name, log)| {
            let events = log.events.clone().into_iter().map(StoredTimelineV1::Event);
            std::iter::once(StoredTimelineV1::Log(name, log.dropped_ms)).chain(events)
        });
        self.begin_ms.map(StoredTimelineV1::Begin).into_iter().chain(logs)
    }

    /// Adds the next item of a snapshot.
    pub(crate) fn load(&mut self, item: StoredTimelineV1) -> Result<(), &'static str> {
        const OUT_OF_ORDER: &str = "the events of the timeline are out of order";
        let last = self.logs.get_max().map(|(name, _)| Name::clone(name));

        match item {
            StoredTimelineV1::Begin(begin_ms) => self.begin_ms = Some(begin_ms),
            StoredTimelineV1::Log(name, _) if last.as_ref() >= Some(&name) => {
                return Err(OUT_OF_ORDER);
            }
            StoredTimelineV1::Log(name, dropped_ms) => {
                self.logs.insert(name, Arc::new(EventLog { dropped_ms, ..EventLog::default() }));
            }
            StoredTimelineV1::Event(event) => {
                let log = last.and_then(|name| self.logs.get_mut(&name)).ok_or(OUT_OF_ORDER)?;
                self.bytes += size(&event);
                Arc::make_mut(log).push(event);
            }
        }
        Ok(())
    }
}
