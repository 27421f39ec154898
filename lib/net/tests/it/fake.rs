//! Fake servers, controlled by a test.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use model::backend::{BoxFuture, ByteStream};
use model::command::STATE_VERSION;
use net::{Channel, Handler, Identity, Limits, NetError, NodeRole, Peer, Pool};
use rt::{Clock, Rng, Tasks};
use tls::{RpcTls, RpcTlsSource};
use tokio::net::TcpListener;

/// Time limit for everything that happens soon, long enough for the slowest machine.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// Waits until a condition holds, for at least a minute.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..12_000 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("never came true: {what}");
}

pub(crate) fn identity(n: u8, role: NodeRole) -> Identity {
    Identity {
        node_id: NodeId([n; 16]),
        role,
        datacenter: "dc1".into(),
        state_version: STATE_VERSION,
    }
}

pub(crate) fn pool_as(identity: Identity, limits: Limits, tasks: &Tasks) -> Pool {
    pool_with(identity, limits, RpcTls::off(), tasks)
}

pub(crate) fn pool_with(
    identity: Identity,
    limits: Limits,
    tls: RpcTlsSource,
    tasks: &Tasks,
) -> Pool {
    // On a busy machine, connecting may take longer than the default limit of 2 s.
    let limits = Limits { connect_timeout: LONG, ..limits };
    Pool::new(identity, limits, tls, Clock::system(), Rng::from_seed(7), tasks)
}

pub(crate) fn pool(tasks: &Tasks) -> Pool {
    pool_as(identity(9, NodeRole::Server), Limits::default(), tasks)
}

type OnCall = dyn Fn(Peer, u16, Bytes) -> BoxFuture<'static, Result<Bytes, NetError>> + Send + Sync;
type OnStream =
    dyn Fn(Bytes, ByteStream) -> BoxFuture<'static, Result<ByteStream, NetError>> + Send + Sync;

/// A request handler that calls closures, which each test can choose.
pub(crate) struct Closures {
    pub(crate) on_call: Box<OnCall>,
    pub(crate) on_stream: Box<OnStream>,
}

impl Handler for Closures {
    fn call(
        &self,
        peer: &Peer,
        _: Channel,
        method: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        (self.on_call)(peer.clone(), method, body)
    }

    fn stream(
        &self,
        _: &Peer,
        channel: Channel,
        method: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        if method == 0 {
            return Box::pin(std::future::ready(Err(NetError::unknown_method(channel, method))));
        }
        (self.on_stream)(first, incoming)
    }
}

pub(crate) fn calls(
    on_call: impl Fn(Peer, u16, Bytes) -> BoxFuture<'static, Result<Bytes, NetError>>
    + Send
    + Sync
    + 'static,
) -> Arc<dyn Handler> {
    let on_stream = Box::new(|_, _| -> BoxFuture<'static, Result<ByteStream, NetError>> {
        Box::pin(std::future::pending())
    });
    Arc::new(Closures { on_call: Box::new(on_call), on_stream })
}

pub(crate) fn streams(
    on_stream: impl Fn(Bytes, ByteStream) -> BoxFuture<'static, Result<ByteStream, NetError>>
    + Send
    + Sync
    + 'static,
) -> Arc<dyn Handler> {
    let on_call = Box::new(|_, _, body| -> BoxFuture<'static, Result<Bytes, NetError>> {
        Box::pin(std::future::ready(Ok(body)))
    });
    Arc::new(Closures { on_call, on_stream: Box::new(on_stream) })
}

pub(crate) fn echo() -> Arc<dyn Handler> {
    calls(|_, _, body| Box::pin(std::future::ready(Ok(body))))
}

/// A server that can be stopped.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    tasks: Tasks,
}

impl Server {
    pub(crate) async fn start(handler: Arc<dyn Handler>) -> Self {
        Self::with(handler, Limits::default()).await
    }

    pub(crate) async fn with(handler: Arc<dyn Handler>, limits: Limits) -> Self {
        // Each fake server has its own IP address. No other test can therefore take the port of a
        // server that was stopped.
        static SERVERS: AtomicU16 = AtomicU16::new(1);
        let [high, low] = SERVERS.fetch_add(1, Ordering::SeqCst).to_be_bytes();
        Self::start_at(SocketAddr::from(([127, 77, high, low], 0)), handler, limits).await
    }

    pub(crate) async fn start_at(
        address: SocketAddr,
        handler: Arc<dyn Handler>,
        limits: Limits,
    ) -> Self {
        Self::with_tls(address, handler, limits, RpcTls::off()).await
    }

    pub(crate) async fn with_tls(
        address: SocketAddr,
        handler: Arc<dyn Handler>,
        limits: Limits,
        tls: RpcTlsSource,
    ) -> Self {
        let listener = TcpListener::bind(address).await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let tasks = Tasks::new();
        let serving = tasks.clone();
        let (identity, connections) = (identity(1, NodeRole::Server), limits.connection_limit());
        tasks.spawn("serve", async move {
            net::serve(listener, identity, handler, limits, connections, tls, &serving).await;
        });
        Self { address, tasks }
    }

    pub(crate) async fn stop(&self) {
        let stopped = self.tasks.stop_and_wait(LONG).await;
        assert!(stopped.unfinished.is_empty(), "{stopped:?}");
    }
}

/// A value that sets a flag when it is dropped. Tests check the flag.
#[derive(Clone, Default)]
pub(crate) struct Dropped(Arc<AtomicBool>);

pub(crate) struct Guard(Dropped);

impl Dropped {
    pub(crate) fn guard(&self) -> Guard {
        Guard(self.clone())
    }

    pub(crate) fn yes(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::SeqCst);
    }
}
