//! Anti-entropy in a namespace other than `default`, where the catalog has a copy of this node.

use model::Name;
use model::backend::Backend;
use model::catalog::node_copy::{NamespacePresence, NodeCopies};
use model::command::Rejection;
use model::rpc::{Op, Request, RpcError};

use super::diff::CatalogCopy;
use crate::local::LocalRegistry;

impl LocalRegistry {
    /// Asks the leader about the copies of this node, with the agent's own token.
    pub(crate) async fn read_copies(&self, backend: &dyn Backend) -> Result<NodeCopies, RpcError> {
        let node = Name::clone(&self.node().name);
        let rows_of = (!self.is_default()).then(|| Name::clone(self.namespace()));
        let token = Name::clone(&self.state().tokens.for_agent().0);

        let hold_ms = rt::millis(self.shared.hold);
        let request = Request { token, hold_ms, ..Request::new(Op::NodeCopies { node, rows_of }) };
        backend.ask(request).await?.body.try_into()
    }

    /// Returns what the catalog has of this node in this registry's namespace. Closes the registry if
    /// the namespace is gone.
    pub(super) async fn read_own_copy(
        &self,
        backend: &dyn Backend,
    ) -> Result<CatalogCopy, RpcError> {
        let found = match self.read_copies(backend).await {
            // The services have their own tokens, so they can still be written.
            Err(error) if error.is_denied() => NodeCopies::default(),
            found => found?,
        };

        if found.presence != NamespacePresence::Present {
            self.close(found.presence);
            return Err(RpcError::Rejected(Rejection::missing_namespace(self.namespace())));
        }
        Ok(CatalogCopy { node: None, services: found.services, checks: found.checks })
    }

    /// Closes the registry of a missing namespace. Its services are dropped only after a deletion, because
    /// the namespace may also be about to be created or restored.
    fn close(&self, presence: NamespacePresence) {
        _ = self.change(|state| {
            let is_empty = state.services.is_empty() && state.checks.is_empty();
            state.is_closed = is_empty || presence == NamespacePresence::Deleted;
            if is_empty || !state.is_closed {
                return Ok(Vec::new());
            }

            tracing::info!(namespace = %self.namespace(), services = state.services.len(),
                "services and checks removed, because their namespace was deleted");
            let mut edits = Vec::new();
            while let Some(id) = state.services.keys().next().cloned() {
                edits.extend(state.remove_service(&id)?);
            }
            while let Some(id) = state.checks.keys().next().cloned() {
                edits.extend(state.remove_check(&id)?);
            }
            Ok(edits)
        });
    }
}
