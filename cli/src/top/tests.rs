//! Tests of what is shown, with responses of a small cluster.

use client::ApiError;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::facts::{ClusterFacts, DataSource};
use super::screen::{TerminalSize, draw};
use super::summary::{ClusterSummary, problems};
use super::tables::Tab;
use super::text::width;
use super::view::{KeyPress, TableSize, TableView};

fn answer(facts: &mut ClusterFacts, source: DataSource, body: &Value) {
    facts.on_answer(source, Ok(body.to_string().as_bytes()), Instant::now());
    assert_eq!(facts.errors.get(&source), None);
}

fn member(name: &str, role: &str, status: u8) -> Value {
    let tags = json!({"role": role, "dc": "dc1", "build": "1.21.4:0.1.0"});
    json!({"Name": name, "Addr": "10.0.0.1", "Tags": tags, "Status": status})
}

fn server(name: &str, status: &str, index: u64) -> Value {
    json!({"Name": name, "Healthy": true, "Status": status, "LastIndex": index,
        "LastContact": "12.5ms"})
}

fn check(service: &str, status: &str, output: &str) -> Value {
    json!({"CheckID": format!("c-{service}"), "Name": "alive", "Status": status, "Output": output,
        "ServiceID": service, "ServiceName": service, "ModifyIndex": 9})
}

/// Returns the nodes n1 and n2 with an instance of `web` each. The check of `web` on n2 has this
/// status.
fn nodes(status: &str) -> Value {
    let services = json!([{"ID": "web", "Service": "web", "ModifyIndex": 5}]);
    json!([
        {"Node": "n1", "Services": services, "Checks": [check("WEB", "passing", "")]},
        {"Node": "n2", "Services": services,
            "Checks": [check("", "passing", ""), check("web", status, "\n port\x1b[2J closed\nx")]},
    ])
}

fn facts() -> ClusterFacts {
    let mut facts = ClusterFacts::default();
    answer(
        &mut facts,
        DataSource::Agent,
        &json!({"Config": {"Datacenter": "dc1", "NodeName": "n1"}}),
    );
    let members =
        json!([member("n1", "node", 1), member("s1", "consul", 1), member("s2", "consul", 4)]);
    answer(&mut facts, DataSource::Members, &members);
    let servers = json!({"a": server("s1", "leader", 70), "b": server("s2", "voter", 40)});
    answer(&mut facts, DataSource::Servers, &json!({"FailureTolerance": 0, "Servers": servers}));
    answer(&mut facts, DataSource::Catalog, &nodes("critical"));
    answer(&mut facts, DataSource::Sessions, &Value::Null);
    let values = |name: &str, labels: &Value, count: u64, max: f64| json!({"Name": name, "Labels": labels, "Count": count, "Mean": max / 2.0, "Max": max});
    let labels = [
        json!({"method": "GET", "path": "v1_kv_"}),
        json!({"method": "PUT", "path": "v1_kv_"}),
        json!({"method": "GET", "path": "v1_health_service_"}),
    ];
    let metrics = json!({
        "Gauges": [{"Name": "muster.h1.state.locks", "Value": 3}],
        "Counters": [values("muster.http.slow", &labels[1], 2, 1.0)],
        "Samples": [
            values("consul.api.http", &labels[0], 500, 8.0),
            values("consul.api.http", &labels[1], 20, 1_500.0),
            values("consul.api.http", &labels[2], 1, 60_000.0),
        ],
    });
    answer(&mut facts, DataSource::Metrics, &metrics);
    facts
}

fn rows(facts: &ClusterFacts, tab: Tab) -> Vec<String> {
    let lines = tab.table(facts, Instant::now()).lines();
    lines.iter().skip(1).map(|cells| cells.join(" | ")).collect()
}

#[test]
fn tables_show_the_worst_first() {
    let facts = facts();
    assert_eq!(rows(&facts, Tab::Services), ["web | 2 | 1 | 0 | 1 | n2: port\\u{1b}[2J closed"]);
    let members = [
        "s2 | failed | voter | 10.0.0.1 | 0.1.0 | 30 | 12",
        "s1 | alive | leader | 10.0.0.1 | 0.1.0 | 0 | 12",
        "n1 | alive | client | 10.0.0.1 | 0.1.0 | - | -",
    ];
    assert_eq!(rows(&facts, Tab::Members), members);
    let requests = [
        "PUT /v1/kv/ | 2 | 2 | 750 | 1500",
        "GET /v1/kv/ | 50 | 0 | 4 | 8",
        "GET /v1/health/service/ | 0.1 | 0 | - | -",
    ];
    assert_eq!(rows(&facts, Tab::Requests), requests, "the last one has waited for a change");
}

#[test]
fn summary_counts_everything() {
    let facts = facts();
    let summary = ClusterSummary::new(&facts);
    let lines: Vec<String> = summary
        .lines()
        .into_iter()
        .map(|(_, parts)| parts.into_iter().map(|(text, _)| text).collect::<Vec<_>>().join(", "))
        .collect();
    let wanted = [
        "2 alive, 1 failed",
        "s1, 2 of 2 servers healthy, 0 can fail, s2 is 30 entries behind",
        "0 passing, 0 warning, 1 critical, 2 instances",
        "default is shown, other namespaces unknown",
        "0, 3 locked keys",
        "52.1/s HTTP, 0/s DNS, 2 slow",
        "unknown",
        "unknown",
    ];
    assert_eq!(lines, wanted);
    assert_eq!(summary.json()["LockedKeys"], json!(3));
}

#[tokio::test(start_paused = true)]
async fn changes_are_described() {
    let mut facts = facts();
    answer(&mut facts, DataSource::Catalog, &nodes("passing"));
    answer(
        &mut facts,
        DataSource::Members,
        &json!([member("n1", "node", 4), member("s1", "consul", 1)]),
    );
    let changes = rows(&facts, Tab::Changes);
    let wanted = [
        "1s | member s2 | failed | removed | -",
        "1s | member n1 | alive | failed | -",
        "1s | web on n2: alive | critical | passing | -",
    ];
    assert_eq!(changes[..3], wanted);
}

#[test]
fn errors_keep_the_data_and_are_named_once() {
    let mut facts = facts();
    let no_agent = || ApiError::Unreachable("no agent".to_owned());
    for source in [DataSource::Members, DataSource::Sessions] {
        facts.on_answer(source, Err(no_agent()), Instant::now());
    }
    assert_eq!(problems(&facts), ["members, sessions: no agent"]);
    assert_eq!(rows(&facts, Tab::Members).len(), 3);
    answer(&mut facts, DataSource::Members, &json!([]));
    assert_eq!(problems(&facts), ["sessions: no agent"]);
    let leader = |facts: &ClusterFacts| ClusterSummary::new(facts).lines()[1].1[0].0.clone();
    facts.on_answer(DataSource::Servers, Err(no_agent()), Instant::now());
    assert_eq!(leader(&facts), "s1");
    facts.on_answer(DataSource::Servers, Err(ApiError::NoLeader("500".to_owned())), Instant::now());
    assert_eq!(leader(&facts), "none");
}

#[test]
fn screen_fits_every_terminal() {
    let facts = facts();
    for columns in [1, 20, 80, 200] {
        for rows in [1, 8, 24, 50] {
            let (mut view, mut extent) = (TableView::default(), TableSize::default());
            for key in ['1', '2', '3', '4', '5', '6', '?'] {
                let size = TerminalSize { columns, rows, colours: false };
                view.on_key(KeyPress::Char(key), extent);
                let lines;
                (lines, extent) = draw(&facts, &view, size, Instant::now());
                assert!(lines.len() <= rows, "{columns}x{rows} {key}");
                assert!(lines.iter().all(|line| width(line) <= columns), "{lines:#?}");
                assert!(!lines.concat().contains('\x1b'));
            }
        }
    }
}
