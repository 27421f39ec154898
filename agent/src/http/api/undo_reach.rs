//! `/v1/undo-room` and `/v1/undo-gaps`: what undo could not keep, and what it has dropped.

use bytes::Bytes;
use model::api::undo as encode;
use model::rpc::Reply;
use model::undo::{KeyGaps, UndoOp, UndoRoom};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/undo-room", room).namespaced(),
        Route::get("/v1/undo-gaps", gaps).in_any_namespace(),
    ]
}

async fn room(call: Call) -> Result<ApiResponse, ApiError> {
    let op = UndoOp::Room(call.params.bytes("prefix").map(Bytes::copy_from_slice));
    let reply: Reply<UndoRoom> = call.ask_for(&call.write_options()?, op.into()).await?;
    Ok(ApiResponse::json(encode::room(reply.body)))
}

async fn gaps(call: Call) -> Result<ApiResponse, ApiError> {
    let reply: Reply<KeyGaps> = call.ask_for(&call.write_options()?, UndoOp::Gaps.into()).await?;
    Ok(ApiResponse::json(encode::gaps(&reply.body)))
}
