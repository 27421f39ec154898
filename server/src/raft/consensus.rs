//! Implements [`Consensus`] for [`Raft`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use model::backend::{BoxFuture, ByteStream};
use model::command::{DataGrowth, Outcome};
use model::rpc::{RaftServer, RpcError};
use model::{LogIndex, Name, NodeId};
use net::LineageId;
use openraft::{LinearizerOption, ReadPolicy, ServerState};
use state::{State, WatchRegistry};

use super::lineage::{LineageStanding, TERMS_STATE_VERSION};
use super::membership::leadership;
use super::storage::machine::PublishedState;
use super::timing::RaftTiming;
use super::types::LogId;
use super::{Core, Node, Raft, errors, metrics};
use crate::consensus::{Consensus, Leadership, LogStart, PeerStats, Proposal, StagedState};
use crate::delays::RecentDelays;
use crate::planted::{Bug, planted};
use crate::tree_captures::TreeCaptures;
use crate::unsaved_data::UnsavedData;
use crate::watched::ValueReceiver;

/// Time that openraft's core gets to respond, in addition to the timeouts that the core itself
/// applies.
const CORE_GRACE: Duration = Duration::from_millis(500);

/// Confirms this server's leadership as `option` requires. Then waits until this server's state
/// includes everything that was committed before the call. Returns the id of the last log entry
/// whose effect the read must see.
pub(super) async fn linearize(
    core: Core,
    option: LinearizerOption,
    timing: RaftTiming,
) -> Result<LogId, RpcError> {
    let option = option.with_wait_timeout(timing.read_timeout());
    let asking = async {
        let linearizer = core.get_read_linearizer(option).await.map_err(errors::of_read)?;
        let last = *linearizer.read_log_id().log_id();
        match linearizer.try_await_ready(&core, Some(timing.read_timeout())).await {
            Ok(Ok(_)) => Ok(last),
            Ok(Err(_)) => Err(RpcError::NotReady),
            Err(fatal) => Err(errors::of_fatal(&fatal)),
        }
    };
    // Do not rely on openraft's own timeouts. They run in openraft's core, which may itself have
    // stopped responding.
    let limit = timing.read_timeout() * 2 + CORE_GRACE;
    tokio::time::timeout(limit, asking).await.unwrap_or(Err(RpcError::NotReady))
}

impl Node {
    /// Fails unless a majority of the voters follows this server now. Returns the entry up to which a read
    /// must see the log.
    pub(super) fn confirm_quorum(&self) -> impl Future<Output = Result<LogId, RpcError>> + use<> {
        // The heartbeats would keep the others from electing a leader with free space.
        if self.log.is_full() {
            return std::future::ready(Err(RpcError::NoLeader)).left_future();
        }
        linearize(self.core.clone(), ReadPolicy::ReadIndex.into(), self.timing_now()).right_future()
    }

    /// Waits for late entries that may take a lock from a marked session. Returns the position that a
    /// consistent read must see, which is at least `committed`.
    ///
    /// A lock-delay counts from the time stamp of such an entry. If reads confirmed the holder while
    /// the commit stalls, its program would run beyond the end of that delay.
    async fn settle_locks(&self, committed: LogIndex) -> Result<LogIndex, RpcError> {
        let last = self.last_position();
        if last <= committed
            || self.proposer.commits_promptly()
            || !self.published.state().has_marked_sessions()
        {
            return Ok(committed);
        }

        wait_applied(Arc::clone(&self.published), last, self.timing_now().read_timeout()).await?;
        Ok(last)
    }

    fn last_position(&self) -> LogIndex {
        LogIndex(metrics::look(&self.core, |metrics| metrics.last_log_index).unwrap_or(0))
    }
}

pub(super) async fn wait_applied(
    published: Arc<PublishedState>,
    index: LogIndex,
    limit: Duration,
) -> Result<(), RpcError> {
    let mut applied = published.watch_applied();
    let reached = applied.until(|id| id.map_or(0, |id| id.index) >= index.0);
    match tokio::time::timeout(limit, reached).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) => Err(RpcError::Leaving),
        Err(_) => Err(RpcError::NotReady),
    }
}

/// The part of openraft's metrics that [`Consensus::stats`] reports.
struct StatsMetrics {
    state: ServerState,
    term: u64,
    committed: Option<LogId>,
    snapshot: Option<LogId>,
    leader_status: leadership::LeaderStatus,
}

impl StatsMetrics {
    fn of(metrics: &metrics::RaftMetrics) -> Self {
        Self {
            state: metrics.state,
            term: metrics.current_term,
            committed: metrics.local_committed,
            snapshot: metrics.snapshot,
            leader_status: leadership::LeaderStatus::of(metrics),
        }
    }
}

impl Consensus for Raft {
    fn state(&self) -> Arc<State> {
        self.0.published.state()
    }

    fn with_state(&self, read: &mut dyn FnMut(&State)) {
        self.0.published.with_state(read);
    }

    fn tree_captures(&self) -> Option<&TreeCaptures> {
        Some(&self.0.published.captures)
    }

    fn registry(&self) -> &Arc<WatchRegistry> {
        self.0.published.registry()
    }

    fn leadership(&self) -> ValueReceiver<Leadership> {
        self.0.leadership.clone()
    }

    fn last_contact_ms(&self) -> Option<u64> {
        let leader_status = self.0.metrics.look(leadership::LeaderStatus::of);
        let silence_ms = leader_status.contact_ms(&self.0.inbound.contact)?;
        Some(silence_ms.max(rt::millis(self.0.inbound.data_age())))
    }

    fn lags(&self) -> ValueReceiver<bool> {
        self.0.inbound.catch_up.watch_lag()
    }

    fn propose(
        &self,
        proposal: Proposal,
    ) -> BoxFuture<'static, Result<(LogIndex, Outcome), RpcError>> {
        if !self.0.leads() || self.0.log.is_full() {
            return Box::pin(std::future::ready(Err(RpcError::NoLeader)));
        }
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.proposer.propose(proposal).await })
    }

    fn lease_holds(&self) -> bool {
        self.0.lease_holds()
    }

    fn is_sole_leader(&self) -> bool {
        self.0.is_sole_leader()
    }

    fn confirm_lease(&self) -> BoxFuture<'static, Result<(), RpcError>> {
        let core = self.0.core.clone();
        let timing = self.0.timing_now();
        if planted(Bug::LeaseNotChecked)
            && metrics::look(&core, |metrics| metrics.state) == ServerState::Leader
        {
            return Box::pin(std::future::ready(Ok(())));
        }
        Box::pin(async move {
            let option = LinearizerOption::new(Some(timing.lease()), true);
            linearize(core, option, timing).await.map(|_| ())
        })
    }

    fn read_index(&self) -> BoxFuture<'static, Result<LogIndex, RpcError>> {
        let node = Arc::clone(&self.0);
        let confirming = self.0.confirm_quorum();
        Box::pin(async move {
            let committed = LogIndex(confirming.await?.index);
            let index = node.settle_locks(committed).await?;
            node.read_index.set_if_new(index.0);
            Ok(index)
        })
    }

    fn applied(&self, index: LogIndex) -> BoxFuture<'static, Result<(), RpcError>> {
        let published = Arc::clone(&self.0.published);
        Box::pin(wait_applied(published, index, self.0.timing.read_timeout()))
    }

    fn last_position(&self) -> LogIndex {
        self.0.last_position()
    }

    fn ready(&self) -> bool {
        let applied = self.0.published.applied();
        let has_caught_up = self.0.core.is_leader() || self.0.inbound.catch_up.is_done(applied);
        has_caught_up && applied >= self.0.ready_at && !self.has_other_lineage()
    }

    fn has_other_lineage(&self) -> bool {
        match self.0.inbound.lineage.standing() {
            LineageStanding::Member => false,
            // The survey notices a leader only in its next round.
            LineageStanding::Stranger => self.0.leadership.get().leader.is_none(),
            LineageStanding::Replaced | LineageStanding::Diverged => true,
        }
    }

    fn configuration(&self) -> (u64, Vec<RaftServer>) {
        self.0.servers()
    }

    fn add_server(
        &self,
        id: NodeId,
        node: Name,
        address: SocketAddr,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        let this = Arc::clone(&self.0);
        Box::pin(async move { this.admit(id, node, address).await })
    }

    fn promote(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.promote(id).await })
    }

    fn demote(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.demote(id).await })
    }

    fn peer_stats(&self) -> ValueReceiver<Arc<PeerStats>> {
        self.0.peer_stats.clone()
    }

    fn remove_server(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.remove_server(id).await })
    }

    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<(), RpcError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.transfer_leadership(to).await })
    }

    fn is_uninitialized(&self) -> bool {
        self.0.is_uninitialized()
    }

    fn initialize(
        &self,
        voters: Vec<(NodeId, Name, SocketAddr)>,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.create_cluster(voters).await })
    }

    fn epoch(&self) -> ValueReceiver<u64> {
        self.0.published.watch_epoch()
    }

    fn archive_of(&self, state: &State, datacenter: &str) -> Result<ByteStream, RpcError> {
        self.0.archive(state, datacenter)
    }

    fn restore(
        &self,
        archive: ByteStream,
        actor: Name,
    ) -> BoxFuture<'static, Result<LogIndex, RpcError>> {
        Box::pin(Arc::clone(&self.0).restore(archive, actor))
    }

    fn read_archive(&self, archive: ByteStream) -> BoxFuture<'static, Result<State, RpcError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { node.read_archive(archive).await })
    }

    fn restore_state(
        &self,
        staged: StagedState,
    ) -> BoxFuture<'static, Result<(LogIndex, Outcome), RpcError>> {
        Box::pin(Arc::clone(&self.0).restore_state(staged))
    }

    fn unsaved_data(&self) -> Option<&UnsavedData> {
        Some(&self.0.published.unsaved)
    }

    fn lineage_id(&self) -> Option<LineageId> {
        self.0.inbound.lineage.id()
    }

    fn rising_term(&self) -> Option<(LineageId, u64)> {
        let id = self.lineage_id().filter(|_| self.state().version() >= TERMS_STATE_VERSION)?;
        let term = self.0.log.terms().applied.rising_term()?;
        Some((id, term))
    }

    fn refuses_registrations(&self) -> bool {
        self.0.inbound.disk_space.admit(DataGrowth::Catalog).is_err()
    }

    fn is_disk_low(&self) -> bool {
        self.0.inbound.disk_space.admit(DataGrowth::ClientData).is_err()
    }

    fn delays(&self) -> RecentDelays {
        self.0.log.delays()
    }

    fn log_start(&self, known: Option<LogStart>) -> BoxFuture<'static, Option<LogStart>> {
        Box::pin(super::storage::log_start::find(self.0.log.clone(), known))
    }

    fn stats(&self) -> Vec<(String, String)> {
        let StatsMetrics { state, term, committed, snapshot, leader_status } =
            metrics::look(&self.0.core, StatsMetrics::of);
        let state = match state {
            ServerState::Leader => "Leader",
            ServerState::Candidate => "Candidate",
            ServerState::Follower | ServerState::Learner => "Follower",
            ServerState::Shutdown => "Shutdown",
        };
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index).to_string();
        let term_of = |id: Option<LogId>| id.map_or(0, |id| id.leader_id.term).to_string();
        let last_contact = match leader_status.contact_ms(&self.0.inbound.contact) {
            Some(0) => "0".to_owned(),
            Some(ms) => format!("{ms}ms"),
            None => "never".to_owned(),
        };
        let bounds = self.0.log.bounds();
        let configuration = &leader_status.configuration;
        let peers = configuration.voter_ids().filter(|id| *id != leader_status.us).count();
        let facts = [
            ("cluster_state_version", self.0.published.state().version().to_string()),
            ("state_version", self.0.inbound.state_version.to_string()),
            ("applied_index", index(self.0.published.applied())),
            ("commit_index", index(committed)),
            ("last_contact", last_contact),
            ("last_log_index", index(bounds.last_log_id)),
            ("last_log_term", term_of(bounds.last_log_id)),
            ("last_snapshot_index", index(snapshot)),
            ("last_snapshot_term", term_of(snapshot)),
            ("latest_configuration_index", index(*configuration.log_id())),
            ("num_peers", peers.to_string()),
            ("state", state.to_owned()),
            ("term", term.to_string()),
        ];
        facts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }
}
