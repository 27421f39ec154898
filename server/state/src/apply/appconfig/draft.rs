//! Saves and ends drafts.

use model::appconfig::{AppRejectionV1, ConflictKindV1};
use model::row::{AppContentV1, AppDraftV1, AppFileIdV1, AppFormatV1};

use super::{AppEditor, EditResult, expect};
use crate::table::ReviewKey;

impl AppEditor<'_, '_> {
    /// Checks a condition on the revision of the draft.
    pub(super) fn expect_draft(&self, id: &AppFileIdV1, cas: Option<u64>) -> EditResult {
        let revision = self.tables().draft(id).map_or(0, |(row, _)| row.revision);
        expect(id, ConflictKindV1::DraftRevision, cas.unwrap_or(revision), revision)
    }

    /// Checks the conditions for publishing a draft, and returns its content.
    pub(super) fn publishable_draft(
        &self,
        id: &AppFileIdV1,
        revision: u64,
        cas: Option<u64>,
    ) -> EditResult<AppContentV1> {
        let missing = || AppRejectionV1::NoDraft(id.clone());
        let (row, content) = self.tables().draft(id).ok_or_else(missing)?;
        expect(id, ConflictKindV1::DraftRevision, revision, row.revision)?;
        match cas {
            Some(_) => self.expect_release(id, cas)?,
            None => expect(id, ConflictKindV1::DraftBase, row.base, self.live_release(id))?,
        }
        Ok(content.clone())
    }

    pub(super) fn save_draft(
        &mut self,
        id: &AppFileIdV1,
        content: AppContentV1,
        format: AppFormatV1,
        base: Option<u64>,
    ) {
        let (old, index) = (self.tables().draft_row(id), self.context.index);
        let old_base = old.filter(|old| old.content.is_some()).map(|old| old.base);
        let removed = self.tables().review_policy(&id.app).map_or(0, |it| it.removed_revision);
        let row = AppDraftV1 {
            file: id.clone(),
            content: Some(content),
            format,
            base: base.or(old_base).unwrap_or_else(|| self.live_release(id)),
            revision: old.map_or(removed, |old| old.revision).saturating_add(1),
            author: self.command.author.clone(),
            time_ms: self.wall_ms,
            create_index: old.map_or(index, |old| old.create_index),
            modify_index: index,
        };
        self.store_draft(id, Some(row));
    }

    /// Ends the draft, if there is one. Its row remains without content if the file has a row.
    pub(super) fn end_draft(&mut self, id: &AppFileIdV1) {
        let Some((old, _)) = self.tables().draft(id) else { return };
        let modify_index = self.context.index;
        let ended = AppDraftV1 { content: None, modify_index, ..AppDraftV1::clone(old) };
        let remaining = self.tables().file(id).is_some().then_some(ended);
        self.store_draft(id, remaining);
        self.remove_review(&ReviewKey::Draft(id.clone()));
    }

    /// Stores or removes the row of a draft.
    pub(super) fn store_draft(&mut self, id: &AppFileIdV1, row: Option<AppDraftV1>) {
        let row = row.map(|row| self.context.interned(row));
        let before = self.tables_mut().set_draft(id, row.clone());
        let data_key = before.as_ref().and_then(|old| old.content.as_ref()?.data_key);
        if let (Some(old), None) = (&before, &row) {
            self.retire_revision(&id.app, old.revision);
        }
        self.context.changed(before, row);
        self.remove_unused_data_key(data_key);
    }
}
