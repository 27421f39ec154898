//! Reads of lists, histories, drafts, grey rules, tags, policies, subscribers and data keys.

use std::sync::Arc;

use http::header::{HeaderName, HeaderValue};
use model::Name;
use model::appconfig::{
    AppOp, AppRead, AppRejectionV1, AppReply, AppSummary, DataKeySummary, FileSummary, TagSummary,
};
use model::row::{AppFileIdV1, AppPolicyV1};
use model::text::duration::quote;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{approvals, content, encode, request};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

/// Default and maximum length of a list.
const PAGE_MAX: u32 = 1_000;

/// Separates name and variant in the place at which a list of files continues. No name contains it.
const VARIANT_MARK: &str = "//";

/// Returns one more than the requested length of a list. The further entry shows that it continues.
fn limit(call: &Call) -> Result<u32, ApiError> {
    let asked = call.params.number("limit")?.and_then(|limit| u32::try_from(limit).ok());
    Ok(asked.filter(|limit| (1..=PAGE_MAX).contains(limit)).unwrap_or(PAGE_MAX) + 1)
}

/// If a list has as many entries as [`limit`] has asked for, removes the last. Then returns the new
/// last one, after which the list continues.
fn cut<T>(list: &mut Vec<T>, limit: u32) -> Option<&T> {
    let length = limit as usize - 1;
    let continues = list.len() > length;
    list.truncate(length);
    list.last().filter(|_| continues)
}

fn page(json: Vec<u8>, next: Option<String>) -> ApiResponse {
    const NEXT: HeaderName = HeaderName::from_static("x-muster-next");
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
    let next = next.map(|next| utf8_percent_encode(&next, ESCAPED).to_string());
    match next.and_then(|next| HeaderValue::try_from(next).ok()) {
        Some(next) => ApiResponse::json(json).header(NEXT, next),
        None => ApiResponse::json(json),
    }
}

pub(super) async fn apps(call: Call) -> Result<ApiResponse, ApiError> {
    let (after, limit) = (request::text(&call, "after").unwrap_or_default(), limit(&call)?);
    let (mut apps, meta) =
        request::read::<Vec<AppSummary>>(&call, AppRead::Apps { after, limit }).await?;
    let next = cut(&mut apps, limit).map(|last| last.name.to_string());
    Ok(page(encode::list(&apps, encode::app), next).meta(&meta))
}

pub(super) async fn files(call: Call) -> Result<ApiResponse, ApiError> {
    let (app, variant, limit) = (request::app(&call)?, request::variant(&call)?, limit(&call)?);
    let after = request::text(&call, "after").map(|after| {
        let (name, variant) = after.split_once(VARIANT_MARK).unwrap_or((&*after, ""));
        AppFileIdV1 { app: Name::clone(&app), name: name.into(), variant: variant.into() }
    });
    let read = AppRead::List { app, variant, deleted: call.params.is_on("deleted")?, after, limit };
    let (mut files, meta) = request::read::<Vec<FileSummary>>(&call, read).await?;
    let next = cut(&mut files, limit).map(|last| match &*last.id.variant {
        "" => last.id.name.to_string(),
        variant => [&*last.id.name, variant].join(VARIANT_MARK),
    });
    Ok(page(encode::list(&files, encode::file), next).meta(&meta))
}

/// Answers `?meta` with the file's entry in the list of its app, which also covers its draft.
pub(super) async fn description(call: &Call, file: AppFileIdV1) -> Result<ApiResponse, ApiError> {
    let mut before = file.name.to_string();
    let previous = before.pop().and_then(|last| ('\0'..last).next_back());
    before.extend(previous.into_iter().chain([char::MAX]));
    let read = AppRead::List {
        app: Name::clone(&file.app),
        variant: Some(Name::clone(&file.variant)),
        deleted: true,
        after: Some(AppFileIdV1 { name: before.into(), ..file.clone() }),
        limit: 1,
    };
    let (files, meta) = request::read::<Vec<FileSummary>>(call, read).await?;
    if let Some(found) = files.iter().find(|found| found.id == file) {
        return Ok(ApiResponse::json(encode::one(found, encode::file)).meta(&meta));
    }
    // The list also leaves out what the token may not read. This read fails in that case.
    call.ask(&call.write_options()?, row_read(&file).into()).await?;
    Ok(ApiResponse::not_found(AppRejectionV1::NoFile(file).to_string()).meta(&meta))
}

/// Returns the cheapest read whose reply has the row of a file.
fn row_read(file: &AppFileIdV1) -> AppRead {
    AppRead::History { file: file.clone(), before: None, limit: 1 }
}

pub(super) async fn draft(call: Call) -> Result<ApiResponse, ApiError> {
    let file = request::file(&call)?;
    let wants_meta = call.params.is_on("meta")?;
    let (reply, meta) = request::read(&call, AppRead::Draft(file.clone())).await?;
    let response = match reply {
        AppReply::Draft(None) => ApiResponse::not_found(AppRejectionV1::NoDraft(file).to_string()),
        AppReply::Draft(Some(draft)) if wants_meta => {
            ApiResponse::json(encode::one(&draft, encode::draft))
        }
        AppReply::Draft(Some(draft)) => {
            let format = HeaderValue::from_static(draft.format.as_str());
            content::raw(content::plain(&draft.content)?, draft.content.secret)
                .header(HeaderName::from_static("x-muster-revision"), draft.revision.into())
                .header(HeaderName::from_static("x-muster-base"), draft.base.into())
                .header(HeaderName::from_static("x-muster-format"), format)
        }
        _ => return Err(unexpected_reply()),
    };
    Ok(response.meta(&meta))
}

pub(super) async fn history(call: Call) -> Result<ApiResponse, ApiError> {
    let (file, limit) = (request::file(&call)?, limit(&call)?);
    let before = call.params.number("before")?;
    let read = AppRead::History { file: file.clone(), before, limit };
    let (reply, meta) = request::read(&call, read).await?;
    let response = match reply {
        AppReply::History(None) => ApiResponse::not_found(AppRejectionV1::NoFile(file).to_string()),
        AppReply::History(Some((_, mut releases))) => {
            let next = cut(&mut releases, limit).map(|last| last.info.number.to_string());
            page(approvals::history(&call, file, releases).await?, next)
        }
        _ => return Err(unexpected_reply()),
    };
    Ok(response.meta(&meta))
}

pub(super) async fn rules(call: Call) -> Result<ApiResponse, ApiError> {
    let file = request::file(&call)?;
    let (reply, meta) = request::read(&call, row_read(&file)).await?;
    let AppReply::History(found) = reply else { return Err(unexpected_reply()) };
    let rules = found.as_ref().map(|(row, _)| &row.rules);
    let json = match (rules, request::text(&call, "rule")) {
        (None, _) => Err(AppRejectionV1::NoFile(file)),
        (Some(rules), None) => Ok(encode::list(rules, encode::rule)),
        (Some(rules), Some(id)) => match rules.iter().find(|rule| rule.id == id) {
            Some(rule) => Ok(encode::list(std::slice::from_ref(rule), encode::rule)),
            None => Err(AppRejectionV1::NoRule(file, request::short_name("rule id", &id)?)),
        },
    };
    let missing = |why: AppRejectionV1| ApiResponse::not_found(why.to_string());
    Ok(json.map_or_else(missing, ApiResponse::json).meta(&meta))
}

pub(super) async fn tags(call: Call) -> Result<ApiResponse, ApiError> {
    let (tags, meta) =
        request::read::<Vec<TagSummary>>(&call, AppRead::Tags { app: request::app(&call)? })
            .await?;
    Ok(ApiResponse::json(encode::list(&tags, encode::tag_summary)).meta(&meta))
}

pub(super) async fn tag(call: Call) -> Result<ApiResponse, ApiError> {
    let (app, name) = request::tag(&call)?;
    let read = AppRead::Tag { app: Name::clone(&app), name: Name::clone(&name) };
    let (reply, meta) = request::read(&call, read).await?;
    let response = match reply {
        AppReply::Tag(None) => ApiResponse::not_found(AppRejectionV1::NoTag(app, name).to_string()),
        AppReply::Tag(Some(tag)) => ApiResponse::json(encode::one(&*tag, encode::tag)),
        _ => return Err(unexpected_reply()),
    };
    Ok(response.meta(&meta))
}

pub(super) async fn subscribers(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let file = request::file(&call)?;
    let reply = call.ask_for::<AppReply>(&options, AppOp::Presence(file).into()).await?;
    let AppReply::Presence(list) = reply.body else { return Err(unexpected_reply()) };

    let is_complete = HeaderValue::from_static(if list.gaps.is_empty() { "true" } else { "false" });
    let response = ApiResponse::json(encode::list(&list.clients, encode::subscriber));
    let response = response.header(HeaderName::from_static("x-muster-complete"), is_complete);

    // The name of a node can have any characters.
    let gaps = Vec::from_iter(list.gaps.iter().map(ToString::to_string)).join("; ");
    Ok(match HeaderValue::try_from(gaps.escape_default().to_string()) {
        Ok(gaps) if !gaps.is_empty() => {
            response.header(HeaderName::from_static("x-muster-incomplete-because"), gaps)
        }
        _ => response,
    })
}

pub(super) async fn policy(call: Call) -> Result<ApiResponse, ApiError> {
    let (policy, meta) = request::read::<Arc<AppPolicyV1>>(
        &call,
        AppRead::Policy { app: request::app_or_all(&call)? },
    )
    .await?;
    let required = approvals::required(&call, call.options()?, Name::clone(&policy.app)).await?;
    let json = encode::object(&|fields| encode::policy(fields, &policy, required));
    Ok(ApiResponse::json(json).meta(&meta))
}

pub(super) async fn bound(call: Call) -> Result<ApiResponse, ApiError> {
    let key = request::path(&call)?;
    let (reply, meta) = request::read(&call, AppRead::Binding { key: call.rest.clone() }).await?;
    let response = match reply {
        AppReply::Binding(None) => {
            ApiResponse::not_found(format!("key {} is not below the prefix of an app", quote(key)))
        }
        AppReply::Binding(Some(policy)) => ApiResponse::json(encode::object(&|fields| {
            fields.text("App", &policy.app);
            fields.text("Name", key.strip_prefix(&*policy.key_prefix).unwrap_or_default());
            fields.text("Prefix", &policy.key_prefix);
        })),
        _ => return Err(unexpected_reply()),
    };
    Ok(response.meta(&meta))
}

pub(super) async fn data_keys(call: Call) -> Result<ApiResponse, ApiError> {
    let (keys, meta) = request::read::<Vec<DataKeySummary>>(&call, AppRead::DataKeys).await?;
    Ok(ApiResponse::json(encode::list(&keys, encode::data_key)).meta(&meta))
}
