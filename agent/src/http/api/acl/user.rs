//! Users: `/v1/acl/users`, `/v1/acl/user` and `/v1/acl/login/password`.

use model::acl::{AclRead, AclWrite};
use model::api::acl::decode;
use model::rpc::{Body, Consistency, Op};

use super::login::without_token;
use super::{body, delete, found, listing, only_object, written};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const MISSING: &str = "Requested user does not exist";
const NO_NAME: &str = "Missing user name";
const UNDECODED: &str = "User decoding failed";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::watch("/v1/acl/users", list),
        Route::put("/v1/acl/user", create),
        Route::watch("/v1/acl/user/", read_one),
        Route::put("/v1/acl/user/", update),
        Route::delete("/v1/acl/user/", remove),
        Route::post("/v1/acl/login/password", log_in).in_any_namespace(),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    listing(&call, AclRead::Users).await.map_err(needs_upgrade)
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let name = call.named(NO_NAME)?;
    found(&call, AclRead::User { name }, MISSING).await.map_err(needs_upgrade)
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let user = body(&call, UNDECODED, decode::user)?;
    written(&call, AclWrite::UserCreate(user)).await.map_err(needs_upgrade)
}

async fn update(call: Call) -> Result<ApiResponse, ApiError> {
    let (name, mut user) = (call.named(NO_NAME)?, body(&call, UNDECODED, decode::user)?);
    if !user.name.is_empty() && user.name.to_lowercase() != name.to_lowercase() {
        return Err(ApiError::BadRequest("User name in URL and payload do not match".to_owned()));
    }
    user.name = name;
    written(&call, AclWrite::UserUpdate(user)).await.map_err(needs_upgrade)
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let what = AclWrite::UserDelete { name: call.named(NO_NAME)? };
    delete(&call, what, "Cannot find user to delete").await.map_err(needs_upgrade)
}

async fn log_in(call: Call) -> Result<ApiResponse, ApiError> {
    let login = Box::new(body(&call, "Failed to decode request body", decode::password_login)?);
    // Any server can check a password, also without a leader.
    let options = Options { consistency: Consistency::Stale, ..without_token(&call)? };
    let op = Op::AclRead(AclRead::Login { login, accepts_secret: false });
    let reply = call.write(&options, op).await.map_err(|error| match needs_upgrade(error) {
        ApiError::Rpc(error) => ApiError::Rpc(error.for_login()),
        other => other,
    });
    let Body::Acl(reply) = reply?.body else { return Err(unexpected_reply()) };
    only_object(&reply)
}

fn needs_upgrade(error: ApiError) -> ApiError {
    error.or_needs_upgrade("users")
}
