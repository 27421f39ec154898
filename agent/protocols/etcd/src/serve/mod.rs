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

use adapter::AdapterContext;
use adapter::http::{HttpHandler, HttpRequest, HttpResponse};
use model::backend::BoxFuture;

use self::dispatch::Dispatcher;

/// Chooses the protocol of each request.
pub(crate) struct Router(Dispatcher);

impl Router {
    /// `request_bytes_max` limits each message of a client.
    pub(crate) fn new(context: Arc<AdapterContext>, request_bytes_max: usize) -> Self {
        Self(Dispatcher::new(context, request_bytes_max))
    }
}

impl HttpHandler for Router {
    fn handle(self: Arc<Self>, request: HttpRequest) -> BoxFuture<'static, HttpResponse> {
        if adapter::grpc::is_grpc(&request) {
            Box::pin(async move { grpc::serve(&self.0, request).await })
        } else if gateway::method_path(request.path()).is_some() {
            Box::pin(async move { gateway::serve(&self.0, request).await })
        } else {
            Box::pin(async move { probes::serve(&self.0.member, request).await })
        }
    }
}
