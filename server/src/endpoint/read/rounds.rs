//! Shares leadership confirmations and read indexes among concurrent reads.
//!
//! Each confirmation or read index needs a message to another thread or to other servers. Under
//! load, a separate message for every read would cost more than the rest of the read.

use std::future::Future;
use std::sync::{Arc, Mutex};

use model::LogIndex;
use model::rpc::{Consistency, RpcError};
use rt::Tasks;
use tokio::sync::oneshot;
use tokio::task::yield_now;

use crate::endpoint::{EndpointParts, ReadConfirmation};

/// The shared confirmations. There is one queue for each kind of confirmation.
#[derive(Default)]
pub(in crate::endpoint) struct ConfirmationRounds {
    lease: RoundQueue<()>,
    read_index: RoundQueue<LogIndex>,
    leader: RoundQueue<LogIndex>,
    leaders_lease: RoundQueue<LogIndex>,
}

impl ConfirmationRounds {
    /// Confirms that this server still holds the leader's lease.
    pub(in crate::endpoint) async fn lease(&self, parts: &EndpointParts) -> Result<(), RpcError> {
        let consensus = Arc::clone(&parts.consensus);
        self.lease.join(&parts.tasks, move || consensus.confirm_lease()).await
    }

    /// Returns a read index of this server, which must be the leader.
    pub(in crate::endpoint) async fn read_index(
        &self,
        parts: &EndpointParts,
    ) -> Result<LogIndex, RpcError> {
        let consensus = Arc::clone(&parts.consensus);
        self.read_index.join(&parts.tasks, move || consensus.read_index()).await
    }

    /// Requests a read index from the current leader, for a follower.
    pub(in crate::endpoint) async fn ask_leader(
        &self,
        parts: &EndpointParts,
        confirm: ReadConfirmation,
    ) -> Result<LogIndex, RpcError> {
        let (queue, mode) = match confirm {
            ReadConfirmation::AskLease => (&self.leaders_lease, Consistency::Default),
            _ => (&self.leader, Consistency::Consistent),
        };
        let leadership = parts.consensus.leadership();
        let peers = Arc::clone(&parts.peers);
        let ask = move || {
            let asked = leadership.get().leader.map(|(_, address)| peers.read_index(address, mode));
            async move { asked.ok_or(RpcError::NoLeader)?.await }
        };
        queue.join(&parts.tasks, ask).await
    }
}

/// Combines concurrent requests for the same kind of confirmation. All callers that wait for the
/// next round of messages share its result.
///
/// Invariant: a caller only joins a round that starts after its call. The result therefore
/// describes a moment after the call, and a read index covers everything committed before the call.
/// Only one round runs at a time.
///
/// The rounds run in a task of their own, which exists only while there are callers. So each caller
/// is woken once, when its result is there.
struct RoundQueue<T>(Arc<Mutex<WaitingCallers<T>>>);

struct WaitingCallers<T> {
    /// The callers that share the next round.
    waiting: Vec<oneshot::Sender<Result<T, RpcError>>>,
    /// Whether there is a task that runs the rounds.
    has_runner: bool,
}

impl<T> Default for RoundQueue<T> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(WaitingCallers { waiting: Vec::new(), has_runner: false })))
    }
}

impl<T: Clone + Send + 'static> RoundQueue<T> {
    async fn join<F>(
        &self,
        tasks: &Tasks,
        ask: impl Fn() -> F + Send + 'static,
    ) -> Result<T, RpcError>
    where
        F: Future<Output = Result<T, RpcError>> + Send + 'static,
    {
        let (answer, answered) = oneshot::channel();
        let had_runner = {
            let mut callers = rt::lock(&self.0);
            callers.waiting.push(answer);
            std::mem::replace(&mut callers.has_runner, true)
        };
        if !had_runner {
            let runner = Runner { callers: Arc::clone(&self.0), has_ended: false };
            tasks.spawn_until_stop("read rounds", runner.run(ask));
        }
        answered.await.unwrap_or(Err(RpcError::Leaving))
    }
}

/// Runs rounds until no caller is left.
struct Runner<T> {
    callers: Arc<Mutex<WaitingCallers<T>>>,
    has_ended: bool,
}

impl<T: Clone> Runner<T> {
    async fn run<F>(mut self, ask: impl Fn() -> F)
    where
        F: Future<Output = Result<T, RpcError>>,
    {
        loop {
            // Reads that arrive before a round starts can share it. So first let the callers of the
            // previous round respond to their clients, and then let the requests continue that have
            // arrived meanwhile. The busier the server, the more reads share a round.
            for _ in 0..2 {
                yield_now().await;
            }
            let Some(callers) = self.begin_round() else { return };
            let result = ask().await;
            for caller in callers {
                // Ignore the error. Sending fails only if the caller has stopped waiting.
                let _ = caller.send(result.clone());
            }
        }
    }

    /// Returns the callers that share a round that starts now. Returns `None` if there are none.
    /// The next caller then starts a new task.
    fn begin_round(&mut self) -> Option<Vec<oneshot::Sender<Result<T, RpcError>>>> {
        let mut callers = rt::lock(&self.callers);
        if callers.waiting.is_empty() {
            callers.has_runner = false;
            self.has_ended = true;
            return None;
        }
        Some(std::mem::take(&mut callers.waiting))
    }
}

impl<T> Drop for Runner<T> {
    /// If the task was stopped, or has panicked, the waiting callers get an error.
    fn drop(&mut self) {
        if !self.has_ended {
            let mut callers = rt::lock(&self.callers);
            callers.has_runner = false;
            callers.waiting.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures_util::future::{join, join_all};
    use tokio::sync::Notify;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiting_callers_share_a_round_that_begins_after_their_calls() {
        let (rounds, tasks) = (RoundQueue::default(), Tasks::new());
        let (begun, go) = (Arc::new(AtomicU64::new(0)), Arc::new(Notify::new()));
        let ask = || {
            let (begun, go) = (Arc::clone(&begun), Arc::clone(&go));
            move || {
                let (number, go) = (begun.fetch_add(1, Ordering::SeqCst) + 1, Arc::clone(&go));
                async move {
                    go.notified().await;
                    Ok(LogIndex(number))
                }
            }
        };
        // Waits until no task can continue.
        let settle = || sleep(Duration::from_millis(1));
        let mut first = Box::pin(rounds.join(&tasks, ask()));
        assert!(futures_util::poll!(&mut first).is_pending());
        settle().await;
        assert_eq!(begun.load(Ordering::SeqCst), 1);
        // The first round has already started, so these callers must wait for the next one.
        let mut others = Box::pin(join_all((0..50).map(|_| rounds.join(&tasks, ask()))));
        assert!(futures_util::poll!(&mut others).is_pending());
        go.notify_one();
        assert_eq!(first.await, Ok(LogIndex(1)));
        assert!(futures_util::poll!(&mut others).is_pending());
        settle().await;
        go.notify_one();
        assert_eq!(others.await, vec![Ok(LogIndex(2)); 50]);
        // A caller that gives up does not hold up later ones.
        let mut given_up = Box::pin(rounds.join(&tasks, ask()));
        assert!(futures_util::poll!(&mut given_up).is_pending());
        drop(given_up);
        settle().await;
        let (last, ()) = join(rounds.join(&tasks, ask()), async {
            for _ in 0..2 {
                go.notify_one();
                settle().await;
            }
        })
        .await;
        assert_eq!(last, Ok(LogIndex(4)));
    }

    #[tokio::test(start_paused = true)]
    async fn callers_get_an_error_if_a_round_panics_or_the_server_stops() {
        let (rounds, tasks) = (RoundQueue::<()>::default(), Tasks::new());
        let panicked = rounds.join(&tasks, || async { panic!("a defect") }).await;
        assert_eq!(panicked, Err(RpcError::Leaving));
        assert_eq!(rounds.join(&tasks, || async { Ok(()) }).await, Ok(()));
        // Wait until the task that ran this round has ended.
        sleep(Duration::from_millis(1)).await;
        let never = rounds.join(&tasks, std::future::pending);
        let (ended, ()) = join(never, async {
            sleep(Duration::from_secs(1)).await;
            tasks.stop();
        })
        .await;
        assert_eq!(ended, Err(RpcError::Leaving));
    }
}
