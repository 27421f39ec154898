//! Finds the values of keys and the contents of files in an answer, and removes the erased ones (no I/O).

use std::collections::BTreeSet;

use bytes::Bytes;
use model::appconfig::{AppReply, ContentBody, FileView, ReleaseView};
use model::erasure::{ValueId, ValueSource};
use model::row::{AppFileIdV1, KvV1};
use model::rpc::Body;
use model::{DEFAULT_NAMESPACE, Name};

use super::app_files;
use super::read_key::scope_of;
use super::share::AnswerBudget;

/// What becomes of an answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AnswerEdit<T> {
    Keep,
    Replace(T),
    Remove,
}

/// Where the values of an answer are from.
pub(super) struct ValueScope {
    /// In lower case, and empty for ours.
    pub(super) dc: String,
    namespace: Name,
}

impl ValueScope {
    /// Returns the scope of the answer with this key. `None` if such answers have no values.
    pub(super) fn of(key: &[u8]) -> Option<Self> {
        if AnswerBudget::of_key(key) != AnswerBudget::Configuration {
            return None;
        }

        let (dc, namespace) = scope_of(key)?;
        let namespace = if namespace.is_empty() { DEFAULT_NAMESPACE } else { &namespace };
        Some(Self { dc: dc.to_ascii_lowercase(), namespace: namespace.into() })
    }

    /// Returns the values that an answer carries.
    pub(super) fn values<'a>(&'a self, body: &'a Body) -> impl Iterator<Item = ValueId> + 'a {
        let rows = match body {
            Body::KvEntry(row) => row.as_slice(),
            Body::KvEntries(rows) => &rows[..],
            _ => &[],
        };
        let releases = app_files::file_releases(body)
            .filter(|(_, release)| matches!(release.content.body, ContentBody::Plain(_)));

        let keys = rows.iter().map(|row| self.of_key(row));
        keys.chain(releases.map(|(file, release)| self.of_release(file, release)))
    }

    /// Returns an answer without these values. A list keeps its other keys. A file stays without its content,
    /// because it would otherwise seem to be deleted.
    pub(super) fn without(&self, erased: &BTreeSet<ValueId>, body: &Body) -> AnswerEdit<Body> {
        if !self.values(body).any(|value| erased.contains(&value)) {
            return AnswerEdit::Keep;
        }

        match body.clone() {
            Body::KvEntries(mut rows) => {
                rows.retain(|row| !erased.contains(&self.of_key(row)));
                // An empty list would say that there are no keys.
                if rows.is_empty() {
                    return AnswerEdit::Remove;
                }
                AnswerEdit::Replace(Body::KvEntries(rows))
            }
            Body::AppConfig(mut reply) => {
                self.omit_contents(erased, &mut reply);
                AnswerEdit::Replace(Body::AppConfig(reply))
            }
            _ => AnswerEdit::Remove,
        }
    }

    fn omit_contents(&self, erased: &BTreeSet<ValueId>, reply: &mut AppReply) {
        let omit = |file: &AppFileIdV1, release: &mut ReleaseView| {
            if erased.contains(&self.of_release(file, release)) {
                release.content.body = ContentBody::Omitted;
                // The hash would let a reader of the disk test guesses.
                release.content.hash = [0; 32];
            }
        };
        let of_file = |view: &mut FileView| {
            for release in std::iter::once(&mut view.current).chain(&mut view.grey) {
                omit(&view.file.id, release);
            }
        };

        match reply {
            AppReply::File(view) => view.iter_mut().for_each(of_file),
            AppReply::Files(views) => views.iter_mut().for_each(of_file),
            AppReply::Release(Some((file, release))) => omit(&file.id, release),
            _ => {}
        }
    }

    fn of_key(&self, row: &KvV1) -> ValueId {
        // A clone could keep the buffer of the whole answer in memory.
        let source = ValueSource::Key(Bytes::copy_from_slice(&row.key));
        ValueId { namespace: Name::clone(&self.namespace), source, index: row.modify_index }
    }

    fn of_release(&self, file: &AppFileIdV1, release: &ReleaseView) -> ValueId {
        ValueId {
            namespace: Name::clone(&self.namespace),
            source: ValueSource::Release(file.clone(), release.info.number),
            index: release.info.create_index,
        }
    }
}
