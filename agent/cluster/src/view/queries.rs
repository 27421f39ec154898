//! Reads of prepared queries, which are not cached and still must not wait for silent servers.

use std::sync::Arc;
use std::time::Duration;

use model::backend::BoxFuture;
use model::rpc::{Consistency, Reply, RpcResult};

use super::table::PATIENCE;
use super::{View, ViewQuery};
use crate::link::{Patience, ask_twice};

/// Longest wait for servers that answer other requests, as those do that have just started.
const SLOW_MAX: Duration = Duration::from_secs(1);

impl View {
    /// Like [`View::ask_query`]. If the question needs a leader that stays silent, any server may answer.
    pub(super) async fn execute_query(&self, question: &ViewQuery, hold: Duration) -> RpcResult {
        if question.consistency != Consistency::Stale {
            let (patience, start) = (Patience::with_leader(&question.op), self.table.clock.now());
            tokio::select! {
                biased;
                answer = ask_twice(|| self.ask_query(question, hold)) => return answer,
                () = self.table.until_outage() => {}
                () = patience.elapse(&*self.table.backend, start) => {}
            }
        }
        self.ask_query(&ViewQuery { consistency: Consistency::Stale, ..question.clone() }, hold)
            .await
    }

    /// Returns the result or the definition of a prepared query in our datacenter: that of a server,
    /// or else the last known one.
    pub(super) async fn ask_query(&self, question: &ViewQuery, hold: Duration) -> RpcResult {
        let (table, own) = (Arc::clone(&self.table), question.clone());
        let mut asking: BoxFuture<'static, RpcResult> =
            Box::pin(async move { Ok(table.ask_briefly(&own, hold).await?.into_reply()) });
        let known = tokio::select! {
            biased;
            answer = &mut asking => return answer,
            Some(known) = self.known_once_silent(question) => known,
        };
        // If the servers are only slow, their answer renews the last known one.
        if let Ok(permit) = Arc::clone(&self.table.late_queries).try_acquire_owned() {
            self.tasks.spawn_until_stop("late query", async move { drop((asking.await, permit)) });
        }
        Ok(known)
    }

    async fn known_once_silent(&self, question: &ViewQuery) -> Option<Reply> {
        self.last_known().filter(|_| question.consistency == Consistency::Stale)?;
        self.until_silent().await;
        let (last_known, read) = self.table.stored_read(question)?;
        last_known.recent(&read).await
    }

    /// Returns when the servers do not even answer a trivial request in time, at the earliest after
    /// [`PATIENCE`]. A slow query alone gets [`SLOW_MAX`], because it may ask other datacenters.
    pub(super) async fn until_silent(&self) {
        let patience = Patience { slow: SLOW_MAX, ..Patience::fixed(PATIENCE) };
        patience.elapse(&*self.table.backend, self.table.clock.now()).await;
    }
}
