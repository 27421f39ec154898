//! `/v1/operator/primary`: the primary datacenter, its promotion, and what replication holds back. Consul has no
//! such endpoints.

use std::time::Duration;

use model::DEFAULT_NAMESPACE;
use model::primary::{
    DatacenterStatus, DifferenceList, PrimaryOp, PrimaryOverview, PrimaryReply, PromotionKind,
    PromotionReport,
};
use serde_json::{Value, json};

use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Time for a change, which waits for other datacenters and for two rounds of replication.
const CHANGE_HOLD: Duration = Duration::from_secs(45);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/operator/primary", overview),
        Route::put("/v1/operator/primary/promote", promote),
        Route::put("/v1/operator/primary/follow", follow),
    ]
}

async fn overview(call: Call) -> Result<ApiResponse, ApiError> {
    // Only the leader answers, so there is no read mode.
    let options = Options { namespace: DEFAULT_NAMESPACE.into(), ..call.write_options()? };
    let reply = call.send(&options, PrimaryOp::Overview.into()).await?;
    let PrimaryOverview { own, others, differences } = reply.body.try_into()?;

    let others = others.iter().map(|(name, answer)| match answer {
        Ok(status) => status_json(status),
        Err(error) => json!({"Name": name, "Error": error}),
    });
    let answer = json!({
        "Datacenter": own.name,
        "Primary": own.primary,
        "Promotions": promotions(&own),
        "Datacenters": std::iter::once(status_json(&own)).chain(others).collect::<Value>(),
        "HeldBack": differences.count,
        "Differences": differences_json(&differences),
    });
    Ok(ApiResponse::json(answer.to_string()))
}

async fn change(call: &Call, op: PrimaryOp) -> Result<PrimaryReply, ApiError> {
    let namespace = DEFAULT_NAMESPACE.into();
    let options = Options { namespace, hold: CHANGE_HOLD, ..call.write_options()? };
    Ok(call.send(&options, op.into()).await?.body.try_into()?)
}

async fn promote(call: Call) -> Result<ApiResponse, ApiError> {
    let is_forced = call.params.is_on("force")?;
    let is_dry_run = call.params.is_on("dry-run")?;
    let op = PrimaryOp::Promote { is_forced, is_dry_run };
    let PrimaryReply::Promotion(report) = change(&call, op).await? else {
        return Err(unexpected_reply());
    };

    let PromotionReport { kind, differences, .. } = &report;
    let answer = json!({
        "Kind": match kind {
            PromotionKind::Unneeded => "unneeded",
            PromotionKind::Handover => "handover",
            PromotionKind::Forced => "forced",
        },
        "Datacenter": report.datacenter,
        "Previous": report.previous,
        "Cause": report.cause,
        "CopiesAgeSeconds": report.copies_age_ms.map(|age_ms| age_ms / 1_000),
        "Newer": report.newer,
        "Silent": report.silent,
        "AuthMethods": report.auth_methods,
        "HeldBack": differences.count,
        "Differences": differences_json(differences),
    });
    Ok(ApiResponse::json(answer.to_string()))
}

async fn follow(call: Call) -> Result<ApiResponse, ApiError> {
    let op = PrimaryOp::Follow { is_dry_run: call.params.is_on("dry-run")? };
    let PrimaryReply::Followed(before, after) = change(&call, op).await? else {
        return Err(unexpected_reply());
    };

    let answer = json!({
        "HeldBack": before.count,
        "Differences": differences_json(&before),
        "Remaining": after.count,
    });
    Ok(ApiResponse::json(answer.to_string()))
}

fn promotions(status: &DatacenterStatus) -> u64 {
    status.choice.as_ref().map_or(0, |choice| choice.number)
}

fn status_json(status: &DatacenterStatus) -> Value {
    json!({
        "Name": status.name,
        "Error": "",
        "Primary": status.primary,
        "Configured": status.configured,
        "Promotions": promotions(status),
        "HandingOverTo": status.handover.as_ref().map_or("", |next| &next.datacenter),
        "HasTokens": status.has_tokens,
        "NeedsToken": status.needs_token,
        "CopiesAgeSeconds": status.copies_age_ms.map(|age_ms| age_ms / 1_000),
        "HeldBack": status.held,
    })
}

fn differences_json(differences: &DifferenceList) -> Value {
    let listed = differences.listed.iter().map(|difference| {
        json!({
            "Kind": difference.kind,
            "ID": difference.id.map(|id| id.to_string()).unwrap_or_default(),
            "Name": difference.name,
            "Reason": difference.reason.word(),
        })
    });
    listed.collect()
}
