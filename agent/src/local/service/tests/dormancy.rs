//! Tests of services in files whose checks are critical for too long.

use super::*;

#[tokio::test(start_paused = true)]
async fn service_of_a_file_returns_with_its_drain_and_its_sidecar_when_its_check_passes() {
    let sidecar = json!({"port": 2, "check": {"ttl": "9h", "status": "passing"}});
    let service = json!({"name": "web", "port": 1, "connect": {"sidecar_service": sidecar},
        "check": {"ttl": "9h", "deregister_critical_service_after": "1m"}});
    let config = Config { reloadable: files_with(&[service], &[]), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture
        .local
        .set_maintenance(Some("web"), Some("disk"), &Default::default())
        .await
        .expect("known");
    fixture.servers.until("both services", |all| all.services.len() == 2).await;

    fixture.servers.until("no service", |all| all.services.is_empty()).await;
    // Neither a comparison nor news of its checks brings it back.
    let writes = fixture.servers.catalog().writes.len();
    fixture.local.ttl_update("service:web", Status::Critical, "down").await.expect("it stays");
    let of_sidecar = "service:web-sidecar-proxy";
    fixture.local.ttl_update(of_sidecar, Status::Warning, "slow").await.expect("it stays");
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!(fixture.servers.catalog().writes.len(), writes);
    assert!(fixture.local.offer().is_some_and(|(offer, _)| offer.services.is_empty()));

    fixture.local.ttl_update("service:web", Status::Passing, "up").await.expect("it stays");
    fixture.local.sync_now().await;
    assert_eq!(fixture.servers.catalog().services.len(), 2);
    let statuses = ["service:web", "_service_maintenance:web", of_sidecar]
        .map(|check| fixture.servers.status_of(check));
    assert_eq!(statuses, [Status::Passing, Status::Critical, Status::Warning].map(Some));
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn reload_registers_a_dormant_service_with_all_its_checks() {
    let service =
        json!({"name": "web", "check": {"ttl": "9h", "deregister_critical_service_after": "1m"}});
    let files = files_with(&[service], &[]);
    let config = Config { reloadable: files.clone(), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.servers.until("web", |all| all.services.len() == 1).await;
    fixture.servers.until("no service", |all| all.services.is_empty()).await;

    fixture.local.reload(&files).await.expect("valid");
    fixture.servers.until("web", |all| all.services.len() == 1).await;
    assert_eq!(fixture.servers.status_of("service:web"), Some(Status::Critical));
    fixture.stop().await;
}
