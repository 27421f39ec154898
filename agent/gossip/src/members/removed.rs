//! Remembers which members an operator has removed, so that outdated news does not bring them back.

use std::collections::VecDeque;

use crate::wire::identity::Id;
use crate::wire::record::LeaveIntent;

/// Maximum number of removed members that are remembered.
const REMOVED_MAX: usize = 1_024;

/// The leave intents with which operators have removed members, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RemovedMembers(VecDeque<LeaveIntent>);

impl RemovedMembers {
    pub(crate) fn add(&mut self, intent: LeaveIntent) {
        self.0.retain(|known| known.node != intent.node);
        if self.0.len() >= REMOVED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(intent);
    }

    /// Returns the intent that removed this run of a node. Only a later run can join again.
    pub(crate) fn find(&self, id: &Id) -> Option<&LeaveIntent> {
        self.0.iter().find(|known| known.node == id.node && id.generation <= known.generation)
    }
}
