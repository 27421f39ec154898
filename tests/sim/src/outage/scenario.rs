//! What happens in a run.

use std::fmt;
use std::net::IpAddr;

use serde::Serialize;

/// The settings and the steps of one run.
#[derive(Debug, Clone, Default)]
pub struct OutageScenario {
    /// Determines all random choices of the agents, the network and the clients.
    pub seed: u64,
    /// Number of client agents, at most three. There are always three servers.
    pub client_agents: u8,
    /// Whether requests need tokens.
    pub has_acls: bool,
    /// Whether each agent, and the providers and the callers of each service, then have a token of their own.
    pub has_narrow_tokens: bool,
    /// The namespace of the adapters' ports, unless it is the default one. It has all subjects but Consul's service.
    pub namespace: Option<&'static str>,
    /// Whether that namespace also has Consul's service and the prepared queries.
    pub is_all_in_namespace: bool,
    /// Whether gossip is encrypted.
    pub has_gossip_key: bool,
    /// Largest difference between the clocks of two machines, in milliseconds.
    pub clock_skew_ms: u64,
    /// The steps. They begin when the cluster has formed, with [`AgentId::S1`] as its leader.
    pub steps: Vec<Step>,
}

/// One of the agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "three servers and three client agents")]
pub enum AgentId {
    S1,
    S2,
    S3,
    C1,
    C2,
    C3,
}

/// The program that runs an instance. Each kind has a service of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProviderKind {
    /// Registers through Consul's API, with a TTL check.
    Consul,
    /// Sends heartbeats of Nacos over HTTP.
    Nacos,
    /// Keeps a connection of Nacos over gRPC.
    NacosGrpc,
    /// Sends heartbeats of Eureka.
    Eureka,
    /// Sends heartbeats of Polaris.
    Polaris,
}

/// The protocol with which a caller asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerKind {
    /// Consul's health endpoint.
    Consul,
    /// A prepared query over HTTP.
    Query,
    /// DNS.
    Dns,
    /// Nacos over HTTP, which is the only protocol for [`Subject::File`].
    Nacos,
    /// A subscription of Nacos over gRPC.
    NacosGrpc,
    /// Eureka's whole registry.
    Eureka,
    /// Polaris.
    Polaris,
}

/// What a caller asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The instances of these programs.
    Service(ProviderKind),
    /// Persistent instances of Nacos, without a health check.
    Persistent,
    /// A configuration file.
    File,
}

/// When a client changes its agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Moves {
    /// It has one agent, as with DNS and Consul's API.
    Never,
    /// It stays until a request fails.
    OnError,
    /// It takes any agent for each request, as behind a load balancer for HTTP.
    EachRequest,
    /// It knows only the load balancer for TCP, which chooses a server for each connection.
    Balanced,
}

/// The agents of a client. It begins with the first one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route(pub Moves, pub Vec<AgentId>);

/// How the process of an agent stops to work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Halt {
    /// SIGKILL.
    Kill,
    /// SIGTERM, without leaving the cluster.
    Terminate,
    /// SIGTERM, and the agent leaves the cluster.
    Leave,
    /// SIGSTOP.
    Freeze,
    /// The machine is switched off, and a server's disk loses part of what was not synced.
    PowerOff,
}

/// What the probes of agents find at programs that have lost their way to them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ports {
    /// The instances accept connections.
    Open,
    /// The packets to the instances are lost too.
    Silent,
}

/// One step of a scenario. A step that does not apply, such as halting a dead agent, is skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Lets this many seconds pass.
    Wait(u64),
    /// Starts a program with an instance. Programs are numbered from 0 in the order of their starts.
    Start(ProviderKind, Route),
    /// Like [`Step::Start`], at the address of an ended program of another kind.
    StartAt(ProviderKind, Route, usize),
    /// The program deregisters and ends.
    Stop(usize),
    /// The program is killed, which closes its connections.
    Crash(usize),
    /// The machine of the program is switched off.
    Vanish(usize),
    /// Like [`Step::Crash`], and the address falls silent, as that of a container does.
    Evict(usize),
    /// Starts a caller, which asks until the end of the run.
    Call(CallerKind, Subject, Route),
    /// Starts the load balancer for [`Moves::Balanced`].
    StartBalancer,
    /// Kills the load balancer, which closes its connections.
    StopBalancer,
    /// Switches the load balancer's machine off, so its connections stay open at the servers. The next load
    /// balancer runs on another machine.
    PowerOffBalancer,
    /// Starts a program that probes the readiness of all servers.
    ProbeReadiness,
    /// Registers the persistent instance with this number at an agent.
    Register(AgentId, u8),
    /// Removes the persistent instance with this number at an agent.
    Remove(AgentId, u8),
    /// Publishes a new version of the file at an agent.
    Publish(AgentId),
    /// Halts an agent.
    Halt(AgentId, Halt),
    /// Starts or thaws an agent.
    Revive(AgentId),
    /// Gives a client agent whose process has ended a new address. The old one goes silent.
    Readdress(AgentId),
    /// Drops all packets from the first agent to the second one.
    Cut(AgentId, AgentId),
    /// Drops the datagrams and new connections of other agents to this one.
    BlockGossip(AgentId),
    /// Like [`Step::BlockGossip`], and also drops connections to the instances of this agent.
    BlockGossipAndPorts(AgentId),
    /// Drops the packets of the connections that this program opens.
    LoseWay(usize, Ports),
    /// Drops the large packets from the first server to the second one, and writes a large key. A
    /// follower then hears its leader, but lags.
    LoseLargePackets(AgentId, AgentId),
    /// Delays the packets between two agents by 300 ms in each direction.
    SlowLink(AgentId, AgentId),
    /// Lets each flush of a server's disk take a second.
    SlowDisk(AgentId),
    /// Ends all faults of the network and the disks.
    Heal,
}

impl OutageScenario {
    /// Returns the servers and the client agents.
    pub fn agents(&self) -> Vec<AgentId> {
        let clients = AgentId::CLIENTS.into_iter().take(self.client_agents.into());
        AgentId::SERVERS.into_iter().chain(clients).collect()
    }
}

impl Step {
    /// Returns the steps that cut each of the first agents from each of the others, in both directions.
    pub fn partition(these: &[AgentId], those: &[AgentId]) -> Vec<Self> {
        let pairs = these.iter().flat_map(|one| those.iter().map(move |other| (*one, *other)));
        pairs.flat_map(|(one, other)| [Self::Cut(one, other), Self::Cut(other, one)]).collect()
    }
}

impl AgentId {
    /// The servers.
    pub const SERVERS: [Self; 3] = [Self::S1, Self::S2, Self::S3];
    /// The client agents that a scenario can have.
    pub const CLIENTS: [Self; 3] = [Self::C1, Self::C2, Self::C3];

    pub(super) fn is_server(self) -> bool {
        Self::SERVERS.contains(&self)
    }

    pub(super) fn first_ip(self) -> IpAddr {
        [10, 0, 0, self as u8 + 1].into()
    }
}

impl fmt::Display for AgentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["s1", "s2", "s3", "c1", "c2", "c3"][*self as usize])
    }
}

impl ProviderKind {
    /// All kinds.
    pub const ALL: [Self; 5] =
        [Self::Consul, Self::Nacos, Self::NacosGrpc, Self::Eureka, Self::Polaris];

    pub(super) fn service(self) -> &'static str {
        ["consul-ttl", "nacos-http", "nacos-grpc", "eureka", "polaris"][self as usize]
    }
}

impl Subject {
    /// Returns the subject's namespace, given [`OutageScenario::namespace`]. Consul's service does not follow the adapters.
    pub(super) fn namespace(self, of_adapters: Option<&'static str>) -> Option<&'static str> {
        of_adapters.filter(|_| self != Self::Service(ProviderKind::Consul))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Service(kind) => kind.service(),
            Self::Persistent => "persistent",
            Self::File => "file",
        }
    }
}
