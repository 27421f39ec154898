//! Measures the memory that a server needs for each waiting blocking query.

use std::time::Duration;

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::measurements::fanout::Watched;
use crate::programs::cluster::Cluster;
use crate::programs::program::Kind;

/// Number of waiting queries.
pub(crate) const PARKED: usize = 5_000;
/// Time to wait until the server's memory usage is stable.
const SETTLE: Duration = Duration::from_secs(2);

/// Returns the resident memory for each query that watches a service, including its connection, in KiB.
/// If `is_reused`, each connection has had a response before, as it has from a client's second query on.
pub(crate) async fn run(cluster: &Cluster, is_reused: bool) -> Result<f64, String> {
    let to = cluster.leader().await?;
    let path = match cluster.kind() {
        Kind::Bare => "/sleep".to_owned(),
        _ => {
            let mut http = Http::connect(to).await.map_err(|cause| cause.to_string())?;
            Watched::Service.change(&mut http, 0).await?;
            let path = Watched::Service.path();
            asked(&mut http, "GET", &path, b"").await?;
            format!("{path}&index={}", http.index())
        }
    };
    tokio::time::sleep(SETTLE).await;
    let before = cluster.resident_kib();
    let mut parked = Vec::with_capacity(PARKED);
    for _ in 0..PARKED {
        let mut http = Http::connect(to).await.map_err(|cause| cause.to_string())?;
        if is_reused {
            asked(&mut http, "GET", &Watched::Service.path(), b"").await?;
        }
        http.send(&path).await.map_err(|cause| cause.to_string())?;
        parked.push(http);
    }
    tokio::time::sleep(SETTLE).await;
    let kib = cluster.resident_kib().saturating_sub(before) as f64 / PARKED as f64;
    drop(parked);
    Ok(kib)
}
