//! Creates releases: publishes, deletes and rolls back a file.

use std::sync::Arc;

use bytes::Bytes;
use model::Name;
use model::appconfig::limits::{ACTIVE_BYTES_MAX, APP_FILES_MAX, NAMESPACE_FILES_MAX};
use model::appconfig::{AppAttributesV1, AppRejectionV1, rollout};
use model::row::{
    AppContentV1, AppFileIdV1, AppFileV1, AppFormatV1, AppReleaseInfoV1, AppReleaseKindV1,
    AppReleaseV1,
};

use super::{AppEditor, EditResult};
use crate::versions;

/// The parts of a release that do not follow from the command and the file.
pub(super) struct NewRelease {
    kind: AppReleaseKindV1,
    content: AppContentV1,
    format: AppFormatV1,
    source: u64,
    pub(super) adapter_data: Option<Arc<[u8]>>,
}

impl NewRelease {
    pub(super) fn new(kind: AppReleaseKindV1, content: AppContentV1, format: AppFormatV1) -> Self {
        Self { kind, content, format, source: 0, adapter_data: None }
    }

    /// Creates a release with the content of an existing one. Both share its memory.
    fn copy(kind: AppReleaseKindV1, source: &AppReleaseV1) -> Self {
        let (content, info) = (source.content.clone(), &source.info);
        let adapter_data = info.adapter_data.clone();
        Self { kind, content, format: info.format, source: info.number, adapter_data }
    }

    /// Whether clients would get the same as from this release. Encryption is randomised, so the
    /// hashes are compared.
    pub(super) fn repeats(&self, old: &AppReleaseV1) -> bool {
        self.content.hash == old.content.hash
            && self.content.data_key.is_some() == old.content.data_key.is_some()
            && self.format == old.info.format
            && (self.adapter_data.is_none() || self.adapter_data == old.info.adapter_data)
    }
}

impl AppEditor<'_, '_> {
    /// Checks new content from the command, and returns a copy to store. The original may be a
    /// slice of a much larger buffer.
    pub(super) fn accept(
        &mut self,
        id: &AppFileIdV1,
        content: &AppContentV1,
        must_be_encrypted: bool,
    ) -> EditResult<AppContentV1> {
        match content.data_key {
            Some(_) if self.tables().key_prefix(&id.app).is_some() => {
                return Err(AppRejectionV1::SecretAndBound(Name::clone(&id.app)));
            }
            Some(key) => self.count_encryption(key)?,
            None if must_be_encrypted => return Err(AppRejectionV1::NotEncrypted(id.clone())),
            None => {}
        }
        Ok(AppContentV1 { bytes: Bytes::copy_from_slice(&content.bytes), ..*content })
    }

    /// Returns a release with the content of an existing one, encrypted if its file has become
    /// secret since.
    pub(super) fn copy_release(
        &mut self,
        kind: AppReleaseKindV1,
        source: &AppReleaseV1,
    ) -> EditResult<NewRelease> {
        let (id, mut release) = (&source.file, NewRelease::copy(kind, source));
        if let Some(copies) = &self.encrypted_copies
            && self.tables().copy_needs_encryption(source)
        {
            let copy = copies.get(id).copied().filter(|it| it.source == source.info.create_index);
            let copy = copy.ok_or_else(|| AppRejectionV1::NotEncrypted(id.clone()))?;
            release.content = self.accept(id, &copy.content, true)?;
        }
        Ok(release)
    }

    /// Returns a copy of a file's row for changing it. If the file does not exist, the row is that
    /// of a deleted file without releases.
    pub(super) fn file_row(&self, id: &AppFileIdV1) -> AppFileV1 {
        let secret = self.tables().is_secret(id);
        match self.tables().file(id) {
            Some(file) => AppFileV1 { secret, ..AppFileV1::clone(&file.row) },
            None => AppFileV1 {
                id: id.clone(),
                format: AppFormatV1::of_file_name(&id.name),
                description: Name::default(),
                current: 0,
                next_release: 1,
                next_rule: 1,
                rules: Vec::new(),
                deleted: true,
                public: false,
                secret,
                create_index: self.context.index,
                modify_index: self.context.index,
            },
        }
    }

    /// Stores the row of a file, unless it is unchanged.
    pub(super) fn store_file(&mut self, file: AppFileV1) {
        if self.tables().file(&file.id).is_some_and(|old| *old.row == file) {
            return;
        }
        let row = self.context.interned(AppFileV1 { modify_index: self.context.index, ..file });
        let before = self.tables_mut().put_file(Arc::clone(&row));
        self.context.changed(before, Some(row));
    }

    /// Stores a release with the number `file.next_release`, and the row of its file. The release
    /// becomes the current one unless it is grey.
    pub(super) fn store_release(&mut self, mut file: AppFileV1, new: NewRelease) {
        let NewRelease { kind, content, format, source, adapter_data } = new;
        let info = AppReleaseInfoV1 {
            number: file.next_release,
            kind,
            format,
            previous: file.current,
            source,
            author: self.command.author.clone(),
            time_ms: self.wall_ms,
            comment: Name::clone(&self.command.comment),
            adapter_data,
            create_index: self.context.index,
        };
        file.next_release = file.next_release.saturating_add(1);
        if kind != AppReleaseKindV1::Grey {
            (file.current, file.format) = (info.number, format);
            file.deleted = kind == AppReleaseKindV1::Delete;
            self.end_rollout(&mut file);
        }
        let row = AppReleaseV1 { file: file.id.clone(), info: info.into(), content };
        let row = self.context.interned(row);
        self.store_file(file);
        self.tables_mut().put_release(Arc::clone(&row));
        self.context.changed(None, Some(Arc::clone(&row)));
        self.outcome.created_releases += 1;
        self.expire_releases_of(&row.file);
    }

    /// Removes the rule of a rollout. Its clients would otherwise miss a publication, even an urgent fix or
    /// the return to the current content, and its command may no longer run.
    fn end_rollout(&self, file: &mut AppFileV1) {
        if self.version >= versions::PUBLICATION_ENDS_ROLLOUT {
            file.rules.retain(|rule| rollout::deadline_ms(rule).is_none());
        }
    }

    /// Fails if the file would be one more than the limits allow.
    pub(super) fn check_room(&self, id: &AppFileIdV1) -> EditResult {
        let tables = self.tables();
        if tables.live_file(id).is_some() {
            Ok(())
        } else if tables.app(&id.app).is_some_and(|app| app.live_files >= APP_FILES_MAX) {
            Err(AppRejectionV1::AppFull(Name::clone(&id.app)))
        } else if tables.live_files() >= NAMESPACE_FILES_MAX {
            Err(AppRejectionV1::NamespaceFull)
        } else {
            Ok(())
        }
    }

    /// Publishes content of a client, and sets the attributes of the file.
    pub(super) fn publish_with(
        &mut self,
        id: &AppFileIdV1,
        release: NewRelease,
        attributes: &AppAttributesV1,
        force: bool,
    ) -> EditResult {
        let mut file = self.file_row(id);
        if let Some(description) = &attributes.description {
            file.description = Name::clone(description);
        }
        file.public = attributes.public.unwrap_or(file.public);
        // If the file has to stay secret, the content is encrypted.
        file.secret = release.content.data_key.is_some();
        let adapter_data = attributes.adapter_data.clone();
        self.publish(file, NewRelease { adapter_data, ..release }, force)
    }

    /// Stores the row of a file, and makes the release its current one. Without `force`, there is
    /// no new release if it would repeat the current one.
    pub(super) fn publish(
        &mut self,
        mut file: AppFileV1,
        release: NewRelease,
        force: bool,
    ) -> EditResult {
        let id = file.id.clone();
        file.secret |= release.content.data_key.is_some();
        if file.secret && self.tables().key_prefix(&id.app).is_some() {
            return Err(AppRejectionV1::SecretAndBound(id.app));
        }
        let current = self.tables().live_file(&id).and_then(|file| file.current());
        if !force && current.is_some_and(|current| release.repeats(current)) {
            self.end_rollout(&mut file);
            self.store_file(file);
            return Ok(());
        }
        self.check_room(&id)?;
        self.write_key(&id, &release.content.bytes)?;
        self.store_release(file, release);
        self.check_active_bytes(&id)
    }

    /// Fails if one reply could not carry the current and grey contents of a file.
    pub(super) fn check_active_bytes(&self, id: &AppFileIdV1) -> EditResult {
        let Some(file) = self.tables().file(id) else { return Ok(()) };
        let numbers = file.row.rules.iter().map(|rule| rule.release).chain([file.row.current]);
        let sizes = numbers.filter_map(|number| file.release(number)).map(|it| it.content.size);
        if sizes.map(u64::from).sum::<u64>() > ACTIVE_BYTES_MAX {
            return Err(AppRejectionV1::TooLargeWithRules(id.clone()));
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, id: &AppFileIdV1) {
        if self.tables().live_file(id).is_none() {
            return;
        }
        self.delete_key(id);
        let file = AppFileV1 { rules: Vec::new(), ..self.file_row(id) };
        let nothing = AppContentV1::plain(Bytes::new());
        let release = NewRelease::new(AppReleaseKindV1::Delete, nothing, file.format);
        self.store_release(file, release);
    }

    pub(super) fn roll_back(&mut self, id: &AppFileIdV1, to: u64) -> EditResult {
        let file = self.tables().file(id).ok_or_else(|| AppRejectionV1::NoFile(id.clone()))?;
        let old = file.release(to).ok_or_else(|| AppRejectionV1::NoRelease(id.clone(), to))?;
        if old.info.kind == AppReleaseKindV1::Delete {
            self.delete(id);
            return Ok(());
        }
        let old = Arc::clone(old);
        let release = self.copy_release(AppReleaseKindV1::Rollback, &old)?;
        self.publish(self.file_row(id), release, false)
    }
}
