//! The identity and the end of a client's connection.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::{Waiter, WaiterLimit, WaiterPermit};
use model::Name;
use model::backend::BoxFuture;
use model::rpc::RpcError;
use rt::net::PortKind;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::memory::MemoryAccount;
use crate::{AdapterContext, Sender};

/// Number of equal polls that are answered without a pause within [`REPEAT_PERIOD`].
const REPEATS_MAX: u32 = 5;

/// The period in which equal polls are counted, and the pause for a client that sends too many.
const REPEAT_PERIOD: Duration = Duration::from_secs(2);

/// The bytes of a connection, after the TLS handshake if there is one.
pub trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> ClientStream for S {}

/// Serves the connections of a listener.
pub trait ConnectionHandler: Send + Sync {
    /// Whether clients use HTTP or gRPC. Beyond the limit of connections, only these get a response.
    fn uses_http(&self) -> bool {
        true
    }

    /// Serves one connection. Must return soon after [`ClientConnection::closing`], and must serve
    /// only what [`ClientConnection::admit`] allows.
    fn serve(
        self: Arc<Self>,
        stream: Box<dyn ClientStream>,
        connection: Arc<ClientConnection>,
    ) -> BoxFuture<'static, ()>;
}

/// A client's connection, which all its requests share.
#[derive(Debug)]
pub struct ClientConnection {
    /// A number that no other connection to this process has.
    pub id: u64,
    /// Address and port of the other end.
    pub peer: SocketAddr,
    /// Common name in the client's certificate, if it has shown one that was verified.
    pub common_name: Option<String>,
    /// The whole subject of that certificate, in the form of RFC 2253.
    pub subject: Option<String>,
    /// Whether the client may only probe this agent, because of its address.
    is_public: bool,
    /// See [`listener::Listener::checks_host`].
    pub(crate) checks_host: bool,
    /// The memory of its unfinished requests.
    pub(crate) incoming: Arc<MemoryAccount>,
    /// The memory of its unsent responses.
    pub(crate) outgoing: Arc<MemoryAccount>,
    closing: CancellationToken,
    pub(crate) closed: CancellationToken,
    waiters: WaiterLimit,
    last_poll: Mutex<Option<RepeatedPoll>>,
}

/// The last poll of a connection that was answered at once.
#[derive(Debug)]
struct RepeatedPoll {
    hash: u64,
    count: u32,
    since: Instant,
}

impl ClientConnection {
    /// Creates the record of a new connection. `certificate` is the client's, in DER format.
    pub fn new(context: &AdapterContext, peer: SocketAddr, certificate: Option<&[u8]>) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        let address = peer.ip().to_canonical();
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            peer: SocketAddr::new(address, peer.port()),
            common_name: certificate.and_then(tls::common_name),
            subject: certificate.and_then(tls::subject_name),
            is_public: certificate.is_none() && !context.agent.sources.admits(address),
            checks_host: false,
            incoming: MemoryAccount::new(&context.agent.memory, address),
            outgoing: MemoryAccount::new(&context.agent.memory, address),
            closing: context.tasks.token().child_token(),
            closed: CancellationToken::new(),
            waiters: context.agent.waiters.for_new_connection(),
            last_poll: Mutex::default(),
        }
    }

    /// Refuses a client with a public address at a port that nothing protects, unless its request is
    /// the probe of a load balancer. The error is for the client.
    pub fn admit(
        &self,
        context: &AdapterContext,
        is_probe: impl FnOnce() -> bool,
    ) -> Result<(), String> {
        if self.is_public && !is_probe() {
            return Err(context.agent.sources.refusal(self.peer.ip(), PortKind::Client));
        }
        Ok(())
    }

    /// Closes the connection. Running requests get three seconds to finish.
    pub fn close(&self) {
        self.closing.cancel();
    }

    /// Waits until [`ClientConnection::close`] is called, or the agent stops. Requests that have no end of
    /// their own should end then.
    pub async fn closing(&self) {
        self.closing.cancelled().await;
    }

    /// Waits until the connection has ended. The futures of its requests are dropped before that.
    pub async fn closed(&self) {
        self.closed.cancelled().await;
    }

    /// Admits a long poll, which blocks its connection while it holds the result. If too many do so, closes
    /// the connection, so that heartbeats and registrations still find room.
    pub fn admit_long_poll(
        &self,
        context: &AdapterContext,
        sender: &Sender,
    ) -> Result<WaiterPermit, RpcError> {
        let per_client_max = context.agent.connections.per_address_max();
        let waiter = Waiter {
            address: Some(self.peer.ip()),
            namespace: Name::clone(&sender.namespace),
            token: Name::clone(&sender.token),
        };

        self.waiters.admit(waiter, per_client_max).ok_or_else(|| {
            metrics::counter!("muster.http.waiters_refused").increment(1);
            self.close();
            RpcError::Busy
        })
    }

    /// Slows down a client that ignores the answers to its long polls. Call it before answering a
    /// poll that did not wait, with what the client says that it has. Pauses if the connection has
    /// sent the same more than five times in two seconds.
    pub async fn pace(&self, context: &AdapterContext, poll: &[u8]) {
        if self.is_repeating(poll, context.clock.now()) {
            let protocol = context.protocol.name();
            metrics::counter!("muster.protocol.polls_delayed", "protocol" => protocol).increment(1);
            let _ = tokio::time::timeout(REPEAT_PERIOD, self.closing()).await;
        }
    }

    fn is_repeating(&self, poll: &[u8], now: Instant) -> bool {
        let mut hasher = DefaultHasher::new();
        poll.hash(&mut hasher);
        let hash = hasher.finish();
        let mut last = rt::lock(&self.last_poll);
        last.take_if(|last| last.hash != hash || now >= last.since + REPEAT_PERIOD);
        let last = last.get_or_insert(RepeatedPoll { hash, count: 0, since: now });
        last.count = last.count.saturating_add(1);
        last.count > REPEATS_MAX
    }
}
