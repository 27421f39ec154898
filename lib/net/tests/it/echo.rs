//! A handler for tests of the handshake.

use bytes::Bytes;
use model::backend::{BoxFuture, ByteStream};
use net::{Channel, Handler, LineageV1, NetError, Peer, PeerPolicy};

/// Answers each call with its body.
#[derive(Default)]
pub(crate) struct Echo {
    pub(crate) policy: PeerPolicy,
    pub(crate) lineage: Option<LineageV1>,
}

impl Handler for Echo {
    fn policy(&self) -> PeerPolicy {
        self.policy.clone()
    }

    fn lineage(&self) -> Option<LineageV1> {
        self.lineage.clone()
    }

    fn call(
        &self,
        _: &Peer,
        _: Channel,
        _: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        Box::pin(std::future::ready(Ok(body)))
    }

    fn stream(
        &self,
        _: &Peer,
        channel: Channel,
        method: u16,
        _: Bytes,
        _: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        Box::pin(std::future::ready(Err(NetError::unknown_method(channel, method))))
    }
}
