//! Reads the state from blocks.

use std::sync::Arc;

use model::wire::{self, WireError, WireKind};
use model::{LogIndex, Name};

use super::item::{
    BLOCK_BYTES_MAX, FIRST, IndexesV1, RestoreStageV1, SnapshotBlockV1, SnapshotItemV1,
    WriteOriginV1,
};
use crate::change::{Row, Table};
use crate::indexes::Indexes;
use crate::retries::{KeptOutcome, WriteOrigin};
use crate::stage::StagedRestore;
use crate::state::{CONFIGURED_SECRETS_MAX, Space, State};
use crate::table::{BulkInserter, link_loaded_history};

/// Reasons why a snapshot cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes could not be decoded.
    #[error("block {number} of the snapshot is not readable")]
    Block {
        /// Number of the block that was expected.
        number: u64,
        /// Cause of the failure.
        #[source]
        cause: WireError,
    },
    /// The blocks are not in order, or one is missing.
    #[error("block {found} of the snapshot came where block {expected} was expected")]
    Order {
        /// Expected number.
        expected: u64,
        /// Number found in the block.
        found: u64,
    },
    /// An item contradicts a previous one.
    #[error("block {number} of the snapshot is inconsistent: {what}")]
    Inconsistent {
        /// Number of the block.
        number: u64,
        /// Description of the contradiction.
        what: &'static str,
    },
    /// The blocks end too early.
    #[error("the snapshot ends after {blocks} blocks, before its end mark")]
    Incomplete {
        /// Number of blocks read.
        blocks: u64,
    },
}

/// A decoded block. One thread can decode blocks while another adds them to the state, which is
/// faster than doing both on one thread.
#[derive(Debug)]
pub struct DecodedBlock(pub(super) SnapshotBlockV1);

impl DecodedBlock {
    /// Decodes a block and checks that it has this number.
    pub fn decode(number: u64, bytes: &[u8]) -> Result<Self, SnapshotError> {
        let block: SnapshotBlockV1 = wire::decode(WireKind::SnapshotBlock, bytes, BLOCK_BYTES_MAX)
            .map_err(|cause| SnapshotError::Block { number, cause })?;
        if block.number != number {
            return Err(SnapshotError::Order { expected: number, found: block.number });
        }
        Ok(Self(block))
    }
}

/// Builds a state from the blocks of [`super::dump()`], which must be added in order.
#[derive(Debug, Default)]
pub struct SnapshotLoader {
    state: State,
    space: Space,
    /// Inserts the key-value rows of `space`.
    filler: BulkInserter,
    namespace: Option<Name>,
    /// Number of the last item's type, for checking the order. `None` before the first item.
    rank: Option<u8>,
    number: u64,
    count: u64,
    ended: bool,
    /// Highest index that a row may have. Higher indexes are lowered to this one. `None` means that
    /// there is no limit.
    cap: Option<LogIndex>,
}

const OUT_OF_ORDER: &str = "items out of order";
const TWICE: &str = "a row occurs twice";

impl SnapshotLoader {
    /// Creates a loader.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a loader that lowers the indexes of rows to at most `cap`. This is for snapshots
    /// from another log, whose indexes may be higher than those of this log.
    pub(crate) fn capped(cap: LogIndex) -> Self {
        Self { cap: Some(cap), ..Self::default() }
    }

    /// Decodes and adds the next block. After an error the loader must not be used any more.
    pub fn push(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.add(DecodedBlock::decode(self.number, block)?)
    }

    /// Adds the next block. After an error the loader must not be used any more.
    pub fn add(&mut self, DecodedBlock(block): DecodedBlock) -> Result<(), SnapshotError> {
        let number = self.number;
        if block.number != number {
            return Err(SnapshotError::Order { expected: number, found: block.number });
        }
        for item in block.items {
            self.item(item).map_err(|what| SnapshotError::Inconsistent { number, what })?;
        }
        self.number += 1;
        Ok(())
    }

    /// Returns the state after all blocks have been added.
    pub fn finish(mut self) -> Result<State, SnapshotError> {
        if !self.ended {
            return Err(SnapshotError::Incomplete { blocks: self.number });
        }
        let number = self.number;
        self.close_space().map_err(|what| SnapshotError::Inconsistent { number, what })?;
        self.state.copies_by_node = self.state.index_node_copies();
        Ok(self.state)
    }

    fn item(&mut self, item: SnapshotItemV1) -> Result<(), &'static str> {
        if self.ended {
            return Err("items after the end mark");
        }
        self.step(item.rank())?;
        match item {
            SnapshotItemV1::End { items } => {
                if items != self.count {
                    return Err("the end mark counts other items than there are");
                }
                self.ended = true;
                return Ok(());
            }
            SnapshotItemV1::Head(head) => {
                self.state.applied = head.applied;
                self.state.cluster_time_ms = head.cluster_time_ms;
                self.state.epoch = head.epoch;
                self.state.hash = head.hash;
            }
            SnapshotItemV1::IndexOffset(offset) => {
                check_applied(&self.state, LogIndex(offset))?;
                self.state.index_offset = offset;
            }
            SnapshotItemV1::Origin(origin) => self.origin(origin)?,
            SnapshotItemV1::Namespace(mut name) => {
                self.close_space()?;
                if self.state.spaces.get_max().is_some_and(|(last, _)| *last >= name) {
                    return Err("namespaces out of order");
                }
                self.state.names.name(&mut name);
                self.namespace = Some(name);
            }
            SnapshotItemV1::Indexes(indexes) => self.indexes(&indexes)?,
            SnapshotItemV1::StateVersion(version) => self.state.version = version,
            SnapshotItemV1::Autopilot(row) => {
                check_applied(&self.state, row.modify_index)?;
                self.state.autopilot = Some(row);
            }
            SnapshotItemV1::ConnectCa(row) => {
                check_applied(&self.state, row.modify_index)?;
                self.state.connect = Some(row);
            }
            SnapshotItemV1::AclBootstrap(index) => {
                check_applied(&self.state, index)?;
                self.state.acl_bootstrap = index;
            }
            SnapshotItemV1::ConfiguredSecret(hash) => {
                if self.state.configured_secrets.len() == CONFIGURED_SECRETS_MAX {
                    return Err("too many configured secrets");
                }
                Arc::make_mut(&mut self.state.configured_secrets).push(hash);
            }
            SnapshotItemV1::Undo(item) => Arc::make_mut(&mut self.state.undo).load(item)?,
            SnapshotItemV1::Timeline(item) => Arc::make_mut(&mut self.state.timeline).load(item)?,
            SnapshotItemV1::Stage(RestoreStageV1 { id, last_ms }) => {
                self.state.stage = Some(StagedRestore::new(id, last_ms).into());
            }
            SnapshotItemV1::Piece(bytes) => {
                let stage = self.state.stage.as_mut().ok_or(OUT_OF_ORDER)?;
                Arc::make_mut(stage).push(bytes)?;
            }
            SnapshotItemV1::Floor(index) => {
                check_applied(&self.state, index)?;
                self.space.indexes.floor = index;
                Table::ALL.into_iter().for_each(|table| self.space.indexes.raise(table, index));
            }
            SnapshotItemV1::FileExtinction(index) => {
                check_applied(&self.state, index)?;
                self.space.indexes.file_extinction = index;
            }
            SnapshotItemV1::DroppedChanges(summary) => {
                self.space.set_dropped_changes(Some(summary.into()))
            }
            SnapshotItemV1::SessionLogin(id, login) => {
                unique(self.space.znodes_mut().logins.insert(id, login))?
            }
            SnapshotItemV1::CoordinateIndex(index) => self.index(Table::Coordinates, index)?,
            SnapshotItemV1::TableIndex(table, index) => self.index(table, index)?,
            SnapshotItemV1::ServiceIndex(mut name, index) => {
                self.state.names.name(&mut name);
                self.space.indexes.raise_service(&name, index, None);
            }
            SnapshotItemV1::ConnectIndex(mut name, index) => {
                self.state.names.name(&mut name);
                self.space.indexes.raise_connect(&name, index, None);
            }
            SnapshotItemV1::NodeIndex(mut name, index) => {
                self.state.names.name(&mut name);
                self.space.indexes.raise_node(&name, index);
            }
            SnapshotItemV1::LockDelay(row) => {
                unique(self.space.lock_delays.put(row.key, row.until_ms))?
            }
            SnapshotItemV1::Node(row) => self.row(row)?,
            SnapshotItemV1::Service(row) => self.row(row)?,
            SnapshotItemV1::Check(row) => self.row(row)?,
            SnapshotItemV1::Session(row) => self.row(row)?,
            SnapshotItemV1::Kv(row) => self.row(row)?,
            SnapshotItemV1::Tombstone(row) => self.row(row)?,
            SnapshotItemV1::Coordinate(row) => self.row(row)?,
            SnapshotItemV1::Row(row) => self.row(row)?,
        }
        self.count += 1;
        Ok(())
    }

    /// Checks that an item may follow the previous one. The types of items have a fixed order. A
    /// new namespace may begin after any row of the previous namespace.
    fn step(&mut self, rank: u8) -> Result<(), &'static str> {
        let allowed = match (self.rank, rank) {
            (None, rank) => rank == 0,
            (Some(last), 1) => last <= 1,
            (Some(last), 2) => last != 2,
            (Some(last), 3) => last == 2,
            (Some(last), 4..=13) => (last >= 3 && last <= rank) || matches!(last, 19 | 21 | 23),
            (Some(last), 14) => last != 2,
            (Some(last), 15) => last <= 1,
            (Some(last), 16) => last <= 1 || last == 15,
            (Some(last), 17 | 26) => last <= 1 || matches!(last, 15 | 16 | 20 | 25 | 26),
            (Some(last), 18) => last == 17 || last == 18,
            (Some(last), 19) => last == 3,
            (Some(last), 20) => last <= 1 || last == 15 || last == 16,
            (Some(last), 21) => last == 3 || last == 19,
            (Some(last), 22) => (3..=13).contains(&last) || matches!(last, 19 | 21..=23),
            (Some(last), 23) => matches!(last, 3 | 19 | 21 | 23),
            (Some(last), 24) => (3..=13).contains(&last) || matches!(last, 19 | 21..=24),
            (Some(last), 25) => last <= 1 || matches!(last, 15 | 16 | 20),
            (Some(_), _) => false,
        };
        self.rank = Some(rank);
        if allowed { Ok(()) } else { Err(OUT_OF_ORDER) }
    }

    fn close_space(&mut self) -> Result<(), &'static str> {
        unique(self.filler.finish(&mut self.space.kv))?;
        self.space.check_leases_of_keys()?;
        link_loaded_history(&mut self.space)?;
        if let Some(name) = self.namespace.take() {
            let space = std::mem::take(&mut self.space);
            self.state.spaces.insert(name, Arc::new(space));
        }
        Ok(())
    }

    fn origin(&mut self, item: WriteOriginV1) -> Result<(), &'static str> {
        let below = item.outcomes.iter().any(|(seq, _)| *seq < item.floor);
        if below || (item.idle && !item.outcomes.is_empty()) {
            return Err("an origin keeps outcomes that it should not");
        }
        let outcomes = item.outcomes.into_iter().map(|(seq, outcome)| (seq, outcome.into()));
        let outcomes: Vec<(u64, KeptOutcome)> = outcomes.collect();
        let origin = WriteOrigin {
            floor: item.floor,
            last_ms: item.last_ms,
            bytes: outcomes.iter().map(|(_, kept)| kept.bytes()).sum(),
            outcomes: outcomes.into_iter().collect(),
            idle: item.idle,
        };
        unique(self.state.retries.load(item.id, origin))
    }

    fn indexes(&mut self, item: &IndexesV1) -> Result<(), &'static str> {
        let indexes: &mut Indexes = &mut self.space.indexes;
        for (table, index) in FIRST.into_iter().zip(item.tables) {
            check_applied(&self.state, index)?;
            indexes.raise(table, index);
        }
        indexes.service_extinction = item.service_extinction;
        indexes.node_extinction = item.node_extinction;
        Ok(())
    }

    /// Sets the index of a table that is not in [`FIRST`].
    fn index(&mut self, table: Table, index: LogIndex) -> Result<(), &'static str> {
        check_applied(&self.state, index)?;
        self.space.indexes.raise(table, index);
        Ok(())
    }

    fn row(&mut self, row: impl Into<Row>) -> Result<(), &'static str> {
        let mut row = row.into();
        // The row was just decoded and has no other references, so it can be changed in place
        // without a copy.
        let record = row.record_mut();
        record.intern(&self.state.names);
        if let Some(cap) = self.cap {
            record.cap_indexes(cap);
        }
        record.admit(&self.space)?;
        let replaced = match row {
            Row::Kv(row) => self.filler.put(&mut self.space.kv, row).is_some(),
            row => row.put(&mut self.space),
        };
        if replaced { Err(TWICE) } else { Ok(()) }
    }
}

/// Fails if an index of the snapshot is above its last entry.
fn check_applied(state: &State, index: LogIndex) -> Result<(), &'static str> {
    if index <= state.applied { Ok(()) } else { Err("an index is above the last entry applied") }
}

fn unique<T>(before: Option<T>) -> Result<(), &'static str> {
    if before.is_none() { Ok(()) } else { Err(TWICE) }
}
