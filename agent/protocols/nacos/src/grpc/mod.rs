//! The API of Nacos 2 and 3. A client opens one stream, on which it introduces itself and gets
//! pushes. Its calls belong to that stream because they arrive on the same connection.
//!
//! Errors are responses with the status `OK`, because any other status costs the connection.
//!
//! | module | contents |
//! |---|---|
//! | `requests` | answers the calls of a session |
//! | `fuzzy_watches` | the requests and pushes of fuzzy watches |
//! | `locks` | the requests and pushes of locks |
//! | `push_stream` | the stream, with which a session begins and ends |
//! | `session` | what belongs to a connection |
//! | `payload` | encodes and decodes messages (no I/O) |

mod fuzzy_watches;
mod locks;
mod payload;
mod push_stream;
mod requests;
mod session;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter::grpc::{self, EncodedMessage, GrpcCode, GrpcStatus, MessageReader};
use adapter::http::{HttpRequest, HttpResponse};
use bytes::Bytes;
use model::text::shortened;

pub(crate) use self::payload::GrpcMessage;
use self::payload::{ERROR_RESPONSE, GrpcRequest, response};
use self::push_stream::PushStream;
use self::requests::RequestKind;
use self::session::GrpcSession;
use crate::access::ClusterAccess;
use crate::config::ConfigService;
use crate::error::NacosResult;
use crate::fields::{REQUEST_BYTES_MAX, object};
use crate::naming::NamingService;

/// Maximum size of a message on the stream, in bytes.
const STREAM_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// Pause between two looks for the session of a call that has overtaken the client's introduction.
const SETUP_PAUSE: Duration = Duration::from_millis(10);

/// Number of these looks.
const SETUP_LOOKS: u32 = 100;

/// Serves the gRPC calls of a listener.
pub(crate) struct GrpcApi {
    access: Arc<ClusterAccess>,
    naming: Arc<NamingService>,
    configs: Arc<ConfigService>,
    /// By the id of their connection.
    sessions: Mutex<BTreeMap<u64, Arc<GrpcSession>>>,
    open: metrics::Gauge,
    pushes: metrics::Counter,
}

impl GrpcApi {
    pub(crate) fn new(
        access: &Arc<ClusterAccess>,
        naming: &Arc<NamingService>,
        configs: &Arc<ConfigService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            access: Arc::clone(access),
            naming: Arc::clone(naming),
            configs: Arc::clone(configs),
            sessions: Mutex::default(),
            open: metrics::gauge!("muster.nacos.sessions"),
            pushes: metrics::counter!("muster.nacos.pushes", "transport" => "grpc"),
        })
    }

    pub(crate) async fn handle(self: Arc<Self>, mut request: HttpRequest) -> HttpResponse {
        if request.path() == "/BiRequestStream/requestBiStream" {
            let reader = MessageReader::new(&mut request, STREAM_MESSAGE_BYTES_MAX);
            return PushStream::respond(self, reader, &request);
        }
        if request.path() != "/Request/request" {
            return grpc::unary(Err(GrpcStatus::fixed(GrpcCode::Unimplemented, "unknown method")));
        }
        let message = match grpc::read_message(&mut request, REQUEST_BYTES_MAX).await {
            Ok(message) => message,
            Err(status) => return grpc::unary(Err(status)),
        };
        let answer = self.decode_and_call(message, request.connection.id, request.client).await;
        grpc::unary(Ok(answer.unwrap_or_else(|error| {
            response(ERROR_RESPONSE, "", Some((502, error.message.as_str())), b"")
        })))
    }

    /// Fails only if the message cannot be read.
    async fn decode_and_call(
        &self,
        message: Bytes,
        connection: u64,
        address: IpAddr,
    ) -> NacosResult<EncodedMessage> {
        let message = GrpcMessage::decode(message)?;
        Ok(self.call(&message.parse()?, connection, address).await)
    }

    async fn call(
        &self,
        request: &GrpcRequest<'_>,
        connection: u64,
        address: IpAddr,
    ) -> EncodedMessage {
        let refusal =
            |code: u16, text: &str| response(ERROR_RESPONSE, request.id(), Some((code, text)), b"");
        if request.kind == "ServerCheckRequest" {
            let fields = object(|check| {
                check.name("connectionId").plain(connection);
                check.bool("supportAbilityNegotiation", true);
            });
            return response("ServerCheckResponse", request.id(), None, &fields);
        }
        let Some((kind, answer_type)) = RequestKind::of(request.kind) else {
            return refusal(302, &format!("Muster does not offer {}", shortened(request.kind)));
        };
        let Some(session) = self.session(connection).await else {
            // After a health check, the client for Python takes Nacos's code 301 for a server that is
            // starting, and would stay without a stream for ever.
            let code = if kind == RequestKind::SignOfLife { 503 } else { 301 };
            return refusal(code, "Connection is unregistered.");
        };
        session.touch();
        match self.answer(kind, request, &session, address).await {
            Ok(fields) => response(answer_type, request.id(), None, &fields),
            Err(error) => {
                let (code, fields) = kind.failure(&error);
                response(answer_type, request.id(), Some((code, error.message.as_str())), fields)
            }
        }
    }

    async fn session(&self, connection: u64) -> Option<Arc<GrpcSession>> {
        for _ in 0..SETUP_LOOKS {
            let found = rt::lock(&self.sessions).get(&connection).cloned();
            if found.is_some() {
                return found;
            }
            tokio::time::sleep(SETUP_PAUSE).await;
        }
        None
    }
}
