//! Receives a restore in pieces, and finally replaces the state by the restored one. Until then,
//! reads do not see the pieces, but snapshots and the running hash include them.

mod piece_loader;

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use imbl::Vector;
use model::LogIndex;
use model::command::{
    EnvelopeV1, RESTORE_CHUNK_BYTES_MAX, Rejection, RestoreChunkV1, RestoreCommitV1, RestoreId,
};
use model::hash::short_hash;
use model::row::PeriodId;
use sha2::{Digest as _, Sha256};

use self::piece_loader::{LENGTH_BYTES, PieceLoader};
use crate::apply::{RestoreEntry, restore_periods};
use crate::state::State;
use crate::versions;

/// Maximum size of a restore in bytes. No server could hold a larger state.
pub const STAGE_BYTES_MAX: u64 = 16 << 30;

/// Time in milliseconds after which a restore without a new piece is dropped, because its sender
/// has probably failed. Measured in cluster time, the timestamps of the log entries.
pub const STAGE_MS_MAX: u64 = 10 * 60 * 1_000;

/// Distance between the last index of another cluster's archive and the index of its restore.
/// Clients may have seen the indexes that this cluster used after it saved the archive, so these
/// are skipped too. Never change this number: servers of different releases would diverge.
const INDEX_GAP: u64 = 1_000_000_000;

/// Highest index of an archive. It leaves room below 2^53, up to which JavaScript counts exactly.
const ARCHIVE_INDEX_MAX: u64 = 1 << 52;

/// The pieces of a restore received so far.
#[derive(Debug, Clone)]
pub(crate) struct StagedRestore {
    pub(crate) id: RestoreId,
    pub(crate) pieces: Vector<Bytes>,
    bytes: u64,
    /// Cluster time (timestamp in the log) of the last piece, in milliseconds.
    pub(crate) last_ms: u64,
    /// SHA-256 of the pieces so far.
    sha256: Sha256,
    /// The tables that are loaded from the pieces so far. They only save time, and are not replicated:
    /// a state that was read from a snapshot has none. The next entry takes them, so that they are
    /// never copied. If a clone of the state applies that entry too, it loads them again.
    loader: Arc<Mutex<Option<PieceLoader>>>,
}

/// Creates a rejection with this text. Never change the text of an existing rejection: the text is
/// part of the command's outcome, which the running hash covers. Otherwise, servers of different
/// releases would seem to have diverged.
fn refused(text: impl Into<String>) -> Rejection {
    Rejection::Other(text.into())
}

/// Encodes a block as a restore sends it: its length, then its bytes. Returns `None` if the length
/// does not fit in 32 bits.
pub fn frame(block: &[u8]) -> Option<Vec<u8>> {
    let length = u32::try_from(block.len()).ok()?;
    let mut framed = Vec::with_capacity(LENGTH_BYTES + block.len());
    framed.extend_from_slice(&length.to_le_bytes());
    framed.extend_from_slice(block);
    Some(framed)
}

impl StagedRestore {
    /// Creates a stage without pieces. The caller adds them as they arrive, or as it reads them
    /// from a snapshot that was taken during a restore.
    pub(crate) fn new(id: RestoreId, last_ms: u64) -> Self {
        let loader = Arc::default();
        Self { id, pieces: Vector::new(), bytes: 0, last_ms, sha256: Sha256::new(), loader }
    }

    pub(crate) fn push(&mut self, piece: Bytes) -> Result<(), &'static str> {
        if piece.is_empty() || piece.len() > RESTORE_CHUNK_BYTES_MAX {
            return Err("a piece of a restore is empty or too long");
        }
        let bytes = self.bytes.saturating_add(piece.len() as u64);
        if bytes > STAGE_BYTES_MAX {
            return Err("the restore is larger than a server's state may be");
        }
        self.sha256.update(&piece);
        self.bytes = bytes;
        self.pieces.push_back(piece);
        Ok(())
    }

    /// Returns whether the restore is abandoned because no piece has arrived for [`STAGE_MS_MAX`].
    pub(crate) fn is_over(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_ms) >= STAGE_MS_MAX
    }

    /// Fails unless these are exactly the pieces that the commit names.
    fn must_match(&self, commit: &RestoreCommitV1) -> Result<(), Rejection> {
        if self.bytes != commit.length {
            let (found, wanted) = (self.bytes, commit.length);
            return Err(refused(format!("{found} bytes of the restore came, not {wanted}")));
        }
        if self.sha256.clone().finalize()[..] != commit.sha256 {
            return Err(refused("the pieces of the restore do not have its checksum"));
        }
        Ok(())
    }

    /// Takes the tables that are loaded so far. If there are none, the loader starts at the first piece.
    fn take_loader(&self) -> PieceLoader {
        self.loader.lock().unwrap_or_else(PoisonError::into_inner).take().unwrap_or_default()
    }

    /// Loads the pieces that have arrived, so that the last entry of the restore need not.
    fn load_ahead(&mut self) {
        let mut loader = self.take_loader();
        loader.load(&self.pieces);
        self.loader = Arc::new(Mutex::new(Some(loader)));
    }

    /// Returns the number of pieces whose rows are in the tables already.
    #[cfg(test)]
    pub(crate) fn loaded_pieces(&self) -> usize {
        self.loader.lock().expect("no panic").as_ref().map_or(0, |loader| loader.count)
    }
}

impl State {
    /// Id of the restore in progress, if there is one.
    pub fn restoring(&self) -> Option<RestoreId> {
        self.stage.as_deref().map(|stage| stage.id)
    }

    pub(crate) fn stage_piece(&mut self, chunk: &RestoreChunkV1) -> Result<(), Rejection> {
        let now_ms = self.cluster_time_ms;
        let mut stage = match &self.stage {
            None if chunk.offset == 0 => StagedRestore::new(chunk.id, now_ms),
            None => return Err(refused("this restore is not under way: begin it anew")),
            Some(stage) if stage.id != chunk.id => {
                return Err(refused("another restore is under way: try again later"));
            }
            Some(stage) => StagedRestore::clone(stage),
        };
        if stage.bytes != chunk.offset {
            let (at, wanted) = (chunk.offset, stage.bytes);
            let text = format!("a piece of the restore at byte {at} came where {wanted} is next");
            return Err(refused(text));
        }
        stage.push(chunk.bytes.clone()).map_err(refused)?;
        stage.last_ms = now_ms;
        // Below this version, the rows depend on the index of the last entry.
        if self.version >= versions::RESTORE_KEEPS_INDEXES {
            stage.load_ahead();
        }
        self.stage = Some(stage.into());
        Ok(())
    }

    /// Ends the restore in progress, and returns its pieces if they are those that the commit names.
    fn take_stage(&mut self, commit: &RestoreCommitV1) -> Result<Arc<StagedRestore>, Rejection> {
        let stage = self.stage.take_if(|stage| stage.id == commit.id);
        let stage = stage.ok_or_else(|| refused("this restore is not under way: begin it anew"))?;
        stage.must_match(commit).map(|()| stage)
    }

    /// Like [`State::take_stage`], and returns the state in the pieces.
    pub(crate) fn take_staged(&mut self, commit: &RestoreCommitV1) -> Result<State, Rejection> {
        let stage = self.take_stage(commit)?;
        stage.take_loader().finish(&stage.pieces)
    }

    /// Replaces the tables by the restored ones, except for what [`RestoreEntry::merge`] keeps.
    /// The received pieces are dropped even if this fails.
    pub(crate) fn restore(
        &mut self,
        commit: &RestoreCommitV1,
        index: LogIndex,
        envelope: &EnvelopeV1,
    ) -> Result<(), Rejection> {
        let stage = self.take_stage(commit)?;
        // Later entries need higher indexes than all restored rows.
        let (mut restored, index) = if self.version >= versions::RESTORE_KEEPS_INDEXES {
            let restored = stage.take_loader().finish(&stage.pieces)?;
            self.continue_above(restored.applied)?;
            (restored, self.applied)
        } else {
            (PieceLoader::capped(index).finish(&stage.pieces)?, index)
        };
        let entry = RestoreEntry {
            envelope,
            index,
            version: self.version,
            then_ms: restored.cluster_time_ms,
            now_ms: self.cluster_time_ms,
        };
        if self.version >= versions::PERIODS {
            let id = short_hash(Sha256::new().chain_update(commit.id.0));
            restore_periods(&mut restored, self, index, PeriodId(id));
        }
        entry.merge(&mut restored, self);

        self.spaces = restored.spaces;
        self.names = restored.names;
        self.return_kept_delays();
        self.copies_by_node = self.index_node_copies();
        self.epoch = self.epoch.saturating_add(1);
        self.version = self.version.max(restored.version);
        if let Some(mut row) = restored.autopilot {
            Arc::make_mut(&mut row).modify_index = index;
            self.autopilot = Some(row);
        }
        // An archive that was saved before the certificate authority existed does not contain one.
        // In this case, keep the current authority.
        if let Some(mut row) = restored.connect.or_else(|| self.connect.take()) {
            Arc::make_mut(&mut row).modify_index = index;
            self.connect = Some(row);
        }
        // Likewise, keep the index of the ACL bootstrap if the archive has none. Otherwise, after
        // the restore anybody could create a token with all permissions.
        if restored.acl_bootstrap > LogIndex::ZERO {
            self.acl_bootstrap = restored.acl_bootstrap.min(index);
        }
        self.configured_secrets = restored.configured_secrets;
        Ok(())
    }

    /// Raises the index of the current entry and of all later ones above the index of an archive, or of
    /// the source of a migration. Changes nothing for an archive of this cluster.
    pub(crate) fn continue_above(&mut self, archived: LogIndex) -> Result<(), Rejection> {
        if archived < self.applied {
            return Ok(());
        }
        if archived.0 > ARCHIVE_INDEX_MAX {
            return Err(refused("the index of the archive or the source is too high"));
        }
        let index = archived.0 + INDEX_GAP;
        self.index_offset += index - self.applied.0;
        self.applied = LogIndex(index);
        Ok(())
    }

    pub(crate) fn abort_restore(&mut self, id: RestoreId) {
        self.stage.take_if(|stage| stage.id == id);
    }

    /// Drops a restore that has received no piece for too long, and returns its id.
    pub(crate) fn expire_stage(&mut self) -> Option<RestoreId> {
        let now_ms = self.cluster_time_ms;
        self.stage.take_if(|stage| stage.is_over(now_ms)).map(|stage| stage.id)
    }
}
