//! `/v1/status`: addresses of the leader and of the Raft peers. It works without a leader, because
//! health probes and starting clients use it.

use model::Name;
use model::api::json::Json;
use model::rpc::{Body, Consistency, Op};

use crate::http::call::{Call, unexpected_reply};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/status/leader", leader).needs(RoutePermission::Open),
        Route::get("/v1/status/peers", peers).needs(RoutePermission::Open),
    ]
}

async fn leader(call: Call) -> Result<ApiResponse, ApiError> {
    let mut options = stale_options(&call)?;
    if options.dc.is_empty() {
        options.hold = options.hold.min(call.deadline(&options).for_leader(call.arrived));
    }
    let asking = call.ask_servers(&options, Op::StatusLeader);
    let mut json = Json::default();
    match call.context.view.contact().unless_unreachable(asking).await.map(|reply| reply.body) {
        Ok(Body::Address(address)) => json.text(&address),
        Ok(_) => return Err(unexpected_reply()),
        // Health pages of applications ask this. An error would take them all out of use.
        Err(error) if options.dc.is_empty() && error.kind().is_unanswered() => json.text(""),
        Err(error) => return Err(error.into()),
    };
    Ok(ApiResponse::json(json.into_bytes()))
}

async fn peers(call: Call) -> Result<ApiResponse, ApiError> {
    let names: Vec<Name> = call.ask_for(&stale_options(&call)?, Op::StatusPeers).await?.body;
    let json = Json::build(|json| if names.is_empty() { json.null() } else { json.texts(&names) });
    Ok(ApiResponse::json(json))
}

fn stale_options(call: &Call) -> Result<Options, ApiError> {
    Ok(Options { consistency: Consistency::Stale, ..call.write_options()? })
}
