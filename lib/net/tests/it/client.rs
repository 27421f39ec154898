//! Tests a client agent whose servers stop, hang, or lose their leader.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use fake_gossip::FakeMembership;
use futures_util::{StreamExt, stream};
use model::backend::{Backend, BackendControl as _, BoxFuture, ByteStream};
use model::client_lease::LeaseOp;
use model::gossip::members::Membership;
use model::row::ClientKindV1;
use model::rpc::{Body, Consistency, KvWrite, Meta, Op, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, NodeId};
use net::{
    Channel, Client, Handler, Limits, NetError, NodeRole, Peer, Pool, ReceivedRequest,
    decode_request, encode_answer, method,
};
use rt::{Clock, Rng, Tasks};
use tokio::sync::Semaphore;

use crate::fake::{Dropped, LONG, Server, identity, pool_as, until};

const BOOT: NodeId = NodeId([42; 16]);

fn reply(body: Body) -> Reply {
    let meta = Meta::new(LogIndex(1), Consistency::Default);
    Reply { meta, body }
}

type OnAsk = dyn Fn(Request) -> BoxFuture<'static, RpcResult> + Send + Sync;

/// Request handler of a fake server. It answers requests for the leader's address itself, and
/// passes all other requests to a closure.
struct Endpoint {
    leader: Arc<Mutex<Option<SocketAddr>>>,
    /// Index of the fake server that knows no leader, or `None` if all servers know the leader. The
    /// field `index` is the index of this handler's own server.
    cut_off: Arc<Mutex<Option<usize>>>,
    index: usize,
    /// Indexes of the fake servers that answer nothing at all.
    paused: Arc<Mutex<Vec<usize>>>,
    on_ask: Box<OnAsk>,
}

impl Handler for Endpoint {
    fn call(
        &self,
        _: &Peer,
        channel: Channel,
        number: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        assert_eq!((channel, number), (Channel::Rpc, method::ASK));
        let ReceivedRequest { request, forwarded } = decode_request(&body).expect("sound");
        assert!(!forwarded);
        let answer = if self.paused.lock().expect("no panic").contains(&self.index) {
            Box::pin(std::future::pending())
        } else if request.op == Op::StatusLeader {
            let cut_off = *self.cut_off.lock().expect("no panic") == Some(self.index);
            let leader = self.leader.lock().expect("no panic").filter(|_| !cut_off);
            let text = leader.map_or(String::new(), |leader| leader.to_string());
            let mut reply = reply(Body::Address(text.into()));
            // Shows `TestCluster::linked` which server has answered.
            reply.meta.index = LogIndex(self.index as u64);
            ready(Ok(reply))
        } else {
            (self.on_ask)(request)
        };
        Box::pin(async move { Ok(encode_answer(&answer.await)) })
    }

    fn stream(
        &self,
        _: &Peer,
        _: Channel,
        number: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        assert_eq!(number, method::STREAM);
        let answer = (self.on_ask)(decode_request(&first).expect("sound").request);
        Box::pin(async move {
            let first = Ok(encode_answer(&answer.await));
            Ok(Box::pin(stream::iter([first]).chain(incoming)) as ByteStream)
        })
    }
}

/// Fake servers, a fake gossip pool that lists them, and the client agent under test.
struct TestCluster {
    servers: Vec<Server>,
    leader: Arc<Mutex<Option<SocketAddr>>>,
    cut_off: Arc<Mutex<Option<usize>>>,
    paused: Arc<Mutex<Vec<usize>>>,
    gossip: Arc<FakeMembership>,
    pool: Pool,
    client: Arc<Client>,
    _tasks: Tasks,
}

impl TestCluster {
    /// Starts fake servers, with server 0 as the leader. The closure answers the requests that the
    /// servers receive. Its arguments are the index of the server, and the request.
    async fn new(
        count: usize,
        on_ask: impl Fn(usize, Request) -> BoxFuture<'static, RpcResult> + Send + Sync + Clone + 'static,
    ) -> Self {
        Self::with_cut_off(count, Arc::default(), on_ask).await
    }

    /// Like [`TestCluster::new`], but the server whose index is in `cut_off` knows no leader.
    async fn with_cut_off(
        count: usize,
        cut_off: Arc<Mutex<Option<usize>>>,
        on_ask: impl Fn(usize, Request) -> BoxFuture<'static, RpcResult> + Send + Sync + Clone + 'static,
    ) -> Self {
        let (leader, paused) = (Arc::new(Mutex::new(None)), Arc::default());
        let mut servers = Vec::new();
        for index in 0..count {
            let on_ask = on_ask.clone();
            let endpoint = Endpoint {
                leader: Arc::clone(&leader),
                cut_off: Arc::clone(&cut_off),
                index,
                paused: Arc::clone(&paused),
                on_ask: Box::new(move |request| on_ask(index, request)),
            };
            servers.push(Server::start(Arc::new(endpoint)).await);
        }
        let addresses: Vec<_> = servers.iter().map(|server| server.address).collect();
        *leader.lock().expect("no panic") = addresses.first().copied();
        let gossip = Arc::new(FakeMembership::default());
        gossip.set_servers(&addresses);
        let tasks = Tasks::new();
        let (clock, rng) = (Clock::system(), Rng::from_seed(5));
        let pool = pool_as(identity(200, NodeRole::Client), Limits::default(), &tasks);
        let membership = Arc::clone(&gossip) as Arc<dyn Membership>;
        let client = Client::start(membership, pool.clone(), BOOT, rng, clock, &tasks);
        Self { servers, leader, cut_off, paused, gossip, pool, client, _tasks: tasks }
    }

    fn leads(&self, index: Option<usize>) {
        *self.leader.lock().expect("no panic") = index.map(|index| self.servers[index].address);
    }

    fn set_cut_off(&self, index: Option<usize>) {
        *self.cut_off.lock().expect("no panic") = index;
    }

    /// Waits until the client is connected to all servers, and sends requests to server 0, which
    /// must be the leader.
    async fn linked(&self) {
        until("the client knows a leader", || {
            let link = self.client.link();
            let connected = |server: &Server| self.pool.connected(server.address, Channel::Rpc);
            link.connected && link.leader_known && self.servers.iter().all(connected)
        })
        .await;
        // The link shows a leader as soon as one server has named it. But the client prefers the
        // leader only after all servers have answered.
        let led = async {
            let ask = || self.client.ask(Request::new(Op::StatusLeader));
            while ask().await.expect("answered").meta.index != LogIndex::ZERO {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(LONG, led).await.expect("the client finds the leader");
    }
}

fn put() -> Request {
    let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"v"));
    Request::new(Op::Kv(KvWrite::Set { key, value, flags: 0 }))
}

fn get() -> Request {
    Request::new(Op::KvGet { key: Bytes::from_static(b"k") })
}

fn ready(answer: RpcResult) -> BoxFuture<'static, RpcResult> {
    Box::pin(std::future::ready(answer))
}

#[tokio::test]
async fn writes_and_fresh_reads_go_to_the_leader_and_stale_ones_stay_on_one_server() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let ask = Arc::clone(&asked);
    let cluster = TestCluster::new(3, move |index, request| {
        ask.lock().expect("no panic").push((index, request.op.is_write(), request.retry));
        ready(Ok(reply(Body::Done)))
    })
    .await;
    cluster.linked().await;
    for _ in 0..3 {
        cluster.client.ask(put()).await.expect("answered");
        cluster.client.ask(get()).await.expect("answered");
    }
    let all = std::mem::take(&mut *asked.lock().expect("no panic"));
    assert!(all.iter().all(|(index, _, _)| *index == 0), "{all:?}");
    let seqs: Vec<_> = all.iter().filter_map(|(_, _, retry)| *retry).collect();
    assert!(seqs.iter().all(|retry| retry.origin == BOOT && retry.oldest_open == retry.seq));
    assert_eq!(seqs.iter().map(|retry| retry.seq).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(all.iter().all(|(_, write, retry)| *write == retry.is_some()));

    for _ in 0..10 {
        let stale = Request { consistency: Consistency::Stale, ..get() };
        cluster.client.ask(stale).await.expect("answered");
    }
    let all = asked.lock().expect("no panic");
    assert!(all.windows(2).all(|two| two[0].0 == two[1].0), "{all:?}");
    let stats = cluster.client.stats();
    assert_eq!(stats["consul"]["known_servers"], "3");
}

#[tokio::test]
async fn a_write_follows_the_leader_and_keeps_its_number() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let ask = Arc::clone(&asked);
    let cluster = TestCluster::new(3, move |index, request| {
        let mut asked = ask.lock().expect("no panic");
        asked.push((index, request.retry.map(|retry| retry.seq)));
        // Simulates an election: the first attempts find no leader, then server 2 is the leader.
        ready(if asked.len() > 4 && index == 2 {
            Ok(reply(Body::Bool(true)))
        } else {
            Err(RpcError::NoLeader)
        })
    })
    .await;
    cluster.linked().await;
    cluster.leads(Some(2));
    let answer = cluster.client.ask(put()).await.expect("a leader was found in time");
    assert_eq!(answer.body, Body::Bool(true));
    let asked = asked.lock().expect("no panic");
    assert!(asked.len() >= 5);
    assert!(asked.iter().all(|(_, seq)| *seq == Some(1)), "one write, one number: {asked:?}");
    assert_eq!(asked[0].0, 0, "first the leader as known");
}

#[tokio::test]
async fn without_a_leader_a_request_fails_after_the_hold_time() {
    let tries = Arc::new(AtomicUsize::new(0));
    let tried = Arc::clone(&tries);
    let cluster = TestCluster::new(1, move |_, _| {
        tried.fetch_add(1, Ordering::SeqCst);
        ready(Err(RpcError::NoLeader))
    })
    .await;
    cluster.leads(None);
    let request = Request { hold_ms: 300, ..put() };
    assert_eq!(cluster.client.ask(request).await, Err(RpcError::NoLeader));
    let tries = tries.load(Ordering::SeqCst);
    assert!((2..=30).contains(&tries), "tried again, but not in a hurry: {tries}");
    until("the link says so", || {
        let link = cluster.client.link();
        link.connected && !link.leader_known
    })
    .await;
}

#[tokio::test]
async fn overloaded_servers_are_asked_again_after_longer_pauses() {
    for error in [RpcError::Busy, RpcError::leader_limited()] {
        let (tries, answer) = (Arc::new(AtomicUsize::new(0)), error.clone());
        let tried = Arc::clone(&tries);
        let cluster = TestCluster::new(3, move |_, _| {
            tried.fetch_add(1, Ordering::SeqCst);
            ready(Err(answer.clone()))
        })
        .await;
        let request = Request { hold_ms: 1_000, ..put() };
        assert_eq!(cluster.client.ask(request).await, Err(error));
        // The first three pauses last at most 250 ms, 500 ms and 1 s.
        let tries = tries.load(Ordering::SeqCst);
        assert!((3..=5).contains(&tries), "{tries} attempts");
    }
}

#[tokio::test]
async fn permanent_errors_are_not_retried() {
    let tries = Arc::new(AtomicUsize::new(0));
    let tried = Arc::clone(&tries);
    let cluster = TestCluster::new(3, move |_, _| {
        tried.fetch_add(1, Ordering::SeqCst);
        ready(Err(RpcError::NotFound("unknown".into())))
    })
    .await;
    assert_eq!(cluster.client.ask(get()).await, Err(RpcError::NotFound("unknown".into())));
    assert_eq!(tries.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_blocking_read_goes_on_elsewhere_with_the_time_that_is_left() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let (ask, parked) = (Arc::clone(&asked), Arc::new(Semaphore::new(0)));
    let park = Arc::clone(&parked);
    let cluster = TestCluster::new(3, move |index, request| {
        let mut asked = ask.lock().expect("no panic");
        asked.push((index, request.wait_ms, request.hold_ms));
        if asked.len() == 1 {
            park.add_permits(1);
            return Box::pin(std::future::pending());
        }
        ready(Ok(reply(Body::KvEntry(None))))
    })
    .await;
    cluster.linked().await;
    let request = Request { min_index: LogIndex(7), wait_ms: 60_000, hold_ms: 2_000, ..get() };
    let (answer, ()) = tokio::join!(cluster.client.ask(request), async {
        parked.acquire().await.expect("open").forget();
        // Sleep long enough to shorten the request's remaining time by some milliseconds.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let holder = asked.lock().expect("no panic")[0].0;
        cluster.servers[holder].stop().await;
    });
    assert_eq!(answer.expect("answered elsewhere").body, Body::KvEntry(None));
    let asked = asked.lock().expect("no panic").clone();
    let [(first, wait, hold), (second, wait_left, hold_left)] = asked[..] else {
        panic!("{asked:?}");
    };
    assert_ne!(first, second);
    assert!(wait_left < wait && wait_left > 50_000, "{wait_left}");
    assert_eq!((hold, hold_left), (2_000, 2_000), "the wait runs first");
    until("gossip is told", || {
        cluster.gossip.probed.lock().expect("no panic").contains(&NodeId([first as u8; 16]))
    })
    .await;
}

#[tokio::test]
async fn a_request_leaves_a_server_that_gossip_marks_failed() {
    let parked = Arc::new(Semaphore::new(0));
    let park = Arc::clone(&parked);
    let cluster = TestCluster::new(2, move |index, _| {
        if index == 0 {
            park.add_permits(1);
            return Box::pin(std::future::pending());
        }
        ready(Ok(reply(Body::Bool(true))))
    })
    .await;
    cluster.linked().await;
    let request = Request { hold_ms: 60_000, ..put() };
    let (answer, ()) = tokio::join!(cluster.client.ask(request), async {
        parked.acquire().await.expect("open").forget();
        cluster.gossip.set_servers(&[cluster.servers[1].address]);
    });
    assert_eq!(answer.expect("answered elsewhere").body, Body::Bool(true));
}

#[tokio::test(start_paused = true)]
async fn a_server_that_hangs_gets_only_a_part_of_the_time() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let ask = Arc::clone(&asked);
    let cluster = TestCluster::new(2, move |index, request| {
        ask.lock().expect("no panic").push((index, request.hold_ms));
        if index == 0 {
            return Box::pin(std::future::pending());
        }
        ready(Ok(reply(Body::Bool(true))))
    })
    .await;
    cluster.linked().await;
    let answer = cluster.client.ask(put()).await.expect("answered elsewhere");
    assert_eq!(answer.body, Body::Bool(true));
    let asked = asked.lock().expect("no panic");
    let [(0, 3_000), (1, hold)] = asked[..] else {
        panic!("{asked:?}");
    };
    assert!(hold <= 3_000, "{hold}");
}

#[tokio::test(start_paused = true)]
async fn a_read_leaves_all_silent_servers_at_once() {
    let cluster = TestCluster::new(3, |_, _| ready(Ok(reply(Body::Bool(true))))).await;
    cluster.linked().await;
    *cluster.paused.lock().expect("no panic") = vec![0, 1];
    for limit_ms in [2_000, 100] {
        let began = tokio::time::Instant::now();
        cluster.client.ask(get()).await.expect("answered by the third server");
        assert!(began.elapsed() < Duration::from_millis(limit_ms), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_leaves_a_silent_server_that_gossip_still_has_alive() {
    let cluster = TestCluster::new(2, |_, _| ready(Ok(reply(Body::Bool(true))))).await;
    cluster.linked().await;
    for paused in [0, 1] {
        *cluster.paused.lock().expect("no panic") = vec![paused];
        let request = Request { min_index: LogIndex(1), wait_ms: 120_000, ..stale(7_000) };
        let asking = tokio::time::timeout(Duration::from_secs(15), cluster.client.ask(request));
        asking.await.expect("in time").expect("answered by the other server");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_takes_an_answer_without_a_leader_if_the_other_server_is_silent() {
    let mut leaderless = reply(Body::Bool(true));
    leaderless.meta.known_leader = false;
    let cluster = TestCluster::new(2, move |_, _| ready(Ok(leaderless.clone()))).await;
    cluster.linked().await;
    *cluster.paused.lock().expect("no panic") = vec![0];
    for request in [get(), stale(3_000)] {
        let asking = tokio::time::timeout(Duration::from_secs(2), cluster.client.ask(request));
        asking.await.expect("in time").expect("answered by the second server");
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_leaves_a_leader_that_hangs_within_a_second() {
    let cluster = TestCluster::new(2, |index, _| {
        if index == 0 {
            return Box::pin(std::future::pending());
        }
        ready(Ok(reply(Body::Bool(true))))
    })
    .await;
    cluster.linked().await;
    let (began, renew) = (tokio::time::Instant::now(), LeaseOp::Renew(ClientKindV1::Etcd, vec![1]));
    cluster.client.ask(Request::new(renew.into())).await.expect("answered elsewhere");
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
}

fn stale(hold_ms: u64) -> Request {
    Request { consistency: Consistency::Stale, hold_ms, ..get() }
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_leaves_a_server_that_hangs_after_a_fraction_of_its_time() {
    let hangs = Arc::new(Mutex::new(None));
    let hung = Arc::clone(&hangs);
    let cluster = TestCluster::new(2, move |index, _| {
        // The first server that the client asks does not answer.
        if *hung.lock().expect("no panic").get_or_insert(index) == index {
            return Box::pin(std::future::pending());
        }
        ready(Ok(reply(Body::Bool(true))))
    })
    .await;
    cluster.linked().await;
    let began = tokio::time::Instant::now();
    let answer = cluster.client.ask(stale(3_000)).await.expect("answered elsewhere");
    assert_eq!(answer.body, Body::Bool(true));
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    let began = tokio::time::Instant::now();
    cluster.client.ask(stale(3_000)).await.expect("answered");
    assert!(began.elapsed() < Duration::from_millis(100), "the next one goes there at once");
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_leaves_a_server_that_is_catching_up() {
    let (catching_up, asked) = (Arc::new(Mutex::new(None)), Arc::new(AtomicUsize::new(0)));
    let (behind, count) = (Arc::clone(&catching_up), Arc::clone(&asked));
    let cluster = TestCluster::new(2, move |index, _| {
        // The first server that the client asks has just started.
        let is_behind = *behind.lock().expect("no panic").get_or_insert(index) == index;
        count.fetch_add(usize::from(is_behind), Ordering::SeqCst);
        ready(if is_behind { Err(RpcError::NotReady) } else { Ok(reply(Body::Bool(true))) })
    })
    .await;
    cluster.linked().await;
    let began = tokio::time::Instant::now();
    for _ in 0..10 {
        cluster.client.ask(stale(3_000)).await.expect("answered elsewhere");
    }
    assert!(began.elapsed() < Duration::from_millis(100), "{:?}", began.elapsed());
    assert_eq!(asked.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_consistent_read_leaves_time_for_a_second_server() {
    let cluster = TestCluster::new(2, move |index, _| {
        if index == 0 {
            return Box::pin(std::future::pending());
        }
        ready(Ok(reply(Body::Bool(true))))
    })
    .await;
    cluster.linked().await;
    let began = tokio::time::Instant::now();
    let request = Request { hold_ms: 3_000, ..get() };
    let answer = cluster.client.ask(request).await.expect("answered by the second server");
    assert_eq!(answer.body, Body::Bool(true));
    assert!(began.elapsed() < Duration::from_millis(2_500), "{:?}", began.elapsed());
}

/// Starts three servers. Each response contains the index of the server, and whether the server
/// knows a leader. Also returns a list to which each server adds its index when it receives a
/// request.
async fn with_one_cut_off() -> (TestCluster, Arc<Mutex<Vec<usize>>>) {
    let (asked, cut_off) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(None)));
    let (ask, cut) = (Arc::clone(&asked), Arc::clone(&cut_off));
    let cluster = TestCluster::with_cut_off(3, cut_off, move |index, request: Request| {
        ask.lock().expect("no panic").push(index);
        if request.min_index > LogIndex::ZERO && index == 0 {
            return Box::pin(std::future::pending());
        }
        let mut reply = reply(Body::Address(index.to_string().into()));
        reply.meta.known_leader = *cut.lock().expect("no panic") != Some(index);
        ready(Ok(reply))
    })
    .await;
    cluster.linked().await;
    (cluster, asked)
}

#[tokio::test]
async fn a_server_without_a_leader_is_avoided_while_others_know_one() {
    let (cluster, asked) = with_one_cut_off().await;
    cluster.client.ask(stale(3_000)).await.expect("answered");
    let preferred = asked.lock().expect("no panic")[0];
    cluster.set_cut_off(Some(preferred));
    asked.lock().expect("no panic").clear();
    for _ in 0..5 {
        let reply = cluster.client.ask(stale(3_000)).await.expect("answered");
        assert!(
            reply.meta.known_leader && reply.body != Body::Address(preferred.to_string().into())
        );
    }
    let asked = asked.lock().expect("no panic");
    let again = asked.iter().filter(|index| **index == preferred).count();
    assert!(again <= 1, "asked more than once: {asked:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_does_not_wait_on_at_a_server_that_is_cut_off() {
    let (cluster, asked) = with_one_cut_off().await;
    // Make the client ask server 0 first, by removing the other servers from gossip. Server 0 never
    // answers a blocking read.
    cluster.gossip.set_servers(&[cluster.servers[0].address]);
    until("one server is left", || cluster.client.stats()["consul"]["known_servers"] == "1").await;
    asked.lock().expect("no panic").clear();
    let request = Request { min_index: LogIndex(7), wait_ms: 300_000, ..stale(7_000) };
    let (answer, ()) = tokio::join!(cluster.client.ask(request), async {
        until("it is parked", || !asked.lock().expect("no panic").is_empty()).await;
        let all: Vec<_> = cluster.servers.iter().map(|server| server.address).collect();
        cluster.gossip.set_servers(&all);
        cluster.leads(Some(1));
        cluster.set_cut_off(Some(0));
    });
    let answer = answer.expect("answered elsewhere");
    assert_ne!(answer.body, Body::Address("0".into()));
}

#[tokio::test]
async fn stale_reads_are_answered_without_any_leader() {
    let cluster = TestCluster::new(3, |_, _| {
        let mut reply = reply(Body::Bool(true));
        reply.meta.known_leader = false;
        ready(Ok(reply))
    })
    .await;
    cluster.linked().await;
    cluster.leads(None);
    for _ in 0..3 {
        let reply = cluster.client.ask(stale(3_000)).await.expect("answered");
        assert!(!reply.meta.known_leader);
    }
    until("the link says so", || !cluster.client.link().leader_known).await;
}

#[tokio::test]
async fn a_dropped_request_is_dropped_at_the_server() {
    let (dropped, parked) = (Dropped::default(), Arc::new(Semaphore::new(0)));
    let (drops, park) = (dropped.clone(), Arc::clone(&parked));
    let cluster = TestCluster::new(1, move |_, _| {
        let guard = drops.guard();
        park.add_permits(1);
        Box::pin(async move {
            let _guard = guard;
            std::future::pending().await
        })
    })
    .await;
    let request = Request { min_index: LogIndex(7), wait_ms: 60_000, ..get() };
    tokio::select! {
        answer = cluster.client.ask(request) => panic!("answered: {answer:?}"),
        permit = parked.acquire() => permit.expect("open").forget(),
    }
    until("the server stops waiting", || dropped.yes()).await;
}

#[tokio::test]
async fn requests_without_a_server_fail_or_wait_for_one() {
    let cluster = TestCluster::new(1, |_, _| ready(Ok(reply(Body::Done)))).await;
    let address = cluster.servers[0].address;
    cluster.linked().await;
    cluster.gossip.set_servers(&[]);
    until("the link says so", || !cluster.client.link().connected).await;
    let request = Request { hold_ms: 50, ..put() };
    assert_eq!(cluster.client.ask(request.clone()).await, Err(RpcError::NoServers));
    let patient = Request { hold_ms: 7_000, ..put() };
    let (answer, ()) = tokio::join!(cluster.client.ask(patient), async {
        assert_eq!(cluster.client.ask(request).await, Err(RpcError::NoServers));
        cluster.gossip.set_servers(&[address]);
    });
    assert!(answer.is_ok(), "{answer:?}");
    cluster.linked().await;
}

#[tokio::test]
async fn the_link_shows_whether_any_server_is_connected() {
    let cluster = TestCluster::new(1, |_, _| ready(Ok(reply(Body::Done)))).await;
    cluster.linked().await;
    cluster.servers[0].stop().await;
    until("the link is down", || {
        let link = cluster.client.link();
        !link.connected && !link.leader_known
    })
    .await;
    let address = cluster.servers[0].address;
    let endpoint = Endpoint {
        paused: Arc::default(),
        leader: Arc::clone(&cluster.leader),
        cut_off: Arc::default(),
        index: 0,
        on_ask: Box::new(|_| ready(Ok(reply(Body::Done)))),
    };
    // The request is sent while no server is running, and is retried until a server is running.
    let (answer, server) = tokio::join!(cluster.client.ask(put()), async {
        Server::start_at(address, Arc::new(endpoint), Limits::default()).await
    });
    assert!(answer.is_ok(), "{answer:?}");
    cluster.linked().await;
    server.stop().await;
}

#[tokio::test]
async fn streams_have_bodies_in_both_directions() {
    let cluster = TestCluster::new(3, |_, _| ready(Ok(reply(Body::Done)))).await;
    cluster.linked().await;
    // The client first skips the servers that have stopped, and only then reads the body that it
    // will send.
    cluster.servers[0].stop().await;
    cluster.servers[1].stop().await;
    until("their ends are seen", || cluster.gossip.probed.lock().expect("no panic").len() == 2)
        .await;
    let blocks: Vec<_> = (0..50).map(|n| Bytes::from(vec![n; 1_000])).collect();
    let body = Box::pin(stream::iter(blocks.clone()).map(Ok));
    let streaming = tokio::time::timeout(LONG, cluster.client.stream(get(), body));
    let (answer, messages) = streaming.await.expect("in time").expect("answered");
    assert_eq!(answer.body, Body::Done);
    let back: Vec<_> = messages.map(|message| message.expect("sound")).collect().await;
    assert!(back == blocks);
}

#[tokio::test]
async fn an_archive_is_saved_by_another_server_if_the_first_one_fails() {
    for (op, attempts) in [(Op::SnapshotSave, 2), (Op::SnapshotRestore, 1)] {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let ask = Arc::clone(&asked);
        let cluster = TestCluster::new(3, move |index, _| {
            let mut asked = ask.lock().expect("no panic");
            asked.push(index);
            ready(if asked.len() == 1 { Err(RpcError::Leaving) } else { Ok(reply(Body::Done)) })
        })
        .await;
        cluster.linked().await;
        let streaming = cluster.client.stream(Request::new(op), Box::pin(stream::empty()));
        let exchanged = tokio::time::timeout(LONG, streaming).await.expect("in time");
        let asked = asked.lock().expect("no panic");
        assert_eq!((exchanged.is_ok(), asked.len()), (attempts == 2, attempts), "{asked:?}");
        assert!(asked.windows(2).all(|two| two[0] != two[1]), "{asked:?}");
    }
}
