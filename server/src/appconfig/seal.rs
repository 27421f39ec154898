//! Turns the changes of a request into those of a command: encrypts secret contents, and hashes the
//! others.

use std::sync::Arc;

use model::acl::{Access, Resource};
use model::appconfig::limits::BATCH_BYTES_MAX;
use model::appconfig::{
    AppChangeV1, AppEditV1, AppRejectionV1, AppWrite, ContentBody, EncryptedCopyV1, FileEditV1,
    PlainText, WrappedKeyV1,
};
use model::row::{AppContentV1, AppFileIdV1, AppReleaseV1};
use model::rpc::RpcError;
use rt::Rng;

use super::cipher::DataKey;
use super::store::AppStore;
use crate::acl::AclSubject;

/// Changes that still have plain text, with everything that is needed to replace it. They do not
/// borrow the request, so that large contents can be handled on another thread.
pub(crate) struct UnsealedChanges {
    /// Each change, and whether its content is secret.
    changes: Vec<(AppChangeV1<PlainText>, bool)>,
    /// The releases to encrypt for [`AppChangeV1::PrepareRestore`], if the command gets that change.
    restored: Option<Vec<Arc<AppReleaseV1>>>,
    /// The key for the secret contents, if there are any.
    key: Option<DataKey>,
    /// The same key in its encrypted form, if the state does not have it yet.
    new_key: Option<WrappedKeyV1>,
}

impl UnsealedChanges {
    /// Decides which contents are secret. Fails if this server cannot encrypt them.
    pub(crate) fn new(
        store: &AppStore<'_>,
        subject: &AclSubject,
        write: &AppWrite,
        rng: &Rng,
    ) -> Result<Self, RpcError> {
        let mut changes = Vec::with_capacity(write.changes.len());
        for mut change in write.changes.iter().cloned() {
            let is_secret = match &mut change {
                AppChangeV1::File(file, edit) => {
                    needs_encryption(store, write, file, edit)
                        || has_secret_origin(store, subject, file, edit)
                }
                AppChangeV1::App(_, AppEditV1::SetPolicy(update))
                    if update.secret == Some(true) =>
                {
                    // Fail now, and not with the next publication.
                    store.newest_master_key()?;
                    false
                }
                _ => false,
            };
            changes.push((change, is_secret));
        }
        let restored = restored_releases(store, write)?;
        let has_copies = restored.as_ref().is_some_and(|releases| !releases.is_empty());
        let (key, new_key) = match has_copies || changes.iter().any(|(_, is_secret)| *is_secret) {
            true => store.key_for_new_content(rng).map(|(key, new)| (Some(key), new))?,
            false => (None, None),
        };
        Ok(Self { changes, restored, key, new_key })
    }

    /// Returns the size of all contents in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let contents = self.changes.iter().filter_map(|(change, _)| change.content());
        let restored = self.restored.iter().flatten().map(|release| release.content.bytes.len());
        contents.map(|text| text.0.len()).chain(restored).sum()
    }

    pub(crate) fn seal(self, rng: &Rng) -> Vec<AppChangeV1> {
        let sealed = self.changes.iter().map(|(change, is_secret)| {
            let Ok(sealed) = change.map_content(|text| {
                Ok::<_, !>(match (change, self.key.as_ref().filter(|_| *is_secret)) {
                    (AppChangeV1::File(file, _), Some(key)) => key.encrypt(file, &text.0, rng),
                    _ => AppContentV1::plain(text.0.clone()),
                })
            });
            sealed
        });
        let encrypt = |release: &Arc<AppReleaseV1>| {
            let content = self.key.as_ref()?.encrypt(&release.file, &release.content.bytes, rng);
            Some(EncryptedCopyV1 {
                file: release.file.clone(),
                source: release.info.create_index,
                content,
            })
        };
        let copies = self.restored.as_ref().map(|all| all.iter().filter_map(encrypt).collect());
        self.new_key
            .iter()
            .cloned()
            .map(AppChangeV1::AddDataKey)
            .chain(copies.map(AppChangeV1::PrepareRestore))
            .chain(sealed)
            .collect()
    }
}

/// Returns the releases that must be encrypted before a write restores them. `None` if it restores
/// nothing.
fn restored_releases(
    store: &AppStore<'_>,
    write: &AppWrite,
) -> Result<Option<Vec<Arc<AppReleaseV1>>>, AppRejectionV1> {
    if !write.changes.iter().any(AppChangeV1::restores) {
        return Ok(None);
    }
    let releases: Vec<_> =
        write.changes.iter().flat_map(|change| store.tables().plain_sources(change)).collect();
    let bytes: usize = releases.iter().map(|release| release.content.bytes.len()).sum();
    if bytes > BATCH_BYTES_MAX {
        return Err(AppRejectionV1::TooLarge(format!(
            "{bytes} bytes of old releases must be encrypted, but one step allows at most \
             {BATCH_BYTES_MAX}; roll back single files or folders"
        )));
    }
    Ok(Some(releases))
}

/// Whether the content of a change must be encrypted. A draft that was saved as plain text and is
/// published as a secret becomes the content of the change.
fn needs_encryption(
    store: &AppStore<'_>,
    write: &AppWrite,
    file: &AppFileIdV1,
    edit: &mut FileEditV1<PlainText>,
) -> bool {
    if !store.tables().write_target(file, edit).secret
        && !inherits_secrecy(store, write, file, edit)
    {
        return false;
    }
    if let FileEditV1::PublishDraft { revision, content, .. } = edit
        && let Some(ContentBody::Plain(text)) = store.draft(file, *revision)
    {
        *content = Some(text);
    }
    edit.content().is_some()
}

/// Whether the content of a change may be made from a secret, although its file is not secret yet.
///
/// Grey rules try out drafts, so they are secret while the draft is, and then stay so. A publication
/// without the attribute is secret if it repeats such a draft. That is checked only for a token that may
/// read the draft, because the result would confirm a guess.
fn has_secret_origin(
    store: &AppStore<'_>,
    subject: &AclSubject,
    file: &AppFileIdV1,
    edit: &FileEditV1<PlainText>,
) -> bool {
    let tables = store.tables();
    let draft = tables.secret_draft(file);
    match edit {
        FileEditV1::SetRule(update) if update.content.is_some() => {
            let mut rules = tables.live_file(file).into_iter().flat_map(|row| &row.rules);
            let old = rules.find(|rule| Some(&rule.id) == update.id.as_ref());
            let old = old.and_then(|rule| tables.release(file, rule.release));
            draft.is_some() || old.is_some_and(|release| release.content.data_key.is_some())
        }
        FileEditV1::Publish { content, attributes, .. } if attributes.secret.is_none() => {
            let may_read =
                || subject.allows(Resource::AppConfigSecret, Access::Read, file.path().as_bytes());
            let body = draft.filter(|_| may_read()).and_then(|number| store.draft(file, number));
            body.is_some_and(|body| {
                store.plain_text(file, body).is_ok_and(|it| it.as_ref() == Some(content))
            })
        }
        _ => false,
    }
}

/// Whether a change begins a variant of a secret file, and does not say that it is open. The leader
/// alone decides this: in the state, encrypted content makes its file secret.
fn inherits_secrecy(
    store: &AppStore<'_>,
    write: &AppWrite,
    file: &AppFileIdV1,
    edit: &FileEditV1<PlainText>,
) -> bool {
    let is_undecided = match edit {
        // Adapters keep their own data in such drafts, and know to which variant it belongs.
        FileEditV1::SaveDraft { .. } => !file.variant.contains('@'),
        FileEditV1::Publish { attributes, .. } | FileEditV1::PublishDraft { attributes, .. } => {
            attributes.secret.is_none()
        }
        _ => false,
    };
    let tables = store.tables();
    let publishes_secret_variant = |change: &AppChangeV1<PlainText>| match change {
        AppChangeV1::File(
            other,
            edit @ (FileEditV1::Publish { .. } | FileEditV1::PublishDraft { .. }),
        ) => {
            other.name == file.name
                && other.app == file.app
                && tables.write_target(other, edit).secret
        }
        _ => false,
    };
    is_undecided
        && !tables.is_live(file)
        && (tables.has_secret_variant(file) || write.changes.iter().any(publishes_secret_variant))
}
