//! The time between a client's new connection and its new registration. The Java client needs up to 3 s for that.

use std::time::Duration;

use support::{Muster, now};

use super::client::{HttpClient, JavaClient, PORT};
use super::heartbeats::{listed, register, until};
use super::servers_only::{in_catalog, start};
use crate::harness::ServerAndClient;

/// Time between two attempts of the Java client to register again.
const REDO_INTERVAL: Duration = Duration::from_secs(3);

/// Registers 10.0.0.1 with heartbeats and 10.0.0.2 with a connection. Then stops the other servers, and waits until
/// this one has closed the connection.
fn send_provider_away(server: &Muster, others: &[Muster]) {
    let provider = JavaClient::of(server);
    provider.register("web", "10.0.0.2");
    register(&HttpClient::of(server), 1, 600_000);
    until("10.0.0.1 10.0.0.2", || listed(&HttpClient::of(server)));

    others.iter().for_each(|other| other.signal(libc::SIGSTOP));
    provider.wait_for_end();
}

#[test]
fn client_that_was_sent_away_may_close_its_next_connection_too() {
    let cluster = start(&[]);
    let server = &cluster.servers[0];
    send_provider_away(server, &cluster.servers[1..]);

    let returned = JavaClient::of(server);
    returned.register("web", "10.0.0.2");
    let closed = now();
    drop(returned);

    until("10.0.0.1", || listed(&HttpClient::of(server)));
    assert!(closed.elapsed() > REDO_INTERVAL, "removed after {:?}", closed.elapsed());
}

#[test]
fn client_that_was_sent_away_deregisters_before_it_has_registered_again() {
    let cluster = start(&[]);
    let server = &cluster.servers[0];
    let others = &cluster.servers[1..];
    send_provider_away(server, others);

    let returned = JavaClient::of(server);
    returned.deregister("web", "10.0.0.1");
    returned.deregister("web", "10.0.0.2");
    until("10.0.0.1", || listed(&HttpClient::of(server)));

    others.iter().for_each(|other| other.signal(libc::SIGCONT));
    until("10.0.0.1", || in_catalog(server, "web"));
}

#[test]
fn deregistration_removes_the_instance_of_a_closed_connection_but_not_of_an_open_one() {
    let agents = ServerAndClient::start(PORT);
    let first = JavaClient::of(&agents.client);
    first.register("web", "10.0.0.2");

    let second = JavaClient::of(&agents.client);
    second.deregister("web", "10.0.0.2");
    assert_eq!(in_catalog(&agents.server, "web"), "10.0.0.2");

    // The last instance of a service would stay for 10 s.
    drop(first);
    until("1", || agents.client.metric("muster_nacos_sessions").to_string());
    second.deregister("web", "10.0.0.3");
    assert_eq!(in_catalog(&agents.server, "web"), "10.0.0.2");
    second.deregister("web", "10.0.0.2");
    assert_eq!(in_catalog(&agents.server, "web"), "");
}

#[test]
fn deregistration_removes_the_instance_of_a_dead_server_but_not_of_a_running_one() {
    let mut cluster = start(&[]);
    let leader = cluster.leader();
    let [near, far] = [1, 2].map(|step| (leader + step) % 3);
    let _providers = [(leader, "10.0.0.1"), (far, "10.0.0.2")].map(|(server, ip)| {
        let provider = JavaClient::of(&cluster.servers[server]);
        provider.register("web", ip);
        provider
    });
    until("10.0.0.1 10.0.0.2", || listed(&HttpClient::of(&cluster.servers[near])));

    cluster.servers[far].kill();
    let server = &cluster.servers[near];
    let moved = JavaClient::of(server);
    moved.deregister("web", "10.0.0.2");
    assert_eq!(in_catalog(server, "web"), "10.0.0.1");

    moved.deregister("web", "10.0.0.1");
    until("10.0.0.1", || in_catalog(server, "web"));
}
