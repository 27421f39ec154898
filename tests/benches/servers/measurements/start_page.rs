//! Measures what the start page of the web UI costs in a large catalog, and how it delays DNS.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Bench;
use crate::catalog::{self, Size};
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::measurements::deployment::bytes_to_agents;
use crate::measurements::dns::Resolver;
use crate::programs::agents;
use crate::programs::cluster::Cluster;
use crate::table::{Figures, Table};

/// Number of instances of each service, and on each node.
const EACH: u64 = 20;
/// The reads of the catalog that the page sends.
const READS: [&str; 2] = ["/v1/internal/ui/health-summary", "/v1/internal/ui/catalog-overview"];
/// Number of times that the page is loaded.
const LOADS: u32 = 5;
/// Pause between two DNS queries.
const PAUSE: Duration = Duration::from_millis(2);
/// Time for the work that follows the registrations.
const SETTLE: Duration = Duration::from_secs(10);

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (dir, total) = (bench.dir.join("start-page"), bench.options.instances);
    let server = Cluster::start(bench.program, 1, &dir).await?;
    let _agent = agents::start(bench.program, &server, 1, &dir).await?;
    let size = Size { services: total / EACH, instances: EACH, nodes: total / EACH };
    catalog::fill(&server.target().await?, size).await?;
    sleep(SETTLE).await;
    let agent = agents::address(0);
    for (place, http, dns) in [
        ("the server", server.address(0), server.dns_address(0)),
        ("a client agent", agent, (agent.ip(), 8_600).into()),
    ] {
        let mut http = Http::connect(http).await.map_err(|cause| cause.to_string())?;
        let mut resolver = Resolver::connect(dns).await.map_err(|cause| cause.to_string())?;
        resolver.count(&catalog::service(0)).await?;
        let (before, began, mut delays) = (bytes_to_agents(&server).await?, Instant::now(), vec![]);
        let to_clients = tokio::select! {
            biased;
            error = resolve_forever(&mut resolver, &mut delays) => return Err(error),
            bytes = load_pages(&mut http) => bytes?,
        };
        let (took, to_agents) = (began.elapsed() / LOADS, bytes_to_agents(&server).await? - before);
        let what = format!("start page at {place}, {total} instances");
        let page = Figures {
            p50_us: Some(took.as_secs_f64() * 1e6),
            to_clients_mb: Some(to_clients as f64 / 1e6 / f64::from(LOADS)),
            to_agents_mb: Some(to_agents / 1e6 / f64::from(LOADS)),
            ..Figures::default()
        };
        table.add(what.clone(), server.kind(), page);
        let p50_us = delays.iter().max().map(|delay| delay.as_secs_f64() * 1e6);
        let slowest = Figures { p50_us, ..Figures::default() };
        table.add(format!("slowest DNS query during the {what}"), server.kind(), slowest);
    }
    Ok(())
}

/// Returns the bytes of the responses, without compression.
async fn load_pages(http: &mut Http) -> Result<usize, String> {
    let mut bytes = 0;
    for path in (0..LOADS).flat_map(|_| READS) {
        bytes += asked(http, "GET", path, b"").await?.len();
    }
    Ok(bytes)
}

/// Records the time of each query, until one fails.
async fn resolve_forever(resolver: &mut Resolver, delays: &mut Vec<Duration>) -> String {
    loop {
        let sent = Instant::now();
        if let Err(error) = resolver.count(&catalog::service(0)).await {
            return error;
        }
        delays.push(sent.elapsed());
        sleep(PAUSE).await;
    }
}
