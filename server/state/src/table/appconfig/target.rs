//! Decides in which format and form new content is stored. The leader checks and encrypts content
//! by the same rules as the state applies afterwards.

use model::appconfig::FileEditV1;
use model::row::{AppFileIdV1, AppFormatV1};

use super::AppConfig;

/// How the content of a change will be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppWriteTarget {
    /// The format that the content must have.
    pub format: AppFormatV1,
    /// Whether the content must be encrypted.
    pub secret: bool,
}

impl AppConfig {
    /// The change's own values come first. Then follow the draft, if the change concerns it, the
    /// file, and the file's name. A policy that requires encryption overrides them all.
    pub(crate) fn write_target<C>(&self, id: &AppFileIdV1, edit: &FileEditV1<C>) -> AppWriteTarget {
        let (format, secret, draft) = match edit {
            FileEditV1::SaveDraft { format, secret, .. } => {
                (*format, secret.then_some(true), self.draft(id))
            }
            FileEditV1::PublishDraft { attributes, .. } => {
                (attributes.format, attributes.secret, self.draft(id))
            }
            FileEditV1::Publish { attributes, .. } => (attributes.format, attributes.secret, None),
            _ => (None, None, None),
        };
        let format = format
            .or(draft.map(|(row, _)| row.format))
            .or_else(|| self.file(id).map(|file| file.row.format))
            .unwrap_or_else(|| AppFormatV1::of_file_name(&id.name));
        let is_draft_secret = draft.is_some_and(|(_, content)| content.data_key.is_some());
        let secret = secret.unwrap_or_else(|| is_draft_secret || self.is_secret(id))
            || self.policy(&id.app).is_some_and(|policy| policy.secret);
        AppWriteTarget { format, secret }
    }
}
