//! A client agent whose server dies.

use std::time::Duration;

use super::*;
use crate::harness::{ACL, ROOT, ServerAndClient, admin, wait_until_ready};
use crate::support::now;

#[test]
fn instances_are_served_during_an_outage_and_outlast_it() {
    let mut pair = ServerAndClient::start(&format!("{PORTS}{ACL}"));
    let client = eureka(&pair.client).with_password("any", ROOT);
    assert_eq!(register(&client, &instance("a", 1)), 204);
    // A renewal finds an instance that has just registered through another agent.
    let other = eureka(&pair.server).with_password("any", ROOT);
    assert_eq!((register(&other, &short_lived("a", 2, 3)), renew(&client, "a", 2)), (204, 200));
    let both = "UP_2_ h1:a:8080=UP h2:a:8080=UP";
    let renew_until_listed = || {
        eventually("both instances", || {
            assert_eq!(renew(&client, "a", 2), 200);
            Some(statuses(&client)).filter(|found| found == both).ok_or(statuses(&client))
        })
    };
    renew_until_listed();
    let first = client.get(&path_of("a", 2)).json()["instance"]["leaseInfo"].clone();

    pair.server.kill();
    let killed = now();
    eventually("the lease would have run out", || {
        assert_eq!(
            (renew(&client, "a", 2), summary(&client, "/eureka/apps/delta", "app").contains("h2")),
            (200, true)
        );
        if killed.elapsed() > Duration::from_secs(3) { Ok(()) } else { Err("not yet".into()) }
    });
    assert_eq!(register(&client, &instance("a", 3)), 503);

    pair.server.start();
    wait_until_ready(&pair.server);
    wait_until_ready(&pair.client);
    renew_until_listed();
    assert_eq!(client.get(&path_of("a", 2)).json()["instance"]["leaseInfo"], first);
    let gone = json!({"Node": "external-10-0-0-2"}).to_string();
    admin(&pair.server).put("/v1/catalog/deregister", gone);
    wait_for_statuses(&client, "UP_1_ h1:a:8080=UP");

    // The agent also has the instances after a restart without servers.
    let file = pair.dir.path().join("c2/last-known.redb");
    eventually("the instances are on disk", || {
        let bytes = std::fs::read(&file).map_err(|error| error.to_string())?;
        bytes.windows(9).find(|part| *part == b"h1:a:8080").map(drop).ok_or("not yet".to_owned())
    });
    pair.server.kill();
    pair.client.signal(libc::SIGTERM);
    pair.client.wait(crate::support::PATIENCE);
    pair.client.start();
    eventually("the last known instances", || {
        let address = &client.address;
        crate::support::http(address, "GET", "/", b"")?;
        Some(statuses(&client)).filter(|it| it.contains("h1:a:8080=UP")).ok_or(statuses(&client))
    });
    assert_eq!(renew(&client, "a", 1), 200);
}
