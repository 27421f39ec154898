//! Starts Raft: opens the storage, then starts openraft's core and the tasks around it.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use model::command::{STATE_VERSION, STATE_VERSION_MIN};
use net::Pool;
use rt::{Clock, Tasks};
use tokio::sync::Semaphore;

use super::encoding::VotePermissionV1;
use super::fault::{StartError, StorageFaultHandler};
use super::lineage::{LineageGuard, LineageSurvey, StampingTransport};
use super::membership::lease::{AnnouncedCommit, LastHandoverTerm};
use super::membership::peer_stats::{PeerStatsCollector, VersionGate};
use super::membership::readmission::VotePermissionTask;
use super::membership::{leadership, stall, timer};
use super::metrics::RaftMetricsWatch;
use super::repair::replica_check::ReplicaCheck;
use super::repair::{recovery, restore};
use super::replication::catch_up::CatchUpTracker;
use super::replication::inbound::{LeaderContact, RaftRequestHandler};
use super::replication::lag::FollowerLag;
use super::replication::link_check::LinkCheck;
use super::replication::network::{RaftLinks, ServerAddresses};
use super::replication::pacing::LeaderProgress;
use super::replication::pauses::MessagePauses;
use super::replication::proposer::{Proposer, StampingContext};
use super::replication::transport::RaftTransport;
use super::replication::{connections, snapshot_receiver};
use super::runtime::RaftRuntime;
use super::storage::disk_space::DiskSpace;
use super::storage::erasure::{ErasureTurn, LogEraser};
use super::storage::log::{LogHandle, LogLocation, LogStore, ThreadMode};
use super::storage::machine::{PublishedState, StateMachine};
use super::storage::maintenance;
use super::storage::open::{OpenedStorage, open_storage};
use super::storage::snapshot::SnapshotStore;
use super::timing::RaftTiming;
use super::types::RaftId;
use super::{Core, Node, Raft, RaftConfig, RaftEnvironment};
use crate::consensus::{Leadership, PeerStats};
use crate::watched::{ValueReceiver, ValueSender};

impl Raft {
    /// Opens the log and the newest snapshot, replays committed entries and starts openraft.
    pub async fn start(
        config: RaftConfig,
        pool: Pool,
        clock: Clock,
        tasks: &Tasks,
    ) -> Result<Arc<Raft>, StartError> {
        let disk = config.data_dir.clone().map_or(LogLocation::Memory, LogLocation::Directory);
        let parts = RaftEnvironment {
            transport: Arc::new(pool),
            disk,
            stepping: ThreadMode::Threads,
            on_fault: StorageFaultHandler::fatal(),
        };
        Self::assemble(config, parts, clock, tasks).await
    }

    /// Like [`Self::start`], but with a given disk, network and other parts, which tests and
    /// simulations replace.
    pub(crate) async fn assemble(
        config: RaftConfig,
        parts: RaftEnvironment,
        clock: Clock,
        tasks: &Tasks,
    ) -> Result<Arc<Raft>, StartError> {
        let RaftEnvironment { transport, disk, stepping, on_fault } = parts;
        let timing = RaftTiming::new(config.multiplier)?;
        let tasks = tasks.child();
        let mut context =
            StartContext { config, timing, transport, stepping, on_fault, clock, tasks };

        let opened = context.open_storage(disk).await?;
        let OpenedStorage { mut store, log, snapshots, machine, published } = opened;
        context.transport = Arc::new(StampingTransport {
            inner: context.transport,
            log: log.clone(),
            published: Arc::clone(&published),
        });
        let ready_at = log.bounds().last_log_id;
        let began_empty = log.vote().is_none() && ready_at.is_none();
        let runtime = context.start_thread()?;
        let (addresses, announced) = (ServerAddresses::default(), AnnouncedCommit::default());
        let lag = FollowerLag::default();
        let read_index = ValueSender::default();
        let progress = LeaderProgress {
            appended: log.watch_appended(),
            committed: log.committed_index(),
            read_index: read_index.watch(),
        };
        let network = context.network(&addresses, &announced, &lag, progress);
        store.on_vote_saved = Some(network.pauses.on_vote_saved(log.delays()));

        let may_campaign = log.campaigns();
        let core = context
            .start_core(network.clone(), store, machine, may_campaign, runtime.as_ref())
            .await?;
        await_configuration(&core, &log).await?;
        let inbound = context
            .start_inbound(core.clone(), log, snapshots, published, runtime, &network)
            .await?;
        let publish: ValueSender<Arc<PeerStats>> = ValueSender::default();
        let peer_stats = publish.watch();
        let proposer = context.start_proposer(&inbound, peer_stats.clone());
        let first_version = ValueSender::new(STATE_VERSION_MIN);
        let collector = PeerStatsCollector {
            inbound: inbound.clone(),
            transport: Arc::clone(&context.transport),
            proposer: proposer.clone(),
            publish,
            first_version: first_version.watch(),
            boot_id: context.config.boot_id,
        };
        let leadership =
            context.start_tasks(&inbound, collector, peer_stats.clone(), addresses.clone(), lag);

        let StartContext { config, timing, transport, tasks, .. } = context;
        Ok(Arc::new(Raft(Arc::new(Node {
            metrics: RaftMetricsWatch::of(&core),
            core,
            config,
            timing,
            published: Arc::clone(&inbound.published),
            proposer,
            log: inbound.log.clone(),
            inbound,
            transport,
            peer_stats,
            leadership,
            addresses,
            began_empty,
            ready_at,
            handed_over: LastHandoverTerm::default(),
            announced,
            read_index,
            first_version,
            changes: Semaphore::new(1),
            restores: Arc::new(Semaphore::new(1)),
            archives: Arc::new(Semaphore::new(restore::ARCHIVES_MAX)),
            tasks,
        }))))
    }
}

/// Everything that the steps of the start depend on.
struct StartContext {
    config: RaftConfig,
    timing: RaftTiming,
    transport: Arc<dyn RaftTransport>,
    stepping: ThreadMode,
    on_fault: StorageFaultHandler,
    clock: Clock,
    tasks: Tasks,
}

impl StartContext {
    /// Opens the storage. Applies `peers.json` if there is one.
    async fn open_storage(&self, disk: LogLocation) -> Result<OpenedStorage, StartError> {
        let data_dir = self.config.data_dir.as_deref();
        let peers_file = recovery::read(data_dir, self.stepping).await?;
        let open = {
            let (owner, stepping) = (self.config.node_id, self.stepping);
            let (on_fault, tasks) = (self.on_fault.clone(), self.tasks.clone());
            let data_dir = self.config.data_dir.clone();
            move || open_storage(disk, data_dir.as_deref(), owner, stepping, on_fault, &tasks)
        };
        // Opening the storage reads the whole log and the newest snapshot. This keeps a processor
        // busy, so do it on a separate thread.
        let mut opened = match self.stepping {
            ThreadMode::Inline => open(),
            ThreadMode::Threads => tokio::task::spawn_blocking(open).await.map_err(failed)?,
        }?;
        if let Some(file) = peers_file {
            recovery::apply(file, &mut opened, &self.config, self.clock.wall_ms(), self.stepping)
                .await?;
        }
        recovery::write_info(data_dir, self.stepping).await?;
        Ok(opened)
    }

    /// Starts Raft's own thread. Returns `None` in simulations and tests that run everything on the
    /// caller's runtime.
    fn start_thread(&self) -> Result<Option<RaftRuntime>, StartError> {
        match self.stepping {
            ThreadMode::Inline => Ok(None),
            ThreadMode::Threads => {
                let runtime = RaftRuntime::open().map_err(failed)?;
                self.transport.run_raft_on(runtime.handle());
                Ok(Some(runtime))
            }
        }
    }

    fn network(
        &self,
        addresses: &ServerAddresses,
        announced: &AnnouncedCommit,
        lag: &FollowerLag,
        progress: LeaderProgress,
    ) -> RaftLinks {
        RaftLinks {
            transport: Arc::clone(&self.transport),
            stepping: self.stepping,
            addresses: addresses.clone(),
            announced: announced.clone(),
            lag: lag.clone(),
            progress,
            pauses: MessagePauses::default(),
            timing: self.timing,
        }
    }

    /// Starts openraft's core.
    async fn start_core(
        &self,
        network: RaftLinks,
        store: LogStore,
        machine: StateMachine,
        may_campaign: bool,
        runtime: Option<&RaftRuntime>,
    ) -> Result<Core, StartError> {
        let mut settings = self.timing.config()?;
        settings.enable_elect = may_campaign;
        let id = RaftId(self.config.node_id);
        let core = Core::new(id, Arc::new(settings), network, store, machine);
        let core = match runtime {
            Some(runtime) => {
                let stopped = || StartError::Raft("the server was stopped meanwhile".to_owned());
                runtime.run(&self.tasks, core).await.ok_or_else(stopped)?
            }
            None => core.await,
        };
        core.map_err(failed)
    }

    /// Creates the handler for requests from other servers, and starts the tasks that belong to it.
    async fn start_inbound(
        &self,
        core: Core,
        log: LogHandle,
        snapshots: SnapshotStore,
        published: Arc<PublishedState>,
        runtime: Option<RaftRuntime>,
        network: &RaftLinks,
    ) -> Result<RaftRequestHandler, StartError> {
        let (config, tasks) = (&self.config, &self.tasks);
        let disk_space = DiskSpace::watch(config.data_dir.as_deref(), config.disk_reserve, tasks);
        let sweep = snapshot_receiver::sweep(snapshots.clone(), self.stepping);
        tasks.spawn_until_stop("raft snapshot sweep", sweep);
        let inbound = RaftRequestHandler {
            us: config.node_id,
            name: config.node_name.clone(),
            lineage: LineageGuard::new(config.node_id, log.clone(), self.clock.clone()),
            raft: core,
            log,
            snapshots,
            published,
            on_fault: self.on_fault.clone(),
            contact: LeaderContact::new(self.clock.clone()),
            catch_up: CatchUpTracker::default(),
            pauses: network.pauses.clone(),
            links: LinkCheck::new(network),
            clock: self.clock.clone(),
            stepping: self.stepping,
            disk_space,
            erasure_turn: ErasureTurn::default(),
            state_version: STATE_VERSION,
            refusal_logged: Arc::default(),
            snapshots_received: Arc::new(AtomicU64::new(0)),
            runtime,
        };
        if config.id_is_new {
            inbound.begin(VotePermissionV1::New).await.map_err(failed)?;
        }
        Ok(inbound)
    }

    /// Starts the task that proposes commands, on Raft's thread.
    fn start_proposer(
        &self,
        inbound: &RaftRequestHandler,
        peer_stats: ValueReceiver<Arc<PeerStats>>,
    ) -> Proposer {
        let stamping = StampingContext {
            raft: inbound.raft.clone(),
            published: Arc::clone(&inbound.published),
            clock: self.clock.clone(),
            timing: self.timing,
            write_timeout: self.config.write_timeout,
            delays: inbound.log.delays(),
        };
        let gate =
            VersionGate::new(inbound.raft.clone(), Arc::clone(&inbound.published), peer_stats);
        let _own_thread = inbound.enter_runtime();
        Proposer::start(stamping, gate, inbound.disk_space.clone(), &self.tasks)
    }

    /// Starts all other tasks. Returns the current leader as a watched value, which one of these
    /// tasks updates.
    fn start_tasks(
        &self,
        inbound: &RaftRequestHandler,
        collector: PeerStatsCollector,
        peer_stats: ValueReceiver<Arc<PeerStats>>,
        addresses: ServerAddresses,
        lag: FollowerLag,
    ) -> ValueReceiver<Leadership> {
        let (core, transport, tasks) = (&inbound.raft, &self.transport, &self.tasks);
        tasks.spawn_until_stop("raft wakes", Arc::clone(&inbound.published).wake());
        // openraft updates its metrics with each heartbeat, even when idle. The tasks that watch the
        // metrics run on Raft's own thread, so that the process's other threads can sleep.
        let own_thread = inbound.enter_runtime();
        tasks.spawn_until_stop("raft peer stats", collector.run());
        let readmission = VotePermissionTask {
            core: core.clone(),
            transport: Arc::clone(transport),
            published: Arc::clone(&inbound.published),
            timing: self.timing,
        };
        tasks.spawn_until_stop("raft readmission", readmission.run(peer_stats));
        let connections = connections::keep(core.clone(), Arc::clone(transport));
        tasks.spawn_until_stop("raft connections", connections);
        tasks.spawn_until_stop("raft timer", timer::run(inbound.clone(), self.timing));
        tasks.spawn_until_stop("raft stalls", stall::watch(inbound.clone()));
        let leadership = leadership::start(inbound, self.timing, addresses.clone(), tasks);
        maintenance::start(inbound, &self.config, lag.clone(), tasks);
        let eraser = LogEraser { inbound: inbound.clone(), transport: Arc::clone(transport), lag };
        tasks.spawn_until_stop("raft erasures", eraser.run());
        drop(own_thread);
        let saving = inbound.log.clone().save_committed_when_idle();
        tasks.spawn_until_stop("raft committed index", saving);
        let check = ReplicaCheck { inbound: inbound.clone(), transport: Arc::clone(transport) };
        tasks.spawn_until_stop("raft replica check", check.run());
        let survey =
            LineageSurvey { inbound: inbound.clone(), transport: Arc::clone(transport), addresses };
        tasks.spawn_until_stop("raft history survey", survey.run());
        leadership
    }
}

fn failed(cause: impl Display) -> StartError {
    StartError::Raft(cause.to_string())
}

/// Waits until the metrics have the stored configuration, which they lack until the core's task has run. A
/// server that saw no other servers there would not wait for their leader, and would answer from its old data.
async fn await_configuration(core: &Core, log: &LogHandle) -> Result<(), StartError> {
    let mut is_full = log.watch_full();
    tokio::select! {
        biased;
        asked = core.with_raft_state(|_| ()) => asked.map_err(failed),
        // The core may now wait for its vote to be stored, and the server must start all the same.
        _ = is_full.until(|is_full| *is_full) => Ok(()),
    }
}
