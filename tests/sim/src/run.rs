//! Runs one scenario: servers form a cluster, clients send requests and faults happen. Then all
//! faults are repaired, and everything must work again within a limited time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::range::KeyRangeV1;
use model::row::NodeV1;
use model::rpc::{Consistency, KvWrite, Op, Registration, Request};
use model::{DEFAULT_NAMESPACE, NodeId};
use rt::Tasks;
use tokio::time::{sleep, timeout};

use crate::client::{Client, NODE, REGISTERS, WATCH_MAX, ZooKeeperWorld, group_key, register_key};
use crate::history::Counts;
use crate::net::node_id;
use crate::scenario::{FaultScript, Scenario};
use crate::world::{Running, World, images};
use crate::{nemesis, panics, restorer};

/// Maximum time until the servers have formed a cluster.
const FORM_MAX: Duration = Duration::from_secs(30);
/// Maximum time from the repair of all faults until each server accepts writes again. The time is
/// long, because a removed server may be added again only after a minute.
const LIVE_MAX: Duration = Duration::from_secs(120);
/// Maximum time until all servers have the same state, counted from when all of them accept writes.
const EQUAL_MAX: Duration = Duration::from_secs(20);
/// Number of versions that all watchers must see after the faults are repaired, and the time for
/// which each version remains.
const CALM_WRITES: usize = 3;
const CALM_STAY: Duration = Duration::from_secs(2);
/// Maximum time after the quiet phase until all leases have ended. A new leader extends those of ZooKeeper.
const LEASES_MAX: Duration = Duration::from_secs(10);
/// Maximum time for clients to complete their last requests.
const DRAIN_MAX: Duration = Duration::from_secs(60);

/// The result of a run.
#[derive(Debug, Clone)]
pub struct Report {
    /// Description of the first failure, with the end of the trace. `None` if the run succeeded.
    pub failure: Option<String>,
    /// The trace of everything that happened.
    pub trace: Vec<u8>,
    /// Numbers of requests by outcome.
    pub counts: Counts,
    /// Number of server crashes.
    pub crashes: u64,
    /// Highest term that a server reached.
    pub term: u64,
    /// Number of committed entries.
    pub entries: u64,
    /// Number of sessions and client leases that expired.
    pub expired: usize,
    /// Virtual time that the run took.
    pub time: Duration,
}

/// Runs a scenario on a new thread.
///
/// # Panics
/// Panics if the thread cannot be started.
pub fn run(scenario: Scenario) -> Report {
    panics::on_silent_thread(move || {
        server::planted::plant(scenario.bug);
        zookeeper_core::planted::plant(scenario.zookeeper_bug);
        server::sim::run(scenario.seed, play(scenario))
    })
}

async fn play(scenario: Scenario) -> Report {
    let world = World::new(scenario);
    let observing = Arc::clone(&world).observe();
    tokio::select! {
        biased;
        () = world.failed.cancelled() => {}
        panic = panics::next(Duration::from_millis(50)) => world.fail(panic),
        () = observing, if !world.scenario.has_images => {}
        () = story(&world) => {}
    }
    if let Some(panic) = panics::take() {
        world.fail(panic);
    }
    let report = report(&world);
    world.tasks.stop();
    report
}

fn report(world: &World) -> Report {
    let failure = world.failure().map(|what| {
        let (seed, bug) = (world.scenario.seed, world.scenario.bug);
        format!(
            "{what}\nseed {seed}, planted {bug:?}; the end of the trace:\n{}",
            world.trace.tail()
        )
    });
    let invariants = world.invariants();
    let running = world.running();
    let term = running.iter().map(|running| running.server.look().term).max().unwrap_or(0);
    Report {
        failure,
        trace: world.trace.bytes(),
        counts: world.history().counts,
        crashes: world.crashes.load(Ordering::Relaxed),
        term,
        entries: invariants.ledger.last(),
        expired: invariants.expiry.count(),
        time: Duration::from_micros(world.trace.now_us()),
    }
}

async fn story(world: &Arc<World>) {
    if let Err(what) = tell(world).await {
        world.fail(what);
    }
}

async fn tell(world: &Arc<World>) -> Result<(), String> {
    let scenario = &world.scenario;
    if scenario.has_images {
        return images::play(world).await;
    }
    if scenario.restorers > 0 {
        world.invariants().restores.keep();
    }
    if scenario.faults.stranger > 0 {
        world.prepare_strangers().await?;
    }
    for number in 1..=scenario.voters {
        world.add(number, true)?;
        world.start(number).await;
    }
    within(FORM_MAX, "the servers form a cluster", async {
        while register(world).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await?;
    if scenario.publishers > 0 {
        within(FORM_MAX, "a policy is set", Client::new(world, 400).keep_all_releases()).await?;
    }
    if scenario.has_revisions {
        within(FORM_MAX, "the history is on", Client::new(world, 600).keep_history()).await?;
    }
    let clients = world.tasks.child();
    for number in 0..scenario.clients {
        clients.spawn("client", Client::new(world, number).run(clients.token()));
    }
    for number in 100..102 {
        clients.spawn("session", Client::new(world, number).run_ttl(clients.token()));
    }
    let restorers = world.tasks.child();
    for _ in 0..scenario.restorers {
        restorers.spawn("restorer", restorer::run(Arc::clone(world), restorers.token()));
    }
    let watchers = world.tasks.child();
    for number in 0..REGISTERS {
        let watcher = Client::new(world, 200 + number as usize);
        watchers.spawn_until_stop("watcher", watcher.watch(number));
    }
    watchers.spawn_until_stop("watcher", Client::new(world, 300).watch_all());
    for number in 0..scenario.publishers {
        clients.spawn("publisher", Client::new(world, 400 + number).publish(clients.token()));
        watchers.spawn_until_stop("subscriber", Client::new(world, 500 + number).subscribe());
    }
    let registers = || KeyRangeV1::prefix("register/");
    let followed = [vec![], vec![registers()], vec![registers(), KeyRangeV1::key(group_key(1))]];
    let streams = if scenario.has_revisions { followed.len() } else { 0 };
    for (number, ranges) in followed.into_iter().enumerate().take(streams) {
        let stream = Client::new(world, 600 + number).follow_changes(ranges);
        watchers.spawn_until_stop("stream", stream);
        clients.spawn("leases", Client::new(world, 700 + number).keep_leases(clients.token()));
    }
    let shared = Arc::<ZooKeeperWorld>::default();
    for number in 800..800 + scenario.zookeeper_clients {
        let client = Client::new(world, number);
        clients.spawn("zookeeper", client.use_zookeeper(Arc::clone(&shared), clients.token()));
    }
    for number in scenario.voters + 1..=scenario.voters + scenario.spares {
        world.add(number, false)?;
        world.start(number).await;
    }
    if scenario.has_link_faults() {
        start_link_clients(world, &clients, &watchers);
    }
    inject_faults(world).await?;
    // Stop restoring archives. Each restore restarts the leader's tasks, and it then takes another
    // minute until a removed server is added again.
    restorers.stop();
    world.hush(false);
    heal(world).await?;
    for asking in [&restorers, &clients] {
        let stopped = asking.stop_and_wait(DRAIN_MAX).await;
        if !stopped.unfinished.is_empty() {
            return Err(format!("clients got no response: {:?}", stopped.unfinished));
        }
    }
    calm(world).await?;
    if scenario.restorers > 0 {
        restorer::calm(world).await?;
    }
    watchers.stop();
    within(LEASES_MAX, "all leases end, because no client renews them", async {
        while world.invariants().reference.state().clients(DEFAULT_NAMESPACE).leases().total() > 0 {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await?;
    equal(world).await?;
    let invariants = world.invariants();
    invariants.streams.judge_end(streams, registers())?;
    world.history().judge(&invariants)
}

/// Starts a writer of large values, and a default and a consistent waiter at each server.
fn start_link_clients(world: &Arc<World>, clients: &Tasks, watchers: &Tasks) {
    clients.spawn("large values", Client::new(world, 900).write_large_values(clients.token()));

    for server in world.numbers() {
        for (base, consistency) in [(920, Consistency::Default), (940, Consistency::Consistent)] {
            let client = Client::new(world, base + usize::from(server));
            watchers.spawn_until_stop("waiter", client.wait_at(server, consistency));
        }
    }
}

async fn inject_faults(world: &Arc<World>) -> Result<(), String> {
    match world.scenario.script {
        Some(FaultScript::Laggards) => nemesis::scripts::laggards(world).await,
        Some(FaultScript::SlowDisks) => nemesis::scripts::slow_disks(world).await,
        Some(FaultScript::SlowFollowers) => nemesis::scripts::slow_followers(world).await,
        Some(FaultScript::WrongMtu) => nemesis::scripts::wrong_mtu(world).await,
        None => {
            let faults = world.tasks.child();
            faults.spawn_until_stop("nemesis", nemesis::run(Arc::clone(world)));
            sleep(world.scenario.chaos).await;
            faults.stop();
            Ok(())
        }
    }
}

async fn within<T>(
    limit: Duration,
    what: &str,
    future: impl Future<Output = T>,
) -> Result<T, String> {
    timeout(limit, future).await.map_err(|_| format!("not within {limit:?}: {what}"))
}

/// Registers the node to which the clients' sessions belong.
async fn register(world: &World) -> Result<(), ()> {
    let server = world.any().ok_or(())?;
    let node = NodeV1 {
        name: NODE.into(),
        id: None,
        address: "127.0.0.200".into(),
        tagged_addresses: None,
        meta: None,
        locality: None,
        ..NodeV1::default()
    };
    let registration =
        Registration { node, skip_node_update: false, services: Vec::new(), checks: Vec::new() };
    let request = Request::new(Op::Register(Box::new(registration)));
    let asked = timeout(Duration::from_secs(5), server.backend.ask(request)).await;
    asked.map_err(drop)?.map(drop).map_err(drop)
}

/// Repairs all faults. Each server must then accept a write within `LIVE_MAX`.
async fn heal(world: &Arc<World>) -> Result<(), String> {
    world.trace.note(format_args!("all faults are repaired"));
    world.net.heal_all();
    // Remove planned disk faults that have not happened yet. Otherwise, they could crash a server
    // after the repair.
    world.disks().iter().for_each(crate::disk::Disk::mend);
    for running in world.running() {
        running.wake(world.trace.now_us());
        if running.disk.is_doomed() {
            world.crash(running.number, crate::disk::Death::Kill);
        }
    }
    for number in world.down() {
        world.start(number).await;
    }
    let begun = world.trace.now_us();
    live(world, LIVE_MAX).await?;
    let took_ms = (world.trace.now_us() - begun) / 1_000;
    world.trace.note(format_args!("every server takes writes again after {took_ms} ms"));
    // Wait until the leader has added removed servers again. These servers must then accept writes,
    // too.
    within(LIVE_MAX, "every server votes again", async {
        while !all_vote(world) {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await?;
    live(world, FORM_MAX).await
}

/// Waits until each server has accepted a write.
async fn live(world: &Arc<World>, limit: Duration) -> Result<(), String> {
    for number in world.numbers() {
        let write = async {
            while take_write(world, number).await.is_err() {
                sleep(Duration::from_millis(100)).await;
                for number in world.down() {
                    world.start(number).await;
                }
            }
        };
        within(limit, &format!("server {number} takes a write"), write).await?;
    }
    Ok(())
}

/// Returns whether all servers are running and agree that exactly these servers are voters.
pub(crate) fn all_vote(world: &World) -> bool {
    let wanted: BTreeSet<NodeId> = world.numbers().into_iter().map(node_id).collect();
    let all = |running: &Running| match &running.server.look().voters[..] {
        [voters] => voters.iter().copied().collect::<BTreeSet<NodeId>>() == wanted,
        _ => false,
    };
    let running = world.running();
    running.len() == wanted.len() && running.iter().all(all)
}

async fn take_write(world: &World, number: u8) -> Result<(), ()> {
    let server = world.server(number).ok_or(())?;
    let (key, value) = ("alive".into(), number.to_string().into());
    let request = Request::new(Op::Kv(KvWrite::Set { key, value, flags: 0 }));
    let asked = timeout(Duration::from_secs(10), server.backend.ask(request)).await;
    asked.map_err(drop)?.map(drop).map_err(drop)
}

/// Writes several versions of a key, each of which remains for a while. No watcher may miss any of
/// these versions.
async fn calm(world: &World) -> Result<(), String> {
    // If a blocking query or its response was lost during a fault, the watcher sees nothing until
    // the query's maximum wait has passed.
    sleep(WATCH_MAX).await;
    for _ in 0..CALM_WRITES {
        let mut written = Vec::new();
        for number in 0..REGISTERS {
            let (key, value) = (register_key(number), world.value());
            let server = world.any().ok_or("no server runs")?;
            let text = value.to_string().into();
            let write = KvWrite::Set { key: key.clone(), value: text, flags: 0 };
            let called = world.event();
            let answer = server.backend.ask(Request::new(Op::Kv(write))).await;
            answer.map_err(|error| format!("a write failed after all faults: {error}"))?;
            let (returned, op) = (Some(world.event()), crate::objects::RegisterOp::Set(value));
            let event = crate::linear::Event { called, returned, op };
            world.history().register(&key, event, None);
            written.push((key, value));
        }
        sleep(CALM_STAY).await;
        for (key, value) in written {
            if !world.history().all_saw(&key, value) {
                return Err(format!(
                    "a watcher of {key:?} missed version {value} within {CALM_STAY:?}"
                ));
            }
        }
    }
    Ok(())
}

/// Waits until all servers have the same state.
async fn equal(world: &World) -> Result<(), String> {
    let same = async {
        loop {
            let mut ends: Vec<_> = world
                .running()
                .iter()
                .map(|running| {
                    let state = running.server.state();
                    (state.applied(), state.hash())
                })
                .collect();
            ends.dedup();
            let reference = world.invariants().reference.state().applied();
            if ends.len() == 1 && ends.first().is_some_and(|(applied, _)| *applied <= reference) {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    if within(EQUAL_MAX, "", same).await.is_err() {
        let ends = world.running().into_iter().map(|running| {
            let (look, state) = (running.server.look(), running.server.state());
            format!("server {} at {}: {look:?}", running.number, state.applied())
        });
        let ends: Vec<String> = ends.collect();
        let reference = world.invariants().reference.state().applied();
        let ends = ends.join("\n");
        return Err(format!("servers differ after {EQUAL_MAX:?}; reference {reference}\n{ends}"));
    }
    let running = world.running();
    let leaks = running.iter().filter(|running| !running.server.ready()).count();
    if leaks > 0 {
        return Err(format!("{leaks} servers do not say that they have caught up"));
    }
    Ok(())
}
