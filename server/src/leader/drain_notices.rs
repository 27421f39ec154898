//! Tells agents that the catalog has a request for their maintenance mode.
//!
//! The news travels as a gossip event, so agents keep no read open for it. Gossip repairs lost events, and
//! each agent also compares its state with the catalog after an election.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use model::Name;
use model::gossip::event::{CONTENT_BYTES_MAX, GossipEvent};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::LeaderContext;
use crate::problems;

/// Time for which further nodes are collected after an event.
const GATHER: Duration = Duration::from_millis(100);
/// Bytes that an event needs for the length of a name.
const LENGTH_BYTES: usize = 2;

/// The nodes whose agents have not been told yet. Only nodes of the catalog with an agent are added.
#[derive(Debug, Default)]
pub(crate) struct DrainNotices {
    nodes: Mutex<BTreeSet<Name>>,
    added: Notify,
}

impl DrainNotices {
    pub(crate) fn add(&self, nodes: Vec<Name>) {
        if !nodes.is_empty() {
            rt::lock(&self.nodes).extend(nodes);
            self.added.notify_one();
        }
    }
}

pub(super) async fn run(context: LeaderContext) {
    let notices = &context.duties.drain_notices;
    let mut problem = problems::DRAIN_NOTICES.handle();
    loop {
        notices.added.notified().await;
        let nodes = std::mem::take(&mut *rt::lock(&notices.nodes));
        for group in groups(nodes) {
            let event = GossipEvent::CompareServicesOfNodes(group.clone());
            problem.set(context.gossip.fire_event(event).await.err());
            if problem.is_failing() {
                notices.add(group);
            }
        }
        sleep(GATHER).await;
    }
}

/// Divides nodes among events. Gossip takes only few events at a time, so many nodes share one.
fn groups(mut nodes: BTreeSet<Name>) -> Vec<Vec<Name>> {
    // No member has so long a name, but a client can register anything in the catalog.
    nodes.retain(|node| node.len() + LENGTH_BYTES <= CONTENT_BYTES_MAX);

    let mut groups: Vec<Vec<Name>> = Vec::new();
    let mut bytes = 0;
    for node in nodes {
        let needed = node.len() + LENGTH_BYTES;
        bytes += needed;
        match groups.last_mut().filter(|_| bytes <= CONTENT_BYTES_MAX) {
            Some(group) => group.push(node),
            None => {
                groups.push(vec![node]);
                bytes = needed;
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_as_few_events_as_possible() {
        let sizes = |count: usize| -> Vec<usize> {
            let nodes = (0..count).map(|n| format!("node-{n:03}").into()).collect();
            groups(nodes).iter().map(Vec::len).collect()
        };

        assert_eq!(sizes(5), [5]);
        assert_eq!(sizes(100), [44, 44, 12]);
        assert!(groups(["n".repeat(CONTENT_BYTES_MAX).into()].into()).is_empty());
    }
}
