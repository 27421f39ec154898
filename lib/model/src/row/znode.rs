//! The rows of znodes and of ZooKeeper's sessions.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{LogIndex, Name};
use crate::znode::ZnodeAclV1;

/// A node of ZooKeeper's tree.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZnodeV1 {
    /// The absolute path.
    pub path: Name,
    /// The data. ZooKeeper distinguishes null from empty data.
    pub data: Option<Bytes>,
    /// The permissions for this znode and its children.
    pub acl: ZnodeAclV1,
    /// Kind, versions and times.
    pub stat: ZnodeStatV1,
}

/// Says when a znode is deleted without a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ZnodeKindV1 {
    /// Never.
    #[default]
    Persistent,
    /// When the session with this id ends. It cannot have children.
    Ephemeral(u64),
    /// Some time after its last child was deleted.
    Container,
    /// When it has no children, and its data has not changed for this many milliseconds.
    Ttl(u64),
}

impl ZnodeKindV1 {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Persistent => "persistent",
            Self::Ephemeral(_) => "ephemeral",
            Self::Container => "container",
            Self::Ttl(_) => "ttl",
        }
    }

    /// Returns the session of an ephemeral znode.
    pub fn owner(self) -> Option<u64> {
        if let Self::Ephemeral(session) = self { Some(session) } else { None }
    }
}

/// Everything that ZooKeeper's `Stat` is made of. Its zxids are log indexes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZnodeStatV1 {
    /// The kind. `ephemeralOwner` is its [owner](ZnodeKindV1::owner), or else 0.
    pub kind: ZnodeKindV1,
    /// `czxid`: the log entry that created the znode.
    pub create_index: LogIndex,
    /// `mzxid`: the log entry that last set the data.
    pub modify_index: LogIndex,
    /// `pzxid`: the log entry that last created or deleted a child, or else created the znode.
    pub children_index: LogIndex,
    /// `ctime`: the leader's clock at the creation, in Unix milliseconds.
    pub create_ms: u64,
    /// `mtime`: the leader's clock when the data was last set, in Unix milliseconds.
    pub modify_ms: u64,
    /// Number of times the data was set. It wraps around, and skips -1.
    pub version: i32,
    /// `aversion`: number of times the ACL was set.
    pub acl_version: i32,
    /// Number of children that were ever created. The next sequential child gets this number.
    pub creations: i32,
    /// `numChildren`.
    pub children: u32,
    /// `dataLength`.
    pub data_bytes: u32,
}

impl ZnodeStatV1 {
    /// Returns `cversion`: the number of creations and deletions of children.
    pub fn children_version(&self) -> i32 {
        self.creations.wrapping_mul(2).wrapping_sub(self.children as i32)
    }
}

/// The data of a ZooKeeper session in addition to its client lease, which has the same id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZnodeSessionV1 {
    /// Id of the session.
    pub id: u64,
    /// See [`password_hash`](crate::znode::password_hash).
    pub password_hash: [u8; 32],
    /// Number of connections that the session has had. Only the last one can write.
    pub generation: u64,
    /// The number that the next write of that connection must have.
    pub next_write: u64,
}
