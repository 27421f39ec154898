//! Turns the changes of a request into those of a command: encrypts secret contents, and hashes the
//! others.

use std::convert::Infallible;

use model::appconfig::{
    AppChangeV1, AppEditV1, AppWrite, ContentBody, FileEditV1, PlainText, WrappedKeyV1,
};
use model::row::{AppContentV1, AppFileIdV1};
use model::rpc::RpcError;
use rt::Rng;

use super::cipher::DataKey;
use super::store::AppStore;

/// Changes that still have plain text, with everything that is needed to replace it. They do not
/// borrow the request, so that large contents can be handled on another thread.
pub(crate) struct UnsealedChanges {
    /// Each change, and whether its content is secret.
    changes: Vec<(AppChangeV1<PlainText>, bool)>,
    /// The key for the secret contents, if there are any.
    key: Option<DataKey>,
    /// The same key in its encrypted form, if the state does not have it yet.
    new_key: Option<WrappedKeyV1>,
}

impl UnsealedChanges {
    /// Decides which contents are secret. Fails if this server cannot encrypt them.
    pub(crate) fn new(store: &AppStore<'_>, write: &AppWrite, rng: &Rng) -> Result<Self, RpcError> {
        let mut changes = Vec::with_capacity(write.changes.len());
        for mut change in write.changes.iter().cloned() {
            let is_secret = match &mut change {
                AppChangeV1::File(file, edit) => needs_encryption(store, file, edit),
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
        let (key, new_key) = match changes.iter().any(|(_, is_secret)| *is_secret) {
            true => store.key_for_new_content(rng).map(|(key, new)| (Some(key), new))?,
            false => (None, None),
        };
        Ok(Self { changes, key, new_key })
    }

    /// Returns the size of all contents in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let contents = self.changes.iter().filter_map(|(change, _)| change.content());
        contents.map(|text| text.0.len()).sum()
    }

    pub(crate) fn seal(self, rng: &Rng) -> Vec<AppChangeV1> {
        let sealed = self.changes.iter().map(|(change, is_secret)| {
            let Ok(sealed) = change.map_content(|text| {
                Ok::<_, Infallible>(match (change, self.key.as_ref().filter(|_| *is_secret)) {
                    (AppChangeV1::File(file, _), Some(key)) => key.encrypt(file, &text.0, rng),
                    _ => AppContentV1::plain(text.0.clone()),
                })
            });
            sealed
        });
        self.new_key.iter().cloned().map(AppChangeV1::AddDataKey).chain(sealed).collect()
    }
}

/// Whether the content of a change must be encrypted. A draft that was saved as plain text and is
/// published as a secret becomes the content of the change.
fn needs_encryption(
    store: &AppStore<'_>,
    file: &AppFileIdV1,
    edit: &mut FileEditV1<PlainText>,
) -> bool {
    if !store.tables().write_target(file, edit).secret && !inherits_secrecy(store, file, edit) {
        return false;
    }
    if let FileEditV1::PublishDraft { revision, content, .. } = edit
        && let Some(ContentBody::Plain(text)) = store.draft(file, *revision)
    {
        *content = Some(text);
    }
    edit.content().is_some()
}

/// Whether a change begins a variant of a secret file, and does not say that it is open. The leader
/// alone decides this: in the state, encrypted content makes its file secret.
fn inherits_secrecy(
    store: &AppStore<'_>,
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
    is_undecided && store.tables().is_new_variant_of_secret(file)
}
