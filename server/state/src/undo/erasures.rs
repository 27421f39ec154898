//! The recent erasures. Servers and agents read them, and remove the erased values from their disks.
//!
//! An erasure is *pinned* while a listed undo file has its keys, because an undo must skip these. Any other
//! erasure may be forgotten. An agent that has missed it then drops all earlier values that are outdated.
//!
//! A restore keeps the records, like the list of undo files. Archives do not have them.

use std::sync::Arc;

use bytes::Bytes;
use imbl::Vector;
use model::appconfig::{AppChangeV1, FileEditV1};
use model::command::{Command, EnvelopeV1, Outcome, Rejection};
use model::erasure::{ErasureCheck, ErasureVerdicts, ValueId, ValueSource};
use model::row::AppFileIdV1;
use model::undo::{ErasedKeysV1, RecoveryV1, UndoCommandV1, UndoEventV1, UndoKindV1};
use model::{LogIndex, Name};
use serde::{Deserialize, Serialize};

use super::{LogPointV1, UndoRecords};
use crate::state::State;
use crate::versions;

/// Maximum number of pinned erasures of one namespace, and also that of all others. Applying commands depends on it, so it must
/// never change.
const ERASURES_MAX: usize = if cfg!(test) { 8 } else { 1_024 };

/// A longer key is recorded as a prefix of this many bytes. It must never change either.
const RECORDED_KEY_BYTES_MAX: usize = 1_024;

/// One log entry that has erased something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ErasureV1 {
    at: LogPointV1,
    what: ErasedV1,
}

/// The earlier values that an erasure has dropped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ErasedV1 {
    All,
    /// Those of some keys of this namespace.
    Keys(Name, ErasedKeysV1),
    /// Old releases of a file of this namespace.
    Releases(Name, AppFileIdV1),
    /// No further ones, but an undo file has carried pruned releases through the Raft log again.
    Replayed,
    /// Unknown ones. This record stands for the latest erasure that was forgotten.
    Forgotten,
}

/// The recent erasures, oldest first. A clone is O(1).
#[derive(Debug, Clone, Default)]
pub(crate) struct Erasures(Vector<ErasureV1>);

impl ErasedV1 {
    fn has_key(&self, namespace: &str, key: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::Keys(name, keys) => **name == *namespace && keys.contains(key),
            Self::Releases(..) | Self::Replayed | Self::Forgotten => false,
        }
    }

    fn may_have(&self, value: &ValueId) -> bool {
        match (self, &value.source) {
            (Self::All | Self::Forgotten, _) => true,
            (_, ValueSource::Key(key)) => self.has_key(&value.namespace, key),
            (Self::Releases(name, file), ValueSource::Release(id, _)) => {
                *name == value.namespace && file == id
            }
            (Self::Keys(..) | Self::Replayed, ValueSource::Release(..)) => false,
        }
    }

    /// Whether the record of an earlier erasure adds nothing to that of this one.
    fn includes(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::All, _) => true,
            (Self::Keys(name, keys), Self::Keys(other, theirs)) if keys.is_prefix => {
                name == other && keys.contains(&theirs.key)
            }
            _ => self == earlier,
        }
    }

    /// Whether the undo file of an earlier event may have keys that this erases.
    fn concerns(&self, event: &UndoEventV1) -> bool {
        let Self::Keys(name, keys) = self else { return false };
        let overlaps = keys.key.starts_with(&event.prefix) || keys.contains(&event.prefix);
        event.kind == UndoKindV1::Restore || (event.namespace == *name && overlaps)
    }
}

impl Erasures {
    /// Whether the value that a key had before the entry with this index was erased later. Unless the entry has a
    /// listed undo file, the erasure may be forgotten.
    pub(crate) fn covers(&self, namespace: &str, key: &[u8], index: LogIndex) -> bool {
        self.after(index).any(|what| what.has_key(namespace, key))
    }

    fn after(&self, index: LogIndex) -> impl Iterator<Item = &ErasedV1> {
        self.0.iter().rev().take_while(move |it| it.at.index > index).map(|it| &it.what)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = ErasureV1> + Send + use<> {
        self.0.clone().into_iter()
    }

    pub(super) fn load(&mut self, erasure: ErasureV1) {
        self.0.push_back(erasure);
    }
}

impl UndoRecords {
    /// Forgets the erasures with a lower index, unless they are pinned.
    pub(super) fn expire_erasures(&mut self, below: LogIndex) {
        let old = self.unpinned_erasures().take_while(|it| it.at.index < below).count();
        self.forget_erasures(old);
    }

    /// Returns the index of the oldest erasure that is still known. Undo files that pin it expire no later.
    pub(super) fn next_expiring_erasure(&self) -> Option<LogIndex> {
        let known = self.erasures.0.iter().find(|erasure| erasure.what != ErasedV1::Forgotten);
        known.map(|erasure| erasure.at.index)
    }

    fn push_erasure(&mut self, erasure: ErasureV1) {
        self.erasures.0.retain(|earlier| !erasure.what.includes(&earlier.what));
        self.erasures.0.push_back(erasure);

        let surplus = self.unpinned_erasures().count().saturating_sub(ERASURES_MAX);
        self.forget_erasures(surplus);
    }

    fn is_pinned(&self, erasure: &ErasureV1) -> bool {
        let mut events = self.filed.iter().map(|filed| &filed.event);
        events.any(|event| event.index < erasure.at.index && erasure.what.concerns(event))
    }

    fn unpinned_erasures(&self) -> impl Iterator<Item = &ErasureV1> {
        self.erasures.0.iter().filter(|erasure| !self.is_pinned(erasure))
    }

    /// Replaces this many of the oldest erasures that are not pinned by one record.
    fn forget_erasures(&mut self, count: usize) {
        let Some(newest) = self.unpinned_erasures().take(count).last().map(|it| it.at) else {
            return;
        };

        let is_kept = |it: &&ErasureV1| it.at.index > newest.index || self.is_pinned(it);
        let mut kept: Vec<_> = self.erasures.0.iter().filter(is_kept).cloned().collect();
        let place = kept.partition_point(|it| it.at.index <= newest.index);
        kept.insert(place, ErasureV1 { at: newest, what: ErasedV1::Forgotten });
        self.erasures = Erasures(kept.into());
    }
}

impl State {
    /// Returns the index of the last entry that has erased something; 0 if there was none.
    pub fn last_erasure(&self) -> LogIndex {
        let recorded = self.undo.erasures.0.back().map(|erasure| erasure.at.index);
        // The previous release erases everything without a record.
        recorded.unwrap_or_default().max(self.undo().erased().index)
    }

    /// Returns which of an agent's values were erased. A value that the tables still have never is.
    pub fn check_erasures(&self, check: &ErasureCheck) -> ErasureVerdicts {
        let is_erased = |value: &ValueId| {
            let since = value.index.max(check.handled);
            !self.has_value(value)
                && (self.undo().erased().index > since
                    || self.undo.erasures.after(since).any(|what| what.may_have(value)))
        };

        let are_erased = check.values.iter().map(is_erased).collect();
        ErasureVerdicts { last: self.last_erasure(), are_erased }
    }

    fn has_value(&self, value: &ValueId) -> bool {
        let space = self.space(&value.namespace);
        let written = match &value.source {
            ValueSource::Key(key) => space.kv.get(key).map(|row| row.modify_index()),
            ValueSource::Release(id, number) => {
                let release = space.appconfig.file(id).and_then(|file| file.release(*number));
                release.map(|release| release.info.create_index)
            }
        };
        written == Some(value.index)
    }

    /// Fails if the erasure of these keys would have no effect, or could not be recorded.
    pub(crate) fn admit_erasure(
        &self,
        namespace: &Name,
        keys: &ErasedKeysV1,
    ) -> Result<(), Rejection> {
        let events = || self.undo().filed_events();
        if !self.has_namespace(namespace) && !events().any(|event| event.namespace == *namespace) {
            return Err(Rejection::missing_namespace(namespace));
        }

        let what = recorded(ErasedV1::Keys(Name::clone(namespace), keys.clone()));
        let stays_pinned = |it: &&ErasureV1| {
            matches!(&it.what, ErasedV1::Keys(name, _) if name == namespace)
                && !what.includes(&it.what)
                && self.undo.is_pinned(it)
        };
        if events().any(|event| what.concerns(event))
            && self.undo.erasures.0.iter().filter(stays_pinned).count() >= ERASURES_MAX
        {
            return Err(Rejection::Other(format!(
                "undo files may have the keys of {ERASURES_MAX} erasures in this namespace already; erase a \
                 prefix that includes some of those, or everything"
            )));
        }
        Ok(())
    }

    /// Records an erasure, and drops its values from the places that only exist for a short time. They could
    /// otherwise get into the snapshot that replaces the log.
    pub(crate) fn record_erasure(&mut self, at: LogPointV1, what: ErasedV1) {
        if self.version < versions::ERASURES {
            return;
        }

        match &what {
            ErasedV1::All => {
                self.retries.drop_values(&|_| true);
                self.stage = None;
            }
            // An outcome does not name its namespace.
            ErasedV1::Keys(_, keys) => self.retries.drop_values(&|key| keys.contains(key)),
            ErasedV1::Releases(..) | ErasedV1::Replayed | ErasedV1::Forgotten => {}
        }
        Arc::make_mut(&mut self.undo).push_erasure(ErasureV1 { at, what: recorded(what) });
    }

    /// Records the erasures that follow from other commands than those for erasing.
    pub(crate) fn record_implied_erasures(&mut self, envelope: &EnvelopeV1, outcome: &Outcome) {
        let now = LogPointV1 { index: self.applied, wall_ms: envelope.wall_ms };

        match (&envelope.command, outcome) {
            (Command::AppConfigV1(command), Outcome::AppConfig(_)) => {
                for change in &command.changes {
                    if let AppChangeV1::File(id, FileEditV1::RemoveReleases(_)) = change {
                        let namespace = Name::clone(&envelope.namespace);
                        self.record_erasure(now, ErasedV1::Releases(namespace, id.clone()));
                    }
                }
            }
            // Erased keys are taken out of an undo file before it is sent, but releases are not.
            (Command::UndoV1(command), _) => {
                let is_prune = |what: &ErasedV1| matches!(what, ErasedV1::Releases(name, _) if *name == envelope.namespace);
                if let UndoCommandV1::Recover(_, RecoveryV1::UndoFile { index, .. }) = &**command
                    && self.undo.erasures.after(*index).any(is_prune)
                {
                    self.record_erasure(now, ErasedV1::Replayed);
                }
            }
            _ => {}
        }
    }
}

/// Limits the size of a record, and detaches it from the buffer of its log entry.
fn recorded(what: ErasedV1) -> ErasedV1 {
    let ErasedV1::Keys(namespace, ErasedKeysV1 { key, is_prefix }) = what else { return what };
    let kept = Bytes::copy_from_slice(key.get(..RECORDED_KEY_BYTES_MAX).unwrap_or(&key));

    let is_prefix = is_prefix || kept.len() < key.len();
    ErasedV1::Keys(namespace, ErasedKeysV1 { key: kept, is_prefix })
}
