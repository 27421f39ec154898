//! `/v1/appconfig`: the configuration centre.

mod access;
mod files;
mod origins;
mod push;
mod search;

use serde_json::Value;
use support::appconfig::AppClient;
use support::{Muster, Network};

/// An agent with `-dev`.
struct Centre {
    agent: Muster,
    _dir: tempfile::TempDir,
}

/// Starts an agent with these settings in HCL. The client sends `token`.
fn start_with(settings: &str, token: &str) -> (Centre, AppClient) {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("agent.hcl");
    std::fs::write(&file, format!("node_name = \"n1\"\n{settings}")).expect("written");
    let file = format!("-config-file={}", file.display());
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[&file]);
    agent.wait_for_leader();
    let api = AppClient::of(&agent).with("X-Consul-Token", token);
    api.wait_until_ready();
    (Centre { agent, _dir: dir }, api)
}

fn start() -> (Centre, AppClient) {
    start_with("", "")
}

/// Returns one field of each object in a list, separated by spaces.
fn column(list: &Value, field: &str) -> String {
    let text =
        |row: &Value| row[field].as_str().map_or_else(|| row[field].to_string(), str::to_owned);
    list.as_array().expect("a list").iter().map(text).collect::<Vec<_>>().join(" ")
}
