//! Busy keys and services do not take the past of others, and undo does not take the room of writes.

use serde_json::json;
use support::disk::Disk;
use support::{Muster, Network, eventually};

use super::{hinted_index, run, run_as, value};

fn lone_server(dir: &std::path::Path, args: &[&str]) -> Muster {
    let args = [&["-server", "-bootstrap"], args].concat();
    let server = Muster::member(dir, &Network::new(), 1, "s1", &args);
    server.wait_for_leader();
    server
}

#[test]
fn a_busy_key_takes_only_its_own_past() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = lone_server(dir.path(), &[]);
    for key in ["app/a", "app/b"] {
        server.put(&format!("/v1/kv/{key}"), "kept");
    }
    let index = hinted_index(&run(&server, "kv delete", &["-recurse", "app/"]));

    (0..90).for_each(|n| _ = server.put("/v1/kv/tf/state", vec![n; 400_000]));
    run(&server, "undo", &[&index]);
    assert_eq!(value(&server, "app/b", "").as_deref(), Some("kept"));
}

#[test]
fn a_rollback_to_before_the_return_of_a_namespace_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = lone_server(dir.path(), &[]);
    run(&server, "namespace create", &["shop"]);
    server.put("/v1/kv/app/a?ns=shop", "kept");
    let time = server.json("/v1/catalog/history")["Now"].as_str().expect("a time").to_owned();

    let index = hinted_index(&run(&server, "namespace delete", &["shop"]));
    run(&server, "undo", &[&index]);
    let arguments = ["-namespace=shop", &format!("-at={time}"), "app/"];
    let (code, _, error) = run_as(&server, super::ROOT, "kv rollback", &arguments);
    assert!(code == 1 && error.contains("reaches back only"), "{error}");
    assert_eq!(value(&server, "app/a", "&ns=shop").as_deref(), Some("kept"));
}

#[test]
fn a_flapping_service_takes_only_its_own_events_and_the_history_says_so() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = lone_server(dir.path(), &[]);
    // Long names fill the timeline with few events.
    let node = "n".repeat(250);
    let register = |service: &str, count: usize, status: &str| {
        let check = |n| {
            json!({"CheckID": format!("{service}{n}"), "Name": node, "ServiceID": service,
                "Status": status, "Output": format!("503 {node}")})
        };
        let checks: Vec<_> = (0..count).map(check).collect();
        let body = json!({"Node": node, "Address": "127.0.0.1",
            "Service": {"Service": service}, "Checks": checks});
        server.put("/v1/catalog/register", body.to_string());
    };

    register("orders", 1, "critical");
    for status in ["critical", "warning"].into_iter().cycle().take(100) {
        register("web", 400, status);
    }

    let (events, _) = run(&server, "catalog history", &["orders"]);
    assert!(events.contains("registered") && events.contains("critical: 503"), "{events}");
    let (_, notes) = run(&server, "catalog history", &["-limit=1"]);
    assert!(notes.contains("web had so many events"), "{notes}");
    let gaps = &server.json("/v1/catalog/history?limit=1")["Gaps"];
    let own = server.json("/v1/catalog/history?limit=1&service=web");
    assert_eq!(*gaps, json!([{"Service": "web", "Prefix": false, "KeptSince": own["KeptSince"]}]));
}

#[test]
fn the_history_of_keys_does_not_block_writes_on_a_small_disk() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(disk) = Disk::small(dir.path(), 120) else { return };
    let server =
        lone_server(dir.path(), &[&format!("-data-dir={}", disk.path.join("data").display())]);

    for n in 0..330_u16 {
        let body = n.to_be_bytes().repeat(200_000);
        eventually("a write is taken", || match server.http("PUT", "/v1/kv/large", &body) {
            answer if answer.status == 200 => Ok(()),
            answer => Err(answer.text()),
        });
    }
    assert_eq!(server.http("DELETE", "/v1/kv/large", "").status, 200);
}
