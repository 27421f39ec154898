//! Checks that a cluster still has a majority after it has lost a voter.
//!
//! A server uses a new configuration as soon as it is in its log (Raft §6). If the remaining voters
//! cannot commit the change, the cluster can neither complete it nor undo it, and accepts no further
//! write.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::rpc::RpcError;

use super::{peer_stats, rejected};
use crate::raft::types::RaftId;
use crate::raft::{Node, metrics};

impl Node {
    /// Fails unless a majority of the voters other than `without` can acknowledge log entries now.
    /// Asks these voters, because their regular reports may be seconds old.
    pub(super) async fn must_leave_a_majority(&self, without: RaftId) -> Result<(), RpcError> {
        let configuration =
            metrics::look(&self.core, |metrics| Arc::clone(&metrics.membership_config));
        let mut answers: FuturesUnordered<_> = configuration
            .nodes()
            .filter(|(id, _)| **id != without && peer_stats::votes(&configuration, id))
            .map(|(id, node)| self.obstacle(*id, node.address))
            .collect();
        let (mut missing, mut first_obstacle) = (answers.len() / 2 + 1, None);
        while let Some(obstacle) = answers.next().await {
            match obstacle {
                Some(obstacle) => first_obstacle = first_obstacle.or(Some(obstacle)),
                None if missing == 1 => return Ok(()),
                None => missing -= 1,
            }
        }
        match first_obstacle {
            Some(obstacle) => {
                Err(rejected(format!("without {without} there would be no majority: {obstacle}")))
            }
            // There is no other voter. openraft rejects such a change itself.
            None => Ok(()),
        }
    }

    /// Returns why a voter cannot acknowledge log entries, and what an operator can do. Returns
    /// `None` if it can. `configured` is its address in the Raft configuration.
    async fn obstacle(&self, id: RaftId, configured: SocketAddr) -> Option<String> {
        if id.0 == self.config.node_id {
            return None;
        }
        let address = self.addresses.get(&id).unwrap_or(configured);
        match peer_stats::ask(&*self.transport, address).await {
            Ok(stats) if stats.id == id.0 => (!stats.may_vote).then(|| {
                format!(
                    "server {id} has lost its log and cannot vote; wait until it is a non-voter"
                )
            }),
            Ok(_) | Err(_) => {
                Some(format!("server {id} does not respond; start it, or remove it first"))
            }
        }
    }
}
