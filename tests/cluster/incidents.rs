//! What a cluster can say afterwards about incidents: in the timeline, the logs, the audit log and the metrics.

use std::path::Path;

use serde_json::{Value, json};
use support::http::request;
use support::process::Cluster;
use support::{Muster, Network, PATIENCE, eventually};

const ROOT: &str = "5d0e6a52-7c1b-4f0a-8e43-2b9a1c7d3e60";
const AGENT: &str = "0b7f3c1e-52d4-4a8b-9c60-7e1f2a3b4c5d";
const KEY: &str = "-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// Waits until the output of a command has these texts in this order, and returns it.
#[track_caller]
fn shows(agent: &Muster, words: &[&str], args: &[&str], parts: &[&str]) -> String {
    eventually(&format!("{words:?} {args:?} shows {parts:?}"), || {
        let (_, out, error) = agent.command(words, args);
        let all = out + &error;
        let rest = parts.iter().try_fold(&*all, |rest, part| Some(rest.split_once(part)?.1));
        if rest.is_some() { Ok(all) } else { Err(all) }
    })
}

#[track_caller]
fn history(agent: &Muster, args: &[&str], parts: &[&str]) -> String {
    shows(agent, &["catalog", "history"], args, parts)
}

#[track_caller]
fn hold_lock(agent: &Muster, key: &str, session: &Value) {
    let id = eventually("a session", || {
        let answer = agent.http("PUT", "/v1/session/create", session.to_string());
        Ok(answer.try_json()?["ID"].as_str().ok_or("no id")?.to_owned())
    });
    assert_eq!(agent.put(&format!("/v1/kv/{key}?acquire={id}"), "").trim(), "true");
}

#[test]
fn five_incidents_can_be_found_after_a_restart_of_the_leader() {
    let mut cluster = Cluster::start();
    let (agent, mut doomed) = (cluster.client(11), cluster.client(12));
    agent.wait_for_node("c11");
    doomed.wait_for_node("c12");
    history(&agent, &[], &["reaches back to"]);
    let check = json!({"CheckID": "pool", "Name": "pool", "TTL": "1h", "Status": "passing"});
    agent.put("/v1/agent/service/register", json!({"Name": "orders", "Check": check}).to_string());
    for (owner, name) in [(&agent, "billing"), (&agent, "search"), (&doomed, "mail")] {
        owner.put("/v1/agent/service/register", json!({"Name": name}).to_string());
    }
    hold_lock(&agent, "jobs/nightly", &json!({"Name": "nightly", "TTL": "10s"}));

    for _ in 0..5 {
        for (verb, status) in
            [("fail/pool?note=pool+exhausted", "critical"), ("pass/pool", "passing")]
        {
            agent.put(&format!("/v1/agent/check/{verb}"), "");
            shows(&agent, &["catalog", "instances"], &["orders"], &[status]);
        }
    }
    agent.put("/v1/agent/service/deregister/billing", "");
    agent.put("/v1/agent/service/maintenance/search?enable=true&reason=new+disk", "");
    doomed.kill();
    history(&agent, &["-node=c11"], &["lock lost"]);
    let leader = cluster.leader();
    let line = cluster.servers[leader].wait_for_log("a session ended while it held a lock");
    assert!(line.contains("jobs/nightly") && line.contains("its TTL expired"), "{line}");

    cluster.servers[leader].kill();
    cluster.servers[leader].start();
    let desk = &cluster.servers[leader];
    desk.wait_for_leader();

    let flaps = ["critical: pool exhausted", "no healthy instance", "passing (check: pool)"];
    history(desk, &["-since=1h", "orders"], &flaps.repeat(5));
    history(
        desk,
        &["billing"],
        &["registered", "deregistered: a request at its agent", "no healthy"],
    );
    history(desk, &["mail"], &["c12", "node failed", "no healthy instance"]);
    history(desk, &["-node=c12"], &["node joined", "node failed", "mail", "no healthy instance"]);
    let all = history(desk, &[], &["deregistered", "billing", "no healthy instance"]);
    assert_eq!(all.matches("no healthy instance").count(), 8, "{all}");
    shows(desk, &["doctor"], &["mail"], &["the agent there does not answer"]);
    history(desk, &["-stale", "search"], &["maintenance: new disk"]);
    history(
        desk,
        &["-node=c11"],
        &["lock lost: jobs/nightly; the session \"nightly\" ended: its TTL expired"],
    );
    history(desk, &["-until=1h", "orders"], &["No events", "reaches back to"]);

    shows(
        desk,
        &["doctor"],
        &["orders"],
        &["A check of orders on c11 flaps", "status passing since"],
    );
    shows(desk, &["doctor"], &["billing"], &["was deregistered at", "a request at its agent"]);

    let log = agent.wait_for_log("maintenance mode enabled");
    for part in [
        "service registered",
        "check is now critical: check=pool",
        "service deregistered",
        "reason=\"new disk\"",
    ] {
        assert!(log.contains(part), "{part}: {log}");
    }
    assert_eq!(
        log.matches("check is now").count(),
        5,
        "the other changes wait for the summary: {log}"
    );
}

#[test]
fn instances_of_nacos_have_events_and_the_leader_logs_checks_without_an_agent() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-nacos-port=8848"]);
    history(&dev, &[], &["reaches back to"]);

    let path = "/nacos/v1/ns/instance?serviceName=pay&ip=127.0.0.9&port=80";
    for (method, query) in [("POST", ""), ("PUT", "&enabled=false"), ("DELETE", "")] {
        let answer = support::http(&format!("{ip}:8848"), method, &format!("{path}{query}"), b"");
        assert_eq!(answer.expect("an answer").status, 200);
    }
    history(
        &dev,
        &["pay"],
        &["registered: 127.0.0.9 port 80", "maintenance", "deregistered: a request through Nacos"],
    );

    let check = json!({"Name": "ping", "Status": "critical", "Output": "no route\u{1b}[2J"});
    for body in [json!({}), json!({"Check": check})] {
        let mut node = json!({"Node": "db", "Address": "127.0.0.9"});
        node.as_object_mut()
            .expect("an object")
            .extend(body.as_object().cloned().unwrap_or_default());
        dev.put("/v1/catalog/register", node.to_string());
    }
    assert!(!dev.wait_for_log("check is now critical").contains("no route"));
    assert!(!history(&dev, &["-node=db"], &["critical: no route"]).contains('\u{1b}'));
}

/// A server with ACLs and an audit log, and the client agent `c2`.
struct AuditedCluster {
    server: Muster,
    agent: Muster,
}

impl AuditedCluster {
    fn start(dir: &Path, network: &Network) -> Self {
        let acl = |tokens: &str| {
            format!(
                r#"-hcl=acl {{ enabled = true, default_policy = "deny", tokens {{ {tokens} }} }}"#
            )
        };
        let audit = format!(
            r#"-hcl=audit {{ enabled = true, sink "file" {{ path = {:?} }} }}"#,
            dir.join("audit.json")
        );
        let own = acl(&format!(r#"initial_management = "{ROOT}", agent = "{ROOT}""#));
        let server =
            Muster::member(dir, network, 1, "s1", &["-server", "-bootstrap", KEY, &own, &audit]);
        let identity = json!([{"NodeName": "c2", "Datacenter": "dc1"}]);
        let token =
            json!({"SecretID": AGENT, "Description": "the agent", "NodeIdentities": identity});
        eventually("the agent's token", || {
            ask(&server, ROOT, "PUT", "/v1/acl/token", &token.to_string())
        });

        let agent =
            Muster::member(dir, network, 2, "c2", &[KEY, &acl(&format!(r#"agent = "{AGENT}""#))]);
        history(&agent, &[&format!("-token={ROOT}"), "-node=c2"], &["reaches back to"]);
        shows(&agent, &["catalog", "nodes"], &[&format!("-token={ROOT}")], &["c2"]);
        Self { server, agent }
    }

    /// Creates a token with this description and these rules, and returns its secret.
    fn token(&self, name: &str, rules: &str) -> String {
        let put = |path, body: Value| {
            ask(&self.server, ROOT, "PUT", path, &body.to_string()).expect(path)
        };
        put("/v1/acl/policy", json!({"Name": name, "Rules": rules}));
        let token =
            put("/v1/acl/token", json!({"Description": name, "Policies": [{"Name": name}]}));
        let token: Value = serde_json::from_str(&token).expect("JSON");
        token["SecretID"].as_str().expect("a secret").to_owned()
    }
}

fn ask(
    agent: &Muster,
    token: &str,
    method: &str,
    path: &str,
    body: &str,
) -> Result<String, String> {
    let headers = [("X-Consul-Token", token)];
    let answer = request(&agent.address(), method, path, &headers, body.as_bytes(), PATIENCE)?;
    if answer.status == 200 { Ok(answer.text()) } else { Err(answer.text()) }
}

#[test]
fn audit_log_and_timeline_name_the_person_at_an_agent() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let cluster = AuditedCluster::start(dir.path(), &network);
    let rules = r#"service "orders" { policy = "write" } node_prefix "" { policy = "write" }"#;
    let operator = cluster.token("operator", rules);
    let as_operator = format!("-token={operator}");

    for (agent, words, args) in [
        (&cluster.agent, &["services", "register"][..], &["-name=orders"][..]),
        (&cluster.agent, &["maint"], &["-enable"]),
        (&cluster.agent, &["maint"], &["-disable"]),
        (&cluster.server, &["maint"], &["-enable", "-node=c2"]),
        (&cluster.server, &["maint"], &["-disable", "-node=c2"]),
        (&cluster.agent, &["services", "deregister"], &["-id=orders"]),
    ] {
        let (code, out, error) = agent.command(words, &[&[&*as_operator], args].concat());
        assert_eq!(code, 0, "{args:?}: {out}{error}");
    }

    let wanted = json!([
        ["maintenance.enable", "c2", ["node:c2"]],
        ["maintenance.disable", "c2", ["node:c2"]],
        ["maintenance.enable", "s1", ["node:c2"]],
        ["maintenance.disable", "s1", ["node:c2"]],
        ["agent.deregister", "c2", ["node:c2", "service:orders"]],
    ]);
    eventually("the lines of the operator", || {
        let text = std::fs::read_to_string(dir.path().join("audit.json")).unwrap_or_default();
        let lines = text.lines().flat_map(serde_json::from_str::<Value>);
        let own = lines.filter(|line| line["user"] == "operator" && line["client"].is_string());
        let found: Value =
            own.map(|it| json!([it["operation"], it["node"], it["objects"]])).collect();
        if found == wanted { Ok(()) } else { Err(text) }
    });

    let ends = ["node maintenance ended (by operator)"; 2];
    let parts = [&ends[..], &["a request at its agent (by operator)"]].concat();
    history(&cluster.server, &[&format!("-token={ROOT}"), "orders"], &parts);
    let own_view = history(&cluster.server, &[&as_operator, "orders"], &["a request at its agent"]);
    assert!(!own_view.contains("(by "), "the names of tokens need acl:read: {own_view}");
    let stranger = cluster.token("stranger", r#"node_prefix "" { policy = "read" }"#);
    let others_view =
        history(&cluster.server, &[&format!("-token={stranger}")], &["node maintenance"]);
    assert!(!others_view.contains("orders"), "{others_view}");
}

#[test]
fn leader_exports_the_instances_of_readable_services_and_an_agent_has_few_series() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let cluster = AuditedCluster::start(dir.path(), &network);
    let rules = r#"agent ":metrics" { policy = "read" } service_prefix "a" { policy = "read" }"#;
    let scraper = cluster.token("metrics", rules);
    let put =
        |path, body: Value| ask(&cluster.server, ROOT, "PUT", path, &body.to_string()).expect(path);
    let register = |name: &str, status: &str| {
        let check = json!({"Name": name, "ServiceID": name, "Status": status});
        put(
            "/v1/catalog/register",
            json!({"Node": "x", "Address": "127.0.0.9", "Service": {"Service": name}, "Check": check}),
        );
    };
    (0..505).for_each(|n| register(&format!("a{n:03}"), "passing"));
    ["az-sick", "az-gone", "hidden"].into_iter().for_each(|name| register(name, "critical"));
    put("/v1/catalog/deregister", json!({"Node": "x", "ServiceID": "az-gone"}));

    let metrics = |agent| ask(agent, &scraper, "GET", "/v1/agent/metrics?format=prometheus", "");
    let text = eventually("the leader's counts", || {
        let text = metrics(&cluster.server)?;
        let series = |name, status, count| {
            format!(
                "muster_service_instances{{ns=\"default\",service_name=\"{name}\",status=\"{status}\"}} {count}\n"
            )
        };
        let wanted = [
            series("az-sick", "critical", 1),
            series("az-gone", "critical", 0),
            "muster_services_omitted 7\n".into(),
        ];
        if wanted.iter().all(|line| text.contains(line)) { Ok(text) } else { Err(text) }
    });
    assert!(!text.contains("hidden"));

    let of_agent = metrics(&cluster.agent).expect("metrics");
    let series = of_agent.lines().filter(|line| !line.starts_with('#')).count();
    assert!(series < 500 && !of_agent.contains("muster_service_instances"), "{series} series");
}
