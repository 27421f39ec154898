//! Tests of maintenance mode that an operator changes through another agent.

use super::*;

const ID: &str = "_service_maintenance:web";

/// Writes a maintenance check of the service `web` to the catalog. This is what another agent does
/// if it receives a client's request for maintenance.
fn request(fixture: &LocalFixture, kind: &str, status: Status) {
    let check = CheckV1 {
        id: ID.into(),
        service_id: "web".into(),
        notes: "disk".into(),
        kind: kind.into(),
        status,
        ..CheckV1::default()
    };
    fixture.servers.catalog().checks.insert(ID.into(), Arc::new(check));
}

#[tokio::test(start_paused = true)]
async fn agent_follows_requests_in_the_catalog() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web"})).await;
    request(&fixture, "", Status::Critical);
    fixture.local.compare_now();
    let is_own = |check: &Arc<CheckV1>| &*check.kind == "maintenance" && &*check.notes == "disk";
    fixture.servers.until("its own check", |all| all.checks.get(ID).is_some_and(is_own)).await;
    assert_eq!(fixture.ids(), [ID]);

    request(&fixture, "", Status::Passing);
    fixture.local.compare_now();
    fixture.servers.until("no check", |all| !all.checks.contains_key(ID)).await;
    assert_eq!(fixture.ids(), [""; 0]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_requests_for_own_services_begin_a_maintenance() {
    // Columns: service on this node, type and status of the check in the catalog. The second row is
    // a check that the agent wrote itself, and whose removal has not reached the catalog.
    for (service, kind, status) in [
        ("db", "", Status::Critical),
        ("web", "maintenance", Status::Critical),
        ("web", "", Status::Passing),
    ] {
        let fixture = LocalFixture::new(&fake::config(), true).await;
        fixture.service(&json!({"Name": service})).await;
        request(&fixture, kind, status);
        fixture.local.compare_now();
        fixture.servers.until("no check", |all| !all.checks.contains_key(ID)).await;
        assert_eq!(fixture.ids(), [""; 0], "{service} {kind} {status:?}");
        fixture.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn newer_changes_on_the_node_take_precedence() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web"})).await;
    fixture.servers.set_up(false);
    request(&fixture, "", Status::Passing);
    fixture
        .local
        .set_maintenance(Some("web"), Some("fan"), &Default::default())
        .await
        .expect("known");
    fixture.servers.set_up(true);
    let is_own = |check: &Arc<CheckV1>| &*check.notes == "fan";
    fixture.servers.until("its own check", |all| all.checks.get(ID).is_some_and(is_own)).await;
    assert_eq!(fixture.ids(), [ID]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn command_that_changes_nothing_here_overwrites_a_request() {
    for (reason, asked) in [(None, Status::Critical), (Some("fan"), Status::Passing)] {
        let fixture = LocalFixture::new(&fake::config(), true).await;
        fixture.service(&json!({"Name": "web"})).await;
        fixture
            .local
            .set_maintenance(Some("web"), reason, &Default::default())
            .await
            .expect("known");
        fixture.local.sync_now().await;

        request(&fixture, "", asked);
        fixture
            .local
            .set_maintenance(Some("web"), reason, &Default::default())
            .await
            .expect("known");
        fixture.local.sync_now().await;
        assert_eq!(fixture.servers.status_of(ID), reason.map(|_| Status::Critical));
        assert_eq!(fixture.local.check(ID).is_some(), reason.is_some());
        fixture.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn other_change_of_the_check_does_not_overwrite_a_request() {
    let fixture = LocalFixture::new(&fake::config(), true).await;
    fixture.service(&json!({"Name": "web"})).await;
    fixture
        .local
        .set_maintenance(Some("web"), Some("fan"), &Default::default())
        .await
        .expect("known");
    fixture.local.sync_now().await;

    request(&fixture, "", Status::Passing);
    fixture.service(&json!({"Name": "web", "Tags": ["new"]})).await;
    assert_eq!((fixture.servers.status_of(ID), fixture.local.check(ID)), (None, None));
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn request_is_followed_but_not_confirmed_while_the_disk_hangs() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.service(&json!({"Name": "web"})).await;
    let hanging = fixture.local.store.as_ref().expect("there is a folder").hang();

    request(&fixture, "", Status::Critical);
    fixture.local.compare_now();
    // Advance the paused clock by hand, because it does not advance while a blocking thread runs.
    for _ in 0..20 {
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    assert_eq!(fixture.ids(), [ID]);
    assert_eq!(&*fixture.servers.catalog().checks[ID].kind, "");

    drop(hanging);
    fixture.servers.until("its own check", |all| !all.checks[ID].kind.is_empty()).await;
    fixture.stop().await;
}
