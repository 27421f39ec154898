//! `/v1/session`: sessions, which hold locks on keys.

use std::sync::Arc;

use model::api::json::Json;
use model::row::{SERF_HEALTH, SessionV1};
use model::rpc::{ErrorCause, FailureKind, NewSession, Op, Reply, RpcError};
use model::text::duration::GoDuration;
use model::{SessionId, api};

use crate::http::call::{Call, decode_failed};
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

async fn create(mut call: Call) -> Result<ApiResponse, ApiError> {
    call.use_namespace_of_body()?;
    let options = call.write_options()?;
    let body = if call.bytes()?.is_empty() { None } else { Some(call.json()?) };
    let mut session = api::kv::new_session(body.as_ref(), &call.context.config.node_name)
        .map_err(decode_failed)?;
    if session.node.is_empty() {
        return Err(ApiError::Internal("Must provide Node".into()));
    }
    if !options.dc.is_empty() && *session.node == *call.context.config.node_name {
        leave_to_ttl(&mut session);
    }

    let wants_mark = call.params.is_on("marked")?;
    if wants_mark {
        match call.send_for(&options, Op::MarkedSessionCreate(session.clone())).await {
            Err(ApiError::Rpc(error)) if may_lack_marks(&error) => {}
            id => return Ok(created(id?, Some(true))),
        }
    }
    let id = call.send_for(&options, Op::SessionCreate(session)).await?;
    Ok(created(id, wants_mark.then_some(false)))
}

/// Returns whether a server may be too old to mark sessions. Locks must work during an upgrade, and the
/// response tells the client that its session has no mark.
fn may_lack_marks(error: &RpcError) -> bool {
    error.kind() == FailureKind::Protocol || error.classify() == ErrorCause::UpgradeNeeded
}

/// `is_marked` is `None` if the client has not asked for a mark, so that it gets Consul's response.
fn created(id: SessionId, is_marked: Option<bool>) -> ApiResponse {
    ApiResponse::json(Json::build_object(|fields| {
        fields.name("ID").plain(id);
        if let Some(is_marked) = is_marked {
            fields.bool("Marked", is_marked);
        }
    }))
}

/// Removes the default check from a session with a TTL. Another datacenter does not know the health of
/// our node, and its own node of that name would be another machine.
fn leave_to_ttl(session: &mut NewSession) {
    if GoDuration::parse(&session.ttl).is_ok_and(|ttl| ttl.0 > 0)
        && let Some(checks) = &mut session.node_checks
    {
        checks.retain(|check| **check != *SERF_HEALTH);
    }
}

async fn destroy(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let id = call.named(MISSING)?;
    call.send(&options, Op::SessionDestroy { id }).await?;
    Ok(ApiResponse::bool(true))
}

async fn renew(call: Call) -> Result<ApiResponse, ApiError> {
    // Consul also parses the parameters of a read here, and rejects invalid ones.
    let options = call.options()?;
    let id = call.named(MISSING)?;
    let rows: Vec<Arc<SessionV1>> =
        call.send_for(&options, Op::SessionRenew { id: id.clone() }).await?;
    if rows.is_empty() {
        return Err(ApiError::NotFound(format!("Session id '{id}' not found")));
    }
    Ok(ApiResponse::json(api::kv::sessions(&rows)))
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
        .encoded(reply.body, |rows: Vec<Arc<SessionV1>>| {
            Ok(ApiResponse::json(api::kv::sessions(&rows)))
        })
        .await?;
    Ok(answer.meta(&reply.meta))
}
