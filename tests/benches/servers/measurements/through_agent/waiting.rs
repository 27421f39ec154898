//! The times until a new cluster works, an agent has joined or left, and a lock has changed hands.

use std::time::Duration;

use serde_json::Value;
use support::child::Processes;
use tokio::time::{Instant, sleep};

use super::site::{Commands, text};
use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::measurements::dns::Resolver;
use crate::programs::agents;
use crate::programs::cluster::{Cluster, PATIENCE};
use crate::table::{Figures, Table};

/// Pause between two attempts.
const LOOK: Duration = Duration::from_millis(10);

pub(super) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let dir = bench.dir.join("waiting");
    let mut add = |what: &str, time: Duration| {
        let figures = Figures { p50_us: Some(time.as_secs_f64() * 1e6), ..Figures::default() };
        table.add(what.to_owned(), bench.program.kind, figures);
    };

    let began = Instant::now();
    let servers = Cluster::start(bench.program, 1, &dir).await?;
    let mut http = Http::connect(servers.address(0)).await.map_err(text)?;
    until(async || asked(&mut http, "PUT", "/v1/kv/first", b"").await.is_ok()).await?;
    add("start of a server to its first write", began.elapsed());

    let mut resolver = Resolver::connect(servers.dns_address(0)).await.map_err(text)?;
    let (began, mut agent) = (Instant::now(), Processes::default());
    agent.push(agents::spawn(bench.program, &servers, 0, &dir, &Value::Null)?);
    until(async || resolver.count(agents::SERVICE).await.is_ok_and(|records| records > 0)).await?;
    add("start of an agent to its service in DNS", began.elapsed());

    let commands = Commands { program: bench.program.path.clone(), dir };
    add("handover of a lock between two commands", handover(&commands).await?);

    let began = Instant::now();
    commands.run("leave").await?;
    add("leave", began.elapsed());

    drop(agent);
    servers.stop();
    Ok(())
}

/// Returns the time from the end of one holder's program to the start of the next one's.
async fn handover(commands: &Commands) -> Result<Duration, String> {
    const HOLDER: &str = "date +%s%N >> times; sleep 1; date +%s%N >> times";
    let hold = || commands.run_with(vec!["lock", "handover", HOLDER]);
    tokio::try_join!(hold(), hold())?;

    let times = std::fs::read_to_string(commands.dir.join("times")).map_err(text)?;
    match times.lines().filter_map(|line| line.parse().ok()).collect::<Vec<u64>>()[..] {
        [_, ended, began, _] => Ok(Duration::from_nanos(began.saturating_sub(ended))),
        _ => Err(format!("the holders of the lock have written {times:?}")),
    }
}

async fn until(mut holds: impl AsyncFnMut() -> bool) -> Result<(), String> {
    let end = Instant::now() + PATIENCE;
    while !holds().await {
        if Instant::now() > end {
            return Err("the cluster does not become ready".to_owned());
        }
        sleep(LOOK).await;
    }
    Ok(())
}
