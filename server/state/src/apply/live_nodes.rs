//! Keeps the live nodes and the catalog leases when a snapshot is restored.
//!
//! The catalog is newer than the snapshot. If the restore replaced the services of a live node,
//! healthy services that were registered after the snapshot would disappear until the node's agent
//! has registered them again. The same is true for services whose programs renew a catalog lease.
//!
//! A node that only the snapshot has may be dead, or belong to another cluster. It keeps its status, but
//! its `serfHealth` gets the output [`UNCONFIRMED`]. The leader writes the usual output as soon as gossip
//! reports the node as alive. Until then, another restore does not keep the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Name;
use model::row::{CheckV1, LeaseV1, NodeV1, RemovedServiceV1, SERF_HEALTH, ServiceV1, Status};

use super::ApplyContext;
use crate::fold::fold;
use crate::state::Space;
use crate::table::LeasedRow;
use crate::versions;

/// Output of `serfHealth` that marks a node. Restores compare it, so it never changes.
const UNCONFIRMED: &str = "Restored from a snapshot; gossip has not confirmed the agent yet";

/// Decides for which nodes of a namespace the status of `serfHealth` comes from gossip.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeTrust {
    has_marks: bool,
    is_default: bool,
}

impl NodeTrust {
    /// `is_default` says whether the namespace is `default`.
    pub(super) fn new(version: u32, is_default: bool) -> Self {
        Self { has_marks: version >= versions::RESTORE_MARKS_NODES, is_default }
    }

    /// Whether gossip has given this node its status. Outside `default`, it knows only the copies.
    pub(super) fn is_confirmed(self, space: &Space, node: &Name) -> bool {
        let is_member = || self.is_default || space.node_copies.contains_key(node);
        let is_marked = || health(space, node).is_some_and(|check| &*check.output == UNCONFIRMED);
        !self.has_marks || is_member() && !is_marked()
    }
}

fn health<'a>(space: &'a Space, node: &Name) -> Option<&'a Arc<CheckV1>> {
    space.checks.get(node, &fold(&SERF_HEALTH.into()))
}

impl ApplyContext<'_> {
    /// Copies rows into the restored tables: the live nodes with their services, checks and
    /// coordinates, and the catalog leases with everything that belongs to them. `before` contains
    /// the tables before the restore. The copied rows replace what the snapshot has about the same
    /// nodes and leases.
    pub(super) fn keep_live_nodes(&mut self, before: &Space, trust: NodeTrust) {
        self.keep_removed_services(before);
        for (key, node) in before.nodes.iter() {
            match health(before, key) {
                Some(check) if check.status == Status::Critical => {
                    self.keep_failure(key, node, check);
                }
                Some(_) if trust.is_confirmed(before, key) => self.keep_node(before, key, node),
                // The node has no known agent, so keep what the snapshot contains about it.
                _ => {}
            }
        }
        let leases = || before.leases.iter().filter(|lease| lease.ttl_ms > 0);
        leases().for_each(|lease| self.keep_leased_services(before, lease));
        // A check can belong to a service that has another lease, so copy all services first.
        leases().for_each(|lease| self.keep_leased_checks(before, lease));
    }

    /// Marks the nodes that look alive in the restored tables, but were not kept from `before`.
    pub(super) fn mark_unconfirmed_nodes(&mut self, before: Option<&Space>, trust: NodeTrust) {
        let is_live = |check: &&Arc<CheckV1>| check.status != Status::Critical;
        let was_kept = |node: &Name| {
            before.is_some_and(|before| {
                health(before, node).filter(is_live).is_some() && trust.is_confirmed(before, node)
            })
        };
        let restored = self.space.nodes.iter().filter(|(node, _)| !was_kept(node));
        let checks = restored.filter_map(|(node, _)| health(self.space, node).filter(is_live));
        let checks: Vec<_> = checks.map(|check| CheckV1::clone(check)).collect();

        for check in checks {
            self.put_check(CheckV1 {
                output: UNCONFIRMED.into(),
                modify_index: self.index,
                ..check
            });
        }
    }

    /// Keeps the list of services that were deregistered everywhere and that their agents have not
    /// removed yet. These services must not return with the snapshot.
    fn keep_removed_services(&mut self, before: &Space) {
        // For nodes that existed before the restore, `before` has the newer list of removed
        // services. So first forget what the snapshot lists for these nodes.
        let restored: Vec<_> = self.space.removed_services.iter().cloned().collect();
        for row in restored.iter().filter(|row| before.nodes.by_id(&row.node_id).is_some()) {
            self.forget_removed_service(row.node_id, &row.service_id);
        }
        for row in before.removed_services.iter() {
            if let Some(node) = self.space.nodes.by_id(&row.node_id).map(|node| fold(&node.name)) {
                self.remove_service(&node, &row.service_id);
            }
            self.put_removed_service(RemovedServiceV1::clone(row));
        }
        self.limit_removed_services();
    }

    /// Keeps the critical health check of a failed node, if the snapshot contains this node.
    /// Otherwise the node could look healthy until the leader has compared the catalog with gossip.
    fn keep_failure(&mut self, key: &Name, node: &NodeV1, health: &CheckV1) {
        let is_same = self.space.nodes.get(key).is_some_and(|known| known.id == node.id);
        let known = self.space.checks.get(key, &fold(&health.id)).filter(|_| is_same);
        let Some(known) = known.map(|known| CheckV1::clone(known)) else { return };
        self.keep_check(&CheckV1 {
            status: health.status,
            output: Name::clone(&health.output),
            modify_index: self.index,
            ..known
        });
    }

    fn keep_node(&mut self, before: &Space, key: &Name, node: &NodeV1) {
        self.keep_node_row(key, node);
        self.mark_copy(key, before.node_copies.contains_key(key));
        // Drop the leases that the snapshot has for this node. They are from a time at which the
        // node had no agent.
        self.drop_leases_of_node(key);
        let kept: BTreeSet<Name> = before.services.on_node(key).map(|row| fold(&row.id)).collect();
        let restored: Vec<Name> =
            self.space.services.on_node(key).map(|row| fold(&row.id)).collect();
        let gone = restored.iter().filter(|id| !kept.contains(*id));
        gone.for_each(|id| self.remove_service(key, id));
        before.services.on_node(key).for_each(|row| _ = self.put_service(ServiceV1::clone(row)));
        let restored = self.space.checks.on_node(key).cloned().collect();
        self.replace_checks(key, restored, before.checks.on_node(key).cloned().collect());
        before.coordinates.of_node(key).for_each(|row| self.put_coordinate(row));
    }

    /// Stores the row of a node. Removes other nodes with the same name or the same id, which come
    /// from the snapshot. Returns whether the snapshot has this node.
    fn keep_node_row(&mut self, key: &Name, node: &NodeV1) -> bool {
        let known = node.id.and_then(|id| self.space.nodes.by_id(&id));
        if let Some(other) = known.map(|known| fold(&known.name)).filter(|other| other != key) {
            self.remove_node(&other);
        }
        if self.space.nodes.get(key).is_some_and(|known| known.id != node.id) {
            self.remove_node(key);
        }
        let is_known = self.space.nodes.get(key).is_some();
        self.put_node(node.clone());
        is_known
    }

    fn keep_leased_services(&mut self, before: &Space, lease: &LeaseV1) {
        let key = fold(&lease.node);
        let Some(node) = before.nodes.get(&key) else { return };
        let owns_node = !self.keep_node_row(&key, node)
            || self.space.leases.on_node(&key).any(|lease| lease.owns_node);
        if let Some(old) = self.remove_lease(lease.id) {
            // Remove the services and checks that were deregistered after the snapshot.
            let at = fold(&old.node);
            let gone = old.services.iter().filter(|id| before.services.get(&at, id).is_none());
            gone.for_each(|id| self.remove_service(&at, id));
            let gone = old.checks.iter().filter(|id| before.checks.get(&at, id).is_none());
            gone.for_each(|id| self.remove_check(&at, id));
        }
        for id in &lease.services {
            let Some(service) = before.services.get(&key, id) else { continue };
            self.leave_lease(LeasedRow::Service(Name::clone(&key), Name::clone(id)));
            self.put_service(ServiceV1::clone(service));
            let kept: Vec<_> = before.checks.of_instance(&key, id).cloned().collect();
            for check in &kept {
                self.leave_lease(LeasedRow::Check(Name::clone(&key), fold(&check.id)));
            }
            let restored = self.space.checks.of_instance(&key, id).cloned().collect();
            self.replace_checks(&key, restored, kept);
        }
        self.put_lease(LeaseV1 { owns_node, checks: BTreeSet::new(), ..lease.clone() });
    }

    fn keep_leased_checks(&mut self, before: &Space, lease: &LeaseV1) {
        let key = fold(&lease.node);
        let node = self.space.nodes.get(&key).map(|node| Name::clone(&node.name));
        let Some(node) = node else { return };
        let mut checks = BTreeSet::new();
        for id in &lease.checks {
            let Some(check) = before.checks.get(&key, id) else { continue };
            let service = fold(&check.service_id);
            // If the service of the check has no lease, the service exists only if the snapshot
            // contains it. Do not keep a check whose service is missing.
            if service.is_empty() || self.space.services.get(&key, &service).is_some() {
                self.leave_lease(LeasedRow::Check(Name::clone(&key), Name::clone(id)));
                self.register_check(&node, check);
                checks.insert(Name::clone(id));
            }
        }
        let Some(row) = self.space.leases.get(lease.id) else { return };
        let row = LeaseV1 { checks, ..LeaseV1::clone(row) };
        if row.is_empty() {
            self.empty_leases.push(row.id);
        }
        self.put_lease(row);
    }

    /// Replaces the checks `restored`, which come from the snapshot, by the checks `kept`, which
    /// the node had before the restore.
    pub(super) fn replace_checks(
        &mut self,
        node: &Name,
        restored: Vec<Arc<CheckV1>>,
        kept: Vec<Arc<CheckV1>>,
    ) {
        let ids: BTreeSet<Name> = kept.iter().map(|row| fold(&row.id)).collect();
        let restored = restored.iter().map(|row| fold(&row.id));
        restored.filter(|id| !ids.contains(id)).for_each(|id| self.remove_check(node, &id));
        kept.iter().for_each(|row| self.keep_check(row));
    }

    /// Stores a check. If the check is critical now, ends the restored sessions that depend on it.
    fn keep_check(&mut self, row: &CheckV1) {
        self.put_check(row.clone());
        if row.status == Status::Critical {
            self.end_sessions_of_check(&fold(&row.node), &fold(&row.id));
        }
    }
}
