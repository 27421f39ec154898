//! Ranges of keys. Keys are compared as unsigned bytes.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// One key, or all keys from `start` up to an end.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRangeV1 {
    /// The first key of the range.
    pub start: Bytes,
    /// Where the range ends.
    pub end: RangeEndV1,
}

/// The end of a [`KeyRangeV1`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeEndV1 {
    /// The range has only its first key.
    Single,
    /// The range ends before this key. It is empty unless this key is above its start.
    Before(Bytes),
    /// The range has all keys from its start on.
    Open,
}

impl KeyRangeV1 {
    /// Returns the range of one key.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self { start: key.into(), end: RangeEndV1::Single }
    }

    /// Returns the range of all keys with this prefix. Transactions refuse an empty start, so the
    /// range of all keys starts at the lowest key, a zero byte.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let prefix = prefix.into();
        let end =
            prefix_end(&prefix).map_or(RangeEndV1::Open, |end| RangeEndV1::Before(end.into()));
        Self { start: if prefix.is_empty() { Bytes::from_static(&[0]) } else { prefix }, end }
    }

    /// Reads a range in etcd's notation: an empty end means one key, and a zero byte means no end.
    pub fn with_end(start: Bytes, end: Bytes) -> Self {
        let end = match &*end {
            [] => RangeEndV1::Single,
            [0] => RangeEndV1::Open,
            _ => RangeEndV1::Before(end),
        };
        Self { start, end }
    }

    /// Whether the range is [one key](RangeEndV1::Single).
    pub fn is_single(&self) -> bool {
        self.end == RangeEndV1::Single
    }

    /// Whether no key can be in the range.
    pub fn is_empty(&self) -> bool {
        matches!(&self.end, RangeEndV1::Before(end) if *end <= self.start)
    }

    /// Whether a key is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEndV1::Single => *self.start == *key,
            RangeEndV1::Before(end) => *self.start <= *key && *key < **end,
            RangeEndV1::Open => *self.start <= *key,
        }
    }

    /// Returns the bounds for a search in an ordered map. The end is never below the start.
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let start = &*self.start;
        let end = match &self.end {
            RangeEndV1::Single => Bound::Included(start),
            RangeEndV1::Before(end) => Bound::Excluded(start.max(&**end)),
            RangeEndV1::Open => Bound::Unbounded,
        };
        (Bound::Included(start), end)
    }

    /// Returns a long prefix that all keys of the range have. For [`KeyRangeV1::prefix`], it is that
    /// prefix.
    pub fn common_prefix(&self) -> Bytes {
        let length = match &self.end {
            RangeEndV1::Single => self.start.len(),
            RangeEndV1::Open => 0,
            RangeEndV1::Before(end) => {
                let equal = self.start.iter().zip(end.iter()).take_while(|(a, b)| a == b).count();
                // No key from `ab…` up to `ac` starts with `ac`.
                let next = self.start.get(equal).and_then(|byte| byte.checked_add(1));
                equal + usize::from(end.len() == equal + 1 && end.last().copied() == next)
            }
        };
        self.start.slice(..length)
    }
}

/// Returns the lowest key above all keys with this prefix. `None` if there is no such key.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds;

    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Bytes> {
        let byte = prop::sample::select(vec![0, 1, b'a', b'b', 254, 255]);
        prop::collection::vec(byte, 0..4).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn a_prefix_contains_the_keys_that_start_with_it(prefix in key(), key in key()) {
            let wanted = !key.is_empty() && key.starts_with(&prefix);
            prop_assert_eq!(KeyRangeV1::prefix(prefix).contains(&key), wanted);
        }

        #[test]
        fn bounds_and_common_prefix_fit_the_keys(start in key(), end in key(), key in key()) {
            let range = KeyRangeV1::with_end(start, end);
            let is_inside = RangeBounds::<[u8]>::contains(&range.bounds(), &*key);
            prop_assert_eq!(is_inside, range.contains(&key));
            prop_assert!(!is_inside || (key.starts_with(&range.common_prefix()) && !range.is_empty()));
        }
    }

    #[test]
    fn the_rest_of_a_prefix_has_it_as_common_prefix() {
        assert_eq!(KeyRangeV1::prefix("app/").common_prefix(), "app/");
        assert_eq!(KeyRangeV1::with_end("app/x".into(), "app0".into()).common_prefix(), "app/");
    }
}
