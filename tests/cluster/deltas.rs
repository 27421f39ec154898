//! What it costs the servers when clients follow a service: bytes follow the change, and not the list.

use serde_json::{Value, json};
use support::process::{Cluster, RARE_ELECTIONS};
use support::{Muster, Network, eventually, http, thread};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";
/// Number of nodes over which the instances are spread.
const NODES: usize = 10;
/// Number of equal blocking queries at an agent.
const WAITERS: usize = 4;

/// Returns the operation that writes an instance.
fn instance(service: &str, number: usize, port: usize) -> Value {
    json!({"Service": {"Verb": "set", "Node": format!("n{}", number % NODES), "Service": {
        "ID": format!("{service}-{number}"), "Service": service, "Port": port, "Tags": ["a", "b"]}}})
}

fn fill(server: &Muster, service: &str, count: usize) {
    for node in 0..NODES {
        let body = json!({"Node": format!("n{node}"), "Address": "10.0.0.1"});
        server.put("/v1/catalog/register", body.to_string());
    }
    let all: Vec<Value> = (0..count).map(|number| instance(service, number, 1)).collect();
    for ops in all.chunks(64) {
        server.put("/v1/txn", json!(ops).to_string());
    }
}

fn sent_bytes(server: &Muster) -> f64 {
    server.metric("muster_rpc_sent_bytes")
}

/// Changes one instance while the agent holds blocking queries for `path`. Checks that they get the
/// answer that the server itself gives, and returns the bytes that it has sent meanwhile.
fn cost_of_change(server: &Muster, agent: &Muster, service: &str, path: &str, port: usize) -> f64 {
    let current = || server.get(&path.replace("cached", "stale"));
    let index = current().index();
    eventually("the agent knows the list", || match agent.get(path).index() {
        own if own >= index => Ok(()),
        own => Err(format!("{own} < {index}")),
    });
    let before = sent_bytes(server);
    let waiters: Vec<_> = (0..WAITERS)
        .map(|_| (agent.address(), format!("{path}&index={index}")))
        .map(|(address, path)| thread(move || http(&address, "GET", &path, b"")))
        .collect();
    server.put("/v1/txn", json!([instance(service, 7, port)]).to_string());
    let wanted = current();
    for waiter in waiters {
        let answer = waiter.join().expect("no panic").expect("an answer");
        assert_eq!(answer.index(), wanted.index(), "{path}");
        assert!(answer.body == wanted.body, "{path}: the agent has another list");
    }
    sent_bytes(server) - before
}

#[test]
fn a_change_among_3000_instances_costs_at_most_twice_as_much_as_among_300() {
    let cluster = Cluster::start_as(1, Network::new(), |_, server| server);
    let (server, agent) = (&cluster.servers[0], cluster.client(9));
    fill(server, "small", 300);
    fill(server, "large", 3_000);
    let mut ports = 2..;
    // The agent asks for other things at random times, so the cheaper of two attempts counts.
    let mut compare = |way: &str, cost: &dyn Fn(&str, usize) -> f64| {
        let [small, large] = ["small", "large"].map(|service| {
            ports.by_ref().take(2).map(|port| cost(service, port)).fold(f64::MAX, f64::min)
        });
        assert!(large > 0.0 && large <= 2.0 * small, "{way}: {small} and {large} bytes");
        assert!(large < 5_000.0, "{way}: {large} bytes");
    };
    for way in [
        "health/service/NAME?passing",
        "health/service/NAME?stale",
        "health/service/NAME?consistent",
        "health/service/NAME?cached",
        "health/service/NAME?routed",
        "catalog/service/NAME?tag=a",
    ] {
        compare(way, &|service, port| {
            let path = format!("/v1/{}", way.replace("NAME", service));
            cost_of_change(server, &agent, service, &path, port)
        });
    }
    for service in ["small", "large"] {
        let query = json!({"Name": service, "Service": {"Service": service}});
        assert_eq!(server.http("POST", "/v1/query", query.to_string()).status, 200);
        agent.json(&format!("/v1/query/{service}/execute"));
    }
    compare("a prepared query", &|service, port| {
        server.put("/v1/txn", json!([instance(service, 7, port)]).to_string());
        let before = sent_bytes(server);
        let found = agent.json(&format!("/v1/query/{service}/execute"));
        let rows = found["Nodes"].as_array().expect("a list");
        assert_eq!(rows.iter().filter(|row| row["Service"]["Port"] == port).count(), 1);
        sent_bytes(server) - before
    });
}

#[test]
fn filter_on_a_whole_table_costs_only_the_bytes_of_its_answer() {
    let cluster = Cluster::start_as(1, Network::new(), |_, server| server);
    let server = &cluster.servers[0];
    let agent = cluster.client(9);
    agent.wait_for_leader();
    for first in (0..600).step_by(20) {
        let ops = (first..first + 20).flat_map(|number| {
            let node = format!("host-{number}");
            let service = json!({"Service": format!("svc-{number}"), "Tags": ["a"]});
            let check = json!({"Node": node, "CheckID": "c", "Name": "c", "Status": "passing"});
            [
                json!({"Node": {"Verb": "set", "Node": {"Node": node, "Address": "10.0.0.1"}}}),
                json!({"Service": {"Verb": "set", "Node": node, "Service": service}}),
                json!({"Check": {"Verb": "set", "Check": check}}),
            ]
        });
        server.put("/v1/txn", Value::from_iter(ops).to_string());
    }

    for read in [
        "catalog/nodes?filter=Node==%22host-7%22+and+Datacenter==dc1",
        "catalog/nodes?near=_agent&filter=Node==%22host-7%22",
        "catalog/services?filter=Node==%22host-7%22",
        "health/state/any?filter=Node==%22host-7%22",
        "internal/ui/nodes?filter=Node==%22host-7%22",
        "internal/ui/services?filter=Node.Node==%22host-7%22",
    ] {
        let path = format!("/v1/{read}");
        let wanted = server.get(&path).text();
        assert!(wanted.contains("-7\""), "{read}: {wanted}");
        // The agent asks for other things at random times, so the cheapest attempt counts.
        let cost = |_| {
            let before = sent_bytes(server);
            assert_eq!(agent.get(&path).text(), wanted, "{read}");
            sent_bytes(server) - before
        };
        let bytes = (0..3).map(cost).fold(f64::MAX, f64::min);
        assert!(bytes > 0.0 && bytes < 1_000.0, "{read}: {bytes} bytes");
    }

    let path = "/v1/catalog/nodes?filter=Node==late";
    let waiting = (agent.address(), format!("{path}&index={}", agent.get(path).index()));
    let waiter = thread(move || http(&waiting.0, "GET", &waiting.1, b""));
    server.put("/v1/catalog/register", json!({"Node": "late", "Address": "10.0.0.2"}).to_string());
    let answer = waiter.join().expect("no panic").expect("an answer");
    assert_eq!(answer.json()[0]["Node"], "late");
}

#[test]
fn tokens_with_one_large_policy_cost_its_bytes_only_a_few_times() {
    const TOKENS: usize = 60;
    let folder = tempfile::tempdir().expect("a directory");
    let file = folder.path().join("acl.json");
    let tokens = json!({"initial_management": ROOT, "default": ROOT});
    let acl =
        json!({"enabled": true, "default_policy": "deny", "token_ttl": "1s", "tokens": tokens});
    std::fs::write(&file, json!({"acl": acl}).to_string()).expect("settings");
    let settings = format!("-config-file={}", file.display());
    let cluster = Cluster::start_as(1, Network::new(), |_, server| server.argument(&settings));
    let server = &cluster.servers[0];
    let agent = cluster.client_with(9, &[&settings]);
    agent.wait_for_leader();

    let rule = |n| format!("key_prefix \"folder-{n}/\" {{ policy = \"read\" }}\n");
    let rules: String = (0..1_000).map(rule).collect();
    server.put("/v1/acl/policy", json!({"Name": "large", "Rules": rules}).to_string());
    server.put("/v1/kv/folder-1/key", "1");
    let new_token = |_| {
        let body = json!({"Policies": [{"Name": "large"}]}).to_string();
        server.http("PUT", "/v1/acl/token", body).json()["SecretID"].clone()
    };
    let secrets: Vec<Value> = (0..TOKENS).map(new_token).collect();

    let before = sent_bytes(server);
    for secret in &secrets {
        let path = format!("/v1/kv/folder-1/key?raw&token={}", secret.as_str().expect("a secret"));
        assert_eq!(agent.get(&path).text(), "1");
    }
    // The agent checks its tokens about once a second. This is time for several checks.
    std::thread::sleep(std::time::Duration::from_secs(4));

    let copies = (sent_bytes(server) - before) / rules.len() as f64;
    assert!((1.0..TOKENS as f64 / 2.0).contains(&copies), "the policy was sent {copies} times");
}

#[test]
fn a_kept_list_follows_changes_of_permissions() {
    let folder = tempfile::tempdir().expect("a directory");
    let file = folder.path().join("acl.json");
    let tokens = json!({"initial_management": ROOT, "default": ROOT});
    let acl = json!({"acl": {"enabled": true, "default_policy": "deny", "tokens": tokens}});
    std::fs::write(&file, acl.to_string()).expect("settings");
    let settings = format!("-config-file={}", file.display());
    let cluster = Cluster::start_as(1, Network::new(), |_, server| server.argument(&settings));
    let (server, agent) = (&cluster.servers[0], cluster.client_with(9, &[&settings]));
    fill(server, "web", 100);
    let policy = |nodes: &str| {
        let rules = format!(r#"service "web" {{ policy = "read" }} {nodes} {{ policy = "read" }}"#);
        json!({"Name": "reader", "Rules": rules}).to_string()
    };
    let created = server.http("PUT", "/v1/acl/policy", policy(r#"node "n1""#)).json();
    let token = json!({"Policies": [{"Name": "reader"}]}).to_string();
    let token = server.http("PUT", "/v1/acl/token", token).json();
    let path =
        format!("/v1/health/service/web?token={}", token["SecretID"].as_str().expect("text"));
    let policy_path = format!("/v1/acl/policy/{}", created["ID"].as_str().expect("text"));
    let all = r#"node_prefix """#;
    for (nodes, count) in [(all, 100), (r#"node_prefix "n2""#, 10), (all, 100), ("node \"x\"", 0)] {
        server.put(&policy_path, policy(nodes));
        let answer = agent.get(&path);
        assert_eq!(answer.json().as_array().map(Vec::len), Some(count), "{nodes}");
        assert_eq!(answer.json(), server.json(&path), "{nodes}");
        assert_eq!(answer.header("X-Consul-Results-Filtered-By-ACLs") == "true", count < 100);
    }

    // The token may not read an instance that spells the name differently.
    server.put(&policy_path, policy(all));
    server.put("/v1/txn", json!([instance("Web", 100, 1)]).to_string());
    for read in 0..3 {
        let answer = agent.get(&path);
        assert_eq!(answer.json().as_array().map(Vec::len), Some(100));
        assert_eq!(answer.header("X-Consul-Results-Filtered-By-ACLs"), "true", "read {read}");
    }
}

#[test]
fn a_follower_holds_a_waiting_default_read_and_never_answers_with_older_data() {
    let cluster = Cluster::start_with(&[RARE_ELECTIONS]);
    let leader = cluster.leader();
    let (leader, follower) = (&cluster.servers[leader], &cluster.servers[(leader + 1) % 3]);
    fill(leader, "web", 300);
    let (path, before) = ("/v1/health/service/web", sent_bytes(leader));
    let first = leader.get(path).index();
    for port in 2..12 {
        leader.put("/v1/txn", json!([instance("web", 7, port)]).to_string());
        let answer = follower.get(&format!("{path}?index={first}"));
        assert_eq!(answer.index(), leader.get(path).index());
    }
    // One whole answer has 14 KB. The follower asks the leader for one if it lags for a quarter of a second.
    let sent = sent_bytes(leader) - before;
    assert!(sent < 35_000.0, "the leader has sent {sent} bytes for ten answers");
}
