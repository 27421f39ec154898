//! Requests that need only a user's password: `/v1/acl/login/password` and `/v1/acl/password`.

use std::time::Duration;

use cluster::acl::{LoginClient, LoginError};
use model::Name;
use model::acl::{AclRead, AclReply, AclWrite, LOGIN_REFUSED, PASSWORD_BYTES_MAX, PasswordLogin};
use model::api::acl::decode;
use model::api::json::Json;
use model::rpc::{Consistency, ErrorCause, Op, RpcError};

use super::login::without_token;
use super::{body, only_object};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

const UNDECODED: &str = "Failed to decode request body";

/// Longest wait for a leader that writes a sign-in. An election takes less.
const SIGN_IN_HOLD_MAX: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/v1/acl/login/password", log_in), Route::put("/v1/acl/password", change)]
}

async fn log_in(call: Call) -> Result<ApiResponse, ApiError> {
    let login = body(&call, UNDECODED, decode::password_login)?;
    // Any server can check a password, also without a leader.
    let options = Options { consistency: Consistency::Stale, ..without_token(&call)? };
    let read = AclRead::Login { login: Box::new(login.clone()), accepts_secret: false };
    match ask_for_token(&call, &options, Op::AclRead(read), &login).await {
        Err(ApiError::Rpc(error)) if error.kind().is_unanswered() && call.dc()?.is_empty() => {
            log_in_without_servers(&call, &login).await?.ok_or(ApiError::Rpc(error))
        }
        Err(ApiError::Rpc(error)) if error.classify() == ErrorCause::LoginRefused => {
            call.context.authorizer.note_login(&login, None);
            Err(error.into())
        }
        answer => answer,
    }
}

/// Exchanges a user's own token for a sign-in. If no leader writes one in time, the user
/// keeps the own token, which has no `AuthMethod`.
async fn signed_in(call: &Call, options: &Options, own: AclReply) -> Result<AclReply, ApiError> {
    let AclReply::Tokens(tokens, _) = &own else { return Ok(own) };
    let Some(token) = tokens.first() else { return Ok(own) };
    let options = Options {
        token: Name::clone(&token.secret.0),
        consistency: Consistency::Default,
        hold: options.hold.min(SIGN_IN_HOLD_MAX),
        ..options.clone()
    };

    match call.send_for(&options, Op::AclWrite(Box::new(AclWrite::SignIn))).await {
        // The password has just changed.
        Err(ApiError::Rpc(RpcError::AclNotFound)) => {
            Err(ApiError::Forbidden(LOGIN_REFUSED.to_owned()))
        }
        Err(ApiError::Rpc(error)) => {
            tracing::debug!(%error, "sign-in not written, using the user's own token");
            Ok(own)
        }
        answer => answer,
    }
}

/// Responds with as much of the token as the agent remembers from an earlier login.
async fn log_in_without_servers(
    call: &Call,
    login: &PasswordLogin,
) -> Result<Option<ApiResponse>, ApiError> {
    let authorizer = &call.context.authorizer;
    let client = LoginClient { address: call.client, ..LoginClient::default() };
    let secret = match authorizer.log_in(&login.name, &login.password.0, client).await {
        // Other protocols also accept the secret of a token as the password.
        Ok(secret) if secret == login.password.0 => return Ok(None),
        Ok(secret) => secret,
        Err(LoginError::Refused) => return Err(ApiError::Forbidden(LOGIN_REFUSED.to_owned())),
        Err(LoginError::Rpc(error)) => return Err(error.into()),
    };
    Ok(authorizer.resolve(&secret).await?.accessor().map(|accessor| {
        ApiResponse::json(Json::build_object(|fields| {
            fields.name("AccessorID").plain(accessor);
            fields.text("SecretID", &secret);
            fields.text("Description", &format!("User {}", login.name));
        }))
    }))
}

async fn change(call: Call) -> Result<ApiResponse, ApiError> {
    let (old, new) = body(&call, UNDECODED, decode::password_change)?;
    if !(1..=PASSWORD_BYTES_MAX).contains(&new.0.len()) || new == old.password {
        return Err(ApiError::BadRequest(format!(
            "The new password must have 1 to {PASSWORD_BYTES_MAX} bytes, and differ from the old one"
        )));
    }
    let login = PasswordLogin { name: Name::clone(&old.name), password: new.clone() };
    let op = Op::AclWrite(Box::new(AclWrite::PasswordChange { login: old.clone(), new }));
    let answer = ask_for_token(&call, &without_token(&call)?, op, &login).await;
    if answer.is_ok() {
        call.context.authorizer.note_login(&old, None);
    }
    answer
}

/// Responds with the token that the servers return, and remembers that `login` yields it.
async fn ask_for_token(
    call: &Call,
    options: &Options,
    op: Op,
    login: &PasswordLogin,
) -> Result<ApiResponse, ApiError> {
    let signs_in = call.params.is_on("sign-in")?;
    let reply = call.send(options, op).await.map_err(|error| match error {
        ApiError::Rpc(error) => ApiError::Rpc(error.for_login()),
        other => other,
    });
    let reply = AclReply::try_from(reply?.body)?;
    if let AclReply::Tokens(tokens, _) = &reply
        && call.dc()?.is_empty()
    {
        call.context.authorizer.note_login(login, tokens.first().map(|token| &token.secret.0));
    }
    only_object(&if signs_in { signed_in(call, options, reply).await? } else { reply })
}
