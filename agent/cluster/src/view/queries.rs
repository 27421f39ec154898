//! Reads of prepared queries, which have no cache entry that could get a late answer.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::FusedFuture as _;
use model::rpc::{Consistency, RpcError, RpcResult};

use super::read_driver::or_last_known;
use super::{ClientRead, SourcedAnswer, View, ViewQuery};
use crate::Deadline;

impl View {
    /// Returns the result of a prepared query as the input of a merge. Without a leader that answers in time,
    /// it is that of any server, or the last known one.
    pub(super) async fn execute_query(
        &self,
        question: &ViewQuery,
        deadline: Deadline,
    ) -> RpcResult {
        if question.consistency != Consistency::Stale
            && let Some(answer) = self.table.ask_leader_for_merge(question, deadline, true).await
        {
            return Ok(answer?.answer.reply);
        }

        let stale = ViewQuery { consistency: Consistency::Stale, ..question.clone() };
        Ok(self.ask_query(&stale, deadline).await?.answer.reply)
    }

    /// Like `EntryTable::ask`, for a prepared query or its inputs. If the last known answer is returned because
    /// the servers are slow, the request continues, and its answer renews the stored one.
    pub(super) async fn ask_query(
        &self,
        question: &ViewQuery,
        deadline: Deadline,
    ) -> Result<SourcedAnswer, RpcError> {
        debug_assert_eq!(question.consistency, Consistency::Stale, "others wait for the leader");
        let read = Arc::new(ClientRead::available(question.clone(), deadline));
        let plan = self.table.plan_without_peers(&read);

        let table = Arc::clone(&self.table);
        let own = Arc::clone(&read);
        let asking = async move {
            let (answer, source) = table.ask_servers(&own, &plan.first_attempt, &*table).await;
            Ok(SourcedAnswer::new(table.accepted(&own.question, answer).await?, source))
        };
        let mut asking = asking.boxed().fuse();

        let Some((last_known, key)) = self.table.stored_read(question) else { return asking.await };
        let answer = or_last_known(last_known, &key, &read, plan.last_known, &mut asking).await;

        if !asking.is_terminated()
            && self.table.contact.is_connected()
            && let Ok(permit) = Arc::clone(&self.table.late_queries).try_acquire_owned()
        {
            self.tasks.spawn_until_stop("late query", async move { drop((asking.await, permit)) });
        }
        Ok(answer?.into())
    }
}
