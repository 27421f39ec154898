mod dormancy;
mod everywhere;
mod lost_addresses;
mod maintenance;
mod shared_ids;

use futures_util::FutureExt as _;
use model::gossip::members::MemberState;
use rt::Tasks;
use serde_json::json;

use super::*;
use crate::definition::{parse_api_check, parse_api_service, parse_file_check, parse_file_service};
use crate::fake::{self, CatalogServers, FakeMembership};
use crate::local::store;
use crate::registries::LocalRegistries;

struct LocalFixture {
    local: Arc<LocalRegistry>,
    servers: Arc<CatalogServers>,
    gossip: Arc<FakeMembership>,
    tasks: Tasks,
}

impl LocalFixture {
    async fn new(config: &Config, up: bool) -> Self {
        Self::with(config, CatalogServers::new(up)).await.expect("it starts")
    }

    async fn with(config: &Config, servers: Arc<CatalogServers>) -> Result<Self, LocalError> {
        let (gossip, tasks) = (FakeMembership::alone(), Tasks::new());
        let (clock, rng) = (Clock::system(), Rng::from_seed(7));
        let (backend, membership) = (servers.clone(), gossip.clone());
        let started = LocalRegistries::start(config, backend, membership, clock, rng, &tasks);
        let local = Arc::clone(started.await?.of_default());
        Ok(Self { local, servers, gossip, tasks })
    }

    async fn service(&self, body: &serde_json::Value) {
        self.try_service(body, false).await.expect("registered");
    }

    async fn try_service(&self, body: &serde_json::Value, replace: bool) -> Result<(), LocalError> {
        let definition = parse_api_service(body.to_string().as_bytes()).expect("valid");
        self.local.add_service(definition, DefinitionSource::Api, replace).await?;
        self.local.sync_now().await;
        Ok(())
    }

    async fn check(&self, body: &serde_json::Value) {
        let definition = parse_api_check(body.to_string().as_bytes()).expect("valid");
        self.local.add_check(definition, DefinitionSource::Api).await.expect("registered");
        self.local.sync_now().await;
    }

    fn ids(&self) -> Vec<String> {
        self.local.checks().iter().map(|check| check.id.to_string()).collect()
    }

    async fn stop(self) {
        let left = self.tasks.stop_and_wait(Duration::from_secs(60)).await;
        assert!(left.unfinished.is_empty(), "{left:?}");
    }
}

/// Returns the settings of files with these services, and with these checks outside of them.
fn files_with(services: &[serde_json::Value], checks: &[serde_json::Value]) -> ReloadableSettings {
    ReloadableSettings {
        services: services.iter().map(|it| parse_file_service(it).expect("valid")).collect(),
        checks: checks.iter().map(|it| parse_file_check(it).expect("valid")).collect(),
        ..fake::reloadable()
    }
}

#[tokio::test(start_paused = true)]
async fn a_registration_is_in_the_catalog_when_it_returns() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.servers.until("the node", |catalog| catalog.node.is_some()).await;
    fixture
        .service(&json!({"Name": "web", "ID": "web-1", "Port": 80, "Check": {"TTL": "10s"}}))
        .await;
    {
        let catalog = fixture.servers.catalog();
        let service = &catalog.services["web-1"];
        assert_eq!((&*service.name, &*service.node, service.port), ("web", "n1", 80));
        let check = &catalog.checks["service:web-1"];
        assert_eq!((&*check.name, check.status), ("Service 'web' check", Status::Critical));
        assert_eq!((&*check.service_name, &*check.kind), ("web", "ttl"));
        let node = catalog.node.as_ref().expect("registered");
        let meta = node.meta.as_ref().expect("given");
        let keys: Vec<&str> = meta.keys().map(|key| &**key).collect();
        assert_eq!(keys, ["consul-network-segment", "consul-version"]);
        let tagged = node.tagged_addresses.as_ref().expect("given");
        let keys: Vec<&str> = tagged.keys().map(|key| &**key).collect();
        assert_eq!(keys, ["lan", "lan_ipv4", "wan", "wan_ipv4"]);
    }
    fixture.local.ttl_update("service:web-1", Status::Passing, "fine").await.expect("a TTL check");
    fixture.local.sync_now().await;
    assert_eq!(fixture.servers.status_of("service:web-1"), Some(Status::Passing));
    fixture.local.remove_service("web-1", &Default::default()).await.expect("known");
    fixture.local.sync_now().await;
    assert!(fixture.servers.catalog().services.is_empty());
    assert!(fixture.servers.catalog().checks.is_empty());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn registrations_without_servers_are_pushed_later() {
    let fixture = LocalFixture::new(&fake::config(), false).await;
    let before = Instant::now();
    fixture.service(&json!({"Name": "web"})).await;
    assert_eq!(before.elapsed(), Duration::ZERO);
    fixture.servers.set_up(true);
    fixture.servers.until("web", |catalog| catalog.services.contains_key("web")).await;
    assert!(before.elapsed() < Duration::from_secs(4), "{:?}", before.elapsed());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn comparison_repairs_the_catalog() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web"})).await;
    {
        let mut catalog = fixture.servers.catalog();
        let stray = ServiceV1 {
            id: "stray".into(),
            name: "stray".into(),
            ..catalog.services["web"].as_ref().clone()
        };
        let consul = ServiceV1 { id: "consul".into(), name: "consul".into(), ..stray.clone() };
        catalog.services.clear();
        catalog.services.insert("stray".into(), Arc::new(stray));
        catalog.services.insert("consul".into(), Arc::new(consul));
    }
    fixture
        .servers
        .until("repaired", |catalog| catalog.services.keys().map(|id| &**id).eq(["consul", "web"]))
        .await;
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn new_server_or_leader_causes_a_comparison_within_seconds() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web"})).await;
    for another in ["server", "leader"] {
        fixture.servers.catalog().services.clear();
        let before = Instant::now();
        match another {
            "leader" => fixture.local.on_new_leader(),
            _ => fixture.gossip.add_member(fake::member("n2", 2, MemberState::Alive)),
        }
        fixture.servers.until("web again", |catalog| catalog.services.contains_key("web")).await;
        let took = before.elapsed();
        assert!(took <= Duration::from_secs(3), "a new {another}: {took:?}");
    }
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn refused_service_does_not_delay_others() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    let refused = RpcError::PermissionDenied("no".into());
    fixture.servers.catalog().refuse.insert("bad".into(), refused);
    fixture.service(&json!({"Name": "bad"})).await;
    fixture.service(&json!({"Name": "good"})).await;
    assert!(fixture.servers.catalog().services.contains_key("good"));
    let tries = |fixture: &LocalFixture| {
        let catalog = fixture.servers.catalog();
        let named = |op: &&model::rpc::Op| {
            matches!(op,
            model::rpc::Op::Register(r) if r.services.iter().any(|s| &*s.id == "bad"))
        };
        catalog.writes.iter().filter(named).count()
    };
    assert_eq!(tries(&fixture), 1);
    // The servers may accept the service as soon as the leader has registered the node. So the
    // agent soon tries again.
    fixture.servers.catalog().refuse.clear();
    let before = Instant::now();
    fixture.servers.until("bad", |catalog| catalog.services.contains_key("bad")).await;
    assert_eq!(tries(&fixture), 2);
    assert!(before.elapsed() <= Duration::from_secs(2), "{:?}", before.elapsed());
    fixture.stop().await;
}

use model::rpc::RpcError;

#[tokio::test(start_paused = true)]
async fn expired_ttl_check_keeps_its_last_output() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.check(&json!({"Name": "mem", "TTL": "10s"})).await;
    fixture.local.ttl_update("mem", Status::Passing, "fine").await.expect("a TTL check");
    let before = Instant::now();
    fixture
        .servers
        .until("passing", |catalog| {
            catalog.checks.get("mem").is_some_and(|check| check.status == Status::Passing)
        })
        .await;
    fixture
        .servers
        .until("expired", |catalog| catalog.checks["mem"].status == Status::Critical)
        .await;
    assert_eq!(before.elapsed().as_secs(), 10);
    let output = fixture.local.check("mem").expect("registered").output.clone();
    assert_eq!(&*output, "TTL expired (last output before timeout follows): fine");
    let error = fixture.local.ttl_update("nope", Status::Passing, "").await.expect_err("unknown");
    assert_eq!(
        error.to_string(),
        "Unknown check ID \"nope\". Ensure that the check ID is passed, not the check name."
    );
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_service_that_stays_critical_is_deregistered() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    let check = json!({"TTL": "10s", "DeregisterCriticalServiceAfter": "10s"});
    fixture.service(&json!({"Name": "web", "Check": check})).await;
    let before = Instant::now();
    fixture.servers.until("reaped", |catalog| catalog.services.is_empty()).await;
    // The configured 10 s are raised to the minimum of one minute. Every 30 s, the agent searches
    // for services that were critical for too long.
    let took = before.elapsed().as_secs();
    assert!((60..=95).contains(&took), "{took}");
    assert!(fixture.local.services().is_empty());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn changed_output_is_pushed_later() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.check(&json!({"Name": "mem", "TTL": "1h"})).await;
    fixture.local.ttl_update("mem", Status::Critical, "first words").await.expect("a TTL check");
    fixture.local.sync_now().await;
    let start = Instant::now();
    fixture.local.ttl_update("mem", Status::Critical, "new words").await.expect("a TTL check");
    fixture.local.sync_now().await;
    assert_eq!(&*fixture.servers.catalog().checks["mem"].output, "first words");
    fixture.servers.until("pushed", |catalog| &*catalog.checks["mem"].output == "new words").await;
    let took = start.elapsed().as_secs();
    assert!((150..=450).contains(&took), "{took}");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn checks_of_an_earlier_registration_are_kept_or_replaced() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web", "Check": {"TTL": "10s", "Status": "passing"}})).await;
    fixture.local.set_maintenance(Some("web"), Some(""), &Default::default()).await.expect("known");
    fixture
        .service(&json!({"Name": "web", "Checks": [{"TTL": "10s"}, {"CheckID": "b", "TTL": "9s"}]}))
        .await;
    assert_eq!(fixture.ids(), ["_service_maintenance:web", "b", "service:web", "service:web:1"]);
    let again = json!({"Name": "web", "Check": {"TTL": "20s", "Status": "warning"}});
    fixture.try_service(&again, true).await.expect("registered");
    assert_eq!(fixture.ids(), ["_service_maintenance:web", "service:web"]);
    let status = fixture.local.check("service:web").expect("there").status;
    assert_eq!(status, Status::Passing, "a known check keeps its status");
    let renamed = json!({"Name": "shop", "ID": "web"});
    fixture.service(&renamed).await;
    assert_eq!(&*fixture.local.check("service:web").expect("there").service_name, "shop");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn maintenance_keeps_its_first_reason() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    let unknown = fixture
        .local
        .set_maintenance(Some("x"), Some("y"), &Default::default())
        .await
        .expect_err("unknown");
    assert_eq!(
        unknown.to_string(),
        "Unknown service ID \"x\". Ensure that the service ID is passed, not the service name."
    );
    fixture
        .local
        .set_maintenance(None, Some("disk"), &Default::default())
        .await
        .expect("always there");
    fixture
        .local
        .set_maintenance(None, Some("fan"), &Default::default())
        .await
        .expect("always there");
    let check = fixture.local.check("_node_maintenance").expect("there");
    assert_eq!((&*check.notes, &*check.kind), ("disk", "maintenance"));
    assert_eq!((&*check.name, check.status), ("Node Maintenance Mode", Status::Critical));
    fixture.local.set_maintenance(None, None, &Default::default()).await.expect("always there");
    fixture.local.set_maintenance(None, None, &Default::default()).await.expect("idempotent");
    assert!(fixture.local.checks().is_empty());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn scripts_must_be_enabled() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    for script in [
        json!({"Name": "s", "Args": ["true"], "Interval": "10s"}),
        json!({"Name": "s", "Args": ["true"], "DockerContainerID": "d", "Interval": "10s"}),
    ] {
        let definition = parse_api_check(script.to_string().as_bytes()).expect("valid");
        let error =
            fixture.local.add_check(definition, DefinitionSource::Api).await.expect_err("off");
        assert_eq!(
            error.to_string(),
            "Scripts are disabled on this agent from remote calls; to enable, configure \
             'enable_script_checks' to true"
        );
    }
    fixture.stop().await;
    let files = Config {
        reloadable: ReloadableSettings {
            checks: vec![
                parse_file_check(&json!({"name": "s", "args": ["true"], "interval": "10s"}))
                    .expect("valid"),
            ],
            ..fake::reloadable()
        },
        ..fake::config()
    };
    let error = LocalFixture::with(&files, CatalogServers::new(true)).await.err().expect("off");
    assert_eq!(
        error.to_string(),
        "check \"s\": Scripts are disabled on this agent; to enable, configure \
         'enable_script_checks' or 'enable_local_script_checks' to true"
    );
    let allowed = Config { enable_local_script_checks: true, ..files };
    let fixture = LocalFixture::new(&allowed, true).await;
    assert_eq!(fixture.ids(), ["s"]);
    fixture.stop().await;
}

#[tokio::test]
async fn stored_scripts_do_not_run_while_scripts_are_disabled() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = |enable_script_checks| Config {
        data_dir: Some(folder.path().to_owned()),
        enable_script_checks,
        ..fake::config()
    };
    let fixture = LocalFixture::new(&config(true), true).await;
    fixture.check(&json!({"Name": "s", "Args": ["true"], "Interval": "1h"})).await;
    fixture.check(&json!({"Name": "t", "TTL": "1h"})).await;
    fixture.stop().await;
    for enabled in [false, true, false] {
        let fixture = LocalFixture::new(&config(enabled), true).await;
        assert_eq!(fixture.ids(), ["s", "t"], "nothing is lost");
        fixture
            .servers
            .until("the first result", |catalog| {
                catalog.checks.get("s").is_some_and(|check| check.status == Status::Passing)
            })
            .await;
        let check = fixture.local.check("s").expect("kept");
        let reason = "This check does not run, because enable_script_checks is off.";
        let output = if enabled { "" } else { reason };
        assert_eq!((check.status, &*check.output), (Status::Passing, output));
        fixture.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn registrations_over_http_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture
        .service(&json!({"Name": "web", "Tags": ["a"], "Checks": [{"TTL": "1h"}, {"TTL": "1h"}]}))
        .await;
    fixture.service(&json!({"Name": "gone"})).await;
    fixture.local.remove_service("gone", &Default::default()).await.expect("known");
    fixture.check(&json!({"Name": "alone", "TTL": "1h", "Status": "passing"})).await;
    fixture.local.ttl_update("service:web:1", Status::Passing, "up").await.expect("a TTL check");
    fixture
        .local
        .ttl_update("service:web:2", Status::Critical, "later")
        .await
        .expect("a TTL check");
    fixture
        .local
        .set_maintenance(Some("web"), Some("disk"), &Default::default())
        .await
        .expect("known");
    fixture.stop().await;

    let fixture = LocalFixture::new(&config, true).await;
    let services = fixture.local.services();
    assert_eq!(services.len(), 1);
    assert_eq!(services[0].tags, ["a".into()]);
    let seen: Vec<_> = fixture
        .local
        .checks()
        .iter()
        .map(|check| (check.id.to_string(), check.status, check.output.to_string()))
        .collect();
    let row = |id: &str, status, output: &str| (id.to_owned(), status, output.to_owned());
    assert_eq!(
        seen,
        [
            row("_service_maintenance:web", Status::Critical, ""),
            row("alone", Status::Passing, ""),
            row("service:web:1", Status::Passing, "up"),
            row("service:web:2", Status::Critical, "later"),
        ]
    );
    fixture.stop().await;
}

/// Opens a port that answers the first HTTP request with status 200, and never answers the others.
async fn answers_once(tasks: &Tasks) -> std::net::SocketAddr {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("free port");
    let address = listener.local_addr().expect("bound");
    tasks.spawn_until_stop("health", async move {
        let mut held = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            if held.is_empty() {
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nup").await;
            }
            held.push(stream);
        }
    });
    address
}

#[tokio::test]
async fn status_of_a_check_survives_a_restart_before_the_check_has_run() {
    let (folder, tasks) = (tempfile::tempdir().expect("a folder"), Tasks::new());
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let servers = CatalogServers::new(true);
    let fixture = LocalFixture::with(&config, servers.clone()).await.expect("it starts");
    let url = format!("http://{}/", answers_once(&tasks).await);
    let check = json!({"HTTP": url, "Interval": "1h", "Timeout": "1h"});
    fixture.service(&json!({"Name": "web", "Check": check})).await;
    let healthy = |catalog: &fake::Catalog| {
        catalog.checks.get("service:web").is_some_and(|check| check.status == Status::Passing)
    };
    servers.until("healthy", healthy).await;
    fixture.stop().await;

    let writes = servers.catalog().writes.len();
    let fixture = LocalFixture::with(&config, servers.clone()).await.expect("it starts");
    let check = fixture.local.check("service:web").expect("stored");
    assert_eq!(check.status, Status::Passing);
    assert!(check.output.contains("200 OK"), "{}", check.output);
    fixture.local.sync_now().await;
    assert_eq!(servers.catalog().writes.len(), writes, "the catalog never sees another status");
    fixture.stop().await;
    tasks.stop_and_wait(Duration::from_secs(10)).await;
}

#[tokio::test(start_paused = true)]
async fn stored_service_beyond_the_size_limits_is_restored() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    let mut large = parse_api_service(br#"{"Name": "web"}"#).expect("valid");
    large.service.tags = vec!["a".into(); 5_000];
    fixture.local.add_service(large, DefinitionSource::Api, false).await.expect("stored");
    fixture.stop().await;
    let fixture = LocalFixture::new(&config, true).await;
    assert_eq!(fixture.local.service("web").expect("restored").tags.len(), 5_000);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn definition_in_a_file_replaces_the_stored_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let plain = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&plain, true).await;
    fixture.service(&json!({"Name": "web", "Port": 1, "Check": {"TTL": "1h"}})).await;
    fixture.stop().await;
    let service = parse_file_service(&json!({"name": "web", "port": 2})).expect("valid");
    let files = ReloadableSettings { services: vec![service], ..fake::reloadable() };
    let fixture = LocalFixture::new(&Config { reloadable: files, ..plain.clone() }, true).await;
    assert_eq!(fixture.local.service("web").expect("there").port, 2);
    fixture.stop().await;
    let fixture = LocalFixture::new(&plain, true).await;
    assert!(fixture.local.service("web").is_none());
    assert!(fixture.ids().is_empty(), "its check lost its service");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn reload_replaces_definitions_and_keeps_statuses() {
    let file = |port: u16| {
        let json = json!({"name": "web", "port": port,
            "check": {"ttl": "1h", "status": "warning"}, "checks": [{"id": "x", "ttl": "1h"}]});
        parse_file_service(&json).expect("valid")
    };
    let files = ReloadableSettings { services: vec![file(1)], ..fake::reloadable() };
    let fixture = LocalFixture::new(&Config { reloadable: files, ..fake::config() }, true).await;
    fixture.service(&json!({"Name": "api"})).await;
    assert_eq!(fixture.ids(), ["service:web:2", "x"]);
    fixture.local.ttl_update("x", Status::Passing, "up").await.expect("a TTL check");

    let mut changed = file(2);
    changed.checks.retain(|check| &*check.check.id == "x");
    let files = ReloadableSettings {
        services: vec![changed],
        node_meta: [("rack".to_owned(), "4".to_owned())].into(),
        ..fake::reloadable()
    };
    fixture.local.reload(&files).await.expect("valid");
    assert_eq!(fixture.local.service("web").expect("there").port, 2);
    assert_eq!(fixture.ids(), ["x"]);
    assert_eq!(fixture.local.check("x").expect("there").status, Status::Passing);
    fixture
        .servers
        .until("metadata", |catalog| {
            let meta = catalog.node.as_ref().and_then(|node| node.meta.clone());
            meta.is_some_and(|meta| meta.contains_key("rack"))
        })
        .await;
    let homeless = parse_file_check(&json!({"name": "h", "ttl": "1s", "service_id": "none"}));
    let wrong = ReloadableSettings { checks: vec![homeless.expect("valid")], ..fake::reloadable() };
    let error = fixture.local.reload(&wrong).await.expect_err("no such service");
    assert_eq!(error.to_string(), "check \"h\": ServiceID \"none\" does not exist");
    assert!(fixture.local.service("web").is_some(), "nothing was changed");
    fixture.local.reload(&fake::reloadable()).await.expect("valid");
    assert!(fixture.local.service("web").is_none());
    assert!(fixture.local.service("api").is_some());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_pushed_while_paused() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.servers.until("the node", |catalog| catalog.node.is_some()).await;
    let paused = fixture.local.pause();
    let before = Instant::now();
    fixture.service(&json!({"Name": "web"})).await;
    assert_eq!(before.elapsed().as_secs(), 7, "a client waits no longer than for a leader");
    assert!(fixture.servers.catalog().services.is_empty());
    drop(paused);
    fixture.servers.until("web", |catalog| catalog.services.contains_key("web")).await;
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leaving_node_does_not_register_itself_again() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.servers.until("the node", |catalog| catalog.node.is_some()).await;
    fixture.local.retire();
    // The leader has removed the node.
    fixture.servers.catalog().node = None;
    drop(fixture.local.pause());
    fixture.service(&json!({"Name": "web"})).await;
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert!(fixture.servers.catalog().node.is_none());
    assert!(fixture.servers.catalog().services.is_empty());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn new_server_shortens_the_pause_after_a_failed_comparison() {
    let servers = CatalogServers::new(true);
    servers.catalog().unreadable = true;
    let fixture = LocalFixture::with(&fake::config(), servers).await.expect("it starts");
    tokio::time::sleep(Duration::from_secs(1)).await;
    fixture.servers.catalog().unreadable = false;
    let before = Instant::now();
    fixture.gossip.add_member(fake::member("n2", 2, MemberState::Alive));
    fixture.servers.until("the node", |catalog| catalog.node.is_some()).await;
    assert!(before.elapsed() <= Duration::from_secs(4), "{:?}", before.elapsed());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn maintenance_and_checks_of_a_service_in_a_file_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let service = json!({"name": "web", "port": 2, "check": {"ttl": "1h"}});
    let files = ReloadableSettings {
        services: vec![parse_file_service(&service).expect("valid")],
        ..fake::reloadable()
    };
    let config = Config {
        data_dir: Some(folder.path().to_owned()),
        reloadable: files.clone(),
        ..fake::config()
    };
    let fixture = LocalFixture::new(&config, true).await;
    fixture
        .local
        .set_maintenance(Some("web"), Some("upgrade"), &Default::default())
        .await
        .expect("known");
    fixture.check(&json!({"Name": "extra", "ServiceID": "web", "TTL": "1h"})).await;
    fixture.local.ttl_update("extra", Status::Passing, "up").await.expect("a TTL check");
    fixture.local.ttl_update("service:web", Status::Warning, "hm").await.expect("a TTL check");
    let before = fixture.ids();
    assert_eq!(before, ["_service_maintenance:web", "extra", "service:web"]);
    fixture.stop().await;

    for _ in 0..2 {
        let fixture = LocalFixture::new(&config, true).await;
        assert_eq!(fixture.ids(), before);
        let status = |id: &str| fixture.local.check(id).expect("there").status;
        assert_eq!(status("_service_maintenance:web"), Status::Critical);
        assert_eq!((status("extra"), status("service:web")), (Status::Passing, Status::Warning));
        fixture.local.reload(&files).await.expect("valid");
        assert_eq!(fixture.ids(), before, "after a reload");
        fixture.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn ids_that_differ_only_in_case_are_refused() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web", "Check": {"CheckID": "up", "TTL": "1h"}})).await;
    for (body, text) in [
        (json!({"Name": "Web"}), "Service ID \"Web\" differs only in case from \"web\""),
        (
            json!({"Name": "db", "Check": {"CheckID": "UP", "TTL": "1h"}}),
            "Check ID \"UP\" differs only in case from \"up\"",
        ),
        (
            json!({"Name": "db", "Checks": [{"CheckID": "a", "TTL": "1h"},
                {"CheckID": "A", "TTL": "1h"}]}),
            "Check ID \"A\" differs only in case from \"a\"",
        ),
    ] {
        let error = fixture.try_service(&body, false).await.expect_err("refused").to_string();
        assert!(error.contains(text), "{error}");
    }
    assert_eq!((fixture.local.services().len(), fixture.ids()), (1, vec!["up".to_owned()]));
    // The old check is removed before the new one is added, so their ids do not conflict.
    let body = json!({"Name": "web", "Check": {"CheckID": "UP", "TTL": "1h"}});
    fixture.try_service(&body, true).await.expect("replaced");
    assert_eq!(fixture.ids(), ["UP"]);
    assert!(fixture.servers.catalog().checks.keys().map(|id| &**id).eq(["UP"]));

    // If definitions in configuration files have conflicting ids, the agent must start
    // nevertheless. If a definition in a file conflicts with a client's registration, it replaces
    // the registration.
    let service = |json| parse_file_service(&json).expect("valid");
    let files = ReloadableSettings {
        services: vec![service(json!({"name": "WEB"})), service(json!({"name": "wEB"}))],
        checks: vec![parse_file_check(&json!({"name": "Up", "ttl": "1h"})).expect("valid")],
        ..fake::reloadable()
    };
    fixture.local.reload(&files).await.expect("valid");
    let services: Vec<_> = fixture.local.services().iter().map(|row| row.id.to_string()).collect();
    assert_eq!((services, fixture.ids()), (vec!["WEB".to_owned()], vec!["Up".to_owned()]));
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn hanging_disk_delays_neither_checks_nor_the_catalog() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    let check = json!({"TTL": "1h", "DeregisterCriticalServiceAfter": "1m"});
    fixture.service(&json!({"Name": "dead", "Check": check})).await;
    let hanging = fixture.local.store.as_ref().expect("there is a folder").hang();
    let definition = parse_api_service(br#"{"Name": "web", "Check": {"TTL": "1h"}}"#);
    let local = Arc::clone(&fixture.local);
    let registered = local.add_service(definition.expect("valid"), DefinitionSource::Api, false);
    tokio::pin!(registered);
    assert!(registered.as_mut().now_or_never().is_none(), "it waits for the disk");
    fixture.servers.until("web", |catalog| catalog.services.contains_key("web")).await;
    // Advance the paused clock by hand, because it does not advance while a blocking thread runs.
    tokio::time::advance(Duration::from_secs(61)).await;
    let error = registered.await.expect_err("the disk hangs").to_string();
    assert!(error.contains("the change is in effect"), "{error}");
    fixture.local.reap();
    let reloaded = fixture.local.reload(&fake::reloadable()).now_or_never();
    assert!(matches!(reloaded, Some(Ok(()))), "{reloaded:?}");
    assert!(fixture.local.service("dead").is_none());
    drop(hanging);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn service_that_recovers_in_time_is_not_deregistered() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    for name in ["a", "b"] {
        let check = json!({"TTL": "1h", "DeregisterCriticalServiceAfter": "1m"});
        fixture.service(&json!({"Name": name, "Check": check})).await;
    }
    let hanging = fixture.local.store.as_ref().expect("there is a folder").hang();
    // From here on, this test must not wait. Otherwise, the task that calls `reap` every 30 s would
    // run first.
    tokio::time::advance(Duration::from_secs(61)).await;
    let local = Arc::clone(&fixture.local);
    local.reap();
    let recovers = local.ttl_update("service:b", Status::Passing, "up");
    tokio::pin!(recovers);
    let told = recovers.as_mut().now_or_never();
    drop(hanging);
    if told.is_none() {
        recovers.await.expect("a TTL check");
    }
    let there = fixture.local.service("b").is_some();
    assert_eq!(told.is_none_or(|result| result.is_ok()), there, "its client was told the truth");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn expired_status_is_not_restored_after_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.check(&json!({"Name": "mem", "TTL": "1h"})).await;
    fixture.local.ttl_update("mem", Status::Passing, "fine").await.expect("a TTL check");
    fixture.check(&json!({"Name": "mem", "TTL": "1s"})).await;
    fixture
        .servers
        .until("expired", |catalog| {
            catalog.checks.get("mem").is_some_and(|check| check.status == Status::Critical)
        })
        .await;
    fixture.stop().await;
    let fixture = LocalFixture::new(&config, true).await;
    assert_eq!(fixture.local.check("mem").expect("stored").status, Status::Critical);
    fixture.stop().await;
}

#[tokio::test]
async fn planned_restart_extends_the_status_of_a_ttl_check_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let restart = async |fixture: LocalFixture| {
        fixture.local.keep_statuses();
        fixture.stop().await;
        let stored = store::open(folder.path().join("local.redb")).await.expect("sound").1;
        stored[DEFAULT_NAMESPACE].statuses["mem"].expires_wall_ms
    };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.check(&json!({"Name": "mem", "TTL": "1h"})).await;
    fixture.local.ttl_update("mem", Status::Passing, "fine").await.expect("a TTL check");
    tokio::time::sleep(Duration::from_millis(20)).await;
    let stopped_ms = Clock::system().wall_ms();
    let expires_ms = restart(fixture).await;
    assert!(expires_ms >= stopped_ms + 3_600_000, "{expires_ms} {stopped_ms}");

    let fixture = LocalFixture::new(&config, true).await;
    assert_eq!(fixture.local.check("mem").expect("stored").status, Status::Passing);
    assert_eq!(restart(fixture).await, expires_ms, "there was no report since the last restart");
}

#[tokio::test(start_paused = true)]
async fn replaced_node_does_not_write_to_the_catalog() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web", "Check": {"TTL": "1h"}})).await;
    {
        let mut catalog = fixture.servers.catalog();
        let node = Arc::make_mut(catalog.node.as_mut().expect("registered"));
        node.id = Some(model::NodeId([9; 16]));
        catalog.services.clear();
        catalog.checks.clear();
    }
    fixture.local.ttl_update("service:web", Status::Passing, "here").await.expect("a TTL check");
    fixture.service(&json!({"Name": "db"})).await;
    assert!(fixture.servers.catalog().services.is_empty());
    assert!(fixture.servers.catalog().checks.is_empty());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn changes_without_servers_are_pushed_after_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.service(&json!({"Name": "gone"})).await;
    fixture.service(&json!({"Name": "web", "Check": {"TTL": "1h"}})).await;
    let servers = Arc::clone(&fixture.servers);
    servers.until("web", |catalog| catalog.services.contains_key("web")).await;
    servers.set_up(false);
    fixture.local.remove_service("gone", &Default::default()).await.expect("known");
    fixture.service(&json!({"Name": "new"})).await;
    fixture.local.ttl_update("service:web", Status::Passing, "fine").await.expect("a TTL check");
    fixture.stop().await;
    assert!(servers.catalog().services.keys().map(|id| &**id).eq(["gone", "web"]));

    let fixture = LocalFixture::with(&config, Arc::clone(&servers)).await.expect("it starts");
    servers.set_up(true);
    let pushed = servers.until("all changes", |catalog| {
        let check = catalog.checks.get("service:web");
        catalog.services.keys().map(|id| &**id).eq(["new", "web"])
            && check.is_some_and(|check| check.status == Status::Passing)
    });
    pushed.await;
    fixture.stop().await;
}
