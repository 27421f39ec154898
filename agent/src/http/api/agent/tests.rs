use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cluster::acl::{Authorizer, TokenStore};
use listener::Listener;
use model::row::Status;
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use super::*;
use crate::config::{Config, HttpListen};
use crate::fake::{self, CatalogServers, FakeMembership};
use crate::http::{AgentCommand, ApiContext};
use crate::local::LocalRegistry;
use crate::registries::LocalRegistries;
use crate::telemetry::Telemetry;

/// An agent whose HTTP server has a port of its own.
struct TestAgent {
    base: String,
    client: reqwest::Client,
    servers: Arc<CatalogServers>,
    local: Arc<LocalRegistry>,
    control: mpsc::Receiver<AgentCommand>,
    metrics: Arc<Telemetry>,
    /// Unix time in milliseconds, as the metrics see it.
    metrics_time: Arc<AtomicU64>,
    tasks: rt::Tasks,
}

struct TestResponse {
    code: u16,
    body: String,
    headers: reqwest::header::HeaderMap,
}

impl TestResponse {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.body))
    }

    fn is(&self, code: u16, body: &str) {
        assert_eq!((self.code, self.body.as_str()), (code, body));
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

impl TestAgent {
    async fn new() -> Self {
        Self::with(fake::config()).await
    }

    async fn with(config: Config) -> Self {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let (servers, gossip, tasks) =
            (CatalogServers::new(true), FakeMembership::alone(), rt::Tasks::new());
        let (clock, rng) = (rt::Clock::system(), rt::Rng::from_seed(3));
        let local = LocalRegistries::start(
            &config,
            servers.clone(),
            gossip.clone(),
            clock.clone(),
            rng.clone(),
            &tasks,
        )
        .await
        .expect("it starts");
        let any = HttpListen::Tcp(([127, 0, 0, 1], 0).into());
        let listener =
            Listener::bind(&any, listener::SocketFile::default()).await.expect("a free port");
        let base = format!("http://{}", listener.tcp_address().expect("TCP"));
        let (orders, control) = mpsc::channel(4);
        let (_, reloadable) = watch::channel(Arc::new(config.reloadable.clone()));
        let tokens = Arc::new(TokenStore::open(config.reloadable.tokens.clone(), None));
        let authorizer = Authorizer::new(
            &config.cluster(),
            tokens,
            servers.clone(),
            cluster::contact::Contact::start(servers.clone(), rt::Clock::system(), &tasks),
            clock.clone(),
            &tasks,
        );
        let metrics_time = Arc::new(AtomicU64::new(1_740_045_610_000));
        let metrics = Telemetry::new(rt::Clock::with_wall(Arc::clone(&metrics_time)));
        let view = cluster::view::View::new(servers.clone(), clock.clone(), rng.clone(), &tasks);
        let files = cluster::appconfig::FileFollower::start(
            &config.cluster(),
            Arc::clone(&view),
            servers.clone(),
            Arc::clone(authorizer.tokens()),
            clock.clone(),
            &tasks,
        );
        let context = ApiContext {
            pacer: cluster::pacing::ListPacer::new(rt::Clock::system()),
            config: Arc::new(config),
            reloadable,
            leaves: crate::leaves::Leaves::new(
                servers.clone(),
                Arc::clone(&view),
                clock.clone(),
                rng.clone(),
                &tasks,
            ),
            traffic: cluster::fake::traffic(&view, servers.clone(), &tasks),
            view,
            files,
            feed: cluster::feed::ChangeFeed::new(servers.clone(), rng.clone(), &tasks),
            backend: servers.clone(),
            backend_control: servers.clone(),
            gossip,
            control: orders,
            authorizer,
            clock,
            rng,
            metrics: Arc::clone(&metrics),
            log: Arc::new(fake::FakeLog),
        };
        crate::http::start(context, routes(&local), vec![listener], &tasks);
        let local = Arc::clone(local.of_default());
        let client = reqwest::Client::builder().no_proxy().build().expect("a client");
        Self { base, client, servers, local, control, metrics, metrics_time, tasks }
    }

    async fn send(&self, request: reqwest::RequestBuilder) -> TestResponse {
        let answer = request.send().await.expect("an answer");
        let (code, headers) = (answer.status().as_u16(), answer.headers().clone());
        TestResponse { code, body: answer.text().await.expect("a text"), headers }
    }

    async fn get(&self, path: &str) -> TestResponse {
        self.send(self.client.get(format!("{}/v1/agent/{path}", self.base))).await
    }

    async fn put(&self, path: &str, body: impl ToString) -> TestResponse {
        let url = format!("{}/v1/agent/{path}", self.base);
        self.send(self.client.put(url).body(body.to_string())).await
    }

    async fn stop(self) {
        drop(self.client);
        let left = self.tasks.stop_and_wait(Duration::from_secs(10)).await;
        assert!(left.unfinished.is_empty(), "{left:?}");
    }
}

#[tokio::test]
async fn a_service_is_registered_shown_and_removed() {
    let agent = TestAgent::new().await;
    agent.get("services").await.is(200, "{}");
    let body = json!({"Name": "foo", "Tags": ["bar", "baz"], "Port": 8000,
        "Checks": [{"TTL": "15s"}, {"TTL": "30s"}], "Check": null});
    agent.put("service/register", &body).await.is(200, "");
    let shown = json!({"ID": "foo", "Service": "foo", "Tags": ["bar", "baz"], "Meta": {},
        "Port": 8000, "Address": "", "Weights": {"Passing": 1, "Warning": 1},
        "EnableTagOverride": false, "Datacenter": "dc1"});
    assert_eq!(agent.get("services").await.json(), json!({"foo": shown}));
    let one = agent.get("service/foo").await;
    let mut hashed = shown.clone();
    hashed["ContentHash"] = "3e352f348d44f7eb".into();
    assert_eq!(one.json(), hashed);
    assert_eq!(one.header("x-consul-contenthash"), "3e352f348d44f7eb");
    assert_eq!(one.header("x-consul-index"), "");
    let checks = agent.get("checks").await.json();
    assert_eq!(
        checks["service:foo:1"],
        json!({"Node": "n1", "CheckID": "service:foo:1", "Name": "Service 'foo' check",
            "Status": "critical", "Notes": "", "Output": "", "ServiceID": "foo",
            "ServiceName": "foo", "ServiceTags": ["bar", "baz"], "Type": "ttl", "Interval": "",
            "Timeout": "", "ExposedPort": 0, "Definition": {}, "CreateIndex": 0, "ModifyIndex": 0})
    );
    assert!(agent.servers.catalog().services.contains_key("foo"));
    agent.get("services?filter=Port+==+1").await.is(200, "{}");
    assert_eq!(agent.get("services?filter=baz+in+Tags").await.json(), json!({"foo": shown}));
    agent.get("checks?filter=Status+==+passing").await.is(200, "{}");
    let wrong = agent.get("services?filter=Nope+==+1").await;
    wrong.is(500, "Failed to create boolean expression evaluator: Selector \"Nope\" is not valid");
    agent.put("service/deregister/foo", "").await.is(200, "");
    assert!(!agent.servers.catalog().services.contains_key("foo"));
    agent.put("service/deregister/foo", "").await.is(
        404,
        "Unknown service ID \"foo\". Ensure that the service ID is passed, not the service name.",
    );
    agent.get("service/foo").await.is(404, "unknown service ID: foo");
    agent.stop().await;
}

#[tokio::test]
async fn refusals_have_consuls_statuses_and_texts() {
    let agent = TestAgent::new().await;
    for (path, body, code, text) in [
        ("service/register", "", 400, "Request decode failed: EOF"),
        (
            "service/register",
            r#"{"Nam":"x"}"#,
            400,
            "Request decode failed: json: unknown field \"Nam\"",
        ),
        ("service/register", "{}", 400, "Missing service name"),
        (
            "service/register",
            r#"{"Name":"x","TaggedAddresses":{"lan_ipv4":{"Address":"::1"}}}"#,
            500,
            "Service tagged address \"lan_ipv4\" must be a valid ipv4 address",
        ),
        ("check/register", r#"{"name":"c"}"#, 400, "Invalid check: TTL must be > 0 for TTL checks"),
        (
            "check/register",
            r#"{"name":"c","TTL":"10s","ServiceID":"nope"}"#,
            404,
            "ServiceID \"nope\" does not exist",
        ),
        (
            "check/register",
            r#"{"Name":"c","Args":["true"],"Interval":"10s"}"#,
            500,
            "Scripts are disabled on this agent from remote calls; to enable, configure \
             'enable_script_checks' to true",
        ),
        (
            "check/deregister/c",
            "",
            404,
            "Unknown check ID \"c\". Ensure that the check ID is passed, not the check name.",
        ),
        (
            "check/pass/c",
            "",
            404,
            "Unknown check ID \"c\". Ensure that the check ID is passed, not the check name.",
        ),
        ("check/update/c", r#"{"Status":"ok"}"#, 400, "Invalid check status: 'ok'"),
        ("maintenance", "", 400, "Missing value for enable"),
        ("maintenance?enable=maybe", "", 400, "Invalid value for enable: \"maybe\""),
        ("service/maintenance/?enable=true", "", 400, "Missing service ID"),
        (
            "service/maintenance/x?enable=true",
            "",
            404,
            "Unknown service ID \"x\". Ensure that the service ID is passed, not the service name.",
        ),
        ("join/10.1.1.1", "", 500, "nobody answers there"),
        ("force-leave/ghost", "", 500, "agent: No node found with name 'ghost'"),
    ] {
        let said = agent.put(path, body).await;
        assert_eq!((said.code, said.body.as_str()), (code, text), "{path} {body}");
    }
    let said = agent.get("service/register").await;
    assert_eq!((said.code, said.header("allow")), (405, "OPTIONS,PUT"));
    assert!(agent.local.services().is_empty() && agent.local.checks().is_empty());
    agent.stop().await;
}

#[tokio::test]
async fn clients_report_the_status_of_a_ttl_check() {
    let agent = TestAgent::new().await;
    agent.put("check/register", r#"{"Name":"mem","TTL":10000000000}"#).await.is(200, "");
    let shown = agent.get("checks").await.json();
    assert_eq!((&shown["mem"]["Interval"], &shown["mem"]["Timeout"]), (&json!("0s"), &json!("0s")));
    agent.put("check/pass/mem?note=fine+%3C", "").await.is(200, "");
    let shown = agent.get("checks").await;
    assert_eq!(shown.json()["mem"]["Status"], "passing");
    assert_eq!(shown.json()["mem"]["Output"], "fine <");
    assert!(shown.body.contains(r"fine \u003c"), "{}", shown.body);
    assert_eq!(agent.servers.status_of("mem"), Some(Status::Passing));
    agent.put("check/update/mem", r#"{"status":"warning","Output":"hm"}"#).await.is(200, "");
    assert_eq!(agent.get("checks").await.json()["mem"]["Status"], "warning");
    agent.put("check/fail/mem", "").await.is(200, "");
    assert_eq!(agent.get("checks").await.json()["mem"]["Output"], "");
    let tcp = r#"{"Name":"t","TCP":"127.0.0.1:1","Interval":"1h"}"#;
    agent.put("check/register", tcp).await.is(200, "");
    agent.put("check/pass/t", "").await.is(500, "CheckID \"t\" does not have associated TTL");
    agent.put("check/deregister/mem", "").await.is(200, "");
    assert_eq!(agent.servers.status_of("mem"), None);
    agent.stop().await;
}

#[tokio::test]
async fn status_code_tells_the_health() {
    let agent = TestAgent::new().await;
    let body = json!({"Name": "web", "ID": "a/1", "Check": {"CheckID": "c", "TTL": "1h"}});
    agent.put("service/register", &body).await.is(200, "");
    agent.put("service/register", json!({"Name": "web", "ID": "b"})).await.is(200, "");
    for (path, word, code) in
        [("pass", "passing", 200), ("warn", "warning", 429), ("fail", "critical", 503)]
    {
        agent.put(&format!("check/{path}/c"), "").await.is(200, "");
        let said = agent.get("health/service/id/a/1").await;
        assert_eq!((said.code, said.header("x-consul-reason")), (code, word));
        let body = said.json();
        assert_eq!(body["AggregatedStatus"], word);
        assert_eq!(body["Service"]["ID"], "a/1");
        assert_eq!(body["Checks"][0]["CheckID"], "c");
        assert_eq!(body["Checks"][0]["Type"], "");
        assert_eq!(body["Checks"][0]["Definition"]["Interval"], "0s");
        agent.get("health/service/id/a/1?format=text").await.is(code, word);
    }
    agent.get("health/service/id/b?format=text").await.is(200, "passing");
    let all = agent.get("health/service/name/web").await;
    assert_eq!((all.code, all.json().as_array().map(Vec::len)), (503, Some(2)));
    agent.put("service/maintenance/b?enable=true&reason=disk", "").await.is(200, "");
    agent.get("health/service/id/b?format=text").await.is(503, "maintenance");
    let checks = agent.get("checks").await.json();
    assert_eq!(checks["_service_maintenance:b"]["Notes"], "disk");
    assert_eq!(checks["_service_maintenance:b"]["Type"], "maintenance");
    agent.put("service/maintenance/b?enable=false", "").await.is(200, "");
    agent.put("maintenance?enable=1", "").await.is(200, "");
    agent.get("health/service/id/b?format=text").await.is(503, "maintenance");
    agent.put("check/deregister/_node_maintenance", "").await.is(200, "");
    let nope = agent.get("health/service/id/nope").await;
    nope.is(404, r#"{"AggregatedStatus":"critical","Service":null,"Checks":null}"#);
    let nope = agent.get("health/service/name/nope").await;
    nope.is(404, "[]");
    assert_eq!(nope.header("x-consul-reason"), "ServiceName nope Not Found");
    agent.get("health/service/id/").await.is(500, "Missing serviceID");
    agent.stop().await;
}

#[tokio::test]
async fn service_names_the_origin_of_its_definition() {
    let agent = TestAgent::new().await;
    agent.put("service/register", json!({"Name": "web"})).await.is(200, "");
    let definition = crate::definition::parse_api_service(br#"{"Name": "db"}"#).expect("valid");
    let source = crate::local::DefinitionSource::File;
    agent.local.add_service(definition, source, false).await.expect("registered");

    assert_eq!(agent.get("service/web").await.header("x-muster-defined-by"), "api");
    assert_eq!(agent.get("service/db").await.header("x-muster-defined-by"), "file");
    agent.stop().await;
}

#[tokio::test]
async fn request_with_hash_waits_for_a_change_of_the_service() {
    let agent = TestAgent::new().await;
    agent.put("service/register", json!({"Name": "web"})).await.is(200, "");
    let hash = agent.get("service/web").await.header("x-consul-contenthash").to_owned();
    let same = agent.get(&format!("service/web?hash={hash}&wait=50ms")).await;
    assert_eq!((same.code, same.header("x-consul-contenthash")), (200, hash.as_str()));
    let path = format!("service/web?hash={hash}&wait=60s");
    let waiting = agent.get(&path);
    let change = async {
        // The hash does not depend on other services or on checks.
        agent.put("service/register", json!({"Name": "other"})).await.is(200, "");
        agent.put("service/register", json!({"Name": "web", "Port": 1})).await.is(200, "");
    };
    let (answer, ()) = tokio::join!(waiting, change);
    assert_eq!(answer.json()["Port"], 1);
    let hash = answer.header("x-consul-contenthash");
    let path = format!("service/web?hash={hash}&wait=60s");
    let (gone, _) = tokio::join!(agent.get(&path), agent.put("service/deregister/web", ""));
    gone.is(404, "unknown service ID: web");
    agent.get("service/web?wait=abc").await.is(400, "Invalid wait time");
    agent.stop().await;
}

#[tokio::test]
async fn stopping_agent_answers_requests_that_wait_for_a_change() {
    let agent = TestAgent::new().await;
    agent.put("service/register", json!({"Name": "web"})).await.is(200, "");
    let hash = agent.get("service/web").await.header("x-consul-contenthash").to_owned();
    let path = format!("service/web?hash={hash}&wait=60s");
    // The count is higher while a handler holds a reference to `local`.
    let at_rest = Arc::strong_count(&agent.local);
    let (answer, ()) = tokio::join!(agent.get(&path), async {
        while Arc::strong_count(&agent.local) == at_rest {
            tokio::task::yield_now().await;
        }
        agent.tasks.stop();
    });
    answer.is(500, "No cluster leader");
    agent.stop().await;
}

#[tokio::test]
async fn agent_describes_itself_and_the_members() {
    let agent = TestAgent::new().await;
    let myself = agent.get("self").await.json();
    for (_, value) in myself.as_object().expect("an object") {
        assert!(value.is_object() || value.is_null(), "{value}");
    }
    assert_eq!(myself["Config"]["NodeName"], "n1");
    assert_eq!(myself["Config"]["Version"], model::CONSUL_VERSION);
    assert_eq!(myself["DebugConfig"]["SerfAdvertiseAddrLAN"], "tcp://127.0.0.1:8301");
    assert_eq!(myself["DebugConfig"]["SerfPortLAN"], 8301);
    assert_eq!(myself["DebugConfig"]["HTTPSPort"], -1, "it is off");
    assert_eq!(myself["DebugConfig"]["HTTPSAddrs"], serde_json::json!([]));
    assert_eq!(myself["Member"]["Status"], 1);
    assert_eq!(myself["Meta"]["consul-version"], model::CONSUL_VERSION);
    assert_eq!(myself["Stats"]["agent"]["services"], "0");
    assert_eq!(myself["Stats"]["consul"]["leader"], "true");
    let members = agent.get("members").await.json();
    assert_eq!(members[0]["Name"], "n1");
    assert_eq!(members[0]["Tags"]["role"], "consul");
    agent.get("members?filter=Name+==+ghost").await.is(200, "[]");
    agent.get("members?wan=1").await.is(200, "[]");
    agent.get("members?wan=1&segment=x").await.is(400, "Cannot provide a segment with wan=true");
    assert_eq!(agent.get("members?segment=x").await.code, 500);
    assert_eq!(agent.get("version").await.json()["HumanVersion"], model::CONSUL_VERSION);
    assert!(agent.get("host").await.json()["CollectionTime"].is_u64());
    agent.put("join/127.0.0.1", "").await.is(200, "");
    agent.put("force-leave/n1.dc1?prune", "").await.is(200, "");
    let text = agent.get("metrics?format=prometheus").await;
    assert_eq!((text.code, text.header("content-type").starts_with("text/plain")), (200, true));
    assert!(agent.get("metrics").await.json()["Gauges"].is_array());
    agent.stop().await;
}

#[tokio::test]
async fn leave_and_reload_are_answered_when_they_are_done() {
    let mut agent = TestAgent::new().await;
    let url = |path: &str| format!("{}/v1/agent/{path}", agent.base);
    let reload = agent.client.put(url("reload")).send();
    let leave = agent.client.put(url("leave")).send();
    let control = &mut agent.control;
    let (answer, ()) = tokio::join!(reload, async {
        match control.recv().await {
            Some(AgentCommand::Reload(done)) => {
                done.send(Err("web.json: unknown key \"nam\"".into())).expect("waited for");
            }
            other => panic!("not a reload: {other:?}"),
        }
    });
    let answer = answer.expect("an answer");
    assert_eq!(answer.status().as_u16(), 500);
    assert_eq!(answer.text().await.expect("a text"), "web.json: unknown key \"nam\"");
    let (answer, ()) = tokio::join!(leave, async {
        match control.recv().await {
            Some(AgentCommand::Leave(done)) => done.send(Ok(())).expect("waited for"),
            other => panic!("not a leave: {other:?}"),
        }
    });
    assert_eq!(answer.expect("an answer").status().as_u16(), 200);
    agent.stop().await;
}

#[tokio::test]
async fn log_is_sent_with_the_requested_level_and_format() {
    let agent = TestAgent::new().await;
    for (query, code, text) in [
        ("", 200, "INFO json=false\n"),
        ("?loglevel=", 200, "INFO json=false\n"),
        ("?loglevel=DEBUG", 200, "DEBUG json=false\n"),
        ("?loglevel=err&logjson", 200, "ERROR json=true\n"),
        ("?loglevel=warn&logjson=false", 200, "WARN json=true\n"),
        ("?loglevel=loud", 400, "Unknown log level: loud"),
        (
            "?loglevel=trace&logjson",
            429,
            "rate limit exceeded, try again later or against a different server",
        ),
    ] {
        agent.get(&format!("monitor{query}")).await.is(code, text);
    }
    agent.stop().await;
}

#[tokio::test]
async fn metrics_are_sent_after_each_interval() {
    let agent = TestAgent::new().await;
    let url = format!("{}/v1/agent/metrics/stream", agent.base);
    let mut response = agent.client.get(url).send().await.expect("an answer");
    for time in ["10:00:10", "10:00:20", "10:00:30"] {
        agent.metrics_time.fetch_add(10_000, Ordering::Relaxed);
        agent.metrics.last_interval();
        let mut text = Vec::new();
        while !text.ends_with(b"\n}\n") {
            text.extend(response.chunk().await.expect("connected").expect("no end"));
        }
        let metrics: Value = serde_json::from_slice(&text).expect("JSON");
        assert!(metrics["Gauges"].is_array(), "{metrics}");
        let timestamp = metrics["Timestamp"].as_str().unwrap_or_default();
        assert!(timestamp.contains(time), "{timestamp}");
    }
    // An endless response must not delay the end of the agent.
    agent.tasks.stop();
    while let Ok(Some(_)) = response.chunk().await {}
    agent.stop().await;
}
