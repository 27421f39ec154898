//! Checks that servers with the same applied index have the same state. Each server's state is
//! compared with a reference copy, which applies all committed entries from the start. The state's
//! own consistency checks run, too.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::LogIndex;
use model::row::KvV1;
use state::{Changes, State};
use std::sync::Arc;

use super::locks::Locks;
use super::restores::{Restores, Tables};
use super::{Ledger, Sight};

/// Interval at which states are verified. The reference copy is verified once in this many log
/// entries, and a server's state once in this many checks.
const VERIFY_EVERY: u64 = 50;

/// The reference copy of the state, which applies all committed entries.
#[derive(Default)]
pub(crate) struct Reference {
    state: State,
    next: u64,
    hashes: BTreeMap<LogIndex, u64>,
    /// All versions of all keys that were ever committed, by key and modify index.
    versions: BTreeMap<(Bytes, LogIndex), Arc<KvV1>>,
    looks: u64,
    locks: Locks,
}

impl Reference {
    /// Applies the entries that were committed since the last call. Returns their changes.
    pub(super) fn follow(
        &mut self,
        ledger: &Ledger,
        restores: &mut Restores,
    ) -> Result<Changes, String> {
        let mut made = Vec::new();
        while let Some(committed) = ledger.get(self.next) {
            let index = LogIndex(self.next);
            // Continue with the next entry even after an error. The state would reject the same entry
            // with a panic, and the error would be lost.
            self.next += 1;
            if let Some(envelope) = &committed.envelope {
                let epoch = self.state.epoch();
                let done = state::apply(&mut self.state, &[(index, envelope.clone())]);
                if self.state.epoch() == epoch {
                    let changes = done.iter().flat_map(|(_, changes)| changes);
                    self.locks.see(envelope, changes)?;
                } else {
                    self.locks.restored();
                    // A restore lists no changes, but releases the locks of the sessions that it ends.
                    for row in Tables::of(&self.state).keys {
                        self.versions.insert((row.key.clone(), row.modify_index), row);
                    }
                }
                for change in done.iter().flat_map(|(_, changes)| changes) {
                    if let Some(state::Row::Kv(row)) = &change.after {
                        let row = row.unpack_shared();
                        self.versions.insert((row.key.clone(), row.modify_index), row);
                    }
                }
                self.hashes.insert(index, self.state.hash());
                restores.see(index, &envelope.command, &self.state, self.state.epoch() != epoch)?;
                if index.0.is_multiple_of(VERIFY_EVERY) {
                    self.state.verify().map_err(|what| format!("state: {what}"))?;
                }
                made.extend(done.into_iter().flat_map(|(_, changes)| changes));
            }
        }
        Ok(made)
    }

    pub(super) fn see(&mut self, sight: &Sight) -> Result<(), String> {
        let (index, hash) = (sight.state.applied(), sight.state.hash());
        if index > LogIndex::ZERO && index.0 < self.next {
            let wanted = self.hashes.get(&index);
            if wanted != Some(&hash) {
                return Err(format!(
                    "replicas differ: the state of server {} at entry {index} has hash {hash:x}, \
                     not {wanted:x?}",
                    sight.server
                ));
            }
        }
        self.looks += 1;
        if self.looks.is_multiple_of(VERIFY_EVERY) {
            let verified = sight.state.verify();
            verified.map_err(|what| format!("state of server {}: {what}", sight.server))?;
        }
        Ok(())
    }

    /// Returns this version of a key if it was ever committed.
    pub(crate) fn version(&self, key: &Bytes, index: LogIndex) -> Option<&Arc<KvV1>> {
        self.versions.get(&(key.clone(), index))
    }

    /// Returns the index of the first committed version of a key after `index`.
    pub(crate) fn next_version(&self, key: &Bytes, index: LogIndex) -> Option<LogIndex> {
        let from = (key.clone(), LogIndex(index.0 + 1));
        let ((found, next), _) = self.versions.range(from..).next()?;
        (found == key).then_some(*next)
    }

    /// Returns the newest state of the reference copy.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }
}
