//! Changes the cluster's configuration: adds servers as learners, promotes and demotes them on
//! request of the leader's autopilot, updates addresses and removes servers.
//!
//! Two clusters never merge, because one of them would lose its data. Gossip may still connect two
//! clusters, for example if `-bootstrap` was given to one server too many. A server is therefore
//! not added if it already has a leader, or if its log has another lineage.

pub(super) mod leadership;
pub(super) mod leadership_transfer;
pub(super) mod lease;
pub(super) mod peer_stats;
pub(super) mod readmission;
mod remaining_voters;
pub(super) mod stall;
pub(super) mod timer;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::command::Rejection;
use model::rpc::{RaftServer, RpcError};
use model::{Name, NodeId};
use openraft::ChangeMembers;

use super::lineage::require_same_lineage;
use super::metrics::{self, RaftMetrics};
use super::types::{RaftId, RaftNode, StoredMembership};
use super::{Node, errors};
use crate::consensus::ServerStats;

/// Maximum number of log entries that a learner may still lack at its promotion to voter.
const CAUGHT_UP_ENTRIES: u64 = 1_000;

/// Time limit for committing one configuration change. It includes the wait for earlier changes.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay before a configuration change is retried, if another change is in progress.
const RETRY_CHANGE: Duration = Duration::from_millis(20);

/// Returns whether the server is the only voter. Called for each read, so it must not allocate
/// memory.
pub(super) fn is_alone(configuration: &StoredMembership, id: &RaftId) -> bool {
    configuration.get_joint_config().iter().flatten().all(|voter| voter == id)
}

/// Returns whether a server is in every set of voters of the configuration.
///
/// A stored log may end with a joint configuration of an old and a new set (Raft §6), if its leader was
/// lost during a change. It stays in place until the next change.
///
/// A server that votes in only one of the two sets is not counted as a voter here. The leader's
/// tasks therefore request the change again, which completes it.
fn is_voter(configuration: &StoredMembership, id: &RaftId) -> bool {
    configuration.get_joint_config().iter().all(|voters| voters.contains(id))
}

/// Replication progress: how much of the leader's log each server has stored.
struct Progress {
    configuration: Arc<StoredMembership>,
    /// Index of the last entry in this server's log.
    last: Option<u64>,
    /// Index of the last entry that each other server has stored. `None` if this server does not
    /// lead.
    matched: Option<BTreeMap<RaftId, u64>>,
}

impl Progress {
    fn of(metrics: &RaftMetrics) -> Self {
        let matched = metrics
            .replication
            .as_ref()
            .map(|all| all.iter().filter_map(|(id, at)| Some((*id, at.as_ref()?.index))).collect());
        let configuration = Arc::clone(&metrics.membership_config);
        Self { configuration, last: metrics.last_log_index, matched }
    }
}

pub(super) fn rejected(text: impl Into<String>) -> RpcError {
    RpcError::Rejected(Rejection::Other(text.into()))
}

fn not_found(id: RaftId) -> RpcError {
    rejected(format!("id \"{id}\" was not found in the Raft configuration"))
}

impl Node {
    /// Returns the index of the current configuration and its servers.
    pub(super) fn servers(&self) -> (u64, Vec<RaftServer>) {
        let leader = self.leadership.get().leader.map(|(id, _)| id);
        let Progress { configuration, last, matched } = metrics::look(&self.core, Progress::of);
        let replicated = |id: &RaftId| {
            if id.0 == self.config.node_id { last } else { matched.as_ref()?.get(id).copied() }
        };
        let servers = configuration.nodes().map(|(id, node)| RaftServer {
            id: id.0,
            node: node.name.clone(),
            address: node.address.to_string().into(),
            leader: leader == Some(id.0),
            voter: is_voter(&configuration, id),
            last_index: replicated(id).unwrap_or(0),
        });
        let index = configuration.log_id().map_or(0, |id| id.index);
        (index, servers.collect())
    }

    /// Whether this server leads, and no recovery has left it out.
    pub(super) fn leads(&self) -> bool {
        self.core.is_leader() && self.inbound.lineage.standing().takes_part()
    }

    pub(super) fn must_lead(&self) -> Result<(), RpcError> {
        if self.leads() { Ok(()) } else { Err(RpcError::NoLeader) }
    }

    /// Applies one change of the Raft configuration and waits until it is committed. Retries while
    /// the previous change or a new leader's first entry is still uncommitted. With `retain`,
    /// removed voters stay in the configuration as learners.
    async fn change(
        &self,
        change: ChangeMembers<RaftId, RaftNode>,
        retain: bool,
    ) -> Result<(), RpcError> {
        let tries = async {
            loop {
                let changed = self.core.change_membership(change.clone(), retain).await;
                match changed.map_err(errors::of_change) {
                    Err(RpcError::NotReady) => tokio::time::sleep(RETRY_CHANGE).await,
                    changed => return changed.map(|_| ()),
                }
            }
        };
        tokio::time::timeout(CHANGE_TIMEOUT, tries).await.unwrap_or(Err(RpcError::NotReady))
    }

    /// See [`crate::consensus::Consensus::add_server`].
    pub(super) async fn admit(
        &self,
        id: NodeId,
        name: Name,
        address: SocketAddr,
    ) -> Result<(), RpcError> {
        self.must_lead()?;
        let node = RaftNode { name, address };
        if self.known(&RaftId(id)).as_ref() == Some(&node) {
            return Ok(());
        }
        self.prove(id, &node).await?;
        let _one = self.changes.acquire().await.map_err(|_| RpcError::Leaving)?;
        self.must_lead()?;
        let nodes = BTreeMap::from([(RaftId(id), node.clone())]);
        match self.known(&RaftId(id)) {
            Some(known) if known == node => Ok(()),
            Some(_) => self.change(ChangeMembers::SetNodes(nodes), true).await,
            None => {
                // Without a majority, a server that replaces a lost disk would get a part of the log, and
                // look like one from which the cluster can be recovered.
                self.confirm_quorum().await?;
                self.change(ChangeMembers::AddNodes(nodes), true).await
            }
        }
    }

    fn known(&self, id: &RaftId) -> Option<RaftNode> {
        let configuration =
            metrics::look(&self.core, |metrics| Arc::clone(&metrics.membership_config));
        configuration.get_node(id).cloned()
    }

    /// Checks that the server at this address has this id, that it supports all commands that the log may
    /// contain, and that its log has no other lineage.
    ///
    /// Without this check, a different server at this address could become a voter in place of the
    /// intended one. Its acknowledgements would then count for entries that the intended server has
    /// never stored.
    async fn prove(&self, id: NodeId, node: &RaftNode) -> Result<(), RpcError> {
        if id == self.config.node_id {
            return Ok(());
        }
        if self.log.lineage().own.is_none() {
            // The cluster gets its id in the first round, if all voters support that.
            let mut peer_stats = self.peer_stats.clone();
            let asked = tokio::time::timeout(CHANGE_TIMEOUT, peer_stats.until(|it| it.round > 0));
            asked.await.ok().and_then(Result::ok).ok_or(RpcError::NotReady)?;
        }

        let RaftNode { name, address } = node;
        let stats = peer_stats::ask(&*self.transport, *address).await.map_err(RpcError::from)?;
        let ServerStats { id: found, state_version: knows, .. } = stats;
        if found != id {
            return Err(rejected(format!("the server at {address} has the id {found}, not {id}")));
        }
        let needed = self.published.state().version();
        if knows < needed {
            return Err(rejected(format!(
                "server {name} ({id}) supports state version {knows}, but the cluster is at \
                 {needed}: upgrade it"
            )));
        }
        if self.known(&RaftId(id)).is_none() && self.is_foreign(stats, *address).await? {
            crate::problems::MERGED_CLUSTERS.fail(name, "that server belongs to another cluster");
            return Err(rejected(format!(
                "server {name} ({id}) belongs to another cluster; see `muster doctor`"
            )));
        }

        require_same_lineage(&*self.transport, &self.log, *address).await
    }

    /// Returns whether a server that is not in the Raft configuration belongs to another cluster.
    /// Such a server has a leader, or it has newer entries than this server and would lose them by
    /// joining. A server that was removed from this cluster has neither.
    ///
    /// When a network is repaired, such a server may still receive old messages of its leader. So
    /// contact counts only if it is renewed before it expires.
    async fn is_foreign(&self, mut stats: ServerStats, at: SocketAddr) -> Result<bool, RpcError> {
        let (pause, mut waited) = (self.timing.election_max(), Duration::ZERO);
        let ours = self.log.bounds().last_log_id.map_or((0, 0), |id| (id.leader_id.term, id.index));
        loop {
            let silence = stats.contact_ms.map_or(Duration::MAX, Duration::from_millis);
            // Old messages may also arrive during the first pause.
            if (stats.last_term, stats.last_index) > ours || silence < waited.saturating_sub(pause)
            {
                return Ok(true);
            }
            if silence >= self.timing.leader_lost() {
                return Ok(false);
            }
            tokio::time::sleep(pause).await;
            waited += pause;
            let report = peer_stats::ask(&*self.transport, at).await.map_err(RpcError::from)?;
            stats = Some(report).filter(|new| new.id == stats.id).ok_or(RpcError::NotReady)?;
        }
    }

    /// See [`crate::consensus::Consensus::promote`].
    pub(super) async fn promote(&self, id: NodeId) -> Result<(), RpcError> {
        let _one = self.changes.acquire().await.map_err(|_| RpcError::Leaving)?;
        self.must_lead()?;
        let id = RaftId(id);
        let Progress { configuration, last, matched } = metrics::look(&self.core, Progress::of);
        if configuration.get_node(&id).is_none() {
            return Err(not_found(id));
        }
        if is_voter(&configuration, &id) {
            return Ok(());
        }
        let matched = matched.ok_or(RpcError::NoLeader)?.get(&id).copied();
        if matched.is_none_or(|matched| matched + CAUGHT_UP_ENTRIES < last.unwrap_or(0)) {
            return Err(rejected(format!("server {id} has not caught up; it stays a non-voter")));
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id])), true).await
    }

    /// See [`crate::consensus::Consensus::demote`].
    pub(super) async fn demote(&self, id: NodeId) -> Result<(), RpcError> {
        let _one = self.changes.acquire().await.map_err(|_| RpcError::Leaving)?;
        self.must_lead()?;
        let id = RaftId(id);
        let configuration =
            metrics::look(&self.core, |metrics| Arc::clone(&metrics.membership_config));
        if configuration.get_node(&id).is_none() {
            return Err(not_found(id));
        }
        if configuration.voter_ids().all(|voter| voter != id) {
            return Ok(());
        }
        self.must_leave_a_majority(id).await?;
        self.change(ChangeMembers::RemoveVoters(BTreeSet::from([id])), true).await
    }

    /// See [`crate::consensus::Consensus::remove_server`].
    pub(super) async fn remove_server(&self, id: NodeId) -> Result<(), RpcError> {
        let _one = self.changes.acquire().await.map_err(|_| RpcError::Leaving)?;
        self.must_lead()?;
        let id = RaftId(id);
        let configuration =
            metrics::look(&self.core, |metrics| Arc::clone(&metrics.membership_config));
        let voter = configuration.voter_ids().any(|voter| voter == id);
        let known = configuration.get_node(&id).is_some();
        let gone = BTreeSet::from([id]);
        match (known, voter) {
            (false, _) => Ok(()),
            (true, true) => {
                self.must_leave_a_majority(id).await?;
                self.change(ChangeMembers::RemoveVoters(gone), false).await
            }
            (true, false) => self.change(ChangeMembers::RemoveNodes(gone), false).await,
        }
    }
}
