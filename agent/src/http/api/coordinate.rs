//! `/v1/coordinate`: network coordinates of nodes, from which round-trip times can be estimated.

use std::sync::Arc;

use model::api::{self, coordinate::CoordinateUpdateError};
use model::row::NodeCoordinateV1;
use model::rpc::{Consistency, CoordinateMap, CoordinateUpdate, Op};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/coordinate/datacenters", datacenters).in_any_namespace(),
        Route::watch("/v1/coordinate/nodes", nodes),
        Route::watch("/v1/coordinate/node/", of_node),
        Route::put("/v1/coordinate/update", update),
    ]
}

impl From<CoordinateUpdateError> for ApiError {
    fn from(error: CoordinateUpdateError) -> Self {
        match error {
            CoordinateUpdateError::Decode(_) => ApiError::BadRequest(error.to_string()),
            CoordinateUpdateError::Dimensions => ApiError::Internal(error.to_string()),
        }
    }
}

/// Returns an error if coordinates are disabled. Consul checks this before anything else in the
/// request.
fn enabled(call: &Call) -> Result<(), ApiError> {
    match call.context.config.disable_coordinates {
        true => Err(ApiError::Unauthorized("Coordinate support disabled".into())),
        false => Ok(()),
    }
}

/// Lists the servers' coordinates by datacenter. Works without a leader and returns no index. As in
/// Consul, `dc` has no effect.
async fn datacenters(call: Call) -> Result<ApiResponse, ApiError> {
    enabled(&call)?;
    let mut options = call.own_options()?;
    options.consistency = Consistency::Stale;
    let maps: Vec<CoordinateMap> = call.ask_for(&options, Op::CoordinateMaps).await?.body;
    Ok(ApiResponse::json(api::coordinate::maps(&maps)))
}

async fn nodes(call: Call) -> Result<ApiResponse, ApiError> {
    enabled(&call)?;
    list(&call, Op::Coordinates).await
}

async fn of_node(call: Call) -> Result<ApiResponse, ApiError> {
    enabled(&call)?;
    // An empty name needs no error of its own. No node has an empty name, so the answer is 404.
    let node = call.rest_text().as_ref().into();
    list(&call, Op::CoordinatesOfNode { node }).await
}

async fn list(call: &Call, op: Op) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let one = matches!(op, Op::CoordinatesOfNode { .. });
    let reply = call.ask(&options, op).await?;
    let segment = call.params.has("segment").then(|| call.params.text("segment"));
    let answer = call
        .encoded(reply.body, |mut rows: Vec<Arc<NodeCoordinateV1>>| {
            if let Some(segment) = segment {
                rows.retain(|row| *row.segment == *segment);
            }
            if one && rows.is_empty() {
                return Ok(ApiResponse::missing());
            }
            Ok(ApiResponse::json(api::coordinate::nodes(&rows)))
        })
        .await?;
    Ok(answer.meta(&reply.meta))
}

async fn update(call: Call) -> Result<ApiResponse, ApiError> {
    enabled(&call)?;
    let options = call.write_options()?;
    let row = api::coordinate::update(&call.json()?)?;
    // The update also succeeds if the node does not exist.
    call.send(&options, Op::CoordinateUpdate(Box::new(CoordinateUpdate { row, soon: true })))
        .await?;
    Ok(ApiResponse::empty())
}
