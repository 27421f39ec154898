//! Sends a request that names no namespace to the one that its token chooses
//! ([`TokenHome`](model::acl::TokenHome)).
//!
//! A token can have rights in `default` and still belong elsewhere. So the token is resolved before the
//! request runs anywhere.

use std::sync::Arc;

use cluster::acl::{Caller, HomeLookup, HomeWatch};
use http::{HeaderName, HeaderValue};
use model::acl::{AclIdentity, AclRead, UNKNOWN_SECRET};
use model::backend::BoxFuture;
use model::rpc::{Op, RpcError};
use model::text::duration::quote;
use model::{DEFAULT_NAMESPACE, Name};

use super::context::RoutePermission;
use super::request::namespace::{self, NamespaceUse};
use super::{ApiError, ApiResponse, Call, Route};

/// Response header that lists the namespaces of which the client should have named one.
const CHOICES: HeaderName = HeaderName::from_static("x-muster-namespace-choices");

type Answering = BoxFuture<'static, Result<ApiResponse, ApiError>>;

/// What a request does, as far as that matters while the home of its token is unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestEffect {
    Read,
    /// It changes only this agent, such as its services.
    LocalWrite,
    ServerWrite,
}

impl RequestEffect {
    pub(super) fn of(route: &Route) -> Self {
        match route.permission {
            _ if route.only_reads => Self::Read,
            // The servers check all that they write, so a handler checks only what stays here.
            RoutePermission::ByHandler => Self::LocalWrite,
            _ => Self::ServerWrite,
        }
    }
}

/// Whether the token of a request may choose its namespace.
pub(super) fn may_move(call: &Call) -> bool {
    call.context.config.acl.enabled
        && call.namespace_use == NamespaceUse::Selected
        && !call.token.is_default
        && !call.token.is_anonymous()
        && !namespace::is_named(&call.params, &call.headers)
}

/// Answers a request with `handle`, in the namespace of its token. `waits` says whether the request may
/// wait for a change.
pub(super) async fn answer(
    mut call: Call,
    effect: RequestEffect,
    waits: bool,
    handle: impl FnOnce(Call) -> Answering,
) -> Result<ApiResponse, ApiError> {
    let (lookup, can_watch) = match look_up(&call, effect).await {
        // The agent cannot follow the changes of a token that only another datacenter has.
        HomeLookup::InvalidToken => (Box::pin(look_up_remotely(&call)).await?, false),
        lookup => (lookup, true),
    };

    let home = match lookup {
        HomeLookup::Known(home) => home,
        HomeLookup::InvalidToken => {
            // The handler chooses the refusal, and the servers audit it. The real secret could become
            // valid meanwhile, and would then act in `default`.
            call.token.secret = UNKNOWN_SECRET.into();
            return handle(call).await;
        }
        HomeLookup::Unavailable(cause) => {
            let may_serve = can_watch && call.context.authorizer.may_serve_without_home(&cause);
            if !may_serve || effect == RequestEffect::ServerWrite {
                return Err(cause.into());
            }

            call.home_failure = Some(Box::new(cause));
            return match effect {
                RequestEffect::Read => Box::pin(read_without_home(call, waits, handle)).await,
                _ => handle(call).await,
            };
        }
    };

    if let Some(namespace) = home.chosen() {
        call.namespace = Name::clone(namespace);
    }
    let result = answer_here(call, waits && can_watch, handle).await;
    match home.choices() {
        Some(choices) => with_choices(result, choices),
        None => result,
    }
}

/// Like [`answer`], for a request that is already in the namespace of its token.
pub(super) fn answer_here(
    call: Call,
    waits: bool,
    handle: impl FnOnce(Call) -> Answering,
) -> Answering {
    if !waits {
        return handle(call);
    }

    let namespace = Name::clone(&call.namespace);
    let mut watch = call.context.authorizer.watch_home(&call.token.secret, &namespace);
    let answering = handle(call);
    Box::pin(async move {
        let response = tokio::select! {
            biased;
            error = moved(&mut watch, &namespace) => return Err(error),
            response = answering => response?,
        };
        Ok(response.ending_with(async move { moved(&mut watch, &namespace).await.last_line() }))
    })
}

/// Waits until the token has left a namespace, and returns the error that ends its read there.
async fn moved(watch: &mut HomeWatch, namespace: &str) -> ApiError {
    let new = watch.moved_from(namespace).await;
    ApiError::Gone(format!(
        "the token has moved from the namespace {} to {}, because its permissions have changed",
        quote(namespace),
        quote(&new)
    ))
}

async fn look_up(call: &Call, effect: RequestEffect) -> HomeLookup {
    let authorizer = &call.context.authorizer;
    // The handler reports an unknown datacenter.
    let dc = call.dc().unwrap_or_default();
    if effect != RequestEffect::ServerWrite {
        return authorizer.home(&call.token.secret, &dc).await;
    }

    // A write would wait this long for a leader anyway.
    let deadline = call.arrived + call.context.config.rpc_hold_timeout;
    Box::pin(authorizer.home_before(&call.token.secret, &dc, deadline)).await
}

/// Asks the datacenter that a request names about a token that ours does not know. It may be local there.
async fn look_up_remotely(call: &Call) -> Result<HomeLookup, ApiError> {
    let Some(options) = call.write_options().ok().filter(|options| !options.dc.is_empty()) else {
        return Ok(HomeLookup::InvalidToken);
    };

    match call.send_for::<AclIdentity>(&options, Op::AclRead(AclRead::Identity)).await {
        Ok(identity) => Ok(match Caller::new(&identity)?.home() {
            Some(home) => HomeLookup::Known(Arc::clone(home)),
            None => HomeLookup::Unavailable(RpcError::remote_outage()),
        }),
        Err(ApiError::Rpc(error)) if error.is_denied() => Ok(HomeLookup::InvalidToken),
        Err(error) => Err(error),
    }
}

/// Reads in `default`, where `down_policy` decides. The servers may return meanwhile. If the token then
/// belongs elsewhere, the answer is withheld, so that the client does not take it for that of its namespace.
async fn read_without_home(
    call: Call,
    waits: bool,
    handle: impl FnOnce(Call) -> Answering,
) -> Result<ApiResponse, ApiError> {
    let authorizer = Arc::clone(&call.context.authorizer);
    let secret = call.token();
    let dc = call.dc().unwrap_or_default();

    let response = answer_here(call, waits, handle).await?;
    match authorizer.home(&secret, &dc).await {
        HomeLookup::Known(home) if home.namespace() == DEFAULT_NAMESPACE => Ok(response),
        HomeLookup::Known(_) => Err(RpcError::NotReady.into()),
        HomeLookup::InvalidToken => Err(RpcError::AclNotFound.into()),
        HomeLookup::Unavailable(cause) if authorizer.may_serve_without_home(&cause) => Ok(response),
        HomeLookup::Unavailable(cause) => Err(cause.into()),
    }
}

/// Tells a client that its request went to `default`, although its token has rights only in other namespaces.
fn with_choices(
    result: Result<ApiResponse, ApiError>,
    choices: &[Name],
) -> Result<ApiResponse, ApiError> {
    let list = choices.join(", ");
    match (result, HeaderValue::from_str(&list)) {
        (Ok(response), Ok(value)) => Ok(response.header(CHOICES, value)),
        (Ok(response), Err(_)) => Ok(response),
        (Err(error), _) => Err(error.with_note(&format!(
            "the request went to \"default\"; name one of the token's namespaces with ns or \
             -namespace: {list}"
        ))),
    }
}
