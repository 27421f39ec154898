//! Thousands of agents that reconnect while the servers elect a leader.
//!
//! The network between the agents and the servers fails for a while. Meanwhile, clients change the
//! services of every agent. Then the network works again, and the leader crashes at the same
//! moment. The agents use the real client for servers ([`net::Client`]) and the real schedule of
//! anti-entropy. Their programs follow services.
//!
//! Work takes no virtual time by itself. The simulation therefore adds processor time for each
//! message from an agent, and a server handles these messages one after another. Raft's messages do
//! not wait for them, because Raft has its own thread.

mod agent;
mod follower;
mod processor;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use model::backend::BoxFuture;
use model::gossip::members::MemberState;
use net::sim::SimNetwork;
use net::{Handler, Identity, Limits, NodeRole};
use tokio::io::DuplexStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::agent::{Crowd, SERVICES, start_agent};
use self::follower::CHANGING_AGENTS;
pub use self::processor::Traffic;
use self::processor::{Busy, Processor};
use crate::disk::Death;
use crate::net::{address, node_id};
use crate::scenario::{Faults, Scenario};
use crate::world::{Running, World};

/// Number of servers.
const SERVERS: u8 = 5;
/// Number of elections without agents, and also the number with agents. An odd number has a median.
const ROUNDS: u16 = 3;
/// How long the network fails.
const OUTAGE: Duration = Duration::from_secs(30);
/// Time until gossip reports a dead server as failed.
const GOSSIP_NOTICES: Duration = Duration::from_millis(1_500);
/// Time limit for an election.
const ELECTION_MAX: Duration = Duration::from_secs(30);
/// Time limit for all registrations.
const REGISTER_MAX: Duration = Duration::from_secs(120);
/// Time for a restarted server to catch up.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Time that a message between an agent and a server takes.
const DELAY: Duration = Duration::from_millis(1);
/// Number of bytes in transit in one direction of a connection.
const BUFFER: usize = 64 << 10;

/// The results of the simulation.
#[derive(Debug, Clone)]
pub struct StormReport {
    /// Median time of an election without agents.
    pub quiet: Duration,
    /// Median time of an election while all agents reconnect.
    pub stormy: Duration,
    /// Number of additional elections. The leader crashes once per round, so each round needs only
    /// one election.
    pub further_elections: u64,
    /// Longest time that a message waited for the processor of a server.
    pub longest_wait: Duration,
    /// Longest time until all changed services were in the catalog, and known to their followers.
    pub registered: Duration,
    /// The traffic of each server in each second of the last round, from the end of the outage. The
    /// new leader comes first.
    pub traffic: Vec<Vec<Traffic>>,
    /// The leader's share of the bytes that the servers send while only followed services change.
    pub leader_share: f64,
}

/// The network between agents and servers.
struct AgentNetwork {
    world: Arc<World>,
    processors: [Arc<Processor>; SERVERS as usize],
    /// A token that is cancelled when the network fails. `None` while the network does not work.
    links: Mutex<Option<CancellationToken>>,
}

impl AgentNetwork {
    fn new(world: &Arc<World>) -> Arc<Self> {
        let links = Mutex::new(Some(CancellationToken::new()));
        let processors = std::array::from_fn(|_| Arc::new(Processor::new()));
        Arc::new(Self { world: Arc::clone(world), processors, links })
    }

    /// Lets the network fail or work again.
    fn set_working(&self, works: bool) {
        let links = works.then(CancellationToken::new);
        let mut current = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(before) = std::mem::replace(&mut *current, links) {
            before.cancel();
        }
    }

    /// Returns the longest wait and the traffic of each server since the last call.
    fn take_measurements(&self) -> (Vec<Duration>, Vec<Vec<Traffic>>) {
        self.processors.iter().map(|processor| processor.take_measurement()).unzip()
    }

    /// Returns a running server with its processor, and a token that is cancelled when the network
    /// fails.
    fn reach(&self, to: SocketAddr) -> Option<(Running, Arc<Processor>, CancellationToken)> {
        let links = self.links.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let number = (1..=SERVERS).find(|number| address(*number) == to)?;
        let processor = self.processors.get(usize::from(number) - 1)?;
        Some((self.world.server(number)?, Arc::clone(processor), links))
    }
}

impl SimNetwork for AgentNetwork {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>> {
        let (reached, tasks) = (self.reach(to), self.world.tasks.clone());
        Box::pin(async move {
            sleep(DELAY).await;
            let Some((running, processor, links)) = reached else {
                return Err(io::ErrorKind::ConnectionRefused.into());
            };
            processor.accept().await;
            let (ours, theirs) = tokio::io::duplex(BUFFER);
            let inner = Arc::clone(&running.server.handler);
            let handler: Arc<dyn Handler> = Arc::new(Busy { processor, inner });
            tasks.spawn_until_stop("agent's connection", async move {
                let us = Identity {
                    node_id: node_id(running.number),
                    role: NodeRole::Server,
                    datacenter: "dc1".to_owned(),
                    state_version: model::command::STATE_VERSION,
                };
                let (limits, stop) = (Limits::default(), CancellationToken::new());
                let serving = net::sim::serve(theirs, to, &us, &handler, &limits, stop);
                tokio::select! {
                    biased;
                    () = running.up.cancelled() => {}
                    () = links.cancelled() => {}
                    () = serving => {}
                }
            });
            Ok(ours)
        })
    }
}

/// Simulates this number of agents and measures the elections. The first `following` of them follow
/// services.
///
/// # Errors
/// Returns an error if an election or the registrations take too long, or if a registration is
/// lost.
///
/// # Panics
/// Panics if the thread of the simulation cannot be started.
pub fn storm(seed: u64, agents: u16, following: u16) -> Result<StormReport, String> {
    let thread = std::thread::Builder::new().name("storm".to_owned());
    let run = move || server::sim::run(seed, play(seed, agents, following));
    let joined = thread.spawn(run).expect("a thread").join();
    joined.unwrap_or_else(|_| Err("the simulation has panicked".to_owned()))
}

async fn play(seed: u64, agents: u16, following: u16) -> Result<StormReport, String> {
    let scenario = Scenario {
        voters: SERVERS,
        spares: 0,
        snapshot_every: 1_000_000,
        drift_ppm: 0,
        has_authority: true,
        faults: Faults::NONE,
        ..Scenario::new(seed)
    };
    let world = World::new(scenario);
    let played = rounds(&world, agents, following).await;
    world.tasks.stop();
    played.map_err(|what| format!("{what}; the end of the story:\n{}", world.trace.tail()))
}

async fn rounds(world: &Arc<World>, agents: u16, following: u16) -> Result<StormReport, String> {
    for number in 1..=SERVERS {
        world.add(number, true)?;
        world.start(number).await;
    }
    // A server may only vote after the first leader has contacted it. So wait until the leader has
    // contacted all servers, and only then kill it.
    let formed = async {
        while !world.all_have_a_log() {
            sleep(Duration::from_millis(10)).await;
        }
        sleep(CATCH_UP).await;
    };
    timeout(ELECTION_MAX, formed).await.map_err(|_| "the servers form no cluster".to_owned())?;
    let mut quiet = Vec::new();
    for _ in 0..ROUNDS {
        let (dead, took, _) = election(world).await?;
        quiet.push(took);
        restart(world, dead).await;
    }

    let network = AgentNetwork::new(world);
    net::sim::use_network(Arc::clone(&network) as Arc<dyn SimNetwork>);
    let crowd = Crowd::new(world, agents, following);
    for number in 0..agents {
        start_agent(&crowd, number, world);
        // Let the agents register one after another, because this phase is not measured.
        sleep(Duration::from_millis(5)).await;
    }
    registered(world, &crowd).await?;
    let leader_share = leader_share(world, &crowd, &network).await?;

    let (mut longest_wait, mut traffic) = (Duration::ZERO, Vec::new());
    let (mut stormy, mut slowest, mut further_elections) = (Vec::new(), Duration::ZERO, 0);
    for _ in 0..ROUNDS {
        network.set_working(false);
        crowd.change_services(agents);
        sleep(OUTAGE).await;
        network.set_working(true);
        network.take_measurements();
        let began = Instant::now();
        let (dead, took, term) = election(world).await?;
        stormy.push(took);
        registered(world, &crowd).await?;
        slowest = slowest.max(began.elapsed());
        let (leader, last_term) = new_leader(world, 0).await?;
        further_elections += last_term - term;
        let waits;
        (waits, traffic) = network.take_measurements();
        traffic.swap(0, usize::from(leader) - 1);
        longest_wait = waits.into_iter().fold(longest_wait, Duration::max);
        restart(world, dead).await;
    }
    Ok(StormReport {
        quiet: median(quiet),
        stormy: median(stormy),
        further_elections,
        longest_wait,
        registered: slowest,
        traffic,
        leader_share,
    })
}

/// Changes the followed services, and returns the leader's share of the bytes that agents get.
async fn leader_share(world: &World, crowd: &Crowd, network: &AgentNetwork) -> Result<f64, String> {
    network.take_measurements();
    crowd.change_services(CHANGING_AGENTS);
    followed(crowd).await?;
    let sum = |seconds: &Vec<Traffic>| seconds.iter().map(|it| it.sent_bytes as f64).sum();
    let sent: Vec<f64> = network.take_measurements().1.iter().map(sum).collect();
    let (leader, _) = new_leader(world, 0).await?;
    Ok(sent[usize::from(leader) - 1] / sent.iter().sum::<f64>())
}

async fn followed(crowd: &Crowd) -> Result<(), String> {
    let followed = timeout(REGISTER_MAX, crowd.all_followed()).await;
    followed.map_err(|_| "a program has missed a change of its service".to_owned())
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

/// Waits until a server leads in a term higher than `after`. Returns the server's number and term.
async fn new_leader(world: &World, after: u64) -> Result<(u8, u64), String> {
    let leading = async {
        loop {
            for running in world.running() {
                let look = running.server.look();
                if look.leads && look.term > after {
                    return (running.number, look.term);
                }
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(ELECTION_MAX, leading).await.map_err(|_| "no server leads".to_owned())
}

/// Kills the leader. Returns its number, the time until another server leads, and the new term.
async fn election(world: &Arc<World>) -> Result<(u8, Duration, u64), String> {
    let (dead, term) = new_leader(world, 0).await?;
    let began = Instant::now();
    world.crash(dead, Death::Kill);
    let (_, term) = new_leader(world, term).await?;
    let took = began.elapsed();
    let noticing = Arc::clone(world);
    world.tasks.spawn_until_stop("gossip notices", async move {
        sleep(GOSSIP_NOTICES).await;
        noticing.rumour(dead, MemberState::Failed);
    });
    Ok((dead, took, term))
}

async fn restart(world: &Arc<World>, number: u8) {
    // Wait until gossip has reported the crash. Otherwise, gossip would report the server as failed
    // after its restart.
    sleep(GOSSIP_NOTICES * 2).await;
    world.start(number).await;
    sleep(CATCH_UP).await;
}

/// Waits until all agents have written their services, and all programs know them. Then checks
/// that the catalog has them.
async fn registered(world: &World, crowd: &Crowd) -> Result<(), String> {
    let written = timeout(REGISTER_MAX, crowd.all_written()).await;
    written
        .map_err(|_| format!("only {} agents have registered their services", crowd.written()))?;
    followed(crowd).await?;
    let (leader, _) = new_leader(world, 0).await?;
    let state = world.server(leader).ok_or("the leader has crashed")?.server.state();
    let instances = state.instances("default", agent::SERVICE);
    let current = instances.iter().filter(|row| row.port == crowd.port()).count();
    let wanted = crowd.agents() * SERVICES;
    if (instances.len(), current) == (wanted, wanted) {
        return Ok(());
    }
    Err(format!("of {wanted} services, the catalog has {current} and {} others", instances.len()))
}
