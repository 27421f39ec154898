//! Measures the adapter for Nacos: its HTTP API next to r-nacos, pushes, and many connections.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};
use support::nacos::{NacosConnection, NacosStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::client::asked;
use crate::clients::http::Http;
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
/// Pause before a client repeats a request that the server has not admitted.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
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

/// Returns the first message of a connection. With a table of abilities, the server confirms it.
pub(crate) fn setup() -> Value {
    json!({"clientVersion": "Nacos-Java-Client:v2.5.1", "abilityTable": {},
        "labels": {"source": "sdk", "module": "naming"}})
}

pub(crate) async fn session(to: SocketAddr) -> Result<(NacosConnection, NacosStream), String> {
    let connection = NacosConnection::connect(to).await?;
    let mut stream = connection.set_up(&setup()).await?;
    stream.next_push().await?;
    Ok((connection, stream))
}

/// Returns the registration of a Spring application by the client with this number.
pub(crate) fn registration(service: u64, client: u64, weight: u64) -> Value {
    let [.., a, b] = client.to_be_bytes();
    json!({"namespace": "public", "groupName": "DEFAULT_GROUP",
        "serviceName": format!("web-{service}"), "type": "registerInstance", "instance": {
        "ip": format!("127.1.{a}.{b}"), "port": 8080, "weight": weight, "clusterName": "DEFAULT",
        "healthy": true, "enabled": true, "ephemeral": true,
        "metadata": {"preserved.register.source": "SPRING_CLOUD"}}})
}

pub(crate) async fn subscribe(connection: &NacosConnection, service: u64) -> Result<(), String> {
    let request = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "clusters": "",
        "serviceName": format!("web-{service}"), "subscribe": true});
    ask_until_admitted(connection, "SubscribeServiceRequest", &request).await
}

/// Repeats a request while the server is overloaded, as the libraries of Nacos do. All clients of the
/// benchmark have one address, and so share its part of the agent's memory.
async fn ask_until_admitted(
    connection: &NacosConnection,
    kind: &str,
    request: &Value,
) -> Result<(), String> {
    let end = Instant::now() + PATIENCE;
    loop {
        match connection.ok(kind, request).await {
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

/// Lets these clients connect at the same moment. Each registers `services` services, one after the
/// other, and can subscribe to the first. `streams` keeps their connections open.
async fn connect_all(
    cluster: &Cluster,
    clients: Range<u64>,
    (services, subscribes): (u64, bool),
    streams: &mut JoinSet<()>,
) -> Result<Figures, String> {
    let to = cluster.protocol_address().await?;
    let (began, cpu, mut running) = (Instant::now(), cluster.cpu(), JoinSet::new());
    for client in clients {
        let (report, result) = tokio::sync::oneshot::channel();
        running.spawn(result);
        streams.spawn(async move {
            let (connection, stream) = match session(to).await {
                Ok(session) => session,
                Err(error) => return drop(report.send(Err(error))),
            };
            let registering = async {
                let (first, mut latencies) = (client / PER_CONNECTION * services, Vec::new());
                for service in first..first + services {
                    let sent = Instant::now();
                    let request = registration(service, client, 1);
                    ask_until_admitted(&connection, "InstanceRequest", &request).await?;
                    latencies.push(sent.elapsed());
                }
                if subscribes {
                    subscribe(&connection, first).await?;
                }
                Ok::<_, String>(latencies)
            };
            tokio::join!(async { drop(report.send(registering.await)) }, acknowledge(stream));
        });
    }
    let mut latencies = Vec::new();
    while let Some(ended) = running.join_next().await {
        latencies.extend(ended.ok().and_then(Result::ok).ok_or("a client has failed")??);
    }
    latencies.sort_unstable();
    let run = Run { took: began.elapsed(), latencies, cpu: cluster.cpu().saturating_sub(cpu) };
    Ok(Figures::of(&run, None))
}

async fn many_instances(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let ((cluster, _), connections) = (start(bench, 1).await?, bench.options.connections);
    let (instances, empty_kib) = (connections * PER_CONNECTION, cluster.resident_kib());
    let (mut streams, each) = (JoinSet::new(), (PER_CONNECTION, false));
    let [first, second] = ["first", "second"]
        .map(|half| format!("register {instances} instances of Nacos, {half} half"));
    let figures = connect_all(&cluster, 0..connections / 2, each, &mut streams).await?;
    table.add(first.clone(), Kind::Muster, figures);
    let figures = connect_all(&cluster, connections / 2..connections, each, &mut streams).await?;
    table.add(second.clone(), Kind::Muster, figures);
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
    if streams.try_join_next().is_some() {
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
    let ((cluster, _), connections) = (start(bench, 3).await?, bench.options.connections);
    let mut http = connect(&cluster.target().await?).await?;
    let mut term = async || {
        let own = asked(&mut http, "GET", "/v1/agent/self", b"").await?;
        let own: Value = serde_json::from_slice(&own).map_err(|cause| cause.to_string())?;
        let term = own["Stats"]["raft"]["term"].as_str().and_then(|term| term.parse::<u64>().ok());
        term.ok_or_else(|| "the server reports no term".to_owned())
    };
    let (before, mut streams) = (term().await?, JoinSet::new());
    let figures = connect_all(&cluster, 0..connections, (1, true), &mut streams).await?;
    println!("Nacos: {} elections while {connections} clients connected", term().await? - before);
    table.add(
        format!("{connections} clients of Nacos connect at once, 3 servers"),
        Kind::Muster,
        figures,
    );
    cluster.stop();
    Ok(())
}
