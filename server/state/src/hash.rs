//! Running hash over the results of all log entries. Replicas that applied the same log must have
//! the same hash; a difference proves that one of them has diverged.

use model::command::Outcome;
use model::wire::{self, WireKind};

use crate::change::{Change, Row};

/// Initial size in bytes of the buffer for the content of an outcome. It has space for the results
/// of a transaction that writes 64 keys.
const CONTENT_BYTES: usize = 2_048;

/// A 64-bit hash of a stream of bytes, computed eight bytes at a time. It detects divergence, but
/// does not resist attackers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunningHash(u64);

impl RunningHash {
    pub(crate) fn new(start: u64) -> Self {
        Self(start)
    }

    pub(crate) fn value(self) -> u64 {
        self.0
    }

    pub(crate) fn number(&mut self, number: u64) {
        // These are the constants of SplitMix64's finalizer, with which every input bit affects
        // every output bit.
        let mut x = (self.0.rotate_left(23) ^ number).wrapping_add(0x9e37_79b9_7f4a_7c15);
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = x ^ (x >> 31);
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.number(u64::from_le_bytes(*word));
        }
        let mut last = [0_u8; 8];
        for (to, from) in last.iter_mut().zip(rest) {
            *to = *from;
        }
        self.number(u64::from_le_bytes(last));
    }

    /// Adds an outcome. `content` is its [`encoded_content`].
    pub(crate) fn outcome(&mut self, outcome: &Outcome, content: &[u8]) {
        match outcome {
            Outcome::Done => self.number(1),
            Outcome::Bool(held) => self.number(2 + u64::from(*held)),
            Outcome::Txn(_)
            | Outcome::RangeTxn(_)
            | Outcome::AppConfig(_)
            | Outcome::Znode(_)
            | Outcome::Undo(_)
            | Outcome::Rejected(_) => self.bytes(content),
        }
    }

    /// Adds a change. `buffer` is used to encode rows. Its content does not matter.
    pub(crate) fn change(&mut self, change: &Change, buffer: &mut Vec<u8>) {
        self.bytes(change.namespace.as_bytes());
        if let Some(row) = change.rows().next() {
            row.record().hash_key(self);
        }
        self.number(change.table as u64);
        match &change.after {
            None => self.number(0),
            Some(Row::Kv(row)) => {
                // Hash the row field by field. Encoding the row first would copy the value, which
                // may be large.
                self.bytes(row.value());
                let row = row.numbers();
                for number in [row.flags, row.lock_index, row.version, row.lease.unwrap_or(0)] {
                    self.number(number);
                }
                self.number(row.create_index.0);
                self.number(row.modify_index.0);
                self.bytes(row.session.as_ref().map_or(&[], |id| &id.0[..]));
            }
            Some(Row::Znode(row)) => match &change.before {
                Some(Row::Znode(before)) => row.hash(Some(before), self),
                _ => row.hash(None, self),
            },
            Some(row) => {
                row.encode(buffer);
                self.bytes(buffer);
            }
        }
    }
}

/// Encodes the results of a transaction or of the configuration centre, or the reason of a
/// rejection. Returns no bytes for other outcomes.
pub(crate) fn encoded_content(outcome: &Outcome) -> Vec<u8> {
    let buffer = || Vec::with_capacity(CONTENT_BYTES);
    match outcome {
        Outcome::Done | Outcome::Bool(_) => Vec::new(),
        Outcome::Txn(done) => wire::append(buffer(), WireKind::SnapshotBlock, done),
        Outcome::RangeTxn(done) => {
            wire::append(Vec::with_capacity(64), WireKind::SnapshotBlock, done)
        }
        Outcome::AppConfig(done) => wire::append(buffer(), WireKind::SnapshotBlock, done),
        Outcome::Znode(done) => {
            wire::append(Vec::with_capacity(128), WireKind::SnapshotBlock, done)
        }
        Outcome::Undo(done) => wire::append(buffer(), WireKind::SnapshotBlock, done),
        Outcome::Rejected(why) => wire::append(buffer(), WireKind::SnapshotBlock, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(parts: &[&[u8]]) -> u64 {
        let mut hash = RunningHash::new(0);
        for part in parts {
            hash.bytes(part);
        }
        hash.value()
    }

    #[test]
    fn the_order_length_and_boundaries_of_parts_change_the_hash() {
        let all = [
            of(&[b"ab", b"c"]),
            of(&[b"a", b"bc"]),
            of(&[b"abc"]),
            of(&[b"abc\0"]),
            of(&[b"c", b"ab"]),
            of(&[]),
            of(&[b""]),
        ];
        for (i, a) in all.iter().enumerate() {
            for b in &all[i + 1..] {
                assert_ne!(a, b);
            }
        }
    }
}
