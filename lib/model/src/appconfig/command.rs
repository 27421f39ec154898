//! The command of the configuration centre.
//!
//! Requests and commands have the same changes. They differ only in the type `C` of the contents:
//! [`PlainText`](super::PlainText) in a request, and [`AppContentV1`] in a command.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::review::ReviewChangeV1;
use crate::id::{LogIndex, Name};
use crate::row::{AppAuthorV1, AppConditionV1, AppContentV1, AppFileIdV1, AppFormatV1};

/// Body of [`Command::AppConfigV1`](crate::command::Command::AppConfigV1). Each change sees the
/// results of the previous ones. If one is rejected, none is applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppCommandV1 {
    /// The changes of the request, with their contents hashed or encrypted.
    pub changes: Vec<AppChangeV1>,
    /// The leader takes the author from the request's token, protocol and client address.
    pub author: AppAuthorV1,
    /// Comment of the releases, grey rules and tags that the command creates.
    pub comment: Name,
    /// A random number of the leader. It becomes the seed of new grey rules.
    pub seed: u64,
    /// The leader's `kv_max_value_size`, which limits the releases that are written to bound keys.
    pub key_value_bytes_max: u64,
}

impl AppCommandV1 {
    /// Creates a command without author and comment, for changes that write no keys and create no
    /// grey rules.
    pub fn new(changes: Vec<AppChangeV1>) -> Self {
        let (author, comment) = Default::default();
        Self { changes, author, comment, seed: 0, key_value_bytes_max: u64::MAX }
    }

    /// Whether the command only deletes or removes something. The state accepts such a command even
    /// above the budget, so the result for a released change must never change.
    pub fn only_removes(&self) -> bool {
        self.changes.iter().all(|change| {
            matches!(
                change,
                AppChangeV1::Trim
                    | AppChangeV1::Review(
                        ReviewChangeV1::Override { .. }
                            | ReviewChangeV1::Require { approvals: 0, .. }
                    )
                    | AppChangeV1::App(_, AppEditV1::DeleteTag(_) | AppEditV1::DeletePolicy)
                    | AppChangeV1::File(
                        _,
                        FileEditV1::DropDraft { .. }
                            | FileEditV1::Delete { .. }
                            | FileEditV1::EndRule { .. }
                            | FileEditV1::RemoveReleases(_)
                    )
            )
        })
    }
}

/// A change of the configuration centre. Clients can only request `File`, `App` and `Review`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppChangeV1<C = AppContentV1> {
    /// Change one file.
    File(AppFileIdV1, FileEditV1<C>),
    /// Change the app with this name.
    App(Name, AppEditV1),
    /// Store a data key and make it the active one. Rejected unless its id is higher than all
    /// others. So if two requests create a key at the same time, one of them fails.
    AddDataKey(WrappedKeyV1),
    /// Replace the encrypted form of a data key. Does nothing if the key was removed meanwhile.
    RewrapDataKey(WrappedKeyV1),
    /// Remove up to [`TRIMMED_MAX`](super::limits::TRIMMED_MAX) releases that retention or the
    /// budget no longer allow. A task of the leader proposes this.
    Trim,
    /// A change that concerns approvals.
    Review(ReviewChangeV1),
    /// Precedes the changes that [restore](AppChangeV1::restores) releases, once all servers know
    /// it. Secret files then get these copies in place of unencrypted contents, and restoring a time
    /// or a tag ends the grey rules whose content is newer.
    PrepareRestore(Vec<EncryptedCopyV1>),
}

impl<C> From<ReviewChangeV1> for AppChangeV1<C> {
    fn from(change: ReviewChangeV1) -> Self {
        Self::Review(change)
    }
}

/// The encrypted content of a release from before its file became secret.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EncryptedCopyV1 {
    /// The file.
    pub file: AppFileIdV1,
    /// Index of the log entry that created the release.
    pub source: LogIndex,
    /// The encrypted content.
    pub content: AppContentV1,
}

/// A change of one file.
///
/// For drafts, `cas` is the revision that the draft must have, and 0 requires that there is none.
/// Otherwise `cas` is the number that the current release must have, and 0 requires that the file
/// does not exist or is deleted.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FileEditV1<C = AppContentV1> {
    /// Create or replace the draft. Without `base`, a new draft is based on the current release,
    /// and an existing one keeps its base. `secret` asks for encryption even if the file is not
    /// secret.
    SaveDraft {
        content: C,
        format: Option<AppFormatV1>,
        secret: bool,
        base: Option<u64>,
        cas: Option<u64>,
    },
    /// Drop the draft. Does nothing if there is none.
    DropDraft { cas: Option<u64> },
    /// Publish this content. If it equals the current content, a release is only created with
    /// `force`. `import` selects the kind of the release.
    Publish { content: C, attributes: AppAttributesV1, import: bool, force: bool, cas: Option<u64> },
    /// Publish the draft, which must have this revision, and end it. Without `cas`, the draft's
    /// base must be the current release. Requests have no `content`. The leader sets it if it has to
    /// encrypt a draft that was saved as plain text.
    PublishDraft {
        revision: u64,
        content: Option<C>,
        attributes: AppAttributesV1,
        force: bool,
        cas: Option<u64>,
    },
    /// Delete the file and end its grey rules. Does nothing if the file does not exist.
    Delete { cas: Option<u64> },
    /// Publish the content of the release `to` again, unless it equals the current content. If
    /// that release is a deletion, delete the file.
    Rollback { to: u64, cas: Option<u64> },
    /// Create or change a grey rule of an existing file.
    SetRule(RuleUpdateV1<C>),
    /// End the grey rule with this id, or all of them. Does nothing if there is no such rule.
    EndRule { id: Option<Name> },
    /// Publish the content of a grey rule, and end the rule.
    Promote { id: Name, cas: Option<u64> },
    /// Remove old releases, except the current one and those that a tag or a grey rule names. A
    /// deleted file disappears if no other release than its deletion remains.
    RemoveReleases(OldReleasesV1),
}

/// Attributes that a publication sets. `None` keeps the value that the file has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppAttributesV1 {
    /// Format of the content. A new file gets it from its name by default.
    pub format: Option<AppFormatV1>,
    /// See [`AppFileV1::description`](crate::row::AppFileV1::description).
    pub description: Option<Name>,
    /// See [`AppFileV1::public`](crate::row::AppFileV1::public).
    pub public: Option<bool>,
    /// Whether the content is to be encrypted. The policy of the app can require that anyway.
    pub secret: Option<bool>,
    /// See [`AppReleaseInfoV1`](crate::row::AppReleaseInfoV1). It belongs to the release, so the
    /// previous value is not kept.
    pub adapter_data: Option<Arc<[u8]>>,
}

/// The new definition of a grey rule. `None` keeps the value of an existing rule, which also keeps
/// its seed. A new rule needs conditions and content.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RuleUpdateV1<C = AppContentV1> {
    /// Id of the rule to create or change. Without an id, a new rule gets the next of `r1`, `r2`
    /// and so on.
    pub id: Option<Name>,
    /// See [`AppRuleV1::priority`](crate::row::AppRuleV1::priority); 0 by default.
    pub priority: Option<i32>,
    /// See [`AppRuleV1::conditions`](crate::row::AppRuleV1::conditions).
    pub conditions: Option<Vec<AppConditionV1>>,
    /// Complete content for the matching clients. It becomes a release unless the rule has it
    /// already.
    pub content: Option<C>,
    /// See [`AppAttributesV1::adapter_data`].
    pub adapter_data: Option<Arc<[u8]>>,
}

/// Selects old releases of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OldReleasesV1 {
    /// The releases with a lower number than this one.
    Before(u64),
    /// The releases whose content is not encrypted.
    Unencrypted,
}

/// A change of a whole app.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppEditV1 {
    /// Give files the content that they had at a point in time, and delete those that did not exist
    /// then. Rejected if the history of a file does not reach back that far.
    Rollback {
        /// The point in time, in Unix milliseconds.
        time_ms: u64,
        /// Selects the files whose names begin with this text.
        name_prefix: Name,
        /// Selects the files of this variant. `None` selects all variants.
        variant: Option<Name>,
    },
    /// Let the tag with this name stand for the current releases of all files.
    SetTag(Name),
    /// Delete the tag with this name. Does nothing if there is none.
    DeleteTag(Name),
    /// Roll back each file that the tag with this name has. Other files stay as they are.
    ApplyTag(Name),
    /// Change the policy.
    SetPolicy(PolicyUpdateV1),
    /// Return to the default policy, which also ends approvals and the binding to a prefix.
    DeletePolicy,
}

/// New values for the fields of an [`AppPolicyV1`](crate::row::AppPolicyV1) and its retention.
/// `None` keeps a value.
#[expect(missing_docs, reason = "the row has them")]
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyUpdateV1 {
    pub releases_min: Option<u32>,
    pub age_ms: Option<u64>,
    pub releases_max: Option<u32>,
    pub secret: Option<bool>,
    /// An empty prefix ends the binding, and leaves keys and files as they are. A new prefix makes
    /// the value of each key below it the current release of its file, and writes the keys of all
    /// other files.
    pub key_prefix: Option<Name>,
}

/// A data key in its encrypted form. See [`AppDataKeyV1`](crate::row::AppDataKeyV1) for the fields.
#[expect(missing_docs, reason = "the row has them")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WrappedKeyV1 {
    pub id: u32,
    pub wrapped: Bytes,
    pub master_key: Name,
}

impl AppContentV1 {
    /// Creates content that is not encrypted, and computes its hash.
    pub fn plain(bytes: Bytes) -> Self {
        let (hash, size) = (Sha256::digest(&bytes).into(), bytes.len());
        Self { bytes, data_key: None, hash, size: u32::try_from(size).unwrap_or(u32::MAX) }
    }
}

impl<C> AppChangeV1<C> {
    /// Whether the change publishes the contents of existing releases.
    pub fn restores(&self) -> bool {
        matches!(
            self,
            Self::File(_, FileEditV1::Rollback { .. } | FileEditV1::Promote { .. })
                | Self::App(_, AppEditV1::Rollback { .. } | AppEditV1::ApplyTag(_))
        )
    }

    /// Returns the content that the change carries.
    pub fn content(&self) -> Option<&C> {
        match self {
            Self::File(_, edit) => edit.content(),
            _ => None,
        }
    }

    /// Returns the same change with another type of content. Calls `convert` for the content, if
    /// the change has one.
    pub fn map_content<D, E>(
        &self,
        convert: impl FnOnce(&C) -> Result<D, E>,
    ) -> Result<AppChangeV1<D>, E> {
        Ok(match self {
            Self::File(file, edit) => AppChangeV1::File(file.clone(), edit.map_content(convert)?),
            Self::App(app, edit) => AppChangeV1::App(app.clone(), edit.clone()),
            Self::AddDataKey(key) => AppChangeV1::AddDataKey(key.clone()),
            Self::RewrapDataKey(key) => AppChangeV1::RewrapDataKey(key.clone()),
            Self::Trim => AppChangeV1::Trim,
            Self::Review(change) => AppChangeV1::Review(change.clone()),
            Self::PrepareRestore(copies) => AppChangeV1::PrepareRestore(copies.clone()),
        })
    }
}

impl<C> FileEditV1<C> {
    /// Creates a publication without conditions that changes no attribute.
    pub fn publish(content: C) -> Self {
        let attributes = AppAttributesV1::default();
        Self::Publish { content, attributes, import: false, force: false, cas: None }
    }

    /// Returns the content that the change carries.
    pub fn content(&self) -> Option<&C> {
        match self {
            Self::SaveDraft { content, .. } | Self::Publish { content, .. } => Some(content),
            Self::PublishDraft { content, .. } => content.as_ref(),
            Self::SetRule(rule) => rule.content.as_ref(),
            _ => None,
        }
    }

    /// See [`AppChangeV1::map_content`].
    pub fn map_content<D, E>(
        &self,
        convert: impl FnOnce(&C) -> Result<D, E>,
    ) -> Result<FileEditV1<D>, E> {
        Ok(match *self {
            Self::SaveDraft { ref content, format, secret, base, cas } => {
                FileEditV1::SaveDraft { content: convert(content)?, format, secret, base, cas }
            }
            Self::DropDraft { cas } => FileEditV1::DropDraft { cas },
            Self::Publish { ref content, ref attributes, import, force, cas } => {
                let (content, attributes) = (convert(content)?, attributes.clone());
                FileEditV1::Publish { content, attributes, import, force, cas }
            }
            Self::PublishDraft { revision, ref content, ref attributes, force, cas } => {
                let content = content.as_ref().map(convert).transpose()?;
                let attributes = attributes.clone();
                FileEditV1::PublishDraft { revision, content, attributes, force, cas }
            }
            Self::Delete { cas } => FileEditV1::Delete { cas },
            Self::Rollback { to, cas } => FileEditV1::Rollback { to, cas },
            Self::SetRule(ref rule) => FileEditV1::SetRule(RuleUpdateV1 {
                id: rule.id.clone(),
                priority: rule.priority,
                conditions: rule.conditions.clone(),
                content: rule.content.as_ref().map(convert).transpose()?,
                adapter_data: rule.adapter_data.clone(),
            }),
            Self::EndRule { ref id } => FileEditV1::EndRule { id: id.clone() },
            Self::Promote { ref id, cas } => FileEditV1::Promote { id: id.clone(), cas },
            Self::RemoveReleases(old) => FileEditV1::RemoveReleases(old),
        })
    }
}
