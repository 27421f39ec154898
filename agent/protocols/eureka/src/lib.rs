//! Lets the clients of Eureka use Muster.

use std::sync::Arc;

use adapter::http::{self, HttpHandler, HttpRequest, HttpResponse, StatusCode};
use adapter::{Adapter, AdapterContext, ConnectionHandler};
use model::backend::BoxFuture;
use model::rpc::ClientProtocol;

/// The adapter for the clients of Eureka.
pub struct EurekaAdapter;

impl Adapter for EurekaAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::EUREKA
    }

    fn title(&self) -> &'static str {
        "Eureka"
    }

    fn usual_port(&self) -> u16 {
        8761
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
