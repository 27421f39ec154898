//! The keys or services of a namespace whose changes are missing up to some entry.

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::LogPointV1;

// All servers must keep the same gaps, so these numbers change only with the state version.

/// Bytes that a gap counts in addition to its name. It is less than any change counts.
const GAP_BYTES: usize = 64;
/// Maximum length in bytes of the prefix of merged gaps. It bounds the work of a lookup.
const PREFIX_BYTES_MAX: usize = 128;

/// Says that changes are missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GapV1 {
    /// A key, or the name of a service in lower case.
    pub(crate) name: Bytes,
    /// Whether several gaps were merged for lack of room. Any name with this prefix may then lack changes.
    pub(crate) is_prefix: bool,
    /// The last entry with a missing change.
    pub(crate) up_to: LogPointV1,
}

/// The gaps of one namespace. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct Gaps {
    exact: OrdMap<Bytes, LogPointV1>,
    prefixes: OrdMap<Bytes, LogPointV1>,
    bytes: u64,
}

impl Gaps {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.exact.len() + self.prefixes.len()
    }

    /// Returns the last missing change that is certain to be one of this name.
    pub(crate) fn exactly(&self, name: &[u8]) -> Option<LogPointV1> {
        self.exact.get(name).copied()
    }

    /// Returns the last missing change that may be one of this name.
    pub(crate) fn of(&self, name: &[u8]) -> Option<LogPointV1> {
        let lengths =
            (0..=name.len().min(PREFIX_BYTES_MAX)).take_while(|_| !self.prefixes.is_empty());
        let merged = lengths.filter_map(|length| self.prefixes.get(&name[..length]).copied());
        merged.chain(self.exactly(name)).max()
    }

    /// Returns each gap as its name, whether that is a prefix, and its last entry.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], bool, LogPointV1)> {
        let exact = self.exact.iter().map(|(name, up_to)| (&**name, false, *up_to));
        exact.chain(self.prefixes.iter().map(|(name, up_to)| (&**name, true, *up_to)))
    }

    /// Returns all gaps from an O(1) copy.
    pub(crate) fn rows(&self) -> impl Iterator<Item = GapV1> + Send + use<> {
        let row = |is_prefix| move |(name, up_to)| GapV1 { name, is_prefix, up_to };
        let exact = self.exact.clone().into_iter().map(row(false));
        exact.chain(self.prefixes.clone().into_iter().map(row(true)))
    }

    /// Adds a gap, or extends the one with its name.
    pub(crate) fn add(&mut self, GapV1 { name, is_prefix, up_to }: GapV1) {
        let map = if is_prefix { &mut self.prefixes } else { &mut self.exact };

        match map.get_mut(&name) {
            Some(known) => *known = up_to.max(*known),
            None => {
                self.bytes += size(&name);
                map.insert(name, up_to);
            }
        }
    }

    /// Adds the gaps of one large entry, merged as far as is needed to fit into `bytes_max`.
    pub(super) fn add_merged(&mut self, mut gaps: Vec<GapV1>, bytes_max: u64) {
        while gaps.len() > 1 && gaps.iter().map(|gap| size(&gap.name)).sum::<u64>() > bytes_max {
            gaps = halved(gaps);
        }
        gaps.into_iter().for_each(|gap| self.add(gap));
    }

    /// Frees bytes by merging. In the end, one gap covers all names, and counts nothing.
    pub(super) fn merge(&mut self) {
        let gaps: Vec<_> = std::mem::take(self).rows().collect();

        match &gaps[..] {
            [only] => self.add(GapV1 { name: Bytes::new(), is_prefix: true, up_to: only.up_to }),
            _ => halved(gaps).into_iter().for_each(|gap| self.add(gap)),
        }
    }

    /// Keeps the gaps for which `is_kept` is true. Its arguments are the items of [`Self::iter`].
    pub(super) fn retain(&mut self, is_kept: impl Fn(&[u8], bool, LogPointV1) -> bool) {
        for (map, is_prefix) in [(&mut self.exact, false), (&mut self.prefixes, true)] {
            let gone = map.iter().filter(|(name, up_to)| !is_kept(name, is_prefix, **up_to));

            for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                self.bytes -= size(&name);
                map.remove(&name);
            }
        }
    }

    pub(super) fn has_right_size(&self) -> bool {
        self.iter().map(|(name, ..)| size(name)).sum::<u64>() == self.bytes
    }
}

/// The empty name is free, so that any limit has room for one gap in each namespace.
fn size(name: &[u8]) -> u64 {
    if name.is_empty() { 0 } else { (GAP_BYTES + name.len()) as u64 }
}

/// Merges the gaps whose names are most alike, so that about half as many remain at most.
fn halved(mut gaps: Vec<GapV1>) -> Vec<GapV1> {
    gaps.sort_by(|one, other| one.name.cmp(&other.name));
    let mut lengths: Vec<_> = gaps.array_windows().map(|[one, next]| shared(one, next)).collect();
    lengths.sort_unstable();
    let Some(&median) = lengths.get(lengths.len() / 2) else { return gaps };

    let merged = |group: &[GapV1]| match group {
        [first, .., last] => Some(GapV1 {
            name: Bytes::copy_from_slice(&first.name[..shared(first, last)]),
            is_prefix: true,
            up_to: group.iter().map(|gap| gap.up_to).max()?,
        }),
        _ => group.first().cloned(),
    };
    gaps.chunk_by(|one, next| shared(one, next) >= median).filter_map(merged).collect()
}

/// Returns the length of the prefix that would cover both gaps.
fn shared(one: &GapV1, other: &GapV1) -> usize {
    let pairs = one.name.iter().zip(&other.name).take(PREFIX_BYTES_MAX);
    pairs.take_while(|(one, other)| one == other).count()
}
