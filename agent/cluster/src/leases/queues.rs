//! Queues whose items are sent in batches (no I/O).

use std::collections::{BTreeMap, VecDeque};

use model::rpc::RpcError;

use super::ClientScope;

/// Maximum number of items in all queues together. Further ones are refused.
const WAITING_MAX: usize = 200_000;

/// A queue for each scope. A queue exists exactly as long as a task takes from it.
pub(super) struct ScopeQueues<T> {
    queues: BTreeMap<ClientScope, VecDeque<T>>,
    waiting: usize,
}

impl<T> Default for ScopeQueues<T> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), waiting: 0 }
    }
}

impl<T> ScopeQueues<T> {
    /// Adds an item. Returns whether the queue is new, so that the caller must start its task.
    pub(super) fn push(&mut self, scope: &ClientScope, item: T) -> Result<bool, RpcError> {
        if self.waiting >= WAITING_MAX {
            return Err(RpcError::Busy);
        }
        self.waiting += 1;
        if let Some(queue) = self.queues.get_mut(scope) {
            queue.push_back(item);
            return Ok(false);
        }
        self.queues.insert(scope.clone(), [item].into());
        Ok(true)
    }

    /// Takes the oldest items: at least one, and further ones while their weights fit into `room`.
    /// If there is none, removes the queue and returns `None`, and the task must end.
    pub(super) fn take(
        &mut self,
        scope: &ClientScope,
        room: usize,
        weight: fn(&T) -> usize,
    ) -> Option<Vec<T>> {
        let Some(queue) = self.queues.get_mut(scope).filter(|queue| !queue.is_empty()) else {
            self.queues.remove(scope);
            return None;
        };
        let mut used = 0;
        let fitting = queue.iter().take_while(|item| {
            used += weight(item);
            used <= room
        });
        let count = fitting.count().max(1);
        self.waiting -= count;
        Some(queue.drain(..count).collect())
    }

    /// Takes all items of a queue.
    pub(super) fn take_all(&mut self, scope: &ClientScope) -> VecDeque<T> {
        let all = self.queues.get_mut(scope).map(std::mem::take).unwrap_or_default();
        self.waiting -= all.len();
        all
    }
}
