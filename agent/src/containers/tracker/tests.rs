use std::time::Duration;

use rt::{Clock, Rng, Tasks};

use super::*;
use crate::config::{Config, ContainerSettings};
use crate::containers::tests::{description, id, parsed, rules};
use crate::definition::parse_api_service;
use crate::fake::{self, CatalogServers, FakeMembership};
use crate::registries::LocalRegistries;

const WEB: [&str; 2] = ["SERVICE_ID=web", "SERVICE_CHECK_TTL=100s"];

async fn start_with(config: &Config, tasks: &Tasks) -> ContainerTracker {
    let (servers, gossip) = (CatalogServers::new(true), FakeMembership::alone());
    let (clock, rng) = (Clock::system(), Rng::from_seed(1));
    let local = LocalRegistries::start(config, servers, gossip, clock, rng, tasks).await;
    ContainerTracker::new(
        rules(config.containers.clone().unwrap_or_default()),
        Arc::clone(local.expect("it starts").of_default()),
    )
}

async fn start(keep_failed: bool, tasks: &Tasks) -> ContainerTracker {
    let containers = Some(ContainerSettings { keep_failed, ..ContainerSettings::default() });
    start_with(&Config { containers, ..fake::config() }, tasks).await
}

/// Reports a container with these variables and this state.
fn inspect(
    tracker: &mut ContainerTracker,
    number: u8,
    env: &[&str],
    state: Value,
) -> Vec<ContainerId> {
    let mut found = description(env);
    found["State"] = state;
    tracker.on_inspected(id(number), Some(&parsed(&found)))
}

fn run(tracker: &mut ContainerTracker, number: u8, env: &[&str]) {
    inspect(tracker, number, env, json!({"Running": true}));
}

async fn register(tracker: &ContainerTracker, body: Value) {
    let definition = parse_api_service(body.to_string().as_bytes()).expect("valid");
    tracker.local.add_service(definition, DefinitionSource::Api, false).await.expect("registered");
}

fn names(tracker: &ContainerTracker) -> Vec<String> {
    tracker.local.services().iter().map(|row| row.name.to_string()).collect()
}

fn checks(tracker: &ContainerTracker) -> Vec<String> {
    tracker.local.checks().iter().map(|row| format!("{} {}", row.id, row.status.as_str())).collect()
}

#[tokio::test(start_paused = true)]
async fn health_is_a_check_and_a_pause_is_maintenance() {
    let tasks = Tasks::new();
    let mut tracker = start(false, &tasks).await;
    let state = |status: &str, paused: bool| {
        let log = json!([{"Output": "old"}, {"Output": "no database\n"}]);
        json!({"Running": true, "Paused": paused, "Health": {"Status": status, "Log": log}})
    };
    let env = ["SERVICE_ID=web"];
    for (status, expected) in [
        ("starting", &["container:web critical"][..]),
        ("healthy", &["container:web passing"]),
        ("", &[]),
        ("unhealthy", &["container:web critical"]),
    ] {
        inspect(&mut tracker, 1, &env, state(status, false));
        assert_eq!(checks(&tracker), expected, "{status}");
    }
    assert_eq!(&*tracker.local.checks()[0].output, "The container is unhealthy.\nno database");
    inspect(&mut tracker, 1, &env, state("none", true));
    assert_eq!(checks(&tracker), ["_service_maintenance:web:paused critical"]);
    tracker
        .local
        .set_maintenance(Some("web"), Some("repair"), &Default::default())
        .await
        .expect("it exists");
    inspect(&mut tracker, 1, &env, state("none", false));
    assert_eq!(checks(&tracker), ["_service_maintenance:web critical"]);
    inspect(&mut tracker, 1, &env, json!({"Running": true, "Restarting": true}));
    assert!(names(&tracker).is_empty() && tracker.report().is_empty());
}

#[tokio::test(start_paused = true)]
async fn comparison_changes_nothing_and_does_not_renew_a_ttl() {
    let tasks = Tasks::new();
    let mut tracker = start(false, &tasks).await;
    run(&mut tracker, 1, &WEB);
    tracker.local.ttl_update("service:web", Status::Passing, "").await.expect("a TTL check");
    tokio::time::sleep(Duration::from_secs(60)).await;
    let changed = tracker.local.changed();
    run(&mut tracker, 1, &WEB);
    assert!(!changed.has_changed().expect("open"));
    tokio::time::sleep(Duration::from_secs(50)).await;
    assert_eq!(checks(&tracker), ["service:web critical"]);
}

#[tokio::test(start_paused = true)]
async fn container_never_replaces_or_removes_what_others_registered() {
    let tasks = Tasks::new();
    let mut tracker = start(false, &tasks).await;
    let ttl = json!({"TTL": "1h", "Status": "passing"});
    register(&tracker, json!({"Name": "db", "Checks": [ttl, ttl]})).await;
    for (wanted, reason) in [
        ("db", "the service ID \"db\" is already in use"),
        ("DB", "differs only in case"),
        ("db:1", "the check ID \"service:db:1\" is already in use"),
        ("consul", "the service ID \"consul\" is already in use"),
    ] {
        run(&mut tracker, 1, &[&format!("SERVICE_ID={wanted}"), "SERVICE_CHECK_TTL=1s"]);
        let report = tracker.report().remove(0);
        assert_eq!(report["Status"], "refused");
        assert!(report["Reasons"][0].as_str().expect("a reason").contains(reason), "{report}");
        tracker.on_inspected(id(1), None);
    }
    run(&mut tracker, 2, &WEB);
    register(&tracker, json!({"Name": "web"})).await;
    assert_eq!(tracker.report()[0]["Status"], "refused");
    tracker.on_inspected(id(2), None);
    assert_eq!(names(&tracker), ["db", "web"]);
    assert_eq!(checks(&tracker), ["service:db:1 passing", "service:db:2 passing"]);
}

#[tokio::test(start_paused = true)]
async fn id_goes_to_the_container_that_waits_for_it() {
    let tasks = Tasks::new();
    let mut tracker = start(true, &tasks).await;
    let (old, new) = (["SERVICE_ID=web", "SERVICE_NAME=old"], ["SERVICE_ID=web"]);
    run(&mut tracker, 1, &old);
    run(&mut tracker, 2, &new);
    assert_eq!(names(&tracker), ["old"]);
    assert_eq!(inspect(&mut tracker, 1, &old, json!({"ExitCode": 1})), [id(2)]);
    run(&mut tracker, 2, &new);
    tracker.on_inspected(id(1), None);
    assert_eq!(names(&tracker), ["nginx"]);
    assert!(checks(&tracker).is_empty());
    run(&mut tracker, 1, &old);
    assert_eq!(tracker.on_inspected(id(2), None), [id(1)]);
}

#[tokio::test(start_paused = true)]
async fn only_a_failure_keeps_the_services_and_makes_them_critical() {
    let tasks = Tasks::new();
    for (keep_failed, code, expected) in [
        (false, 1, &[][..]),
        (true, 0, &[]),
        (true, 137, &[]),
        (true, 1, &["container:web critical", "service:web critical"]),
    ] {
        let mut tracker = start(keep_failed, &tasks).await;
        run(&mut tracker, 1, &WEB);
        inspect(&mut tracker, 1, &WEB, json!({"ExitCode": code}));
        assert_eq!(checks(&tracker), expected, "{keep_failed} {code}");
        tracker.on_inspected(id(1), None);
        assert!(names(&tracker).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn scripts_for_files_only_do_not_allow_commands_in_labels() {
    let tasks = Tasks::new();
    let config = Config { enable_local_script_checks: true, ..fake::config() };
    let mut tracker = start_with(&config, &tasks).await;
    run(&mut tracker, 1, &["SERVICE_CHECK_SCRIPT=true"]);
    assert!(names(&tracker).is_empty());
    assert_eq!(tracker.report()[0]["Reasons"], json!([about("n1:app:80", SCRIPTS_DISABLED)]));
}

#[tokio::test]
async fn services_are_restored_only_while_registration_is_enabled() {
    let dir = tempfile::tempdir().expect("a directory");
    for (round, enabled, expected) in [(0, true, 2), (1, true, 1), (2, false, 0), (3, true, 0)] {
        let (tasks, data_dir) = (Tasks::new(), Some(dir.path().to_owned()));
        let containers = enabled.then(ContainerSettings::default);
        let config = Config { containers, data_dir, ..fake::config() };
        let mut tracker = start_with(&config, &tasks).await;
        if round == 0 {
            run(&mut tracker, 1, &WEB);
            run(&mut tracker, 2, &[]);
        }
        assert_eq!((names(&tracker).len(), tracker.ids().count()), (expected, expected));
        tracker.on_inspected(id(2), None);
        tasks.stop_and_wait(Duration::from_secs(60)).await;
    }
}
