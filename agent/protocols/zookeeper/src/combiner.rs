//! Lets connections that write at the same time share one request to the servers. This saves most of
//! the work of forwarding their writes to the leader.
//!
//! No write waits for a timer or for another request. If a combined request is refused, for example
//! by a rate limit, its connections send their writes again separately.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter::{AdapterContext, Sender};
use model::backend::BoxFuture;
use model::rpc::{Body, Reply, RpcError, RpcResult};
use model::znode::{ZnodeOp, ZnodeWrites};
use model::{Name, wire};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

/// Maximum number of writes in a combined request, and the maximum size of each one in bytes. Further
/// and larger writes are sent separately.
const WRITES_MAX: usize = 256;
const WRITE_BYTES_MAX: usize = 16 << 10;

/// Time after the refusal of a combined request in which all writes are sent separately.
const SEPARATE_TIME: Duration = Duration::from_secs(10);

/// Sends the writes of the connections of one listener.
pub(crate) struct WriteCombiner {
    context: Arc<AdapterContext>,
    /// Has one permit. The write that gets it is sent at once, so that a single client needs no task.
    direct: Semaphore,
    queues: Mutex<WriteQueues>,
}

#[derive(Default)]
struct WriteQueues {
    /// The next request for each token, by its secret. A task is about to send each of them.
    by_token: BTreeMap<Name, CombinedWrites>,
    separate_until: Option<Instant>,
}

/// The writes of one request, and the connection that waits for each one.
#[derive(Default)]
struct CombinedWrites {
    writes: Vec<ZnodeWrites>,
    waiters: Vec<oneshot::Sender<RpcResult>>,
}

impl WriteCombiner {
    pub(crate) fn new(context: Arc<AdapterContext>) -> Arc<Self> {
        Arc::new(Self { context, direct: Semaphore::new(1), queues: Mutex::default() })
    }

    /// Sends the writes of a connection.
    ///
    /// If they must be sent again, the result is [`RpcError::Busy`], after which a session does so. Their
    /// numbers ensure that they are applied at most once.
    pub(crate) fn send<'a>(
        self: &'a Arc<Self>,
        sender: &Sender,
        writes: ZnodeWrites,
    ) -> BoxFuture<'a, RpcResult> {
        if let Ok(permit) = self.direct.try_acquire() {
            let reply = self.context.ask(sender, ZnodeOp::Write(writes).into());
            return Box::pin(async move {
                let _permit = permit;
                reply.await
            });
        }
        match self.enqueue(&sender.token, writes) {
            Ok(reply) => Box::pin(async move { reply.await.unwrap_or(Err(RpcError::Leaving)) }),
            Err(writes) => self.context.ask(sender, ZnodeOp::Write(writes).into()),
        }
    }

    /// Adds writes to the next request for a token. Returns them if they must be sent separately.
    fn enqueue(
        self: &Arc<Self>,
        token: &Name,
        writes: ZnodeWrites,
    ) -> Result<oneshot::Receiver<RpcResult>, ZnodeWrites> {
        // Several writes of one connection already share a request.
        if writes.writes.len() > 1 || wire::encoded_length(&writes) > WRITE_BYTES_MAX {
            return Err(writes);
        }
        let mut queues = rt::lock(&self.queues);
        queues.separate_until.take_if(|end| self.context.clock.now() >= *end);
        if queues.separate_until.is_some() {
            return Err(writes);
        }
        let queue = queues.by_token.entry(Name::clone(token)).or_default();
        if queue.writes.len() >= WRITES_MAX {
            return Err(writes);
        }
        let (is_first, (waiter, reply)) = (queue.writes.is_empty(), oneshot::channel());
        queue.writes.push(writes);
        queue.waiters.push(waiter);
        drop(queues);
        if is_first {
            let sending = Arc::clone(self).send_queue(Name::clone(token));
            self.context.tasks.spawn_until_stop("zookeeper writes", sending);
        }
        Ok(reply)
    }

    async fn send_queue(self: Arc<Self>, token: Name) {
        // Let all connections that have received a write add it first.
        tokio::task::yield_now().await;
        let queue = rt::lock(&self.queues).by_token.remove(&token);
        let CombinedWrites { writes, waiters } = queue.unwrap_or_default();
        let sender = self.context.sender(Some(token), None);
        let results = self.ask(&sender, writes).await;
        for (waiter, result) in waiters.into_iter().zip(results) {
            // The connection may have been closed.
            let _ = waiter.send(result);
        }
    }

    /// Sends a combined request, and returns the result for each connection.
    async fn ask(&self, sender: &Sender, writes: Vec<ZnodeWrites>) -> Vec<RpcResult> {
        let count = writes.len();
        let error = match self.context.ask(sender, ZnodeOp::Combined(writes).into()).await {
            Ok(Reply { meta, body: Body::Batch(results) }) if results.len() == count => {
                // Servers do not retry a part that has failed, as they would a request of its own.
                let results =
                    results.into_iter().map(|it| it.map_err(|error| self.separate(&error)));
                return results.map(|body| Ok(Reply { meta, body: body? })).collect();
            }
            Ok(_) => RpcError::unexpected_reply(),
            // The audit log must name each client whose token is refused.
            Err(error) if error.is_limited() || error.is_denied() => self.separate(&error),
            Err(error) => error,
        };
        vec![Err(error); count]
    }

    /// Stops combining writes for a while. Returns the error that makes a session send its writes again.
    fn separate(&self, error: &RpcError) -> RpcError {
        tracing::debug!(%error, "combined writes of znodes refused; sending them separately");
        rt::lock(&self.queues).separate_until = Some(self.context.clock.now() + SEPARATE_TIME);
        RpcError::Busy
    }
}

#[cfg(test)]
mod tests {
    use cluster::fake::FakeServers;
    use model::LogIndex;
    use model::rpc::{ClientProtocol, Consistency, Meta, Op, Request};
    use model::znode::{SessionTicketV1, ZnodeCallerV1, ZnodeReply, ZnodeStepV1};

    use super::*;

    /// The writes of this session find no leader.
    const FAILING: u64 = 0;

    fn write(id: u64, bytes: usize) -> ZnodeWrites {
        let data = Some(vec![0; bytes].into());
        let writes = vec![vec![ZnodeStepV1::SetData { path: "/a".into(), data, version: -1 }]];
        let session = SessionTicketV1 { id, generation: 1 };
        ZnodeWrites { session, first: 0, caller: ZnodeCallerV1::default(), writes }
    }

    /// Returns a result that names the session, so that mixed-up results are noticed.
    fn result(writes: &ZnodeWrites) -> Result<Body, RpcError> {
        match writes.session {
            SessionTicketV1 { id: FAILING, .. } => Err(RpcError::NoLeader),
            session => Ok(ZnodeReply::Attached(session).into()),
        }
    }

    struct Fixture {
        servers: FakeServers,
        combiner: Arc<WriteCombiner>,
    }

    impl Fixture {
        /// Creates servers that answer each combined request with `error`, if there is one.
        fn new(error: Option<RpcError>) -> Self {
            let servers = FakeServers::new(move |request| {
                let Op::Znode(op) = &request.op else { return Err(RpcError::NoLeader) };
                let body = match (&**op, &error) {
                    (ZnodeOp::Write(writes), _) => result(writes)?,
                    (ZnodeOp::Combined(all), None) => Body::Batch(all.iter().map(result).collect()),
                    _ => return Err(error.clone().expect("only writes are sent")),
                };
                let meta = Meta::new(LogIndex(1), Consistency::Default);
                Ok(Reply { meta, body })
            });
            let context = AdapterContext::fake(ClientProtocol::ZOOKEEPER, servers.backend());
            Self { servers, combiner: WriteCombiner::new(Arc::new(context)) }
        }

        /// Sends writes at the same time, each with a token. Returns the sessions that must send
        /// theirs again.
        async fn send(&self, all: impl IntoIterator<Item = (&str, ZnodeWrites)>) -> Vec<u64> {
            let (mut replies, mut again) = (Vec::new(), Vec::new());
            for (token, writes) in all {
                let sender = self.combiner.context.sender(Some(token.into()), None);
                replies.push((writes.clone(), self.combiner.send(&sender, writes)));
            }
            for (writes, reply) in replies {
                match reply.await {
                    Err(RpcError::Busy) => again.push(writes.session.id),
                    reply => assert_eq!(reply.map(|reply| reply.body), result(&writes)),
                }
            }
            again
        }

        async fn send_small(&self, sessions: impl IntoIterator<Item = u64>) -> Vec<u64> {
            self.send(sessions.into_iter().map(|id| ("", write(id, 1)))).await
        }

        /// Returns the token and the sessions of each combined request so far, sorted.
        fn combined(&self) -> Vec<(String, Vec<u64>)> {
            let describe = |request: Request| {
                let Op::Znode(op) = request.op else { return None };
                let ZnodeOp::Combined(all) = *op else { return None };
                Some((request.token.to_string(), all.iter().map(|it| it.session.id).collect()))
            };
            let mut all: Vec<_> =
                self.servers.requests().into_iter().filter_map(describe).collect();
            all.sort();
            all
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_concurrent_writes_with_the_same_token_share_a_request() {
        let fixture = Fixture::new(None);
        for id in [1, 2] {
            assert!(fixture.send_small([id]).await.is_empty());
        }
        let all = ["a", "a", "b", "a", "b"].into_iter().zip((1..).map(|id| write(id, 1)));
        assert!(fixture.send(all).await.is_empty());
        let wanted = [("a".to_owned(), vec![2, 4]), ("b".to_owned(), vec![3, 5])];
        assert_eq!(fixture.combined(), wanted);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_beyond_the_limits_of_a_request_are_sent_separately() {
        let fixture = Fixture::new(None);
        let several = ZnodeWrites { writes: vec![Vec::new(); 2], ..write(2, 0) };
        let large = [write(1, 1), several, write(3, WRITE_BYTES_MAX)];
        let all = large.into_iter().chain((4..1_000).map(|id| write(id, WRITE_BYTES_MAX - 100)));
        assert!(fixture.send(all.map(|writes| ("", writes))).await.is_empty());
        assert_eq!(fixture.combined(), [(String::new(), (4..).take(WRITES_MAX).collect())]);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_do_not_wait_for_a_leader_twice() {
        let fixture = Fixture::new(Some(RpcError::NoLeader));
        assert!(fixture.send_small([FAILING; 3]).await.is_empty());
        assert_eq!(fixture.combined().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_are_sent_separately_for_a_while_after_a_refusal() {
        for (error, again) in [
            (Some(RpcError::agent_limited()), vec![FAILING, 3]),
            (Some(RpcError::AclNotFound), vec![FAILING, 3]),
            (None, vec![FAILING]),
        ] {
            let fixture = Fixture::new(error);
            for attempts in 1..=2 {
                assert_eq!(fixture.send_small([1, FAILING, 3]).await, again);
                assert!(fixture.send_small([1, FAILING, 3]).await.is_empty());
                assert_eq!(fixture.combined().len(), attempts);
                tokio::time::sleep(SEPARATE_TIME).await;
            }
        }
    }
}
