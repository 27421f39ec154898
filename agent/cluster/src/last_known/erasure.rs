//! Decides when the stored contents of files that have become secret are erased (no I/O).
//!
//! Such contents can be in the answers of other tokens, and in pages that the database has freed. Only a
//! new file has neither. So each secret file causes one copy of the database in each run of the agent.

use std::collections::BTreeSet;
use std::time::Duration;

use model::row::AppFileIdV1;
use model::rpc::Body;
use rt::{BoundedCache, MemoryShare};
use tokio::time::Instant;

use super::app_files::{file_rows, without_secrets};
use super::read_key::scope_of;
use super::share::AnswerBudget;
use crate::record;

/// Minimum time between two copies of the database.
const PAUSE: Duration = Duration::from_secs(60);

/// A file with the datacenter and the namespace that [`scope_of`] returns.
type ScopedFile = ((String, String), AppFileIdV1);

/// The secret files that the agent has seen.
pub(super) struct ErasureSchedule {
    /// A file that is dropped from here only causes another copy.
    erased: BoundedCache<ScopedFile, ()>,
    pending: Erasure,
    not_before: Option<Instant>,
}

/// The files whose contents one copy leaves out.
#[derive(Default)]
pub(super) struct Erasure(BTreeSet<ScopedFile>);

impl ErasureSchedule {
    pub(super) fn new() -> Self {
        let erased = BoundedCache::new("erased_files", MemoryShare(1));
        Self { erased, pending: Erasure::default(), not_before: None }
    }

    /// Records which files of a new answer are secret.
    pub(super) fn on_answer(&mut self, key: &[u8], body: &Body) {
        let mut rows = file_rows(body).peekable();
        let Some(scope) = rows.peek().and_then(|_| scope_of(key)) else { return };

        for row in rows {
            let file = (scope.clone(), row.id.clone());
            if !row.secret {
                self.erased.remove(&file);
                self.pending.0.remove(&file);
            } else if self.erased.get(&file).is_none() {
                self.pending.0.insert(file);
            }
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.pending.0.is_empty()
    }

    /// Returns the next erasure, if it is due. It stays pending until [`ErasureSchedule::on_erased`].
    pub(super) fn begin(&mut self, now: Instant) -> Option<Erasure> {
        if !self.is_pending() || self.not_before.is_some_and(|time| now < time) {
            return None;
        }
        self.not_before = Some(now + PAUSE);
        Some(Erasure(self.pending.0.clone()))
    }

    pub(super) fn on_erased(&mut self, erasure: Erasure) {
        for file in erasure.0 {
            self.pending.0.remove(&file);
            let ((dc, namespace), id) = &file;
            let bytes = dc.len() + namespace.len() + id.path().len();
            self.erased.put(file, (), bytes);
        }
    }
}

impl Erasure {
    /// Returns the record of a stored answer without secret contents; `None` if it has no files.
    pub(super) fn apply(&self, key: &[u8], record: &[u8]) -> Option<Vec<u8>> {
        if AnswerBudget::of_key(key) != AnswerBudget::Configuration {
            return None;
        }

        let mut body: Body = record::decode(record).ok()?;
        let Body::AppConfig(reply) = &mut body else { return None };

        let scope = scope_of(key)?;
        reply.for_each_content(&mut |id, content| {
            content.secret |= self.0.contains(&(scope.clone(), id.clone()));
        });
        Some(record::encode(&without_secrets(&body)))
    }
}
