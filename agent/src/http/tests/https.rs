use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Version;
use listener::{HttpsTls, Listener, SocketFile};
use model::rpc::Body;
use reqwest::{Certificate, Client, ClientBuilder, Identity};
use tls::{Credentials, Settings};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::fixture::{TestServer, config, open_on, reply};
use crate::config::{Config, HttpAccess, HttpListen, ReloadableSettings, TlsListeners};

/// A self-signed certificate for 127.0.0.1 with its key, in PEM format.
struct Pair {
    certificate: String,
    key: String,
}

impl Pair {
    fn new() -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("made");
        Self { certificate: made.cert.pem(), key: made.signing_key.serialize_pem() }
    }

    /// Returns the settings of a server with this certificate. With `verify_incoming`, clients need
    /// this certificate too.
    fn settings(&self, verify_incoming: bool) -> ReloadableSettings {
        let dir = tempfile::tempdir().expect("a directory");
        let (certificate, key) = (dir.path().join("a.pem"), dir.path().join("a.key"));
        std::fs::write(&certificate, &self.certificate).expect("written");
        std::fs::write(&key, &self.key).expect("written");
        let settings = Settings {
            ca_file: Some(certificate.clone()),
            cert_file: Some(certificate),
            key_file: Some(key),
            verify_incoming,
            ..Settings::default()
        };
        let credentials = Credentials::load(&settings).expect("valid files");
        let https = HttpsTls::new(credentials).expect("valid settings");
        ReloadableSettings { https, ..config().reloadable }
    }

    /// Returns a client that trusts this certificate.
    fn client(&self) -> ClientBuilder {
        // This call fails if another test has already installed a provider.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let trusted = Certificate::from_pem(self.certificate.as_bytes()).expect("a certificate");
        Client::builder().tls_certs_only([trusted]).no_proxy()
    }
}

async fn open(config: Config) -> TestServer {
    let listen = HttpListen::Tcp(SocketAddr::from(([127, 0, 0, 1], 0)));
    let listener = Listener::bind_https(&listen, SocketFile::default()).await.expect("a port");
    let address = listener.tcp_address().expect("TCP");
    open_on(vec![listener], address, config, vec![], |_| reply(Body::Address("a:1".into())))
}

async fn get(server: &TestServer, client: ClientBuilder) -> reqwest::Result<reqwest::Response> {
    let url = format!("https://{}/v1/status/leader", server.address);
    client.build().expect("a client").get(url).send().await
}

#[tokio::test]
async fn https_serves_http_1_and_2_and_knows_the_clients_address() {
    let pair = Pair::new();
    let access = HttpAccess {
        allow_write_from: vec!["192.0.2.0/24".parse().expect("a network")],
        ..HttpAccess::default()
    };
    let reloadable = pair.settings(false);
    let server = open(Config { reloadable, http_access: access, ..config() }).await;
    for (client, version) in
        [(pair.client(), Version::HTTP_2), (pair.client().http1_only(), Version::HTTP_11)]
    {
        let answer = get(&server, client).await.expect("a response");
        assert_eq!((answer.status().as_u16(), answer.version()), (200, version));
        assert_eq!(answer.text().await.expect("a body"), "\"a:1\"");
    }
    let url = format!("https://{}/v1/kv/a", server.address);
    let put = pair.client().build().expect("a client").put(url).body("x").send().await;
    assert_eq!(put.expect("a response").status(), 403, "the address may not write");
}

#[tokio::test]
async fn client_without_tls_is_told_to_use_it() {
    let server = open(Config { reloadable: Pair::new().settings(false), ..config() }).await;
    let answer = server.get("/v1/status/leader").await;
    assert_eq!(answer.status, 400);
    assert_eq!(answer.text(), "Client sent an HTTP request to an HTTPS server.\n");
}

#[tokio::test]
async fn silent_clients_are_disconnected_and_do_not_delay_others() {
    let pair = Pair::new();
    let tls = TlsListeners { handshake_timeout: Duration::from_secs(5), ..Default::default() };
    let server = open(Config { reloadable: pair.settings(false), tls, ..config() }).await;
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(server.address).await.expect("connected"));
    }
    assert_eq!(get(&server, pair.client()).await.expect("a response").status(), 200);
    for mut stream in silent {
        let read = tokio::time::timeout(Duration::from_secs(60), stream.read(&mut [0])).await;
        assert_eq!(read.expect("closed in time").expect("closed without a reset"), 0);
    }
}

#[tokio::test]
async fn clients_need_a_certificate_if_incoming_connections_are_verified() {
    let pair = Pair::new();
    let server = open(Config { reloadable: pair.settings(true), ..config() }).await;
    get(&server, pair.client()).await.expect_err("no certificate");
    let own = format!("{}{}", pair.key, pair.certificate);
    let own = Identity::from_pem(own.as_bytes()).expect("a certificate with its key");
    let answer = get(&server, pair.client().identity(own)).await;
    assert_eq!(answer.expect("a response").status(), 200);
}

#[tokio::test]
async fn new_connections_use_the_certificate_of_a_reload() {
    let (old, new) = (Pair::new(), Pair::new());
    let server = open(Config { reloadable: old.settings(false), ..config() }).await;
    get(&server, old.client()).await.expect("the old certificate");
    server.reload.send_replace(Arc::new(new.settings(false)));
    get(&server, old.client()).await.expect_err("the old one is gone");
    get(&server, new.client()).await.expect("the new certificate");
}

#[test]
fn certificate_stays_if_new_settings_have_none() {
    let (old, new) = (Pair::new().settings(false), Pair::new().settings(false));
    let file = |settings: &ReloadableSettings| {
        let https = settings.https.as_ref().expect("a certificate");
        https.credentials().settings().cert_file.clone()
    };
    let mut without = config().reloadable;
    without.keep_certificate(&old);
    assert_eq!(file(&without), file(&old));
    let wanted = file(&new);
    let mut replaced = new;
    replaced.keep_certificate(&old);
    assert_eq!(file(&replaced), wanted);
}

#[tokio::test]
async fn a_client_with_too_many_connections_gets_an_explanation() {
    let pair = Pair::new();
    let reloadable = ReloadableSettings { http_max_conns_per_client: 1, ..pair.settings(false) };
    let tls = TlsListeners { handshake_timeout: Duration::from_secs(600), ..Default::default() };
    let server = open(Config { reloadable, tls, ..config() }).await;
    let _open = TcpStream::connect(server.address).await.expect("connected");
    let url = format!("https://{}/v1/status/leader", server.address);
    for client in [pair.client().http1_only(), pair.client()] {
        let client = client.build().expect("a client");
        let mut retries = 0..5;
        let answer = loop {
            let begin = Instant::now();
            let answer = client.get(&url).send().await;
            // The agent closes such a connection after one second, in which a loaded machine may not
            // finish the handshake.
            let late = answer.is_err() && begin.elapsed() >= Duration::from_secs(1);
            if !late || retries.next().is_none() {
                break answer.expect("a response");
            }
        };
        assert_eq!(answer.status(), 429);
        assert!(answer.text().await.expect("a body").starts_with("Your IP is issuing too many"));
    }
}
