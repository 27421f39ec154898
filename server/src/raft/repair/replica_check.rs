//! Compares the replicas' state hashes while this server leads, and stops a replica whose hash
//! differs. The module `checkpoint` contains the comparison itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use net::Channel;

use crate::problems::STATES_DIFFER;
use crate::raft::encoding::{
    AddressedRequestV1, CheckpointsV1, HashMismatchV1, message, read_message,
};
use crate::raft::fault::StorageFaultHandler;
use crate::raft::metrics;
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::checkpoint::{HashComparison, StateHashPoint, compare};
use crate::raft::storage::machine::PublishedState;
use crate::raft::types::RaftId;

/// Interval at which the leader looks for a new checkpoint, which is a hash of the state at a
/// certain log index. The interval limits how often replicas are compared.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Timeout of a request to another server.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The task that records checkpoints while the cluster is idle, and on the leader compares the replicas.
pub(in crate::raft) struct ReplicaCheck {
    pub(in crate::raft) inbound: RaftRequestHandler,
    pub(in crate::raft) transport: Arc<dyn RaftTransport>,
}

impl ReplicaCheck {
    pub(in crate::raft) async fn run(self) {
        let mut compared = None;
        loop {
            let published = &self.inbound.published;
            let applied = published.applied();
            rt::sleep_until_tick(LOOK_EVERY).await;
            // The next regular checkpoint of an idle cluster may be days away. All servers rest at the
            // same entry, so they can compare their states there.
            if published.applied() == applied {
                published.note_current_checkpoint();
            }

            let newest = self.inbound.published.checkpoints().last().map(|one| one.index);
            if newest.is_none() || newest == compared || !self.inbound.raft.is_leader() {
                continue;
            }
            let (voters, servers) = self.configuration();
            let Some(comparison) = compare(&voters, &self.ask(&servers).await) else { continue };
            // A follower that lags slightly may not have reached this index yet. It is compared at
            // the next check.
            if let HashComparison::Agreed { index, servers: agreeing } = &comparison
                && Some(*index) == newest
                && *agreeing == servers.len()
            {
                compared = newest;
            }
            self.report(comparison, voters.len(), &servers).await;
        }
    }

    fn configuration(&self) -> (BTreeSet<RaftId>, BTreeMap<RaftId, SocketAddr>) {
        let configuration =
            metrics::look(&self.inbound.raft, |metrics| Arc::clone(&metrics.membership_config));
        let servers = configuration.nodes().map(|(id, node)| (*id, node.address)).collect();
        (configuration.voter_ids().collect(), servers)
    }

    /// Asks all servers for their checkpoints. Servers that do not respond in time are left out.
    async fn ask(
        &self,
        servers: &BTreeMap<RaftId, SocketAddr>,
    ) -> BTreeMap<RaftId, Vec<StateHashPoint>> {
        let asked = servers.iter().map(|(id, address)| async move {
            if id.0 == self.inbound.us {
                return Some((*id, self.inbound.published.checkpoints()));
            }
            let body = message(&AddressedRequestV1 { to: id.0, request: () });
            let channel = Channel::RaftControl;
            let call =
                self.transport.call(*address, channel, method::CHECKPOINTS, body, ANSWER_MAX);
            let response: CheckpointsV1 = read_message(&call.await.ok()?).ok()?;
            Some((*id, response.into()))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn report(
        &self,
        comparison: HashComparison,
        voters: usize,
        servers: &BTreeMap<RaftId, SocketAddr>,
    ) {
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        match comparison {
            HashComparison::Agreed { index, servers } => {
                tracing::debug!(index, servers, "the states of the servers are equal");
            }
            HashComparison::Odd { index, hash, agreeing, servers: odd } => {
                for id in odd {
                    STATES_DIFFER.fail("", format!("server {id} differs from the majority"));
                    tracing::error!(
                        server = %id, index, agreeing, voters,
                        "the state of a server differs from that of a majority of the voters, so \
                         that server is stopped; the last error message in its log says how to \
                         repair it"
                    );
                    let difference = HashMismatchV1 {
                        index,
                        hash,
                        agreeing: count(agreeing),
                        voters: count(voters),
                        decided: true,
                    };
                    self.notify(id, difference, servers).await;
                }
            }
            HashComparison::Split { index, groups } => {
                let ours = self.inbound.published.checkpoint_at(index).unwrap_or_default();
                let agreeing = groups.get(&ours).map_or(0, Vec::len);
                for (hash, ids) in groups.iter().filter(|(hash, _)| **hash != ours) {
                    let names: Vec<String> = ids.iter().map(|id| id.0.to_string()).collect();
                    let text = format!(
                        "after log entry {index}, these servers differ from this one: {}",
                        names.join(", ")
                    );
                    STATES_DIFFER.fail("", text);
                    tracing::error!(
                        servers = %names.join(", "), index, hash, ours,
                        "the states of the servers differ, and no state has a majority. It is \
                         therefore unknown which servers are wrong, and all of them keep running. \
                         This is a bug: please report it"
                    );
                    for id in ids {
                        let difference = HashMismatchV1 {
                            index,
                            hash: ours,
                            agreeing: count(agreeing),
                            voters: count(voters),
                            decided: false,
                        };
                        self.notify(*id, difference, servers).await;
                    }
                }
            }
        }
    }

    async fn notify(
        &self,
        id: RaftId,
        difference: HashMismatchV1,
        servers: &BTreeMap<RaftId, SocketAddr>,
    ) {
        if id.0 == self.inbound.us {
            handle_difference(&difference, &self.inbound.published, &self.inbound.on_fault);
            return;
        }
        let Some(address) = servers.get(&id) else { return };
        let body = message(&AddressedRequestV1 { to: id.0, request: difference });
        let (channel, number) = (Channel::RaftControl, method::DIFFERENCE);
        let told = self.transport.call(*address, channel, number, body, ANSWER_MAX).await;
        if let Err(cause) = told {
            // The server may have stopped before it could respond. If it is still running, the next
            // check notifies it again.
            tracing::info!(server = %id, %cause,
                "cannot inform a server that its state differs from that of the others; it may \
                 have stopped already");
        }
    }
}

/// Handles the leader's notification that, at a certain log index, this server's state has another
/// hash than the state of the other servers. Ignores the notification if this server has no
/// checkpoint at this index, or if the checkpoint has the same hash as the other servers.
pub(in crate::raft) fn handle_difference(
    difference: &HashMismatchV1,
    published: &PublishedState,
    on_fault: &StorageFaultHandler,
) {
    let HashMismatchV1 { index, hash, agreeing, voters, decided } = difference;
    let Some(ours) = published.checkpoint_at(*index).filter(|ours| ours != hash) else { return };
    let what = format!(
        "the state of this server differs from that of {agreeing} of {voters} voters after log \
         entry {index}: hash {ours:016x} here, {hash:016x} there"
    );
    if *decided {
        let remedy = "keep the data directory for a report; then run `muster operator raft reset \
                      -force -data-dir=…` here and start again: this server refetches all data";
        on_fault.raise(&what, "state machine", remedy);
    } else {
        tracing::error!(
            "{what}. No state has a majority, so it is unknown which servers are wrong, and all of \
             them keep running. This is a bug: please report it"
        );
    }
}
