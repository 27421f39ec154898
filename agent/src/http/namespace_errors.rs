//! Chooses the error for a request in a namespace other than `default`.
//!
//! A cluster that does not use namespaces refuses them like Consul's community edition. Tools
//! recognise this text, and then work without namespaces. Only the servers know whether the cluster
//! uses any.

use http::StatusCode;
use model::Name;
use model::backend::BoxFuture;
use model::command::Rejection;
use model::rpc::{Consistency, Op, Request, RpcError};
use model::text::duration::quote;

use super::call::Call;
use super::context::ApiContext;
use super::error::ApiError;
use super::request::namespace::{enterprise_feature, is_named};
use super::response::ApiResponse;

/// How long the agent looks for a server only to choose the text of an error, in milliseconds.
const HOLD_MS: u64 = 1_000;

/// Consul has no endpoints below this path, so its text would only mislead their users.
const OWN_PATHS: &str = "/v1/appconfig/";

type Answering = BoxFuture<'static, Result<ApiResponse, ApiError>>;

/// Answers a request with `handle`, and replaces its errors about the namespace if necessary.
/// `pattern` is that of the request's route.
pub(super) fn replaced(
    call: Call,
    pattern: &'static str,
    handle: impl FnOnce(Call) -> Answering,
) -> Answering {
    let (context, namespace) = (call.context.clone(), Name::clone(&call.namespace));
    let in_query = !call.params.text("ns").is_empty();
    let is_consuls_path = !pattern.starts_with(OWN_PATHS);
    // Consul's text is about a parameter or a header, so it does not fit a namespace that the token chose.
    let is_like_consul = is_consuls_path && is_named(&call.params, &call.headers);
    let answering = handle(call);
    Box::pin(async move {
        let error = match answering.await {
            Ok(answer) if answer.status == StatusCode::NOT_FOUND && is_consuls_path => {
                return Ok(answer.with_note(&note(&namespace)));
            }
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if error.status() == StatusCode::NOT_FOUND {
            return Err(error.with_note(&note(&namespace)));
        }

        let is_unused = match &error {
            ApiError::Rpc(cause) => cause.is_without_namespaces(),
            ApiError::OnlyInDefault => has_no_namespaces(&context, &namespace).await,
            _ => false,
        };
        Err(match (is_unused, is_like_consul) {
            (false, _) => error,
            (true, true) => enterprise_feature(in_query),
            (true, false) => RpcError::Rejected(Rejection::missing_namespace(&namespace)).into(),
        })
    })
}

/// Returns the note for the text about a missing object.
fn note(namespace: &str) -> String {
    format!("namespace {}", quote(namespace))
}

/// Asks a server whether the cluster uses no namespaces. Every server refuses this request at once,
/// and its error tells.
async fn has_no_namespaces(context: &ApiContext, namespace: &Name) -> bool {
    let request = Request {
        namespace: Name::clone(namespace),
        consistency: Consistency::Stale,
        hold_ms: HOLD_MS,
        ..Request::new(Op::StatusLeader)
    };
    context.backend.ask(request).await.is_err_and(|error| error.is_without_namespaces())
}
