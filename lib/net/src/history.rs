//! The ids of a cluster's histories, as a server names them in its handshake. An agent that has seen a
//! recovered cluster uses no server that the recovery has left out.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// State version from which a cluster has a history id, and from which a node can read one.
pub const HISTORY_STATE_VERSION: u32 = 13;

/// Maximum number of replaced histories that a node remembers. It forgets the oldest first.
const REPLACED_MAX: usize = 64;

/// Identifies one sequence of Raft's log entries. A cluster gets an id at its birth, and a new one at
/// each recovery with `peers.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryId(pub u64);

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A history and those from which it was recovered. Servers store it, so it never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageV1 {
    /// Id of the history.
    pub id: HistoryId,
    /// The cluster's first history and the latest ones after it, oldest first. Empty if the cluster was
    /// never recovered.
    pub predecessors: Vec<HistoryId>,
}

/// The histories that a recovery has replaced, as far as this node has seen. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct ReplacedHistories(Arc<watch::Sender<Vec<HistoryId>>>);

impl ReplacedHistories {
    /// Adds the ids that are not in the list yet.
    pub fn add(&self, ids: &[HistoryId]) {
        self.0.send_if_modified(|known| {
            let count = known.len();
            for id in ids.iter().take(REPLACED_MAX) {
                if !known.contains(id) {
                    known.push(*id);
                }
            }

            let has_grown = known.len() > count;
            known.drain(..known.len().saturating_sub(REPLACED_MAX));
            has_grown
        });
    }

    /// Watches the list, oldest first.
    pub fn watch(&self) -> watch::Receiver<Vec<HistoryId>> {
        self.0.subscribe()
    }

    pub(crate) fn contains(&self, id: HistoryId) -> bool {
        self.0.borrow().contains(&id)
    }

    /// Waits until a connection to a server with this history must be opened again. A server that had no
    /// id in its handshake may have got one since, so any recovery concerns it.
    pub(crate) async fn until_doubtful(&self, history: Option<HistoryId>) {
        let mut replaced = self.watch();
        // The sender is in `self`, so these cannot fail.
        match history {
            Some(id) => _ = replaced.wait_for(|ids| ids.contains(&id)).await,
            None => _ = replaced.changed().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_keeps_the_latest_ids_once() {
        let replaced = ReplacedHistories::default();
        for number in 0..100 {
            replaced.add(&[HistoryId(number), HistoryId(number)]);
        }

        assert_eq!(replaced.watch().borrow().len(), REPLACED_MAX);
        assert!(replaced.contains(HistoryId(99)) && !replaced.contains(HistoryId(0)));
    }
}
