//! `/v1/undo`, `/v1/kv-history` and the scheduled snapshots: takes back changes, see [`model::undo`].

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::header::{self, HeaderName, HeaderValue};
use model::api::undo as encode;
use model::backend::ByteStream;
use model::command::Rejection;
use model::namespace::check_name;
use model::rpc::{Reply, RpcError};
use model::text::date::parse_rfc3339;
use model::undo::{
    ErasedKeysV1, KeyVersions, PastPointV1, RollbackV1, SnapshotList, SnapshotPart, UndoAction,
    UndoOp, UndoOverview, UndoReportV1,
};
use model::{LogIndex, Name};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::params::parse_u64;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Number of versions of a key in a response, unless the request names another.
const VERSIONS_DEFAULT: u64 = 100;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/undo", list).in_any_namespace(),
        Route::delete("/v1/undo", erase).in_any_namespace(),
        Route::put("/v1/undo/", take_back).in_any_namespace(),
        Route::get("/v1/kv-history/", versions).namespaced(),
        Route::put("/v1/kv-history/", roll_back).namespaced(),
        Route::delete("/v1/kv-history/", erase_keys).namespaced(),
        Route::get("/v1/snapshot/scheduled", snapshots).in_any_namespace(),
        Route::put("/v1/snapshot/scheduled/", restore_scheduled).in_any_namespace(),
        Route::upload("/v1/snapshot/part", restore_part).in_any_namespace(),
    ]
}

/// Adds the index of a write to its response, with which the write can be taken back.
pub(super) fn with_write_index(response: ApiResponse, index: LogIndex) -> ApiResponse {
    response.header(HeaderName::from_static("x-muster-write-index"), HeaderValue::from(index.0))
}

fn key(call: &Call) -> Result<Bytes, ApiError> {
    let missing = || ApiError::BadRequest("Missing key name".into());
    Some(call.rest.clone()).filter(|key| !key.is_empty()).ok_or_else(missing)
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let op = UndoOp::List(call.params.number("of")?.map(LogIndex));
    let reply: Reply<UndoOverview> = call.ask_for(&call.write_options()?, op.into()).await?;
    Ok(ApiResponse::json(encode::overview(&reply.body)))
}

async fn versions(call: Call) -> Result<ApiResponse, ApiError> {
    let limit =
        call.params.number("limit")?.unwrap_or(VERSIONS_DEFAULT).try_into().unwrap_or(u32::MAX);
    let op = UndoOp::Versions {
        key: key(&call)?,
        up_to: call.params.number("up-to")?.map(LogIndex),
        limit,
    };

    let reply: Reply<KeyVersions> = call.ask_for(&call.write_options()?, op.into()).await?;
    let response = ApiResponse::json(encode::versions(&reply.body));
    Ok(response.header(header::CACHE_CONTROL, HeaderValue::from_static("no-store")))
}

async fn snapshots(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let reply: Reply<SnapshotList> = call.ask_for(&options, UndoOp::Snapshots.into()).await?;
    Ok(ApiResponse::json(encode::snapshots(&reply.body)))
}

async fn erase(call: Call) -> Result<ApiResponse, ApiError> {
    run(&call, UndoAction::Erase, Box::pin(stream::empty())).await
}

async fn erase_keys(call: Call) -> Result<ApiResponse, ApiError> {
    let is_prefix = call.params.is_on("recurse")?;
    let key = if is_prefix { call.rest.clone() } else { key(&call)? };
    let action = UndoAction::EraseKeys(ErasedKeysV1 { key, is_prefix });
    run(&call, action, Box::pin(stream::empty())).await
}

async fn take_back(call: Call) -> Result<ApiResponse, ApiError> {
    let invalid = || ApiError::BadRequest("The path must end with an index".into());
    let index = parse_u64(&call.rest_text()).ok_or_else(invalid)?;
    run(&call, UndoAction::TakeBack(LogIndex(index)), Box::pin(stream::empty())).await
}

async fn roll_back(call: Call) -> Result<ApiResponse, ApiError> {
    let time_ms = || u64::try_from(parse_rfc3339(&call.params.text("at"))?).ok();
    let to = match (call.params.number("to")?, call.params.has("at")) {
        (Some(index), false) => Some(PastPointV1::Index(LogIndex(index))),
        (None, true) => time_ms().map(PastPointV1::Time),
        _ => None,
    };
    let to = to.ok_or_else(|| {
        ApiError::BadRequest(
            "Give either to, an index, or at, a time in the format of RFC 3339".into(),
        )
    })?;

    let is_prefix = call.params.is_on("recurse")?;
    let cas = call.params.number("cas")?.map(LogIndex);
    if is_prefix && cas.is_some() {
        return Err(ApiError::BadRequest("Conflicting flags: cas and recurse".into()));
    }
    let key = if is_prefix { call.rest.clone() } else { key(&call)? };
    let action = UndoAction::RollBack(RollbackV1 { key, is_prefix, to, cas });
    run(&call, action, Box::pin(stream::empty())).await
}

/// Parses which part of a snapshot a request wants. `None` stands for all of it.
fn part(call: &Call) -> Result<Option<SnapshotPart>, ApiError> {
    let prefix = call.params.bytes("prefix").map(Bytes::copy_from_slice);
    let overwrites = call.params.is_on("overwrite")?;
    if !call.params.has("part-of") {
        return match prefix.is_some() || overwrites {
            true => Err(missing_namespace()),
            false => Ok(None),
        };
    }

    let namespace: Name = call.params.text("part-of").to_ascii_lowercase().into();
    check_name(&namespace).map_err(ApiError::BadRequest)?;
    Ok(Some(SnapshotPart { namespace, prefix, overwrites }))
}

fn missing_namespace() -> ApiError {
    ApiError::BadRequest("Missing part-of, the namespace to take from the snapshot".into())
}

async fn restore_scheduled(call: Call) -> Result<ApiResponse, ApiError> {
    // Elsewhere, this parameter chooses a namespace. To ignore it would replace all of them.
    if call.params.has("ns") && !call.params.has("part-of") {
        return Err(missing_namespace());
    }

    let scheduled = Some(call.named("Missing name of the snapshot")?);
    let action = UndoAction::Restore { scheduled, part: part(&call)? };
    run(&call, action, Box::pin(stream::empty())).await
}

async fn restore_part(call: Call) -> Result<ApiResponse, ApiError> {
    let part = Some(part(&call)?.ok_or_else(missing_namespace)?);
    run(&call, UndoAction::Restore { scheduled: None, part }, call.upload()).await
}

async fn run(call: &Call, action: UndoAction, body: ByteStream) -> Result<ApiResponse, ApiError> {
    let is_preview = call.params.is_on("dry-run")?;
    let erases_keys = matches!(action, UndoAction::EraseKeys(_));
    let op = UndoOp::Run { action, is_preview };
    let request = call.request(&call.write_options()?, op.into(), Duration::ZERO);

    let (reply, _) =
        call.context.backend.stream(request, body).await.map_err(|error| match error {
            // Consul's routes answer these with 500, which would make clients try again.
            RpcError::Rejected(Rejection::Other(text)) => ApiError::BadRequest(text),
            RpcError::Protocol(cause) if erases_keys => ApiError::BadRequest(format!(
                "A server does not understand the erasure of single keys ({cause}); upgrade all \
                 servers first"
            )),
            other => other.into(),
        })?;
    let reply: Reply<UndoReportV1> = reply.typed()?;
    let index = (!is_preview).then_some(reply.meta.index);
    Ok(ApiResponse::json(encode::report(index, &reply.body)))
}
