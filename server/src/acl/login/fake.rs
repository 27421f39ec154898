//! An HTTPS server for tests. It listens on loopback.

use std::sync::{Arc, Mutex};

use rt::Tasks;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// A request as the server received it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct RecordedRequest {
    /// Method and path.
    pub(super) line: String,
    pub(super) authorization: String,
    /// The parsed body if it was JSON, otherwise the body as a text.
    pub(super) body: Value,
}

pub(super) struct FakeServer {
    pub(super) url: String,
    /// The server's certificate in PEM format.
    pub(super) authority: String,
    received: Arc<Mutex<Vec<RecordedRequest>>>,
    tasks: Tasks,
}

impl FakeServer {
    /// Starts a server. `respond` gets the server's URL and a request, and returns a status and a
    /// body. The body of a redirect is also its target.
    pub(super) async fn start(
        respond: impl Fn(&str, &RecordedRequest) -> (u16, Value) + Send + Sync + 'static,
    ) -> Self {
        // The certificate is marked as an authority, like those of `openssl req -x509`.
        let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("signed");
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider supports TLS 1.2 and 1.3")
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key))
            .expect("they belong together");
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("https://{}", listener.local_addr().expect("an address"));
        let (received, tasks) = (Arc::new(Mutex::new(Vec::new())), Tasks::new());
        let (seen, own) = (Arc::clone(&received), url.clone());
        tasks.spawn_until_stop("fake server", async move {
            loop {
                let (stream, _) = listener.accept().await.expect("a connection");
                // The handshake fails if the client does not trust the certificate.
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let Some(request) = read(&mut stream).await else { continue };
                rt::lock(&seen).push(request.clone());
                let (status, body) = respond(&own, &request);
                let location = body.as_str().filter(|_| status / 100 == 3);
                let location = location.unwrap_or("/elsewhere").to_owned();
                let body = body.to_string();
                let response = format!(
                    "HTTP/1.1 {status} X\r\nLocation: {location}\r\nContent-Length: {}\r\n\
                     Connection: close\r\n\r\n{body}",
                    body.len()
                );
                // The client may close the connection before it has read everything.
                let _ = stream.write_all(response.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        Self { url, authority: certificate.pem(), received, tasks }
    }

    /// Returns the requests since the last call.
    pub(super) fn received(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut rt::lock(&self.received))
    }

    /// Returns the first lines of the requests since the last call.
    pub(super) fn lines(&self) -> Vec<String> {
        self.received().into_iter().map(|request| request.line).collect()
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<RecordedRequest> {
    let mut bytes = Vec::new();
    loop {
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
        let text = String::from_utf8_lossy(&bytes);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let header = |name: &str| {
            let mut lines = head.lines().filter_map(|line| line.split_once(": "));
            let found = lines.find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.to_owned()).unwrap_or_default()
        };
        if body.len() < header("content-length").parse().unwrap_or(0) {
            continue;
        }
        let line = head.lines().next().unwrap_or_default();
        return Some(RecordedRequest {
            line: line.trim_end_matches(" HTTP/1.1").to_owned(),
            authorization: header("authorization"),
            body: serde_json::from_str(body).unwrap_or_else(|_| body.into()),
        });
    }
}
