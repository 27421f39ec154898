//! The table of reviews: which apps need approvals, the votes on their drafts, and the approvers of
//! their releases.

use std::sync::Arc;

use model::appconfig::ALL_APPS;
use model::row::{AppFileIdV1, AppReviewV1, DraftReviewV1, ReleaseReviewV1, ReviewPolicyV1};
use model::{LogIndex, Name, wire};

use super::records::{hash_file, touch_app, touch_file};
use super::{AppConfig, budget};
use crate::change::{Change, Row};
use crate::hash::RunningHash;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord};
use crate::watch::AffectedData;

/// The key of an [`AppReviewV1`]. Policies come first, because the reviews of drafts need them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReviewKey {
    Policy(Name),
    Draft(AppFileIdV1),
    Release(AppFileIdV1, u64),
}

impl ReviewKey {
    fn of(row: &AppReviewV1) -> Self {
        match row {
            AppReviewV1::Policy(app, _) => Self::Policy(Name::clone(app)),
            AppReviewV1::Draft(file, _) => Self::Draft(file.clone()),
            AppReviewV1::Release(file, number, _) => Self::Release(file.clone(), *number),
        }
    }
}

impl AppConfig {
    /// Returns what an app needs by its own policy and that of its namespace together; `None` if it
    /// needs no approvals.
    pub(crate) fn review_policy(&self, app: &Name) -> Option<ReviewPolicyV1> {
        if !self.has_review_policies() {
            return None;
        }
        let both = [self.stored_review_policy(app), self.stored_review_policy(&ALL_APPS.into())];
        both.into_iter().flatten().reduce(|own, all| ReviewPolicyV1 {
            approvals: own.approvals.max(all.approvals),
            removed_revision: own.removed_revision.max(all.removed_revision),
        })
    }

    /// Returns the policy that is stored for an app, or for [`ALL_APPS`].
    pub(crate) fn stored_review_policy(&self, app: &Name) -> Option<ReviewPolicyV1> {
        match **self.reviews.get(&ReviewKey::Policy(Name::clone(app)))? {
            AppReviewV1::Policy(_, policy) => Some(policy),
            _ => None,
        }
    }

    /// Whether the namespace, or any of its apps, requires approvals.
    pub(crate) fn has_review_policies(&self) -> bool {
        matches!(self.reviews.keys().next(), Some(ReviewKey::Policy(_)))
    }

    /// The apps that have any rows and need approvals, with the number that each needs.
    pub(crate) fn reviewed_apps(&self) -> impl Iterator<Item = (&Name, u32)> {
        let apps = self.apps().keys().take_while(|_| self.has_review_policies());
        apps.filter_map(|app| Some((app, self.review_policy(app)?.approvals)))
    }

    /// Whether a file has had a release since its draft was saved. The reviewers of that draft have
    /// seen another difference than its publication would make.
    pub(crate) fn is_draft_outdated(&self, id: &AppFileIdV1) -> bool {
        let current = self.live_file(id).map_or(0, |file| file.row.current);
        self.draft(id).is_some_and(|(draft, _)| draft.base != current)
    }

    /// Returns the review of a draft; `None` if there is no draft. Of a draft that is older than
    /// the policy, only the last editor is known.
    pub(crate) fn draft_review(&self, id: &AppFileIdV1) -> Option<DraftReviewV1> {
        let (draft, _) = self.draft(id)?;
        Some(match self.reviews.get(&ReviewKey::Draft(id.clone())).map(|row| &**row) {
            Some(AppReviewV1::Draft(_, review)) => review.clone(),
            _ => {
                let editors = vec![Name::clone(&draft.author.accessor)];
                DraftReviewV1 { editors, ..DraftReviewV1::default() }
            }
        })
    }

    /// Whether the draft of a file proposes its deletion.
    pub(crate) fn draft_deletes(&self, id: &AppFileIdV1) -> bool {
        self.draft_review(id).is_some_and(|review| review.deletes)
    }

    pub(crate) fn release_review(&self, id: &AppFileIdV1, number: u64) -> Option<&ReleaseReviewV1> {
        match &**self.reviews.get(&ReviewKey::Release(id.clone(), number))? {
            AppReviewV1::Release(.., review) => Some(review),
            _ => None,
        }
    }

    /// Stores a row, and returns the one that it replaces.
    pub(crate) fn put_review(&mut self, row: Arc<AppReviewV1>) -> Option<Arc<AppReviewV1>> {
        let bytes = budget::of_review(&row);
        let before = self.reviews.insert(ReviewKey::of(&row), row);
        self.count_bytes([before.as_deref().map(budget::of_review), Some(bytes)]);
        before
    }

    pub(crate) fn remove_review(&mut self, key: &ReviewKey) -> Option<Arc<AppReviewV1>> {
        let before = self.reviews.remove(key)?;
        self.count_bytes([Some(budget::of_review(&before)), None]);
        Some(before)
    }
}

impl TableRecord for Arc<AppReviewV1> {
    fn type_name(&self) -> &'static str {
        "AppReview"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        match &**self {
            AppReviewV1::Policy(app, _) => hash.bytes(app.as_bytes()),
            AppReviewV1::Draft(file, _) => hash_file(file, hash),
            AppReviewV1::Release(file, number, _) => {
                hash_file(file, hash);
                hash.number(*number);
            }
        }
    }

    fn snapshot_bytes(&self) -> usize {
        wire::encoded_length(self)
    }

    fn cap_indexes(&mut self, _: LogIndex) {}

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        match &**self {
            AppReviewV1::Policy(app, _) => touch_app(app, change, touched),
            AppReviewV1::Draft(..) => {}
            AppReviewV1::Release(file, ..) => touch_file(file, change, touched),
        }
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        let tables = &space.appconfig;
        let fits = match &**self {
            AppReviewV1::Policy(app, it) if &**app == ALL_APPS => {
                it.approvals > 0 && !tables.has_bindings()
            }
            AppReviewV1::Policy(app, it) => it.approvals > 0 && tables.key_prefix(app).is_none(),
            AppReviewV1::Draft(id, _) => {
                tables.draft(id).is_some() && tables.review_policy(&id.app).is_some()
            }
            AppReviewV1::Release(id, number, _) => {
                tables.file(id).is_some_and(|file| file.release(*number).is_some())
            }
        };
        if fits { Ok(()) } else { Err("a review does not fit its app, draft or release") }
    }

    fn put(self, space: &mut Space) -> bool {
        Arc::make_mut(&mut space.appconfig).put_review(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.appconfig.reviews.clone().into_iter().map(|(_, row)| Row::from(row)))
    }

    fn verify(space: &Space) -> Result<(), String> {
        Ok(space.appconfig.reviews.values().try_for_each(|row| row.admit(space))?)
    }
}
