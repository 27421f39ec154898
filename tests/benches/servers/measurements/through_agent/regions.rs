//! Failover rules and promotions between two datacenters, which only Muster has.

use serde_json::json;

use super::site::{Site, dns_address, send, text};
use super::waiting::until;
use crate::Bench;
use crate::catalog::{self, Size};
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::measurements::dns::Resolver;
use crate::programs::agents;
use crate::programs::cluster::{Cluster, Extra};
use crate::table::Table;

/// The agent's port for Nacos.
const NACOS_PORT: u16 = 8_848;
/// The agent's port for Eureka.
const EUREKA_PORT: u16 = 8_761;

/// Starts `dc1` with an agent, and `dc2`.
async fn start<'a>(
    bench: &'a Bench<'a>,
    label: String,
    table: &'a mut Table,
) -> Result<(Site<'a>, Cluster), String> {
    let shared = json!({"primary_datacenter": "dc1"});
    let own = json!({"ports": {"nacos": NACOS_PORT, "eureka": EUREKA_PORT}});
    let site = Site::start_with(bench, label, 1, &shared, &own, table).await?;

    let mut settings = shared;
    settings["datacenter"] = json!("dc2");
    settings["retry_join_wan"] = json!([site.servers.wan_address(0)]);
    let extra = Extra { settings, ..Extra::default() };
    let other = Cluster::start_with(bench.program, 1, &bench.dir.join("dc2"), extra).await?;

    let mut http = site.connect().await?;
    until(async || asked(&mut http, "GET", "/v1/catalog/nodes?dc=dc2", b"").await.is_ok()).await?;
    Ok((site, other))
}

/// `svc-0` stays at home, and `svc-1` has instances only in the other datacenter.
pub(super) async fn failover(
    bench: &Bench<'_>,
    count: u64,
    table: &mut Table,
) -> Result<(), String> {
    let (mut site, other) = start(bench, format!("agent, services of {count}"), table).await?;
    let size = |services| Size { services, instances: count, nodes: count };
    catalog::fill(&site.servers.target().await?, size(1)).await?;
    catalog::fill(&other.target().await?, size(2)).await?;
    lookups(&mut site, "svc-0", "no rules").await?;

    let mut http = site.connect().await?;
    let write = async |number: u64| {
        let rules = json!({"Failover": {"Datacenters": ["dc2"], "MinInstances": 2 + number % 2}});
        send(&mut http, "PUT", "/v1/traffic/rules/svc-1", &rules).await
    };
    site.measure("write a failover", write).await?;
    lookups(&mut site, "svc-0", "another service has a failover").await?;
    lookups(&mut site, "svc-1", "failed over").await?;

    let service = json!({"Service": "svc-1", "Failover": {"Datacenters": ["dc2"]}});
    send(&mut http, "POST", "/v1/query", &json!({"Name": "away", "Service": service})).await?;
    site.reads(&["query/away/execute"]).await?;
    site.commands(&["traffic explain svc-1"]).await?;

    other.stop();
    site.stop();
    Ok(())
}

/// Measures lookups of a service through DNS, Consul's API, Nacos and Eureka.
async fn lookups(site: &mut Site<'_>, service: &str, case: &str) -> Result<(), String> {
    let mut resolver = Resolver::connect(dns_address()).await.map_err(text)?;
    until(async || resolver.count(service).await.is_ok_and(|records| records > 0)).await?;
    site.measure(&format!("DNS, {case}"), async |_| resolver.count(service).await).await?;

    for (what, port, path) in [
        ("routed health", 8_500, format!("/v1/health/service/{service}?routed&cached")),
        ("Nacos", NACOS_PORT, format!("/nacos/v1/ns/instance/list?serviceName={service}")),
        ("Eureka", EUREKA_PORT, format!("/eureka/apps/{}", service.to_uppercase())),
    ] {
        let mut http = Http::connect((agents::address(0).ip(), port).into()).await.map_err(text)?;
        let mut read = async || asked(&mut http, "GET", &path, b"").await;
        let has_instance = |body: Vec<u8>| String::from_utf8_lossy(&body).contains("10.0.0.1");
        until(async || read().await.is_ok_and(has_instance)).await?;
        site.measure(&format!("{what}, {case}"), async |_| read().await).await?;
    }
    Ok(())
}

/// Measures a promotion of `dc2` over HTTP, and one of `dc1` with the command.
pub(super) async fn promotion(
    bench: &Bench<'_>,
    count: u64,
    table: &mut Table,
) -> Result<(), String> {
    let (mut site, other) = start(bench, format!("agent, {count} config entries"), table).await?;
    let mut http = site.connect().await?;
    for name in (0..count).map(catalog::service) {
        let entry = json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"});
        send(&mut http, "PUT", "/v1/config", &entry).await?;
    }

    let mut at_other = Http::connect(other.address(0)).await.map_err(text)?;
    let last = format!("/v1/config/service-defaults/{}?stale", catalog::service(count - 1));
    until(async || asked(&mut at_other, "GET", &last, b"").await.is_ok()).await?;

    let request = asked(&mut http, "PUT", "/v1/operator/primary/promote?dc=dc2", b"");
    site.measure_once("promotion", request).await?;
    let commands = site.command_line();
    site.measure_once("promotion with the command", commands.run("operator primary promote -yes"))
        .await?;

    other.stop();
    site.stop();
    Ok(())
}
