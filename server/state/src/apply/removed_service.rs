//! Deregisters services everywhere: in the catalog, and on the agent that had registered them.
//!
//! If a service is missing in the catalog, the agent of its node registers the service again. So
//! the state remembers the removed service. If the agent registers the service, the state rejects
//! the registration, and the agent then removes the service too. This also works if the agent was
//! not running when the service was removed.

use std::sync::Arc;

use model::command::{DeregisterEverywhereV1, Outcome, RegisterV1, Rejection};
use model::row::{RemovedServiceV1, SERF_HEALTH};
use model::{Name, NodeId};

use super::ApplyContext;
use crate::fold::fold;

impl ApplyContext<'_> {
    pub(super) fn deregister_everywhere(
        &mut self,
        gone: &DeregisterEverywhereV1,
    ) -> Result<Outcome, Rejection> {
        let (node, service_id) = (fold(&gone.node), fold(&gone.service_id));
        self.remove_service(&node, &service_id);
        // Only nodes with an agent have this check.
        let has_agent = self.space.checks.get(&node, &fold(&SERF_HEALTH.into())).is_some();
        let node_id = self.space.nodes.get(&node).and_then(|row| row.id);
        if let Some(node_id) = node_id.filter(|_| has_agent) {
            let row = RemovedServiceV1 { node_id, service_id, create_index: self.index };
            self.put_removed_service(row);
            self.limit_removed_services();
        }
        Ok(Outcome::Done)
    }

    pub(super) fn put_removed_service(&mut self, row: RemovedServiceV1) {
        let row = self.interned(row);
        let before = self.space.removed_services.put(Arc::clone(&row));
        self.changed(before, Some(row));
    }

    /// Forgets the oldest removed services if there are too many.
    pub(super) fn limit_removed_services(&mut self) {
        for row in self.space.removed_services.surplus() {
            self.forget_removed_service(row.node_id, &row.service_id);
        }
    }

    /// Forgets a removed service, because the agent of its node has removed it too, or because a
    /// client has registered it again. From then on, the agent can register the service again.
    pub(super) fn forget_removed_service(&mut self, node: NodeId, service: &Name) {
        let Some(row) = self.space.removed_services.remove(node, service) else { return };
        self.changed(Some(row), None);
    }

    /// Rejects an agent's registration if it contains a service that was deregistered everywhere.
    pub(super) fn refuse_removed_services(
        &self,
        node: NodeId,
        register: &RegisterV1,
    ) -> Result<(), Rejection> {
        let removed = &self.space.removed_services;
        if removed.is_empty() {
            return Ok(());
        }
        let mut services = register.services.iter().map(|service| &service.id);
        match services.find(|id| removed.contains(node, &fold(id))) {
            Some(id) => Err(Rejection::deregistered_everywhere(id)),
            None => Ok(()),
        }
    }
}
