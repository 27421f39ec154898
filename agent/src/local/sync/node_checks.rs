//! Keeps a new service out of the catalog's answers while a check of its node fails (no I/O).
//!
//! The checks of a node count for all its services. If the catalog got a service before such a
//! check, clients would use the service until the check arrives. Two rules prevent this:
//!
//! - The node's worst check is written before any service.
//! - While the catalog waits for the first result of a node's check (module `new_check`), it does
//!   not get services that were registered together with that check, or later.

use std::collections::BTreeSet;

use model::Name;
use model::row::Status;
use tokio::time::Instant;

use super::new_check::FIRST_RESULT_WAIT;
use crate::local::entry::{CheckEntry, ServiceEntry};

/// An index of the checks that belong to the node itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeChecks {
    /// Checks that are neither passing nor withheld, with the worst one last.
    failing: BTreeSet<(Status, Name)>,
    /// Checks that are withheld from the catalog, by the time at which that ends.
    withheld: BTreeSet<(Instant, Name)>,
}

impl NodeChecks {
    /// Records the state of any check whenever its next push is scheduled. `before` is the time
    /// for which the push was scheduled until now.
    pub(crate) fn update(&mut self, check: &CheckEntry, before: Option<Instant>) {
        let id = || Name::clone(&check.row.id);
        self.remove(&check.row.id);
        if let Some(before) = before {
            self.withheld.remove(&(before, id()));
        }
        if !check.row.service_id.is_empty() {
            return;
        }
        if check.withheld {
            self.withheld.extend(check.deferred.map(|due| (due, id())));
        } else if check.row.status != Status::Passing {
            self.failing.insert((check.row.status, id()));
        }
    }

    /// Forgets a check that has no scheduled push.
    pub(crate) fn remove(&mut self, id: &Name) {
        for status in [Status::Warning, Status::Critical] {
            self.failing.remove(&(status, Name::clone(id)));
        }
    }

    /// Returns the id of a check with the worst status, unless all are passing.
    pub(crate) fn worst(&self) -> Option<&Name> {
        self.failing.last().map(|(_, id)| id)
    }

    /// Returns whether a service must wait for a check. Checks that are registered later than the
    /// service do not count, so it waits for at most [`FIRST_RESULT_WAIT`].
    pub(crate) fn delays(&self, service: &ServiceEntry) -> bool {
        self.withheld.first().is_some_and(|(due, _)| *due <= service.added + FIRST_RESULT_WAIT)
    }
}
