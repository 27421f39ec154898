//! Sends and receives frames over TCP, encrypted or plain. A frame consists of a 32-bit length and
//! a body.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rt::net::TcpStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::context::CoreContext;
use crate::keyring::handshake::{
    self, ANSWER, EncryptionSettings, HandshakeError, MAGIC, OFFER_HEAD, RECORD_MAX, RECORD_TAG,
    StreamCiphers,
};
use crate::wire::exchange::{HelloRefusal, RefusalKind};

/// Maximum number of unread bytes that are discarded when a stream is closed.
const REST_MAX: u64 = 8 * 1_024 * 1_024;

/// This node's parameters for the handshake of a stream.
#[derive(Debug, Clone)]
pub(crate) struct HandshakeParams {
    pub(crate) terms: EncryptionSettings,
    /// A random number, new for each stream.
    pub(crate) nonce: [u8; 16],
    /// The address from which this node opens streams.
    pub(crate) source: IpAddr,
}

impl HandshakeParams {
    /// Returns the parameters for a stream that is opened now.
    pub(crate) fn new(ctx: &CoreContext) -> Self {
        let terms = ctx.seal.terms().clone();
        Self { terms, nonce: ctx.rng.bytes16(), source: ctx.config.bind.ip() }
    }
}

/// A stream whose handshake is complete.
#[derive(Debug)]
pub(crate) struct PeerStream {
    stream: TcpStream,
    /// The ciphers of the stream; `None` if it is not encrypted. Boxed, because the ciphers take 1
    /// KiB and streams are moved often.
    session: Option<Box<StreamCiphers>>,
}

impl PeerStream {
    /// Wraps a connection that is not encrypted, and so needs no handshake.
    pub(crate) fn plain(stream: TcpStream) -> Self {
        Self { stream, session: None }
    }

    /// Connects to an address and performs the handshake.
    pub(crate) async fn connect(to: SocketAddr, params: &HandshakeParams) -> io::Result<Self> {
        let mut stream = rt::net::connect_from(params.source, to).await?;
        stream.set_nodelay(true)?;
        let ring = &params.terms.ring;
        if params.terms.seals_with().is_none() {
            return Ok(Self::plain(stream));
        }
        let offer = handshake::offer(ring, params.nonce);
        stream.write_all(&offer).await?;
        let mut answer = [0; ANSWER];
        stream.read_exact(&mut answer).await?;
        let session = handshake::accepted(ring, &offer, &answer).map_err(io::Error::other)?;
        Ok(Self { stream, session: Some(Box::new(session)) })
    }

    /// Accepts a stream and performs the handshake. If this node requires encryption but the other
    /// side does not encrypt, sends a refusal and returns an error.
    pub(crate) async fn accept(
        mut stream: TcpStream,
        params: &HandshakeParams,
    ) -> io::Result<Self> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // No frame is so long that its length could begin with a letter.
        if first[0].is_ascii_uppercase() {
            rt::wrong_port::respond(&mut stream, "the gossip of Muster's agents").await;
            return Err(io::Error::other(HandshakeError::Foreign));
        }
        if first != [MAGIC] {
            let mut channel = Self::plain(stream);
            if params.terms.takes_plain() {
                return Ok(channel);
            }
            let why = HandshakeError::OneSided;
            let refusal = HelloRefusal::new(RefusalKind::WrongKey, why.to_string()).encode();
            channel.write_frame(&refusal).await?;
            channel.finish().await?;
            return Err(io::Error::other(why));
        }
        let mut head = [0; OFFER_HEAD];
        stream.read_exact(&mut head).await?;
        let rest = handshake::offer_rest(&head).map_err(io::Error::other)?;
        let mut offer = head.to_vec();
        offer.resize(OFFER_HEAD + rest, 0);
        stream.read_exact(&mut offer[OFFER_HEAD..]).await?;
        let (answer, session) = handshake::answer(&params.terms.ring, &offer, params.nonce);
        stream.write_all(&answer).await?;
        let session = session.map_err(io::Error::other)?;
        Ok(Self { stream, session: Some(Box::new(session)) })
    }

    /// Whether the stream is encrypted. If so, the other side has proved that it has a gossip key.
    pub(crate) fn is_sealed(&self) -> bool {
        self.session.is_some()
    }

    /// Returns the socket, on which further bytes are neither framed nor encrypted.
    pub(crate) fn into_socket(self) -> TcpStream {
        self.stream
    }

    /// Sends one frame.
    pub(crate) async fn write_frame(&mut self, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len()).map_err(io::Error::other)?.to_be_bytes();
        let Some(session) = &mut self.session else {
            self.stream.write_all(&length).await?;
            return self.stream.write_all(body).await;
        };
        let (first, rest) = body.split_at(body.len().min(RECORD_MAX - length.len()));
        self.stream.write_all(&session.seal(&[&length, first].concat())).await?;
        for part in rest.chunks(RECORD_MAX) {
            self.stream.write_all(&session.seal(part)).await?;
        }
        Ok(())
    }

    /// Receives a frame of at most `limit` bytes. Allocates memory only for bytes that have
    /// arrived, not for the length that the sender announces.
    pub(crate) async fn read_frame(&mut self, limit: usize) -> io::Result<Vec<u8>> {
        let too_long = || io::Error::new(io::ErrorKind::InvalidData, "frame is too long");
        if self.session.is_none() {
            let length = self.stream.read_u32().await?;
            if &length.to_be_bytes() == b"HTTP" {
                return Err(io::Error::other(HandshakeError::Foreign));
            }
            let length = length as usize;
            if length > limit {
                return Err(too_long());
            }
            let mut body = Vec::new();
            (&mut self.stream).take(length as u64).read_to_end(&mut body).await?;
            return if body.len() == length { Ok(body) } else { Err(broken()) };
        }
        let first = self.read_record().await?;
        let (length, body) = first.split_first_chunk().ok_or_else(broken)?;
        let (length, mut body) = (u32::from_be_bytes(*length) as usize, body.to_vec());
        if length > limit {
            return Err(too_long());
        }
        while body.len() < length {
            body.extend(self.read_record().await?);
        }
        if body.len() == length { Ok(body) } else { Err(broken()) }
    }

    async fn read_record(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).await?;
        let size = u32::from_be_bytes(length) as usize;
        if size > RECORD_MAX {
            return Err(broken());
        }
        let mut record = vec![0; size + RECORD_TAG];
        self.stream.read_exact(&mut record).await?;
        let session = self.session.as_mut().ok_or_else(broken)?;
        session.open(length, &mut record).map_err(|_| broken())?;
        Ok(record)
    }

    /// Closes the stream. First discards what the other side still sends, because closing a socket
    /// with unread bytes resets the connection. The other side might then lose our last frame.
    pub(crate) async fn finish(&mut self) -> io::Result<()> {
        self.stream.shutdown().await?;
        let mut rest = (&mut self.stream).take(REST_MAX);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await.map(|_| ())
    }
}

fn broken() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the stream is incomplete, or was not encrypted with this session's key",
    )
}
