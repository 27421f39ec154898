//! The cost of pushes while a large service changes quickly.

use std::time::Duration;

use serde_json::json;
use support::PATIENCE;
use support::nacos::{NacosConnection, NacosStream};
use tokio::time::timeout;

use super::client::{JavaClient, PORT, instance, naming};
use crate::harness::DevAgent;

const INSTANCES: usize = 500;
const SUBSCRIBERS: usize = 20;
const CHANGES: usize = 40;

/// Subscribes to `web`, and waits for the first list.
async fn subscriber(ip: &str, encodings: &str) -> Result<(NacosConnection, NacosStream), String> {
    let mut connection = NacosConnection::connect((ip, 9848)).await?;
    connection.client = connection.client.with("grpc-accept-encoding", encodings);
    let mut stream = connection.set_up(&json!({"abilityTable": {}})).await?;
    stream.next_push().await?;
    let request = naming("web", json!({"subscribe": true, "clusters": ""}));
    connection.ok("SubscribeServiceRequest", &request).await?;
    stream.next_push().await?;
    Ok((connection, stream))
}

/// Returns the number of pushes until the last change has arrived, and their average size.
async fn follow(mut stream: NacosStream) -> Result<(u64, u64), String> {
    let (before, mut pushes, mut last) = (stream.total_bytes(), 0, 0);
    while last < CHANGES {
        let text = stream.next_text().await?;
        let change = text.split_once(r#""ip":"10.9.9."#).and_then(|it| it.1.split('"').next());
        let change = change.and_then(|number| number.parse().ok()).unwrap_or(0);
        assert!(change >= last, "change {change} after {last}");
        (pushes, last) = (pushes + 1, change);
    }
    Ok((pushes, (stream.total_bytes() - before) / pushes))
}

#[test]
fn quick_changes_are_merged_and_compressed_and_the_last_one_arrives() {
    let agent = DevAgent::start(PORT);
    let (steady, changing) = (JavaClient::of(&agent), JavaClient::of(&agent));
    let all: Vec<_> =
        (0..INSTANCES).map(|n| instance(&format!("10.0.{}.{}", n / 99, n % 99))).collect();
    let request = naming("web", json!({"type": "batchRegisterInstance", "instances": all}));
    steady.ok("BatchInstanceRequest", "BatchInstanceResponse", request);
    let runtime = &steady.runtime;
    let subscribers: Vec<_> = (0..SUBSCRIBERS)
        .map(|n| subscriber(&agent.ip, if n == 0 { "identity,gzip" } else { "identity" }))
        .map(|subscribing| runtime.block_on(subscribing).expect("a subscription"))
        .map(|(connection, stream)| (connection, runtime.spawn(follow(stream))))
        .collect();
    let began = support::now();
    for change in 1..=CHANGES {
        changing.register("web", &format!("10.9.9.{change}"));
        std::thread::sleep(Duration::from_millis(25));
    }
    let mut sizes = Vec::new();
    for (_connection, following) in subscribers {
        let ended = runtime.block_on(async { timeout(PATIENCE, following).await });
        let (pushes, size) = ended.expect("in time").expect("no panic").expect("no error");
        // A round has more than 2 MB, so it lasts a third of a second.
        let most = 2 + began.elapsed().as_millis() as u64 / 200;
        assert!(pushes <= most, "{pushes} pushes in {:?}", began.elapsed());
        sizes.push(size);
    }
    assert!(sizes[0] * 10 < sizes[1], "with and without gzip: {sizes:?}");
}
