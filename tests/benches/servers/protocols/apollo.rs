//! Measures the adapter for Apollo: reads next to those of keys, and the delivery of a release.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::{self, Run, Stepper, Work};
use crate::measurements::appconfig::{self, FEW_FILES, READ_BYTES, connect};
use crate::measurements::fanout::{self, CHANGES, Heard, PARK_EACH, Watched};
use crate::programs::cluster::{Cluster, Extra};
use crate::programs::program::Kind;
use crate::table::{Figures, Table};
use crate::{Bench, USUAL};

/// Number of properties of a file that is read.
const PROPERTIES: usize = 64;

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let kind = bench.program.kind;
    if kind == Kind::Muster {
        next_to_keys(bench, table).await?;
    }
    for &count in &bench.options.subscribers {
        let run = if kind == Kind::Redis {
            let cluster = Cluster::start(bench.program, 1, &bench.dir.join("apollo")).await?;
            let run = fanout::run(&cluster, Watched::File, count).await?;
            cluster.stop();
            run
        } else {
            notify(bench, count).await?
        };
        table.add(format!("release to {count} polls of Apollo"), kind, Figures::of(&run, None));
    }
    Ok(())
}

/// Returns the server, a client of its own API, and the target for Apollo's clients.
async fn start(bench: &Bench<'_>) -> Result<(Cluster, Http, Target), String> {
    let extra = Extra { protocol: Some("apollo"), ..Extra::default() };
    let (cluster, target) = appconfig::start_with(bench, 1, "apollo", extra).await?;
    let apollo = Target::new(target.kind, cluster.protocol_address().await?);
    Ok((cluster, connect(&target).await?, apollo))
}

/// Reads the namespaces of all apps in turn.
struct Reader {
    http: Http,
    next: u64,
}

impl Stepper for Reader {
    async fn step(&mut self) -> Result<(), String> {
        self.next = (self.next + 1) % FEW_FILES;
        let path = format!("/configs/app-{}/default/application?ip=10.0.0.5", self.next);
        asked(&mut self.http, "GET", &path, b"").await.map(drop)
    }
}

async fn next_to_keys(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (cluster, mut http, apollo) = start(bench).await?;
    for number in 0..FEW_FILES {
        let digits = READ_BYTES / PROPERTIES - "key-00=\n".len();
        let lines = (0..PROPERTIES).map(|key| format!("key-{key:02}={number:0digits$}\n"));
        let content = lines.collect::<Vec<_>>().concat();
        let file = format!("appconfig/file/app-{number}/application.properties");
        for path in [format!("kv/{}", appconfig::key(number)), file] {
            asked(&mut http, "PUT", &format!("/v1/{path}"), content.as_bytes()).await?;
        }
    }
    let key_read = format!("{} before Apollo c{USUAL}, 1 server", Work::GetLarge.name());
    bench
        .measure(&cluster, &cluster.target().await?, Work::GetLarge, USUAL, &key_read, table)
        .await?;
    // The first read of each namespace fills the agent's caches.
    let mut readers = Vec::new();
    let mut first = Reader { http: connect(&apollo).await?, next: 0 };
    for _ in 0..FEW_FILES {
        first.step().await?;
    }
    for reader in 0..USUAL as u64 {
        let next = reader * FEW_FILES / USUAL as u64;
        readers.push(Reader { http: connect(&apollo).await?, next });
    }
    let time = Duration::from_secs(bench.options.secs);
    let run = load::repeat(readers, time, || cluster.cpu()).await?;
    let file_read = format!("get namespace of Apollo of 4 KiB c{USUAL}, 1 server");
    table.add(file_read.clone(), apollo.kind, Figures::of(&run, None));
    table.compare(&file_read, &key_read);
    cluster.stop();
    Ok(())
}

/// Measures the delay of each notification, starting just before the release is sent.
async fn notify(bench: &Bench<'_>, count: usize) -> Result<Run, String> {
    let (cluster, mut http, apollo) = start(bench).await?;
    let mut publish = async |number: u64| {
        let path = "/v1/appconfig/file/shop/application.properties";
        asked(&mut http, "PUT", path, format!("a={number:0254}").as_bytes()).await
    };
    publish(0).await?;
    // One slot per client is enough, because each client has at most one response in the channel.
    let (heard, mut answers) = mpsc::channel(count);
    let mut pollers = JoinSet::new();
    for _ in 0..count {
        pollers.spawn(poll(connect(&apollo).await?, heard.clone()));
    }
    // The first poll of each client returns at once.
    fanout::all(&mut answers, count).await?;
    let park = PARK_EACH * u32::try_from(count).unwrap_or(u32::MAX);
    sleep(park).await;
    let (mut latencies, before) = (Vec::new(), cluster.cpu());
    for change in 1..=CHANGES {
        let sent = Instant::now();
        publish(change).await?;
        latencies.extend(fanout::all(&mut answers, count).await?.into_iter().map(|at| at - sent));
        sleep(park).await;
    }
    let cpu = cluster.cpu().saturating_sub(before);
    pollers.shutdown().await;
    cluster.stop();
    latencies.sort_unstable();
    Ok(Run { took: Duration::ZERO, latencies, cpu })
}

/// Sends long polls, and reports the time of each notification.
async fn poll(mut http: Http, heard: mpsc::Sender<Heard>) {
    let mut id = Value::from(-1);
    loop {
        let path = format!(
            "/notifications/v2?appId=shop&cluster=default&notifications=\
             %5B%7B%22namespaceName%22%3A%22application%22%2C%22notificationId%22%3A{id}%7D%5D"
        );
        let answer = asked(&mut http, "GET", &path, b"").await;
        let report = answer.map(|body| {
            let at = Instant::now();
            let notifications: Value = serde_json::from_slice(&body).unwrap_or_default();
            id = notifications[0]["notificationId"].clone();
            at
        });
        let has_failed = report.is_err();
        if heard.send(report).await.is_err() || has_failed {
            return;
        }
    }
}
