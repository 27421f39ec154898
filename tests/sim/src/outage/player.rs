//! Carries out the steps of a scenario.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::clients::provider::ProviderProcess;
use super::clients::{balancer, caller};
use super::machine::Machine;
use super::operator::Operator;
use super::scenario::{AgentId, OutageScenario, Step};
use super::world::World;

/// Seconds at the beginning and at the end of a long wait in which callers ask.
const WATCHED_SECONDS: u64 = 120;
/// The kinds of faults in the history that [`Step::Heal`] ends.
const NETWORK_FAULTS: [&str; 3] = ["cut", "gossip-blocked", "ports-blocked"];

struct Player<'a> {
    scenario: &'a OutageScenario,
    world: &'a Arc<World>,
    machines: BTreeMap<AgentId, Machine>,
    operator: Operator,
    providers: Vec<ProviderProcess>,
    callers: u8,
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
    let mut player =
        Player { scenario, world, machines, operator, providers, callers: 0, blocked_ports };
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
                let number = self.providers.len();
                self.providers.push(ProviderProcess::start(world, number, kind, route.clone()));
                self.filter_ports();
            }
            Step::Stop(number) => self.providers[number].stop(),
            Step::Crash(number) => self.providers[number].crash(false),
            Step::Vanish(number) => self.providers[number].crash(true),
            Step::Call(kind, subject, ref route) => {
                self.callers += 1;
                caller::start(world, self.callers, kind, subject, route.clone());
            }
            Step::ProbeReadiness => balancer::start(world),
            Step::Register(agent, number) => self.operator.change(agent, number, true).await,
            Step::Remove(agent, number) => self.operator.change(agent, number, false).await,
            Step::Publish(agent) => _ = self.operator.publish(agent).await,
            Step::Halt(agent, how) => self.machine(agent).halt(how).await,
            Step::Revive(agent) => self.machine(agent).revive(scenario).await?,
            Step::Cut(from, to) => {
                world.begin_fault("cut", from, Some(to));
                world.network.change_firewall(|it| _ = it.cut.insert((from.ip(), to.ip())));
            }
            Step::BlockGossip(agent) => self.block_gossip(agent),
            Step::BlockGossipAndPorts(agent) => {
                self.block_gossip(agent);
                world.begin_fault("ports-blocked", agent, None);
                self.blocked_ports.push(agent);
                self.filter_ports();
            }
            Step::Heal => {
                world.history().end_faults(world.now(), |it| NETWORK_FAULTS.contains(&it.kind));
                world.network.change_firewall(|it| (it.cut, it.filtered) = Default::default());
                self.blocked_ports.clear();
            }
        }
        Ok(())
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

    fn block_gossip(&self, agent: AgentId) {
        self.world.begin_fault("gossip-blocked", agent, None);
        let senders = self.machines.keys().map(|from| (from.ip(), agent.ip()));
        self.world.network.change_firewall(|firewall| firewall.filtered.extend(senders));
    }

    /// Keeps other agents from the instances whose only agent has blocked ports.
    fn filter_ports(&self) {
        for provider in &self.providers {
            if let [agent] = provider.agents.as_slice()
                && self.blocked_ports.contains(agent)
            {
                let others = self.machines.keys().filter(|from| *from != agent);
                let senders = others.map(|from| (from.ip(), provider.instance.ip));
                self.world.network.change_firewall(|firewall| firewall.filtered.extend(senders));
            }
        }
    }
}
