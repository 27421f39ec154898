//! A machine loses its address while its agent runs. `scripts/test addresses` also waits for the move.

use std::net::TcpListener;

use serde_json::json;
use support::namespaces::Namespaces;
use support::{Muster, Network, dns, eventually, thread};

use super::{ONLY_SERVER, wait_for_doctor};

const ADVERTISED: &str = "10.99.1.1";

#[test]
fn lost_address_is_named_and_out_of_use_until_the_machine_has_it_again() {
    // Use a separate thread, because the test enters another network namespace.
    thread(lose_address).join().expect("no panic");
}

fn lose_address() {
    let Some(namespaces) = Namespaces::new(2) else { return };
    namespaces.enter();
    namespaces.add_address(2, ADVERTISED);

    let dir = tempfile::tempdir().expect("a directory");
    let start = |n, name, flags: &[&str]| {
        let agent = Muster::prepare_member(dir.path(), &Network::apart(), n, name, flags);
        let mut agent = agent.wrapped(namespaces.wrap(n));
        agent.start();
        agent.wait_for_node(name);
        agent
    };
    let server = start(1, "s1", &ONLY_SERVER);
    let client = start(2, "c2", &["-bind=0.0.0.0", &format!("-advertise={ADVERTISED}")]);

    let stranger = TcpListener::bind("0.0.0.0:0").expect("a port");
    let port = stranger.local_addr().expect("an address").port();
    client.put("/v1/agent/service/register", json!({"Name": "web", "Port": port}).to_string());
    let wait_for_addresses = |wanted: &[&str]| {
        eventually("DNS has these addresses", || {
            let (_, found) = dns::addresses(&server.ip, "web.service.consul");
            if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    wait_for_addresses(&[ADVERTISED]);

    // The machine keeps another address, over which the agent still reaches the server.
    namespaces.remove_address(2, ADVERTISED);
    namespaces.add_address(0, ADVERTISED);
    wait_for_addresses(&[]);
    client.wait_for_log("this machine no longer has an address");
    wait_for_doctor(&client, &format!("no longer has {ADVERTISED} on eth0"));
    let diagnosis = wait_for_doctor(&server, "an address that its machine no longer has");
    assert!(!diagnosis.contains("Open this port"), "{diagnosis}");

    namespaces.remove_address(0, ADVERTISED);
    namespaces.add_address(2, ADVERTISED);
    wait_for_addresses(&[ADVERTISED]);
    client.wait_for_log("this machine has its address again");
}
