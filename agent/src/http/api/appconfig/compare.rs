//! Differences between versions of a file, and checks of formats. The agent computes both.

use bytes::Bytes;
use formats::{ComparedContent, Difference};
use http::Method;
use http::header::{self, HeaderValue};
use model::Name;
use model::appconfig::{AppRead, AppRejectionV1, AppReply, ReleaseSelector};
use model::row::{AppFileIdV1, AppFormatV1};

use super::{content, encode, request};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::request::params::{invalid, parse_u64};
use crate::http::response::ApiResponse;

/// One side of a comparison.
struct ComparedSide {
    label: String,
    content: Bytes,
    /// `None` if the side is not stored.
    format: Option<AppFormatV1>,
}

pub(super) async fn diff(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, file) = (call.options()?, request::file(&call)?);
    let wants_json = call.params.is_on("json")?;
    let from = side(&call, &options, &file, "from", "current").await?;
    let to = if call.method == Method::POST {
        ComparedSide { label: format!("{file} (new)"), content: call.bytes()?, format: None }
    } else {
        let has_namespace = call.params.has("from-ns") || call.params.has("to-ns");
        side(&call, &options, &file, "to", if has_namespace { "current" } else { "draft" }).await?
    };
    let format = to.format.or(from.format).unwrap_or_else(|| AppFormatV1::of_file_name(&file.name));
    let is_changed = from.content != to.content;
    let difference = call.computed(move || formats::compare(format, from.version(), to.version()));
    let difference = difference.await?;
    let response = match wants_json {
        true => ApiResponse::json(as_json(&difference, is_changed)),
        false => {
            let notes = difference.notes.iter().flat_map(|note| ["# ", note, "\n"]);
            ApiResponse::text(notes.chain([&*difference.unified]).collect::<String>())
        }
    };
    Ok(response
        .header(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))
        .header(header::CACHE_CONTROL, HeaderValue::from_static("no-store")))
}

impl ComparedSide {
    fn version(&self) -> ComparedContent<'_> {
        ComparedContent { label: &self.label, content: &self.content }
    }
}

/// Reads the version that the parameter `param` names, or else the version `default`.
async fn side(
    call: &Call,
    options: &Options,
    file: &AppFileIdV1,
    param: &str,
    default: &str,
) -> Result<ComparedSide, ApiError> {
    let (mut options, mut place) = (options.clone(), String::new());
    let namespace = call.params.text(&format!("{param}-ns")).to_ascii_lowercase();
    if !namespace.is_empty() {
        model::namespace::check_name(&namespace).map_err(ApiError::BadRequest)?;
        place = format!(" in {namespace}");
        options.namespace = namespace.into();
    }
    let version = request::text(call, param).filter(|version| !version.is_empty());
    let version = version.as_deref().unwrap_or(default);
    let read = read_of(file.clone(), param, version)?;
    let (name, content, format) = match call.ask_for(&options, read.into()).await?.body {
        AppReply::Release(Some((_, release))) => {
            let name = format!("release {}", release.info.number);
            (name, content::plain(&release.content)?.clone(), Some(release.info.format))
        }
        AppReply::Draft(Some(draft)) => {
            ("draft".to_owned(), content::plain(&draft.content)?.clone(), Some(draft.format))
        }
        AppReply::Release(None) if version == "current" => {
            ("missing".to_owned(), Bytes::new(), None)
        }
        AppReply::Release(None) => {
            return Err(ApiError::NotFound(format!("file {file} has no release {version}{place}")));
        }
        AppReply::Draft(None) => {
            return Err(request::rejected(AppRejectionV1::NoDraft(file.clone())));
        }
        _ => return Err(unexpected_reply()),
    };
    Ok(ComparedSide { label: format!("{file} ({name}{place})"), content, format })
}

fn read_of(file: AppFileIdV1, param: &str, version: &str) -> Result<AppRead, ApiError> {
    let selector = match version.split_once(':') {
        None if version == "draft" => return Ok(AppRead::Draft(file)),
        None if version == "current" => ReleaseSelector::Current,
        Some(("tag", tag)) => ReleaseSelector::Tag(request::tag_name(tag)?),
        Some(("rule", id)) => ReleaseSelector::Rule(request::short_name("rule id", id)?),
        _ => ReleaseSelector::Number(parse_u64(version).ok_or_else(|| {
            invalid(param, version, "a release number, current, draft, tag:NAME or rule:ID")
        })?),
    };
    Ok(AppRead::Release(file, selector))
}

fn as_json(difference: &Difference, is_changed: bool) -> Vec<u8> {
    encode::object(&|fields| {
        fields.bool("Changed", is_changed);
        fields.text("Diff", &difference.unified);
        fields.name("Notes").texts(&difference.notes);
        if let Some(keys) = &difference.keys {
            fields.name("Properties").object(|fields| {
                fields.name("Added").texts(&keys.added);
                fields.name("Changed").texts(&keys.changed);
                fields.name("Removed").texts(&keys.removed);
            });
        }
    })
}

pub(super) async fn check(call: Call) -> Result<ApiResponse, ApiError> {
    call.caller().await?;
    let by_name = request::text(&call, "name").map(|name: Name| AppFormatV1::of_file_name(&name));
    let format = request::format(&call.params.text("format"))?.or(by_name);
    let (format, content) = (format.ok_or_else(|| request::missing("format"))?, call.bytes()?);
    let problems = call.computed(move || formats::check(format, &content)).await?;
    Ok(ApiResponse::json(encode::problems(&problems)))
}
