//! Puts this server's lineage and its applied terms in front of Raft's messages, and takes them off again.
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
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use super::LineageRecordV1;
use super::terms::{AppliedTermsV1, TERMS_STATE_VERSION};
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::log::LogHandle;
use crate::raft::storage::machine::PublishedState;

/// Raft's own messages are of another kind, so the first byte shows whether there is a stamp.
const STAMP_KIND: WireKind = WireKind::ServerMessage;

/// A transport that stamps each message which names its receiver.
pub(in crate::raft) struct StampingTransport {
    pub(in crate::raft) inner: Arc<dyn RaftTransport>,
    pub(in crate::raft) log: LogHandle,
    pub(in crate::raft) published: Arc<PublishedState>,
}

/// What the sender of a message says about its log.
pub(super) struct MessageStamp {
    pub(super) lineage: Option<LineageRecordV1>,
    pub(super) terms: Option<AppliedTermsV1>,
}

impl StampingTransport {
    fn may_send_terms(&self) -> bool {
        self.published.state().version() >= TERMS_STATE_VERSION
    }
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
        let body = match method::is_addressed(number) {
            true => stamped(&self.log, self.may_send_terms(), body),
            false => body,
        };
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
            let first = stamped(&self.log, self.may_send_terms(), first);
            return self.inner.stream(to, channel, number, first, outgoing, timeout);
        }

        // Either side can get another lineage while the stream is open. The terms need to be compared only
        // once, because no server gets another disk meanwhile.
        let log = self.log.clone();
        let mut with_terms = self.may_send_terms();
        let stamp = move |append| stamped(&log, std::mem::take(&mut with_terms), append);
        let outgoing = Box::pin(outgoing.map_ok(stamp));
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
fn stamped(log: &LogHandle, with_terms: bool, message: Bytes) -> Bytes {
    let stored = log.lineage();
    let Some(lineage) = &stored.own else { return message };

    let mut bytes = wire::encode(STAMP_KIND, lineage);
    if with_terms {
        bytes = wire::append(bytes, STAMP_KIND, &log.terms().applied);
    }
    bytes.extend_from_slice(&message);
    bytes.into()
}

/// Returns the stamp of a message, and the message without it.
pub(super) fn split(bytes: &Bytes) -> Result<(MessageStamp, Bytes), RpcError> {
    let mut rest = &bytes[..];
    let lineage = take(&mut rest, LineageRecordV1::is_within_limits)?;
    let terms = take(&mut rest, AppliedTermsV1::is_within_limits)?;
    Ok((MessageStamp { lineage, terms }, bytes.slice_ref(rest)))
}

/// Takes one part of a stamp off the bytes, if they begin with one.
fn take<T: DeserializeOwned>(
    bytes: &mut &[u8],
    is_valid: fn(&T) -> bool,
) -> Result<Option<T>, RpcError> {
    if bytes.first() != Some(&(STAMP_KIND as u8)) {
        return Ok(None);
    }

    let decoded = wire::decode_start::<T>(STAMP_KIND, bytes).ok();
    let (part, rest) = decoded
        .filter(|(part, _)| is_valid(part))
        .ok_or_else(|| RpcError::Protocol("the history in the message is invalid".to_owned()))?;
    *bytes = rest;
    Ok(Some(part))
}
