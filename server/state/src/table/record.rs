//! Describes a table to the rest of the crate.

use imbl::{OrdMap, OrdSet};
use model::{LogIndex, Name};

use crate::change::{Change, Row};
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::AffectedData;

/// An iterator over the rows of a table. It owns a copy, so later changes do not affect it.
pub(crate) type Rows = Box<dyn Iterator<Item = Row> + Send>;

/// Describes a table by the type of its rows. Each table implements this trait in its own file. So
/// there is no table-specific code in hashes, snapshots, restores, wake-ups and the checks of
/// invariants.
///
/// Snapshots and hashes must be equal on all servers of a cluster, whatever their release. So these
/// must never change: the key, the name of the type, the order of the rows and the texts of
/// [`TableRecord::admit`].
pub(crate) trait TableRecord {
    /// Name of the type as Consul's tools print it.
    fn type_name(&self) -> &'static str;

    /// Adds the row's key to the hash that replicas compare.
    fn hash_key(&self, hash: &mut RunningHash);

    /// Estimates the size in bytes of the row in a snapshot. The estimate may be too high, but not
    /// much too low. A block of a snapshot ends when the sum of these sizes reaches its target
    /// size.
    fn snapshot_bytes(&self) -> usize;

    /// Replaces the row's names with equal names from the pool, so that rows with the same name
    /// share one allocation. Skips names that are usually unique.
    fn intern(&mut self, _names: &Interner) {}

    /// Lowers the indexes of the row to at most `cap`.
    fn cap_indexes(&mut self, cap: LogIndex);

    /// Adds to `touched` the keys of all blocking reads that this change affects, except the key of
    /// the table itself. `self` is the row after the change, or the deleted row. The default suits a
    /// table whose readers wait for any of its changes, or that clients cannot watch.
    fn touch(&self, _change: &Change, _touched: &mut AffectedData) {}

    /// Checks whether a row from a snapshot can be added to the state loaded so far. Fails if an
    /// object that the row refers to is missing.
    fn admit(&self, _space: &Space) -> Result<(), &'static str> {
        Ok(())
    }

    /// Inserts the row. Returns whether it replaced a row with the same key.
    fn put(self, space: &mut Space) -> bool
    where
        Self: Sized;

    /// Returns all rows of the table, ordered by key, from an O(1) copy.
    fn rows(space: &Space) -> Rows
    where
        Self: Sized;

    /// Checks the invariants of the table. The error names the broken invariant and the row that
    /// breaks it.
    fn verify(space: &Space) -> Result<(), String>
    where
        Self: Sized;
}

/// Updates a secondary index after a row has changed. `old` is the key that the row had in this
/// index before the change, and `new` is the key and the row after it. Each of them is `None` if
/// the row did not exist at that time, or was not part of the index.
///
/// Most changes leave the key as it is. In that case, the row is replaced in place, because each
/// search in a large index takes time.
pub(super) fn reindex<K: Ord + Clone, V: Clone>(
    index: &mut OrdMap<K, V>,
    old: Option<K>,
    new: Option<(K, V)>,
) {
    if let Some(old) = &old
        && new.as_ref().is_none_or(|(key, _)| key != old)
    {
        index.remove(old);
    }
    if let Some((key, row)) = new {
        index.insert(key, row);
    }
}

/// Like [`reindex`], for an index that contains only keys. A row that keeps its key does not change
/// such an index.
pub(super) fn reindex_key<K: Ord + Clone>(index: &mut OrdSet<K>, old: Option<K>, new: Option<K>) {
    if old == new {
        return;
    }
    if let Some(old) = old {
        index.remove(&old);
    }
    if let Some(new) = new {
        index.insert(new);
    }
}

/// Counts one more use. Returns true if it is the first.
pub(super) fn count_up<K: Ord + Clone>(uses: &mut OrdMap<K, u64>, key: K) -> bool {
    // `OrdMap::entry` would search twice for a known key.
    match uses.get_mut(&key) {
        Some(count) => {
            *count += 1;
            false
        }
        None => uses.insert(key, 1).is_none(),
    }
}

/// Counts one use less. Returns true if it was the last.
pub(super) fn count_down<K: Ord + Clone>(uses: &mut OrdMap<K, u64>, key: &K) -> bool {
    match uses.get_mut(key) {
        Some(count) if *count > 1 => {
            *count -= 1;
            false
        }
        _ => uses.remove(key).is_some(),
    }
}

/// Requires that the node of a row from a snapshot exists.
pub(super) fn on_node(space: &Space, node: &Name) -> Result<(), &'static str> {
    match space.nodes.get(&fold(node)) {
        Some(_) => Ok(()),
        None => Err("a row names a node that does not exist"),
    }
}

/// Lowers the indexes of a row to at most `cap`.
pub(super) fn cap_both(create: &mut LogIndex, modify: &mut LogIndex, cap: LogIndex) {
    (*create, *modify) = ((*create).min(cap), (*modify).min(cap));
}

/// Returns how many bytes a map of short texts takes in a snapshot.
pub(super) fn map_bytes(map: &Option<model::row::NameMap>) -> usize {
    map.iter().flatten().map(|(key, value)| key.len() + value.len() + 4).sum()
}

/// Returns how many bytes the extensions of a row take in a snapshot.
pub(super) fn extension_bytes(extensions: &[(u32, bytes::Bytes)]) -> usize {
    extensions.iter().map(|(_, value)| value.len() + 10).sum()
}
