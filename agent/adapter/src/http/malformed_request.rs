//! Explains in the log why the first request of an HTTP/2 connection was refused as malformed.
//!
//! The library resets such a stream without telling its user, and cannot be made to accept it. So this module
//! looks for the reset among the first frames that are sent.

use std::net::IpAddr;

use rt::MinuteGate;
use tokio::io::AsyncWrite;
use tokio::time::Instant;

use super::gathered_writes::GatheredWrites;

/// The frame `RST_STREAM` for stream 1, with the code `PROTOCOL_ERROR` (RFC 9113 §6.4).
const FIRST_STREAM_RESET: [u8; 13] = [0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 1];

static LOGGED_CLIENTS: MinuteGate = MinuteGate::new();

/// Logs a warning if the socket is about to send that reset, once a minute for each client.
pub(super) fn report<S: AsyncWrite + Unpin>(socket: &GatheredWrites<S>, client: IpAddr) {
    if socket.has_unsent(&FIRST_STREAM_RESET)
        && LOGGED_CLIENTS.admits(&client.to_string(), Instant::now())
    {
        tracing::warn!(%client,
            "refused a malformed HTTP/2 request; old clients of etcd, such as etcdctl 3.4, send their \
             endpoint's URL as :authority; write the endpoint without http://, or upgrade the client");
    }
}
