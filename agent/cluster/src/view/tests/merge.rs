//! Tests of answers that peers correct, during an outage and just after it.

use model::row::Status;

use super::outage::{WebDatacenter, from_leader, healthy};
use super::*;
use crate::contact::ContactPhase;
use crate::fake::{FakeDatacenter, ServerHealth};

/// Returns a datacenter without servers, whose first agent follows `web`.
async fn web_in_outage() -> WebDatacenter {
    let dc = WebDatacenter::start().await;
    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-1 web-2");

    dc.begin_outage(ServerHealth::Stopped).await;
    dc
}

/// Returns the ids of the checks in the answer to a read, with a `!` after those that fail.
async fn checks(dc: &WebDatacenter, op: &Op) -> String {
    let answer = dc.view.ask(ViewQuery::new(op.clone())).await.unwrap();
    let Body::Checks(rows) = &answer.reply.body else { panic!("checks were asked for") };

    let mark = |status| if status == Status::Passing { "" } else { "!" };
    let of_services = rows.iter().filter(|check| !check.service_id.is_empty());
    Vec::from_iter(of_services.map(|it| format!("{}{}", it.service_id, mark(it.status)))).join(" ")
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_is_deregistered_during_an_outage_never_returns() {
    let dc = web_in_outage().await;
    dc.peers.deregister(2, "web-1");
    dc.settle().await;
    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-2");

    // The catalog still has the instance when the servers return.
    for health in [ServerHealth::Leaderless, ServerHealth::Working] {
        dc.catalog.set_health(health);
        for _ in 0..100 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-2", "{health:?}");
            assert_eq!(dc.healthy(from_leader(question("web"))).await.unwrap(), "web-2");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn peers_add_instances_and_report_their_failures() {
    let dc = web_in_outage().await;

    dc.peers.register(4, "web-3", Status::Passing);
    dc.settle().await;
    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-1 web-2 web-3");

    dc.peers.register(2, "web-1", Status::Critical);
    dc.settle().await;
    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-2 web-3");

    dc.peers.fail(3);
    dc.settle().await;
    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-3");
}

#[tokio::test(start_paused = true)]
async fn instances_of_a_peer_that_says_nothing_stay() {
    let dc = WebDatacenter::start().await;
    dc.healthy(question("web")).await.unwrap();
    dc.peers.silence(2);
    dc.peers.deregister(2, "web-1");

    dc.begin_outage(ServerHealth::Stopped).await;
    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-1 web-2");
}

#[tokio::test(start_paused = true)]
async fn peers_alone_answer_a_new_question_but_never_with_an_empty_list() {
    let dc = WebDatacenter::start().await;
    dc.begin_outage(ServerHealth::Stopped).await;

    assert_eq!(dc.healthy(question("web")).await.unwrap(), "web-1 web-2");
    assert_eq!(dc.healthy(question("db")).await, Err(ViewError::Outage));

    dc.peers.register(4, "db-1", Status::Passing);
    dc.settle().await;
    assert_eq!(dc.healthy(question("db")).await.unwrap(), "db-1");
}

#[tokio::test(start_paused = true)]
async fn merged_instances_are_selected_by_their_tags() {
    let dc = web_in_outage().await;
    let tags = vec!["2".into()];
    let op =
        Op::HealthService { service: "web".into(), tags, meta: Default::default(), connect: false };

    assert_eq!(dc.healthy(ViewQuery::new(op)).await.unwrap(), "web-2");
}

#[tokio::test(start_paused = true)]
async fn lists_of_checks_are_corrected() {
    let dc = WebDatacenter::start().await;
    let of_service = Op::HealthChecks { service: "web".into(), meta: Default::default() };
    let of_node = Op::HealthNode { node: "n2".into() };
    let all = Op::HealthState { state: None, meta: Default::default() };
    dc.register(4, "db-1");
    assert_eq!(checks(&dc, &all).await, "web-1 web-2 db-1");

    dc.begin_outage(ServerHealth::Stopped).await;
    dc.peers.register(2, "web-1", Status::Critical);
    dc.peers.deregister(3, "web-2");
    dc.peers.deregister(4, "db-1");
    dc.settle().await;

    assert_eq!(checks(&dc, &of_service).await, "web-1!");
    assert_eq!(checks(&dc, &of_node).await, "web-1!");
    // No client has asked about `db`, so its check stays as it was.
    dc.settle().await;
    assert_eq!(checks(&dc, &all).await, "web-1! db-1");
}

#[tokio::test(start_paused = true)]
async fn names_of_services_are_added_and_never_removed() {
    let dc = WebDatacenter::start().await;
    let services = ViewQuery::new(Op::Services { meta: Default::default() });
    dc.view.ask(services.clone()).await.unwrap();

    dc.begin_outage(ServerHealth::Stopped).await;
    dc.peers.deregister(2, "web-1");
    dc.peers.deregister(3, "web-2");
    dc.peers.register(4, "db-1", Status::Passing);
    dc.settle().await;

    let answer = dc.view.ask(services).await.unwrap();
    let Body::Services(rows) = &answer.reply.body else { panic!("names were asked for") };
    assert_eq!(Vec::from_iter(rows.iter().map(|(name, _)| &**name)), ["db", "web"]);
}

#[tokio::test(start_paused = true)]
async fn a_token_gets_only_those_new_instances_that_it_may_read() {
    let rules = r#"service "web" { policy = "read" } node "n1" { policy = "read" }"#;
    let dc = WebDatacenter::with_rules(Some(rules)).await;
    dc.healthy(question("web")).await.unwrap();

    dc.begin_outage(ServerHealth::Leaderless).await;
    dc.peers.register(1, "web-3", Status::Passing);
    dc.peers.register(4, "web-4", Status::Passing);
    dc.settle().await;

    let answer = dc.view.ask(question("web")).await.unwrap();
    assert_eq!(healthy(&answer), "web-1 web-2 web-3");
    assert!(answer.reply.meta.filtered);
}

#[tokio::test(start_paused = true)]
async fn each_merged_change_wakes_blocking_reads_and_the_index_never_falls() {
    let dc = web_in_outage().await;
    let index = async || dc.view.ask(question("web")).await.unwrap().reply.meta.index;

    for status in [Status::Critical, Status::Passing, Status::Critical] {
        let before = index().await;
        dc.peers.register(2, "web-1", status);

        let deadline = dc.view.deadline(ASK_HOLD);
        let waiting = dc.view.hold_after(question("web"), deadline, before, IDLE_MAX);
        let (_, answer) = waiting.await.unwrap();
        assert_eq!(answer.reply.meta.index, LogIndex(before.0 + 1));
    }

    // The servers return with a lower index. The entry keeps its own until theirs has caught up.
    let merged = index().await;
    dc.catalog.set_health(ServerHealth::Working);
    dc.catalog.register("", 2, "web-1", Status::Critical);
    dc.view.contact().until(|status| status.phase == ContactPhase::Led).await;
    dc.settle().await;
    assert!(index().await >= merged);
    assert!(dc.view.table.has_overlays());

    for _ in 0..10 {
        dc.register(4, "db-1");
    }
    dc.settle().await;
    assert!(index().await > merged);
    assert!(!dc.view.table.has_overlays());
}

#[tokio::test(start_paused = true)]
async fn a_restart_during_an_outage_keeps_the_corrections() {
    let dc = web_in_outage().await;
    dc.peers.deregister(2, "web-1");
    dc.settle().await;
    let folder = dc.stop().await;

    // The new run never hears `n2`, and its servers still have the instance.
    let restarted = FakeDatacenter::start(folder.path()).await;
    restarted.catalog.register("", 2, "web-1", Status::Passing);
    restarted.register(3, "web-2");
    restarted.peers.silence(2);
    restarted.catalog.set_health(ServerHealth::Leaderless);

    assert_eq!(healthy(&restarted.view.ask(question("web")).await.unwrap()), "web-2");
}
