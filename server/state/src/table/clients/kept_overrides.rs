//! Overrides of instances that have just gone. They can be looked up by instance and by their end.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::LogIndex;
use model::instance::metadata_bytes;
use model::row::{InstanceKeyV1, KeptOverrideV1};

use crate::hash::RunningHash;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord};

/// Rows by node and id, in lower case.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeptOverrides {
    rows: OrdMap<InstanceKeyV1, Arc<KeptOverrideV1>>,
    by_end: OrdSet<(u64, InstanceKeyV1)>,
}

impl KeptOverrides {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn get(&self, key: &InstanceKeyV1) -> Option<&Arc<KeptOverrideV1>> {
        self.rows.get(key)
    }

    /// Whether a row stands for a whole address, see `apply::address_drains`. Such rows name no node.
    pub(crate) fn has_addresses(&self) -> bool {
        self.rows.get_min().is_some_and(|(key, _)| key.node.is_empty())
    }

    /// The rows that stand for whole addresses.
    pub(crate) fn of_addresses(&self) -> impl Iterator<Item = &Arc<KeptOverrideV1>> {
        self.rows.values().take_while(|row| row.key.node.is_empty())
    }

    /// The instances whose rows no longer count at this cluster time.
    pub(crate) fn expired(&self, now_ms: u64) -> impl Iterator<Item = &InstanceKeyV1> {
        self.by_end.iter().take_while(move |(until_ms, _)| *until_ms <= now_ms).map(|(_, key)| key)
    }

    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        self.by_end.get_min().map(|(until_ms, _)| *until_ms)
    }

    pub(crate) fn put(&mut self, row: Arc<KeptOverrideV1>) -> Option<Arc<KeptOverrideV1>> {
        let before = self.remove(&row.key);
        self.by_end.insert((row.until_ms, row.key.clone()));
        self.rows.insert(row.key.clone(), row);
        before
    }

    pub(crate) fn remove(&mut self, key: &InstanceKeyV1) -> Option<Arc<KeptOverrideV1>> {
        let row = self.rows.remove(key)?;
        self.by_end.remove(&(row.until_ms, key.clone()));
        Some(row)
    }
}

impl TableRecord for Arc<KeptOverrideV1> {
    fn type_name(&self) -> &'static str {
        "KeptOverride"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.key.node.as_bytes());
        hash.bytes(self.key.id.as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        self.key.node.len() + self.key.id.len() + metadata_bytes(&self.overrides.metadata)
    }

    fn cap_indexes(&mut self, _: LogIndex) {}

    fn put(self, space: &mut Space) -> bool {
        space.clients_mut().kept_overrides.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.clients.kept_overrides.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: the index matches the rows.
    fn verify(space: &Space) -> Result<(), String> {
        let kept = &space.clients.kept_overrides;
        let by_end: OrdSet<(u64, InstanceKeyV1)> =
            kept.rows.values().map(|row| (row.until_ms, row.key.clone())).collect();
        match by_end == kept.by_end {
            true => Ok(()),
            false => Err("the index of kept overrides does not follow from their rows".into()),
        }
    }
}
