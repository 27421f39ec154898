//! A long outage. Each agent has ten instances and is asked for five services, two of them for the
//! first time during the outage. One message in twenty is lost, and one arrives twice.
//!
//! | second | event |
//! |---|---|
//! | 0 | the servers die |
//! | 0 to 120 | a tenth of the instances is replaced, and the checks of another tenth change |
//! | 10, 15, 20 | 2 % of the machines die, as many join, and as many agents restart |
//! | 35 to 55 | the network is split into two halves, and one agent is alone |
//! | 80 | the servers return with their old catalog. Each agent updates it within 15 s |
//! | 140 | the leader marks the dead nodes |
//!
//! Four times in a second, every answer is compared with the truth. A difference panics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::instance::CatalogInstance;
use model::row::Status;
use model::{DEFAULT_NAMESPACE, Name};

use super::membership::Role;
use super::network::Network;
use super::rows::{catalog_row, credentials, healthy, local_service, node_row};
use super::truth::{ALONE, AgentTruth, InstanceTruth, START_MAX, Truth};
use crate::mode::DiscoveryMode;
use crate::offer::LocalService;
use crate::roles::NEVER;
use crate::topic::DiscoverySubject;

const SERVERS: usize = 3;
const INSTANCES_PER_AGENT: usize = 10;
const TICK: Duration = Duration::from_millis(250);

/// The agent that has a forged grant, and the one that the partition leaves alone. Both stay alive.
const FORGER: usize = SERVERS;
const LONER: usize = SERVERS + 1;

/// Times of the scenario, in ticks since the servers died.
const DEATHS: u32 = 10 * 4;
const JOINS: u32 = 15 * 4;
const RESTARTS: u32 = 20 * 4;
const SPLIT: u32 = 35 * 4;
const HEAL: u32 = 55 * 4;
const RETURN: u32 = 80 * 4;
const CHANGES_END: u32 = 120 * 4;
const MARKING: u32 = 140 * 4;
const END: u32 = 180 * 4;

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// Number of client agents, and of services.
    pub agents: usize,
    /// Whether access control is on. One agent then registers instances with a forged grant.
    pub needs_evidence: bool,
    /// Determines all random decisions.
    pub seed: u64,
}

/// The cost of the protocol for an agent while the servers were dead, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Costs {
    /// Number of instances in the cluster.
    pub instances: usize,
    /// Sent and received per second, on average.
    pub traffic_mean: u64,
    /// The same for the busiest agent.
    pub traffic_max: u64,
    /// Sent and received in the busiest second of any agent.
    pub traffic_peak: u64,
    /// The highest size of an agent's statements, on average.
    pub stored_mean: u64,
    /// The same for the agent with the most.
    pub stored_max: u64,
}

/// A service that clients ask one agent for.
#[derive(Debug)]
struct Question {
    service: usize,
    subject: DiscoverySubject,
    /// When clients begin to ask.
    from: Duration,
    /// The last rows that the servers have sent, and their version.
    known: Option<(Vec<CatalogInstance>, u64)>,
    is_watched: bool,
    /// The healthy instances. `None` until the agent answers.
    answer: Option<BTreeSet<usize>>,
}

#[derive(Debug)]
struct Run {
    scenario: Scenario,
    network: Network,
    truth: Truth,
    /// When the servers died.
    start: Duration,
    tick: u32,
    /// The instances of each service and of each agent, including deregistered ones.
    of_service: Vec<Vec<usize>>,
    of_agent: Vec<Vec<usize>>,
    /// The rows of each service in the catalog, and a number that grows when they change.
    catalog: Vec<(BTreeMap<usize, CatalogInstance>, u64)>,
    /// The tick from which each agent's anti-entropy works again.
    sync_ticks: Vec<u32>,
    questions: Vec<Vec<Question>>,
    /// For each agent: its traffic a second ago, and the highest size of its statements.
    measured: Vec<(u64, u64)>,
    costs: Costs,
}

impl Scenario {
    /// Runs the scenario.
    ///
    /// # Panics
    /// An answer is wrong, or the protocol sends something while the servers answer.
    pub fn run(self) -> Costs {
        let mut run = Run::new(self);
        assert_eq!(run.total_traffic(), 0, "messages were sent before the outage");
        while run.tick < END {
            run.cause_faults();
            run.change_instances();
            run.network.run(TICK);
            run.tick += 1;
            run.update_answers();
            run.check_answers();
            run.measure();
        }
        run.network.run(Duration::from_secs(180));
        let before = run.total_traffic();
        run.network.run(Duration::from_secs(120));
        assert_eq!(run.total_traffic(), before, "messages are still sent after the outage");
        let mut cores = (0..run.network.size()).filter_map(|agent| run.network.peek(agent));
        let is_resting = cores.all(|core| core.deadline().is_none() && core.stats().bytes == 0);
        assert!(is_resting, "state is left after the outage");
        run.costs
    }
}

impl Run {
    fn new(scenario: Scenario) -> Self {
        let roles = [vec![Role::Server; SERVERS], vec![Role::Client; scenario.agents]].concat();
        let mut network = Network::new(scenario.seed, &roles, scenario.needs_evidence);
        network.loss = 0.05;
        let mut run = Self {
            scenario,
            start: network.now + Duration::from_secs(10),
            network,
            truth: Truth { instances: Vec::new(), agents: Vec::new(), split: NEVER, healed: NEVER },
            tick: 0,
            of_service: vec![Vec::new(); scenario.agents],
            of_agent: Vec::new(),
            catalog: vec![Default::default(); scenario.agents],
            sync_ticks: Vec::new(),
            questions: Vec::new(),
            measured: Vec::new(),
            costs: Costs { instances: scenario.agents * INSTANCES_PER_AGENT, ..Costs::default() },
        };
        for agent in 0..roles.len() {
            run.add_agent(agent, None);
        }
        for agent in SERVERS..roles.len() {
            run.write_catalog(agent);
        }
        for question in run.questions.iter_mut().flatten().filter(|it| it.from <= run.start) {
            let (rows, version) = &run.catalog[question.service];
            question.known = Some((rows.values().cloned().collect(), *version));
        }
        run.network.run(Duration::from_secs(10));
        run
    }

    fn below(&self, limit: usize) -> usize {
        self.network.rng.below(limit as u64) as usize
    }

    fn add_agent(&mut self, agent: usize, started: Option<Duration>) {
        self.truth.agents.push(AgentTruth::new(started));
        self.of_agent.push(Vec::new());
        self.measured.push((0, 0));
        self.sync_ticks.push(RETURN + 1 + self.below(15 * 4) as u32);
        self.questions.push(Vec::new());
        if agent < SERVERS {
            return;
        }
        self.give_credentials(agent);
        let is_forger = self.scenario.needs_evidence && agent == FORGER;
        for _ in 0..if is_forger { 0 } else { INSTANCES_PER_AGENT } {
            self.register(agent, self.below(self.scenario.agents), false);
        }
        let services: BTreeSet<usize> = (0..5).map(|_| self.below(self.scenario.agents)).collect();
        for (number, service) in services.into_iter().enumerate() {
            let is_new = number % 2 == 1 && agent != LONER;
            let delay = if is_new { 1 + self.below(RETURN as usize - 20) as u32 } else { 0 };
            self.questions[agent].push(Question {
                service,
                subject: DiscoverySubject::service(
                    &DEFAULT_NAMESPACE.into(),
                    &service_name(service),
                ),
                from: started.unwrap_or(self.start + TICK * delay),
                known: None,
                is_watched: false,
                answer: None,
            });
        }
    }

    fn give_credentials(&mut self, agent: usize) {
        if self.scenario.needs_evidence {
            let signer = u8::from(agent == FORGER);
            self.network.core(agent).set_credentials(credentials(
                agent,
                "service-",
                signer,
                u64::MAX,
            ));
        }
    }

    fn register(&mut self, owner: usize, service: usize, is_forged: bool) {
        let (instance, changed) = (self.truth.instances.len(), self.network.now);
        let is_passing = Some(true);
        self.truth.instances.push(InstanceTruth { owner, service, is_passing, changed, is_forged });
        self.of_service[service].push(instance);
        self.of_agent[owner].push(instance);
        self.update_agent(owner);
    }

    fn local(&self, instance: usize) -> Option<LocalService> {
        let truth = self.truth.instances[instance];
        let status = if truth.is_passing? { Status::Passing } else { Status::Critical };
        let id = format!("instance-{instance}");
        Some(local_service(truth.owner, &service_name(truth.service), &id, status))
    }

    /// Gives an agent its instances, and writes them to the catalog if its anti-entropy works.
    fn update_agent(&mut self, agent: usize) {
        let services = self.of_agent[agent].iter().filter_map(|it| self.local(*it)).collect();
        *self.network.services(agent) = services;
        if self.tick >= self.sync_ticks[agent] {
            self.write_catalog(agent);
        }
    }

    fn write_catalog(&mut self, agent: usize) {
        let node = node_row(agent);
        let is_dead = self.truth.agents[agent].died != NEVER;
        for instance in self.of_agent[agent].clone() {
            let (truth, local) = (self.truth.instances[instance], self.local(instance));
            let serf = if is_dead { Status::Critical } else { Status::Passing };
            let (rows, version) = &mut self.catalog[truth.service];
            *version += 1;
            match local.filter(|_| !truth.is_forged) {
                Some(local) => rows.insert(instance, catalog_row(&node, &local, serf)),
                None => rows.remove(&instance),
            };
        }
    }

    fn is_running(&self, agent: usize) -> bool {
        agent >= SERVERS && self.truth.agents[agent].died == NEVER
    }

    /// Returns 2 % of the agents that have been running from the beginning.
    fn some_agents(&self) -> BTreeSet<usize> {
        let drawn =
            (0..self.scenario.agents.div_ceil(50)).map(|_| self.below(self.scenario.agents - 2));
        drawn.map(|number| LONER + 1 + number).filter(|agent| self.is_running(*agent)).collect()
    }

    fn cause_faults(&mut self) {
        let (now, all) = (self.network.now, 0..self.network.size());
        match self.tick {
            0 => {
                for agent in all {
                    self.network.set_link(agent, false, false);
                }
                for server in 0..SERVERS {
                    self.network.stop(server, false);
                }
            }
            DEATHS => {
                for agent in self.some_agents() {
                    self.network.stop(agent, false);
                    self.truth.agents[agent].died = now;
                }
            }
            JOINS => {
                for _ in self.some_agents() {
                    let agent = self.network.join();
                    self.add_agent(agent, Some(now));
                }
            }
            RESTARTS => {
                for agent in self.some_agents() {
                    self.restart(agent);
                }
            }
            SPLIT => {
                for agent in all {
                    let side = if agent == LONER { ALONE } else { (agent / 4 % 2) as u8 };
                    self.truth.agents[agent].side = side;
                }
                self.network.split(&|agent| self.truth.agents[agent].side);
                self.truth.split = now;
            }
            HEAL => {
                self.network.heal();
                self.truth.healed = now;
            }
            tick if tick >= RETURN => {
                for agent in SERVERS..all.end {
                    if tick == RETURN {
                        self.network.set_link(agent, true, true);
                    }
                    let due = if self.is_running(agent) { self.sync_ticks[agent] } else { MARKING };
                    if tick == due {
                        self.write_catalog(agent);
                    }
                }
            }
            _ => {}
        }
    }

    /// Restarts an agent, which loses one instance and all its subscriptions.
    fn restart(&mut self, agent: usize) {
        let now = self.network.now;
        self.network.restart(agent);
        self.truth.agents[agent].started = Some(now);
        self.give_credentials(agent);
        let lost = &mut self.truth.instances[self.of_agent[agent][0]];
        (lost.is_passing, lost.changed) = (None, now);
        self.update_agent(agent);
        for question in &mut self.questions[agent] {
            (question.from, question.is_watched, question.answer) =
                (question.from.max(now), false, None);
        }
    }

    fn change_instances(&mut self) {
        // The first tick has the changes that no directory ever sees the old state of.
        let all = self.costs.instances / 5;
        let count_at = |tick: u32| {
            all / 5 + all * 4 / 5 * tick.min(CHANGES_END) as usize / CHANGES_END as usize
        };
        let done = self.tick.checked_sub(1).map_or(0, count_at);
        for number in done..count_at(self.tick) {
            let instance = self.below(self.truth.instances.len());
            let InstanceTruth { owner, service, is_passing, .. } = self.truth.instances[instance];
            let (true, Some(is_passing)) = (self.is_running(owner), is_passing) else { continue };
            let changed = &mut self.truth.instances[instance];
            changed.changed = self.network.now;
            changed.is_passing = (number % 2 == 1).then_some(!is_passing);
            self.update_agent(owner);
            let next = SERVERS + self.below(self.network.size() - SERVERS);
            if number % 2 == 0 && self.is_running(next) && next != FORGER {
                self.register(next, service, false);
            }
        }
        if self.tick == DEATHS && self.scenario.needs_evidence {
            self.register(FORGER, self.questions[LONER][0].service, true);
        }
    }

    /// Does what the view of each agent would do.
    fn update_answers(&mut self) {
        let now = self.network.now;
        for agent in SERVERS..self.network.size() {
            let Some(mode) = self.network.peek(agent).map(|core| core.mode()) else { continue };
            let changed = self.network.take_changed(agent);
            for question in self.questions[agent].iter_mut().filter(|it| it.from <= now) {
                let mut is_due = changed.contains(&question.subject);
                let (rows, version) = &self.catalog[question.service];
                if self.tick > RETURN && question.known.as_ref().is_none_or(|it| it.1 != *version) {
                    (question.known, is_due) =
                        (Some((rows.values().cloned().collect(), *version)), true);
                }
                if !question.is_watched && mode == DiscoveryMode::Outage {
                    (question.is_watched, is_due) =
                        (self.network.core(agent).watch(&question.subject), true);
                }
                if !is_due {
                    continue;
                }
                let known = question.known.as_ref().map_or(&[][..], |it| &it.0[..]);
                let report = self.network.report(agent, &question.subject, known);
                let has_source = question.known.is_some() || report.is_complete;
                if question.answer.is_some() || has_source && report.is_settled {
                    question.answer =
                        Some(healthy(&report.merge(known)).iter().map(number).collect());
                }
            }
        }
    }

    fn check_answers(&self) {
        let (now, truth) = (self.network.now, &self.truth);
        let at = now - self.start;
        for reader in (SERVERS..self.network.size()).filter(|agent| self.is_running(*agent)) {
            for Question { service, from, answer, .. } in &self.questions[reader] {
                let Some(answer) = answer else {
                    let started = truth.agents[reader].started.map(|started| started + START_MAX);
                    let limit = truth.limit(*from).max(started.unwrap_or_default());
                    assert!(
                        now <= limit,
                        "at {at:?}, agent {reader} has no answer for service {service}"
                    );
                    continue;
                };
                for instance in &self.of_service[*service] {
                    let is_listed = answer.contains(instance);
                    let expected = truth.expected(reader, *instance, now);
                    assert!(
                        expected != Some(!is_listed),
                        "at {at:?}, agent {reader} {} instance {instance}: {:?}, asked from {from:?}",
                        if is_listed { "returns" } else { "lacks" },
                        truth.instances[*instance],
                    );
                }
            }
        }
    }

    fn measure(&mut self) {
        if !self.tick.is_multiple_of(4) || self.tick > RETURN {
            return;
        }
        let (mut traffic_sum, mut stored_sum, mut count) = (0, 0, 0);
        let seconds = u64::from(self.tick / 4);
        let costs = &mut self.costs;
        costs.traffic_max = 0;
        for (agent, (before, stored)) in self.measured.iter_mut().enumerate() {
            let Some(core) = self.network.peek(agent) else { continue };
            let traffic = self.network.traffic(agent);
            costs.traffic_peak =
                costs.traffic_peak.max(traffic - std::mem::replace(before, traffic));
            costs.traffic_max = costs.traffic_max.max(traffic / seconds);
            *stored = (core.stats().bytes as u64).max(*stored);
            costs.stored_max = costs.stored_max.max(*stored);
            (traffic_sum, stored_sum, count) =
                (traffic_sum + traffic, stored_sum + *stored, count + 1);
        }
        (costs.traffic_mean, costs.stored_mean) =
            (traffic_sum / count / seconds, stored_sum / count);
    }

    fn total_traffic(&self) -> u64 {
        (0..self.network.size()).map(|agent| self.network.traffic(agent)).sum()
    }
}

fn service_name(service: usize) -> String {
    format!("service-{service}")
}

/// Returns the number in the id of an instance.
fn number(id: &Name) -> usize {
    id.trim_start_matches("instance-").parse().expect("an id of this scenario")
}
