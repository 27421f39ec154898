//! Ends the blocking reads whose index the cluster no longer has.
//!
//! An index goes back if servers return from older disks, or are recovered from one that lagged. A read with
//! an index from before would miss all changes until the cluster has reached it again. Such an event always
//! interrupts the agent's contact with a leader. So for a while after each interruption, the agent compares
//! the index of each read that waits with the leader's, once.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use model::LogIndex;
use model::backend::{Backend, BoxFuture, ByteStream, ServerLinkState};
use model::rpc::{Consistency, Reply, Request, RpcError, RpcResult};
use rt::Rng;
use tokio::time::sleep;

use crate::contact::Contact;

/// Time after a leader was found in which a client may still arrive with an index from before.
const DOUBT_TIME: Duration = Duration::from_secs(60);
/// Delay of the check for a read that arrives. A read that a change ends sooner needs none.
const ARRIVAL_DELAY: Range<Duration> = Duration::from_millis(250)..Duration::from_millis(1_250);
/// Delay of the check for the reads that already wait. All agents find the leader at the same moment.
const WAITING_DELAY: Range<Duration> = Duration::from_millis(250)..Duration::from_secs(5);

/// A backend whose blocking reads end early if the leader's index is below theirs.
pub struct IndexCheckBackend {
    servers: Arc<dyn Backend>,
    contact: Contact,
    rng: Rng,
}

impl IndexCheckBackend {
    /// Wraps a backend. `contact` follows the same servers.
    pub fn new(servers: Arc<dyn Backend>, contact: Contact, rng: Rng) -> Arc<Self> {
        Arc::new(Self { servers, contact, rng })
    }
}

impl Backend for IndexCheckBackend {
    fn ask(&self, request: Request) -> BoxFuture<'static, RpcResult> {
        if request.min_index == LogIndex::ZERO || request.wait_ms == 0 || !request.dc.is_empty() {
            return self.servers.ask(request);
        }

        let waiting = self.servers.ask(request.clone());
        let servers = Arc::clone(&self.servers);
        let contact = self.contact.clone();
        let rng = self.rng.clone();
        Box::pin(async move {
            tokio::select! {
                biased;
                answer = waiting => answer,
                reply = until_gone_back(&*servers, &contact, &rng, &request) => Ok(reply),
            }
        })
    }

    fn stream(
        &self,
        request: Request,
        body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        self.servers.stream(request, body)
    }

    fn link(&self) -> ServerLinkState {
        self.servers.link()
    }

    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()> {
        self.servers.link_changed(known)
    }
}

/// Returns the leader's reply to a read once its index is below `min_index`. A higher one ends the read itself.
pub(crate) async fn until_gone_back(
    servers: &dyn Backend,
    contact: &Contact,
    rng: &Rng,
    request: &Request,
) -> Reply {
    let mut status = contact.status();
    let mut delay = ARRIVAL_DELAY;
    loop {
        if status.link.leader_known && contact.elapsed(status.link_since) < DOUBT_TIME {
            sleep(delay.start + rng.jitter(delay.end - delay.start)).await;
            match servers.ask(at_leader(request)).await {
                Ok(reply) if reply.meta.index < request.min_index => return reply,
                // The leader is busy, or has just been lost.
                Err(error) if error.kind().is_outage() => {
                    status = contact.status();
                    delay = WAITING_DELAY;
                    continue;
                }
                Ok(_) | Err(_) => {}
            }
        }

        let checked = status.link_since;
        status = contact.until(|status| status.link_since != checked).await;
        delay = WAITING_DELAY;
    }
}

/// Returns the same read without a wait. A stale one could get a lower index from any server that lags.
fn at_leader(request: &Request) -> Request {
    let consistency = match request.consistency {
        Consistency::Stale => Consistency::Default,
        other => other,
    };
    Request { min_index: LogIndex::ZERO, wait_ms: 0, consistency, ..request.clone() }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicU64, Ordering};

    use model::rpc::{Body, Meta, Op};
    use rt::{Clock, Tasks};
    use tokio::time::timeout;

    use super::*;
    use crate::fake::FakeServers;

    fn start(index: &Arc<AtomicU64>, tasks: &Tasks) -> (FakeServers, Arc<IndexCheckBackend>) {
        let index = Arc::clone(index);
        let answer = move |request: &Request| {
            let meta = Meta::new(LogIndex(index.load(Ordering::Relaxed)), request.consistency);
            Ok(Reply { meta, body: Body::KvEntry(None) })
        };
        // Like real servers, these let a read wait also if its index is too high.
        let wait = |request: &Request| sleep(Duration::from_millis(request.wait_ms));
        let servers = FakeServers::delayed(wait, answer);
        let contact = Contact::start(servers.backend(), Clock::system(), tasks);
        let backend = IndexCheckBackend::new(servers.backend(), contact, Rng::from_seed(1));
        (servers, backend)
    }

    fn read_after(index: u64) -> Request {
        let plain = Request::new(Op::KvGet { key: "a".into() });
        let consistency = Consistency::Stale;
        Request { min_index: LogIndex(index), wait_ms: 600_000, consistency, ..plain }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_read_is_checked_once_for_each_leader_that_is_found() {
        let tasks = Tasks::new();
        let index = Arc::new(AtomicU64::new(50));
        let (servers, backend) = start(&index, &tasks);

        let mut reading = pin!(backend.ask(read_after(50)));
        assert!(timeout(DOUBT_TIME * 2, &mut reading).await.is_err(), "it waits");
        assert_eq!(servers.request_count(), 2);

        servers.set_link(true, false);
        index.store(20, Ordering::Relaxed);
        assert!(timeout(DOUBT_TIME, &mut reading).await.is_err(), "there is no leader to ask");
        servers.set_link(true, true);

        let reply = timeout(WAITING_DELAY.end, reading).await.expect("it has ended");
        assert_eq!(reply.expect("a reply").meta.index, LogIndex(20));
        assert_eq!(servers.last_request().consistency, Consistency::Default);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_arrives_is_checked_only_in_the_first_minute() {
        let tasks = Tasks::new();
        let (servers, backend) = start(&Arc::new(AtomicU64::new(20)), &tasks);
        assert!(timeout(ARRIVAL_DELAY.end, backend.ask(read_after(50))).await.is_ok());

        sleep(DOUBT_TIME).await;
        let before = servers.request_count();
        assert!(timeout(DOUBT_TIME, backend.ask(read_after(50))).await.is_err());
        assert_eq!(servers.request_count(), before + 1);
    }
}
