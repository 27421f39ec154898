//! Keeps the recent changes of all namespaces within one limit in bytes. Undo keeps those of keys this way,
//! and the timeline those of services.
//!
//! At the limit, the largest namespace yields. Within it, a key or service with several entries and over an
//! eighth of the bytes yields first, and leaves a gap. Otherwise the oldest entries go.
//!
//! | module | purpose |
//! |---|---|
//! | `log` | the changes of one namespace, and which of them yield |
//! | `gaps` | the keys and services whose past is shorter than that of their namespace |
//! | `clock` | the ages and times of entries, whatever one leader's clock has said |

mod clock;
mod gaps;
mod log;

use std::sync::Arc;

use imbl::OrdMap;
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

pub(crate) use self::clock::{ClockMarkV1, EntryClock, EntryTimes};
pub(crate) use self::gaps::GapV1;
pub(crate) use self::log::{FiledKeys, RetainedChange, RetainedLog};
use crate::versions;

// All servers must keep the same changes, so these numbers change only with the state version.

/// A trim frees this share of the limit at least, so that few writes have to look for the largest namespace.
const LIMIT_STEP_SHARE: u64 = 256;
/// It also frees this share of the namespace, so that few writes have to look for a noisy key or service.
const LOG_STEP_SHARE: u64 = 16;

/// A log entry's place in the log and in time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPointV1 {
    /// Index of the entry.
    pub index: LogIndex,
    /// The leader's clock in Unix milliseconds.
    pub wall_ms: u64,
}

/// The logs of all namespaces. A clone is O(1).
#[derive(Debug, Clone)]
pub(crate) struct RetainedLogs<C> {
    logs: OrdMap<Name, Arc<RetainedLog<C>>>,
    /// Sum of the sizes of `logs`.
    bytes: u64,
}

impl<C> Default for RetainedLogs<C> {
    fn default() -> Self {
        Self { logs: OrdMap::new(), bytes: 0 }
    }
}

impl<C: RetainedChange> RetainedLogs<C> {
    /// Size of all changes and gaps in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn get(&self, namespace: &str) -> Option<&RetainedLog<C>> {
        self.logs.get(namespace).map(|log| &**log)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Name, &RetainedLog<C>)> {
        self.logs.iter().map(|(name, log)| (name, &**log))
    }

    /// Like [`Self::iter`], from an O(1) copy.
    pub(crate) fn copied(
        &self,
    ) -> impl Iterator<Item = (Name, Arc<RetainedLog<C>>)> + Send + use<C> {
        self.logs.clone().into_iter()
    }

    pub(crate) fn names(&self) -> Vec<Name> {
        self.logs.keys().cloned().collect()
    }

    /// Returns the name that sorts last.
    pub(crate) fn last_name(&self) -> Option<Name> {
        self.logs.get_max().map(|(name, _)| Name::clone(name))
    }

    /// Changes the log of a namespace, and creates it if it is missing.
    pub(crate) fn edit(&mut self, namespace: &Name, edit: impl FnOnce(&mut RetainedLog<C>)) {
        let log = match self.logs.get_mut(namespace) {
            Some(log) => log,
            None => self.logs.entry(Name::clone(namespace)).or_default(),
        };
        let log = Arc::make_mut(log);

        self.bytes -= log.bytes();
        edit(log);
        self.bytes += log.bytes();
    }

    pub(crate) fn remove(&mut self, namespace: &str) {
        self.bytes -= self.logs.remove(namespace).map_or(0, |log| log.bytes());
    }

    /// Drops changes until the rest is within the limit. `version` is the state version, and `files_of`
    /// returns the undo files of a namespace.
    pub(crate) fn trim(
        &mut self,
        limit: u64,
        version: u32,
        files_of: impl Fn(&str) -> Vec<FiledKeys>,
    ) {
        let step = (limit / LIMIT_STEP_SHARE).max(1);

        while self.bytes > limit {
            let largest = self.logs.iter().max_by_key(|(_, log)| log.bytes());
            let Some(name) = largest.map(|(name, _)| Name::clone(name)) else { return };

            self.edit(&name, |log| match version >= versions::NOISY_YIELD_FIRST {
                true => log.free(step.max(log.bytes() / LOG_STEP_SHARE), &files_of(&name)),
                false => log.free_oldest(step, &[]),
            });
        }
    }

    /// Invariant: the sizes follow from the changes and the gaps.
    pub(crate) fn has_right_sizes(&self) -> bool {
        self.logs.values().all(|log| log.has_right_sizes())
            && self.logs.values().map(|log| log.bytes()).sum::<u64>() == self.bytes
    }
}
