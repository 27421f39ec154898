//! Changes that still have to be written to the file: the latest for each row.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Name;

use super::StatusRecord;
use crate::definition::{CheckDefinition, ContainerId, ServiceDefinition};
use crate::local::state::{CHECKS_MAX, SERVICES_MAX};

/// Maximum number of rows kept while the disk accepts no writes. This is twice the number of rows
/// that an agent can hold, because rows may be removed and replaced by others in the meantime.
pub(super) const ROWS_MAX: usize = 2 * (SERVICES_MAX + 2 * CHECKS_MAX);

/// A row to write to, or delete from, the file.
#[derive(Debug, Clone)]
pub(crate) enum Edit {
    PutService(Box<ServiceDefinition>),
    DropService(Name),
    PutCheck(Arc<CheckDefinition>),
    /// Deletes a check and its status.
    DropCheck(Name),
    /// The last status of a check.
    PutStatus(Name, StatusRecord),
    DropStatus(Name),
    /// A service of a container, with its checks.
    PutContainerService(ContainerId, Box<ServiceDefinition>),
    DropContainerService(Name),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StoreTable {
    Services,
    Checks,
    Statuses,
    Containers,
}

/// The latest edit of each row. Because a later edit replaces an earlier one, a disk that hangs for
/// hours costs no more memory than the rows themselves.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// `None` deletes the row.
    rows: BTreeMap<(StoreTable, Name), Option<Edit>>,
    /// True if more than [`ROWS_MAX`] rows have changed. In that case, some changes are lost, so
    /// the file must not be written any more.
    pub(super) incomplete: bool,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && !self.incomplete
    }

    /// Returns the changed rows in the order of the tables. `None` means that the row must be
    /// deleted.
    pub(super) fn rows(&self) -> impl Iterator<Item = (StoreTable, &Name, Option<&Edit>)> {
        self.rows.iter().map(|((table, id), edit)| (*table, id, edit.as_ref()))
    }

    pub(super) fn add(&mut self, edit: Edit) {
        match edit {
            Edit::PutService(ref definition) => {
                let id = Name::clone(&definition.service.id);
                self.set(StoreTable::Services, id, Some(edit));
            }
            Edit::DropService(id) => self.set(StoreTable::Services, id, None),
            Edit::PutCheck(ref definition) => {
                let id = Name::clone(&definition.check.id);
                self.set(StoreTable::Checks, id, Some(edit));
            }
            Edit::DropCheck(id) => {
                self.set(StoreTable::Statuses, Name::clone(&id), None);
                self.set(StoreTable::Checks, id, None);
            }
            Edit::PutStatus(ref id, _) => {
                let id = Name::clone(id);
                self.set(StoreTable::Statuses, id, Some(edit));
            }
            Edit::DropStatus(id) => self.set(StoreTable::Statuses, id, None),
            Edit::PutContainerService(_, ref definition) => {
                let id = Name::clone(&definition.service.id);
                self.set(StoreTable::Containers, id, Some(edit));
            }
            Edit::DropContainerService(id) => self.set(StoreTable::Containers, id, None),
        }
    }

    /// Adds later changes.
    pub(super) fn extend(&mut self, later: Changes) {
        self.incomplete |= later.incomplete;
        for ((table, id), edit) in later.rows {
            self.set(table, id, edit);
        }
    }

    fn set(&mut self, table: StoreTable, id: Name, edit: Option<Edit>) {
        if !self.incomplete {
            self.rows.insert((table, id), edit);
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

    fn heartbeat(check: &str, status: Status) -> Edit {
        let record = StatusRecord { status, output: String::new(), expires_wall_ms: 1 };
        Edit::PutStatus(check.into(), record)
    }

    #[test]
    fn status_reported_after_a_check_came_back_is_kept() {
        let mut first = Changes::default();
        first.add(heartbeat("c", Status::Passing));
        first.add(Edit::DropCheck("c".into()));
        let mut later = Changes::default();
        later.add(heartbeat("c", Status::Warning));
        first.extend(later);
        let kept: Vec<_> = first.rows().collect();
        assert!(
            matches!(
                kept[..],
                [
                    (StoreTable::Checks, _, None),
                    (
                        StoreTable::Statuses,
                        _,
                        Some(Edit::PutStatus(_, StatusRecord { status: Status::Warning, .. }))
                    )
                ]
            ),
            "{kept:?}"
        );
    }

    #[test]
    fn repeated_changes_of_one_row_take_no_more_memory() {
        let mut changes = Changes::default();
        for _ in 0..1_000 {
            changes.add(heartbeat("c", Status::Passing));
        }
        assert_eq!(changes.rows().count(), 1);
    }
}
