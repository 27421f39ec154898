//! Measures the adapter for Nacos: its HTTP API next to r-nacos, pushes, and many connections.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use support::nacos::{NacosConnection, NacosStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::nacos::{Fleet, FleetPlan, RETRY_PAUSE, registration, setup, subscription};
use crate::clients::target::Target;
use crate::load::{self, Run, Stepper, Work};
use crate::measurements::appconfig::{self, FEW_FILES, READ_BYTES, connect};
use crate::measurements::fanout::{self, CHANGES, Heard, PARK_EACH, Watched};
use crate::programs::cluster::{Cluster, Extra, PATIENCE};
use crate::programs::program::Kind;
use crate::protocols::eureka::log_index;
use crate::table::{Figures, Table};
use crate::{Bench, USUAL};

/// Number of services in the measurements of HTTP. Each has ten instances.
pub(super) const SERVICES: u64 = 100;
/// Number of services that each connection registers, and of instances that each service has.
const PER_CONNECTION: u64 = 100;
/// Time that a server gets to release memory after the registrations.
const SETTLE: Duration = Duration::from_secs(3);
pub(super) const FORM: &str = "Content-Type: application/x-www-form-urlencoded\r\n";

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (kind, watchers) = (bench.program.kind, bench.options.watchers);
    let pushed = format!("change to {watchers} subscribers of Nacos");
    if kind == Kind::Redis {
        let cluster = Cluster::start(bench.program, 1, &bench.dir.join("nacos")).await?;
        let run = fanout::run(&cluster, Watched::Service, watchers).await?;
        table.add(pushed, kind, Figures::of(&run, None));
        cluster.stop();
        return Ok(());
    }
    over_http(bench, table).await?;
    if kind == Kind::Muster {
        table.add(pushed, kind, Figures::of(&push(bench).await?, None));
        many_instances(bench, table).await?;
        reconnect(bench, table).await?;
    }
    Ok(())
}

/// Returns the servers, and the leader's address for the clients of Nacos.
async fn start(bench: &Bench<'_>, servers: usize) -> Result<(Cluster, SocketAddr), String> {
    let extra = Extra { protocol: Some("nacos"), ..Extra::default() };
    let cluster = match bench.program.kind {
        Kind::Muster => appconfig::start_with(bench, servers, "nacos", extra).await?.0,
        _ => Cluster::start(bench.program, 1, &bench.dir.join("nacos")).await?,
    };
    let address = cluster.protocol_address().await?;
    Ok((cluster, address))
}

/// Sends the requests that a function makes from their numbers.
struct HttpClient {
    http: Http,
    request: fn(u64) -> (&'static str, String),
    next: u64,
}

impl Stepper for HttpClient {
    async fn step(&mut self) -> Result<(), String> {
        let (method, path) = (self.request)(self.next);
        self.next += USUAL as u64;
        asked(&mut self.http, method, &path, b"").await.map(drop)
    }
}

pub(super) fn file_path(n: u64) -> String {
    format!("/nacos/v1/cs/configs?group=bench&dataId={}.yml", n % FEW_FILES)
}

pub(super) fn instance_query(n: u64) -> String {
    format!("serviceName=web-{}&ip=127.1.0.{}&port=8080", n % SERVICES, n / SERVICES % 10)
}

async fn over_http(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (cluster, to) = start(bench, 1).await?;
    let target = Target { headers: FORM, ..Target::new(cluster.kind(), to) };
    let mut http = connect(&target).await?;
    for n in 0..FEW_FILES {
        let form = format!("content={}", appconfig::content(n, 0, READ_BYTES).replace(' ', "+"));
        asked(&mut http, "POST", &file_path(n), form.as_bytes()).await?;
    }
    // The first read of a file costs more than all further ones.
    for n in 0..FEW_FILES {
        asked(&mut http, "GET", &file_path(n), b"").await?;
    }
    let name = |what: &str| format!("{what} of Nacos c{USUAL}, 1 server");
    let time = Duration::from_secs(bench.options.secs);
    let mut measure = async |what: &str, request: fn(u64) -> (&'static str, String)| {
        let mut clients = Vec::new();
        for next in 0..USUAL as u64 {
            clients.push(HttpClient { http: connect(&target).await?, request, next });
        }
        let run = load::repeat(clients, time, || cluster.cpu()).await?;
        table.add(name(what), target.kind, Figures::of(&run, None));
        Ok::<_, String>(())
    };
    measure("register a changed instance", |n| {
        (
            "POST",
            format!("/nacos/v1/ns/instance?{}&metadata=%7B%22n%22:%22{n}%22%7D", instance_query(n)),
        )
    })
    .await?;
    measure("register an unchanged instance", |n| {
        ("POST", format!("/nacos/v1/ns/instance?{}", instance_query(n)))
    })
    .await?;
    measure("heartbeat", |n| ("PUT", format!("/nacos/v1/ns/instance/beat?{}", instance_query(n))))
        .await?;
    measure("list 10 instances", |n| {
        ("GET", format!("/nacos/v1/ns/instance/list?serviceName=web-{}", n % SERVICES))
    })
    .await?;
    measure("get file of 4 KiB", |n| ("GET", file_path(n))).await?;
    if target.kind == Kind::Muster {
        let own = cluster.target().await?;
        let mut http = connect(&own).await?;
        for n in 0..FEW_FILES {
            let (path, value) =
                (format!("/v1/kv/{}", appconfig::key(n)), appconfig::content(n, 0, READ_BYTES));
            asked(&mut http, "PUT", &path, value.as_bytes()).await?;
        }
        let key_read = format!("{} after Nacos c{USUAL}, 1 server", Work::GetLarge.name());
        bench.measure(&cluster, &own, Work::GetLarge, USUAL, &key_read, table).await?;
        table.compare(&name("get file of 4 KiB"), &key_read);
    }
    cluster.stop();
    Ok(())
}

pub(crate) async fn session(to: SocketAddr) -> Result<(NacosConnection, NacosStream), String> {
    let connection = NacosConnection::connect(to).await?;
    let mut stream = connection.set_up(&setup()).await?;
    stream.next_push().await?;
    Ok((connection, stream))
}

/// Repeats the request while the server is overloaded, as the libraries of Nacos do. All these clients have
/// one address, and so share its part of the agent's memory.
pub(crate) async fn subscribe(connection: &NacosConnection, service: u64) -> Result<(), String> {
    let end = Instant::now() + PATIENCE;
    loop {
        match connection.ok("SubscribeServiceRequest", &subscription(service)).await {
            Err(error) if error.starts_with("gRPC status 14:") && Instant::now() < end => {
                sleep(RETRY_PAUSE).await;
            }
            result => return result.map(drop),
        }
    }
}

/// Acknowledges pushes, so that the server keeps the connection.
pub(crate) async fn acknowledge(mut stream: NacosStream) {
    while stream.next_push().await.is_ok() {}
}

/// Measures the delay of each push, starting just before an instance is changed.
async fn push(bench: &Bench<'_>) -> Result<Run, String> {
    let ((cluster, to), count) = (start(bench, 1).await?, bench.options.watchers);
    let ((provider, stream), mut streams) = (session(to).await?, JoinSet::new());
    streams.spawn(acknowledge(stream));
    provider.ok("InstanceRequest", &registration(0, 0, 0)).await?;
    // One slot per client is enough, because each client has at most one push in the channel.
    let (heard, mut answers) = mpsc::channel::<Heard>(count);
    for _ in 0..count {
        let ((connection, mut stream), heard) = (session(to).await?, heard.clone());
        subscribe(&connection, 0).await?;
        streams.spawn(async move {
            while stream.next_push().await.is_ok() && heard.send(Ok(Instant::now())).await.is_ok() {
            }
        });
    }
    // Each subscription begins with a push.
    fanout::all(&mut answers, count).await?;
    let (mut latencies, before) = (Vec::new(), cluster.cpu());
    for weight in 1..=CHANGES {
        sleep(PARK_EACH * u32::try_from(count).unwrap_or(u32::MAX)).await;
        let sent = Instant::now();
        provider.ok("InstanceRequest", &registration(0, 0, weight)).await?;
        latencies.extend(fanout::all(&mut answers, count).await?.into_iter().map(|at| at - sent));
    }
    let cpu = cluster.cpu().saturating_sub(before);
    cluster.stop();
    latencies.sort_unstable();
    Ok(Run { took: Duration::ZERO, latencies, cpu })
}

/// Lets applications connect at the same moment, and measures their registrations.
async fn connect_all(cluster: &Cluster, plan: FleetPlan) -> Result<(Fleet, Figures), String> {
    let began = Instant::now();
    let cpu = cluster.cpu();
    let fleet = Fleet::start(plan)?;
    fleet.until_served().await?;

    let mut latencies = fleet.take_events().latencies;
    latencies.sort_unstable();
    let run = Run { took: began.elapsed(), latencies, cpu: cluster.cpu().saturating_sub(cpu) };
    Ok((fleet, Figures::of(&run, None)))
}

async fn many_instances(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (cluster, to) = start(bench, 1).await?;
    let connections = bench.options.connections.next_multiple_of(2);
    let instances = connections * PER_CONNECTION;
    let empty_kib = cluster.resident_kib();

    let [first, second] = ["first", "second"]
        .map(|half| format!("register {instances} instances of Nacos, {half} half"));
    let half = FleetPlan::new(to, connections / 2, instances / 2, PER_CONNECTION);
    let mut fleets = Vec::new();
    for (what, first_instance) in [(&first, 0), (&second, instances / 2)] {
        let plan = FleetPlan { first_instance, ..half.clone() };
        let (fleet, figures) = connect_all(&cluster, plan).await?;
        table.add(what.clone(), Kind::Muster, figures);
        fleets.push(fleet);
    }
    table.compare(&second, &first);

    sleep(SETTLE).await;
    let mut http = connect(&cluster.target().await?).await?;
    let (index, cpu) = (log_index(&mut http, "before").await?, cluster.cpu());
    let time = Duration::from_secs(6 * bench.options.secs);
    sleep(time).await;
    let figures = Figures {
        cpu_percent: Some(cluster.cpu().saturating_sub(cpu).div_duration_f64(time) * 100.0),
        each_kib: Some(cluster.resident_kib().saturating_sub(empty_kib) as f64 / instances as f64),
        ..Figures::default()
    };
    let entries = log_index(&mut http, "after").await? - index - 1;
    println!("Nacos: {entries} log entries in {} s without changes", time.as_secs());
    if fleets.iter().any(|fleet| fleet.take_events().connections > 0) {
        return Err("the server has closed a connection of Nacos".into());
    }
    table.add(
        format!("{instances} instances of Nacos on {connections} connections"),
        Kind::Muster,
        figures,
    );
    cluster.stop();
    Ok(())
}

/// Lets all clients connect to the leader of three servers at once, as they do after a restart.
async fn reconnect(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (cluster, to) = start(bench, 3).await?;
    let connections = bench.options.connections;
    let mut http = connect(&cluster.target().await?).await?;
    let mut term = async || {
        let own = asked(&mut http, "GET", "/v1/agent/self", b"").await?;
        let own: Value = serde_json::from_slice(&own).map_err(|cause| cause.to_string())?;
        let term = own["Stats"]["raft"]["term"].as_str().and_then(|term| term.parse::<u64>().ok());
        term.ok_or_else(|| "the server reports no term".to_owned())
    };
    let before = term().await?;
    let plan = FleetPlan::new(to, connections, connections, PER_CONNECTION);
    let (_fleet, figures) = connect_all(&cluster, FleetPlan { subscriptions: 1, ..plan }).await?;
    println!("Nacos: {} elections while {connections} clients connected", term().await? - before);
    table.add(
        format!("{connections} clients of Nacos connect at once, 3 servers"),
        Kind::Muster,
        figures,
    );
    cluster.stop();
    Ok(())
}
