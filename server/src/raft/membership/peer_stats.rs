//! The leader's task that regularly asks every server for its log position, its last contact with
//! the leader and the commands it supports.
//!
//! The reports determine the cluster's state version: the version of the replicated state's format.
//! It determines which commands the log may contain. The leader raises the version once all voters
//! support a newer one. Every server supports [`STATE_VERSION_MIN`], so a lower version is raised at
//! once, before any other command. Each command names the lowest version that allows it ([`Command::properties`]).
//!
//! [`VersionGate`] keeps commands of a newer version out of the log, because a voter that does not support
//! a command would stop. No command bypasses the gate: only the proposer writes commands to the
//! log, and it asks the gate first.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::NodeId;
use model::command::{Command, STATE_VERSION, STATE_VERSION_MIN};
use model::rpc::{RpcError, UNHEALTHY_LAG};
use net::{Channel, NetError};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::consensus::{PeerStats, Proposal, ServerReport, ServerStats};
use crate::problems;
use crate::raft::Core;
use crate::raft::encoding::{StatsRequestV1, StatsV3, message, read_message};
use crate::raft::metrics::{self, RaftMetrics, RoleMetrics};
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::replication::proposer::Proposer;
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::disk_space::SpaceLevel;
use crate::raft::storage::machine::PublishedState;
use crate::raft::types::{LogId, RaftId, StoredMembership};
use crate::watched::{ValueReceiver, ValueSender};

/// Interval between rounds of requests. Consul's autopilot also polls server health every 2 s.
const ROUND_EVERY: Duration = Duration::from_secs(2);
/// Delay before the proposal of a new state version is retried. A newly elected leader rejects
/// proposals for a moment.
const PROPOSE_AGAIN: Duration = Duration::from_millis(50);
/// Timeout of one request for a report. A response that takes longer than a round is useless.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Number of rounds within which a voter should have sent its first report. Until it has, commands
/// of a newer version are rejected. During these rounds, the error asks the client to retry. Later,
/// the error names the voter.
const PATIENT_ROUNDS: u64 = 3;

/// Asks one server for its report.
pub(in crate::raft) async fn ask(
    transport: &dyn RaftTransport,
    at: SocketAddr,
) -> Result<ServerStats, NetError> {
    let question = message(&StatsRequestV1 { newest: 3 });
    let answer =
        transport.call(at, Channel::RaftControl, method::STATS, question, ANSWER_MAX).await?;
    let stats: StatsV3 =
        read_message(&answer).map_err(|cause| RpcError::Protocol(cause.to_string()))?;
    Ok(stats.stats())
}

/// The leader's task that collects the servers' reports.
pub(in crate::raft) struct PeerStatsCollector {
    pub(in crate::raft) inbound: RaftRequestHandler,
    pub(in crate::raft) transport: Arc<dyn RaftTransport>,
    pub(in crate::raft) proposer: Proposer,
    pub(in crate::raft) publish: ValueSender<Arc<PeerStats>>,
    /// The version to which one below [`STATE_VERSION_MIN`] is raised. It is higher if this server has
    /// created the cluster, and all its voters have named a higher one.
    pub(in crate::raft) first_version: ValueReceiver<u32>,
    /// See [`crate::raft::RaftConfig::boot_id`].
    pub(in crate::raft) boot_id: NodeId,
}

/// The term in which this server leads, and the log id of the Raft configuration. `None` if this
/// server does not lead. If this value changes, a new round of requests starts at once.
type LedTerm = Option<(u64, Option<LogId>)>;

impl PeerStatsCollector {
    pub(in crate::raft) async fn run(self) {
        let mut metrics = RoleMetrics::of(&self.inbound.raft);
        let mut peer_stats = PeerStats::default();
        let mut asked: LedTerm = None;
        let mut due = Instant::now();
        loop {
            let (led_term, configuration) = metrics.look_new(led_term);
            let servers: Vec<(NodeId, SocketAddr, bool)> = configuration
                .nodes()
                .map(|(id, node)| (id.0, node.address, votes(&configuration, id)))
                .collect();
            if led_term.map(|(term, _)| term) != asked.map(|(term, _)| term) {
                peer_stats = PeerStats::default();
                self.inbound.disk_space.quorum_has(SpaceLevel::Enough);
                self.publish.set(Arc::new(peer_stats.clone()));
            }
            if led_term.is_some() && (led_term != asked || due <= Instant::now()) {
                due = Instant::now() + ROUND_EVERY;
                if self.version() < STATE_VERSION_MIN {
                    self.raise(self.first_version.get()).await;
                }

                let new_stats = self.round(&peer_stats, &servers).await;
                log_lags(&peer_stats, &new_stats, &configuration);
                peer_stats = new_stats;
                if let Some(common) = common(&peer_stats, &servers) {
                    self.raise(common).await;
                }
                self.publish.set(Arc::new(peer_stats.clone()));
                self.inbound.disk_space.quorum_has(majority_level(&peer_stats, &servers));
            }
            asked = led_term;
            tokio::select! {
                biased;
                changed = metrics.changed() => if changed.is_err() { return },
                () = sleep_until(due), if led_term.is_some() => {}
            }
        }
    }

    async fn round(&self, before: &PeerStats, servers: &[(NodeId, SocketAddr, bool)]) -> PeerStats {
        // The leader always takes part in Raft. Its own report may say otherwise, because a leader
        // that is the only voter rejects the Raft messages of other clusters.
        let us =
            ServerStats { may_vote: true, contact_ms: Some(0), ..self.inbound.stats().stats() };
        let answers = join_all(servers.iter().map(|(id, at, _)| {
            let us = us.clone();
            async move {
                if *id == us.id {
                    return (*id, Some(us));
                }
                let stats = match ask(&*self.transport, *at).await {
                    Ok(stats) if stats.id == *id => Some(stats),
                    Ok(stats) => {
                        let found = stats.id;
                        tracing::warn!(address = %at, expected = %id, %found,
                            "a Raft server's address now belongs to another server; if the \
                             expected server no longer exists, remove it with `muster operator \
                             raft remove-peer`");
                        None
                    }
                    Err(error) => {
                        tracing::debug!(server = %id, address = %at, %error,
                            "server did not answer the leader's status request");
                        None
                    }
                };
                (*id, stats)
            }
        }));
        let mut reports = BTreeMap::new();
        for (id, answer) in answers.await {
            let report = match answer {
                Some(stats) => Some(ServerReport { stats, fresh: true }),
                None => before
                    .reports
                    .get(&id)
                    .map(|last| ServerReport { fresh: false, ..last.clone() }),
            };
            reports.extend(report.map(|report| (id, report)));
        }
        PeerStats { round: before.round + 1, reports }
    }

    fn version(&self) -> u32 {
        self.inbound.published.state().version()
    }

    /// Raises the state version to `common`, which all servers support, unless it is that high already.
    async fn raise(&self, common: u32) {
        let common = common.min(STATE_VERSION);
        if common <= self.version() {
            return;
        }
        let proposal = Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "state version".into(),
            // The lineage id is derived from this entry.
            reason: self.boot_id.to_string().into(),
            command: Command::StateVersionV1(common),
        };
        let proposed = async {
            loop {
                match self.proposer.propose(proposal.clone()).await {
                    Err(RpcError::NoLeader) if !self.inbound.raft.is_leader() => {
                        return Err(RpcError::NoLeader);
                    }
                    Err(error) if error.may_retry() => sleep(PROPOSE_AGAIN).await,
                    settled => return settled,
                }
            }
        };
        let raised = timeout(ROUND_EVERY, proposed).await;
        match &raised {
            Ok(result) => problems::LEADER_WRITE.note(&proposal.actor, result),
            Err(late) => _ = problems::LEADER_WRITE.fail(&proposal.actor, late),
        }
        match raised {
            Ok(Ok(_)) => tracing::info!(
                version = common,
                "raised the format version of the replicated state: all servers support it"
            ),
            Ok(Err(error)) => {
                tracing::debug!(%error,
                    "cannot raise the format version of the replicated state yet; retrying")
            }
            Err(_) => {
                tracing::debug!(
                    "timeout while raising the format version of the replicated state; retrying"
                )
            }
        }
    }
}

/// Names each server that answers, but has now been without new log entries for too long.
fn log_lags(before: &PeerStats, now: &PeerStats, configuration: &StoredMembership) {
    let lags = |stats: &PeerStats, id: &RaftId| {
        let age_ms = stats.reports.get(&id.0).and_then(|report| report.stats.contact_ms);
        age_ms >= Some(rt::millis(UNHEALTHY_LAG))
    };

    for (id, node) in configuration.nodes() {
        if lags(now, id) && !lags(before, id) {
            tracing::warn!(server = %node.name, address = %node.address,
                "a server answers, but does not keep up with the log; check its disk, and the \
                 bandwidth and MTU of its network");
        }
    }
}

fn led_term(metrics: &RaftMetrics) -> (LedTerm, Arc<StoredMembership>) {
    let configuration = Arc::clone(&metrics.membership_config);
    let leads = metrics.current_leader == Some(metrics.id);
    (leads.then(|| (metrics.current_term, *configuration.log_id())), configuration)
}

pub(in crate::raft) fn votes(configuration: &StoredMembership, id: &RaftId) -> bool {
    configuration.get_joint_config().iter().any(|voters| voters.contains(id))
}

/// Returns the highest level of free disk space that a majority of the voters reaches. A commit
/// needs space on a majority of the disks, so the leader rejects writes when this level is low. A
/// voter that does not respond counts as having no space.
fn majority_level(peer_stats: &PeerStats, servers: &[(NodeId, SocketAddr, bool)]) -> SpaceLevel {
    let levels = servers.iter().filter(|(.., voter)| *voter).map(|(id, ..)| {
        let report = peer_stats.reports.get(id).filter(|report| report.fresh)?;
        Some(report.stats.disk.as_ref().map_or(SpaceLevel::Enough, SpaceLevel::of))
    });
    let mut levels: Vec<Option<SpaceLevel>> = levels.collect();
    let majority = levels.len() / 2 + 1;
    levels.sort_unstable_by_key(|level| std::cmp::Reverse(*level));
    // If no majority responds, nothing can be committed anyway. Disk space is not the reason, so do
    // not report that it is low.
    levels.get(majority - 1).copied().flatten().unwrap_or(SpaceLevel::Enough)
}

/// Returns the newest state version that all servers support. Ignores learners that have not
/// reported. Returns `None` while a voter has not reported.
fn common(peer_stats: &PeerStats, servers: &[(NodeId, SocketAddr, bool)]) -> Option<u32> {
    let mut common = u32::MAX;
    for (id, _, voter) in servers {
        match peer_stats.reports.get(id) {
            Some(report) => common = common.min(report.stats.state_version),
            None if *voter => return None,
            None => {}
        }
    }
    (common < u32::MAX).then_some(common)
}

/// Rejects commands that the cluster's state version does not include yet, because a voter may not
/// support them.
#[derive(Clone)]
pub(crate) struct VersionGate {
    core: Core,
    published: Arc<PublishedState>,
    peer_stats: ValueReceiver<Arc<PeerStats>>,
}

impl VersionGate {
    pub(in crate::raft) fn new(
        core: Core,
        published: Arc<PublishedState>,
        peer_stats: ValueReceiver<Arc<PeerStats>>,
    ) -> Self {
        Self { core, published, peer_stats }
    }

    /// Like [`Self::require`], but first waits for the command with which a new leader raises the version to
    /// [`STATE_VERSION_MIN`].
    pub(in crate::raft) async fn admit(&self, needed: u32, kind: &str) -> Result<(), RpcError> {
        let has_minimum = || self.published.state().version() >= STATE_VERSION_MIN;
        if !has_minimum() {
            let mut applied = self.published.watch_applied();
            let raised = timeout(ROUND_EVERY, applied.until(|_| has_minimum())).await;
            raised.ok().and_then(Result::ok).ok_or(RpcError::NotReady)?;
        }
        self.require(needed, kind)
    }

    /// Fails if the cluster has not reached the state version `needed`. `kind` names the command or
    /// operation that needs this version.
    pub(in crate::raft) fn require(&self, needed: u32, kind: &str) -> Result<(), RpcError> {
        if needed <= self.published.state().version() {
            return Ok(());
        }
        if needed <= STATE_VERSION_MIN {
            return Err(RpcError::NotReady);
        }
        let configuration =
            metrics::look(&self.core, |metrics| Arc::clone(&metrics.membership_config));
        let servers = configuration
            .nodes()
            .map(|(id, node)| (id.0, node.name.to_string(), votes(&configuration, id)));
        Err(refusal(needed, kind, &self.peer_stats.get(), servers))
    }
}

/// Returns the error for something that needs a newer state version. The error names a server that
/// does not support that version, or a voter that has not reported for too long. If there is no
/// such server, the error asks the client to retry.
fn refusal(
    needed: u32,
    kind: &str,
    peer_stats: &PeerStats,
    servers: impl Iterator<Item = (NodeId, String, bool)>,
) -> RpcError {
    let rejected = |cause: String| RpcError::needs_upgrade(kind, needed, &cause);
    let mut silent = None;
    for (id, name, voter) in servers {
        match peer_stats.reports.get(&id) {
            Some(report) if report.stats.state_version < needed => {
                let known = report.stats.state_version;
                return rejected(format!(
                    "but server {name} ({id}) supports only {known}: upgrade it first"
                ));
            }
            None if voter => silent = Some((id, name)),
            _ => {}
        }
    }
    match silent {
        Some((id, name)) if peer_stats.round >= PATIENT_ROUNDS => rejected(format!(
            "and server {name} ({id}) has not reported whether it supports that: start it or \
             remove it"
        )),
        _ => RpcError::NotReady,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::DiskStats;

    fn id(n: u8) -> NodeId {
        NodeId([n; 16])
    }

    fn stats_of(id: NodeId) -> ServerStats {
        ServerStats {
            id,
            state_version: STATE_VERSION,
            last_term: 0,
            last_index: 0,
            contact_ms: None,
            disk: None,
            may_vote: true,
        }
    }

    fn peer_stats(round: u64, versions: &[(u8, u32)]) -> PeerStats {
        let report = |(n, state_version): &(u8, u32)| {
            let stats = ServerStats { state_version: *state_version, ..stats_of(id(*n)) };
            (id(*n), ServerReport { stats, fresh: true })
        };
        PeerStats { round, reports: versions.iter().map(report).collect() }
    }

    #[test]
    fn the_common_version_is_the_lowest_and_needs_reports_of_all_voters() {
        let at = SocketAddr::from(([127, 0, 0, 1], 8300));
        let servers = [(id(1), at, true), (id(2), at, true), (id(3), at, false)];
        for (versions, wanted) in [
            (&[][..], None),
            (&[(1, 2)], None),
            (&[(1, 2), (2, 3)], Some(2)),
            (&[(1, 2), (2, 3), (3, 1)], Some(1)),
            (&[(1, 3), (2, 3), (3, 4)], Some(3)),
        ] {
            assert_eq!(common(&peer_stats(1, versions), &servers), wanted, "{versions:?}");
        }
    }

    #[test]
    fn the_majority_level_is_the_highest_that_a_majority_reaches() {
        let at = SocketAddr::from(([127, 0, 0, 1], 8300));
        // Each case lists the free bytes of the voters' disks, and the expected level. The reserve
        // is 100 bytes. `None` stands for a voter that does not respond.
        for (voters, wanted) in [
            (&[Some(500)][..], SpaceLevel::Enough),
            (&[Some(99)], SpaceLevel::Low),
            (&[Some(500), Some(500), Some(9)], SpaceLevel::Enough),
            (&[Some(500), Some(99), Some(9)], SpaceLevel::Low),
            (&[Some(500), Some(9), Some(9)], SpaceLevel::VeryLow),
            (&[Some(500), Some(500), None], SpaceLevel::Enough),
            (&[Some(500), Some(99), None], SpaceLevel::Low),
            (&[Some(9), None, None], SpaceLevel::Enough),
            (&[Some(500), Some(99)], SpaceLevel::Low),
            (&[Some(500), Some(500), Some(500), Some(9), None], SpaceLevel::Enough),
            (&[Some(500), Some(500), Some(99), Some(9), None], SpaceLevel::Low),
        ] {
            let mut list = PeerStats::default();
            let mut servers = vec![(id(99), at, false)];
            for (n, free) in (1..).zip(voters) {
                servers.push((id(n), at, true));
                let Some(free) = *free else { continue };
                let disk = Some(DiskStats { free, reserve: 100, low: free < 100 });
                let stats = ServerStats { disk, ..stats_of(id(n)) };
                list.reports.insert(id(n), ServerReport { stats, fresh: true });
            }
            assert_eq!(majority_level(&list, &servers), wanted, "{voters:?}");
        }
    }

    #[test]
    fn the_error_names_the_server_that_blocks_a_command() {
        let told = |peer_stats: &PeerStats| {
            let servers = [(id(1), "n1", true), (id(2), "n2", true), (id(3), "n3", false)];
            let servers = servers.map(|(id, name, voter)| (id, name.to_owned(), voter));
            refusal(2, "transaction", peer_stats, servers.into_iter())
        };
        let names = |error: RpcError, name: &str| {
            let text = error.to_string();
            assert!(text.contains(name) && text.contains("state version 2"), "{text}");
        };
        assert_eq!(told(&peer_stats(0, &[])), RpcError::NotReady);
        assert_eq!(told(&peer_stats(1, &[(1, 2)])), RpcError::NotReady);
        names(told(&peer_stats(3, &[(1, 2)])), "n2");
        names(told(&peer_stats(1, &[(1, 2), (2, 1)])), "n2");
        // A learner that has not reported does not block the command. A learner that is known to be
        // too old blocks it.
        assert_eq!(told(&peer_stats(9, &[(1, 2), (2, 2)])), RpcError::NotReady);
        names(told(&peer_stats(9, &[(1, 2), (2, 2), (3, 1)])), "n3");
    }
}
