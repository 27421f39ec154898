//! Changes of znodes as watches need them.

use serde::{Deserialize, Serialize};

use super::ZnodeAclV1;
use crate::id::Name;

/// A change in the topic [`Znodes`](crate::history::TopicV1::Znodes).
///
/// Creating or deleting a znode has two events: its own, and then `ChildrenChanged` for its parent.
/// Setting an ACL raises the revision without an event. The events of an entry are in the order of
/// its steps. Servers leave out those of paths that the token may not see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZnodeEventV1 {
    /// The kind of change.
    pub kind: ZnodeEventKindV1,
    /// Path of the znode.
    pub path: Name,
    /// Its ACL at that time. Only connections that it allows to read may get the event.
    pub acl: ZnodeAclV1,
}

/// The kind of change of a znode. The values are those of ZooKeeper's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ZnodeEventKindV1 {
    /// It was created.
    Created = 1,
    /// It was deleted.
    Deleted = 2,
    /// Its data was set.
    DataChanged = 3,
    /// One of its children was created or deleted.
    ChildrenChanged = 4,
}
