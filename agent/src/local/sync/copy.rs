//! Anti-entropy in a namespace other than `default`, where the catalog has a copy of this node.

use model::backend::Backend;
use model::catalog::node_copy::{NamespacePresence, NodeCopies};
use model::command::Rejection;
use model::namespace::{NamespaceLife, NamespaceState};
use model::rpc::{FailureKind, Op, Request, RpcError};
use model::{LogIndex, Name};

use super::diff::CatalogCopy;
use crate::local::LocalRegistry;

/// Longest wait of a blocking read of namespaces, in milliseconds. Nothing wakes it when a deletion can no
/// longer be undone, so dormant services stay this much longer.
const LIVES_WAIT_MS: u64 = 60_000;

impl LocalRegistry {
    /// Asks the leader about the copies of this node, with the agent's own token.
    pub(crate) async fn read_copies(&self, backend: &dyn Backend) -> Result<NodeCopies, RpcError> {
        let node = Name::clone(&self.node().name);
        let rows_of = (!self.is_default()).then(|| Name::clone(self.namespace()));
        backend.ask(self.own_request(Op::NodeCopies { node, rows_of })).await?.body.try_into()
    }

    /// Asks about these namespaces. Unless `min_index` is 0, waits for a change after that index.
    pub(crate) async fn read_lives(
        &self,
        backend: &dyn Backend,
        names: Vec<Name>,
        min_index: LogIndex,
    ) -> Result<(LogIndex, Vec<NamespaceLife>), RpcError> {
        let op = Op::NamespaceLives { node: Name::clone(&self.node().name), names };
        let wait_ms = if min_index == LogIndex::ZERO { 0 } else { LIVES_WAIT_MS };

        let reply = backend.ask(Request { min_index, wait_ms, ..self.own_request(op) }).await?;
        Ok((reply.meta.index, reply.body.try_into()?))
    }

    fn own_request(&self, op: Op) -> Request {
        let token = Name::clone(&self.state().tokens.for_agent().0);
        Request { token, hold_ms: rt::millis(self.shared.hold), ..Request::new(op) }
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
            let is_lost =
                found.presence == NamespacePresence::Deleted && self.is_lost(backend).await?;
            self.close(is_lost);
            return Err(RpcError::Rejected(Rejection::missing_namespace(self.namespace())));
        }
        Ok(CatalogCopy { node: None, services: found.services, checks: found.checks })
    }

    /// Whether the namespace was deleted, and that cannot be undone.
    async fn is_lost(&self, backend: &dyn Backend) -> Result<bool, RpcError> {
        let names = vec![Name::clone(self.namespace())];
        match self.read_lives(backend, names, LogIndex::ZERO).await {
            Ok((_, lives)) => Ok(lives.iter().any(|it| it.state == NamespaceState::Deleted(None))),
            // Servers that do not know this read would never report an undo.
            Err(error) if error.kind() == FailureKind::Protocol => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Closes the registry of a missing namespace. Its services are dropped only if it `is_lost`. Otherwise,
    /// it may be about to be created or restored, or they are about to be set aside.
    fn close(&self, is_lost: bool) {
        _ = self.change(|state| {
            let is_empty = state.services.is_empty() && state.checks.is_empty();
            if is_lost && !is_empty {
                tracing::info!(namespace = %self.namespace(), services = state.services.len(),
                    "services and checks removed, because their namespace was deleted");
            }
            if is_lost || is_empty { state.close() } else { Ok(Vec::new()) }
        });
    }
}
