//! Reads the paths and parameters of requests, and sends operations to the servers.

use model::Name;
use model::appconfig::{AppRead, AppRejectionV1, check_short_name, check_tag_name};
use model::row::{AppFileIdV1, AppFormatV1};
use model::rpc::{Body, Meta, RpcError};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::params::invalid;

/// Returns the rest of the path. Replacing bytes that are not UTF-8 would name another file.
pub(super) fn path(call: &Call) -> Result<&str, ApiError> {
    std::str::from_utf8(&call.rest).map_err(|_| bad("the path is not UTF-8"))
}

/// Returns the file that the path and `?variant` name.
pub(super) fn file(call: &Call) -> Result<AppFileIdV1, ApiError> {
    AppFileIdV1::parse(path(call)?, &call.params.text("variant")).map_err(ApiError::BadRequest)
}

/// Returns the app that the path names. It may end with a slash.
pub(super) fn app(call: &Call) -> Result<Name, ApiError> {
    let path = path(call)?;
    short_name("app", path.strip_suffix('/').unwrap_or(path))
}

/// Like [`app`], but also accepts the name that stands for all apps.
pub(super) fn app_or_all(call: &Call) -> Result<Name, ApiError> {
    match path(call)? {
        all @ model::appconfig::ALL_APPS => Ok(all.into()),
        _ => app(call),
    }
}

/// Returns the app and the tag that the path names.
pub(super) fn tag(call: &Call) -> Result<(Name, Name), ApiError> {
    let (app, tag) = path(call)?.split_once('/').ok_or_else(|| bad("write the tag as APP/TAG"))?;
    Ok((short_name("app", app)?, tag_name(tag)?))
}

/// Returns `?variant`, if the request has it. It may be empty.
pub(super) fn variant(call: &Call) -> Result<Option<Name>, ApiError> {
    let checked =
        |text: Name| if text.is_empty() { Ok(text) } else { short_name("variant", &text) };
    text(call, "variant").map(checked).transpose()
}

pub(super) fn tag_name(name: &str) -> Result<Name, ApiError> {
    check_tag_name(name).map_err(ApiError::BadRequest)?;
    Ok(name.into())
}

pub(super) fn short_name(what: &str, name: &str) -> Result<Name, ApiError> {
    check_short_name(what, name).map_err(ApiError::BadRequest)?;
    Ok(name.into())
}

/// Returns a parameter, if the request has it.
pub(super) fn text(call: &Call, param: &str) -> Option<Name> {
    call.params.bytes(param).map(|bytes| Name::from(&*String::from_utf8_lossy(bytes)))
}

/// Parses the name of a format. An empty name is the same as none.
pub(super) fn format(name: &str) -> Result<Option<AppFormatV1>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    let wrong = || invalid("format", name, "text, properties, yaml, json, toml or xml");
    AppFormatV1::parse(name).map(Some).ok_or_else(wrong)
}

pub(super) fn bad(text: &str) -> ApiError {
    ApiError::BadRequest(text.to_owned())
}

pub(super) fn missing(param: &str) -> ApiError {
    ApiError::BadRequest(format!("the parameter {param} is missing"))
}

/// Returns the error for a reason that the servers also give.
pub(super) fn rejected(reason: AppRejectionV1) -> ApiError {
    ApiError::Rpc(RpcError::from(reason))
}

/// Sends a read with the options of the request.
pub(super) async fn read<T: TryFrom<Body>>(
    call: &Call,
    read: AppRead,
) -> Result<(T, Meta), ApiError> {
    let options = call.options()?;
    let reply = call.ask_for(&options, read.into()).await?;
    Ok((reply.body, reply.meta))
}
