//! Removes the rows whose time is over from a quiet namespace: lock-delays, overrides and versions of
//! instances that have gone, and old changes in the history. In a busy namespace, the writes remove them.

use std::sync::Arc;

use model::command::Outcome;

use super::ApplyContext;
use crate::state::State;

/// Number of versions, and of changes of each topic, that one command removes. All servers must agree on it.
const REMOVED_MAX: usize = 4_096;

impl State {
    /// Returns the cluster time in milliseconds from which
    /// [`RemoveExpiredV1`](model::command::Command::RemoveExpiredV1) removes something from a namespace.
    pub fn next_expiry_ms(&self, namespace: &str) -> Option<u64> {
        let space = self.space(namespace);
        let ends = [
            space.lock_delays.first_end_ms(),
            space.marked_delays.first_end_ms(),
            space.clients.kept_overrides.first_end_ms(),
            space.clients.versions.first_end_ms(),
            space.history.first_end_ms(),
        ];
        ends.into_iter().flatten().min()
    }
}

impl ApplyContext<'_> {
    /// The lock-delays need no step here, because each command begins by removing them.
    pub(super) fn remove_expired(&mut self, version: u32) -> Outcome {
        self.remove_expired_overrides();
        self.remove_ended_versions(REMOVED_MAX, version);

        let history = Arc::make_mut(&mut self.space.history);
        history.remove_expired(REMOVED_MAX, self.index, self.now_ms, version);
        Outcome::Done
    }
}
