//! Streams log entries to one follower and passes the follower's responses to openraft.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::Fuse;
use futures_util::{FutureExt as _, Stream, StreamExt as _, stream};
use model::backend::BoxFuture;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use rt::Clock;
use tokio::sync::mpsc;

use super::lag::FollowerLag;
use super::pacing::AppendPacing;
use crate::raft::types::TypeConfig;

/// Maximum number of requests in the connection's queue. Each request has up to 1 MiB of entries,
/// or a single larger entry.
const AHEAD: usize = 2;

pub(in crate::raft) type AppendRequest = AppendEntriesRequest<TypeConfig>;
pub(in crate::raft) type AppendAnswer = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// One stream of append requests and their responses.
pub(in crate::raft) struct AppendStream<S, A> {
    /// Requests from openraft, and the queue to which they are sent. `None` after the last request.
    requests: Option<(S, mpsc::Sender<AppendRequest>)>,
    answers: A,
    pacing: AppendPacing,
    /// Last log index that the follower has.
    acknowledged: Arc<AtomicU64>,
    /// Completes when the leader no longer keeps the entries that the follower needs next.
    left_behind: Fuse<BoxFuture<'static, ()>>,
}

/// Starts a stream with this first request. Returns the stream of requests for the follower, and an
/// `Opening`, to which the follower's responses are connected later.
pub(in crate::raft) fn begin(
    first: AppendRequest,
) -> (PendingAppendStream, impl Stream<Item = AppendRequest> + Send + 'static) {
    let (way, taken) = mpsc::channel(AHEAD);
    let acknowledged = first.prev_log_id.map_or(0, |before| before.index);
    let rest = stream::unfold(taken, |mut taken| async { Some((taken.recv().await?, taken)) });
    let opening = PendingAppendStream { way, acknowledged };
    (opening, stream::once(std::future::ready(first)).chain(rest))
}

/// A stream of requests that is not connected to its responses yet.
pub(in crate::raft) struct PendingAppendStream {
    way: mpsc::Sender<AppendRequest>,
    /// Index of the last entry before those in the first request.
    acknowledged: u64,
}

impl PendingAppendStream {
    /// Returns the stream of responses for openraft. Polling this stream also reads further
    /// requests from openraft and sends them. The stream returns an error if the follower lags too
    /// much, so that openraft sends it a snapshot.
    pub(in crate::raft) fn answers<S, A>(
        self,
        requests: S,
        answers: A,
        lag: &FollowerLag,
        pacing: AppendPacing,
    ) -> impl Stream<Item = AppendAnswer> + Send + use<S, A>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin,
        A: Stream<Item = AppendAnswer> + Send + Unpin,
    {
        let Self { way, acknowledged } = self;
        let acknowledged = Arc::new(AtomicU64::new(acknowledged));
        let left_behind: BoxFuture<'static, ()> =
            Box::pin(lag.clone().until_left_behind(Arc::clone(&acknowledged)));
        let left_behind = left_behind.fuse();
        let requests = Some((requests, way));
        let appends = AppendStream { requests, answers, pacing, acknowledged, left_behind };
        stream::unfold(appends, |mut appends| async {
            let answer = appends.next().await?;
            Some((answer, appends))
        })
    }
}

impl<S, A> AppendStream<S, A>
where
    S: Stream<Item = AppendRequest> + Unpin,
    A: Stream<Item = AppendAnswer> + Unpin,
{
    async fn next(&mut self) -> Option<AppendAnswer> {
        loop {
            let ended = tokio::select! {
                biased;
                answer = self.answers.next() => {
                    let answer = answer?;
                    if let Ok(Ok(Some(last))) = &answer
                        && self.acknowledged.fetch_max(last.index, Ordering::Relaxed) < last.index
                    {
                        self.pacing.on_acknowledged(last.index, Clock::system().now());
                    }
                    return Some(answer);
                }
                () = &mut self.left_behind => {
                    let text = "the follower lags too much to get the entries of the log";
                    return Some(Err(RPCError::Network(NetworkError::from_string(text))));
                }
                request = next_request(&mut self.requests, &mut self.pacing) => match request {
                    Some((request, place)) => {
                        self.pacing.on_request(&request, Clock::system().now());
                        place.send(request);
                        false
                    }
                    None => true,
                }
            };
            if ended {
                self.requests = None;
            }
        }
    }
}

/// Waits for a free slot in the connection's queue, then takes the next request from openraft for
/// this slot.
async fn next_request<'a, S: Stream<Item = AppendRequest> + Unpin>(
    requests: &'a mut Option<(S, mpsc::Sender<AppendRequest>)>,
    pacing: &mut AppendPacing,
) -> Option<(AppendRequest, mpsc::Permit<'a, AppendRequest>)> {
    let Some((requests, way)) = requests else { return std::future::pending().await };
    pacing.passed().await;
    let place = way.reserve().await.ok()?;
    Some((requests.next().await?, place))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::stream::BoxStream;

    use super::*;
    use crate::raft::replication::fake::{Leader, request};
    use crate::raft::types::log_id;

    fn covers(last: u64) -> AppendAnswer {
        Ok(Ok(Some(log_id(1, last))))
    }

    fn of<T: Send + 'static>(channel: mpsc::Receiver<T>) -> BoxStream<'static, T> {
        stream::unfold(channel, |mut channel| async { Some((channel.recv().await?, channel)) })
            .boxed()
    }

    /// Returns the pacing for a log that always has further entries.
    fn no_delay() -> AppendPacing {
        let leader = Leader::default();
        leader.appended.set(u64::MAX);
        leader.pacing()
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_is_announced_later_only_if_writes_follow_each_other_closely() {
        let ((ask, asked), (_answer, answered)) =
            (mpsc::channel(8), mpsc::channel::<AppendAnswer>(8));
        let (leader, lag) = (Leader::default(), FollowerLag::default());
        let (opening, sent) = begin(request(1, 1));
        let mut told = opening.answers(of(asked), of(answered), &lag, leader.pacing()).boxed();
        let mut sent = sent.skip(1).boxed();
        // Lets openraft offer a request, and returns the milliseconds until the request is sent.
        let mut offer = async |entries, last| {
            leader.appended.set(last);
            ask.try_send(request(entries, last)).expect("room");
            let offered = Clock::system().now();
            tokio::select! {
                _ = told.next() => panic!("the follower has not responded"),
                sent = sent.next() => assert_eq!(sent.expect("open").entries.len() as u64, entries),
            }
            offered.elapsed().as_millis()
        };

        assert_eq!([offer(1, 2).await, offer(0, 2).await], [0, 0], "a single write");
        assert_eq!([offer(1, 3).await, offer(2, 5).await], [0, 0], "entries never wait");
        assert_eq!([offer(0, 5).await, offer(0, 5).await], [3, 0], "the last of several writes");
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!([offer(1, 6).await, offer(0, 6).await], [0, 0], "a write after a pause");
    }

    #[tokio::test]
    async fn a_follower_that_lags_too_much_gets_no_further_entries() {
        let lag = FollowerLag::default();
        let ((_ask, asked), (answer, answered)) = (mpsc::channel(8), mpsc::channel(8));
        let (opening, _sent) = begin(request(2, 5));
        let mut told =
            opening.answers(of::<AppendRequest>(asked), of(answered), &lag, no_delay()).boxed();
        assert!(told.next().now_or_never().is_none());
        // The follower has the entries up to index 3, then also acknowledges entries 4 and 5.
        lag.leave_behind(3);
        assert!(told.next().now_or_never().is_none());
        answer.try_send(covers(5)).expect("room");
        assert!(matches!(told.next().now_or_never(), Some(Some(Ok(Ok(_))))));
        lag.leave_behind(5);
        assert!(told.next().now_or_never().is_none());
        lag.leave_behind(6);
        assert!(matches!(told.next().now_or_never(), Some(Some(Err(RPCError::Network(_))))));
    }
}
