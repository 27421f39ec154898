//! Finds the method of a call, decodes its request and encodes its response.

use std::sync::Arc;

use adapter::AdapterContext;
use adapter::grpc::{self, EncodedMessage, GrpcStatus, MessageReader};
use adapter::http::{HttpProtocol, HttpRequest, HttpResponse, HttpResult, StatusCode};
use axum::Router;
use futures_util::{TryStreamExt as _, stream};
use prost::Message as _;

use crate::call::Call;
use crate::error::{Code, PolarisError, PolarisResult};
use crate::files::{publish, read};
use crate::messages::{DiscoverRequest, Response};
use crate::naming::discovery::DiscoveryResponder;
use crate::naming::provider;

/// Maximum size of a request in the stream of `Discover`, in bytes.
const DISCOVER_BYTES_MAX: usize = 16 << 10;

/// Maximum size of a request without the content of a file, in bytes.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// Maximum size of a request with a file or a contract, in bytes. It is the default of gRPC.
const CONTENT_BYTES_MAX: usize = 4 << 20;

/// Number of requests of one stream that are answered at the same time.
const DISCOVERIES_MAX: usize = 32;

/// Serves both ports of a listener.
pub(crate) struct PolarisServer {
    context: Arc<AdapterContext>,
    discovery: Arc<DiscoveryResponder>,
}

impl PolarisServer {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Arc<Self> {
        Arc::new(Self {
            context: Arc::clone(context),
            discovery: Arc::new(DiscoveryResponder::new()),
        })
    }

    pub(crate) async fn handle(self: Arc<Self>, mut request: HttpRequest) -> HttpResponse {
        let (call, uri) = (Call::new(&self.context, &request), request.uri.clone());
        let (small, large, it) = (REQUEST_BYTES_MAX, CONTENT_BYTES_MAX, &mut request);
        grpc::unary(match uri.path().strip_prefix("/v1.Polaris").unwrap_or_default() {
            "GRPC/Discover" => return self.discover(call, it),
            "GRPC/ReportClient" => unary(call, it, small, provider::locate_client).await,
            "GRPC/RegisterInstance" => unary(call, it, small, provider::register).await,
            "GRPC/Heartbeat" => unary(call, it, small, provider::heartbeat).await,
            "GRPC/DeregisterInstance" => unary(call, it, small, provider::deregister).await,
            "ConfigGRPC/GetConfigFile" => unary(call, it, small, read::file).await,
            "ConfigGRPC/WatchConfigFiles" => unary(call, it, small, read::watch).await,
            "ConfigGRPC/GetConfigFileMetadataList" => unary(call, it, small, read::group).await,
            "ConfigGRPC/CreateConfigFile" => unary(call, it, large, publish::create).await,
            "ConfigGRPC/UpdateConfigFile" => unary(call, it, large, publish::update).await,
            "ConfigGRPC/PublishConfigFile" => unary(call, it, small, publish::release).await,
            "ConfigGRPC/UpsertAndPublishConfigFile" => {
                unary(call, it, large, publish::at_once).await
            }
            "ServiceContractGRPC/ReportServiceContract"
            | "ServiceContractGRPC/GetServiceContract" => unary(call, it, large, ignore).await,
            _ => {
                Err(GrpcStatus::new(grpc::GrpcCode::Unimplemented, format!("unknown method {uri}")))
            }
        })
    }

    /// Answers each request of a stream. Clients find the request by the names in the response, so a
    /// read that waits for the servers holds up no other.
    fn discover(&self, call: Call, request: &mut HttpRequest) -> HttpResponse {
        let reader = Box::new(MessageReader::new(request, DISCOVER_BYTES_MAX));
        let requests = stream::try_unfold(reader, |mut reader| async move {
            let Some(message) = reader.next_message().await? else { return Ok(None) };
            Ok::<_, GrpcStatus>(Some((DiscoverRequest::decode(message)?, reader)))
        });
        let shared = Arc::new((Arc::clone(&self.discovery), call));
        let responses = requests.map_ok(move |request| {
            let shared = Arc::clone(&shared);
            // The queue would copy this large future several times.
            Box::pin(async move { Ok(shared.0.answer(&shared.1, request).await) })
        });
        grpc::streaming_lists(request, responses.try_buffer_unordered(DISCOVERIES_MAX))
    }
}

async fn unary<Q, R, F>(
    call: Call,
    request: &mut HttpRequest,
    bytes_max: usize,
    method: fn(Call, Q) -> F,
) -> Result<EncodedMessage, GrpcStatus>
where
    Q: prost::Message + Default,
    R: prost::Message,
    F: Future<Output = PolarisResult<R>>,
{
    let decoded = Q::decode(grpc::read_message(request, bytes_max).await?)?;
    match Box::pin(method(call, decoded)).await {
        Ok(response) => Ok(EncodedMessage::encode(&response)),
        // Clients only move to their next address after an error of gRPC.
        Err(PolarisError { code: Code::Unavailable, info }) => {
            Err(GrpcStatus::new(grpc::GrpcCode::Unavailable, info))
        }
        // All responses begin with these two fields.
        Err(PolarisError { code, info }) => Ok(EncodedMessage::encode(&Response {
            code: Some(code as u32),
            info: Some(info),
            ..Response::default()
        })),
    }
}

/// Accepts a request for a feature that Muster lacks. After an error, clients would log and repeat it.
async fn ignore(_: Call, (): ()) -> PolarisResult<Response> {
    Ok(provider::success())
}

impl HttpProtocol for PolarisServer {
    fn router(self: Arc<Self>) -> Router {
        let text = "this port serves the gRPC of Polaris's libraries; there is no HTTP API";
        Router::new()
            .fallback(move || async move { adapter::http::text(StatusCode::NOT_FOUND, text) })
    }

    fn route_path(&self, request: &HttpRequest) -> HttpResult<String> {
        Ok(request.path().to_owned())
    }
}
