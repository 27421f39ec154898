//! Tests of prepared queries that the agent runs itself, because the servers have failed.

use std::sync::atomic::{AtomicBool, Ordering};

use model::QueryId;
use model::query::QueryExecution;
use model::row::{PreparedQueryV1, Status};

use super::outage::{WebDatacenter, from_leader, healthy};
use super::*;
use crate::fake::ServerHealth;

fn execution(limit: u32) -> ViewQuery {
    ViewQuery::new(Op::PreparedQueryExecute(Box::new(QueryExecution {
        query: "nearest-web".into(),
        limit,
        connect: false,
        near: "".into(),
        agent: "n1".into(),
        source_dc: "".into(),
    })))
}

/// Returns a datacenter whose first agent has run a query for `web` that fails over to these others.
async fn with_query(failover: &[&str]) -> WebDatacenter {
    let dc = WebDatacenter::start().await;
    let mut query = PreparedQueryV1::new(QueryId([1; 16]), "web".into());
    query.service.failover.datacenters = Some(failover.iter().copied().map(Name::from).collect());
    dc.catalog.set_query(query);

    assert_eq!(dc.healthy(execution(0)).await.unwrap(), "web-1 web-2");
    dc.settle().await;
    dc
}

/// Makes all local instances fail while the servers have no leader.
async fn fail_local_instances(dc: &WebDatacenter) {
    dc.begin_outage(ServerHealth::Leaderless).await;
    dc.peers.register(2, "web-1", Status::Critical);
    dc.peers.register(3, "web-2", Status::Critical);
    dc.settle().await;
}

#[tokio::test(start_paused = true)]
async fn a_query_runs_on_the_merged_instances() {
    for health in [ServerHealth::Leaderless, ServerHealth::Stopped] {
        let dc = with_query(&[]).await;
        dc.begin_outage(health).await;
        dc.peers.deregister(2, "web-1");
        dc.peers.register(4, "web-3", Status::Passing);
        dc.settle().await;

        assert_eq!(dc.healthy(execution(0)).await.unwrap(), "web-2 web-3", "{health:?}");
        assert_eq!(dc.healthy(from_leader(execution(0))).await.unwrap(), "web-2 web-3");
        // No server has answered this one.
        let limited = dc.healthy(execution(1)).await.unwrap();
        assert!(["web-2", "web-3"].contains(&&*limited), "{limited}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_gets_its_last_result_after_150_ms_of_silence_and_a_late_one_is_stored() {
    let dc = with_query(&[]).await;
    dc.register(4, "web-3");

    dc.catalog.set_health(ServerHealth::Silent);
    assert_eq!(dc.timed(execution(0)).await, (Ok("web-1 web-2".into()), 150));

    dc.catalog.set_health(ServerHealth::Working);
    dc.settle().await;
    dc.catalog.set_health(ServerHealth::Silent);
    assert_eq!(dc.timed(execution(0)).await, (Ok("web-1 web-2 web-3".into()), 150));
}

#[tokio::test(start_paused = true)]
async fn a_slow_query_survives_a_rate_limit_for_its_repetition() {
    let is_first = AtomicBool::new(true);
    let delay = move |request: &Request| {
        let is_query = matches!(request.op, Op::PreparedQueryExecute(_));
        let is_slow = is_query && is_first.swap(false, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(if is_slow { 1_500 } else { 0 }))
    };
    let start = Instant::now();
    let servers = FakeServers::delayed(delay, move |request| {
        if start.elapsed() < Duration::from_millis(1_500) {
            return Err(RpcError::Busy);
        }
        Ok(Reply { meta: Meta::new(LogIndex(1), request.consistency), body: Body::Done })
    });
    let tasks = Tasks::new();
    let view = View::new(servers.backend(), Clock::system(), Rng::from_seed(1), &tasks);

    let read = ClientRead::available(from_leader(execution(0)), view.deadline(ASK_HOLD));
    let read = ClientRead { policy: ReadPolicy::PreferLeader, ..read };
    let found = view.read(&read, &*view.table).await.unwrap();
    assert_eq!(found.answer.reply.meta.consistency, Consistency::Default);
}

#[tokio::test(start_paused = true)]
async fn a_query_fails_over_to_the_first_datacenter_with_healthy_instances() {
    let dc = with_query(&["dc2", "dc3", "dc4"]).await;
    dc.catalog.register("dc2", 20, "web-20", Status::Critical);
    dc.catalog.register("dc3", 30, "web-30", Status::Passing);
    dc.catalog.register("dc4", 40, "web-40", Status::Passing);
    fail_local_instances(&dc).await;

    let answer = dc.view.ask(execution(0)).await.unwrap();
    let Body::PreparedQueryOutcome(outcome) = &answer.reply.body else { panic!("a query was run") };
    assert_eq!(healthy(&answer), "web-30");
    assert_eq!((&*outcome.datacenter, outcome.failovers), ("dc3", 2));
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_empty_only_if_all_datacenters_have_answered() {
    let dc = with_query(&["dc2"]).await;
    dc.catalog.register("dc2", 20, "web-20", Status::Critical);
    fail_local_instances(&dc).await;
    assert_eq!(dc.healthy(execution(0)).await.unwrap(), "");

    let dc = with_query(&["dc2"]).await;
    dc.catalog.register("dc2", 20, "web-20", Status::Critical);
    fail_local_instances(&dc).await;
    dc.begin_outage(ServerHealth::Stopped).await;
    assert_eq!(dc.healthy(execution(0)).await, Err(ViewError::Outage));
}
