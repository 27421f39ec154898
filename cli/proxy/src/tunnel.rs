//! Copies bytes in both directions between a connection with TLS and one without.
//!
//! The tunnel drives rustls itself. A stream of tokio-rustls reads 4 KiB with each system call, and
//! copying between two streams needs buffers for each connection. Here, all connections of a thread
//! share two large buffers, and a connection holds bytes only while their receiver is slow.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Read as _, Write as _};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustls::Connection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::address::PlainStream;

/// Maximum number of bytes that are read with one system call.
const READ_BYTES: usize = 128 << 10;
/// Room for the plaintext that was received earlier: an incomplete record, and what arrived during
/// the handshake.
const EARLIER_BYTES: usize = 64 << 10;

/// Time without data after which a connection is closed if one of its directions has ended. It can
/// take twice as long.
const HALF_CLOSED_MAX: Duration = Duration::from_secs(300);

thread_local! {
    static BUFFERS: RefCell<Vec<u8>> = RefCell::new(vec![0; 2 * READ_BYTES + EARLIER_BYTES]);
}

/// The state of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    Open,
    /// The sender has ended in good order. The receiver gets the remaining bytes and the end.
    Closing,
    /// The sender's connection is broken. The receiver gets the remaining bytes.
    Breaking,
    /// This direction has ended, and the other one may continue.
    Closed,
    /// The whole connection must end.
    Broken,
}

/// A pair of connections, of which one has completed its TLS handshake.
pub(crate) struct Tunnel {
    socket: TcpStream,
    tls: Connection,
    plain: PlainStream,
    /// The direction from `plain` to `socket`.
    sending: Flow,
    /// The direction from `socket` to `plain`.
    receiving: Flow,
    /// Decrypted bytes that `plain` has not accepted yet, from the position `delivered` on.
    undelivered: Vec<u8>,
    delivered: usize,
    /// Whether rustls may hold plaintext that arrived during the handshake.
    is_new: bool,
    /// Whether the peer has sent data, or has ended its direction in good order.
    has_answered: bool,
    /// Whether bytes were copied since the last check of [`HALF_CLOSED_MAX`].
    is_active: bool,
}

impl Tunnel {
    pub(crate) fn new(socket: TcpStream, mut tls: Connection, plain: PlainStream) -> Self {
        // Nothing is encrypted before the previous records were sent, which limits the buffer.
        tls.set_buffer_limit(None);
        Self {
            socket,
            tls,
            plain,
            sending: Flow::Open,
            receiving: Flow::Open,
            undelivered: Vec::new(),
            delivered: 0,
            is_new: true,
            has_answered: false,
            is_active: false,
        }
    }

    /// Copies bytes until both directions have ended. Calls `on_result` at most once: with `true`
    /// when the peer first answers, or with `false` if its connection breaks before that.
    pub(crate) async fn run(mut self, on_result: &(dyn Fn(bool) + Sync)) {
        let mut is_reported = false;
        loop {
            let copying = poll_fn(|context| {
                let polled = BUFFERS.with_borrow_mut(|buffers| self.poll(context, buffers));
                if !is_reported && (self.has_answered || self.receiving == Flow::Broken) {
                    is_reported = true;
                    on_result(self.has_answered);
                }
                polled
            });
            if tokio::time::timeout(HALF_CLOSED_MAX, copying).await.is_ok() {
                return;
            }
            let is_half_closed = self.sending == Flow::Closed || self.receiving == Flow::Closed;
            if !std::mem::take(&mut self.is_active) && is_half_closed {
                return;
            }
        }
    }

    /// Takes one step in each direction in turn, so that neither can starve the other.
    fn poll(&mut self, context: &mut Context<'_>, buffers: &mut [u8]) -> Poll<()> {
        let (input, output) = buffers.split_at_mut(READ_BYTES);
        let (mut may_receive, mut may_send) = (true, true);
        while may_receive || may_send {
            may_receive = may_receive && self.receive_step(context, input, output).is_ready();
            may_send = may_send && self.send_step(context, input).is_ready();
            match (self.sending, self.receiving) {
                (Flow::Closed, Flow::Closed) | (Flow::Broken, _) | (_, Flow::Broken) => {
                    return Poll::Ready(());
                }
                _ => {}
            }
        }
        Poll::Pending
    }

    /// Makes progress from `plain` to `socket`. Stays pending once this direction has ended.
    fn send_step(&mut self, context: &mut Context<'_>, input: &mut [u8]) -> Poll<()> {
        if matches!(self.sending, Flow::Closed | Flow::Broken) {
            return Poll::Pending;
        }
        if self.tls.wants_write() {
            match self.tls.write_tls(&mut SocketWriter { socket: &mut self.socket, context }) {
                Ok(1..) => self.is_active = true,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
                // The peer may have answered before it closed, so the other direction continues.
                Ok(0) | Err(_) if self.sending != Flow::Breaking => self.sending = Flow::Closed,
                Ok(0) | Err(_) => self.sending = Flow::Broken,
            }
            return Poll::Ready(());
        }
        match self.sending {
            Flow::Closing => self.sending = Flow::Closed,
            Flow::Breaking => self.sending = Flow::Broken,
            _ => {
                let mut read = ReadBuf::new(input);
                match ready!(Pin::new(&mut self.plain).poll_read(context, &mut read)) {
                    Ok(()) if read.filled().is_empty() => {
                        self.tls.send_close_notify();
                        self.sending = Flow::Closing;
                    }
                    Ok(()) if self.tls.writer().write_all(read.filled()).is_ok() => {}
                    _ => self.sending = Flow::Breaking,
                }
            }
        }
        Poll::Ready(())
    }

    /// Makes progress from `socket` to `plain`. Stays pending once this direction has ended.
    fn receive_step(
        &mut self,
        context: &mut Context<'_>,
        input: &mut [u8],
        output: &mut [u8],
    ) -> Poll<()> {
        if !self.undelivered.is_empty() {
            let rest = &self.undelivered[self.delivered..];
            match ready!(Pin::new(&mut self.plain).poll_write(context, rest)) {
                Ok(written @ 1..) => self.delivered += written,
                // The program may have answered before it closed, so the other direction continues.
                Ok(0) | Err(_) => {
                    (self.delivered, self.receiving) = (self.undelivered.len(), Flow::Closed);
                }
            }
            if self.delivered == self.undelivered.len() {
                (self.undelivered, self.delivered) = (Vec::new(), 0);
            }
            self.is_active = true;
            return Poll::Ready(());
        }
        match self.receiving {
            Flow::Closed | Flow::Broken => return Poll::Pending,
            Flow::Breaking => self.receiving = Flow::Broken,
            Flow::Closing => {
                // If both directions have ended, closing the socket has the same effect.
                if self.sending != Flow::Closed {
                    let _ = ready!(Pin::new(&mut self.plain).poll_shutdown(context));
                }
                self.receiving = Flow::Closed;
            }
            Flow::Open => {
                let mut read = ReadBuf::new(input);
                if !std::mem::take(&mut self.is_new) {
                    let result = ready!(Pin::new(&mut self.socket).poll_read(context, &mut read));
                    if result.is_err() || read.filled().is_empty() {
                        self.receiving = Flow::Breaking;
                    }
                }
                let length = self.decrypt(read.filled(), output);
                self.deliver(context, &output[..length]);
            }
        }
        Poll::Ready(())
    }

    /// Decrypts all complete records into `output`, and returns the length of their plaintext.
    fn decrypt(&mut self, mut records: &[u8], output: &mut [u8]) -> usize {
        let mut length = 0;
        loop {
            let Ok(state) = self.tls.process_new_packets() else { break };
            let plaintext = output.get_mut(length..length + state.plaintext_bytes_to_read());
            let Some(plaintext) = plaintext else { break };
            if self.tls.reader().read_exact(plaintext).is_err() {
                break;
            }
            length += plaintext.len();
            self.has_answered |= length > 0 || state.peer_has_closed();
            if state.peer_has_closed() {
                self.receiving = Flow::Closing;
            }
            if state.peer_has_closed() || records.is_empty() {
                return length;
            }
            if self.tls.read_tls(&mut records).is_err() {
                break;
            }
        }
        self.receiving = Flow::Breaking;
        length
    }

    /// Writes as much as `plain` accepts now, and keeps the rest for the next steps, which also
    /// handle errors.
    fn deliver(&mut self, context: &mut Context<'_>, plaintext: &[u8]) {
        if plaintext.is_empty() {
            return;
        }
        let written = match Pin::new(&mut self.plain).poll_write(context, plaintext) {
            Poll::Ready(Ok(written)) => written,
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        };
        self.undelivered = plaintext[written..].to_vec();
        self.is_active = true;
    }
}

/// Lets rustls write to a socket. A full socket is the error `WouldBlock`, and wakes the task later.
struct SocketWriter<'a, 'b> {
    socket: &'a mut TcpStream,
    context: &'a mut Context<'b>,
}

impl io::Write for SocketWriter<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match Pin::new(&mut *self.socket).poll_write_vectored(self.context, parts) {
            Poll::Ready(result) => result,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
