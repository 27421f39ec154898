//! Sends messages through other agents as well, if the direct way to their receiver seems to be cut.
//!
//! Gossip keeps a member alive as long as any agent reaches it. Without these messages, a cut between two
//! live agents would leave a reader with outdated statements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use rt::Rng;

use super::{DATAGRAM_MAX, MessagePart};
use crate::roster::MemberRing;

/// Number of agents that are asked to forward a datagram. A larger message goes to one.
const CARRIERS: usize = 3;

/// Time after a forwarded message in which responses take the same way back.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// Time for which unanswered requests try that way too.
const MEMORY_TIME: Duration = Duration::from_secs(60);

/// The agents that may be out of direct reach.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    /// The receivers of this turn's requests that have been repeated without a response.
    unresponsive: BTreeSet<NodeId>,
    /// For each sender of a forwarded message: the agent that has carried it, and when.
    ways_back: BTreeMap<NodeId, (NodeId, Duration)>,
}

impl Forwarding {
    pub(crate) fn on_unanswered(&mut self, receiver: NodeId) {
        self.unresponsive.insert(receiver);
    }

    pub(crate) fn on_forwarded(&mut self, sender: NodeId, carrier: NodeId, now: Duration) {
        self.ways_back.insert(sender, (carrier, now));
    }

    /// Returns the copies of a turn's messages, each with the agent that is asked to forward it.
    pub(crate) fn copies(
        &mut self,
        messages: &[(NodeId, Vec<u8>)],
        own: NodeId,
        roster: &MemberRing,
        rng: &Rng,
        now: Duration,
    ) -> Vec<(NodeId, Vec<u8>)> {
        self.ways_back.retain(|_, (_, time)| now < *time + MEMORY_TIME);
        let (unresponsive, mut copies) = (std::mem::take(&mut self.unresponsive), Vec::new());
        for (to, message) in messages {
            let way_back = self
                .ways_back
                .get(to)
                .filter(|(_, time)| now < *time + RESPONSE_TIME || unresponsive.contains(to));
            let mut carriers = BTreeSet::from_iter(way_back.map(|(via, _)| *via));
            if unresponsive.contains(to) {
                let others = roster.following(rng.u64()).map(|member| member.id);
                let count = if message.len() <= DATAGRAM_MAX { CARRIERS } else { 1 };
                carriers.extend(others.filter(|id| ![own, *to].contains(id)).take(count));
            }
            let copy =
                || MessagePart::Forward { to: *to, message: Bytes::copy_from_slice(message) };
            copies.extend(carriers.into_iter().map(|via| (via, copy().encode())));
        }
        copies
    }
}
