//! The parts of this crate that an agent has created, for those who use several of them.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::backend::Backend;
use model::catalog::protection::HealthyThreshold;
use model::instance::InstanceRead;
use model::rpc::{Consistency, Reply, Request, RpcError, UNHEALTHY_LAG};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::acl::Authorizer;
use crate::appconfig::FileFollower;
use crate::contact::Contact;
use crate::dismissal::ClientDismissal;
use crate::feed::ChangeFeed;
use crate::leases::{ClientScope, HeartbeatAnswer, InstanceRegistrar, LeaseKeeper};
use crate::pacing::ListPacer;
use crate::recent_writes::RecentWrites;
use crate::traffic::Traffic;
use crate::view::{View, ViewAnswer, ViewError, ViewQuery};

/// Longest time that a read looks for the leader if the view has an answer too.
const LEADER_HOLD: Duration = Duration::from_secs(1);

/// Time limit of the read that tests whether a server is ready, in milliseconds.
const READY_HOLD_MS: u64 = 200;

/// An agent's access to the servers, on behalf of its clients. Clones share everything.
#[derive(Clone)]
pub struct Cluster {
    /// Sends operations to the servers, within the agent's limits for clients.
    pub backend: Arc<dyn Backend>,
    /// Whether this process also runs a server.
    pub is_server: bool,
    /// Says whether the agent is in an outage.
    pub contact: Contact,
    /// Sends clients to other servers if this one may be cut off.
    pub dismissal: Arc<ClientDismissal>,
    /// The cache of reads. It also has the last known answers.
    pub view: Arc<View>,
    /// Resolves tokens, passwords and signatures.
    pub authorizer: Arc<Authorizer>,
    /// Follows configuration files, and lists their subscribers.
    pub files: Arc<FileFollower>,
    /// Delivers every change of keys or of the catalog.
    pub feed: Arc<ChangeFeed>,
    /// The configuration files that were just changed through `backend`.
    pub recent_writes: Arc<RecentWrites>,
    /// Paces the clients that get whole lists.
    pub pacer: Arc<ListPacer>,
    /// Renews client leases.
    pub leases: Arc<LeaseKeeper>,
    /// Applies traffic rules.
    pub traffic: Arc<Traffic>,
    /// The protection threshold of services without one of their own.
    pub protection_threshold: watch::Receiver<HealthyThreshold>,
    /// Registers, changes and removes instances.
    pub instances: Arc<InstanceRegistrar>,
}

impl Cluster {
    /// Records a heartbeat. `may_write` says whether its token is known to have `service:write`.
    pub fn on_heartbeat(
        &self,
        scope: &ClientScope,
        service: &str,
        lease: u64,
        may_write: bool,
    ) -> HeartbeatAnswer {
        match self.instances.renew(scope, service, lease, may_write) {
            // The client would register here, instead of being sent to the other servers.
            HeartbeatAnswer::Unknown if self.dismissal.is_starting() => HeartbeatAnswer::AskLeader,
            answer => answer,
        }
    }

    /// Fails if the client of a heartbeat should try other servers. Call this after renewing the lease.
    pub fn admit_heartbeat(
        &self,
        client: Option<IpAddr>,
        scope: &ClientScope,
        service: &str,
        lease: u64,
    ) -> Result<(), RpcError> {
        let admitted = self.dismissal.admit_heartbeat(client, lease);
        admitted.inspect_err(|_| self.instances.on_sent_away(scope, service, lease))
    }

    /// Fails if a load balancer should prefer other agents: this is a server that has no data to answer
    /// with yet, or only old data although there is a leader. A server without a leader is ready,
    /// because it may be the last one.
    pub async fn require_ready(&self) -> Result<(), RpcError> {
        if !self.is_server {
            return Ok(());
        }
        let read = Request::new(InstanceRead::Selected(Vec::new()).into());
        let read = Request { consistency: Consistency::Stale, hold_ms: READY_HOLD_MS, ..read };
        match self.backend.ask(read).await {
            Err(error) if error.kind().is_unanswered() => Err(error),
            Ok(Reply { meta, .. })
                if meta.known_leader && meta.last_contact_ms >= rt::millis(UNHEALTHY_LAG) =>
            {
                Err(RpcError::NotReady)
            }
            _ => Ok(()),
        }
    }

    /// Reads through the view. Asks the leader if the view may not have seen a configuration file
    /// that was just published through this agent.
    pub async fn read(
        &self,
        question: ViewQuery,
        now: Instant,
    ) -> Result<Arc<ViewAnswer>, ViewError> {
        let written = self.recent_writes.index_for(&question, now);
        let fresh = (written.0 > 0)
            .then(|| ViewQuery { consistency: Consistency::Default, ..question.clone() });
        let answer = self.view.ask(question).await?;
        let lags = answer.reply.meta.index < written && self.contact.has_leader();
        let Some(fresh) = fresh.filter(|_| lags) else { return Ok(answer) };
        let confirmed = Box::pin(self.view.ask_within(fresh, LEADER_HOLD)).await;
        Ok(confirmed.ok().filter(|it| it.reply.meta.known_leader).unwrap_or(answer))
    }
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::rpc::{Body, Meta};
    use rt::Tasks;

    use super::*;
    use crate::fake::{self, FakeServers};

    #[tokio::test(start_paused = true)]
    async fn a_server_is_not_ready_if_it_has_lagged_behind_a_leader_for_ten_seconds() {
        for (known_leader, last_contact_ms, is_ready) in
            [(true, 9_000, true), (true, 10_000, false), (false, 60_000, true)]
        {
            let servers = FakeServers::new(move |_| {
                let current = Meta::new(LogIndex(1), Consistency::Stale);
                let meta = Meta { known_leader, last_contact_ms, ..current };
                Ok(Reply { meta, body: Body::KvEntry(None) })
            });
            let cluster = fake::cluster(servers.backend(), &Tasks::new());

            assert_eq!(cluster.require_ready().await.is_ok(), is_ready, "{last_contact_ms} ms");
        }
    }
}
