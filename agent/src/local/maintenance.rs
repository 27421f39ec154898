//! Maintenance mode that an operator changes through another agent.
//!
//! The other agent can change only the catalog. The change takes effect at once. But this agent
//! would undo it when it next compares its own state with the catalog, because its own state takes
//! precedence. So before each comparison, this agent looks for such changes, which are called
//! requests, and changes its own state accordingly.
//!
//! A request is a check that has the id of a maintenance check, but not the type `maintenance`. If
//! the check is passing, maintenance mode ends, otherwise it begins. Checks that this agent itself
//! has written have the type `maintenance`, so they are not requests. Otherwise, an outdated check
//! could turn maintenance mode on again. This would happen if a client ended the mode on this node
//! while no server could be reached.

use std::sync::Arc;

use model::row::{CheckV1, NODE_MAINTENANCE, SERVICE_MAINTENANCE, Status};
use tokio::time::Instant;

use super::LocalRegistry;
use super::entry::DefinitionSource;
use super::state::LocalState;
use super::store::RowEdit;
use super::sync::unsynced::SyncTarget;
use crate::definition::{MAINTENANCE_TYPE, maintenance_check};

impl LocalRegistry {
    /// Carries out requests in the catalog's `checks`, and removes them from this list. Does not
    /// wait until the changes are on disk.
    pub(super) fn follow_requests(&self, checks: &mut Vec<Arc<CheckV1>>) {
        let now = self.clock().now();
        let followed = self.change(|state| Ok(state.follow_requests(checks, now)));
        if let Err(error) = followed {
            tracing::warn!(namespace = self.logged_namespace(), %error,
                "a client has changed the maintenance mode through another agent, but this agent \
                 cannot apply the change");
        }
    }
}

impl LocalState {
    fn follow_requests(&mut self, checks: &mut Vec<Arc<CheckV1>>, now: Instant) -> Vec<RowEdit> {
        let mut edits = Vec::new();
        checks.retain(|check| match self.follow_request(check, now) {
            Some(changes) => {
                edits.extend(changes);
                false
            }
            None => true,
        });
        edits
    }

    /// Carries out a request. Returns `None` if the check is not a request, or if the check only
    /// has to be removed from the catalog.
    fn follow_request(&mut self, check: &CheckV1, now: Instant) -> Option<Vec<RowEdit>> {
        // If a client has changed this check on this node, and the catalog does not have the change
        // yet, that change is newer than the request.
        let is_copied = self.is_on_copy && check.service_id.is_empty();
        if is_copied || !is_request(check) || self.unsynced.contains(&SyncTarget::check(&check.id))
        {
            return None;
        }
        let (is_on, id) = (self.checks.contains_key(&check.id), &check.id);
        let changes = match (check.status, is_on) {
            (Status::Passing, false) => return None,
            (Status::Passing, true) => self.remove_check(id),
            (_, true) => return Some(Vec::new()),
            (_, false) => {
                let service = Some(&*check.service_id).filter(|service| !service.is_empty());
                let definition = maintenance_check(id, service, &check.notes);
                self.add_check(definition, DefinitionSource::Api, now)
            }
        };
        // An error means that the service does not exist on this node.
        let changes = changes.ok()?;
        tracing::info!(namespace = self.logged_namespace.as_deref(), check = %id, enabled = !is_on,
            "maintenance mode changed, because a client has requested it through another agent");
        Some(changes)
    }
}

fn is_request(check: &CheckV1) -> bool {
    let is_maintenance = match check.id.strip_prefix(SERVICE_MAINTENANCE) {
        Some(service) => !service.is_empty() && *service == *check.service_id,
        None => &*check.id == NODE_MAINTENANCE && check.service_id.is_empty(),
    };
    is_maintenance && &*check.kind != MAINTENANCE_TYPE
}
