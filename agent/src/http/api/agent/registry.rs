//! Finds the services and checks that this node has in the namespace of a request.

use std::sync::Arc;
use std::time::Duration;

use model::rpc::{ErrorCause, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};

use crate::http::request::options;
use crate::http::{ApiError, Call};
use crate::local::LocalRegistry;
use crate::registries::LocalRegistries;

/// Longest wait for the servers' word on a namespace. Without it, the agent assumes that it exists.
const CONFIRMATION_MAX: Duration = Duration::from_secs(1);

/// Returns the registry of the request's namespace. It is an empty stand-in if this agent has nothing there.
pub(super) async fn find(
    all: &LocalRegistries,
    call: &Call,
) -> Result<Arc<LocalRegistry>, ApiError> {
    call.check_namespace()?;
    if let Some(registry) = all.get(&call.namespace) {
        return Ok(registry);
    }

    confirm(call, Op::SessionGet { id: Name::default() }).await?;
    Ok(all.empty(&call.namespace))
}

/// Like [`find`], for a removal. If only a dormant registry of the namespace `has` the object, returns that.
pub(super) async fn find_for_removal(
    all: &LocalRegistries,
    call: &Call,
    has: impl Fn(&LocalRegistry) -> bool,
) -> Result<Arc<LocalRegistry>, ApiError> {
    call.check_namespace()?;
    let dormant = all.dormant_registries().into_iter();
    let dormant = dormant.filter(|(key, _)| key.namespace == call.namespace).map(|(_, it)| it);

    let holder = all.get(&call.namespace).into_iter().chain(dormant).find(|it| has(it));
    match holder {
        Some(registry) => Ok(registry),
        None => find(all, call).await,
    }
}

/// Returns the dormant registry in which the caller's token has registered a service, if that token was deleted
/// with its team. A program that stops has no other token, and its service must not return.
pub(super) async fn find_for_deleted_token(
    all: &LocalRegistries,
    call: &Call,
    service: &str,
) -> Option<Arc<LocalRegistry>> {
    // The call has a stand-in for a token that does not exist, and then no namespace either.
    let secret = options::token(&call.params, &call.headers);
    let (_, registry) = all.dormant_registries().into_iter().find(|(key, registry)| {
        (&*call.namespace == DEFAULT_NAMESPACE || call.namespace == key.namespace)
            && registry.has_service_of(service, &secret)
    })?;

    matches!(call.caller().await, Err(ApiError::Rpc(RpcError::AclNotFound))).then_some(registry)
}

/// Returns the registry to which a permitted registration goes. `is_new` says whether it adds something.
pub(super) async fn open(
    all: &Arc<LocalRegistries>,
    call: &Call,
    is_new: bool,
) -> Result<Arc<LocalRegistry>, ApiError> {
    if is_new {
        all.require_room(&call.namespace)?;
    }

    let no_writes = || Op::AgentWrites { id: call.context.config.node_id, ops: Vec::new() };
    match all.get(&call.namespace) {
        None => confirm(call, no_writes()).await?,
        Some(registry) if may_lack_copy(&registry) => match confirm(call, no_writes()).await {
            Err(ApiError::Rpc(error)) if error.classify() == ErrorCause::OwnNode => {
                return Err(error.into());
            }
            // A missing namespace may be about to be restored.
            _ => {}
        },
        Some(_) => {}
    }
    Ok(all.open(&call.namespace)?)
}

/// Whether the namespace may have no copy of this node. Only then can it have its own node of this name.
fn may_lack_copy(registry: &LocalRegistry) -> bool {
    !registry.is_default() && (registry.is_empty() || registry.last_sync_error().is_some())
}

/// Sends an operation without effect. Fails if the servers lack the namespace, or have a node there
/// that is in the way of this agent's.
async fn confirm(call: &Call, op: Op) -> Result<(), ApiError> {
    if !call.context.view.contact().has_leader() {
        return Ok(());
    }

    let options = call.own_options()?;
    match tokio::time::timeout(CONFIRMATION_MAX, Box::pin(call.send(&options, op))).await {
        Ok(Err(ApiError::Rpc(error @ RpcError::Rejected(_)))) if !error.kind().is_temporary() => {
            Err(error.into())
        }
        _ => Ok(()),
    }
}
