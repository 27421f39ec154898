//! The locks of client 3.

use serde_json::{Value, json};
use support::{eventually, thread};

use super::client::{JavaClient, PORT, with};
use crate::harness::{ACL, ServerAndClient, admin, token, wait_until_ready};

const LONG_MS: i64 = 600_000;

/// Returns the result of an operation, or else its error code.
fn operate(client: &JavaClient, operation: &str, name: &str, time_ms: i64) -> Value {
    let lock = json!({"key": name, "expiredTime": time_ms, "lockType": "NACOS_LOCK"});
    let response = send(client, operation, lock);
    response.get("result").unwrap_or(&response["errorCode"]).clone()
}

fn send(client: &JavaClient, operation: &str, lock: Value) -> Value {
    let request = json!({"lockInstance": lock, "lockOperationEnum": operation, "module": "lock"});
    client.call("LockOperationRequest", "LockOperationResponse", request)
}

/// Sends a request about the reentrant lock `job`. Returns how often the owner then holds it, or `None`
/// after a refusal.
#[track_caller]
fn reentrant(client: &JavaClient, operation: &str, owner: &str, fields: Value) -> Option<u64> {
    let lock = json!({"key": "job", "lockType": "REENTRANT", "owner": owner, "expiredTime": -1,
        "waitTime": -1, "waiterRetry": false, "params": null});
    let response = send(client, operation, with(lock, fields));
    assert_eq!(response["errorCode"], 0, "{response}");
    response["lockResult"]["reentrantCount"].as_u64().filter(|_| response["result"] == true)
}

#[test]
fn a_lock_has_one_holder_until_it_is_released_or_expires() {
    let pair = ServerAndClient::start(&format!("{PORT}\n{ACL}"));
    let secret = token(&pair.server, r#"key "nacos/locks/job" { policy = "write" }"#);
    let connect = |agent| {
        let mut client = JavaClient::of(agent);
        client.set_header("accessToken", &secret);
        client
    };
    let rivals = [&pair.server, &pair.client, &pair.server, &pair.client].map(connect);
    let rivals = rivals.map(|client| thread(move || operate(&client, "ACQUIRE", "job", LONG_MS)));
    let mut results = rivals.map(|rival| rival.join().expect("an answer").to_string());
    results.sort();
    assert_eq!(results, ["false", "false", "false", "true"]);

    let client = connect(&pair.client);
    for (operation, name, wanted) in [
        ("ACQUIRE", "job", json!(false)),
        ("RELEASE", "job", json!(true)),
        ("RELEASE", "job", json!(false)),
        ("ACQUIRE", "other", json!(403)),
        ("RELEASE", "other", json!(403)),
        ("EXPIRE", "job", json!(400)),
        ("ACQUIRE", "job/.waiting/a", json!(400)),
        ("ACQUIRE", &"job".repeat(200), json!(400)),
    ] {
        assert_eq!(operate(&client, operation, name, -1), wanted, "{operation} {name}");
    }
    assert_eq!(admin(&pair.server).ok("GET", "/v1/client-leases", ""), json!([]));

    for what in ["the lock is free", "the lock has expired"] {
        eventually(what, || match operate(&client, "ACQUIRE", "job", 1) {
            Value::Bool(true) => Ok(()),
            other => Err(other.to_string()),
        });
    }
}

#[test]
fn waiters_get_a_lock_in_their_order_at_any_agent() {
    let pair = ServerAndClient::start(PORT);
    let [ann, bob, eve, joe] =
        [&pair.server, &pair.client, &pair.server, &pair.client].map(JavaClient::of);
    let wait = |client, owner| reentrant(client, "ACQUIRE", owner, json!({"waitTime": LONG_MS}));
    assert_eq!(wait(&ann, "ann"), Some(1));
    for (client, owner) in [(&bob, "bob"), (&eve, "eve"), (&joe, "joe"), (&bob, "bob")] {
        assert_eq!(wait(client, owner), None, "{owner}");
    }
    assert_eq!(wait(&ann, "ann"), Some(2));
    assert_eq!(reentrant(&bob, "RELEASE", "bob", json!({})), None);
    assert_eq!(reentrant(&eve, "CANCEL_WAIT", "eve", json!({"expiredTime": null})), Some(0));
    assert_eq!(reentrant(&ann, "RELEASE", "ann", json!({})), Some(1));
    assert_eq!(reentrant(&ann, "RELEASE", "ann", json!({})), Some(0));

    for (client, owner) in [(&bob, "bob"), (&joe, "joe")] {
        // A client can miss the first notice.
        for _ in 0..2 {
            let notice = client.push("LockNotificationRequest");
            let fields = ["lockKey", "owner", "notificationType"].map(|name| &notice[name]);
            assert_eq!(fields, ["job", owner, "AVAILABLE"]);
        }
        assert_eq!(reentrant(&ann, "ACQUIRE", "ann", json!({})), None, "ahead of {owner}");
        assert_eq!(wait(client, owner), Some(1));
        assert_eq!(reentrant(client, "RELEASE", owner, json!({})), Some(0));
    }
    assert_eq!(admin(&pair.server).ok("GET", "/v1/client-leases", ""), json!([]));

    // A renewal sets the time that is left, and the end of that time wakes a waiter too.
    assert_eq!(reentrant(&ann, "ACQUIRE", "ann", json!({"expiredTime": LONG_MS})), Some(1));
    assert_eq!(wait(&eve, "eve"), None);
    assert_eq!(reentrant(&ann, "RENEW", "ann", json!({"expiredTime": 1})), Some(1));
    eve.push("LockNotificationRequest");
    assert_eq!(wait(&eve, "eve"), Some(1));
    assert_eq!(reentrant(&ann, "RENEW", "ann", json!({})), None);
}

#[test]
fn a_lock_outlasts_its_connection_its_agent_and_the_servers() {
    let mut pair = ServerAndClient::start(PORT);
    let owner = "8b6c1a7e-52f0-4c1d-9a55-0d7e3f2b6c11:37";
    let long = || json!({"expiredTime": LONG_MS});
    let rival = JavaClient::of(&pair.server);
    assert_eq!(reentrant(&JavaClient::of(&pair.client), "ACQUIRE", owner, long()), Some(1));

    pair.client.kill();
    pair.client.start();
    wait_until_ready(&pair.client);
    let client = JavaClient::of(&pair.client);
    assert_eq!(reentrant(&rival, "ACQUIRE", "rival", long()), None);
    assert_eq!(reentrant(&client, "ACQUIRE", owner, long()), Some(2));

    // Java's client would stop its own renewals after an error. An application learns the truth.
    pair.server.kill();
    assert_eq!(reentrant(&client, "RENEW", owner, json!({})), Some(1));
    let lock = json!({"key": "job", "lockType": "REENTRANT", "owner": owner});
    assert_eq!(send(&client, "RENEW", with(lock, long()))["errorCode"], 503);
}
