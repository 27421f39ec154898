//! Tests of requests to other datacenters.

use std::net::SocketAddr;

use futures_util::{StreamExt as _, stream};
use model::gossip::members::{Member, MemberState};
use model::query::RemoteExecution;
use model::row::CoordinateV1;
use model::rpc::KvWrite;

use super::super::fake::{address, member};
use super::*;

/// Returns an answer with the address of the server, so that a test can see which server answered.
fn answered_by(server: SocketAddr) -> RpcResult {
    let meta = Meta::new(LogIndex(5), Consistency::Default);
    Ok(Reply { meta, body: Body::Address(server.to_string().into()) })
}

/// Creates an endpoint in dc1 whose WAN pool has these servers of other datacenters. `answer`
/// returns the responses of these servers.
fn stage(
    servers: &[(u8, &str, MemberState)],
    answer: impl Fn(SocketAddr, Request) -> RpcResult + Send + Sync + 'static,
) -> TestEndpoint {
    let stage = TestEndpoint::new(FakePeers::new(move |at, request| {
        let answer = answer(at, request);
        Box::pin(async move { answer })
    }));
    let list: Vec<Arc<Member>> =
        servers.iter().map(|(n, dc, state)| member(*n, *state, true, &[("dc", dc)])).collect();
    stage.gossip.federate(list);
    stage
}

const TWO: &[(u8, &str, MemberState)] =
    &[(2, "dc2", MemberState::Alive), (3, "dc2", MemberState::Alive)];

fn in_dc(dc: &str, request: Request) -> Request {
    Request { dc: dc.into(), ..request }
}

fn asked(stage: &TestEndpoint) -> Vec<SocketAddr> {
    stage.peers.asked.lock().expect("no panic").iter().map(|(at, _)| *at).collect()
}

#[tokio::test(start_paused = true)]
async fn a_request_for_another_datacenter_goes_to_one_of_its_servers() {
    // This server's own datacenter has no leader. Requests to other datacenters do not need one.
    let stage = stage(TWO, |at, _| answered_by(at));
    let answer = ask(&stage, in_dc("DC2", get("a"))).await;
    let at = asked(&stage)[0];
    assert_eq!(answer, answered_by(at));
    assert_eq!(&*stage.peers.asked.lock().expect("no panic")[0].1.dc, "dc2");
    // The same server answers the next request, so that the client never sees a lower index than
    // before.
    ask(&stage, in_dc("dc2", get("a"))).await.expect("answers");
    assert_eq!(asked(&stage), [at, at]);
}

#[tokio::test(start_paused = true)]
async fn unknown_and_unreachable_datacenters_are_told_apart_at_once() {
    let start = Instant::now();
    let stage =
        stage(&[(2, "down", MemberState::Failed), (3, "cut", MemberState::Alive)], |at, _| {
            answered_by(at)
        });
    stage.peers.down.lock().expect("no panic").push(address(3));
    for (dc, text) in [
        ("unknown", "No path to datacenter"),
        ("down", "Remote DC has no server currently reachable"),
        ("cut", "Remote DC has no server currently reachable"),
    ] {
        let error = ask(&stage, in_dc(dc, get("a"))).await.expect_err(dc);
        assert_eq!(error.to_string(), text, "{dc}");
        let body = Box::pin(stream::empty());
        let save = in_dc(dc, Request::new(Op::SnapshotSave));
        let exchanged = stage.endpoint.exchange(save, Caller::Agent, body).await;
        assert_eq!(exchanged.map(drop).expect_err(dc).to_string(), text, "{dc}");
    }
    assert_eq!(Instant::now(), start);
}

#[tokio::test(start_paused = true)]
async fn a_failed_server_is_skipped_and_then_avoided() {
    let failing = |error: fn() -> RpcError| {
        let first = std::sync::Mutex::new(None);
        stage(TWO, move |at, _| {
            let first = *first.lock().expect("no panic").get_or_insert(at);
            if at == first { Err(error()) } else { answered_by(at) }
        })
    };
    for error in [
        || RpcError::Broken("cut".into()),
        || RpcError::Leaving,
        || RpcError::NoLeader,
        // The server has moved to another datacenter.
        || RpcError::NoPathToDatacenter,
    ] {
        let stage = failing(error);
        assert!(ask(&stage, in_dc("dc2", get("a"))).await.is_ok(), "{:?}", error());
        assert!(ask(&stage, in_dc("dc2", get("a"))).await.is_ok(), "{:?}", error());
        let asked = asked(&stage);
        assert!(asked.len() == 3 && asked[0] != asked[1] && asked[1] == asked[2], "{asked:?}");
    }
    // If a server of the other datacenter returns this error, no further server is asked.
    let stage = failing(|| RpcError::Busy);
    assert_eq!(ask(&stage, in_dc("dc2", get("a"))).await, Err(RpcError::Busy));
    assert_eq!(asked(&stage).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_hangs_leaves_time_to_ask_another_one() {
    let first = std::sync::Mutex::new(None);
    let stage = TestEndpoint::new(FakePeers::new(move |at, _| {
        let hangs = *first.lock().expect("no panic").get_or_insert(at) == at;
        Box::pin(async move { if hangs { std::future::pending().await } else { answered_by(at) } })
    }));
    let list = [2, 3].map(|n| member(n, MemberState::Alive, true, &[("dc", "dc2")]));
    stage.gossip.federate(list.into());
    // A client agent gives each of its servers three seconds.
    let request = Request { hold_ms: 3_000, ..in_dc("dc2", get("a")) };
    let start = Instant::now();
    let answer = ask(&stage, request).await;
    assert!(answer.is_ok(), "{answer:?}");
    assert!(Instant::now() - start < Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn only_a_failover_asks_a_second_server_while_the_first_may_still_answer() {
    let remote = RemoteExecution { service: Default::default(), dns_ttl: "".into(), limit: 0 };
    let write = KvWrite::Set { key: "a".into(), value: "b".into(), flags: 0 };
    for (op, servers) in [(Op::PreparedQueryRemote(Box::new(remote)), 2), (Op::Kv(write), 1)] {
        let first = std::sync::Mutex::new(None);
        let stage = TestEndpoint::new(FakePeers::new(move |at, _| {
            let is_first = *first.lock().expect("no panic").get_or_insert(at) == at;
            Box::pin(async move {
                sleep(Duration::from_secs(if is_first { 2 } else { 0 })).await;
                answered_by(at)
            })
        }));
        let list = [2, 3].map(|n| member(n, MemberState::Alive, true, &[("dc", "dc2")]));
        stage.gossip.federate(list.into());

        let request = Request { hold_ms: 7_000, ..Request::new(op) };
        let answer = stage.endpoint.parts.datacenters.ask(&"dc2".into(), request).await;

        let asked = asked(&stage);
        assert_eq!(asked.len(), servers);
        assert_eq!(answer, answered_by(asked[servers - 1]));
    }
}

/// After the hold time, callers wait this much longer for the response.
const CALLER_GRACE: Duration = Duration::from_millis(500);

#[tokio::test(start_paused = true)]
async fn a_request_ends_before_its_caller_gives_up() {
    for (count, hold_ms, connects) in (1..=4_u8)
        .flat_map(|count| [0, 100, 3_000, 7_000].map(|hold_ms| (count, hold_ms)))
        .flat_map(|(count, hold_ms)| [true, false].map(|connects| (count, hold_ms, connects)))
    {
        let stage = TestEndpoint::new(FakePeers::silent());
        let servers = 2..2 + count;
        let list = servers.clone().map(|n| member(n, MemberState::Alive, true, &[("dc", "dc2")]));
        stage.gossip.federate(list.collect());
        if !connects {
            stage.peers.unresponsive.lock().expect("no panic").extend(servers.map(address));
        }
        for op in [Op::KvGet { key: "a".into() }, Op::SnapshotSave] {
            let start = Instant::now();
            let request = Request { hold_ms, ..in_dc("dc2", Request::new(op.clone())) };
            let error = match op {
                Op::SnapshotSave => {
                    let body = Box::pin(stream::empty());
                    stage.endpoint.exchange(request, Caller::Client, body).await.map(drop)
                }
                _ => stage.endpoint.ask(request, Caller::Client, || None).await.map(drop),
            };
            let text = error.expect_err("no server responds").to_string();
            assert_eq!(text, "Remote DC has no server currently reachable");
            let limit = Duration::from_millis(hold_ms) + CALLER_GRACE;
            let took = Instant::now() - start;
            assert!(took < limit, "{count} {hold_ms} {connects} {op:?}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_is_down_leaves_time_to_ask_another_one() {
    let stage = stage(TWO, |at, _| answered_by(at));
    let first = asked_first(&stage).await;
    stage.peers.unresponsive.lock().expect("no panic").push(first);
    let request = Request { hold_ms: 3_000, ..in_dc("dc2", get("a")) };
    let answer = stage.endpoint.ask(request, Caller::Client, || None).await;
    assert!(answer.is_ok() && answer != answered_by(first), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn only_the_first_requests_wait_for_a_datacenter_that_is_cut_off() {
    let stage = stage(TWO, |at, _| answered_by(at));
    stage.peers.unresponsive.lock().expect("no panic").extend([2, 3].map(address));
    let read = || Request { hold_ms: 7_000, ..in_dc("dc2", get("a")) };
    for limit_ms in [5_000, 200, 200] {
        let start = Instant::now();
        let error = ask(&stage, read()).await.expect_err("cut off").to_string();
        assert_eq!(error, "Remote DC has no server currently reachable");
        assert!(Instant::now() - start < Duration::from_millis(limit_ms));
    }
    stage.peers.unresponsive.lock().expect("no panic").clear();
    ask(&stage, read()).await.expect("the datacenter is back");
}

#[tokio::test(start_paused = true)]
async fn a_write_is_only_repeated_with_its_stamp() {
    let write = || {
        let (key, value) = ("a".into(), "b".into());
        in_dc("dc2", Request::new(Op::Kv(KvWrite::Set { key, value, flags: 0 })))
    };
    for (stamp, attempts) in
        [(None, 1), (Some(RetryV1 { origin: NodeId([9; 16]), seq: 1, oldest_open: 1 }), 2)]
    {
        let stage = stage(TWO, |_, _| Err(RpcError::Broken("cut".into())));
        let answer = stage.endpoint.ask(write(), Caller::Agent, || stamp).await;
        assert_eq!(answer, Err(RpcError::Broken("cut".into())));
        let asked = stage.peers.asked.lock().expect("no panic");
        assert_eq!(asked.len(), attempts);
        assert!(asked.iter().all(|(_, request)| request.retry == stamp));
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_may_have_been_applied_is_not_reported_as_rejected() {
    let first = std::sync::Mutex::new(None);
    let stage = stage(TWO, move |at, _| {
        let first = *first.lock().expect("no panic").get_or_insert(at);
        Err(if at == first { RpcError::Broken("cut".into()) } else { RpcError::Busy })
    });
    let write = Op::Kv(KvWrite::Set { key: "a".into(), value: "b".into(), flags: 0 });
    let retry = Some(RetryV1 { origin: NodeId([9; 16]), seq: 1, oldest_open: 1 });
    let answer = ask(&stage, Request { retry, ..in_dc("dc2", Request::new(write)) }).await;
    assert_eq!(answer, Err(RpcError::Broken("cut".into())));
    assert_eq!(asked(&stage).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_request_is_not_forwarded_to_a_third_datacenter() {
    let stage = stage(TWO, |at, _| answered_by(at));
    for caller in [Caller::Server, Caller::Remote] {
        let answer = stage.endpoint.ask(in_dc("dc2", get("a")), caller, || None).await;
        assert_eq!(answer, Err(RpcError::NoPathToDatacenter));
    }
    assert!(asked(&stage).is_empty());
}

#[tokio::test(start_paused = true)]
async fn archives_of_other_datacenters_are_streamed() {
    let stage = stage(TWO, |at, _| answered_by(at));
    let down = asked_first(&stage).await;
    stage.peers.down.lock().expect("no panic").push(down);
    let body = Box::pin(stream::iter([Ok(Bytes::from_static(b"archive"))]));
    let restore = in_dc("dc2", Request::new(Op::SnapshotRestore));
    let exchanged = stage.endpoint.exchange(restore, Caller::Agent, body).await;
    let (reply, body) = exchanged.map_err(|error| error.to_string()).expect("exchanged");
    assert_ne!(Ok(reply), answered_by(down));
    let all: Vec<_> = body.collect().await;
    assert_eq!(all, [Ok(Bytes::from_static(b"archive"))]);
}

#[tokio::test(start_paused = true)]
async fn an_archive_is_saved_by_another_server_if_the_first_one_fails() {
    for error in [RpcError::Broken("cut".into()), RpcError::NoLeader, RpcError::Leaving] {
        for (op, attempts) in [(Op::SnapshotSave, 2), (Op::SnapshotRestore, 1)] {
            let (first, error) = (std::sync::Mutex::new(None), error.clone());
            let stage = stage(TWO, move |at, _| {
                let first = *first.lock().expect("no panic").get_or_insert(at);
                if at == first { Err(error.clone()) } else { answered_by(at) }
            });
            let request = in_dc("dc2", Request::new(op));
            let body = Box::pin(stream::empty());
            let exchanged = stage.endpoint.exchange(request, Caller::Agent, body).await;
            assert_eq!((exchanged.is_ok(), asked(&stage).len()), (attempts == 2, attempts));
        }
    }
}

/// Returns the server that is asked first.
async fn asked_first(stage: &TestEndpoint) -> SocketAddr {
    ask(stage, in_dc("dc2", get("a"))).await.expect("answers");
    asked(stage)[0]
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_waits_in_the_other_datacenter() {
    let stage = TestEndpoint::new(FakePeers::new(|at, request| {
        Box::pin(async move {
            sleep(Duration::from_millis(request.wait_ms)).await;
            answered_by(at)
        })
    }));
    let list = vec![member(2, MemberState::Alive, true, &[("dc", "dc2")])];
    stage.gossip.federate(list);
    let start = Instant::now();
    ask(&stage, in_dc("dc2", blocking(get("a"), 5, 90_000))).await.expect("answers");
    assert_eq!(Instant::now() - start, Duration::from_secs(90));
    ask(&stage, in_dc("dc2", get("a"))).await.expect("answers");
    assert_eq!(Instant::now() - start, Duration::from_secs(90), "it has no index to wait for");
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_survives_restarts_of_all_servers_one_after_the_other() {
    let stage = TestEndpoint::new(FakePeers::new(|at, request| {
        Box::pin(async move {
            sleep(Duration::from_secs(30)).await;
            if request.wait_ms > 30_000 { Err(RpcError::Leaving) } else { answered_by(at) }
        })
    }));
    let list = [2, 3].map(|n| member(n, MemberState::Alive, true, &[("dc", "dc2")]));
    stage.gossip.federate(list.into());
    let answer = ask(&stage, in_dc("dc2", blocking(get("a"), 5, 120_000))).await;
    assert!(answer.is_ok(), "{answer:?}");
    assert_eq!(asked(&stage).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_leaves_a_server_that_gossip_considers_failed() {
    let stage = TestEndpoint::new(FakePeers::new(|at, _| {
        Box::pin(async move {
            if at == address(2) { std::future::pending().await } else { answered_by(at) }
        })
    }));
    let of = |n, state| member(n, state, true, &[("dc", "dc2")]);
    let wan = stage.gossip.federate(vec![of(2, MemberState::Alive)]);
    let waiting = spawn(&stage, in_dc("dc2", blocking(get("a"), 5, 300_000)), Caller::Agent);
    sleep(Duration::from_secs(30)).await;
    wan.set(vec![of(2, MemberState::Failed), of(3, MemberState::Alive)]);
    let start = Instant::now();
    assert_eq!(waiting.await.expect("no panic"), answered_by(address(3)));
    assert_eq!(Instant::now(), start);
}

#[tokio::test(start_paused = true)]
async fn datacenters_and_their_coordinates_are_listed_nearest_first() {
    let stage = TestEndpoint::leading();
    let server = |n: u8, name: &str, dc: &str| {
        let mut member = (*member(n, MemberState::Alive, true, &[("dc", dc)])).clone();
        member.name = name.into();
        Arc::new(member)
    };
    let wan = stage.gossip.federate(vec![
        server(1, "n1.dc1", "dc1"),
        server(2, "n1.a", "a"),
        server(3, "n1.b", "b"),
    ]);
    let at = |x: f64| CoordinateV1 { position: [x; 8], ..CoordinateV1::default() };
    let places = [(1, at(0.0)), (2, at(0.2)), (3, at(0.1))];
    let places = places.map(|(n, place)| (NodeId([n; 16]), place));
    *wan.coordinates.lock().expect("no panic") = places.into();
    let body = async |op| ask(&stage, Request::new(op)).await.expect("answers").body;
    assert_eq!(body(Op::Datacenters).await, Body::Names(["dc1", "b", "a"].map(Into::into).into()));
    let Body::CoordinateMaps(maps) = body(Op::CoordinateMaps).await else {
        panic!("coordinates are answered");
    };
    let found: Vec<_> = maps
        .iter()
        .flat_map(|map| {
            map.servers.iter().map(|row| (&*map.datacenter, &*row.node, row.coordinate))
        })
        .collect();
    assert_eq!(found, [("dc1", "n1", at(0.0)), ("b", "n1", at(0.1)), ("a", "n1", at(0.2))]);
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_prefers_a_remote_server_that_knows_a_leader() {
    for current in [Some(address(2)), Some(address(3)), None] {
        let stage = stage(TWO, move |at, _| {
            let known_leader = Some(at) == current;
            let meta = Meta { known_leader, ..Meta::new(LogIndex(5), Consistency::Stale) };
            Ok(Reply { meta, body: Body::Done })
        });

        // The pause is longer than the time for which a failed server is avoided.
        for _ in 0..3 {
            let read = Request { consistency: Consistency::Stale, ..in_dc("dc2", get("a")) };
            let reply = ask(&stage, read).await.expect("old data is better than none");
            assert_eq!(reply.meta.known_leader, current.is_some());
            sleep(Duration::from_secs(40)).await;
        }
    }
}
