//! `/v1/appconfig/releases`: the new releases of all files, each with its difference.

use bytes::Bytes;
use formats::ComparedContent;
use model::api::json::ObjectWriter;
use model::appconfig::{AppRead, AppReply, ContentBody, NewRelease, ReleaseSelector};
use model::{LogIndex, Name};

use super::{approvals, encode, request};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

/// Bytes of contents after which one response compares no further releases.
const COMPARED_BYTES_MAX: usize = 16 << 20;
/// Maximum size of one difference, in bytes.
const DIFFERENCE_BYTES_MAX: usize = 64 << 10;

/// A difference in the unified format, or the word for why there is none.
type Difference = Result<String, &'static str>;

pub(super) async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let [app, name] = ["app", "name"].map(|param| request::text(&call, param));
    let after = call.params.number("after")?.map(LogIndex);
    let (releases, meta) =
        request::read::<Vec<NewRelease>>(&call, AppRead::NewReleases { app, name, after }).await?;
    let (mut entries, mut compared) = (Vec::new(), 0);
    for release in releases {
        let difference = difference(&call, &release, &mut compared).await?;
        entries.push((Name::clone(&call.namespace), release, difference));
    }
    Ok(ApiResponse::json(encode::list(&entries, entry)).meta(&meta))
}

/// Compares a release with the one that was current before it. `compared` counts the bytes.
async fn difference(
    call: &Call,
    release: &NewRelease,
    compared: &mut usize,
) -> Result<Difference, ApiError> {
    if release.is_secret {
        return Ok(Err("secret"));
    }
    if *compared > COMPARED_BYTES_MAX {
        return Ok(Err("large"));
    }
    let (format, numbers) = (release.info.format, [release.info.previous, release.info.number]);
    let (old, new) =
        (content(call, release, numbers[0]).await?, content(call, release, numbers[1]).await?);
    let (Some(old), Some(new)) = (old, new) else { return Ok(Err("removed")) };
    *compared += old.len() + new.len();
    let labels = numbers.map(|number| format!("{} (release {number})", release.file));
    let compare = move || {
        let old = ComparedContent { label: &labels[0], content: &old };
        formats::compare(format, old, ComparedContent { label: &labels[1], content: &new })
    };
    let found = call.computed(compare).await?;
    let notes = found.notes.iter().flat_map(|note| ["# ", note, "\n"]);
    let text: String = notes.chain([&*found.unified]).collect();
    Ok(if text.len() > DIFFERENCE_BYTES_MAX { Err("large") } else { Ok(text) })
}

/// Returns `None` if the release was removed, or if its file has just become secret.
async fn content(call: &Call, of: &NewRelease, number: u64) -> Result<Option<Bytes>, ApiError> {
    if number == 0 {
        return Ok(Some(Bytes::new()));
    }
    let options = Options { min_index: LogIndex::ZERO, ..call.options()? };
    let read = AppRead::Release(of.file.clone(), ReleaseSelector::Number(number));
    let AppReply::Release(found) = call.ask_for(&options, read.into()).await?.body else {
        return Err(unexpected_reply());
    };
    let content = found.map(|(_, release)| release.content).filter(|content| !content.secret);
    Ok(match content.map(|content| content.body) {
        Some(ContentBody::Plain(text)) => Some(text.0),
        _ => None,
    })
}

fn entry(
    fields: &mut ObjectWriter<'_>,
    (namespace, release, difference): &(Name, NewRelease, Difference),
) {
    let NewRelease { file, info, is_secret, review } = release;
    fields.text("Namespace", namespace);
    encode::file_name(fields, file);
    fields.number("Release", info.number);
    fields.text("Kind", info.kind.as_str());
    encode::author(fields, &info.author, info.time_ms);
    // The author of an approved change gives the reason with the draft, not with the release.
    let approved = review.as_ref().filter(|it| info.comment.is_empty() && !it.approvers.is_empty());
    fields.text("Comment", approved.map_or(&info.comment, |review| &review.reason));
    fields.number("Index", info.create_index.0);
    fields.bool("Secret", *is_secret);
    match difference {
        Ok(text) => fields.text("Difference", text),
        Err(why) => fields.text("NoDifference", why),
    }
    if let Some(review) = review {
        fields.name("Review").object(|fields| approvals::release_review(fields, review));
    }
}
