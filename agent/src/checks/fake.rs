//! Servers for the tests of checks.

use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tls::{ClientTls, Credentials, Settings};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::config::CheckTls;

/// Time limits, with their texts, for a test in which something must happen before a time limit. If
/// the machine was too slow for one of them, the test tries the next one.
pub(super) const LIMITS: [(Duration, &str); 3] = [
    (Duration::from_millis(300), "300ms"),
    (Duration::from_secs(3), "3s"),
    (Duration::from_secs(30), "30s"),
];

/// Runs the server of a test.
#[expect(clippy::disallowed_methods, reason = "a test's server, which ends with the test")]
pub(super) fn serve<T: Send + 'static>(
    server: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(server)
}

/// Opens a port on this machine. Returns it with its address.
pub(super) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("free port");
    let address = listener.local_addr().expect("bound").to_string();
    (listener, address)
}

/// Accepts one connection, and passes it to `answer`. Returns the address of the server.
pub(super) async fn serve_one<F>(
    answer: impl FnOnce(TcpStream) -> F + Send + 'static,
) -> (String, JoinHandle<F::Output>)
where
    F: Future<Output: Send> + Send + 'static,
{
    let (listener, address) = listen().await;
    let served = serve(async move {
        let (socket, _) = listener.accept().await.expect("a client");
        answer(socket).await
    });
    (address, served)
}

/// A server with TLS. It has its own certificate authority, and clients need a certificate from it.
pub(super) struct TlsServer {
    credentials: Credentials,
    acceptor: TlsAcceptor,
}

impl TlsServer {
    /// Creates a server whose certificate has this name. `protocols` are the ALPN protocols that
    /// the server accepts. If the list is empty, it accepts all.
    pub(super) fn new(name: &str, protocols: &[&[u8]]) -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let authority = params.self_signed(&key).expect("signed").pem();
        let issuer = Issuer::new(params, key);
        let mut params = CertificateParams::new([name.to_owned()]).expect("a valid name");
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        let own = params.signed_by(&key, &issuer).expect("signed").pem();
        let dir = tempfile::tempdir().expect("a directory");
        let write = |file: &str, text: String| {
            let path = dir.path().join(file);
            std::fs::write(&path, text).expect("written");
            Some(path)
        };
        let settings = Settings {
            ca_file: write("authority.pem", authority),
            cert_file: write("own.pem", own),
            key_file: write("own.key", key.serialize_pem()),
            verify_incoming: true,
            ..Settings::default()
        };
        let credentials = Credentials::load(&settings).expect("valid files");
        let config = credentials.server_config(protocols).expect("valid").expect("a certificate");
        Self { credentials, acceptor: config.into() }
    }

    /// Returns the settings of a client that trusts the server, and has a certificate that the
    /// server accepts.
    pub(super) fn client(&self) -> CheckTls {
        let trust = ClientTls::new(self.credentials.clone(), None);
        CheckTls { trust, trust_with_agent_name: None }
    }

    /// Accepts one connection, and passes it to `answer` if its handshake succeeds. Returns the
    /// address of the server.
    pub(super) async fn serve<F>(
        &self,
        answer: impl FnOnce(TlsStream<TcpStream>) -> F + Send + 'static,
    ) -> (String, JoinHandle<()>)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let acceptor = self.acceptor.clone();
        serve_one(|socket| async move {
            if let Ok(stream) = acceptor.accept(socket).await {
                answer(stream).await;
            }
        })
        .await
    }
}
