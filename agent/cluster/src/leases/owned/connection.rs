//! What a client's connection and the table tell each other (no I/O).

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use super::EntryKey;

/// Exists for as long as a client's connection is open. Until then, the agent keeps the instances of the
/// connection in the catalog, even if others remove them.
///
/// A connection can outlive its client, or the load balancer between them. So the agent takes a lost
/// instance back only after the client has answered a request for a sign of life.
#[derive(Debug, Default)]
pub struct OpenConnection(Mutex<PendingQuestion>);

#[derive(Debug, Default)]
struct PendingQuestion {
    /// The registrations that have lost instances since the last answer.
    waiting: BTreeSet<EntryKey>,
    /// Whether the adapter has yet to send the request.
    is_unsent: bool,
    waker: Option<Waker>,
}

impl OpenConnection {
    /// Is ready each time the adapter must ask the client for a sign of life. The adapter reports the answer
    /// with [`InstanceRegistrar::on_sign_of_life`](crate::leases::InstanceRegistrar::on_sign_of_life).
    pub fn poll_question(&self, context: &Context<'_>) -> Poll<()> {
        let mut question = rt::lock(&self.0);
        if std::mem::take(&mut question.is_unsent) {
            return Poll::Ready(());
        }
        question.waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Whether any registration waits for a sign of life.
    pub fn awaits_answer(&self) -> bool {
        !rt::lock(&self.0).waiting.is_empty()
    }

    /// Has the client asked for a sign of life, unless an earlier request is still unanswered.
    pub(super) fn ask(&self, key: &EntryKey) {
        let mut question = rt::lock(&self.0);
        question.is_unsent |= question.waiting.is_empty();
        question.waiting.insert(key.clone());
        if let Some(waker) = question.waker.take() {
            waker.wake();
        }
    }

    /// Returns the registrations that have waited for the answer.
    pub(super) fn take_waiting(&self) -> BTreeSet<EntryKey> {
        std::mem::take(&mut rt::lock(&self.0).waiting)
    }
}
