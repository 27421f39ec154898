//! `/v1/agent`: services, checks and membership of this node. Reads use only this node's own state,
//! so they work without any server.

mod checks;
mod containers;
mod gossip;
mod hash;
mod health;
mod health_gauges;
mod json;
mod members;
mod metrics;
mod monitor;
mod node;
mod permission;
mod profile;
mod registry;
mod service_gauges;
mod services;
mod templates;
#[cfg(test)]
mod tests;
mod token;

use std::sync::Arc;

use model::text::filter::{Filter, FilterRecord};

use super::{in_any_namespace, namespaced};
use crate::definition::DefinitionError;
use crate::http::Route;
use crate::http::api::discovery::filter;
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::local::LocalError;
use crate::registries::LocalRegistries;

pub(crate) use containers::routes as container_routes;
pub(crate) use templates::routes as template_routes;
pub(crate) use token::routes as token_routes;

/// Returns the routes of `/v1/agent`, except `/v1/agent/token`. `local` holds this node's services
/// and checks.
pub fn routes(local: &Arc<LocalRegistries>) -> Vec<Route> {
    [
        in_any_namespace(node::routes(local)),
        in_any_namespace(members::routes()),
        in_any_namespace(gossip::routes()),
        in_any_namespace(metrics::routes(local.of_default())),
        in_any_namespace(monitor::routes()),
        in_any_namespace(profile::routes()),
        namespaced(services::routes(local)),
        namespaced(checks::routes(local)),
        namespaced(health::routes(local)),
    ]
    .into_iter()
    .flatten()
    .map(changes_only_own_datacenter)
    .collect()
}

/// Makes a route that changes this agent refuse the requests that name another datacenter.
fn changes_only_own_datacenter(mut route: Route) -> Route {
    if route.only_reads {
        return route;
    }

    let handler = Arc::clone(&route.handler);
    route.handler = Arc::new(move |call| {
        let own = &call.context.config.datacenter;
        let named = call.named_dc().into_owned();
        if named.is_empty() || named.eq_ignore_ascii_case(own) {
            return handler(call);
        }

        let error = ApiError::BadRequest(format!(
            "This request changes the agent that gets it, which is in {own}; send it to an agent in {:?}",
            model::text::shortened(&named)
        ));
        Box::pin(std::future::ready(Err(error)))
    });
    route
}

/// Wraps a handler that needs this node's services and checks in addition to the call.
fn with<L, F, Fut>(
    local: &Arc<L>,
    handler: F,
) -> impl Fn(Call) -> Fut + Send + Sync + 'static + use<L, F, Fut>
where
    L: Send + Sync + 'static,
    F: Fn(Arc<L>, Call) -> Fut + Send + Sync + 'static,
{
    let local = Arc::clone(local);
    move |call| handler(Arc::clone(&local), call)
}

/// Whether the filter matches a record. Without a filter, every record matches.
fn keeps(filter: Option<&Filter>, record: &dyn FilterRecord) -> bool {
    filter.is_none_or(|filter| filter.matches(record))
}

/// Parses `enable=` of the maintenance endpoints.
fn enable(call: &Call) -> Result<bool, ApiError> {
    if !call.params.has("enable") {
        return Err(ApiError::BadRequest("Missing value for enable".into()));
    }
    let value = call.params.text("enable");
    model::text::strconv::parse_bool(&value).map_err(|_| {
        let value = model::text::duration::quote(&value);
        ApiError::BadRequest(format!("Invalid value for enable: {value}"))
    })
}

impl From<LocalError> for ApiError {
    fn from(error: LocalError) -> Self {
        let text = error.to_string();
        match error {
            LocalError::UnknownService(_)
            | LocalError::UnknownCheck(_)
            | LocalError::MissingService(_) => ApiError::NotFound(text),
            LocalError::Changed(_) => ApiError::Conflict(text),
            LocalError::SameId { .. }
            | LocalError::Taken { .. }
            | LocalError::Characters(_)
            | LocalError::OnlyInDefault(_)
            | LocalError::MissingNamespace(_) => ApiError::BadRequest(text),
            LocalError::NotTtl(_)
            | LocalError::ScriptsDisabledRemote
            | LocalError::ScriptsDisabled
            | LocalError::Full { .. }
            | LocalError::NoPort(_)
            | LocalError::File { .. }
            | LocalError::Store(_)
            | LocalError::Stopping => ApiError::Internal(text),
        }
    }
}

impl From<DefinitionError> for ApiError {
    fn from(error: DefinitionError) -> Self {
        let text = error.to_string();
        match error {
            DefinitionError::Decode(_) | DefinitionError::Invalid(_) => ApiError::BadRequest(text),
            DefinitionError::Internal(_) => ApiError::Internal(text),
        }
    }
}
