//! The ids of a cluster's lineages, as a server names them in its handshake. An agent that has seen a
//! recovered cluster uses no server that the recovery has left out.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// State version from which a cluster has a lineage id, and from which a node can read one.
pub const LINEAGE_STATE_VERSION: u32 = 13;

/// Maximum number of replaced lineages that a node remembers. It forgets the oldest first.
const REPLACED_MAX: usize = 64;

/// Identifies one sequence of Raft's log entries. A cluster gets an id at its birth, and a new one at
/// each recovery with `peers.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageId(pub u64);

impl fmt::Display for LineageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A lineage and those from which it was recovered. Servers store it, so it never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineageV1 {
    /// Id of the lineage.
    pub id: LineageId,
    /// The cluster's first lineage and the latest ones after it, oldest first. Empty if the cluster was
    /// never recovered.
    pub predecessors: Vec<LineageId>,
}

/// The lineages that a recovery has replaced, as far as this node has seen. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct ReplacedLineages(Arc<watch::Sender<Vec<LineageId>>>);

impl ReplacedLineages {
    /// Adds the ids that are not in the list yet.
    pub fn add(&self, ids: &[LineageId]) {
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
    pub fn watch(&self) -> watch::Receiver<Vec<LineageId>> {
        self.0.subscribe()
    }

    pub(crate) fn contains(&self, id: LineageId) -> bool {
        self.0.borrow().contains(&id)
    }

    /// Waits until a connection to a server with this lineage must be opened again. A server that had no
    /// id in its handshake may have got one since, so any recovery concerns it.
    pub(crate) async fn until_doubtful(&self, lineage: Option<LineageId>) {
        let mut replaced = self.watch();
        // The sender is in `self`, so these cannot fail.
        match lineage {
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
        let replaced = ReplacedLineages::default();
        for number in 0..100 {
            replaced.add(&[LineageId(number), LineageId(number)]);
        }

        assert_eq!(replaced.watch().borrow().len(), REPLACED_MAX);
        assert!(replaced.contains(LineageId(99)) && !replaced.contains(LineageId(0)));
    }
}
