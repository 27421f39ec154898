//! Reads that depend on revisions: transactions on ranges, reads of the past, and changes. Unlike
//! other reads, they can be rejected.

use model::LogIndex;
use model::history::{ChangeBatch, ChangeEntry, ChangesRead, HistoryOp, HistoryStatus, TopicV1};
use model::range::{
    KeyRangeV1, READ_BYTES_MAX, RangeRejectionV1, RangeTxnOutcomeV1, RangeTxnV1, StepResultV1,
    VISITED_ROWS_MAX,
};
use model::rpc::{Body, Op};

use super::{QueryResult, kv};
use crate::change::Table;
use crate::kv_row::KvRow;
use crate::range::{
    PastKeys, PlannedStep, ReadBudget, TxnPlan, check_revision, read_range, require_kept,
};
use crate::state::{Space, State};
use crate::table::topic_tables;
use crate::watch::WatchedData;

/// Like [`query()`](super::query()), for `Op::RangeTxn`, `Op::History` and `Op::AtIndex`. Returns
/// `Ok(None)` for writes and for all other operations.
///
/// The index of a read of changes is 0 as long as the read should wait.
pub fn query_revisions(
    state: &State,
    namespace: &str,
    op: &Op,
) -> Result<Option<QueryResult>, RangeRejectionV1> {
    let space = state.space(namespace);
    Ok(match op {
        Op::RangeTxn(txn) if !txn.is_write() => {
            let outcome = read_txn(space, txn)?;
            Some(QueryResult::new(outcome.revision, Body::RangeTxn(Box::new(outcome))))
        }
        Op::AtIndex { index, .. } if *index > state.applied => {
            return Err(RangeRejectionV1::Future { newest: state.applied });
        }
        Op::AtIndex { index, op } => {
            require_kept(space, *index)?;
            read_past(space, op, *index).map(|body| QueryResult::new(*index, body))
        }
        Op::History(op) => match &**op {
            HistoryOp::Changes(read) => {
                let batch = changes(space, read, state.applied)?;
                let has_news = wanted_ranges(read).is_empty() || !batch.entries.is_empty();
                let index = if has_news { batch.complete } else { LogIndex::ZERO };
                Some(QueryResult { index, body: Body::Changes(Box::new(batch)), missing: false })
            }
            HistoryOp::Status => {
                let all = TopicV1::ALL.map(|topic| state.history_status(namespace, topic));
                Some(QueryResult::new(state.applied, Body::History(all.into())))
            }
            HistoryOp::Write(_) | HistoryOp::EnableRecent(_) => None,
        },
        _ => None,
    })
}

impl State {
    /// Returns the settings and the size of a topic's history.
    pub fn history_status(&self, namespace: &str, topic: TopicV1) -> HistoryStatus {
        let space = self.space(namespace);
        let (history, revision) = (space.history.topic(topic), space.revision(topic));
        let row = history.row;
        HistoryStatus {
            topic,
            settings: row.settings,
            revision,
            oldest: if history.is_on() { row.oldest.max(row.compacted) } else { revision },
            compacted: row.compacted,
            changes: history.log.len(),
            bytes: history.log.bytes(),
        }
    }
}

/// Returns what wakes a read of changes.
pub(super) fn watched(read: &ChangesRead) -> Vec<WatchedData> {
    let of_range = |range: &KeyRangeV1| match range.is_single() {
        true => WatchedData::KvKey(range.start.clone()),
        false => WatchedData::KvPrefix(range.common_prefix()),
    };
    let mut watched: Vec<WatchedData> = match wanted_ranges(read) {
        [] => topic_tables(read.topic).iter().copied().map(WatchedData::Table).collect(),
        ranges => ranges.iter().map(of_range).collect(),
    };
    watched.push(WatchedData::Table(Table::HistoryTopics));
    watched
}

fn wanted_ranges(read: &ChangesRead) -> &[KeyRangeV1] {
    if read.topic == TopicV1::Kv { &read.ranges } else { &[] }
}

fn read_txn(space: &Space, txn: &RangeTxnV1) -> Result<RangeTxnOutcomeV1, RangeRejectionV1> {
    let mut budget = ReadBudget::new(READ_BYTES_MAX);
    let plan = TxnPlan::new(space, txn, &mut budget)?;
    let mut results = Vec::with_capacity(plan.steps.len());
    for step in &plan.steps {
        if let PlannedStep::Read(read) = step {
            check_revision(space, read)?;
            results.push(StepResultV1::Read(read_range(space, read, &mut budget)?));
        }
    }
    Ok(plan.outcome(results, space.revision(TopicV1::Kv)))
}

fn read_past(space: &Space, op: &Op, index: LogIndex) -> Option<Body> {
    let range = match op {
        Op::KvGet { key } => KeyRangeV1::key(key.clone()),
        Op::KvList { prefix } | Op::KvKeys { prefix, .. } => KeyRangeV1::prefix(prefix.clone()),
        _ => return None,
    };
    let mut rows = PastKeys::new(space, &range, Some(index)).into_rows();
    Some(match op {
        Op::KvGet { .. } => Body::KvEntry(rows.next().map(KvRow::unpack_shared)),
        Op::KvKeys { prefix, separator } => Body::Keys(kv::fold_keys(rows, prefix, separator)),
        _ => Body::KvEntries(rows.map(KvRow::unpack_shared).collect()),
    })
}

/// Whether no wanted key has changed between `after` and the beginning of the history. Only a reader
/// that may read its whole ranges learns this.
fn has_missed_nothing(space: &Space, read: &ChangesRead, after: LogIndex) -> bool {
    let history = space.history.topic(read.topic);
    let Some(dropped) = &history.dropped else { return false };
    let all = [KeyRangeV1::prefix("")];
    let ranges = if read.ranges.is_empty() { &all[..] } else { &read.ranges[..] };
    let mut visited = 0;
    let is_unchanged = |range: &KeyRangeV1| {
        let mut rows = PastKeys::new(space, range, Some(history.row.oldest)).into_rows();
        !dropped.has_deletion(range, after)
            && rows.all(|row| {
                visited += 1;
                row.modify_index() <= after && visited <= VISITED_ROWS_MAX
            })
    };
    read.needs_whole_ranges && dropped.covers(after) && ranges.iter().all(is_unchanged)
}

fn changes(
    space: &Space,
    read: &ChangesRead,
    applied: LogIndex,
) -> Result<ChangeBatch, RangeRejectionV1> {
    let history = space.history.topic(read.topic);
    history.require_on()?;
    let revision = space.revision(read.topic);
    let after = read.after.unwrap_or(revision);
    // The changes of the compacted revision itself stay available.
    let compacted = if read.continues { 0 } else { history.row.compacted.0.saturating_sub(1) };
    let oldest = history.row.oldest.max(LogIndex(compacted));
    if after < oldest && (after.0 < compacted || !has_missed_nothing(space, read, after)) {
        return Err(RangeRejectionV1::TooOld { oldest });
    }
    let after = after.max(oldest);
    let mut batch = ChangeBatch { entries: Vec::new(), complete: revision, revision, applied };
    let mut bytes = 0;
    for change in history.log.after(after, wanted_ranges(read)) {
        let last = batch.entries.last().map_or(after, |entry| entry.index);
        if change.index > last {
            if bytes >= ChangesRead::BATCH_BYTES as u64 {
                batch.complete = last;
                break;
            }
            batch.entries.push(ChangeEntry { index: change.index, changes: Vec::new() });
        }
        bytes += change.reply_bytes();
        if bytes > READ_BYTES_MAX as u64 {
            // No reply could carry this entry, so the client has to read the current rows instead.
            return Err(RangeRejectionV1::TooOld { oldest: change.index });
        }
        if let Some(entry) = batch.entries.last_mut() {
            entry.changes.extend(change.to_reply());
        }
    }
    Ok(batch)
}
