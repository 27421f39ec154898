//! The parts of this crate that an agent has created, for those who use several of them.

use std::sync::Arc;
use std::time::Duration;

use model::backend::Backend;
use model::rpc::Consistency;
use tokio::time::Instant;

use crate::acl::Authorizer;
use crate::appconfig::FileFollower;
use crate::feed::ChangeFeed;
use crate::leases::{InstanceRegistrar, LeaseKeeper};
use crate::recent_writes::RecentWrites;
use crate::traffic::Traffic;
use crate::view::{View, ViewAnswer, ViewError, ViewQuery};

/// Longest time that a read looks for the leader if the view has an answer too.
const LEADER_HOLD: Duration = Duration::from_secs(1);

/// An agent's access to the servers, on behalf of its clients. Clones share everything.
#[derive(Clone)]
pub struct Cluster {
    /// Sends operations to the servers, within the agent's limits for clients.
    pub backend: Arc<dyn Backend>,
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
    /// Renews client leases.
    pub leases: Arc<LeaseKeeper>,
    /// Applies traffic rules.
    pub traffic: Arc<Traffic>,
    /// Registers, changes and removes instances.
    pub instances: Arc<InstanceRegistrar>,
}

impl Cluster {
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
        let lags = answer.reply.meta.index < written && self.view.leaderless().is_zero();
        let Some(fresh) = fresh.filter(|_| lags) else { return Ok(answer) };
        let confirmed = Box::pin(self.view.ask_within(fresh, LEADER_HOLD)).await;
        Ok(confirmed.ok().filter(|it| it.reply.meta.known_leader).unwrap_or(answer))
    }
}
