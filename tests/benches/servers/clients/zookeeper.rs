//! A minimal client of ZooKeeper's protocol, with one request at a time.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use model::znode::ZnodeErrorV1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use zookeeper_core::codec::{
    ConnectRequest, ConnectResponse, Reply, Request, Response, WatchEvent, split_frame,
};

/// Maximum size of a packet from a server, in bytes.
const PACKET_MAX: usize = 16 << 20;

/// One connection of a session.
pub(crate) struct ZooKeeper {
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
    xid: i32,
    /// Continues the session on another connection.
    pub(crate) session: ConnectRequest,
    /// The events that have arrived. The caller removes them.
    pub(crate) events: Vec<WatchEvent>,
}

impl ZooKeeper {
    /// Opens a new session.
    pub(crate) async fn open(to: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let timeout_ms = timeout.as_millis() as i32;
        let (password, read_only) = (vec![0; 16].into(), Some(false));
        let session = ConnectRequest { timeout_ms, password, read_only, ..Default::default() };
        Self::attach(to, session).await?.ok_or_else(|| io::Error::other("no session was opened"))
    }

    /// Continues a session. Returns `None` if it has expired.
    pub(crate) async fn attach(
        to: SocketAddr,
        session: ConnectRequest,
    ) -> io::Result<Option<Self>> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        let (input, output, events) = Default::default();
        let mut client = Self { stream, input, output, xid: 0, session, events };
        client.session.encode(&mut client.output);
        client.stream.write_all(&client.output).await?;
        let response = ConnectResponse::decode(&client.receive().await?);
        let response = response.map_err(io::Error::other)?;
        client.session.session_id = response.session_id;
        client.session.password = response.password;
        Ok((response.timeout_ms > 0).then_some(client))
    }

    /// Sends a request that must succeed.
    pub(crate) async fn call(&mut self, request: &Request) -> io::Result<Response> {
        self.xid += 1;
        self.output.clear();
        let xid = if *request == Request::Ping { -2 } else { self.xid };
        request.encode(xid, &mut self.output);
        self.stream.write_all(&self.output).await?;
        let reply = loop {
            let frame = self.receive().await?;
            if Reply::xid_of(&frame) != Ok(WatchEvent::XID) {
                break Reply::decode(&frame, request.op()).map_err(io::Error::other)?;
            }
            self.events.push(WatchEvent::decode(&frame).map_err(io::Error::other)?);
        };
        if xid > 0 {
            self.session.last_zxid = self.session.last_zxid.max(reply.zxid);
        }
        let code = match reply.result {
            Ok(Response::Multi(parts)) => match parts.iter().flat_map(|it| it.as_ref().err()).min()
            {
                Some(code) => *code,
                None => return Ok(Response::Multi(parts)),
            },
            Ok(response) => return Ok(response),
            Err(code) => code,
        };
        let exists = code == ZnodeErrorV1::NodeExists.code();
        let kind = if exists { io::ErrorKind::AlreadyExists } else { io::ErrorKind::Other };
        Err(io::Error::new(kind, format!("operation {} has failed with {code}", request.op())))
    }

    /// Waits until there is an event. It can be cancelled without losing anything.
    pub(crate) async fn wait_for_event(&mut self) -> io::Result<()> {
        if self.events.is_empty() {
            let frame = self.receive().await?;
            self.events.push(WatchEvent::decode(&frame).map_err(io::Error::other)?);
        }
        Ok(())
    }

    async fn receive(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let split = split_frame(&self.input, PACKET_MAX).map_err(io::Error::other)?;
            if let Some((frame, rest)) = split {
                let (frame, used) = (frame.to_vec(), self.input.len() - rest.len());
                self.input.drain(..used);
                return Ok(frame);
            }
            self.input.reserve(1_024);
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::other("the server has closed the connection"));
            }
        }
    }
}

/// Returns a line of the answer to `srvr` without its name, or `None` if the server does not serve.
pub(crate) async fn status_line(to: SocketAddr, name: &str) -> Option<String> {
    let (mut stream, mut text) = (TcpStream::connect(to).await.ok()?, String::new());
    stream.write_all(b"srvr").await.ok()?;
    stream.read_to_string(&mut text).await.ok()?;
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(": ")?.to_owned()))
}
