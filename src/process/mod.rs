//! The running process: starts gossip, server and agent in this order, handles signals and control
//! requests, and stops everything in reverse order.

mod adapters;
mod announce;
mod auto_encrypt;
mod detours;
mod expiry;
mod facts;
mod metrics;
pub(super) mod notify;
mod readiness;
mod reload;
mod signals;

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent::config::Config;
use agent::http::AgentCommand;
use agent::telemetry::{Telemetry, push};
use agent::{Agent, AgentDependencies};
use cluster::acl::TokenStore;
use gossip::join::{self, JoinExhausted};
use gossip::{Gossip, GossipError};
use model::backend::Backend;
use model::gossip::members::Membership;
use model::row::ConfigEntryV1;
use model::{CONSUL_VERSION, MUSTER_VERSION, NodeId};
use rt::{Clock, ConnectionLimit, Rng, Tasks};
use server::{ClientLimits, MasterKeys, TokenSource};
use tls::{CertificateLifetime, RpcTls};
use tokio::sync::{mpsc, watch};

use self::adapters::BoundAdapters;
use self::announce::announce;
use self::auto_encrypt::CertificateRequester;
use self::expiry::report_expiry;
use self::notify::ServiceManager;
use self::readiness::{extend_start, own_token, ready, report_readiness};
use self::reload::LiveSettings;
use self::signals::{AgentSignal, AgentSignals};
use crate::config::reloader::Reloader;
use crate::config::{CertificateNames, ReloadTrigger, Settings, listener_lifetimes};
use crate::log::{LogHandle, LogMonitor};
use crate::watch::runner::Watches;

/// Capacity of the queue of control requests. Each queued request belongs to an HTTP request that
/// waits for the result.
const ORDERS_MAX: usize = 16;

/// Time limit for tasks to stop. After this time, the process ends even if some tasks are still
/// running.
const STOP_MAX: Duration = Duration::from_secs(10);

/// Time limit of a graceful leave after a signal, as in Consul.
const LEAVE_MAX: Duration = Duration::from_secs(15);

/// Returns the version of this program, in the form in which members announce it to each other.
pub(crate) fn build() -> String {
    format!("{CONSUL_VERSION}:{MUSTER_VERSION}")
}

/// Runs the process until a signal or control request ends it. Returns the exit code, or one line
/// that says why it did not start.
pub(crate) fn run(
    settings: Settings,
    rng: Rng,
    log: &LogHandle,
    reloader: &Reloader,
    manager: ServiceManager,
) -> Result<u8, String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        // Look first for tasks in the queue that all threads share. A change may wake thousands of
        // blocking queries, and most of them are in this queue, because the queue of a single
        // thread is short. With this setting, the runtime sends all their responses before it reads
        // the clients' next requests.
        .global_queue_interval(1)
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start threads: {error}"))?;
    let code = runtime.block_on(async {
        let tasks = Tasks::new();
        let ended = serve(settings, &rng, log, reloader, manager, &tasks).await;
        let stopped = tasks.stop_and_wait(STOP_MAX).await;
        if !stopped.unfinished.is_empty() {
            tracing::warn!(unfinished = %stopped.names(),
                "some tasks did not stop in time; exiting without waiting for them");
        }
        ended
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    code
}

async fn serve(
    settings: Settings,
    rng: &Rng,
    log: &LogHandle,
    reloader: &Reloader,
    manager: ServiceManager,
    tasks: &Tasks,
) -> Result<u8, String> {
    let mut signals = AgentSignals::listen()?;
    let manager = Arc::new(manager);
    let (control, orders) = mpsc::channel(ORDERS_MAX);
    // Gossip stops last, because it must still announce that this node leaves.
    let (server_tasks, gossip_tasks) = (Tasks::new(), Tasks::new());
    let started = tokio::select! {
        biased;
        () = signals.abort() => {
            tracing::info!("a signal stopped the agent while it was starting");
            Ok(None)
        }
        never = extend_start(&manager) => match never {},
        started = start(
            settings,
            rng,
            control,
            Arc::clone(&manager),
            tasks,
            &server_tasks,
            &gossip_tasks,
        ) => started.map(Some),
    };
    let ended = match started {
        Ok(Some(running)) => Ok(running.run(orders, &mut signals, log, reloader).await),
        Ok(None) => Ok(1),
        Err(error) => Err(error),
    };
    tasks.stop_and_wait(STOP_MAX).await;
    server_tasks.stop_and_wait(STOP_MAX).await;
    gossip_tasks.stop_and_wait(STOP_MAX).await;
    if let Ok(code) = &ended {
        tracing::info!("Exit code: code={code}");
    }
    ended
}

/// Starts gossip, then the server or the connection to servers, then the agent.
async fn start(
    settings: Settings,
    rng: &Rng,
    control: mpsc::Sender<AgentCommand>,
    manager: Arc<ServiceManager>,
    tasks: &Tasks,
    server_tasks: &Tasks,
    gossip_tasks: &Tasks,
) -> Result<RunningProcess, String> {
    let clock = Clock::system();
    let live = LiveSettings::of(&settings);
    let metrics = self::metrics::install(&clock)?;
    metrics.rename(settings.naming);
    tasks.spawn_until_stop("metrics", Arc::clone(&metrics).run());
    push::start(&metrics, settings.metrics_destinations, &clock, tasks);
    let adapters =
        BoundAdapters::bind(&settings.adapters, settings.adapter_connections_max).await?;
    let mut config = settings.agent;
    let lifetimes = watch::Sender::new(listener_lifetimes(&config.reloadable));
    let expiry = report_expiry(settings.rpc_tls.clone(), lifetimes.subscribe(), clock.clone());
    tasks.spawn_until_stop("certificate expiry", expiry);
    let tokens = tokio::task::block_in_place(|| open_tokens(&config));
    let mut server = settings.server;
    if let Some(server) = &mut server {
        server.acl.tokens = TokenSource(tokens.subscribe());
    }
    let own_token = own_token(&tokens, server.as_ref());
    let build = build();
    let wan = start_wan(&config, &build, &clock, rng, gossip_tasks).await?;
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
    let (rpc_tls, listeners) = (settings.rpc_tls.clone(), lifetimes.subscribe());
    let agent_facts = facts::source(&config, &gossip, rpc_tls, listeners, clock.clone());
    let boot_id = NodeId::from_random(rng.bytes16());
    let mut certificate_pool = None;
    let backend: Arc<dyn Backend> = match server {
        Some(server) => server::start(
            server::Config { tls: settings.rpc_tls, agent_facts: agent_facts.clone(), ..server },
            Arc::clone(&gossip) as Arc<dyn Membership>,
            Some(Arc::new(agent::InstanceProbes::default())),
            clock.clone(),
            rng.clone(),
            boot_id,
            server_tasks,
        )
        .await
        .map_err(|error| one_line(&error))?,
        None => {
            let wanted = settings.auto_encrypt.map(|names| (names, Arc::clone(&tokens)));
            let requests_certificate = wanted.is_some();
            let (backend, pool) = client_backend(
                &config,
                settings.rpc_tls,
                wanted,
                &gossip,
                &clock,
                rng,
                server_tasks,
            );
            certificate_pool = Some(pool).filter(|_| requests_certificate);
            backend
        }
    };
    let outside = AgentDependencies {
        gossip: Arc::clone(&gossip),
        backend: Arc::clone(&backend),
        certificate_pool,
        tokens: Arc::clone(&tokens),
        control,
        metrics: Arc::clone(&metrics),
        log: Arc::new(LogMonitor),
        facts: agent_facts,
        clock: clock.clone(),
        rng: rng.clone(),
    };
    let agent =
        agent::start(config.clone(), outside, tasks).await.map_err(|error| one_line(&error))?;
    let members = Arc::clone(&gossip) as Arc<dyn Membership>;
    let adapter_connections = adapters.start(&config, &agent, members, &clock, rng, tasks)?;
    if let Some(wan) = &wan {
        wan.open();
    }
    if config.dev {
        ready(&config, own_token, backend.as_ref()).await;
    }
    let mut watches = Watches::new(&config, tokens.subscribe(), rng.clone(), tasks)?;
    watches.set(settings.watches);
    // Print no banner if the log is JSON, because a JSON log must not contain other text.
    if !settings.log_json {
        announce(&config, &settings.adapters);
    }
    if manager.listens() {
        let (manager, backend) = (Arc::clone(&manager), Arc::clone(&backend));
        let last_known = agent.last_known();
        tasks.spawn_until_stop("readiness", async move {
            report_readiness(&manager, &tokens, backend.as_ref(), last_known.as_deref()).await;
        });
    }
    Ok(RunningProcess {
        config,
        agent,
        adapter_connections,
        backend,
        gossip,
        wan,
        clock,
        rng: rng.clone(),
        watches: Mutex::new(watches),
        rpc_tls: settings.rpc_tls_sender,
        lifetimes,
        config_entries: settings.config_entries,
        client_limits: settings.client_limits,
        master_keys: settings.master_keys,
        manager,
        metrics,
        live,
    })
}

/// A process that has started.
struct RunningProcess {
    config: Config,
    agent: Agent,
    adapter_connections: ConnectionLimit,
    backend: Arc<dyn Backend>,
    gossip: Arc<Gossip>,
    wan: Option<Arc<Gossip>>,
    clock: Clock,
    rng: Rng,
    watches: Mutex<Watches>,
    rpc_tls: watch::Sender<Arc<RpcTls>>,
    /// Lifetimes of the certificates of HTTPS and DNS.
    lifetimes: watch::Sender<Vec<CertificateLifetime>>,
    config_entries: watch::Sender<Vec<ConfigEntryV1>>,
    /// Limits for the clients of the server. `None` if this node runs no server.
    client_limits: Option<ClientLimits>,
    master_keys: MasterKeys,
    manager: Arc<ServiceManager>,
    metrics: Arc<Telemetry>,
    live: LiveSettings,
}

impl RunningProcess {
    /// Handles control requests and signals until one of them ends the process. Returns the exit
    /// code.
    async fn run(
        &self,
        mut orders: mpsc::Receiver<AgentCommand>,
        signals: &mut AgentSignals,
        log: &LogHandle,
        reloader: &Reloader,
    ) -> u8 {
        let (mut joined, mut joined_wan) = (self.agent.join(), self.join_wan());
        let mut look = reload::looks();
        loop {
            tokio::select! {
                biased;
                // Control requests arrive over HTTP. Without HTTP, only signals can end the
                // process.
                Some(order) = orders.recv() => match order {
                    AgentCommand::Reload(answer) => {
                        let _ = answer.send(self.reload_now(log, reloader, ReloadTrigger::Operator).await);
                    }
                    AgentCommand::Leave(answer) => {
                        tracing::info!("Gracefully shutting down agent...");
                        let left = self.leave(signals).await;
                        let code = u8::from(left.is_err());
                        let _ = answer.send(left);
                        return code;
                    }
                },
                signalled = signals.next() => match signalled {
                    AgentSignal::Hangup => {
                        // Ignore the error, because `reload_now` has logged it.
                        let _ = self.reload_now(log, reloader, ReloadTrigger::Operator).await;
                    }
                    AgentSignal::Interrupt if self.live.skips_leave_on_interrupt() => {
                        tracing::info!("Graceful shutdown disabled. Exiting");
                        self.resign(signals).await;
                        return 1;
                    }
                    AgentSignal::Terminate if !self.live.leaves_on_terminate() => {
                        tracing::info!("Graceful shutdown disabled. Exiting");
                        self.resign(signals).await;
                        return 1;
                    }
                    AgentSignal::Interrupt | AgentSignal::Terminate => {
                        return self.leave_in_time(signals).await;
                    }
                },
                _ = look.tick(), if self.live.reloads_by_itself() => {
                    self.reload_if_changed(log, reloader).await;
                }
                ended = &mut joined => {
                    if let Err(error) = ended {
                        tracing::error!(%error, "cannot join the cluster; exiting");
                        return 1;
                    }
                }
                error = &mut joined_wan => {
                    tracing::error!(%error,
                        "cannot join the servers of other datacenters; exiting");
                    return 1;
                }
            }
        }
    }

    /// Joins the servers of other datacenters as configured. If the connection to them is lost,
    /// joins them again. Returns only if all attempts allowed for the first join have failed.
    fn join_wan(&self) -> Pin<Box<dyn Future<Output = JoinExhausted> + Send>> {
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

    async fn leave_in_time(&self, signals: &mut AgentSignals) -> u8 {
        tracing::info!("Gracefully shutting down agent...");
        match tokio::time::timeout(LEAVE_MAX, self.leave(signals)).await {
            Ok(Ok(())) => {
                tracing::info!("Graceful exit completed");
                0
            }
            Ok(Err(error)) => {
                tracing::error!(%error,
                    "cannot leave the cluster gracefully; exiting, and this node may be shown as \
                     failed");
                1
            }
            Err(_) => {
                tracing::error!(limit = ?LEAVE_MAX,
                    "leaving the cluster took too long; exiting, and this node may be shown as \
                     failed");
                1
            }
        }
    }

    /// Prepares for a restart: this node stays a member of the cluster, and its services stay in
    /// use. A leader gives up leadership, so that the other servers can elect a new one without
    /// waiting for a timeout. Another signal ends the preparation immediately.
    async fn resign(&self, signals: &mut AgentSignals) {
        self.manager.notify("STOPPING=1");
        let prepared = async { tokio::join!(self.backend.resign(), self.agent.prepare_restart()) };
        tokio::select! {
            biased;
            _ = signals.next() => {}
            _ = prepared => {}
        }
    }

    /// Leaves the cluster. Another signal stops the attempt.
    async fn leave(&self, signals: &mut AgentSignals) -> Result<(), String> {
        self.manager.notify("STOPPING=1");
        tokio::select! {
            biased;
            _ = signals.next() => Err("interrupted by another signal".to_owned()),
            left = self.hand_over() => left,
        }
    }

    /// Leaves the Raft configuration if this node is a server, and then the gossip pool. A server
    /// then continues to respond for `leave_drain_time`.
    async fn hand_over(&self) -> Result<(), String> {
        self.agent.retire();
        if let Err(error) = self.backend.leave().await {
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

/// Starts the connection to the servers. If the agent requests a certificate from them,
/// `certificate` has the names for this certificate, and the agent's tokens. Also returns the
/// pool of the connections.
fn client_backend(
    config: &Config,
    rpc_tls: tls::RpcTlsSource,
    certificate: Option<(CertificateNames, Arc<TokenStore>)>,
    gossip: &Arc<Gossip>,
    clock: &Clock,
    rng: &Rng,
    tasks: &Tasks,
) -> (Arc<dyn Backend>, net::Pool) {
    let identity = net::Identity {
        node_id: config.node_id,
        role: net::NodeRole::Client,
        datacenter: config.datacenter.clone(),
        state_version: u32::from(model::wire::VERSION),
    };
    let limits =
        net::Limits { handshake_timeout: config.rpc_handshake_timeout, ..net::Limits::default() };
    let (tls, data_dir) = (rpc_tls.clone(), config.data_dir.clone());
    let restored = certificate.as_ref().and_then(|_| {
        tokio::task::block_in_place(|| auto_encrypt::restore(data_dir.as_deref(), &tls))
    });
    let pool = net::Pool::new(identity, limits, rpc_tls, clock.clone(), rng.clone(), tasks);
    if config.use_peers {
        detours::start(&pool, gossip, rng, tasks);
    }
    let cluster = Arc::clone(gossip) as Arc<dyn Membership>;
    let boot_id = NodeId::from_random(rng.bytes16());
    let (gossip, shared) = (Arc::clone(&cluster), pool.clone());
    let backend = net::Client::start(cluster, pool, boot_id, rng.clone(), clock.clone(), tasks);
    if let Some((names, tokens)) = certificate {
        let requester = CertificateRequester {
            node: config.node_name.as_str().into(),
            names,
            data_dir,
            tokens,
            tls,
            pool: shared.clone(),
            gossip,
            clock: clock.clone(),
            rng: rng.clone(),
        };
        let renewing = requester.run(restored, Arc::clone(&backend) as Arc<dyn Backend>);
        tasks.spawn_until_stop("certificate", renewing);
    }
    (backend, shared)
}

/// Reads the tokens of the agent. Blocks the thread.
fn open_tokens(config: &Config) -> Arc<TokenStore> {
    let folder = config.data_dir.clone().filter(|_| config.acl.persist_tokens);
    Arc::new(TokenStore::open(config.reloadable.tokens.clone(), folder))
}

/// Formats an error and its causes in one line. Leaves out a cause that the text already contains.
fn one_line(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let said = error.to_string();
        if !text.contains(&said) {
            text.push_str(": ");
            text.push_str(&said);
        }
        cause = error.source();
    }
    text
}
