//! The adapter for Apollo. The requests are those of apollo-java and of its client of the open API.

mod access;
mod clients;
mod open_api;
mod servers;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use support::{Muster, eventually};

use crate::harness::PortClient;

const PORTS: &str = "ports { apollo = 8080 }\n";

fn apollo(agent: &Muster) -> PortClient {
    PortClient::of(agent, 8080)
}

fn escaped(value: &Value) -> String {
    utf8_percent_encode(&value.to_string(), NON_ALPHANUMERIC).to_string()
}

/// Returns the path of a poll of the app `shop` for these namespaces, each with the client's id.
fn poll_path(namespaces: &[(&str, i64)]) -> String {
    let entry = |(name, id): &(&str, i64)| json!({"namespaceName": name, "notificationId": id});
    let entries = escaped(&namespaces.iter().map(entry).collect());
    format!("/notifications/v2?cluster=default&appId=shop&ip=10.0.0.5&notifications={entries}")
}

/// Returns the id that a poll for one namespace gets.
#[track_caller]
fn notified(client: &PortClient, namespace: &str, known: i64) -> i64 {
    let answer = client.ok("GET", &poll_path(&[(namespace, known)]), "").json();
    answer[0]["notificationId"].as_i64().expect("an id")
}

/// Returns the values for a path below `/configs/`, or else the status.
fn values(client: &PortClient, path: &str) -> Value {
    match client.get(&format!("/configs/{path}")) {
        answer if answer.status == 200 => answer.json()["configurations"].clone(),
        answer => answer.status.into(),
    }
}

#[track_caller]
fn wait_for_values(client: &PortClient, path: &str, wanted: &Value) {
    eventually(path, || match values(client, path) {
        found if found == *wanted => Ok(()),
        found => Err(found.to_string()),
    });
}
