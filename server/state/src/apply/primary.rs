//! Keeps the periods of this datacenter, the choice of the primary one, and the records of copies.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::acl::ANONYMOUS_ACCESSOR;
use model::command::{Command, Outcome, Rejection};
use model::hash::short_hash;
use model::primary::{HANDING_OVER, PrimaryCommandV1};
use model::row::{
    CopyRecordV1, HeldDifferenceV1, HoldReasonV1, ObjectGroupV1, OwnPeriodV1, PeriodId,
    PrimaryChoiceV1, PrimaryStateV1, SeenChangesV1,
};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use sha2::{Digest as _, Sha256};

use super::ApplyContext;
use crate::change::Changes;
use crate::query::GlobalTables;
use crate::state::State;

pub(super) fn apply(
    state: &mut State,
    index: LogIndex,
    command: &PrimaryCommandV1,
) -> (Outcome, Changes) {
    let mut records = Vec::new();
    let mut row = match command {
        PrimaryCommandV1::Turn { id, .. } | PrimaryCommandV1::Choose { id, .. } => {
            row_or_first(state, *id)
        }
        _ => match state.global().row() {
            Some(row) => row.clone(),
            None => return super::silent(Err(Rejection::Other("there is no period yet".into()))),
        },
    };

    let tables = state.global();
    match command {
        PrimaryCommandV1::Turn { id, is_primary, after } => {
            let begins = *is_primary && row.handover.is_none();
            turn(&mut row, tables, index.min(*after), begins.then_some(*id));
        }
        PrimaryCommandV1::Choose { choice, id, is_primary } => {
            if !choose(&mut row, choice) {
                return (Outcome::Bool(false), Vec::new());
            }
            turn(&mut row, tables, index, is_primary.then_some(*id));
            if *is_primary {
                records = settled_records(state);
                // Otherwise anybody could ask the promoted datacenter for a token with all permissions.
                if state.acl_bootstrap == LogIndex::ZERO {
                    state.acl_bootstrap = index;
                }
            }
        }
        PrimaryCommandV1::HandOver { next, token } => {
            if row.choice.as_ref().is_some_and(|choice| choice.number >= next.number) {
                return (Outcome::Bool(false), Vec::new());
            }
            row.handover = Some(next.clone());
            row.replication_token = token.or(row.replication_token);
            turn(&mut row, tables, index, None);
        }
        PrimaryCommandV1::Records(stored) => records.clone_from(stored),
        PrimaryCommandV1::Copied(groups) => {
            for (group, progress) in groups {
                row.groups[*group as usize] = progress.clone();
            }
        }
        PrimaryCommandV1::TrustedRoot(root) => row.trusted_root.clone_from(root),
    }

    (Outcome::Bool(true), store(state, index, row, records))
}

/// Rejects the changes of global objects that a handover would not pass on.
pub(super) fn admit(state: &State, command: &Command) -> Result<(), Rejection> {
    let tables = state.global();
    let is_late =
        tables.is_changed_by(command) && tables.row().is_some_and(|row| row.handover.is_some());
    if is_late { Err(Rejection::Other(HANDING_OVER.into())) } else { Ok(()) }
}

/// Ends the open period of a snapshot with that snapshot, before it replaces the state `before` at `index`.
/// That is the index up to which the past is intact. `id` is random.
pub(crate) fn restore(restored: &mut State, before: &State, index: LogIndex, id: PeriodId) {
    let tables = restored.global();
    let current = before.global().row();
    let is_empty = || ObjectGroupV1::ALL.into_iter().all(|it| tables.objects(it).is_empty());
    if tables.row().or(current).is_none() && is_empty() {
        return;
    }

    let mut row = row_or_first(restored, id);
    turn(&mut row, tables, restored.applied, None);
    if current.is_none_or(|current| current.open_period().is_some()) {
        turn(&mut row, tables, index, Some(id));
    }

    // A restore neither takes back a promotion, nor begins or ends a handover.
    if let Some(choice) = current.and_then(|current| current.choice.as_ref()) {
        choose(&mut row, choice);
    }
    row.handover = current.and_then(|current| current.handover.clone());
    store(restored, index, row, Vec::new());
}

/// Returns the stored row, or else one with an open period that has all objects so far.
///
/// That period's id follows from the state if possible, so that a snapshot without a row leads to the same.
fn row_or_first(state: &State, random: PeriodId) -> PrimaryStateV1 {
    if let Some(row) = state.global().row() {
        return row.clone();
    }

    let mut hash = Sha256::new();
    match state.connect.as_ref().and_then(|it| Some((it, it.roots.first()?))) {
        Some((authority, root)) => {
            let anonymous = state.space(DEFAULT_NAMESPACE).acl.tokens.get(ANONYMOUS_ACCESSOR);
            hash.update(authority.cluster_id.as_bytes());
            hash.update(root.id.as_bytes());
            hash.update(anonymous.map_or(0, |token| token.created_ms).to_le_bytes());
        }
        None => hash.update(random.0.to_le_bytes()),
    }

    let first = OwnPeriodV1 { id: PeriodId(short_hash(hash)), after: LogIndex::ZERO, until: None };
    PrimaryStateV1 { periods: vec![first], ..PrimaryStateV1::default() }
}

/// Ends the open period at `last`, and begins the period `next` after it. A period without changes is dropped.
fn turn(
    row: &mut PrimaryStateV1,
    tables: GlobalTables<'_>,
    last: LogIndex,
    next: Option<PeriodId>,
) {
    let earlier = row.periods.last().map(|period| period.until.unwrap_or(period.after));
    let last = last.max(earlier.unwrap_or_default());

    if let Some(open) = row.periods.pop_if(|period| period.until.is_none()) {
        let ended = OwnPeriodV1 { until: Some(last), ..open };
        let changes = ObjectGroupV1::ALL.map(|group| tables.last_change(group, &ended));
        for (progress, change) in row.groups.iter_mut().zip(changes) {
            change.into_iter().for_each(|change| progress.seen.add(change));
        }
        row.periods.extend(changes.iter().any(Option::is_some).then_some(ended));
    }
    if row.periods.len() > SeenChangesV1::PERIODS_MAX {
        forget_unused_periods(row, tables);
    }

    row.periods.extend(next.map(|id| OwnPeriodV1 { id, after: last, until: None }));
}

fn forget_unused_periods(row: &mut PrimaryStateV1, tables: GlobalTables<'_>) {
    let objects = ObjectGroupV1::ALL.into_iter().flat_map(|group| tables.objects(group));
    let versions = objects.map(|object| tables.version(&object));
    let used: BTreeSet<_> =
        versions.flat_map(|it| [it.created.period, it.modified.period]).collect();

    for progress in &mut row.groups {
        progress.seen.trim(|period| used.contains(&period));
    }
    let recent = row.periods.split_off(row.periods.len() - SeenChangesV1::PERIODS_MAX);
    row.periods.retain(|period| used.contains(&period.id));
    row.periods.extend(recent);
}

/// Stores a choice if it is higher than the stored one, and returns whether it was.
fn choose(row: &mut PrimaryStateV1, choice: &PrimaryChoiceV1) -> bool {
    if row.choice.as_ref().is_some_and(|stored| stored.rank() >= choice.rank()) {
        return false;
    }

    let mut choice = choice.clone();
    choice.add_primaries(row.choice.iter().flat_map(|stored| &stored.primaries));
    row.choice = Some(choice);
    row.handover = None;
    true
}

/// Returns the records of a promoted datacenter without their differences. Those of returning objects stay, for
/// [`GlobalTables::offer`].
fn settled_records(state: &State) -> Vec<CopyRecordV1> {
    let is_returning = |held: &HeldDifferenceV1| held.reason == HoldReasonV1::Returning;
    let settled =
        state.global().0.primary.held().filter(|it| !it.held.as_ref().is_some_and(is_returning));
    settled.map(|record| CopyRecordV1 { held: None, ..CopyRecordV1::clone(record) }).collect()
}

fn store(
    state: &mut State,
    index: LogIndex,
    row: PrimaryStateV1,
    records: Vec<CopyRecordV1>,
) -> Changes {
    let mut namespace = Name::from(DEFAULT_NAMESPACE);
    state.names.name(&mut namespace);
    let space = Arc::make_mut(state.spaces.entry(Name::clone(&namespace)).or_default());
    let mut work = ApplyContext::new(space, &state.names, namespace, index, state.cluster_time_ms);

    if work.space.primary.row.as_deref() != Some(&row) {
        let row = Arc::new(row);
        let before = Arc::make_mut(&mut work.space.primary).row.replace(Arc::clone(&row));
        work.changed(before, Some(row));
    }
    for record in records {
        let tables = Arc::make_mut(&mut work.space.primary);
        let before = tables.remove(&record.key);
        let after = (!record.is_empty()).then(|| Arc::new(CopyRecordV1 { index, ..record }));
        after.iter().for_each(|record| _ = tables.put(Arc::clone(record)));
        if before.is_some() || after.is_some() {
            work.changed(before, after);
        }
    }
    work.changes
}
