//! A znode as the table stores it: one immutable allocation behind one pointer, with its key, its
//! data and its encoded stat.
//!
//! The *key* is the path with a zero byte in place of the last slash, and empty for the root. So the
//! children of a znode are adjacent and sorted by name, and each znode comes after its parent.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use model::Name;
use model::row::{ZnodeKindV1, ZnodeStatV1, ZnodeV1};
use model::wire::{self, WireKind};
use model::znode::ZnodeAclV1;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use triomphe::ThinArc;

use crate::hash::RunningHash;

/// Maximum size in bytes of data that is stored in the row itself. Each change of a child makes a new
/// row for the parent, so larger data is shared between these rows.
const INLINE_BYTES_MAX: usize = 1_024;

/// Size of an encoded stat that is rarely exceeded, in bytes.
const STAT_BYTES: usize = 64;

/// Bytes that each znode counts towards the limit of its namespace, in addition to its path, data and
/// ACL. This number can never change.
const ROW_BYTES: usize = 128;

/// A znode. Cloning only increments a reference count.
#[derive(Clone, PartialEq, Eq)]
pub struct ZnodeRow(ThinArc<Head, u8>);

#[derive(Clone, Default, PartialEq, Eq)]
struct Head {
    acl: ZnodeAclV1,
    large_data: Option<Arc<Bytes>>,
    key_bytes: u32,
    inline_bytes: u16,
    has_data: bool,
    /// Follows from the stat, and saves decoding it. [`ZnodeRow::pack`] sets it.
    is_persistent: bool,
}

/// Returns the key of the znode with this path.
pub(super) fn key_of(path: &str) -> Vec<u8> {
    let mut key = if path == "/" { Vec::new() } else { path.as_bytes().to_vec() };
    if let Some(slash) = key.iter_mut().rfind(|byte| **byte == b'/') {
        *slash = 0;
    }
    key
}

fn name_of(bytes: &[u8]) -> Name {
    str::from_utf8(bytes).expect("keys are made from paths").into()
}

impl ZnodeRow {
    /// Creates a row. The size of the data is taken from the data, and not from `stat`.
    pub(crate) fn new(
        path: &str,
        data: Option<&Bytes>,
        acl: ZnodeAclV1,
        stat: ZnodeStatV1,
    ) -> Self {
        Self::with_key(&key_of(path), data, acl, stat)
    }

    /// Returns the same znode with other data.
    pub(crate) fn with_data(&self, data: Option<&Bytes>, stat: ZnodeStatV1) -> Self {
        Self::with_key(self.key(), data, self.acl().clone(), stat)
    }

    /// Returns the same znode with another ACL.
    pub(crate) fn with_acl(&self, acl: ZnodeAclV1, stat: ZnodeStatV1) -> Self {
        Self::pack(Head { acl, ..self.head().clone() }, self.key(), self.inline_data(), &stat)
    }

    /// Returns the same znode with another stat.
    pub(crate) fn with_stat(&self, stat: ZnodeStatV1) -> Self {
        self.with_acl(self.acl().clone(), stat)
    }

    fn with_key(key: &[u8], data: Option<&Bytes>, acl: ZnodeAclV1, stat: ZnodeStatV1) -> Self {
        let inline = data.filter(|it| it.len() <= INLINE_BYTES_MAX).map_or(&[][..], |it| &it[..]);
        let head = Head {
            acl,
            large_data: data.filter(|it| it.len() > INLINE_BYTES_MAX).cloned().map(Arc::new),
            // Frames and blocks are far below 4 GiB.
            key_bytes: key.len() as u32,
            inline_bytes: inline.len() as u16,
            has_data: data.is_some(),
            ..Head::default()
        };
        let data_bytes = data.map_or(0, Bytes::len) as u32;
        Self::pack(head, key, inline, &ZnodeStatV1 { data_bytes, ..stat })
    }

    fn pack(mut head: Head, key: &[u8], inline: &[u8], stat: &ZnodeStatV1) -> Self {
        head.is_persistent = stat.kind == ZnodeKindV1::Persistent;
        let mut block = Vec::with_capacity(key.len() + inline.len() + STAT_BYTES);
        block.extend_from_slice(key);
        block.extend_from_slice(inline);
        let block = wire::append(block, WireKind::SnapshotBlock, stat);
        Self(ThinArc::from_header_and_slice(head, &block))
    }

    fn head(&self) -> &Head {
        &self.0.header.header
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.0.slice[..self.head().key_bytes as usize]
    }

    fn inline_data(&self) -> &[u8] {
        &self.0.slice[self.head().key_bytes as usize..][..usize::from(self.head().inline_bytes)]
    }

    fn encoded_stat(&self) -> &[u8] {
        &self.0.slice[self.head().key_bytes as usize + usize::from(self.head().inline_bytes)..]
    }

    fn data_slice(&self) -> &[u8] {
        self.head().large_data.as_ref().map_or(self.inline_data(), |data| &data[..])
    }

    /// Returns the path.
    pub fn path(&self) -> Name {
        let mut path = self.key().to_vec();
        match path.iter_mut().rfind(|byte| **byte == 0) {
            Some(separator) => *separator = b'/',
            None => path.push(b'/'),
        }
        name_of(&path)
    }

    /// Returns the last part of the path.
    pub fn name(&self) -> Name {
        name_of(self.key().rsplit(|byte| *byte == 0).next().unwrap_or_default())
    }

    /// Returns the data.
    pub fn data(&self) -> Option<Bytes> {
        match &self.head().large_data {
            Some(data) => Some(Bytes::clone(data)),
            None => self.head().has_data.then(|| Bytes::copy_from_slice(self.inline_data())),
        }
    }

    /// Returns the ACL.
    pub fn acl(&self) -> &ZnodeAclV1 {
        &self.head().acl
    }

    /// Whether the znode is of the kind [`ZnodeKindV1::Persistent`].
    pub(super) fn is_persistent(&self) -> bool {
        self.head().is_persistent
    }

    /// Decodes the stat.
    pub fn stat(&self) -> ZnodeStatV1 {
        let decoded = wire::decode(WireKind::SnapshotBlock, self.encoded_stat(), usize::MAX);
        decoded.expect("this process has encoded it")
    }

    /// Returns the size that counts towards the limit of the namespace, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        ROW_BYTES + self.key().len() + self.data_slice().len() + self.acl().bytes()
    }

    /// Adds the row to the hash that replicas compare. `before` is the row that it replaces.
    pub(crate) fn hash(&self, before: Option<&Self>, hash: &mut RunningHash) {
        hash.bytes(self.encoded_stat());
        hash.number(self.bytes() as u64);
        let large_data = |row: &Self| row.head().large_data.as_ref().map(Arc::as_ptr);
        if large_data(self).is_none() || before.and_then(large_data) != large_data(self) {
            hash.bytes(self.data_slice());
        }
    }

    /// Returns the whole znode.
    pub fn unpack(&self) -> ZnodeV1 {
        ZnodeV1 { path: self.path(), data: self.data(), acl: self.acl().clone(), stat: self.stat() }
    }
}

impl fmt::Debug for ZnodeRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unpack().fmt(f)
    }
}

impl Serialize for ZnodeRow {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.unpack().serialize(to)
    }
}

impl<'de> Deserialize<'de> for ZnodeRow {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let ZnodeV1 { path, data, acl, stat } = ZnodeV1::deserialize(from)?;
        Ok(Self::new(&path, data.as_ref(), acl, stat))
    }
}
