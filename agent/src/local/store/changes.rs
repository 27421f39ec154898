//! Changes that still have to be written to the file: the latest for each row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;

use super::StatusRecord;
use crate::definition::{CheckDefinition, ContainerId, ServiceDefinition};
use crate::local::shared_ids::SharedCheck;
use crate::local::state::{CHECKS_MAX, SERVICES_MAX};

/// Maximum number of rows kept while the disk accepts no writes. This is twice the number of rows
/// that an agent can hold in `default` and outside of it,
/// because rows may be removed and replaced by others in the meantime.
pub(super) const ROWS_MAX: usize = 4 * (2 * SERVICES_MAX + 3 * CHECKS_MAX);

/// A row to write to, or delete from, the file.
#[derive(Debug, Clone)]
pub(crate) enum RowEdit {
    PutService(Box<ServiceDefinition>),
    DropService(Name),
    PutCheck(Arc<CheckDefinition>),
    /// Deletes a check, its status and its given id.
    DropCheck(Name),
    /// The last status of a check.
    PutStatus(Name, StatusRecord),
    DropStatus(Name),
    /// A service of a container, with its checks.
    PutContainerService(ContainerId, Box<ServiceDefinition>),
    DropContainerService(Name),
    /// The given id of a check that shares it.
    PutShared(Name, SharedCheck),
    /// The Unix time in milliseconds of a command for maintenance mode that the catalog lacks, by the id of
    /// the check.
    PutCommand(Name, u64),
    DropCommand(Name),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StoreTable {
    Services,
    Checks,
    Statuses,
    Containers,
    Shared,
    Commands,
}

/// The latest edit of each row. Because a later edit replaces an earlier one, a disk that hangs for
/// hours costs no more memory than the rows themselves.
#[derive(Debug, Default)]
pub(super) struct PendingEdits {
    /// By namespace, table and id. `None` deletes the row.
    rows: BTreeMap<(Name, StoreTable, Name), Option<RowEdit>>,
    /// True if more than [`ROWS_MAX`] rows have changed. In that case, some changes are lost, so
    /// the file must not be written any more.
    pub(super) incomplete: bool,
}

impl PendingEdits {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && !self.incomplete
    }

    /// Returns the namespaces that have changed rows.
    pub(super) fn namespaces(&self) -> BTreeSet<&Name> {
        self.rows.keys().map(|(namespace, ..)| namespace).collect()
    }

    /// Returns the changed rows of a namespace in the order of the tables. `None` means that the row must
    /// be deleted.
    pub(super) fn rows(
        &self,
        namespace: &str,
    ) -> impl Iterator<Item = (StoreTable, &Name, Option<&RowEdit>)> {
        let from =
            self.rows.range((Name::from(namespace), StoreTable::Services, Name::default())..);
        let own = from.take_while(move |((found, ..), _)| **found == *namespace);
        own.map(|((_, table, id), edit)| (*table, id, edit.as_ref()))
    }

    pub(super) fn add(&mut self, namespace: &Name, edit: RowEdit) {
        let mut set = |table, id, edit| self.set((Name::clone(namespace), table, id), edit);
        match edit {
            RowEdit::PutService(ref definition) => {
                let id = Name::clone(&definition.service.id);
                set(StoreTable::Services, id, Some(edit));
            }
            RowEdit::DropService(id) => set(StoreTable::Services, id, None),
            RowEdit::PutCheck(ref definition) => {
                let id = Name::clone(&definition.check.id);
                set(StoreTable::Checks, id, Some(edit));
            }
            RowEdit::DropCheck(id) => {
                set(StoreTable::Statuses, Name::clone(&id), None);
                set(StoreTable::Shared, Name::clone(&id), None);
                set(StoreTable::Checks, id, None);
            }
            RowEdit::PutStatus(ref id, _) => {
                let id = Name::clone(id);
                set(StoreTable::Statuses, id, Some(edit));
            }
            RowEdit::DropStatus(id) => set(StoreTable::Statuses, id, None),
            RowEdit::PutContainerService(_, ref definition) => {
                let id = Name::clone(&definition.service.id);
                set(StoreTable::Containers, id, Some(edit));
            }
            RowEdit::DropContainerService(id) => set(StoreTable::Containers, id, None),
            RowEdit::PutShared(ref id, _) => {
                let id = Name::clone(id);
                set(StoreTable::Shared, id, Some(edit));
            }
            RowEdit::PutCommand(ref id, _) => {
                let id = Name::clone(id);
                set(StoreTable::Commands, id, Some(edit));
            }
            RowEdit::DropCommand(id) => set(StoreTable::Commands, id, None),
        }
    }

    /// Adds later changes.
    pub(super) fn extend(&mut self, later: PendingEdits) {
        self.incomplete |= later.incomplete;
        for (key, edit) in later.rows {
            self.set(key, edit);
        }
    }

    fn set(&mut self, key: (Name, StoreTable, Name), edit: Option<RowEdit>) {
        if !self.incomplete {
            self.rows.insert(key, edit);
            self.incomplete = self.rows.len() > ROWS_MAX;
        }
        if self.incomplete {
            self.rows.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use model::row::Status;

    use super::*;

    fn heartbeat(check: &str, status: Status) -> RowEdit {
        let record = StatusRecord { status, output: String::new(), expires_wall_ms: 1 };
        RowEdit::PutStatus(check.into(), record)
    }

    #[test]
    fn status_reported_after_a_check_came_back_is_kept() {
        let mut first = PendingEdits::default();
        first.add(&"shop".into(), heartbeat("c", Status::Passing));
        first.add(&"shop".into(), RowEdit::DropCheck("c".into()));
        let mut later = PendingEdits::default();
        later.add(&"shop".into(), heartbeat("c", Status::Warning));
        first.extend(later);
        let kept: Vec<_> = first.rows("shop").collect();
        assert!(
            matches!(
                kept[..],
                [
                    (StoreTable::Checks, _, None),
                    (
                        StoreTable::Statuses,
                        _,
                        Some(RowEdit::PutStatus(_, StatusRecord { status: Status::Warning, .. }))
                    ),
                    (StoreTable::Shared, _, None)
                ]
            ),
            "{kept:?}"
        );
    }

    #[test]
    fn repeated_changes_of_one_row_take_no_more_memory() {
        let mut changes = PendingEdits::default();
        for _ in 0..1_000 {
            changes.add(&"shop".into(), heartbeat("c", Status::Passing));
        }
        assert_eq!(changes.rows("shop").count(), 1);
    }
}
