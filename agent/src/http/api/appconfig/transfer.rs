//! Packs files into an archive, and lists the files of an archive. Nothing is stored.

use archives::{ArchiveLimits, ImportOptions, ImportSource, ImportWarning, ManifestEntry};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{self, HeaderValue};
use model::acl::{Access, Resource};
use model::api::json::ObjectWriter;
use model::appconfig::limits::FILE_NAME_BYTES_MAX;
use model::appconfig::{AppRead, AppRejectionV1, AppReply, ReleaseSelector};
use model::row::AppFileIdV1;

use super::body::{self, ExportBody};
use super::{content, encode, request};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::params::invalid;
use crate::http::response::ApiResponse;

/// Maximum size of an archive in bytes, both packed and unpacked.
pub(super) const ARCHIVE_MAX: usize = ArchiveLimits::OF_REQUESTS.bytes as usize;

pub(super) async fn export(call: Call) -> Result<ApiResponse, ApiError> {
    let ids = body::decode::<ExportBody>(&call).await?.into_files()?;
    let mut files = Vec::new();
    let mut bytes = 0;
    for id in ids {
        let (entry, content) = current(&call, id).await?;
        bytes += content.len() + entry.description.len();
        if bytes > ARCHIVE_MAX {
            return Err(ApiError::BadRequest(format!(
                "the files have more than {} MiB; choose fewer, or use muster appconfig export",
                ARCHIVE_MAX >> 20
            )));
        }
        files.push((entry, content));
    }

    let packed = call.computed(move || archives::pack(files)).await?;
    let packed = packed.map_err(|error| ApiError::Internal(error.to_string()))?;
    Ok(ApiResponse::custom(packed, "application/octet-stream")
        .header(header::CACHE_CONTROL, HeaderValue::from_static("no-store")))
}

/// Reads the current release of a file.
async fn current(call: &Call, id: AppFileIdV1) -> Result<(ManifestEntry, Vec<u8>), ApiError> {
    let options = call.options()?;
    let read = AppRead::Release(id.clone(), ReleaseSelector::Current);
    let AppReply::Release(found) = call.ask_for(&options, read.into()).await?.body else {
        return Err(unexpected_reply());
    };
    let Some((row, release)) = found.filter(|(row, _)| !row.deleted) else {
        return Err(request::rejected(AppRejectionV1::NoFile(id)));
    };

    Ok((ManifestEntry::of(&row, &release.info), content::plain(&release.content)?.to_vec()))
}

pub(super) async fn unpack(call: Call) -> Result<ApiResponse, ApiError> {
    // A small archive can cause much work, so this is only for callers who can use the result.
    let caller = call.caller().await?;
    let writes_some = [Resource::AppConfigDraft, Resource::AppConfig]
        .into_iter()
        .any(|resource| caller.authority().allows_some(resource, Access::Write));
    if !writes_some {
        caller.require(Resource::AppConfigDraft, Access::Write, Some(""))?;
    }

    let name = request::text(&call, "name").unwrap_or_else(|| "archive".into());
    if name.is_empty() || name.len() > FILE_NAME_BYTES_MAX {
        return Err(invalid("name", &name, "the name of a file"));
    }
    let app =
        request::text(&call, "app").map(|app| request::short_name("app", &app)).transpose()?;
    let environment = request::text(&call, "env");
    let bytes = call.bytes()?;

    let json = call.computed(move || {
        let options = ImportOptions { app: app.as_deref(), environment: environment.as_deref() };
        ImportSource::of_upload(&name, &bytes, options).and_then(|source| as_json(&source))
    });
    Ok(ApiResponse::json(json.await?.map_err(ApiError::BadRequest)?))
}

fn as_json(source: &ImportSource) -> Result<Vec<u8>, String> {
    let mut files = Vec::new();
    for (path, entry) in &source.files {
        files.push((entry.clone(), source.read(path, entry)?));
    }
    Ok(encode::object(&|fields| {
        encode::objects(fields.name("Files"), &files, file);
        encode::objects(fields.name("Warnings"), &source.warnings, warning);
        fields.name("Environments").texts(&source.environments);
    }))
}

fn file(fields: &mut ObjectWriter<'_>, (entry, content): &(ManifestEntry, Vec<u8>)) {
    fields.text("App", &entry.file.app);
    fields.text_unless_empty("Variant", &entry.file.variant);
    fields.text("Name", &entry.file.name);
    fields.text_unless_empty("Format", entry.format.as_deref().unwrap_or_default());
    fields.text_unless_empty("Description", &entry.description);
    fields.bool_if_true("Secret", entry.secret);
    fields.bool_if_true("Public", entry.public);
    encode::attributes(fields, &entry.labels, &entry.attributes);
    fields.text("ContentBase64", &STANDARD.encode(content));
}

fn warning(fields: &mut ObjectWriter<'_>, warning: &ImportWarning) {
    let (kind, path) = match warning {
        ImportWarning::Irregular(path) | ImportWarning::Unlisted(path) => {
            ("unlisted", path.as_str())
        }
        ImportWarning::NoApp(path) => ("no-app", path.as_str()),
        ImportWarning::Missing(path) => ("missing", path.as_str()),
        ImportWarning::Empty(file) => ("empty", file.as_str()),
        ImportWarning::AllPrivate => ("all-private", ""),
    };
    fields.text("Kind", kind);
    fields.text("Path", path);
}
