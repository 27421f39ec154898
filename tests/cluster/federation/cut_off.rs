//! The links between a datacenter and all others are cut, in both directions or in one.

use std::time::Duration;

use support::namespaces::Namespaces;
use support::{Muster, Network, dns, eventually, now, thread};

use super::clients::Clients;
use super::{Federation, UNREACHABLE};

/// Longest time that a request takes once a datacenter is known to be cut off. Before that, a server
/// tries for 2 s to connect.
const AT_ONCE: Duration = Duration::from_millis(1_500);

/// Numbers of the agents. Each datacenter has one server, which has the number of its datacenter.
const CUT_OFF: u8 = 2;
const OTHERS: [u8; 3] = [1, 3, 4];

/// The packets that are lost.
#[derive(Debug, Clone, Copy)]
enum Lost {
    ToAndFromDc2,
    FromDc2,
    ToDc2,
}

impl Lost {
    fn cut(self, namespaces: &Namespaces) {
        for other in OTHERS {
            if !matches!(self, Lost::ToDc2) {
                namespaces.cut(CUT_OFF, other);
            }
            if !matches!(self, Lost::FromDc2) {
                namespaces.cut(other, CUT_OFF);
            }
        }
    }
}

#[test]
fn a_datacenter_that_is_cut_off_is_skipped_and_works_alone() {
    // Use a separate thread, because the test enters another network namespace.
    thread(cut_and_mend).join().expect("no panic");
}

fn cut_and_mend() {
    let Some(namespaces) = Namespaces::new(4) else { return };
    namespaces.enter();
    let federation = Federation::start_as(&[1, 1, 1], Network::apart(), |n, agent| {
        agent.wrapped(namespaces.wrap(n))
    });
    federation.register_web();
    let (client, alone) = (&federation.client, &federation.servers[1][0]);
    let (second, third) = (federation.web_of(2), federation.web_of(3));
    federation.wait_for_web(&second);
    let clients = Clients::start(&client.ip);
    for lost in [Lost::ToAndFromDc2, Lost::FromDc2, Lost::ToDc2] {
        lost.cut(&namespaces);
        let value = format!("{lost:?}");
        assert_eq!(federation.run_query().as_ref(), Ok(&third), "{value}: the first query");
        works_alone(alone, &value);
        refuses_at_once(client, "dc2");
        refuses_at_once(alone, "dc1");
        at_once("the query moves to dc3", || {
            assert_eq!(federation.run_query().as_ref(), Ok(&third), "{value}");
        });
        assert_eq!(by_name(client, "web.query.consul"), third.addresses);
        assert_eq!(by_name(client, "web.service.dc3.consul"), third.addresses);

        namespaces.mend();
        federation.wait_for_web(&second);
        // Gossip may mark the server of dc2 as failed just after the repair, until that server rejoins.
        // And DNS gives its last result if a busy server does not answer within a moment.
        for name in ["web.query.consul", "web.service.dc2.consul"] {
            eventually(&format!("{name} is back at dc2"), || {
                let found = by_name(client, name);
                if found == second.addresses { Ok(()) } else { Err(format!("{found:?}")) }
            });
        }
        eventually("dc2 has the key that was written while it was cut off", || {
            let found = client.get("/v1/kv/alone?dc=dc2&raw").text();
            if found == value { Ok(()) } else { Err(found) }
        });
    }
    clients.end();
}

/// Checks that an agent reads, writes and answers DNS queries without the other datacenters.
fn works_alone(agent: &Muster, value: &str) {
    assert_eq!(agent.put("/v1/kv/alone", value), "true");
    assert_eq!(agent.get("/v1/kv/alone?raw&consistent").text(), value);
    assert_eq!(by_name(agent, "web.service.consul"), [agent.ip.as_str()]);
}

/// Waits until requests to this datacenter fail immediately. Before that, they may take longer, but
/// must fail with the same error.
fn refuses_at_once(agent: &Muster, datacenter: &str) {
    let path = format!("/v1/kv/alone?dc={datacenter}");
    at_once(&format!("{datacenter} is known to be cut off"), || {
        let answer = agent.get(&path);
        assert_eq!((answer.status, &*answer.text()), (500, UNREACHABLE));
    });
}

/// Repeats a request until it takes less than [`AT_ONCE`].
fn at_once(what: &str, ask: impl Fn()) {
    eventually(what, || {
        let began = now();
        ask();
        let took = began.elapsed();
        if took < AT_ONCE { Ok(()) } else { Err(format!("an answer after {took:?}")) }
    });
}

fn by_name(agent: &Muster, name: &str) -> Vec<String> {
    dns::addresses(&agent.ip, name).1
}
