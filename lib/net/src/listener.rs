//! Accepts connections on the RPC port and limits their number.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rt::net::{TcpListener, TcpStream};
use rt::{ConnectionLimit, ConnectionPermit, Tasks};
use tls::RpcTlsSource;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::connection::Connection;
use crate::handshake::HandshakeError;
use crate::inbound::CloseReason;
use crate::policy::PeerProof;
use crate::secure::AcceptRules;
use crate::{
    Channel, Handler, HandshakeRefusal, Identity, Limits, Peer, PeerPolicy, inbound, secure, socket,
};

/// Pause after a failed attempt to accept a connection. For example, there may be no free file
/// descriptors. Without the pause, the loop would use a whole processor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until `tasks` is stopped. Each connection is served by a task of its own,
/// and uses the settings of `tls` that are current when it starts. `connections` limits the number
/// of open connections.
pub async fn serve(
    listener: TcpListener,
    identity: Identity,
    handler: Arc<dyn Handler>,
    limits: Limits,
    connections: ConnectionLimit,
    tls: RpcTlsSource,
    tasks: &Tasks,
) {
    let policy = handler.policy();
    let shared = Arc::new(ListenerState { identity, handler, limits, tls, policy });
    let accepted_counter = metrics::counter!("rpc.accept_conn");
    let stop = tasks.token();
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (socket, address) = match accepted {
            Ok(accepted) => accepted,
            Err(cause) => {
                tracing::warn!(%cause, "cannot accept an RPC connection; retrying");
                rt::problems::ACCEPT.fail("RPC", &cause);
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        accepted_counter.increment(1);
        let open = match connections.admit(address.ip()) {
            Ok(permit) => OpenConnection::new(permit),
            Err(reached) => {
                refused("too_many");
                let limit = match reached {
                    rt::TooManyConnections::FromAddress => "per address",
                    rt::TooManyConnections::InTotal => "total",
                };
                tracing::debug!(%address, limit,
                    "RPC connection rejected: too many are open from this address or in total");
                continue;
            }
        };
        let (shared, tasks_of_it) = (Arc::clone(&shared), tasks.clone());
        tasks.spawn("rpc connection", async move {
            connection(&shared, socket, address, &tasks_of_it, open).await;
        });
    }
}

struct ListenerState {
    identity: Identity,
    handler: Arc<dyn Handler>,
    limits: Limits,
    tls: RpcTlsSource,
    policy: PeerPolicy,
}

/// Counts an open connection, for the metrics and the limits, until this value is dropped.
struct OpenConnection {
    _permit: ConnectionPermit,
}

impl OpenConnection {
    fn new(permit: ConnectionPermit) -> Self {
        metrics::gauge!("muster.rpc.connections").increment(1.0);
        Self { _permit: permit }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        metrics::gauge!("muster.rpc.connections").decrement(1.0);
        if std::thread::panicking() {
            metrics::counter!("muster.rpc.connection_panics").increment(1);
        }
    }
}

fn refused(reason: &'static str) {
    metrics::counter!("muster.rpc.connections_refused", "reason" => reason).increment(1);
}

async fn connection(
    shared: &Arc<ListenerState>,
    socket: TcpStream,
    address: SocketAddr,
    tasks: &Tasks,
    open: OpenConnection,
) {
    let stop = tasks.token();
    if let Err(cause) =
        socket::prepare(&socket, shared.limits.silence_max, shared.limits.silence_max)
    {
        tracing::debug!(%address, %cause, "RPC connection closed: cannot set socket options");
        return;
    }
    let handshaken = {
        let tls = Arc::clone(&shared.tls.borrow());
        let rules = AcceptRules {
            us: &shared.identity,
            lineage: shared.handler.lineage(),
            tls: &tls,
            policy: &shared.policy,
            source: address.ip(),
        };
        // The state of a handshake is large, and is needed only at the start.
        let accepting = Box::pin(secure::accept(socket, rules));
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            handshaken = timeout(shared.limits.handshake_timeout, accepting) => handshaken,
        }
    };
    let (hello, proof, connection) = match handshaken {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(error)) => return log_refusal(address, &error),
        Err(_) => {
            refused("timeout");
            tracing::debug!(%address,
                "RPC connection closed: the other side did not complete the handshake in time");
            return;
        }
    };
    let peer = Peer {
        address,
        node_id: hello.node_id,
        role: hello.role,
        datacenter: hello.datacenter,
        state_version: hello.state_version,
    };
    let channel = hello.channel;
    let (silence, keepalive) =
        (shared.limits.silence(channel), shared.limits.keepalive(channel, peer.role));
    let prepared =
        connection.socket().and_then(|socket| socket::prepare(socket, silence, keepalive));
    if let Err(cause) = prepared {
        tracing::debug!(%address, %cause, "RPC connection closed: cannot set socket options");
        return;
    }
    tracing::debug!(%address, node = %peer.node_id, %channel, "RPC connection accepted");
    let Some(threads) = shared.handler.threads(channel) else {
        return serve_connection(shared, connection, peer, proof, channel, stop, open).await;
    };
    let connection = match connection.move_to(&threads) {
        Ok(connection) => connection,
        Err(cause) => {
            return tracing::debug!(%address, %cause,
                "RPC connection closed: cannot move it to the threads that serve it");
        }
    };
    let shared = Arc::clone(shared);
    let _runtime = threads.enter();
    tasks.spawn("rpc connection", async move {
        serve_connection(&shared, connection, peer, proof, channel, stop, open).await;
    });
}

/// Serves a connection after its handshake.
async fn serve_connection(
    shared: &ListenerState,
    connection: Connection,
    peer: Peer,
    proof: PeerProof,
    channel: Channel,
    stop: CancellationToken,
    _open: OpenConnection,
) {
    let ListenerState { handler, limits, policy, .. } = shared;
    let revoked = policy.until_revoked(&proof);
    let end = tokio::select! {
        biased;
        end = inbound::run(connection, peer.clone(), channel, handler, limits, stop) => end,
        () = rt::only_when_woken(Box::pin(revoked)) => CloseReason::Stopped,
    };
    tracing::debug!(address = %peer.address, %channel, reason = %end, "RPC connection ended");
    if !matches!(end, CloseReason::Stopped) {
        shared.handler.lost(&peer);
    }
}

fn log_refusal(address: SocketAddr, error: &HandshakeError) {
    let reason = match error {
        HandshakeError::Refused(_) => "handshake",
        HandshakeError::Protocol(_) | HandshakeError::Garbage => "protocol",
        HandshakeError::Tls(_) => "tls",
        HandshakeError::Io(_) => "broken",
    };
    refused(reason);
    match error {
        // The rule that refused it has logged this.
        HandshakeError::Refused(HandshakeRefusal::PublicSource(_)) => {}
        // Log the refusal on this side too, because the peer probably has a wrong setting and the
        // operators of both sides should see it.
        HandshakeError::Refused(refusal) => {
            tracing::warn!(%address, reason = %refusal,
                "RPC connection rejected; the connecting node has received the reason");
        }
        HandshakeError::Tls(reason) => {
            tracing::warn!(%address, %reason,
                "RPC connection rejected: TLS with the connecting node failed");
        }
        _ => tracing::debug!(%address, %error, "RPC connection closed: the handshake failed"),
    }
}
