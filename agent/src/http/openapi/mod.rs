//! Serves the OpenAPI document of the HTTP API.
//!
//! `reference` parses the text files of this folder, whose notation `README.md` explains, and
//! `schema` the types in them. `document` combines the result with the route table and with
//! `permissions.txt`. None of this runs before the first request for the document.

mod document;
mod reference;
mod schema;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::Method;
use serde_json::Value;

use self::reference::ApiReference;
use super::request::namespace::NamespaceUse;
use super::{ApiError, ApiResponse, Call, Route, RoutePermission};

const PATH: &str = "/v1/openapi.json";

/// The descriptions, in the order in which the document lists the families.
const FILES: &[&str] = &[
    include_str!("shared.txt"),
    include_str!("families/services.txt"),
    include_str!("families/health.txt"),
    include_str!("families/catalog.txt"),
    include_str!("families/kv.txt"),
    include_str!("families/streams.txt"),
    include_str!("families/appconfig.txt"),
    include_str!("families/clients.txt"),
    include_str!("families/namespaces.txt"),
    include_str!("families/sessions.txt"),
    include_str!("families/queries.txt"),
    include_str!("families/traffic.txt"),
    include_str!("families/events.txt"),
    include_str!("families/coordinates.txt"),
    include_str!("families/agent.txt"),
    include_str!("families/templates.txt"),
    include_str!("families/containers.txt"),
    include_str!("families/operator.txt"),
    include_str!("families/timeline.txt"),
    include_str!("families/undo.txt"),
    include_str!("families/doctor.txt"),
    include_str!("families/acl.txt"),
    include_str!("families/logins.txt"),
    include_str!("families/mesh.txt"),
    include_str!("families/ui.txt"),
];

/// The properties of a route that the document depends on.
struct RouteFlags {
    method: Method,
    pattern: &'static str,
    blocking: bool,
    /// Whether the servers check the permission, which implies that the request goes to them.
    by_server: bool,
    namespaced: bool,
}

impl RouteFlags {
    fn of(route: &Route) -> Self {
        Self {
            method: route.method.clone(),
            pattern: route.pattern,
            blocking: route.blocking,
            by_server: route.permission == RoutePermission::ByServer,
            namespaced: matches!(route.namespace_use, NamespaceUse::Selected | NamespaceUse::Named),
        }
    }
}

/// Returns the route that serves the document about `routes` and about itself.
pub(super) fn route(routes: &[Route]) -> Route {
    let own = RouteFlags {
        method: Method::GET,
        pattern: PATH,
        blocking: false,
        by_server: false,
        namespaced: false,
    };
    let routes: Arc<[RouteFlags]> = routes.iter().map(RouteFlags::of).chain([own]).collect();
    let built: OnceLock<Result<Bytes, String>> = OnceLock::new();
    let handler = move |_: Call| {
        let json = built.get_or_init(|| build(&routes).map(|json| Bytes::from(json.to_string())));
        std::future::ready(json.clone().map(ApiResponse::json).map_err(ApiError::Internal))
    };
    Route::get(PATH, handler).needs(RoutePermission::Open)
}

/// Builds the document. Fails if the descriptions are malformed or do not match the routes, which
/// the tests rule out for the routes of an agent.
fn build(routes: &[RouteFlags]) -> Result<Value, String> {
    document::document(&ApiReference::parse(FILES)?, routes, include_str!("../permissions.txt"))
}

#[cfg(test)]
mod tests;
