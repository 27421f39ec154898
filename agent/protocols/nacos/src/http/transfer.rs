//! Exports and imports ZIP archives.

use std::collections::BTreeSet;
use std::sync::Arc;

use adapter::http::{self, HeaderValue, StatusCode, header};
use archives::{ArchiveLimits, ManifestEntry, NacosFile, NacosLayout, NacosUpload};
use model::Name;
use model::acl::{Access, Resource};
use model::appconfig::{AppRead, FileView};
use model::row::AppFileIdV1;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use super::HttpApi;
use super::call::{HttpAnswer, HttpCall};
use super::descriptions::numeric_id;
use crate::config::import::{ImportOutcome, ImportPolicy};
use crate::config::{ConfigAttributes, bytes_of};
use crate::error::{NacosError, NacosResult};

const LIMITS: ArchiveLimits = ArchiveLimits::OF_REQUESTS;

/// Number of entries that an export can have in addition to its files.
const METADATA_ENTRIES_MAX: usize = 2;

/// The codes of an import that has failed. Nacos sends them with the status 200.
const NO_NAMESPACE_V1: u32 = 100_001;
const NO_FILES: u32 = 100_005;

impl HttpApi {
    pub(super) async fn export(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let turn = self.begin_transfer(call, Access::Read).await?;
        let selected = self.exported_files(call).await?;
        if selected.len() + METADATA_ENTRIES_MAX > LIMITS.entries {
            return Err(too_large());
        }

        let mut files = Vec::new();
        let mut bytes = 0;
        for listed in selected {
            let Some(view) = self.configs.current(&call.scope.sender, &listed.file.id).await?
            else {
                continue;
            };
            let file = archived(&view, call.version.is_v3())?;
            bytes += file.content.len() + file.entry.description.len();
            if bytes as u64 > LIMITS.bytes {
                return Err(too_large());
            }
            files.push(file);
        }

        let is_old = call.params.get("export") == Some("true");
        let layout = if is_old { NacosLayout::Old } else { NacosLayout::Current };
        let (packed, _turn) =
            rt::spawn_blocking(move || (layout.pack(files), turn)).await.map_err(failed)?;

        let mut response =
            http::response(StatusCode::OK, "application/zip", packed.map_err(failed)?);
        let name = HeaderValue::from_static("attachment;filename=nacos_config_export.zip");
        response.headers_mut().insert(header::CONTENT_DISPOSITION, name);
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(HttpAnswer::Response(response))
    }

    pub(super) async fn import(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let sender = &call.scope.sender;
        let policy = ImportPolicy::parse(call.fields())?;
        let turn = self.begin_transfer(call, Access::Write).await?;
        let refusal = |code, text: &str| Ok(HttpAnswer::coded(code, text, json!({"succCount": 0})));

        let Some(bytes) = call.params.upload("file").cloned() else {
            return refusal(NO_FILES, "the form has no upload with the name file");
        };
        let any_read = AppRead::Apps { after: Name::default(), limit: 1 };
        if self.configs.ask(sender, any_read.into()).await?.is_none() {
            let code = if call.version.is_v3() {
                NacosError::NAMESPACE_NOT_FOUND
            } else {
                NO_NAMESPACE_V1
            };
            return refusal(code, "the namespace does not exist");
        }

        let (upload, _turn) =
            rt::spawn_blocking(move || (NacosUpload::read(&bytes), turn)).await.map_err(failed)?;
        let NacosUpload { files, unrecognized } = upload.map_err(NacosError::invalid)?;
        if files.is_empty() {
            return refusal(NO_FILES, "the upload is no ZIP archive with files at GROUP/DATA-ID");
        }

        let outcome = self.configs.import(sender, files, policy).await?;
        let code = if call.version.is_v3() { 0 } else { 200 };
        Ok(HttpAnswer::coded(code, "success", report(&outcome, &unrecognized)))
    }

    /// Waits for a turn. Refuses a caller without access to any file, because a small archive can
    /// cause much work, and because an empty export would look like a backup.
    async fn begin_transfer(
        &self,
        call: &HttpCall,
        access: Access,
    ) -> NacosResult<OwnedSemaphorePermit> {
        let sender = &call.scope.sender;
        let caller = self.access.context.agent.cluster.authorizer.resolve(&sender.token).await?;
        let caller = caller.in_namespace(&sender.namespace);
        if !caller.authority().allows_some(Resource::AppConfig, access) {
            caller.require(Resource::AppConfig, access, Some(""))?;
        }

        Arc::clone(&self.transfers).acquire_owned().await.map_err(failed)
    }

    /// Returns the files that `ids` names, or else those that the other parameters select.
    async fn exported_files(&self, call: &HttpCall) -> NacosResult<Vec<FileView>> {
        let ids = named_ids(call)?;
        if ids.is_empty() {
            return self.files_by_name(call, true).await;
        }

        let mut files = self.configs.files(&call.scope.sender, &|_| true).await?;
        files.retain(|view| ids.contains(&numeric_id(call, &view.file.id)));
        if files.len() < ids.len() {
            return Err(NacosError::illegal("ids", "ids of files in the namespace of the request"));
        }
        Ok(files)
    }
}

fn named_ids(call: &HttpCall) -> NacosResult<BTreeSet<u64>> {
    let lists = call.params.iter().filter(|(name, _)| *name == "ids");
    let ids =
        lists.flat_map(|(_, list)| list.split(',')).map(str::trim).filter(|id| !id.is_empty());
    // An export with this many files is refused.
    let ids: Result<_, _> = ids.take(LIMITS.entries).map(str::parse::<u64>).collect();
    ids.map_err(|_| NacosError::illegal("ids", "numbers with commas between them"))
}

/// Only the exports of version 3 of the API have tags, as in Nacos.
fn archived(view: &FileView, has_tags: bool) -> NacosResult<NacosFile> {
    let attributes = ConfigAttributes::of(&view.current.info);
    let mut entry = ManifestEntry::of(&view.file, &view.current.info);
    if !has_tags {
        entry.labels.clear();
    }

    Ok(NacosFile {
        entry,
        content_type: Some(attributes.content_type(&view.current.info).to_owned()),
        app_name: Some(attributes.get("appName").to_owned()),
        content: bytes_of(&view.current)?.to_vec(),
    })
}

fn report(outcome: &ImportOutcome, unrecognized: &BTreeSet<String>) -> Value {
    let names = |file: &AppFileIdV1| json!({"dataId": file.name, "group": file.app});
    let mut report = json!({"succCount": outcome.published, "skipCount": outcome.skipped.len()});
    if let Some(file) = &outcome.conflict {
        report["failData"] = json!([names(file)]);
    }
    if !outcome.skipped.is_empty() {
        report["skipData"] = outcome.skipped.iter().map(names).collect();
    }
    if !unrecognized.is_empty() {
        report["unrecognizedCount"] = unrecognized.len().into();
        report["unrecognizedData"] =
            unrecognized.iter().map(|path| json!({"itemName": path})).collect();
    }
    report
}

fn too_large() -> NacosError {
    NacosError::invalid(format!(
        "the export would exceed {} entries or {} MiB; name a group, or use muster appconfig export",
        LIMITS.entries,
        LIMITS.bytes >> 20
    ))
}

fn failed(error: impl std::error::Error) -> NacosError {
    NacosError::unavailable(format!("cannot process the archive: {error}"))
}
