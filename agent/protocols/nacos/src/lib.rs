//! Lets the clients of Nacos use Muster.

use std::sync::Arc;

use adapter::http::{self, HttpHandler, HttpRequest, HttpResponse, StatusCode};
use adapter::{Adapter, AdapterContext, ConnectionHandler};
use model::backend::BoxFuture;
use model::rpc::ClientProtocol;

/// The adapter for the clients of Nacos.
pub struct NacosAdapter;

impl Adapter for NacosAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::NACOS
    }

    fn title(&self) -> &'static str {
        "Nacos"
    }

    fn usual_port(&self) -> u16 {
        8848
    }

    fn extra_ports(&self) -> &'static [u16] {
        &[1_000]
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
