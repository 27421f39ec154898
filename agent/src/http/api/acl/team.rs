//! The members of a namespace's team: `/v1/acl/members`.

use model::Name;
use model::acl::{AclRead, AclReply, AclWrite, TeamRole};
use model::api::input::ObjectReader;
use model::api::json::Json;
use model::namespace::check_name;

use super::{body, read, write};
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/acl/members/", list),
        Route::put("/v1/acl/members/", grant),
        Route::delete("/v1/acl/members/", revoke),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let what = AclRead::Members { namespace: namespace(&call)? };
    let (reply, meta) = read(&call, what).await?;
    Ok(members(Ok(reply))?.meta(&meta))
}

async fn grant(call: Call) -> Result<ApiResponse, ApiError> {
    let (user, role) = body(&call, "Member decoding failed", |body| {
        let mut fields = ObjectReader::new(body, "Member")?;
        let user = Name::from(fields.text(&["User"])?);
        let role = TeamRole::of_member(fields.text(&["Role"])?);
        fields.finish().map(|()| (user, role))
    })?;
    if role.is_none() {
        return Err(ApiError::BadRequest("Role must be reader, editor, publisher or owner".into()));
    }
    set(&call, user, role).await
}

async fn revoke(call: Call) -> Result<ApiResponse, ApiError> {
    let user = Name::from(&*call.params.text("user"));
    set(&call, user, None).await
}

async fn set(call: &Call, user: Name, role: Option<TeamRole>) -> Result<ApiResponse, ApiError> {
    if user.is_empty() {
        return Err(ApiError::BadRequest("Missing user name".to_owned()));
    }
    let what = AclWrite::MemberSet { namespace: namespace(call)?, user, role };
    members(write(call, &call.write_options()?, what).await)
}

fn namespace(call: &Call) -> Result<Name, ApiError> {
    let name = call.named("Missing namespace name")?;
    check_name(&name).map_err(ApiError::BadRequest)?;
    Ok(name)
}

fn members(reply: Result<AclReply, ApiError>) -> Result<ApiResponse, ApiError> {
    let AclReply::Members(members) = reply? else { return Err(unexpected_reply()) };
    Ok(ApiResponse::json(Json::build(|json| {
        json.array(&members, |json, member| {
            json.object(|fields| {
                fields.text("User", &member.user);
                fields.text("Role", member.role.word());
            });
        });
    })))
}
