//! Traffic rules with real agents: routing, breakers, limits, elections and outages.

use std::net::UdpSocket;
use std::time::Duration;

use serde_json::{Value, json};
use support::dns::{addresses, short};
use support::http::{Answer, http, request};
use support::process::{Cluster, PATIENT};
use support::{Muster, Network, PATIENCE, eventually, now, thread};

const RULES: &str = "/v1/traffic/rules/web";
const ROUTED: &str = "/v1/health/service/web?routed";

/// Returns the registration of the instance `10.0.0.n` of `web`.
fn instance(n: u8, meta: Value, status: &str) -> String {
    let body = json!({"Node": format!("web{n}"), "Address": format!("10.0.0.{n}"),
        "Service": {"Service": "web", "Port": 80, "Meta": meta},
        "Check": {"Name": "c", "ServiceID": "web", "Status": status}});
    body.to_string()
}

fn register(agent: &Muster, n: u8, meta: Value, status: &str) {
    agent.put("/v1/catalog/register", instance(n, meta, status));
}

fn dev(args: &[&str]) -> (Muster, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), args);
    dev.wait_for_leader();
    (dev, dir)
}

/// Returns the nodes of a health read with their weights, such as `web1:9500 web2:500`.
fn weights(answer: &Answer) -> String {
    let Ok(Value::Array(entries)) = answer.try_json() else { return answer.text() };
    let word = |entry: &Value| {
        let node = entry["Node"]["Node"].as_str().unwrap_or_default();
        format!("{node}:{}", entry["Service"]["Weights"]["Passing"])
    };
    entries.iter().map(word).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn wait_for_weights(agent: &Muster, path: &str, wanted: &str) -> Answer {
    eventually(wanted, || match agent.get(path) {
        answer if weights(&answer) == wanted => Ok(answer),
        answer => Err(weights(&answer)),
    })
}

/// Waits until DNS answers with the instances of these numbers.
#[track_caller]
fn wait_for_dns(agent: &Muster, name: &str, numbers: &[u8]) {
    let wanted: Vec<String> = numbers.iter().map(|n| format!("10.0.0.{n}")).collect();
    eventually(&format!("{name} has {wanted:?}"), || {
        let (code, mut found) = addresses(&agent.ip, name);
        found.sort();
        if found == wanted { Ok(()) } else { Err(format!("{code} {found:?}")) }
    });
}

/// Sends `count` queries for the addresses of `web`. Returns how many answers end with `10.0.0.n`.
fn dns_answers_with(agent: &Muster, n: u8, count: usize) -> usize {
    const QUERY: &[u8] =
        b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x01\0\x01";
    let socket = UdpSocket::bind((agent.ip.as_str(), 0)).expect("a socket");
    socket.connect((agent.ip.as_str(), 8600)).expect("connected");
    socket.set_read_timeout(Some(PATIENCE)).expect("set");
    let mut answer = [0; 512];
    let ask = |_: &usize| {
        socket.send(QUERY).expect("sent");
        let length = socket.recv(&mut answer).expect("an answer");
        answer[..length].ends_with(&[10, 0, 0, n])
    };
    (0..count).filter(ask).count()
}

#[test]
fn a_canary_gets_five_percent_of_the_dns_answers() {
    let (dev, _dir) = dev(&[]);
    for (n, version) in [(1, "1"), (2, "1"), (3, "2")] {
        register(&dev, n, json!({"version": version}), "passing");
    }
    wait_for_dns(&dev, "web.service.consul", &[1, 2, 3]);
    let plain = wait_for_weights(&dev, ROUTED, "web1:1 web2:1 web3:1");
    assert_eq!(plain.header("X-Muster-Routed"), "");
    let group =
        |version: &str, weight: u32| json!({"Meta": {"version": version}, "Weight": weight});
    let testers = json!({"Name": "testers", "When": {"user": ["ann"]}, "To": [group("2", 1)]});
    let canary = json!({"Name": "canary", "To": [group("1", 95), group("2", 5)]});
    dev.put(RULES, json!({"Routes": [testers, canary]}).to_string());

    // The rules end a blocking read, and replace the response that DNS has cached.
    let routed = dev.get(&format!("{ROUTED}&index={}&wait=60s", plain.index()));
    assert_eq!(weights(&routed), "web1:4750 web2:4750 web3:500");
    assert_eq!(
        (routed.header("X-Muster-Routed"), routed.header("X-Muster-Route")),
        ("true", "canary")
    );
    let canaries = dns_answers_with(&dev, 3, 10_000);
    assert!((490..=510).contains(&canaries), "{canaries} of 10,000");
    let srv = short(&dev.ip, &["web.service.consul", "SRV"]);
    let srv: Vec<_> = srv.iter().filter_map(|record| record.split(' ').nth(1)).collect();
    assert_eq!(srv, ["4750", "4750", "500"]);

    // Callers with other labels never get each other's stored answer.
    for (query, wanted) in [
        ("&label=user:ann", "web3:10000"),
        ("&label=user:bob", "web1:4750 web2:4750 web3:500"),
        ("&label=user:ann&pick", "web3:10000"),
        ("&filter=Node.Node!=web1", "web2:9500 web3:500"),
        ("=false", "web1:1 web2:1 web3:1"),
    ] {
        for _ in 0..3 {
            assert_eq!(weights(&dev.get(&format!("{ROUTED}{query}"))), wanted, "{query}");
        }
    }
    for (method, path, body, said) in [
        ("GET", "/v1/health/service/web?routed&label=ann", "", "key:value"),
        ("GET", "/v1/health/service/web?routed=maybe", "", "routed \"maybe\""),
        ("PUT", RULES, r#"{"Routes": [{"Name": "a"}]}"#, "Routes[0].To: must have"),
        ("PUT", "/v1/traffic/report/web", r#"[{"Address": "a", "Port": 1}]"#, "OK is missing"),
        ("PUT", "/v1/traffic/quota/web?count=-1", "", "-1"),
    ] {
        let answer = dev.http(method, path, body);
        assert!(answer.status == 400 && answer.text().contains(said), "{path}: {}", answer.text());
    }
    assert_eq!(dev.http("DELETE", &format!("{RULES}?cas=1"), "").text(), "false");
    assert_eq!(dev.http("DELETE", RULES, "").text(), "true");
    wait_for_dns(&dev, "web.service.consul", &[1, 2, 3]);
}

#[test]
fn traffic_leaves_a_failed_zone_returns_and_stays_nearby_without_servers() {
    let mut cluster = Cluster::start_as(1, Network::new(), |_, server| server);
    let mut client = cluster.client_with(2, &["-node-meta=zone:a", "-node-meta=region:r"]);
    let set = |n: u8, status: &str| {
        let (zone, region) = [("a", "r"), ("a", "r"), ("b", "r"), ("c", "far")][usize::from(n - 1)];
        register(&client, n, json!({"zone": zone, "region": region}), status);
    };
    (1..=4).for_each(|n| set(n, "passing"));
    let limit = json!({"Name": "all", "Rate": 1, "Period": "24h"});
    client.put(RULES, json!({"Nearby": {"MinHealthy": 0.3}, "Limits": [limit]}).to_string());
    for (changed, status, numbers, routed) in [
        (&[][..], "passing", &[1, 2][..], "web1:5000 web2:5000"),
        (&[1, 2], "critical", &[3], "web3:10000"),
        (&[3], "critical", &[4], "web4:10000"),
        (&[1, 2, 3], "passing", &[1, 2], "web1:5000 web2:5000"),
    ] {
        changed.iter().for_each(|n| set(*n, status));
        wait_for_dns(&client, "web.service.consul", numbers);
        wait_for_weights(&client, ROUTED, routed);
    }
    wait_for_dns(&cluster.servers[0], "web.service.consul", &[1, 2, 3, 4]);

    cluster.servers[0].kill();
    client.signal(libc::SIGTERM);
    client.wait(PATIENCE);
    client.start();
    wait_for_dns(&client, "web.service.consul", &[1, 2]);
    wait_for_weights(&client, &format!("{ROUTED}&label=zone:b"), "web3:10000");
    let statuses = [(); 2].map(|()| client.http("PUT", "/v1/traffic/quota/web", "").status);
    assert_eq!(statuses, [200, 429]);
}

#[test]
fn an_instance_whose_calls_fail_is_left_out_and_comes_back() {
    let (dev, _dir) = dev(&[]);
    (1..=2).for_each(|n| register(&dev, n, json!({}), "passing"));
    let report = |n: u8, is_ok: bool, count: u32| {
        let body =
            json!([{"Address": format!("10.0.0.{n}"), "Port": 80, "OK": is_ok, "Count": count}]);
        assert_eq!(dev.http("PUT", "/v1/traffic/report/web", body.to_string()).status, 204);
    };
    dev.put(RULES, r#"{"Breaker": {"Consecutive": 3, "Pause": "1h"}}"#);
    let before = wait_for_weights(&dev, ROUTED, "web1:5000 web2:5000");
    wait_for_dns(&dev, "web.service.consul", &[1, 2]);
    let (address, path) = (dev.address(), format!("{ROUTED}&index={}&wait=60s", before.index()));
    let waiting = thread(move || http(&address, "GET", &path, b""));
    report(1, false, 3);
    assert_eq!(weights(&waiting.join().expect("no panic").expect("an answer")), "web2:10000");
    assert_eq!(dns_answers_with(&dev, 2, 20), 20);
    assert_eq!(weights(&dev.get("/v1/health/service/web?passing")), "web1:1 web2:1");
    assert_eq!(dev.json("/v1/traffic/breakers")[0]["State"], "open");
    assert_eq!(dev.json("/v1/traffic/explain/web")["Instances"][0]["Step"], "breaker");

    // The next report brings the shorter pause to the breakers.
    dev.put(RULES, r#"{"Breaker": {"Consecutive": 3, "Pause": "1s"}}"#);
    eventually("the breaker closes", || {
        report(1, true, 3);
        let state = dev.json("/v1/traffic/breakers")[0]["State"].clone();
        if state == "closed" { Ok(()) } else { Err(state.to_string()) }
    });
    assert_eq!(weights(&dev.get(ROUTED)), "web1:5000 web2:5000");
    wait_for_dns(&dev, "web.service.consul", &[1, 2]);
}

#[test]
fn rules_belong_to_their_namespace_and_reach_only_tokens_that_may_read_them() {
    const ROOT: &str = "11111111-1111-1111-1111-111111111111";
    const READER: &str = "22222222-2222-2222-2222-222222222222";
    let acl = format!(
        "-hcl=acl {{ enabled = true default_policy = \"deny\" strict_service_permissions = false \
         tokens {{ initial_management = \"{ROOT}\" dns = \"{READER}\" }} }}"
    );
    let (dev, _dir) = dev(&[&acl]);
    let send = |token: &str, method: &str, path: &str, body: &str| {
        let headers = [("X-Consul-Token", token)];
        request(&dev.address(), method, path, &headers, body.as_bytes(), PATIENCE).expect(path)
    };
    let wait_for_status = |token: &str, path: &str, body: &str, status: u16| {
        eventually(path, || match send(token, "PUT", path, body) {
            answer if answer.status == status => Ok(answer),
            answer => Err(format!("{} {}", answer.status, answer.text())),
        })
    };
    let put = |path: &str, body: &str| wait_for_status(ROOT, path, body, 200);
    put("/v1/namespace", r#"{"Name": "dev"}"#);
    let rules = r#"namespace "dev" { service "web" { policy = "read" } node_prefix "" { policy = "read" } }"#;
    put("/v1/acl/policy", &json!({"Name": "dev", "Rules": rules}).to_string());
    let token = json!({"SecretID": READER, "Policies": [{"Name": "dev"}]}).to_string();
    let token = put("/v1/acl/token", &token).json();
    for n in 1..=2 {
        put("/v1/catalog/register?ns=dev", &instance(n, json!({"n": n.to_string()}), "passing"));
    }
    let route = json!({"Name": "second", "To": [{"Meta": {"n": "2"}}]});
    let limit =
        json!({"Name": "all", "Rate": 2, "Period": "24h", "Scope": "global", "Fallback": 0});
    let document = json!({"Routes": [route], "Limits": [limit]}).to_string();
    let quota = "/v1/traffic/quota/web?ns=dev";
    assert_eq!(send(READER, "PUT", &format!("{RULES}?ns=dev"), &document).status, 403);
    put(&format!("{RULES}?ns=dev"), &document);
    wait_for_dns(&dev, "web.service.dev.ns.consul", &[2]);
    assert_eq!(send(ROOT, "GET", RULES, "").status, 404);
    assert_eq!(send(READER, "PUT", "/v1/traffic/quota/web?ns=default", "").status, 403);
    let refused = wait_for_status(READER, quota, "", 429);
    assert_eq!(refused.json(), json!({"Allowed": false, "Limit": "all"}));
    assert!(refused.header("Retry-After").parse::<u32>().is_ok_and(|seconds| seconds > 3_600));
    wait_for_status(ROOT, quota, "", 429);
    let accessor = token["AccessorID"].as_str().expect("an id");
    assert_eq!(send(ROOT, "DELETE", &format!("/v1/acl/token/{accessor}"), "").status, 200);
    wait_for_status(READER, quota, "", 403);
}

/// A stall of the machine can only let fewer calls pass than the limit allows, and at most a full
/// bucket more afterwards. So a measurement that is off is repeated, with another election.
#[test]
fn three_agents_keep_a_global_limit_across_an_election() {
    const RATE: f64 = 300.0;
    const CALLS: u32 = 12;
    let cluster = Cluster::start_with(&[PATIENT]);
    let agents = &cluster.servers;
    let limit = json!({"Name": "all", "Rate": RATE, "Scope": "global", "Fallback": RATE / 3.0});
    agents[0].put(RULES, json!({"Limits": [limit]}).to_string());
    let path = format!("/v1/traffic/quota/web?count={CALLS}");
    // Returns the number of calls that are allowed in this time.
    let load = |seconds: u64| {
        let (start, mut allowed) = (now(), 0);
        while start.elapsed().as_secs() < seconds {
            let granted = agents.iter().filter(|it| it.http("PUT", &path, "").status == 200);
            allowed += granted.count() as u32 * CALLS;
            std::thread::sleep(Duration::from_millis(20));
        }
        allowed
    };
    load(2);
    eventually("the rate is within 10 % of the limit", || {
        load(2);
        let (leader, start) = (cluster.leader(), now());
        let mut allowed = load(1);
        let (address, transfer) = (agents[leader].address(), "/v1/operator/raft/transfer-leader");
        let election = thread(move || http(&address, "POST", transfer, b""));
        allowed += load(4);
        let rate = f64::from(allowed) / start.elapsed().as_secs_f64();
        election.join().expect("no panic")?;
        let has_moved = cluster.leader() != leader;
        match has_moved && (rate / RATE - 1.0).abs() <= 0.1 {
            true => Ok(()),
            false => Err(format!("{rate:.0} calls in each second; new leader: {has_moved}")),
        }
    });
}
