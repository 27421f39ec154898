//! An HTTP server with fake servers behind it, and a client that shows raw responses.

use std::net::SocketAddr;
use std::sync::Arc;

use cluster::acl::{Authorizer, TokenStore};
use cluster::appconfig::FileFollower;
use cluster::last_known::OutagePolicy;
use cluster::view::{PermissionWatch, View, ViewSettings};
use fake_gossip::FakeMembership;
use listener::{Listener, SocketFile};
use model::LogIndex;
use model::gossip::members::MemberState;
use model::rpc::{Body, Consistency, Meta, Reply, Request, RpcResult};
use rt::{Clock, Rng, Tasks};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};

use crate::config::{Config, HttpListen, ReloadableSettings};
use crate::fake::{self, FakeServers};
use crate::http::{ApiContext, Route, start};
use crate::telemetry::Telemetry;

/// Returns a pool without members. Its WAN pool has one server of the datacenter `dc2`.
fn membership() -> Arc<FakeMembership> {
    let pool = FakeMembership::with_keyring(super::keyring::cluster);
    let mut server = Arc::unwrap_or_clone(fake::member("s1.dc2", 2, MemberState::Alive));
    server.tags = [("role".into(), "consul".into()), ("dc".into(), "dc2".into())].into();
    pool.federate(vec![Arc::new(server)]);
    pool
}

pub(super) fn meta() -> Meta {
    Meta {
        index: LogIndex(42),
        known_leader: true,
        last_contact_ms: 7,
        consistency: Consistency::Default,
        filtered: false,
    }
}

pub(super) fn reply(body: Body) -> RpcResult {
    Ok(Reply { meta: meta(), body })
}

pub(super) fn config() -> Config {
    let site = ("X-Site".to_owned(), "ours".to_owned());
    Config {
        node_name: "own".into(),
        kv_value_bytes_max: 1_000,
        http_max_header_bytes: 64 << 10,
        reloadable: ReloadableSettings {
            http_response_headers: [site].into(),
            ..fake::reloadable()
        },
        ..fake::config()
    }
}

/// A running HTTP server.
pub(super) struct TestServer {
    pub(super) address: SocketAddr,
    pub(super) servers: FakeServers,
    pub(super) tasks: Tasks,
    pub(super) reload: watch::Sender<Arc<ReloadableSettings>>,
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

pub(super) async fn open(
    script: impl Fn(&Request) -> RpcResult + Send + Sync + 'static,
) -> TestServer {
    open_with(config(), vec![], script).await
}

pub(super) async fn open_with(
    config: Config,
    more: Vec<Route>,
    script: impl Fn(&Request) -> RpcResult + Send + Sync + 'static,
) -> TestServer {
    let listen = HttpListen::Tcp(SocketAddr::from(([127, 0, 0, 1], 0)));
    let listener = Listener::bind(&listen, SocketFile::default()).await.expect("a free port");
    let address = listener.tcp_address().expect("TCP");
    open_on(vec![listener], address, config, more, script)
}

pub(super) fn open_on(
    listeners: Vec<Listener>,
    address: SocketAddr,
    config: Config,
    more: Vec<Route>,
    script: impl Fn(&Request) -> RpcResult + Send + Sync + 'static,
) -> TestServer {
    let servers = FakeServers::new(script);
    let tasks = Tasks::new();
    let (reload, reloadable) = watch::channel(Arc::new(config.reloadable.clone()));
    let backend = servers.backend();
    let (clock, rng) = (Clock::system(), Rng::from_seed(1));
    let tokens = Arc::new(TokenStore::open(config.reloadable.tokens.clone(), None));
    let contact = cluster::contact::Contact::start(Arc::clone(&backend), clock.clone(), &tasks);
    let authorizer = Authorizer::new(
        &config.cluster(),
        tokens,
        Arc::clone(&backend),
        contact.clone(),
        clock.clone(),
        &tasks,
    );
    let policy = OutagePolicy::start(
        &config.cluster(),
        Arc::clone(&backend),
        contact.clone(),
        membership(),
        Arc::clone(&authorizer),
        clock.clone(),
        &tasks,
    );
    let permissions = PermissionWatch::new(&config.cluster(), Arc::clone(&backend), &tasks);
    let view = View::with_settings(
        ViewSettings { policy, permissions, is_server: config.server },
        Arc::clone(&backend),
        contact,
        clock.clone(),
        rng.clone(),
        &tasks,
    );
    let files = FileFollower::start(
        &config.cluster(),
        Arc::clone(&view),
        Arc::clone(&backend),
        Arc::clone(authorizer.tokens()),
        clock.clone(),
        &tasks,
    );
    let context = ApiContext {
        pacer: cluster::pacing::ListPacer::new(Clock::system()),
        config: Arc::new(config),
        reloadable,
        leaves: crate::leaves::Leaves::new(
            Arc::clone(&backend),
            Arc::clone(&view),
            clock.clone(),
            rng.clone(),
            &tasks,
        ),
        traffic: cluster::fake::traffic(&view, Arc::clone(&backend), &tasks),
        view,
        files,
        feed: cluster::feed::ChangeFeed::new(Arc::clone(&backend), rng.clone(), &tasks),
        backend,
        backend_control: Arc::new(servers.clone()),
        gossip: membership(),
        control: mpsc::channel(1).0,
        authorizer,
        clock,
        rng,
        metrics: Telemetry::new(Clock::system()),
        log: Arc::new(fake::FakeLog),
    };
    start(context, [more, super::keyring::routes()].concat(), listeners, &tasks);
    TestServer { address, servers, tasks, reload }
}

/// A response: status, head with lower-case names, and body.
#[derive(Debug)]
pub(super) struct RawResponse {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

impl RawResponse {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn of(bytes: &[u8]) -> Self {
        let at = bytes.windows(4).position(|w| w == b"\r\n\r\n").expect("a whole head");
        let head = String::from_utf8_lossy(&bytes[..at]).into_owned();
        let status = head.get(9..12).and_then(|s| s.parse().ok()).expect("a status");
        // Convert only the names of the headers to lower case, and keep their values.
        let head = head
            .lines()
            .map(|line| match line.split_once(':') {
                Some((name, value)) => format!("{}:{value}\n", name.to_ascii_lowercase()),
                None => format!("{line}\n"),
            })
            .collect();
        Self { status, head, body: bytes[at + 4..].to_vec() }
    }
}

impl TestServer {
    /// Sends raw bytes on a new connection, and reads until the server closes it.
    pub(super) async fn raw(&self, bytes: &[u8]) -> RawResponse {
        let mut stream = TcpStream::connect(self.address).await.expect("listening");
        stream.write_all(bytes).await.expect("sent");
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.expect("read");
        RawResponse::of(&all)
    }

    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        more: &str,
        body: &[u8],
    ) -> RawResponse {
        let mut bytes = format!(
            "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{more}Content-Length: \
             {}\r\n\r\n",
            body.len()
        )
        .into_bytes();
        bytes.extend_from_slice(body);
        self.raw(&bytes).await
    }

    pub(super) async fn get(&self, path: &str) -> RawResponse {
        self.send("GET", path, "", b"").await
    }

    pub(super) async fn put(&self, path: &str, body: impl AsRef<[u8]>) -> RawResponse {
        self.send("PUT", path, "", body.as_ref()).await
    }

    /// Returns the latest request to the servers.
    pub(super) fn asked(&self) -> Request {
        self.servers.last_request()
    }

    /// Returns all requests to the servers so far.
    pub(super) fn all_asked(&self) -> Vec<Request> {
        self.servers.requests()
    }

    pub(super) fn asked_count(&self) -> usize {
        self.servers.request_count()
    }
}
