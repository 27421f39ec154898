//! The reports of agents that receive no gossip.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use model::NodeId;
use model::gossip::members::Membership;
use net::DEAF_REPORT_EVERY;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::consensus::Consensus;
use crate::peers::Peers;

/// The nodes whose reports the leader has received and not yet handled. Has at most one entry for
/// each node of the catalog.
#[derive(Debug, Default)]
pub(crate) struct DeafReports {
    nodes: Mutex<BTreeSet<NodeId>>,
    arrived: Notify,
}

impl DeafReports {
    pub(crate) fn add(&self, node: NodeId) {
        rt::lock(&self.nodes).insert(node);
        self.arrived.notify_one();
    }

    pub(in crate::leader) fn take(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut rt::lock(&self.nodes))
    }

    /// Waits until [`DeafReports::take`] may return a node.
    pub(in crate::leader) async fn arrival(&self) {
        self.arrived.notified().await;
    }
}

/// Reports to the leader while this server is deaf, as a client agent does.
pub(crate) async fn report_own_deafness(
    us: NodeId,
    gossip: Arc<dyn Membership>,
    consensus: Arc<dyn Consensus>,
    peers: Arc<dyn Peers>,
) {
    loop {
        gossip.deafness().await;
        let pause = sleep(DEAF_REPORT_EVERY);
        let leader = consensus.leadership().get().leader.filter(|(id, _)| *id != us);
        if let Some((_, leader)) = leader.filter(|_| !gossip.has_lost_address()) {
            // The next report replaces one that has failed.
            let _ = peers.report_deaf(leader, us).await;
        }
        pause.await;
    }
}
