//! `/v1/snapshot`: saves the whole state as an archive, and restores it.

use std::time::Duration;

use futures_util::stream;
use model::rpc::{Consistency, Op, Request};

use super::undo::with_write_index;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/snapshot", save), Route::upload("/v1/snapshot", restore)]
}

fn request(call: &Call, op: Op) -> Result<Request, ApiError> {
    let mut options = call.write_options()?;
    if call.params.has("stale") {
        options.consistency = Consistency::Stale;
    }
    Ok(call.request(&options, op, Duration::ZERO))
}

async fn save(call: Call) -> Result<ApiResponse, ApiError> {
    let request = request(&call, Op::SnapshotSave)?;
    let (reply, archive) = call.context.backend.stream(request, Box::pin(stream::empty())).await?;
    Ok(ApiResponse::stream(archive, "application/x-gzip").meta(&reply.meta))
}

async fn restore(call: Call) -> Result<ApiResponse, ApiError> {
    let request = request(&call, Op::SnapshotRestore)?;
    // `stream` returns a reply and a stream of data. For a restore, the stream is empty.
    let (reply, _rest) = call.context.backend.stream(request, call.upload()).await?;
    Ok(with_write_index(ApiResponse::empty(), reply.meta.index))
}
