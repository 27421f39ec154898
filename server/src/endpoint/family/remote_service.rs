//! Both ends of a read in another datacenter for a failover. [`crate::remote_catalog`] does the work.

use model::Name;
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcError, RpcResult};
use model::traffic::TrafficOp;
use model::traffic::remote::RemoteRead;
use net::NodeRole;

use crate::datacenters::FIRST_ANSWER_USUAL;
use crate::endpoint::Endpoint;
use crate::endpoint::route::TimeLimits;

impl Endpoint {
    /// Answers an agent's read of a service in another datacenter.
    pub(in crate::endpoint) async fn read_remote(
        &self,
        request: &Request,
        datacenter: &Name,
        read: &RemoteRead,
    ) -> RpcResult {
        self.authorize(request).await?;
        let wait_end = TimeLimits::new(request.wait_ms, request.hold_ms, self.now()).wait_end;
        let mut lookup = self.remote_catalog.lookup(&self.resolver, request, datacenter, read);

        let answering = async {
            let mut may_wait = true;
            loop {
                // The names, the attempt as a server and that with the token can follow each other.
                let rows = lookup.first(self.now() + FIRST_ANSWER_USUAL * 3).await?;
                if rows.index() != request.min_index || !may_wait {
                    return Ok::<_, RpcError>(rows);
                }
                may_wait = lookup.changed_before(wait_end).await;
            }
        };
        let rows =
            self.parts.stop.run_until_cancelled(answering).await.ok_or(RpcError::Leaving)??;

        // The token may have been deleted during the wait.
        self.authorize(request).await?;
        let meta = Meta::new(rows.index(), Consistency::Stale);
        Ok(Reply { meta, body: Body::RemoteService(Box::new(rows.filtered(&read.service)?)) })
    }

    /// Replaces a [`TrafficOp::ForServer`] by its read, or refuses it. Leaves other requests unchanged. `role`
    /// is that of the connection's peer.
    pub(in crate::endpoint) fn accept_for_server(
        &self,
        request: &mut Request,
        role: NodeRole,
    ) -> Result<(), RpcError> {
        let Op::Traffic(op) = &request.op else { return Ok(()) };
        let TrafficOp::ForServer(domain, part) = &**op else { return Ok(()) };

        let is_trusted =
            role == NodeRole::Server && self.resolver.domain().as_ref() == Some(domain);
        if !is_trusted || request.consistency != Consistency::Stale {
            let text = "only a server with the same primary datacenter and default policy may send this read";
            return Err(RpcError::Forbidden(text.to_owned()));
        }
        request.op = part.op();
        request.is_for_server = true;
        Ok(())
    }
}
