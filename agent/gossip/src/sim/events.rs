//! The queue of future events, ordered by time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// Order of events that happen at the same time. Network events come first, as in the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EventRank {
    Network,
    Timer,
}

/// A queue of events. The heap contains only small keys. The events themselves are stored
/// separately and never moved.
#[derive(Debug)]
pub(super) struct EventQueue<T> {
    heap: BinaryHeap<Reverse<(Duration, EventRank, u64, usize)>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
    sequence: u64,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), slots: Vec::new(), free: Vec::new(), sequence: 0 }
    }
}

impl<T> EventQueue<T> {
    pub(super) fn push(&mut self, at: Duration, rank: EventRank, event: T) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.sequence += 1;
        self.heap.push(Reverse((at, rank, self.sequence, slot)));
    }

    /// Removes and returns the next event, if it is due at `end` or before.
    pub(super) fn pop(&mut self, end: Duration) -> Option<(Duration, T)> {
        let Reverse((at, _, _, slot)) = *self.heap.peek()?;
        if at > end {
            return None;
        }
        self.heap.pop();
        self.free.push(slot);
        self.slots[slot].take().map(|event| (at, event))
    }
}
