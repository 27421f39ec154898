//! The running process: starts the node, handles signals and control requests, and stops the node.
//! To move to another address, it stops the node and starts it again.

mod address_watch;
mod announce;
mod datacenter;
mod expiry;
mod metrics;
mod moving;
pub(super) mod notify;
mod readiness;
mod reload;
mod runtime;
mod signals;
mod start_report;

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent::http::AgentCommand;
use agent::telemetry::{Telemetry, push};
use model::row::ConfigEntryV1;
use node::{LEAVE_MAX, Node, NodeConfig, NodeTasks, ProcessServices, STOP_MAX};
use rt::{Clock, Rng, Tasks};
use server::{ClientLimits, MasterKeys};
use tls::{CertificateLifetime, RpcTls};
use tokio::sync::{mpsc, watch};

use self::address_watch::AddressWatch;
use self::announce::announce;
use self::expiry::report_expiry;
use self::notify::ServiceManager;
use self::readiness::{own_token, ready};
use self::reload::LiveSettings;
use self::signals::{AgentSignal, AgentSignals};
use self::start_report::{StartReport, extend_start};
use crate::config::reloader::Reloader;
use crate::config::{ReloadTrigger, Settings, listener_lifetimes};
use crate::log::{LogHandle, LogMonitor};
use crate::watch::Watches;

/// Capacity of the queue of control requests. Each queued request belongs to an HTTP request that
/// waits for the result.
const ORDERS_MAX: usize = 16;

/// Runs the process until a signal or control request ends it. Returns the exit code, or one line
/// that says why it did not start.
pub(crate) fn run(
    settings: Settings,
    rng: Rng,
    log: &LogHandle,
    reloader: &Reloader,
    manager: ServiceManager,
) -> Result<u8, String> {
    let runtime = runtime::build().map_err(|error| format!("cannot start threads: {error}"))?;
    let code = runtime.block_on(async {
        let mut process = Process {
            signals: AgentSignals::listen()?,
            metrics: self::metrics::install(&Clock::system())?,
            manager: Arc::new(manager),
            addresses: AddressWatch::default(),
            rng,
            log,
            reloader,
        };
        process.run(settings).await
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    code
}

/// The parts of the process that outlast a move to another address.
struct Process<'a> {
    signals: AgentSignals,
    metrics: Arc<Telemetry>,
    manager: Arc<ServiceManager>,
    addresses: AddressWatch,
    rng: Rng,
    log: &'a LogHandle,
    reloader: &'a Reloader,
}

/// Why the node has stopped.
enum NodeEnd {
    /// The process ends with this code.
    Exit(u8),
    /// The node starts again with these settings, which have other addresses.
    Move(Box<Settings>),
}

impl Process<'_> {
    async fn run(&mut self, mut settings: Settings) -> Result<u8, String> {
        let audit = settings.server.as_ref().and_then(|server| server.audit.clone());
        loop {
            let tasks = Tasks::new();
            tasks.spawn_until_stop("release of memory", crate::allocator::keep_releasing());
            let ended = self.serve(settings, &tasks).await;

            let stopped = tasks.stop_and_wait(STOP_MAX).await;
            if !stopped.unfinished.is_empty() {
                tracing::warn!(unfinished = %stopped.names(),
                    "some tasks did not stop in time; exiting without waiting for them");
            }

            settings = match ended? {
                NodeEnd::Exit(code) => return Ok(code),
                NodeEnd::Move(settings) => *settings,
            };
            if let Some(server) = &mut settings.server {
                server.audit.clone_from(&audit);
            }
        }
    }

    async fn serve(&mut self, settings: Settings, tasks: &Tasks) -> Result<NodeEnd, String> {
        let Self { signals, metrics, manager, addresses, rng, log, reloader } = self;
        addresses.set_used(moving::used_addresses(&settings));

        let (control, orders) = mpsc::channel(ORDERS_MAX);
        let tasks = NodeTasks { agent: tasks.clone(), server: Tasks::new(), gossip: Tasks::new() };
        let starting =
            start(settings, rng, control, Arc::clone(metrics), Arc::clone(manager), &tasks);
        let started = tokio::select! {
            biased;
            () = signals.abort() => {
                tracing::info!("a signal stopped the agent while it was starting");
                Ok(None)
            }
            never = extend_start(manager) => match never {},
            started = starting => started.map(Some),
        };

        let ended = match started {
            Ok(Some(running)) => Ok(running.run(orders, signals, addresses, log, reloader).await),
            Ok(None) => Ok(NodeEnd::Exit(1)),
            Err(error) => Err(error),
        };
        tasks.stop_and_wait().await;
        if let Ok(NodeEnd::Exit(code)) = &ended {
            tracing::info!("Exit code: code={code}");
        }
        ended
    }
}

/// Starts the metrics, then the node, then the watches and the reports to the service manager.
async fn start(
    settings: Settings,
    rng: &Rng,
    control: mpsc::Sender<AgentCommand>,
    metrics: Arc<Telemetry>,
    manager: Arc<ServiceManager>,
    node_tasks: &NodeTasks,
) -> Result<RunningProcess, String> {
    if let Some(dir) = &settings.agent.data_dir {
        rt::block_in_place(|| datacenter::enter(dir, &settings.agent.datacenter))?;
    }

    let (clock, tasks) = (Clock::system(), &node_tasks.agent);
    let live = LiveSettings::of(&settings);
    metrics.rename(settings.naming);
    tasks.spawn_until_stop("metrics", Arc::clone(&metrics).run());
    push::start(&metrics, settings.metrics_destinations, &clock, tasks);
    let lifetimes = watch::Sender::new(listener_lifetimes(&settings.agent.reloadable));
    let expiry = report_expiry(settings.rpc_tls.clone(), lifetimes.subscribe(), clock.clone());
    tasks.spawn_until_stop("certificate expiry", expiry);
    let management = settings.server.as_ref().map(|it| it.acl.initial_management.0.clone());
    let config = NodeConfig {
        agent: settings.agent,
        server: settings.server,
        adapters: settings.adapters.clone(),
        adapter_connections_max: settings.adapter_connections_max,
        rpc_tls: settings.rpc_tls,
        auto_encrypt: settings.auto_encrypt,
    };
    let process = ProcessServices {
        control,
        metrics: Arc::clone(&metrics),
        log: Arc::new(LogMonitor),
        listener_lifetimes: lifetimes.subscribe(),
        clock: clock.clone(),
        rng: rng.clone(),
    };
    let node = Node::start(config, process, node_tasks).await?;
    let (config, tokens) = (&node.config, Arc::clone(&node.tokens));
    if config.dev {
        ready(config, own_token(&tokens, management), node.backend.as_ref()).await;
    }
    let mut watches = Watches::new(config, tokens.subscribe(), rng.clone(), tasks)?;
    watches.set(settings.watches);
    // Print no banner if the log is JSON, because a JSON log must not contain other text.
    if !settings.log_json {
        announce(config, &settings.adapters);
    }
    if manager.listens() {
        let report = StartReport {
            manager: Arc::clone(&manager),
            tokens,
            backend: Arc::clone(&node.backend),
            control: Arc::clone(&node.backend_control),
            is_server: config.server,
        };
        tasks.spawn_until_stop("readiness", report.run());
    }
    Ok(RunningProcess {
        node,
        clock,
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
    node: Node,
    clock: Clock,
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
    /// Runs until the process must end, or the node must move.
    async fn run(
        &self,
        orders: mpsc::Receiver<AgentCommand>,
        signals: &mut AgentSignals,
        addresses: &mut AddressWatch,
        log: &LogHandle,
        reloader: &Reloader,
    ) -> NodeEnd {
        let moving = pin!(self.next_move(addresses, reloader));
        let ended = self.obey(orders, signals, moving, log, reloader).await;

        if let NodeEnd::Move(settings) = &ended {
            let from = self.node.config.advertise;
            tracing::warn!(%from, to = %settings.agent.advertise, "moving to another address");
            self.node.prepare_restart().await;
        }
        ended
    }

    /// Handles control requests and signals until one of them ends the process, or `moving` has settings.
    /// A move never interrupts a reload or a leave.
    async fn obey(
        &self,
        mut orders: mpsc::Receiver<AgentCommand>,
        signals: &mut AgentSignals,
        mut moving: impl Future<Output = Settings> + Unpin,
        log: &LogHandle,
        reloader: &Reloader,
    ) -> NodeEnd {
        let (mut joined, mut joined_wan) = (self.node.agent.join(), self.node.join_wan());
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
                        return NodeEnd::Exit(code);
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
                        return NodeEnd::Exit(1);
                    }
                    AgentSignal::Terminate if !self.live.leaves_on_terminate() => {
                        tracing::info!("Graceful shutdown disabled. Exiting");
                        self.resign(signals).await;
                        return NodeEnd::Exit(1);
                    }
                    AgentSignal::Interrupt | AgentSignal::Terminate => {
                        return NodeEnd::Exit(self.leave_in_time(signals).await);
                    }
                },
                _ = look.tick(), if self.live.reloads_by_itself() => {
                    self.reload_if_changed(log, reloader).await;
                }
                settings = &mut moving => return NodeEnd::Move(Box::new(settings)),
                ended = &mut joined => {
                    if let Err(error) = ended {
                        tracing::error!(%error, "cannot join the cluster; exiting");
                        return NodeEnd::Exit(1);
                    }
                }
                error = &mut joined_wan => {
                    tracing::error!(%error,
                        "cannot join the servers of other datacenters; exiting");
                    return NodeEnd::Exit(1);
                }
            }
        }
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

    /// Prepares for a restart. Another signal ends the preparation immediately.
    async fn resign(&self, signals: &mut AgentSignals) {
        self.manager.notify_stop();
        tokio::select! {
            biased;
            _ = signals.next() => {}
            () = self.node.prepare_restart() => {}
        }
    }

    /// Leaves the cluster. Another signal stops the attempt.
    async fn leave(&self, signals: &mut AgentSignals) -> Result<(), String> {
        self.manager.notify_stop();
        tokio::select! {
            biased;
            _ = signals.next() => Err("interrupted by another signal".to_owned()),
            left = self.node.leave() => left,
        }
    }
}
