//! `/v1/namespace` and `/v1/namespaces`: Consul Enterprise's API for namespaces.

use std::sync::Arc;

use model::Name;
use model::api::json::Json;
use model::api::namespace::{namespace, settings};
use model::command::{NamespaceCommandV1, Rejection};
use model::namespace::check_name;
use model::row::NamespaceV1;
use model::rpc::{Body, Op};

use super::undo::with_write_index;
use crate::http::call::{Call, decode_failed, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Maximum size of a body in bytes. The description and the metadata are far smaller.
const BODY_BYTES_MAX: usize = 256 << 10;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/namespaces", list),
        Route::put("/v1/namespace", create).body_max(BODY_BYTES_MAX),
        Route::watch("/v1/namespace/", read),
        Route::put("/v1/namespace/", put).body_max(BODY_BYTES_MAX),
        Route::delete("/v1/namespace/", delete),
    ]
}

/// Returns the name in the path, in lower case.
fn named(call: &Call) -> Result<Name, ApiError> {
    let name = call.named("Missing namespace name")?.to_ascii_lowercase();
    check_name(&name).map_err(ApiError::BadRequest)?;
    Ok(name.into())
}

fn missing(name: &str) -> String {
    Rejection::missing_namespace(name).to_string()
}

fn one(row: &NamespaceV1) -> ApiResponse {
    ApiResponse::json(Json::build(|json| namespace(json, row)))
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let reply = call.ask(&call.options()?, Op::Namespaces { name: None }).await?;
    let rows: Vec<Arc<NamespaceV1>> = reply.body.try_into()?;
    let json = Json::build(|json| json.array(&rows, |json, row| namespace(json, row)));
    Ok(ApiResponse::json(json).meta(&reply.meta))
}

async fn read(call: Call) -> Result<ApiResponse, ApiError> {
    let (options, name) = (call.options()?, named(&call)?);
    let reply = call.ask(&options, Op::Namespaces { name: Some(Name::clone(&name)) }).await?;
    let rows: Vec<Arc<NamespaceV1>> = reply.body.try_into()?;
    let answer = match rows.first() {
        Some(row) => one(row),
        None => ApiResponse::not_found(missing(&name)),
    };
    Ok(answer.meta(&reply.meta))
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let settings = settings(&call.json()?).map_err(decode_failed)?;
    write(&call, NamespaceCommandV1::Create(settings)).await
}

async fn put(call: Call) -> Result<ApiResponse, ApiError> {
    let name = named(&call)?;
    let mut settings = settings(&call.json()?).map_err(decode_failed)?;
    if !settings.name.is_empty() && settings.name != name {
        let text = "Namespace name in URL and payload do not match";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    settings.name = name;
    write(&call, NamespaceCommandV1::Put(settings)).await
}

async fn delete(call: Call) -> Result<ApiResponse, ApiError> {
    write(&call, NamespaceCommandV1::Delete(named(&call)?)).await
}

async fn write(call: &Call, command: NamespaceCommandV1) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    command.check().map_err(ApiError::BadRequest)?;
    let name = Name::clone(command.name());
    let creates = matches!(command, NamespaceCommandV1::Create(_));
    let reply = call.send(&options, Op::NamespaceWrite(Box::new(command))).await?;
    match reply.body {
        // The list is empty if another client has deleted the namespace again.
        Body::Namespaces(rows) => {
            rows.first().map(|row| one(row)).ok_or_else(|| ApiError::NotFound(missing(&name)))
        }
        Body::Bool(true) => Ok(with_write_index(ApiResponse::bool(true), reply.meta.index)),
        Body::Bool(false) if creates => {
            Err(ApiError::BadRequest(format!("Namespace \"{name}\" already exists")))
        }
        Body::Bool(false) => Err(ApiError::NotFound(missing(&name))),
        _ => Err(unexpected_reply()),
    }
}
