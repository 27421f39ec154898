//! Decides whether a release may exist in an app that needs approvals.
//!
//! Clients only ever get releases. So the decision looks at the releases that a change has created,
//! whatever the kind of the change, and a refusal undoes the command. Writes of keys create releases
//! without such a command, which is why these apps cannot be bound. The flag `public` decides which
//! releases Apollo's clients get, so its changes are checked too.

use std::sync::Arc;

use model::Name;
use model::appconfig::{AppChangeV1, AppRejectionV1, FileEditV1, ReviewRefusalV1};
use model::row::{
    AppFileIdV1, AppFileV1, AppReleaseKindV1, AppReleaseV1, AppReviewV1, ReleaseReviewV1,
};

use super::{AppEditor, EditResult};
use crate::change::Row;
use crate::table::AppConfig;
use crate::versions;

impl AppEditor<'_, '_> {
    /// Checks the releases that a change has created, and records their approvers. `before` has the
    /// tables from before the change, and `start` is the number of rows that had changed by then.
    pub(super) fn admit_releases(
        &mut self,
        change: &AppChangeV1,
        before: &AppConfig,
        start: usize,
    ) -> EditResult {
        for changed in &self.context.changes[start..] {
            if let (Some(Row::AppFile(file)), None) = (&changed.after, self.override_reason) {
                check_public_flag(before, file)?;
            }
        }
        let releases = self.context.changes[start..].iter().filter_map(|it| match &it.after {
            Some(Row::AppRelease(release)) => Some(Arc::clone(release)),
            _ => None,
        });
        let is_draft = matches!(change, AppChangeV1::File(_, FileEditV1::PublishDraft { .. }));
        for release in releases.collect::<Vec<_>>() {
            let id = &release.file;
            let Some(policy) = before.review_policy(&id.app) else { continue };
            if self.is_unreviewed_metadata(id) || restores_former_content(before, &release) {
                continue;
            }
            let inherited = inherited_review(before, &release);
            let approved = approved_draft(before, &release, is_draft, policy.approvals)
                .map_err(AppRejectionV1::from)
                .and_then(|review| self.expect_current_draft(before, id).map(|()| review))
                .and_then(|review| self.expect_draft_secrecy(before, &release).map(|()| review));
            let review = match (inherited, approved, self.override_reason) {
                (Some(review), ..) => review.clone(),
                (None, Ok(review), _) => {
                    self.end_draft(id);
                    review
                }
                (None, Err(_), Some(reason)) => ReleaseReviewV1 {
                    author: self.command.author.clone(),
                    reason: Name::clone(reason),
                    approvers: Vec::new(),
                },
                (None, Err(refusal), None) => return Err(refusal),
            };
            self.store_review(AppReviewV1::Release(id.clone(), release.info.number, review));
        }
        Ok(())
    }

    /// Whether a file is one that programs write at each start, and that no other app can get.
    fn is_unreviewed_metadata(&self, id: &AppFileIdV1) -> bool {
        self.version >= versions::UNREVIEWED_METADATA
            && id.is_metadata()
            && self.tables().file(id).is_some_and(|file| !file.row.public)
    }

    /// Fails if a release would make its file secret, although its reviewers have seen a plain draft.
    fn expect_draft_secrecy(&self, before: &AppConfig, release: &AppReleaseV1) -> EditResult {
        let id = &release.file;
        // The app's policy may have begun to require encryption after the draft was saved.
        let makes_secret = release.content.data_key.is_some() && !before.is_secret(id);
        let is_draft_plain = before.draft(id).is_some_and(|(_, it)| it.data_key.is_none());

        if self.version >= versions::APPROVALS_COVER_SECRECY && makes_secret && is_draft_plain {
            return Err(AppRejectionV1::Invalid(format!(
                "making {id} secret needs approval: propose it with muster appconfig draft save -secret"
            )));
        }
        Ok(())
    }

    /// Fails if publishing a draft would undo a release that its reviewers have not seen.
    pub(super) fn expect_current_draft(&self, tables: &AppConfig, id: &AppFileIdV1) -> EditResult {
        if self.ends_old_approvals && tables.is_draft_outdated(id) {
            return Err(AppRejectionV1::Invalid(format!(
                "the draft of {id} is outdated, because the file has had a release since: compare them \
                 (muster appconfig diff), save the draft again, and have it approved again"
            )));
        }
        Ok(())
    }
}

/// Fails if the new flag of a file would add or remove values for an app that needs approvals.
fn check_public_flag(before: &AppConfig, file: &AppFileV1) -> EditResult {
    let id = &file.id;
    if before.file(id).is_some_and(|old| old.row.public) == file.public {
        return Ok(());
    }
    let refusal = |text: String| {
        let advice = "an operator can allow it with muster appconfig publish -override";
        Err(AppRejectionV1::Invalid(format!("{text}; {advice}")))
    };
    if before.review_policy(&id.app).is_some() && before.live_file(id).is_some() {
        return refusal(format!("{id} needs approval, which does not cover whether it is public"));
    }
    // A further variant of a public file reaches no app that the others do not reach.
    if !file.public || before.public_files(&id.name).any(|it| it.row.id.app == id.app) {
        return Ok(());
    }
    let others = before.reviewed_apps().filter(|(app, _)| **app != id.app);
    let mut files = others.filter_map(|(app, _)| before.app(app)).flat_map(|app| app.live());
    match files.any(|other| other.row.id.name.eq_ignore_ascii_case(&id.name)) {
        true => refusal(format!(
            "{id} cannot become public: an app that needs approvals has a file of this name, whose \
             clients would get these values too"
        )),
        false => Ok(()),
    }
}

/// Returns the review of the release that this one copies, or of an active grey rule with its
/// content. Nacos and Apollo promote a rule by publishing its content again.
fn inherited_review<'a>(
    before: &'a AppConfig,
    release: &AppReleaseV1,
) -> Option<&'a ReleaseReviewV1> {
    let file = before.file(&release.file)?;
    let grey = file.row.rules.iter().filter_map(|rule| file.release(rule.release));
    let mut sources = file.release(release.info.source).into_iter().chain(
        grey.filter(|it| release.info.kind != AppReleaseKindV1::Delete && is_equal(it, release)),
    );
    sources.find_map(|source| before.release_review(&release.file, source.info.number))
}

/// Whether clients get the same from both releases.
fn is_equal(one: &AppReleaseV1, other: &AppReleaseV1) -> bool {
    (one.content.hash, one.info.format) == (other.content.hash, other.info.format)
}

/// Whether a release is a rollback to content that was once current for all clients.
fn restores_former_content(before: &AppConfig, release: &AppReleaseV1) -> bool {
    let Some(file) = before.file(&release.file) else { return false };
    let Some(source) = file.release(release.info.source) else { return false };
    release.info.kind == AppReleaseKindV1::Rollback
        && file.releases.values().any(|old| {
            !matches!(old.info.kind, AppReleaseKindV1::Grey | AppReleaseKindV1::Delete)
                && is_equal(old, source)
        })
}

/// Returns the approvals of the draft, if it proposes this release and has enough of them.
/// `is_draft` says that the release was made from the draft; encryption may have changed its hash.
fn approved_draft(
    before: &AppConfig,
    release: &AppReleaseV1,
    is_draft: bool,
    required: u32,
) -> Result<ReleaseReviewV1, ReviewRefusalV1> {
    let (file, deletes) = (release.file.clone(), release.info.kind == AppReleaseKindV1::Delete);
    let proposed = before.draft(&file).zip(before.draft_review(&file));
    let proposed = proposed.filter(|((draft, content), review)| {
        let has_content = is_draft || content.hash == release.content.hash;
        review.deletes == deletes
            && (deletes || (has_content && draft.format == release.info.format))
    });
    match proposed {
        None if deletes => Err(ReviewRefusalV1::DeletionNotProposed(file)),
        None => Err(ReviewRefusalV1::NotProposed(file)),
        Some(((draft, _), review)) if review.is_approved(required) => Ok(ReleaseReviewV1 {
            author: draft.author.clone(),
            reason: review.reason,
            approvers: review.votes.into_iter().map(|vote| vote.author).collect(),
        }),
        Some((_, review)) if review.is_rejected() => Err(ReviewRefusalV1::Rejected(file)),
        Some((_, review)) => {
            let found = u32::try_from(review.votes.len()).unwrap_or(u32::MAX);
            Err(ReviewRefusalV1::TooFewApprovals { file, found, required })
        }
    }
}
