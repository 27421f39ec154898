//! Decides when a server that started with an empty log may take part in Raft.
//!
//! Such a server is either new, or a voter that lost its disk and with it the record of its votes
//! and entries. If such a voter voted again, or confirmed entries that it no longer has,
//! acknowledged writes could be lost (Raft §5.2, §5.4).
//!
//! If the server's id was generated at this start, the server is new. Otherwise the server cannot
//! tell whether it is new. In that case, it rejects all Raft messages until another server has
//! confirmed that no quorum relies on its votes. The confirmation comes from one of these servers:
//!
//! - the server that creates the first configuration, if the logs of all its voters are empty;
//! - the leader, once it has committed a configuration in which this server is not a voter. This
//!   means that a majority of the new voters has stored that configuration. The remaining servers,
//!   even together with this one, are too few for a majority of the previous configuration.
//!
//! Servers that were offline during this change may still use an older configuration, in which this
//! server is a voter. If they ask for its vote, this server must not help to elect a leader that
//! lacks committed entries. Two steps ensure this:
//!
//! - The leader makes this server vote for the current term. This server then rejects the leaders
//!   of earlier terms.
//! - The leader sends the index of the last committed entry. This server grants no vote to a
//!   candidate whose log ends before that index. It also starts no election until its own log has
//!   reached the index. Before that, its log may end with an old configuration in which it is the
//!   only voter, and it would elect itself.
//!
//! The permission to vote is stored with the log and is lost with it. Autopilot turns a voter
//! without a permission into a learner, and into a voter again when it has caught up.
//!
//! A server started with `-bootstrap` has no other server to ask, so it may vote at once. While it
//! is the only voter of its cluster, it rejects all Raft messages. They can only come from another
//! cluster to which it once belonged.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use model::command::STATE_VERSION;
use model::rpc::RpcError;
use model::{LogIndex, Name, NodeId};
use net::{Channel, NetError};
use openraft::raft::VoteRequest;
use openraft::{ChangeMembers, ReadPolicy};

use super::peer_stats::{self, votes};
use super::{is_alone, rejected};
use crate::consensus::PeerStats;
use crate::planted::{Bug, planted};
use crate::problems;
use crate::raft::consensus::{linearize, wait_applied};
use crate::raft::encoding::{AddressedRequestV1, VotePermissionV1, VoteRequestV1, message, unid};
use crate::raft::lineage::StoredLineageV1;
use crate::raft::metrics;
use crate::raft::replication::inbound::{RaftRequestHandler, broken};
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::log::LogHandle;
use crate::raft::storage::machine::PublishedState;
use crate::raft::timing::RaftTiming;
use crate::raft::types::{LogId, RaftId, RaftNode, Vote};
use crate::raft::{Core, Node, errors};
use crate::watched::ValueReceiver;

/// Timeout of a request that permits a server to vote.
///
/// A request that arrives much later could do harm. In the meantime, the server may have become a
/// voter and then lost its disk. The late request would wrongly let it vote again. The timeout must
/// therefore be too short for all this to happen.
const PERMIT_VOTE_MAX: Duration = Duration::from_secs(2);

impl LogHandle {
    /// Returns whether this server may vote for a candidate whose last log entry is `last`.
    pub(in crate::raft) fn votes_for(&self, last: Option<LogId>) -> bool {
        match self.vote_permission() {
            Some(VotePermissionV1::Learner(reached)) => last >= unid(reached),
            _ => true,
        }
    }

    /// Returns whether this server may start an election.
    pub(in crate::raft) fn campaigns(&self) -> bool {
        self.vote_permission().is_some() && self.votes_for(self.bounds().last_log_id)
    }
}

impl RaftRequestHandler {
    /// Returns whether this server is the only voter in its own configuration.
    fn is_alone(&self) -> bool {
        metrics::look(&self.raft, |metrics| is_alone(&metrics.membership_config, &metrics.id))
    }

    /// Returns an error if this server must reject Raft messages: it started with an empty log and no
    /// leader has confirmed it yet, or it has a cluster of its own.
    pub(in crate::raft) fn check_takes_part(&self) -> Result<(), RpcError> {
        if planted(Bug::EmptyTakesPart) {
            return Ok(());
        }
        let us = self.us;
        match self.log.vote_permission() {
            None => Err(RpcError::Protocol(format!(
                "server {us} started with an empty log and is not confirmed by a leader yet"
            ))),
            Some(VotePermissionV1::Alone) if self.is_alone() => Err(RpcError::Protocol(format!(
                "server {us} was started with -bootstrap and has a cluster of its own"
            ))),
            Some(_) => Ok(()),
        }
    }

    /// Handles a request that permits this server to vote. If a leader sends the request, `leader`
    /// contains a vote request of that leader. If the server that creates the first configuration
    /// sends it, `leader` is `None`.
    pub(in crate::raft) async fn permit_vote(
        &self,
        leader: Option<VoteRequestV1>,
    ) -> Result<(), RpcError> {
        if self.log.vote_permission().is_some() {
            return self.check_takes_part();
        }
        let Some(request) = leader else { return self.begin(VotePermissionV1::New).await };
        let permission = VotePermissionV1::Learner(request.last_log_id);
        self.log.permit_vote(permission).await.map_err(broken)?;
        let answer = self.raft.vote(request.request(None)).await;
        let answer = answer.map_err(|error| errors::of_fatal(&error.unwrap_fatal()))?;
        if answer.vote_granted { Ok(()) } else { Err(RpcError::NotReady) }
    }

    /// Stores the permission to vote and enables openraft's elections. Does nothing if this server
    /// already has a permission.
    pub(in crate::raft) async fn begin(
        &self,
        permission: VotePermissionV1,
    ) -> Result<(), RpcError> {
        if self.log.vote_permission().is_none() {
            self.log.permit_vote(permission).await.map_err(broken)?;
            self.raft.runtime_config().elect(true);
        }
        Ok(())
    }
}

/// Returns the vote request that a leader sends as part of the permission to vote.
pub(in crate::raft) fn request(vote: Vote, reached: Option<LogId>) -> VoteRequestV1 {
    // Send the vote as it was when the leader was still a candidate, before a quorum voted for it.
    let vote = Vote { committed: false, ..vote };
    VoteRequestV1::from(&VoteRequest::new(vote, reached))
}

/// Sends another server the permission to vote.
async fn permit_vote(
    transport: &dyn RaftTransport,
    to: NodeId,
    at: SocketAddr,
    leader: Option<VoteRequestV1>,
) -> Result<(), NetError> {
    let body = message(&AddressedRequestV1 { to, request: leader });
    transport
        .call(at, Channel::RaftControl, method::PERMIT_VOTE, body, PERMIT_VOTE_MAX)
        .await
        .map(|_| ())
}

impl Node {
    /// See [`crate::consensus::Consensus::initialize`].
    pub(in crate::raft) async fn create_cluster(
        &self,
        voters: Vec<(NodeId, Name, SocketAddr)>,
    ) -> Result<(), RpcError> {
        if !self.is_uninitialized() {
            return Err(rejected("this server belongs to a cluster already"));
        }
        if self.log.lineage().own.is_some() {
            // Another cluster has begun to add this server, but has sent it no entry.
            self.log.store_lineage(StoredLineageV1::default()).await.map_err(broken)?;
        }

        let others = voters.iter().filter(|(id, ..)| *id != self.config.node_id);
        let versions = try_join_all(others.map(|(id, _, at)| async {
            let stats = peer_stats::ask(&*self.transport, *at).await?;
            permit_vote(&*self.transport, *id, *at, None).await?;
            Ok::<_, NetError>(stats.state_version)
        }))
        .await?;
        // The first leader then need not wait for the report of a voter that fails at once.
        self.first_version.set(versions.iter().copied().fold(STATE_VERSION, u32::min));

        let permission =
            if versions.is_empty() { VotePermissionV1::Alone } else { VotePermissionV1::New };
        self.inbound.begin(permission).await?;
        let nodes = voters.into_iter().map(|(id, name, address)| {
            let node = RaftNode { name, address };
            (RaftId(id), node)
        });
        let nodes: BTreeMap<RaftId, RaftNode> = nodes.collect();
        self.core.initialize(nodes).await.map_err(errors::of_initialize)
    }
}

/// A learner that may not vote yet.
struct WaitingLearner {
    id: RaftId,
    at: SocketAddr,
    /// Index of the configuration in which the server is a learner.
    index: LogIndex,
}

/// The leader's task that permits learners to vote.
pub(in crate::raft) struct VotePermissionTask {
    pub(in crate::raft) core: Core,
    pub(in crate::raft) transport: Arc<dyn RaftTransport>,
    pub(in crate::raft) published: Arc<PublishedState>,
    pub(in crate::raft) timing: RaftTiming,
}

impl VotePermissionTask {
    /// Runs until the server stops. Permits waiting learners to vote after every round of
    /// [`PeerStats`] reports.
    pub(in crate::raft) async fn run(self, mut peer_stats: ValueReceiver<Arc<PeerStats>>) {
        let mut halfway = None;
        loop {
            let seen = peer_stats.get_new();
            let before = std::mem::replace(&mut halfway, self.halfway());
            if halfway.is_some() && halfway == before {
                self.finish().await;
            }
            let waiting = self.waiting(&seen);
            join_all(waiting.iter().map(|server| self.admit(server))).await;
            if peer_stats.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the log id of the current configuration if it is a joint configuration (Raft §6). A
    /// joint configuration means that a change of voters is not complete.
    fn halfway(&self) -> Option<LogId> {
        metrics::look(&self.core, |metrics| {
            let joint = metrics.membership_config.get_joint_config().len() > 1;
            metrics.membership_config.log_id().filter(|_| joint)
        })
    }

    /// Completes a change of voters that stopped in its joint configuration, for example because
    /// the leader was lost.
    ///
    /// A server that this change turns into a learner counts as a voter until the change is
    /// complete. Only then can it get a new permission to vote.
    async fn finish(&self) {
        let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
        let changed = self.core.change_membership(nobody, true).await;
        problems::RAFT_SERVERS.note("", &changed);
        match changed {
            Ok(_) => tracing::info!("completed an interrupted change of the Raft voters"),
            Err(error) => tracing::debug!(%error,
                "cannot complete an interrupted change of the Raft voters yet; retrying"),
        }
    }

    /// Returns the learners that do not have the permission to vote yet.
    fn waiting(&self, peer_stats: &PeerStats) -> Vec<WaitingLearner> {
        let configuration =
            metrics::look(&self.core, |metrics| Arc::clone(&metrics.membership_config));
        let index = LogIndex(configuration.log_id().map_or(0, |id| id.index));
        let waits = |id: &RaftId| {
            let report = peer_stats.reports.get(&id.0).filter(|report| report.fresh);
            report.is_some_and(|report| !report.stats.may_vote) && !votes(&configuration, id)
        };
        let learners = configuration.nodes().filter(|(id, _)| waits(id));
        let waiting =
            |(id, node): (&RaftId, &RaftNode)| WaitingLearner { id: *id, at: node.address, index };
        learners.map(waiting).collect()
    }

    async fn admit(&self, server: &WaitingLearner) {
        let id = server.id;
        let admitted = self.try_admit(server).await;
        problems::RAFT_SERVERS.note(id, &admitted);
        match admitted {
            Ok(()) => tracing::info!(server = %id,
                "a server that had started with an empty log now has the permission to vote"),
            Err(error) => tracing::debug!(server = %id, %error,
                "a server that started with an empty log does not have the permission to vote yet; \
                 retrying"),
        }
    }

    /// Gives one learner the permission to vote.
    ///
    /// This server may have lost leadership without noticing it, and its configuration may be
    /// outdated. Therefore a majority must confirm its leadership after the learner has reported
    /// that it may not vote. The vote request to the learner must have the confirmed term.
    async fn try_admit(&self, server: &WaitingLearner) -> Result<(), RpcError> {
        let published = Arc::clone(&self.published);
        wait_applied(published, server.index, self.timing.read_timeout()).await?;
        let reached =
            linearize(self.core.clone(), ReadPolicy::ReadIndex.into(), self.timing).await?;
        let (vote, configuration) = metrics::look(&self.core, |metrics| {
            (metrics.vote, Arc::clone(&metrics.membership_config))
        });
        let confirmed = vote.leader_id.term == reached.leader_id.term;
        if !confirmed || votes(&configuration, &server.id) {
            return Err(RpcError::NotReady);
        }
        let request = request(vote, Some(reached));
        permit_vote(&*self.transport, server.id.0, server.at, Some(request))
            .await
            .map_err(RpcError::from)
    }
}
