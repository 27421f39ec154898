//! Measures how long a changed status of a check takes to reach a client that watches the service.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::load::Run;
use crate::programs::cluster::Cluster;

/// Number of changes to measure.
const CHANGES: usize = 200;
/// Time that the watcher gets to send its next query.
const PARK: Duration = Duration::from_millis(20);
/// Time without a response after which a change counts as lost.
const LOST: Duration = Duration::from_secs(30);

/// Changes the status of a TTL check at the agent of the leader, again and again. The delay is the
/// time from just before the change is sent until the watcher receives the response.
pub(crate) async fn run(cluster: &Cluster) -> Result<Run, String> {
    let to = cluster.leader().await?;
    let connect = async || Http::connect(to).await.map_err(|cause| cause.to_string());
    let (mut agent, mut watcher) = (connect().await?, connect().await?);
    let service = json!({"Name": "change", "Check": {"TTL": "10m", "Status": "passing"}});
    let body = service.to_string();
    asked(&mut agent, "PUT", "/v1/agent/service/register", body.as_bytes()).await?;
    until(&mut watcher, 0, "passing").await?;

    let (mut latencies, before) = (Vec::new(), cluster.cpu());
    for change in 0..CHANGES {
        let status = if change % 2 == 0 { "critical" } else { "passing" };
        let update = json!({"Status": status, "Output": ""}).to_string();
        let changing = async {
            sleep(PARK).await;
            let sent = Instant::now();
            let path = "/v1/agent/check/update/service:change";
            asked(&mut agent, "PUT", path, update.as_bytes()).await?;
            Ok::<_, String>(sent)
        };
        let index = watcher.index();
        let (sent, heard) = tokio::join!(changing, until(&mut watcher, index, status));
        latencies.push(heard?.duration_since(sent?));
    }
    let cpu = cluster.cpu().saturating_sub(before);
    latencies.sort_unstable();
    Ok(Run { took: Duration::ZERO, latencies, cpu })
}

/// Watches the service until its check has this status. Returns the time at which the response with
/// this status arrived.
async fn until(watcher: &mut Http, index: u64, status: &str) -> Result<Instant, String> {
    let mut index = index;
    let watching = async {
        loop {
            let path = format!("/v1/health/checks/change?wait=5m&index={index}");
            let body = asked(watcher, "GET", &path, b"").await?;
            if String::from_utf8_lossy(&body).contains(&format!("\"Status\":\"{status}\"")) {
                return Ok(Instant::now());
            }
            index = watcher.index();
        }
    };
    timeout(LOST, watching).await.unwrap_or_else(|_| Err("a change did not arrive".to_owned()))
}
