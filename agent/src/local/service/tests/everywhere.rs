//! Tests of services that a client has deregistered everywhere.

use super::*;

fn web() -> serde_json::Value {
    json!({"Name": "web", "Checks": [{"TTL": "10s"}, {"TTL": "20s"}]})
}

#[tokio::test(start_paused = true)]
async fn an_agent_removes_what_was_deregistered_everywhere() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&web()).await;
    fixture.service(&json!({"Name": "db"})).await;
    fixture.servers.catalog().deregister_everywhere("web");
    let before = Instant::now();
    fixture.local.compare_now();
    fixture.servers.until("accepted", |catalog| catalog.refuse.is_empty()).await;
    assert!(before.elapsed() < Duration::from_secs(1), "{:?}", before.elapsed());
    let ids = |services: Vec<Arc<ServiceV1>>| -> Vec<String> {
        services.iter().map(|service| service.id.to_string()).collect()
    };
    assert_eq!(ids(fixture.local.services()), ["db"]);
    assert_eq!(fixture.ids(), [""; 0]);
    // The agent does not remember the removal. The client can register the service again.
    fixture.service(&web()).await;
    assert!(fixture.servers.catalog().services.contains_key("web"));
    assert_eq!(fixture.servers.catalog().checks.len(), 2);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_service_that_was_registered_again_since_stays() {
    // Columns: whether a client registers the service again while the agent cannot reach the
    // servers, and whether the service remains.
    for (again, stays) in [(None, false), (Some(web()), true), (Some(changed()), true)] {
        let fixture = LocalFixture::new(&fake::config(), true).await;
        fixture.service(&web()).await;
        fixture.servers.set_up(false);
        // The agent notices within a second that it cannot reach the servers.
        tokio::time::sleep(Duration::from_secs(2)).await;
        fixture.servers.catalog().deregister_everywhere("web");
        if let Some(service) = &again {
            fixture.service(service).await;
        }
        fixture.servers.set_up(true);
        fixture.servers.until("accepted", |catalog| catalog.refuse.is_empty()).await;
        fixture.local.sync_now().await;
        assert_eq!(fixture.local.service("web").is_some(), stays, "{again:?}");
        assert_eq!(fixture.servers.catalog().services.contains_key("web"), stays, "{again:?}");
        fixture.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_that_was_registered_again_at_the_same_time_stays() {
    // In the first case, the client registers the service again just after the removal, before the
    // agent has learned of it. In the second case, the client does so 10 s before the removal.
    for same_time in [true, false] {
        let fixture = LocalFixture::new(&fake::config(), true).await;
        fixture.service(&web()).await;
        if same_time {
            fixture.servers.catalog().deregister_everywhere("web");
            fixture.service(&web()).await;
        } else {
            fixture.service(&web()).await;
            tokio::time::sleep(Duration::from_secs(10)).await;
            fixture.servers.catalog().deregister_everywhere("web");
        }
        fixture.local.compare_now();
        fixture.servers.until("accepted", |catalog| catalog.refuse.is_empty()).await;
        fixture.local.sync_now().await;
        assert_eq!(fixture.local.service("web").is_some(), same_time);
        assert_eq!(fixture.servers.catalog().services.contains_key("web"), same_time);
        fixture.stop().await;
    }
}

/// If the catalog accepted the service before the removal is on disk, an agent that crashes could
/// register the service again at its next start.
#[tokio::test(start_paused = true)]
async fn the_catalog_refuses_a_service_until_its_removal_is_on_disk() {
    let folder = tempfile::tempdir().expect("a directory");
    let config = Config { data_dir: Some(folder.path().into()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.service(&web()).await;
    let mut changes = fixture.local.changed();
    let hanging = fixture.local.store.as_ref().expect("there is a folder").hang();
    fixture.servers.catalog().deregister_everywhere("web");
    fixture.local.compare_now();
    while fixture.local.service("web").is_some() {
        changes.changed().await.expect("the sender exists");
    }
    // Advance the paused clock by hand, because it does not advance while a blocking thread runs.
    for _ in 0..20 {
        tokio::time::advance(Duration::from_secs(1)).await;
        tokio::task::yield_now().await;
    }
    assert!(fixture.servers.catalog().refuse.contains_key("web"));
    drop(hanging);
    // A client can register the service again nevertheless.
    fixture.service(&web()).await;
    fixture.servers.until("registered", |catalog| catalog.services.contains_key("web")).await;
    assert!(fixture.local.service("web").is_some());
    fixture.stop().await;
}

fn changed() -> serde_json::Value {
    json!({"Name": "web", "Port": 81})
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_returns_removes_the_service_unless_it_is_registered_again() {
    for again in [false, true] {
        let folder = tempfile::tempdir().expect("a directory");
        let config = Config { data_dir: Some(folder.path().into()), ..fake::config() };
        let first = LocalFixture::new(&config, true).await;
        first.service(&web()).await;
        let servers = Arc::clone(&first.servers);
        first.stop().await;
        servers.catalog().deregister_everywhere("web");
        servers.set_up(false);
        let second = LocalFixture::with(&config, Arc::clone(&servers)).await.expect("it starts");
        assert!(second.local.service("web").is_some(), "stored");
        if again {
            second.service(&web()).await;
        }
        servers.set_up(true);
        servers.until("accepted", |catalog| catalog.refuse.is_empty()).await;
        second.local.sync_now().await;
        assert_eq!(second.local.service("web").is_some(), again);
        assert_eq!(servers.catalog().services.contains_key("web"), again);
        second.stop().await;
    }
}

/// The catalog may refuse a service that this agent does not have, for example if a client has
/// deregistered it everywhere a second time. If an operator then adds the service to a
/// configuration file, the service must stay.
#[tokio::test(start_paused = true)]
async fn a_service_of_a_configuration_file_stays() {
    let service = parse_file_service(&json!({"name": "web"})).expect("valid");
    let files = ReloadableSettings { services: vec![service], ..fake::reloadable() };
    for is_reload in [false, true] {
        let servers = CatalogServers::new(true);
        servers.catalog().deregister_everywhere("web");
        let first = if is_reload { fake::reloadable() } else { files.clone() };
        let config = Config { reloadable: first, ..fake::config() };
        let fixture = LocalFixture::with(&config, servers).await.expect("it starts");
        if is_reload {
            fixture.local.reload(&files).await.expect("valid");
        }
        fixture.servers.until("registered", |catalog| catalog.services.contains_key("web")).await;
        assert!(fixture.local.service("web").is_some());
        fixture.stop().await;
    }
}
