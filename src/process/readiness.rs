//! Finds out whether this node is in the catalog.

use std::time::Duration;

use agent::config::Config;
use cluster::acl::TokenStore;
use model::Name;
use model::backend::Backend;
use model::rpc::{Body, Instance, Op, Request};

/// Longest time that an agent in `-dev` mode waits until its own service is in the catalog. After
/// this time, the agent reports that it is running even if its service is still missing.
const READY_MAX: Duration = Duration::from_secs(5);

/// Pause before looking again for this node's own service in the catalog.
const LISTED_PAUSE: Duration = Duration::from_millis(50);

/// Returns the token with which this process reads its own service from the catalog: the agent's
/// token or, if it has none, the server's initial management token.
pub(super) fn own_token(tokens: &TokenStore, initial_management: Option<Name>) -> Name {
    let token = Name::clone(&tokens.current().for_agent().0);
    initial_management.filter(|_| token.is_empty()).unwrap_or(token)
}

/// Returns a request for the instances of the service `consul`, which every cluster has.
pub(super) fn servers() -> Request {
    Request::new(Op::HealthService {
        service: "consul".into(),
        tags: Vec::new(),
        meta: Default::default(),
        connect: false,
    })
}

/// Waits until this node's own service is in the catalog with its checks. Does not wait if the
/// token cannot see the service.
pub(super) async fn ready(config: &Config, token: Name, backend: &dyn Backend) {
    if config.acl.enabled && !config.acl.default_allow && token.is_empty() {
        return;
    }
    let look = until_listed(&config.node_name, token, backend);
    if tokio::time::timeout(READY_MAX, look).await.is_err() {
        tracing::warn!(
            waited = ?READY_MAX,
            "this node's `consul` service is not in the catalog yet; continuing the start"
        );
    }
}

/// Returns once the catalog has the service `consul` of this node with its checks.
async fn until_listed(node: &str, token: Name, backend: &dyn Backend) {
    let mut request = Request { token, ..servers() };
    loop {
        if let Ok(reply) = backend.ask(request.clone()).await {
            let Body::Instances(found) = &reply.body else { return };
            let is_own =
                |instance: &Instance| *instance.node.name == *node && !instance.checks.is_empty();
            if found.iter().any(is_own) {
                return;
            }
            request.min_index = reply.meta.index;
            request.wait_ms = 1_000;
        }
        // A server in this process can answer without waiting, for example with an error until the
        // first token exists. Without a pause, this loop would keep its thread busy.
        tokio::time::sleep(LISTED_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use model::LogIndex;
    use model::backend::{BoxFuture, ByteStream, ServerLinkState};
    use model::rpc::{Consistency, Meta, Reply, RpcError, RpcResult};

    use super::*;

    /// A server that answers every request immediately, and always in the same way.
    struct Immediate {
        answer: RpcResult,
        asked: AtomicUsize,
    }

    impl Backend for Immediate {
        fn ask(&self, _request: Request) -> BoxFuture<'static, RpcResult> {
            self.asked.fetch_add(1, Ordering::Relaxed);
            Box::pin(std::future::ready(self.answer.clone()))
        }
        fn stream(
            &self,
            _request: Request,
            _body: ByteStream,
        ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
            Box::pin(std::future::ready(Err(RpcError::NotReady)))
        }
        fn link(&self) -> ServerLinkState {
            ServerLinkState::new(true, true)
        }
        fn link_changed(&self, _known: ServerLinkState) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn search_for_the_own_service_pauses_after_every_answer() {
        let meta = Meta::new(LogIndex(1), Consistency::Default);
        for answer in [
            Err(RpcError::AclNotFound),
            Err(RpcError::Forbidden("ACL system must be bootstrapped".to_owned())),
            Err(RpcError::NoLeader),
            Ok(Reply { meta, body: Body::Instances([].into()) }),
        ] {
            let server = Immediate { answer, asked: AtomicUsize::new(0) };
            let look = until_listed("n1", "secret".into(), &server);
            let limit = Duration::from_secs(1);
            assert!(tokio::time::timeout(limit, look).await.is_err(), "{:?}", server.answer);
            let asked = server.asked.load(Ordering::Relaxed);
            assert!((2..=21).contains(&asked), "{asked} {:?}", server.answer);
        }
    }
}
