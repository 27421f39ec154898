//! Approvals: their changes, the list of drafts under review, and the reasons for refusals.

use serde::{Deserialize, Serialize};

use super::limits::{EDITORS_MAX, VOTES_MAX};
use crate::id::Name;
use crate::row::{AppAuthorV1, AppFileIdV1, DraftReviewV1};

/// Stands for all apps of a namespace in a requirement of approvals. No app can have this name.
pub const ALL_APPS: &str = "*";

/// A change that concerns approvals.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReviewChangeV1 {
    /// Require this many approvals for each change of the app's files; 0 for none. With
    /// [`ALL_APPS`], each app needs at least this many.
    Require { app: Name, approvals: u32 },
    /// Save a draft that deletes the file. `cas` is the revision that the draft must have.
    ProposeDeletion { file: AppFileIdV1, cas: Option<u64> },
    /// Approve or reject this revision of the draft. Replaces an earlier vote of the same token.
    Vote { file: AppFileIdV1, revision: u64, approves: bool },
    /// Allow the following changes of the command without approval.
    Override { reason: Name },
}

/// A draft of an app that needs approvals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposedChange {
    /// The file of the draft.
    pub file: AppFileIdV1,
    /// Revision of the draft.
    pub revision: u64,
    /// Author of the last save.
    pub author: AppAuthorV1,
    /// Time of the last save in Unix milliseconds.
    pub time_ms: u64,
    /// Number of approvals that the app requires.
    pub required: u32,
    /// Editors and votes.
    pub review: DraftReviewV1,
}

/// Reasons for refusing a change because of approvals. Clients of all protocols get these texts, so
/// each says what to do.
#[expect(missing_docs, reason = "the texts say what the variants and their fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReviewRefusalV1 {
    #[error(
        "a change of {0} needs approval: save the content as a draft (muster appconfig draft \
         save, or the web UI), have another person approve it, and then publish it"
    )]
    NotProposed(AppFileIdV1),
    #[error(
        "deleting {0} needs approval: propose it (muster appconfig delete -propose, or the web \
         UI), have another person approve it, and then delete the file"
    )]
    DeletionNotProposed(AppFileIdV1),
    #[error(
        "the draft of {file} needs approval and has {found} of {required}: have another person \
         approve it (muster appconfig approve, or the web UI), and then publish it"
    )]
    TooFewApprovals { file: AppFileIdV1, found: u32, required: u32 },
    #[error(
        "the draft of {0} was rejected: see why (muster appconfig approvals, or the web UI), and \
         save a new revision"
    )]
    Rejected(AppFileIdV1),
    #[error("this token has edited the draft of {0}, so another person must review it")]
    OwnDraft(AppFileIdV1),
    #[error("approvals need to tell people apart: enable ACLs, and use a token of your own")]
    Anonymous,
    #[error("app {0} needs no approvals; change its files directly")]
    NotRequired(Name),
    #[error(
        "app {0} cannot both need approvals and be bound to keys, because a write of a key is \
         published at once; end one of the two first"
    )]
    Bound(Name),
    #[error("{0} has a grey rule whose content is not approved; promote or end it first")]
    ActiveRule(AppFileIdV1),
    #[error("the draft of {0} already has {max} editors; publish or drop it", max = EDITORS_MAX)]
    TooManyEditors(AppFileIdV1),
    #[error("the draft of {0} already has the maximum of {max} votes", max = VOTES_MAX)]
    TooManyVotes(AppFileIdV1),
}
