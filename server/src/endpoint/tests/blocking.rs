//! Tests of blocking reads.

use std::sync::atomic::Ordering;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_read_at_or_below_its_index_waits_and_a_change_wakes_it() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    // With an index older than the current one, the read returns immediately.
    let reply = ask(&stage, blocking(get("a"), index.0 - 1, 60_000)).await.expect("answers");
    assert_eq!(reply.meta.index, index);
    let parked = spawn(&stage, blocking(get("a"), index.0, 60_000), Caller::Agent);
    settle().await;
    assert_eq!(stage.consensus.registry().parked(), 1);
    // A change of another key does not wake the read.
    put(&stage.consensus, "b");
    settle().await;
    assert!(!parked.is_finished());
    let confirmed = stage.consensus.confirmations.load(Ordering::SeqCst);
    let start = Instant::now();
    let newer = put(&stage.consensus, "a");
    let reply = parked.await.expect("no panic").expect("answers");
    assert_eq!((reply.meta.index, Instant::now()), (newer, start));
    // Leadership is confirmed once when the response is sent, however long the read has waited.
    assert_eq!(stage.consensus.confirmations.load(Ordering::SeqCst), confirmed + 1);
    assert_eq!(stage.consensus.registry().parked(), 0);
}

#[tokio::test(start_paused = true)]
async fn clients_do_not_notice_spurious_wake_ups() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    // The client's index may be in the future, for example after an archive was restored. In that
    // case, the read waits until its time is over.
    let parked = spawn(&stage, blocking(get("a"), index.0 + 100, 60_000), Caller::Agent);
    let start = Instant::now();
    for _ in 0..5 {
        settle().await;
        put(&stage.consensus, "a");
    }
    settle().await;
    assert!(!parked.is_finished());
    let reply = parked.await.expect("no panic").expect("answers");
    assert_eq!(Instant::now() - start, Duration::from_secs(60));
    // The response contains the latest data, not the data from the beginning of the wait.
    assert_eq!(reply.meta.index, LogIndex(index.0 + 5));
}

#[tokio::test(start_paused = true)]
async fn a_read_of_a_missing_key_keeps_waiting_while_the_key_is_missing() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    let parked = spawn(&stage, blocking(get("no"), index.0, 60_000), Caller::Agent);
    settle().await;
    // The read wakes although its key is still missing. The index of a missing key is that of the
    // whole table, and only that index has risen.
    put(&stage.consensus, "a");
    stage.consensus.registry().wake_all();
    settle().await;
    assert!(!parked.is_finished());
    let created = put(&stage.consensus, "no");
    let answer = parked.await.expect("no panic");
    assert!(found(&answer));
    assert_eq!(answer.expect("answers").meta.index, created);
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_of_an_unknown_prepared_query_returns_immediately() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    let read = Request::new(Op::PreparedQuery { id: NodeId([7; 16]).to_string().into() });
    let start = Instant::now();
    let reply = ask(&stage, blocking(read, index.0, 60_000)).await.expect("answers");
    assert_eq!(reply.body, Body::PreparedQueries(Vec::new()));
    assert_eq!(Instant::now(), start);
}

#[tokio::test(start_paused = true)]
async fn the_wait_is_capped_and_a_read_without_index_never_waits() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    let start = Instant::now();
    ask(&stage, blocking(get("a"), index.0, u64::MAX)).await.expect("answers");
    assert_eq!(Instant::now() - start, Duration::from_millis(637_500));
    let start = Instant::now();
    ask(&stage, blocking(get("a"), 0, 60_000)).await.expect("answers");
    assert_eq!(Instant::now(), start);
}

#[tokio::test(start_paused = true)]
async fn the_index_is_at_least_one() {
    let stage = TestEndpoint::leading();
    let reply = ask(&stage, Request::new(Op::SessionList)).await.expect("answers");
    assert_eq!(reply.meta.index, LogIndex(1));
}

#[tokio::test(start_paused = true)]
async fn a_parked_read_goes_on_at_the_new_leader() {
    let answered =
        Reply { meta: Meta::new(LogIndex(99), Consistency::Default), body: Body::KvEntry(None) };
    let reply = answered.clone();
    let stage = TestEndpoint::new(FakePeers::new(move |_, _| {
        let reply = reply.clone();
        Box::pin(async move {
            sleep(Duration::from_secs(5)).await;
            Ok(reply)
        })
    }));
    stage.consensus.lead(Some(1));
    let index = put(&stage.consensus, "a");
    let parked = spawn(&stage, blocking(get("a"), index.0, 60_000), Caller::Agent);
    let forwarded = spawn(&stage, blocking(get("a"), index.0, 60_000), Caller::Server);
    sleep(Duration::from_secs(20)).await;
    stage.consensus.lead(None);
    settle().await;
    // The server that forwarded the request must find the new leader itself.
    assert_eq!(forwarded.await.expect("no panic"), Err(RpcError::NoLeader));
    sleep(Duration::from_secs(2)).await;
    stage.consensus.lead(Some(2));
    assert_eq!(parked.await.expect("no panic"), Ok(answered));
    let asked = stage.peers.asked.lock().expect("no panic");
    let (at, request) = &asked[0];
    assert_eq!((asked.len(), *at), (1, fake::address(2)));
    // The forwarded request has the remaining wait time.
    assert!((37_000..=38_000).contains(&request.wait_ms), "{}", request.wait_ms);
    assert_eq!(request.min_index, index);
}

#[tokio::test(start_paused = true)]
async fn without_a_new_leader_a_parked_read_fails_after_the_hold_time() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    let parked = spawn(&stage, blocking(get("a"), index.0, 300_000), Caller::Agent);
    sleep(Duration::from_secs(30)).await;
    let start = Instant::now();
    stage.consensus.lead(None);
    assert_eq!(parked.await.expect("no panic"), Err(RpcError::NoLeader));
    let held = Instant::now() - start;
    assert!((6_900..7_600).contains(&held.as_millis()), "{held:?}");
}

#[tokio::test(start_paused = true)]
async fn dropping_a_parked_read_unregisters_it() {
    let stage = TestEndpoint::leading();
    let index = put(&stage.consensus, "a");
    let parked = spawn(&stage, blocking(get("a"), index.0, 60_000), Caller::Agent);
    settle().await;
    assert_eq!(stage.consensus.registry().parked(), 1);
    parked.abort();
    let _ = parked.await;
    assert_eq!(stage.consensus.registry().parked(), 0);
}

fn stale(index: LogIndex) -> Request {
    let mut request = blocking(get("a"), index.0, 60_000);
    request.consistency = Consistency::Stale;
    request
}

#[tokio::test(start_paused = true)]
async fn stale_reads_of_other_agents_are_sent_away_when_the_leader_is_lost() {
    let stage = TestEndpoint::new(FakePeers::silent());
    stage.consensus.lead(Some(2));
    let index = put(&stage.consensus, "a");
    let client = spawn(&stage, stale(index), Caller::Client);
    let own = spawn(&stage, stale(index), Caller::Agent);
    settle().await;
    // A normal election does not send the read to another server.
    stage.consensus.lead(None);
    sleep(read::LEADERLESS / 2).await;
    stage.consensus.lead(Some(3));
    sleep(read::LEADERLESS * 2).await;
    assert!(!client.is_finished());
    stage.consensus.lead(None);
    let start = Instant::now();
    assert_eq!(client.await.expect("no panic"), Err(RpcError::Leaving));
    assert!(Instant::now() - start <= Duration::from_secs(1));
    // A read that arrives while there is no leader stays on this server. Its agent has already
    // looked for a better server.
    let late = spawn(&stage, stale(index), Caller::Client);
    sleep(Duration::from_secs(10)).await;
    assert!(!late.is_finished() && !own.is_finished(), "our own agent has no other server");
    let newer = put(&stage.consensus, "a");
    for parked in [late, own] {
        assert_eq!(parked.await.expect("no panic").expect("answers").meta.index, newer);
    }
}

#[tokio::test(start_paused = true)]
async fn stale_reads_park_and_answer_without_a_leader() {
    let stage = TestEndpoint::new(FakePeers::silent());
    let index = put(&stage.consensus, "a");
    let parked = spawn(&stage, stale(index), Caller::Agent);
    settle().await;
    let newer = put(&stage.consensus, "a");
    let meta = parked.await.expect("no panic").expect("answers").meta;
    let wanted = (newer, false, Consistency::Stale);
    assert_eq!((meta.index, meta.known_leader, meta.consistency), wanted);
}
