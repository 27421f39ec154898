//! Tests whether large messages reach the other voters. With a wrong MTU they do not, although
//! heartbeats pass.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use net::Channel;

use super::network::{RaftLinks, ServerAddresses};
use super::transport::{RaftTransport, method};
use crate::raft::encoding::{AddressedRequestV1, message, read_message};
use crate::raft::types::{RaftId, StoredMembership};
use crate::raft::{Core, metrics};

/// The body of a probe. It fills a packet even on a link with jumbo frames.
static PADDING: [u8; 16 << 10] = [0; 16 << 10];

/// A probe may take this many times as long as a step of a read. That is 3 s with the shortest
/// timeouts, which is enough for a link of 50 kbit/s.
const PROBE_STEPS: u32 = 3;

/// Sends probes to the other voters.
#[derive(Clone)]
pub(in crate::raft) struct LinkCheck {
    transport: Arc<dyn RaftTransport>,
    addresses: ServerAddresses,
    probe_timeout: Duration,
}

impl LinkCheck {
    pub(in crate::raft) fn new(links: &RaftLinks) -> Self {
        Self {
            transport: Arc::clone(&links.transport),
            addresses: links.addresses.clone(),
            probe_timeout: links.timing.read_timeout() * PROBE_STEPS,
        }
    }

    /// Returns whether this server and those that answer its probe are a quorum. The server `without`
    /// does not count.
    pub(in crate::raft) async fn reaches_quorum(
        &self,
        core: &Core,
        without: Option<RaftId>,
    ) -> bool {
        let configuration = configuration(core);
        let us = *core.node_id();
        let others = self.voters_except(&configuration, us).filter(|(id, _)| Some(*id) != without);
        let mut probes: FuturesUnordered<_> = others.map(|(id, at)| self.probe(id, at)).collect();

        let mut reached = BTreeSet::from([us]);
        while !is_quorum(&configuration, &reached) {
            let Some(answered) = probes.next().await else { return false };
            reached.extend(answered);
        }
        true
    }

    /// Returns a follower whose probes reach a quorum without this leader. The leader cannot count,
    /// because its log is longer than the follower's, so it would refuse its vote.
    pub(in crate::raft) async fn find_successor(&self, core: &Core) -> Option<RaftId> {
        let configuration = configuration(core);
        let us = *core.node_id();
        let others = self.voters_except(&configuration, us);
        let mut questions: FuturesUnordered<_> =
            others.map(|(id, at)| self.ask(us, id, at)).collect();

        while let Some(able) = questions.next().await {
            if able.is_some() {
                return able;
            }
        }
        None
    }

    fn voters_except(
        &self,
        configuration: &StoredMembership,
        us: RaftId,
    ) -> impl Iterator<Item = (RaftId, SocketAddr)> {
        let others = configuration.voter_ids().filter(move |id| *id != us);
        others.filter_map(|id| Some((id, self.addresses.get(&id)?)))
    }

    /// Returns `id` if the probe has arrived.
    async fn probe(&self, id: RaftId, at: SocketAddr) -> Option<RaftId> {
        let body = Bytes::from_static(&PADDING);
        let call =
            self.transport.call(at, Channel::Snapshot, method::PROBE, body, self.probe_timeout);

        call.await.ok().map(|_| id)
    }

    /// Returns `id` if that server says that it could lead.
    async fn ask(&self, us: RaftId, id: RaftId, at: SocketAddr) -> Option<RaftId> {
        let body = message(&AddressedRequestV1 { to: id.0, request: us.0 });
        let limit = self.probe_timeout;
        let call = self.transport.call(at, Channel::RaftControl, method::CHECK_LINKS, body, limit);

        let could_lead: bool = read_message(&call.await.ok()?).ok()?;
        could_lead.then_some(id)
    }
}

fn configuration(core: &Core) -> Arc<StoredMembership> {
    metrics::look(core, |metrics| Arc::clone(&metrics.membership_config))
}

/// Returns whether the servers are a majority of each set of voters.
fn is_quorum(configuration: &StoredMembership, servers: &BTreeSet<RaftId>) -> bool {
    let has_majority =
        |voters: &BTreeSet<RaftId>| voters.intersection(servers).count() > voters.len() / 2;
    configuration.get_joint_config().iter().all(has_majority)
}
