//! Catalog leases, and services that clients deregister everywhere.

use model::command::{Command, DeregisterEverywhereV1, LeaseCommandV1};
use model::gossip::event::GossipEvent;
use model::row::{NodeV1, SERF_HEALTH};
use model::rpc::{Body, CatalogLease, NewLease, RpcError};
use model::{LeaseId, Name};

use super::{WriteScope, session};
use crate::endpoint::{Endpoint, WriteResult, rejected};

impl Endpoint {
    /// Registers services and checks with a new lease, which belongs to the token of the request.
    pub(super) async fn create_lease(&self, frame: &WriteScope<'_>, new: &NewLease) -> WriteResult {
        let ttl_ms = new.ttl_ms;
        if !NewLease::TTL_MS.contains(&ttl_ms) {
            return Err(rejected("the TTL of a lease must be between 1s and 24h"));
        }
        self.check_texts(frame.namespace, &new.registration).await?;
        let register = Box::new(self.check_registration(frame.namespace, &new.registration).await?);
        self.await_health(frame.namespace, &register.node.name).await;
        if let Some(node) = self.node_with_agent(frame.namespace, &register.node) {
            return Err(rejected(format!(
                "node '{node}' has an agent, which would remove services that it does not know: \
                 register at this agent, or choose another node name"
            )));
        }
        let id = LeaseId(session::id(frame.retry, &self.parts.rng).0);
        let owner = frame.subject.identity().map(|identity| identity.accessor);
        let create = LeaseCommandV1::Create { id, ttl_ms, owner, register };
        let (index, _) = self.propose(frame, Command::LeaseV1(create)).await?;
        Ok((index, Body::Lease(CatalogLease { id, ttl_ms })))
    }

    /// Returns the name of the node that a registration changes, if that node has an agent. Checks
    /// two names, because a registration with a known id and a new name renames the node.
    fn node_with_agent(&self, namespace: &str, node: &NodeV1) -> Option<Name> {
        let state = self.parts.consensus.state();
        let of_id = node.id.and_then(|id| state.node_by_id(namespace, id));
        let names = [Some(&node.name), of_id.as_ref().map(|known| &known.name)];
        let has_agent = |name: &&Name| state.check(namespace, name, SERF_HEALTH).is_some();
        names.into_iter().flatten().find(has_agent).cloned()
    }

    /// Restarts the TTL of a lease. See [`Endpoint::renew_session`] for the order of the steps.
    pub(in crate::endpoint) async fn renew_lease(
        &self,
        namespace: &str,
        text: &Name,
    ) -> WriteResult {
        let unknown = || RpcError::NotFound(format!("Lease id '{text}' not found"));
        self.confirm_for_renewal().await?;
        let id: LeaseId = text.parse().map_err(|_| unknown())?;
        let known = self.parts.consensus.state().lease(namespace, id).ok_or_else(unknown)?;
        if !self.parts.duties.leases.renew(id, known.ttl_ms, self.now())? {
            return Err(unknown());
        }
        let state = self.parts.consensus.state();
        let ttl_ms = state.lease(namespace, id).ok_or_else(unknown)?.ttl_ms;
        Ok((state.applied(), Body::Lease(CatalogLease { id, ttl_ms })))
    }

    /// Ends a lease and deregisters everything that belongs to it.
    pub(super) async fn revoke_lease(&self, frame: &WriteScope<'_>, text: &Name) -> WriteResult {
        match text.parse::<LeaseId>() {
            Ok(id) => self.propose(frame, Command::LeaseV1(LeaseCommandV1::End(id))).await,
            // The text is not an id, so there is no lease to end.
            Err(_) => Ok((self.parts.consensus.state().applied(), Body::Done)),
        }
    }

    /// Removes a service from the catalog, and tells the agent of its node to remove it too. If the
    /// agent is not alive now, it removes the service when it returns.
    pub(super) async fn deregister_everywhere(
        &self,
        frame: &WriteScope<'_>,
        node: &Name,
        service_id: &Name,
    ) -> WriteResult {
        if node.is_empty() || service_id.is_empty() {
            return Err(rejected("Must provide node and service ID"));
        }
        let (node, service_id) = (Name::clone(node), Name::clone(service_id));
        self.await_health(frame.namespace, &node).await;
        let gone = DeregisterEverywhereV1 { node, service_id };
        let done = self.propose(frame, Command::DeregisterEverywhereV1(gone.clone())).await?;
        let state = self.parts.consensus.state();
        let namespace = frame.namespace;
        if state.is_removed_service(namespace, &gone.node, &gone.service_id)
            && let Some(node) = state.node(namespace, &gone.node)
        {
            let event = GossipEvent::CompareServices(Name::clone(&node.name));
            if let Err(error) = self.parts.gossip.fire_event(event).await {
                tracing::debug!(node = %node.name, %error,
                    "cannot tell an agent that a service of its node was deregistered; the agent \
                     notices it when it next compares its services with the catalog");
            }
        }
        Ok(done)
    }
}
