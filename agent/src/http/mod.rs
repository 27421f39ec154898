//! The HTTP server: Consul's API under `/v1`.
//!
//! The crate `listener` accepts connections, and `server` serves them. `http1` reads the requests:
//! most of them with `small_messages`, and all others with hyper, through `hyper_stream` and
//! `framing`. hyper also serves HTTP/2. `dispatcher` handles each request: it finds the route,
//! checks the method and the permission, reads the body, runs the handler and completes the
//! response.
//!
//! A handler turns a [`Call`] into an operation for the servers, and their reply into an
//! [`ApiResponse`]. Only [`ApiError`] chooses the status codes of errors.
//!
//! Requests that wait for a change of the same data share one read from the servers
//! (`shared_reads`) and one encoded response (`watch_groups`).
//!
//! The endpoints are in `api`, one file per family. `ui` serves the files of the web UI.
//!
//! Other modules add endpoints by passing their [`Route`]s to [`start`]. A handler is a closure
//! `Fn(Call) -> Future<Output = Result<ApiResponse, ApiError>>` and may capture whatever it needs.

mod api;
mod body;
mod cached;
mod call;
mod context;
mod dispatcher;
mod error;
mod finish;
mod framing;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod http1;
mod hyper_stream;
mod options;
mod params;
mod parts;
mod path;
mod response;
mod route;
mod server;
mod shared_reads;
mod small_messages;
mod ui;
mod wan_address;
mod watch_groups;

use std::sync::Arc;

use listener::{Acceptor, Listener};
use rt::{ConnectionLimit, Tasks};

use self::dispatcher::Dispatcher;
use self::server::ApiServer;

pub(crate) use api::node_routes;
pub use api::{agent, event};
pub use call::Call;
pub use context::{ApiContext, Control, LogSource, Permission};
pub use dispatcher::ContextRef;
pub use error::ApiError;
pub use options::Options;
pub use params::Params;
pub use response::ApiResponse;
pub use route::Route;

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
    routes.extend(ui::routes(&context.config));
    routes.extend(more);
    let config = Arc::clone(&context.config);
    let reloadable = context.reloadable.clone();
    let tls =
        Acceptor::new(move || reloadable.borrow().https.clone(), config.tls.handshake_timeout);
    let connections = ConnectionLimit::new(
        config.http_access.connections_max,
        config.reloadable.http_max_conns_per_client,
    );
    let dispatcher = Arc::new(Dispatcher::new(context, routes, tasks.token()));
    let server = ApiServer {
        dispatcher,
        head_bytes_max: config.http_max_header_bytes,
        tasks: tasks.clone(),
    };
    for listener in listeners {
        let accept = listener::accept(
            listener,
            tls.clone(),
            server.clone(),
            connections.clone(),
            tasks.clone(),
        );
        tasks.spawn("http.accept", accept);
    }
    connections
}

#[cfg(test)]
mod tests;
