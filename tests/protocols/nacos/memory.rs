//! The memory of connected applications.

use support::eventually;

use super::client::JavaClient;
use crate::harness::DevAgent;

#[test]
fn holders_explain_most_of_the_memory_of_applications() {
    let agent = DevAgent::start("ports { nacos = 8848 }");
    let holders = ["connections", "owned_instances", "catalog", "shared_answers"]
        .map(|holder| format!("muster_memory_bytes{{holder=\"{holder}\"}}"));
    let connect = |number: u8| {
        let client = JavaClient::of(&agent);
        client.register(&format!("web-{}", number % 10), &format!("10.0.0.{number}"));
        client.subscribe("web-0", "");
        client
    };
    let first = connect(0);
    let heap_before = agent.metric("muster_heap_bytes");

    let others: Vec<JavaClient> = (1..=100).map(connect).collect();
    eventually("the holders explain the heap", || {
        let explained: f64 = holders.iter().map(|series| agent.metric(series)).sum();
        let share = explained / (agent.metric("muster_heap_bytes") - heap_before);
        if (0.6..1.3).contains(&share) { Ok(()) } else { Err(share.to_string()) }
    });

    drop((first, others));
    eventually("no connection counts", || match agent.metric(&holders[0]) {
        // The harness may keep one connection.
        ..50e3 => Ok(()),
        bytes => Err(bytes.to_string()),
    });
}
