//! One change of the history, as memory and snapshots hold it.

use std::sync::Arc;

use bytes::Bytes;
use model::history::{RowChange, RowVersions, TopicV1};
use model::row::{CheckV1, InstanceDetailsV1, InstanceKeyV1, NodeV1, ServiceV1};
use model::znode::{ZnodeEventKindV1, ZnodeEventV1};
use model::{LogIndex, Name, wire};
use serde::{Deserialize, Serialize};

use super::LoggedChange;
use crate::change::{Change, Row};
use crate::fold::fold;
use crate::kv_row::KvRow;
use crate::state::Space;
use crate::table::ZnodeRow;

/// Bytes that each change counts in addition to its row. Sizes decide which changes are kept, so
/// this number and [`KeptChange::new`] can never change.
const CHANGE_BYTES: u64 = 96;

/// A row of a table that has a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TopicRowV1 {
    Key(KvRow),
    Node(Arc<NodeV1>),
    Service(Arc<ServiceV1>),
    Check(Arc<CheckV1>),
    Details(Arc<InstanceDetailsV1>),
    /// Stands for a change of a znode, as the row before it. Watches need no more than the event.
    Znode(Arc<ZnodeEventV1>),
}

/// The key of a [`TopicRowV1`]. Names are in lower case; those of nodes come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum TopicKeyV1 {
    Key(Bytes),
    Node(Name),
    Service(Name, Name),
    Check(Name, Name),
    Details(InstanceKeyV1),
    /// Events of znodes are not linked with each other, so they need no key.
    Znode,
}

/// A change in memory. The row after it costs only a pointer, because the table or a later change
/// has the same row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeptChange {
    pub(crate) index: LogIndex,
    /// Cluster time of the log entry, in milliseconds.
    pub(super) time_ms: u64,
    /// The size that counts towards the limit of the history.
    pub(super) bytes: u64,
    pub(super) before: Option<TopicRowV1>,
    pub(super) after: Option<TopicRowV1>,
}

/// A change in a snapshot. The row after it is left out, and found again when the snapshot is loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRowV1 {
    pub(super) index: LogIndex,
    pub(super) time_ms: u64,
    /// The row before the change, or the key of the row that the change created.
    pub(super) before: Result<TopicRowV1, TopicKeyV1>,
}

impl TopicRowV1 {
    fn of(row: &Row) -> Option<Self> {
        match row {
            Row::Kv(row) => Some(Self::Key(row.clone())),
            Row::Node(row) => Some(Self::Node(Arc::clone(row))),
            Row::Service(row) => Some(Self::Service(Arc::clone(row))),
            Row::Check(row) => Some(Self::Check(Arc::clone(row))),
            Row::InstanceDetails(row) => Some(Self::Details(Arc::clone(row))),
            _ => None,
        }
    }

    pub(super) fn key(&self) -> TopicKeyV1 {
        match self {
            Self::Key(row) => TopicKeyV1::Key(row.key_bytes()),
            Self::Node(row) => TopicKeyV1::Node(fold(&row.name)),
            Self::Service(row) => TopicKeyV1::Service(fold(&row.node), fold(&row.id)),
            Self::Check(row) => TopicKeyV1::Check(fold(&row.node), fold(&row.id)),
            Self::Details(row) => TopicKeyV1::Details(row.key.folded()),
            Self::Znode(_) => TopicKeyV1::Znode,
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Self::Key(row) => (row.key().len() + row.value().len()) as u64,
            Self::Znode(event) => (event.path.len() + event.acl.bytes()) as u64,
            row => wire::size(row),
        }
    }

    fn as_key(&self) -> Option<&KvRow> {
        if let Self::Key(row) = self { Some(row) } else { None }
    }
}

impl TopicKeyV1 {
    pub(super) fn topic(&self) -> TopicV1 {
        match self {
            Self::Key(_) => TopicV1::Kv,
            Self::Znode => TopicV1::Znodes,
            _ => TopicV1::Catalog,
        }
    }

    /// Returns the row that has this key now.
    pub(super) fn live_row(&self, space: &Space) -> Option<TopicRowV1> {
        match self {
            Self::Key(key) => space.kv.get(key).cloned().map(TopicRowV1::Key),
            Self::Node(name) => space.nodes.get(name).cloned().map(TopicRowV1::Node),
            Self::Service(node, id) => {
                space.services.get(node, id).cloned().map(TopicRowV1::Service)
            }
            Self::Check(node, id) => space.checks.get(node, id).cloned().map(TopicRowV1::Check),
            Self::Details(key) => space.clients.details.get(key).cloned().map(TopicRowV1::Details),
            Self::Znode => None,
        }
    }
}

impl KeptChange {
    pub(super) fn new(
        index: LogIndex,
        time_ms: u64,
        before: Option<TopicRowV1>,
        after: Option<TopicRowV1>,
    ) -> Self {
        let new_key =
            || after.as_ref().and_then(TopicRowV1::as_key).map_or(0, |row| row.key().len());
        let row_bytes = before.as_ref().map_or_else(|| new_key() as u64, TopicRowV1::bytes);
        Self { index, time_ms, bytes: CHANGE_BYTES + row_bytes, before, after }
    }

    /// Returns `None` for a change of a znode that has no event.
    pub(super) fn of(change: &Change, time_ms: u64) -> Option<Self> {
        if let Some(Row::Znode(row)) = change.rows().last() {
            let event = TopicRowV1::Znode(Arc::new(znode_event(change, row)?));
            return Some(Self::new(change.index, time_ms, Some(event), None));
        }
        let [before, after] =
            [&change.before, &change.after].map(|row| row.as_ref().and_then(TopicRowV1::of));
        Some(Self::new(change.index, time_ms, before, after))
    }

    /// Returns the rows before and after a change of the key-value table.
    pub(crate) fn key_rows(&self) -> [Option<&KvRow>; 2] {
        [&self.before, &self.after].map(|row| row.as_ref().and_then(TopicRowV1::as_key))
    }

    /// Estimates the size of the change in a reply, in bytes.
    pub(crate) fn reply_bytes(&self) -> u64 {
        self.bytes + self.after.as_ref().map_or(0, TopicRowV1::bytes)
    }

    /// Returns the change as clients see it.
    pub(crate) fn to_reply(&self) -> Option<RowChange> {
        macro_rules! versions {
            ($variant:ident, $share:expr) => {{
                let [before, after] = [&self.before, &self.after].map(|row| match row {
                    Some(TopicRowV1::$variant(row)) => Some($share(row)),
                    _ => None,
                });
                RowChange::$variant(RowVersions { before, after })
            }};
        }
        Some(match self.after.as_ref().or(self.before.as_ref())? {
            TopicRowV1::Key(_) => versions!(Key, KvRow::unpack_shared),
            TopicRowV1::Node(_) => versions!(Node, Arc::clone),
            TopicRowV1::Service(_) => versions!(Service, Arc::clone),
            TopicRowV1::Check(_) => versions!(Check, Arc::clone),
            TopicRowV1::Details(_) => versions!(Details, Arc::clone),
            TopicRowV1::Znode(event) => RowChange::Znode(Arc::clone(event)),
        })
    }

    pub(super) fn into_snapshot_row(self) -> Option<HistoryRowV1> {
        let before = match self.before {
            Some(row) => Ok(row),
            None => Err(self.after?.key()),
        };
        Some(HistoryRowV1 { index: self.index, time_ms: self.time_ms, before })
    }
}

impl LoggedChange for KeptChange {
    fn index(&self) -> LogIndex {
        self.index
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn key(&self) -> &[u8] {
        let row = self.after.as_ref().or(self.before.as_ref());
        row.and_then(TopicRowV1::as_key).map_or(&[], KvRow::key)
    }
}

/// Returns the event for a change of a znode. `row` is the znode after it, or the deleted one.
fn znode_event(change: &Change, row: &ZnodeRow) -> Option<ZnodeEventV1> {
    let kind = match (&change.before, &change.after) {
        (Some(Row::Znode(before)), Some(_)) => match (before.stat(), row.stat()) {
            // An import can change the data without the version.
            (old, new) if (old.version, old.modify_index) != (new.version, new.modify_index) => {
                ZnodeEventKindV1::DataChanged
            }
            (old, new) if old.children != new.children => ZnodeEventKindV1::ChildrenChanged,
            _ => return None,
        },
        (_, Some(_)) => ZnodeEventKindV1::Created,
        (_, None) => ZnodeEventKindV1::Deleted,
    };
    Some(ZnodeEventV1 { kind, path: row.path(), acl: row.acl().clone() })
}
