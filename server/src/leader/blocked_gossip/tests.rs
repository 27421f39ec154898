//! Tests of the decisions about single ports. `leader/tests/blocked_gossip.rs` tests the whole.

use tokio::time::Instant;

use super::port::{UNPROBED_MAX, WatchedPort};
use crate::endpoint::fake::rows;
use crate::leader::probing::PortAddress;

fn port(is_in_use: bool, now: Instant) -> WatchedPort {
    WatchedPort::new(PortAddress { host: "10.0.0.2".into(), port: 80 }, is_in_use, now)
}

#[tokio::test(start_paused = true)]
async fn first_result_counts_at_once_and_later_ones_three_in_a_row() {
    let now = Instant::now();
    for (results, wanted) in [("+--+--+---+", "+++++++++--"), ("-++-+++-", "------++")] {
        let mut port = port(results.starts_with('-'), now);
        let decide = |result| {
            port.on_result(result == '+', now);
            if port.is_reachable(now) { '+' } else { '-' }
        };
        assert_eq!(results.chars().map(decide).collect::<String>(), wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn instance_without_a_result_stays_in_use_only_briefly() {
    let now = Instant::now();
    assert!(port(true, now).is_reachable(now) && !port(false, now).is_reachable(now));
    assert!(!port(true, now).is_reachable(now + UNPROBED_MAX));
}

#[test]
fn leader_does_not_take_its_own_ports_for_those_of_an_instance() {
    for (node_address, address, port, wanted) in [
        ("10.0.0.2", "", 80, Some("10.0.0.2")),
        ("10.0.0.2", "web.example", 80, Some("web.example")),
        ("10.0.0.2", "", 0, None),
        ("10.0.0.2", "127.0.0.1", 80, None),
        ("10.0.0.2", "::", 80, None),
        ("10.0.0.2", "[::1]", 80, None),
        ("10.0.0.2", "localhost", 80, None),
        ("127.0.0.2", "127.0.0.1", 80, Some("127.0.0.1")),
    ] {
        let (mut node, mut service) = (rows::node("n2", 2), rows::service("n2", "web", "web"));
        (node.address, service.address, service.port) = (node_address.into(), address.into(), port);
        let found = PortAddress::of(&service, &node);
        assert_eq!(found.as_ref().map(|it| &*it.host), wanted, "{address}:{port}");
    }
}
