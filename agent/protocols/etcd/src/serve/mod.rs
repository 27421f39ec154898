//! Answers the requests of a listener: gRPC, the JSON gateway and the plain HTTP endpoints.
//!
//! | module | contents |
//! |---|---|
//! | `grpc` | runs a method for a call of gRPC |
//! | `gateway` | runs a method for a request with JSON |
//! | `json` | translates messages from and to JSON |
//! | `probes` | the endpoints for version, health and metrics |
//! | `dispatch` | what gRPC and the gateway do for each call: credentials, leader, end of streams |

mod dispatch;
mod gateway;
mod grpc;
mod json;
mod probes;

use std::sync::Arc;

use adapter::http::{self, HttpProtocol, HttpRequest, HttpResult, StatusCode, text};
use adapter::{AdapterContext, ConnectionHandler};
use axum::Router;
use axum::routing::{any, get, post};
use futures_util::FutureExt as _;
use model::Name;
use model::backend::BoxFuture;

use self::dispatch::Dispatcher;
use crate::{auth, methods};

/// `bytes_max` limits each message of a client.
pub(crate) fn server(
    context: &Arc<AdapterContext>,
    bytes_max: usize,
) -> Arc<dyn ConnectionHandler> {
    let api = Arc::new(Dispatcher::new(Arc::clone(context), bytes_max));
    let own = Arc::clone(&api);
    http::server(context, api, Some(Box::new(move |call| grpc::serve(own.clone(), call).boxed())))
}

impl HttpProtocol for Dispatcher {
    fn router(self: Arc<Self>) -> Router {
        let mut router = Router::new();
        for method in methods::all().iter().filter(|method| !method.gateway_path.is_empty()) {
            let handler = post(move |state, request| gateway::serve(state, method, request));
            router = router.route(&format!("/v3/{}", method.gateway_path), handler);
        }
        // The second handler is for the paths below, which name single checks.
        for (path, whole, below) in [
            ("/version", get(probes::version), get(probes::not_found)),
            ("/health", get(probes::health), get(probes::not_found)),
            ("/metrics", get(probes::metrics), get(probes::not_found)),
            ("/livez", get(probes::livez), get(probes::livez)),
            ("/readyz", get(probes::readyz), get(probes::readyz)),
        ] {
            router = router.route(path, whole.clone()).route(&format!("{path}/"), whole);
            router = router.route(&format!("{path}/{{*check}}"), below);
        }
        let wrong_method = async || text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        router
            .route("/v3/", any(gateway::not_found))
            .route("/v3/{*unknown}", any(gateway::not_found))
            .method_not_allowed_fallback(wrong_method)
            .fallback(probes::not_found)
            .with_state(self)
    }

    fn own_token<'a>(&'a self, request: &'a HttpRequest) -> BoxFuture<'a, Option<Name>> {
        let sent = request.header("token").or_else(|| request.header("authorization"));
        std::future::ready(auth::own_secret(sent)).boxed()
    }

    fn route_path(&self, request: &HttpRequest) -> HttpResult<String> {
        let path = request.path();
        Ok(match path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")) {
            // Older clients find some methods for leases below `kv/`.
            Some(rest) if rest.starts_with("kv/lease/") => rest.replacen("kv", "/v3", 1),
            Some(rest) => ["/v3/", rest].concat(),
            None if path.contains("//v3/") => path.to_owned(),
            // The name of a check is not decoded.
            None => ["/", &path.trim_start_matches('/').replace('%', "%25")].concat(),
        })
    }

    fn probe_paths(&self) -> &'static [&'static str] {
        &["/health", "/livez", "/readyz", "/grpc.health.v1.Health/Check"]
    }
}
