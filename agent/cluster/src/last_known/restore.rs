//! Keeps what the servers lack while they are a new cluster that waits for a restore.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::acl::RecheckRequest;
use model::rpc::{Body, Consistency, Meta, Reply, RpcError, RpcResult};

use super::stored_answers::AnswerInfo;
use super::{LastKnown, ReadKey, is_refusal, rows};
use crate::acl::OriginCluster;
use crate::link;

/// Time in which other datacenters find the servers of a restored cluster. A snapshot
/// has no addresses of them, and their gossip needs a minute or two to miss the old servers.
pub(super) const REJOIN_TIME: Duration = Duration::from_secs(300);

impl LastKnown {
    /// Stores the answer that the servers gave to a read, and returns it. If the last known answer
    /// is better, returns an error instead, so that the caller uses the last known answer.
    ///
    /// A list that lacks rows of a replaced cluster gets these, and is not stored. Its reply knows no
    /// leader, but unlike a last known answer it is not marked as stale.
    pub async fn accepted(&self, read: &ReadKey, answer: RpcResult) -> RpcResult {
        // A server without a leader may not have heard that the token was deleted.
        if self.acl && read.is_local && answer.as_ref().is_ok_and(|it| it.meta.known_leader) {
            self.authorizer.known.with(|known| known.on_accepted(&read.token));
        }

        if let Some(known) = self.of_lost_cluster(read) {
            let is_missing = match &answer {
                Err(error) => is_refusal(error),
                Ok(reply) if rows(&reply.body) == Some(0) => known.rows > 0,
                Ok(reply) => match Box::pin(self.with_lost_rows(read, reply)).await? {
                    Some(completed) => return Ok(completed),
                    None => false,
                },
            };
            if is_missing {
                return Err(RpcError::NotReady);
            }
        }
        if let Ok(reply @ Reply { body: Body::PreparedQueryOutcome(_), .. }) = &answer
            && reply.meta.known_leader
            && self.since_return().is_some()
            && Box::pin(self.lacks_live_nodes(read, reply)).await
        {
            return Err(RpcError::NotReady);
        }
        if let Some(silent) = answer.as_ref().err().and_then(RpcError::silent_datacenters) {
            Box::pin(self.forget_result_unless_from(read, &silent)).await;
        }
        self.checked(read, answer)
    }

    /// Returns when the agent has lost its servers, unless the same cluster has answered since.
    pub(super) fn lost_ms(&self) -> Option<u64> {
        self.authorizer.known.with(|stored| stored.origin.lost_ms)
    }

    /// Whether the servers were restored so recently that they may lack other datacenters.
    pub(super) fn is_just_restored(&self) -> bool {
        let restored_ms = self.restored_ms.load(Ordering::Relaxed);
        restored_ms > 0 && self.clock.wall_ms().abs_diff(restored_ms) < rt::millis(REJOIN_TIME)
    }

    pub(super) fn change_origin<T>(&self, change: impl FnOnce(&mut OriginCluster, u64) -> T) -> T {
        self.authorizer.known.with(|stored| {
            let before = stored.origin.clone();
            let result = change(&mut stored.origin, self.clock.wall_ms());
            stored.is_unsaved |= stored.origin != before;
            if before.is_replaced() && !stored.origin.is_replaced() {
                self.restored_ms.store(self.clock.wall_ms(), Ordering::Relaxed);
            }
            result
        })
    }

    /// Returns the stored answer if it is from a cluster that the servers may have replaced.
    fn of_lost_cluster(&self, read: &ReadKey) -> Option<AnswerInfo> {
        let lost_ms = self.lost_ms().filter(|_| read.is_local)?;
        let (known, _) = self.answers(read.share()).get(&read.bytes, self.clock.wall_ms())?;
        (known.confirmed_ms <= lost_ms).then_some(known)
    }

    async fn with_lost_rows(&self, read: &ReadKey, new: &Reply) -> Result<Option<Reply>, RpcError> {
        let stored = self.answers(read.share()).get(&read.bytes, self.clock.wall_ms());
        let Some((_, held)) = stored.filter(|_| new.meta.known_leader) else { return Ok(None) };
        let Some(old) = self.rows_in_memory(&read.bytes, held).await else { return Ok(None) };
        let (key, mut body) = (Arc::clone(&read.bytes), new.body.clone());
        if !rt::lock(&self.recreated).entry(key).or_default().add_lost(&mut body, &old) {
            return Ok(None);
        }
        let was_replaced = self.authorizer.known.with(|it| it.origin.is_replaced());
        // The regular check would notice the old cluster, or its restore, too late for this answer.
        let cluster_id = link::recheck(&*self.backend, RecheckRequest::default()).await?.cluster_id;
        let is_same = self.authorizer.known.with(|it| it.origin.cluster_id == cluster_id);
        if is_same && was_replaced {
            // The restore may have come before or after this answer, so the caller must ask again.
            // A cache would keep the completed list until the next change.
            self.change_origin(|origin, now_ms| origin.on_leader(cluster_id, now_ms));
            return Err(RpcError::NotReady);
        }
        let meta = Meta { known_leader: false, consistency: Consistency::Default, ..new.meta };
        Ok((!is_same).then_some(Reply { meta, body }))
    }
}
