//! Tests of the authority's timers, with a fake Raft and paused time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::backend::BoxFuture;
use model::connect::{CaConfig, ConnectOp, ConnectReply};
use model::primary::PrimaryCommandV1;
use model::row::{PeriodId, PrimaryChoiceV1};
use model::rpc::{Consistency, Meta, Op, Reply, Request, RpcResult};
use rt::{Clock, Rng, Tasks};

use super::*;
use crate::datacenters::Datacenters;
use crate::endpoint::fake::{self, FakeConsensus, FakeMembership};
use crate::leader::PROPOSE_MAX;

/// Returns a wall clock in Unix milliseconds, which stands still until a test sets it.
fn wall_clock() -> Arc<AtomicU64> {
    Arc::new(AtomicU64::new(1_800_000_000_000))
}

fn settings() -> ConnectCaSettings {
    ConnectCaSettings { cluster_id: None, config: CaConfig::default() }
}

/// Returns a leader that has created its first root.
async fn leader(wall_ms: &Arc<AtomicU64>, datacenters: Arc<dyn Datacenters>) -> LeaderContext {
    let consensus = FakeConsensus::new();
    consensus.lead(Some(1));
    let context = LeaderContext {
        config: Arc::new(fake::config()),
        consensus,
        gossip: FakeMembership::new(Vec::new()),
        datacenters,
        duties: Arc::default(),
        clock: Clock::with_wall(Arc::clone(wall_ms)),
        rng: Rng::from_seed(1),
    };
    seed(&context, &settings()).await;
    context
}

fn authority_of(leader: &LeaderContext) -> Arc<ServiceCaV1> {
    leader.consensus.state().service_ca_or_first(&settings().config.settings).expect("a root")
}

#[tokio::test(start_paused = true)]
async fn a_replaced_root_is_removed_when_its_time_is_over() {
    let wall_ms = wall_clock();
    let tasks = Tasks::new();
    let leader = leader(&wall_ms, fake::no_datacenters()).await;
    let context = leader.clone();
    tasks.spawn_until_stop("authority", async move { remove_old_roots(&context).await });
    sleep(LOOK_MAX).await;

    let (first, now_ms) = (authority_of(&leader), leader.clock.wall_ms());
    let rotated = tls::authority::configure(&first, &settings().config, true, false, now_ms);
    let rotated = rotated.expect("a new root");
    let (due_ms, new) = (rotated.next_removal_ms().expect("a time"), rotated.roots[1].clone());
    store(&leader, rotated).await.expect("stored");

    wall_ms.store(due_ms - 1, Ordering::Relaxed);
    sleep(2 * LOOK_MAX).await;
    assert_eq!(authority_of(&leader).roots.len(), 2);
    wall_ms.store(due_ms, Ordering::Relaxed);
    sleep(2 * LOOK_MAX).await;
    assert_eq!(authority_of(&leader).roots, [new]);
}

/// A primary datacenter whose roots never change.
struct PrimaryDatacenter(LeaderContext);

impl Datacenters for PrimaryDatacenter {
    fn nearest_first(&self) -> Vec<Name> {
        vec!["primary".into()]
    }

    fn ask(&self, _dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        let (authority, now_ms) = (authority_of(&self.0), self.0.clock.wall_ms());
        let Op::Connect(op) = &request.op else { panic!("{:?}", request.op) };
        let (index, body) = match &**op {
            ConnectOp::SignIntermediate { csr, .. } => {
                let signed = tls::authority::sign_intermediate(&authority, csr, now_ms);
                (LogIndex(1), ConnectReply::Certificate(signed.expect("signed")).into())
            }
            _ => {
                let roots = state::query(&self.0.consensus.state(), NAMESPACE, &request.op);
                roots.map(|found| (found.index, found.body)).expect("a read")
            }
        };
        let meta = Meta::new(index, Consistency::Default);
        Box::pin(async move {
            sleep(Duration::from_millis(request.wait_ms)).await;
            Ok(Reply { meta, body })
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_secondary_datacenter_renews_its_intermediate_before_it_ends() {
    let wall_ms = wall_clock();
    let tasks = Tasks::new();
    let primary = PrimaryDatacenter(leader(&wall_ms, fake::no_datacenters()).await);
    let leader = leader(&wall_ms, Arc::new(primary)).await;
    let context = leader.clone();
    let copying = async move { secondary::run(&context, &settings(), &"primary".into()).await };
    tasks.spawn_until_stop("authority", copying);
    assert_eq!(leader.duties.replication.authority.catch_up(PROPOSE_MAX).await, Ok(()));
    let intermediate = || authority_of(&leader).intermediate.clone().expect("an intermediate");
    let first = intermediate();
    let lifetime_ms = settings().config.settings.intermediate_ttl_ms;
    assert!(first.renewal_ms <= leader.clock.wall_ms() + lifetime_ms / 2);

    wall_ms.store(first.renewal_ms - 1, Ordering::Relaxed);
    sleep(LOOK_MAX).await;
    assert_eq!(intermediate(), first);
    wall_ms.store(first.renewal_ms, Ordering::Relaxed);
    sleep(LOOK_MAX).await;
    assert!(intermediate().renewal_ms > first.renewal_ms);
}

#[tokio::test(start_paused = true)]
async fn a_secondary_datacenter_keeps_the_roots_while_the_primary_one_is_a_new_cluster() {
    let wall_ms = wall_clock();
    let tasks = Tasks::new();
    let follow = |context: &LeaderContext, tasks: &Tasks| {
        let context = context.clone();
        let copying = async move { secondary::run(&context, &settings(), &"primary".into()).await };
        tasks.spawn_until_stop("authority", copying);
    };
    let lost = PrimaryDatacenter(leader(&wall_ms, fake::no_datacenters()).await);
    let secondary = leader(&wall_ms, Arc::new(lost)).await;
    follow(&secondary, &tasks);
    assert_eq!(secondary.duties.replication.authority.catch_up(PROPOSE_MAX).await, Ok(()));
    tasks.stop_and_wait(PROPOSE_MAX).await;
    let copied = authority_of(&secondary);

    let new = PrimaryDatacenter(leader(&wall_ms, fake::no_datacenters()).await);
    let secondary = LeaderContext { datacenters: Arc::new(new), ..secondary };
    let tasks = Tasks::new();
    follow(&secondary, &tasks);
    let error =
        secondary.duties.replication.authority.catch_up(PROPOSE_MAX).await.expect_err("held");
    assert!(error.to_string().contains("has started without its data"), "{error}");
    assert_eq!(authority_of(&secondary), copied);
}

#[tokio::test(start_paused = true)]
async fn a_promoted_datacenter_signs_under_its_root_once_all_have_trusted_it_long_enough() {
    let wall_ms = wall_clock();
    let copy_from = async |own: &LeaderContext, primary: &LeaderContext| {
        let datacenters = Arc::new(PrimaryDatacenter(primary.clone()));
        let context = LeaderContext { datacenters, ..own.clone() };
        let copying = async { secondary::run(&context, &settings(), &"primary".into()).await };
        let _ = tokio::time::timeout(PROPOSE_MAX, copying).await;
    };
    let old = leader(&wall_ms, fake::no_datacenters()).await;
    let new = leader(&wall_ms, Arc::new(PrimaryDatacenter(old.clone()))).await;
    copy_from(&new, &old).await;
    let first_root = authority_of(&old).public().signing_root;

    let primaries = vec!["dc1".into()];
    let choice = PrimaryChoiceV1 { number: 1, datacenter: "dc1".into(), primaries };
    let choose = PrimaryCommandV1::Choose { choice, id: PeriodId(1), is_primary: true };
    new.propose("test", choose.into()).await.expect("promoted");
    let tasks = Tasks::new();
    let context = new.clone();
    tasks.spawn_until_stop("authority", async move { promoted::run(&context).await });
    let ttl_ms = settings().config.settings.leaf_ttl_ms;
    let signing_root_after = async |passed_ms: u64| {
        sleep(LOOK_MAX).await;
        wall_ms.fetch_add(passed_ms, Ordering::Relaxed);
        sleep(LOOK_MAX).await;
        authority_of(&new).public().signing_root
    };
    assert_eq!(signing_root_after(2 * ttl_ms).await, first_root, "the old one does not trust it");

    // The old primary datacenter gives up its key, and goes on under its root. A new one signs under the next.
    copy_from(&old, &new).await;
    let demoted = authority_of(&old);
    assert!(
        demoted.roots.len() == 2 && demoted.roots.iter().all(|it| it.root.key_pem.0.is_empty())
    );
    assert_eq!((demoted.public().signing_root, demoted.chain().count()), (first_root.clone(), 1));
    let added = leader(&wall_ms, fake::no_datacenters()).await;
    copy_from(&added, &new).await;
    let next_root = authority_of(&added).public().signing_root;
    assert_ne!(next_root, first_root);

    assert_eq!(signing_root_after(ttl_ms - 1).await, first_root);
    assert_eq!(signing_root_after(1).await, next_root);

    // A datacenter that returns after the removal of the old root trusts that until its certificates have ended.
    let mut authority = ServiceCaV1::clone(&authority_of(&new));
    authority.remove_old_roots(u64::MAX);
    store(&new, authority).await.expect("stored");
    for (passed_ms, roots) in [(0, 2), (ttl_ms, 1)] {
        wall_ms.fetch_add(passed_ms, Ordering::Relaxed);
        copy_from(&old, &new).await;
        let returned = authority_of(&old);
        assert_eq!(
            (returned.public().signing_root, returned.roots.len()),
            (next_root.clone(), roots)
        );
    }
}
