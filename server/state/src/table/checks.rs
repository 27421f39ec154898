//! Health checks. They can be looked up by node and id, by instance, by service and by status.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::instance::owners::KEPT_OUTPUT;
use model::row::{CheckV1, SERF_HEALTH, Status};
use model::{LogIndex, Name};

use super::record::{Rows, TableRecord, cap_both, on_node, reindex, reindex_key};
use super::row_names::{ByInstance, ByNode, ByService, NodeAndId, RowNames, rows_on_node, store};
use crate::change::{Change, Row, Table};
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::{AffectedData, WatchedData};

/// The default id of an instance's only check is this text, followed by the id of the instance.
const DEFAULT_ID: &str = "service:";

/// Rows by node and id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Checks {
    rows: OrdMap<ByNode, Arc<CheckV1>>,
    /// Does not contain node-level checks. Also omits checks with the [default id](DEFAULT_ID),
    /// which can be found in `rows`. Most checks have this id.
    by_instance: OrdSet<ByInstance>,
    /// Node-level checks. They have a map of their own, because a read of a service looks up the
    /// checks of the node for each instance, and a small map is faster to search.
    of_nodes: OrdMap<ByNode, Arc<CheckV1>>,
    /// Does not contain node-level checks.
    by_service: OrdMap<ByService, Arc<CheckV1>>,
    /// Does not contain passing checks. Most checks are passing, so a search through all rows finds
    /// them about as fast as an index would. Such an index would take much memory.
    by_status: OrdMap<(Status, ByNode), Arc<CheckV1>>,
    /// Number of rows with the output [`KEPT_OUTPUT`]. There are none while clients reach the cluster.
    marked_kept: usize,
}

/// Returns the id that the only check of an instance has by default.
pub(crate) fn default_check_id(instance: &str) -> Name {
    [DEFAULT_ID, instance].concat().into()
}

impl Checks {
    pub(crate) fn has_marked_kept(&self) -> bool {
        self.marked_kept > 0
    }

    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn get(&self, node: &Name, id: &Name) -> Option<&Arc<CheckV1>> {
        self.rows.get(&NodeAndId(node, id))
    }

    /// Checks on a node, including those of its instances, ordered by id.
    pub(crate) fn on_node(&self, node: &Name) -> impl Iterator<Item = &Arc<CheckV1>> {
        rows_on_node(&self.rows, node)
    }

    /// Checks of the node itself, ordered by id.
    pub(crate) fn of_node(&self, node: &Name) -> impl Iterator<Item = &Arc<CheckV1>> {
        rows_on_node(&self.of_nodes, node)
    }

    /// Checks of an instance, ordered by id. An empty service id selects the checks of the node
    /// itself.
    pub(crate) fn of_instance<'a>(
        &'a self,
        node: &'a Name,
        service_id: &'a Name,
    ) -> impl Iterator<Item = &'a Arc<CheckV1>> + 'a {
        let first = RowNames {
            node: Name::clone(node),
            instance: Name::clone(service_id),
            ..RowNames::default()
        };
        let mut found: Vec<(&Name, &Arc<CheckV1>)> = self
            .by_instance
            .range(ByInstance::from(first)..)
            .take_while(move |key| key.node == *node && key.instance == *service_id)
            .filter_map(move |key| Some((&key.id, self.get(node, &key.id)?)))
            .collect();
        let default_id = default_check_id(service_id);
        if let Some((key, row)) = self.rows.get_key_value(&NodeAndId(node, &default_id))
            && !service_id.is_empty()
            && fold(&row.service_id) == *service_id
        {
            found.insert(found.partition_point(|(id, _)| **id < default_id), (&key.id, row));
        }
        let of_node = service_id.is_empty().then(|| self.of_node(node));
        found.into_iter().map(|(_, row)| row).chain(of_node.into_iter().flatten())
    }

    /// Checks of all instances of a service, ordered by node and id.
    pub(crate) fn of_service(&self, name: &Name) -> impl Iterator<Item = &Arc<CheckV1>> {
        self.of_service_with_nodes(name).map(|(_, row)| row)
    }

    /// Like [`Checks::of_service`], with the lower-case name of each check's node.
    pub(crate) fn of_service_with_nodes(
        &self,
        name: &Name,
    ) -> impl Iterator<Item = (&Name, &Arc<CheckV1>)> {
        let first = RowNames { service: Name::clone(name), ..RowNames::default() };
        self.by_service
            .range(ByService::from(first)..)
            .take_while(move |(key, _)| key.service == *name)
            .map(|(key, row)| (&key.node, row))
    }

    /// Checks with this status, ordered by node and id.
    pub(crate) fn with_status(&self, status: Status) -> impl Iterator<Item = &Arc<CheckV1>> {
        let passing = (status == Status::Passing)
            .then(|| self.rows.values().filter(|row| row.status == Status::Passing));
        let others = self
            .by_status
            .range((status, ByNode::default())..)
            .take_while(move |((at, _), _)| *at == status)
            .map(|(_, row)| row);
        passing.into_iter().flatten().chain(others)
    }

    pub(crate) fn put(&mut self, row: Arc<CheckV1>) -> Option<Arc<CheckV1>> {
        let names = RowNames {
            node: fold(&row.node),
            id: fold(&row.id),
            service: fold(&row.service_name),
            instance: fold(&row.service_id),
        };
        let (names, before) = store(&mut self.rows, names, Arc::clone(&row));
        self.changed(&names, before.as_deref(), Some(&row));
        before
    }

    pub(crate) fn remove(&mut self, node: &Name, id: &Name) -> Option<Arc<CheckV1>> {
        let (ByNode(names), row) = self.rows.remove_with_key(&NodeAndId(node, id))?;
        self.changed(&names, Some(&row), None);
        Some(row)
    }

    /// Updates the secondary indexes after a row has changed. `names` are those of the new row, or
    /// of the old one if it was removed.
    fn changed(
        &mut self,
        names: &Arc<RowNames>,
        old: Option<&CheckV1>,
        new: Option<&Arc<CheckV1>>,
    ) {
        self.marked_kept += usize::from(new.is_some_and(|new| &*new.output == KEPT_OUTPUT));
        self.marked_kept -= usize::from(old.is_some_and(|old| &*old.output == KEPT_OUTPUT));

        // The old row may have belonged to another instance or service.
        let old_names = old.map(|old| {
            let (service, instance) = (fold(&old.service_name), fold(&old.service_id));
            if service == names.service && instance == names.instance {
                return Arc::clone(names);
            }
            Arc::new(RowNames { service, instance, ..RowNames::clone(names) })
        });
        let (old_names, new_names) = (old_names.as_ref(), new.map(|_| names));

        let of_nodes =
            |names: &Arc<RowNames>| names.instance.is_empty().then(|| ByNode(Arc::clone(names)));
        let new_key = new_names.and_then(of_nodes);
        reindex(&mut self.of_nodes, old_names.and_then(of_nodes), new_key.zip(new.cloned()));

        let by_service = |names: &Arc<RowNames>| {
            (!names.instance.is_empty()).then(|| ByService(Arc::clone(names)))
        };
        let new_key = new_names.and_then(by_service);
        reindex(&mut self.by_service, old_names.and_then(by_service), new_key.zip(new.cloned()));

        let by_instance = |names: &Arc<RowNames>| {
            let has_default_id = names.id.strip_prefix(DEFAULT_ID) == Some(&names.instance);
            (!names.instance.is_empty() && !has_default_id).then(|| ByInstance(Arc::clone(names)))
        };
        reindex_key(
            &mut self.by_instance,
            old_names.and_then(by_instance),
            new_names.and_then(by_instance),
        );

        let by_status = |row: &CheckV1| {
            (row.status != Status::Passing).then(|| (row.status, ByNode(Arc::clone(names))))
        };
        let new_key = new.and_then(|new| by_status(new));
        reindex(&mut self.by_status, old.and_then(by_status), new_key.zip(new.cloned()));
    }

    /// All rows, ordered by node and id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ByNode, &Arc<CheckV1>)> {
        self.rows.iter()
    }

    /// Invariant: secondary indexes match the rows.
    fn verify(&self) -> Result<(), String> {
        let mut rebuilt = Self::default();
        for (key, row) in self.iter() {
            let (node, id) = (&key.node, &key.id);
            if *node != fold(&row.node) || *id != fold(&row.id) {
                return Err(format!("check {}/{} is kept under {node}/{id}", row.node, row.id));
            }
            rebuilt.put(Arc::clone(row));
        }
        if rebuilt.by_instance != self.by_instance
            || rebuilt.of_nodes != self.of_nodes
            || rebuilt.by_service != self.by_service
            || rebuilt.by_status != self.by_status
            || rebuilt.marked_kept != self.marked_kept
        {
            return Err("indexes of checks do not follow from their rows".into());
        }
        Ok(())
    }
}

impl TableRecord for Arc<CheckV1> {
    fn type_name(&self) -> &'static str {
        "Check"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.node).as_bytes());
        hash.bytes(fold(&self.id).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        let definition = self.definition_json.as_ref().map_or(0, |text| text.len());
        let texts = self.output.len() + self.notes.len() + self.name.len() + definition;
        128 + texts + self.service_tags.iter().map(|tag| tag.len() + 2).sum::<usize>()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        for name in [
            &mut row.node,
            &mut row.id,
            &mut row.name,
            &mut row.notes,
            // Share the outputs of checks too, because many checks have the same output.
            &mut row.output,
            &mut row.service_id,
            &mut row.service_name,
            &mut row.kind,
            &mut row.interval,
            &mut row.timeout,
        ] {
            names.name(name);
        }
        row.service_tags.iter_mut().for_each(|tag| names.name(tag));
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touched.key(change, WatchedData::NodeChecks(fold(&self.node)));
        for row in change.rows() {
            let Row::Check(row) = row else { continue };
            touched.key(change, WatchedData::Status(row.status));
            if row.status == Status::Critical && row.id.eq_ignore_ascii_case(SERF_HEALTH) {
                touched.key(change, WatchedData::FailedNodes);
            }
            if !row.service_id.is_empty() {
                touched.key(change, WatchedData::ServiceChecks(fold(&row.service_name)));
            } else if change.after.is_none() {
                // Removing a node-level check also raises the index of the services table, so the
                // reads that depend on that table must wake.
                touched.key(change, WatchedData::Table(Table::Services));
            }
        }
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        on_node(space, &self.node)
    }

    fn put(self, space: &mut Space) -> bool {
        space.checks.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.checks.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: the node and the service of every check exist.
    fn verify(space: &Space) -> Result<(), String> {
        space.checks.verify()?;
        for (key, row) in space.checks.iter() {
            let (node, id) = (&key.node, &key.id);
            space.indexes.verify_row(Table::Checks, row.create_index, row.modify_index)?;
            if space.nodes.get(node).is_none() {
                return Err(format!("check {id} is on node {node}, which does not exist"));
            }
            let service = fold(&row.service_id);
            if !service.is_empty() {
                let service = space.services.get(node, &service);
                if service.is_none_or(|service| service.name != row.service_name) {
                    return Err(format!("check {id} on node {node} names a wrong service"));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_maps_share_the_names_of_an_updated_check() {
        let mut checks = Checks::default();
        for status in [Status::Critical, Status::Passing, Status::Warning] {
            let row = CheckV1 {
                node: "N1".into(),
                id: "c".into(),
                service_id: "web-1".into(),
                service_name: "web".into(),
                status,
                ..CheckV1::default()
            };
            checks.put(row.into());
            let names = &checks.rows.keys().next().expect("a row").0;
            let of_instance = &checks.by_instance.iter().next().expect("a key").0;
            let of_service = &checks.by_service.keys().next().expect("a row").0;
            assert!(Arc::ptr_eq(names, of_instance) && Arc::ptr_eq(names, of_service));
        }
    }

    /// The checks change their status, their instance and their service, and some are removed.
    #[test]
    fn indexes_find_the_same_rows_as_a_search_of_the_table() {
        const STATUSES: [Status; 3] = [Status::Passing, Status::Warning, Status::Critical];
        let nodes = ["n1", "n2"].map(Name::from);
        let instances = ["", "a", "b"].map(Name::from);
        // A check with a default id may also belong to another instance, or to the node.
        let ids = ["c", "service:", "service:a", "Service:B", "service:a:1", "t", "u"];
        let mut checks = Checks::default();
        for step in 0..300 {
            let instance = &instances[step / 3 % 3];
            let service = if instance.is_empty() { "" } else { ["db", "web"][step / 4 % 2] };
            let row = CheckV1 {
                node: Name::clone(&nodes[step % 2]),
                id: ids[step % 7].into(),
                service_id: Name::clone(instance),
                service_name: service.into(),
                status: STATUSES[step / 5 % 3],
                ..CheckV1::default()
            };
            match step % 11 {
                0 => _ = checks.remove(&row.node, &fold(&row.id)),
                _ => _ = checks.put(row.into()),
            }
            checks.verify().expect("the indexes follow from the rows");

            let rows = || checks.iter().map(|(_, row)| row);
            for status in STATUSES {
                let wanted = rows().filter(|row| row.status == status);
                assert!(checks.with_status(status).eq(wanted), "{status:?} in step {step}");
            }
            for (node, instance) in nodes.iter().flat_map(|n| instances.iter().map(move |i| (n, i)))
            {
                let wanted = rows().filter(|row| row.node == *node && row.service_id == *instance);
                let found = checks.of_instance(node, instance);
                assert!(found.eq(wanted), "{node}/{instance} in step {step}");
            }
        }
    }
}
