//! Several datacenters on one network. Each has a LAN pool of servers and client agents, and the
//! servers of all datacenters form the WAN pool.
//!
//! Each server is one process with two gossip cores, one for each pool. Both cores have the same
//! node id, but their addresses have different ports. The servers of a datacenter bring each other
//! into the WAN pool with [`FloodJoin`], which the product also uses.

use std::time::Duration;

use gossip::sim::{Sim, StateChange, config};
use gossip::{GossipConfig, PoolKind, Timing, TimingProfile};
use model::gossip::members::MemberState;
use rt::Rng;
use server::sim::FloodJoin;

use crate::SECOND;

const WAN_PORT: u16 = 8302;
/// Interval at which the [`FloodJoin`] of each server looks for changes.
const STEP: Duration = Duration::from_millis(100);
/// Increase of the generation when a server restarts. In production, the increase is the time
/// between the two starts in milliseconds.
const GENERATION_STEP: u64 = 1_000;

/// The simulated datacenters. Datacenters, servers and nodes are identified by their numbers.
/// Datacenters and servers are numbered in the order of their creation, and nodes as in [`Sim`].
pub(crate) struct Federation {
    pub(crate) sim: Sim,
    /// The nodes of each LAN pool, followed by the nodes of the WAN pool.
    pools: Vec<Vec<usize>>,
    pub(crate) servers: Vec<Server>,
    /// For each node, the state that all other nodes must report for it in the end.
    fates: Vec<MemberState>,
    /// Length of the history that was already checked.
    checked: usize,
}

/// A server.
pub(crate) struct Server {
    pub(crate) datacenter: usize,
    /// The server's node in the LAN pool.
    lan: usize,
    /// The server's node in the WAN pool.
    wan: usize,
    flood: FloodTask,
}

/// The simulated task that runs the [`FloodJoin`] of a server.
struct FloodTask {
    core: FloodJoin,
    /// Ids of the attempts to join in the current round. `None` between two rounds.
    joins: Option<Vec<u64>>,
    /// When the next round starts.
    next: Duration,
    /// Version of the LAN pool's member list in the last round. A new version starts a round.
    seen: u64,
}

impl FloodTask {
    fn new(lan: &GossipConfig) -> Self {
        let core = FloodJoin::new(lan.node_id, lan.datacenter.clone());
        Self { core, joins: None, next: Duration::ZERO, seen: 0 }
    }
}

/// Returns the configuration of an agent in its LAN pool.
fn lan_config(index: usize, datacenter: usize, server: bool) -> GossipConfig {
    let datacenter = format!("dc{}", datacenter + 1);
    let mut config = config(index);
    config.tags.insert("dc".into(), datacenter.as_str().into());
    if server {
        config.tags.insert("role".into(), "consul".into());
        config.tags.insert("wan_join_port".into(), WAN_PORT.to_string().into());
    }
    GossipConfig { datacenter, ..config }
}

/// Returns the configuration of a server in the WAN pool. The differences from the configuration in
/// the LAN pool are the same as in the product (`agent/src/wan_pool.rs`).
fn wan_config(lan: &GossipConfig) -> GossipConfig {
    let mut address = lan.advertise;
    address.set_port(WAN_PORT);
    let mut tags = lan.tags.clone();
    tags.remove("wan_join_port");
    GossipConfig {
        pool: PoolKind::Wan,
        node_name: format!("{}.{}", lan.node_name, lan.datacenter),
        bind: address,
        advertise: address,
        tags,
        timing: Timing::of(TimingProfile::Wan),
        ..lan.clone()
    }
}

impl Federation {
    /// Creates datacenters. `sizes` has the number of servers and of client agents for each
    /// datacenter. The servers of different datacenters do not know each other yet.
    pub(crate) fn separate(seed: u64, sizes: &[(usize, usize)]) -> Self {
        let of = |datacenter: usize, (servers, clients): (usize, usize)| {
            (0..servers + clients).map(move |host| (datacenter, host < servers))
        };
        let mut hosts: Vec<(usize, bool)> =
            sizes.iter().enumerate().flat_map(|(datacenter, size)| of(datacenter, *size)).collect();
        // Node ids determine which members watch each other (`agent/gossip/src/failure/watch.rs`). In
        // production, node ids are random, so mix the ids of the datacenters here too.
        Rng::from_seed(seed).shuffle(&mut hosts);
        let mut all = Self {
            sim: Sim::new(seed),
            pools: vec![Vec::new(); sizes.len() + 1],
            servers: Vec::new(),
            fates: Vec::new(),
            checked: 0,
        };
        for (index, (datacenter, server)) in hosts.iter().enumerate() {
            let node = all.sim.add_as(lan_config(index, *datacenter, *server));
            all.pools[*datacenter].push(node);
        }
        for (lan, (datacenter, _)) in hosts.iter().enumerate().filter(|(_, (_, server))| *server) {
            let config = lan_config(lan, *datacenter, true);
            let (wan, flood) = (all.sim.add_as(wan_config(&config)), FloodTask::new(&config));
            all.pools[sizes.len()].push(wan);
            all.servers.push(Server { datacenter: *datacenter, lan, wan, flood });
        }
        all.fates = vec![MemberState::Alive; all.sim.count()];
        for pool in &all.pools[..sizes.len()] {
            pool[1..].iter().for_each(|node| _ = all.sim.join(*node, pool[0]));
        }
        all.run_until(SECOND * 10, "the LAN pools are complete", Self::lan_pools_agree);
        all
    }

    /// Joins one server of each datacenter to a server of the first datacenter, as an operator
    /// would do.
    pub(crate) fn connect(&mut self) {
        let first = |datacenter: usize| self.servers_of(datacenter).next().expect("a server");
        let nodes: Vec<usize> =
            (0..self.datacenters()).map(|datacenter| self.servers[first(datacenter)].wan).collect();
        nodes[1..].iter().for_each(|node| _ = self.sim.join(*node, nodes[0]));
    }

    /// Creates datacenters whose servers all know each other.
    pub(crate) fn connected(seed: u64, sizes: &[(usize, usize)]) -> Self {
        let mut all = Self::separate(seed, sizes);
        all.connect();
        all.run_until(SECOND * 60, "the WAN pool is complete", Self::agrees);
        all
    }

    pub(crate) fn datacenters(&self) -> usize {
        self.pools.len() - 1
    }

    /// Returns the running servers of a datacenter.
    pub(crate) fn servers_of(&self, datacenter: usize) -> impl Iterator<Item = usize> {
        let ours = move |server: &usize| {
            let server = &self.servers[*server];
            server.datacenter == datacenter && self.runs(server.lan)
        };
        (0..self.servers.len()).filter(ours)
    }

    fn runs(&self, node: usize) -> bool {
        self.fates[node] == MemberState::Alive
    }

    /// Advances the time by `span`.
    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.sim.now + span;
        while self.sim.now < end {
            self.sim.run(STEP.min(end - self.sim.now));
            (0..self.servers.len()).for_each(|server| self.flood_join(server));
            self.check_history();
        }
    }

    /// Advances the time until `condition` holds, and returns how long that took. Panics after
    /// `limit`.
    pub(crate) fn run_until(
        &mut self,
        limit: Duration,
        what: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> Duration {
        let start = self.sim.now;
        while !condition(self) {
            let took = self.sim.now - start;
            assert!(took < limit, "{what}: not after {limit:?}; {}", self.describe());
            self.run(STEP);
        }
        self.sim.now - start
    }

    /// Runs the [`FloodJoin`] of a server as the product's task does. Contacts missing servers, and
    /// then waits until the pause is over or the LAN pool changes.
    fn flood_join(&mut self, server: usize) {
        let Server { lan, wan, flood, .. } = &mut self.servers[server];
        if self.fates[*lan] != MemberState::Alive {
            return;
        }
        if let Some(joins) = &flood.joins {
            let results = joins.iter().map(|join| self.sim.join_result(*wan, *join));
            let failed = results.map(|result| result.map(Result::is_err));
            let Some(failed) = failed.collect::<Option<Vec<bool>>>() else { return };
            flood.next = self.sim.now + flood.core.pause(failed.contains(&true));
            flood.joins = None;
        }
        let members = self.sim.members(*lan);
        if self.sim.now >= flood.next || members.sequence > flood.seen {
            flood.seen = members.sequence;
            let missing = flood.core.missing(members, self.sim.members(*wan));
            let joins = missing.into_iter().map(|(node, to)| self.sim.contact_node(*wan, to, node));
            flood.joins = Some(joins.collect());
        }
    }

    /// Checks all new state changes that members have reported. Applies only the rules that hold
    /// even while datacenters are cut off.
    fn check_history(&mut self) {
        for StateChange { at, by, of, state } in &self.sim.history[self.checked..] {
            let (fate, place) = (self.fates[*of], |node: &usize| self.datacenter_of(*node));
            let wrong = match state {
                // The reported failure may concern the previous run of a node that has restarted.
                // In the WAN pool, another datacenter may report a server that it does not reach.
                // The other servers in the reported server's datacenter may then briefly believe
                // this report. This has no consequences.
                MemberState::Failed => {
                    fate == MemberState::Alive
                        && place(by) == place(of)
                        && !self.is_wan(*of)
                        && self.sim.knows_run(*by, *of)
                }
                MemberState::Alive => fate == MemberState::Left,
                MemberState::Leaving | MemberState::Left => false,
            };
            let pool = if self.is_wan(*of) { "WAN" } else { "LAN" };
            assert!(!wrong, "{at:?}: n{by} shows n{of} as {state:?} in the {pool} pool: {fate:?}");
        }
        self.checked = self.sim.history.len();
    }

    fn is_wan(&self, node: usize) -> bool {
        self.pools[self.datacenters()].contains(&node)
    }

    fn datacenter_of(&self, node: usize) -> Option<usize> {
        let server = self.servers.iter().find(|server| server.wan == node);
        let lan = server.map_or(node, |server| server.lan);
        self.pools.iter().position(|pool| pool.contains(&lan))
    }

    /// Returns pairs of nodes in the same pool. The first node of each pair is running. It reports
    /// a wrong state for the second node, or knows only an earlier run of the second node.
    fn disagreements(&self, pools: &[Vec<usize>]) -> impl Iterator<Item = (usize, usize)> {
        let pairs = pools.iter().flat_map(move |pool| {
            let running = pool.iter().filter(move |node| self.runs(**node));
            running.flat_map(move |by| pool.iter().map(move |of| (*by, *of)))
        });
        pairs.filter(move |(by, of)| {
            by != of
                && (self.sim.state(*by, *of) != Some(self.fates[*of])
                    || !self.sim.knows_run(*by, *of))
        })
    }

    fn lan_pools_agree(&self) -> bool {
        self.disagreements(&self.pools[..self.datacenters()]).next().is_none()
    }

    /// Returns whether every running node reports the right state for all members of its pool.
    pub(crate) fn agrees(&self) -> bool {
        self.disagreements(&self.pools).next().is_none()
    }

    fn describe(&self) -> String {
        let wrong = self.disagreements(&self.pools).map(|(by, of)| {
            let (shown, fate) = (self.sim.state(by, of), self.fates[of]);
            let place = |node| self.datacenter_of(node).map_or(0, |datacenter| datacenter + 1);
            format!(
                "n{by} (dc{}) shows n{of} (dc{}) as {shown:?}, not {fate:?}",
                place(by),
                place(of)
            )
        });
        wrong.take(20).collect::<Vec<String>>().join("\n")
    }

    /// Returns whether all running servers of datacenter `by` report this state for all running
    /// servers of datacenter `of`.
    pub(crate) fn shows(&self, by: usize, of: usize, state: MemberState) -> bool {
        self.servers_of(by).all(|by| {
            let mut others = self.servers_of(of).map(|of| self.servers[of].wan);
            others.all(|of| self.sim.state(self.servers[by].wan, of) == Some(state))
        })
    }

    /// Returns all nodes of a datacenter, in the LAN pool and in the WAN pool.
    fn nodes_of(&self, datacenter: usize) -> Vec<usize> {
        let servers = self.servers.iter().filter(|server| server.datacenter == datacenter);
        self.pools[datacenter].iter().copied().chain(servers.map(|server| server.wan)).collect()
    }

    /// Drops all packets from datacenter `from` to datacenter `to`. The other direction is not
    /// affected.
    pub(crate) fn cut_one_way(&mut self, from: usize, to: usize) {
        let (from, to) = (self.nodes_of(from), self.nodes_of(to));
        self.sim.cut.one_way(from, to);
    }

    /// Drops all packets between two datacenters.
    pub(crate) fn cut(&mut self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Ends all cuts.
    pub(crate) fn reconnect(&mut self) {
        self.sim.cut.clear();
    }

    /// Stops the machine of a server.
    pub(crate) fn kill(&mut self, server: usize) {
        self.stop(server, MemberState::Failed);
    }

    fn stop(&mut self, server: usize, fate: MemberState) {
        for node in [self.servers[server].lan, self.servers[server].wan] {
            self.sim.kill_machine(node);
            self.fates[node] = fate;
        }
    }

    /// Starts a server again, with a higher generation. The server joins a node of its LAN pool. It
    /// returns to the WAN pool only through the other servers of its datacenter.
    pub(crate) fn restart(&mut self, server: usize) {
        let Server { datacenter, lan, wan, .. } = self.servers[server];
        let peer = self.pools[datacenter].iter().copied().find(|node| self.runs(*node));
        let config = lan_config(lan, datacenter, true);
        self.servers[server].flood = FloodTask::new(&config);
        self.sim.restart_as(wan, wan_config(&config), GENERATION_STEP);
        self.sim.restart_as(lan, config, GENERATION_STEP);
        self.sim.join(lan, peer.expect("a node that runs"));
        (self.fates[lan], self.fates[wan]) = (MemberState::Alive, MemberState::Alive);
    }

    /// Makes a server leave both pools, and then ends its process.
    pub(crate) fn leave(&mut self, server: usize) {
        let nodes = [self.servers[server].lan, self.servers[server].wan];
        nodes.iter().for_each(|node| self.sim.leave(*node));
        self.run_until(SECOND * 5, "the server may go", |all| {
            nodes.iter().all(|node| all.sim.has_left(*node))
        });
        self.stop(server, MemberState::Left);
    }
}
