//! Client agents whose server dies.

use std::time::Duration;

use support::now;

use super::*;
use crate::harness::{ACL, ROOT, ServerAndClient, admin, token, wait_until_ready};

#[test]
fn instances_are_served_during_an_outage_and_outlast_it() {
    let mut pair = ServerAndClient::start(&format!("{PORTS}{ACL}"));
    let client = eureka(&pair.client).with_password("any", ROOT);
    assert_eq!(register(&client, &instance("a", 1)), 204);
    // A renewal finds an instance that has just registered through another agent.
    let other = eureka(&pair.server).with_password("any", ROOT);
    assert_eq!((register(&other, &short_lived("a", 2, 2)), renew(&client, "a", 2)), (204, 200));
    let both = "UP_2_ h1:a:8080=UP h2:a:8080=UP";
    let renew_until_listed = || {
        eventually("both instances", || {
            assert_eq!(renew(&client, "a", 2), 200);
            Some(statuses(&client)).filter(|found| found == both).ok_or(statuses(&client))
        })
    };
    renew_until_listed();
    let first = client.get(&path_of("a", 2)).json()["instance"]["leaseInfo"].clone();

    let renew_beyond_the_lease = || {
        let began = now();
        eventually("the lease would have run out", || {
            assert_eq!(renew(&client, "a", 2), 200);
            assert!(summary(&client, "/eureka/apps/delta", "app").contains("h2"));
            if began.elapsed() > Duration::from_secs(4) { Ok(()) } else { Err("not yet".into()) }
        });
    };
    // Meanwhile, the agent reads the lease, so that it can speak for it.
    renew_beyond_the_lease();
    pair.server.kill();
    renew_beyond_the_lease();
    let status = format!("{}/status?value=OUT_OF_SERVICE", path_of("a", 1));
    assert_eq!(client.send("PUT", &status, "").status, 503);

    pair.server.start();
    wait_until_ready(&pair.server);
    wait_until_ready(&pair.client);
    renew_until_listed();
    assert_eq!(client.get(&path_of("a", 2)).json()["instance"]["leaseInfo"], first);
    let gone = json!({"Node": "external-10-0-0-2"}).to_string();
    // Just after an outage, the agent takes a missing lease for expired, and writes it back once.
    eventually("the instance is gone", || {
        admin(&pair.server).put("/v1/catalog/deregister", &gone);
        Some(statuses(&client)).filter(|it| it == "UP_1_ h1:a:8080=UP").ok_or(statuses(&client))
    });

    // The agent also has the instances after a restart without servers.
    let file = pair.dir.path().join("c2/last-known.redb");
    eventually("the instances are on disk", || {
        let bytes = std::fs::read(&file).map_err(|error| error.to_string())?;
        bytes.windows(9).find(|part| *part == b"h1:a:8080").map(drop).ok_or("not yet".to_owned())
    });
    pair.server.kill();
    pair.client.signal(libc::SIGTERM);
    pair.client.wait(support::PATIENCE);
    pair.client.start();
    eventually("the last known instances", || {
        let address = &client.address;
        support::http(address, "GET", "/", b"")?;
        Some(statuses(&client)).filter(|it| it.contains("h1:a:8080=UP")).ok_or(statuses(&client))
    });
    assert_eq!(renew(&client, "a", 1), 200);
}

#[test]
fn applications_come_and_go_without_servers() {
    let settings = format!("{PORTS}{ACL}");
    let mut pair = ServerAndClient::start(&settings);
    let other = pair.another_client(3, &settings);
    let reading = token(&pair.server, r#"service_prefix "" { policy = "read" }"#);
    let writer = eureka(&pair.client).with_password("any", ROOT);
    let (reader, powerless) = (
        eureka(&other).with_password("any", ROOT),
        eureka(&pair.client).with_password("any", &reading),
    );
    assert_eq!(
        (register(&writer, &instance("a", 1)), register(&writer, &instance("a", 2))),
        (204, 204)
    );
    for client in [&reader, &writer, &powerless] {
        wait_for_statuses(client, "UP_2_ h1:a:8080=UP h2:a:8080=UP");
    }
    for agent in ["c2", "c3"] {
        let file = pair.dir.path().join(agent).join("peer-grants");
        // The file is smaller until it has a grant.
        let has_grant = || std::fs::metadata(&file).is_ok_and(|file| file.len() > 200);
        eventually("a grant", || has_grant().then_some(()).ok_or("none".to_owned()));
    }

    pair.server.kill();
    assert_eq!(register(&writer, &instance("b", 3)), 204);
    assert_eq!(register(&powerless, &instance("b", 4)), 403);
    assert_eq!(writer.send("DELETE", &path_of("a", 1), "").status, 200);
    let current = "UP_2_ h2:a:8080=UP h3:b:8080=UP";
    wait_for_statuses(&reader, current);
    assert!(summary(&reader, "/eureka/apps/delta", "actionType").contains("h1:a:8080=DELETED"));
    // A client whose renewals reach another agent must register there.
    assert_eq!((renew(&writer, "b", 3), renew(&reader, "b", 3)), (200, 404));

    pair.server.start();
    eventually("the catalog has the changes", || {
        assert_eq!(statuses(&reader), current);
        support::http(&pair.server.address(), "GET", "/v1/agent/self", b"")?;
        let nodes = admin(&pair.server).get("/v1/catalog/nodes?consistent").text();
        let is_current =
            nodes.contains("external-10-0-0-3") && !nodes.contains("external-10-0-0-1");
        is_current.then_some(()).ok_or(nodes)
    });
    assert_eq!((statuses(&reader).as_str(), renew(&writer, "b", 3)), (current, 200));
}

#[test]
fn first_reader_during_an_outage_gets_all_instances_or_an_error() {
    let mut pair = ServerAndClient::start(PORTS);
    let other = pair.another_client(3, PORTS);
    let writer = eureka(&pair.client);
    assert_eq!(register(&writer, &instance("a", 1)), 204);
    pair.server.kill();
    assert_eq!(register(&writer, &instance("b", 2)), 204);
    let first = eventually("a list", || {
        Some(statuses(&eureka(&other))).filter(|found| found != "503").ok_or("503".to_owned())
    });
    assert_eq!(first, "UP_2_ h1:a:8080=UP h2:b:8080=UP");
    assert_eq!(support::dns::addresses(&other.ip, "a.service.consul").1, ["10.0.0.1"]);
}

#[test]
fn heartbeats_in_upper_case_make_an_owner_with_a_token_for_only_their_service() {
    let pair = ServerAndClient::start(&format!("{PORTS}{ACL}"));
    let secret = token(&pair.server, r#"service "orders" { policy = "write" }"#);
    let [first, second] =
        [&pair.server, &pair.client].map(|agent| eureka(agent).with_password("any", &secret));
    assert_eq!(register(&first, &instance("orders", 1)), 204);
    eventually("the second owner", || {
        assert_eq!(second.send("PUT", "/eureka/apps/ORDERS/h1:orders:8080", "").status, 200);
        let checks = admin(&pair.server).get("/v1/health/checks/orders").text();
        if checks.contains("Heard by: s1, c2") { Ok(()) } else { Err(checks) }
    });
}
