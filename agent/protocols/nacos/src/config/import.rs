//! Publishes the files of an archive.

use std::collections::{BTreeMap, BTreeSet};

use adapter::Sender;
use archives::NacosFile;
use model::appconfig::limits::{BATCH_BYTES_MAX, BATCH_FILES_MAX};
use model::appconfig::{AppAttributesV1, AppChangeV1, AppWrite, FileEditV1, FileView, PlainText};
use model::row::{AppFileIdV1, AppFormatV1};
use serde_json::json;

use super::publish::encode_attributes;
use super::{ConfigAttributes, ConfigService, bytes_of};
use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;

/// The treatment of a file that exists already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImportPolicy {
    /// Skips it and all further files.
    Abort,
    Skip,
    Overwrite,
}

impl ImportPolicy {
    pub(crate) fn parse(fields: RequestFields<'_>) -> NacosResult<Self> {
        match fields.text("policy").as_deref().map(str::trim) {
            None | Some("ABORT") => Ok(Self::Abort),
            Some("SKIP") => Ok(Self::Skip),
            Some("OVERWRITE") => Ok(Self::Overwrite),
            Some(_) => Err(NacosError::illegal("policy", "ABORT, SKIP or OVERWRITE")),
        }
    }
}

#[derive(Default)]
pub(crate) struct ImportOutcome {
    pub(crate) published: usize,
    pub(crate) skipped: Vec<AppFileIdV1>,
    /// The file at which [`ImportPolicy::Abort`] has ended the import.
    pub(crate) conflict: Option<AppFileIdV1>,
}

impl ConfigService {
    /// Publishes files in as few steps as possible. If the servers refuse one file, none is published.
    pub(crate) async fn import(
        &self,
        sender: &Sender,
        files: Vec<NacosFile>,
        policy: ImportPolicy,
    ) -> NacosResult<ImportOutcome> {
        let apps: BTreeSet<String> = files.iter().map(|it| it.entry.file.app.clone()).collect();
        let existing = self.files(sender, &|app| apps.contains(app)).await?;
        let existing: BTreeMap<_, _> = existing.iter().map(|view| (&view.file.id, view)).collect();

        let mut outcome = ImportOutcome::default();
        let mut changes = Vec::new();
        for file in files {
            let id = AppFileIdV1::new(&*file.entry.file.app, &*file.entry.file.name);
            let old = existing.get(&id).copied();
            match (old, policy) {
                _ if outcome.conflict.is_some() => outcome.skipped.push(id),
                (Some(_), ImportPolicy::Abort) => outcome.conflict = Some(id),
                (Some(_), ImportPolicy::Skip) => outcome.skipped.push(id),
                (Some(old), _) if self.has_ciphertext(sender, old, &file.content).await? => {
                    outcome.skipped.push(id)
                }
                _ => changes.push(AppChangeV1::File(id, publication(file, old, policy))),
            }
        }

        let steps = in_steps(changes);
        for later in steps.iter().skip(1) {
            self.write_step(sender, later.clone(), true).await?;
        }
        for step in steps {
            let count = step.len();
            self.write_step(sender, step, false).await.map_err(|error| {
                let message = format!("after {} files: {}", outcome.published, error.message);
                if outcome.published == 0 { error } else { NacosError { message, ..error } }
            })?;
            outcome.published += count;
        }
        Ok(outcome)
    }

    /// Whether a client has encrypted the file, with this result. Archives lack the key, so the same
    /// content from a backup would make the file unreadable.
    async fn has_ciphertext(
        &self,
        sender: &Sender,
        old: &FileView,
        content: &[u8],
    ) -> NacosResult<bool> {
        if ConfigAttributes::of(&old.current.info).get("encryptedDataKey").is_empty() {
            return Ok(false);
        }
        let Some(view) = self.current(sender, &old.file.id).await? else { return Ok(false) };
        Ok(bytes_of(&view.current)?[..] == *content)
    }

    async fn write_step(
        &self,
        sender: &Sender,
        changes: Vec<AppChangeV1<PlainText>>,
        dry_run: bool,
    ) -> NacosResult<()> {
        let write = AppWrite { ignore_problems: true, dry_run, ..AppWrite::new(changes) };
        let reply = self.ask(sender, write.into()).await?;
        reply
            .map(drop)
            .ok_or_else(|| NacosError::unavailable("the namespace has just been deleted"))
    }
}

/// Returns the edit for a file. Its format, description and app name stay unless the archive has them.
fn publication(
    file: NacosFile,
    old: Option<&FileView>,
    policy: ImportPolicy,
) -> FileEditV1<PlainText> {
    let NacosFile { entry, content_type, app_name, content } = file;
    let old_attributes = old.map(|view| ConfigAttributes::of(&view.current.info));
    let old_app_name = old_attributes.as_ref().map_or("", |it| it.get("appName"));
    let usual = old.map_or(AppFormatV1::of_file_name(&entry.file.name), |view| view.file.format);
    let content_type = content_type.as_deref().unwrap_or(usual.as_str());
    let mut fields = json!(entry.attributes);
    fields["type"] = content_type.into();
    if let Some(app_name) = app_name {
        fields["appName"] = app_name.into();
    }
    if !entry.labels.is_empty() {
        fields["configTags"] = entry.labels.join(",").into();
    }
    let fields = fields.into();

    let attributes = AppAttributesV1 {
        format: AppFormatV1::parse(content_type).filter(|format| *format != AppFormatV1::Text),
        description: (!entry.description.is_empty()).then(|| entry.description.into()),
        public: entry.public.then_some(true),
        secret: entry.secret.then_some(true),
        adapter_data: Some(encode_attributes(RequestFields::Json(&fields), old_app_name).into()),
    };
    let cas = (policy != ImportPolicy::Overwrite).then_some(0);
    FileEditV1::Publish {
        content: PlainText(content.into()),
        attributes,
        import: true,
        force: false,
        cas,
    }
}

/// Cuts changes into the longest lists that fit into one request each.
fn in_steps(changes: Vec<AppChangeV1<PlainText>>) -> Vec<Vec<AppChangeV1<PlainText>>> {
    let mut steps: Vec<Vec<_>> = Vec::new();
    let mut step_bytes = 0;
    for change in changes {
        let bytes = change.content().map_or(0, |content| content.0.len());
        step_bytes += bytes;
        match steps.last_mut() {
            Some(step) if step.len() < BATCH_FILES_MAX && step_bytes <= BATCH_BYTES_MAX => {
                step.push(change)
            }
            _ => {
                steps.push(vec![change]);
                step_bytes = bytes;
            }
        }
    }
    steps
}
