//! Permissions for the services and checks of this node. Without ACLs, these functions do nothing.

use std::sync::Arc;

use cluster::acl::Caller;
use model::acl::{Access, Resource};
use model::row::CheckV1;

use crate::definition::ServiceDefinition;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::local::{LocalError, LocalRegistry, Requester};

/// Whether the caller may see a check. Checks of services need `service:read`, others `node:read`.
pub(super) fn sees_check(caller: &Caller, check: &CheckV1) -> bool {
    match &*check.service_name {
        "" => caller.allows(Resource::Node, Access::Read, &check.node),
        service => caller.allows(Resource::Service, Access::Read, service),
    }
}

/// Requires the permission to register a service: `service:write` for its name, for the name of a
/// service that it replaces, and for the destination if it is a proxy.
pub(super) async fn to_register(
    local: &LocalRegistry,
    call: &Call,
    definition: &ServiceDefinition,
) -> Result<(), ApiError> {
    let Some(caller) = caller_with_acls(call).await? else { return Ok(()) };
    let write = |name: &str| caller.require(Resource::Service, Access::Write, Some(name));
    let service = &definition.service;
    write(&service.name)?;
    if let Some(replaced) = local.service(&service.id) {
        write(&replaced.name)?;
    }
    let destination = service.proxy_destination();
    destination.as_deref().map_or(Ok(()), write)?;
    let is_repeated = local
        .service(&service.id)
        .is_some_and(|old| old.name == service.name && old.proxy_destination() == destination);
    if !is_repeated {
        for name in std::iter::once(&*service.name).chain(destination.as_deref()) {
            let namespace = Arc::clone(&call.namespace);
            call.context.authorizer.check_new_service(call.token(), namespace, name.into()).await?;
        }
    }
    Ok(())
}

/// Requires the permission to change a registered service.
pub(super) async fn to_change_service(
    local: &LocalRegistry,
    call: &Call,
    id: &str,
) -> Result<(), ApiError> {
    let Some(caller) = caller_with_acls(call).await? else { return Ok(()) };
    let service = local.service(id).ok_or_else(|| LocalError::UnknownService(id.to_owned()))?;
    Ok(caller.require(Resource::Service, Access::Write, Some(&service.name))?)
}

/// Requires the permission to register a check, and to change the check that it replaces.
pub(super) async fn to_register_check(
    local: &LocalRegistry,
    call: &Call,
    check: &CheckV1,
) -> Result<(), ApiError> {
    let Some(caller) = caller_with_acls(call).await? else { return Ok(()) };
    let service = match &*check.service_id {
        "" => None,
        id => Some(local.service(id).ok_or_else(|| LocalError::MissingService(id.to_owned()))?),
    };
    write_check(&caller, call, service.as_ref().map_or("", |service| &*service.name))?;
    match local.check(&check.id) {
        Some(replaced) => write_check(&caller, call, &replaced.service_name),
        None => Ok(()),
    }
}

/// Returns the checks with this id that the caller may change, the newest last. Fails if there is none.
pub(super) async fn changeable_checks(
    local: &LocalRegistry,
    call: &Call,
    id: &str,
) -> Result<Vec<Arc<CheckV1>>, ApiError> {
    let caller = caller_with_acls(call).await?;
    let mut checks = local.checks_named(id);

    let mut refusal = None;
    if let Some(caller) = caller {
        checks.retain(|check| {
            write_check(&caller, call, &check.service_name).map_err(|it| refusal = Some(it)).is_ok()
        });
    }
    if checks.is_empty() {
        return Err(refusal.unwrap_or_else(|| LocalError::UnknownCheck(id.to_owned()).into()));
    }
    Ok(checks)
}

/// Describes the client of a request that was allowed.
pub(super) async fn requester(call: &Call) -> Result<Requester, ApiError> {
    let accessor = caller_with_acls(call).await?.and_then(|caller| caller.accessor());
    let token = call.lasting_token().await?;
    Ok(Requester { token, accessor, address: call.client, trace_id: call.trace_id })
}

/// Returns the caller, or `None` if ACLs are disabled.
async fn caller_with_acls(call: &Call) -> Result<Option<Arc<Caller>>, ApiError> {
    if call.context.config.acl.enabled { call.caller().await.map(Some) } else { Ok(None) }
}

/// Requires `service:write` for a check of a service, and `node:write` for other checks.
fn write_check(caller: &Caller, call: &Call, service: &str) -> Result<(), ApiError> {
    let (resource, name) = match service {
        "" => (Resource::Node, call.context.config.node_name.as_str()),
        service => (Resource::Service, service),
    };
    Ok(caller.require(resource, Access::Write, Some(name))?)
}
