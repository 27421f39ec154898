//! Measures etcd's protocol with three servers. Muster and etcd get the same requests over gRPC.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use etcd::messages::watch_request::RequestUnion;
use etcd::messages::{
    EmptyRequest, LeaseGrantRequest, LeaseId, LeaseResponse, PutRequest, RangeRequest,
    RangeResponse, StatusResponse, WatchCreateRequest, WatchRequest,
};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::client::VALUE_BYTES;
use crate::clients::grpc::Grpc;
use crate::clients::http::Http;
use crate::load::{self, KEYS, Run, Work, until_ready};
use crate::measurements::fanout;
use crate::programs::cluster::{Cluster, Extra};
use crate::table::{Figures, Table};
use crate::{Bench, USUAL};

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";

/// Number of changes that the watchers get, and the pause after each.
const CHANGES: u64 = 50;
const CHANGE_PAUSE: Duration = Duration::from_millis(50);
/// Size of the values in the list, in bytes, and number of keys in one page.
const LISTED_BYTES: usize = 2 << 10;
const PAGE_KEYS: i64 = 500;
const LEASE_TTL: Duration = Duration::from_secs(10);
/// Maximum number of renewals that a client sends together.
const RENEWALS_MAX: usize = 500;
/// Pause of a client that has no lease to renew.
const RENEWAL_PAUSE: Duration = Duration::from_millis(50);

/// Runs all measurements of etcd's protocol.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let extra = Extra { protocol: Some("etcd"), ..Extra::default() };
    let cluster = Cluster::start_with(bench.program, 3, &bench.dir.join("grpc"), extra).await?;
    let to = cluster.protocol_address().await?;
    let (options, time) = (bench.options, Duration::from_secs(bench.options.secs));
    let mut add =
        |what: String, figures| table.add(format!("gRPC {what}"), cluster.kind(), figures);
    let many = || options.clients.iter().copied().filter(|clients| *clients >= USUAL);

    let first = PutRequest { key: key("key", 0), ..PutRequest::default() };
    until_ready(async || Grpc::connect(to, PUT).await?.call(&first).await.map(drop)).await?;
    fill(to, "key", VALUE_BYTES).await.map_err(text)?;
    for (step, name) in [(Step::Put, "put"), (Step::Get, "linearizable get")] {
        for clients in many() {
            let sync_us = load::fdatasync_us(bench.dir)?;
            let run = closed_loop(&cluster, to, step, clients, time).await?;
            add(format!("{name} c{clients}"), Figures::of(&run, Some(sync_us)));
        }
    }
    let run = change_to_watchers(&cluster, to, options.watchers).await?;
    add(format!("change to {} watchers", options.watchers), Figures::of(&run, None));

    fill(to, "list", LISTED_BYTES).await.map_err(text)?;
    let run = closed_loop(&cluster, to, Step::List, 1, time).await?;
    add(format!("list of {KEYS} keys"), Figures::of(&run, None));

    let figures = keep_leases(&cluster, to, options.leases).await?;
    add(format!("renewals of {} leases", options.leases), figures);
    cluster.stop();
    Ok(())
}

/// Sends the same reads to the bare server.
pub(crate) async fn limit(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let cluster = Cluster::start(bench.program, 1, &bench.dir.join("grpc")).await?;
    let time = Duration::from_secs(bench.options.secs);
    for &clients in bench.options.clients.iter().filter(|clients| **clients >= USUAL) {
        let run = closed_loop(&cluster, cluster.address(0), Step::Get, clients, time).await?;
        let what = format!("gRPC linearizable get c{clients}");
        table.add(what, cluster.kind(), Figures::of(&run, None));
    }
    cluster.stop();
    Ok(())
}

/// Compares writes through Consul's API while the history of keys is off and on.
pub(crate) async fn history(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let name = |state: &str| format!("put c{USUAL}, 3 servers, history {state}");
    for state in ["off", "on"] {
        let cluster = Cluster::start(bench.program, 3, &bench.dir.join(state)).await?;
        let target = cluster.target().await?;
        if state == "on" {
            // The first stream turns the history on.
            let path = "/v1/stream?topic=kv";
            until_ready(async || Http::open(&target).await?.open_stream("GET", path, b"").await)
                .await?;
        }
        bench.measure(&cluster, &target, Work::Put, USUAL, &name(state), table).await?;
        cluster.stop();
    }
    table.compare(&name("on"), &name("off"));
    Ok(())
}

fn text(cause: impl ToString) -> String {
    cause.to_string()
}

fn key(folder: &str, number: u64) -> Bytes {
    format!("{folder}/{number:05}").into()
}

/// Returns a value that differs for each number.
fn value(number: u64, bytes: usize) -> Bytes {
    let mut value = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes().repeat(bytes / 8);
    value.truncate(bytes);
    value.into()
}

/// Writes [`KEYS`] keys below a folder.
async fn fill(to: SocketAddr, folder: &'static str, bytes: usize) -> io::Result<()> {
    let mut all = JoinSet::new();
    for first in 0..USUAL as u64 {
        let mut client = Grpc::connect(to, PUT).await?;
        all.spawn(async move {
            for number in (first..KEYS).step_by(USUAL) {
                let (key, value) = (key(folder, number), value(number, bytes));
                client.call(&PutRequest { key, value, ..PutRequest::default() }).await?;
            }
            Ok::<_, io::Error>(())
        });
    }
    all.join_all().await.into_iter().collect()
}

/// An operation that clients repeat.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Put,
    Get,
    /// Reads all pages of the list at one revision.
    List,
}

struct Client {
    connection: Grpc,
    step: Step,
    /// Rises with each operation, and selects its key and value.
    number: u64,
}

impl load::Stepper for Client {
    async fn step(&mut self) -> Result<(), String> {
        self.number += 7_919;
        let key = key("key", self.number % KEYS);
        let done = match self.step {
            Step::Put => {
                let value = value(self.number, VALUE_BYTES);
                self.connection.call(&PutRequest { key, value, ..PutRequest::default() }).await
            }
            Step::Get => self.connection.call(&RangeRequest { key, ..Default::default() }).await,
            Step::List => return list(&mut self.connection).await,
        };
        match done.map_err(text)?.len() < VALUE_BYTES && self.step == Step::Get {
            true => Err("a key is not there".into()),
            false => Ok(()),
        }
    }
}

async fn closed_loop(
    cluster: &Cluster,
    to: SocketAddr,
    step: Step,
    count: usize,
    time: Duration,
) -> Result<Run, String> {
    let mut clients = Vec::with_capacity(count);
    for seed in 0..count as u64 {
        let method = if step == Step::Put { PUT } else { RANGE };
        let connection = Grpc::connect(to, method).await.map_err(text)?;
        clients.push(Client { connection, step, number: seed << 32 });
    }
    load::repeat(clients, time, || cluster.cpu()).await
}

/// Reads the list as kube-apiserver does.
async fn list(connection: &mut Grpc) -> Result<(), String> {
    let (key, range_end) = ("list/".into(), "list0".into());
    let mut request = RangeRequest { key, range_end, limit: PAGE_KEYS, ..RangeRequest::default() };
    let mut listed = 0;
    loop {
        let page = RangeResponse::decode(connection.call(&request).await.map_err(text)?);
        let page = page.map_err(text)?;
        listed += page.kvs.len() as u64;
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            return if listed == KEYS { Ok(()) } else { Err(format!("{listed} keys were listed")) };
        };
        request.key = [&last.key[..], b"\0"].concat().into();
        if request.revision == 0 {
            request.revision = page.header.map_or(0, |header| header.revision);
        }
    }
}

/// Measures the delay of each event, starting just before the change is sent.
async fn change_to_watchers(
    cluster: &Cluster,
    to: SocketAddr,
    count: usize,
) -> Result<Run, String> {
    let watched = Bytes::from_static(b"watched");
    let create = WatchCreateRequest { key: watched.clone(), ..WatchCreateRequest::default() };
    let create = [WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }];
    // One slot per watcher is enough, because each has at most one response in the channel.
    let (heard, mut responses) = mpsc::channel(count);
    let mut watchers = JoinSet::new();
    for _ in 0..count {
        let mut watcher = Grpc::connect(to, "/etcdserverpb.Watch/Watch").await.map_err(text)?;
        watcher.open();
        watcher.send(&create);
        let heard = heard.clone();
        watchers.spawn(async move {
            loop {
                let report = watcher.receive().await.map(|_| Instant::now()).map_err(text);
                let has_failed = report.is_err();
                if heard.send(report).await.is_err() || has_failed {
                    return;
                }
            }
        });
    }
    // The first response of each watcher confirms its creation.
    fanout::all(&mut responses, count).await?;
    let mut writer = Grpc::connect(to, PUT).await.map_err(text)?;
    let (mut latencies, before) = (Vec::new(), cluster.cpu());
    for change in 0..CHANGES {
        sleep(CHANGE_PAUSE).await;
        let (key, value, sent) = (watched.clone(), value(change, VALUE_BYTES), Instant::now());
        writer.call(&PutRequest { key, value, ..PutRequest::default() }).await.map_err(text)?;
        let times = fanout::all(&mut responses, count).await?;
        latencies.extend(times.into_iter().map(|at| at.duration_since(sent)));
    }
    let cpu = cluster.cpu().saturating_sub(before);
    watchers.shutdown().await;
    latencies.sort_unstable();
    Ok(Run { took: Duration::ZERO, latencies, cpu })
}

/// Grants leases, and measures what it costs to keep them for one TTL.
#[expect(clippy::print_stdout, reason = "the table has no column for log entries")]
async fn keep_leases(cluster: &Cluster, to: SocketAddr, count: u64) -> Result<Figures, String> {
    let counts = Arc::new(LeaseCounts::default());
    let mut holders = JoinSet::new();
    for first in 1..=USUAL as i64 {
        let ids = (first..=count as i64).step_by(USUAL).collect();
        holders.spawn(hold_leases(to, ids, Arc::clone(&counts)));
    }
    let look = async || {
        // Servers would close a connection that is silent while the leases are granted.
        let status = Grpc::connect(to, "/etcdserverpb.Maintenance/Status").await;
        let response = status.map_err(text)?.call(&EmptyRequest {}).await.map_err(text)?;
        let index = StatusResponse::decode(response).map_err(text)?.raft_index;
        Ok::<_, String>((index, counts.renewed.load(Ordering::Relaxed), cluster.cpu()))
    };
    let measuring = async {
        while counts.granted.load(Ordering::Relaxed) < count {
            sleep(RENEWAL_PAUSE).await;
        }
        sleep(LEASE_TTL / 3).await;
        let before = look().await?;
        sleep(LEASE_TTL).await;
        let after = look().await?;
        Ok::<_, String>((after.0 - before.0, (after.1 - before.1) as f64, after.2 - before.2))
    };
    let (entries, renewed, cpu) = tokio::select! {
        measured = measuring => measured?,
        Some(ended) = holders.join_next() => return Err(ended.map_or_else(text, text)),
    };
    holders.shutdown().await;
    println!("{}: {entries} log entries during {renewed} renewals", cluster.kind().name());
    Ok(Figures {
        ops_s: Some(renewed / LEASE_TTL.as_secs_f64()),
        cpu_us: Some(cpu.as_secs_f64() * 1e6 / renewed),
        cpu_percent: Some(cpu.as_secs_f64() * 100.0 / LEASE_TTL.as_secs_f64()),
        ..Figures::default()
    })
}

#[derive(Default)]
struct LeaseCounts {
    granted: AtomicU64,
    renewed: AtomicU64,
}

/// Grants leases, and renews each after a third of its TTL, as Go's client does. Returns only if
/// that fails.
async fn hold_leases(to: SocketAddr, mut ids: Vec<i64>, counts: Arc<LeaseCounts>) -> io::Error {
    let holding = async {
        let mut grants = Grpc::connect(to, "/etcdserverpb.Lease/LeaseGrant").await?;
        let mut renewals = Grpc::connect(to, "/etcdserverpb.Lease/LeaseKeepAlive").await?;
        renewals.open();
        let mut held = VecDeque::<(Instant, i64)>::new();
        loop {
            let now = Instant::now();
            let due = held.partition_point(|(due, _)| *due <= now).min(RENEWALS_MAX);
            let batch: Vec<LeaseId> = held.drain(..due).map(|(_, id)| LeaseId { id }).collect();
            if due > 0 {
                renewals.send(&batch);
            }
            for LeaseId { id } in batch {
                if LeaseResponse::decode(renewals.receive().await?)?.ttl == 0 {
                    return Err::<(), _>(io::Error::other("a lease has expired"));
                }
                held.push_back((now + LEASE_TTL / 3, id));
            }
            counts.renewed.fetch_add(due as u64, Ordering::Relaxed);
            if let Some(id) = ids.pop() {
                grants.call(&LeaseGrantRequest { ttl: LEASE_TTL.as_secs() as i64, id }).await?;
                held.push_back((now + LEASE_TTL / 3, id));
                counts.granted.fetch_add(1, Ordering::Relaxed);
            } else if due < RENEWALS_MAX {
                sleep(RENEWAL_PAUSE).await;
            }
        }
    };
    holding.await.expect_err("the loop ends only with an error")
}
