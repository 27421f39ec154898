//! Operations on a tree of many keys.

use std::ops::Range;

use super::site::{Site, text};
use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::table::Table;

/// Consul 1.8 allows no more operations in a transaction.
const PER_TXN: u64 = 64;

pub(super) async fn run(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let mut site = Site::start(bench, format!("agent, {count} keys"), table).await?;
    let (mut http, mut filler) = (site.connect().await?, site.connect().await?);
    fill(&mut filler, count).await?;

    site.reads(&["kv/?keys&separator=/", "kv/tree/?keys&separator=/"]).await?;
    site.reads(&["kv/tree/?keys", "kv/tree/?recurse"]).await?;
    site.measure("txn of 64 puts", async |_| write(&mut http, 0..PER_TXN).await).await?;

    // The import sends a request for each key, so a tenth of them is enough.
    let part = site.command_line().run("kv export tree/0/").await?;
    std::fs::write(site.dir.join("part.json"), part).map_err(text)?;
    site.commands(&["kv export tree/", "kv import @part.json"]).await?;
    site.commands(&["snapshot save saved.snap", "snapshot restore saved.snap"]).await?;

    let delete = async |()| asked(&mut http, "DELETE", "/v1/kv/tree/?recurse", b"").await;
    site.measure_prepared("recursive delete", async || fill(&mut filler, count).await, delete)
        .await?;
    site.stop();
    Ok(())
}

/// Writes keys with values of 99 bytes into ten folders below `tree/`.
pub(super) async fn fill(http: &mut Http, count: u64) -> Result<(), String> {
    for first in (0..count).step_by(PER_TXN as usize) {
        write(http, first..count.min(first + PER_TXN)).await?;
    }
    Ok(())
}

async fn write(http: &mut Http, numbers: Range<u64>) -> Result<(), String> {
    let value = "eHh4".repeat(33);
    let set = |number: u64| {
        let key = format!("tree/{}/{number}", number % 10);
        format!(r#"{{"KV":{{"Verb":"set","Key":"{key}","Value":"{value}"}}}}"#)
    };
    let body = format!("[{}]", numbers.map(set).collect::<Vec<_>>().join(","));
    asked(http, "PUT", "/v1/txn", body.as_bytes()).await.map(drop)
}
