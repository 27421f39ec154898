//! Partitions of the simulated network.

/// The partitions: which nodes cannot reach which others.
#[derive(Debug, Clone, Default)]
pub struct Cuts {
    /// The nodes on one side of a partition. They and the nodes on the other side cannot reach each
    /// other.
    split: Set,
    /// For each sender, the nodes that it cannot reach.
    ways: Vec<Set>,
}

impl Cuts {
    /// Drops everything that `from` sends to `to`. The other direction is not affected.
    pub fn one_way(
        &mut self,
        from: impl IntoIterator<Item = usize>,
        to: impl IntoIterator<Item = usize> + Clone,
    ) {
        for from in from {
            if self.ways.len() <= from {
                self.ways.resize_with(from + 1, Set::default);
            }
            to.clone().into_iter().filter(|to| *to != from).for_each(|to| self.ways[from].add(to));
        }
    }

    /// Drops everything between two nodes.
    pub fn between(&mut self, one: usize, other: usize) {
        self.one_way([one], [other]);
        self.one_way([other], [one]);
    }

    /// Removes all partitions.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn blocks(&self, from: usize, to: usize) -> bool {
        self.split.has(from) != self.split.has(to)
            || self.ways.get(from).is_some_and(|unreached| unreached.has(to))
    }
}

/// Creates a partition that separates these nodes from all others.
impl FromIterator<usize> for Cuts {
    fn from_iter<I: IntoIterator<Item = usize>>(nodes: I) -> Self {
        let mut cuts = Self::default();
        nodes.into_iter().for_each(|node| cuts.split.add(node));
        cuts
    }
}

impl<const N: usize> From<[usize; N]> for Cuts {
    fn from(nodes: [usize; N]) -> Self {
        nodes.into_iter().collect()
    }
}

/// A set of small numbers, with one bit each.
#[derive(Debug, Clone, Default)]
struct Set(Vec<u64>);

impl Set {
    fn add(&mut self, item: usize) {
        if self.0.len() <= item / 64 {
            self.0.resize(item / 64 + 1, 0);
        }
        self.0[item / 64] |= 1 << (item % 64);
    }

    fn has(&self, item: usize) -> bool {
        self.0.get(item / 64).is_some_and(|word| word & (1 << (item % 64)) != 0)
    }
}
