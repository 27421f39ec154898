//! `/v1/acl` and `/v1/internal/acl/authorize`: access control.
//!
//! | module | endpoints |
//! |---|---|
//! | `token` | tokens |
//! | `user`, `password` | users; logins with a password, and its change |
//! | `team` | the members of a team, and its deletion |
//! | `policy`, `role` | policies, roles |
//! | `auth_method`, `binding_rule` | auth methods and their binding rules |
//! | `login` | bootstrap, login, logout |
//! | `oidc` | logins at an OpenID Connect provider |
//! | `template` | templates for policies, which the agent answers itself |
//! | `authorize` | questions about permissions |
//! | `home` | says which namespace the token chooses |
//! | `preview` | says which tokens an edit would move to another namespace, and which mark a new account needs |
//! | `check` | reads the rules of a policy for editors |
//! | `explain` | says which rule of some policies decides about an access |
//!
//! The servers check permissions and values. The handlers check the form of a request. If an object
//! does not exist, they respond with Consul's status code, which depends on the kind of object.

mod auth_method;
mod authorize;
mod binding_rule;
mod check;
mod explain;
mod home;
mod login;
mod oidc;
mod password;
mod policy;
mod preview;
mod role;
mod team;
mod template;
mod token;
mod user;

use std::sync::Arc;

use model::acl::{AclRead, AclReply, AclWrite, MOVE_TOKENS, MOVES_CONFIRMED};
use model::api::acl::encode;
use model::api::input::{self, InputError};
use model::rpc::{Consistency, Meta, Op};
use model::{AclId, Name};
use serde_json::Value;

use super::in_any_namespace;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    let routes = [
        vec![Route::get("/v1/acl/replication", replication)],
        auth_method::routes(),
        authorize::routes(),
        binding_rule::routes(),
        check::routes(),
        explain::routes(),
        home::routes(),
        in_any_namespace(login::routes()),
        in_any_namespace(oidc::routes()),
        in_any_namespace(password::routes()),
        policy::routes(),
        preview::routes(),
        role::routes(),
        in_any_namespace(team::routes()),
        template::routes(),
        token::routes(),
        user::routes(),
    ];
    routes.into_iter().flatten().map(refused_without_acls).collect()
}

/// Makes a route answer 401 while ACLs are disabled.
fn refused_without_acls(mut route: Route) -> Route {
    let handler = Arc::clone(&route.handler);
    route.handler = Arc::new(move |call| match call.context.config.acl.enabled {
        true => handler(call),
        false => {
            let error = ApiError::Unauthorized("ACL support disabled".to_owned());
            Box::pin(std::future::ready(Err(error)))
        }
    });
    route
}

async fn replication(call: Call) -> Result<ApiResponse, ApiError> {
    listing(&call, AclRead::Replication).await
}

/// Responds with everything that a read returns.
async fn listing(call: &Call, what: AclRead) -> Result<ApiResponse, ApiError> {
    let (reply, meta) = read(call, what).await?;
    let json = match &reply {
        AclReply::Tokens(rows, names) => encode::tokens(rows, names),
        AclReply::Users(rows, names) => encode::users(rows, names),
        AclReply::Policies(rows) => encode::policies(rows),
        AclReply::Roles(rows, names) => encode::roles(rows, names),
        AclReply::AuthMethods(rows) => encode::auth_methods(rows),
        AclReply::BindingRules(rows) => encode::binding_rules(rows),
        AclReply::Replication(state) => encode::replication(state),
        _ => return Err(unexpected_reply()),
    };
    Ok(ApiResponse::json(json).meta(&meta))
}

/// Responds with the object that a read returns, or with 404 and the text `missing`. This response also
/// has the index with which a client can wait until the object is created.
async fn found(call: &Call, what: AclRead, missing: &'static str) -> Result<ApiResponse, ApiError> {
    let (reply, meta) = read(call, what).await?;
    let missing = || ApiResponse::not_found(missing);
    Ok(first_object(&reply)?.unwrap_or_else(missing).meta(&meta))
}

/// Sends a write to the servers, and responds with the written object.
async fn written(call: &Call, what: AclWrite) -> Result<ApiResponse, ApiError> {
    only_object(&write(call, &call.write_options()?, what).await?)
}

fn only_object(reply: &AclReply) -> Result<ApiResponse, ApiError> {
    first_object(reply)?.ok_or_else(unexpected_reply)
}

fn first_object(reply: &AclReply) -> Result<Option<ApiResponse>, ApiError> {
    let json = match reply {
        AclReply::Tokens(rows, names) => rows.first().map(|row| encode::token(row, names)),
        AclReply::Users(rows, names) => rows.first().map(|row| encode::user(row, names)),
        AclReply::Policies(rows) => rows.first().map(|row| encode::policy(row)),
        AclReply::Roles(rows, names) => rows.first().map(|row| encode::role(row, names)),
        AclReply::AuthMethods(rows) => rows.first().map(|row| encode::auth_method(row)),
        AclReply::BindingRules(rows) => rows.first().map(|row| encode::binding_rule(row)),
        _ => return Err(unexpected_reply()),
    };
    Ok(json.map(ApiResponse::json))
}

/// Sends a read to the servers, with the options of the request.
async fn read(call: &Call, read: AclRead) -> Result<(AclReply, Meta), ApiError> {
    let reply = call.ask_for(&call.options()?, Op::AclRead(read)).await?;
    Ok((reply.body, reply.meta))
}

/// Sends a write to the servers.
async fn write(call: &Call, options: &Options, write: AclWrite) -> Result<AclReply, ApiError> {
    call.send_for(&with_confirmation(call, options)?, Op::AclWrite(Box::new(write))).await
}

/// Returns the options for a write, which say whether the client lets it move tokens to another namespace.
fn with_confirmation(call: &Call, options: &Options) -> Result<Options, ApiError> {
    let is_confirmed = call.params.is_on(MOVE_TOKENS)?;
    let consistency = if is_confirmed { MOVES_CONFIRMED } else { Consistency::Default };
    Ok(Options { consistency, ..options.clone() })
}

/// Deletes an object. If there is none, returns the error 404 with the text `missing`.
async fn delete(call: &Call, write: AclWrite, missing: &str) -> Result<ApiResponse, ApiError> {
    match self::write(call, &call.write_options()?, write).await? {
        AclReply::Deleted(true) => Ok(ApiResponse::bool(true)),
        AclReply::Deleted(false) => Err(ApiError::NotFound(missing.to_owned())),
        _ => Err(unexpected_reply()),
    }
}

/// Parses the body with `parse`. The text of an error begins with `failed`.
fn body<T>(
    call: &Call,
    failed: &str,
    parse: impl FnOnce(&Value) -> Result<T, InputError>,
) -> Result<T, ApiError> {
    input::first_value(&call.bytes()?)
        .and_then(|body| parse(&body))
        .map_err(|error| ApiError::BadRequest(format!("{failed}: {error}")))
}

/// Like [`body`], for a body that may be empty.
fn optional_body<T>(
    call: &Call,
    failed: &str,
    parse: impl FnOnce(&Value) -> Result<T, InputError>,
) -> Result<T, ApiError> {
    if call.bytes()?.iter().all(u8::is_ascii_whitespace) {
        let parsed = parse(&Value::Null);
        return parsed.map_err(|error| ApiError::BadRequest(format!("{failed}: {error}")));
    }
    body(call, failed, parse)
}

/// Returns the id or name in the path. If the body names another object, returns the error 400 with
/// the text `mismatch`.
fn same_object(call: &Call, in_body: &Name, mismatch: &str) -> Result<Name, ApiError> {
    let in_path = call.rest_text();
    let is_same_id = in_body.parse::<AclId>().is_ok_and(|id| in_path.parse() == Ok(id));
    if in_body.is_empty() || **in_body == *in_path || is_same_id {
        return Ok(in_path.as_ref().into());
    }
    Err(ApiError::BadRequest(mismatch.to_owned()))
}
