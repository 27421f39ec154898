//! Tests of the keeper and the writer, against fake servers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use model::LogIndex;
use model::client_lease::{LeaseOp, LeaseReply, RenewalResult};
use model::instance::{InstanceChangeV1, InstanceOp, InstanceStatementV1};
use model::rpc::{Body, Consistency, Meta, Reply, RpcError};
use rt::{Clock, Tasks};
use tokio::time::sleep;

use super::*;
use crate::contact::Contact;
use crate::fake::FakeServers;

/// A keeper whose servers know the leases with even ids, and need 10 ms for a request.
struct KeeperFixture {
    keeper: Arc<LeaseKeeper>,
    servers: FakeServers,
    is_down: Arc<AtomicBool>,
    scope: ClientScope,
}

fn fixture(tasks: &Tasks) -> KeeperFixture {
    let is_down = Arc::new(AtomicBool::new(false));
    let down = Arc::clone(&is_down);
    let answer = move |request: &Request| {
        let result = |id: &u64| match id % 2 {
            0 => RenewalResult::Renewed(9_000),
            _ => RenewalResult::Unknown,
        };
        let body = match &request.op {
            _ if down.load(Ordering::Relaxed) => return Err(RpcError::NoLeader),
            Op::ClientLease(op) => match &**op {
                LeaseOp::Renew(_, ids) => {
                    LeaseReply::Renewed(ids.iter().map(result).collect()).into()
                }
                op => panic!("{op:?}"),
            },
            Op::ClientInstances(op) => match &**op {
                InstanceOp::State(_, statements, _) => {
                    let missing = InstanceChangeV1::DeleteSettings("7".into());
                    let result =
                        |it: &InstanceStatementV1| Ok(Body::Bool(it.change() != Some(&missing)));
                    Body::Batch(statements.iter().map(result).collect())
                }
                op => panic!("{op:?}"),
            },
            op => panic!("{op:?}"),
        };
        let meta = Meta::new(LogIndex(5), Consistency::Default);
        Ok(Reply { meta, body })
    };
    let servers = FakeServers::delayed(|_| sleep(Duration::from_millis(10)), answer);
    let contact = Contact::start(servers.backend(), Clock::system(), tasks);
    let keeper = LeaseKeeper::new(servers.backend(), contact, Clock::system(), tasks);
    let scope =
        ClientScope { kind: ClientKindV1::Nacos, namespace: "default".into(), token: "".into() };
    KeeperFixture { keeper, servers, is_down, scope }
}

#[tokio::test(start_paused = true)]
async fn many_renewals_and_changes_need_few_requests() {
    let tasks = Tasks::new();
    let KeeperFixture { keeper, servers, is_down, scope } = fixture(&tasks);
    let renewals = join_all((0..10_000).map(|id| keeper.renew(&scope, id))).await;
    let unknown = Ok(RenewalAnswer { result: RenewalResult::Unknown, revision: LogIndex(5) });
    assert!(renewals.iter().enumerate().all(|(id, found)| (*found == unknown) == (id % 2 == 1)));
    assert_eq!(servers.request_count(), 2);

    let writer = InstanceWriter::new(keeper);
    let write_all = || {
        let change = |n: usize| InstanceChangeV1::DeleteSettings(n.to_string().into());
        let write = |n| writer.write(&scope, None, InstanceStatementV1::new("".into(), change(n)));
        join_all((0..5_000).map(|n| write(n).map(|result| result.map(|it| it.is_found))))
    };
    let results = write_all().await;
    assert!(results.iter().enumerate().all(|(n, found)| *found == Ok(n != 7)));
    assert_eq!(servers.request_count(), 2 + 20);
    is_down.store(true, Ordering::Relaxed);
    assert!(write_all().await.iter().all(|found| *found == Err(RpcError::NoLeader)));
    assert_eq!(servers.request_count(), 2 + 20 + 1, "all fail with the first request");
}

#[tokio::test(start_paused = true)]
async fn renewals_in_the_background_outlast_an_outage_and_report_losses() {
    let tasks = Tasks::new();
    let KeeperFixture { keeper, servers, is_down, scope } = fixture(&tasks);
    is_down.store(true, Ordering::Relaxed);
    assert!(keeper.renew_later(&scope, 4), "this client dies, and must not be revived");
    for _ in 0..10 {
        assert!(keeper.renew_later(&scope, 1) && keeper.renew_later(&scope, 2));
        sleep(Duration::from_secs(5)).await;
    }
    let failed = servers.request_count();
    is_down.store(false, Ordering::Relaxed);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(servers.request_count(), failed + 1);
    assert_eq!(servers.last_request().op, LeaseOp::Renew(scope.kind, vec![1, 2]).into());
    let count = servers.request_count();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(servers.request_count(), count, "nothing is left to send");
    assert_eq!([1, 1, 2].map(|id| keeper.renew_later(&scope, id)), [false, true, true]);
}

#[tokio::test(start_paused = true)]
async fn held_leases_are_renewed_together_until_they_are_dropped() {
    let tasks = Tasks::new();
    let KeeperFixture { keeper, servers, scope, .. } = fixture(&tasks);
    // Just after an election, a missing lease may be about to return.
    sleep(Duration::from_secs(60)).await;
    let mut held = [1, 2].map(|id| keeper.hold(scope.clone(), id, Duration::from_secs(9)));
    sleep(Duration::from_secs(10)).await;
    assert_eq!(servers.request_count(), 3);
    assert_eq!(held.each_mut().map(|lease| lease.lost().now_or_never().is_some()), [true, false]);
    drop(held);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(servers.request_count(), 3);
}

#[tokio::test(start_paused = true)]
async fn change_that_an_outage_has_taken_over_does_not_wait_for_the_next_leader() {
    let (tasks, scope) = (Tasks::new(), fixture(&Tasks::new()).scope);
    let is_written = Arc::new(AtomicBool::new(false));
    let written = Arc::clone(&is_written);
    let servers = FakeServers::delayed(
        |_| sleep(Duration::from_secs(6)),
        move |_| {
            written.store(true, Ordering::Relaxed);
            Err(RpcError::NotReady)
        },
    );
    let contact = Contact::start(servers.backend(), Clock::system(), &tasks);
    let writer =
        InstanceWriter::new(LeaseKeeper::new(servers.backend(), contact, Clock::system(), &tasks));
    for has_leader in [true, false] {
        servers.set_link(true, has_leader);
        for id in [1, 2] {
            let statement = InstanceStatementV1::new("web".into(), InstanceChangeV1::EndLease(id));
            drop(writer.write(&scope, None, statement));
            sleep(Duration::from_millis(1)).await;
        }
        sleep(Duration::from_secs(20)).await;
        assert_eq!(is_written.swap(false, Ordering::Relaxed), has_leader);
    }
}

#[tokio::test(start_paused = true)]
async fn change_that_an_outage_has_taken_over_is_recalled_from_a_request_that_others_wait_for() {
    let (tasks, scope) = (Tasks::new(), fixture(&Tasks::new()).scope);
    let written = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&written);
    let servers = FakeServers::delayed(
        |_| sleep(Duration::from_secs(6)),
        move |request| {
            if let Op::ClientInstances(op) = &request.op
                && let InstanceOp::State(_, statements, _) = &**op
            {
                rt::lock(&log).extend(statements.iter().filter_map(|it| it.change().cloned()));
            }
            Err(RpcError::NotReady)
        },
    );
    let contact = Contact::start(servers.backend(), Clock::system(), &tasks);
    let writer =
        InstanceWriter::new(LeaseKeeper::new(servers.backend(), contact, Clock::system(), &tasks));
    servers.set_link(true, false);
    let [taken_over, waiting] = [1, 2].map(|id| {
        let statement = InstanceStatementV1::new("web".into(), InstanceChangeV1::EndLease(id));
        writer.write(&scope, None, statement)
    });
    sleep(Duration::from_secs(4)).await;
    drop(taken_over);
    assert_eq!(waiting.await, Err(RpcError::NotReady));
    assert_eq!(*rt::lock(&written), [InstanceChangeV1::EndLease(2)]);
}
