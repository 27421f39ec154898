//! Measures ZooKeeper's protocol with three servers, over which the clients are spread evenly.
//!
//! Java needs a long warm-up, so the servers stay up for all rounds. Muster and ZooKeeper take turns
//! in each measurement, and so meet the same state of the machine.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use model::Name;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use zookeeper_core::codec::{CreateRequest, Request};

use crate::USUAL;
use crate::clients::client::VALUE_BYTES;
use crate::clients::zookeeper::ZooKeeper;
use crate::load::{self, KEYS, Run};
use crate::measurements::fanout;
use crate::options::Options;
use crate::programs::cluster::{Cluster, Extra, PATIENCE};
use crate::programs::program::{Kind, Program};
use crate::table::{Figures, Table};

/// The flag of an ephemeral znode.
pub(super) const EPHEMERAL: i32 = 1;
/// The longest timeout that ZooKeeper allows by default.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(40);
/// Number of creations in one `multi`, and of znodes with one parent.
const SIBLINGS: u64 = 100;
/// Number of changes that the watchers get, and the pause before each.
const CHANGES: u64 = 30;
const CHANGE_PAUSE: Duration = Duration::from_millis(50);
/// Time that servers get to release memory, or to finish their work.
const SETTLE: Duration = Duration::from_secs(5);
/// Time for which servers must be quiet before a measurement.
const QUIET: Duration = Duration::from_millis(300);

/// An operation that clients repeat.
#[derive(Clone, Copy)]
enum Step {
    Set,
    Get,
    /// Creates an ephemeral znode and deletes it.
    Churn,
}

const STEPS: [(Step, &str); 3] =
    [(Step::Set, "setData"), (Step::Get, "getData"), (Step::Churn, "create and delete ephemeral")];

/// Runs all measurements of speed and memory.
pub(crate) async fn run(
    programs: Vec<&Program>,
    bare: Option<&Program>,
    options: &Options,
    dir: &Path,
    table: &mut Table,
) -> Result<(), String> {
    let mut clusters = Vec::new();
    for program in &programs {
        let cluster = start(program, dir).await?;
        fill(&cluster, KEYS).await.map_err(text)?;
        let secs = if program.kind == Kind::ZooKeeper { options.warm_up } else { 0 };
        for (step, _) in STEPS {
            closed_loop(&cluster, step, Duration::from_secs(secs)).await?;
        }
        change_to_watchers(&cluster, options.watchers).await?;
        clusters.push(cluster);
    }
    for _ in 0..options.rounds {
        if let Some(bare) = bare {
            let cluster = Cluster::start(bare, 1, &dir.join("znodes-bare")).await?;
            let run = closed_loop(&cluster, Step::Get, Duration::from_secs(options.secs)).await?;
            table.add(format!("ZooKeeper's getData c{USUAL}"), bare.kind, Figures::of(&run, None));
            cluster.stop();
        }
        for (step, name) in STEPS {
            for cluster in &clusters {
                wait_until_quiet(&clusters).await;
                let sync_us = load::fdatasync_us(dir)?;
                let run = closed_loop(cluster, step, Duration::from_secs(options.secs)).await?;
                let what = format!("ZooKeeper's {name} c{USUAL}");
                table.add(what, cluster.kind(), Figures::of(&run, Some(sync_us)));
            }
        }
        for cluster in &clusters {
            wait_until_quiet(&clusters).await;
            let run = change_to_watchers(cluster, options.watchers).await?;
            let what = format!("change read by {} watchers of a znode", options.watchers);
            table.add(what, cluster.kind(), Figures::of(&run, None));
        }
    }
    clusters.into_iter().for_each(Cluster::stop);

    // New servers, because Java keeps the memory that it has used under load.
    for program in programs {
        let cluster = start(program, dir).await?;
        fill(&cluster, options.znodes).await.map_err(text)?;
        sleep(SETTLE).await;
        let each_kib = Some(cluster.resident_kib() as f64 / 3.0 / options.znodes as f64);
        let what = format!("memory of a server with {} znodes", options.znodes);
        table.add(what, program.kind, Figures { each_kib, ..Figures::default() });
        cluster.stop();
    }
    Ok(())
}

/// Waits until all servers together use less than a fifth of a processor, but no longer than
/// [`SETTLE`]. After a measurement, they may still compile, collect garbage or write snapshots, which
/// would slow down the other system.
pub(super) async fn wait_until_quiet(clusters: &[Cluster]) {
    let cpu = || clusters.iter().map(Cluster::cpu).sum::<Duration>();
    let end = Instant::now() + SETTLE;
    while Instant::now() < end {
        let before = cpu();
        sleep(QUIET).await;
        if cpu().saturating_sub(before) < QUIET / 5 {
            return;
        }
    }
}

/// Starts three servers, and waits until each of them opens sessions.
pub(super) async fn start(program: &Program, dir: &Path) -> Result<Cluster, String> {
    let extra = Extra { protocol: Some("zookeeper"), ..Extra::default() };
    let dir = dir.join(format!("znodes-{}", program.kind.name()));
    let (cluster, began) = (Cluster::start_with(program, 3, &dir, extra).await?, Instant::now());
    for to in cluster.protocol_addresses() {
        while let Err(cause) = ZooKeeper::open(to, LONG_TIMEOUT).await {
            if began.elapsed() > PATIENCE {
                return Err(text(cause));
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(cluster)
}

pub(crate) fn text(cause: impl ToString) -> String {
    cause.to_string()
}

/// Returns the servers again and again.
fn in_turn(cluster: &Cluster) -> impl Iterator<Item = SocketAddr> + use<> {
    cluster.protocol_addresses().into_iter().cycle()
}

fn path(number: u64) -> Name {
    format!("/{}/znode-{number}", number / SIBLINGS).into()
}

/// Returns a value that differs for each number.
fn value(number: u64) -> Vec<u8> {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes().repeat(VALUE_BYTES / 8)
}

fn set(path: Name, number: u64) -> Request {
    Request::SetData { path, data: Some(value(number).into()), version: -1 }
}

/// Creates this many znodes with their parents, and waits until all servers have them.
async fn fill(cluster: &Cluster, count: u64) -> io::Result<()> {
    let mut client = ZooKeeper::open(cluster.protocol_addresses()[0], LONG_TIMEOUT).await?;
    for first in (0..count).step_by(SIBLINGS as usize) {
        let parent = CreateRequest::new(&format!("/{}", first / SIBLINGS), b"", 0);
        let numbers = first..count.min(first + SIBLINGS);
        let children = numbers.map(|number| CreateRequest::new(&path(number), &value(number), 0));
        let steps = [parent].into_iter().chain(children).map(Request::Create);
        client.call(&Request::Multi(steps.collect())).await?;
    }
    for to in cluster.protocol_addresses() {
        ZooKeeper::open(to, LONG_TIMEOUT).await?.call(&Request::Sync { path: "/".into() }).await?;
    }
    Ok(())
}

struct Client {
    connection: ZooKeeper,
    step: Step,
    /// Rises with each operation, and selects its znode and value.
    number: u64,
}

impl load::Stepper for Client {
    async fn step(&mut self) -> Result<(), String> {
        self.number += 7_919;
        let path = path(self.number % KEYS);
        let request = match self.step {
            Step::Set => set(path, self.number),
            Step::Get => Request::GetData { path, watch: false },
            Step::Churn => {
                let path = format!("{path}-{:x}", self.connection.session.session_id);
                let create =
                    Request::Create(CreateRequest::new(&path, &value(self.number), EPHEMERAL));
                self.connection.call(&create).await.map_err(text)?;
                Request::Delete { path: path.into(), version: -1 }
            }
        };
        self.connection.call(&request).await.map(drop).map_err(text)
    }
}

async fn closed_loop(cluster: &Cluster, step: Step, time: Duration) -> Result<Run, String> {
    let mut clients = Vec::with_capacity(USUAL);
    for (seed, to) in (0..USUAL as u64).zip(in_turn(cluster)) {
        let connection = ZooKeeper::open(to, LONG_TIMEOUT).await.map_err(text)?;
        clients.push(Client { connection, step, number: seed << 32 });
    }
    load::repeat(clients, time, || cluster.cpu()).await
}

/// Measures the time from just before a change is sent until each watcher has read the new data.
async fn change_to_watchers(cluster: &Cluster, count: usize) -> Result<Run, String> {
    // One slot per watcher is enough, because each has at most one report in the channel.
    let (heard, mut reports) = mpsc::channel(count);
    let mut watchers = JoinSet::new();
    for to in in_turn(cluster).take(count) {
        let heard = heard.clone();
        watchers.spawn(async move {
            if let Err(cause) = watch(to, &heard).await {
                drop(heard.send(Err(text(cause))).await);
            }
        });
    }
    fanout::all(&mut reports, count).await?;
    let writer = ZooKeeper::open(cluster.protocol_address().await?, LONG_TIMEOUT).await;
    let (mut writer, mut latencies, before) = (writer.map_err(text)?, Vec::new(), cluster.cpu());
    for change in 0..CHANGES {
        sleep(CHANGE_PAUSE).await;
        let sent = Instant::now();
        writer.call(&set(path(0), change)).await.map_err(text)?;
        let times = fanout::all(&mut reports, count).await?;
        latencies.extend(times.into_iter().map(|at| at.duration_since(sent)));
    }
    let cpu = cluster.cpu().saturating_sub(before);
    writer.call(&set(path(0), CHANGES)).await.map_err(text)?;
    watchers.join_all().await;
    latencies.sort_unstable();
    Ok(Run { took: Duration::ZERO, latencies, cpu })
}

/// Reads a znode at first and after each change. One further change makes it close its session, whose
/// expiry would disturb a later measurement.
async fn watch(to: SocketAddr, heard: &mpsc::Sender<fanout::Heard>) -> io::Result<()> {
    let mut client = ZooKeeper::open(to, LONG_TIMEOUT).await?;
    let read = Request::GetData { path: path(0), watch: true };
    for _ in 0..=CHANGES {
        client.call(&read).await?;
        drop(heard.send(Ok(Instant::now())).await);
        client.wait_for_event().await?;
        client.events.clear();
    }
    client.call(&Request::CloseSession).await.map(drop)
}
