//! Measures the processor time that an agent needs for many health checks.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Bench;
use crate::programs::cluster::{Cluster, Extra};
use crate::programs::program::Kind;
use crate::table::{Figures, Table};

/// Number of checks. Each opens a TCP connection.
pub(crate) const CHECKS: usize = 10_000;
/// Interval of the checks.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// Time until the checks are spread over their interval.
const SETTLE: Duration = Duration::from_secs(30);
/// Duration of the measurement.
const MEASURE: Duration = Duration::from_secs(20);
/// Number of ports to which the checks connect. After a connection is closed, its local port cannot
/// connect to the same destination again for a minute. With a single destination, the system would
/// run out of local ports.
const PORTS: usize = 32;

/// Measures one agent. The bare program only opens the same connections.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (mut probed, mut accepting) = (Vec::new(), JoinSet::new());
    for _ in 0..PORTS {
        let failed = |cause: std::io::Error| cause.to_string();
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        probed.push(listener.local_addr().map_err(failed)?);
        accepting.spawn(async move { while listener.accept().await.is_ok() {} });
    }
    let check = |(number, to): (usize, &SocketAddr)| -> Value {
        let interval = format!("{}s", INTERVAL.as_secs());
        json!({"id": format!("check-{number}"), "name": "bench", "tcp": to.to_string(),
            "interval": interval, "timeout": "5s"})
    };
    let checks: Vec<Value> = probed.iter().cycle().take(CHECKS).enumerate().map(check).collect();
    let extra = Extra { settings: json!({"checks": checks}), probed, protocol: None };
    let cluster = Cluster::start_with(bench.program, 1, &bench.dir.join("checks"), extra).await?;
    sleep(SETTLE).await;
    let before = cluster.cpu();
    sleep(MEASURE).await;
    let cpu = cluster.cpu().saturating_sub(before);
    let cpu_percent = Some(cpu.as_secs_f64() / MEASURE.as_secs_f64() * 100.0);
    cluster.stop();
    let what = format!("{CHECKS} checks every {} s", INTERVAL.as_secs());
    table.add(what, bench.program.kind, Figures { cpu_percent, ..Figures::default() });
    Ok(())
}

/// Whether this kind of server has health checks, or is the baseline.
pub(crate) fn fits(kind: Kind) -> bool {
    kind.is_consul() || kind == Kind::Bare
}
