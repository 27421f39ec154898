//! `/v1/config`: config entries. The servers check permissions and the values of an entry. The
//! handlers check only whether an entry can be decoded, because Consul answers 400 if it cannot.

use std::sync::Arc;

use model::api::input;
use model::config_entry::{
    self, ConfigEntry, ConfigEntryRead, ConfigEntryWrite, ConfigKind, KindError,
};
use model::row::{ConfigEntryV1, SecretV1};
use model::rpc::Op;
use model::text::duration::quote;
use model::text::filter::{Filter, SERVICE_DEFAULTS, ServiceDefaultsRecord};
use model::{LogIndex, Name};

use super::discovery;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::put("/v1/config", put),
        Route::watch("/v1/config/", get),
        Route::delete("/v1/config/", delete),
    ]
}

async fn put(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let failed = |error: String| ApiError::BadRequest(format!("Request decoding failed: {error}"));
    let payload = input::first_value(&call.bytes()?).map_err(|error| failed(error.to_string()))?;
    ConfigEntry::decode(&payload).map_err(|error| failed(error.to_string()))?;
    let json = SecretV1(payload.to_string().into());
    let write = ConfigEntryWrite::Put { json, cas: cas(&call)? };
    let written = call.send_for(&options, Op::ConfigEntryWrite(Box::new(write))).await?;
    Ok(ApiResponse::bool(written))
}

async fn get(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let (kind, name) = kind_and_name(&call);
    if !kind.is_empty() {
        ConfigKind::parse(&kind).map_err(|error| ApiError::Internal(error.to_string()))?;
    }
    if name.is_empty() {
        let filter = filter(&call, &kind)?;
        let read = match kind.is_empty() {
            true => ConfigEntryRead::All,
            false => ConfigEntryRead::Kind(kind),
        };
        let reply = call.ask(&options, Op::ConfigEntryRead(read)).await?;
        let answer = call
            .encoded(reply.body, |mut rows: Vec<Arc<ConfigEntryV1>>| {
                if let Some(filter) = filter {
                    rows.retain(|row| filter.matches(&ServiceDefaultsRecord::new(row)));
                }
                Ok(ApiResponse::json(config_entry::write_all(&rows)))
            })
            .await?;
        return Ok(answer.meta(&reply.meta));
    }
    let read = ConfigEntryRead::One { kind: Name::clone(&kind), name: Name::clone(&name) };
    let reply = call.ask(&options, Op::ConfigEntryRead(read)).await?;
    let answer = call
        .encoded(reply.body, |rows: Vec<Arc<ConfigEntryV1>>| {
            Ok(match rows.first() {
                Some(row) => ApiResponse::json(config_entry::write_one(row)),
                None => {
                    let (kind, name) = (quote(&kind), quote(&name));
                    ApiResponse::not_found(format!("Config entry not found for {kind} / {name}"))
                }
            })
        })
        .await?;
    Ok(answer.meta(&reply.meta))
}

async fn delete(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let (kind, name) = kind_and_name(&call);
    if kind.is_empty() || name.is_empty() {
        let text = "Must provide both a kind and name to delete";
        return Err(ApiError::NotFound(text.to_owned()));
    }
    let invalid = |error: KindError| ApiError::BadRequest(error.to_string());
    ConfigKind::parse(&kind).map_err(invalid)?;
    let cas = cas(&call)?;
    let write = ConfigEntryWrite::Delete { kind, name, cas };
    let deleted = call.send_for(&options, Op::ConfigEntryWrite(Box::new(write))).await?;
    Ok(if cas.is_some() { ApiResponse::bool(deleted) } else { ApiResponse::json("{}") })
}

/// Returns the kind and the name in the path. Both can be empty. The name can contain slashes.
fn kind_and_name(call: &Call) -> (Name, Name) {
    let path = call.rest_text();
    let (kind, name) = path.split_once('/').unwrap_or((&path, ""));
    (kind.into(), name.into())
}

/// Parses `cas`. As in Consul, an empty value counts as absent.
fn cas(call: &Call) -> Result<Option<LogIndex>, ApiError> {
    match &*call.params.text("cas") {
        "" => Ok(None),
        _ => Ok(call.params.consul_number("cas")?.map(LogIndex)),
    }
}

/// Compiles the expression of `filter=`. Only lists of the kind `service-defaults` can be filtered.
fn filter(call: &Call, kind: &str) -> Result<Option<Filter>, ApiError> {
    if kind != ConfigKind::ServiceDefaults.word() && !call.params.text("filter").is_empty() {
        let text = format!("filtering not supported for config entry kind={kind}");
        return Err(ApiError::Internal(text));
    }
    discovery::filter(call, &SERVICE_DEFAULTS)
}
