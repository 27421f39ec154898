//! Finds the method of a call.

use std::sync::Arc;

use adapter::AdapterContext;
use adapter::grpc::{self, GrpcCode, GrpcStatus};
use adapter::http::{HttpProtocol, HttpRequest, HttpResponse, HttpResult, StatusCode};
use axum::Router;

use crate::feeds::Feeds;
use crate::stream;

const METHOD: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

const UNKNOWN_METHOD: GrpcStatus = GrpcStatus::fixed(
    GrpcCode::Unimplemented,
    "this port serves only the aggregated discovery service of xDS v3, without increments; \
     `muster xds bootstrap` prints the settings for it",
);

/// Serves a listener.
pub(crate) struct XdsServer {
    feeds: Arc<Feeds>,
}

impl XdsServer {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Arc<Self> {
        Arc::new(Self { feeds: Feeds::new(context) })
    }

    pub(crate) fn handle(&self, mut request: HttpRequest) -> HttpResponse {
        if request.path() != METHOD {
            return grpc::unary(Err(UNKNOWN_METHOD));
        }
        let responses = stream::responses(&self.feeds, &mut request);
        grpc::streaming(Arc::clone(&request.connection), responses)
    }
}

impl HttpProtocol for XdsServer {
    fn router(self: Arc<Self>) -> Router {
        let text = "this port serves xDS to gRPC and Envoy; there is no HTTP API";
        Router::new()
            .fallback(move || async move { adapter::http::text(StatusCode::NOT_FOUND, text) })
    }

    fn route_path(&self, request: &HttpRequest) -> HttpResult<String> {
        Ok(request.path().to_owned())
    }
}
