//! What can be done with the blocks of an archive while it is read. Only [`TableLoader`] needs memory
//! that grows with the data.

use std::collections::BTreeMap;

use model::rpc::{Body, Op};
use state::State;
use state::snapshot::{SnapshotLoader, SnapshotSummary};

use super::archive::{ArchiveError, ArchiveMeta, content};

/// Receives the blocks of an archive, in their order.
pub trait BlockConsumer {
    /// What is known after the last block.
    type Output;

    /// Takes the next block.
    ///
    /// # Errors
    /// The block is invalid.
    fn push(&mut self, block: &[u8]) -> Result<(), ArchiveError>;

    /// Returns the result, after all checksums were verified.
    ///
    /// # Errors
    /// The blocks are not a whole state.
    fn finish(self, meta: ArchiveMeta) -> Result<Self::Output, ArchiveError>;
}

/// Ignores the blocks, so that only the checksums are verified.
#[derive(Debug)]
pub struct ChecksumsOnly;

impl BlockConsumer for ChecksumsOnly {
    type Output = ArchiveMeta;

    fn push(&mut self, _block: &[u8]) -> Result<(), ArchiveError> {
        Ok(())
    }

    fn finish(self, meta: ArchiveMeta) -> Result<ArchiveMeta, ArchiveError> {
        Ok(meta)
    }
}

/// Decodes and counts all rows.
#[derive(Debug)]
pub struct RowCounter<F> {
    summary: SnapshotSummary,
    on_key: F,
}

/// The sums of an archive's rows.
#[derive(Debug)]
pub struct ArchiveSummary {
    /// The content of `meta.json`.
    pub meta: ArchiveMeta,
    /// Number of stored objects and their size in bytes, by type of object.
    pub rows: BTreeMap<&'static str, (u64, u64)>,
    /// Ids of the master keys that the secret files need, in order.
    pub master_keys: Vec<String>,
}

impl<F: FnMut(&[u8], u64)> RowCounter<F> {
    /// `on_key` gets each key of the key-value store, with the stored size of its entry in bytes.
    pub fn new(on_key: F) -> Self {
        Self { summary: SnapshotSummary::default(), on_key }
    }
}

impl<F: FnMut(&[u8], u64)> BlockConsumer for RowCounter<F> {
    type Output = ArchiveSummary;

    fn push(&mut self, block: &[u8]) -> Result<(), ArchiveError> {
        self.summary.push(block, &mut self.on_key).map_err(content)
    }

    fn finish(self, meta: ArchiveMeta) -> Result<ArchiveSummary, ArchiveError> {
        self.summary.require_complete().map_err(content)?;

        let master_keys = self.summary.master_keys.iter().map(ToString::to_string).collect();
        Ok(ArchiveSummary { meta, rows: self.summary.rows, master_keys })
    }
}

/// Builds all tables, and checks that their rows agree with each other.
#[derive(Debug, Default)]
pub struct TableLoader(SnapshotLoader);

/// The tables of an archive.
#[derive(Debug)]
pub struct ArchiveContents(State);

impl ArchiveContents {
    pub(crate) fn into_state(self) -> State {
        self.0
    }

    /// Runs a read operation on the archived state. Returns `None` if the operation reads no
    /// tables.
    pub fn table(&self, namespace: &str, read: &Op) -> Option<Body> {
        state::query(&self.0, namespace, read).map(|found| found.body)
    }
}

impl BlockConsumer for TableLoader {
    type Output = ArchiveContents;

    fn push(&mut self, block: &[u8]) -> Result<(), ArchiveError> {
        self.0.push(block).map_err(content)
    }

    fn finish(self, _meta: ArchiveMeta) -> Result<ArchiveContents, ArchiveError> {
        let state = self.0.finish().map_err(content)?;
        state.verify().map_err(content)?;
        Ok(ArchiveContents(state))
    }
}
