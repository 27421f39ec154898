//! Interfaces for the simulator in `tests/sim` (feature `sim`). They run a whole server (Raft,
//! endpoint and the leader's tasks) on a simulated network, disk, gossip, clock and random source,
//! in the caller's runtime. A process built with this feature refuses to serve outside of a simulation.

mod hosted;

use std::future::Future;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use model::NodeId;
use model::backend::Backend;
use model::gossip::members::Membership;
use net::Handler;
use openraft::storage::RaftLogReader as _;
use openraft::{EntryPayload, ServerState};
use rt::{Clock, Rng, Tasks};
use state::{State, WatchRegistry};

use crate::config::Config;
use crate::consensus::Consensus as _;
use crate::raft::Raft;
use crate::raft::sim::{LogId, RaftMetrics, look};
use crate::start::{ServerComponents, StartError, assemble, raft_config};

pub use crate::flood_join::FloodJoin;
pub use crate::raft::sim::{
    FileSystem, RaftTransport, ReadableFile, SimDisk, SimStorage, WitnessHook, WritableFile, step,
};
pub use rt::host::SimHost;

/// The simulated environment of a server.
pub struct SimComponents {
    /// The network.
    pub transport: Arc<dyn RaftTransport>,
    /// The disk.
    pub disk: SimDisk,
    /// Called when storage fails. In production, the process would end at this point.
    pub on_fault: Arc<dyn Fn(&str) + Send + Sync>,
    /// Gossip.
    pub gossip: Arc<dyn Membership>,
    /// The simulated process of the server.
    pub host: Arc<SimHost>,
    /// The clock.
    pub clock: Clock,
    /// The random source.
    pub rng: Rng,
    /// Identifies this run of the server. Must be different at each start.
    pub boot_id: NodeId,
}

/// A running server.
pub struct SimServer {
    /// Serves the requests of the agent in the server's own process.
    pub backend: Arc<dyn Backend>,
    /// Serves requests from the network.
    pub handler: Arc<dyn Handler>,
    raft: Arc<Raft>,
}

/// Starts a server. Stopping `tasks` also stops everything that this function has started. `tasks`
/// must belong to the same simulated process as the server.
pub async fn start(
    config: Config,
    components: SimComponents,
    tasks: &Tasks,
) -> Result<SimServer, StartError> {
    let host = Arc::clone(&components.host);
    let started = host.run(start_here(config, components, tasks)).await?;
    let SimServer { backend, handler, raft } = started;
    Ok(SimServer {
        backend: Arc::new(hosted::HostedService { host: Arc::clone(&host), inner: backend }),
        handler: Arc::new(hosted::HostedService { host, inner: handler }),
        raft,
    })
}

async fn start_here(
    config: Config,
    components: SimComponents,
    tasks: &Tasks,
) -> Result<SimServer, StartError> {
    let SimComponents { transport, disk, on_fault, gossip, host: _, clock, rng, boot_id } =
        components;
    let config = Arc::new(config);
    let storage = SimStorage { disk, on_fault };
    let raft = storage
        .start_raft(raft_config(&config, boot_id), Arc::clone(&transport), clock.clone(), tasks)
        .await?;
    let components = ServerComponents {
        config,
        consensus: Arc::clone(&raft) as _,
        raft: raft.handler(),
        gossip,
        prober: None,
        transport,
        clock,
        rng,
    };
    let (backend, handler) = assemble(components, boot_id, tasks);
    Ok(SimServer { backend: Arc::new(backend), handler: Arc::new(handler), raft })
}

/// Term and index of a log entry.
pub type LogPosition = (u64, u64);

/// The Raft state of a server at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    /// The stored vote: term, candidate, and whether a quorum has voted for this candidate.
    pub vote: Option<(u64, NodeId, bool)>,
    /// Whether the server leads in its current term.
    pub leads: bool,
    /// The current term of openraft's core.
    pub term: u64,
    /// Last entry of the log.
    pub last: Option<LogPosition>,
    /// Last entry known to be committed.
    pub committed: Option<LogPosition>,
    /// Last entry applied.
    pub applied: Option<LogPosition>,
    /// Last entry that the newest snapshot covers.
    pub snapshot: Option<LogPosition>,
    /// Last entry purged from the log.
    pub purged: Option<LogPosition>,
    /// The sets of voters. There is one set, or two while the voters change.
    pub voters: Vec<Vec<NodeId>>,
}

/// A log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedEntry {
    /// Term and index.
    pub at: LogPosition,
    /// The encoded [`model::command::EnvelopeV1`]. `None` for Raft's own entries.
    pub command: Option<Bytes>,
    /// The configuration, if the entry contains one.
    pub configuration: Option<String>,
}

fn at(id: Option<LogId>) -> Option<LogPosition> {
    id.map(|id| (id.leader_id.term, id.index))
}

impl SimServer {
    /// Returns the current Raft state.
    pub fn look(&self) -> RaftStatus {
        let node = &self.raft.0;
        let seen = |metrics: &RaftMetrics| {
            let leads = metrics.state == ServerState::Leader;
            (
                leads,
                metrics.current_term,
                metrics.local_committed,
                Arc::clone(&metrics.membership_config),
            )
        };
        let (leads, term, committed, configuration) = look(&node.core, seen);
        let bounds = node.log.bounds();
        let vote = node
            .log
            .vote()
            .map(|vote| (vote.leader_id.term, vote.leader_id.voted_for.0, vote.committed));
        RaftStatus {
            vote,
            leads,
            term,
            last: at(bounds.last_log_id),
            committed: at(committed.max(node.log.committed())),
            applied: at(node.published.applied()),
            snapshot: at(node
                .inbound
                .snapshots
                .current()
                .and_then(|stored| stored.meta.last_log_id)),
            purged: at(bounds.last_purged_log_id),
            voters: configuration
                .get_joint_config()
                .iter()
                .map(|voters| voters.iter().map(|id| id.0).collect())
                .collect(),
        }
    }

    /// Returns entries of the log.
    pub async fn entries(&self, range: Range<u64>) -> Result<Vec<LoggedEntry>, io::Error> {
        let mut reader = self.raft.0.log.reader();
        let entries = reader.try_get_log_entries(range).await?;
        Ok(entries
            .into_iter()
            .map(|entry| {
                let (command, configuration) = match &entry.payload {
                    EntryPayload::Blank => (None, None),
                    EntryPayload::Normal(payload) => (Some(payload.0.clone()), None),
                    EntryPayload::Membership(membership) => (None, Some(membership.to_string())),
                };
                LoggedEntry {
                    at: (entry.log_id.leader_id.term, entry.log_id.index),
                    command,
                    configuration,
                }
            })
            .collect())
    }

    /// Returns the published state.
    pub fn state(&self) -> Arc<State> {
        self.raft.state()
    }

    /// Returns the registry of blocking queries.
    pub fn registry(&self) -> Arc<WatchRegistry> {
        Arc::clone(self.raft.registry())
    }

    /// Returns whether the server has caught up with the log.
    pub fn ready(&self) -> bool {
        self.raft.ready()
    }

    /// Triggers a snapshot.
    pub async fn snapshot(&self) {
        let _ = self.raft.0.core.trigger().snapshot().await;
    }

    /// Purges everything that the newest snapshot covers.
    pub async fn purge(&self) {
        let snapshot = self.look().snapshot;
        if let Some((_, index)) = snapshot {
            let _ = self.raft.0.core.trigger().purge_log(index).await;
        }
    }

    /// Stops the tasks that remain after a crash. The server's disk and network are already gone.
    pub async fn stop_remaining_tasks(&self) {
        self.raft.shutdown().await;
    }
}

/// Runs the main future of a simulation on a runtime of its own, with one thread and paused time.
/// All random choices of openraft derive from `seed`.
///
/// # Panics
/// If the runtime cannot be created.
pub fn run<T>(seed: u64, main: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // Tokio's watch channels wake their receivers in a random order. With this seed, the order is
    // reproducible.
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = builder
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime that only has a timer needs no resources of the system");
    // `scoped` is polled only once, and this single poll runs the whole simulation. All tasks
    // therefore have access to the seed, no matter how they are spawned.
    let scoped = crate::raft::sim::Runtime::scope(seed, async { runtime.block_on(main) });
    scoped.now_or_never().expect("`block_on` returns when the future is complete")
}
