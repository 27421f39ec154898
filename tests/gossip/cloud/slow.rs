//! A cloud that does not answer.

use std::net::TcpListener;
use std::time::Duration;

use support::PATIENCE;

use super::{ALIVE, Site};

/// The time after which an agent gives up a lookup.
const LOOKUP_MAX: Duration = Duration::from_secs(20);

#[test]
fn a_slow_lookup_does_not_delay_other_entries() {
    let site = Site::new();
    let server = site.server();
    let silent = TcpListener::bind((site.network.ip(9), 0)).expect("a free port");
    let slow = format!(
        "-retry-join=provider=aws tag_key=a tag_value=b region=c access_key_id=d \
         secret_access_key=s3cret endpoint=http://{}",
        silent.local_addr().expect("an address")
    );

    let started = support::now();
    let agent = site.agent(&[], &[&slow, &format!("-retry-join={}", server.ip)]);
    agent.wait_for_members(PATIENCE, ALIVE, &["n2", "s1"]);
    assert!(started.elapsed() < LOOKUP_MAX, "joined after {:?}", started.elapsed());
}
