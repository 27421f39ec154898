//! Servers that wait for a restore know no token and no namespace. For the tokens from before, and
//! for the instances of Nacos, Eureka and Polaris, that is an outage. An index from before also says
//! nothing about the rows of such servers.

use std::sync::{Arc, OnceLock};

use model::acl::AclRead;
use model::backend::{Backend, BoxFuture, ByteStream, ServerLinkState};
use model::rpc::{ErrorCause, Op, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, Name};

use super::{Authorizer, SharedTokens};
use crate::contact::{Contact, ContactPhase, ContactStatus};

const UNKNOWN: &str =
    "the servers do not know this token, and may wait for the restore of a snapshot";
const UNKNOWN_NAMESPACE: &str =
    "the servers do not know this namespace, and may wait for the restore of a snapshot";

/// Turns such refusals into temporary errors, and ends blocking reads with such indexes, for all users of
/// a backend.
#[derive(Clone, Default)]
pub struct RestoreGuard(Arc<OnceLock<(Arc<SharedTokens>, Contact)>>);

struct GuardedBackend {
    servers: Arc<dyn Backend>,
    guard: RestoreGuard,
}

impl RestoreGuard {
    /// Returns a backend to which the guard applies.
    pub fn around(&self, servers: Arc<dyn Backend>) -> Arc<dyn Backend> {
        Arc::new(GuardedBackend { servers, guard: self.clone() })
    }

    /// Whether an error stands for such a refusal.
    pub(crate) fn has_caused(error: &RpcError) -> bool {
        matches!(error, RpcError::Broken(text) if text == UNKNOWN || text == UNKNOWN_NAMESPACE)
    }

    /// Begins to protect the tokens that an authorizer stores. `contact` tells when the servers are new.
    pub fn protect(&self, authorizer: &Authorizer, contact: Contact) {
        _ = self.0.set((Arc::clone(&authorizer.known), contact));
    }
}

impl Backend for GuardedBackend {
    fn ask(&self, request: Request) -> BoxFuture<'static, RpcResult> {
        let Some((known, contact)) = self.guard.0.get() else { return self.servers.ask(request) };
        let known = Arc::clone(known);
        let token = Name::clone(&request.token);
        let is_login = matches!(request.op, Op::AclRead(AclRead::Login { .. }));
        // Each cluster has an anonymous token, but not with the same policies.
        let is_anonymous = token.is_empty() && request.op == Op::AclRead(AclRead::Identity);
        let is_of_instances = request.protocol.has_instances()
            && matches!(request.op, Op::ClientLease(_) | Op::ClientInstances(_));

        let asking = match request.dc.is_empty() && request.waits_for_rows() {
            true => Box::pin(wait_for_rows(Arc::clone(&self.servers), contact.clone(), request)),
            false => self.servers.ask(request),
        };
        Box::pin(async move {
            let answer = asking.await;
            if is_of_instances
                && answer.as_ref().is_err_and(RpcError::is_missing_namespace)
                && known.with(|known| known.origin.lost_ms.is_some())
            {
                return Err(RpcError::Broken(UNKNOWN_NAMESPACE.to_owned()));
            }
            let is_doubtful = match &answer {
                Err(error) if error.classify() == ErrorCause::UnknownToken => true,
                Err(RpcError::Forbidden(_)) => is_login,
                _ => is_anonymous,
            };
            if is_doubtful && known.with(|known| known.is_from_lost_cluster(&token)) {
                return Err(RpcError::Broken(UNKNOWN.to_owned()));
            }
            answer
        })
    }

    fn stream(
        &self,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        self.servers.stream(request, body)
    }

    fn link(&self) -> ServerLinkState {
        self.servers.link()
    }

    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()> {
        self.servers.link_changed(known)
    }
}

/// Sends a blocking read. It also ends when the servers turn out to be a new cluster, and when that is over.
async fn wait_for_rows(servers: Arc<dyn Backend>, contact: Contact, request: Request) -> RpcResult {
    let is_replaced = |status: &ContactStatus| status.phase == ContactPhase::Replaced;
    let was_replaced = is_replaced(&contact.status());
    let at_once = Request { min_index: LogIndex::ZERO, wait_ms: 0, ..request.clone() };

    // The index can be one of the old cluster, which the new one would not reach for a long time.
    if was_replaced {
        let reply = servers.ask(at_once.clone()).await?;
        if reply.meta.index != request.min_index {
            return Ok(reply);
        }
    }

    tokio::select! {
        biased;
        answer = servers.ask(request) => answer,
        _ = contact.until(|status| is_replaced(status) != was_replaced) => servers.ask(at_once).await,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::rpc::{Body, Consistency, Meta};
    use rt::{Clock, Tasks};
    use tokio::time::timeout;

    use super::*;
    use crate::fake::FakeServers;

    #[tokio::test(start_paused = true)]
    async fn a_new_cluster_and_its_restore_end_a_read_although_the_index_is_the_same() {
        let meta = Meta {
            index: LogIndex(5),
            known_leader: true,
            last_contact_ms: 0,
            consistency: Consistency::Default,
            filtered: false,
        };
        let servers = FakeServers::new(move |_| Ok(Reply { meta, body: Body::KvEntry(None) }));
        let tasks = Tasks::new();
        let contact = Contact::start(servers.backend(), Clock::system(), &tasks);
        let plain = Request::new(Op::KvGet { key: "a".into() });
        let request = Request { min_index: meta.index, wait_ms: 60_000, ..plain };

        for is_replaced in [true, false] {
            let reading = wait_for_rows(servers.backend(), contact.clone(), request.clone());
            let mut reading = std::pin::pin!(reading);
            assert!(timeout(Duration::from_secs(1), &mut reading).await.is_err(), "it waits");

            contact.on_cluster(is_replaced);
            let reply = timeout(Duration::from_secs(1), reading).await.expect("it has ended");
            assert_eq!(reply.expect("a reply").meta.index, meta.index);
        }
    }
}
