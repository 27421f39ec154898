//! Decides when erased values, and the contents of files that have become secret, leave the disk (no I/O).
//!
//! They can be in the answers of any token, and in pages that the database has freed. Only a new file has
//! neither. So each erasure causes one copy of the database, and so does each secret file in each run of the
//! agent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::LogIndex;
use model::erasure::ValueId;
use model::row::AppFileIdV1;
use model::rpc::Body;
use rt::{BoundedCache, MemoryShare};
use tokio::time::Instant;

use super::app_files::{file_rows, without_secrets};
use super::read_key::scope_of;
use super::values::{AnswerEdit, ValueScope};
use crate::record;

/// Minimum time between two copies of the database.
const PAUSE: Duration = Duration::from_secs(60);

/// A file with the datacenter and the namespace that [`scope_of`] returns.
type ScopedFile = ((String, String), AppFileIdV1);

/// For each datacenter whose values have been on the disk, its last erasure that the disk has nothing of. The
/// names are those of [`ValueScope::dc`].
pub(super) type HandledErasures = BTreeMap<String, LogIndex>;

/// The secret files and the erasures that the agent has seen.
pub(super) struct ErasureSchedule {
    /// A file that is dropped from here only causes another copy.
    erased: BoundedCache<ScopedFile, ()>,
    handled: HandledErasures,
    /// When the values of each datacenter were last collected for a check, in Unix milliseconds.
    checked_ms: BTreeMap<String, u64>,
    /// The datacenters whose check must be repeated.
    doubted: BTreeSet<String>,
    pending: Erasure,
    not_before: Option<Instant>,
}

/// What one copy leaves out.
#[derive(Clone, Default)]
pub(super) struct Erasure {
    files: BTreeSet<ScopedFile>,
    /// By datacenter.
    values: BTreeMap<String, ErasedValues>,
}

/// The stored values that the servers of one datacenter have erased.
#[derive(Clone, Default)]
pub(super) struct ErasedValues {
    /// The last erasure that these servers knew of.
    pub(super) last: LogIndex,
    pub(super) values: BTreeSet<ValueId>,
}

impl ErasureSchedule {
    pub(super) fn new() -> Self {
        Self {
            erased: BoundedCache::new("erased_files", MemoryShare(1)),
            handled: HandledErasures::new(),
            checked_ms: BTreeMap::new(),
            doubted: BTreeSet::new(),
            pending: Erasure::default(),
            not_before: None,
        }
    }

    /// Takes over what the file has recorded.
    pub(super) fn load(&mut self, handled: HandledErasures) {
        self.handled = handled;
    }

    /// Returns what the file must record with each write.
    pub(super) fn handled(&self) -> HandledErasures {
        let mut handled = self.handled.clone();
        handled.extend(self.doubted.iter().map(|dc| (dc.clone(), LogIndex::ZERO)));
        handled
    }

    /// Records which files of a new answer are secret.
    pub(super) fn on_files(&mut self, key: &[u8], body: &Body) {
        let mut rows = file_rows(body).peekable();
        let Some(scope) = rows.peek().and_then(|_| scope_of(key)) else { return };

        for row in rows {
            let file = (scope.clone(), row.id.clone());
            if !row.secret {
                self.erased.remove(&file);
                self.pending.files.remove(&file);
            } else if self.erased.get(&file).is_none() {
                self.pending.files.insert(file);
            }
        }
    }

    /// Follows the erasures of a datacenter from the first answer with values that is written.
    pub(super) fn on_values(&mut self, key: &[u8], body: &Body) {
        if let Some(scope) = ValueScope::of(key).filter(|it| it.values(body).next().is_some()) {
            self.handled.entry(scope.dc).or_default();
        }
    }

    /// Repeats the check of a datacenter if a new answer is older than that. Its server may have lacked the
    /// erasure. `confirmed_ms` is the time at which the answer was current.
    pub(super) fn on_lagging_answer(&mut self, key: &[u8], confirmed_ms: u64) {
        let is_checked = |scope: &ValueScope| {
            self.checked_ms.get(&scope.dc).is_some_and(|checked_ms| *checked_ms > confirmed_ms)
        };
        if let Some(scope) = ValueScope::of(key).filter(is_checked) {
            self.doubted.insert(scope.dc);
        }
    }

    /// Returns the datacenters to ask about erasures. There are none while no copy could follow.
    pub(super) fn due_checks(&self, now: Instant) -> HandledErasures {
        let mut due = self.handled();
        due.retain(|dc, _| !self.is_pausing(now) && !self.pending.values.contains_key(dc));
        due
    }

    /// Records that the values of a datacenter are collected from now on.
    pub(super) fn begin_check(&mut self, dc: &str, now_ms: u64) {
        self.checked_ms.insert(dc.to_owned(), now_ms);
        if self.doubted.remove(dc) {
            self.handled.insert(dc.to_owned(), LogIndex::ZERO);
        }
    }

    /// Records the result of a check. It needs a copy even without values, because freed pages may have some.
    pub(super) fn on_checked(&mut self, dc: &str, erased: ErasedValues) {
        self.pending.values.insert(dc.to_owned(), erased);
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.pending.files.is_empty() || !self.pending.values.is_empty()
    }

    fn is_pausing(&self, now: Instant) -> bool {
        self.not_before.is_some_and(|time| now < time)
    }

    /// Returns the next erasure, if it is due, and what its copy must record. It stays pending until
    /// [`ErasureSchedule::on_erased`].
    pub(super) fn begin(&mut self, now: Instant) -> Option<(Erasure, HandledErasures)> {
        if !self.is_pending() || self.is_pausing(now) {
            return None;
        }
        self.not_before = Some(now + PAUSE);

        let mut handled = self.handled();
        let certain = self.pending.values.iter().filter(|(dc, _)| !self.doubted.contains(*dc));
        handled.extend(certain.map(|(dc, erased)| (dc.clone(), erased.last)));
        Some((self.pending.clone(), handled))
    }

    pub(super) fn on_erased(&mut self, erasure: Erasure) {
        for file in erasure.files {
            self.pending.files.remove(&file);
            let ((dc, namespace), id) = &file;
            let bytes = dc.len() + namespace.len() + id.path().len();
            self.erased.put(file, (), bytes);
        }
        for (dc, erased) in erasure.values {
            self.pending.values.remove(&dc);
            self.handled.insert(dc, erased.last);
        }
    }
}

impl Erasure {
    /// Removes the erased values from an answer. Secret contents may stay in memory.
    pub(super) fn edit_body(&self, key: &[u8], body: &Body) -> AnswerEdit<Body> {
        let Some(scope) = ValueScope::of(key) else { return AnswerEdit::Keep };
        let erased = self.values.get(&scope.dc);
        erased.map_or(AnswerEdit::Keep, |erased| scope.without(&erased.values, body))
    }

    /// Removes the erased values and the secret contents from the record of an answer.
    pub(super) fn edit_record(&self, key: &[u8], record: &[u8]) -> AnswerEdit<Vec<u8>> {
        let stored = ValueScope::of(key).and_then(|_| record::decode::<Body>(record).ok());
        let Some(stored) = stored else { return AnswerEdit::Keep };

        let mut body = match self.edit_body(key, &stored) {
            AnswerEdit::Keep => stored.clone(),
            AnswerEdit::Replace(body) => body,
            AnswerEdit::Remove => return AnswerEdit::Remove,
        };
        // There are no such files if the settings allow secrets on the disk.
        if !self.files.is_empty()
            && let Body::AppConfig(reply) = &mut body
            && let Some(scope) = scope_of(key)
        {
            reply.for_each_content(&mut |id, content| {
                content.secret |= self.files.contains(&(scope.clone(), id.clone()));
            });
            body = without_secrets(&body);
        }

        if body == stored { AnswerEdit::Keep } else { AnswerEdit::Replace(record::encode(&body)) }
    }
}
