//! Lets the indexes continue above those of the system from which the data is moved.
//!
//! Clients bring their last index along. With a lower one, a watcher would miss changes until its wait
//! ends, and a new holder of a lock would get a lower fencing token.

use std::sync::Arc;

use model::command::Rejection;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use crate::state::State;
use crate::versions;

impl State {
    /// Lower limit of the index of every read. A restore and a migration raise it.
    pub fn index_floor(&self) -> LogIndex {
        self.space(DEFAULT_NAMESPACE).indexes.floor
    }

    /// Gives the current entry, and all reads from now on, a higher index than `source`. Changes nothing
    /// if that is so already.
    pub(super) fn begin_migration(&mut self, source: LogIndex) -> Result<(), Rejection> {
        self.continue_above(source)?;
        if self.version < versions::MIGRATION_RAISES_READS || self.index_floor() > source {
            return Ok(());
        }

        let index = self.applied;
        self.spaces.entry(DEFAULT_NAMESPACE.into()).or_default();
        let names: Vec<Name> = self.spaces.keys().cloned().collect();
        for name in names {
            if let Some(space) = self.spaces.get_mut(&name) {
                Arc::make_mut(space).indexes.raise_all(index);
            }
        }
        if let Some(row) = &mut self.autopilot {
            Arc::make_mut(row).modify_index = index;
        }
        Ok(())
    }
}
