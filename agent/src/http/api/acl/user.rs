//! Users: `/v1/acl/users` and `/v1/acl/user`.

use http::StatusCode;
use model::acl::{AclRead, AclWrite};
use model::api::acl::decode;
use model::rpc::{Body, Op};

use super::{body, delete, found, listing, only_object, with_confirmation, written};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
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
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    listing(&call, AclRead::Users).await
}

async fn read_one(call: Call) -> Result<ApiResponse, ApiError> {
    let name = call.named(NO_NAME)?;
    found(&call, AclRead::User { name }, MISSING).await
}

async fn create(call: Call) -> Result<ApiResponse, ApiError> {
    let user = body(&call, UNDECODED, decode::user)?;
    written(&call, AclWrite::UserCreate(user)).await
}

async fn update(call: Call) -> Result<ApiResponse, ApiError> {
    let (name, mut user) = (call.named(NO_NAME)?, body(&call, UNDECODED, decode::user)?);
    if !user.name.is_empty() && user.name.to_lowercase() != name.to_lowercase() {
        return Err(ApiError::BadRequest("User name in URL and payload do not match".to_owned()));
    }
    user.name = name;
    let ids = |text: &str| -> Option<Vec<_>> {
        text.split_terminator(',').map(|id| id.parse().ok()).collect()
    };
    if let Some(roles) = call.params.parsed("if-roles", "ids with commas between them", ids)? {
        let write = Op::AclWrite(Box::new(AclWrite::UserUpdateIf { input: user.clone(), roles }));
        let options = with_confirmation(&call, &call.write_options()?)?;
        return match call.send(&options, write).await?.body {
            Body::Acl(reply) => only_object(&reply),
            Body::Bool(false) => {
                let changed = ApiResponse::text("The user has changed: read it again");
                Ok(changed.status(StatusCode::CONFLICT))
            }
            _ => Err(unexpected_reply()),
        };
    }
    written(&call, AclWrite::UserUpdate(user)).await
}

async fn remove(call: Call) -> Result<ApiResponse, ApiError> {
    let what = AclWrite::UserDelete { name: call.named(NO_NAME)? };
    delete(&call, what, "Cannot find user to delete").await
}
