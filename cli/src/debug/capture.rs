//! Reads the data from the agent.

use std::fs::File;
use std::io::Write as _;
use std::time::Duration;

use client::{ApiClient, ResponseStream, parse};
use cmdline::{out, signals};
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::bundle::DebugBundle;
use super::{Options, go};
use crate::offline::version::pretty_json;

/// Additional time for the last interval to end, as in Consul.
const GRACE: Duration = Duration::from_secs(2);
/// Time limit of a single read.
const REQUEST_MAX: Duration = Duration::from_secs(12);
/// Maximum size of a collected stream, such as the log, in bytes.
const STREAM_BYTES_MAX: usize = 256 << 20;

/// Data that is read once. Each row has the value of `-capture` that selects the data, the file to
/// write, and the URL path at the agent. If the first value is empty, the data is read whatever
/// `-capture` says.
const ONCE: [(&str, &str, &str); 5] = [
    ("host", "host.json", "/v1/agent/host"),
    ("agent", "agent.json", "/v1/agent/self"),
    ("members", "members.json", "/v1/agent/members"),
    ("members", "gossip.json", "/v1/agent/gossip"),
    ("", "raft.json", "/v1/operator/raft/configuration"),
];

/// The value of `-capture`, the file to write, the URL path at the agent, and the query parameters.
type Stream = (&'static str, &'static str, &'static str, &'static [(&'static str, &'static str)]);

/// Data that the agent sends as endless streams, which are read until the command ends.
const STREAMS: [Stream; 2] = [
    ("logs", "consul.log", "/v1/agent/monitor", &[("loglevel", "TRACE")]),
    ("pprof", "profile.json", "/v1/agent/profile", &[]),
];

/// Collects everything. If something cannot be read, reports it and goes on with the rest.
pub(super) async fn capture(
    agent: &ApiClient,
    options: &Options,
    bundle: &DebugBundle,
    version: &str,
) -> Result<(), String> {
    let wants = |target: &str| target.is_empty() || options.targets.contains(&target);
    let deadline = Instant::now() + options.duration + GRACE;
    let collect = async {
        for (_, file, path) in ONCE.into_iter().filter(|(target, ..)| wants(target)) {
            let saved = async { bundle.write(file, &read(agent, path).await?) };
            report(file, saved.await);
        }
        let streams = STREAMS.into_iter().filter(|(target, ..)| wants(target));
        let streams = streams.map(|(_, file, path, query)| async move {
            let copied = async {
                let begun =
                    timeout_at(deadline, agent.request(Method::GET, path).query(query).stream())
                        .await;
                let response = begun.map_err(|_| "the agent did not respond in time")??;
                copy(response, bundle.file(file)?, deadline).await
            };
            report(file, copied.await);
        });
        let metrics = async {
            if wants("metrics") {
                let metrics = metrics(agent, bundle, options.interval, deadline);
                report("metrics.json", metrics.await);
            }
        };
        tokio::join!(join_all(streams), metrics);
    };
    tokio::select! {
        biased;
        listening = signals::interrupted() => {
            listening?;
            out::error("==> interrupted; saving what has been collected");
        }
        () = collect => {}
    }
    let index = json!({
        "Version": 1,
        "AgentVersion": version,
        "Interval": go(options.interval).to_string(),
        "Duration": go(options.duration + GRACE).to_string(),
        "Targets": options.targets,
    });
    bundle.write("index.json", &pretty_json(&index))
}

fn report(file: &str, saved: Result<(), String>) {
    if let Err(error) = saved {
        out::error(format!("==> {file} is missing or incomplete: {error}"));
    }
}

/// Reads JSON from the agent, and indents it.
async fn read(agent: &ApiClient, path: &str) -> Result<String, String> {
    let answer = agent.request(Method::GET, path).within(REQUEST_MAX).await?;
    let value: Value = parse(&answer.accepted()?.body)?;
    Ok(pretty_json(&value) + "\n")
}

/// Copies an endless response of the agent to a file, until the deadline.
async fn copy(
    mut response: ResponseStream,
    mut file: File,
    deadline: Instant,
) -> Result<(), String> {
    let mut size = 0;
    // After the deadline, `timeout_at` returns an error.
    while let Ok(part) = timeout_at(deadline, response.part()).await {
        let part = part.ok().flatten().ok_or("the agent ended the connection")?;
        size += part.len();
        if size > STREAM_BYTES_MAX {
            return Err(format!("it has more than {STREAM_BYTES_MAX} bytes"));
        }
        file.write_all(&part).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Reads the metrics at each interval until the deadline. Each reading is a JSON object in the
/// file.
async fn metrics(
    agent: &ApiClient,
    bundle: &DebugBundle,
    interval: Duration,
    deadline: Instant,
) -> Result<(), String> {
    let mut file = bundle.file("metrics.json")?;
    let mut next = Instant::now();
    while next <= deadline {
        sleep_until(next).await;
        let metrics = read(agent, "/v1/agent/metrics").await?;
        file.write_all(metrics.as_bytes()).map_err(|error| error.to_string())?;
        next += interval;
    }
    Ok(())
}
