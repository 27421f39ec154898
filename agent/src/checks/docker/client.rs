//! A client of the HTTP API of Docker, for checks and for the registration of containers. Podman
//! has the same API.

use std::sync::Arc;

use rt::os::{self, DOCKER_SCHEME, DOCKER_SOCKET};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncWriteExt as _, BufReader};

use crate::checks::dial::{self, Dialer};
use crate::checks::http::response::{BodyLines, ResponseHead, read_body, read_head};
use crate::checks::stream::ProbeConnection;

/// Maximum size of the body of an error response, in bytes.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// Why a request to Docker failed. The text is shown to users.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DockerError {
    /// Docker does not know the container or the run.
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Other(String),
}

impl From<String> for DockerError {
    fn from(text: String) -> Self {
        Self::Other(text)
    }
}

/// Sends requests to Docker, each on a new connection. Callers limit the time.
#[derive(Debug)]
pub(crate) struct DockerClient {
    dialer: Arc<Dialer>,
    /// The path of a socket, or a URL.
    host: String,
}

/// A response that consists of lines, and does not end.
pub(crate) struct DockerStream(BodyLines<BufReader<ProbeConnection>>);

impl DockerClient {
    /// Creates a client. `host` is the address of Docker, as in `DOCKER_HOST`, or empty for its
    /// usual socket.
    pub(crate) fn new(host: &str) -> Self {
        Self::with_dialer(Arc::default(), host)
    }

    pub(super) fn with_dialer(dialer: Arc<Dialer>, host: &str) -> Self {
        let host = match host {
            "" => DOCKER_SOCKET,
            host => host.strip_prefix(DOCKER_SCHEME).unwrap_or(host),
        };
        Self { dialer, host: host.to_owned() }
    }

    /// Returns the path of the socket, or the URL.
    pub(crate) fn address(&self) -> &str {
        &self.host
    }

    /// Sends a request whose response is JSON of at most `bytes_max` bytes.
    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: &str,
        bytes_max: usize,
    ) -> Result<T, DockerError> {
        let (mut reader, head) = self.send(method, path, body).await?;
        let mut bytes = Vec::new();
        read_body(&mut reader, &head, bytes_max + 1, &mut bytes).await;
        if bytes.len() > bytes_max {
            return Err(format!("the response is larger than {bytes_max} bytes").into());
        }
        serde_json::from_slice(&bytes).map_err(|error| format!("invalid response: {error}").into())
    }

    /// Requests a stream of lines.
    pub(crate) async fn stream(&self, path: &str) -> Result<DockerStream, DockerError> {
        let (reader, head) = self.send("GET", path, "").await?;
        Ok(DockerStream(BodyLines::new(reader, &head)))
    }

    /// Sends a request. Returns the reader for the body of the response, and the head. An error
    /// contains Docker's message.
    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<(BufReader<ProbeConnection>, ResponseHead), DockerError> {
        let mut connection = self.connect().await?;
        let size = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {size}\r\n\r\n{body}"
        );
        connection.write_all(request.as_bytes()).await.map_err(|error| error.to_string())?;
        let mut reader = BufReader::new(connection);
        let head = read_head(&mut reader).await?;
        if (200..300).contains(&head.code) {
            return Ok((reader, head));
        }
        let mut bytes = Vec::new();
        read_body(&mut reader, &head, ERROR_BYTES_MAX, &mut bytes).await;
        let error = serde_json::from_slice::<Value>(&bytes).unwrap_or_default();
        let text = error["message"].as_str().unwrap_or(&head.status).to_owned();
        Err(if head.code == 404 { DockerError::NotFound(text) } else { DockerError::Other(text) })
    }

    async fn connect(&self) -> Result<ProbeConnection, String> {
        let host = self.address();
        let failed = |text: String| format!("cannot connect to Docker at {host}: {text}");
        if host.starts_with('/') {
            let connected = os::connect_docker(host).await;
            return Ok(Box::new(connected.map_err(|cause| failed(dial::text_of(&cause)))?));
        }
        let address = ["tcp://", "http://"].iter().find_map(|scheme| host.strip_prefix(scheme));
        let address = address.ok_or_else(|| {
            failed(format!("DOCKER_HOST must begin with {DOCKER_SCHEME}/, tcp:// or http://"))
        })?;
        let (name, port) = dial::split(address.trim_end_matches('/')).map_err(failed)?;
        Ok(Box::new(self.dialer.connect(name, port).await.map_err(failed)?))
    }
}

impl DockerStream {
    /// Waits for the next line, which may have at most `bytes_max` bytes.
    pub(crate) async fn line(&mut self, bytes_max: usize) -> Result<Vec<u8>, DockerError> {
        let line = self.0.next(bytes_max).await;
        line.map_err(|cause| format!("the connection to Docker has ended: {cause}").into())
    }
}
