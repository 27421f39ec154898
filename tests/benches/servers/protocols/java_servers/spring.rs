//! The requests with which Muster is compared to Spring Cloud Config Server.

use super::{Comparison, HttpRequests};
use crate::clients::client::asked;
use crate::measurements::appconfig::{FEW_FILES, connect};
use crate::protocols::spring::{HEADERS, application};
use crate::protocols::zookeeper::text;

/// Number of properties in each file.
const PROPERTIES: usize = 100;

pub(super) async fn run(comparison: &mut Comparison<'_>) -> Result<(), String> {
    let [muster, peer] = comparison.servers;
    let mut http = connect(&muster.target().await?).await?;
    for app in (0..FEW_FILES).map(application) {
        let content: String = (0..PROPERTIES).map(|n| format!("key{n}: {app}-{n}\n")).collect();
        let path = format!("/v1/appconfig/file/{app}/{app}.yml");
        asked(&mut http, "PUT", &path, content.as_bytes()).await?;
        let file = peer.server_dir(0).join(format!("{app}.yml"));
        tokio::fs::write(file, content).await.map_err(text)?;
    }
    let reads = HttpRequests {
        method: "GET",
        headers: HEADERS,
        path_and_body: |n| (format!("/{}/dev", application(n)), String::new()),
        response_bytes_min: 16 * PROPERTIES,
    };
    comparison.measure_http(&format!("get {PROPERTIES} properties"), reads).await
}
