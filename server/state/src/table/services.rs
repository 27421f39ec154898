//! Instances of services. They can be looked up by node and id, by service name, by IP address, and
//! by the service that an instance serves in the mesh.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::ServiceV1;
use model::{LogIndex, Name};

use super::record::{
    Rows, TableRecord, cap_both, count_down, count_up, map_bytes, on_node, reindex, reindex_key,
};
use super::row_names::{ByNode, ByService, NodeAndId, RowNames, rows_on_node, store};
use super::tag_index::TagIndex;
use crate::change::{Change, Table};
use crate::fold::{empty, fold, fold_str, ip};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::{AffectedData, WatchedData};

/// Rows by node and id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Services {
    rows: OrdMap<ByNode, Arc<ServiceV1>>,
    by_name: OrdMap<ByService, Arc<ServiceV1>>,
    /// Proxies and Connect-native instances. The service in the key is the one that they serve.
    by_target: OrdMap<ByService, Arc<ServiceV1>>,
    /// Number of instances for each pair of service name and mesh target. The mesh target is the
    /// service that an instance serves in the mesh.
    targets: OrdMap<(Name, Name), u64>,
    /// Instances whose own address is an IP address, by address, node and id. IPv4 addresses are
    /// stored as IPv4-mapped IPv6 addresses, which take less memory than [`IpAddr`].
    by_address: OrdSet<(Ipv6Addr, ByNode)>,
    tags: TagIndex,
}

/// Returns the service that the instance serves in the mesh: the destination of a proxy, or its own
/// service if it is Connect-native.
pub(crate) fn connect_target(row: &ServiceV1) -> Option<Name> {
    if &*row.kind == "connect-proxy" {
        return row.proxy_destination().map(|name| fold_str(&name));
    }
    row.connect_native.then(|| fold(&row.name))
}

impl Services {
    pub(crate) fn get(&self, node: &Name, id: &Name) -> Option<&Arc<ServiceV1>> {
        self.rows.get(&NodeAndId(node, id))
    }

    /// Instances on a node, ordered by id.
    pub(crate) fn on_node(&self, node: &Name) -> impl Iterator<Item = &Arc<ServiceV1>> {
        rows_on_node(&self.rows, node)
    }

    /// Instances of a service, ordered by node and id.
    pub(crate) fn named(&self, name: &Name) -> impl Iterator<Item = &Arc<ServiceV1>> {
        self.named_with_keys(name).map(|(_, row)| row)
    }

    /// Like [`Services::named`], with the key of each instance.
    pub(crate) fn named_with_keys(
        &self,
        name: &Name,
    ) -> impl Iterator<Item = (&ByService, &Arc<ServiceV1>)> {
        under(&self.by_name, name)
    }

    /// Mesh-capable instances that serve a service, ordered by node and id.
    pub(crate) fn serving(&self, target: &Name) -> impl Iterator<Item = &Arc<ServiceV1>> {
        under(&self.by_target, target).map(|(_, row)| row)
    }

    /// Returns the instances with this IP address, ordered by node and id. Ignores instances without an
    /// address, which use the address of their node.
    pub(crate) fn at(&self, address: IpAddr) -> impl Iterator<Item = &Arc<ServiceV1>> {
        let address = mapped(address);
        let from = self.by_address.range((address, ByNode::default())..);
        from.take_while(move |(at, _)| *at == address).filter_map(|(_, key)| self.rows.get(key))
    }

    /// Returns the services to which the instances of `name` give access in the mesh: `name` itself
    /// if they support the mesh natively, and the services behind them if they are proxies.
    pub(crate) fn targets_of<'a>(&'a self, name: &'a Name) -> impl Iterator<Item = &'a Name> + 'a {
        self.targets
            .range((Name::clone(name), empty())..)
            .take_while(move |((at, _), _)| at == name)
            .map(|((_, target), _)| target)
    }

    pub(crate) fn put(&mut self, row: Arc<ServiceV1>) -> Option<Arc<ServiceV1>> {
        let (node, id, service) = (fold(&row.node), fold(&row.id), fold(&row.name));
        let names = RowNames { node, id, service, instance: empty() };
        let (names, before) = store(&mut self.rows, names, Arc::clone(&row));
        self.changed(&names, before.as_deref(), Some(&row));
        before
    }

    pub(crate) fn remove(&mut self, node: &Name, id: &Name) -> Option<Arc<ServiceV1>> {
        let (ByNode(names), row) = self.rows.remove_with_key(&NodeAndId(node, id))?;
        self.changed(&names, Some(&row), None);
        Some(row)
    }

    /// Updates the secondary indexes after a row has changed. `names` are those of the new row, or
    /// of the old one if it was removed.
    fn changed(
        &mut self,
        names: &Arc<RowNames>,
        old: Option<&ServiceV1>,
        new: Option<&Arc<ServiceV1>>,
    ) {
        let named = |service: Name| match service == names.service {
            true => ByService(Arc::clone(names)),
            false => RowNames { service, ..RowNames::clone(names) }.into(),
        };
        let row = |row: &Arc<ServiceV1>| Arc::clone(row);
        let by_name = |row: &ServiceV1| named(fold(&row.name));
        reindex(&mut self.by_name, old.map(by_name), new.map(|new| (by_name(new), row(new))));
        let by_address =
            |row: &ServiceV1| Some((mapped(ip(&row.address)?), ByNode(Arc::clone(names))));
        if old.map(|old| &old.address) != new.map(|new| &new.address) {
            let new_key = new.and_then(|new| by_address(new));
            reindex_key(&mut self.by_address, old.and_then(by_address), new_key);
        }
        let (old_target, new_target) =
            (old.and_then(connect_target), new.and_then(|new| connect_target(new)));
        self.count_targets(
            old.zip(old_target.clone()).map(|(old, target)| (fold(&old.name), target)),
            new.zip(new_target.clone()).map(|(new, target)| (fold(&new.name), target)),
        );
        reindex(
            &mut self.by_target,
            old_target.map(named),
            new_target.map(named).zip(new.map(row)),
        );
        if old.is_none_or(|old| {
            new.is_none_or(|new| (&old.name, &old.tags) != (&new.name, &new.tags))
        }) {
            // Add the new tags before removing the old ones. Otherwise, the use count of a tag that
            // both rows have could drop to 0, which would discard the cached list of tags.
            new.into_iter().for_each(|new| self.tags.add(new));
            old.into_iter().for_each(|old| self.tags.remove(old));
        }
    }

    /// Updates `targets` after an instance has changed. `old` and `new` are the name of its service
    /// and its mesh target, before and after the change.
    fn count_targets(&mut self, old: Option<(Name, Name)>, new: Option<(Name, Name)>) {
        if old == new {
            return;
        }
        if let Some(new) = new {
            count_up(&mut self.targets, new);
        }
        if let Some(old) = old {
            count_down(&mut self.targets, &old);
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        self.tags.names()
    }

    /// Returns the names of all services, each with its distinct tags. Names and tags are sorted.
    pub(crate) fn names_and_tags(&self) -> &[(Name, Vec<Name>)] {
        self.tags.list()
    }

    /// Returns the number of instances that spell the name of their service in this way.
    pub(crate) fn size_of(&self, name: &Name) -> usize {
        self.tags.count(name)
    }

    /// Whether `test` holds for each way in which instances spell this lower-case name.
    pub(crate) fn all_spellings(&self, name: &Name, test: impl Fn(&Name) -> bool) -> bool {
        self.tags.all_spellings(name, test)
    }

    /// Returns the number of different service names, and the number of instances.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.tags.names_count(), self.rows.len())
    }

    /// All rows, ordered by node and id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ByNode, &Arc<ServiceV1>)> {
        self.rows.iter()
    }

    /// The rows that follow this node and id.
    pub(crate) fn after<'a>(
        &'a self,
        node: &Name,
        id: &Name,
    ) -> impl Iterator<Item = (&'a ByNode, &'a Arc<ServiceV1>)> + use<'a> {
        self.rows.range::<_, ByNode>((Bound::Excluded(ByNode::new(node, id)), Bound::Unbounded))
    }

    /// All rows, ordered by name, node and id.
    pub(crate) fn iter_named(&self) -> impl Iterator<Item = &Arc<ServiceV1>> {
        self.by_name.values()
    }

    /// Invariant: secondary indexes match the rows.
    fn verify(&self) -> Result<(), String> {
        let mut rebuilt = Self::default();
        for (key, row) in self.iter() {
            let (node, id) = (&key.node, &key.id);
            if *node != fold(&row.node) || *id != fold(&row.id) {
                return Err(format!("service {}/{} is kept under {node}/{id}", row.node, row.id));
            }
            rebuilt.put(Arc::clone(row));
        }
        if rebuilt.by_name != self.by_name
            || rebuilt.by_target != self.by_target
            || rebuilt.targets != self.targets
            || rebuilt.by_address != self.by_address
            || !rebuilt.tags.same_uses(&self.tags)
        {
            return Err("indexes of services do not follow from their rows".into());
        }
        let mut listed: BTreeMap<&Name, BTreeSet<&Name>> = BTreeMap::new();
        for row in self.rows.values() {
            listed.entry(&row.name).or_default().extend(&row.tags);
        }
        let listed = listed.into_iter().map(|(name, tags)| (name, tags.into_iter().collect()));
        let list = self.tags.list().iter();
        if !listed.eq(list.map(|(name, tags)| (name, tags.iter().collect::<Vec<_>>()))) {
            return Err("the list of services does not follow from their rows".into());
        }
        Ok(())
    }
}

fn under<'a>(
    map: &'a OrdMap<ByService, Arc<ServiceV1>>,
    name: &Name,
) -> impl Iterator<Item = (&'a ByService, &'a Arc<ServiceV1>)> {
    let first = RowNames { service: Name::clone(name), ..RowNames::default() };
    map.range(ByService::from(first)..).take_while(move |(key, _)| key.service == *name)
}

/// Returns the address as an IPv6 address. An IPv4 address becomes an IPv4-mapped one.
fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

impl TableRecord for Arc<ServiceV1> {
    fn type_name(&self) -> &'static str {
        "Service"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.node).as_bytes());
        hash.bytes(fold(&self.id).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        let tags = self.tags.iter().map(|tag| tag.len() + 2).sum::<usize>();
        let proxy = self.proxy_json.as_ref().map_or(0, |text| text.len());
        256 + tags + proxy + map_bytes(&self.meta) + 64 * self.tagged_addresses.len()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        for name in [
            &mut row.node,
            &mut row.id,
            &mut row.name,
            &mut row.kind,
            &mut row.address,
            &mut row.socket_path,
        ] {
            names.name(name);
        }
        row.tags.iter_mut().for_each(|tag| names.name(tag));
        row.meta.iter_mut().for_each(|map| names.map(map));
        row.tagged_addresses.share_names(|tag, address| {
            names.name(tag);
            names.name(&mut address.address);
        });
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touched.addresses(change);
        // Changes of services also raise the index of their node and of the nodes table, so the
        // reads that depend on these indexes must wake.
        touched.key(change, WatchedData::Table(Table::Nodes));
        touched.node(change, &self.node);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        on_node(space, &self.node)
    }

    fn put(self, space: &mut Space) -> bool {
        space.services.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.services.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariants: the node of every instance exists. Exactly the services that have instances have
    /// an index. The indexes of the service and the node are not below those of the instance.
    fn verify(space: &Space) -> Result<(), String> {
        let (services, indexes) = (&space.services, &space.indexes);
        services.verify()?;
        for (key, row) in services.iter() {
            let (node, id) = (&key.node, &key.id);
            indexes.verify_row(Table::Services, row.create_index, row.modify_index)?;
            if space.nodes.get(node).is_none() {
                return Err(format!("service {id} is on node {node}, which does not exist"));
            }
            let index = indexes.service(&fold(&row.name));
            if index.is_none_or(|index| index < row.modify_index) {
                return Err(format!("service {} has a wrong index", row.name));
            }
            let target = connect_target(row);
            if target.is_some_and(|target| indexes.connect(&target) < index) {
                return Err(format!("the mesh index of {} is too low", row.name));
            }
            if indexes.node(node) < Some(row.modify_index) {
                return Err(format!("node {node} has an index below its service {id}"));
            }
        }
        for name in indexes.services().keys() {
            if services.named(name).next().is_none() {
                return Err(format!("service {name} has an index but no instance"));
            }
        }
        for name in indexes.connects().keys() {
            if services.serving(name).next().is_none() {
                return Err(format!("service {name} has a mesh index but no mesh instance"));
            }
        }
        Ok(())
    }
}
