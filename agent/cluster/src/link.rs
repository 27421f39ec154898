//! Finds out whether the servers can help: recognises their failures, and asks for their state.

use std::time::Duration;

use model::acl::{AclRead, AclReply, RecheckReply, RecheckRequest};
use model::backend::Backend;
use model::command::Rejection;
use model::rpc::{Body, Op, Request, RpcError};

/// How long a read of discovery waits for servers that are connected but silent, if the agent has an
/// answer of its own. Clients often give up after three seconds, and gossip needs longer to find that
/// the servers have failed.
pub const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Consul's error text if no server of another datacenter can be reached.
const REMOTE_OUTAGE: &str = "Remote DC has no server currently reachable";

/// Whether a request has failed because another datacenter does not answer.
pub(crate) fn is_remote_outage(error: &RpcError) -> bool {
    matches!(error, RpcError::Rejected(Rejection::Other(text)) if text == REMOTE_OUTAGE)
}

/// Sends a [`RecheckRequest`] to the leader.
pub(crate) async fn recheck(
    backend: &dyn Backend,
    known: RecheckRequest,
) -> Result<RecheckReply, RpcError> {
    let reply = backend.ask(Request::new(Op::AclRead(AclRead::Recheck(known.into())))).await?;
    if let Body::Acl(reply) = reply.body
        && let AclReply::Recheck(reply) = *reply
    {
        return Ok(reply);
    }
    Err(RpcError::unexpected_reply())
}
