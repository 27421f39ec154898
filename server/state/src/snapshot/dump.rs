//! Writes the state as blocks.

use std::sync::Arc;

use model::history::TopicV1;
use model::wire::{self, WireKind};
use model::{LogIndex, Name, NodeId};

use super::item::{
    BLOCK_BYTES_TARGET, FIRST, IndexesV1, LockDelayV1, RestoreStageV1, SnapshotBlockV1,
    SnapshotHeadV1, SnapshotItemV1, WriteOriginV1,
};
use crate::change::Table;
use crate::retries::WriteOrigin;
use crate::state::{Space, State};

/// Encodes the state as blocks of about 1 MiB. Each block is created when it is requested. The
/// state may change meanwhile, because this function works on a clone.
pub fn dump(state: &State) -> impl Iterator<Item = Vec<u8>> + Send + 'static {
    let head = SnapshotHeadV1 {
        applied: state.applied,
        cluster_time_ms: state.cluster_time_ms,
        epoch: state.epoch,
        hash: state.hash,
    };
    let version = (state.version > 0).then_some(SnapshotItemV1::StateVersion(state.version));
    let autopilot = state.autopilot.clone().map(SnapshotItemV1::Autopilot);
    let connect = state.connect.clone().map(SnapshotItemV1::ConnectCa);
    let bootstrap = Some(state.acl_bootstrap).filter(|index| *index > LogIndex::ZERO);
    let secrets = state.configured_secrets.to_vec();
    let stage = state.stage.iter().flat_map(|stage| {
        let head = RestoreStageV1 { id: stage.id, last_ms: stage.last_ms };
        let pieces = stage.pieces.iter().cloned().map(SnapshotItemV1::Piece);
        std::iter::once(SnapshotItemV1::Stage(head)).chain(pieces)
    });
    let stage: Vec<SnapshotItemV1> = stage.collect();
    let items = std::iter::once(SnapshotItemV1::Head(head))
        .chain((state.index_offset > 0).then_some(SnapshotItemV1::IndexOffset(state.index_offset)))
        .chain(state.retries.rows().into_iter().map(origin))
        .chain(version)
        .chain(autopilot)
        .chain(connect)
        .chain(bootstrap.map(SnapshotItemV1::AclBootstrap))
        .chain(secrets.into_iter().map(SnapshotItemV1::ConfiguredSecret))
        .chain(state.undo.items().map(SnapshotItemV1::Undo))
        .chain(state.timeline.items(state.version).map(SnapshotItemV1::Timeline))
        .chain(stage)
        .chain(state.spaces.clone().into_iter().flat_map(space));
    BlockPacker { items, number: 0, count: 0, ended: false }
}

fn origin((id, origin): (NodeId, WriteOrigin)) -> SnapshotItemV1 {
    let outcomes = origin.outcomes.into_iter().map(|(seq, kept)| (seq, kept.outcome()));
    SnapshotItemV1::Origin(WriteOriginV1 {
        id,
        floor: origin.floor,
        last_ms: origin.last_ms,
        idle: origin.idle,
        outcomes: outcomes.collect(),
    })
}

/// Tables whose rows are written before the lock-delays, in this order. The order ensures that each
/// row comes after the rows that it refers to. The rows of all other tables come after the
/// lock-delays, ordered by the number of the table.
const FIRST_ROWS: [Table; 6] =
    [Table::Nodes, Table::Services, Table::Checks, Table::Sessions, Table::Kv, Table::Tombstones];

fn space(
    (name, space): (Name, Arc<Space>),
) -> impl Iterator<Item = SnapshotItemV1> + Send + 'static {
    let indexes = IndexesV1 {
        tables: FIRST.map(|table| space.indexes.table(table)),
        service_extinction: space.indexes.service_extinction,
        node_extinction: space.indexes.node_extinction,
    };
    let services = space.indexes.services().clone().into_iter();
    let connects = space.indexes.connects().clone().into_iter().map(|(name, it)| (name, it.index));
    let nodes = space.indexes.nodes().clone().into_iter();
    let floor = Some(space.indexes.floor).filter(|floor| *floor > LogIndex::ZERO);
    // The format has an item for the index of a later table only if the table is in use. The index
    // of an unused table is not above `floor`.
    let later = Table::ALL.into_iter().filter(|table| !FIRST.contains(table));
    let indexed = later.clone().map(|table| (table, space.indexes.table(table)));
    let indexed = indexed.filter(|(_, index)| *index > space.indexes.floor);
    let indexed: Vec<SnapshotItemV1> =
        indexed.map(|(table, index)| SnapshotItemV1::index(table, index)).collect();
    let extinction = Some(space.indexes.file_extinction).filter(|index| *index > LogIndex::ZERO);
    let dropped = space.history.topic(TopicV1::Kv).dropped.clone();
    let logins = space.znodes.logins.clone().into_iter();
    let lock_delays = space.lock_delays.rows().into_iter();
    let first = FIRST_ROWS.map(|table| table.rows(&space));
    [SnapshotItemV1::Namespace(name), SnapshotItemV1::Indexes(indexes)]
        .into_iter()
        .chain(floor.map(SnapshotItemV1::Floor))
        .chain(indexed)
        .chain(extinction.map(SnapshotItemV1::FileExtinction))
        .chain(dropped.map(|summary| SnapshotItemV1::DroppedChanges(summary.into())))
        .chain(logins.map(|(id, login)| SnapshotItemV1::SessionLogin(id, login)))
        .chain(services.map(|(name, service)| SnapshotItemV1::ServiceIndex(name, service.index)))
        .chain(connects.map(|(name, index)| SnapshotItemV1::ConnectIndex(name, index)))
        .chain(nodes.map(|(name, index)| SnapshotItemV1::NodeIndex(name, index)))
        .chain(first.into_iter().flatten().map(SnapshotItemV1::from))
        .chain(
            lock_delays
                .map(|(key, until_ms)| SnapshotItemV1::LockDelay(LockDelayV1 { key, until_ms })),
        )
        .chain(later.flat_map(move |table| table.rows(&space)).map(SnapshotItemV1::from))
}

/// Packs items into blocks. Then adds a last item, which contains the number of all items before
/// it.
struct BlockPacker<I> {
    items: I,
    number: u64,
    count: u64,
    ended: bool,
}

impl<I: Iterator<Item = SnapshotItemV1>> Iterator for BlockPacker<I> {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        if self.ended {
            return None;
        }
        let mut items = Vec::new();
        let mut bytes = 0_usize;
        while bytes < BLOCK_BYTES_TARGET {
            let Some(item) = self.items.next() else {
                items.push(SnapshotItemV1::End { items: self.count });
                self.ended = true;
                break;
            };
            self.count += 1;
            bytes += item.weight();
            items.push(item);
        }
        let block = SnapshotBlockV1 { number: self.number, items };
        self.number += 1;
        Some(wire::encode(WireKind::SnapshotBlock, &block))
    }
}
