//! A client agent whose server dies, and an agent that stops.

use polaris::messages::{DiscoverResponse, Resource};
use support::eventually;

use super::client::*;
use crate::harness::{ACL, ROOT, ServerAndClient, admin, wait_until_ready};
use crate::outages::servers::{empty_server, snapshot_of};

#[test]
fn clients_keep_working_without_servers() {
    let mut pair = ServerAndClient::start(&format!("{PORT}\n{ACL}"));
    let client = PolarisClient::of(&pair.client).with_token(ROOT);
    let [old, new] = [1, 2].map(|n| instance("web", n, Some(60)));
    client.register(&old);
    admin(&pair.server).put("/v1/traffic/rules/web", r#"{"Limits": [{"Name": "a", "Rate": 9}]}"#);
    let limits =
        |it: &DiscoverResponse| it.limits.iter().map(|it| it.rules.len().to_string()).collect();
    client.expect((Resource::Limits, "web"), limits, "1");
    client.expect_hosts("web", "10.0.0.1");
    assert_eq!(client.publish("db.yml", "a", ""), SUCCESS);
    eventually("the file", || {
        let read = client.read(&file("db.yml", 0));
        (read.1 == "a").then_some(()).ok_or(format!("{read:?}"))
    });

    pair.server.kill();
    client.register(&new);
    assert_eq!([&old, &new].map(|it| client.send("Heartbeat", it)), [SUCCESS; 2]);
    assert_eq!(client.send("DeregisterInstance", &old), SUCCESS);
    client.expect_hosts("web", "10.0.0.2");
    client.expect((Resource::Limits, "web"), limits, "1");
    assert_eq!(client.read(&file("db.yml", 0)).1, "a");
    // The agent has never known these, so the client must keep what it has.
    assert_eq!(client.discover(Resource::Instances, "dev/db", "1").code, Some(500_000));
    assert_eq!(client.discover(Resource::Routes, "dev/db", "1").code, Some(NO_CHANGE));

    pair.server.start();
    wait_until_ready(&pair.server);
    PolarisClient::of(&pair.server).with_token(ROOT).expect_hosts("web", "10.0.0.2");
}

#[test]
fn deployment_in_a_namespace_outlasts_empty_servers() {
    let mut pair = ServerAndClient::start(PORT);
    let client = PolarisClient::of(&pair.client);
    let [old, new] = [1, 2].map(|n| instance("dev/web", n, Some(60)));
    client.register(&old);
    client.expect_hosts("dev/web", "10.0.0.1");
    let snapshot = snapshot_of(&pair.server);
    empty_server(&mut pair);
    client.register(&new);
    assert_eq!(client.send("DeregisterInstance", &old), SUCCESS);
    // Once the server has this instance, it has refused the changes before it.
    client.register(&instance("db", 3, Some(60)));
    PolarisClient::of(&pair.server).expect_hosts("db", "10.0.0.3");
    client.expect_hosts("dev/web", "10.0.0.2");
    assert_eq!(admin(&pair.server).send("PUT", "/v1/snapshot", snapshot).status, 200);
    PolarisClient::of(&pair.server).expect_hosts("dev/web", "10.0.0.2");
}

#[test]
fn an_agent_that_stops_ends_its_streams_as_unavailable() {
    let pair = ServerAndClient::start(PORT);
    let end = PolarisClient::of(&pair.client).end_of_stream(|| pair.client.signal(libc::SIGTERM));
    assert_eq!(end.map_err(|error| error.code), Err(14));
}
