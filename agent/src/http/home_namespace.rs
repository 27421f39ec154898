//! Sends a request that names no namespace to the one that its token chooses
//! ([`TokenHome`]).
//!
//! A token can have rights in `default` and still belong elsewhere. So the token is resolved before the
//! request runs anywhere.

use std::sync::Arc;

use cluster::acl::{AclError, Caller, HomeWatch};
use http::{HeaderName, HeaderValue};
use model::Name;
use model::acl::{AclIdentity, AclRead, TokenHome, UNKNOWN_SECRET};
use model::backend::BoxFuture;
use model::rpc::{Op, RpcError};
use model::text::duration::quote;

use super::request::namespace::{self, NamespaceUse};
use super::{ApiError, ApiResponse, Call};

/// Response header that lists the namespaces of which the client should have named one.
const CHOICES: HeaderName = HeaderName::from_static("x-muster-namespace-choices");

type Answering = BoxFuture<'static, Result<ApiResponse, ApiError>>;

/// What the agent has found out about the token of a request.
enum TokenLookup {
    /// The token is valid in this datacenter.
    Here(Arc<TokenHome>),
    /// This datacenter has no permissions for the token, so the agent cannot follow their changes.
    Unwatched(Arc<TokenHome>),
    /// The servers do not know the token.
    Unknown,
    /// No server responds, and the agent has never seen the token's permissions.
    Unchecked,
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
    waits: bool,
    handle: impl FnOnce(Call) -> Answering,
) -> Result<ApiResponse, ApiError> {
    let (home, can_watch) = match look_up(&call).await? {
        TokenLookup::Here(home) => (home, true),
        TokenLookup::Unwatched(home) => (home, false),
        TokenLookup::Unknown => {
            // The handler chooses the refusal, and the servers audit it. The real secret could become
            // valid meanwhile, and would then act in `default`.
            call.token.secret = UNKNOWN_SECRET.into();
            return handle(call).await;
        }
        TokenLookup::Unchecked => return Box::pin(answer_unchecked(call, handle)).await,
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

async fn look_up(call: &Call) -> Result<TokenLookup, ApiError> {
    match call.context.authorizer.home(&call.token.secret).await {
        Ok(Some(home)) => Ok(TokenLookup::Here(home)),
        Ok(None) => Ok(TokenLookup::Unchecked),
        Err(AclError::Rpc(error)) if error.is_denied() => Box::pin(look_up_remotely(call)).await,
        Err(AclError::Rpc(error)) if error.kind().is_temporary() => Err(error.into()),
        // The servers have no access control yet, or refuse all requests with this token.
        Err(_) => Ok(TokenLookup::Unwatched(Arc::new(TokenHome::NONE))),
    }
}

/// Asks the datacenter that a request names about a token that ours does not know. It may be local there.
async fn look_up_remotely(call: &Call) -> Result<TokenLookup, ApiError> {
    let Some(options) = call.write_options().ok().filter(|options| !options.dc.is_empty()) else {
        return Ok(TokenLookup::Unknown);
    };

    match call.send_for::<AclIdentity>(&options, Op::AclRead(AclRead::Identity)).await {
        Ok(identity) => Ok(TokenLookup::Unwatched(Arc::clone(Caller::new(&identity)?.home()))),
        Err(ApiError::Rpc(error)) if error.is_denied() => Ok(TokenLookup::Unknown),
        Err(error) => Err(error),
    }
}

/// Answers in `default`, where `down_policy` decides. The servers may return meanwhile. If the token then
/// belongs elsewhere, the client must not take the answer for that of its namespace.
async fn answer_unchecked(
    call: Call,
    handle: impl FnOnce(Call) -> Answering,
) -> Result<ApiResponse, ApiError> {
    let authorizer = Arc::clone(&call.context.authorizer);
    let secret = call.token();

    let response = handle(call).await?;
    match authorizer.home(&secret).await {
        Ok(Some(home)) if home.namespace() != model::DEFAULT_NAMESPACE => {
            Err(RpcError::NotReady.into())
        }
        _ => Ok(response),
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
