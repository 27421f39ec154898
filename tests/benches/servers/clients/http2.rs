//! A minimal HTTP/2 client without TLS. Its clones share one connection.

use std::io;
use std::net::SocketAddr;

use axum::BoxError;
use bytes::Bytes;
use h2::client::SendRequest;
use hyper::Request;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// A connection to a server.
#[derive(Clone)]
pub(crate) struct Http2(SendRequest<Bytes>);

impl Http2 {
    /// Opens a connection, which is served by a new task of `tasks`.
    pub(crate) async fn connect(to: SocketAddr, tasks: &mut JoinSet<()>) -> io::Result<Self> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) =
            h2::client::handshake(stream).await.map_err(io::Error::other)?;
        // Ignore an error of the connection, because its requests report it.
        tasks.spawn(async move { drop(connection.await) });
        Ok(Self(requests))
    }

    /// Sends a GET request that must succeed, and reads the response. Returns `X-Consul-Index`.
    pub(crate) async fn index_of(&self, path: &str) -> Result<u64, String> {
        self.get(path).await.map_err(|cause| format!("{path}: {cause}"))
    }

    async fn get(&self, path: &str) -> Result<u64, BoxError> {
        let request = Request::get(format!("http://localhost{path}")).body(())?;
        let (response, _) = self.0.clone().ready().await?.send_request(request, true)?;
        let (head, mut body) = response.await?.into_parts();
        while let Some(part) = body.data().await {
            body.flow_control().release_capacity(part?.len())?;
        }
        let index = head.headers.get("x-consul-index").filter(|_| head.status.is_success());
        Ok(index.ok_or_else(|| format!("status {}", head.status))?.to_str()?.parse()?)
    }
}
