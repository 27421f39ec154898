//! A key-value row as the tables store it: one immutable allocation behind one pointer.
//!
//! Most of a large state consists of such rows, so everything except key and value is packed. This
//! is the layout, with the sizes of the fixed fields in bytes:
//!
//! ```text
//! count 8 | key length 4, tail length 1, shape 1, pad 2 | length 8 | key | value | tail
//! ```
//!
//! The tail contains the row's other fields, such as indexes and flags, as LEB128 numbers. Fields
//! with their usual value are omitted. The bits of the shape say which fields are present. A table
//! is a set of rows, not a map from keys to rows, so a key is not stored a second time outside its
//! row.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use model::row::{KvV1, is_lock_key};
use model::{LogIndex, SessionId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use triomphe::ThinArc;

/// A key, its value and its numbers. Cloning only increments a reference count.
///
/// Equal rows have equal bytes, because the same numbers always result in the same shape and tail.
#[derive(Clone, PartialEq, Eq)]
pub struct KvRow(ThinArc<Head, u8>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    key_bytes: u32,
    tail_bytes: u8,
    shape: u8,
}

/// The fields of [`KvV1`] except key and value. Snapshots contain them in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvNumbers {
    /// Number chosen by the client; not interpreted.
    pub flags: u64,
    /// Number of times the lock was acquired.
    pub lock_index: u64,
    /// Session that holds the lock.
    pub session: Option<SessionId>,
    /// Version of the row: 1 when created, and one more with each change.
    pub version: u64,
    /// Id of the lease that owns the key.
    pub lease: Option<u64>,
    /// Index of the entry that created the row.
    pub create_index: LogIndex,
    /// Index of the entry that last changed the row.
    pub modify_index: LogIndex,
}

impl KvNumbers {
    /// Returns the row with these numbers.
    pub fn row(self, key: Bytes, value: Bytes) -> KvV1 {
        let Self { flags, lock_index, session, version, lease, create_index, modify_index } = self;
        KvV1 { key, value, flags, lock_index, session, version, lease, create_index, modify_index }
    }
}

/// Bits of the shape. Each bit says whether the tail contains a certain number. The create index
/// always comes first, followed by the present numbers in the order of their bits.
mod shape {
    /// Modify index minus create index. If absent, both indexes are equal.
    pub(super) const MODIFIED: u8 = 1;
    /// Version of the row. If absent, the version is 1.
    pub(super) const VERSION: u8 = 1 << 1;
    /// Flags of the key. If absent, the flags are 0.
    pub(super) const FLAGS: u8 = 1 << 2;
    /// Lock index of the key. If absent, the lock index is 0.
    pub(super) const LOCK_INDEX: u8 = 1 << 3;
    /// Id of the key's lease. If absent, the key has no lease.
    pub(super) const LEASE: u8 = 1 << 4;
    /// The 16 bytes of the session's id. If absent, the key is not locked.
    pub(super) const SESSION: u8 = 1 << 5;
}

/// Maximum length of a 64-bit number in LEB128, in bytes.
const LEB128_BYTES_MAX: usize = 10;
/// Maximum length of a tail, in bytes.
const TAIL_BYTES_MAX: usize = 6 * LEB128_BYTES_MAX + 16;

impl KvRow {
    /// Creates a row from copies of key and value.
    ///
    /// # Panics
    /// If the key has 4 GiB or more. Frames are limited to far less, so no request can contain such
    /// a key.
    pub fn new(key: &[u8], value: &[u8], numbers: &KvNumbers) -> Self {
        let mut tail = Tail::default();
        let shape = tail.numbers(numbers);
        let tail = tail.bytes();
        let head = Head {
            key_bytes: u32::try_from(key.len()).expect("frames are far below 4 GiB"),
            tail_bytes: tail.len() as u8,
            shape,
        };
        let mut block = Vec::with_capacity(key.len() + value.len() + tail.len());
        block.extend_from_slice(key);
        block.extend_from_slice(value);
        block.extend_from_slice(tail);
        Self(ThinArc::from_header_and_slice(head, &block))
    }

    /// The key of the row. This function does not look for the value, as `split` does, because each
    /// search in a table calls it about a dozen times.
    pub fn key(&self) -> &[u8] {
        self.0.slice.split_at(self.0.header.header.key_bytes as usize).0
    }

    /// The value of the row.
    pub fn value(&self) -> &[u8] {
        self.split().1
    }

    /// Splits the allocation into key, value and tail.
    fn split(&self) -> (&[u8], &[u8], &[u8]) {
        let head = &self.0.header.header;
        // Neither split can panic: only `new` creates rows, and it stores the correct lengths.
        let (key, rest) = self.0.slice.split_at(head.key_bytes as usize);
        let (value, tail) = rest.split_at(rest.len() - usize::from(head.tail_bytes));
        (key, value, tail)
    }

    /// Unpacks everything except key and value.
    pub fn numbers(&self) -> KvNumbers {
        let shape = self.0.header.header.shape;
        let mut tail = self.split().2;
        let create = leb128(&mut tail);
        let mut next = |bit: u8| (shape & bit != 0).then(|| leb128(&mut tail));
        KvNumbers {
            create_index: LogIndex(create),
            modify_index: LogIndex(create.wrapping_add(next(shape::MODIFIED).unwrap_or(0))),
            version: next(shape::VERSION).unwrap_or(1),
            flags: next(shape::FLAGS).unwrap_or(0),
            lock_index: next(shape::LOCK_INDEX).unwrap_or(0),
            lease: next(shape::LEASE),
            session: (shape & shape::SESSION != 0)
                .then(|| tail.first_chunk().map(|id| SessionId(*id)))
                .flatten(),
        }
    }

    /// Index of the entry that last changed the row.
    pub fn modify_index(&self) -> LogIndex {
        self.numbers().modify_index
    }

    /// Session that holds the lock.
    pub fn session(&self) -> Option<SessionId> {
        self.numbers().session
    }

    /// Returns a row with the same key and value but other numbers.
    pub fn with_numbers(&self, numbers: &KvNumbers) -> Self {
        Self::new(self.key(), self.value(), numbers)
    }

    /// Whether the key belongs to a lock, a semaphore or a lease, or is the remains of a lock.
    pub(crate) fn is_lock(&self) -> bool {
        let KvNumbers { flags, lock_index, session, lease, .. } = self.numbers();
        session.is_some() || is_lock_key(flags, lock_index, lease)
    }

    pub(crate) fn without_value(&self) -> Self {
        Self::new(self.key(), b"", &self.numbers())
    }

    /// Returns the key as a lock that refers to no session or lease, and has no value.
    pub(crate) fn as_released_lock(&self) -> Self {
        let numbers = KvNumbers { lock_index: 1, session: None, lease: None, ..self.numbers() };
        Self::new(self.key(), b"", &numbers)
    }

    /// Returns the key without copying it. The returned bytes keep the whole row in memory.
    pub fn key_bytes(&self) -> Bytes {
        Bytes::from_owner(RowOwner(self.clone())).slice(..self.key().len())
    }

    /// Converts to a [`KvV1`]. Key and value are not copied: they refer to the row's memory and
    /// keep it allocated.
    pub fn unpack(&self) -> KvV1 {
        let (key, value, _) = self.split();
        let block = Bytes::from_owner(RowOwner(self.clone()));
        let value = block.slice(key.len()..key.len() + value.len());
        self.numbers().row(block.slice(..key.len()), value)
    }

    /// Converts to a shared [`KvV1`].
    pub fn unpack_shared(&self) -> Arc<KvV1> {
        Arc::new(self.unpack())
    }

    /// Converts to a [`KvV1`] with an empty value. The key is a copy, so that it does not keep the
    /// row's value in memory.
    pub fn unpack_bare(&self) -> KvV1 {
        self.numbers().row(Bytes::copy_from_slice(self.key()), Bytes::new())
    }
}

/// Lets [`Bytes`] refer to the memory of a row, which then stays allocated.
struct RowOwner(KvRow);

impl AsRef<[u8]> for RowOwner {
    fn as_ref(&self) -> &[u8] {
        &self.0.0.slice
    }
}

/// The tail of a row while it is being written.
struct Tail {
    bytes: [u8; TAIL_BYTES_MAX],
    len: usize,
}

impl Default for Tail {
    fn default() -> Self {
        Self { bytes: [0; TAIL_BYTES_MAX], len: 0 }
    }
}

impl Tail {
    /// Appends the numbers and returns the shape, which says which numbers were written.
    fn numbers(&mut self, numbers: &KvNumbers) -> u8 {
        let create = numbers.create_index.0;
        self.leb128(create);
        let mut shape = 0;
        let modified = numbers.modify_index.0.wrapping_sub(create);
        for (bit, number) in [
            (shape::MODIFIED, Some(modified).filter(|n| *n != 0)),
            (shape::VERSION, Some(numbers.version).filter(|n| *n != 1)),
            (shape::FLAGS, Some(numbers.flags).filter(|n| *n != 0)),
            (shape::LOCK_INDEX, Some(numbers.lock_index).filter(|n| *n != 0)),
            (shape::LEASE, numbers.lease),
        ] {
            if let Some(number) = number {
                shape |= bit;
                self.leb128(number);
            }
        }
        if let Some(SessionId(id)) = numbers.session {
            shape |= shape::SESSION;
            id.into_iter().for_each(|byte| self.push(byte));
        }
        shape
    }

    fn leb128(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.push(number as u8);
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// Reads the first LEB128 number of the tail, and removes it from the tail.
fn leb128(tail: &mut &[u8]) -> u64 {
    let mut number = 0;
    let mut shift = 0;
    while let Some((byte, rest)) = tail.split_first() {
        *tail = rest;
        number |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if byte & 0x80 == 0 {
            break;
        }
    }
    number
}

impl fmt::Debug for KvRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unpack().fmt(f)
    }
}

impl From<&KvV1> for KvRow {
    fn from(row: &KvV1) -> Self {
        let KvV1 { flags, lock_index, session, version, lease, create_index, modify_index, .. } =
            *row;
        let numbers =
            KvNumbers { flags, lock_index, session, version, lease, create_index, modify_index };
        Self::new(&row.key, &row.value, &numbers)
    }
}

/// The fields of [`KvV1`] with borrowed bytes. Both types have the same fields in the same order,
/// and postcard adds nothing around a nested struct, so their encodings are equal.
#[derive(Serialize, Deserialize)]
struct BorrowedKv<'a> {
    #[serde(serialize_with = "as_bytes")]
    key: &'a [u8],
    #[serde(serialize_with = "as_bytes")]
    value: &'a [u8],
    numbers: KvNumbers,
}

/// Writes a slice in one piece. By default, serde would write each byte separately.
fn as_bytes<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(bytes)
}

impl Serialize for KvRow {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let (key, value, _) = self.split();
        BorrowedKv { key, value, numbers: self.numbers() }.serialize(to)
    }
}

impl<'de> Deserialize<'de> for KvRow {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let BorrowedKv { key, value, numbers } = BorrowedKv::deserialize(from)?;
        Ok(Self::new(key, value, &numbers))
    }
}

#[cfg(test)]
mod tests {
    use model::wire::{self, WireKind};
    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = u64> {
        prop_oneof![Just(0), Just(1), Just(127), Just(128), Just(u64::MAX), any::<u64>()]
    }

    prop_compose! {
        fn rows()(
            (key, value) in (
                prop::collection::vec(any::<u8>(), 0..40), prop::collection::vec(any::<u8>(), 0..400)
            ),
            session in prop::option::of(any::<[u8; 16]>().prop_map(SessionId)),
            lease in prop::option::of(number()),
            (flags, lock_index, version) in (number(), number(), number()),
            (create, modify) in (number(), number()),
        ) -> KvV1 {
            KvV1 {
                key: key.into(),
                value: value.into(),
                flags,
                lock_index,
                session,
                version,
                lease,
                create_index: LogIndex(create),
                modify_index: LogIndex(modify),
            }
        }
    }

    proptest! {
        #[test]
        fn a_packed_row_has_the_content_of_the_row(row in rows(), other in rows()) {
            let packed = KvRow::from(&row);
            prop_assert_eq!(packed.key(), &row.key);
            prop_assert_eq!(packed.value(), &row.value);
            prop_assert_eq!(packed.modify_index(), row.modify_index);
            prop_assert_eq!(packed.session(), row.session);
            prop_assert_eq!(packed.key_bytes(), &row.key);
            prop_assert_eq!(
                packed.unpack_bare(), KvV1 { value: Bytes::new(), ..row.clone() }
            );
            prop_assert_eq!(&packed.unpack(), &row);
            prop_assert_eq!(packed == KvRow::from(&other), row == other);
            prop_assert_eq!(&packed, &KvRow::from(&row));
        }

        #[test]
        fn a_packed_row_has_the_encoding_of_the_row(row in rows()) {
            let packed = KvRow::from(&row);
            let bytes = wire::encode(WireKind::SnapshotBlock, &row);
            prop_assert_eq!(&wire::encode(WireKind::SnapshotBlock, &packed), &bytes);
            let read: KvRow = wire::decode(WireKind::SnapshotBlock, &bytes, 1 << 20).expect("readable");
            prop_assert_eq!(read.unpack(), row);
        }
    }

    #[test]
    fn rows_with_equal_bytes_but_different_keys_differ() {
        let numbers = KvNumbers {
            flags: 1,
            lock_index: 2,
            session: None,
            version: 3,
            lease: None,
            create_index: LogIndex(4),
            modify_index: LogIndex(5),
        };
        assert_ne!(KvRow::new(b"ab", b"c", &numbers), KvRow::new(b"a", b"bc", &numbers));
    }

    #[test]
    fn the_longest_tail_fits() {
        let most = u64::MAX;
        let numbers = KvNumbers {
            flags: most,
            lock_index: most,
            session: Some(SessionId([0xff; 16])),
            version: most,
            lease: Some(most),
            create_index: LogIndex(most),
            modify_index: LogIndex(most - 1),
        };
        let row = KvRow::new(b"k", b"v", &numbers);
        assert_eq!(row.numbers(), numbers);
        assert_eq!(usize::from(row.0.header.header.tail_bytes), TAIL_BYTES_MAX);
    }

    #[test]
    fn a_usual_row_takes_little_more_memory_than_key_and_value() {
        let numbers = KvNumbers {
            flags: 0,
            lock_index: 0,
            session: None,
            version: 1,
            lease: None,
            create_index: LogIndex(1_000_000),
            modify_index: LogIndex(1_000_000),
        };
        let row = KvRow::new(b"bench/123456", &[7; 256], &numbers);
        assert_eq!(size_of::<KvRow>(), size_of::<usize>());
        assert_eq!(row.0.slice.len(), 12 + 256 + 3);
        assert_eq!(size_of::<Head>(), 8);
    }

    #[test]
    fn an_unpacked_row_outlives_the_packed_one() {
        let row = KvRow::from(&KvV1 {
            key: "k".into(),
            value: "v".into(),
            flags: 0,
            lock_index: 0,
            session: None,
            version: 1,
            lease: None,
            create_index: LogIndex(1),
            modify_index: LogIndex(1),
        });
        let unpacked = row.unpack();
        drop(row);
        assert_eq!((&unpacked.key[..], &unpacked.value[..]), (&b"k"[..], &b"v"[..]));
    }
}
