//! Starts a server and connects its parts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use model::backend::{Backend, BackendControl, BoxFuture};
use model::command::STATE_VERSION;
use model::gossip::members::{Member, MemberState, Membership};
use model::instance::checker::InstanceProber;
use model::{Name, NodeId};
use net::{Handler, Identity, Limits, NodeRole, Pool};
use rt::{Clock, Rng, Tasks};

use crate::config::Config;
use crate::consensus::Consensus;
use crate::datacenters::Datacenters;
use crate::endpoint::{Endpoint, EndpointParts, Federation, LocalBackend, RpcHandler};
use crate::leader::{self, LeaderState};
use crate::leader_search::{LeaderSearch, SearchContext};
use crate::peers::NetPeers;
use crate::raft::{self, Raft, RaftConfig, RaftTransport};
use crate::roster::RosterSource;
use crate::{backups, bootstrap, flood_join, gauges, leaderless, open_port, undo};

/// Why a server does not start. Each text is one line with the problem, the cause and a remedy.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The RPC port cannot be opened.
    #[error(
        "cannot listen for RPC on {address}: {cause}; \
         choose another address with -bind or another port with -server-port"
    )]
    Listen {
        /// The address of the listener.
        address: SocketAddr,
        /// The error of the operating system.
        #[source]
        cause: io::Error,
    },
    /// Raft cannot be started.
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    /// This build contains the simulator, because Cargo has enabled the features of `tests/sim`.
    #[cfg(feature = "sim")]
    #[error("this build carries the simulator; build without --workspace")]
    Simulator,
}

/// The parts of a running server that its process uses.
pub struct RunningServer {
    /// Serves the requests of the agent in the same process.
    pub backend: Arc<dyn Backend>,
    /// Prepares the server for its stop, and reports its statistics.
    pub control: Arc<dyn BackendControl>,
    /// The connections to other servers.
    pub pool: Pool,
    /// The nodes that a change of the gossip key must reach.
    pub roster: RosterSource,
}

/// Starts a server: opens its port, loads its data, serves RPC and joins or creates a cluster as
/// configured. `boot_id` must be new at each start of the process.
///
/// To stop the whole server, stop `tasks`. To leave the cluster cleanly, call
/// [`BackendControl::leave`] first.
pub fn start(
    config: Config,
    gossip: Arc<dyn Membership>,
    prober: Option<Arc<dyn InstanceProber>>,
    clock: Clock,
    rng: Rng,
    boot_id: NodeId,
    tasks: &Tasks,
) -> BoxFuture<'_, Result<RunningServer, StartError>> {
    // Boxed, because the body of an `async fn` is compiled in the crate that polls it.
    Box::pin(start_server(config, gossip, prober, clock, rng, boot_id, tasks))
}

async fn start_server(
    config: Config,
    gossip: Arc<dyn Membership>,
    prober: Option<Arc<dyn InstanceProber>>,
    clock: Clock,
    rng: Rng,
    boot_id: NodeId,
    tasks: &Tasks,
) -> Result<RunningServer, StartError> {
    // This build contains the simulator. Outside of a simulation, Raft's elections would have no
    // random seed.
    #[cfg(feature = "sim")]
    raft::sim::SimStorage::of_this_process().ok_or(StartError::Simulator)?;
    let config = Arc::new(config);
    let address = config.rpc_bind;
    // Open the port before loading the data. A port that is already in use is the most common
    // problem, and it is quick to detect.
    let listener =
        net::listen(address).await.map_err(|cause| StartError::Listen { address, cause })?;
    let tls = config.tls.clone();
    let (ours, bounds) = (identity(&config), limits(&config));
    let pool = Pool::new(ours, bounds, tls.clone(), clock.clone(), rng.clone(), tasks);
    let members = Arc::clone(&gossip);
    pool.find_datacenters_with(move |address| other_datacenter(members.as_ref(), address));
    pool.connect_from(address.ip());
    pool.set_policy(config.peer_policy.clone());
    let raft = start_raft(&config, boot_id, pool.clone(), clock.clone(), tasks).await?;
    open_port::close_if_alone(&config, raft.is_uninitialized(), &gossip);
    let roster = RosterSource(Arc::downgrade(&raft) as _);
    let (members, running) = (Arc::clone(&gossip), Arc::downgrade(&raft));
    pool.recognize_servers_with(move |node| {
        running.upgrade().is_some_and(|raft| is_known_server(members.as_ref(), &*raft, node))
    });
    let handler = raft.handler();
    // The TLS settings outlive the server, so they must not keep Raft alive.
    let running = Arc::downgrade(&raft);
    tls::current(&tls).trust_agents_of(move || {
        let authority = running.upgrade().and_then(|raft| raft.state().connect());
        let roots = authority.iter().flat_map(|authority| &authority.roots);
        roots.map(|root| Name::clone(&root.cert_pem)).collect()
    });
    let (closing, stop) = (Arc::clone(&raft), tasks.token());
    tasks.spawn("raft shutdown", async move {
        stop.cancelled().await;
        closing.shutdown().await;
    });
    let measuring = gauges::run(
        Arc::clone(&raft) as Arc<dyn Consensus>,
        Arc::clone(&gossip),
        config.datacenter.clone(),
        config.node_id,
        config.master_keys.clone(),
        clock.clone(),
    );
    tasks.spawn_until_stop("server gauges", measuring);
    let (schedule, consensus) = (config.snapshot_schedule.clone(), Arc::clone(&raft));
    tasks.spawn_until_stop("snapshot gauges", backups::measure(schedule, consensus, clock.clone()));
    let (identity, limits) = (identity(&config), limits(&config));
    let connections = config.client_limits.connections();
    tasks.spawn_until_stop("open port", open_port::report(Arc::clone(&config)));
    tasks.spawn_until_stop("probe hints", hint(pool.clone(), Arc::clone(&gossip)));
    let locating = locate(Arc::clone(&raft), Arc::clone(&gossip), config.datacenter.clone());
    tasks.spawn_until_stop("raft addresses", locating);
    let components = ServerComponents {
        config,
        consensus: raft,
        raft: handler,
        gossip,
        prober,
        transport: Arc::new(pool.clone()),
        clock,
        rng,
    };
    let (backend, handler) = assemble(components, boot_id, tasks);
    let handler = Arc::new(handler);
    let accepting = tasks.clone();
    tasks.spawn("rpc listener", async move {
        net::serve(listener, identity, handler, limits, connections, tls, &accepting).await;
    });
    Ok(RunningServer {
        backend: Arc::new(backend.clone()),
        control: Arc::new(backend),
        pool,
        roster,
    })
}

async fn start_raft(
    config: &Config,
    boot_id: NodeId,
    pool: Pool,
    clock: Clock,
    tasks: &Tasks,
) -> Result<Arc<Raft>, StartError> {
    #[cfg(feature = "sim")]
    if let Some(storage) = raft::sim::SimStorage::of_this_process() {
        return Ok(storage
            .start_raft(raft_config(config, boot_id), Arc::new(pool), clock, tasks)
            .await?);
    }
    Ok(Raft::start(raft_config(config, boot_id), pool, clock, tasks).await?)
}

/// The parts that the endpoint, the leader's tasks and bootstrapping share.
pub(crate) struct ServerComponents {
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) raft: Arc<dyn Handler>,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) prober: Option<Arc<dyn InstanceProber>>,
    pub(crate) transport: Arc<dyn RaftTransport>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

/// Returns the settings of Raft.
pub(crate) fn raft_config(config: &Config, boot_id: NodeId) -> RaftConfig {
    RaftConfig {
        node_id: config.node_id,
        boot_id,
        id_is_new: config.node_id_is_new,
        node_name: config.node_name.as_str().into(),
        advertise: config.rpc_advertise,
        data_dir: config.data_dir.clone(),
        multiplier: config.raft_multiplier,
        write_timeout: config.rpc_hold_timeout,
        snapshot_threshold: config.raft_snapshot_threshold.clone(),
        trailing_logs: config.raft_trailing_logs.clone(),
        lag_bytes_max: rt::Tunable::new(raft::LAG_BYTES_MAX),
        disk_reserve: config.disk_reserve_bytes,
    }
}

fn limits(config: &Config) -> Limits {
    Limits { handshake_timeout: config.rpc_handshake_timeout, ..Limits::default() }
}

fn identity(config: &Config) -> Identity {
    Identity {
        node_id: config.node_id,
        role: NodeRole::Server,
        datacenter: config.datacenter.clone(),
        state_version: STATE_VERSION,
    }
}

/// Starts all parts of the server except Raft. Returns the backend for the local agent and the
/// handler for requests from the network.
pub(crate) fn assemble(
    components: ServerComponents,
    boot_id: NodeId,
    tasks: &Tasks,
) -> (LocalBackend, RpcHandler) {
    let ServerComponents { config, consensus, raft, gossip, prober, transport, clock, rng } =
        components;
    let duties = Arc::new(LeaderState { prober, ..LeaderState::default() });
    let peers = Arc::new(NetPeers::new(transport));
    let (known, asked) = (Arc::clone(&gossip), peers.clone());
    let datacenters: Arc<dyn Datacenters> =
        Arc::new(Federation::new(Arc::clone(&config), known, asked, clock.clone()));
    let search = Arc::new(LeaderSearch::default());
    let endpoint = Endpoint::new(EndpointParts {
        config: Arc::clone(&config),
        consensus: Arc::clone(&consensus),
        gossip: Arc::clone(&gossip),
        peers: peers.clone(),
        search: Arc::clone(&search),
        datacenters: Arc::clone(&datacenters),
        duties: Arc::clone(&duties),
        clock: clock.clone(),
        rng: rng.clone(),
        stop: tasks.token(),
        tasks: tasks.clone(),
    });
    let backend = LocalBackend::new(Arc::clone(&endpoint), boot_id);
    tasks.spawn("parked reads", Arc::clone(&endpoint).wake_all_on_leadership_loss());

    let handler = RpcHandler::new(endpoint, raft);
    let context = leader::LeaderContext {
        config: Arc::clone(&config),
        consensus: Arc::clone(&consensus),
        gossip: Arc::clone(&gossip),
        datacenters,
        duties: Arc::clone(&duties),
        clock: clock.clone(),
        rng: rng.clone(),
    };
    tasks.spawn("leader watch", leader::run(context, tasks.clone()));
    let (lan, raft) = (Arc::clone(&gossip), Arc::clone(&consensus));
    let reporting = leader::report_own_deafness(config.node_id, lan, raft, peers.clone());
    tasks.spawn_until_stop("deaf reports", reporting);
    let joining = flood_join::run(Arc::clone(&config), Arc::clone(&gossip));
    tasks.spawn_until_stop("flood join", joining);
    let context = leaderless::LeaderlessContext {
        config: Arc::clone(&config),
        consensus: Arc::clone(&consensus),
        gossip: Arc::clone(&gossip),
        peers: peers.clone(),
        duties,
        clock: clock.clone(),
    };
    tasks.spawn_until_stop("leaderless watch", leaderless::run(context));
    let context = SearchContext {
        search,
        config: Arc::clone(&config),
        consensus: Arc::clone(&consensus),
        gossip: Arc::clone(&gossip),
        peers: peers.clone(),
        clock: clock.clone(),
    };
    tasks.spawn_until_stop("leader search", context.run());
    let keeping =
        undo::keep_files(Arc::clone(&config), Arc::clone(&consensus), peers.clone(), clock.clone());
    tasks.spawn_until_stop("undo files", keeping);
    let context = bootstrap::BootstrapContext { config, consensus, gossip, peers, clock, rng };
    tasks.spawn_until_stop("bootstrap", bootstrap::run(context));
    (backend, handler)
}

/// Returns the datacenter of the server at this address, or `None` if the server belongs to our
/// datacenter or is unknown.
fn other_datacenter(gossip: &dyn Membership, address: SocketAddr) -> Option<String> {
    let at = |member: &&Arc<Member>| member.rpc_address() == Some(address);
    let (lan, wan) = (gossip.members(), gossip.wan_members());
    let near = lan.list.iter().filter(at).map(|member| (member, false));
    let far = wan.list.iter().filter(at).map(|member| (member, true));

    // Gossip may know a failed server and its live successor at the same address. Prefer the live one.
    // Several datacenters can also use the same private addresses, and then ours is meant.
    let rank =
        |(member, is_far): &(&Arc<Member>, bool)| (member.state != MemberState::Alive, *is_far);
    let (found, is_far) = near.chain(far).min_by_key(rank)?;
    Some(found.tag("dc").into_owned()).filter(|datacenter| is_far && !datacenter.is_empty())
}

/// Whether gossip or Raft knows a node. A server that has just restarted knows only Raft's configuration.
fn is_known_server(gossip: &dyn Membership, consensus: &dyn Consensus, node: NodeId) -> bool {
    let pools = [gossip.members(), gossip.wan_members()];
    pools.iter().flat_map(|members| &members.list).any(|member| member.id == node)
        || consensus.configuration().1.iter().any(|server| server.id == node)
}

/// Tells Raft where gossip sees the servers of our datacenter, so that they find each other even if
/// all of them have moved to other addresses.
async fn locate(raft: Arc<Raft>, gossip: Arc<dyn Membership>, datacenter: String) {
    let mut members = gossip.members();
    loop {
        let servers = members.alive().filter(|member| member.tag("dc") == datacenter);
        raft.see_servers(servers.filter_map(|member| Some((member.id, member.rpc_address()?))));
        members = gossip.changed(members.sequence).await;
    }
}

/// Asks gossip to probe a server when a connection to the server breaks, because the server may be
/// down.
async fn hint(pool: Pool, gossip: Arc<dyn Membership>) {
    use tokio::sync::broadcast::error::RecvError;
    let mut broken = pool.broken();
    loop {
        match broken.recv().await {
            Ok(address) => {
                let members = gossip.members();
                let at = members.alive().find(|member| member.rpc_address() == Some(address));
                if let Some(member) = at {
                    gossip.probe_now(member.id);
                }
            }
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

#[cfg(test)]
mod tests;
