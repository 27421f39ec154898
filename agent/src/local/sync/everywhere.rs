//! Services that a client has deregistered everywhere: the catalog refuses them, and the agent
//! removes them.
//!
//! A client may register such a service again before the agent has learned of its removal. For
//! example, a program registers itself when its machine starts, and the service was deregistered
//! while the machine was off. This registration is newer than the removal, so the service stays. A
//! service in a configuration file that the agent has just read also stays. To deregister such a
//! service for good, delete it from the file, too. If the registration and the removal come at
//! about the same time, the service stays.

use std::sync::Arc;

use model::Name;
use model::rpc::{ErrorCause, Op, RpcError};

use super::diff::CatalogPush;
use super::unsynced::SyncTarget;
use crate::local::LocalRegistry;
use crate::local::store::ChangeNumber;

/// Services that were removed because the catalog refuses them. The catalog does not know of the
/// removals yet.
#[derive(Default)]
pub(crate) struct RefusedServices {
    /// Each service, with the version of the local state after its removal.
    removals: Vec<(SyncTarget, u64)>,
    /// Ticket of the latest removal. When this removal is on disk, the earlier ones are, too.
    ticket: Option<ChangeNumber>,
}

impl LocalRegistry {
    /// Requests an immediate full comparison with the catalog.
    pub(crate) fn compare_now(&self) {
        self.full_wanted.notify_one();
    }

    /// Removes a service that the catalog has refused, and adds it to `refused`. If a client has
    /// registered the service again since, keeps it and returns false.
    pub(crate) fn remove_refused(&self, service: &Name, refused: &mut RefusedServices) -> bool {
        let (target, now) = (SyncTarget::service(service), self.clock().now());
        let mut is_claimed = false;
        let removed = self.change(|state| {
            is_claimed = state.unsynced.is_claimed(service, now);
            if is_claimed {
                return Ok(Vec::new());
            }
            let edits = state.remove_service(service)?;
            let removal = state.unsynced.get(&target).map(|change| change.version);
            refused.removals.extend(removal.map(|version| (target, version)));
            Ok(edits)
        });
        match removed {
            Ok(_) if is_claimed => {}
            Ok(ticket) => {
                refused.ticket = refused.ticket.max(ticket);
                tracing::info!(namespace = self.logged_namespace(), %service,
                    "service removed: a client has deregistered it everywhere");
            }
            Err(error) => tracing::debug!(namespace = self.logged_namespace(), %service, %error,
                "a client has deregistered this service everywhere; this agent no longer had it"),
        }
        !is_claimed
    }

    /// Waits until the removals of these services are on disk. The next push tells the catalog of
    /// the removals, and must not start earlier, because after this push, the catalog accepts the
    /// services again. If a service were still on disk, an agent that crashes would register it
    /// again at its next start.
    ///
    /// If the disk does not work, the next push does not mention the removals, so the catalog
    /// continues to refuse the services.
    pub(crate) async fn save_refused(&self, refused: RefusedServices) {
        let Err(error) = self.saved(refused.ticket).await else { return };
        tracing::warn!(namespace = self.logged_namespace(), %error,
            "cannot delete services from this agent's disk after a client has deregistered them \
             everywhere; the catalog continues to refuse them");
        let mut state = self.state();
        for (target, version) in refused.removals {
            state.unsynced.settle(&target, version);
        }
    }
}

/// If the catalog has refused this registration because a client has deregistered the service
/// everywhere, returns the id of the service.
pub(crate) fn refused_service(push: &CatalogPush, result: &Result<(), RpcError>) -> Option<Name> {
    match (&push.op, result) {
        (Op::Register(registration), Err(error))
            if error.classify() == ErrorCause::DeregisteredEverywhere =>
        {
            registration.services.first().map(|service| Arc::clone(&service.id))
        }
        _ => None,
    }
}

/// Returns the write that makes the catalog accept a service again. `refused` is the registration
/// that the catalog has refused.
pub(crate) fn acceptance(refused: &CatalogPush, node: &Name, service: Name) -> CatalogPush {
    let op = Op::Deregister { node: Arc::clone(node), service_id: Some(service), check_id: None };
    CatalogPush { op, token: refused.token.clone(), covers: Vec::new() }
}
