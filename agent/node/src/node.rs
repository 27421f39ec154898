//! A running node.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use adapter::EnabledAdapter;
use agent::config::Config;
use agent::http::{AgentCommand, LogSource};
use agent::telemetry::Telemetry;
use agent::{Agent, AgentDependencies};
use cluster::acl::{TokenStorage, TokenStore};
use gossip::join::{self, JoinExhausted};
use gossip::{Gossip, GossipError, LocalServer, ServerView};
use model::NodeId;
use model::backend::{Backend, BackendControl, BoxFuture};
use model::gossip::keyring::GossipKey;
use model::gossip::members::{Members, Membership};
use net::{KeySettings, NodeRole, PeerPolicy};
use rt::{Clock, ConnectionLimit, Rng, Tasks};
use server::{Roster, RunningServer, TokenSource};
use tls::{CertificateLifetime, RpcTlsSource};
use tokio::sync::{mpsc, watch};

use crate::adapters::{self, BoundAdapters};
use crate::{CertificateNames, NodeTasks, build, client, detours, facts, one_line};

/// Time limit of a graceful leave after a signal, as in Consul.
pub const LEAVE_MAX: Duration = Duration::from_secs(15);

/// The settings of all parts of a node.
#[derive(Debug)]
pub struct NodeConfig {
    /// Settings of the agent, which every node runs.
    pub agent: Config,
    /// Settings of the server. `None` if this node runs no server.
    pub server: Option<server::Config>,
    /// The listeners of the protocol adapters.
    pub adapters: Vec<EnabledAdapter>,
    /// Maximum number of connections of all adapters together.
    pub adapter_connections_max: usize,
    /// TLS of RPC, for the server and for connections to servers.
    pub rpc_tls: RpcTlsSource,
    /// Names for the certificate that this agent gets from the servers. `None` if it requests none.
    pub auto_encrypt: Option<CertificateNames>,
}

/// The parts of the process that a node uses.
pub struct ProcessServices {
    /// Receives requests to reload or stop the process.
    pub control: mpsc::Sender<AgentCommand>,
    /// Metrics of the process.
    pub metrics: Arc<Telemetry>,
    /// The log of the process.
    pub log: Arc<dyn LogSource>,
    /// Lifetimes of the certificates of HTTPS and DNS.
    pub listener_lifetimes: watch::Receiver<Vec<CertificateLifetime>>,
    /// Source of the time.
    pub clock: Clock,
    /// Source of random numbers.
    pub rng: Rng,
}

/// A node that has started. It runs until its [`NodeTasks`] stop.
pub struct Node {
    /// The settings with which the agent has started.
    pub config: Config,
    /// The agent.
    pub agent: Agent,
    /// Limits the connections of all adapters.
    pub adapter_connections: ConnectionLimit,
    /// Sends requests to the servers.
    pub backend: Arc<dyn Backend>,
    /// The tokens that the agent uses.
    pub tokens: Arc<TokenStore>,
    /// Controls the server, or the connection to the servers.
    pub backend_control: Arc<dyn BackendControl>,
    gossip: Arc<Gossip>,
    wan: Option<Arc<Gossip>>,
    clock: Clock,
    rng: Rng,
}

impl Node {
    /// Starts gossip, then the server or the connection to servers, then the agent and the
    /// adapters. An error is one line that says why the node did not start.
    pub fn start(
        settings: NodeConfig,
        process: ProcessServices,
        tasks: &NodeTasks,
    ) -> BoxFuture<'_, Result<Self, String>> {
        // Boxed, because the body of an `async fn` is compiled in the crate that polls it.
        Box::pin(Self::start_parts(settings, process, tasks))
    }

    async fn start_parts(
        settings: NodeConfig,
        process: ProcessServices,
        tasks: &NodeTasks,
    ) -> Result<Self, String> {
        let ProcessServices { control, metrics, log, listener_lifetimes, clock, rng } = process;
        let NodeTasks { agent: tasks, server: server_tasks, gossip: gossip_tasks } = tasks;

        let adapters =
            BoundAdapters::bind(&settings.adapters, settings.adapter_connections_max).await?;
        let mut config = settings.agent;
        let tokens = rt::block_in_place(|| open_tokens(&config));
        let mut server = settings.server;
        if let Some(server) = &mut server {
            server.acl.tokens = TokenSource(tokens.subscribe());
        }

        let build = build();
        let wan = start_wan(&config, &build, &clock, &rng, gossip_tasks).await?;
        if wan.is_none() {
            // This node has no WAN pool, but another program may use its port, for example a server of
            // another cluster. Do not announce the port, because other servers would contact that
            // program.
            config.serf_wan_port = None;
        }
        let mut lan_pool = config.lan_pool(&build);
        lan_pool.tags.extend(adapters::server_tags(&config, &settings.adapters));
        let gossip = gossip::start(lan_pool, clock.clone(), rng.clone(), gossip_tasks)
            .await
            .map_err(|error| one_line(&error))?;
        if let Some(wan) = &wan {
            gossip.set_wan(Arc::clone(wan));
        }

        gossip_tasks.spawn_until_stop("gossip key", Arc::clone(&gossip).follow_configured_key());

        let rpc_tls = settings.rpc_tls.clone();
        let agent_facts =
            facts::source(&config, &gossip, rpc_tls, listener_lifetimes, clock.clone());

        let peer_policy = peer_policy(&config, &gossip, server_tasks);
        let boot_id = NodeId::from_random(rng.bytes16());
        let mut certificate_pool = None;
        let (backend, backend_control) = match server {
            Some(server) => {
                let running = server::start(
                    server::Config {
                        tls: settings.rpc_tls,
                        peer_policy: peer_policy.clone(),
                        agent_facts: agent_facts.clone(),
                        ..server
                    },
                    Arc::clone(&gossip) as Arc<dyn Membership>,
                    Some(Arc::new(agent::InstanceProbes::default())),
                    clock.clone(),
                    rng.clone(),
                    boot_id,
                    server_tasks,
                )
                .await
                .map_err(|error| one_line(&error))?;
                gossip.set_server(local_server(&running));
                // A detour would bring other machines to the port from this one.
                if config.use_peers && !peer_policy.is_limited_to_own_machine() {
                    detours::start(&running.pool, &gossip, &rng, server_tasks);
                }
                (running.backend, running.control)
            }
            None => {
                let wanted = settings.auto_encrypt.map(|names| (names, Arc::clone(&tokens)));
                let requests_certificate = wanted.is_some();
                let (client, pool) = client::start(
                    &config,
                    (settings.rpc_tls, peer_policy),
                    wanted,
                    &gossip,
                    &clock,
                    &rng,
                    server_tasks,
                )
                .await;
                certificate_pool = requests_certificate.then_some(pool);
                (Arc::clone(&client) as Arc<dyn Backend>, client as Arc<dyn BackendControl>)
            }
        };

        let outside = AgentDependencies {
            gossip: Arc::clone(&gossip),
            backend: Arc::clone(&backend),
            backend_control: Arc::clone(&backend_control),
            certificate_pool,
            tokens: Arc::clone(&tokens),
            control,
            metrics,
            log,
            facts: agent_facts,
            clock: clock.clone(),
            rng: rng.clone(),
        };
        let agent =
            agent::start(config.clone(), outside, tasks).await.map_err(|error| one_line(&error))?;

        let members = Arc::clone(&gossip) as Arc<dyn Membership>;
        let adapter_connections = adapters.start(&config, &agent, members, &clock, &rng, tasks)?;
        if let Some(wan) = &wan {
            wan.open();
        }
        Ok(Self {
            config,
            agent,
            adapter_connections,
            backend,
            tokens,
            backend_control,
            gossip,
            wan,
            clock,
            rng,
        })
    }

    /// Joins the servers of other datacenters as configured. If the connection to them is lost,
    /// joins them again. Returns only if all attempts allowed for the first join have failed.
    pub fn join_wan(&self) -> Pin<Box<dyn Future<Output = JoinExhausted> + Send>> {
        let pool = self.config.federation.pool.as_ref();
        let Some((wan, pool)) = self.wan.clone().zip(pool) else {
            return Box::pin(std::future::pending());
        };
        let (join, clock, rng) = (pool.join.clone(), self.clock.clone(), self.rng.clone());
        Box::pin(async move {
            let first = join::run(Arc::clone(&wan), join.clone(), clock.clone(), rng.clone());
            match first.await {
                Err(error) => error,
                Ok(()) => match join::keep(wan, join, clock, rng).await {},
            }
        })
    }

    /// Applies the setting `encrypt` of a reload. See [`Gossip::set_configured_key`].
    pub fn set_gossip_key(&self, key: GossipKey) {
        self.gossip.set_configured_key(key);
    }

    /// Tells the members that the machine has lost this address of gossip. `None` takes that back.
    pub async fn set_lost_address(&self, address: Option<IpAddr>) {
        self.gossip.set_lost_address(address).await;
    }

    /// Hands the leadership to another server, if this node has it.
    pub async fn resign(&self) {
        self.backend_control.resign().await;
    }

    /// Prepares for a restart: this node stays a member of the cluster, and its services stay in
    /// use. A leader gives up leadership, so that the other servers can elect a new one without
    /// waiting for a timeout.
    pub async fn prepare_restart(&self) {
        tokio::join!(self.resign(), self.agent.prepare_restart());
    }

    /// Leaves the Raft configuration if this node is a server, and then the gossip pool. A server
    /// then continues to respond for `leave_drain_time`.
    pub async fn leave(&self) -> Result<(), String> {
        self.agent.prepare_leave().await;
        self.agent.retire();
        if let Err(error) = self.backend_control.leave().await {
            tracing::warn!(%error,
                "leaving, but the servers did not confirm the removal of this server from Raft; if \
                 `muster operator raft list-peers` still shows the server, remove it with \
                 `muster operator raft remove-peer`");
        }
        let leave_wan = async {
            match &self.wan {
                Some(wan) => wan.leave().await,
                None => Ok(()),
            }
        };
        let (left_wan, left) = tokio::join!(leave_wan, self.gossip.leave());
        left_wan.and(left).map_err(|error| one_line(&error))?;
        if self.config.server {
            tokio::time::sleep(self.config.leave_drain_time).await;
        }
        Ok(())
    }
}

/// Starts the WAN pool, if this node is a server that should have one. If the port of the pool is
/// in use, but no setting requires the pool, the server runs without it.
async fn start_wan(
    config: &Config,
    build: &str,
    clock: &Clock,
    rng: &Rng,
    tasks: &Tasks,
) -> Result<Option<Arc<Gossip>>, String> {
    let Some((pool, settings)) = config.wan_pool(build) else { return Ok(None) };
    match gossip::start(pool, clock.clone(), rng.clone(), tasks).await {
        Ok(wan) => Ok(Some(wan)),
        Err(error @ GossipError::Bind { .. }) if !settings.required => {
            tracing::warn!(error = %one_line(&error),
                "running without the WAN pool, which connects datacenters; to use it, choose a free \
                 port with -serf-wan-port");
            Ok(None)
        }
        Err(error) => Err(one_line(&error)),
    }
}

/// Returns what gossip needs from a server to change keys safely.
fn local_server(server: &RunningServer) -> LocalServer {
    let source = server.roster.clone();
    let view = move |members: &Members| {
        let Roster { has_leader, voters, running } = source.read(members)?;
        Some(ServerView { has_leader, voters, running })
    };
    LocalServer { view: Arc::new(view), control: Arc::downgrade(&server.control) }
}

/// Returns the rules for the peers of RPC, which follow those of gossip.
fn peer_policy(config: &Config, gossip: &Arc<Gossip>, tasks: &Tasks) -> PeerPolicy {
    let security = &config.gossip_security;
    let key = KeySettings {
        keys: gossip.rpc_keys(),
        verify_incoming: security.verify_incoming,
        verify_outgoing: security.verify_outgoing,
    };

    let role = if config.server { NodeRole::Server } else { NodeRole::Client };
    let members = Arc::clone(gossip) as Arc<dyn Membership>;
    PeerPolicy::follow(&members, role, key, security.sources.clone(), tasks)
}

/// Reads the tokens of the agent. Blocks the thread.
fn open_tokens(config: &Config) -> Arc<TokenStore> {
    let setting = config.acl.persist_tokens;
    let data_dir = config.data_dir.clone().filter(|_| setting != Some(false));
    let outlasts_configuration = setting == Some(true);
    let storage = data_dir.map(|data_dir| TokenStorage { data_dir, outlasts_configuration });
    Arc::new(TokenStore::open(config.reloadable.tokens.clone(), storage))
}
