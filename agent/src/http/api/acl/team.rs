//! The members of a namespace's team, and its deletion: `/v1/acl/members` and `/v1/acl/team`.

use model::acl::{AclRead, AclReply, AclWrite, TeamRemoval, TeamRole};
use model::api::input::ObjectReader;
use model::api::json::Json;
use model::namespace::check_name;
use model::rpc::{FailureKind, Op};
use model::{AclId, Name};

use super::{body, read, with_confirmation, write};
use crate::http::api::undo::with_write_index;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/acl/members/", list),
        Route::put("/v1/acl/members/", grant),
        Route::delete("/v1/acl/members/", revoke),
        Route::put("/v1/acl/team/delete/", delete),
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

async fn delete(call: Call) -> Result<ApiResponse, ApiError> {
    let [tokens, roles, policies] = body(&call, "Team decoding failed", |body| {
        let mut fields = ObjectReader::new(body, "Team")?;
        let lists =
            [fields.texts(&["Tokens"])?, fields.texts(&["Roles"])?, fields.texts(&["Policies"])?];
        fields.finish().map(|()| lists.map(|texts| ids(&texts.unwrap_or_default())))
    })?;
    let team = TeamRemoval {
        namespace: namespace(&call)?,
        tokens: tokens?,
        roles: roles?,
        policies: policies?,
        is_for_primary: call.params.is_on("primary")?,
    };

    let options = with_confirmation(&call, &call.write_options()?)?;
    let reply = match call.send(&options, Op::AclWrite(Box::new(AclWrite::TeamDelete(team)))).await
    {
        // An agent of an earlier release gives this status too.
        Err(ApiError::Rpc(error))
            if error.is_upgrade_needed() || error.kind() == FailureKind::Protocol =>
        {
            return Err(ApiError::NotFound(format!(
                "The servers cannot delete a team in one step: {error}"
            )));
        }
        reply => reply?,
    };
    match reply.body.try_into()? {
        AclReply::Deleted(true) => Ok(with_write_index(ApiResponse::bool(true), reply.meta.index)),
        AclReply::Deleted(false) => Ok(ApiResponse::bool(false)),
        _ => Err(unexpected_reply()),
    }
}

fn ids(texts: &[&str]) -> Result<Vec<AclId>, ApiError> {
    let ids: Result<_, _> = texts.iter().map(|text| text.parse::<AclId>()).collect();
    ids.map_err(|_| {
        ApiError::BadRequest("Tokens, Roles and Policies must be lists of UUIDs".into())
    })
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
