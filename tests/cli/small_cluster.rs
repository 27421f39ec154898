//! A cluster from `init` whose datacenters have one server each, with its administrator's machine.

use std::fs;

use support::{Muster, Network, eventually};
use tempfile::TempDir;

use crate::secure_setup::{Machine, expect_output, shell};

/// A cluster from `init` with one server, and the agents that a test adds.
pub(crate) struct SmallCluster {
    /// Each agent with its folder. The first one is the server.
    pub(crate) agents: Vec<(&'static str, Machine, Muster)>,
    pub(crate) network: Network,
    pub(crate) dir: TempDir,
    /// The directory whose variables the commands get.
    current: &'static str,
}

fn installation(folder: &str) -> String {
    format!("install -m 600 -t /etc/muster.d {folder}/* && sudo systemctl restart muster")
}

impl SmallCluster {
    pub(crate) fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let network = Network::new();
        shell(dir.path(), &format!("muster init {}", network.ip(1))).expect("written");

        let mut cluster = Self { agents: Vec::new(), network, dir, current: "muster-cluster" };
        cluster.add("muster-cluster/server-1", 1);
        cluster.wait_for("muster init -finish", "All tokens");
        cluster
    }

    /// Starts an agent on an empty machine.
    pub(crate) fn add(&mut self, folder: &'static str, number: u8) {
        let ip = self.network.ip(number);
        let _ = fs::remove_dir_all(self.dir.path().join(&ip));
        let machine = Machine::new(self.dir.path(), &ip);
        let (_, name) = folder.split_once('/').expect("a directory and a folder");
        let node = format!("-node={}", name.replace("clients", "app"));
        let args = [node.as_str(), &format!("-bind={ip}")];
        let mut agent = machine.prepare(self.dir.path(), &installation(folder), &args);
        agent.start();
        self.agents.push((folder, machine, agent));
    }

    /// Adds a datacenter with one server, whose directory is the first part of `folder`.
    pub(crate) fn add_datacenter(&mut self, primary: &str, folder: &'static str, number: u8) {
        let (dir, _) = folder.split_once('/').expect("a directory and a folder");
        let name = dir.trim_start_matches("muster-");
        let ip = self.network.ip(number);
        self.run(&format!("muster init -primary={primary} -datacenter={name} {ip}")).expect(name);
        self.run(&format!("muster init -finish -dir={dir}")).expect("the tokens are created");

        self.add(folder, number);
        self.wait_for_copies(dir);
    }

    /// Waits until the datacenter of a directory has copied all that exists now.
    pub(crate) fn wait_for_copies(&self, dir: &str) {
        let source = format!(". ./{dir}/admin/env");
        let create = format!("{source}\nmuster acl token create -service-identity=mark");
        let token = eventually(&create, || self.run(&create));
        let accessor = token.split_whitespace().nth(1).expect("an accessor id");
        self.wait_for(&format!("{source}\nmuster acl token list"), accessor);
    }

    /// Sends the following commands to the servers of this directory.
    pub(crate) fn work_in(&mut self, dir: &'static str) {
        self.current = dir;
    }

    fn script(&self, commands: &str) -> String {
        format!(". ./{}/admin/env\n{commands}", self.current)
    }

    pub(crate) fn run(&self, commands: &str) -> Result<String, String> {
        shell(self.dir.path(), &self.script(commands))
    }

    pub(crate) fn wait_for(&self, commands: &str, text: &str) {
        expect_output(self.dir.path(), &self.script(commands), &[text]);
    }

    pub(crate) fn assert_refused(&self, commands: &str, text: &str) {
        let error = self.run(commands).expect_err(text);
        assert!(error.contains(text), "{error}");
    }

    pub(crate) fn install_and_reload(&self, number: usize) {
        let (folder, machine, agent) = &self.agents[number];
        machine.install(self.dir.path(), &installation(folder));
        self.wait_for(&format!("muster reload -http-addr={}", agent.address()), "triggered");
    }

    pub(crate) fn restart(&mut self, number: usize) {
        let (_, _, agent) = &mut self.agents[number];
        agent.kill();
        agent.start();
        let write = format!("muster kv put -http-addr={} a b", agent.address());
        self.wait_for(&write, "Success");
    }
}
