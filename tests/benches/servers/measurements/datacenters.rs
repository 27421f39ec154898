//! Compares reads of keys in another datacenter with reads in the local one.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::Bench;
use crate::clients::client::Client;
use crate::clients::target::Target;
use crate::load::{self, Work};
use crate::programs::agents;
use crate::programs::cluster::{Cluster, Extra, PATIENCE};
use crate::table::Table;

/// Name of the other datacenter.
pub(crate) const OTHER: &str = "dc2";
/// Numbers of clients.
const CLIENTS: [usize; 2] = [1, 16];
/// Pause between two checks of whether the other datacenter can be reached.
const LOOK: Duration = Duration::from_millis(100);

/// Measures two datacenters with one server each. The clients first ask a client agent, as
/// applications do, and then the server directly.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (program, dir) = (bench.program, bench.dir.join("local"));
    let local = Cluster::start(program, 1, &dir).await?;
    let settings = json!({"datacenter": OTHER, "retry_join_wan": [local.wan_address(0)]});
    let extra = Extra { settings, ..Extra::default() };
    let other = Cluster::start_with(program, 1, &bench.dir.join(OTHER), extra).await?;
    let agent = agents::start(program, &local, 1, &dir).await?;
    load::fill(&local.target().await?).await?;
    load::fill(&other.target().await?).await?;
    let at_agent = Target::new(program.kind, agents::address(0));
    until_reachable(&at_agent).await?;

    for (place, target) in [("an agent", at_agent), ("a server", local.target().await?)] {
        for clients in CLIENTS {
            let what = |work: Work| format!("{} c{clients}, at {place}", work.name());
            for work in [Work::GetDefault, Work::GetElsewhere] {
                let cpu = || local.cpu() + other.cpu() + agent.cpu();
                bench.measure_all(cpu, &target, work, clients, &what(work), table).await?;
            }
            table.compare(&what(Work::GetElsewhere), &what(Work::GetDefault));
        }
    }
    drop(agent);
    local.stop();
    other.stop();
    Ok(())
}

async fn until_reachable(target: &Target) -> Result<(), String> {
    let (mut client, end) = (Client::connect(target, 0).await?, Instant::now() + PATIENCE);
    loop {
        match client.step(Work::GetElsewhere).await {
            Err(_) if Instant::now() < end => sleep(LOOK).await,
            done => return done,
        }
    }
}
