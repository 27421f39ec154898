//! Content of the catalog for the measurements.

use serde_json::json;
use tokio::task::JoinSet;

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;

/// Number of clients that fill the catalog.
const FILLERS: u64 = 8;
/// Number of instances in one transaction. Each instance needs two operations, and Consul 1.8
/// allows 64 operations.
const INSTANCES_PER_TXN: u64 = 32;

/// The size of a catalog.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) services: u64,
    /// Number of instances of each service.
    pub(crate) instances: u64,
    pub(crate) nodes: u64,
}

/// Returns the name of a service that [`fill`] creates.
pub(crate) fn service(number: u64) -> String {
    format!("svc-{number}")
}

/// Returns the id of an instance.
pub(crate) fn instance(number: u64) -> String {
    format!("i-{number}")
}

// The bodies are written as text. `serde_json::Value` would take a fifth as much processor time as
// the server, with which the client shares the machine.

/// Returns the JSON of an instance and of its check, which is passing.
fn rows(node: &str, service: &str, number: u64) -> (String, String) {
    let id = instance(number);
    let row = format!(
        "{{\"ID\":\"{id}\",\"Service\":\"{service}\",\"Address\":\"10.0.0.1\",\"Port\":8080,\
         \"Tags\":[\"bench\",\"v1\"],\"Meta\":{{\"zone\":\"a\",\"version\":\"1.2.3\"}}}}"
    );
    let check = format!(
        "{{\"Node\":\"{node}\",\"CheckID\":\"service:{id}\",\"Name\":\"bench\",\
         \"Status\":\"passing\",\"ServiceID\":\"{id}\"}}"
    );
    (row, check)
}

/// Returns the body of a request that registers an instance.
pub(crate) fn registration(node: &str, service: &str, number: u64) -> String {
    let (row, check) = rows(node, service, number);
    format!(r#"{{"Node":"{node}","Address":"10.0.0.1","Service":{row},"Check":{check}}}"#)
}

/// Registers as many nodes, services and instances as `size` says. The instances are spread over
/// the nodes.
pub(crate) async fn fill(target: &Target, size: Size) -> Result<(), String> {
    let mut all = JoinSet::new();
    for filler in 0..FILLERS {
        let mut http = Http::open(target).await.map_err(|cause| cause.to_string())?;
        all.spawn(async move {
            for node in (filler..size.nodes).step_by(FILLERS as usize) {
                let body = json!({"Node": node_name(node), "Address": "10.0.0.1"}).to_string();
                asked(&mut http, "PUT", "/v1/catalog/register", body.as_bytes()).await?;
            }
            Ok::<_, String>(http)
        });
    }
    // The nodes must exist before their instances.
    let mut clients = Vec::new();
    while let Some(ended) = all.join_next().await {
        clients.push(ended.map_err(|cause| cause.to_string())??);
    }
    let total = size.services * size.instances;
    let step = INSTANCES_PER_TXN * clients.len() as u64;
    let mut all = JoinSet::new();
    for (mut http, first) in clients.into_iter().zip((0..).step_by(INSTANCES_PER_TXN as usize)) {
        all.spawn(async move {
            for start in (first..total).step_by(step as usize) {
                let numbers = start..total.min(start + INSTANCES_PER_TXN);
                let ops: Vec<String> = numbers.flat_map(|number| set(size, number)).collect();
                let body = format!("[{}]", ops.join(","));
                asked(&mut http, "PUT", "/v1/txn", body.as_bytes()).await?;
            }
            Ok::<_, String>(())
        });
    }
    while let Some(ended) = all.join_next().await {
        ended.map_err(|cause| cause.to_string())??;
    }
    Ok(())
}

/// Returns the name of a node that [`fill`] creates.
pub(crate) fn node_name(number: u64) -> String {
    format!("node-{number}")
}

/// Returns the operations that create an instance and its check.
fn set(size: Size, number: u64) -> [String; 2] {
    let node = node_name(number % size.nodes);
    let (row, check) = rows(&node, &service(number / size.instances), number);
    [
        format!(r#"{{"Service":{{"Verb":"set","Node":"{node}","Service":{row}}}}}"#),
        format!(r#"{{"Check":{{"Verb":"set","Check":{check}}}}}"#),
    ]
}
