//! A map from ranges of keys to values, which finds the ranges that contain a key.
//!
//! A range is stored under the prefix that all its keys have. A search looks up each prefix of the
//! key whose length is in use. So it does not depend on the number of other keys and prefixes.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::range::KeyRangeV1;

pub(super) struct RangeMap<T> {
    /// The ranges by the length of their common prefix, and then by this prefix.
    by_length: BTreeMap<usize, BTreeMap<Bytes, Vec<(KeyRangeV1, T)>>>,
    len: usize,
}

impl<T> RangeMap<T> {
    pub(super) fn new() -> Self {
        Self { by_length: BTreeMap::new(), len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, range: &KeyRangeV1) -> Option<&T> {
        let prefix = range.common_prefix();
        let ranges = self.by_length.get(&prefix.len())?.get(&prefix)?;
        ranges.iter().find(|(own, _)| own == range).map(|(_, value)| value)
    }

    /// Returns the value of a range. If there is none, inserts `new`.
    pub(super) fn get_or_insert(&mut self, range: &KeyRangeV1, new: T) -> &mut T {
        let prefix = range.common_prefix();
        let ranges = self.by_length.entry(prefix.len()).or_default().entry(prefix).or_default();
        let at = ranges.iter().position(|(own, _)| own == range).unwrap_or_else(|| {
            self.len += 1;
            ranges.reserve_exact(1);
            ranges.push((range.clone(), new));
            ranges.len() - 1
        });
        &mut ranges[at].1
    }

    /// Changes the value of a range, and removes the range unless `keep` returns true.
    pub(super) fn retain_one(&mut self, range: &KeyRangeV1, keep: impl FnOnce(&mut T) -> bool) {
        let prefix = range.common_prefix();
        let Some(by_prefix) = self.by_length.get_mut(&prefix.len()) else { return };
        let Some(ranges) = by_prefix.get_mut(&prefix) else { return };
        let Some(at) = ranges.iter().position(|(own, _)| own == range) else { return };
        if keep(&mut ranges[at].1) {
            return;
        }
        ranges.swap_remove(at);
        self.len -= 1;
        if ranges.is_empty() {
            by_prefix.remove(&prefix);
        }
        if by_prefix.is_empty() {
            self.by_length.remove(&prefix.len());
        }
    }

    /// Returns the values of the ranges that contain a key.
    pub(super) fn containing<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a T> {
        let lengths = self.by_length.range(..=key.len());
        let candidates = lengths.filter_map(move |(length, ranges)| ranges.get(&key[..*length]));
        candidates.flatten().filter(move |(range, _)| range.contains(key)).map(|(_, value)| value)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut (KeyRangeV1, T)> {
        self.by_length.values_mut().flat_map(BTreeMap::values_mut).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_ranges_with_a_key_are_found() {
        let keys = ["", "\0", "a", "a\0", "aa", "ab", "abc", "ac", "b"].map(Bytes::from);
        let pairs = keys.iter().flat_map(|start| keys.iter().map(move |end| (start, end)));
        let mut ranges: Vec<_> =
            pairs.map(|(start, end)| KeyRangeV1::with_end(start.clone(), end.clone())).collect();
        let mut map = RangeMap::new();
        for (number, range) in ranges.iter().enumerate() {
            map.get_or_insert(range, number);
        }
        while let Some(last) = ranges.pop() {
            map.retain_one(&last, |_| false);
            assert_eq!((map.len(), map.get(&last)), (ranges.len(), None));
            for key in &keys {
                let mut found: Vec<usize> = map.containing(key).copied().collect();
                found.sort_unstable();
                let wanted = (0..ranges.len()).filter(|number| ranges[*number].contains(key));
                assert_eq!(found, wanted.collect::<Vec<_>>(), "{key:?}");
            }
        }
        assert!(map.by_length.is_empty());
    }
}
