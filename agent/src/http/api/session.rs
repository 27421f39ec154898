//! `/v1/session`: sessions, which hold locks on keys.

use model::api;
use model::api::json::Json;
use model::rpc::{Body, Op, Reply};

use crate::http::call::{Call, decode_failed, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::put("/v1/session/create", create),
        Route::put("/v1/session/destroy/", destroy),
        Route::put("/v1/session/renew/", renew),
        Route::watch("/v1/session/info/", info),
        Route::watch("/v1/session/node/", of_node),
        Route::watch("/v1/session/list", list),
    ]
}

const MISSING: &str = "Missing session";

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let body = if call.bytes()?.is_empty() { None } else { Some(call.json()?) };
    let session = api::kv::new_session(body.as_ref(), &call.context.config.node_name)
        .map_err(decode_failed)?;
    if session.node.is_empty() {
        return Err(ApiError::Internal("Must provide Node".into()));
    }
    let Body::Session(id) = call.write(&options, Op::SessionCreate(session)).await?.body else {
        return Err(unexpected_reply());
    };
    Ok(ApiResponse::json(Json::build_object(|fields| fields.name("ID").plain(id))))
}

async fn destroy(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let id = call.named(MISSING)?;
    call.write(&options, Op::SessionDestroy { id }).await?;
    Ok(ApiResponse::bool(true))
}

async fn renew(call: Call) -> Result<ApiResponse, ApiError> {
    // Consul also parses the parameters of a read here, and rejects invalid ones.
    let options = call.options()?;
    let id = call.named(MISSING)?;
    let reply = call.write(&options, Op::SessionRenew { id: id.clone() }).await?;
    match reply.body {
        Body::Sessions(rows) if rows.is_empty() => {
            Err(ApiError::NotFound(format!("Session id '{id}' not found")))
        }
        Body::Sessions(rows) => Ok(ApiResponse::json(api::kv::sessions(&rows))),
        _ => Err(unexpected_reply()),
    }
}

async fn info(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let id = call.named(MISSING)?;
    sessions(&call, call.ask(&options, Op::SessionGet { id }).await?).await
}

async fn of_node(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let node = call.named("Missing node name")?;
    sessions(&call, call.ask(&options, Op::SessionsOfNode { node }).await?).await
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    sessions(&call, call.ask(&options, Op::SessionList).await?).await
}

async fn sessions(call: &Call, reply: Reply) -> Result<ApiResponse, ApiError> {
    let answer = call
        .encoded(reply.body, |body| match body {
            Body::Sessions(rows) => Ok(ApiResponse::json(api::kv::sessions(&rows))),
            _ => Err(unexpected_reply()),
        })
        .await?;
    Ok(answer.meta(&reply.meta))
}
