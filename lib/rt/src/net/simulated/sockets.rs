//! The counterparts of [`crate::net::system`] and of tokio's sockets, on the network of the simulated
//! process in which the caller runs. They have only the methods that the product calls.
#![expect(missing_docs, reason = "the originals document each item")]

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, WriteHalf};

use super::{ProcessNetwork, SimListener, SimStream, SimUdpSocket};
use crate::host::SimHost;
use crate::net::{KeepAlive, ReceivedDatagram};

pub type DetachedListener = TcpListener;
pub type DetachedStream = TcpStream;
pub type DetachedUdpSocket = UdpSocket;

fn network() -> io::Result<Arc<dyn ProcessNetwork>> {
    let network = SimHost::current().and_then(|host| Some(Arc::clone(&host.machine()?.network)));
    network.ok_or_else(|| io::Error::other("only a simulated process has sockets in this build"))
}

pub async fn listen(
    address: SocketAddr,
    _backlog: i32,
    keepalive: Option<KeepAlive>,
) -> io::Result<TcpListener> {
    network()?.listen(address, keepalive).map(TcpListener)
}

pub fn listen_ipv6_only(
    _port: u16,
    _backlog: i32,
    _keepalive: Option<KeepAlive>,
) -> io::Result<TcpListener> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A simulated machine has only one address.
pub async fn connect_from(_source: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(to).await
}

pub fn is_own_address(_to: SocketAddr) -> bool {
    false
}

pub fn listen_detached(address: SocketAddr) -> io::Result<DetachedListener> {
    network()?.listen(address, None).map(TcpListener)
}

pub fn bind_detached(address: SocketAddr, _buffer: usize) -> io::Result<DetachedUdpSocket> {
    Ok(UdpSocket { socket: network()?.bind(address)?, peer: OnceLock::new() })
}

pub async fn connect_for_probe(address: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(address).await
}

pub fn keep_alive(stream: &TcpStream, keepalive: KeepAlive) -> io::Result<()> {
    stream.0.keep_alive(keepalive);
    Ok(())
}

pub fn ask_for_arrival_times(_socket: &UdpSocket) -> io::Result<()> {
    Ok(())
}

pub fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    socket.socket.try_receive(buffer)
}

#[derive(Debug)]
pub struct TcpListener(Box<dyn SimListener>);

impl TcpListener {
    pub fn from_std(listener: DetachedListener) -> io::Result<Self> {
        Ok(listener)
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address())
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, from) = poll_fn(|context| self.0.poll_accept(context)).await;
        Ok((TcpStream(stream), from))
    }
}

#[derive(Debug)]
pub struct TcpStream(Box<dyn SimStream>);

impl TcpStream {
    pub async fn connect(to: SocketAddr) -> io::Result<Self> {
        network()?.connect(to).await.map(Self)
    }

    pub fn from_std(stream: DetachedStream) -> io::Result<Self> {
        Ok(stream)
    }

    pub fn into_std(self) -> io::Result<DetachedStream> {
        Ok(self)
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address())
    }

    pub fn set_nodelay(&self, _nodelay: bool) -> io::Result<()> {
        Ok(())
    }

    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.0.poll_read(context, buffer, true)).await
    }

    pub fn split(&mut self) -> (ReadHalf<&mut Self>, WriteHalf<&mut Self>) {
        tokio::io::split(self)
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Readers offer large buffers, and clearing them for each read would be slow.
        let mut chunk = [0; 4_096];
        let wanted = buffer.remaining().min(chunk.len());
        let length = ready!(self.0.poll_read(context, &mut chunk[..wanted], false))?;
        buffer.put_slice(&chunk[..length]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        _context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.write(bytes).map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.shutdown();
        Poll::Ready(Ok(()))
    }
}

#[derive(Debug)]
pub struct UdpSocket {
    socket: Box<dyn SimUdpSocket>,
    peer: OnceLock<SocketAddr>,
}

impl UdpSocket {
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        bind_detached(address, 0)
    }

    pub fn from_std(socket: DetachedUdpSocket) -> io::Result<Self> {
        Ok(socket)
    }

    pub async fn connect(&self, to: SocketAddr) -> io::Result<()> {
        self.socket.report_refusals();
        self.peer.set(to).map_err(|_| io::Error::other("the socket is connected already"))
    }

    pub async fn send(&self, bytes: &[u8]) -> io::Result<usize> {
        self.try_send_to(bytes, *self.peer.get().ok_or(io::ErrorKind::NotConnected)?)
    }

    pub fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.socket.send_to(bytes, to);
        Ok(bytes.len())
    }

    pub async fn readable(&self) -> io::Result<()> {
        poll_fn(|context| self.socket.poll_readable(context)).await;
        Ok(())
    }

    pub async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.readable().await?;
        self.socket.try_receive(buffer).map(|datagram| (datagram.length, datagram.from))
    }

    pub async fn recv(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.recv_from(buffer).await.map(|(length, _)| length)
    }
}
