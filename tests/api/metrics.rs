//! Tests that dashboards and monitoring programs made for Consul find their metrics.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use support::dns::dig;
use support::{Muster, Network, eventually};

/// Metrics that common dashboards for Consul's servers show. Columns: the name, the type, and
/// whether the requests of the test must raise the value above 0.
const SHOWN: &[(&str, &str, bool)] = &[
    ("consul_acl_ResolveToken", "summary", true),
    ("consul_acl_apply", "summary", true),
    ("consul_api_http", "summary", true),
    ("consul_autopilot_failure_tolerance", "gauge", false),
    ("consul_autopilot_healthy", "gauge", true),
    ("consul_catalog_deregister", "summary", true),
    ("consul_catalog_register", "summary", true),
    ("consul_dns_domain_query", "summary", true),
    ("consul_dns_ptr_query", "summary", true),
    ("consul_dns_stale_queries", "counter", false),
    ("consul_kvs_apply", "summary", true),
    ("consul_members_clients", "gauge", false),
    ("consul_members_servers", "gauge", true),
    ("consul_memberlist_gossip", "summary", false),
    ("consul_memberlist_health_score", "gauge", false),
    ("consul_memberlist_msg_suspect", "counter", false),
    ("consul_mesh_active_root_ca_expiry", "gauge", true),
    ("consul_mesh_active_signing_ca_expiry", "gauge", true),
    ("consul_raft_fsm_lastRestoreDuration", "gauge", true),
    ("consul_raft_leader_oldestLogAge", "gauge", true),
    ("consul_raft_thread_main_saturation", "summary", true),
    ("consul_raft_applied_index", "gauge", true),
    ("consul_raft_apply", "counter", true),
    ("consul_raft_commitTime", "summary", true),
    ("consul_raft_last_index", "gauge", true),
    ("consul_raft_leader_dispatchLog", "summary", true),
    ("consul_raft_leader_lastContact", "summary", false),
    ("consul_raft_state_candidate", "counter", false),
    ("consul_raft_state_leader", "counter", true),
    ("consul_rpc_accept_conn", "counter", false),
    ("consul_rpc_queries_blocking", "gauge", false),
    ("consul_rpc_query", "counter", true),
    ("consul_rpc_request", "counter", true),
    ("consul_rpc_request_error", "counter", false),
    ("consul_runtime_alloc_bytes", "gauge", true),
    ("consul_runtime_num_goroutines", "gauge", true),
    ("consul_runtime_sys_bytes", "gauge", true),
    ("consul_runtime_total_gc_pause_ns", "gauge", false),
    ("consul_serf_member_failed", "counter", false),
    ("consul_serf_member_flap", "counter", false),
    ("consul_serf_member_join", "counter", false),
    ("consul_serf_member_left", "counter", false),
    ("consul_server_isLeader", "gauge", true),
    ("consul_session_apply", "summary", true),
    ("consul_session_renew", "summary", true),
    ("consul_state_kv_entries", "gauge", true),
    ("consul_state_nodes", "gauge", true),
    ("consul_state_service_instances", "gauge", true),
    ("consul_state_services", "gauge", true),
    ("consul_txn_apply", "summary", true),
    ("process_cpu_seconds_total", "counter", false),
    ("process_max_fds", "gauge", true),
    ("process_open_fds", "gauge", true),
    ("process_resident_memory_bytes", "gauge", true),
    ("process_start_time_seconds", "gauge", true),
];

/// Metrics of client agents.
const SHOWN_ON_CLIENTS: [(&str, &str, bool); 2] =
    [("consul_client_rpc", "counter", true), ("consul_client_rpc_failed", "counter", false)];

/// Returns what is wrong with a metric. `text` has all metrics in Prometheus' format.
fn mistake(text: &str, (name, kind, counted): (&str, &str, bool)) -> Option<String> {
    if !text.contains(&format!("# TYPE {name} {kind}\n")) {
        return Some(format!("{name}: there is no such {kind}"));
    }
    let series = if kind == "summary" { format!("{name}_count") } else { name.to_owned() };
    let mut values = text.lines().filter_map(|line| {
        let rest = line.strip_prefix(&series)?;
        let is_this = rest.starts_with(' ') || rest.starts_with('{');
        is_this.then(|| rest.rsplit_once(' ')?.1.parse::<f64>().ok())?
    });
    let found = if counted { values.any(|value| value > 0.0) } else { values.next().is_some() };
    (!found).then(|| format!("{name}: no value"))
}

fn text(agent: &Muster) -> String {
    agent.get("/v1/agent/metrics?format=prometheus").text()
}

fn wait_for(agent: &Muster, shown: &[(&str, &str, bool)]) {
    eventually("all metrics have data", || {
        let text = text(agent);
        let mistakes: Vec<_> = shown.iter().filter_map(|one| mistake(&text, *one)).collect();
        if mistakes.is_empty() { Ok(()) } else { Err(mistakes.join("\n")) }
    });
}

#[test]
fn dashboards_for_consul_have_data() {
    const ROOT: &str = "11111111-1111-1111-1111-111111111111";
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let file = dir.path().join("acl.json");
    // Everything is allowed, so that requests need no token.
    let acl = json!({"acl": {"enabled": true, "tokens": {"initial_management": ROOT}}});
    std::fs::write(&file, acl.to_string()).expect("written");
    let file = format!("-config-file={}", file.display());
    let server = Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &file]);
    server.wait_for_leader();
    let policy = json!({"Name": "a"}).to_string();
    let path = format!("/v1/acl/policy?token={ROOT}");
    eventually("the first token exists", || match server.http("PUT", &path, &policy) {
        answer if answer.status == 200 => Ok(()),
        answer => Err(answer.text()),
    });
    server.put("/v1/kv/a", "1");
    let write = json!([{"KV": {"Verb": "set", "Key": "b", "Value": "eA=="}}]);
    server.put("/v1/txn", write.to_string());
    let node = json!({"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}});
    server.put("/v1/catalog/register", node.to_string());
    server.put("/v1/catalog/deregister", json!({"Node": "n"}).to_string());
    let session = eventually("the node can have sessions", || {
        match server.http("PUT", "/v1/session/create", r#"{"TTL": "60s"}"#) {
            answer if answer.status == 200 => Ok(answer.json()),
            answer => Err(answer.text()),
        }
    });
    let id = session["ID"].as_str().expect("an id");
    server.put(&format!("/v1/session/renew/{id}"), "");
    server.get("/v1/kv/a");
    dig(&server.ip, &["consul.service.consul"]);
    dig(&server.ip, &["-x", &server.ip]);
    wait_for(&server, SHOWN);

    let client = Muster::member(dir.path(), &network, 11, "c1", &[]);
    client.wait_for_leader();
    client.get("/v1/kv/a");
    wait_for(&client, &SHOWN_ON_CLIENTS);
}

#[test]
fn json_has_the_values_of_ten_seconds_and_the_name_of_the_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = "telemetry { prefix_filter = [\"-consul.raft\", \"+consul.raft.apply\"] }";
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", "-hcl", settings]);
    dev.wait_for_leader();
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    let gauge = format!("consul.{}.runtime.alloc_bytes", host.trim());
    let names = |list: &Value| -> Vec<String> {
        let metrics = list.as_array().expect("a list").iter();
        metrics.filter_map(|metric| metric["Name"].as_str().map(str::to_owned)).collect()
    };
    let found = dev.json("/v1/agent/metrics");
    assert!(names(&found["Gauges"]).contains(&gauge), "{found}");
    assert!(!names(&found["Samples"]).iter().any(|name| name.starts_with("consul.raft")));
    assert!(text(&dev).contains("\nconsul_raft_apply "));
    assert!(!text(&dev).contains("consul_raft_commitTime"));

    // The stream sends the metrics of an interval when the interval has ended.
    let mut stream = TcpStream::connect(dev.address()).expect("listening");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a limit");
    write!(stream, "GET /v1/agent/metrics/stream HTTP/1.1\r\nHost: x\r\n\r\n").expect("sent");
    let (mut received, mut part) = (Vec::new(), [0; 4_096]);
    while !String::from_utf8_lossy(&received).contains("\"Samples\"") {
        let length = stream.read(&mut part).expect("the stream continues");
        assert!(length > 0, "{}", String::from_utf8_lossy(&received));
        received.extend_from_slice(&part[..length]);
    }
    let received = String::from_utf8_lossy(&received);
    assert!(received.contains("\n    \"Timestamp\": \"20"), "{received}");
}

#[test]
fn the_heap_grows_with_the_stored_values() {
    const VALUE_BYTES: usize = 500_000;
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    agent.wait_for_leader();
    let wait_for_heap = |expected: std::ops::Range<f64>| {
        eventually("the size of the heap", || match agent.metric("muster_heap_bytes") {
            bytes if expected.contains(&bytes) => Ok(bytes),
            bytes => Err(bytes.to_string()),
        })
    };
    let before = wait_for_heap(1e5..1e8);

    for number in 0..10 {
        agent.put(&format!("/v1/kv/{number}"), vec![number; VALUE_BYTES]);
    }

    wait_for_heap(before + 4e6..before + 2e8);
}

#[test]
fn the_memory_of_a_holder_follows_its_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    agent.wait_for_leader();
    let wait_for = |holder: &str, expected: std::ops::Range<f64>| {
        let series = format!("muster_memory_bytes{{holder=\"{holder}\"}}");
        eventually(&series, || match agent.metric(&series) {
            bytes if expected.contains(&bytes) => Ok(()),
            bytes => Err(bytes.to_string()),
        });
    };

    agent.put("/v1/kv/large", vec![1; 500_000]);
    agent.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
    agent.get("/v1/health/service/web?cached");
    wait_for("keys", 5e5..6e5);
    wait_for("catalog", 1e3..1e5);
    wait_for("followed_reads", 1e2..1e5);

    agent.http("DELETE", "/v1/kv/large", "");
    wait_for("keys", 0.0..1.0);
    wait_for("deleted_keys", 1e2..1e3);
}
