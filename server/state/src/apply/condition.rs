//! Applies [`Command::IfIndexV1`](model::command::Command::IfIndexV1).
//!
//! The command inside runs first, and is taken back if its changes break the condition. So the condition
//! needs no knowledge of any kind of object.

use model::LogIndex;
use model::command::{Command, EnvelopeV1, Outcome, Rejection};

use crate::change::{Change, Changes, Table};
use crate::state::State;

pub(super) fn apply_if(
    state: &mut State,
    envelope: &EnvelopeV1,
    seen: LogIndex,
    command: &Command,
) -> (Outcome, Changes) {
    // A clone shares its data with the original.
    let before = state.clone();
    let inner = EnvelopeV1 { command: command.clone(), ..envelope.clone() };
    let (outcome, changes) = super::run_for_undo(state, before.applied, &inner);
    if !overwrites_unseen(&before, &changes, seen) {
        return (outcome, changes);
    }

    *state = before;
    (Outcome::Rejected(Rejection::Changed(state.applied)), Vec::new())
}

/// Whether the changes would undo something that happened after the index `seen`.
fn overwrites_unseen(before: &State, changes: &[Change], seen: LogIndex) -> bool {
    let table_has_changed = |change: &Change| {
        !before.has_namespace(&change.namespace)
            || before.space(&change.namespace).indexes.table(change.table) > seen
    };
    // A deletion leaves no row, so only the index of the table can show that there was none.
    if changes.iter().all(|change| change.before.is_none()) {
        return seen > LogIndex::ZERO && changes.iter().any(table_has_changed);
    }

    changes.iter().any(|change| match &change.before {
        // These rows have no index of their own.
        Some(_) if change.table == Table::AppReviews => table_has_changed(change),
        Some(row) => {
            let mut capped = row.clone();
            capped.record_mut().cap_indexes(seen);
            capped != *row
        }
        None => false,
    })
}
