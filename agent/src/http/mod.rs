//! The HTTP server: Consul's API under `/v1`.
//!
//! | module | contents |
//! |---|---|
//! | `connection` | serves HTTP/1 and HTTP/2 on the connections that the crate `listener` accepts |
//! | `dispatcher` | handles a request: finds the route, checks method and permission, runs the handler |
//! | `route` | the route table |
//! | `request` | reads the path, the parameters and the body |
//! | `call`, `context` | a request as its handler sees it, and the dependencies of handlers |
//! | `log_source` | the log, for clients that follow it |
//! | `reads` | caches reads, and shares them between requests that wait for the same data |
//! | `response`, `error` | results of handlers, and their encoding |
//! | `home_namespace` | lets the token choose the namespace of a request that names none |
//! | `namespace_errors` | the errors for requests that name a namespace |
//! | `web_pages` | refuses the requests of web pages of other origins |
//! | `public_clients` | what an unprotected port tells clients with public addresses |
//! | `api` | the endpoints, one file per family |
//! | `openapi` | describes the endpoints, and serves the OpenAPI document |
//! | `ui` | serves the files of the web UI |
//!
//! A handler turns a [`Call`] into an operation for the servers, and their reply into an
//! [`ApiResponse`]. Only [`ApiError`] chooses the status codes of errors.
//!
//! Other modules add endpoints by passing their [`Route`]s to [`start`]. A handler is a closure
//! `Fn(Call) -> Future<Output = Result<ApiResponse, ApiError>>` and may capture whatever it needs.

mod api;
mod call;
mod connection;
mod context;
mod dispatcher;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod home_namespace;
mod log_source;
mod namespace_errors;
mod openapi;
mod public_clients;
mod reads;
mod request;
mod response;
mod route;
mod ui;
mod web_pages;

use std::sync::Arc;

use listener::{HttpsAcceptor, Listener};
use rt::{ConnectionLimit, Tasks};

use self::connection::server::ApiServer;
use self::dispatcher::HttpDispatcher;

pub use self::request::options::Options;
pub use self::request::params::QueryParams;
pub(crate) use api::keyring::routes as keyring_routes;
pub(crate) use api::node_routes;
pub use api::{agent, event};
pub use call::Call;
pub use context::{AgentCommand, ApiContext, RoutePermission};
pub use dispatcher::ContextRef;
pub use error::ApiError;
pub use log_source::{LogPermission, LogSource};
pub use response::ApiResponse;
pub use route::{Route, RouteFn, RouteFuture};

/// Serves the API on these listeners, with the routes of this module and `more`. Returns at once;
/// the server runs until `tasks` are stopped. The returned limit applies to the connections of all
/// listeners.
pub fn start(
    context: ApiContext,
    more: Vec<Route>,
    listeners: Vec<Listener>,
    tasks: &Tasks,
) -> ConnectionLimit {
    let mut routes = api::routes(&context.config);
    routes.extend(more);
    routes.push(openapi::route(&routes));
    routes.extend(ui::routes(&context.config));
    let config = Arc::clone(&context.config);
    let reloadable = context.reloadable.clone();
    let tls =
        HttpsAcceptor::new(move || reloadable.borrow().https.clone(), config.tls.handshake_timeout);
    let connections = ConnectionLimit::new(
        config.http_access.connections_max,
        config.reloadable.http_max_conns_per_client,
    );
    let dispatcher = Arc::new(HttpDispatcher::new(context, routes, tasks.token()));
    for listener in listeners {
        let server = ApiServer {
            dispatcher: Arc::clone(&dispatcher),
            head_bytes_max: config.http_max_header_bytes,
            checks_host: listener.checks_host(),
            tasks: tasks.clone(),
            has_certificate: false,
        };
        let accept =
            listener::accept(listener, tls.clone(), server, connections.clone(), tasks.clone());
        tasks.spawn("http.accept", accept);
    }
    connections
}

#[cfg(test)]
mod tests;
