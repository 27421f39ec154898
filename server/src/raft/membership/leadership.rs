//! Reports the current leader to the rest of the server. This is the leader that openraft names,
//! unless there has been no contact with it for too long, the disk is full, or a recovery has left this
//! server out. Also
//! records that this server has led.
//!
//! openraft alone would report the old leader forever on a follower that is cut off. The follower
//! only holds pre-votes, which do not change the term, and openraft keeps the leader until the term
//! changes.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Instant as _, ServerState};
use rt::Tasks;

use super::is_alone;
use crate::consensus::Leadership;
use crate::raft::metrics::{RaftMetrics, RoleMetrics, StateCounters};
use crate::raft::replication::inbound::{LeaderContact, RaftRequestHandler};
use crate::raft::replication::network::ServerAddresses;
use crate::raft::timing::RaftTiming;
use crate::raft::types::{RaftId, RaftInstant, StoredMembership};
use crate::watched::{ValueReceiver, ValueSender};

/// Starts the task that watches openraft's metrics and publishes the leader.
pub(in crate::raft) fn start(
    inbound: &RaftRequestHandler,
    timing: RaftTiming,
    addresses: ServerAddresses,
    tasks: &Tasks,
) -> ValueReceiver<Leadership> {
    let publish = ValueSender::new(Leadership::default());
    let leadership = publish.watch();
    let contact = inbound.contact.clone();
    let catch_up = inbound.catch_up.clone();
    let delays = inbound.log.delays();
    let mut is_full = inbound.log.watch_full();
    let mut standing = inbound.lineage.watch_standing();
    let mut metrics = RoleMetrics::of(&inbound.raft);
    let mut states = StateCounters::new();

    tasks.spawn_until_stop("raft leadership", async move {
        loop {
            let (leader_status, state) =
                metrics.look_new(|metrics| (LeaderStatus::of(metrics), metrics.state));
            states.look(state);
            if state == ServerState::Leader {
                catch_up.finish();
            }
            addresses.follow(leader_status.configuration.nodes());

            // A slow disk keeps a leader for longer, but brings back none that is lost.
            let has_leader = publish.get().leader.is_some();
            let flush_time = if has_leader { delays.flush_time() } else { Duration::ZERO };
            let contact_left =
                leader_status.contact_left(&contact, timing.with_flush_time(flush_time));
            let has_space = !is_full.get_new();
            let takes_part = standing.get_new().takes_part();
            let contact_left = contact_left.filter(|_| has_space && takes_part);
            publish.set_if_new(leader_status.view(contact_left.is_some()));
            let is_alone = leader_status.leads_alone();
            let changed = match contact_left {
                // Any message may be the first one from a leader, so check again after each change
                // of the metrics.
                None => tokio::select! {
                    biased;
                    changed = metrics.any_changed() => changed,
                    Ok(()) = is_full.changed() => Ok(()),
                    Ok(()) = standing.changed() => Ok(()),
                },
                // A leader that becomes silent changes none of openraft's metrics, so check again
                // when it would have been silent for too long. A cluster with a single server does
                // not need this.
                Some(left) => tokio::select! {
                    biased;
                    changed = metrics.changed() => changed,
                    Ok(()) = is_full.changed() => Ok(()),
                    Ok(()) = standing.changed() => Ok(()),
                    () = tokio::time::sleep(left), if !is_alone => Ok(()),
                },
            };
            if changed.is_err() {
                return;
            }
        }
    });
    leadership
}

/// The leader according to openraft.
pub(in crate::raft) struct LeaderStatus {
    pub(in crate::raft) us: RaftId,
    term: u64,
    leader: Option<RaftId>,
    /// Time at which a quorum last acknowledged this server as leader. `None` if this server does
    /// not lead.
    acked: Option<RaftInstant>,
    pub(in crate::raft) configuration: Arc<StoredMembership>,
}

impl LeaderStatus {
    pub(in crate::raft) fn of(metrics: &RaftMetrics) -> Self {
        Self {
            us: metrics.id,
            term: metrics.current_term,
            leader: metrics.current_leader,
            acked: metrics.last_quorum_acked.as_deref().copied(),
            configuration: Arc::clone(&metrics.membership_config),
        }
    }

    fn leads(&self) -> bool {
        self.leader == Some(self.us)
    }

    /// Returns the term, if this server leads, and no other one can have been elected since a quorum has
    /// answered.
    pub(in crate::raft) fn term_with_quorum(&self) -> Option<u64> {
        let is_recent = |acked: RaftInstant| acked.elapsed() < RaftTiming::SHORTEST.election_max();
        (self.leads_alone() || self.leads() && self.acked.is_some_and(is_recent))
            .then_some(self.term)
    }

    /// Returns whether this server leads a cluster without other servers.
    fn leads_alone(&self) -> bool {
        self.leads() && is_alone(&self.configuration, &self.us)
    }

    /// Returns the time since the last contact: with the leader on a follower, and with a quorum on
    /// the leader. Returns `None` if there was no contact.
    fn silence(&self, contact: &LeaderContact) -> Option<Duration> {
        if !self.leads() {
            return contact.ago_ms().map(Duration::from_millis);
        }
        if self.leads_alone() {
            return Some(Duration::ZERO);
        }
        self.acked.map(|acked| acked.elapsed())
    }

    /// Returns how long it takes until the contact counts as lost if no further message arrives.
    /// Returns `None` if the contact is lost already, or if there was none.
    fn contact_left(&self, contact: &LeaderContact, timing: RaftTiming) -> Option<Duration> {
        let left = timing.leader_lost().saturating_sub(self.silence(contact)?);
        (!left.is_zero()).then_some(left)
    }

    /// Returns the milliseconds since the last contact with the leader, or `None` if there was no
    /// contact.
    ///
    /// A leader that has contact with a quorum returns 0. A leader that is cut off returns the time
    /// since its last contact with a quorum, because its data may be that old. It does so as soon
    /// as servers with the shortest timeouts can have elected another leader.
    pub(in crate::raft) fn contact_ms(&self, contact: &LeaderContact) -> Option<u64> {
        if !self.leads() {
            return contact.ago_ms();
        }
        let Some(silence) = self.silence(contact) else { return contact.ago_ms() };
        if silence < RaftTiming::SHORTEST.election_max() {
            return Some(0);
        }
        Some(rt::millis(silence))
    }

    /// Returns the leadership to publish to the rest of the server. Without contact, there is no
    /// leader.
    fn view(&self, has_contact: bool) -> Leadership {
        let leader = self.leader.filter(|_| has_contact).and_then(|id| {
            let node = self.configuration.get_node(&id)?;
            Some((id.0, node.address))
        });
        let is_leader = leader.is_some_and(|(id, _)| id == self.us.0);
        Leadership { term: self.term, leader, is_leader }
    }
}
