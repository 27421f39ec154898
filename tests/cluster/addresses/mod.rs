//! Addresses that pass to other machines, machines with several addresses, and copied machines.

mod churn;
mod copies;
mod dead_members;
mod lost;
mod replaced_servers;
mod sockets;
mod strangers;

use std::fs;
use std::path::PathBuf;

use support::{Muster, Network, PATIENCE, eventually, http};

const ALIVE: u64 = 1;
const FAILED: u64 = 4;

/// The flags of the only server of a datacenter.
const ONLY_SERVER: [&str; 2] = ["-server", "-bootstrap-expect=1"];

/// A network in which several clusters with default settings can run.
struct Subnet {
    dir: tempfile::TempDir,
    network: Network,
}

impl Subnet {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("a directory"), network: Network::new() }
    }

    fn data_dir(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the flag with which an agent joins through address `n`.
    fn retry_join(&self, n: u8) -> String {
        format!("-retry-join={}", self.network.ip(n))
    }

    /// Prepares an agent on address `n` that has no address to join, unless `flags` name one.
    fn prepare(&self, n: u8, name: &str, flags: &[&str]) -> Muster {
        let ip = self.network.ip(n);
        let mut all = vec![
            format!("-node={name}"),
            format!("-bind={ip}"),
            format!("-client={ip}"),
            format!("-data-dir={}", self.data_dir(name).display()),
            "-retry-interval=2s".to_owned(),
        ];
        all.extend(flags.iter().map(|flag| (*flag).to_owned()));
        Muster::prepare(self.dir.path(), &ip, name, all)
    }

    /// Like [`Subnet::prepare`], and waits until the agent answers.
    fn start(&self, n: u8, name: &str, flags: &[&str]) -> Muster {
        let mut agent = self.prepare(n, name, flags);
        start(&mut agent);
        agent
    }

    /// Starts a cluster of one server, whose key `who` has the name of that server.
    fn cluster(&self, n: u8, name: &str, flags: &[&str]) -> Muster {
        let server = self.start(n, name, &[&ONLY_SERVER, flags].concat());
        server.wait_for_leader();
        server.put("/v1/kv/who", name);
        server
    }

    /// Starts a client agent that joins through address `server`, and waits until it is in the catalog.
    fn client(&self, n: u8, name: &str, server: u8) -> Muster {
        let agent = self.start(n, name, &[&self.retry_join(server)]);
        agent.wait_for_node(name);
        agent
    }

    /// Waits until an agent has saved the address `n` for its next start.
    fn wait_until_saved(&self, name: &str, n: u8) {
        let address = format!("{}:8301", self.network.ip(n));
        eventually(&format!("{name} saves {address}"), || {
            let path = self.data_dir(name).join("serf/local.snapshot");
            let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
            if text.contains(&address) { Ok(()) } else { Err(text) }
        });
    }
}

/// Starts an agent, and waits until it answers.
fn start(agent: &mut Muster) {
    agent.start();
    eventually("the agent answers", || http(&agent.address(), "GET", "/v1/agent/members", b""));
}

/// Returns the value of the key `who`, or `None` if the agent cannot read it now.
fn who(agent: &Muster) -> Option<String> {
    let answer = http(&agent.address(), "GET", "/v1/kv/who?raw", b"").ok()?;
    (answer.status == 200).then(|| answer.text())
}

/// Waits until an agent reads the key `who`, and checks that it is from this cluster.
#[track_caller]
fn expect_cluster(agent: &Muster, cluster: &str) {
    let found = eventually("the key is read", || who(agent).ok_or_else(|| agent.tail()));
    assert_eq!(found, cluster, "at {}", agent.ip);
}

#[track_caller]
fn wait_for_alive(agent: &Muster, names: &[&str]) {
    agent.wait_for_members(PATIENCE, ALIVE, names);
}

/// Returns the sorted names of all members in any state. `query` can select the WAN pool.
fn member_names(agent: &Muster, query: &str) -> Vec<String> {
    let members = agent.json(&format!("/v1/agent/members{query}"));
    let members = members.as_array().expect("a list").iter();
    let mut names: Vec<String> =
        members.filter_map(|it| Some(it["Name"].as_str()?.into())).collect();
    names.sort();
    names
}

/// Waits until `muster doctor` at this agent prints a text, and returns all that it prints.
#[track_caller]
fn wait_for_doctor(agent: &Muster, text: &str) -> String {
    eventually(&format!("the doctor says {text:?}"), || {
        let (_, output, _) = agent.command(&["doctor"], &[]);
        let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
        if output.contains(text) { Ok(output) } else { Err(output) }
    })
}
