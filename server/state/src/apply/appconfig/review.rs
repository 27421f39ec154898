//! Keeps the reviews of drafts: the policy of an app, editors and votes.

use std::sync::Arc;

use bytes::Bytes;
use model::Name;
use model::appconfig::limits::{EDITORS_MAX, VOTES_MAX};
use model::appconfig::{AppRejectionV1, ReviewChangeV1, ReviewRefusalV1};
use model::row::{AppContentV1, AppFileIdV1, AppReviewV1, ReviewPolicyV1, ReviewVoteV1};

use super::{AppEditor, EditResult};
use crate::table::ReviewKey;

impl<'a> AppEditor<'a, '_> {
    pub(super) fn edit_review(&mut self, change: &'a ReviewChangeV1) -> EditResult {
        match change {
            ReviewChangeV1::Require { app, approvals: 0 } => self.end_approvals(app),
            ReviewChangeV1::Require { app, approvals } => self.require(app, *approvals)?,
            ReviewChangeV1::ProposeDeletion { file, cas } => self.propose_deletion(file, *cas)?,
            ReviewChangeV1::Vote { file, revision, approves } => {
                self.vote(file, *revision, *approves)?;
            }
            ReviewChangeV1::Override { reason } => self.override_reason = Some(reason),
        }
        Ok(())
    }

    fn require(&mut self, app: &Name, approvals: u32) -> EditResult {
        self.accessor()?;
        if self.tables().key_prefix(app).is_some() {
            return Err(ReviewRefusalV1::Bound(Name::clone(app)).into());
        }
        let old = self.tables().review_policy(app);
        // Widening a rule creates no release, so all rules must have approved content.
        if old.is_none()
            && let Some(rows) = self.tables().app(app)
            && let Some(file) = rows.live().find(|file| !file.row.rules.is_empty())
        {
            return Err(ReviewRefusalV1::ActiveRule(file.row.id.clone()).into());
        }
        let policy = ReviewPolicyV1 { approvals, ..old.unwrap_or_default() };
        if old != Some(policy) {
            self.store_review(AppReviewV1::Policy(Name::clone(app), policy));
        }
        Ok(())
    }

    /// Drops proposed deletions too, which would otherwise become empty drafts.
    pub(super) fn end_approvals(&mut self, app: &Name) {
        if self.tables().review_policy(app).is_none() {
            return;
        }
        let drafts = self.tables().app(app).map(|app| app.drafts.clone()).unwrap_or_default();
        for id in drafts.keys() {
            match self.tables().draft_deletes(id) {
                true => self.end_draft(id),
                false => self.remove_review(&ReviewKey::Draft(AppFileIdV1::clone(id))),
            }
        }
        self.remove_review(&ReviewKey::Policy(Name::clone(app)));
    }

    fn propose_deletion(&mut self, id: &AppFileIdV1, cas: Option<u64>) -> EditResult {
        self.expect_policy(&id.app)?;
        self.expect_draft(id, cas)?;
        let (start, file) = (self.start_of(id), self.file_row(id));
        if file.deleted {
            return Err(AppRejectionV1::NoFile(id.clone()));
        }
        self.restart_review(id, true)?;
        self.save_draft(id, AppContentV1::plain(Bytes::new()), file.format, Some(file.current));
        self.report(id, start);
        Ok(())
    }

    /// Ends the votes on a draft that is about to be saved, and notes its editor.
    pub(super) fn restart_review(&mut self, id: &AppFileIdV1, deletes: bool) -> EditResult {
        if self.tables().review_policy(&id.app).is_none() {
            return Ok(());
        }
        let editor = self.accessor()?;
        let mut review = self.tables().draft_review(id).unwrap_or_default();
        if !review.editors.contains(&editor) {
            review.editors.push(editor);
        }
        if review.editors.len() > EDITORS_MAX {
            return Err(ReviewRefusalV1::TooManyEditors(id.clone()).into());
        }
        if !self.command.comment.is_empty() || review.deletes != deletes {
            review.reason = Name::clone(&self.command.comment);
        }
        review.deletes = deletes;
        review.votes.clear();
        self.store_review(AppReviewV1::Draft(id.clone(), review));
        Ok(())
    }

    fn vote(&mut self, id: &AppFileIdV1, revision: u64, approves: bool) -> EditResult {
        self.expect_policy(&id.app)?;
        let missing = || AppRejectionV1::NoDraft(id.clone());
        let mut review = self.tables().draft_review(id).ok_or_else(missing)?;
        self.expect_draft(id, Some(revision))?;
        let reviewer = self.accessor()?;
        if review.editors.contains(&reviewer) {
            return Err(ReviewRefusalV1::OwnDraft(id.clone()).into());
        }
        review.votes.retain(|vote| vote.author.accessor != reviewer);
        if review.votes.len() >= VOTES_MAX {
            return Err(ReviewRefusalV1::TooManyVotes(id.clone()).into());
        }
        let (author, comment) = (self.command.author.clone(), Name::clone(&self.command.comment));
        review.votes.push(ReviewVoteV1 { author, approves, comment, time_ms: self.wall_ms });
        self.store_review(AppReviewV1::Draft(id.clone(), review));
        Ok(())
    }

    /// Ensures that no later draft repeats the revision of one whose row is removed.
    pub(super) fn retire_revision(&mut self, app: &Name, removed_revision: u64) {
        let policy = self.tables().review_policy(app);
        if let Some(old) = policy.filter(|old| old.removed_revision < removed_revision) {
            let policy = ReviewPolicyV1 { removed_revision, ..old };
            self.store_review(AppReviewV1::Policy(Name::clone(app), policy));
        }
    }

    fn expect_policy(&self, app: &Name) -> Result<(), ReviewRefusalV1> {
        let policy = self.tables().review_policy(app);
        policy.map(|_| ()).ok_or_else(|| ReviewRefusalV1::NotRequired(Name::clone(app)))
    }

    /// Returns the accessor id of the command's author.
    fn accessor(&self) -> Result<Name, ReviewRefusalV1> {
        let accessor = Name::clone(&self.command.author.accessor);
        if accessor.is_empty() { Err(ReviewRefusalV1::Anonymous) } else { Ok(accessor) }
    }

    pub(super) fn store_review(&mut self, row: AppReviewV1) {
        let row = Arc::new(row);
        let before = self.tables_mut().put_review(Arc::clone(&row));
        self.context.changed(before, Some(row));
    }

    pub(super) fn remove_review(&mut self, key: &ReviewKey) {
        if let Some(before) = self.tables_mut().remove_review(key) {
            self.context.changed(Some(before), None);
        }
    }
}
