//! Sends changes of instances to the leader. Many changes become one log entry, so that thousands
//! of clients can register at the same moment.

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use model::backend::BoxFuture;
use model::command::Rejection;
use model::instance::{CatalogRegistration, InstanceChangeV1, InstanceOp, InstanceStatementV1};
use model::rpc::{Body, Reply, RpcError};
use model::{LogIndex, wire};
use tokio::sync::oneshot;

use super::queues::ScopeQueues;
use super::{ClientScope, LeaseKeeper};

/// Size of the changes in one request, in bytes, unless a single one is larger.
const BATCH_BYTES: usize = 512 << 10;

/// Each change counts as at least this many bytes, which limits their number to 256.
const CHANGE_BYTES_MIN: usize = BATCH_BYTES / 256;

/// The end of a lease counts as this many bytes, because it may remove hundreds of instances.
const LEASE_END_BYTES: usize = BATCH_BYTES / 32;

/// Longest time that statements with an age look for the leader, in milliseconds.
const LATE_HOLD_MS: u64 = 2_000;

/// Changes instances for the clients of this agent.
pub struct InstanceWriter {
    pub(super) keeper: Arc<LeaseKeeper>,
    queues: Mutex<ScopeQueues<QueuedChange>>,
}

/// The leader's answer to one statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WriteOutcome {
    /// Whether its object exists, and the catalog has no later change of it.
    pub(super) is_found: bool,
    /// For a statement with an owner and a lease.
    pub(super) registration: Option<CatalogRegistration>,
    /// An index up to which `registration` has all changes.
    pub(super) index: LogIndex,
}

type WriteResult = Result<WriteOutcome, RpcError>;

struct QueuedChange {
    statement: InstanceStatementV1,
    bytes: usize,
    client: Option<IpAddr>,
    answer: oneshot::Sender<WriteResult>,
}

impl InstanceWriter {
    /// Creates a writer. It has no task while it has nothing to send.
    pub fn new(keeper: Arc<LeaseKeeper>) -> Arc<Self> {
        Arc::new(Self { keeper, queues: Mutex::default() })
    }

    /// Sends a statement for the client with this address. It is queued by this call, and is sent even
    /// if the future is dropped, except in an outage. The statements of a scope reach the leader in the order
    /// of the calls.
    pub(super) fn write(
        self: &Arc<Self>,
        scope: &ClientScope,
        client: Option<IpAddr>,
        statement: InstanceStatementV1,
    ) -> BoxFuture<'static, WriteResult> {
        let (answer, result) = oneshot::channel();
        let checked = statement.check().map_err(|text| RpcError::Rejected(Rejection::Other(text)));
        let queued = checked.and_then(|()| {
            let bytes = match statement.change() {
                Some(InstanceChangeV1::EndLease(_)) => LEASE_END_BYTES,
                _ => wire::encoded_length(&statement).max(CHANGE_BYTES_MIN),
            };
            rt::lock(&self.queues).push(scope, QueuedChange { statement, bytes, client, answer })
        });
        if queued == Ok(true) {
            let task = Arc::clone(self).send_all(scope.clone());
            self.keeper.tasks.spawn_until_stop("instance writes", task);
        }
        Box::pin(async move {
            queued?;
            result.await.unwrap_or(Err(RpcError::Leaving))
        })
    }

    async fn send_all(self: Arc<Self>, scope: ClientScope) {
        let take = || rt::lock(&self.queues).take(&scope, BATCH_BYTES, |queued| queued.bytes);
        let mut interrupted = None;
        while let Some(mut batch) = interrupted.take().or_else(take) {
            let contact = &self.keeper.contact;
            batch.retain(|queued| !(queued.answer.is_closed() && contact.phase().is_outage()));
            if batch.is_empty() {
                continue;
            }
            let clients = batch.iter().map(|queued| queued.client).collect();
            let (statements, mut answers): (Vec<_>, Vec<_>) =
                batch.iter_mut().map(|queued| (&queued.statement, &mut queued.answer)).unzip();
            let sent = tokio::select! {
                biased;
                sent = self.send(&scope, &statements, clients) => Some(sent),
                () = self.until_abandoned(&mut answers) => None,
            };
            match sent {
                None => interrupted = Some(batch),
                Some(Ok(results)) => {
                    for (QueuedChange { statement, answer, .. }, result) in
                        batch.into_iter().zip(results)
                    {
                        let lease = statement.change().and(statement.lease_id());
                        if let Some(id) = lease.filter(|_| result.is_ok()) {
                            self.keeper.forget_loss(&scope, id);
                        }
                        let _ = answer.send(result);
                    }
                }
                Some(Err(error)) => {
                    if error.may_retry() {
                        // The others would only wait for the same error.
                        batch.extend(rt::lock(&self.queues).take_all(&scope));
                    }
                    for queued in batch {
                        let _ = queued.answer.send(Err(error.clone()));
                    }
                }
            }
        }
    }

    /// Returns once an outage has begun, and one of the callers no longer waits. The agent has then accepted
    /// that change itself. If the next leader got it from here, it would undo later ones.
    async fn until_abandoned(&self, answers: &mut [&mut oneshot::Sender<WriteResult>]) {
        poll_fn(|cx| {
            let is_closed = answers.iter_mut().any(|answer| answer.poll_closed(cx).is_ready());
            if is_closed { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.keeper.contact.until(|status| status.phase.is_outage()).await;
    }

    /// Sends statements in one request, with the client of each, which the audit log names.
    pub(super) async fn send(
        &self,
        scope: &ClientScope,
        statements: &[&InstanceStatementV1],
        clients: Vec<Option<IpAddr>>,
    ) -> Result<Vec<WriteResult>, RpcError> {
        let copies = statements.iter().copied().cloned().collect();
        let op = InstanceOp::State(scope.kind, copies, clients);
        // An age grows while the request looks for a leader, so such a request is made again instead.
        let is_late = statements.iter().all(|statement| statement.age_ms.is_some());
        let mut request = scope.request(op.into());
        if is_late {
            request.hold_ms = request.hold_ms.min(LATE_HOLD_MS);
        }
        outcomes(self.keeper.backend.ask(request).await?, statements.len())
    }
}

/// Returns the results in the reply to `count` statements.
fn outcomes(reply: Reply, count: usize) -> Result<Vec<WriteResult>, RpcError> {
    let index = reply.meta.index;
    let outcome = |body| match body {
        Body::Registrations(mut all) => {
            let registration = all.pop();
            let is_found = registration.as_ref().is_some_and(|it| !it.instances.is_empty());
            WriteOutcome { is_found, registration, index }
        }
        body => WriteOutcome { is_found: body == Body::Bool(true), registration: None, index },
    };
    match reply.body {
        Body::Batch(results) if results.len() == count => {
            Ok(results.into_iter().map(|result| result.map(outcome)).collect())
        }
        _ => Err(RpcError::unexpected_reply()),
    }
}
