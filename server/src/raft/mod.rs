//! Runs Raft with openraft and implements [`Consensus`](crate::consensus::Consensus) on top of it.
//!
//! This folder stores the log in redb, takes snapshots and sends messages to the other servers. It
//! does not interpret commands (crate `state`), check permissions (module `endpoint`) or perform
//! the leader's duties (module `leader`). The README of this folder describes the file formats.
//!
//! | module | purpose |
//! |---|---|
//! | `types`, `encoding` | openraft's type parameters; our versions of them for disk and wire |
//! | `start` | starts Raft, step by step |
//! | `consensus` | implements the interface to the rest of the server |
//! | `lineage/` | keeps servers with the logs of different clusters or recoveries apart |
//! | `metrics` | reads openraft's metrics without holding their lock |
//! | `runtime` | the thread reserved for Raft, and a second one during long work |
//! | `sim/` | the runtime and the threads in a simulation (feature `sim`) |
//! | `timing` | timeouts (no I/O) |
//!
//! `storage`:
//!
//! | module | purpose |
//! |---|---|
//! | `open` | opens log, snapshots and state machine |
//! | `log/` | the log store: entries in memory, a writer thread, a file that reveals lost commits |
//! | `snapshot/` | the snapshot format and the directory of snapshots |
//! | `machine` | applies commands, publishes the new state, returns the outcomes |
//! | `long_commands` | estimates which commands take long to apply (no I/O) |
//! | `wakes` | wakes the blocking queries that a change concerns |
//! | `checkpoint` | hashes of the state at certain log entries, and their comparison |
//! | `policy` | when to take snapshots and to purge the log (no I/O) |
//! | `maintenance` | takes snapshots, purges the log, watches openraft's core |
//! | `erasure` | removes erased values from the log and the snapshots |
//! | `disk_space` | rejects writes before the disk is full |
//!
//! `replication`:
//!
//! | module | purpose |
//! |---|---|
//! | `proposer` | limits the bytes in flight and adds the leader's time stamps |
//! | `transport`, `network`, `inbound` | outgoing and incoming messages |
//! | `appends` | streams entries to one follower |
//! | `pacing` | sends fewer messages to followers while the cluster is busy |
//! | `lag` | decides how long the leader's log waits for followers that lag |
//! | `catch_up`, `data_age` | how far this server is behind the leader, after its start and later |
//! | `pauses` | holds back elections and heartbeats |
//! | `link_check` | tests whether large messages reach the other voters |
//! | `connections` | keeps connections to the other servers open |
//! | `snapshot_receiver` | receives a snapshot from another server |
//!
//! `membership` (the module itself changes the Raft configuration):
//!
//! | module | purpose |
//! |---|---|
//! | `leadership`, `leadership_transfer` | reports the leader; transfers leadership |
//! | `lease` | answers default reads without asking Raft's core |
//! | `timer` | switches openraft's heartbeats and elections on and off |
//! | `stall` | makes a leader give way if its heartbeats pass, but its entries do not |
//! | `peer_stats` | collects the servers' reports; finds the commands that all of them support |
//! | `remaining_voters` | checks that a majority remains before a voter is removed |
//! | `readmission` | decides when a server that started with an empty log may vote |
//!
//! `repair`:
//!
//! | module | purpose |
//! |---|---|
//! | `recovery` | `peers.json`: recovers a cluster that has lost its majority |
//! | `replica_check` | compares the replicas' states; a server that differs stops |
//! | `restore` | creates and restores snapshot archives |
//! | `upload_pace` | gives up the upload of an archive that hangs or trickles |
//! | `reset` | moves a damaged log aside so that the server can rejoin as a new one |

mod consensus;
mod encoding;
mod errors;
mod fault;
mod lineage;
mod membership;
mod metrics;
mod repair;
mod replication;
mod runtime;
#[cfg(feature = "sim")]
pub(crate) mod sim;
mod start;
mod storage;
mod timing;
mod types;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::{Name, NodeId};
use rt::Tasks;
use tokio::sync::Semaphore;

pub use self::fault::StartError;
use self::fault::StorageFaultHandler;
use self::membership::lease::{AnnouncedCommit, LastHandoverTerm};
use self::metrics::RaftMetricsWatch;
pub use self::repair::reset::{ResetError, ResetReport, reset, retired};
use self::replication::inbound::RaftRequestHandler;
use self::replication::network::ServerAddresses;
use self::replication::proposer::Proposer;
pub(crate) use self::replication::transport::RaftTransport;
pub(crate) use self::storage::disk_space::free_bytes;
use self::storage::log::{LogHandle, LogLocation, ThreadMode};
use self::storage::machine::{PublishedState, StateMachine};
pub(crate) use self::storage::policy::LAG_BYTES_MAX;
pub use self::storage::snapshot::archive;
use self::timing::RaftTiming;
use self::types::{LogId, RaftId, TypeConfig};
use crate::consensus::{Leadership, PeerStats};
use crate::watched::{ValueReceiver, ValueSender};

type Core = openraft::Raft<TypeConfig, StateMachine>;

/// Settings of the Raft module.
#[derive(Debug, Clone)]
pub struct RaftConfig {
    /// Identity of this server.
    pub node_id: NodeId,
    /// Whether the node id was generated at this start. If so, no other server can have relied on
    /// this server's votes yet.
    pub id_is_new: bool,
    /// Random id of this run of the process. It makes the lineage id of a new cluster unique.
    pub boot_id: NodeId,
    /// Name of this server's node.
    pub node_name: Name,
    /// Address at which other servers reach this one.
    pub advertise: SocketAddr,
    /// Data directory. `None` keeps all data in memory.
    pub data_dir: Option<PathBuf>,
    /// Multiplies all timeouts; 1 to 10.
    pub multiplier: u32,
    /// How long a client waits for the result of its write.
    pub write_timeout: Duration,
    /// Number of log entries after which a snapshot is taken.
    pub snapshot_threshold: rt::Tunable,
    /// Number of log entries that are kept although a snapshot covers them. Followers that lag need
    /// these entries.
    pub trailing_logs: rt::Tunable,
    /// Maximum bytes of log that the leader keeps for followers that lag, in addition to twice the
    /// size of a snapshot. A follower that needs older entries gets a snapshot.
    pub lag_bytes_max: rt::Tunable,
    /// Bytes to keep free on the disk; 0 disables the check.
    pub disk_reserve: u64,
}

/// The parts of Raft's environment that a simulation or a test replaces.
pub(crate) struct RaftEnvironment {
    pub(crate) transport: Arc<dyn RaftTransport>,
    pub(crate) disk: LogLocation,
    pub(crate) stepping: ThreadMode,
    pub(crate) on_fault: StorageFaultHandler,
}

/// The Raft instance of this server.
pub struct Raft(pub(crate) Arc<Node>);

/// The content of [`Raft`]. It is shared, because some futures outlive the borrow of [`Raft`].
pub(crate) struct Node {
    pub(crate) core: Core,
    config: RaftConfig,
    timing: RaftTiming,
    pub(crate) published: Arc<PublishedState>,
    proposer: Proposer,
    pub(crate) log: LogHandle,
    pub(crate) inbound: RaftRequestHandler,
    transport: Arc<dyn RaftTransport>,
    peer_stats: ValueReceiver<Arc<PeerStats>>,
    /// openraft's metrics. Kept in this struct because every read needs them.
    metrics: RaftMetricsWatch,
    leadership: ValueReceiver<Leadership>,
    addresses: ServerAddresses,
    /// Whether log and vote were empty when this server started. Recorded here, because openraft's
    /// metrics do not contain this right after the start.
    began_empty: bool,
    /// The last entry that the log had at start. This server is ready once it has applied an entry
    /// with this log id or a higher one.
    ///
    /// The entry may never have been committed. In that case a later leader has replaced it by an
    /// entry with a higher term, which also has a higher log id.
    ready_at: Option<LogId>,
    handed_over: LastHandoverTerm,
    announced: AnnouncedCommit,
    /// The last read index that this server has determined as the leader.
    read_index: ValueSender<u64>,
    /// See `PeerStatsCollector::first_version`.
    first_version: ValueSender<u32>,
    /// Permits one change of the Raft configuration at a time.
    changes: Semaphore,
    /// Permits one restore of an archive at a time.
    restores: Arc<Semaphore>,
    /// At most [`repair::restore::ARCHIVES_MAX`] archives are created at the same time.
    archives: Arc<Semaphore>,
    tasks: Tasks,
}

impl Raft {
    /// Returns the handler for other servers' requests on the channels RaftControl, RaftLog and
    /// Snapshot.
    pub fn handler(self: &Arc<Self>) -> Arc<dyn net::Handler> {
        Arc::new(self.0.inbound.clone())
    }

    /// Sets the addresses at which gossip sees live servers.
    pub(crate) fn see_servers(&self, servers: impl Iterator<Item = (NodeId, SocketAddr)>) {
        if self.0.addresses.see(servers.map(|(id, address)| (RaftId(id), address)).collect()) {
            self.0.inbound.lineage.survey_soon();
        }
    }

    /// Stops Raft and closes the log. Transfer leadership before calling this.
    pub async fn shutdown(&self) {
        let node = &self.0;
        node.tasks.stop();
        let closing = async {
            // This ends openraft's tasks. Only then can the log be closed.
            let _ = node.core.shutdown().await;
            node.log.close().await
        };
        let mut is_full = node.log.watch_full();
        let closed = tokio::select! {
            biased;
            closed = closing => closed,
            Ok(_) = is_full.until(|is_full| *is_full) => Err(std::io::ErrorKind::StorageFull.into()),
        };
        if let Err(cause) = closed {
            tracing::warn!(%cause,
                "cannot close the Raft log cleanly; no acknowledged write is lost");
        }
    }
}

impl Node {
    /// Returns the timeouts for the present speed of the disk.
    fn timing_now(&self) -> RaftTiming {
        self.timing.with_flush_time(self.log.delays().flush_time())
    }

    /// Whether openraft has no configuration, log or vote.
    fn is_uninitialized(&self) -> bool {
        let empty = |metrics: &metrics::RaftMetrics| {
            metrics.last_log_index.is_none()
                && metrics.current_term == 0
                && metrics.membership_config.nodes().next().is_none()
        };
        self.began_empty && metrics::look(&self.core, empty)
    }
}

/// Parses the bytes as a log record twice: first as they are, then with a corrected checksum. The
/// second attempt lets the fuzzer reach the code that runs after the checksum was verified.
#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz_log_record(bytes: &[u8]) {
    storage::log::fuzz_record(bytes);
}

/// Opens a journal with these bytes.
#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz_journal(bytes: &[u8]) {
    storage::log::fuzz_journal(bytes);
}
