//! `/v1/internal/acl/preview`: says what edits would do to the namespaces of tokens. It changes nothing.
//! Commands and the web UI ask it before they write, so that both follow the same rules.
//!
//! | module | contents |
//! |---|---|
//! | `objects` | policies, roles and tokens, and the edits of them (no I/O) |
//! | `moves` | compares the namespaces of tokens before and after edits (no I/O) |

mod moves;
mod objects;
#[cfg(test)]
mod tests;

use model::acl::{AclRead, AclReply, AclTokenInput, TeamRole, TokenFilter};
use model::api::acl::decode;
use model::{AclId, Name};
use serde::Deserialize;
use serde_json::{Value, json};

use self::moves::{TokenMove, TokenMoves};
use self::objects::{AclEdit, AclObjects};
use super::read;
use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::{JSON_BODY_MAX, Route};

/// Maximum number of edits in one request.
const EDITS_MAX: usize = 64;

pub(super) fn routes() -> Vec<Route> {
    let route = Route::query("/v1/internal/acl/preview", preview);
    vec![route.body_max(JSON_BODY_MAX).in_any_namespace()]
}

/// One edit in the body of a request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct RequestedEdit {
    kind: EditedKind,
    /// Id of the object, or the name of a user. Empty for a new account.
    #[serde(default, rename = "ID")]
    id: String,
    /// The new object; null if it is deleted.
    #[serde(default)]
    object: Value,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum EditedKind {
    Token,
    User,
    Member,
    Role,
    Policy,
}

/// The object of an edit of the kind `member`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Membership {
    namespace: String,
    /// Empty if the user leaves the team.
    #[serde(default)]
    role: String,
}

async fn preview(call: Call) -> Result<ApiResponse, ApiError> {
    let requested: Vec<RequestedEdit> =
        serde_json::from_slice(&call.bytes()?).map_err(|error| invalid(&error))?;
    if requested.len() > EDITS_MAX {
        return Err(invalid(&format!("there are more than {EDITS_MAX} edits")));
    }

    let mut objects = AclObjects::new(call.context.config.acl.default_allow);
    load(&call, AclRead::Policies, &mut objects).await?;
    load(&call, AclRead::Roles { policy: Name::default() }, &mut objects).await?;

    let mut edits = Vec::new();
    for edit in requested {
        edits.push(parse_edit(&call, edit, &mut objects).await?);
    }
    if edits.iter().any(|edit| matches!(edit, AclEdit::Role(..) | AclEdit::Policy(..))) {
        load(&call, AclRead::Tokens(TokenFilter::default()), &mut objects).await?;
    }

    let answer = call.computed(move || effects(&objects, &edits)).await?;
    Ok(ApiResponse::json(answer.map_err(ApiError::BadRequest)?.to_string().into_bytes()))
}

/// Parses an edit. If it is one of an existing account, also loads that account.
async fn parse_edit(
    call: &Call,
    RequestedEdit { kind, id, object }: RequestedEdit,
    objects: &mut AclObjects,
) -> Result<AclEdit, ApiError> {
    let object_id = || id.parse::<AclId>().map_err(|_| invalid(&"the ID is not a UUID"));
    let kept = Some(&object).filter(|it| !it.is_null());
    let user = || AclRead::User { name: id.as_str().into() };

    match kind {
        EditedKind::Token | EditedKind::User => {
            let (account, input) = match kind {
                EditedKind::User => (user(), decode::user(&object).map(|user| user.token)),
                _ => {
                    let token = AclRead::Token { accessor: id.as_str().into(), expanded: false };
                    (token, decode::token(&object))
                }
            };
            let input: AclTokenInput = input.map_err(|error| invalid(&error))?;
            if id.is_empty() {
                return Ok(AclEdit::NewAccount(input));
            }
            Ok(AclEdit::Account(load_account(call, account, objects).await?, input))
        }
        EditedKind::Member => {
            let member = Membership::deserialize(&object).map_err(|error| invalid(&error))?;
            let role = TeamRole::of_member(&member.role);
            if role.is_none() && !member.role.is_empty() {
                return Err(invalid(&"a team has no such role"));
            }
            let accessor = load_account(call, user(), objects).await?;
            Ok(AclEdit::Member { accessor, namespace: member.namespace, role })
        }
        EditedKind::Role => {
            let input = kept.map(decode::role).transpose().map_err(|error| invalid(&error))?;
            Ok(AclEdit::Role(object_id()?, input))
        }
        EditedKind::Policy => {
            let input = kept.map(decode::policy).transpose().map_err(|error| invalid(&error))?;
            Ok(AclEdit::Policy(object_id()?, input))
        }
    }
}

/// Like [`load`], for one token or user. Returns its accessor id.
async fn load_account(
    call: &Call,
    what: AclRead,
    objects: &mut AclObjects,
) -> Result<AclId, ApiError> {
    let token = match read(call, what).await?.0 {
        AclReply::Tokens(mut rows, _) => rows.pop(),
        AclReply::Users(mut rows, _) => rows.pop().map(|user| user.token),
        _ => return Err(unexpected_reply()),
    };

    let token = token.ok_or_else(|| invalid(&"the account does not exist"))?;
    objects.add_token(&token);
    Ok(token.accessor)
}

/// Reads objects with the token of the request, which needs `acl:read`.
async fn load(call: &Call, what: AclRead, objects: &mut AclObjects) -> Result<(), ApiError> {
    match read(call, what).await?.0 {
        AclReply::Policies(rows) => rows.into_iter().for_each(|row| objects.add_policy(row)),
        AclReply::Roles(rows, _) => rows.iter().for_each(|row| objects.add_role(row)),
        AclReply::Tokens(rows, _) => rows.iter().for_each(|row| objects.add_token(row)),
        _ => return Err(unexpected_reply()),
    }
    Ok(())
}

fn effects(before: &AclObjects, edits: &[AclEdit]) -> Result<Value, String> {
    let mut after = before.clone();
    let mut home_policy = None;
    for edit in edits {
        after.apply(edit)?;
        if let AclEdit::NewAccount(input) = edit {
            home_policy = after.home_policy_for(input)?;
        }
    }

    let TokenMoves { moves, is_partial } = TokenMoves::between(before, &after)?;
    let encode = |(it, accessors): (TokenMove, Vec<AclId>)| {
        let describe = |id: &AclId| {
            let description = before.description(*id);
            json!({"AccessorID": id.to_string(), "Description": description})
        };
        json!({
            "From": it.from,
            "To": it.to,
            "IsMarked": it.is_marked,
            "NeedsConfirmation": it.needs_confirmation,
            "Tokens": Vec::from_iter(accessors.iter().map(describe)),
        })
    };
    Ok(json!({
        "Moves": Vec::from_iter(moves.into_iter().map(encode)),
        "IsPartial": is_partial,
        "HomePolicy": home_policy.unwrap_or_default(),
    }))
}

fn invalid(cause: &dyn std::fmt::Display) -> ApiError {
    ApiError::BadRequest(format!("Invalid edit: {cause}"))
}
