//! The records of undo in snapshots. Released variants never change.

use std::sync::Arc;

use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

use super::{ErasureV1, FiledEventV1, KeyChangeV1, LogPointV1, UndoHeadV1, UndoRecords};
use crate::retained::{ClockMarkV1, GapV1};
use crate::table::LoggedChange as _;

/// An item of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StoredUndoV1 {
    Head(UndoHeadV1),
    Filed(Arc<FiledEventV1>),
    /// Begins the changes of a namespace, with the last entry whose changes were dropped.
    Log(Name, Option<LogPointV1>),
    Change(KeyChangeV1),
    Erasure(ErasureV1),
    /// The entry with which the past of the last namespace begins.
    Begin(LogPointV1),
    /// A gap of the last namespace.
    Gap(GapV1),
    Mark(ClockMarkV1),
}

impl StoredUndoV1 {
    /// Estimates the size of the encoded item in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Change(change) => change.bytes() as usize,
            other => model::wire::encoded_length(other),
        }
    }
}

impl UndoRecords {
    /// Returns all items from an O(1) copy. There are none while the previous release may read them.
    pub(crate) fn items(&self) -> impl Iterator<Item = StoredUndoV1> + Send + use<> {
        let head = (self.head != UndoHeadV1::default()).then_some(StoredUndoV1::Head(self.head));
        let logs = self.logs.copied().flat_map(|(name, log)| {
            let changes = log.changes().rows().map(KeyChangeV1::into_stored);
            std::iter::once(StoredUndoV1::Log(name, log.dropped))
                .chain(log.begin.map(StoredUndoV1::Begin))
                .chain(log.gaps.rows().map(StoredUndoV1::Gap))
                .chain(changes.map(StoredUndoV1::Change))
        });

        let marks = self.clock.marks().map(StoredUndoV1::Mark);
        let filed = self.filed.clone().into_iter().map(StoredUndoV1::Filed);
        let erasures = self.erasures.items().map(StoredUndoV1::Erasure);
        head.into_iter().chain(filed).chain(logs).chain(erasures).chain(marks)
    }

    /// Adds the next item of a snapshot.
    pub(crate) fn load(&mut self, item: StoredUndoV1) -> Result<(), &'static str> {
        const OUT_OF_ORDER: &str = "the records of undo are out of order";
        let last = self.logs.last_name();

        match item {
            StoredUndoV1::Head(head) => self.head = head,
            StoredUndoV1::Filed(filed) => self.filed.push_back(filed),
            StoredUndoV1::Mark(mark) => self.clock.add(mark),
            StoredUndoV1::Erasure(erasure) => self.erasures.load(erasure),
            StoredUndoV1::Log(name, _) if last.as_ref() >= Some(&name) => return Err(OUT_OF_ORDER),
            StoredUndoV1::Log(name, dropped) => self.logs.edit(&name, |log| log.dropped = dropped),
            StoredUndoV1::Begin(begin) => {
                self.logs.edit(&last.ok_or(OUT_OF_ORDER)?, |log| log.begin = Some(begin));
            }
            StoredUndoV1::Gap(gap) => {
                self.logs.edit(&last.ok_or(OUT_OF_ORDER)?, |log| log.gaps.add(gap));
            }
            StoredUndoV1::Change(change) => {
                let name = last.ok_or(OUT_OF_ORDER)?;
                let log = self.log(&name).ok_or(OUT_OF_ORDER)?;
                let dropped = log.dropped.map_or(LogIndex::ZERO, |entry| entry.index);
                if change.at.index <= dropped || change.at.index < log.changes().last_index() {
                    return Err(OUT_OF_ORDER);
                }
                self.logs.edit(&name, |log| log.push(change));
            }
        }
        Ok(())
    }
}
