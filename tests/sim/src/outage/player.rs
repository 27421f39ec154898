//! Carries out the steps of a scenario.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::balancer::Balancer;
use super::clients::provider::{AddressFate, ProviderProcess};
use super::clients::{caller, readiness};
use super::machine::Machine;
use super::network::Firewall;
use super::operator::Operator;
use super::scenario::{AgentId, OutageScenario, ProviderKind, Route, Step};
use super::world::{Process, World};

/// Seconds at the beginning and at the end of a long wait in which callers ask.
const WATCHED_SECONDS: u64 = 120;
/// The kinds of faults in the history that [`Step::Heal`] ends.
const HEALED_FAULTS: [&str; 8] = [
    "cut",
    "lossy",
    "slow-link",
    "slow-disk",
    "no-way",
    "isolated",
    "gossip-blocked",
    "ports-blocked",
];

struct Player<'a> {
    scenario: &'a OutageScenario,
    world: &'a Arc<World>,
    machines: BTreeMap<AgentId, Machine>,
    operator: Operator,
    providers: Vec<ProviderProcess>,
    callers: u8,
    balancer: Option<Process>,
    /// The agents whose instances other agents cannot reach.
    blocked_ports: Vec<AgentId>,
}

/// Starts the cluster in the folder `root`, and plays the scenario. Fails if the cluster does not form,
/// or if it has a majority at the end and accepts no writes. Must run in a simulated process.
pub(super) async fn play(
    scenario: &OutageScenario,
    world: &Arc<World>,
    root: &Path,
) -> Result<(), String> {
    let settings = OutageScenario { steps: Vec::new(), ..scenario.clone() };
    world.trace.note(format_args!("{settings:?}"));
    let mut machines = BTreeMap::new();
    for id in scenario.agents() {
        let skew = Duration::from_millis(world.rng.below(scenario.clock_skew_ms + 1));
        machines.entry(id).or_insert(Machine::new(id, world, skew, root)).revive(scenario).await?;
    }
    let mut operator = Operator::new(world, scenario);
    operator.set_up(scenario).await?;
    let (providers, blocked_ports) = (Vec::new(), Vec::new());
    let mut player = Player {
        scenario,
        world,
        machines,
        operator,
        providers,
        callers: 0,
        balancer: None,
        blocked_ports,
    };
    for step in &scenario.steps {
        world.trace.note(format_args!("STEP {step:?}"));
        player.step(step).await?;
    }
    let up: Vec<_> =
        AgentId::SERVERS.into_iter().filter(|id| player.machines[id].is_up()).collect();
    match up.as_slice() {
        [.., _, last] => player.operator.require_writes(*last).await,
        _ => Ok(()),
    }
}

impl Player<'_> {
    async fn step(&mut self, step: &Step) -> Result<(), String> {
        let (world, scenario) = (self.world, self.scenario);
        match *step {
            Step::Wait(seconds) => self.wait(seconds).await,
            Step::Start(kind, ref route) => {
                let ip = [10, 0, 1, self.providers.len() as u8 + 1].into();
                self.start_provider(kind, route, ip);
            }
            Step::StartAt(kind, ref route, number) => {
                let ip = self.providers[number].instance.ip;
                world.network.change_firewall(|it| it.occupy(ip));
                self.start_provider(kind, route, ip);
            }
            Step::Stop(number) => self.providers[number].stop(),
            Step::Crash(number) => self.providers[number].crash(AddressFate::Refuses),
            Step::Vanish(number) => self.providers[number].crash(AddressFate::Off),
            Step::Evict(number) => self.providers[number].crash(AddressFate::Vacant),
            Step::Call(kind, subject, ref route) => {
                self.callers += 1;
                caller::start(world, self.callers, kind, subject, route.clone());
            }
            Step::ProbeReadiness => readiness::start(world),
            Step::StartBalancer => {
                self.balancer.get_or_insert_with(|| Balancer::start(world));
                world.history().end_faults(world.now(), |it| it.kind == "balancer-down");
            }
            Step::StopBalancer | Step::PowerOffBalancer => {
                if let Some(balancer) = self.balancer.take() {
                    if *step == Step::PowerOffBalancer {
                        world.fail_over_balancer();
                    }
                    balancer.kill();
                    world.begin_client_fault("balancer-down", None);
                }
            }
            Step::Register(agent, number) => self.operator.change(agent, number, true).await,
            Step::Remove(agent, number) => self.operator.change(agent, number, false).await,
            Step::Publish(agent) => _ = self.operator.publish(agent).await,
            Step::Halt(agent, how) => self.machine(agent).halt(how).await,
            Step::Revive(agent) => self.machine(agent).revive(scenario).await?,
            Step::Readdress(agent) => self.machine(agent).readdress(),
            Step::Cut(from, to) => {
                let link = self.begin_link_fault("cut", from, to);
                world.network.change_firewall(|it| _ = it.cut.insert(link));
            }
            Step::LoseWay(number, ports) => self.providers[number].lose_way(ports),
            Step::LoseLargePackets(from, to) => {
                let link = self.begin_link_fault("lossy", from, to);
                world.network.change_firewall(|it| _ = it.narrow.insert(link));
                self.operator.write_large_key(from).await;
            }
            Step::SlowLink(one, other) => {
                let (one, other) = self.begin_link_fault("slow-link", one, other);
                world.network.change_firewall(|it| it.slow.extend([(one, other), (other, one)]));
            }
            Step::SlowDisk(server) => {
                world.begin_fault("slow-disk", server, None);
                self.machine(server).set_disk_slow(true);
            }
            Step::BlockGossip(agent) => self.block_gossip(agent),
            Step::BlockGossipAndPorts(agent) => {
                self.block_gossip(agent);
                world.begin_fault("ports-blocked", agent, None);
                self.blocked_ports.push(agent);
                self.filter_ports();
            }
            Step::Heal => {
                world.history().end_faults(world.now(), |it| HEALED_FAULTS.contains(&it.kind));
                world.network.change_firewall(Firewall::heal);
                self.machines.values().for_each(|machine| machine.set_disk_slow(false));
                self.blocked_ports.clear();
            }
        }
        Ok(())
    }

    fn start_provider(&mut self, kind: ProviderKind, route: &Route, ip: IpAddr) {
        self.providers.push(ProviderProcess::start(self.world, ip, kind, route.clone()));
        self.filter_ports();
    }

    fn machine(&mut self, agent: AgentId) -> &mut Machine {
        self.machines.get_mut(&agent).expect("steps name only the agents of their scenario")
    }

    async fn wait(&self, seconds: u64) {
        let unwatched = seconds.saturating_sub(2 * WATCHED_SECONDS);
        let watched = Duration::from_secs(seconds - unwatched);
        sleep(watched / 2).await;
        self.world.pause_callers(unwatched > 0);
        sleep(Duration::from_secs(unwatched)).await;
        self.world.pause_callers(false);
        sleep(watched / 2).await;
    }

    /// Records the fault of a link, and returns the addresses of its ends.
    fn begin_link_fault(&self, kind: &'static str, from: AgentId, to: AgentId) -> (IpAddr, IpAddr) {
        self.world.begin_fault(kind, from, Some(to));
        (self.world.address(from), self.world.address(to))
    }

    fn block_gossip(&self, agent: AgentId) {
        self.world.begin_fault("gossip-blocked", agent, None);
        let senders =
            self.machines.keys().map(|from| (self.world.address(*from), self.world.address(agent)));
        self.world.network.change_firewall(|firewall| firewall.filtered.extend(senders));
    }

    /// Keeps other agents from the instances whose only agent has blocked ports.
    fn filter_ports(&self) {
        for provider in &self.providers {
            if let [agent] = provider.agents.as_slice()
                && self.blocked_ports.contains(agent)
            {
                let others = self.machines.keys().filter(|from| *from != agent);
                let senders = others.map(|from| (self.world.address(*from), provider.instance.ip));
                self.world.network.change_firewall(|firewall| firewall.filtered.extend(senders));
            }
        }
    }
}
