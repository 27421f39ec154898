//! Connections without sockets (feature `sim`). They let thousands of simulated agents and their
//! servers share one thread and a paused clock.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use model::backend::BoxFuture;
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;

use crate::connection::Connection;
use crate::handshake::{self, AcceptedHandshake};
use crate::inbound::{self, CloseReason};
use crate::{Channel, Handler, Identity, Limits, Peer};

/// A simulated network.
pub trait SimNetwork: Send + Sync {
    /// Connects to the server at this address. The other end of the stream must be passed to
    /// [`serve`].
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>>;
}

thread_local! {
    static NETWORK: RefCell<Option<Arc<dyn SimNetwork>>> = const { RefCell::new(None) };
}

/// Makes all pools on this thread open their connections through this network.
pub fn use_network(network: Arc<dyn SimNetwork>) {
    NETWORK.set(Some(network));
}

/// Returns the network of this thread, or `None` if the pools use sockets.
pub(crate) fn network() -> Option<Arc<dyn SimNetwork>> {
    NETWORK.with_borrow(Option::clone)
}

/// Connects to a server and introduces this process to it.
pub(crate) async fn open(
    network: &dyn SimNetwork,
    address: SocketAddr,
    us: &Identity,
    channel: Channel,
) -> io::Result<(AcceptedHandshake, Connection)> {
    let mut stream = network.connect(address).await?;
    let accepted = handshake::open(&mut stream, us, channel).await.map_err(io::Error::other)?;
    Ok((accepted, Connection::Memory(stream)))
}

/// Serves the accepting side of a connection until the connection ends or `stop` is cancelled.
/// `from` is the address of the side that opened the connection.
pub async fn serve(
    mut stream: DuplexStream,
    from: SocketAddr,
    us: &Identity,
    handler: &Arc<dyn Handler>,
    limits: &Limits,
    stop: CancellationToken,
) {
    let Ok(hello) = handshake::accept(&mut stream, us, handler.lineage()).await else {
        return;
    };
    let (channel, connection) = (hello.channel, Connection::Memory(stream));
    let peer = Peer {
        address: from,
        node_id: hello.node_id,
        role: hello.role,
        datacenter: hello.datacenter,
        state_version: hello.state_version,
    };
    let ended = inbound::run(connection, peer.clone(), channel, handler, limits, stop).await;
    if !matches!(ended, CloseReason::Stopped) {
        handler.lost(&peer);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use bytes::Bytes;
    use model::NodeId;
    use model::backend::ByteStream;
    use rt::{Clock, Rng, Tasks};
    use tls::RpcTls;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::{NetError, NodeRole, Pool};

    /// Answers each call after one second. The answer is the body of the call.
    struct Echo;

    impl Handler for Echo {
        fn call(
            &self,
            _peer: &Peer,
            _channel: Channel,
            _method: u16,
            body: Bytes,
        ) -> BoxFuture<'static, Result<Bytes, NetError>> {
            Box::pin(async move {
                sleep(Duration::from_secs(1)).await;
                Ok(body)
            })
        }

        fn stream(
            &self,
            _peer: &Peer,
            channel: Channel,
            method: u16,
            _first: Bytes,
            _incoming: ByteStream,
        ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
            Box::pin(std::future::ready(Err(NetError::unknown_method(channel, method))))
        }
    }

    /// A network in which every address leads to the same server.
    struct OneServer {
        tasks: Tasks,
        /// Counts how often the tasks of the server's connections have run.
        polls: Arc<AtomicUsize>,
    }

    fn identity(number: u8, role: NodeRole) -> Identity {
        let (node_id, datacenter) = (NodeId([number; 16]), "dc1".to_owned());
        Identity { node_id, role, datacenter, state_version: model::command::STATE_VERSION }
    }

    impl SimNetwork for OneServer {
        fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>> {
            let (ours, theirs) = tokio::io::duplex(1_024);
            let (stop, polls) = (self.tasks.token(), Arc::clone(&self.polls));
            self.tasks.spawn("server", async move {
                let (us, limits) = (identity(1, NodeRole::Server), Limits::default());
                let handler: Arc<dyn Handler> = Arc::new(Echo);
                let mut serving = Box::pin(serve(theirs, to, &us, &handler, &limits, stop));
                std::future::poll_fn(|context| {
                    polls.fetch_add(1, Ordering::Relaxed);
                    serving.as_mut().poll(context)
                })
                .await;
            });
            Box::pin(std::future::ready(Ok(ours)))
        }
    }

    /// Returns a pool whose connections lead to this server.
    fn pool_for(server: OneServer, tasks: &Tasks) -> Pool {
        use_network(Arc::new(server));
        let (us, limits) = (identity(2, NodeRole::Client), Limits::default());
        Pool::new(us, limits, RpcTls::off(), Clock::system(), Rng::from_seed(1), tasks)
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_waits_runs_the_task_of_its_connection_only_twice() {
        let (tasks, polls) = (Tasks::new(), Arc::<AtomicUsize>::default());
        let pool = pool_for(OneServer { tasks: tasks.clone(), polls: Arc::clone(&polls) }, &tasks);
        let address = SocketAddr::from(([10, 0, 0, 1], 8300));
        let call = || pool.call(address, Channel::Rpc, 1, Bytes::new(), Duration::from_secs(5));
        call().await.expect("an answer");
        polls.store(0, Ordering::Relaxed);
        call().await.expect("an answer");
        assert_eq!(polls.load(Ordering::Relaxed), 2, "for the request and for the answer");
        tasks.stop_and_wait(Duration::from_secs(1)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn calls_need_neither_sockets_nor_real_time() {
        let (tasks, servers) = (Tasks::new(), Tasks::new());
        let pool = pool_for(OneServer { tasks: servers.clone(), polls: Arc::default() }, &tasks);
        let (address, body) =
            (SocketAddr::from(([10, 0, 0, 1], 8300)), Bytes::from(vec![7; 5_000]));
        let call = || pool.call(address, Channel::Rpc, 1, body.clone(), Duration::from_secs(5));
        let began = Instant::now();
        assert_eq!(call().await.expect("an answer"), body);
        assert_eq!(began.elapsed(), Duration::from_secs(1));
        let mut broken = pool.broken();
        servers.stop();
        assert_eq!(broken.recv().await, Ok(address));
        assert!(!pool.connected(address, Channel::Rpc));
        tasks.stop_and_wait(Duration::from_secs(1)).await;
    }
}
