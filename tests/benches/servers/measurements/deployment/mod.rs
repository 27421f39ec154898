//! Measures a rolling deployment: ten instances of a service are replaced each second, while clients follow
//! it. Reports when they learn of each new instance, and the bytes that this takes.

mod followers;
mod providers;

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::followers::{Follower, Way};
use self::providers::Providers;
use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::load::Run;
use crate::measurements::appconfig;
use crate::programs::agents;
use crate::programs::cluster::{Cluster, Extra, PATIENCE};
use crate::programs::program::Kind;
use crate::table::{Figures, Table};

/// Numbers of instances of the service.
const SIZES: [u64; 2] = [100, 1_000];
/// Number of clients that follow it.
const FOLLOWERS: u32 = 100;
/// Number of instances that are replaced.
const STEPS: u8 = 100;
/// Time between two replacements.
const PAUSE: Duration = Duration::from_millis(100);
/// Time in which the first lists arrive, and the first registrations leave Eureka's delta.
const SETTLE: Duration = Duration::from_secs(4);

/// One deployment. Each has a service and addresses of its own.
#[derive(Clone, Copy)]
struct Deployment {
    number: u8,
    size: u64,
}

impl Deployment {
    fn service(self) -> String {
        format!("web-{}", self.number)
    }

    /// Returns the first three bytes of the addresses of new instances. The fourth is the step.
    fn new_network(self) -> [u8; 3] {
        [10, 200, self.number]
    }
}

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let nacos = [Way::Nacos { gzip: false }, Way::Nacos { gzip: true }];
    if bench.program.kind == Kind::Nacos {
        let server = Cluster::start(bench.program, 1, &bench.dir.join("deployment")).await?;
        return deploy_all(&server, &nacos, &[server.nacos_grpc_address()], table).await;
    }
    for (protocol, ways) in [("nacos", &nacos[..]), ("eureka", &[Way::Eureka])] {
        let settings = json!({"eureka": {"delta_retention": "3s"}});
        let extra = Extra { protocol: Some(protocol), settings, ..Extra::default() };
        let folder = format!("deployment-{protocol}");
        let (server, _) = appconfig::start_with(bench, 1, &folder, extra).await?;
        deploy_all(&server, ways, &server.protocol_addresses(), table).await?;
    }
    let (dir, count) = (bench.dir.join("deployment"), bench.options.agents);
    let server = Cluster::start(bench.program, 1, &dir).await?;
    let _agents = agents::start(bench.program, &server, count, &dir).await?;
    let addresses: Vec<SocketAddr> = (0..count).map(agents::address).collect();
    deploy_all(&server, &[Way::Blocking, Way::Dns], &addresses, table).await
}

/// Measures each way at each size. The followers are spread over `addresses`.
async fn deploy_all(
    server: &Cluster,
    ways: &[Way],
    addresses: &[SocketAddr],
    table: &mut Table,
) -> Result<(), String> {
    let all = ways.iter().flat_map(|way| SIZES.map(|size| (*way, size)));
    for (number, (way, size)) in (0..).zip(all) {
        let figures = deploy(server, Deployment { number, size }, way, addresses).await?;
        table.add(format!("deployment of {size} instances, {way}"), server.kind(), figures);
    }
    Ok(())
}

async fn deploy(
    server: &Cluster,
    deployment: Deployment,
    way: Way,
    addresses: &[SocketAddr],
) -> Result<Figures, String> {
    let mut providers = match way {
        Way::Nacos { .. } => Providers::over_nacos(addresses[0], deployment).await?,
        _ => Providers::in_catalog(server.leader().await?, deployment).await?,
    };
    let (start, mut running) = (Instant::now() + SETTLE, JoinSet::new());
    for (_, to) in (0..FOLLOWERS).zip(addresses.iter().cycle()) {
        running.spawn(Follower::new(deployment, start).follow(way, *to));
        // Clients that poll do not do it at the same moment.
        sleep(SETTLE / 4 / FOLLOWERS).await;
    }
    sleep_until(start).await;
    let (cpu, to_agents, mut sent) = (server.cpu(), bytes_to_agents(server).await?, Vec::new());
    for step in 0..STEPS {
        sleep_until(start + PAUSE * step.into()).await;
        sent.push(providers.replace(step).await?);
    }
    let followed = timeout(PATIENCE, running.join_all()).await;
    let (mut latencies, mut to_clients) = (Vec::new(), 0);
    for follower in followed.map_err(|_| format!("{way}: the last change has not arrived"))? {
        let Follower { arrivals, bytes, .. } = follower?;
        latencies.extend(arrivals.iter().zip(&sent).map(|(arrived, sent)| *arrived - *sent));
        to_clients += bytes;
    }
    latencies.sort_unstable();
    let run = Run { took: Duration::ZERO, latencies, cpu: server.cpu().saturating_sub(cpu) };
    let to_agents = bytes_to_agents(server).await? - to_agents;
    Ok(Figures {
        cpu_percent: Some(run.cpu.div_duration_f64(start.elapsed()) * 100.0),
        to_clients_mb: Some(to_clients as f64 / 1e6),
        to_agents_mb: (to_agents > 0.0).then_some(to_agents / 1e6),
        cpu_us: None,
        ..Figures::of(&run, None)
    })
}

/// Returns the bytes of all replies of the leader to other agents so far.
pub(crate) async fn bytes_to_agents(server: &Cluster) -> Result<f64, String> {
    if server.kind() != Kind::Muster {
        return Ok(0.0);
    }
    let mut http = Http::connect(server.leader().await?).await.map_err(|it| it.to_string())?;
    let text = asked(&mut http, "GET", "/v1/agent/metrics?format=prometheus", b"").await?;
    let text = String::from_utf8_lossy(&text);
    let value = text.lines().find_map(|line| line.strip_prefix("muster_rpc_sent_bytes "));
    Ok(value.and_then(|value| value.parse().ok()).unwrap_or(0.0))
}
