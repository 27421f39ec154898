//! Shares blocking reads. If several requests wait for a change of the same data, only one of them
//! sends a read to the servers, and all get its answer. Otherwise, the servers would send every
//! change once for each of these requests.
//!
//! Unless a read is stale, its client may expect all writes from before its request, which a read that began
//! earlier cannot guarantee. So the requests that have joined such a read share a second one after it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use model::backend::{Backend, BoxFuture};
use model::rpc::{Consistency, Op, Request, RpcResult, is_remote_client};
use model::{LogIndex, Name};
use rt::Clock;

type RunningRead = BoxFuture<'static, RpcResult>;

/// The read that begins after a shared one has ended.
type SecondRead = Arc<OnceLock<Shared<RunningRead>>>;

/// The blocking reads that are still running, each with its request. A read is cancelled when no
/// request waits for it any more.
#[derive(Debug, Default)]
pub(crate) struct SharedReads(Mutex<ReadsByToken>);

type ReadList = Vec<(Request, WeakShared<RunningRead>, SecondRead)>;

/// The reads of each token. Thousands of clients may wait for one key, each with its own token.
#[derive(Debug, Default)]
struct ReadsByToken {
    lists: BTreeMap<Name, ReadList>,
    /// Number of tokens above which those without a running read are removed.
    sweep_above: usize,
}

impl ReadsByToken {
    fn running(&mut self, token: &Name) -> &mut ReadList {
        if self.lists.len() > self.sweep_above {
            self.lists.values_mut().for_each(remove_finished);
            self.lists.retain(|_, reads| !reads.is_empty());
            self.sweep_above = 2 * self.lists.len();
        }

        let reads = self.lists.entry(Name::clone(token)).or_insert_with(|| Vec::with_capacity(1));
        remove_finished(reads);
        reads
    }
}

/// Removes finished reads, which would return the same answer again and again.
fn remove_finished(reads: &mut ReadList) {
    reads.retain(|(_, read, _)| read.upgrade().is_some_and(|read| read.peek().is_none()));
}

impl SharedReads {
    /// Whether a request may share a read. It must block, and be a stale read, a read of services
    /// or a default read of keys.
    pub(crate) fn fits(request: &Request) -> bool {
        let reads_keys =
            matches!(request.op, Op::KvGet { .. } | Op::KvList { .. } | Op::KvKeys { .. });

        request.min_index > LogIndex::ZERO
            && (request.consistency == Consistency::Stale
                || (request.consistency == Consistency::Default && reads_keys)
                || request.op.properties().is_discovery)
    }

    /// Answers the request. Sends only one read to the servers for all equal requests.
    ///
    /// `jitter` is the random part of the request's wait time. If the shared read times out when
    /// only this part is left, the request ends too.
    pub(crate) async fn ask(
        &self,
        request: Request,
        jitter: Duration,
        backend: &Arc<dyn Backend>,
        clock: &Clock,
    ) -> RpcResult {
        let end = clock.now() + Duration::from_millis(request.wait_ms);
        loop {
            let mut own = false;
            let (reading, second) = self.join(&request, || {
                own = true;
                let wait_ms = rt::millis(end.saturating_duration_since(clock.now()));
                backend.ask(Request { wait_ms, ..request.clone() })
            });
            let answer = tokio::select! {
                biased;
                answer = reading => answer,
                // The shared read may wait longer than this request. When this request's own time
                // is over, it returns the current state.
                () = clock.sleep_until(end), if !own => {
                    let now = Request { min_index: LogIndex::ZERO, wait_ms: 0, ..request };
                    return backend.ask(now).await;
                }
            };
            match answer {
                // The shared read has timed out, but this request still has time, so it waits
                // again.
                Ok(reply)
                    if !own
                        && reply.meta.index <= request.min_index
                        && clock.now() + jitter < end => {}
                Ok(_) if !own && request.consistency != Consistency::Stale => {
                    let ask = || backend.ask(Request { wait_ms: 0, ..request }).shared();
                    return second.get_or_init(ask).clone().await;
                }
                answer => return answer,
            }
        }
    }

    fn join(
        &self,
        request: &Request,
        ask: impl FnOnce() -> RunningRead,
    ) -> (Shared<RunningRead>, SecondRead) {
        let alike = |other: &Request| {
            (&other.op, &other.token, &other.dc, &other.namespace)
                == (&request.op, &request.token, &request.dc, &request.namespace)
                && (other.min_index, other.consistency) == (request.min_index, request.consistency)
                && is_remote_client(other.client) == is_remote_client(request.client)
        };
        let mut by_token = rt::lock(&self.0);
        let reads = by_token.running(&request.token);
        let under_way =
            reads.iter().find(|(other, _, second)| alike(other) && second.get().is_none());
        if let Some(joined) =
            under_way.and_then(|(_, read, second)| Some((read.upgrade()?, Arc::clone(second))))
        {
            return joined;
        }
        let (reading, second) = (ask().shared(), SecondRead::default());
        reads.extend(reading.downgrade().map(|read| (request.clone(), read, Arc::clone(&second))));
        (reading, second)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures_util::future::join_all;
    use model::rpc::{Body, Meta, Reply};
    use tokio::time::Instant;

    use super::*;
    use crate::fake::FakeServers;

    /// Servers with an index that the test sets.
    struct Servers {
        index: Arc<AtomicU64>,
        fake: FakeServers,
    }

    impl Servers {
        fn new(index: u64) -> Self {
            let index = Arc::new(AtomicU64::new(index));
            let current = Arc::clone(&index);
            let fake = FakeServers::new(move |request| {
                let meta = Meta::new(LogIndex(current.load(Ordering::SeqCst)), request.consistency);
                Ok(Reply { meta, body: Body::Done })
            });
            Self { index, fake }
        }

        fn set_index(&self, index: u64) {
            self.index.store(index, Ordering::SeqCst);
            self.fake.notify();
        }
    }

    fn request(token: &str, index: u64, wait_ms: u64) -> Request {
        Request {
            token: token.into(),
            consistency: Consistency::Stale,
            min_index: LogIndex(index),
            wait_ms,
            ..Request::new(Op::SessionList)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn equal_reads_share_an_answer_and_each_keeps_its_own_wait() {
        let servers = Servers::new(5);
        let backend = servers.fake.backend();
        let (shared_reads, clock) = (SharedReads::default(), Clock::system());
        let ask = async |token: &str, wait_ms| {
            let began = Instant::now();
            let request = request(token, 5, wait_ms);
            let answer = shared_reads.ask(request, Duration::ZERO, &backend, &clock).await;
            (answer.expect("answered").meta.index.0, began.elapsed().as_secs())
        };
        let change = async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            servers.set_index(6);
        };
        // A request with another token may see other rows, so it is not shared.
        let (all, other, ()) =
            tokio::join!(join_all((0..50).map(|_| ask("a", 60_000))), ask("b", 60_000), change);
        assert_eq!((all, other), (vec![(6, 10); 50], (6, 10)));
        assert_eq!(servers.fake.request_count(), 2);
        // Restore the old index, so that there is no change. Each request then returns after its
        // own wait time.
        servers.set_index(5);
        let (first, shorter, longer) =
            tokio::join!(ask("a", 60_000), ask("a", 20_000), ask("a", 90_000));
        assert_eq!((first, shorter, longer), ((5, 60), (5, 20), (5, 90)));
        assert_eq!(servers.fake.request_count(), 2 + 3);
    }

    #[tokio::test(start_paused = true)]
    async fn default_reads_that_join_another_get_all_writes_from_before_their_request() {
        let servers = Servers::new(5);
        let backend = servers.fake.backend();
        let (shared_reads, clock) = (SharedReads::default(), Clock::system());
        let ask = async || {
            let request = Request { consistency: Consistency::Default, ..request("", 5, 60_000) };
            let answer = shared_reads.ask(request, Duration::ZERO, &backend, &clock).await;
            answer.expect("answered").meta.index.0
        };
        let (mut first, mut others) = (Box::pin(ask()), Box::pin(join_all((0..20).map(|_| ask()))));
        assert!(futures_util::poll!(&mut first).is_pending());
        assert!(futures_util::poll!(&mut others).is_pending());
        servers.set_index(6);
        assert_eq!(first.await, 6);
        // This write may be older than the other requests, although the first read has missed it.
        servers.set_index(7);
        assert_eq!((others.await, servers.fake.request_count()), (vec![7; 20], 2));
    }

    #[tokio::test(start_paused = true)]
    async fn read_continues_while_any_request_waits_for_it() {
        let servers = Servers::new(5);
        let backend = servers.fake.backend();
        let (shared_reads, clock) = (SharedReads::default(), Clock::system());
        let ask = || shared_reads.ask(request("", 5, 60_000), Duration::ZERO, &backend, &clock);
        let (mut first, mut second) = (Box::pin(ask()), Box::pin(ask()));
        assert!(futures_util::poll!(&mut first).is_pending());
        assert!(futures_util::poll!(&mut second).is_pending());
        drop(first);
        assert_eq!(*servers.fake.waiting().borrow(), 1);
        servers.set_index(6);
        assert_eq!(second.await.expect("answered").meta.index, LogIndex(6));
        assert_eq!((servers.fake.request_count(), *servers.fake.waiting().borrow()), (1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_for_keys_share_a_read_and_miss_no_earlier_write() {
        for op in [
            Op::KvGet { key: "k".into() },
            Op::KvList { prefix: "k".into() },
            Op::KvKeys { prefix: "k".into(), separator: "/".into() },
        ] {
            let request = Request { min_index: LogIndex(5), wait_ms: 60_000, ..Request::new(op) };
            assert!(SharedReads::fits(&request));

            // The answer to the first read is still in the network when index 7 is acknowledged.
            let servers = Servers::new(7);
            let shared_reads = SharedReads::default();
            let _first = shared_reads.join(&request, || {
                let meta = Meta::new(LogIndex(6), Consistency::Default);
                Box::pin(async move {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    Ok(Reply { meta, body: Body::Done })
                })
            });

            let backend = servers.fake.backend();
            let clock = Clock::system();
            let ask = || shared_reads.ask(request.clone(), Duration::ZERO, &backend, &clock);
            for answer in join_all([ask(), ask(), ask()]).await {
                assert_eq!(answer.expect("answered").meta.index, LogIndex(7));
            }
            assert_eq!(servers.fake.request_count(), 1);
        }
    }

    #[test]
    fn remote_clients_share_no_read_with_local_ones() {
        let shared_reads = SharedReads::default();
        let mut reads = 0;
        let _running = [[127, 0, 0, 1], [10, 0, 0, 1], [10, 0, 0, 2]].map(|client| {
            shared_reads.join(&Request { client: Some(client.into()), ..request("", 5, 1) }, || {
                reads += 1;
                Box::pin(std::future::pending())
            })
        });
        assert_eq!(reads, 2);
    }

    #[test]
    fn tokens_without_a_running_read_are_forgotten() {
        let mut reads = ReadsByToken::default();
        for token in ["a", "b", "c"] {
            assert!(reads.running(&Name::from(token)).is_empty());
        }
        assert_eq!(reads.lists.len(), 1);
    }
}
