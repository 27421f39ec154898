//! Passes a request to an adapter's router, and extracts it again for a handler.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{FromRequest, FromRequestParts as _, RawPathParams, Request};
use axum::handler::Handler;
use axum::routing::{MethodFilter, on};
use futures_util::{FutureExt as _, TryFutureExt as _, future};
use http::Uri;
use model::Name;
use model::backend::BoxFuture;
use tower::{Service as _, service_fn};

use super::layers::HttpService;
use super::{HttpError, HttpRequest, HttpResponse, HttpResult, empty, header, text};
use crate::ClientConnection;

/// The HTTP API of a listener. agent/protocols/README.md says how to add a route.
pub trait HttpProtocol: Send + Sync + 'static {
    /// Returns the routes. The future of a handler is dropped if the client gives up, and so is the
    /// body of its response. Long computations delay the other requests of the connection.
    fn router(self: Arc<Self>) -> Router;

    /// Returns the path as the routes spell it. Clients have several spellings, such as prefixes.
    fn route_path(&self, request: &HttpRequest) -> HttpResult<String>;

    /// Returns the paths that load balancers probe, as the routes spell them. Any address may read them.
    fn probe_paths(&self) -> &'static [&'static str] {
        &[]
    }

    /// Whether the client should log in if it lacks a permission. It then gets 401 instead of 403.
    fn is_anonymous(&self, _request: &HttpRequest) -> bool {
        false
    }

    /// Returns the secret of the ACL token for which a client has sent credentials in the head of its
    /// request; never that of the listener. With a valid one, the request may name any host.
    fn own_token<'a>(&'a self, _request: &'a HttpRequest) -> BoxFuture<'a, Option<Name>> {
        future::ready(None).boxed()
    }

    /// Whether the status 401 asks for a user and a password.
    fn has_basic_auth(&self) -> bool {
        true
    }

    /// Gives an error the form of the protocol.
    fn error_response(&self, HttpError { status, message }: HttpError, _: &Uri) -> HttpResponse {
        if message.is_empty() { empty(status) } else { text(status, message) }
    }
}

/// Builds a router from a table whose handlers have one type, so that axum's code is compiled once
/// for all of them. `unknown` gets all other paths and methods, also `HEAD`.
pub fn router_of<H: Handler<T, S>, T: 'static, S: Clone + Send + Sync + 'static>(
    table: impl Iterator<Item = (MethodFilter, String, H)>,
    unknown: H,
) -> Router<S> {
    let router = table.fold(Router::new(), |router, (methods, path, handler)| match methods {
        MethodFilter::GET => router.route(&path, on(methods, handler).head(unknown.clone())),
        _ => router.route(&path, on(methods, handler)),
    });
    router.method_not_allowed_fallback(unknown.clone()).fallback(unknown)
}

/// The URI as the client sent it, its address and its connection.
#[derive(Clone)]
struct RequestOrigin(Uri, IpAddr, Arc<ClientConnection>);

/// Returns the service that passes requests to a router.
pub(super) fn routed(protocol: &dyn HttpProtocol, router: &Router) -> impl HttpService {
    service_fn(move |mut request: HttpRequest| {
        let mut routed = Request::new(request.take_body());
        *routed.uri_mut() = match protocol.route_path(&request) {
            Ok(path) => Uri::try_from(path).unwrap_or_else(|_| Uri::from_static("*")),
            Err(error) => return future::ok(protocol.error_response(error, &request.uri)).boxed(),
        };
        let HttpRequest { method, uri, headers, client, connection, .. } = request;
        (*routed.method_mut(), *routed.headers_mut()) = (method, headers);
        routed.extensions_mut().insert(RequestOrigin(uri, client, connection));
        router.clone().call(routed).map_ok(without_additions).boxed()
    })
}

/// axum adds `Allow` even to a fallback's success, and a length even to the status 304.
fn without_additions(mut response: HttpResponse) -> HttpResponse {
    let headers = response.headers_mut();
    headers.remove(header::ALLOW);
    if headers.get(header::CONTENT_LENGTH).is_some_and(|length| length == "0") {
        headers.remove(header::CONTENT_LENGTH);
    }
    response
}

impl<S: Sync> FromRequest<S> for HttpRequest {
    type Rejection = HttpError;

    async fn from_request(request: Request, _: &S) -> HttpResult<Self> {
        let (mut head, body) = request.into_parts();
        let parts = RawPathParams::from_request_parts(&mut head, &()).await.ok();
        let origin = head.extensions.remove().ok_or(HttpError::NOT_FOUND)?;
        let RequestOrigin(uri, client, connection) = origin;
        let (method, headers, body) = (head.method, head.headers, body.into());
        Ok(Self { method, uri, headers, body, parts, charge: None, client, connection })
    }
}
