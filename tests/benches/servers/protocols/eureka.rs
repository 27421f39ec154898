//! Measures the adapter for Eureka: many instances that renew, and clients that fetch deltas.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::{self, Run, Stepper, Work};
use crate::measurements::appconfig::{self, connect};
use crate::programs::cluster::{Cluster, Extra};
use crate::programs::program::Kind;
use crate::table::{Figures, Table};
use crate::{Bench, USUAL};

/// Number of instances of each application.
const PER_APP: u64 = 100;
/// Time between two renewals of an instance, and between two fetches of a client.
const INTERVAL: Duration = Duration::from_secs(30);
/// Time after which the registrations have left the delta.
const SETTLE: Duration = Duration::from_secs(3);
pub(crate) const HEADERS: &str =
    "Content-Type: application/json\r\nAccept: application/json\r\nAccept-Encoding: gzip\r\n";

/// A client's action for the instance whose turn it is.
#[derive(Clone, Copy)]
enum Step {
    Register,
    Renew,
    Fetch(&'static str),
}

/// A connection that serves some of the instances in turn.
struct Client {
    http: Http,
    step: Step,
    next: u64,
    /// Distance to the following instance.
    stride: u64,
    instances: u64,
}

impl Stepper for Client {
    async fn step(&mut self) -> Result<(), String> {
        let n = self.next % self.instances;
        self.next += self.stride;
        let (method, (path, body)) = match self.step {
            Step::Register => ("POST", registration(n, 0)),
            Step::Renew => ("PUT", (renewal_path(n), String::new())),
            Step::Fetch(path) => ("GET", (path.to_owned(), String::new())),
        };
        match self.http.ask(method, &path, body.as_bytes()).await.map_err(|it| it.to_string())? {
            (200 | 204, _) => Ok(()),
            (status, body) => Err(format!("{path}: {status} {}", String::from_utf8_lossy(&body))),
        }
    }
}

/// Returns the application, host and id of an instance.
fn names(n: u64) -> (String, String, String) {
    let (app, host) = (format!("APP-{}", n / PER_APP), format!("host-{n}"));
    let id = format!("{host}:{app}:8080");
    (app, host, id)
}

pub(super) fn renewal_path(n: u64) -> String {
    let (app, _, id) = names(n);
    format!("/eureka/apps/{app}/{id}?status=UP&lastDirtyTimestamp=1")
}

/// Returns the path and body that register a Spring application. Ten instances share an address.
pub(super) fn registration(n: u64, version: u64) -> (String, String) {
    let (app, host, id) = names(n);
    let [.., a, b, c] = (n / 10).to_be_bytes();
    let (url, vip) = (format!("http://{host}:8080/"), app.to_lowercase());
    let instance = json!({
        "instanceId": id, "app": app, "hostName": host, "ipAddr": format!("10.{a}.{b}.{c}"),
        "port": {"$": 8080, "@enabled": "true"}, "status": "UP", "dataCenterInfo":
            {"@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", "name": "MyOwn"},
        "leaseInfo": {"durationInSecs": 900},
        "metadata": {"management.port": "8080", "version": version.to_string()},
        "homePageUrl": url, "statusPageUrl": format!("{url}actuator/info"),
        "healthCheckUrl": format!("{url}actuator/health"), "vipAddress": vip,
        "secureVipAddress": vip, "lastDirtyTimestamp": "1",
    });
    (format!("/eureka/apps/{app}"), json!({"instance": instance}).to_string())
}

async fn clients(
    to: SocketAddr,
    step: Step,
    count: usize,
    instances: u64,
) -> Result<Vec<Client>, String> {
    let target = Target { headers: HEADERS, ..Target::new(Kind::Muster, to) };
    let (mut all, stride) = (Vec::new(), count as u64);
    for next in 0..stride {
        all.push(Client { http: connect(&target).await?, step, next, stride, instances });
    }
    Ok(all)
}

/// Lets the clients make `requests` requests together, with `pause` between the starts of two.
/// Returns their latencies, shortest first.
async fn paced(all: Vec<Client>, requests: u64, pause: Duration) -> Result<Vec<Duration>, String> {
    let (mut running, start) = (JoinSet::new(), Instant::now());
    for mut client in all {
        running.spawn(async move {
            let mut latencies = Vec::new();
            while client.next < requests {
                if !pause.is_zero() {
                    sleep_until(start + pause.mul_f64(client.next as f64)).await;
                }
                let sent = Instant::now();
                client.step().await?;
                latencies.push(sent.elapsed());
            }
            Ok::<_, String>(latencies)
        });
    }
    let mut latencies = Vec::new();
    while let Some(ended) = running.join_next().await {
        latencies.extend(ended.map_err(|cause| cause.to_string())??);
    }
    latencies.sort_unstable();
    Ok(latencies)
}

/// Measures requests that the clients send as fast as they can.
async fn unpaced(cluster: &Cluster, all: Vec<Client>, requests: u64) -> Result<Figures, String> {
    let (start, cpu) = (Instant::now(), cluster.cpu());
    let latencies = paced(all, requests, Duration::ZERO).await?;
    let run = Run { took: start.elapsed(), latencies, cpu: cluster.cpu().saturating_sub(cpu) };
    Ok(Figures::of(&run, None))
}

/// Writes a key, and returns the index of that log entry.
pub(crate) async fn log_index(http: &mut Http, value: &str) -> Result<u64, String> {
    asked(http, "PUT", "/v1/kv/mark", value.as_bytes()).await?;
    asked(http, "GET", "/v1/kv/mark", b"").await.map(|_| http.index())
}

#[expect(clippy::print_stdout, reason = "the table has no column for log entries")]
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let settings = json!({"eureka": {"delta_retention": "2s"}});
    let extra = Extra { protocol: Some("eureka"), settings, ..Extra::default() };
    let (cluster, target) = appconfig::start_with(bench, 1, "eureka", extra).await?;
    let (to, instances) = (cluster.protocol_address().await?, bench.options.instances);
    let (fetchers, time) = (bench.options.watchers, Duration::from_secs(bench.options.secs));
    let connected = |step: Step, count: usize| clients(to, step, count, instances);

    let empty_kib = cluster.resident_kib();
    let mut figures = unpaced(&cluster, connected(Step::Register, USUAL).await?, instances).await?;
    sleep(SETTLE).await;
    figures.each_kib =
        Some(cluster.resident_kib().saturating_sub(empty_kib) as f64 / instances as f64);
    table.add(format!("register {instances} instances of Eureka"), target.kind, figures);

    let renewing = connected(Step::Renew, USUAL).await?;
    let mut fetching = connected(Step::Fetch("/eureka/apps/delta"), fetchers).await?;
    // The agent closes a connection whose first request does not come within 10 s.
    for client in &mut fetching {
        asked(&mut client.http, "GET", "/", b"").await?;
    }
    let mut http = connect(&target).await?;
    let (first, cpu, took) = (log_index(&mut http, "before").await?, cluster.cpu(), 10 * time);
    let steadily = |all: Vec<Client>, count: u64| {
        let requests = (count as f64 * took.div_duration_f64(INTERVAL)) as u64;
        paced(all, requests, INTERVAL.div_f64(count as f64))
    };
    let (latencies, _) =
        tokio::try_join!(steadily(renewing, instances), steadily(fetching, fetchers as u64))?;
    let run = Run { took, latencies, cpu: cluster.cpu().saturating_sub(cpu) };
    let entries = log_index(&mut http, "after").await? - first - 1;
    println!("Eureka: {entries} log entries during {} renewals", run.latencies.len());
    let cpu_percent = Some(run.cpu.div_duration_f64(took) * 100.0);
    table.add(
        format!("{instances} instances renew and {fetchers} clients fetch deltas every 30 s"),
        target.kind,
        Figures { cpu_percent, ..Figures::of(&run, None) },
    );

    load::fill(&target).await?;
    let key_read = format!("{} before Eureka c{USUAL}, 1 server", Work::GetDefault.name());
    bench.measure(&cluster, &target, Work::GetDefault, USUAL, &key_read, table).await?;
    let renewal = format!("renewal in Eureka c{USUAL}, 1 server");
    let run = load::repeat(connected(Step::Renew, USUAL).await?, time, || cluster.cpu()).await?;
    table.add(renewal.clone(), target.kind, Figures::of(&run, None));
    table.compare(&renewal, &key_read);

    let fetching = connected(Step::Fetch("/eureka/apps/"), USUAL).await?;
    let figures = unpaced(&cluster, fetching, USUAL as u64).await?;
    table.add(format!("{USUAL} clients fetch all {instances} instances"), target.kind, figures);
    cluster.stop();
    Ok(())
}
