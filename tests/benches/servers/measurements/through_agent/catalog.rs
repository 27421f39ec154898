//! Lists of a large catalog, with and without filters, and the agent's metrics.

use serde_json::json;

use super::site::Site;
use crate::Bench;
use crate::catalog::{self, Size};
use crate::table::Table;

pub(super) async fn run(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let label = format!("agent, {count} instances");
    let own = json!({"telemetry": {"prometheus_retention_time": "1m"}});
    let mut site = Site::start_with(bench, label, 1, &json!({}), &own, table).await?;
    fill(&site, count).await?;

    site.reads(&[
        "catalog/services",
        "catalog/nodes",
        "health/state/any",
        "internal/ui/services",
        "internal/ui/nodes",
        "catalog/nodes?filter=Node==%22node-5%22",
        "health/state/any?filter=ServiceName==%22svc-1%22",
        "internal/ui/nodes?filter=Node==%22node-5%22",
        "agent/metrics",
        "agent/metrics?format=prometheus",
    ])
    .await?;
    site.stop();
    Ok(())
}

/// Registers instances with checks: 20 for each service, and 10 for each node.
pub(super) async fn fill(site: &Site<'_>, count: u64) -> Result<(), String> {
    let size = Size { services: count / 20, instances: 20, nodes: count / 10 };
    catalog::fill(&site.servers.target().await?, size).await
}
