//! Registers a node, its services and its checks, in this order. If one of them is rejected, none
//! is registered.
//!
//! A repeated registration that changes nothing raises no index and wakes no blocking read. Agents,
//! operators and synchronisation tools constantly repeat their registrations.

use std::sync::Arc;

use model::Name;
use model::catalog::compare::{IgnoredCheckFields, same_check, same_node, same_service};
use model::command::{CatalogWriteV1, NodeWriteV1, Outcome, RegisterV1, Rejection};
use model::row::{CheckV1, NodeV1, SERF_HEALTH, ServiceV1, Status};

use super::ApplyContext;
use crate::fold::{fold, same};

/// How a registration changes the record of the node.
struct NodePlan {
    /// The row to store; `None` if the record stays as it is.
    row: Option<NodeV1>,
    /// Previous name of the node, if the node's id was registered under another name. The old
    /// record is removed with its services and checks.
    renamed_from: Option<Name>,
    /// Name of the node after the registration. Its services and checks refer to this name.
    name: Name,
}

impl ApplyContext<'_> {
    /// Applies a catalog write for one machine. The request identifies the machine by its node id.
    /// The write comes from the machine's own agent or from the leader.
    ///
    /// A machine may hang, be replaced by another one with the same node name, and then resume. The
    /// check of the id rejects late writes of the old machine, which would change the records of
    /// the new one.
    pub(super) fn node_write(&mut self, request: &NodeWriteV1) -> Result<Outcome, Rejection> {
        if let Some(name) = request.under()
            && let Some(holder) = self.space.nodes.get(&fold(name)).and_then(|node| node.id)
            && holder != request.id
        {
            return Err(Rejection::name_passed_on(name, request.id, holder));
        }
        match &request.write {
            CatalogWriteV1::Register(register) => {
                self.refuse_removed_services(request.id, register)?;
                self.register(register)
            }
            CatalogWriteV1::Deregister(gone) => {
                if let Some(service) = &gone.service_id {
                    self.forget_removed_service(request.id, &fold(service));
                }
                // A team's own node of the same name is not the agent's.
                if &*self.namespace != model::DEFAULT_NAMESPACE && !self.is_copy(&fold(&gone.node))
                {
                    return Ok(Outcome::Done);
                }
                self.deregister(gone)
            }
        }
    }

    pub(super) fn register(&mut self, request: &RegisterV1) -> Result<Outcome, Rejection> {
        if request.node.name.is_empty() {
            return Err(Rejection::Other("Must provide node".into()));
        }
        let plan = self.plan_node(request)?;
        self.protect_copies_from(request, plan.row.is_some(), plan.renamed_from.as_ref())?;
        self.check_services_of_checks(request)?;
        // All conditions are met. The following steps write records, so none of them may fail.
        if let Some(old) = &plan.renamed_from {
            self.remove_node(old);
        }
        if let Some(row) = plan.row {
            self.put_node(row);
        }
        for service in &request.services {
            self.register_service(&plan.name, service);
        }
        for check in &request.checks {
            self.register_check(&plan.name, check);
        }
        Ok(Outcome::Done)
    }

    /// Decides how to store the node. Names are unique without regard to case, and ids are unique.
    /// A node with an id may change its name, and may take the name of a node that is dead or has
    /// no id.
    fn plan_node(&self, request: &RegisterV1) -> Result<NodePlan, Rejection> {
        let wanted = &request.node;
        let key = fold(&wanted.name);
        let named = self.space.nodes.get(&key);
        if let (Some(named), true) = (named, request.skip_node_update) {
            let name = Name::clone(&named.name);
            return Ok(NodePlan { row: None, renamed_from: None, name });
        }
        let known = wanted.id.and_then(|id| self.space.nodes.by_id(&id));
        let renamed_from = known.map(|known| fold(&known.name)).filter(|old| *old != key);
        if let (Some(id), Some(holder)) = (wanted.id, named)
            && holder.id != Some(id)
            && (holder.id.is_some() || renamed_from.is_some())
            && self.alive(&key)
        {
            // This is Consul's error message. Consul adds the address only if the node changes its
            // name.
            let moving = match &renamed_from {
                Some(_) => format!(" ({})", wanted.address),
                None => String::new(),
            };
            return Err(Rejection::Node(format!(
                "Error while renaming Node ID: \"{id}\"{moving}: Node name {} is reserved by node \
                 {} with name {} ({})",
                wanted.name,
                holder.id.map_or(String::new(), |id| id.to_string()),
                holder.name,
                holder.address,
            )));
        }

        let base = known.or(named);
        let mut row = wanted.clone();
        // A registration without an id does not remove the id that the node already has.
        row.id = row.id.or_else(|| base.and_then(|base| base.id));
        row.create_index = base.map_or(self.index, |base| base.create_index);
        row.modify_index = self.index;
        let name = Name::clone(&row.name);
        if renamed_from.is_none()
            && let Some(base) = base
            && same(&row.name, &base.name)
            && same_node(&row, base)
        {
            let name = Name::clone(&base.name);
            return Ok(NodePlan { row: None, renamed_from: None, name });
        }
        Ok(NodePlan { row: Some(row), renamed_from, name })
    }

    /// Returns whether gossip reports the node as alive. No other node may take the name of a live
    /// node.
    fn alive(&self, node: &Name) -> bool {
        let check = self.space.checks.get(node, &fold(&SERF_HEALTH.into()));
        check.is_some_and(|check| check.status != Status::Critical)
    }

    /// Requires that the service of each check is in the request or already on the node.
    fn check_services_of_checks(&self, request: &RegisterV1) -> Result<(), Rejection> {
        let node = fold(&request.node.name);
        let known = |id: &Name| {
            request.services.iter().any(|service| same(&service.id, id))
                || self.space.services.get(&node, &fold(id)).is_some()
        };
        let mut bound = request.checks.iter().filter(|check| !check.service_id.is_empty());
        if bound.all(|check| known(&check.service_id)) {
            return Ok(());
        }
        Err(Rejection::CheckService { node: request.node.name.to_string() })
    }

    /// Registers an instance of a service, and returns its row.
    pub(super) fn register_service(&mut self, node: &Name, wanted: &ServiceV1) -> Arc<ServiceV1> {
        let mut row = wanted.clone();
        row.node = Name::clone(node);
        row.create_index = self.index;
        row.modify_index = self.index;
        if let Some(old) = self.space.services.get(&fold(node), &fold(&row.id)) {
            row.create_index = old.create_index;
            if same(&row.node, &old.node) && same_service(&row, old) {
                return Arc::clone(old);
            }
        }
        self.put_service(row)
    }

    /// Returns the instance to which a check belongs. Returns `None` if it is a check of the node
    /// itself, or if there is no such instance.
    pub(super) fn service_of_check(&self, node: &Name, check: &CheckV1) -> Option<Arc<ServiceV1>> {
        if check.service_id.is_empty() {
            return None;
        }
        self.space.services.get(node, &fold(&check.service_id)).cloned()
    }

    /// Registers a check, and returns its row.
    pub(super) fn register_check(&mut self, node: &Name, wanted: &CheckV1) -> Arc<CheckV1> {
        let service = self.service_of_check(&fold(node), wanted);
        self.register_check_of(service.as_deref(), node, wanted.clone())
    }

    /// Like [`ApplyContext::register_check`]. `service` is what [`ApplyContext::service_of_check`] returns for this
    /// check.
    pub(super) fn register_check_of(
        &mut self,
        service: Option<&ServiceV1>,
        node: &Name,
        mut row: CheckV1,
    ) -> Arc<CheckV1> {
        let node_key = fold(node);
        let id = fold(&row.id);
        row.node = Name::clone(node);
        row.create_index = self.index;
        row.modify_index = self.index;
        row.service_name = service.map(|service| Name::clone(&service.name)).unwrap_or_default();
        row.service_tags = service.map(|service| service.tags.clone()).unwrap_or_default();
        let old = self.space.checks.get(&node_key, &id);
        row.create_index = old.map_or(self.index, |old| old.create_index);
        let is_same = |old: &CheckV1| {
            same(&row.node, &old.node) && same_check(&row, old, IgnoredCheckFields::default())
        };
        let written = match old.filter(|old| is_same(old)).cloned() {
            Some(old) => old,
            None => self.put_check(row),
        };
        // As in Consul, every write of a critical check ends the sessions that depend on the check,
        // even if the check is unchanged.
        if written.status == Status::Critical {
            self.end_sessions_of_check(&node_key, &id);
        }
        written
    }
}
