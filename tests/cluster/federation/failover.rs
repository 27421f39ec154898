//! The last healthy instance of a service fails, in one datacenter after the other.

use serde_json::json;
use support::process::RARE_ELECTIONS;
use support::processor_waits;
use support::{Network, PATIENCE, dns, eventually, now};

use super::clients::Clients;
use super::{Federation, run_query};

/// Sets the status of the only instance of `db` in this datacenter. When this function returns, the
/// datacenter's server has stored the status.
fn set_status(federation: &Federation, datacenter: u8, status: &str) {
    let body = json!({"Node": "db", "Address": format!("10.0.0.{datacenter}"),
        "Service": {"Service": "db", "Port": 5432},
        "Check": {"CheckID": "db", "ServiceID": "db", "Status": status}});
    let path = format!("/v1/catalog/register?dc=dc{datacenter}");
    eventually("the status is stored", || {
        let answer = federation.ask("PUT", &path, &body.to_string())?;
        if answer.text() == "true" { Ok(()) } else { Err(answer.text()) }
    });
}

#[test]
fn the_next_execution_returns_instances_of_the_next_datacenter() {
    let mut federation = Federation::start(&[1, 1, 1]);
    let query = json!({"Name": "db",
        "Service": {"Service": "db", "Failover": {"Datacenters": ["dc2", "dc3"]}}});
    let created = federation.client.http("POST", "/v1/query", query.to_string());
    assert_eq!(created.status, 200, "{}", created.text());
    processor_waits::measure();
    // Runs the query `db`, and checks its datacenter, its number of instances and its number of
    // failovers. The answer over DNS must have the same instances. If the machine stalls, a
    // datacenter may seem to be cut off. Such answers do not count in the first minute.
    let expect = |datacenter: &str, count: usize, failovers: u64| {
        let first = now();
        let (outcome, (code, addresses)) = loop {
            let began = now();
            let outcome = federation.client.json("/v1/query/db/execute");
            let resolved = dns::addresses(&federation.client.ip, "db.query.consul");
            if !processor_waits::have_stalled_since(began) || first.elapsed() > PATIENCE {
                break (outcome, resolved);
            }
        };
        let nodes = outcome["Nodes"].as_array().expect("a list").iter();
        let found: Vec<&str> =
            nodes.map(|node| node["Node"]["Address"].as_str().expect("an address")).collect();
        assert_eq!(addresses, found);
        assert_eq!(code, if found.is_empty() { "NXDOMAIN" } else { "NOERROR" });
        assert_eq!((&outcome["Datacenter"], found.len()), (&datacenter.into(), count));
        assert_eq!(outcome["Failovers"], failovers);
    };
    (1..=3).for_each(|datacenter| set_status(&federation, datacenter, "passing"));
    expect("dc1", 1, 0);
    set_status(&federation, 1, "critical");
    expect("dc2", 1, 1);
    set_status(&federation, 2, "critical");
    expect("dc3", 1, 2);
    set_status(&federation, 3, "critical");
    // No datacenter has a healthy instance.
    expect("dc3", 0, 2);
    set_status(&federation, 2, "warning");
    expect("dc2", 1, 1);
    set_status(&federation, 1, "passing");
    expect("dc1", 1, 0);

    // The only instance of `web` in dc1 is registered with the client agent. When this agent is
    // killed, the query must fail over to dc2.
    federation.register_web();
    federation.client.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
    let (near, far) = (&federation.servers[0][0], federation.servers[1][0].ip.clone());
    let wait_for = |datacenter: &str, address: &str| {
        eventually(&format!("the instance of {datacenter}"), || {
            let found = run_query(&near.address())?;
            let right = found.datacenter == datacenter && found.addresses == [address];
            if right { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    wait_for("dc1", &federation.client.ip);
    let clients = Clients::start(&near.ip);
    federation.client.kill();
    wait_for("dc2", &far);
    clients.end();
}

#[test]
fn a_frozen_server_does_not_make_a_query_skip_its_datacenter() {
    let federation =
        Federation::start_as(&[1, 3, 1], Network::new(), |_, agent| agent.argument(RARE_ELECTIONS));
    federation.register_web();
    processor_waits::measure();
    let near = &federation.servers[0][0];

    // dc1 prefers one of these servers, and the next one after that has been silent.
    for server in &federation.servers[1] {
        federation.wait_for_web(&federation.web_of(2));
        let began = now();
        server.signal(libc::SIGSTOP);
        let found = near.json("/v1/query/web/execute?stale");
        server.signal(libc::SIGCONT);

        assert!(
            found["Datacenter"] == "dc2" || processor_waits::have_stalled_since(began),
            "{found}"
        );
    }
}
