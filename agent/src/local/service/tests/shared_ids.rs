//! Tests of checks that were given the same id.

use super::*;

fn with_ping(name: &str) -> serde_json::Value {
    json!({"name": name, "check": {"id": "ping", "ttl": "1h"}})
}

/// Returns the checks as `id of service`.
fn owners(fixture: &LocalFixture) -> Vec<String> {
    fixture.local.checks().iter().map(|it| format!("{} of {}", it.id, it.service_id)).collect()
}

#[tokio::test(start_paused = true)]
async fn checks_keep_their_ids_through_reloads_and_restarts() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = |files: &ReloadableSettings| Config {
        data_dir: Some(folder.path().to_owned()),
        reloadable: files.clone(),
        ..fake::config()
    };
    let fixture = LocalFixture::new(&config(&files_with(&[with_ping("b")], &[])), true).await;
    fixture.service(&json!({"Name": "c", "Check": {"CheckID": "ping", "TTL": "1h"}})).await;
    // The new service comes first in the files.
    let files = files_with(&[with_ping("a"), with_ping("b")], &[]);
    fixture.local.reload(&files).await.expect("valid");
    let wanted = ["ping of b", "ping:a of a", "ping:c of c"];
    assert_eq!(owners(&fixture), wanted);
    fixture.stop().await;

    let fixture = LocalFixture::new(&config(&files), true).await;
    assert_eq!(owners(&fixture), wanted);
    let by_age: Vec<Name> =
        fixture.local.checks_named("ping").iter().map(|it| it.id.clone()).collect();
    assert_eq!(by_age, ["ping", "ping:c", "ping:a"].map(Name::from));

    fixture.local.reload(&files_with(&[with_ping("a")], &[])).await.expect("valid");
    assert_eq!(owners(&fixture), ["ping:a of a", "ping:c of c"]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn new_file_takes_no_check_from_a_stored_service() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut config = Config { data_dir: Some(folder.path().to_owned()), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;
    fixture.service(&json!({"Name": "old", "Check": {"CheckID": "ping", "TTL": "1h"}})).await;
    fixture.local.ttl_update("ping", Status::Passing, "up").await.expect("a TTL check");
    fixture.stop().await;

    config.reloadable = files_with(&[with_ping("new")], &[]);
    let fixture = LocalFixture::new(&config, true).await;
    assert_eq!(owners(&fixture), ["ping of old", "ping:new of new"]);
    let statuses: Vec<Status> = fixture.local.checks().iter().map(|it| it.status).collect();
    assert_eq!(statuses, [Status::Passing, Status::Critical]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn one_service_or_the_node_can_use_an_id_twice() {
    let up = json!({"id": "up", "ttl": "1h"});
    let web = json!({"name": "web", "checks": [up, up]});
    let of_web = json!({"id": "up", "service_id": "web", "ttl": "1h"});
    let files = files_with(std::slice::from_ref(&web), &[of_web, up.clone(), up]);
    let config = Config { reloadable: files.clone(), ..fake::config() };
    let fixture = LocalFixture::new(&config, true).await;

    let wanted = ["up of web", "up:node of ", "up:node:2 of ", "up:web of web", "up:web:2 of web"];
    assert_eq!(owners(&fixture), wanted);
    fixture.local.reload(&files).await.expect("valid");
    assert_eq!(owners(&fixture), wanted);
    fixture.local.reload(&files_with(&[web], &[])).await.expect("valid");
    assert_eq!(owners(&fixture), ["up of web", "up:web of web"]);
    fixture.stop().await;
}
