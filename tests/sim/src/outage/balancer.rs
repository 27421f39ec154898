//! A load balancer for TCP in front of the servers, on a machine of its own.
//!
//! Like `docs/examples/haproxy.cfg`, it gives new connections in turn to the servers that name a leader,
//! or to all if none does. An open connection stays with its server until one side closes it.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rt::Tasks;
use rt::net::TcpStream;
use tokio::io::copy_bidirectional;
use tokio::time::{sleep, timeout};

use super::clients::{Connections, consul, within};
use super::scenario::AgentId;
use super::settings::{CONSUL_PORT, EUREKA_PORT, NACOS_GRPC_PORT, NACOS_PORT, POLARIS_PORT};
use super::world::{Process, World};

/// Seconds between two probes of a server, and the timeout of each.
const PROBE_SECONDS: u64 = 2;
/// Time after which a connection goes to the next server instead.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Balancer {
    world: Arc<World>,
    tasks: Tasks,
    /// The servers whose last probe has failed.
    unready: Mutex<BTreeSet<AgentId>>,
}

impl Balancer {
    /// Starts the load balancer. Killing its process closes all its connections.
    pub(super) fn start(world: &Arc<World>) -> Process {
        let process = world.process("balancer", world.balancer_address(), Duration::ZERO, None);
        let balancer = Arc::new(Self {
            world: Arc::clone(world),
            tasks: process.tasks(),
            unready: Mutex::default(),
        });

        for server in AgentId::SERVERS {
            balancer.tasks.spawn("probes", Arc::clone(&balancer).probe(server));
        }
        for port in [CONSUL_PORT, NACOS_PORT, NACOS_GRPC_PORT, EUREKA_PORT, POLARIS_PORT] {
            balancer.tasks.spawn("port", Arc::clone(&balancer).serve(port));
        }
        process
    }

    async fn probe(self: Arc<Self>, server: AgentId) {
        let mut connections = Connections::default();
        loop {
            let request = consul::require_leader(&mut connections, self.world.address(server));
            match within(PROBE_SECONDS, request).await {
                Ok(()) => rt::lock(&self.unready).remove(&server),
                Err(_) => rt::lock(&self.unready).insert(server),
            };
            sleep(Duration::from_secs(PROBE_SECONDS)).await;
        }
    }

    async fn serve(self: Arc<Self>, port: u16) {
        let listening =
            rt::net::listen(SocketAddr::new(self.world.balancer_address(), port), 1, None);
        let listener = listening.await.expect("only one load balancer runs");

        for turn in 0.. {
            let Ok((client, from)) = listener.accept().await else { return };
            self.tasks.spawn("connection", Arc::clone(&self).relay(client, from.ip(), port, turn));
        }
    }

    async fn relay(self: Arc<Self>, mut client: TcpStream, from: IpAddr, port: u16, turn: usize) {
        for server in self.candidates(turn) {
            self.world.set_backend(from, server);
            let connecting = TcpStream::connect(SocketAddr::new(self.world.address(server), port));
            if let Ok(Ok(mut backend)) = timeout(CONNECT_TIMEOUT, connecting).await {
                // After an error, dropping both connections tells the other side.
                let _ = copy_bidirectional(&mut client, &mut backend).await;
                return;
            }
        }
    }

    /// Returns the servers in the order in which a connection tries them.
    fn candidates(&self, turn: usize) -> Vec<AgentId> {
        let unready = rt::lock(&self.unready);
        let mut servers = Vec::from(AgentId::SERVERS);
        if unready.len() < servers.len() {
            servers.retain(|server| !unready.contains(server));
        }

        let first = turn % servers.len();
        servers.rotate_left(first);
        servers
    }
}
