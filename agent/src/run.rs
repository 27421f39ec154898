//! Starts the modules of an agent and connects them: local services, catalog view, HTTP, DNS and
//! joining.
//!
//! | module | contents |
//! |---|---|
//! | `startup` | starts each part; this file decides their order |
//! | `backends` | wraps the backend for its different users |

mod backends;
mod startup;

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use cluster::acl::TokenStore;
use cluster::{Cluster, LimitedBackend};
use futures_util::future::join_all;
use gossip::join::{self, JoinExhausted};
use gossip::{Gossip, announce, upload};
use listener::{HttpsAcceptor, Listener};
use model::backend::{Backend, BackendControl, BoxFuture};
use model::catalog::protection::HealthyThreshold;
use model::gossip::members::Membership;
use rt::{Clock, ConnectionLimit, Rng, Tasks};
use tokio::sync::{mpsc, watch};

use self::startup::AgentStartup;
use crate::config::{Config, DnsSettings, ReloadableSettings};
use crate::events::{RecentUserEvents, assume_elections};
use crate::http::{AgentCommand, LogSource};
use crate::local::LocalError;
use crate::local::MachineAddresses;
use crate::registries::LocalRegistries;
use crate::remote_exec::RemoteExec;
use crate::telemetry::Telemetry;
use crate::{dns, http};

/// Maximum time by which the last look at the catalog delays a leave. It needs two round trips.
const LAST_REQUESTS_MAX: Duration = Duration::from_secs(1);

/// The parts that the binary creates for an agent before it starts the agent.
pub struct AgentDependencies {
    /// The gossip pool. Its sockets are bound, but it does not answer yet.
    pub gossip: Arc<Gossip>,
    /// Sends requests to the servers.
    pub backend: Arc<dyn Backend>,
    /// Inspects the RPC client or the server behind `backend`.
    pub backend_control: Arc<dyn BackendControl>,
    /// Connections to the servers, if this agent gets its certificate from them.
    pub certificate_pool: Option<net::Pool>,
    /// Tokens that the agent uses.
    pub tokens: Arc<TokenStore>,
    /// Receives requests to reload or stop the process.
    pub control: mpsc::Sender<AgentCommand>,
    /// Metrics of the process.
    pub metrics: Arc<Telemetry>,
    /// The log of this process.
    pub log: Arc<dyn LogSource>,
    /// The facts of the process for `muster doctor`.
    pub facts: model::diagnosis::AgentFactsSource,
    /// Clock.
    pub clock: Clock,
    /// Random number generator.
    pub rng: Rng,
}

/// Errors that prevent an agent from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The service and check definitions could not be loaded.
    #[error(transparent)]
    Local(#[from] LocalError),
    /// An HTTP listener could not be bound.
    #[error(transparent)]
    Http(#[from] listener::BindError),
    /// A DNS listener could not be bound.
    #[error(transparent)]
    Dns(#[from] dns::BindError),
    /// The DNS server could not be started.
    #[error(transparent)]
    DnsStart(#[from] dns::StartError),
}

/// A running agent.
pub struct Agent {
    config: Arc<Config>,
    local: Arc<LocalRegistries>,
    cluster: Cluster,
    reloadable: watch::Sender<Arc<ReloadableSettings>>,
    dns: watch::Sender<Arc<DnsSettings>>,
    direct_dns: dns::DirectDns,
    protection_threshold: watch::Sender<HealthyThreshold>,
    template_pause: watch::Sender<bool>,
    tokens: Arc<TokenStore>,
    gossip: Arc<Gossip>,
    /// Sends the requests of clients to the servers.
    servers: Arc<LimitedBackend>,
    http_connections: ConnectionLimit,
    clock: Clock,
    rng: Rng,
}

/// Starts an agent: first its services and checks, then HTTP and DNS, then gossip. Everything runs
/// until `tasks` stop.
pub fn start(
    config: Config,
    outside: AgentDependencies,
    tasks: &Tasks,
) -> BoxFuture<'_, Result<Agent, StartError>> {
    // Boxed, because the body of an `async fn` is compiled in the crate that polls it.
    Box::pin(start_agent(config, outside, tasks))
}

async fn start_agent(
    mut config: Config,
    outside: AgentDependencies,
    tasks: &Tasks,
) -> Result<Agent, StartError> {
    // These include the tokens that were set over HTTP in an earlier run.
    config.reloadable.tokens = outside.tokens.current();

    // Bind the ports of HTTP and DNS before any part of the agent answers requests. So a port that
    // is already in use prevents the start.
    let http_listeners = bind_http(&config).await?;
    let dns_sockets = bind_dns(&config)?;

    let startup = AgentStartup::new(config, outside, tasks);
    let local = startup.start_local().await?;
    let containers = startup.start_containers(&local);

    let reads = startup.start_reads().await;
    startup.start_placement(&local, &reads);
    let direct_dns = startup.start_dns(dns_sockets, &reads)?;
    let leaves = startup.start_leaves(&reads).await;

    let cluster = startup.start_cluster(&reads).await;
    let templates = startup.start_templates(&reads, &local, &leaves, &cluster);
    if let Some(peers) = reads.peers {
        startup.start_peer_driver(peers, &cluster, &local).await;
    }

    let events = Arc::new(RecentUserEvents::default());
    let facts = startup.outside.facts.clone();
    let mut routes = http::node_routes(&local, &events, containers, templates, facts);
    routes.extend(http::keyring_routes(Arc::clone(&startup.outside.gossip) as _));
    let context = startup.api_context(&cluster, leaves);
    let http_connections = http::start(context, routes, http_listeners, tasks);

    startup.start_problem_reports(&cluster);

    let backend = Arc::clone(&startup.backends.plain);
    let agent = startup.into_agent(local, cluster, direct_dns, http_connections);
    agent.follow_tokens(tasks);
    agent.follow_gossip(&events, backend, tasks);
    agent.gossip.open();
    Ok(agent)
}

async fn bind_http(config: &Config) -> Result<Vec<Listener>, StartError> {
    let mut listeners = Vec::new();
    for listen in &config.http {
        listeners.push(Listener::bind(listen, config.http_access.socket).await?);
    }
    for listen in &config.tls.https {
        listeners.push(Listener::bind_https(listen, config.http_access.socket).await?);
    }
    Ok(listeners)
}

fn bind_dns(config: &Config) -> Result<dns::DnsSockets, StartError> {
    let mut sockets = dns::DnsSockets::bind(&config.dns)?;
    sockets.bind_encrypted(dns::EncryptedProtocol::Tls, &config.dns_tls)?;
    sockets.bind_encrypted(dns::EncryptedProtocol::Https, &config.dns_https)?;
    Ok(sockets)
}

impl Agent {
    /// Starts the task that passes changed tokens to anti-entropy.
    fn follow_tokens(&self, tasks: &Tasks) {
        let (mut tokens, local) = (self.tokens.subscribe(), Arc::clone(&self.local));
        tasks.spawn_until_stop("acl-tokens", async move {
            while tokens.changed().await.is_ok() {
                let new = tokens.borrow_and_update().clone();
                local.all().iter().for_each(|registry| registry.set_tokens(new.clone()));
            }
        });
    }

    /// Starts the tasks that deliver events, write membership changes to the log, and send this
    /// node's network coordinate to the servers.
    fn follow_gossip(
        &self,
        events: &Arc<RecentUserEvents>,
        backend: Arc<dyn Backend>,
        tasks: &Tasks,
    ) {
        let name = &self.config.node_name;
        let exec = self.config.remote_exec.then(|| {
            let (backend, tokens) = (Arc::clone(&backend), Arc::clone(&self.tokens));
            RemoteExec::new(backend, tokens, name.as_str().into(), tasks.clone())
        });
        let (heard, local) = (self.gossip.events(), Arc::clone(&self.local));
        let instances = Arc::clone(&self.cluster.instances);
        let deliver = Arc::clone(events).run(heard, name.clone(), local, instances, exec);
        tasks.spawn_until_stop("events", deliver);
        let membership = Arc::clone(&self.gossip) as Arc<dyn Membership>;
        let reminding =
            assume_elections(Arc::clone(&membership), Arc::clone(&self.cluster.instances));
        tasks.spawn_until_stop("missed elections", reminding);
        tasks.spawn_until_stop("member log", announce::run(Arc::clone(&membership)));
        if !self.config.disable_coordinates {
            let (clock, rng) = (self.clock.clone(), self.rng.clone());
            let node = name.as_str().into();
            let tokens = self.tokens.subscribe();
            let upload = upload::run(node, membership, backend, tokens, clock, rng);
            tasks.spawn_until_stop("coordinate", upload);
        }
    }

    /// Joins the cluster as configured. Joins again whenever this node has lost contact with most
    /// of the other members. Returns only if all attempts allowed for the first join have failed.
    pub fn join(&self) -> Pin<Box<dyn Future<Output = Result<(), JoinExhausted>> + Send>> {
        let gossip = Arc::clone(&self.gossip);
        let (settings, clock, rng) =
            (self.config.join.clone(), self.clock.clone(), self.rng.clone());
        Box::pin(async move {
            join::run(Arc::clone(&gossip), settings.clone(), clock.clone(), rng.clone()).await?;
            match join::keep(gossip, settings, clock, rng).await {}
        })
    }

    /// Returns the agent's access to the servers, for protocol adapters.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Keeps the services out of use whose address the machine has lost. Returns their ids and addresses.
    pub fn follow_addresses(&self, machine: MachineAddresses<'_>) -> Vec<(model::Name, IpAddr)> {
        self.local.all().iter().flat_map(|registry| registry.follow_addresses(machine)).collect()
    }

    /// Returns the DNS server, for queries that do not arrive at one of its sockets.
    pub fn dns(&self) -> &dns::DirectDns {
        &self.direct_dns
    }

    /// Returns what performs TLS handshakes with the newest certificate of HTTPS.
    pub fn tls(&self) -> HttpsAcceptor {
        let settings = self.reloadable.subscribe();
        HttpsAcceptor::new(
            move || settings.borrow().https.clone(),
            self.config.tls.handshake_timeout,
        )
    }

    /// Follows the requests for maintenance mode that the catalog has, which would go with the node when it
    /// leaves.
    pub fn prepare_leave(&self) -> BoxFuture<'_, ()> {
        self.local.of_default().begin_stop();
        Box::pin(async {
            let registries = self.local.all();
            let following = join_all(registries.iter().map(|it| it.follow_requests_now()));
            _ = tokio::time::timeout(LAST_REQUESTS_MAX, following).await;
        })
    }

    /// Stops writing to the catalog. Called when this node leaves the cluster, because the leader
    /// then removes the node from the catalog.
    pub fn retire(&self) {
        // A restart with SIGTERM leaves too, unless the settings prevent that.
        self.local.all().iter().for_each(|registry| registry.keep_statuses());
        self.local.of_default().retire();
        self.template_pause.send_replace(true);
    }

    /// Prepares for a restart of this process, during which the services of this node continue to
    /// run. Returns when the process may stop.
    pub async fn prepare_restart(&self) {
        self.local.of_default().begin_stop();
        self.local.all().iter().for_each(|registry| registry.keep_statuses());
        self.gossip.announce_restart().await;
    }

    /// Applies new settings. If this fails, the old settings remain in effect.
    pub async fn reload(&self, mut new: ReloadableSettings) -> Result<(), LocalError> {
        self.local.reload(&new).await?;
        new.keep_certificate(&self.reloadable.borrow());
        self.tokens.configure(new.tokens.clone());
        self.http_connections.set_per_address_max(new.http_max_conns_per_client);
        self.servers.set(new.rpc_limits);
        self.cluster.traffic.set_node_labels(&new.node_meta);
        self.dns.send_replace(Arc::new(new.dns.clone()));
        self.protection_threshold.send_replace(new.protection_threshold);
        self.gossip.set_timing(new.gossip_lan);
        self.gossip.set_wan_timing(new.gossip_wan);
        if !self.config.server {
            self.gossip.set_remembered(new.advertise_reconnect_timeout);
        }
        self.reloadable.send_replace(Arc::new(new));
        Ok(())
    }
}
