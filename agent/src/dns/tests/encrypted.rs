//! Tests of DNS over TLS and over HTTPS.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tls::{Credentials, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::DnsSettings;
use crate::dns::transport::encrypted::IDLE_TIME;
use crate::dns::{DnsSockets, EncryptedProtocol};

use super::fixture::{DnsFixture, LIMIT, Servers, fixture_with, framed, udp, web};
use super::recursors::Recursor;
use super::{Catalog, lines, question, with_edns};

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Creates a certificate for 127.0.0.1. Returns it with its key for the agent, and without the key
/// for clients that trust it.
fn certificate() -> (Credentials, CertificateDer<'static>) {
    let made = rcgen::generate_simple_self_signed([LOCALHOST.to_string()]).expect("a certificate");
    let dir = tempfile::tempdir().expect("a directory");
    let (certificate, key) = (dir.path().join("crt"), dir.path().join("key"));
    std::fs::write(&certificate, made.cert.pem()).expect("written");
    std::fs::write(&key, made.signing_key.serialize_pem()).expect("written");
    let settings =
        Settings { cert_file: Some(certificate), key_file: Some(key), ..Settings::default() };
    (Credentials::load(&settings).expect("a certificate"), made.cert.der().clone())
}

/// Starts an agent with these settings. Returns its addresses for TLS and HTTPS.
fn agent(settings: DnsSettings) -> (DnsFixture, SocketAddr, SocketAddr) {
    agent_of(web(2), settings)
}

fn agent_of(catalog: Catalog, settings: DnsSettings) -> (DnsFixture, SocketAddr, SocketAddr) {
    let free = [(LOCALHOST, 0).into()];
    let mut listeners = DnsSockets::bind(&free).expect("a free port");
    let tls = listeners.bind_encrypted(EncryptedProtocol::Tls, &free).expect("a free port")[0];
    let https = listeners.bind_encrypted(EncryptedProtocol::Https, &free).expect("a free port")[0];
    (fixture_with(listeners, Servers::new(catalog), settings), tls, https)
}

async fn connect(to: SocketAddr, trusted: &CertificateDer<'static>) -> TlsStream<TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).expect("a certificate");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    // hickory-server may still be starting.
    let connecting = async {
        loop {
            let stream = TcpStream::connect(to).await.expect("connected");
            let name = ServerName::from(LOCALHOST);
            let config = Arc::new(config.clone());
            match TlsConnector::from(config).connect(name, stream).await {
                Ok(stream) => return stream,
                Err(error) if error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>()) => {
                    panic!("{error}")
                }
                Err(_) => tokio::time::sleep(std::time::Duration::from_millis(10)).await,
            }
        }
    };
    timeout(LIMIT, connecting).await.expect("connected in time")
}

async fn send(stream: &mut TlsStream<TcpStream>, asked: &Message) {
    let packet = asked.to_vec().expect("a question");
    let length = (packet.len() as u16).to_be_bytes();
    stream.write_all(&[&length[..], &packet].concat()).await.expect("sent");
    stream.flush().await.expect("sent");
}

/// Returns a client for DNS over HTTPS that trusts this certificate.
fn https_client(trusted: &CertificateDer<'static>) -> reqwest::Client {
    // This call fails if another test has already installed a provider.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    reqwest::Client::builder()
        .tls_certs_only([reqwest::Certificate::from_der(trusted).expect("a certificate")])
        .no_proxy()
        .http2_prior_knowledge()
        .build()
        .expect("a client")
}

/// Sends a query over HTTPS, and returns the answer.
async fn over_https(client: &reqwest::Client, to: SocketAddr, asked: &Message) -> Message {
    let packet = asked.to_vec().expect("a question");
    let post = client.post(format!("https://{to}/dns-query"));
    let post = post
        .header("content-type", "application/dns-message")
        .header("accept", "application/dns-message")
        .body(packet);
    let exchange = async {
        let response = post.send().await.expect("a response");
        assert_eq!(response.status().as_u16(), 200);
        Message::from_vec(&response.bytes().await.expect("a body")).expect("readable")
    };
    timeout(LIMIT, exchange).await.expect("in time")
}

async fn receive(stream: &mut TlsStream<TcpStream>) -> Message {
    let length = timeout(LIMIT, stream.read_u16()).await.expect("in time").expect("a length");
    let mut answer = vec![0; usize::from(length)];
    stream.read_exact(&mut answer).await.expect("an answer");
    Message::from_vec(&answer).expect("readable")
}

/// Returns a message with its records sorted, because their order is random.
fn sorted(message: &Message) -> (Vec<String>, String, Option<u16>) {
    let mut records = lines(&message.answers);
    records.extend(lines(&message.authorities));
    records.sort();
    // Leave out SOA records. Their serial number is the time, so it differs between answers.
    records.retain(|record| !record.contains(" SOA "));
    let header = format!("{:?} {:?}", message.metadata, message.queries);
    (records, header, message.edns.as_ref().map(|edns| edns.max_payload()))
}

#[tokio::test]
async fn both_protocols_answer_like_plain_dns() {
    let (certificate, trusted) = certificate();
    let settings = DnsSettings { certificate: Some(certificate), ..DnsSettings::default() };
    let (DnsFixture { address, tasks, .. }, tls, https) = agent(settings);
    let mut stream = connect(tls, &trusted).await;
    let client = https_client(&trusted);
    connect(https, &trusted).await;
    for (name, kind) in [
        ("wEb.service.consul", RecordType::A),
        ("web.service.consul", RecordType::SRV),
        ("no.service.consul", RecordType::A),
        ("example.com", RecordType::A),
        ("foo.node.consul", RecordType::ANY),
    ] {
        let asked = with_edns(question(name, kind), 4_096);
        let plain = sorted(&udp(address, &asked).await);
        send(&mut stream, &asked).await;
        assert_eq!(sorted(&receive(&mut stream).await), plain, "{name} over TLS");
        let answer = over_https(&client, https, &asked).await;
        assert_eq!(sorted(&answer), plain, "{name} over HTTPS");
    }

    let mut asked = with_edns(question("web.service.consul", RecordType::A), 4_096);
    asked.edns.as_mut().expect("set above").set_version(1);
    let plain = sorted(&udp(address, &asked).await);
    send(&mut stream, &asked).await;
    assert_eq!(sorted(&receive(&mut stream).await), plain, "BADVERS over TLS");
    assert_eq!(sorted(&over_https(&client, https, &asked).await), plain, "BADVERS over HTTPS");

    drop(stream);
    assert!(tasks.stop_and_wait(LIMIT).await.unfinished.is_empty());
}

#[tokio::test]
async fn https_accepts_get_and_post_and_names_the_mistake_in_other_requests() {
    let (certificate, trusted) = certificate();
    let service_ttl = [("web".to_owned(), std::time::Duration::from_secs(7))].into();
    let certificate = Some(certificate);
    let (_fixture, _, https) =
        agent(DnsSettings { certificate, service_ttl, ..DnsSettings::default() });
    let http_2 = https_client(&trusted);
    let http_1 = reqwest::Client::builder()
        .tls_certs_only([reqwest::Certificate::from_der(&trusted).expect("a certificate")])
        .no_proxy()
        .http1_only();
    let packet = question("web.service.consul", RecordType::A).to_vec().expect("a question");
    let url = format!("https://{https}/dns-query");
    for client in [http_2, http_1.build().expect("a client")] {
        let get = |dns: &str| client.get(format!("{url}?ct&dns={dns}"));
        let post = |label: &str| client.post(&url).header("content-type", label);
        for (request, status) in [
            (get(&URL_SAFE_NO_PAD.encode(&packet)), 200),
            (post("application/dns-message").header("accept", "*/*").body(packet.clone()), 200),
            (get("!"), 400),
            (get("AAAA"), 400),
            (client.get(format!("{url}/other")), 404),
            (client.delete(&url), 405),
            (post("text/plain"), 415),
        ] {
            let response = timeout(LIMIT, request.send()).await.expect("in time").expect("sent");
            assert_eq!(response.status().as_u16(), status);
            if status == 200 {
                assert_eq!(response.headers()["content-type"], "application/dns-message");
                assert_eq!(response.headers()["cache-control"], "max-age=7");
                let answer = Message::from_vec(&response.bytes().await.expect("a body"));
                assert_eq!(answer.expect("readable").answers.len(), 2);
            }
        }
    }
}

#[tokio::test]
async fn a_reload_replaces_the_certificate() {
    let (first, trusted) = certificate();
    let (second, trusted_later) = certificate();
    let settings = DnsSettings { certificate: Some(first), ..DnsSettings::default() };
    let (DnsFixture { settings, .. }, tls, _) = agent(settings);
    let mut stream = connect(tls, &trusted).await;
    settings.send_replace(Arc::new(DnsSettings {
        certificate: Some(second),
        ..DnsSettings::default()
    }));
    let mut later = connect(tls, &trusted_later).await;
    // The connection that was opened with the old certificate stays open.
    for stream in [&mut stream, &mut later] {
        send(stream, &question("web.service.consul", RecordType::A)).await;
        assert_eq!(receive(stream).await.answers.len(), 2);
    }
}

#[tokio::test]
async fn a_slow_query_does_not_delay_the_next_one_on_its_connection() {
    let silent = Recursor::start(|_, _| None).await;
    let (certificate, trusted) = certificate();
    let settings = DnsSettings {
        certificate: Some(certificate),
        recursors: vec![silent.address],
        recursor_timeout: LIMIT,
        ..DnsSettings::default()
    };
    let (_fixture, tls, _) = agent(settings);
    let mut stream = connect(tls, &trusted).await;
    send(&mut stream, &question("www.example.com", RecordType::A)).await;
    send(&mut stream, &question("web.service.consul", RecordType::A)).await;
    let answer = receive(&mut stream).await;
    assert_eq!((answer.metadata.response_code, answer.answers.len()), (ResponseCode::NoError, 2));
}

/// A connection with an unanswered query is not idle.
#[tokio::test]
async fn an_answer_may_take_longer_than_a_connection_may_be_idle() {
    let silent = Recursor::start(|_, _| None).await;
    let (certificate, trusted) = certificate();
    let settings = DnsSettings {
        certificate: Some(certificate),
        recursors: vec![silent.address],
        recursor_timeout: IDLE_TIME + std::time::Duration::from_secs(1),
        ..DnsSettings::default()
    };
    let (_fixture, tls, https) = agent(settings);
    let asked = question("www.example.com", RecordType::A);
    let mut stream = connect(tls, &trusted).await;
    send(&mut stream, &asked).await;
    let client = https_client(&trusted);
    connect(https, &trusted).await;
    let (first, second) = tokio::join!(receive(&mut stream), over_https(&client, https, &asked));
    for answer in [first, second] {
        assert_eq!(answer.metadata.response_code, ResponseCode::ServFail);
    }
}

#[tokio::test]
async fn as_many_instances_are_answered_as_fit() {
    let large = (0..1_200).fold(Catalog::default(), |catalog, i| {
        let address = format!("10.0.{}.{}", i / 250, i % 250);
        catalog.node(&format!("node-{i}"), &address).service("web", 8_080)
    });
    let (certificate, trusted) = certificate();
    let certificate = Some(certificate);
    let settings = DnsSettings { certificate, enable_truncate: true, ..DnsSettings::default() };
    let (DnsFixture { address, .. }, tls, https) = agent_of(large, settings);
    let client = https_client(&trusted);
    connect(https, &trusted).await;
    for kind in [RecordType::SRV, RecordType::A] {
        let asked = with_edns(question("web.service.consul", kind), 1_232);
        let mut stream = TcpStream::connect(address).await.expect("connected");
        let plain = framed(&mut stream, &asked).await.expect("answered");
        assert!(plain.answers.len() > 1_000);
        // hickory-server compresses fewer names, so its answer is longer than ours.
        let mut stream = connect(tls, &trusted).await;
        send(&mut stream, &asked).await;
        for answer in [receive(&mut stream).await, over_https(&client, https, &asked).await] {
            let length = answer.to_vec().expect("an answer").len();
            if answer.answers.len() < plain.answers.len() {
                assert!(length > 65_535 - 150, "{} answers take {length}", answer.answers.len());
                assert!(answer.metadata.truncation);
            }
            assert!(answer.answers.len() > 500, "{}", answer.answers.len());
            if kind == RecordType::SRV {
                assert_eq!(answer.additionals.len(), answer.answers.len());
            }
            assert!(answer.edns.is_some());
        }
    }
}
