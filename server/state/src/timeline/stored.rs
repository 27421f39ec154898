//! The timeline in snapshots. Released variants never change.

use std::sync::Arc;

use model::timeline::TimelineEventV1;
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

use super::{KeptEvent, TimelineLogs, size};
use crate::retained::{GapV1, LogPointV1};
use crate::versions;

/// An item of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredTimelineV1 {
    /// The time from which events are recorded.
    Begin(u64),
    /// Begins the events of a namespace, with the time of the last one that was dropped.
    Log(Name, Option<u64>),
    Event(Arc<TimelineEventV1>),
    /// For the last namespace, the entry with which its past begins, and that of the last dropped event.
    Reach(Option<LogPointV1>, Option<LogPointV1>),
    /// A gap of the last namespace.
    Gap(GapV1),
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
    /// Returns all items from an O(1) copy, as far as this state version has them.
    pub(crate) fn items(
        &self,
        version: u32,
    ) -> impl Iterator<Item = StoredTimelineV1> + Send + use<> {
        let logs = self.logs.copied().flat_map(move |(name, log)| {
            let reach = StoredTimelineV1::Reach(log.begin, log.dropped);
            std::iter::once(StoredTimelineV1::Log(name, log.dropped.map(|at| at.wall_ms)))
                .chain((version >= versions::NOISY_YIELD_FIRST).then_some(reach))
                .chain(log.gaps.rows().map(StoredTimelineV1::Gap))
                .chain(log.changes().rows().map(|kept| StoredTimelineV1::Event(kept.event)))
        });
        self.begin_ms.map(StoredTimelineV1::Begin).into_iter().chain(logs)
    }

    /// Adds the next item of a snapshot.
    pub(crate) fn load(&mut self, item: StoredTimelineV1) -> Result<(), &'static str> {
        const OUT_OF_ORDER: &str = "the events of the timeline are out of order";
        let last = self.logs.last_name();

        match item {
            StoredTimelineV1::Begin(begin_ms) => self.begin_ms = Some(begin_ms),
            StoredTimelineV1::Log(name, _) if last.as_ref() >= Some(&name) => {
                return Err(OUT_OF_ORDER);
            }
            StoredTimelineV1::Log(name, dropped_ms) => {
                let dropped =
                    dropped_ms.map(|wall_ms| LogPointV1 { index: LogIndex::ZERO, wall_ms });
                self.logs.edit(&name, |log| log.dropped = dropped);
            }
            StoredTimelineV1::Reach(begin, dropped) => {
                let name = last.ok_or(OUT_OF_ORDER)?;
                self.logs.edit(&name, |log| (log.begin, log.dropped) = (begin, dropped));
            }
            StoredTimelineV1::Gap(gap) => {
                self.logs.edit(&last.ok_or(OUT_OF_ORDER)?, |log| log.gaps.add(gap));
            }
            StoredTimelineV1::Event(event) => {
                let name = last.ok_or(OUT_OF_ORDER)?;
                if self.logs.get(&name).is_some_and(|log| event.index < log.changes().last_index())
                {
                    return Err(OUT_OF_ORDER);
                }
                self.logs.edit(&name, |log| log.push(KeptEvent::new(event)));
            }
        }
        Ok(())
    }
}
