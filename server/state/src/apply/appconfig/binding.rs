//! Keeps the keys below a bound prefix and the files of its app equal.
//!
//! A release writes its key at once. The other direction runs at the end of every command, from
//! the list of its changes. So it covers all ways in which a key can change, sees nothing of a
//! transaction that was undone, and creates at most one release for each key. It creates none for a
//! key that a release has written, because key and file are equal then.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::Name;
use model::appconfig::{AppCommandV1, AppRejectionV1, check_file_name};
use model::command::EnvelopeV1;
use model::row::{AppAuthorV1, AppContentV1, AppFileIdV1, AppPolicyV1, AppReleaseKindV1};

use super::release::NewRelease;
use super::{AppEditor, EditResult};
use crate::apply::ApplyContext;
use crate::change::Row;
use crate::kv_row::KvRow;
use crate::table::AppRows;

impl ApplyContext<'_> {
    /// Creates releases for the bound keys that have changed. This never fails, and may exceed the
    /// budget, because a binding must not affect the clients of keys.
    pub(in crate::apply) fn release_bound_keys(&mut self, envelope: &EnvelopeV1, version: u32) {
        let rows = self.changes.iter().filter_map(|change| change.rows().next());
        let files: BTreeSet<AppFileIdV1> = rows
            .filter_map(|row| match row {
                Row::Kv(row) => file_of(self.space.appconfig.binding_of(row.key())?, row.key()),
                _ => None,
            })
            .collect();
        if files.is_empty() {
            return;
        }
        let (accessor, protocol) = (Name::clone(&envelope.actor), "kv".into());
        let author = AppAuthorV1 { accessor, protocol, ..AppAuthorV1::default() };
        let comment = Name::clone(&envelope.reason);
        let command = AppCommandV1 { author, comment, ..AppCommandV1::new(Vec::new()) };
        let mut editor = AppEditor { version, ..AppEditor::new(self, &command, envelope.wall_ms) };
        for id in &files {
            let key = editor.key_of(id).and_then(|key| editor.context.space.kv.get(&key).cloned());
            match key {
                Some(key) => _ = editor.import(id, &key, AppReleaseKindV1::Key),
                None => editor.delete(id),
            }
        }
        editor.make_room();
    }
}

/// Returns the file of a key below the prefix of this policy. `None` if its name is not valid.
fn file_of(policy: &AppPolicyV1, key: &[u8]) -> Option<AppFileIdV1> {
    let name = std::str::from_utf8(key.get(policy.key_prefix.len()..)?).ok()?;
    check_file_name(name).is_ok().then(|| AppFileIdV1::new(Name::clone(&policy.app), name))
}

impl AppEditor<'_, '_> {
    /// Fails if the prefix overlaps with that of another app.
    pub(super) fn check_prefix(&self, policy: &AppPolicyV1) -> EditResult {
        let own = &*policy.key_prefix;
        let mut others = self.tables().bindings().filter(|other| other.app != policy.app);
        match others.find(|it| own.starts_with(&*it.key_prefix) || it.key_prefix.starts_with(own)) {
            Some(other) => Err(AppRejectionV1::PrefixOverlaps {
                app: Name::clone(&other.app),
                prefix: Name::clone(&other.key_prefix),
            }),
            None => Ok(()),
        }
    }

    /// Makes keys and files equal after a binding. If both exist, the key wins, because the file's
    /// content remains in its history. `app` has the files from before the binding.
    pub(super) fn bind(&mut self, app: &AppRows, policy: &AppPolicyV1) -> EditResult {
        let keys = self.context.space.kv.clone();
        for key in keys.under(policy.key_prefix.as_bytes()) {
            let is_file = file_of(policy, key.key()).is_some_and(|id| {
                let start = self.start_of(&id);
                let imported = self.import(&id, key, AppReleaseKindV1::Bind);
                self.report_if_changed(&id, start);
                imported
            });
            self.outcome.plain_keys += u64::from(!is_file);
        }
        for file in app.keyed() {
            let has_key = self.key_of(&file.row.id).is_some_and(|key| keys.get(&key).is_some());
            if let Some(release) = file.current().filter(|_| !has_key) {
                self.write_key(&file.row.id, &release.content.bytes)?;
            }
        }
        Ok(())
    }

    /// Makes the value of a key the content of its file. Returns false if there is no room for
    /// another file.
    fn import(&mut self, id: &AppFileIdV1, key: &KvRow, kind: AppReleaseKindV1) -> bool {
        let current = self.tables().live_file(id).and_then(|file| file.current());
        if current.is_some_and(|release| release.content.bytes == key.value()) {
            return true;
        }
        if self.check_room(id).is_err() {
            return false;
        }
        let file = self.file_row(id);
        let content = AppContentV1::plain(Bytes::copy_from_slice(key.value()));
        let release = NewRelease::new(kind, content, file.format);
        self.store_release(file, release);
        true
    }

    /// Returns the key of a file, if it has one.
    fn key_of(&self, id: &AppFileIdV1) -> Option<Vec<u8>> {
        let prefix = self.tables().key_prefix(&id.app).filter(|_| id.variant.is_empty())?;
        Some([prefix.as_bytes(), id.name.as_bytes()].concat())
    }

    /// Writes the key of a file, if it has one.
    pub(super) fn write_key(&mut self, id: &AppFileIdV1, value: &[u8]) -> EditResult {
        let Some(key) = self.key_of(id) else { return Ok(()) };
        let max = self.command.key_value_bytes_max;
        if value.len() as u64 > max {
            return Err(AppRejectionV1::TooLargeForKey { file: id.clone(), max });
        }
        self.context.set_value(&key, value);
        Ok(())
    }

    /// Deletes the key of a file, if it has one.
    pub(super) fn delete_key(&mut self, id: &AppFileIdV1) {
        if let Some(key) = self.key_of(id) {
            self.context.delete_key(&key.into());
        }
    }
}
