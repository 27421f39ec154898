//! Measures three servers that are offered many more large writes than they can commit.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::load::Run;
use crate::programs::cluster::Cluster;
use crate::table::{Figures, Table};

const SERVERS: usize = 3;
/// Bytes of a value, and the number of clients that overload the servers with such values.
const CASES: [(usize, usize); 2] = [(100_000, 1_500), (400_000, 400)];
/// Number of clients with which the servers are busy, but not overloaded.
const FEW: usize = 16;
/// Number of keys that the clients write.
const KEYS: usize = 64;
/// Pause of a client after a refusal, and between two renewals of a session.
const PAUSE: Duration = Duration::from_millis(500);

/// The status and the time of each request.
type Outcomes = Vec<(u16, Duration)>;

#[expect(clippy::print_stdout, reason = "the table has no columns for refusals and elections")]
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (kind, time) = (bench.program.kind, Duration::from_secs(5 * bench.options.secs));
    for (bytes, many) in CASES {
        let dir = bench.dir.join(format!("overload-{bytes}"));
        let cluster = Cluster::start(bench.program, SERVERS, &dir).await?;
        let renewal = format!("/v1/session/renew/{}", create_session(&cluster).await?);
        for clients in [FEW, many] {
            let (term_before, began) = (term(&cluster).await?, Instant::now());
            let (mut writers, end) = (JoinSet::new(), began + time);
            for client in 0..clients {
                let (to, path) =
                    (cluster.address(client % SERVERS), format!("/v1/kv/{}", client % KEYS));
                writers.spawn(put_until(to, path, vec![client as u8; bytes], end));
            }
            let renewals = put_until(cluster.address(0), renewal.clone(), Vec::new(), end).await;
            let writes = writers.join_all().await.concat();
            let what = format!("put of {} KB c{clients}, {SERVERS} servers", bytes / 1_000);
            table.add(what.clone(), kind, figures(&writes, began.elapsed()));
            table.add(format!("renewal during {what}"), kind, figures(&renewals, Duration::ZERO));
            let elections = term(&cluster).await? - term_before;
            let (writes, renewals) = (by_status(&writes), by_status(&renewals));
            println!("{what}: {elections} elections; writes {writes:?}, renewals {renewals:?}");
        }
        cluster.stop();
    }
    Ok(())
}

async fn create_session(cluster: &Cluster) -> Result<String, String> {
    let mut http = Http::connect(cluster.leader().await?).await.map_err(|it| it.to_string())?;
    let settings = br#"{"TTL": "1h", "NodeChecks": []}"#;
    // The server's node must be in the catalog.
    sleep(4 * PAUSE).await;
    let created = asked(&mut http, "PUT", "/v1/session/create", settings).await?;
    let created: Value = serde_json::from_slice(&created).map_err(|cause| cause.to_string())?;
    created["ID"].as_str().map(str::to_owned).ok_or_else(|| format!("no session: {created}"))
}

async fn term(cluster: &Cluster) -> Result<u64, String> {
    let standing = support::process::standing(&cluster.leader().await?.to_string());
    standing.map(|(term, _)| term).ok_or_else(|| "the leader reports no term".to_owned())
}

/// Repeats a request. A broken connection counts as status 0.
async fn put_until(to: SocketAddr, path: String, body: Vec<u8>, end: Instant) -> Outcomes {
    let (mut outcomes, mut connection) = (Vec::new(), None);
    while Instant::now() < end {
        let sent = Instant::now();
        let asking = async {
            let mut http = match connection.take() {
                Some(http) => http,
                None => Http::connect(to).await?,
            };
            let (status, _) = http.ask("PUT", &path, &body).await?;
            connection = (status == 200).then_some(http);
            Ok::<_, std::io::Error>(status)
        };
        let status = asking.await.unwrap_or(0);
        outcomes.push((status, sent.elapsed()));
        if status != 200 || body.is_empty() {
            sleep(PAUSE).await;
        }
    }
    outcomes
}

/// Returns the figures of the requests that have succeeded.
fn figures(outcomes: &Outcomes, took: Duration) -> Figures {
    let mut latencies: Vec<_> = outcomes.iter().filter(|it| it.0 == 200).map(|it| it.1).collect();
    latencies.sort_unstable();
    Figures { cpu_us: None, ..Figures::of(&Run { took, latencies, cpu: Duration::ZERO }, None) }
}

fn by_status(outcomes: &Outcomes) -> BTreeMap<u16, usize> {
    let mut counts = BTreeMap::new();
    outcomes.iter().for_each(|(status, _)| *counts.entry(*status).or_default() += 1);
    counts
}
