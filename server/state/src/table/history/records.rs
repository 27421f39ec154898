//! Describes the two tables of the history to the rest of the crate, and loads their rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::history::TopicV1;
use model::{LogIndex, wire};

use super::change::{KeptChange, TopicKeyV1, TopicRowV1};
use super::{HistoryRowV1, HistoryTopicV1, TopicHistory};
use crate::change::{Change, Row};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::{Rows, TableRecord};
use crate::watch::AffectedData;

/// Completes the history after all rows of a namespace were loaded from a snapshot.
pub(crate) fn link_loaded_history(space: &mut Space) -> Result<(), &'static str> {
    if space.history.loaded.is_empty() {
        return Ok(());
    }
    let rows = std::mem::take(&mut Arc::make_mut(&mut space.history).loaded);
    let changes = link(space, rows)?;
    let history = Arc::make_mut(&mut space.history);
    let mut last = [LogIndex::ZERO; TopicV1::ALL.len()];
    for (topic, change) in changes {
        let history = history.topic_mut(topic);
        let previous = std::mem::replace(&mut last[topic as usize], change.index);
        if !history.is_on() || change.index <= history.row.oldest || change.index < previous {
            return Err("a change is out of place in the history");
        }
        history.log.push(change);
    }
    Ok(())
}

/// Finds the row after each change: the row before the next change of its key, or else the live row.
fn link(
    space: &Space,
    rows: Vec<HistoryRowV1>,
) -> Result<Vec<(TopicV1, KeptChange)>, &'static str> {
    let mut later: BTreeMap<TopicKeyV1, Option<TopicRowV1>> = BTreeMap::new();
    let mut changes = Vec::with_capacity(rows.len());
    for HistoryRowV1 { index, time_ms, before } in rows.into_iter().rev() {
        let (key, before) = match before {
            Ok(row) => (row.key(), Some(row)),
            Err(key) => (key, None),
        };
        let topic = key.topic();
        if topic == TopicV1::Znodes && before.is_some() {
            changes.push((topic, KeptChange::new(index, time_ms, before, None)));
            continue;
        }
        let row = later.entry(key).or_insert_with_key(|key| key.live_row(space));
        let after = std::mem::replace(row, before.clone());
        if before.is_none() && after.is_none() {
            return Err("the history creates a row that does not exist afterwards");
        }
        changes.push((topic, KeptChange::new(index, time_ms, before, after)));
    }
    changes.reverse();
    Ok(changes)
}

impl TableRecord for Arc<HistoryTopicV1> {
    fn type_name(&self) -> &'static str {
        "HistoryTopic"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.number(self.topic as u64);
    }

    fn snapshot_bytes(&self) -> usize {
        0
    }

    /// Does nothing, because a restore empties the history.
    fn cap_indexes(&mut self, _: LogIndex) {}

    fn put(self, space: &mut Space) -> bool {
        let history = Arc::make_mut(&mut space.history).topic_mut(self.topic);
        std::mem::replace(&mut history.row, *self) != TopicHistory::new(self.topic).row
    }

    /// Leaves out the topics that were never used, as the format of snapshots demands.
    fn rows(space: &Space) -> Rows {
        let rows = TopicV1::ALL.map(|topic| space.history.topic(topic).row).into_iter();
        let used = rows.filter(|row| *row != TopicHistory::new(row.topic).row);
        Box::new(used.map(|row| Row::from(Arc::new(row))))
    }

    fn verify(space: &Space) -> Result<(), String> {
        for TopicHistory { row, .. } in &space.history.topics {
            if row.oldest.max(row.compacted) > space.revision(row.topic) {
                return Err(format!("the history of {:?} begins after its revision", row.topic));
            }
        }
        Ok(())
    }
}

impl TableRecord for Arc<HistoryRowV1> {
    fn type_name(&self) -> &'static str {
        "HistoryChange"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.number(self.index.0);
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(&self.before)
    }

    fn intern(&mut self, names: &Interner) {
        match &mut Arc::make_mut(self).before {
            Ok(TopicRowV1::Node(row)) => row.intern(names),
            Ok(TopicRowV1::Service(row)) => row.intern(names),
            Ok(TopicRowV1::Check(row)) => row.intern(names),
            Ok(TopicRowV1::Details(row)) => row.intern(names),
            _ => {}
        }
    }

    /// Does nothing, because a restore empties the history.
    fn cap_indexes(&mut self, _: LogIndex) {}

    /// Does nothing, because reads depend on the changed rows themselves.
    fn touch(&self, _: &Change, _: &mut AffectedData) {}

    fn put(self, space: &mut Space) -> bool {
        Arc::make_mut(&mut space.history).loaded.push(Arc::unwrap_or_clone(self));
        false
    }

    /// The changes are ordered by topic, and then as they were made.
    fn rows(space: &Space) -> Rows {
        let changes = TopicV1::ALL.map(|topic| space.history.topic(topic).log.rows());
        let rows = changes.into_iter().flatten().filter_map(KeptChange::into_snapshot_row);
        Box::new(rows.map(|row| Row::from(Arc::new(row))))
    }

    /// Invariant: the changes of each row follow each other without a gap, and lead to the live row.
    fn verify(space: &Space) -> Result<(), String> {
        for TopicHistory { row, log, .. } in &space.history.topics {
            let stored = log.rows().filter_map(KeptChange::into_snapshot_row).collect();
            let linked = link(space, stored)?;
            let bytes: u64 = linked.iter().map(|(_, change)| change.bytes).sum();
            let kept = row.oldest.0.saturating_add(1)..=space.last_change(row.topic).0;
            let is_consistent = (linked.len() as u64, bytes) == (log.len(), log.bytes())
                && linked.iter().all(|(_, change)| kept.contains(&change.index.0))
                && linked.into_iter().map(|(_, change)| change).eq(log.rows());
            if !is_consistent {
                return Err(format!("the history of {:?} does not lead to its tables", row.topic));
            }
        }
        Ok(())
    }
}
