//! One fault at a time: each kind of fault in each set-up, with all kinds of providers and callers.
//!
//! During the fault, each service gets a new instance, one of its programs crashes, one stops, and two
//! keep running. `S1` is the leader when the fault begins.

use sim::outage::AgentId::{C1, C2, S1, S2, S3};
use sim::outage::Halt::{Freeze, Kill, PowerOff, Terminate};
use sim::outage::{
    AgentId, CallerKind, Halt, Moves, OutageScenario, Ports, ProviderKind, Route, Step, Subject,
};

use self::SetUp::{Agents, Balancer, List};
use crate::{series, variable};

/// The row whose services, callers and queries are in a namespace. The agents' tokens have no rights there.
const NAMESPACE_ROW: &str = "all-killed-in-namespace";

/// How programs reach the registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SetUp {
    /// Through one of two client agents.
    Agents,
    /// With a list of the servers.
    List,
    /// Through the load balancer.
    Balancer,
}

/// What a program does during the fault. Each service has one of each, and they start in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Stays,
    /// Stays too. With a list of servers, it chooses one for each request if its protocol can.
    Roams,
    Stops,
    Crashes,
    Starts,
}

struct Fault {
    steps: Vec<Step>,
    /// Empty if the fault is over after its steps.
    repair: Vec<Step>,
    /// Whether each service then gets a program at the address of an ended one of another service.
    reuses_addresses: bool,
}

/// Returns each fault with its name, and the set-ups in which it can occur. CI runs only the first set-up.
fn rows() -> Vec<(&'static str, &'static [SetUp], Fault)> {
    let split = |these, those| Fault::until_healed(Step::partition(these, those));
    let single = |step| Fault::until_healed(vec![step]);
    let restart = |agent, how| {
        // An agent with clients needs over 3 s to stop. A crash can lose the last heartbeat of a
        // check, whose TTL of 15 s then runs out 9 s later.
        let pause = if how == Kill { 8 } else { 6 };
        vec![Step::Halt(agent, how), Step::Wait(pause), Step::Revive(agent)]
    };

    let mut new_address = restart(C2, Terminate);
    new_address.insert(1, Step::Readdress(C2));

    let balancer_restart = vec![Step::StopBalancer, Step::Wait(1), Step::StartBalancer];
    let balancer_stop = Fault::new(vec![Step::StopBalancer], vec![Step::StartBalancer]);
    let scale_down = Fault::evict(&[Role::Roams, Role::Stops, Role::Crashes]);
    let replacement = Fault { reuses_addresses: true, ..Fault::evict(&Role::FIRST) };
    let zone = [Role::Roams, Role::Crashes].into_iter().flat_map(Role::programs);

    vec![
        ("leader-killed", &[Balancer, Agents, List], Fault::halt(&[S1], Kill)),
        ("leader-frozen", &[List, Agents, Balancer], Fault::halt(&[S1], Freeze)),
        ("two-killed", &[List, Agents, Balancer], Fault::halt(&[S1, S2], Kill)),
        ("two-off", &[List, Agents, Balancer], Fault::halt(&[S1, S2], PowerOff)),
        ("all-killed", &[Agents, List, Balancer], Fault::halt(&[S1, S2, S3], Kill)),
        (NAMESPACE_ROW, &[Agents, List, Balancer], Fault::halt(&[S1, S2, S3], Kill)),
        ("all-frozen", &[Agents, List, Balancer], Fault::halt(&[S1, S2, S3], Freeze)),
        ("leader-restart", &[Balancer, Agents, List], Fault::brief(restart(S1, Terminate))),
        ("agent-restart", &[Agents], Fault::brief(restart(C2, Terminate))),
        ("agent-crash", &[Agents], Fault::brief(restart(C2, Kill))),
        ("new-address", &[Agents], Fault::brief(new_address)),
        ("follower-cut-off", &[List, Agents, Balancer], split(&[S3, C1], &[S1, S2, C2])),
        ("leader-cut-off", &[Balancer, Agents, List], split(&[S1], &[S2, S3, C1, C2])),
        ("servers-cut-off", &[Agents], split(&[S1, S2, S3], &[C1, C2])),
        ("gossip-blocked", &[Agents], single(Step::BlockGossip(C2))),
        ("link-cut", &[List, Agents, Balancer], split(&[S1], &[S3])),
        ("link-slow", &[Balancer, Agents, List], single(Step::SlowLink(S1, S3))),
        ("follower-lags", &[List, Agents, Balancer], single(Step::LoseLargePackets(S1, S3))),
        ("disk-slow", &[List, Agents, Balancer], single(Step::SlowDisk(S1))),
        ("way-lost", &[List, Agents, Balancer], Fault::lose_way(Ports::Open)),
        ("programs-isolated", &[List, Agents, Balancer], Fault::lose_way(Ports::Silent)),
        ("programs-off", &[List, Agents, Balancer], Fault::brief(zone.map(Step::Vanish).collect())),
        ("scale-down", &[List, Agents, Balancer], scale_down),
        ("all-replaced", &[Balancer, Agents, List], replacement),
        ("balancer-failover", &[Balancer], Fault::balancer_failover()),
        ("balancer-restart", &[Balancer], Fault::brief(balancer_restart)),
        ("balancer-stop", &[Balancer], balancer_stop),
    ]
}

/// Runs the cells whose names contain one of the comma-separated texts in the variable `CELL`.
#[test]
fn single_faults_break_no_rule() {
    let wanted = variable("CELL");
    let mut cells = Vec::new();
    for (row, set_ups, fault) in rows() {
        let namespace = (row == NAMESPACE_ROW).then_some("dev");
        for set_up in set_ups {
            let name = format!("{row}.{set_up:?}").to_lowercase();
            let is_named = |texts: &str| texts.split(',').any(|text| name.contains(text));
            if wanted.as_deref().map_or(*set_up == set_ups[0], is_named) {
                cells.push((name, set_up.scenario(&fault, namespace)));
            }
        }
    }

    assert!(!cells.is_empty(), "no cell has such a name; see tests/sim/tests/outage/grid.rs");
    assert!(series::passes("cell", &cells, 0), "see `scripts/test sim grid CELL`");
}

impl Fault {
    fn new(steps: Vec<Step>, repair: Vec<Step>) -> Self {
        Self { steps, repair, reuses_addresses: false }
    }

    fn brief(steps: Vec<Step>) -> Self {
        Self::new(steps, Vec::new())
    }

    fn until_healed(steps: Vec<Step>) -> Self {
        Self::new(steps, vec![Step::Heal])
    }

    fn halt(servers: &[AgentId], how: Halt) -> Self {
        let halts = servers.iter().map(|server| Step::Halt(*server, how));
        Self::new(halts.collect(), servers.iter().copied().map(Step::Revive).collect())
    }

    fn evict(roles: &[Role]) -> Self {
        Self::brief(roles.iter().copied().flat_map(Role::programs).map(Step::Evict).collect())
    }

    /// Programs deregister as soon as they have new connections, long before the old ones time out.
    fn balancer_failover() -> Self {
        let failover = [Step::PowerOffBalancer, Step::Wait(3), Step::StartBalancer, Step::Wait(6)];
        Self::brief(failover.into_iter().chain(Role::Stops.programs().map(Step::Stop)).collect())
    }

    /// Spares the programs that stop, so that they can deregister while the others are silent.
    fn lose_way(ports: Ports) -> Self {
        let programs =
            [Role::Stays, Role::Roams, Role::Crashes].into_iter().flat_map(Role::programs);
        Self::until_healed(programs.map(|number| Step::LoseWay(number, ports)).collect())
    }
}

impl Role {
    /// The roles of the programs that run before the fault.
    const FIRST: [Self; 4] = [Self::Stays, Self::Roams, Self::Stops, Self::Crashes];

    /// Returns the numbers of the programs with this role.
    fn programs(self) -> impl Iterator<Item = usize> {
        let count = ProviderKind::ALL.len();
        (self as usize * count..).take(count)
    }
}

impl SetUp {
    fn scenario(self, fault: &Fault, namespace: Option<&'static str>) -> OutageScenario {
        let mut steps = self.beginning();
        steps.extend_from_slice(&fault.steps);
        if fault.reuses_addresses {
            steps.push(Step::Wait(2));
            steps.extend(self.successors());
        }
        steps.push(Step::Wait(12));
        steps.extend(self.changes());
        if !fault.repair.is_empty() {
            // The crashed programs with heartbeats must leave before the repair.
            steps.push(Step::Wait(75));
            steps.extend_from_slice(&fault.repair);
        }
        steps.push(Step::Wait(OutageScenario::AFTERMATH_SECONDS));

        let mut scenario = OutageScenario {
            seed: 1,
            client_agents: if self == Agents { 2 } else { 0 },
            has_acls: true,
            has_narrow_tokens: true,
            namespace,
            is_all_in_namespace: namespace.is_some(),
            steps,
            ..Default::default()
        };
        let agents = scenario.agents();
        scenario.steps.retain(|step| match step {
            Step::Cut(from, to) => agents.contains(from) && agents.contains(to),
            _ => true,
        });
        scenario
    }

    fn beginning(self) -> Vec<Step> {
        let mut steps = match self {
            Agents => Vec::new(),
            List => vec![Step::ProbeReadiness],
            Balancer => vec![Step::StartBalancer],
        };
        for role in Role::FIRST {
            steps.extend(self.providers(role));
            steps.push(Step::Wait(1));
        }
        steps.extend([Step::Register(S1, 1), Step::Register(S1, 2), Step::Publish(S1)]);

        steps.extend(self.callers());
        steps.push(Step::Wait(12));
        steps
    }

    fn changes(self) -> Vec<Step> {
        let mut steps = Vec::from(self.providers(Role::Starts));
        steps.extend(Role::Crashes.programs().map(Step::Crash));
        steps.push(Step::Wait(5));
        steps.extend(Role::Stops.programs().map(Step::Stop));

        let agent = self.home(C2, S3);
        steps.extend([Step::Register(agent, 3), Step::Remove(agent, 1), Step::Publish(agent)]);
        steps
    }

    fn providers(self, role: Role) -> [Step; 5] {
        ProviderKind::ALL.map(|kind| Step::Start(kind, self.provider_route(role, kind)))
    }

    fn provider_route(self, role: Role, kind: ProviderKind) -> Route {
        let home = match role {
            Role::Stays => self.home(C2, S1),
            Role::Roams => self.home(C1, S3),
            Role::Stops | Role::Starts => self.home(C2, S2),
            Role::Crashes => self.home(C2, S3),
        };
        match kind {
            // A service of Consul's API belongs to one agent.
            ProviderKind::Consul => Route(Moves::Never, vec![home]),
            ProviderKind::Nacos | ProviderKind::Eureka if role == Role::Roams => {
                self.route(home, Moves::EachRequest)
            }
            _ => self.route(home, Moves::OnError),
        }
    }

    /// Returns a program for each service with leases, at the address of the next such service's first program.
    /// The leader does not hear the programs of Consul's API, so these get no such address.
    fn successors(self) -> Vec<Step> {
        let all = ProviderKind::ALL.into_iter().zip(Role::Stays.programs());
        let leased: Vec<_> = all.filter(|(kind, _)| *kind != ProviderKind::Consul).collect();

        let pairs = leased.iter().zip(leased.iter().cycle().skip(1));
        let start =
            |kind, number| Step::StartAt(kind, self.provider_route(Role::Starts, kind), number);
        pairs.map(|((kind, _), (_, number))| start(*kind, *number)).collect()
    }

    /// Returns a caller for each subject in its own protocol, and one that stays with its agent on
    /// each side of a partition.
    fn callers(self) -> Vec<Step> {
        use CallerKind::{Consul, Dns, Eureka, Nacos, NacosGrpc, Polaris, Query};
        let near = self.home(C1, S3);
        let far = self.home(C2, S1);
        let services = ProviderKind::ALL.map(Subject::Service);
        let subjects = services.into_iter().chain([Subject::Persistent]);

        let mut steps = vec![Step::Call(Nacos, Subject::File, self.route(near, Moves::OnError))];
        let own_kinds = [Consul, Nacos, NacosGrpc, Eureka, Polaris, Nacos];
        let far_kinds = [Query, Dns, Consul, Query, Dns, Dns];
        for ((subject, own), far_kind) in subjects.zip(own_kinds).zip(far_kinds) {
            let moves = if own == Consul { Moves::Never } else { Moves::OnError };
            steps.extend([
                Step::Call(own, subject, self.route(near, moves)),
                Step::Call(Dns, subject, Route(Moves::Never, vec![near])),
                Step::Call(far_kind, subject, Route(Moves::Never, vec![far])),
            ]);
        }
        steps
    }

    fn home(self, client_agent: AgentId, server: AgentId) -> AgentId {
        if self == Agents { client_agent } else { server }
    }

    fn route(self, home: AgentId, moves: Moves) -> Route {
        let from_home = AgentId::SERVERS.into_iter().cycle().skip(home as usize);
        match self {
            Balancer => Route(Moves::Balanced, AgentId::SERVERS.into()),
            List if moves != Moves::Never => Route(moves, from_home.take(3).collect()),
            List | Agents => Route(moves, vec![home]),
        }
    }
}
