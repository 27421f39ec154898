//! Outages of the servers together with a second circumstance, as clients of all protocols see them.

mod consul;
mod departed;
mod permissions;
mod queries;
mod restarts;
pub(crate) mod servers;

use serde_json::json;
use support::appconfig::AppClient;
use support::{Muster, PATIENCE, eventually, http};

use crate::harness::{ServerAndClient, admin};

const WRITER: &str = r#"service "web" { policy = "write" } node_prefix "" { policy = "read" }"#;
const WEB: &str = "/v1/health/service/web?passing";

/// Parameter for an instance of Nacos that needs no heartbeats during a test.
const LASTING: &str =
    "metadata=preserved.heart.beat.timeout=600000,preserved.ip.delete.timeout=600000";

/// Waits until `look` returns `wanted`.
#[track_caller]
fn until(wanted: &str, mut look: impl FnMut() -> String) {
    eventually(wanted, || match look() {
        found if found == wanted => Ok(()),
        found => Err(found),
    });
}

/// Returns the body of a successful read, or else its status.
fn text(api: &AppClient, path: &str) -> String {
    let answer = api.get(path);
    if answer.status == 200 { answer.text() } else { answer.status.to_string() }
}

#[track_caller]
fn put(api: &AppClient, path: &str, body: &str) {
    let answer = api.send("PUT", path, body);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
}

/// Registers the healthy instance `webN` with the address `127.0.0.N`.
#[track_caller]
fn register(api: &AppClient, n: u8) {
    let service = json!({"ID": format!("web{n}"), "Name": "web", "Address": format!("127.0.0.{n}"),
        "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}});
    put(api, "/v1/agent/service/register", &service.to_string());
}

/// Returns the addresses of the instances in an answer, or else its status.
fn found(api: &AppClient, path: &str) -> String {
    let answer = api.get(path);
    if answer.status != 200 {
        return answer.status.to_string();
    }
    let rows = answer.json();
    let rows = rows.get("Nodes").unwrap_or(&rows).as_array().into_iter().flatten();
    rows.filter_map(|row| row["Service"]["Address"].as_str()).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn until_mode(agent: &Muster, mode: &str) {
    until(mode, || admin(agent).get("/v1/agent/members").header("X-Muster-Discovery").into());
}

/// Stops an agent with SIGTERM, starts it, and waits until it responds.
fn restart(agent: &mut Muster) {
    agent.signal(libc::SIGTERM);
    agent.wait(PATIENCE);
    agent.start();
    eventually("a response", || http(&agent.address(), "GET", "/", b""));
}

/// Whether a file of an agent contains a text.
pub(crate) fn is_stored(agents: &ServerAndClient, file: &str, text: &str) -> bool {
    let stored = std::fs::read(agents.dir.path().join(file)).unwrap_or_default();
    String::from_utf8_lossy(&stored).contains(text)
}

#[track_caller]
pub(crate) fn until_stored(agents: &ServerAndClient, file: &str, text: &str) {
    eventually(file, || is_stored(agents, file, text).then_some(()).ok_or(format!("no {text}")));
}
