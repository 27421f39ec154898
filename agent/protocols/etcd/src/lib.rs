//! Lets the clients of etcd v3 use Muster, over gRPC and over etcd's JSON gateway.
//!
//! etcd's keys are Consul's keys, and its revisions are indexes of the Raft log.
//!
//! | module | contents |
//! |---|---|
//! | [`messages`] | the messages, which are also useful to clients |
//! | `error` | etcd's errors |
//! | `call` | the context of one call, and the forms that a method can have |
//! | `local_member` | what the calls of one listener share |
//! | `methods` | the table of all methods |
//! | `auth` | the service Auth; `identify(&LocalMember, Credentials) -> EtcdResult<Name>` (async) |
//! | `watch` | the service Watch; `watch(Call, Messages<WatchRequest>) -> Messages<WatchResponse>` |

mod call;
mod error;
mod local_member;
pub mod messages;

use std::sync::Arc;

use adapter::http::{self, HttpHandler, HttpRequest, HttpResponse, StatusCode};
use adapter::{Adapter, AdapterContext, ConnectionHandler};
use model::backend::BoxFuture;
use model::rpc::ClientProtocol;

/// The adapter for the clients of etcd.
pub struct EtcdAdapter;

impl Adapter for EtcdAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::ETCD
    }

    fn title(&self) -> &'static str {
        "etcd"
    }

    fn usual_port(&self) -> u16 {
        2379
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
