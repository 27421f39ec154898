//! Closes connections that are not served, so that the client can still read the reason.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Maximum time to send a response without handling the request, and also to close a connection.
pub(crate) const RESPOND_MAX: Duration = Duration::from_secs(1);

/// Sends a response without handling the request, and closes the connection.
pub(crate) async fn respond<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S, response: &str) {
    let work = async {
        // Read the request first: closing with unread bytes would reset the connection before the
        // client has read the response.
        let mut scratch = [0; 4096];
        let _ = stream.read(&mut scratch).await;
        let _ = stream.write_all(response.as_bytes()).await;
        let _ = stream.shutdown().await;
    };
    let _ = tokio::time::timeout(RESPOND_MAX, work).await;
}

/// Closes our side of a connection, and waits until the client has closed its side, but no longer
/// than [`RESPOND_MAX`]. Otherwise, unread bytes would reset the connection before the client has
/// read everything.
pub(crate) async fn close<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) {
    let work = async {
        let _ = stream.shutdown().await;
        let mut scratch = [0; 4096];
        while stream.read(&mut scratch).await.is_ok_and(|length| length > 0) {}
    };
    let _ = tokio::time::timeout(RESPOND_MAX, work).await;
}
