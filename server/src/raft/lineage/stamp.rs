//! Puts this server's lineage in front of Raft's messages, and takes it off again.
//!
//! A server without an id sends the bare message.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use model::backend::{BoxFuture, ByteStream};
use model::rpc::RpcError;
use model::wire::{self, WireKind};
use net::{Channel, NetError};
use tokio::runtime::Handle;

use super::LineageRecordV1;
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::log::LogHandle;

/// Raft's own messages are of another kind, so the first byte shows whether there is a stamp.
const STAMP_KIND: WireKind = WireKind::ServerMessage;

/// A transport that stamps each message which names its receiver.
pub(in crate::raft) struct StampingTransport {
    pub(in crate::raft) inner: Arc<dyn RaftTransport>,
    pub(in crate::raft) log: LogHandle,
}

impl RaftTransport for StampingTransport {
    fn call(
        &self,
        to: SocketAddr,
        channel: Channel,
        number: u16,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        let body = if method::is_addressed(number) { stamped(&self.log, body) } else { body };
        self.inner.call(to, channel, number, body, timeout)
    }

    fn stream(
        &self,
        to: SocketAddr,
        channel: Channel,
        number: u16,
        first: Bytes,
        outgoing: ByteStream,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        if number != method::APPEND_STREAM {
            let first = stamped(&self.log, first);
            return self.inner.stream(to, channel, number, first, outgoing, timeout);
        }

        // Either side can get another lineage while the stream is open.
        let log = self.log.clone();
        let outgoing = Box::pin(outgoing.map_ok(move |append| stamped(&log, append)));
        self.inner.stream(to, channel, number, first, outgoing, timeout)
    }

    fn connect(
        &self,
        to: SocketAddr,
        channel: Channel,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<(), NetError>> {
        self.inner.connect(to, channel, timeout)
    }

    fn run_raft_on(&self, threads: &Handle) {
        self.inner.run_raft_on(threads);
    }

    fn indirect(&self) -> Vec<SocketAddr> {
        self.inner.indirect()
    }
}

/// Returns the message with the lineage of this log in front.
fn stamped(log: &LogHandle, message: Bytes) -> Bytes {
    match &log.lineage().own {
        Some(lineage) => [&wire::encode(STAMP_KIND, lineage)[..], &message].concat().into(),
        None => message,
    }
}

/// Returns the sender's lineage, and the message without it.
pub(super) fn split(bytes: &Bytes) -> Result<(Option<LineageRecordV1>, Bytes), RpcError> {
    if bytes.first() != Some(&(STAMP_KIND as u8)) {
        return Ok((None, bytes.clone()));
    }

    let decoded = wire::decode_start::<LineageRecordV1>(STAMP_KIND, bytes).ok();
    let (lineage, message) = decoded
        .filter(|(lineage, _)| lineage.is_within_limits())
        .ok_or_else(|| RpcError::Protocol("the history in the message is invalid".to_owned()))?;
    Ok((Some(lineage), bytes.slice_ref(message)))
}
