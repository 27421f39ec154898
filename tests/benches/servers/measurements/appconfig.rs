//! Measures the configuration centre: reads and publications next to those of keys, the delivery
//! of a release, and a server with many files.

use std::ops::Range;
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::Work;
use crate::measurements::fanout::{self, Watched};
use crate::programs::cluster::{Cluster, Extra};
use crate::programs::program::Kind;
use crate::table::{Figures, Table};
use crate::{Bench, USUAL, plural};

/// Number of files of each app. This is also the number of files that are read, unless the
/// measurement is about many files.
pub(crate) const FEW_FILES: u64 = 1_000;
/// Size of the files and keys whose reads are compared, in bytes.
pub(crate) const READ_BYTES: usize = 4 << 10;
/// Number of releases of each of the many files. Each has 1 KiB, so the memory for one release in
/// KiB is also its ratio to the content.
const RELEASES: u64 = 10;
/// Number of files in one batch.
const BATCH_FILES: u64 = 250;
/// Number of clients that publish the batches.
const LOADERS: u64 = 4;
/// Time that a server gets to release memory after the files are published.
const SETTLE: Duration = Duration::from_secs(5);

fn app(file: u64) -> String {
    format!("app-{}", file / FEW_FILES)
}

/// Returns a file as `app/name`. All files are YAML, so publications include its check.
pub(crate) fn file(number: u64) -> String {
    format!("{}/{number}.yml", app(number))
}

/// Returns the key that has the size of a file.
pub(crate) fn key(number: u64) -> String {
    format!("large/{number}")
}

/// Returns a line of YAML with this many bytes that needs no escapes in JSON. It differs for each
/// file and release.
pub(crate) fn content(file: u64, release: u64, bytes: usize) -> String {
    let start = format!("value: {file}-{release}-");
    let rest = "x".repeat(bytes - start.len());
    start + &rest
}

/// Starts servers whose budget for files is large enough for every measurement.
async fn start(bench: &Bench<'_>, servers: usize) -> Result<(Cluster, Target), String> {
    start_with(bench, servers, "appconfig", Extra::default()).await
}

/// Like [`start`], in this folder and with further settings.
pub(crate) async fn start_with(
    bench: &Bench<'_>,
    servers: usize,
    folder: &str,
    extra: Extra,
) -> Result<(Cluster, Target), String> {
    let cluster =
        Cluster::start_with(bench.program, servers, &bench.dir.join(folder), extra).await?;
    let target = cluster.target().await?;
    let limits = json!({"Limits": {"AppConfigBytes": 8_u64 << 30}}).to_string();
    let (mut http, began) = (connect(&target).await?, Instant::now());
    // A new cluster accepts this only when its leader has learned the versions of all servers.
    while let Err(refusal) =
        asked(&mut http, "PUT", "/v1/namespace/default", limits.as_bytes()).await
    {
        if began.elapsed() > Duration::from_secs(30) {
            return Err(refusal);
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok((cluster, target))
}

pub(crate) async fn connect(target: &Target) -> Result<Http, String> {
    Http::open(target).await.map_err(|cause| cause.to_string())
}

/// Compares reads and publications of files with reads and writes of keys, on the same servers.
pub(crate) async fn next_to_keys(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (cluster, target) = start(bench, 1).await?;
    fill_with_rules(&mut connect(&target).await?).await?;
    let client = "X-Muster-Client: id=bench-1;app=web;labels=zone=a,canary=false\r\n";
    let described = Target { headers: client, ..target.clone() };
    let key_read = format!("{} c{USUAL}, 1 server", Work::GetLarge.name());
    let file_read = format!("get file of 4 KiB with 3 grey rules c{USUAL}, 1 server");
    bench.measure(&cluster, &target, Work::GetLarge, USUAL, &key_read, table).await?;
    let work = Work::GetFile { files: FEW_FILES };
    bench.measure(&cluster, &described, work, USUAL, &file_read, table).await?;
    table.compare(&file_read, &key_read);
    cluster.stop();

    for servers in [3, 1] {
        let (cluster, target) = start(bench, servers).await?;
        let suffix = format!("c{USUAL}, {servers} server{}", plural(servers));
        let (put, publish) = (format!("put before publish {suffix}"), format!("publish {suffix}"));
        bench.measure(&cluster, &target, Work::Put, USUAL, &put, table).await?;
        bench.measure(&cluster, &target, Work::Publish, USUAL, &publish, table).await?;
        table.compare(&publish, &put);
        cluster.stop();
    }
    Ok(())
}

/// Writes keys and files of the same size. Each file gets three rules, which all have to be
/// evaluated, because the first two never match.
async fn fill_with_rules(http: &mut Http) -> Result<(), String> {
    let conditions = [
        json!({"Labels": {"canary": ["true"]}}),
        json!({"Addresses": ["10.1.0.0/16"]}),
        json!({"Percent": 5}),
    ];
    for number in 0..FEW_FILES {
        let (file, current) = (file(number), content(number, 0, READ_BYTES));
        asked(http, "PUT", &format!("/v1/kv/{}", key(number)), current.as_bytes()).await?;
        asked(http, "PUT", &format!("/v1/appconfig/file/{file}"), current.as_bytes()).await?;
        for (release, condition) in (1..).zip(&conditions) {
            let rule =
                json!({"Match": [condition], "Content": content(number, release, READ_BYTES)});
            let path = format!("/v1/appconfig/grey/{file}");
            asked(http, "PUT", &path, rule.to_string().as_bytes()).await?;
        }
    }
    Ok(())
}

/// Measures how long a release takes to reach the streams of many clients. Redis publishes a
/// message of the same size to as many subscribers.
pub(crate) async fn push(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let kind = bench.program.kind;
    for &subscribers in &bench.options.subscribers {
        let cluster = match kind {
            Kind::Redis => Cluster::start(bench.program, 1, &bench.dir.join("appconfig")).await?,
            _ => start(bench, 1).await?.0,
        };
        let run = fanout::run(&cluster, Watched::File, subscribers).await?;
        table.add(Watched::File.name(subscribers), kind, Figures::of(&run, None));
        cluster.stop();
    }
    Ok(())
}

/// Measures the memory for many files with their history, and reads before and after they are added.
pub(crate) async fn many_files(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (cluster, target) = start(bench, 1).await?;
    let (total, empty_kib) = (bench.options.files, cluster.resident_kib());
    let [few, many] = [FEW_FILES, total].map(|files| format!("get file c{USUAL}, {files} files"));
    fill(&target, 0..FEW_FILES).await?;
    bench
        .measure(&cluster, &target, Work::GetFile { files: FEW_FILES }, USUAL, &few, table)
        .await?;

    let (began, cpu) = (Instant::now(), cluster.cpu());
    fill(&target, FEW_FILES..total).await?;
    let (took, cpu) = (began.elapsed(), cluster.cpu().saturating_sub(cpu));
    sleep(SETTLE).await;
    let (added, all) = (((total - FEW_FILES) * RELEASES) as f64, (total * RELEASES) as f64);
    let filled = Figures {
        ops_s: Some(added / took.as_secs_f64()),
        cpu_us: Some(cpu.as_secs_f64() * 1e6 / added),
        each_kib: Some(cluster.resident_kib().saturating_sub(empty_kib) as f64 / all),
        ..Figures::default()
    };
    table.add(
        format!("release of 1 KiB, {RELEASES} for each of {total} files"),
        target.kind,
        filled,
    );

    bench.measure(&cluster, &target, Work::GetFile { files: total }, USUAL, &many, table).await?;
    table.compare(&many, &few);
    cluster.stop();
    Ok(())
}

/// Publishes all releases of these files, in batches.
async fn fill(target: &Target, files: Range<u64>) -> Result<(), String> {
    let mut loaders = JoinSet::new();
    for loader in 0..LOADERS {
        let (mut http, end) = (connect(target).await?, files.end);
        let firsts =
            (files.start + loader * BATCH_FILES..end).step_by((LOADERS * BATCH_FILES) as usize);
        loaders.spawn(async move {
            for first in firsts {
                for release in 0..RELEASES {
                    let body = batch(first..end.min(first + BATCH_FILES), release);
                    asked(&mut http, "PUT", "/v1/appconfig/batch", body.as_bytes()).await?;
                }
            }
            Ok::<_, String>(())
        });
    }
    while let Some(ended) = loaders.join_next().await {
        ended.map_err(|cause| cause.to_string())??;
    }
    Ok(())
}

/// Returns the body of a request that publishes one release of each of these files.
fn batch(files: Range<u64>, release: u64) -> String {
    let files = files.map(|number| {
        let (app, content) = (app(number), content(number, release, 1 << 10));
        format!(r#"{{"App":"{app}","Name":"{number}.yml","Content":"{content}"}}"#)
    });
    format!(r#"{{"Files":[{}]}}"#, files.collect::<Vec<_>>().join(","))
}
