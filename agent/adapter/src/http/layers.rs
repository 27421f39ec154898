//! The tower layers around each router. All but the one for errors apply to gRPC too.

use std::sync::Arc;

use futures_util::{FutureExt, TryFutureExt as _, future};
use metrics::Counter;
use tower::{Service, service_fn};

use super::counted_body::counted;
use super::{
    HeaderValue, HttpError, HttpProtocol, HttpRequest, HttpResponse, Method, StatusCode, header,
    text,
};
use crate::AdapterContext;
use crate::grpc::{self, GrpcCode, GrpcStatus};
use crate::memory::EXHAUSTED;

pub(super) type FutureResponse = future::BoxFuture<'static, Result<HttpResponse, !>>;

/// A service that answers each request. All of ours are always ready.
pub(super) trait HttpService:
    Service<HttpRequest, Response = HttpResponse, Error = !, Future = FutureResponse>
{
}

impl<S> HttpService for S where
    S: Service<HttpRequest, Response = HttpResponse, Error = !, Future = FutureResponse>
{
}

/// Counts all requests, and those that the agent or the servers have failed to answer.
pub(super) fn metrics(
    mut next: impl HttpService,
    all: &Counter,
    failed: &Counter,
) -> impl HttpService {
    service_fn(move |request: HttpRequest| {
        all.increment(1);
        let failed = failed.clone();
        FutureExt::boxed(next.call(request).inspect_ok(move |response| {
            if response.status().is_server_error() || grpc::is_server_error(response) {
                failed.increment(1);
            }
        }))
    })
}

/// Counts responses in the memory budget, and replaces those for which it has no room.
pub(super) fn limit_memory(mut next: impl HttpService, is_http2: bool) -> impl HttpService {
    service_fn(move |request: HttpRequest| {
        let (is_grpc, account) = (grpc::is_grpc(&request), request.connection.outgoing.clone());
        FutureExt::boxed(next.call(request).map_ok(move |response| {
            let (head, body) = response.into_parts();
            // The request has been carried out, so the error must not say that it had no effect.
            match counted(body, &account, is_http2) {
                Some(body) => HttpResponse::from_parts(head, body),
                None if is_grpc => {
                    grpc::unary(Err(GrpcStatus::fixed(GrpcCode::Unavailable, EXHAUSTED)))
                }
                None => text(StatusCode::SERVICE_UNAVAILABLE, EXHAUSTED),
            }
        }))
    })
}

/// Any page can make its visitor's browser send a POST, but not without the header `Origin`.
pub(super) fn refuse_web_pages(mut next: impl HttpService) -> impl HttpService {
    let why = "web pages may not use this port: the request has the header Origin\n";
    service_fn(move |request: HttpRequest| {
        match request.method == Method::POST && request.headers.contains_key(header::ORIGIN) {
            true => future::ok(text(StatusCode::FORBIDDEN, why)).boxed(),
            false => next.call(request),
        }
    })
}

/// Answers only the probes of clients with public addresses, if nothing protects the port.
pub(super) fn refuse_public_clients(
    mut next: impl HttpService,
    context: &AdapterContext,
    api: &dyn HttpProtocol,
) -> impl HttpService {
    service_fn(move |request: HttpRequest| {
        let is_probe = || {
            if grpc::is_grpc(&request) {
                return api.probe_paths().contains(&request.path());
            }
            matches!(request.method, Method::GET | Method::HEAD)
                && api.route_path(&request).is_ok_and(|path| api.probe_paths().contains(&&*path))
        };

        let refusal = match request.connection.admit(context, is_probe) {
            Ok(()) => return next.call(request),
            Err(why) if grpc::is_grpc(&request) => {
                grpc::unary(Err(GrpcStatus::new(GrpcCode::PermissionDenied, why)))
            }
            Err(why) => text(StatusCode::FORBIDDEN, why + "\n"),
        };
        future::ok(refusal).boxed()
    })
}

/// Gives each [`HttpError`] the form of the protocol, and asks clients to log in or to retry.
pub(super) fn errors(mut next: impl HttpService, api: &Arc<dyn HttpProtocol>) -> impl HttpService {
    service_fn(move |request: HttpRequest| {
        let (api, uri) = (Arc::clone(api), request.uri.clone());
        let is_anonymous = api.is_anonymous(&request);
        FutureExt::boxed(next.call(request).map_ok(move |mut plain| {
            let Some(mut error) = plain.extensions_mut().remove::<HttpError>() else {
                return plain;
            };
            if is_anonymous && error.is_denied() {
                error.status = StatusCode::UNAUTHORIZED;
            }
            let mut response = api.error_response(error, &uri);
            let (name, value) = match response.status().as_u16() {
                401 if api.has_basic_auth() => (header::WWW_AUTHENTICATE, "Basic realm=\"Muster\""),
                429 | 503 => (header::RETRY_AFTER, "1"),
                _ => return response,
            };
            response.headers_mut().insert(name, HeaderValue::from_static(value));
            response
        }))
    })
}
