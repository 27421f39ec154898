//! `GET /v1/appconfig/file`: the content of a file for one client.

use std::time::Duration;

use bytes::Bytes;
use cluster::appconfig::{PollCondition, hash_text, parse_hash};
use http::StatusCode;
use http::header::{self, HeaderName, HeaderValue};
use model::LogIndex;
use model::appconfig::{
    AppClient, AppRead, AppRejectionV1, AppReply, ContentBody, ContentView, ReleaseSelector,
    ReleaseView,
};
use model::row::{AppFileIdV1, AppReleaseKindV1, AppRuleV1};
use model::rpc::{Body, Consistency, Meta, Reply};

use super::{client, reads, request};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

const RELEASE: HeaderName = HeaderName::from_static("x-muster-release");
const RULE: HeaderName = HeaderName::from_static("x-muster-rule");
const SECRET: HeaderName = HeaderName::from_static("x-muster-secret");
const FORMAT: HeaderName = HeaderName::from_static("x-muster-format");

pub(super) async fn get(call: Call) -> Result<ApiResponse, ApiError> {
    let mut options = call.options()?;
    let file = request::file(&call)?;
    if call.params.is_on("meta")? {
        return Box::pin(reads::description(&call, file)).await;
    }
    let identity = client::identity(&call)?;
    let read = match selector(&call)? {
        Some(selector) => AppRead::Release(file.clone(), selector),
        None => {
            if options.min_index > LogIndex::ZERO {
                if let Some(response) = Box::pin(wait(&call, &options, &file, &identity)).await? {
                    return Ok(response);
                }
                options.min_index = LogIndex::ZERO;
            }
            AppRead::File(file.clone())
        }
    };
    let (reply, status) = call.discover(&options, read.into()).await?;
    Ok(status.add_headers(respond(&call, &file, &identity, &reply)?.meta(&reply.meta)))
}

/// Returns the release that the request names in place of the one for its client.
fn selector(call: &Call) -> Result<Option<ReleaseSelector>, ApiError> {
    match (call.params.number("release")?, request::text(call, "tag")) {
        (Some(_), Some(_)) => Err(request::bad("a request cannot name both a release and a tag")),
        (Some(number), None) => Ok(Some(ReleaseSelector::Number(number))),
        (None, Some(tag)) => Ok(Some(ReleaseSelector::Tag(request::tag_name(&tag)?))),
        (None, None) => Ok(None),
    }
}

/// Waits until the content for the client has changed, or the time is over. All waiting requests
/// share one read of the agent. Returns `None` if its answer is not good enough for this request.
async fn wait(
    call: &Call,
    options: &Options,
    file: &AppFileIdV1,
    identity: &AppClient,
) -> Result<Option<ApiResponse>, ApiError> {
    let client = client::follower(call, identity.clone(), options);
    let condition = PollCondition {
        index: options.min_index,
        hash: known_hashes(call).next(),
        wait: options.wait + call.jitter(options),
    };
    let Some(polled) = call.context.files.poll(&client, file, condition).await? else {
        return Ok(None);
    };
    let reply = &polled.answer.reply;
    let age = polled.outage_age.unwrap_or(Duration::from_millis(reply.meta.last_contact_ms));
    let is_too_old = options.max_stale.is_some_and(|most| age > most);
    if options.consistency == Consistency::Consistent || is_too_old {
        return Ok(None);
    }
    let response = respond(call, file, identity, reply)?;
    if polled.outage_age.is_none() {
        return Ok(Some(response.meta(&reply.meta)));
    }
    let meta = Meta { known_leader: false, last_contact_ms: rt::millis(age), ..reply.meta };
    let status =
        CacheStatus::LastKnown { seconds: age.as_secs(), cached: false, is_from_peers: false };
    Ok(Some(status.add_headers(response.meta(&meta))))
}

/// Returns the hashes in `If-None-Match`. Proxies that compress mark them as weak.
fn known_hashes(call: &Call) -> impl Iterator<Item = [u8; 32]> {
    let tags = call.headers.get(header::IF_NONE_MATCH).and_then(|value| value.to_str().ok());
    let tags = tags.unwrap_or_default().split(',');
    tags.filter_map(|tag| parse_hash(tag.trim().trim_start_matches("W/").trim_matches('"')))
}

fn respond(
    call: &Call,
    file: &AppFileIdV1,
    identity: &AppClient,
    reply: &Reply,
) -> Result<ApiResponse, ApiError> {
    let Body::AppConfig(body) = &reply.body else { return Err(unexpected_reply()) };
    let found = match &**body {
        AppReply::File(view) => view.as_ref().map(|view| view.choose(identity)),
        AppReply::Release(found) => found.as_ref().map(|(_, release)| (release, None)),
        _ => return Err(unexpected_reply()),
    };
    match found {
        Some((release, rule)) => release_response(call, file, release, rule),
        None => Ok(ApiResponse::not_found(match selector(call)? {
            Some(ReleaseSelector::Number(number)) => {
                AppRejectionV1::NoRelease(file.clone(), number).to_string()
            }
            Some(ReleaseSelector::Tag(tag)) => format!("file {file} has no release in a tag {tag}"),
            _ => AppRejectionV1::NoFile(file.clone()).to_string(),
        })),
    }
}

fn release_response(
    call: &Call,
    file: &AppFileIdV1,
    release: &ReleaseView,
    rule: Option<&AppRuleV1>,
) -> Result<ApiResponse, ApiError> {
    let ReleaseView { info, content } = release;
    if info.kind == AppReleaseKindV1::Delete {
        let text = format!("file {file} was deleted in release {}", info.number);
        return Ok(ApiResponse::not_found(text).header(RELEASE, info.number.into()));
    }
    let is_hidden = matches!(content.body, ContentBody::Hidden(_));
    let mut response = if !is_hidden && known_hashes(call).any(|known| known == content.hash) {
        ApiResponse::missing().status(StatusCode::NOT_MODIFIED)
    } else if call.watch.is_some() {
        // Requests that get the same content share its compressed form. The hash stands for it.
        let key = Body::Keys(vec![Bytes::copy_from_slice(&content.hash)]);
        let bytes = plain(content)?;
        call.encoded_at_once(key, |_: Body| Ok(raw(bytes, content.secret)))?
    } else {
        raw(plain(content)?, content.secret)
    };
    let headers = &mut response.headers;
    headers.insert(RELEASE, info.number.into());
    headers.insert(FORMAT, HeaderValue::from_static(info.format.as_str()));
    if let Ok(tag) = HeaderValue::try_from(["\"", &hash_text(&content.hash), "\""].concat()) {
        headers.insert(header::ETAG, tag);
    }
    if let Some(id) = rule.and_then(|rule| HeaderValue::from_str(&rule.id).ok()) {
        headers.insert(RULE, id);
    }
    Ok(response)
}

/// Returns the bytes of a content, or the reason why the client cannot have them.
pub(super) fn plain(content: &ContentView) -> Result<&Bytes, ApiError> {
    match &content.body {
        ContentBody::Plain(text) => Ok(&text.0),
        ContentBody::Hidden(refusal) => Err(ApiError::Forbidden(refusal.clone())),
        ContentBody::Unavailable(reason) => Err(ApiError::Internal(reason.clone())),
        // Only last known answers lack a content that was asked for.
        ContentBody::Omitted => Err(ApiError::Internal(
            "no server can be reached, and secret files are not stored on this agent's disk \
             (appconfig.cache_secrets)"
                .to_owned(),
        )),
        ContentBody::Encrypted(..) => Err(unexpected_reply()),
    }
}

/// Returns a content as it was stored. The headers keep a browser from running it as a script or
/// page, and from storing a secret.
pub(super) fn raw(bytes: &Bytes, is_secret: bool) -> ApiResponse {
    // UTF-16 without a byte order mark is often valid UTF-8, but has zeros.
    let is_text = std::str::from_utf8(bytes).is_ok() && !bytes.iter().take(4).any(|it| *it == 0);
    let content_type =
        if is_text { "text/plain; charset=utf-8" } else { "application/octet-stream" };
    let caching = if is_secret { "no-store" } else { "no-cache" };
    let response = ApiResponse::custom(bytes.clone(), content_type)
        .header(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))
        .header(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"))
        .header(header::CACHE_CONTROL, HeaderValue::from_static(caching));
    if is_secret { response.header(SECRET, HeaderValue::from_static("true")) } else { response }
}
