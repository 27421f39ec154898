//! Builds the tables of a restore from its pieces, while these arrive.

use bytes::Bytes;
use imbl::Vector;
use model::LogIndex;
use model::command::Rejection;

use super::refused;
use crate::snapshot::{BLOCK_BYTES_MAX, SnapshotLoader};
use crate::state::State;

/// Length of the size field before each block, in bytes.
pub(super) const LENGTH_BYTES: usize = 4;

/// Joins pieces to blocks, and loads these. The result does not depend on when it gets which piece.
#[derive(Debug, Default)]
pub(super) struct PieceLoader {
    tables: SnapshotLoader,
    /// Number of pieces that were read.
    pub(super) count: usize,
    /// The beginning of the next block, with its size field.
    unfinished: Vec<u8>,
    /// The first error. Only the last entry of the restore reports it.
    failure: Option<Rejection>,
}

impl PieceLoader {
    /// See [`SnapshotLoader::capped`].
    pub(super) fn capped(cap: LogIndex) -> Self {
        Self { tables: SnapshotLoader::capped(cap), ..Self::default() }
    }

    /// Loads those of the restore's pieces that it has not read yet.
    pub(super) fn load(&mut self, pieces: &Vector<Bytes>) {
        debug_assert!(self.count <= pieces.len(), "pieces are only added");

        while let Some(piece) = pieces.get(self.count) {
            self.count += 1;
            if self.failure.is_none() {
                self.failure = self.push(piece).err();
            }
        }
    }

    /// Loads the remaining pieces, and returns the state.
    pub(super) fn finish(mut self, pieces: &Vector<Bytes>) -> Result<State, Rejection> {
        self.load(pieces);
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        if !self.unfinished.is_empty() {
            return Err(refused("the restore ends within a block"));
        }

        self.tables.finish().map_err(|cause| refused(cause.to_string()))
    }

    fn push(&mut self, piece: &[u8]) -> Result<(), Rejection> {
        self.unfinished.extend_from_slice(piece);

        let mut rest = &self.unfinished[..];
        while let Some((length, after)) = rest.split_first_chunk::<LENGTH_BYTES>() {
            let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
            if length > BLOCK_BYTES_MAX {
                return Err(refused(format!("a block of {length} bytes in the restore")));
            }
            let Some((block, after)) = after.split_at_checked(length) else { break };
            self.tables.push(block).map_err(|cause| refused(cause.to_string()))?;
            rest = after;
        }

        let loaded = self.unfinished.len() - rest.len();
        self.unfinished.drain(..loaded);
        Ok(())
    }
}
