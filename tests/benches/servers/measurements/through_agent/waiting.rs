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

/// Returns the median time from the end of one holder's program to the start of the next one's.
async fn handover(commands: &Commands) -> Result<Duration, String> {
    const HOLDER: &str = "date +%s%N >> times; sleep 0.3; date +%s%N >> times";
    const ROUNDS: usize = 5;
    let hold = || commands.run_with(vec!["lock", "-shell=false", "handover", "sh", "-c", HOLDER]);
    let file = commands.dir.join("times");

    let mut gaps = Vec::new();
    for _ in 0..ROUNDS {
        std::fs::write(&file, "").map_err(text)?;
        tokio::try_join!(hold(), hold(), hold(), hold())?;

        let times = std::fs::read_to_string(&file).map_err(text)?;
        let times: Vec<u64> = times.lines().skip(1).filter_map(|line| line.parse().ok()).collect();
        gaps.extend(times.as_chunks().0.iter().map(|[ended, began]| began.saturating_sub(*ended)));
    }

    gaps.sort_unstable();
    let median = gaps.get(gaps.len() / 2).ok_or("the holders of the lock have written no times")?;
    Ok(Duration::from_nanos(*median))
}

pub(super) async fn until(mut holds: impl AsyncFnMut() -> bool) -> Result<(), String> {
    let end = Instant::now() + PATIENCE;
    while !holds().await {
        if Instant::now() > end {
            return Err("the cluster does not become ready".to_owned());
        }
        sleep(LOOK).await;
    }
    Ok(())
}
