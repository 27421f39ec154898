//! The items of a snapshot. Released variants and fields never change; new ones are only appended.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use model::command::{Outcome, RestoreId};
use model::row::{
    AutopilotV1, CheckV1, ConnectCaV1, NodeCoordinateV1, NodeV1, ServiceV1, SessionV1, TombstoneV1,
};
use model::{LogIndex, Name, NodeId};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::change::{Row, Table};
use crate::kv_row::KvRow;
use crate::retries::weight;
use crate::table::{DroppedChangesV1, TableRecord};
use crate::timeline::StoredTimelineV1;
use crate::undo::StoredUndoV1;

/// Size in bytes at which a block is closed.
pub const BLOCK_BYTES_TARGET: usize = 1 << 20;
/// Maximum size in bytes of a block when reading: the target size plus the largest row that fits in
/// an RPC frame.
pub const BLOCK_BYTES_MAX: usize = BLOCK_BYTES_TARGET + (17 << 20);
/// Estimated size in bytes of an item without its keys, values and other texts. Every item counts
/// for at least this size, which limits the number of tiny items in a block.
const ITEM_BYTES_MIN: usize = 96;
/// Maximum number of items in a block: as many as fit if all are of the minimum size, plus the item
/// that ends the snapshot. Without this limit a block of tiny items could expand to many times its
/// size in memory.
const ITEMS_MAX: usize = BLOCK_BYTES_TARGET / ITEM_BYTES_MIN + 2;

/// A block of a snapshot, with its number, counted from 0.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotBlockV1 {
    pub(crate) number: u64,
    #[serde(deserialize_with = "items")]
    pub(crate) items: Vec<SnapshotItemV1>,
}

fn items<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<SnapshotItemV1>, D::Error> {
    struct Items;
    impl<'de> Visitor<'de> for Items {
        type Value = Vec<SnapshotItemV1>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {ITEMS_MAX} items")
        }

        fn visit_seq<A: SeqAccess<'de>>(
            self,
            mut from: A,
        ) -> Result<Vec<SnapshotItemV1>, A::Error> {
            let mut items = Vec::new();
            while let Some(item) = from.next_element()? {
                if items.len() >= ITEMS_MAX {
                    return Err(A::Error::invalid_length(items.len() + 1, &self));
                }
                items.push(item);
            }
            Ok(items)
        }
    }
    from.deserialize_seq(Items)
}

/// An item of a snapshot. The loader checks the order of the items by the number of their type,
/// [`SnapshotItemV1::rank`].
///
/// Prepared queries and all newer tables have no item types of their own. They share `TableIndex`
/// and `Row`, which contain the number of the table.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SnapshotItemV1 {
    Head(SnapshotHeadV1),
    Origin(WriteOriginV1),
    Namespace(Name),
    Indexes(IndexesV1),
    ServiceIndex(Name, LogIndex),
    ConnectIndex(Name, LogIndex),
    NodeIndex(Name, LogIndex),
    Node(Arc<NodeV1>),
    Service(Arc<ServiceV1>),
    Check(Arc<CheckV1>),
    Session(Arc<SessionV1>),
    Kv(KvRow),
    Tombstone(TombstoneV1),
    LockDelay(LockDelayV1),
    End { items: u64 },
    StateVersion(u32),
    Autopilot(Arc<AutopilotV1>),
    Stage(RestoreStageV1),
    Piece(Bytes),
    Floor(LogIndex),
    ConnectCa(Arc<ConnectCaV1>),
    CoordinateIndex(LogIndex),
    Coordinate(Arc<NodeCoordinateV1>),
    TableIndex(Table, LogIndex),
    Row(Row),
    AclBootstrap(LogIndex),
    FileExtinction(LogIndex),
    IndexOffset(u64),
    DroppedChanges(DroppedChangesV1),
    SessionLogin(u64, model::znode::SessionLoginV1),
    ConfiguredSecret([u8; 32]),
    Undo(StoredUndoV1),
    Timeline(StoredTimelineV1),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RestoreStageV1 {
    pub(crate) id: RestoreId,
    pub(crate) last_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotHeadV1 {
    pub(crate) applied: LogIndex,
    pub(crate) cluster_time_ms: u64,
    pub(crate) epoch: u64,
    pub(crate) hash: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WriteOriginV1 {
    pub(crate) id: NodeId,
    pub(crate) floor: u64,
    pub(crate) last_ms: u64,
    pub(crate) idle: bool,
    pub(crate) outcomes: Vec<(u64, Outcome)>,
}

/// Tables whose indexes are in [`IndexesV1`], in this order. Each table that was added later has an
/// item for its index.
pub(crate) const FIRST: [Table; 6] =
    [Table::Nodes, Table::Services, Table::Checks, Table::Kv, Table::Tombstones, Table::Sessions];

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct IndexesV1 {
    pub(crate) tables: [LogIndex; 6],
    pub(crate) service_extinction: LogIndex,
    pub(crate) node_extinction: LogIndex,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LockDelayV1 {
    pub(crate) key: Bytes,
    pub(crate) until_ms: u64,
}

impl SnapshotItemV1 {
    /// Number of the item's type. The loader uses it to check the order of items.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            SnapshotItemV1::Head(_) => 0,
            SnapshotItemV1::IndexOffset(_) | SnapshotItemV1::Origin(_) => 1,
            SnapshotItemV1::Namespace(_) => 2,
            SnapshotItemV1::Indexes(_) => 3,
            SnapshotItemV1::ServiceIndex(..) => 4,
            SnapshotItemV1::ConnectIndex(..) => 5,
            SnapshotItemV1::NodeIndex(..) => 6,
            SnapshotItemV1::Node(_) => 7,
            SnapshotItemV1::Service(_) => 8,
            SnapshotItemV1::Check(_) => 9,
            SnapshotItemV1::Session(_) => 10,
            SnapshotItemV1::Kv(_) => 11,
            SnapshotItemV1::Tombstone(_) => 12,
            SnapshotItemV1::LockDelay(_) => 13,
            SnapshotItemV1::End { .. } => 14,
            // The state version follows the origins and precedes the namespaces.
            SnapshotItemV1::StateVersion(_) => 15,
            SnapshotItemV1::Autopilot(_) => 16,
            SnapshotItemV1::Stage(_) => 17,
            SnapshotItemV1::Piece(_) => 18,
            // The lower limit of all indexes (`Indexes::floor`) follows the tables' indexes.
            SnapshotItemV1::Floor(_) => 19,
            // The certificate authority follows autopilot's configuration and precedes an
            // unfinished restore.
            SnapshotItemV1::ConnectCa(_) => 20,
            // The index of the coordinates follows the lower limit of all indexes.
            SnapshotItemV1::CoordinateIndex(_) => 21,
            // Coordinates follow the lock-delays.
            SnapshotItemV1::Coordinate(_) => 22,
            // The indexes of tables that were added later follow the index of the coordinates.
            // The extinction index of files and other items without a table have their place among them.
            SnapshotItemV1::TableIndex(..)
            | SnapshotItemV1::FileExtinction(_)
            | SnapshotItemV1::DroppedChanges(_)
            | SnapshotItemV1::SessionLogin(..) => 23,
            // The rows of tables that were added later follow the coordinates.
            SnapshotItemV1::Row(_) => 24,
            // The index of the ACL bootstrap follows the certificate authority and precedes an
            // unfinished restore.
            SnapshotItemV1::AclBootstrap(_) => 25,
            // The hashes of configured secrets, the records of undo and the timeline follow that index.
            SnapshotItemV1::ConfiguredSecret(_)
            | SnapshotItemV1::Undo(_)
            | SnapshotItemV1::Timeline(_) => 26,
        }
    }

    /// Creates the item for the index of a table that is not in [`FIRST`].
    pub(crate) fn index(table: Table, index: LogIndex) -> Self {
        match table {
            Table::Coordinates => SnapshotItemV1::CoordinateIndex(index),
            table => SnapshotItemV1::TableIndex(table, index),
        }
    }

    /// Returns the table row that this item contains, or `None` if the item contains something
    /// else.
    fn record(&self) -> Option<&dyn TableRecord> {
        match self {
            SnapshotItemV1::Node(row) => Some(row),
            SnapshotItemV1::Service(row) => Some(row),
            SnapshotItemV1::Check(row) => Some(row),
            SnapshotItemV1::Session(row) => Some(row),
            SnapshotItemV1::Kv(row) => Some(row),
            SnapshotItemV1::Tombstone(row) => Some(row),
            SnapshotItemV1::Coordinate(row) => Some(row),
            SnapshotItemV1::Row(row) => Some(row.record()),
            _ => None,
        }
    }

    /// Name of the item's type as Consul's tools print it; `None` if those tools do not count such
    /// items.
    pub(crate) fn type_name(&self) -> Option<&'static str> {
        match self {
            SnapshotItemV1::LockDelay(_) => Some("LockDelay"),
            SnapshotItemV1::Origin(_) => Some("RetryOrigin"),
            SnapshotItemV1::Autopilot(_) => Some("Autopilot"),
            SnapshotItemV1::ConnectCa(_) => Some("ConnectCA"),
            SnapshotItemV1::ServiceIndex(..)
            | SnapshotItemV1::ConnectIndex(..)
            | SnapshotItemV1::NodeIndex(..)
            | SnapshotItemV1::IndexOffset(_)
            | SnapshotItemV1::AclBootstrap(_) => Some("Index"),
            item => item.record().map(TableRecord::type_name),
        }
    }

    /// Estimates the size of the encoded item in bytes. The estimate may be too high, but not much
    /// too low.
    pub(crate) fn weight(&self) -> usize {
        let more = match self {
            SnapshotItemV1::LockDelay(row) => row.key.len(),
            SnapshotItemV1::Origin(row) => {
                row.outcomes.iter().map(|(_, outcome)| weight(outcome)).sum()
            }
            SnapshotItemV1::DroppedChanges(summary) => model::wire::encoded_length(summary),
            SnapshotItemV1::Piece(bytes) => bytes.len(),
            SnapshotItemV1::Undo(item) => item.weight(),
            SnapshotItemV1::Timeline(item) => item.weight(),
            SnapshotItemV1::Autopilot(row) => {
                64 + row.redundancy_zone_tag.len() + row.upgrade_version_tag.len()
            }
            SnapshotItemV1::ConnectCa(row) => {
                let pem = row.roots.iter().map(|root| root.cert_pem.len() + root.key_pem.0.len());
                256 * row.roots.len() + pem.sum::<usize>()
            }
            item => item.record().map_or(0, TableRecord::snapshot_bytes),
        };
        ITEM_BYTES_MIN + more
    }
}

impl From<Row> for SnapshotItemV1 {
    fn from(row: Row) -> Self {
        match row {
            Row::Node(row) => SnapshotItemV1::Node(row),
            Row::Service(row) => SnapshotItemV1::Service(row),
            Row::Check(row) => SnapshotItemV1::Check(row),
            Row::Session(row) => SnapshotItemV1::Session(row),
            Row::Kv(row) => SnapshotItemV1::Kv(row),
            Row::Tombstone(row) => SnapshotItemV1::Tombstone(row),
            Row::Coordinate(row) => SnapshotItemV1::Coordinate(row),
            row => SnapshotItemV1::Row(row),
        }
    }
}
