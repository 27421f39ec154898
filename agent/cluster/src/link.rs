//! Finds out whether the servers can help: recognises their failures, and asks for their state.

use std::time::Duration;

use model::acl::{AclRead, RecheckReply, RecheckRequest};
use model::backend::Backend;
use model::rpc::{Consistency, Op, Request, RpcError};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// How long a read waits for servers that are connected, if the agent has an answer of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SilenceTimeout {
    /// The time if they do not even answer a trivial request.
    pub(crate) silent: Duration,
    /// The time if they do. A prepared query may be slow because it asks other datacenters.
    pub(crate) slow: Duration,
    /// The mode of the read, which decides who gets the trivial request.
    pub(crate) consistency: Consistency,
}

impl SilenceTimeout {
    /// Creates a timeout that needs no trivial request.
    pub(crate) const fn fixed(time: Duration) -> Self {
        Self { silent: time, slow: time, consistency: Consistency::Stale }
    }

    /// Returns when the timeout has passed, for a read that has waited since `start`.
    pub(crate) async fn elapse(self, backend: &dyn Backend, start: Instant) {
        if self.slow <= self.silent {
            return sleep_until(start + self.silent).await;
        }
        _ = timeout_at(start + self.slow, Box::pin(self.until_silent(backend, start))).await;
    }

    async fn until_silent(self, backend: &dyn Backend, start: Instant) {
        let (mut pause, consistency) = (self.silent / 3, self.consistency);
        loop {
            sleep_until(start + pause).await;
            let op = match consistency {
                Consistency::Stale => Op::StatusLeader,
                // Any server would answer the other request itself.
                _ => Op::AclRead(AclRead::Recheck(RecheckRequest::default().into())),
            };
            let probe = Request { consistency, ..Request::new(op) };
            if timeout(self.silent / 3 * 2, backend.ask(probe)).await.is_err() {
                return;
            }
            pause *= 4;
        }
    }
}

/// Sends a [`RecheckRequest`] to the leader.
pub(crate) async fn recheck(
    backend: &dyn Backend,
    known: RecheckRequest,
) -> Result<RecheckReply, RpcError> {
    let reply = backend.ask(Request::new(Op::AclRead(AclRead::Recheck(known.into())))).await?;
    reply.body.try_into()
}
