//! `/v1/internal/nacos/instances`, with which `muster migrate` copies the persistent instances of a
//! Nacos server. The bodies are released types of the RPC protocol as JSON, so they never change.

use model::instance::{InstanceChangeV1, InstanceRead, InstanceReply};
use model::row::ClientKindV1;

use super::clients::write_for_nacos;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/internal/nacos/instances/", read),
        Route::put("/v1/internal/nacos/instances", write),
    ]
}

async fn read(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, service) = (call.options()?, call.named("Missing service name")?);
    let reply = call.ask(&options, InstanceRead::Service(service).into()).await?;
    let mut found = InstanceReply::try_from(reply.body)?;
    found
        .instances
        .retain(|it| it.details.as_ref().is_some_and(|it| it.kind == ClientKindV1::Nacos));
    let json = serde_json::to_vec(&found).map_err(|_| unexpected_reply())?;
    Ok(ApiResponse::json(json).meta(&reply.meta))
}

async fn write(call: Call) -> Result<ApiResponse, ApiError> {
    let change = serde_json::from_slice(&call.bytes()?).ok().filter(is_persistent);
    let change = change.ok_or_else(|| {
        ApiError::BadRequest("The body is no change of persistent instances".into())
    })?;
    write_for_nacos(&call, change).await
}

fn is_persistent(change: &InstanceChangeV1) -> bool {
    match change {
        InstanceChangeV1::Register(registration) => registration.lease.is_none(),
        InstanceChangeV1::Deregister(_) | InstanceChangeV1::PutSettings(_) => true,
        _ => false,
    }
}
