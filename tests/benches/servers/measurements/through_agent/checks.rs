//! The cost of an agent's checks while their results stay the same.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::site::{Site, text};
use crate::Bench;
use crate::table::Table;

pub(super) async fn run(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(text)?;
    let address = listener.local_addr().map_err(text)?;
    let mut answering = JoinSet::new();
    answering.spawn(answer_probes(listener));

    for (kind, check) in [
        ("TTL", json!({"ttl": "1h", "status": "passing"})),
        ("HTTP", json!({"http": format!("http://{address}/"), "interval": "10s"})),
        ("TCP", json!({"tcp": address, "interval": "10s"})),
        ("command", json!({"args": ["true"], "interval": "10s"})),
    ] {
        // A check of the node would make the agent's service unhealthy until it has run.
        let service = |number| json!({"name": format!("checked-{number}"), "check": check});
        let services: Vec<Value> = (0..count).map(service).collect();
        let own = json!({"services": services, "enable_local_script_checks": true});

        let label = format!("agent, {count} checks");
        let mut site = Site::start_with(bench, label, 1, &json!({}), &own, table).await?;
        site.at_rest(&format!("{kind} checks at rest")).await?;
        site.stop();
    }
    Ok(())
}

async fn answer_probes(listener: TcpListener) {
    const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    let mut request = [0; 1024];
    while let Ok((mut stream, _)) = listener.accept().await {
        // A TCP check sends nothing.
        if stream.read(&mut request).await.is_ok_and(|length| length > 0) {
            // A probe that has given up needs no response.
            let _ = stream.write_all(RESPONSE).await;
        }
    }
}
