//! The interface for requests to other datacenters. The endpoint implements it, because the rules
//! of an operation decide whether it may be retried at another server.
//!
//! The hold time of a request is the time for which the request may wait for a leader.

use std::time::Duration;

use model::Name;
use model::backend::{BoxFuture, ByteStream};
use model::rpc::{Reply, Request, RpcError, RpcResult};

/// Maximum time between the end of a request's hold time and the response. The callers of this
/// server wait for 500 ms longer than the hold time, so the response still reaches them.
pub(crate) const OVERTIME: Duration = Duration::from_millis(400);

/// Time in which any sound datacenter answers, however far away it is. An election takes less too.
pub(crate) const ANSWER_USUAL: Duration = Duration::from_secs(1);
/// The same if a connection must be opened first. With TLS, the answer then takes four round trips.
pub(crate) const FIRST_ANSWER_USUAL: Duration = Duration::from_millis(1_500);

/// A reply with a body.
pub(crate) type ReplyWithBody = Result<(Reply, ByteStream), RpcError>;

/// Access to the other datacenters.
pub(crate) trait Datacenters: Send + Sync {
    /// Names of the other known datacenters, nearest first.
    fn nearest_first(&self) -> Vec<Name>;

    /// Sends a request to a server of the datacenter `dc`. The response comes at most [`OVERTIME`]
    /// after the end of the request's hold time.
    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult>;

    /// Like [`Datacenters::ask`], for operations whose request or reply has a body.
    fn exchange(
        &self,
        _dc: &Name,
        _request: Request,
        _body: ByteStream,
    ) -> BoxFuture<'static, ReplyWithBody> {
        Box::pin(std::future::ready(Err(RpcError::NoPathToDatacenter)))
    }
}
