//! Turns rows into the parts of replies. Contents and descriptions are shared, not copied.

use std::sync::Arc;

use model::appconfig::limits::REPLY_CONTENT_BYTES_MAX;
use model::appconfig::{ContentBody, ContentView, DraftView, FileView, PlainText, ReleaseView};
use model::row::{AppContentV1, AppFileIdV1, AppReleaseV1};

use crate::table::{AppConfig, FileHistory};

/// Builds the views of one reply, and decides which contents they include.
pub(super) struct ViewBuilder<'a> {
    tables: &'a AppConfig,
    /// Maximum size of a content in bytes. `None` if all contents are omitted.
    content_bytes_max: Option<u32>,
    /// Number of bytes of content that the reply may still get.
    bytes_left: usize,
}

impl<'a> ViewBuilder<'a> {
    /// Includes all contents.
    pub(super) fn full(tables: &'a AppConfig) -> Self {
        Self { tables, content_bytes_max: Some(u32::MAX), bytes_left: usize::MAX }
    }

    /// Includes contents up to this size, as long as the reply has room for them.
    pub(super) fn limited(tables: &'a AppConfig, bytes_max: u32) -> Self {
        Self { tables, content_bytes_max: Some(bytes_max), bytes_left: REPLY_CONTENT_BYTES_MAX }
    }

    /// Includes no contents.
    pub(super) fn bare(tables: &'a AppConfig) -> Self {
        Self { tables, content_bytes_max: None, bytes_left: 0 }
    }

    /// Returns `None` if a release is missing, which the invariants exclude.
    pub(super) fn file(&mut self, file: &FileHistory) -> Option<FileView> {
        let mut view = |number| Some(self.release(file, file.release(number)?));
        let current = view(file.row.current)?;
        let grey = file.row.rules.iter().map(|rule| view(rule.release)).collect::<Option<_>>()?;
        Some(FileView { file: Arc::clone(&file.row), current, grey })
    }

    pub(super) fn release(&mut self, file: &FileHistory, release: &AppReleaseV1) -> ReleaseView {
        let content = self.content(&release.content, file.row.secret);
        ReleaseView { info: Arc::clone(&release.info), content }
    }

    pub(super) fn draft(&mut self, id: &AppFileIdV1) -> Option<DraftView> {
        let tables = self.tables;
        let (row, content) = tables.draft(id)?;
        Some(DraftView {
            file: row.file.clone(),
            content: self.content(content, tables.is_secret(id)),
            format: row.format,
            base: row.base,
            revision: row.revision,
            author: row.author.clone(),
            time_ms: row.time_ms,
        })
    }

    fn content(&mut self, content: &AppContentV1, is_file_secret: bool) -> ContentView {
        let AppContentV1 { ref bytes, data_key, hash, size } = *content;
        let is_wanted = self.content_bytes_max.is_some_and(|max| size <= max);
        let body = match self.bytes_left.checked_sub(bytes.len()).filter(|_| is_wanted) {
            None => ContentBody::Omitted,
            Some(left) => {
                self.bytes_left = left;
                match data_key.map(|id| self.tables.data_key(id)) {
                    None => ContentBody::Plain(PlainText(bytes.clone())),
                    Some(Some(key)) => ContentBody::Encrypted(bytes.clone(), Arc::clone(key)),
                    Some(None) => ContentBody::Unavailable("its data key does not exist".into()),
                }
            }
        };
        let encrypted = data_key.is_some();
        ContentView { hash, size, secret: encrypted || is_file_secret, encrypted, body }
    }
}
