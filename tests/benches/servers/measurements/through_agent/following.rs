//! What an agent pays for the names that it was asked for: changes of a service, and names that do not exist.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::site::{Site, dns_address, send, text};
use crate::Bench;
use crate::catalog::{self, Size};
use crate::clients::http::Http;
use crate::measurements::dns::{Resolver, TYPE_A};
use crate::table::{Figures, Table};

/// Time for the work that follows a first lookup.
const SETTLE: Duration = Duration::from_secs(8);
/// Number of changes of a service. They are enough for the agent to write a list of 5,000 whole once.
const CHANGES: u32 = 300;
/// Time between two changes.
const CHANGE_PAUSE: Duration = Duration::from_millis(200);
/// Time in which the cost of the idle agent is measured.
const IDLE: Duration = Duration::from_secs(10);
/// Number of names that do not exist.
const MISSING: u32 = 9_000;

/// Measures the agent's time for each change of a service that was looked up once, above its time at rest.
pub(super) async fn changes(
    bench: &Bench<'_>,
    count: u64,
    table: &mut Table,
) -> Result<(), String> {
    let mut site = Site::start(bench, format!("agent, service of {count}"), table).await?;
    let leader = site.servers.target().await?;
    catalog::fill(&leader, Size { services: 1, instances: count, nodes: count }).await?;
    Resolver::connect(dns_address()).await.map_err(text)?.count("svc-0").await?;
    sleep(SETTLE).await;

    let before = site.agent.cpu();
    sleep(IDLE).await;
    let idle_share = (site.agent.cpu() - before).div_duration_f64(IDLE);

    let mut http = Http::open(&leader).await.map_err(text)?;
    let before = site.agent.cpu();
    let began = Instant::now();
    for change in 0..CHANGES {
        let number = u64::from(change) * 7 % count;
        let body = catalog::registration(&catalog::node_name(number), "svc-0", number);
        let mut body: Value = body.parse().map_err(text)?;
        body["Check"]["Output"] = json!(change.to_string());
        send(&mut http, "PUT", "/v1/catalog/register", &body).await?;
        sleep(CHANGE_PAUSE).await;
    }

    let used = (site.agent.cpu() - before).saturating_sub(began.elapsed().mul_f64(idle_share));
    let cpu_us = Some((used / CHANGES).as_secs_f64() * 1e6);
    site.add_figures("a change without readers", Figures { cpu_us, ..Figures::default() });
    site.stop();
    Ok(())
}

/// Measures DNS queries for different names that do not exist, and the agent's memory after them.
pub(super) async fn missing_names(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    // Consul's cache would only cost time and memory here.
    let own = json!({"dns_config": {}});
    let label = format!("agent, {MISSING} names");
    let mut site = Site::start_with(bench, label, 1, &json!({}), &own, table).await?;
    let mut resolver = Resolver::connect(dns_address()).await.map_err(text)?;

    let before = site.cpu();
    for number in 0..MISSING {
        resolver.ask(&[&format!("n{number}"), "service", "consul"], TYPE_A).await?;
    }
    // The agent writes its answers for outages later.
    sleep(Duration::from_secs(3)).await;

    let figures = Figures {
        cpu_us: Some(((site.cpu() - before) / MISSING).as_secs_f64() * 1e6),
        each_kib: Some(site.agent.resident_kib() as f64),
        ..Figures::default()
    };
    site.add_figures("DNS for missing names", figures);
    site.stop();
    Ok(())
}
