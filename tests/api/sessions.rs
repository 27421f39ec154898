//! Sessions and locks over HTTP.

use std::time::Duration;

use serde_json::{Value, json};
use support::http::http_in;
use support::{Muster, Network, eventually, now, within};

fn dev(namespace: Option<&str>) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dev = Muster::dev(dir.path(), &network.ip(1), &["-node=n"]);
    dev.wait_for_leader();
    eventually("serfHealth of the own node", || {
        let checks = dev.json("/v1/health/node/n");
        if checks[0]["CheckID"] == "serfHealth" { Ok(()) } else { Err(checks.to_string()) }
    });
    (dir, dev.enter(namespace))
}

fn session(dev: &Muster, body: &Value) -> String {
    let answer: Value =
        serde_json::from_str(&dev.put("/v1/session/create", body.to_string())).expect("JSON");
    answer["ID"].as_str().expect("an id").to_owned()
}

support::test_in_namespaces!(
    one_of_ten_concurrent_clients_gets_the_lock,
    a_session_is_created_shown_renewed_and_destroyed,
    a_destroyed_session_frees_its_lock_after_the_lock_delay,
    a_ttl_that_runs_out_ends_the_session_and_deletes_its_key,
    time_in_which_the_leader_was_paused_ends_no_session,
    a_failed_check_and_a_deregistration_end_their_sessions,
);

fn one_of_ten_concurrent_clients_gets_the_lock(namespace: Option<&'static str>) {
    let (_dir, dev) = dev(namespace);
    let mut clients = Vec::new();
    for _ in 0..10 {
        let address = dev.address();
        clients.push(support::thread(move || {
            let put = |path: &str, body: &str| {
                let answer =
                    http_in(namespace, &address, "PUT", path, body.as_bytes()).expect("an answer");
                assert_eq!(answer.status, 200, "{}", answer.text());
                answer
            };
            let created =
                put("/v1/session/create", r#"{"TTL": "60s", "Behavior": "delete"}"#).json();
            let id = created["ID"].as_str().expect("an id").to_owned();
            let won = put(&format!("/v1/kv/my-key?acquire={id}"), &id).text();
            (won, id)
        }));
    }
    // The winner holds the lock until all others have tried, however long that takes.
    let mut tried: Vec<(String, String)> =
        clients.into_iter().map(|client| client.join().expect("no panic")).collect();
    tried.sort();
    let won: Vec<&str> = tried.iter().map(|(won, _)| won.as_str()).collect();
    assert_eq!(won, [&["false"; 9][..], &["true"]].concat());
    let (_, winner) = &tried[9];
    assert_eq!(dev.put(&format!("/v1/kv/my-key?release={winner}"), winner), "true");
}

fn a_session_is_created_shown_renewed_and_destroyed(namespace: Option<&str>) {
    let (_dir, dev) = dev(namespace);
    let id = session(&dev, &json!({"Name": "web", "TTL": "15s", "LockDelay": "5s"}));
    let shown = dev.json(&format!("/v1/session/info/{id}"));
    assert_eq!(shown[0]["Name"], "web");
    assert_eq!(shown[0]["Node"], "n");
    assert_eq!(shown[0]["LockDelay"], 5_000_000_000_u64);
    assert_eq!(shown[0]["Behavior"], "release");
    assert_eq!(shown[0]["NodeChecks"], json!(["serfHealth"]));
    assert_eq!(dev.json("/v1/session/list").as_array().map(Vec::len), Some(1));
    assert_eq!(dev.json("/v1/session/node/n").as_array().map(Vec::len), Some(1));
    assert!(dev.put(&format!("/v1/session/renew/{id}"), "").contains(&id));
    assert_eq!(dev.put(&format!("/v1/session/destroy/{id}"), ""), "true");
    assert_eq!(dev.json(&format!("/v1/session/info/{id}")), json!([]));
    let renewed = dev.http("PUT", &format!("/v1/session/renew/{id}"), "");
    assert_eq!(renewed.status, 404);
    assert_eq!(renewed.text(), dev.missing(&format!("Session id '{id}' not found")));
}

fn a_destroyed_session_frees_its_lock_after_the_lock_delay(namespace: Option<&str>) {
    let (_dir, dev) = dev(namespace);
    let first = session(&dev, &json!({"LockDelay": "2s"}));
    let second = session(&dev, &json!({}));
    assert_eq!(dev.put(&format!("/v1/kv/lock?acquire={first}"), "1"), "true");
    assert_eq!(dev.put(&format!("/v1/kv/lock?acquire={second}"), "2"), "false");
    let destroyed = now();
    dev.put(&format!("/v1/session/destroy/{first}"), "");
    assert!(dev.json("/v1/kv/lock")[0].get("Session").is_none());
    eventually("the lock is free", || {
        match dev.put(&format!("/v1/kv/lock?acquire={second}"), "2") {
            won if won == "true" => Ok(()),
            won => Err(won),
        }
    });
    // The servers count whole milliseconds, so the delay can seem a little shorter here.
    assert!(destroyed.elapsed() >= Duration::from_millis(1_900), "{:?}", destroyed.elapsed());
    let entry = &dev.json("/v1/kv/lock")[0];
    assert_eq!((&entry["Session"], &entry["LockIndex"]), (&json!(second), &json!(2)));
}

fn a_ttl_that_runs_out_ends_the_session_and_deletes_its_key(namespace: Option<&str>) {
    let (_dir, dev) = dev(namespace);
    let start = now();
    let id = session(&dev, &json!({"TTL": "10s", "Behavior": "delete", "LockDelay": "0s"}));
    assert_eq!(dev.put(&format!("/v1/kv/mine?acquire={id}"), "x"), "true");
    within(Duration::from_secs(90), "the session ends", || {
        match dev.json(&format!("/v1/session/info/{id}")) {
            list if list == json!([]) => Ok(()),
            list => Err(list.to_string()),
        }
    });
    let lived = start.elapsed();
    assert!(lived >= Duration::from_secs(10), "ended {lived:?} after its creation, before its TTL");
    assert_eq!(dev.get("/v1/kv/mine").status, 404);
}

fn time_in_which_the_leader_was_paused_ends_no_session(namespace: Option<&str>) {
    let (_dir, dev) = dev(namespace);
    let id = session(&dev, &json!({"TTL": "10s", "LockDelay": "0s"}));
    assert_eq!(dev.put(&format!("/v1/kv/mine?acquire={id}"), "x"), "true");
    dev.signal(libc::SIGSTOP);
    // The leader stays paused for more than twice the TTL. The session would end if this time
    // counted.
    std::thread::sleep(Duration::from_secs(22));
    dev.signal(libc::SIGCONT);
    let resumed = now();
    while resumed.elapsed() < Duration::from_secs(4) {
        let shown = dev.json(&format!("/v1/session/info/{id}"));
        assert_eq!(shown.as_array().map(Vec::len), Some(1), "after {:?}", resumed.elapsed());
        std::thread::sleep(Duration::from_millis(100));
    }
    let renewed = dev.http("PUT", &format!("/v1/session/renew/{id}"), "");
    assert_eq!(renewed.status, 200, "{}", renewed.text());
    assert_eq!(dev.json("/v1/kv/mine")[0]["Session"], id);
}

fn a_failed_check_and_a_deregistration_end_their_sessions(namespace: Option<&str>) {
    let (_dir, dev) = dev(namespace);
    dev.put("/v1/agent/check/register", r#"{"Name": "mem", "TTL": "60s", "Status": "passing"}"#);
    eventually("the check is in the catalog", || {
        let checks = dev.json("/v1/health/node/n").to_string();
        if checks.contains("\"mem\"") { Ok(()) } else { Err(checks) }
    });
    let bound = session(&dev, &json!({"NodeChecks": ["serfHealth", "mem"]}));
    dev.put("/v1/agent/check/fail/mem?note=full", "");
    eventually("the session of the failed check is gone", || {
        match dev.json(&format!("/v1/session/info/{bound}")) {
            list if list == json!([]) => Ok(()),
            list => Err(list.to_string()),
        }
    });
    let body = json!({"Node": "ext", "Address": "10.0.0.9"});
    dev.put("/v1/catalog/register", body.to_string());
    let external = session(&dev, &json!({"Node": "ext", "NodeChecks": []}));
    dev.put("/v1/catalog/deregister", json!({"Node": "ext"}).to_string());
    assert_eq!(dev.json(&format!("/v1/session/info/{external}")), json!([]));
}

#[test]
fn lock_delay_of_a_marked_session_outlasts_its_namespace() {
    let (_dir, dev) = dev(None);
    let create = |query: &str| {
        dev.http("PUT", &format!("/v1/session/create?ns=shop{query}"), r#"{"LockDelay": "1m"}"#)
            .json()
    };
    let acquire = |key: &str, session: &Value| {
        let id = session["ID"].as_str().expect("an id");
        dev.put(&format!("/v1/kv/{key}?ns=shop&acquire={id}"), "")
    };

    dev.put("/v1/namespace", r#"{"Name": "shop"}"#);
    let [marked, plain] = ["&marked", ""].map(create);
    assert_eq!([acquire("marked", &marked), acquire("plain", &plain)], ["true", "true"]);
    assert_eq!(dev.http("DELETE", "/v1/namespace/shop", "").status, 200);
    dev.put("/v1/namespace", r#"{"Name": "shop"}"#);

    let next = create("");
    assert_eq!([acquire("marked", &next), acquire("plain", &next)], ["false", "true"]);
    assert_eq!((&marked["Marked"], plain.get("Marked")), (&json!(true), None));
}
