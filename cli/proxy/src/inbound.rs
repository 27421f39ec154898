//! Connections from other services: the handshake, the intentions, and the connection to the
//! service.
//!
//! How a connection ends tells the calling proxy what has happened. A denied connection ends in good
//! order. One that the service does not accept is broken off, and so counts as a failure of this
//! instance.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::connect::{Intention, decide};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::DropGuard;

use crate::address::within;
use crate::api::{AgentRequest, AnswerHandler, ProxyContext, json, list};
use crate::identity::CertificateFollower;
use crate::settings::InboundSettings;
use crate::tunnel::Tunnel;

/// Time for which the data of a denied client is discarded. Closing a socket with unread data would
/// reset the connection.
const DISCARD_MAX: Duration = Duration::from_secs(1);

/// The proxy's knowledge of the intentions for its service.
enum KnownIntentions {
    NotYet,
    /// The agent has refused the read, for example because the token was deleted.
    Refused,
    Known {
        intentions: Vec<Intention>,
        allows_by_default: bool,
    },
}

/// Serves the connections from other services.
pub(crate) struct InboundServer {
    context: Arc<ProxyContext>,
    identity: Arc<CertificateFollower>,
    pub(crate) settings: InboundSettings,
    intentions: watch::Receiver<KnownIntentions>,
    _following: DropGuard,
}

impl InboundServer {
    /// Returns when the intentions are known.
    pub(crate) async fn start(
        context: &Arc<ProxyContext>,
        identity: &Arc<CertificateFollower>,
        settings: InboundSettings,
    ) -> Self {
        let (sender, mut intentions) = watch::channel(KnownIntentions::NotYet);
        let service = identity.service.clone();
        let read = AgentRequest::get("/v1/connect/intentions/match", "")
            .with("by", "destination")
            .with("name", &service);
        let handler: AnswerHandler = Box::new(move |result| {
            sender.send_replace(match result {
                Ok(answer) => {
                    let body = json(answer)?;
                    let found = body.get(&service).ok_or("the answer lacks the service")?;
                    let all: Option<_> = list(found).iter().map(Intention::from_json).collect();
                    let intentions = all.ok_or("the answer has an incomplete intention")?;
                    KnownIntentions::Known {
                        intentions,
                        allows_by_default: answer.allows_by_default,
                    }
                }
                Err(error) if error.is_refusal => KnownIntentions::Refused,
                Err(_) => return Ok(()),
            });
            Ok(())
        });
        let following = context.follow(read, handler);
        let _ = intentions.wait_for(|known| matches!(known, KnownIntentions::Known { .. })).await;
        let (context, identity) = (Arc::clone(context), Arc::clone(identity));
        Self { context, identity, settings, intentions, _following: following }
    }

    /// Serves one connection until it ends.
    pub(crate) async fn serve(&self, socket: TcpStream, client: SocketAddr) {
        // Box the handshake, so that an open connection does not keep its memory.
        if let Some(tunnel) = Box::pin(self.open(socket, client)).await {
            tunnel.run(&|_| {}).await;
        }
    }

    async fn open(&self, socket: TcpStream, client: SocketAddr) -> Option<Tunnel> {
        let warn = |message: &str, error: String| {
            if self.context.may_warn() {
                tracing::warn!(%client, error, "{message}");
            }
        };
        let tls = self.identity.tls()?;
        let handshake = TlsAcceptor::from(Arc::clone(&tls.server)).accept(socket);
        let mut stream = match within(self.settings.handshake_timeout, handshake).await {
            Ok(stream) => stream,
            // Health checks connect and close again.
            Err(error) if is_disconnect(&error) => return None,
            Err(error) => {
                let cause = tls::explain_server(&error).unwrap_or_else(|| error.to_string());
                warn("handshake with a client failed", cause);
                return None;
            }
        };
        let peer = tls.peer(stream.get_ref().1.peer_certificates(), &self.context.clock);
        let peer = peer.map_err(|error| warn("handshake with a client failed", error)).ok()?;
        if let Some(reason) = self.denial(&peer.service) {
            if self.context.may_warn() {
                tracing::warn!(source = &*peer.service, destination = self.identity.service.as_str(),
                    datacenter = &*peer.datacenter, %client, reason, "connection denied");
            }
            let closing = async {
                stream.shutdown().await?;
                tokio::io::copy(stream.get_mut().0, &mut tokio::io::sink()).await
            };
            let _ = within(DISCARD_MAX, closing).await;
            return None;
        }
        let service = &self.settings.service;
        let plain = within(self.settings.connect_timeout, service.connect()).await;
        let failed = |error| warn("cannot connect to the service", format!("{service}: {error}"));
        let plain = plain.map_err(failed).ok()?;
        tracing::debug!(source = &*peer.service, %client, "connection allowed");
        let (socket, connection) = stream.into_inner();
        Some(Tunnel::new(socket, connection.into(), plain))
    }

    /// Returns why a service may not connect; `None` if it may.
    fn denial(&self, source: &str) -> Option<String> {
        match &*self.intentions.borrow() {
            KnownIntentions::Known { intentions, allows_by_default } => {
                let decision =
                    decide(intentions, source, &self.identity.service, *allows_by_default);
                (!decision.is_allowed).then(|| decision.to_string())
            }
            KnownIntentions::NotYet | KnownIntentions::Refused => {
                Some("the proxy's token may not read the intentions".to_owned())
            }
        }
    }
}

fn is_disconnect(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}
