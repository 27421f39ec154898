//! Committed log entries that are applied together. A batch is applied to the state, the new state
//! is published, the writers get their responses and blocking queries are woken, in this order.
//!
//! A blocking query therefore sees the change that woke it. Writers get their responses before the
//! blocking queries are woken, because thousands of queries may watch the same data and waking them
//! takes time.

use model::LogIndex;
use model::command::{Command, EnvelopeV1, Outcome};
use model::history::HistoryCommandV1;
use model::wire::{self, WireKind};
use openraft::EntryPayload;
use openraft::storage::{ApplyResponder, EntryResponder};
use state::{Changes, State};

use super::machine::PublishedState;
use super::{checkpoint, wakes};
use crate::planted::{Bug, planted};
use crate::raft::encoding::ENTRY_BYTES_MAX;
use crate::raft::types::{LogId, TypeConfig};

/// Consecutive log entries with their decoded commands.
#[derive(Default)]
pub(super) struct EntryBatch {
    pub(super) commands: Vec<(LogIndex, EnvelopeV1)>,
    entries: Vec<WaitingEntry>,
}

/// An entry, and the writer that waits for its outcome.
struct WaitingEntry {
    id: LogId,
    is_command: bool,
    responder: Option<ApplyResponder<TypeConfig>>,
}

/// Decodes consecutive entries, and divides them into batches.
///
/// The commands of a batch share the work of copying the changed parts of the tables. A transaction
/// copies them anyway, so that it can be undone. It therefore ends a batch, and its writer need not
/// wait for the following entries. A restore or a migration ends a batch too, because it can change
/// the offset of the indexes.
pub(super) fn divide(entries: Vec<EntryResponder<TypeConfig>>) -> Vec<EntryBatch> {
    let (mut batches, mut batch) = (Vec::new(), EntryBatch::default());
    batch.commands.reserve(entries.len());
    batch.entries.reserve(entries.len());
    for (entry, responder) in entries {
        let (id, index) = (entry.log_id, LogIndex(entry.log_id.index));
        let envelope = match &entry.payload {
            EntryPayload::Normal(payload) => Some(decode(index, &payload.0)),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        let is_last = matches!(
            envelope,
            Some(EnvelopeV1 {
                command: Command::TxnV1(_)
                    | Command::RestoreCommitV1(_)
                    | Command::HistoryV1(HistoryCommandV1::ContinueAbove(..)),
                ..
            })
        );
        batch.entries.push(WaitingEntry { id, is_command: envelope.is_some(), responder });
        batch.commands.extend(envelope.map(|envelope| (index, envelope)));
        if is_last {
            batches.push(std::mem::take(&mut batch));
        }
    }
    if !batch.entries.is_empty() {
        batches.push(batch);
    }
    batches
}

impl EntryBatch {
    /// Applies the entries, publishes the state, responds to the writers and wakes blocking queries.
    pub(super) fn finish(self, state: &mut State, published: &PublishedState) {
        let Some(last) = self.entries.last().map(|last| last.id) else { return };
        let (epoch, offset) = (state.epoch(), state.index_offset());
        let floor = state.index_floor();
        let was_restoring = state.restoring().is_some();
        let results =
            rt::fatal_on_panic("state machine", || self.apply(state, published, last.index));
        assert_eq!(results.len(), self.commands.len(), "one outcome for each command");
        let lost = state.take_lost_data();
        // Drop the previous state last. This frees the memory of deleted rows, for which the
        // writers need not wait.
        let previous = (!results.is_empty()).then(|| published.state.swap(state.clone().into()));
        published.unsaved.add(lost);
        let (outcomes, mut changed): (Vec<Outcome>, Vec<Changes>) = results.into_iter().unzip();
        // Restoring an archive replaces whole tables without listing the changed rows, so all
        // blocking queries must be woken.
        let restored = state.epoch() != epoch;
        let announced = restored && !planted(Bug::RestoreWithoutEpoch);
        if announced {
            published.epoch.set(state.epoch());
        }
        published.applied.set(Some(last));
        let mut outcomes = outcomes.into_iter();
        for WaitingEntry { id, is_command, responder } in self.entries {
            let outcome = if is_command { outcomes.next() } else { None };
            if let Some(responder) = responder {
                let offset = if id == last { state.index_offset() } else { offset };
                responder.send((LogIndex(id.index + offset), outcome.unwrap_or(Outcome::Done)));
            }
        }
        let has_migrated = !restored && state.index_floor() != floor;
        if announced || has_migrated {
            published.wakes.replaced();
        }
        if wakes::may_be_needed(published.registry(), &changed) {
            changed.retain(|changes| !changes.is_empty());
            published.wakes.changed(changed);
        }
        if restored || (was_restoring && state.restoring().is_none()) {
            published.free_in_background(previous);
        }
    }

    /// Returns the index of the entry before the first one, or 0 if there is none.
    fn before(&self) -> u64 {
        self.entries.first().map_or(0, |first| first.id.index.saturating_sub(1))
    }

    /// Applies the commands and records a checkpoint at each index where one is due. All replicas
    /// record checkpoints at the same indexes, even if they apply the entries in different batches.
    fn apply(
        &self,
        state: &mut State,
        published: &PublishedState,
        last: u64,
    ) -> Vec<(Outcome, Changes)> {
        let (mut results, mut rest) = (Vec::with_capacity(self.commands.len()), &self.commands[..]);
        for index in checkpoint::due(self.before(), last) {
            let (upto, behind) = rest.split_at(rest.partition_point(|(at, _)| at.0 <= index));
            results.extend(published.captures.apply(state, upto));
            published.lock_checkpoints().note(index, state.hash());
            rest = behind;
        }
        results.extend(published.captures.apply(state, rest));
        results
    }
}

/// Decodes a committed log entry.
///
/// If decoding fails, this ends the process, because the entry is damaged or was written by a newer
/// release. If the entry were skipped, this replica would differ from the others.
fn decode(index: LogIndex, bytes: &[u8]) -> EnvelopeV1 {
    match wire::decode(WireKind::Envelope, bytes, ENTRY_BYTES_MAX) {
        Ok(envelope) if planted(Bug::AppliedTwice) => EnvelopeV1 { retry: None, ..envelope },
        Ok(envelope) => envelope,
        Err(cause) => rt::fatal(
            &format!("log entry {index} holds a command that this release cannot read: {cause}"),
            "state machine",
            "start the release that the other servers run",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::fake::envelope;
    use crate::raft::types::{EncodedCommand, Entry, log_id};

    fn entry(index: u64, command: Option<Command>) -> EntryResponder<TypeConfig> {
        let payload = command.map_or(EntryPayload::Blank, |command| {
            EntryPayload::Normal(EncodedCommand(
                wire::encode(WireKind::Envelope, &envelope(command)).into(),
            ))
        });
        (Entry { log_id: log_id(1, index), payload }, None)
    }

    #[test]
    fn a_transaction_ends_a_batch() {
        let (tick, txn) = (|| Some(Command::TickV1), || Some(Command::TxnV1(Vec::new())));
        // Columns: the commands of the entries from index 11 on. Then for each batch the index
        // before it, the number of its entries and the number of its commands.
        for (commands, expected) in [
            (vec![], vec![]),
            (vec![tick(), None, tick()], vec![(10, 3, 2)]),
            (vec![txn(), txn()], vec![(10, 1, 1), (11, 1, 1)]),
            (vec![None, tick(), txn(), None], vec![(10, 3, 2), (13, 1, 0)]),
        ] {
            let entries = (11..).zip(commands).map(|(index, command)| entry(index, command));
            let shape =
                |batch: &EntryBatch| (batch.before(), batch.entries.len(), batch.commands.len());
            let found: Vec<_> = divide(entries.collect()).iter().map(shape).collect();
            assert_eq!(found, expected);
        }
    }
}
