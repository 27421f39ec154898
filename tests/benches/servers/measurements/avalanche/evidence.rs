//! Explains an answer of DNS that lacks instances, with what all servers say at that moment.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::timeout;

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::nacos::{FleetPlan, service_name};
use crate::programs::cluster::Cluster;
use crate::protocols::zookeeper::text;

/// Time that a server has to describe its instances.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// Number of lines that are shown from the end of a log.
const LOG_LINES: usize = 20;

/// Knows where to ask, and which instances should exist.
pub(super) struct EvidenceCollector {
    plan: FleetPlan,
    /// The address for HTTP and the log of each server.
    servers: Vec<(SocketAddr, PathBuf)>,
}

impl EvidenceCollector {
    pub(super) fn new(cluster: &Cluster, plan: FleetPlan) -> Self {
        let servers =
            cluster.running().map(|n| (cluster.address(n), cluster.server_dir(n).join("log")));
        Self { plan, servers: servers.collect() }
    }

    /// Describes the DNS response that the server with this number has just sent for a service.
    pub(super) async fn explain(&self, server: usize, service: u64, response: &[u8]) -> String {
        #[expect(
            clippy::disallowed_methods,
            reason = "the time is compared with the servers' logs"
        )]
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();

        // The data of an A record is its length and the address (RFC 1035 §3.2.1).
        let is_listed = |address: &Ipv4Addr| {
            response.windows(6).any(|data| data[..2] == [0, 4] && data[2..] == address.octets())
        };
        let missing = Vec::from_iter(self.plan.addresses(service).filter(|it| !is_listed(it)));
        let name = service_name(service);
        let mut lines = vec![format!(
            "at {now_ms} ms of Unix time, DNS of server {server} lacked {missing:?} of {name}"
        )];

        let asking = self
            .servers
            .iter()
            .map(|(address, _)| timeout(ANSWER_TIME, describe(*address, &name, &missing)));
        for (n, said) in join_all(asking).await.into_iter().enumerate() {
            let said =
                said.map_err(text).flatten().unwrap_or_else(|cause| format!("no answer: {cause}"));
            lines.push(format!("server {n}: {said}"));
        }

        let log = std::fs::read_to_string(&self.servers[server].1).unwrap_or_default();
        let log = Vec::from_iter(log.lines().map(str::to_owned));
        lines.push(format!("the end of the log of server {server}:"));
        lines.extend_from_slice(&log[log.len().saturating_sub(LOG_LINES)..]);
        lines.join("\n")
    }
}

/// Returns the leader that a server knows, and its rows of the missing instances. The notes of their checks name
/// the owners. A row with the index 0 comes from an owner, and not from the catalog.
async fn describe(
    server: SocketAddr,
    service: &str,
    missing: &[Ipv4Addr],
) -> Result<String, String> {
    let mut http = Http::connect(server).await.map_err(text)?;
    let rows = asked(&mut http, "GET", &format!("/v1/health/service/{service}?stale"), b"").await?;
    let rows: Vec<Value> = serde_json::from_slice(&rows).map_err(text)?;
    let index = http.index();
    let leader = asked(&mut http, "GET", "/v1/status/leader?stale", b"").await?;

    let is_missing =
        |row: &&Value| missing.iter().any(|it| row["Service"]["Address"] == it.to_string());
    let checks = Value::from_iter(rows.iter().filter(is_missing).map(|row| row["Checks"].clone()));
    Ok(format!(
        "leader {}, {} instances at index {index}, checks of the missing ones: {checks}",
        String::from_utf8_lossy(&leader).trim(),
        rows.len()
    ))
}
