//! Measures how long a change takes to reach the file of a template, and what idle templates cost.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::load::{self, Run};
use crate::programs::cluster::{Cluster, Extra, PATIENCE};
use crate::table::{Figures, Table};

/// Number of instances that the first template lists.
const INSTANCES: u16 = 1_000;
/// Number of changes to measure.
const CHANGES: u16 = 10;
/// The template's `wait`.
const WAIT: Duration = Duration::from_millis(200);
/// Time after the registration of all instances, in which the agent's cache stops limiting its traffic.
const QUIET: Duration = Duration::from_secs(25);
/// Time from a new file to the next change.
const CHANGE_GAP: Duration = Duration::from_millis(100);
/// Pause between two looks at a file.
const LOOK: Duration = Duration::from_millis(1);

/// Number of idle templates. Each reads a service and a key of its own.
const IDLE_TEMPLATES: usize = 200;
/// Time for the work that follows the start.
const SETTLE: Duration = Duration::from_secs(5);
/// Duration of the idle measurement. Each blocking read is renewed once in this time.
const MEASURE: Duration = Duration::from_secs(150);

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    change(bench, table).await?;
    idle(bench, table).await
}

async fn start(bench: &Bench<'_>, dir: &Path, templates: Vec<Value>) -> Result<Cluster, String> {
    let extra = Extra { settings: json!({"template": templates}), ..Extra::default() };
    Cluster::start_with(bench.program, 1, dir, extra).await
}

async fn change(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let dir = bench.dir.join("template");
    let file = dir.join("upstreams.conf");
    let template = json!({
        "contents": "{{ range service `web` }}server {{ .Address }}:{{ .Port }};\n{{ end }}",
        "destination": file,
        "wait": format!("{}ms", WAIT.as_millis()),
    });
    let cluster = start(bench, &dir, vec![template]).await?;
    let mut http =
        Http::connect(cluster.leader().await?).await.map_err(|cause| cause.to_string())?;
    for number in 0..INSTANCES {
        register(&mut http, number, 10_000 + number).await?;
    }
    until_file(&file, &format!(":{};", 10_000 + INSTANCES - 1)).await?;
    sleep(QUIET).await;
    let (sync_us, before) = (load::fdatasync_us(&dir)?, cluster.cpu());
    let mut latencies = Vec::new();
    for number in 0..CHANGES {
        sleep(CHANGE_GAP).await;
        let sent = Instant::now();
        register(&mut http, number, 20_000 + number).await?;
        // Looking earlier would only take processor time from the agent.
        sleep(WAIT.saturating_sub(sent.elapsed())).await;
        until_file(&file, &format!(":{};", 20_000 + number)).await?;
        latencies.push(sent.elapsed().saturating_sub(WAIT));
    }
    let cpu = cluster.cpu().saturating_sub(before);
    cluster.stop();
    latencies.sort_unstable();
    let figures = Figures::of(&Run { took: Duration::ZERO, latencies, cpu }, Some(sync_us));
    table.add(
        format!("1 of {INSTANCES} instances to a file, beyond wait"),
        bench.program.kind,
        figures,
    );
    Ok(())
}

async fn register(http: &mut Http, number: u16, port: u16) -> Result<(), String> {
    let address = format!("10.0.{}.{}", number / 250, number % 250 + 1);
    let body = json!({
        "Node": format!("n{number}"),
        "Address": address,
        "Service": {"Service": "web", "Port": port},
        "Check": {"Name": "alive", "ServiceID": "web", "Status": "passing"},
    });
    asked(http, "PUT", "/v1/catalog/register", body.to_string().as_bytes()).await.map(|_| ())
}

async fn until_file(file: &Path, wanted: &str) -> Result<(), String> {
    let end = Instant::now() + PATIENCE;
    while !fs::read_to_string(file).is_ok_and(|text| text.contains(wanted)) {
        if Instant::now() > end {
            return Err(format!("{} does not contain {wanted}", file.display()));
        }
        sleep(LOOK).await;
    }
    Ok(())
}

/// Measures a single server with idle templates, and at the same time one without.
async fn idle(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let dir = bench.dir.join("idle-templates");
    let file = |number: usize| dir.join(format!("{number}.conf"));
    let template = |number: usize| {
        let contents = "{{ service `appN` | len }} {{ keyOrDefault `app/N` `rendered` }}";
        json!({"contents": contents.replace('N', &number.to_string()), "destination": file(number)})
    };
    let with = start(bench, &dir, (0..IDLE_TEMPLATES).map(template).collect()).await?;
    let without = start(bench, &bench.dir.join("no-templates"), Vec::new()).await?;
    for number in 0..IDLE_TEMPLATES {
        until_file(&file(number), "rendered").await?;
    }
    sleep(SETTLE).await;
    let before = [with.cpu(), without.cpu()];
    sleep(MEASURE).await;
    let percent = |cluster: &Cluster, before| {
        cluster.cpu().saturating_sub(before).div_duration_f64(MEASURE) * 100.0
    };
    let added_kib = with.resident_kib().saturating_sub(without.resident_kib());
    let figures = Figures {
        cpu_percent: Some((percent(&with, before[0]) - percent(&without, before[1])).max(0.0)),
        each_kib: Some(added_kib as f64 / IDLE_TEMPLATES as f64),
        ..Figures::default()
    };
    table.add(
        format!("{IDLE_TEMPLATES} idle templates, beyond an idle server"),
        bench.program.kind,
        figures,
    );
    with.stop();
    without.stop();
    Ok(())
}
