//! A minimal gRPC client without TLS. A connection makes one call at a time.
//!
//! A general HTTP/2 library would use as much processor time as the servers. This client does not
//! decode the headers of responses: a call has failed if it ends without a message.

use std::io;
use std::net::SocketAddr;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

// Types and flags of frames (RFC 9113 §6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// Length of the head of a frame, and of the head of a message, in bytes.
const FRAME_HEAD: usize = 9;
const MESSAGE_HEAD: usize = 5;
/// Number of bytes that the server may send before the client allows more.
const WINDOW: u32 = 1 << 30;
/// Minimum free space in the buffer before each read, in bytes.
const READ_BYTES: usize = 16 << 10;
/// The headers of each call but the first, as indexes into the tables of HPACK (RFC 7541 §6.1).
const KNOWN_HEADERS: [u8; 6] = [0x83, 0x86, 0xc1, 0xc0, 0xbf, 0xbe];

/// A connection to a server.
pub(crate) struct Grpc {
    socket: TcpStream,
    /// Path of the method, such as `/etcdserverpb.KV/Put`.
    method: &'static str,
    /// Whether the server has the method's headers in its table.
    is_method_known: bool,
    /// Id of the current call's stream; 0 before the first call.
    stream: u32,
    to_send: Vec<u8>,
    frames: BytesMut,
    messages: BytesMut,
    /// Bytes of data that were received since the window was last opened.
    received: u32,
}

impl Grpc {
    pub(crate) async fn connect(to: SocketAddr, method: &'static str) -> io::Result<Self> {
        let socket = TcpStream::connect(to).await?;
        socket.set_nodelay(true)?;
        let to_send = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        let (frames, messages) = (BytesMut::new(), BytesMut::new());
        let mut client = Self {
            socket,
            method,
            is_method_known: false,
            stream: 0,
            to_send,
            frames,
            messages,
            received: 0,
        };
        client.frame(SETTINGS, 0, 0, &[&[0, 4][..], &WINDOW.to_be_bytes()].concat());
        client.frame(WINDOW_UPDATE, 0, 0, &WINDOW.to_be_bytes());
        Ok(client)
    }

    /// Makes a call with one request and one response.
    pub(crate) async fn call(&mut self, request: &impl Message) -> io::Result<Bytes> {
        self.open();
        self.data(END_STREAM, std::slice::from_ref(request));
        while self.next_frame().await? {}
        self.take_message().ok_or_else(|| self.failed())
    }

    /// Sets the method of further calls. An open call stays open, and its responses are ignored.
    pub(crate) fn change_method(&mut self, method: &'static str) {
        (self.method, self.is_method_known) = (method, false);
    }

    /// Begins a call. Nothing is sent before the client waits for a response.
    pub(crate) fn open(&mut self) {
        self.stream += if self.stream == 0 { 1 } else { 2 };
        if std::mem::replace(&mut self.is_method_known, true) {
            return self.frame(HEADERS, END_HEADERS, self.stream, &KNOWN_HEADERS);
        }
        let mut block = vec![0x83, 0x86];
        for (name, value) in [
            ("\x41", "localhost"),
            ("\x44", self.method),
            ("\x5f", "application/grpc"),
            ("\x40\x02te", "trailers"),
        ] {
            block.extend([name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat());
        }
        self.frame(HEADERS, END_HEADERS, self.stream, &block);
    }

    /// Adds requests to the open call. Together they must fit into one frame of 16 KiB.
    pub(crate) fn send(&mut self, requests: &[impl Message]) {
        self.data(0, requests);
    }

    /// Waits for the next response of the open call.
    pub(crate) async fn receive(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(message);
            }
            if !self.next_frame().await? {
                return Err(self.failed());
            }
        }
    }

    fn failed(&self) -> io::Error {
        io::Error::other(format!("the server has refused {}", self.method))
    }

    fn data(&mut self, flags: u8, requests: &[impl Message]) {
        let mut payload = Vec::with_capacity(512);
        for request in requests {
            payload.put_u8(0);
            payload.put_u32(request.encoded_len() as u32);
            request.encode(&mut payload).expect("a vector grows");
        }
        self.frame(DATA, flags, self.stream, &payload);
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.to_send.put_uint(payload.len() as u64, 3);
        self.to_send.extend([kind, flags]);
        self.to_send.put_u32(stream);
        self.to_send.extend_from_slice(payload);
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let length = self.messages.get(1..MESSAGE_HEAD)?.get_u32() as usize;
        let whole = MESSAGE_HEAD + length;
        (self.messages.len() >= whole)
            .then(|| self.messages.split_to(whole).freeze().slice(MESSAGE_HEAD..))
    }

    /// Handles one frame. Returns whether the call continues.
    async fn next_frame(&mut self) -> io::Result<bool> {
        self.fill(FRAME_HEAD).await?;
        let length = self.frames.get_uint(3) as usize;
        let (kind, flags) = (self.frames.get_u8(), self.frames.get_u8());
        let stream = self.frames.get_u32();
        self.fill(length).await?;
        let payload = self.frames.split_to(length);
        match kind {
            DATA => {
                if stream == self.stream {
                    self.messages.extend_from_slice(&payload);
                }
                self.received += length as u32;
                if self.received > WINDOW / 2 {
                    let received = std::mem::take(&mut self.received);
                    self.frame(WINDOW_UPDATE, 0, 0, &received.to_be_bytes());
                }
            }
            SETTINGS if flags & ACK == 0 => self.frame(SETTINGS, ACK, 0, &[]),
            PING if flags & ACK == 0 => self.frame(PING, ACK, 0, &payload),
            GOAWAY => return Err(self.failed()),
            _ => {}
        }
        let is_last = kind == RST_STREAM || (kind == HEADERS && flags & END_STREAM != 0);
        Ok(stream != self.stream || !is_last)
    }

    /// Waits until this many bytes have been received. Before it waits, it sends what is due.
    async fn fill(&mut self, bytes: usize) -> io::Result<()> {
        while self.frames.len() < bytes {
            self.socket.write_all(&self.to_send).await?;
            self.to_send.clear();
            if self.frames.capacity() - self.frames.len() < READ_BYTES {
                self.frames.reserve(4 * READ_BYTES);
            }
            if self.socket.read_buf(&mut self.frames).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}
