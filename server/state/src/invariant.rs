//! Invariants of the state. Tests and simulations check them after each step. The checks are cheap
//! enough for a server to run them after it has loaded a snapshot.
//!
//! The invariants of a table are in its own file; see [`crate::table::TableRecord::verify`].

use model::LogIndex;

use crate::change::Table;
use crate::instances;
use crate::state::{Space, State};

impl State {
    /// Checks every invariant of the state. The error names the broken invariant and the row that
    /// breaks it.
    pub fn verify(&self) -> Result<(), String> {
        self.retries.verify()?;
        self.undo.verify()?;
        self.timeline.verify()?;
        if self.acl_bootstrap > self.applied {
            return Err(format!("the ACL bootstrap at {} is not applied yet", self.acl_bootstrap));
        }
        if self.copies_by_node != self.index_node_copies() {
            return Err("the index of the copies of nodes does not follow from their rows".into());
        }
        for (name, space) in &self.spaces {
            space.verify(self.applied).map_err(|what| format!("namespace {name}: {what}"))?;
        }
        Ok(())
    }
}

impl Space {
    fn verify(&self, applied: LogIndex) -> Result<(), String> {
        Table::ALL.into_iter().try_for_each(|table| table.verify(self))?;
        self.lock_delays.verify()?;
        instances::verify(self)?;
        let extinct = self.indexes.service_extinction.max(self.indexes.node_extinction);
        let extinct = extinct.max(self.indexes.file_extinction);
        if self.indexes.max(&Table::ALL).max(extinct) > applied {
            return Err(format!("an index is above the last entry applied, {applied}"));
        }
        Ok(())
    }
}
