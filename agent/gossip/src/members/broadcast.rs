//! Broadcasts other than the SWIM library's updates: records (a node's name and tags), leave
//! intents, reasons for failures, and the news that failed members are returning. They use the
//! space that the library leaves in each packet, and their queues are bounded.
//!
//! The library's own custom broadcasts are not used. They would starve while many updates are
//! queued, and the library never drops a broadcast that does not fit.
//!
//! Each kind of broadcast has its own queue, and the kinds take turns at being first in a packet.
//! So a thousand new members do not delay a leave intent, and a thousand leave intents do not delay
//! a record. User events are not sent here, because they have packets of their own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;

use crate::wire::envelope::{DatagramBuilder, ExtensionKind};

/// Maximum number of queued broadcasts of one kind. If there are more, the broadcast that was sent
/// most often is dropped. Members that missed it notice the difference from the digests in acks.
pub(crate) const QUEUE_MAX: usize = 4_096;
/// The kinds of broadcast, in the order in which they take turns at being first in a packet. A kind
/// with an empty queue passes its turn to the next one. Leave intents and records are the usual
/// kinds, and each of them is first in about every other packet.
pub(crate) const KINDS: [ExtensionKind; 5] = [
    ExtensionKind::Intent,
    ExtensionKind::FailureReason,
    ExtensionKind::Record,
    ExtensionKind::Brief,
    ExtensionKind::Heal,
];

/// The order of broadcasts within a queue. Those with the most remaining transmissions come first,
/// and among these the newest.
type BroadcastRank = (Reverse<u32>, Reverse<u64>);

#[derive(Debug)]
struct Item {
    rank: BroadcastRank,
    bytes: Vec<u8>,
}

/// The queues of broadcasts, one for each kind.
#[derive(Debug, Default)]
pub(crate) struct Broadcasts {
    queues: [Queue; KINDS.len()],
    sequence: u64,
    /// Index of the kind of broadcast that comes first in the next packet.
    first: usize,
}

impl Broadcasts {
    pub(crate) fn len(&self) -> usize {
        self.queues.iter().map(|queue| queue.items.len()).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Queues a broadcast, to be sent in `sendings` packets. The broadcast replaces an older one of
    /// the same kind about the same node.
    pub(crate) fn add(
        &mut self,
        extension: ExtensionKind,
        node: NodeId,
        bytes: Vec<u8>,
        sendings: u32,
    ) {
        let kind = KINDS.iter().position(|kind| *kind == extension);
        let queue = &mut self.queues[kind.expect("every kind that the core broadcasts is listed")];
        self.sequence += 1;
        queue.add(node, Item { rank: (Reverse(sendings), Reverse(self.sequence)), bytes });
    }

    /// Adds as many broadcasts to a packet as fit.
    pub(crate) fn fill(&mut self, builder: &mut DatagramBuilder) {
        for turn in 0..KINDS.len() {
            let kind = (self.first + turn) % KINDS.len();
            self.queues[kind].fill(KINDS[kind], builder);
        }
        self.first = (self.first + 1) % KINDS.len();
    }
}

/// The queue for one kind of broadcast. It has at most one broadcast per node, because a newer one
/// replaces the older.
#[derive(Debug, Default)]
struct Queue {
    items: BTreeMap<NodeId, Item>,
    order: BTreeSet<(BroadcastRank, NodeId)>,
}

impl Queue {
    fn add(&mut self, node: NodeId, item: Item) {
        self.remove(&node);
        if self.items.len() >= QUEUE_MAX
            && let Some((_, last)) = self.order.last().copied()
        {
            self.remove(&last);
            metrics::counter!("serf.broadcast.dropped").increment(1);
        }
        self.order.insert((item.rank, node));
        self.items.insert(node, item);
    }

    fn fill(&mut self, extension: ExtensionKind, builder: &mut DatagramBuilder) {
        let mut sent = Vec::new();
        for (_, node) in &self.order {
            if builder.room() < crate::wire::record::LeaveIntent::LEN {
                break;
            }
            if let Some(item) = self.items.get(node)
                && item.bytes.len() <= builder.room()
            {
                builder.put(extension, &item.bytes);
                sent.push(*node);
            }
        }
        for node in sent {
            self.count_sending(node);
        }
    }

    fn count_sending(&mut self, node: NodeId) {
        let Some(item) = self.items.get_mut(&node) else { return };
        self.order.remove(&(item.rank, node));
        item.rank.0.0 = item.rank.0.0.saturating_sub(1);
        if item.rank.0.0 == 0 {
            self.items.remove(&node);
        } else {
            self.order.insert((item.rank, node));
        }
    }

    fn remove(&mut self, node: &NodeId) {
        if let Some(item) = self.items.remove(node) {
            self.order.remove(&(item.rank, *node));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::envelope::open;

    fn packet(queue: &mut Broadcasts, payload: usize) -> Vec<Vec<u8>> {
        let mut builder = DatagramBuilder::new(9, 9, payload);
        queue.fill(&mut builder);
        let bytes = builder.finish(&vec![0; payload]);
        let opened = open(&bytes).expect("ours");
        opened.extensions.iter().map(|(_, bytes)| bytes.to_vec()).collect()
    }

    #[test]
    fn each_broadcast_is_sent_the_given_number_of_times_least_sent_first() {
        let mut queue = Broadcasts::default();
        queue.add(ExtensionKind::Record, NodeId([1; 16]), vec![1; 800], 2);
        assert_eq!(packet(&mut queue, 100), [vec![1; 800]]);
        queue.add(ExtensionKind::Record, NodeId([2; 16]), vec![2; 800], 2);
        assert_eq!(packet(&mut queue, 100), [vec![2; 800]]);
        let mut rest = vec![packet(&mut queue, 100), packet(&mut queue, 100)];
        rest.sort();
        assert_eq!(rest, [[vec![1; 800]], [vec![2; 800]]]);
        assert!(queue.is_empty() && packet(&mut queue, 100).is_empty());
        for kind in KINDS {
            queue.add(kind, NodeId([1; 16]), vec![kind as u8; 8], 1);
        }
        assert_eq!(packet(&mut queue, 100).len(), KINDS.len());
    }

    #[test]
    fn newer_broadcasts_replace_older_ones_and_large_ones_wait_for_space() {
        let mut queue = Broadcasts::default();
        queue.add(ExtensionKind::Record, NodeId([1; 16]), vec![1; 800], 2);
        queue.add(ExtensionKind::Record, NodeId([1; 16]), vec![2; 800], 2);
        assert!(packet(&mut queue, 1_000).is_empty());
        assert_eq!(packet(&mut queue, 100), [vec![2; 800]]);
        assert_eq!(queue.len(), 1);
    }

    #[test]
    fn many_broadcasts_of_one_kind_neither_delay_nor_displace_others() {
        for (flood, length, other, other_length) in [
            (ExtensionKind::Record, 300, ExtensionKind::Intent, 33),
            (ExtensionKind::Intent, 33, ExtensionKind::Record, 300),
        ] {
            let mut queue = Broadcasts::default();
            queue.add(other, NodeId([9; 16]), vec![9; other_length], 4);
            for i in 0..QUEUE_MAX + 10 {
                queue.add(flood, NodeId((i as u128).to_be_bytes()), vec![0; length], 3);
            }
            assert_eq!(queue.len(), QUEUE_MAX + 1);
            // In each packet, the message of the SWIM library has the maximum size.
            let packets: Vec<_> = (0..8).map(|_| packet(&mut queue, 1_000)).collect();
            let with_other = packets.iter().filter(|list| list.contains(&vec![9; other_length]));
            assert_eq!(with_other.count(), 4, "{flood:?}");
            assert!(packets.iter().all(|list| !list.is_empty()));
        }
    }
}
