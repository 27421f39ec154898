//! Connections to servers that lead through another agent, for an agent that cannot reach them
//! itself. The other agent only copies bytes, so the handshake, TLS and tokens work as usual.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use model::backend::BoxFuture;
use rt::Rng;
use rt::net::{TcpStream, connect_from};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::outbound::OutboundConnection;
use crate::{Channel, Limits, socket};

/// Time for which only the direct connection is tried.
const HEAD_START: Duration = Duration::from_millis(250);

/// Time in which another agent must have connected to the server.
const AGENT_TIME: Duration = Duration::from_millis(500);

/// Time for a detour after the direct connection has failed. It is short, because the server has
/// probably stopped, and the caller can ask another one.
const REFUSED_TIME: Duration = Duration::from_millis(100);

/// The direct connection is tried again after one to two times this.
const RETURN_PAUSE: Duration = Duration::from_secs(15);

/// Time without an answer after which the way to a server is tested. TCP gives up only after
/// [`Limits::silence_max`], and clients do not wait that long.
const UNANSWERED_TIME: Duration = Duration::from_millis(500);

/// Shortest time between two such tests.
const TEST_PAUSE: Duration = Duration::from_secs(3);

/// The byte with which the other agent says that it has reached the server.
const CONNECTED: u8 = 1;

/// Opens a connection that a certain other agent gives to [`Pool::pass_on`](crate::Pool::pass_on).
pub type Detour = Arc<dyn Fn() -> BoxFuture<'static, io::Result<TcpStream>> + Send + Sync>;

/// Returns the detours to try for a channel to the server at an address.
pub(crate) type FindDetours = dyn Fn(SocketAddr, Channel) -> Vec<Detour> + Send + Sync;

/// The ways on which a pool can reach a server.
#[derive(Clone, Copy)]
pub(crate) struct Routes<'a> {
    /// The address from which direct connections start.
    pub(crate) source: IpAddr,
    /// `None` if only direct connections are possible.
    pub(crate) detours: Option<&'a FindDetours>,
}

/// What the connections of a pool tell each other, and their users, about silent servers.
#[derive(Default)]
pub(crate) struct SilenceSignals {
    /// Notified when a call has had no answer for [`UNANSWERED_TIME`].
    pub(crate) unanswered: Notify,
    /// Notified when the direct way to a server turns out to be blocked.
    blocked: Notify,
}

/// Connects to a server, directly if possible. Also returns the detour, if it has needed one.
pub(crate) async fn connect(
    address: SocketAddr,
    channel: Channel,
    routes: Routes<'_>,
) -> io::Result<(TcpStream, Option<Detour>)> {
    let mut direct =
        pin!(async { connect_from(routes.source, address).await.map(|it| (it, None)) });
    let Some(find) = routes.detours else { return direct.await };
    let detour = async {
        for detour in find(address, channel) {
            if let Ok(Ok(socket)) = timeout(AGENT_TIME, open(&detour)).await {
                return Some((socket, Some(detour)));
            }
        }
        None
    };
    match timeout(HEAD_START, &mut direct).await {
        Ok(Ok(connected)) => Ok(connected),
        Ok(Err(error)) => timeout(REFUSED_TIME, detour).await.ok().flatten().ok_or(error),
        Err(_) => tokio::select! {
            biased;
            result = direct => result,
            Some(connected) = detour => Ok(connected),
        },
    }
}

/// Returns a connection once the other agent has continued it to the server.
async fn open(detour: &Detour) -> io::Result<TcpStream> {
    let mut socket = detour().await?;
    match socket.read_u8().await? {
        CONNECTED => Ok(socket),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Reports unanswered calls, and returns when the connection needs another way. A firewall usually blocks
/// several servers, so the other connections are then tested too.
pub(crate) async fn until_blocked(
    connection: &OutboundConnection,
    routes: Routes<'_>,
    signals: &SilenceSignals,
) {
    // Only requests report that they are unanswered. TCP does not notice an agent that has stopped copying.
    let needs_regular_tests = connection.detour.is_some() && connection.channel != Channel::Rpc;
    loop {
        tokio::select! {
            biased;
            () = connection.until_unanswered(UNANSWERED_TIME) => signals.unanswered.notify_one(),
            () = signals.blocked.notified(), if routes.detours.is_some() => {}
            () = sleep(UNANSWERED_TIME), if needs_regular_tests => {}
        }
        if routes.detours.is_some()
            && timeout(TEST_PAUSE, needs_other_way(connection, routes)).await == Ok(true)
        {
            return signals.blocked.notify_waiters();
        }
        sleep(TEST_PAUSE).await;
    }
}

/// Whether the way of a connection no longer leads to the server, while another one does. A server that is
/// only slow still accepts connections.
async fn needs_other_way(connection: &OutboundConnection, routes: Routes<'_>) -> bool {
    let connecting = connect(connection.address, connection.channel, routes);
    match &connection.detour {
        None => matches!(connecting.await, Ok((_, Some(_)))),
        Some(own) => {
            let (old, new) = tokio::join!(timeout(AGENT_TIME, open(own)), connecting);
            new.is_ok() && !matches!(old, Ok(Ok(_)))
        }
    }
}

/// Returns when a detour is no longer needed.
pub(crate) async fn until_reachable(source: IpAddr, address: SocketAddr, rng: &Rng) {
    loop {
        sleep(RETURN_PAUSE + rng.jitter(RETURN_PAUSE)).await;
        if matches!(timeout(HEAD_START, connect_from(source, address)).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// Copies bytes between another agent and a server, until the connection ends. `detour` is that of this
/// agent's own connection. Detours cannot form a circle, because an agent carries none while it connects.
pub(crate) async fn carry(
    mut agent: TcpStream,
    source: IpAddr,
    server: SocketAddr,
    detour: Option<Detour>,
    limits: &Limits,
) -> io::Result<()> {
    let mut server = match &detour {
        Some(detour) => timeout(AGENT_TIME, open(detour)).await??,
        None => timeout(AGENT_TIME, connect_from(source, server)).await??,
    };
    for side in [&agent, &server] {
        socket::prepare(side, limits.silence_max, limits.client_keepalive)?;
    }
    agent.write_u8(CONNECTED).await?;
    let (mut from_agent, mut to_agent) = agent.split();
    let (mut from_server, mut to_server) = server.split();
    // RPC has no half-open connections, so the end of either direction ends both.
    tokio::select! {
        sent = copy(&mut from_agent, &mut to_server) => sent.map(drop),
        received = copy(&mut from_server, &mut to_agent) => received.map(drop),
    }
}
