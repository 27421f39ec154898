//! Two clusters with default settings share a few addresses for their client agents.

use rt::Rng;
use serde_json::json;
use support::{Muster, PATIENCE, dns, eventually, http};

use super::{Subnet, member_names, start, who};

const CLUSTERS: [&str; 2] = ["prod", "test"];
/// The addresses that the client agents share.
const ADDRESSES: [u8; 5] = [30, 31, 32, 33, 34];
/// Number of agents of each cluster that run or will be restarted.
const AGENTS_EACH: usize = 3;
const STEPS: usize = 40;

struct ClientAgent {
    process: Muster,
    name: String,
    /// Index into [`CLUSTERS`].
    cluster: usize,
    /// `None` while it is stopped.
    address: Option<u8>,
}

struct SharedRange {
    agents: Vec<ClientAgent>,
    servers: [Muster; 2],
    subnet: Subnet,
    rng: Rng,
    created: usize,
}

impl SharedRange {
    fn new() -> Self {
        let subnet = Subnet::new();
        let servers = [subnet.cluster(1, CLUSTERS[0], &[]), subnet.cluster(2, CLUSTERS[1], &[])];
        let mut range =
            Self { agents: Vec::new(), servers, subnet, rng: Rng::from_seed(1), created: 0 };
        range.agents = (0..2 * AGENTS_EACH).map(|index| range.new_machine(index % 2)).collect();
        range
    }

    /// Returns a stopped agent with a new name and no data.
    fn new_machine(&mut self, cluster: usize) -> ClientAgent {
        self.created += 1;
        let name = format!("{}-{}", CLUSTERS[cluster], self.created);
        let join = format!("-retry-join={}", self.servers[cluster].ip);
        let process = self.subnet.prepare(ADDRESSES[0], &name, &[&join]);
        ClientAgent { process, name, cluster, address: None }
    }

    /// Starts a stopped agent at any free address, if there is one.
    fn start(&mut self, index: usize) {
        let mut free = ADDRESSES.to_vec();
        free.retain(|n| self.agents.iter().all(|agent| agent.address != Some(*n)));
        self.rng.shuffle(&mut free);
        let Some(&n) = free.first() else { return };

        let agent = &mut self.agents[index];
        agent.process.move_to(&self.subnet.network.ip(n));
        agent.address = Some(n);
        start(&mut agent.process);
    }

    /// Starts, kills, stops or replaces one agent.
    fn step(&mut self) {
        let index = self.rng.below(self.agents.len() as u64) as usize;
        if self.agents[index].address.take().is_none() {
            return self.start(index);
        }

        let agent = &mut self.agents[index];
        match self.rng.below(3) {
            0 => agent.process.kill(),
            1 => {
                agent.process.signal(libc::SIGTERM);
                agent.process.wait(PATIENCE);
            }
            _ => {
                let cluster = agent.cluster;
                self.agents[index] = self.new_machine(cluster);
                self.start(index);
            }
        }
    }

    fn running(&self) -> impl Iterator<Item = &ClientAgent> {
        self.agents.iter().filter(|agent| agent.address.is_some())
    }

    /// Waits until each running agent has read the key, and has saved its members. Fails if any of them
    /// gets the other cluster's key, or knows one of its members.
    fn check(&self) {
        for ClientAgent { process, name, cluster, .. } in self.running() {
            let found =
                eventually("the key is read", || who(process).ok_or_else(|| process.tail()));
            assert_eq!(found, CLUSTERS[*cluster], "at {name}");

            let members = member_names(process, "");
            assert!(members.iter().all(|it| it.starts_with(&found)), "at {name}: {members:?}");
            self.subnet.wait_until_saved(name, *cluster as u8 + 1);
        }
    }
}

/// Uses an SRV lookup, a prepared query and a lock through an agent.
fn use_cluster(ClientAgent { process, name, .. }: &ClientAgent, port: u16) {
    let service = format!("web-{port}");
    process.put("/v1/agent/service/register", json!({"Name": service, "Port": port}).to_string());

    let wanted = [format!("1 1 {port} {name}.node.dc1.consul.")];
    eventually("the SRV record is found", || {
        let found = dns::short(&process.ip, &[&format!("{service}.service.consul"), "SRV"]);
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });

    let query = json!({"Name": service, "Service": {"Service": service}}).to_string();
    assert_eq!(process.http("POST", "/v1/query", query).status, 200);
    eventually("the query finds the instance", || {
        let path = format!("/v1/query/{service}/execute");
        let result = http(&process.address(), "GET", &path, b"")?.try_json()?;
        if result["Nodes"][0]["Node"]["Node"] == **name { Ok(()) } else { Err(result.to_string()) }
    });

    process.wait_for_node(name);
    let (code, _, error) = process.command(&["lock"], &["jobs/report", "true"]);
    assert_eq!(code, 0, "{error}");
}

#[test]
fn clusters_that_share_addresses_stay_apart_while_agents_come_and_go() {
    let mut range = SharedRange::new();
    for index in 0..4 {
        range.start(index);
    }
    range.check();

    for _ in 0..STEPS {
        range.step();
        range.check();
    }

    // At last, all agents get other addresses at once, and two of each cluster run.
    for agent in &mut range.agents {
        agent.process.kill();
        agent.address = None;
    }
    for index in 0..4 {
        range.start(index);
    }
    range.check();

    for (agent, port) in range.running().zip(8_000..) {
        use_cluster(agent, port);
    }
    for (server, cluster) in range.servers.iter().zip(CLUSTERS) {
        let members = member_names(server, "");
        assert!(members.iter().all(|name| name.starts_with(cluster)), "{members:?}");
    }
}
