//! Measures a cluster that gets no requests, and how soon it notices that an agent was killed.

use std::time::Duration;

use support::child::Processes;
use tokio::time::{Instant, sleep};

use crate::Bench;
use crate::programs::agents;
use crate::programs::cluster::Cluster;
use crate::table::{Figures, Table};

/// Number of servers.
const SERVERS: u32 = 3;
/// Time for the work that follows the start of a cluster.
const SETTLE: Duration = Duration::from_secs(15);
/// Duration of the measurement.
const MEASURE: Duration = Duration::from_secs(30);

/// Measures the average processor time and memory of a server, and of a client agent. Also measures
/// a single server without agents, which has no heartbeats to send.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let single = Cluster::start(bench.program, 1, &bench.dir.join("idle-single")).await?;
    let (dir, count, kind) = (bench.dir.join("idle"), bench.options.agents, bench.program.kind);
    let servers = Cluster::start(bench.program, SERVERS as usize, &dir).await?;
    let mut clients = agents::start(bench.program, &servers, count, &dir).await?;
    sleep(SETTLE).await;
    let before = [servers.cpu(), clients.cpu(), single.cpu()];
    let usage = servers.begin_usage();
    sleep(MEASURE).await;
    let usage = servers.usage_since(&usage);
    let each = |processes: &Processes, before: Duration, count: u32| {
        let share = processes.cpu().saturating_sub(before).div_duration_f64(MEASURE);
        Figures {
            cpu_percent: Some(share * 100.0 / f64::from(count)),
            each_kib: Some(processes.resident_kib() as f64 / f64::from(count)),
            ..Figures::default()
        }
    };
    let server = each(servers.processes(), before[0], SERVERS);
    table.add(format!("idle server, 3 servers, {count} agents"), kind, server);
    table.add(format!("idle agent, {count} agents"), kind, each(&clients, before[1], count));
    table.add("idle server, 1 server".to_owned(), kind, each(single.processes(), before[2], 1));
    single.stop();

    let leader = servers.leader_number().await?;
    let of_followers = usage.iter().enumerate().filter(|(n, _)| *n != leader);
    let cpu: Duration = of_followers.filter_map(|(_, usage)| Some((*usage)?.cpu)).sum();
    let cpu_percent = Some(cpu.div_duration_f64(MEASURE) * 100.0 / f64::from(SERVERS - 1));
    let follower = Figures { cpu_percent, ..Figures::default() };
    table.add(format!("idle follower, {count} agents"), kind, follower);

    agents::until_healthy(&servers, count).await?;
    let killed = Instant::now();
    clients.kill_last();
    agents::until_healthy(&servers, count - 1).await?;
    let noticed =
        Figures { p50_us: Some(killed.elapsed().as_secs_f64() * 1e6), ..Figures::default() };
    table.add(format!("killed agent is unhealthy, {count} agents"), kind, noticed);
    drop(clients);
    servers.stop();
    Ok(())
}
