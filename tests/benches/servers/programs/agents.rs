//! Starts client agents. Each has a loopback address of its own, and uses the default ports.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::child::{ChildProcess, Processes};
use tokio::time::{Instant, sleep};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::programs::cluster::{Cluster, PATIENCE, connections_max};
use crate::programs::program::Program;

/// Address of the first agent. The other agents have the following addresses.
const FIRST: Ipv4Addr = Ipv4Addr::new(127, 77, 0, 1);
/// Maximum number of agents, so that all addresses begin with `127.77`.
pub(crate) const AGENTS_MAX: u32 = 65_000;
/// Pause between the starts of two agents, so that the machine is not overloaded.
const START_PAUSE: Duration = Duration::from_millis(50);
/// Number of agents after which the load of the machine is measured again.
const LOAD_EVERY: u32 = 50;
/// Duration of this measurement.
const LOAD_TIME: Duration = Duration::from_secs(1);
/// Maximum share of the processors that the agents may use. Agents that wait for a processor suspect
/// each other, which causes even more work, until the machine hardly responds.
const LOAD_MAX: f64 = 0.6;
/// Pause between two checks of whether all agents have registered their service.
const LOOK: Duration = Duration::from_millis(200);
/// Name of the service of which each agent has one instance.
pub(crate) const SERVICE: &str = "on-each-agent";

/// Returns the address at which an agent serves HTTP.
pub(crate) fn address(number: u32) -> SocketAddr {
    (Ipv4Addr::from_bits(FIRST.to_bits() + number), 8_500).into()
}

/// Starts agents that join these servers. Returns when the catalog has a healthy instance on each.
pub(crate) async fn start(
    program: &Program,
    servers: &Cluster,
    count: u32,
    dir: &Path,
) -> Result<Processes, String> {
    let mut agents = Processes::default();
    for number in 0..count {
        agents.push(spawn(program, servers, number, dir, &Value::Null)?);
        sleep(START_PAUSE).await;
        if number % LOAD_EVERY == LOAD_EVERY - 1 && is_overloaded(&agents).await {
            return Err(format!("this machine is too small for more than {} agents", number + 1));
        }
    }
    until_healthy(servers, count).await?;
    Ok(agents)
}

/// Starts one agent with further settings, and does not wait for it.
pub(crate) fn spawn(
    program: &Program,
    servers: &Cluster,
    number: u32,
    dir: &Path,
    further: &Value,
) -> Result<ChildProcess, String> {
    let (dir, ip) = (dir.join(format!("agent-{number}")), address(number).ip());
    let mut settings = json!({
        "node_name": format!("a{number}"),
        "retry_join": servers.gossip_addresses(),
        "log_level": "WARN",
        "limits": {"http_max_conns_per_client": connections_max()},
        "service": {"name": SERVICE, "port": 80},
    });
    for (name, value) in further.as_object().into_iter().flatten() {
        settings[name] = value.clone();
    }

    program
        .agent(&dir, &ip.to_string(), settings)
        .and_then(|agent| agent.spawn())
        .map_err(|cause| format!("cannot start agent {number}: {cause}"))
}

async fn is_overloaded(agents: &Processes) -> bool {
    let (before, began) = (agents.cpu(), Instant::now());
    sleep(LOAD_TIME).await;
    let busy = agents.cpu().saturating_sub(before).div_duration_f64(began.elapsed());
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    busy > LOAD_MAX * processors as f64
}

/// Waits until the catalog has healthy instances on exactly this number of agents.
pub(crate) async fn until_healthy(servers: &Cluster, count: u32) -> Result<(), String> {
    let mut http = Http::connect(servers.leader().await?).await.map_err(|e| e.to_string())?;
    let (path, end) = (format!("/v1/health/service/{SERVICE}?passing"), Instant::now() + PATIENCE);
    loop {
        let body = asked(&mut http, "GET", &path, b"").await?;
        let healthy: Vec<Value> = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
        if healthy.len() == count as usize {
            return Ok(());
        }
        if Instant::now() > end {
            return Err(format!("{} agents are healthy, and not {count}", healthy.len()));
        }
        sleep(LOOK).await;
    }
}
