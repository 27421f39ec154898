//! The instances of a service that the recent log entries have changed. With it, a server sends an agent
//! only the difference to the list that the agent has.
//!
//! It is not a part of snapshots, and replicas need not agree on its length. Where it has no answer, the
//! agent gets the whole list.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use model::LogIndex;
use model::catalog::delta::ROWS_MIN;
use model::row::InstanceKeyV1;

/// Maximum length of each half of a log. It also limits the recursion that drops one.
const HALF_MAX: usize = 512;

/// The changes of one service, the newest first. Clones share them.
///
/// It has two halves, because a shared list cannot lose its end. When the newer half is full, it replaces
/// the older one.
#[derive(Clone, Default)]
pub(crate) struct InstanceLog {
    newer: Option<Arc<LoggedChange>>,
    older: Option<Arc<LoggedChange>>,
    newer_length: usize,
}

struct LoggedChange {
    /// The index of the service before this change.
    before: LogIndex,
    key: InstanceKeyV1,
    earlier: Option<Arc<LoggedChange>>,
}

/// An instance that a log entry changes.
#[derive(Debug, Clone)]
pub(crate) struct ChangedInstance {
    /// In lower case. An empty id stands for all instances of the node.
    pub(crate) key: InstanceKeyV1,
    /// The number of instances that the service has.
    pub(crate) service_size: usize,
}

impl InstanceLog {
    /// Adds a change of a service whose index was `before`. `is_same_entry` says whether the same log
    /// entry has made the previous change.
    pub(crate) fn add(&mut self, before: LogIndex, is_same_entry: bool, changed: &ChangedInstance) {
        if changed.service_size < ROWS_MIN {
            *self = Self::default();
            return;
        }
        if is_same_entry && self.newer.as_ref().is_some_and(|last| last.key == changed.key) {
            return;
        }
        // The difference after more changes would save little, and the memory stays a small part of
        // that of the instances.
        if self.newer_length >= (changed.service_size / 2).min(HALF_MAX) {
            (self.older, self.newer_length) = (self.newer.take(), 0);
        }
        let (key, earlier) = (changed.key.clone(), self.newer.take());
        self.newer = Some(Arc::new(LoggedChange { before, key, earlier }));
        self.newer_length += 1;
    }

    /// Returns the instances that have changed since the service had this index, sorted. `None` if it
    /// never had it, or if that is too long ago.
    pub(crate) fn since(&self, index: LogIndex) -> Option<Vec<InstanceKeyV1>> {
        let halves = [&self.newer, &self.older].into_iter();
        let all = halves
            .flat_map(|half| std::iter::successors(half.as_deref(), |it| it.earlier.as_deref()));
        let mut keys = BTreeSet::new();
        for change in all.take_while(|change| change.before >= index) {
            keys.insert(&change.key);
            if change.before == index {
                return Some(keys.into_iter().cloned().collect());
            }
        }
        None
    }
}

/// Logs always count as equal, because they are no part of the replicated data.
impl PartialEq for InstanceLog {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for InstanceLog {}

impl fmt::Debug for InstanceLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InstanceLog")
    }
}
