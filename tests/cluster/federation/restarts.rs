//! Servers of a datacenter are killed and started again: first the leader, then all of them.

use std::time::Duration;

use support::processor_waits;
use support::{eventually, now};

use super::clients::Clients;
use super::{Federation, UNREACHABLE};

/// Longest time for a few requests after a whole datacenter has failed. It is shorter than the 7 s
/// for which a request would wait for a leader.
const AT_ONCE: Duration = Duration::from_secs(5);

#[test]
fn clients_find_instances_while_the_servers_of_a_datacenter_restart() {
    processor_waits::repeat_after_stalls(restart_the_servers_of_dc2);
}

fn restart_the_servers_of_dc2() -> Result<(), String> {
    let mut federation = Federation::start(&[1, 3, 1]);
    federation.register_web();
    let (all, next) = (federation.web_of(2), federation.web_of(3));
    federation.wait_for_web(&all);
    let clients = Clients::start(&federation.client.ip);

    let leader = federation.leader_of_dc2();
    federation.servers[1][leader].kill();
    eventually("a write to dc2", || federation.write("1"));
    let mut others = all.clone();
    others.addresses.retain(|ip| *ip != federation.servers[1][leader].ip);
    federation.wait_for_web(&others);
    federation.servers[1][leader].start();
    federation.wait_for_web(&all);

    for server in &mut federation.servers[1] {
        server.kill();
    }
    // Requests must not wait for this datacenter. Only the first ones can show that, because gossip
    // soon marks its servers as failed.
    let began = now();
    let answer = federation.ask("GET", "/v1/kv/far?dc=dc2", "").expect("an answer");
    assert_eq!((answer.status, &*answer.text()), (500, UNREACHABLE));
    assert_eq!(federation.run_query(), Ok(next));
    assert_eq!(federation.client.put("/v1/kv/near", "1"), "true");
    let took = began.elapsed();
    if took >= AT_ONCE {
        return Err(format!("requests have waited {took:?} for a datacenter that has stopped"));
    }

    for server in &mut federation.servers[1] {
        server.start();
    }
    federation.wait_for_web(&all);
    eventually("the key is still there", || {
        let text = federation.ask("GET", "/v1/kv/far?dc=dc2&raw", "")?.text();
        if text == "1" { Ok(()) } else { Err(text) }
    });
    eventually("another write to dc2", || federation.write("2"));
    clients.end();
    Ok(())
}
