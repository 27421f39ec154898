//! The keys that an etcd user may read and write.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::acl::Access;
use crate::range::{KeyRangeV1, RangeEndV1};
use crate::row::EtcdPermissionV1;

/// The permissions of all roles of a user together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdPermissions {
    /// The keys that the user may read.
    pub readable: KeySet,
    /// The keys that the user may write.
    pub writable: KeySet,
}

impl EtcdPermissions {
    /// Combines permissions.
    pub fn new(permissions: &[&EtcdPermissionV1]) -> Self {
        let keys = |is_included: fn(&EtcdPermissionV1) -> bool| {
            let included = permissions.iter().copied().filter(|one| is_included(one));
            KeySet::new(included.map(bounds).collect())
        };
        Self { readable: keys(|one| one.read), writable: keys(|one| one.write) }
    }

    /// Returns the keys for which an access is allowed.
    pub fn keys(&self, access: Access) -> &KeySet {
        match access {
            Access::Read | Access::List => &self.readable,
            Access::Write => &self.writable,
        }
    }
}

/// The first key of a range, and the first key after it. `None` if the range has no end.
type Bounds = (Bytes, Option<Bytes>);

fn bounds(permission: &EtcdPermissionV1) -> Bounds {
    let end = match &permission.range_end[..] {
        [] => Some(permission.key.iter().copied().chain([0]).collect()),
        [0] => None,
        _ => Some(permission.range_end.clone()),
    };
    // No key is empty, so a range that begins at a zero byte also includes all lower keys.
    let start = if permission.key[..] == [0] { Bytes::new() } else { permission.key.clone() };
    (start, end)
}

/// A set of keys, as sorted ranges that neither overlap nor touch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySet(Vec<Bounds>);

impl KeySet {
    fn new(mut ranges: Vec<Bounds>) -> Self {
        ranges.retain(|(start, end)| end.as_ref().is_none_or(|end| start < end));
        ranges.sort_unstable();
        ranges.dedup_by(|(start, end), (_, last_end)| {
            let is_joined = last_end.as_ref().is_none_or(|last_end| *start <= *last_end);
            if is_joined {
                *last_end = last_end.take().zip(end.take()).map(|(one, other)| one.max(other));
            }
            is_joined
        });
        Self(ranges)
    }

    /// Whether the set contains this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.last_from(key).is_some_and(|end| end.is_none_or(|end| key < end))
    }

    /// Whether the set contains all keys of a range. For an empty range, it must contain the start.
    pub fn covers(&self, range: &KeyRangeV1) -> bool {
        let start = &range.start[..];
        let end = match &range.end {
            RangeEndV1::Single => return self.contains(start),
            RangeEndV1::Before(end) => Some(&end[..]),
            RangeEndV1::Open => None,
        };
        self.last_from(start).is_some_and(|own| {
            own.is_none_or(|own| start < own && end.is_some_and(|end| end <= own))
        })
    }

    /// Returns the end of the last range that does not begin after this key.
    fn last_from(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let after = self.0.partition_point(|(start, _)| start[..] <= *key);
        Some(self.0.get(after.checked_sub(1)?)?.1.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Returns all keys of 1 to `length` bytes with the values 0, 1 and 2.
    fn keys(length: usize) -> Vec<Vec<u8>> {
        let shorter = if length > 1 { keys(length - 1) } else { Vec::new() };
        let starts = shorter.into_iter().chain([Vec::new()]);
        starts
            .flat_map(|start| (0..3).map(move |last| [start.clone(), vec![last]].concat()))
            .collect()
    }

    fn grants(permission: &EtcdPermissionV1, key: &[u8]) -> bool {
        match &permission.range_end[..] {
            [] => *key == permission.key[..],
            [0] => *key >= permission.key[..],
            end => *key >= permission.key[..] && key < end,
        }
    }

    proptest! {
        #[test]
        fn a_range_is_covered_if_each_of_its_keys_is_granted(
            granted in vec((vec(0_u8..3, 1..3), vec(0_u8..3, 0..3), any::<bool>()), 0..6),
            start in vec(0_u8..3, 1..3),
            end in proptest::option::of(vec(0_u8..3, 1..3)),
        ) {
            let granted = granted.into_iter().map(|(key, end, read)| EtcdPermissionV1 {
                key: key.into(),
                range_end: end.into(),
                read,
                write: !read,
            });
            let granted: Vec<EtcdPermissionV1> = granted.collect();
            let readable = EtcdPermissions::new(&granted.iter().collect::<Vec<_>>()).readable;
            let reads = |key: &[u8]| granted.iter().any(|one| one.read && grants(one, key));
            // Longer keys are needed, because they lie between the keys of the permissions.
            let all = keys(3);
            for key in &all {
                prop_assert_eq!(readable.contains(key), reads(key));
            }
            let is_inside =
                |key: &&Vec<u8>| **key >= start && end.as_ref().is_none_or(|end| *key < end);
            let expected = reads(&start) && all.iter().filter(is_inside).all(|key| reads(key));
            let end = end.clone().map_or(RangeEndV1::Open, |end| RangeEndV1::Before(end.into()));
            let range = KeyRangeV1 { start: start.clone().into(), end };
            prop_assert_eq!(readable.covers(&range), expected);
        }
    }
}
