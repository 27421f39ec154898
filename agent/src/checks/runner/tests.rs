use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;
use crate::config::Config;
use crate::definition::parse_file_check;
use crate::fake::{self, CatalogServers, FakeMembership};
use crate::registries::LocalRegistries;

/// Starts an agent with these checks in its configuration, and the servers that it pushes to.
async fn agent(checks: Vec<Value>, tasks: &rt::Tasks) -> (Arc<CatalogServers>, Arc<LocalRegistry>) {
    let mut config: Config = fake::config();
    config.reloadable.checks =
        checks.iter().map(|check| parse_file_check(check).expect("valid")).collect();
    let servers = CatalogServers::new(true);
    let (clock, rng) = (Clock::system(), Rng::from_seed(1));
    let gossip = FakeMembership::alone();
    let started = LocalRegistries::start(&config, servers.clone(), gossip, clock, rng, tasks).await;
    (servers, Arc::clone(started.expect("it starts").of_default()))
}

/// Opens a port that accepts connections but never answers. The port closes when the tasks are
/// stopped.
async fn silent(tasks: &rt::Tasks) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("free port");
    let address = listener.local_addr().expect("bound");
    tasks.spawn_until_stop("silent", async move {
        let mut held = Vec::new();
        while let Ok(accepted) = listener.accept().await {
            held.push(accepted);
        }
    });
    address
}

#[tokio::test(start_paused = true)]
async fn ttl_of_nanoseconds_does_not_delay_other_checks() {
    let checks = vec![
        json!({"name": "bad", "ttl": "30ns", "status": "passing"}),
        json!({"name": "good", "ttl": "10s", "status": "passing"}),
    ];
    let (_, local) = agent(checks, &rt::Tasks::new()).await;
    let status = |id| local.check(id).map(|check| check.status);
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert_eq!((status("bad"), status("good")), (Some(Status::Critical), Some(Status::Passing)));
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(status("good"), Some(Status::Critical), "the others still expire, too");
}

#[tokio::test]
async fn probes_that_hang_do_not_delay_others_and_restored_checks_run_at_once() {
    let tasks = rt::Tasks::new();
    let silent = silent(&tasks).await;
    let hanging = |n| {
        json!({"name": format!("a{n}"), "http": format!("http://{silent}/"), "interval": "1h",
            "timeout": "1h"})
    };
    // Many checks that hang. They must not delay the check that can succeed.
    let mut checks: Vec<Value> = (0..300).map(hanging).collect();
    let open = json!({"name": "open", "tcp": silent.to_string(), "interval": "1h"});
    checks.push(open);
    let (servers, _) = agent(checks, &tasks).await;
    servers
        .until("a result long before the interval is over", |catalog| {
            catalog.checks.get("open").is_some_and(|check| check.status == Status::Passing)
        })
        .await;
}

#[tokio::test]
async fn probes_that_hang_for_the_first_time_make_room_for_others() {
    let tasks = rt::Tasks::new();
    let silent = silent(&tasks).await;
    let hanging = |n| {
        json!({"name": format!("a{n}"), "http": format!("http://{silent}/"), "interval": "1h",
            "timeout": "1h"})
    };
    let open = json!({"name": "open", "tcp": silent.to_string(), "interval": "1h"});
    let checks = (0..50).map(hanging).chain([open]);
    let mut config: Config = fake::config();
    config.reloadable.checks = checks.map(|one| parse_file_check(&one).expect("valid")).collect();
    let (servers, gossip) = (CatalogServers::new(true), FakeMembership::alone());
    let (clock, rng) = (Clock::system(), Rng::from_seed(1));
    let loaded = crate::local::load(&config, clock, rng, &tasks);
    let (local, waiters) = loaded.await.expect("it starts").default;
    let anti_entropy =
        crate::local::CatalogSyncer::new(Arc::clone(&local), servers.clone(), gossip, waiters);
    // With 64 files, 24 probes of each queue run at once.
    let checks = run(Arc::clone(&local), servers.clone(), "", ProbeFiles::new(64));
    tasks.spawn_until_stop("checks", checks);
    tasks.spawn_until_stop("anti-entropy", anti_entropy.run());
    servers
        .until("a result before any timeout", |catalog| {
            catalog.checks.get("open").is_some_and(|check| check.status == Status::Passing)
        })
        .await;
    assert_eq!(&*local.check("a0").expect("registered").output, "", "it has no result yet");
}

#[tokio::test(start_paused = true)]
async fn first_push_waits_briefly_for_the_first_results() {
    let tasks = rt::Tasks::new();
    let silent = silent(&tasks).await;
    let begun = Instant::now();
    let check = json!({"name": "web", "http": format!("http://{silent}/"), "interval": "10s"});
    let (servers, _) = agent(vec![check], &tasks).await;
    servers.until("pushed", |catalog| catalog.checks.contains_key("web")).await;
    let waited = begun.elapsed();
    assert!(waited >= FIRST_RESULTS_WAIT && waited < 2 * FIRST_RESULTS_WAIT, "{waited:?}");
}
