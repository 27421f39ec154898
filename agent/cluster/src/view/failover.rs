//! The failover of a prepared query whose last local instance has failed during an outage. The
//! servers do not know of that failure, so the agent reads the other datacenters itself. It asks all of
//! them at once, so the length of the list does not matter, and chooses in the order of the list.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use model::Name;
use model::query::{FailoverTarget, InstanceSelector, QueryOutcome, failover_targets, has_meta};
use model::row::QueryServiceV1;
use model::rpc::{Body, Instance, Op};
use tokio::time::timeout;

use super::{View, ViewError, ViewQuery};
use crate::Deadline;

impl View {
    /// Replaces `outcome` by that of the first datacenter with healthy instances. `all` is the question
    /// for all local instances. Fails if the result stays empty while a datacenter cannot be read.
    pub(super) async fn fail_over(
        &self,
        all: &ViewQuery,
        wanted: &QueryServiceV1,
        deadline: Deadline,
        outcome: &mut QueryOutcome,
    ) -> Result<(), ViewError> {
        let failover = &wanted.failover;
        let targets = failover.places().into_iter().flatten().map(|target| &target.datacenter);
        let listed: Vec<Name> =
            failover.datacenters.iter().flatten().chain(targets).cloned().collect();
        if listed.is_empty() && failover.nearest_n == 0 {
            return Ok(());
        }
        let nearest = self.datacenters(deadline).await;
        let mut is_unknown = nearest.is_none() && failover.nearest_n > 0;
        let mut nearest = nearest.unwrap_or(listed);
        nearest.retain(|dc| !dc.is_empty() && !dc.eq_ignore_ascii_case(&outcome.datacenter));
        let selector = InstanceSelector::new(wanted);
        let is_wanted = |row: &&Instance| {
            wanted.is_healthy(row)
                && selector.matches(row)
                && has_meta(row.node.meta.as_ref(), wanted.node_meta.as_ref())
        };

        // A read that is too slow continues in the cache, for the next execution.
        let left = deadline.for_answer(self.table.clock.now());
        let read = |target| async move {
            let FailoverTarget::Datacenter(dc) = target else { return None };
            let asking = self.hold(ViewQuery { dc: Name::clone(&dc), ..all.clone() }, deadline);
            Some((dc, timeout(left, asking).await))
        };
        let mut reads: FuturesOrdered<_> =
            failover_targets(failover, &nearest).into_iter().map(read).collect();

        while let Some(result) = reads.next().await {
            outcome.failovers += 1;
            let Some((dc, answer)) = result else { continue };
            let answer = match answer {
                Ok(Ok((_, answer))) => answer,
                // A datacenter that lacks the namespace has no instances.
                Ok(Err(ViewError::Rpc(error))) if error.is_missing_namespace() => continue,
                _ => {
                    is_unknown = true;
                    continue;
                }
            };
            let Body::Instances(rows) = &answer.reply.body else { continue };
            let mut found: Vec<Instance> = rows.iter().filter(is_wanted).cloned().collect();
            if !found.is_empty() {
                self.table.rng.shuffle(&mut found);
                (outcome.instances, outcome.datacenter, outcome.protected) = (found, dc, false);
                break;
            }
        }
        if is_unknown && outcome.instances.is_empty() { Err(ViewError::Outage) } else { Ok(()) }
    }

    /// Returns the names of all datacenters, nearest first.
    async fn datacenters(&self, deadline: Deadline) -> Option<Vec<Name>> {
        let question = ViewQuery::new(Op::Datacenters);
        let left = deadline.for_leader(self.table.clock.now());
        match timeout(left, self.ask_query(&question, deadline)).await.ok()?.ok()?.answer.reply.body
        {
            Body::Names(names) => Some(names),
            _ => None,
        }
    }
}
