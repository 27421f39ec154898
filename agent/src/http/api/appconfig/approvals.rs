//! Approvals: the list of proposed changes, votes, and their parts of policies and histories.

use std::collections::BTreeSet;

use model::api::json::ObjectWriter;
use model::appconfig::{AppRead, AppReply, ProposedChange, ReleaseView, ReviewChangeV1};
use model::row::{AppFileIdV1, ReleaseReviewV1};
use model::{LogIndex, Name};

use super::{encode, request, writes};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

pub(super) async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let [app, name] = ["app", "name"].map(|param| request::text(&call, param));
    let read = AppRead::Proposals { app: app.clone(), name: name.clone() };
    let (changes, meta) = request::read::<Vec<ProposedChange>>(&call, read).await?;
    let mut outdated = BTreeSet::new();
    if !changes.is_empty()
        && let AppReply::Proposals(found) =
            read_at_once(&call, call.options()?, AppRead::OutdatedProposals { app, name }).await?
    {
        outdated.extend(found.into_iter().map(|change| change.file));
    }
    let entries: Vec<_> =
        changes.iter().map(|change| (change, outdated.contains(&change.file))).collect();
    let json = encode::list(&entries, |fields, (change, is_outdated)| {
        proposal(fields, change, *is_outdated)
    });
    Ok(ApiResponse::json(json).meta(&meta))
}

pub(super) async fn vote(call: Call, approves: bool) -> Result<ApiResponse, ApiError> {
    let file = request::file(&call)?;
    let revision = call.params.number("draft")?.ok_or_else(|| request::missing("draft"))?;
    let vote = ReviewChangeV1::Vote { file, revision, approves };
    writes::change_file(&call, vote.into(), |_| Ok(ApiResponse::bool(true))).await
}

/// Returns the number of approvals that an app needs.
pub(super) async fn required(call: &Call, options: Options, app: Name) -> Result<u32, ApiError> {
    match read_at_once(call, options, AppRead::RequiredApprovals { app }).await? {
        AppReply::RequiredApprovals(count) => Ok(count),
        _ => Err(unexpected_reply()),
    }
}

/// Returns the JSON of these releases of a file, with their approvers and overrides.
pub(super) async fn history(
    call: &Call,
    file: AppFileIdV1,
    releases: Vec<ReleaseView>,
) -> Result<Vec<u8>, ApiError> {
    let numbers = releases.iter().map(|release| release.info.number).collect();
    let read = AppRead::ReleaseReviews { file, numbers };
    let AppReply::ReleaseReviews(mut reviews) = read_at_once(call, call.options()?, read).await?
    else {
        return Err(unexpected_reply());
    };
    reviews.resize(releases.len(), None);
    let entries: Vec<_> = releases.into_iter().zip(reviews).collect();
    Ok(encode::list(&entries, |fields, (release, review)| {
        encode::release(fields, release);
        if let Some(review) = review {
            fields.name("Review").object(|fields| release_review(fields, review));
        }
    }))
}

/// Sends a read that does not block.
async fn read_at_once(call: &Call, options: Options, read: AppRead) -> Result<AppReply, ApiError> {
    let options = Options { min_index: LogIndex::ZERO, ..options };
    Ok(call.ask_servers(&options, read.into()).await?.body.try_into()?)
}

pub(super) fn release_review(fields: &mut ObjectWriter<'_>, review: &ReleaseReviewV1) {
    fields.text("Author", encode::author_name(&review.author));
    fields.text("Comment", &review.reason);
    fields.bool("Override", review.approvers.is_empty());
    encode::objects(fields.name("Approvers"), &review.approvers, |fields, approver| {
        fields.text("Author", encode::author_name(approver));
        fields.text("AccessorID", &approver.accessor);
    });
}

fn proposal(fields: &mut ObjectWriter<'_>, change: &ProposedChange, is_outdated: bool) {
    let review = &change.review;
    let status = match review.is_approved(change.required) {
        _ if is_outdated => "outdated",
        true => "approved",
        false if review.is_rejected() => "rejected",
        false => "waiting",
    };
    encode::file_name(fields, &change.file);
    fields.number("Revision", change.revision);
    fields.bool("Delete", review.deletes);
    encode::author(fields, &change.author, change.time_ms);
    fields.text("Comment", &review.reason);
    fields.name("Editors").texts(&review.editors);
    fields.text("Status", status);
    fields.number("Required", change.required);
    encode::objects(fields.name("Votes"), &review.votes, |fields, vote| {
        encode::author(fields, &vote.author, vote.time_ms);
        fields.text("AccessorID", &vote.author.accessor);
        fields.bool("Approves", vote.approves);
        fields.text("Comment", &vote.comment);
    });
}
