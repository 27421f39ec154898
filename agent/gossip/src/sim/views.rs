//! Stores the state that each node shows for every other node. Each state takes one byte. Counts of
//! the states make common queries fast.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::{Member, MemberState, Members};

use crate::pool::PoolKind;

/// The id of the first node. The next nodes have the next ids.
const FIRST: u128 = 0x0100;

/// The id of the node with this index.
pub fn node_id(index: usize) -> NodeId {
    NodeId((FIRST + index as u128).to_be_bytes())
}

/// A change of the state that one node publishes for another node. The first state that a node
/// publishes for another node also counts as a change, unless it is "alive".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateChange {
    /// When the change was published.
    pub at: Duration,
    /// The node that published the change.
    pub by: usize,
    /// The node whose state has changed.
    pub of: usize,
    /// The new state of this node.
    pub state: MemberState,
}

/// The states that running nodes show for every node.
#[derive(Debug, Default)]
pub(super) struct MemberViews {
    /// For each observer, the state of every node; 0 if unknown.
    held: Vec<Vec<u8>>,
    /// For each node, how many other nodes show it in each state.
    counts: Vec<[u32; 5]>,
    running: Vec<bool>,
    running_count: u32,
    /// For each node, the number of the latest published list in which its entry was new or
    /// changed. With it, `publish` finds the nodes that a new list no longer contains.
    marks: Vec<u64>,
    mark: u64,
    /// The indexes of the members of the WAN pool. In a LAN pool, the index follows from the id.
    /// This is not possible here, because a server has the same id in both pools.
    wan: BTreeMap<NodeId, usize>,
}

impl MemberViews {
    /// Adds a node that has just started and knows no other node.
    pub(super) fn start(&mut self, node: usize, pool: PoolKind, id: NodeId) {
        self.stop(node);
        if pool == PoolKind::Wan {
            self.wan.insert(id, node);
        }
        let count = self.held.len().max(node + 1);
        self.held.resize_with(count, Vec::new);
        // Never shrink `counts`: other nodes may know nodes whose index is `count` or higher.
        self.counts.resize(self.counts.len().max(count), [0; 5]);
        self.running.resize(count, false);
        self.running[node] = true;
        self.running_count += 1;
    }

    /// Removes a node that has stopped, and the states that it showed for other nodes.
    pub(super) fn stop(&mut self, node: usize) {
        if !std::mem::take(self.running.get_mut(node).unwrap_or(&mut false)) {
            return;
        }
        self.running_count -= 1;
        for (of, state) in std::mem::take(&mut self.held[node]).into_iter().enumerate() {
            if of != node {
                self.counts[of][usize::from(state)] -= u32::from(state != 0);
            }
        }
    }

    fn index(&self, pool: PoolKind, id: NodeId) -> Option<usize> {
        match pool {
            PoolKind::Lan => usize::try_from(u128::from_be_bytes(id.0).checked_sub(FIRST)?).ok(),
            PoolKind::Wan => self.wan.get(&id).copied(),
        }
    }

    fn set(&mut self, by: usize, of: usize, state: Option<MemberState>) -> Option<MemberState> {
        let state = state.map_or(0, |state| state as u8);
        if self.counts.len() <= of {
            self.counts.resize(of + 1, [0; 5]);
        }
        if self.marks.len() <= of {
            self.marks.resize(of + 1, 0);
        }
        let held = &mut self.held[by];
        if held.len() <= of {
            held.resize(of + 1, 0);
        }
        let before = std::mem::replace(&mut held[of], state);
        if by != of {
            self.counts[of][usize::from(before)] -= u32::from(before != 0);
            self.counts[of][usize::from(state)] += u32::from(state != 0);
        }
        decode(before)
    }

    /// Applies a new list of members that one node has published, and adds the relevant changes to
    /// `history`.
    pub(super) fn publish(
        &mut self,
        at: Duration,
        (by, pool): (usize, PoolKind),
        before: &Members,
        after: &Members,
        history: &mut Vec<StateChange>,
    ) {
        let (old, new) = difference(&before.list, &after.list);
        self.mark += 1;
        for member in new {
            let (Some(of), state) = (self.index(pool, member.id), member.state) else { continue };
            let was = self.set(by, of, Some(state));
            self.marks[of] = self.mark;
            if was != Some(state) && (was.is_some() || state != MemberState::Alive) {
                history.push(StateChange { at, by, of, state });
            }
        }
        for member in old {
            if let Some(gone) = self.index(pool, member.id)
                && self.marks[gone] != self.mark
            {
                self.set(by, gone, None);
            }
        }
    }

    pub(super) fn state(&self, by: usize, of: usize) -> Option<MemberState> {
        decode(*self.held.get(by)?.get(of)?)
    }

    /// Whether every other running node shows this state for `of`.
    pub(super) fn all_hold(&self, of: usize, state: MemberState) -> bool {
        let others = self.running_count - u32::from(self.running[of]);
        self.counts[of][state as usize] == others
    }

    pub(super) fn all_know_all(&self) -> bool {
        let mut running = (0..self.running.len()).filter(|node| self.running[*node]);
        running.all(|node| self.all_hold(node, MemberState::Alive))
    }

    /// Returns the share of ordered pairs of running nodes in which the first node shows the second
    /// as alive.
    pub(super) fn known(&self) -> f64 {
        let running = (0..self.running.len()).filter(|node| self.running[*node]);
        let known: u64 = running.map(|node| u64::from(self.counts[node][1])).sum();
        let pairs = u64::from(self.running_count) * u64::from(self.running_count.saturating_sub(1));
        known as f64 / pairs.max(1) as f64
    }
}

fn decode(state: u8) -> Option<MemberState> {
    use MemberState::{Alive, Failed, Leaving, Left};
    [Alive, Leaving, Left, Failed].into_iter().find(|known| *known as u8 == state)
}

/// Removes the start and the end that two lists have in common.
fn difference<'a>(
    mut old: &'a [Arc<Member>],
    mut new: &'a [Arc<Member>],
) -> (&'a [Arc<Member>], &'a [Arc<Member>]) {
    while let ([a, old_rest @ ..], [b, new_rest @ ..]) = (old, new)
        && Arc::ptr_eq(a, b)
    {
        (old, new) = (old_rest, new_rest);
    }
    while let ([old_rest @ .., a], [new_rest @ .., b]) = (old, new)
        && Arc::ptr_eq(a, b)
    {
        (old, new) = (old_rest, new_rest);
    }
    (old, new)
}
