//! Lets an agent ask the servers about tokens before they accept its certificate.
//!
//! The agent needs a token to get its certificate. An operator sets this token with `muster acl
//! set-agent-token` or `muster reload`, and the agent must check the operator's own token first.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::acl::AclRead;
use model::backend::{Backend, BoxFuture, ByteStream, ServerLinkState};
use model::gossip::members::Membership;
use model::rpc::{Op, Reply, Request, RpcError, RpcResult};
use net::{Channel, Pool, decode_answer, encode_request, method};
use rt::Rng;

/// Passes requests on to `regular`. While that has no connection, sends questions about tokens on
/// the channel that needs no certificate.
pub(crate) struct TokenBackend {
    pub(crate) regular: Arc<dyn Backend>,
    pub(crate) pool: Pool,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) rng: Rng,
}

impl TokenBackend {
    fn servers(&self) -> Vec<SocketAddr> {
        self.gossip.members().alive().filter_map(|member| member.rpc_address()).collect()
    }
}

impl Backend for TokenBackend {
    fn ask(&self, mut request: Request) -> BoxFuture<'static, RpcResult> {
        if request.op != Op::AclRead(AclRead::Identity) || self.regular.link().connected {
            return self.regular.ask(request);
        }
        let (pool, mut servers) = (self.pool.clone(), self.servers());
        if servers.is_empty() {
            // Just after the start, this waits until gossip has found a server.
            return self.regular.ask(request);
        }
        self.rng.shuffle(&mut servers);
        request.hold_ms /= servers.len().max(1) as u64;
        let (body, limit) =
            (encode_request(&request, false), Duration::from_millis(request.hold_ms));
        Box::pin(async move {
            for address in servers {
                let asked =
                    pool.call(address, Channel::Certificate, method::ASK, body.clone(), limit);
                match asked.await.map(|bytes| decode_answer(&bytes)) {
                    Err(_) | Ok(Err(RpcError::Leaving)) => {}
                    Ok(answer) => return answer,
                }
            }
            Err(RpcError::NoServers)
        })
    }

    fn stream(
        &self,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        self.regular.stream(request, body)
    }

    /// Counts as connected while gossip knows a live server, because that server can be asked.
    fn link(&self) -> ServerLinkState {
        let link = self.regular.link();
        ServerLinkState { connected: link.connected || !self.servers().is_empty(), ..link }
    }

    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()> {
        let (regular, members) = (self.regular.link(), self.gossip.members());
        let (is_changed, gossip) = (self.link() != known, Arc::clone(&self.gossip));
        let regular_changed = self.regular.link_changed(regular);
        Box::pin(async move {
            tokio::select! {
                () = std::future::ready(()), if is_changed => {}
                () = regular_changed => {}
                _ = gossip.changed(members.sequence) => {}
            }
        })
    }
}
