//! Reads the catalog for a comparison, after following the requests for maintenance mode that it has.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::Name;
use model::rpc::{Op, RpcError, TxnOp};

use super::diff::{BATCH_OPS_MAX, CatalogCopy};
use super::{CatalogSyncer, stops_all_pushes};
use crate::local::maintenance::Confirmation;

/// Maximum number of reads for one comparison, so that a stream of requests cannot stop anti-entropy.
const READS_MAX: usize = 4;

impl CatalogSyncer {
    /// Returns what the catalog has of this node. It still has a request only if a later command at this
    /// agent overrules it, or if the servers refuse its confirmation. The comparison then overwrites it.
    pub(super) async fn read_after_requests(&self) -> Result<CatalogCopy, RpcError> {
        let mut attempted = BTreeSet::new();
        let mut reads = 0;
        loop {
            // Only a read that begins after the wish for requests can fulfil it.
            let was_wanted = std::mem::take(&mut self.local.state().wants_requests);
            let read = self.read_catalog().await;
            let mut catalog =
                read.inspect_err(|_| self.local.state().wants_requests |= was_wanted)?;
            reads += 1;
            // The requests for a machine that has replaced this one are not ours to confirm.
            if catalog.node.as_ref().and_then(|node| node.id).is_some_and(|id| id != self.node_id) {
                return Ok(catalog);
            }

            let (mut confirmations, ticket) = self.local.follow_requests(&catalog.checks);
            confirmations.retain(|it| {
                attempted.insert((Name::clone(&it.request.id), it.request.modify_index))
            });
            if confirmations.is_empty() {
                return Ok(catalog);
            }

            // The store reports its own failure.
            if self.local.saved(ticket).await.is_err() || reads == READS_MAX {
                self.postpone(&confirmations, &mut catalog);
                return Ok(catalog);
            }
            for some in confirmations.chunks(BATCH_OPS_MAX) {
                let results = join_all(some.iter().map(|it| self.confirm(it))).await;
                results.into_iter().collect::<Result<(), _>>()?;
            }
        }
    }

    /// Sends a confirmation. The next read shows whether it has succeeded.
    async fn confirm(&self, confirmation: &Confirmation) -> Result<(), RpcError> {
        let write = Op::Txn(vec![TxnOp::Do(confirmation.op.clone())]);
        match self.ask(write, &confirmation.token).await {
            Err(error) if stops_all_pushes(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Hides requests from this comparison, so that they stay in the catalog for the next one.
    fn postpone(&self, confirmations: &[Confirmation], catalog: &mut CatalogCopy) {
        let ids: BTreeSet<&Name> = confirmations.iter().map(|it| &it.request.id).collect();
        catalog.checks.retain(|check| !ids.contains(&check.id));
        catalog.checks.extend(ids.iter().filter_map(|id| self.local.check(id)));
    }
}
