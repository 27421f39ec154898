//! What all processes of a run share.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rt::host::{SimHost, SimMachine};
use rt::{Rng, Tasks};
use server::sim::SimStorage;

use super::history::{FaultRecord, History, RequestRecord};
use super::network::{Interface, Network};
use super::scenario::{AgentId, OutageScenario};
use super::tokens::TokenPlan;
use crate::trace::Trace;

/// The wall time at which each run begins, since the Unix epoch.
const WALL_AT_START: Duration = Duration::from_secs(1_800_000_000);

/// The environment and the record of a run.
pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) network: Network,
    pub(super) trace: Arc<Trace>,
    pub(super) tokens: TokenPlan,
    /// See [`OutageScenario::namespace`].
    pub(super) namespace: Option<&'static str>,
    /// The namespace of Consul's service and the prepared queries, unless it is the default one.
    pub(super) consul_namespace: Option<&'static str>,
    history: Mutex<History>,
    /// The addresses of the agents that have moved.
    addresses: Mutex<BTreeMap<AgentId, IpAddr>>,
    /// For each client of the load balancer, the server of its latest connection.
    backends: Mutex<BTreeMap<IpAddr, AgentId>>,
    /// Number of machines of the load balancer that were switched off.
    balancer_failovers: AtomicU8,
    are_callers_paused: AtomicBool,
}

/// A simulated process.
pub(super) struct Process {
    pub(super) host: Arc<SimHost>,
    interface: Interface,
}

impl World {
    pub(super) fn new(scenario: &OutageScenario, history: History) -> Arc<Self> {
        let rng = Rng::from_seed(scenario.seed);
        Arc::new(Self {
            network: Network::new(Rng::from_seed(rng.u64())),
            rng,
            trace: Arc::new(Trace::new()),
            tokens: TokenPlan::of(scenario),
            namespace: scenario.namespace,
            consul_namespace: scenario.namespace.filter(|_| scenario.is_all_in_namespace),
            history: Mutex::new(history),
            addresses: Mutex::default(),
            backends: Mutex::default(),
            balancer_failovers: AtomicU8::new(0),
            are_callers_paused: AtomicBool::new(false),
        })
    }

    /// Returns the seconds since the start of the run.
    pub(super) fn now(&self) -> f64 {
        self.trace.now_us() as f64 / 1e6
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        rt::lock(&self.history)
    }

    pub(super) fn address(&self, agent: AgentId) -> IpAddr {
        rt::lock(&self.addresses).get(&agent).copied().unwrap_or(agent.first_ip())
    }

    pub(super) fn set_address(&self, agent: AgentId, ip: IpAddr) {
        rt::lock(&self.addresses).insert(agent, ip);
    }

    pub(super) fn balancer_address(&self) -> IpAddr {
        [10, 0, 3, 3 + self.balancer_failovers.load(Ordering::Relaxed)].into()
    }

    /// Switches the load balancer's machine off, and directs the clients' new connections to the next one.
    pub(super) fn fail_over_balancer(&self) {
        self.network.change_firewall(|it| _ = it.off.insert(self.balancer_address()));
        self.balancer_failovers.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn backend(&self, client: IpAddr) -> Option<AgentId> {
        rt::lock(&self.backends).get(&client).copied()
    }

    pub(super) fn set_backend(&self, client: IpAddr, server: AgentId) {
        rt::lock(&self.backends).insert(client, server);
    }

    /// Records that a client, or the load balancer, has a fault from now on.
    pub(super) fn begin_client_fault(&self, kind: &'static str, client: Option<String>) {
        let fault =
            FaultRecord { kind, agent: None, peer: None, client, start: self.now(), end: None };
        self.history().faults.push(fault);
    }

    /// Records a fault that begins now, unless the same one still lasts.
    pub(super) fn begin_fault(&self, kind: &'static str, agent: AgentId, peer: Option<AgentId>) {
        let agent = Some(agent);
        let faults = &mut self.history().faults;
        if !faults
            .iter()
            .any(|it| (it.kind, it.agent, it.peer, it.end) == (kind, agent, peer, None))
        {
            faults.push(FaultRecord {
                kind,
                agent,
                peer,
                client: None,
                start: self.now(),
                end: None,
            });
        }
    }

    /// Returns the record of a request that has just ended, and adds the result to the trace.
    pub(super) fn request_record<T: std::fmt::Debug>(
        &self,
        client: &str,
        agent: AgentId,
        asked: f64,
        result: &Result<T, String>,
    ) -> RequestRecord {
        self.trace.note(format_args!("{client} at {agent}: {result:?}"));
        let (client, error) = (client.to_owned(), result.as_ref().err().cloned());
        RequestRecord { client, agent, asked, received: self.now(), error }
    }

    /// Stops or resumes the questions of callers, which makes a long outage cheaper.
    pub(super) fn pause_callers(&self, is_paused: bool) {
        self.are_callers_paused.store(is_paused, Ordering::Relaxed);
    }

    pub(super) fn are_callers_paused(&self) -> bool {
        self.are_callers_paused.load(Ordering::Relaxed)
    }

    /// Creates a process on the machine with this address, whose clock is ahead by `skew`.
    pub(super) fn process(
        &self,
        name: &str,
        ip: IpAddr,
        skew: Duration,
        storage: Option<SimStorage>,
    ) -> Process {
        let wall_at_start = WALL_AT_START + Duration::from_micros(self.trace.now_us()) + skew;
        let interface = self.network.interface(name, ip, wall_at_start);
        let (network, storage) = (Arc::new(interface.clone()), storage.map(|it| Box::new(it) as _));
        Process { host: SimHost::on(SimMachine { network, wall_at_start, storage }), interface }
    }
}

impl Process {
    /// Returns a new set of tasks that run in this process.
    pub(super) fn tasks(&self) -> Tasks {
        Tasks::on(Arc::clone(&self.host))
    }

    /// Ends the process. Its tasks stay paused until the run ends, so that, as after SIGKILL, none of
    /// them can clean up.
    pub(super) fn kill(&self) {
        self.host.pause();
        self.interface.close_all();
    }
}
