//! The cost of an agent's checks while their results stay the same.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::site::{Site, text};
use crate::Bench;
use crate::clients::client::asked;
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
        ("command", command_check()),
    ] {
        let own = with_checks(count, &check);
        let label = format!("agent, {count} checks");
        let mut site = Site::start_with(bench, label, 1, &json!({}), &own, table).await?;
        site.at_rest(&format!("{kind} checks at rest")).await?;
        site.stop();
    }
    Ok(())
}

/// Measures command checks on a server that holds 200 MiB of values.
pub(super) async fn in_large_agent(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    const COUNT: u64 = 200;
    let shared = with_checks(COUNT, &command_check());
    let label = format!("server with 200 MiB, {COUNT} checks");
    let mut site =
        Site::start_with(bench, label, 1, &shared, &json!({"services": []}), table).await?;

    let mut http = site.connect().await?;
    for number in 0..800 {
        asked(&mut http, "PUT", &format!("/v1/kv/large/{number}"), &vec![b'x'; 256 << 10]).await?;
    }
    site.at_rest("command checks at rest").await?;
    site.stop();
    Ok(())
}

fn command_check() -> Value {
    json!({"args": ["true"], "interval": "10s"})
}

/// Returns the settings of an agent with this many checks.
fn with_checks(count: u64, check: &Value) -> Value {
    // A check of the node would make the agent's service unhealthy until it has run.
    let service = |number| json!({"name": format!("checked-{number}"), "check": check});
    let services: Vec<Value> = (0..count).map(service).collect();
    json!({"services": services, "enable_local_script_checks": true})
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
