//! The queue of a lock, through a client agent and across the death of the leader.

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::process::{Cluster, PATIENT};
use support::{Muster, PATIENCE, eventually};

const KEY: &str = "p/.lock";
/// The flags of a key that `muster lock` uses.
const FLAGS: &str = "flags=3304740253564472344";

fn session(agent: &Muster, lock_delay: &str) -> String {
    let created = agent.put("/v1/session/create", json!({"LockDelay": lock_delay}).to_string());
    let created: Value = serde_json::from_str(&created).expect("JSON");
    created["ID"].as_str().expect("an id").to_owned()
}

/// Returns the body of the response, or else the reason in its header.
fn acquire(agent: &Muster, session: &str, more: &str) -> String {
    let answer = agent.http("PUT", &format!("/v1/kv/{KEY}?acquire={session}&{FLAGS}{more}"), "");
    match answer.text() {
        text if text == "false" => answer.header("X-Muster-Lock-Reason").to_owned(),
        text => text,
    }
}

#[track_caller]
fn wait_for_waiters(agent: &Muster, count: u64) {
    eventually("the waiters", || match agent.get(&format!("/v1/lock/queue/{KEY}")).try_json()? {
        queue if queue["Length"] == count => Ok(()),
        queue => Err(queue.to_string()),
    });
}

support::test_in_namespaces!(waiters_get_the_lock_in_order_after_a_lock_delay_and_an_election,);

fn waiters_get_the_lock_in_order_after_a_lock_delay_and_an_election(namespace: Option<&str>) {
    let mut cluster = Cluster::start_with(&[PATIENT]);
    let agent = cluster.client_with(9, &[PATIENT]).enter(namespace);
    AppClient::of(&agent).wait_until_ready();
    let [holder, leaver, outsider] = ["2s", "0s", "0s"].map(|delay| session(&agent, delay));
    assert_eq!(acquire(&agent, &holder, "&queue"), "true");
    assert_eq!(acquire(&agent, &leaver, "&queue"), "held");

    let log = cluster.dir.path().join("order");
    let start = |number: u64| {
        let (name, script) =
            (format!("-name=job{number}"), format!("echo {number} >>{}", log.display()));
        let process = agent.start_command(&["lock"], &["-queue", &name, "p", &script]);
        wait_for_waiters(&agent, number + 1);
        process
    };
    let jobs = [1, 2, 3, 4].map(start);
    let (_, shown, _) = agent.command(&["kv", "queue"], &[KEY]);
    let names: Vec<&str> =
        shown.split_whitespace().filter(|word| word.starts_with("job")).collect();
    assert_eq!(names, ["job1", "job2", "job3", "job4"], "{shown}");
    let (code, _, _) = agent.command(&["lock"], &["-queue", "-timeout=100ms", "p", "true"]);
    assert_eq!(code, 1);
    assert_eq!(agent.put(&format!("/v1/kv/{KEY}?release={leaver}"), ""), "true");
    wait_for_waiters(&agent, 4);

    let leader = cluster.leader();
    // Only the next leader can end this lock-delay.
    agent.put(&format!("/v1/session/destroy/{holder}"), "");
    cluster.servers[leader].kill();
    for job in jobs {
        let (code, _, err) = job.end(PATIENCE);
        assert_eq!(code, 0, "{err}");
    }
    assert_eq!(std::fs::read_to_string(&log).expect("written"), "1\n2\n3\n4\n");

    let slow = session(&agent, "60s");
    assert_eq!(acquire(&agent, &slow, ""), "true");
    assert_eq!(acquire(&agent, &outsider, ""), "held");
    agent.put(&format!("/v1/session/destroy/{slow}"), "");
    assert_eq!(acquire(&agent, &outsider, ""), "lock-delay");
}
