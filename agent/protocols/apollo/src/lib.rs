//! Lets the clients of Apollo use Muster.

use std::sync::Arc;

use adapter::http::{self, HttpHandler, HttpRequest, HttpResponse, StatusCode};
use adapter::{Adapter, AdapterContext, ConnectionHandler};
use model::backend::BoxFuture;
use model::rpc::ClientProtocol;

/// The adapter for the clients of Apollo.
pub struct ApolloAdapter;

impl Adapter for ApolloAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::APOLLO
    }

    fn title(&self) -> &'static str {
        "Apollo"
    }

    fn usual_port(&self) -> u16 {
        8080
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        Ok(http::server(&context, Arc::new(Router)))
    }
}

struct Router;

impl HttpHandler for Router {
    fn handle(self: Arc<Self>, _request: HttpRequest) -> BoxFuture<'static, HttpResponse> {
        Box::pin(async { http::empty(StatusCode::NOT_FOUND) })
    }
}
