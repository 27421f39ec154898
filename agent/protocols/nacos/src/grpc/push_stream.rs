//! The stream of a connection, with which its session begins and ends.
//!
//! It has no task and no queue. The connection asks for the next push when the client has room.

use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use adapter::ClientConnection;
use adapter::grpc::{self, EncodedMessage, GrpcCode, GrpcStatus, MessageReader};
use adapter::http::{HttpRequest, HttpResponse};
use cluster::leases::ConnectionEnd;
use futures_util::stream;
use tokio::time::Sleep;

use super::GrpcApi;
use super::payload::{GrpcMessage, detection_request, push};
use super::session::GrpcSession;

/// Time without a message after which the client is asked for one. Clients send one every 5 s.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Time in which the client must then answer. Its instances stay for some seconds more.
const DETECTION_MAX: Duration = Duration::from_secs(4);

/// The features that clients may use, beyond the requests of Nacos 2.0.
const ABILITIES: &str =
    r#"{"supportPersistentInstanceByGrpc":true,"fuzzyWatch":true,"lock":true,"mcp":false}"#;

/// The end of a stream whose session cannot go on, for example because its lease is lost.
const SESSION_ENDED: GrpcStatus =
    GrpcStatus::fixed(GrpcCode::Unavailable, "the session has ended; connect again");

/// The end of a stream whose client has not answered in time.
const SILENT: GrpcStatus =
    GrpcStatus::fixed(GrpcCode::Unavailable, "the client was silent for too long");

/// The pushes to one client. Dropping it ends the session and closes the connection.
pub(super) struct PushStream {
    api: Arc<GrpcApi>,
    reader: MessageReader,
    connection: Arc<ClientConnection>,
    address: IpAddr,
    /// `None` until the client has introduced itself.
    session: Option<Arc<GrpcSession>>,
    timer: Pin<Box<Sleep>>,
    end: ConnectionEnd,
}

impl PushStream {
    pub(super) fn respond(
        api: Arc<GrpcApi>,
        reader: MessageReader,
        request: &HttpRequest,
    ) -> HttpResponse {
        let timer = Box::pin(tokio::time::sleep(SILENCE_MAX));
        let (connection, address) = (Arc::clone(&request.connection), request.client);
        let this = Box::new(Self {
            api,
            reader,
            connection,
            address,
            session: None,
            timer,
            end: ConnectionEnd::Closed,
        });
        grpc::streaming_lists(
            request,
            stream::unfold(this, |mut this| async move {
                let next = this.next_push().await.transpose()?;
                Some((next, this))
            }),
        )
    }

    /// Returns `None` if the client has ended the stream. The agent ends it only with an error,
    /// because the client for Python does not connect again after the status `OK`.
    async fn next_push(&mut self) -> Result<Option<EncodedMessage>, GrpcStatus> {
        let session = match self.session.clone() {
            Some(session) => session,
            None => {
                let (session, acknowledgement) = self.set_up().await?;
                if acknowledgement.is_some() {
                    return Ok(acknowledgement);
                }
                session
            }
        };
        loop {
            tokio::select! {
                biased;
                received = self.reader.next_message() => match received? {
                    Some(message) => session.on_acknowledgement(message),
                    None => return Ok(None),
                },
                message = poll_fn(|cx| session.poll_push(cx)) => {
                    let message = message.ok_or(SESSION_ENDED)?;
                    self.api.pushes.increment(1);
                    return Ok(Some(message));
                }
                () = &mut self.timer => {
                    let (heard, now) = (session.last_heard(), self.api.access.context.clock.now());
                    if now < heard + SILENCE_MAX {
                        self.timer.as_mut().reset(heard + SILENCE_MAX);
                    } else if now >= heard + SILENCE_MAX + DETECTION_MAX {
                        // After a stall of this process, the client has not been asked. If it still
                        // runs, it has given up this connection, or will open another one.
                        self.end = ConnectionEnd::TimedOut;
                        return Err(SILENT);
                    } else {
                        self.timer.as_mut().reset(now + DETECTION_MAX);
                        return Ok(Some(detection_request()));
                    }
                }
            }
        }
    }

    /// Waits for the client's introduction. Returns the session, and the answer if it expects one.
    async fn set_up(&mut self) -> Result<(Arc<GrpcSession>, Option<EncodedMessage>), GrpcStatus> {
        let first = tokio::select! {
            biased;
            first = self.reader.next_message() => first?,
            () = &mut self.timer => return Err(SILENT),
        };
        let first = first.and_then(|first| GrpcMessage::decode(first).ok());
        let setup = first.as_ref().and_then(|first| first.parse().ok());
        let setup = setup.filter(|setup| setup.kind == "ConnectionSetupRequest").ok_or(
            GrpcStatus::fixed(
                GrpcCode::InvalidArgument,
                "the stream must begin with its setup request",
            ),
        )?;
        let context = &self.api.access.context;
        let session = Arc::new(GrpcSession::new(context, &self.api.configs, &setup, self.address));
        let mut sessions = rt::lock(&self.api.sessions);
        if sessions.contains_key(&self.connection.id) {
            return Err(GrpcStatus::fixed(
                GrpcCode::AlreadyExists,
                "the connection has a stream already",
            ));
        }
        sessions.insert(self.connection.id, Arc::clone(&session));
        drop(sessions);
        self.api.open.increment(1.0);
        self.session = Some(Arc::clone(&session));
        // Clients without a table of abilities do not know this request.
        let acknowledgement = setup.body["abilityTable"].is_object().then(|| {
            push("SetupAckRequest", "internal", &|ack| ack.name("abilityTable").raw(ABILITIES))
        });
        Ok((session, acknowledgement))
    }
}

impl Drop for PushStream {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        rt::lock(&self.api.sessions).remove(&self.connection.id);
        self.api.open.decrement(1.0);
        // If the agent stops, its clients still run, and need time to move to another one.
        if !self.api.access.context.tasks.is_stopping() {
            session.end_leases(self.end);
        }
        self.connection.close();
    }
}

#[cfg(test)]
mod tests {

    use adapter::AdapterContext;
    use adapter::http::Body;
    use axum::body::HttpBody as _;
    use cluster::fake::FakeServers;
    use model::rpc::{ClientProtocol, RpcError};
    use tokio::sync::mpsc;

    use super::*;
    use crate::access::ClusterAccess;
    use crate::config::ConfigService;
    use crate::naming::NamingService;

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_is_asked_and_then_dropped() {
        let servers = FakeServers::new(|_| Err(RpcError::NoServers));
        let context = Arc::new(AdapterContext::fake(ClientProtocol::NACOS, servers.backend()));
        let access = Arc::new(ClusterAccess::new(Arc::clone(&context)));
        let api = GrpcApi::new(&access, &NamingService::new(&access), &ConfigService::new(&access));
        let (sender, mut sent) = mpsc::channel::<Result<Vec<u8>, !>>(2);
        let send = |kind: &str| {
            let message = push(kind, "internal", &|_| {});
            let length = (message.payload().len() as u32).to_be_bytes();
            sender.try_send(Ok([&[0][..], &length[..], message.payload()].concat())).expect("room");
        };
        let client = IpAddr::from([127, 0, 0, 1]);
        let body = Body::from_stream(stream::poll_fn(move |cx| sent.poll_recv(cx)));
        let call = ::http::Request::post("/BiRequestStream/requestBiStream").body(body);
        let connection = Arc::new(ClientConnection::new(&context, (client, 1).into(), None));
        let request = HttpRequest::new(&context, call.expect("valid"), connection);
        let mut pushes = Arc::clone(&api).handle(request).await.into_body();
        let mut next_frame = async || {
            poll_fn(|cx| Pin::new(&mut pushes).poll_frame(cx))
                .await
                .expect("a frame")
                .expect("no error")
        };
        let start = context.clock.now();
        send("ConnectionSetupRequest");
        for (seconds, answers) in [(20, true), (40, false)] {
            let push = next_frame().await.into_data().expect("a push");
            assert!(String::from_utf8_lossy(&push).contains("ClientDetectionRequest"));
            assert_eq!(start.elapsed().as_secs(), seconds);
            if answers {
                send("ClientDetectionResponse");
            }
        }
        assert_eq!(next_frame().await.into_trailers().expect("the end")["grpc-status"], "14");
        assert_eq!(start.elapsed().as_secs(), 44);
        assert!(rt::lock(&api.sessions).is_empty());
    }
}
