//! What peers have changed in the servers' rows (no I/O).
//!
//! After a restart, an agent needs some seconds to hear its peers again, and it never hears of
//! members that have failed before. The corrections of its last run fill these gaps. They hold for
//! all tokens: `rows` checks permissions afterwards, as for statements of peers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Name;
use model::catalog::blocked_gossip::is_on_blocked_node;
use model::catalog::serf_health;
use model::instance::{CatalogInstance, owners};
use model::row::{InstanceKeyV1, SERF_HEALTH, Status};
use peers::node_status;
use serde::{Deserialize, Serialize};

/// The corrections for one service or node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RowCorrections {
    /// The instances that peers have described.
    pub(super) stated: Vec<CatalogInstance>,
    pub(super) removed: BTreeSet<InstanceKeyV1>,
    failed_nodes: BTreeSet<Name>,
}

impl RowCorrections {
    pub(super) fn rows(&self) -> usize {
        self.stated.len() + self.removed.len() + self.failed_nodes.len()
    }

    /// Adds the result of a merge. Each read may know other instances, for example those with a tag.
    pub(super) fn on_merge(&mut self, known: &[CatalogInstance], merged: &[CatalogInstance]) {
        self.removed.extend(known.iter().map(CatalogInstance::key));
        for instance in merged {
            self.removed.remove(&instance.key());
            let node = &instance.rows.node.name;
            match node_status(&instance.rows) {
                Some(Status::Critical) => _ = self.failed_nodes.insert(Name::clone(node)),
                Some(_) => _ = self.failed_nodes.remove(node),
                None => {}
            }
        }
    }

    /// Returns the corrected rows. Those of a node whose gossip is blocked stay, because the leader knows
    /// it better.
    pub(super) fn apply(&self, known: &[CatalogInstance]) -> Vec<CatalogInstance> {
        let mut rows: BTreeMap<_, _> = known.iter().map(|it| (it.key(), it.clone())).collect();
        rows.retain(|key, _| !self.removed.contains(key));
        for stated in &self.stated {
            // Only the catalog's rows name all owners.
            let has_owners = |known: &CatalogInstance| {
                owners::of(&known.rows).next().is_some() && !owners::is_overdue(&known.rows)
            };
            let is_better = |known: &CatalogInstance| match stated.is_provisional() {
                true => has_owners(known),
                false => {
                    stated.details.is_some()
                        && known.rows.latest_index() > stated.rows.latest_index()
                }
            };
            if !rows.get(&stated.key()).is_some_and(is_better) {
                rows.insert(stated.key(), stated.clone());
            }
        }
        let failed = rows.values_mut().filter(|it| self.failed_nodes.contains(&it.rows.node.name));
        for check in failed.flat_map(|it| &mut it.rows.checks).filter(|it| &*it.id == SERF_HEALTH) {
            *check = Arc::new(serf_health::check(&check.node, Status::Critical));
        }
        let blocked = known.iter().filter(|it| is_on_blocked_node(&it.rows));
        rows.extend(blocked.map(|it| (it.key(), it.clone())));
        rows.into_values().collect()
    }
}
