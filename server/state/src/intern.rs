//! A pool of recently used names, so that equal names share one allocation.
//! [`crate::table::TableRecord::intern`] selects the names of a row that are shared.
//!
//! The pool is not part of the replicated data, because it only saves memory on one server. It may
//! drop names at any time. All clones of a state share one pool.
//!
//! The pool has a fixed size. Many names, such as the ids of instances, occur only once. A pool of
//! all names would need more memory for them than it saves, and would be slower to search.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use model::Name;
use model::row::NameMap;

use crate::hash::RunningHash;

/// Length in bytes above which names are not pooled. Long names are rarely equal to others.
const NAME_BYTES_MAX: usize = 128;

/// Number of buckets. The hash of a name selects its bucket.
const BUCKETS: usize = 8_192;

/// Number of names in a bucket.
const BUCKET_NAMES: usize = 4;

/// Pool of names.
#[derive(Default)]
pub(crate) struct Interner {
    /// Empty until the first name is added.
    buckets: Mutex<Vec<Bucket>>,
}

/// Names in the order of their last use, with the most recent one first.
#[derive(Default)]
struct Bucket {
    /// A part of each name's hash, so that a search need not read the names that differ.
    hashes: [u16; BUCKET_NAMES],
    names: [Option<Name>; BUCKET_NAMES],
}

impl fmt::Debug for Interner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interner")
    }
}

impl Interner {
    /// Replaces the name by an equal one from the pool, or adds it to the pool.
    pub(crate) fn name(&self, name: &mut Name) {
        // A new name has two references: from its command and from its row. One with more was taken
        // from another row, so it is shared already.
        if name.is_empty() || Arc::strong_count(name) <= 2 {
            self.copied_name(name);
        }
    }

    /// Like [`Interner::name`], for a new name that its command has already copied into keys.
    pub(crate) fn copied_name(&self, name: &mut Name) {
        if name.is_empty() {
            // All empty names share one allocation.
            *name = Name::default();
            return;
        }
        if name.len() > NAME_BYTES_MAX {
            return;
        }
        let mut hash = RunningHash::new(0);
        hash.bytes(name.as_bytes());
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        buckets.resize_with(BUCKETS, Bucket::default);
        buckets[hash.value() as usize % BUCKETS].share(name, (hash.value() >> 48) as u16);
    }

    /// Replaces all names in the map by equal names from the pool.
    pub(crate) fn map(&self, map: &mut NameMap) {
        map.share_names(|key, value| {
            self.name(key);
            self.name(value);
        });
    }
}

impl Bucket {
    /// Replaces the name by an equal one from this bucket. If there is none, the name takes the
    /// place of the one that has been unused for the longest time.
    fn share(&mut self, name: &mut Name, hash: u16) {
        let mut entries = self.hashes.iter().zip(&self.names).enumerate();
        let found = entries.find_map(|(place, (known_hash, known))| {
            let known = known.as_ref().filter(|known| *known_hash == hash && *known == name)?;
            Some((place, Name::clone(known)))
        });
        let place = match found {
            Some((place, known)) => {
                *name = known;
                place
            }
            None => {
                let last = BUCKET_NAMES - 1;
                (self.hashes[last], self.names[last]) = (hash, Some(Name::clone(name)));
                last
            }
        };
        for place in (0..place).rev() {
            self.hashes.swap(place, place + 1);
            self.names.swap(place, place + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pooled(pool: &Interner, text: &str) -> Name {
        let mut name = text.into();
        pool.name(&mut name);
        assert_eq!(&*name, text);
        name
    }

    #[test]
    fn frequent_names_stay_shared_and_rare_ones_are_forgotten() {
        let pool = Interner::default();
        let (frequent, rare) = (pooled(&pool, "web"), pooled(&pool, "db"));
        assert!(Arc::ptr_eq(&rare, &pooled(&pool, "db")));
        for number in 0..10 * BUCKETS * BUCKET_NAMES {
            pooled(&pool, &number.to_string());
            if number % 100 == 0 {
                assert!(Arc::ptr_eq(&frequent, &pooled(&pool, "web")), "after {number} names");
            }
        }
        assert_eq!(Arc::strong_count(&rare), 1);
    }
}
