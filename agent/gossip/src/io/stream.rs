//! The steps of an exchange over a stream, such as reading a frame. Each connection carries one
//! exchange.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use model::NodeId;
use rt::ConnectionPermit;
use rt::net::TcpStream;
use tokio::time::timeout;

use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::peers::{self, PeersFile};
use crate::keyring::handshake::HandshakeError;
use crate::keyring::query::KeyringTarget;
use crate::wire::exchange::{HELLO_MAX, STATE_MAX, frame};

/// The next step of an exchange over a stream, or of a file operation. It is a future that the
/// driver polls.
pub(crate) type IoStepFuture = Pin<Box<dyn Future<Output = IoStepResult> + Send>>;

/// The other side of an incoming stream. The stream counts against the limit of connections until
/// this value is dropped.
#[derive(Debug)]
pub(crate) struct IncomingPeer {
    pub(crate) address: SocketAddr,
    pub(crate) _permit: ConnectionPermit,
}

pub(crate) enum IoStepResult {
    /// A node has contacted us and sent its hello.
    Hello { stream: PeerStream, from: IncomingPeer, hello: Vec<u8> },
    /// A node that contacted us has also sent entries of its member table.
    State { stream: PeerStream, from: IncomingPeer, hello: Vec<u8>, state: Vec<u8> },
    /// An exchange that this node started has ended.
    Dialed { token: u64, answer: Result<(Vec<u8>, Option<Vec<u8>>), String> },
    /// A member has answered a keyring request over a stream, or the request failed.
    Replied { target: KeyringTarget, reply: Result<Vec<u8>, String> },
    /// Writing the file of known peers has ended.
    Persisted(Result<(), String>),
    /// This member's port refused a datagram from this node.
    Refused(NodeId),
    /// This member's port has accepted a connection from this node.
    Listening(NodeId),
    /// A member has answered a ping that this node sent over TCP.
    Pong { node: NodeId, pong: Vec<u8> },
    /// A member has sent a message of another protocol.
    Message { from: NodeId, body: Vec<u8> },
    /// Writing the keyring's file has ended.
    KeysStored(Result<(), String>),
    /// The stream has ended normally.
    Done,
    /// The other side has no key in common with us, or only one side encrypts.
    WrongKey { from: SocketAddr, why: HandshakeError },
    /// The stream broke, or the other side violated the protocol.
    Broken,
}

/// Performs the handshake of an incoming stream and reads the hello.
pub(crate) fn accept(
    stream: TcpStream,
    from: IncomingPeer,
    params: HandshakeParams,
    limit: Duration,
) -> IoStepFuture {
    let greet = async move {
        let mut stream = PeerStream::accept(stream, &params).await?;
        let hello = stream.read_frame(HELLO_MAX).await?;
        io::Result::Ok((stream, hello))
    };
    Box::pin(async move {
        match timeout(limit, greet).await {
            Ok(Ok((stream, hello))) => IoStepResult::Hello { stream, from, hello },
            Ok(Err(error)) => match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(why @ (HandshakeError::WrongKey | HandshakeError::OneSided)) => {
                    IoStepResult::WrongKey { from: from.address, why: *why }
                }
                _ => IoStepResult::Broken,
            },
            Err(_) => IoStepResult::Broken,
        }
    })
}

/// Reads the member-table entries that follow an accepted hello.
pub(crate) fn read_state(
    mut stream: PeerStream,
    from: IncomingPeer,
    hello: Vec<u8>,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        match timeout(limit, stream.read_frame(STATE_MAX)).await {
            Ok(Ok(state)) => IoStepResult::State { stream, from, hello, state },
            _ => IoStepResult::Broken,
        }
    })
}

/// Sends the response and closes the stream.
pub(crate) fn answer(
    mut stream: PeerStream,
    to: IncomingPeer,
    frames: Vec<Vec<u8>>,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let _until_done = to;
        let sent = timeout(limit, async {
            for body in &frames {
                stream.write_frame(body).await?;
            }
            stream.finish().await
        })
        .await;
        if matches!(sent, Ok(Ok(()))) { IoStepResult::Done } else { IoStepResult::Broken }
    })
}

/// Contacts another node, and exchanges member tables with it.
pub(crate) fn dial(
    token: u64,
    to: SocketAddr,
    hello: Vec<u8>,
    state: Vec<u8>,
    params: HandshakeParams,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let exchange = exchange(to, &hello, &state, &params);
        IoStepResult::Dialed { token, answer: within(limit, exchange).await }
    })
}

/// Sends a single request to a member and reads its reply.
pub(crate) fn ask(
    target: KeyringTarget,
    question: Vec<u8>,
    params: HandshakeParams,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let asked = async {
            let mut stream = PeerStream::connect(target.address, &params).await?;
            stream.write_frame(&question).await?;
            stream.read_frame(HELLO_MAX).await
        };
        IoStepResult::Replied { target, reply: within(limit, asked).await }
    })
}

/// Writes the file of known peers on a blocking thread.
pub(crate) fn persist(path: std::path::PathBuf, peers: PeersFile) -> IoStepFuture {
    Box::pin(async move {
        let written = rt::spawn_blocking(move || peers::store(&path, &peers)).await;
        IoStepResult::Persisted(match written {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(error) => Err(error.to_string()),
        })
    })
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, String> {
    match timeout(limit, work).await {
        Ok(result) => result.map_err(|cause| cause.to_string()),
        Err(_) => Err(format!("no answer within {limit:?}")),
    }
}

async fn exchange(
    to: SocketAddr,
    hello: &[u8],
    state: &[u8],
    params: &HandshakeParams,
) -> io::Result<(Vec<u8>, Option<Vec<u8>>)> {
    let mut stream = PeerStream::connect(to, params).await?;
    // Sending fails if the other side has refused us and closed the stream. Its answer says why, so
    // the error of sending counts only if there is no answer.
    let sending = async {
        stream.write_frame(hello).await?;
        stream.write_frame(state).await
    };
    let welcome = match (sending.await, stream.read_frame(HELLO_MAX).await) {
        (Err(unsent), Err(unread)) if unread.kind() == io::ErrorKind::UnexpectedEof => Err(unsent),
        (_, welcome) => welcome,
    }?;
    if welcome.first() == Some(&frame::REFUSAL) {
        return Ok((welcome, None));
    }
    let state = stream.read_frame(STATE_MAX).await?;
    Ok((welcome, Some(state)))
}
