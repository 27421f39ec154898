//! Passes arbitrary bytes to the parsers of network data. Compiled only for the fuzz targets in
//! `tests/fuzz/` and for tests.

use bytes::BytesMut;
use model::NodeId;
use tokio_util::codec::Decoder as _;

use crate::frame::FrameDecoder;
use crate::{
    Channel, Identity, NodeRole, ReceivedRequest, decode_answer, decode_request, encode_request,
    handshake,
};

/// Maximum size of a frame. Small, so that inputs often exceed it.
const FRAME_BYTES_MAX: usize = 1 << 16;

/// Decodes the frames that follow a handshake, and the messages in them.
pub fn frames(bytes: &[u8]) {
    if let Ok(ReceivedRequest { request, forwarded, .. }) = decode_request(bytes) {
        let again = decode_request(&encode_request(&request, forwarded)).expect("just encoded");
        assert_eq!((again.request, again.forwarded), (request, forwarded));
    }
    let _ = decode_answer(bytes);
    let mut decoder = FrameDecoder::new(FRAME_BYTES_MAX);
    let mut left = BytesMut::from(bytes);
    while let Ok(Some(frame)) = decoder.decode(&mut left) {
        let mut again = BytesMut::new();
        frame.encode(&mut again);
        let back = FrameDecoder::new(FRAME_BYTES_MAX * 2).decode(&mut again);
        assert_eq!(back.ok().flatten(), Some(frame), "what was read can be written and read again");
    }
}

/// Parses a handshake, both as the accepting and as the connecting side.
pub fn handshake(bytes: &[u8]) {
    let us = Identity {
        node_id: NodeId([1; 16]),
        role: NodeRole::Server,
        datacenter: "dc1".to_owned(),
        state_version: 2,
    };
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(async {
        // Any result is fine, but nothing may panic or wait for more input.
        let mut socket = tokio::io::join(bytes, tokio::io::sink());
        let _ = handshake::accept(&mut socket, &us, None).await;
        let mut socket = tokio::io::join(bytes, tokio::io::sink());
        let _ = handshake::open(&mut socket, &us, Channel::Rpc).await;
    });
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_bytes_of_a_peer_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            super::frames(&bytes);
            super::frames(&[b"\x02\x02", &bytes[..]].concat());
            super::handshake(&bytes);
            // Start with a valid protocol header, so that the rest of the parser is reached.
            super::handshake(&[b"MSTR\x02\x02", &bytes[..]].concat());
        }
    }
}
