//! Nodes of the catalog. They can be looked up by name, by id and by IP address.

use std::net::IpAddr;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::NodeV1;
use model::{LogIndex, Name, NodeId};

use super::record::{Rows, TableRecord, cap_both, map_bytes, reindex_key};
use crate::change::{Change, Table};
use crate::fold::{empty, fold, ip};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::AffectedData;

/// Minimum number of hexadecimal digits that find a node by the beginning of its id. `catalog nodes`
/// prints as many. With fewer, the name of a missing node, such as `db1`, would find another machine.
const ID_DIGITS_MIN: usize = 8;

/// Rows by lower-case name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Nodes {
    rows: OrdMap<Name, Arc<NodeV1>>,
    by_id: OrdMap<NodeId, Name>,
    /// Nodes whose address is an IP address, by address and lower-case name.
    by_address: OrdSet<(IpAddr, Name)>,
}

impl Nodes {
    /// Returns a node by its lower-case name.
    pub(crate) fn get(&self, key: &str) -> Option<&Arc<NodeV1>> {
        self.rows.get(key)
    }

    pub(crate) fn by_id(&self, id: &NodeId) -> Option<&Arc<NodeV1>> {
        self.rows.get(self.by_id.get(id)?)
    }

    /// Returns the nodes with this IP address, ordered by name. IPv4 addresses must be given as such,
    /// not as IPv4-mapped IPv6 addresses.
    pub(crate) fn at(&self, address: IpAddr) -> impl Iterator<Item = &Arc<NodeV1>> {
        let from = self.by_address.range((address, empty())..);
        from.take_while(move |(at, _)| *at == address).filter_map(|(_, name)| self.rows.get(name))
    }

    /// Finds the only node whose id begins with this text; see [`id_prefix`]. `None` unless there
    /// is exactly one such node.
    pub(crate) fn by_id_prefix(&self, text: &str) -> Option<&Arc<NodeV1>> {
        let digits = id_prefix(text)?;
        let [low, high] = [format!("{digits:0<32}"), format!("{digits:f<32}")]
            .map(|id| u128::from_str_radix(&id, 16).ok().map(|id| NodeId(id.to_be_bytes())));

        let mut found = self.by_id.range(low?..=high?);
        match (found.next(), found.next()) {
            (Some((_, name)), None) => self.rows.get(name),
            _ => None,
        }
    }

    pub(crate) fn put(&mut self, row: Arc<NodeV1>) -> Option<Arc<NodeV1>> {
        let key = fold(&row.name);
        let before = self.rows.insert(Name::clone(&key), Arc::clone(&row));
        if let Some(id) = before.as_ref().and_then(|before| before.id) {
            self.by_id.remove(&id);
        }
        if before.as_ref().is_none_or(|before| before.address != row.address) {
            let at = |row: &NodeV1| Some((ip(&row.address)?, Name::clone(&key)));
            reindex_key(&mut self.by_address, before.as_deref().and_then(at), at(&row));
        }
        if let Some(id) = row.id {
            self.by_id.insert(id, key);
        }
        before
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Arc<NodeV1>> {
        let row = self.rows.remove(key)?;
        if let Some(id) = row.id {
            self.by_id.remove(&id);
        }
        if let Some(address) = ip(&row.address) {
            self.by_address.remove(&(address, Name::from(key)));
        }
        Some(row)
    }

    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    /// All rows, ordered by lower-case name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Name, &Arc<NodeV1>)> {
        self.rows.iter()
    }

    /// Invariant: secondary indexes match the rows.
    fn verify(&self) -> Result<(), String> {
        let with_id = self.rows.values().filter(|row| row.id.is_some()).count();
        if with_id != self.by_id.len() {
            return Err(format!("{with_id} nodes have ids, but {} are indexed", self.by_id.len()));
        }
        for (key, row) in self.iter() {
            if *key != fold(&row.name) {
                return Err(format!("node {} is kept under {key}", row.name));
            }
            if row.id.is_some_and(|id| self.by_id.get(&id) != Some(key)) {
                return Err(format!("node {key} is not found by its id"));
            }
        }
        let by_address: OrdSet<_> = self
            .iter()
            .filter_map(|(key, row)| Some((ip(&row.address)?, Name::clone(key))))
            .collect();
        if by_address != self.by_address {
            return Err("addresses of nodes do not follow from their rows".into());
        }
        Ok(())
    }
}

/// Parses a text as the beginning of a node's id. Returns its hexadecimal digits without dashes, or
/// `None` if the text cannot stand for an id.
pub(crate) fn id_prefix(text: &str) -> Option<Name> {
    let digits = || text.chars().filter(|c| *c != '-');
    let fits =
        digits().all(|c| c.is_ascii_hexdigit()) && (ID_DIGITS_MIN..=32).contains(&digits().count());
    fits.then(|| digits().collect::<String>().to_ascii_lowercase().into())
}

impl TableRecord for Arc<NodeV1> {
    fn type_name(&self) -> &'static str {
        "Node"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.name).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        128 + map_bytes(&self.meta) + map_bytes(&self.tagged_addresses)
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.name);
        names.name(&mut row.address);
        row.meta.iter_mut().for_each(|map| names.map(map));
        row.tagged_addresses.iter_mut().for_each(|map| names.map(map));
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touched.addresses(change);
        touched.node(change, &self.name);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        if self.id.is_some_and(|id| space.nodes.by_id(&id).is_some()) {
            return Err("two nodes have one id");
        }
        Ok(())
    }

    fn put(self, space: &mut Space) -> bool {
        space.nodes.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.nodes.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Checks that exactly the existing nodes have an index, and that no node's index is below the
    /// modify index of its row.
    fn verify(space: &Space) -> Result<(), String> {
        space.nodes.verify()?;
        for (name, row) in space.nodes.iter() {
            space.indexes.verify_row(Table::Nodes, row.create_index, row.modify_index)?;
            if space.indexes.node(name).is_none_or(|index| index < row.modify_index) {
                return Err(format!("node {name} has a wrong index"));
            }
        }
        if space.indexes.nodes().len() != space.nodes.rows.len() {
            return Err("a node that does not exist has an index".into());
        }
        Ok(())
    }
}
