//! Measures one server with many keys: loading time, memory, and the time of a restart.

use std::path::Path;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::clients::client::{BULK_KEYS, Client, VALUE_BYTES};
use crate::clients::target::Target;
use crate::load::Work;
use crate::programs::cluster::{Cluster, PATIENCE};
use crate::programs::program::Program;

/// Number of clients that write the keys, with transactions.
const LOADERS: u64 = 4;
/// Time that a server gets to release memory after the keys are written.
const SETTLE: Duration = Duration::from_secs(5);

/// Measures one server of each kind: writes the keys, measures the server's memory, kills the
/// server and starts it again.
pub(crate) async fn run(programs: &[Program], keys: u64, place: &Path) -> Result<(), String> {
    let groups = keys.div_ceil(BULK_KEYS);
    let keys = groups * BULK_KEYS;
    println!("{keys} keys of {} bytes on one server\n", VALUE_BYTES);
    println!("| server | load s | keys/s | memory MiB | kill to first read s | memory MiB |");
    println!("|---|---|---|---|---|---|");
    // Skip Redis and the bare server: Redis stores nothing on disk here, and the bare server has no
    // data.
    for program in programs.iter().filter(|program| program.kind.is_cluster()) {
        let kind = program.kind;
        let mut cluster = Cluster::start(program, 1, &place.join(kind.name())).await?;
        let target = cluster.target().await?;
        let began = Instant::now();
        let mut loaders = JoinSet::new();
        for loader in 0..LOADERS {
            let mut client = Client::connect(&target, loader).await?;
            loaders.spawn(async move {
                for group in (loader..groups).step_by(usize::try_from(LOADERS).unwrap_or(1)) {
                    client.bulk(group).await?;
                }
                Ok::<_, String>(())
            });
        }
        while let Some(ended) = loaders.join_next().await {
            ended.map_err(|cause| cause.to_string())??;
        }
        let load_s = began.elapsed().as_secs_f64();
        tokio::time::sleep(SETTLE).await;
        let full = cluster.resident_kib() / 1_024;

        let killed = Instant::now();
        cluster.crash()?;
        while !answers(&target, keys - 1).await {
            if killed.elapsed() > PATIENCE {
                return Err(format!("{} does not answer after its start", kind.name()));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let start_s = killed.elapsed().as_secs_f64();
        tokio::time::sleep(SETTLE).await;
        println!(
            "| {} | {load_s:.1} | {:.0} | {full} | {start_s:.2} | {} |",
            kind.name(),
            keys as f64 / load_s,
            cluster.resident_kib() / 1_024,
        );
        cluster.stop();
    }
    Ok(())
}

async fn answers(target: &Target, key: u64) -> bool {
    match Client::connect(target, 0).await {
        Ok(mut client) => client.get(Work::GetDefault, key).await.unwrap_or(false),
        Err(_) => false,
    }
}
