//! The accept loop: applies the limit of connections, and starts a task for each connection.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rt::{ConnectionLimit, ConnectionPermit, ProblemKind, Tasks, TooManyConnections};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::closing::{RESPOND_MAX, respond};
use crate::https::HttpsAcceptor;
use crate::listener::{AcceptedConnection, Listener};

/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Maximum number of connections that are refused with a response at the same time. The response
/// gives the reason. Each of these connections takes a file descriptor for up to a second. All
/// other refused connections are closed without a response.
const REFUSALS_MAX: usize = 256;

/// A client is refused, because the listeners have used up their share of the open files.
pub static OPEN_FILES: ProblemKind = ProblemKind::new(
    "open-files",
    "accept all clients, because it may open too few files",
    "Raise LimitNOFILE of the service, or ulimit -n, and restart it. Or close idle connections.",
)
.severe()
.at_once()
.lapsing(60);

/// Serves the connections of one protocol. It is cloned for each connection.
pub trait ConnectionServer: Clone + Send + 'static {
    /// Whether clients understand a response of HTTP. Others are refused without one.
    fn uses_http(&self) -> bool {
        true
    }

    /// Gets the address and port of a TCP client, before its connection is served.
    fn set_peer(&mut self, _address: SocketAddr) {}

    /// Gets the verified certificate of a client, before its connection is served.
    fn set_certificate(&mut self, _der: &[u8]) {}

    /// Serves one connection until it ends, or until the agent stops. `client` is `None` for a Unix
    /// socket. The connection counts against the limit until `permit` is dropped.
    fn serve<S>(
        self,
        stream: S,
        client: Option<IpAddr>,
        permit: ConnectionPermit,
    ) -> impl Future<Output = ()> + Send + 'static
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static;
}

/// Accepts connections until the tasks are stopped. All listeners share the limit `connections`.
/// `tls` is used only if the listener was bound for HTTPS.
pub async fn accept<P: ConnectionServer>(
    listener: Listener,
    tls: HttpsAcceptor,
    server: P,
    connections: ConnectionLimit,
    tasks: Tasks,
) {
    let tls = listener.https.then_some(tls);
    let stop = tasks.token();
    let refusals = ConnectionLimit::new(REFUSALS_MAX, REFUSALS_MAX);
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; retrying");
                rt::problems::ACCEPT.fail("", &error);
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let client = accepted.client();
        let Some(ip) = client else {
            // If the limit is reached, close the connection without a response. An explanation is
            // not necessary, because only users with access to the socket file can connect.
            match connections.admit_local() {
                Ok(permit) => begin(accepted, tls.as_ref(), server.clone(), &tasks, permit),
                Err(_) => note_lack_of_files(&connections),
            }
            continue;
        };
        match connections.admit(ip) {
            Ok(permit) => begin(accepted, tls.as_ref(), server.clone(), &tasks, permit),
            Err(reached) => {
                metrics::counter!("http.connections_refused").increment(1);
                if reached == TooManyConnections::InTotal {
                    note_lack_of_files(&connections);
                }
                if server.uses_http()
                    && let Ok(permit) = refusals.admit(ip)
                {
                    let refusal = refuse(accepted, tls.clone(), reached, permit);
                    tasks.spawn_until_stop("http.refuse", refusal);
                }
            }
        }
    }
}

/// Reports the problem, and logs its beginning.
fn note_lack_of_files(connections: &ConnectionLimit) {
    let open = connections.open();
    if OPEN_FILES.fail("", format_args!("{open} connections are open")) {
        tracing::warn!(open, "refusing connections: raise the limit of open files");
    }
}

/// Starts a task that serves the connection. A TLS handshake is part of this task, so a slow client
/// never delays others.
fn begin<P: ConnectionServer>(
    accepted: AcceptedConnection,
    tls: Option<&HttpsAcceptor>,
    mut server: P,
    tasks: &Tasks,
    permit: ConnectionPermit,
) {
    let client = accepted.client();
    if let AcceptedConnection::Tcp(stream, peer) = &accepted {
        server.set_peer(*peer);
        let _ = stream.set_nodelay(true);
    }
    match (accepted, tls) {
        (AcceptedConnection::Tcp(stream, _), None) => {
            tasks.spawn("http.connection", server.serve(stream, client, permit));
        }
        (AcceptedConnection::Unix(stream), None) => {
            tasks.spawn("http.connection", server.serve(stream, client, permit));
        }
        (accepted, Some(tls)) => {
            let (tls, stop) = (tls.clone(), tasks.token());
            tasks.spawn("https.connection", async move {
                let secured = tokio::select! {
                    biased;
                    () = stop.cancelled() => return,
                    secured = tls.accept(accepted) => secured,
                };
                if let Some(stream) = secured {
                    if let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() {
                        server.set_certificate(certificate);
                    }
                    server.serve(stream, client, permit).await;
                }
            });
        }
    }
}

/// Sends a client the reason why it is not served, and closes the connection.
async fn refuse(
    accepted: AcceptedConnection,
    tls: Option<HttpsAcceptor>,
    reached: TooManyConnections,
    _permit: ConnectionPermit,
) {
    let text = match reached {
        TooManyConnections::FromAddress => {
            "Your IP is issuing too many concurrent connections, please rate limit your calls\n"
        }
        TooManyConnections::InTotal => {
            "This agent has reached its limit of connections, please try again later\n"
        }
    };
    let response = format!(
        "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nRetry-After: 1\r\n\
         Connection: close\r\nContent-Length: {}\r\n\r\n{text}",
        text.len()
    );
    let work = async {
        match (accepted, tls) {
            (accepted, Some(tls)) => {
                if let Some(stream) = tls.refusing().accept(accepted).await {
                    respond(stream, &response).await;
                }
            }
            (AcceptedConnection::Tcp(stream, _), None) => respond(stream, &response).await,
            (AcceptedConnection::Unix(stream), None) => respond(stream, &response).await,
        }
    };
    let _ = tokio::time::timeout(RESPOND_MAX, work).await;
}
