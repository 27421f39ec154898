//! Three servers behind relays, which can keep the log from a follower while its heartbeats pass.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use support::appconfig::AppClient;
use support::process::{Cluster, PATIENT, RARE_ELECTIONS};
use support::processor_waits::{self, IndependentAgent};
use support::relay::Relay;
use support::{Muster, Network, eventually, zookeeper};

use super::becomes;

/// Largest chunk that passes the faulty link. With the usual MTU, small messages that pile up during a
/// stall of the machine could exceed it too.
const MTU: usize = 9_000;
/// Number of blocking reads that show where an agent's reads wait. Agents have far fewer of their own.
const PROBES: u32 = 40;

pub(super) struct LaggingCluster {
    _independent: IndependentAgent,
    pub(super) cluster: Cluster,
    relays: [Relay; 3],
    /// Index of the follower with the faulty link.
    pub(super) follower: usize,
}

impl LaggingCluster {
    /// Starts the servers with sound links.
    pub(super) fn start() -> Self {
        processor_waits::measure();
        let network = Network::new();
        let bound = |n| network.ip(100 + n);
        let relays = [1, 2, 3].map(|n| Relay::start(&network.ip(n), &bound(n), Duration::ZERO));

        let cluster = Cluster::start_as(3, network, |n, mut server| {
            let ip = network.ip(n);
            server.replace_argument(&format!("-bind={ip}"), &format!("-bind={}", bound(n)));
            server
                .argument(&format!("-advertise={ip}"))
                .argument(&format!("-serf-lan-bind={ip}"))
                .argument(&format!("-serf-wan-bind={ip}"))
                .argument(&format!("-hcl={}", zookeeper::PORT))
                .argument("-etcd-port=2379")
                .argument(PATIENT)
                .argument(RARE_ELECTIONS)
        });
        for (n, server) in (1..).zip(&cluster.servers) {
            AppClient::of(server).wait_until_ready();
            server.wait_for_node(&format!("s{n}"));
        }

        let follower = (cluster.leader() + 1) % 3;
        Self {
            _independent: IndependentAgent::start(cluster.dir.path()),
            cluster,
            relays,
            follower,
        }
    }

    pub(super) fn leader(&self) -> &Muster {
        &self.cluster.servers[self.cluster.leader()]
    }

    pub(super) fn follower(&self) -> &Muster {
        &self.cluster.servers[self.follower]
    }

    /// Chooses the server at which this agent's reads wait as the follower with the faulty link.
    pub(super) fn choose_server_of(&mut self, agent: &Muster) {
        self.follower = eventually("the reads wait at a follower", || {
            let chosen = self.server_of(agent);
            if chosen != self.cluster.leader() {
                return Ok(chosen);
            }
            Err(self.leader().http("POST", "/v1/operator/raft/transfer-leader", "").text())
        });
    }

    /// Returns the index of the server at which this agent's blocking reads wait.
    pub(super) fn server_of(&self, agent: &Muster) -> usize {
        let servers = &self.cluster.servers;
        let holds = |it: &Muster, reads| it.metric("muster_watch_parked") >= f64::from(reads);
        becomes("earlier probes end", false, || servers.iter().any(|it| holds(it, PROBES / 2)));

        self.leader().put("/v1/kv/probe", "");
        let index = self.leader().get("/v1/kv/probe").index();
        let send = |n| {
            let path = format!("/v1/kv/probe{n}?dc=dc1&index={index}");
            let mut socket = TcpStream::connect(agent.address()).expect("a connection");
            write!(socket, "GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n", agent.ip).expect("sent");
            socket
        };

        // The probes are spread over two servers if the agent changes its choice, so send more.
        let mut probes = Vec::new();
        eventually("the probes wait", || {
            if probes.len() < 3 * PROBES as usize {
                probes.extend((probes.len()..).take(10).map(send));
            }
            let first = servers.iter().position(|it| holds(it, PROBES)).ok_or("at no server")?;
            if servers[first].ip != agent.ip {
                return Ok(first);
            }

            // A server also counts the reads that it has passed on.
            let other = servers.iter().position(|it| it.ip != agent.ip && holds(it, PROBES / 2));
            Ok(other.unwrap_or(first))
        })
    }

    /// Keeps all further entries from the follower, by writing one that is too large for its link.
    pub(super) fn stall_log(&self) {
        self.relays[self.follower].stall_above(MTU);
        self.leader().put("/v1/kv/large", [b'x'; 3 * MTU]);
    }

    pub(super) fn repair(&self) {
        self.relays[self.follower].repair();
    }
}
