//! Tests of connections with TLS: which settings and certificates are accepted, and what the errors
//! say. Also tests changes of the settings, large streams, and handlers on other threads.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::backend::{BoxFuture, ByteStream};
use net::{Channel, Handler, Identity, Limits, NetError, NodeRole, Peer, Pool};
use rt::Tasks;
use support::certificates::{Authority, Issued};
use tls::{RpcTls, RpcTlsSource, Settings};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::fake::{LONG, Server, echo, identity, pool_with, streams, until};

const CHANNELS: [Channel; 4] =
    [Channel::Rpc, Channel::RaftControl, Channel::RaftLog, Channel::Snapshot];

/// A certificate authority, and one certificate for each role.
struct Certificates {
    authority: Authority,
    server: Issued,
    client: Issued,
    _dir: tempfile::TempDir,
}

impl Certificates {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let authority = Authority::new(dir.path(), "ca");
        let server = authority.issue("server.dc1.consul");
        let client = authority.issue("client.dc1.consul");
        Self { authority, server, client, _dir: dir }
    }

    /// Returns settings that trust the authority. They contain no certificate and enable no checks.
    fn trusting(&self) -> Settings {
        Settings { ca_file: Some(self.authority.file.clone()), ..Settings::default() }
    }

    fn with(&self, own: &Issued) -> Settings {
        Settings {
            cert_file: Some(own.certificate.clone()),
            key_file: Some(own.key.clone()),
            ..self.trusting()
        }
    }

    /// Returns settings with all checks enabled, as at the end of a switch to TLS.
    fn strict(&self, own: &Issued) -> Settings {
        Settings {
            verify_incoming: true,
            verify_outgoing: true,
            verify_server_hostname: true,
            ..self.with(own)
        }
    }
}

fn load(settings: &Settings) -> Arc<RpcTls> {
    Arc::new(RpcTls::load(settings, "consul").expect("valid"))
}

/// Returns a source whose settings do not change.
fn fixed(settings: &Settings) -> RpcTlsSource {
    watch::channel(load(settings)).1
}

async fn server_with(handler: Arc<dyn Handler>, tls: RpcTlsSource) -> Server {
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    Server::with_tls(free, handler, Limits::default(), tls).await
}

async fn ask(pool: &Pool, server: &Server, channel: Channel) -> Result<Bytes, NetError> {
    pool.call(server.address, channel, 1, "hi".into(), LONG).await
}

/// Connects once, and returns the error's text if that fails.
async fn connect(
    server: &Server,
    us: Identity,
    settings: &Settings,
    channel: Channel,
) -> Result<(), String> {
    let tasks = Tasks::new();
    let pool = pool_with(us, Limits::default(), fixed(settings), &tasks);
    // All servers of these tests are in dc1, but some clients are not.
    pool.find_datacenters_with(|_| Some("dc1".to_owned()));
    let answer = ask(&pool, server, channel).await;
    tasks.stop_and_wait(LONG).await;
    answer.map(|answer| assert_eq!(answer, "hi")).map_err(|error| error.to_string())
}

fn check(found: &Result<(), String>, wanted: &str, case: &str) {
    match found {
        Ok(()) => assert_eq!(wanted, "", "{case}"),
        Err(text) => assert!(!wanted.is_empty() && text.contains(wanted), "{case}: {text}"),
    }
}

#[tokio::test]
async fn all_combinations_of_the_settings_work_or_explain_the_failure() {
    let made = Certificates::new();
    let plain = made.trusting();
    let ready = made.with(&made.server);
    let outgoing = Settings { verify_outgoing: true, ..ready.clone() };
    let names = Settings { verify_server_hostname: true, ..ready.clone() };
    let incoming = Settings { verify_incoming: true, ..ready.clone() };
    let both = Settings { verify_incoming: true, ..outgoing.clone() };
    let strict = made.strict(&made.server);
    let anonymous = Settings { cert_file: None, key_file: None, ..outgoing.clone() };
    let (no_certificate, only_tls) = ("it has no certificate, which TLS needs", "accepts only TLS");
    // Each row has the settings of the accepting side, and the results for three kinds of
    // connecting sides: without TLS, with TLS but without a certificate, and with both.
    for (name, server, results) in [
        ("plain", &plain, ["", no_certificate, no_certificate]),
        ("ready", &ready, ["", "", ""]),
        ("outgoing", &outgoing, ["", "", ""]),
        ("names", &names, ["", "", ""]),
        ("incoming", &incoming, [only_tls, "it requires a certificate from us", ""]),
        ("both", &both, [only_tls, "it requires a certificate from us", ""]),
        ("strict", &strict, [only_tls, "it requires a certificate from us", ""]),
    ] {
        let server = server_with(echo(), fixed(server)).await;
        let clients = [
            (&plain, results[0]),
            (&ready, results[0]),
            (&incoming, results[0]),
            (&anonymous, results[1]),
            (&outgoing, results[2]),
            (&names, results[2]),
            (&strict, results[2]),
        ];
        for (client, wanted) in clients {
            for channel in CHANNELS {
                let found = connect(&server, identity(2, NodeRole::Server), client, channel).await;
                check(&found, wanted, &format!("{name}, {channel:?} from {client:?}"));
            }
            let found = connect(&server, identity(3, NodeRole::Client), client, Channel::Rpc).await;
            check(&found, wanted, &format!("{name}, client agent with {client:?}"));
        }
        server.stop().await;
    }
}

#[tokio::test]
async fn only_nodes_with_a_server_certificate_may_act_as_servers() {
    let made = Certificates::new();
    let server = server_with(echo(), fixed(&made.strict(&made.server))).await;
    let other = made.authority.issue("server.dc2.consul");
    let in_dc2 = || Identity { datacenter: "dc2".into(), ..identity(2, NodeRole::Server) };
    let wanted = "needs a certificate for the name server.dc";
    for channel in CHANNELS {
        let settings = made.strict(&made.client);
        let found = connect(&server, identity(2, NodeRole::Server), &settings, channel).await;
        check(&found, wanted, "a client agent's certificate");
        let settings = made.strict(&other);
        let found = connect(&server, identity(2, NodeRole::Server), &settings, channel).await;
        check(&found, wanted, "the certificate of another datacenter");
    }
    let settings = made.strict(&made.client);
    let found = connect(&server, identity(2, NodeRole::Client), &settings, Channel::Rpc).await;
    check(&found, "", "a client agent");
    let found = connect(&server, in_dc2(), &made.strict(&made.server), Channel::Rpc).await;
    check(&found, wanted, "a server of dc2 with a certificate of dc1");
    // A server accepts servers of all datacenters on the channel `Rpc`.
    let found = connect(&server, in_dc2(), &made.strict(&other), Channel::Rpc).await;
    check(&found, "", "a server of dc2");
}

#[tokio::test]
async fn connections_within_a_datacenter_reject_servers_of_others() {
    let made = Certificates::new();
    let other = made.authority.issue("server.dc2.consul");
    let server = server_with(echo(), fixed(&made.with(&other))).await;
    let settings = made.strict(&made.server);
    let wanted = "its certificate is not for the name server.dc1.consul";
    let found = connect(&server, identity(2, NodeRole::Client), &settings, Channel::Rpc).await;
    check(&found, wanted, "a client agent");
    for channel in CHANNELS {
        let found = connect(&server, identity(2, NodeRole::Server), &settings, channel).await;
        check(&found, wanted, &format!("{channel:?}"));
    }
}

#[tokio::test]
async fn servers_of_other_datacenters_need_a_certificate_of_their_datacenter() {
    let made = Certificates::new();
    let other = made.authority.issue("server.dc2.consul");
    let server = server_with(echo(), fixed(&made.with(&other))).await;
    let settings = made.strict(&made.server);
    // Columns: the datacenter to which the server belongs according to gossip, and the expected
    // error on the channel `Rpc`. On all other channels, the expected error is `ours`.
    let ours = "its certificate is not for the name server.dc1.consul";
    for (found, wanted) in [
        (None, ours),
        (Some("dc2"), ""),
        (Some("dc3"), "its certificate is not for the name server.dc3.consul"),
    ] {
        for channel in CHANNELS {
            let tasks = Tasks::new();
            let us = identity(2, NodeRole::Server);
            let pool = pool_with(us, Limits::default(), fixed(&settings), &tasks);
            pool.find_datacenters_with(move |_| found.map(str::to_owned));
            let answer = ask(&pool, &server, channel).await.map(drop);
            let wanted = if channel == Channel::Rpc { wanted } else { ours };
            check(&answer.map_err(|error| error.to_string()), wanted, &format!("{channel:?}"));
            tasks.stop_and_wait(LONG).await;
        }
    }
}

/// Sends bytes, and returns what the server sends until it closes the connection.
async fn provoke(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(server.address).await.expect("connected");
    socket.write_all(bytes).await.expect("sent");
    let mut answer = Vec::new();
    // The server may also end the connection with a reset.
    let _ = tokio::time::timeout(LONG, socket.read_to_end(&mut answer)).await.expect("closed");
    answer
}

#[tokio::test]
async fn a_server_without_a_certificate_ends_tls_with_an_alert() {
    let server = server_with(echo(), RpcTls::off()).await;
    assert_eq!(provoke(&server, b"T").await, [21, 3, 3, 0, 2, 2, 49], "fatal: access_denied");
}

#[tokio::test]
async fn unfinished_and_invalid_handshakes_are_closed_in_time() {
    let made = Certificates::new();
    let limits = Limits { handshake_timeout: Duration::from_millis(200), ..Limits::default() };
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let settings = made.with(&made.server);
    let server = Server::with_tls(free, echo(), limits, fixed(&settings)).await;
    for silent in [&b"T"[..], b"T\x16", b"T\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"] {
        assert_eq!(provoke(&server, silent).await, b"", "{silent:?}");
    }
    for garbage in [&b"TTTTTTTTTTTT"[..], b"TGET / HTTP/1.1\r\n\r\n", b"TMSTR\x01\x02\x00\x00"] {
        let answer = provoke(&server, garbage).await;
        // The server sends at most an alert.
        assert!(answer.is_empty() || answer[0] == 21, "{answer:?}");
    }
    let outgoing = Settings { verify_outgoing: true, ..settings };
    let next = || connect(&server, identity(2, NodeRole::Server), &outgoing, Channel::Rpc);
    let mut found = next().await;
    // On a busy machine, even a valid handshake may take longer than the time limit of this server.
    for _ in 0..50 {
        if found.is_ok() {
            break;
        }
        found = next().await;
    }
    check(&found, "", "the next connection");
}

#[tokio::test]
async fn a_server_that_closes_the_connection_at_the_start_of_tls_is_reported() {
    let made = Certificates::new();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let tasks = Tasks::new();
    let outgoing = Settings { verify_outgoing: true, ..made.trusting() };
    let us = identity(2, NodeRole::Client);
    let pool = pool_with(us, Limits::default(), fixed(&outgoing), &tasks);
    let call = pool.call(address, Channel::Rpc, 1, Bytes::new(), LONG);
    let (failed, ()) = tokio::join!(call, async {
        let (mut socket, _) = listener.accept().await.expect("a connection");
        assert_eq!(socket.read_u8().await.expect("a byte"), b'T');
    });
    let text = failed.expect_err("closed").to_string();
    assert!(text.contains("closed the connection when TLS started"), "{text}");
}

#[tokio::test]
async fn a_reload_changes_new_connections_and_leaves_open_ones_alone() {
    let made = Certificates::new();
    let (servers, clients) =
        (watch::Sender::new(Arc::default()), watch::Sender::new(Arc::default()));
    let server = server_with(echo(), servers.subscribe()).await;
    let pools = [(); 2].map(|()| {
        let tasks = Tasks::new();
        let us = identity(2, NodeRole::Server);
        (pool_with(us, Limits::default(), clients.subscribe(), &tasks), tasks)
    });
    let [(old, _tasks), (new, _more)] = &pools;
    ask(old, &server, Channel::Rpc).await.expect("without TLS");

    // The server requires TLS before the clients use it, which is the wrong order.
    servers.send_replace(load(&made.strict(&made.server)));
    ask(old, &server, Channel::Rpc).await.expect("the connection stays open");
    let refused = ask(new, &server, Channel::Rpc).await.expect_err("without TLS").to_string();
    assert!(refused.contains("set verify_outgoing"), "{refused}");
    clients.send_replace(load(&made.strict(&made.server)));
    ask(old, &server, Channel::Rpc).await.expect("the connection stays open");
    ask(old, &server, Channel::RaftLog).await.expect("a new connection with TLS");
    let mut tries = 0;
    // The pool tries again after a pause of at most a second.
    while ask(new, &server, Channel::Rpc).await.is_err() {
        tries += 1;
        assert!(tries < 300, "still refused");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Serves all connections on another runtime.
struct Elsewhere(Arc<dyn Handler>, Handle);

impl Handler for Elsewhere {
    fn threads(&self, _: Channel) -> Option<Handle> {
        Some(self.1.clone())
    }

    fn call(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        assert_eq!(Handle::current().id(), self.1.id());
        self.0.call(peer, channel, method, body)
    }

    fn stream(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        self.0.stream(peer, channel, method, first, incoming)
    }
}

#[tokio::test]
async fn large_streams_pass_through_tls_also_on_other_threads() {
    const BLOCK: usize = 256 << 10;
    const BLOCKS: usize = 128;
    let made = Certificates::new();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.expect("a thread");
    let handler = streams(|_, incoming| Box::pin(std::future::ready(Ok(incoming))));
    let handler = Arc::new(Elsewhere(handler, runtime.handle().clone()));
    let server = server_with(handler, fixed(&made.strict(&made.server))).await;
    let tasks = Tasks::new();
    let us = identity(2, NodeRole::Server);
    let pool = pool_with(us, Limits::default(), fixed(&made.strict(&made.server)), &tasks);
    for channel in [Channel::Rpc, Channel::Snapshot] {
        let block = |n: usize| Bytes::from(vec![n as u8; BLOCK]);
        let outgoing = Box::pin(stream::iter((0..BLOCKS).map(move |n| Ok(block(n)))));
        let echoed = pool.stream(server.address, channel, 1, Bytes::new(), outgoing, LONG).await;
        let mut echoed = echoed.expect("accepted").enumerate();
        let mut count = 0;
        while let Some((n, message)) = echoed.next().await {
            assert!(message.expect("sound") == block(n), "block {n}");
            count += 1;
        }
        assert_eq!(count, BLOCKS);
        ask(&pool, &server, channel).await.expect("the connection still works");
    }
    tasks.stop_and_wait(LONG).await;
    server.stop().await;
    runtime.shutdown_background();
}

#[tokio::test]
async fn a_stopped_server_is_noticed_at_once() {
    let made = Certificates::new();
    let settings = made.strict(&made.server);
    let server = server_with(echo(), fixed(&settings)).await;
    let tasks = Tasks::new();
    let pool =
        pool_with(identity(2, NodeRole::Server), Limits::default(), fixed(&settings), &tasks);
    let mut broken = pool.broken();
    ask(&pool, &server, Channel::RaftControl).await.expect("answered");
    server.stop().await;
    until("the connection is closed", || !pool.connected(server.address, Channel::RaftControl))
        .await;
    assert_eq!(broken.recv().await, Ok(server.address));
}
