//! The requests and pushes of locks.

use std::time::Duration;

use adapter::Sender;
use adapter::grpc::EncodedMessage;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use model::Name;

use super::GrpcApi;
use super::payload::{GrpcRequest, push};
use super::session::GrpcSession;
use crate::error::NacosResult;
use crate::fields::object;
use crate::locks::{self, LockOperation, LockOutcome, LockRequest, TurnReceiver};

/// Pause between two notices to a waiter whose turn has come, and their number. They end with its next
/// request. Java's client misses a notice that arrives before it has begun to wait, and then sleeps for
/// a minute.
const NOTICE_PAUSE: Duration = Duration::from_millis(200);
const NOTICES_MAX: usize = 50;

impl GrpcApi {
    /// Answers a `LockOperationRequest`. The clients before 3.3 read only `result`.
    pub(super) async fn lock(
        &self,
        request: &GrpcRequest<'_>,
        sender: &Sender,
        session: &GrpcSession,
    ) -> NacosResult<Vec<u8>> {
        let request = LockRequest::parse(&request.body, session.id())?;
        let waiter = [&sender.namespace, &request.name, request.waiter()].map(Name::clone);
        if matches!(request.operation, LockOperation::Acquire | LockOperation::CancelWait) {
            session.end_lock_wait(&waiter);
        }

        let result = match locks::operate(&self.access, sender, &request).await? {
            LockOutcome::Done(count) => Ok(count),
            LockOutcome::Refused(reason) => Err(reason),
            LockOutcome::Waiting(turn) => {
                session.wait_for_lock(waiter, notices(request, turn))?;
                Err("the client waits for the lock")
            }
        };
        Ok(object(|response| {
            response.bool("result", result.is_ok());
            response.name("lockResult").object(|details| {
                details.bool("success", result.is_ok());
                details.number("reentrantCount", result.unwrap_or(0));
                details.text_unless_empty("errorMessage", result.err().unwrap_or_default());
            });
        }))
    }
}

/// Returns the pushes that make a waiter ask again once its turn has come.
fn notices(request: LockRequest, turn: TurnReceiver) -> BoxStream<'static, EncodedMessage> {
    let count = turn.map(|turn| if turn.is_ok() { NOTICES_MAX } else { 0 });
    let numbers = count.map(|count| stream::iter(0..count)).flatten_stream();
    let paced = numbers.then(|number| async move {
        if number > 0 {
            tokio::time::sleep(NOTICE_PAUSE).await;
        }
    });
    paced.map(move |()| notice(&request)).boxed()
}

fn notice(request: &LockRequest) -> EncodedMessage {
    push("LockNotificationRequest", "lock", &|notice| {
        notice.text("lockKey", &request.name);
        notice.text("lockType", request.kind.name());
        notice.text_unless_empty("owner", request.owner.as_deref().unwrap_or_default());
        notice.text("notificationType", "AVAILABLE");
    })
}
