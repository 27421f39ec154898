//! Many programs end without deregistering, and their ports do not show it.

use std::net::TcpListener;
use std::time::Duration;

use serde_json::json;
use support::namespaces::Namespaces;
use support::{Muster, Network, PATIENCE, eventually, now, within};

use super::client::{HttpClient, JavaClient, PORT};
use super::heartbeats::until;
use super::lost_ways::{connect, states};
use crate::harness::wait_until_ready;

/// The cases run side by side, because each must wait 40 s.
#[test]
fn heard_clients_decide_about_the_instances_of_silent_ones() {
    let Some(namespaces) = Namespaces::new(2) else { return };
    namespaces.enter();
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::apart());
    let args = ["-server", "-bootstrap-expect=1", &format!("-hcl={PORT}")];
    let mut server =
        Muster::prepare_member(dir.path(), &network, 1, "s1", &args).wrapped(namespaces.wrap(1));
    server.start();
    wait_until_ready(&server);

    let at_silent_address = |service, n| {
        namespaces.cut(1, n);
        connect(&server, service, &network.ip(n), 80)
    };
    let mut scaled: Vec<_> = (11..=18).map(|n| at_silent_address("scaled", n)).collect();
    let mut ending = scaled.split_off(2);
    ending.extend((21..=22).map(|n| at_silent_address("unheard", n)));
    namespaces.reject(2);
    ending.extend((81..=82).map(|port| connect(&server, "rejected", &network.ip(2), port)));
    let router = network.ip(254);
    ending.push(connect(&server, "crashed", &router, 7_000));

    // These never send a heartbeat. Programs of another service get two of their ports.
    let ports = [7_001, 7_002, 7_003];
    let _listeners = ports.map(|port| TcpListener::bind((&*router, port)).expect("a free port"));
    let times = "preserved.heart.beat.timeout=5000,preserved.ip.delete.timeout=5000";
    for port in ports {
        let query = format!("serviceName=replaced&ip={router}&port={port}&metadata={times}");
        HttpClient::of(&server).text(&format!("POST /v1/ns/instance?{query}"));
    }
    let start = now();
    JavaClient::disconnect_all(&ending);
    let _successors = [7_001, 7_002].map(|port| connect(&server, "successor", &router, port));

    let all = || {
        let services = ["scaled", "replaced", "unheard", "rejected", "crashed"];
        services.map(|service| format!("{service}:{}", states(&server, service))).join(" ")
    };
    until("scaled:hhkkkkkk replaced:kkk unheard:kk rejected:kk crashed:", all);
    check_doctor(&server);

    within(2 * PATIENCE, "the contradicted instances leave", || match all() {
        found if found == "scaled:hh replaced:k unheard:kk rejected:kk crashed:" => Ok(()),
        found => Err(found),
    });
    assert!(start.elapsed() >= Duration::from_secs(40));
    assert_eq!(server.json("/v1/catalog/service/replaced")[0]["ServicePort"], json!(7_003));
}

fn check_doctor(server: &Muster) {
    eventually("findings about the kept instances", || {
        let cluster = server.get("/v1/doctor/cluster").text();
        let report = cluster + &server.get("/v1/doctor/service/scaled").text();
        let wanted = ["services-degraded", "load balancer", "scale-down", "client-silent"];
        let is_right =
            wanted.iter().all(|text| report.contains(text)) && !report.contains("services-ok");
        if is_right { Ok(()) } else { Err(report) }
    });
}
