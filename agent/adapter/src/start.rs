//! Binds the ports of an adapter, and accepts its connections.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use listener::{ConnectionServer, HttpsAcceptor, Listener};
use rt::{Clock, ConnectionPermit, Rng, Tasks};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    Adapter, AdapterContext, AdapterSettings, AgentServices, ClientConnection, ConnectionHandler,
    ListenerSettings,
};

/// A listener that the settings ask for, with its adapter.
#[derive(Clone)]
pub struct EnabledAdapter {
    /// The adapter.
    pub adapter: &'static dyn Adapter,
    /// The adapter's own settings.
    pub settings: AdapterSettings,
    /// The listener.
    pub listener: ListenerSettings,
    /// Path of the setting with the listener's port, for messages.
    pub port_setting: String,
}

/// Leaves out the settings, because they contain secrets.
impl fmt::Debug for EnabledAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.port_setting, self.listener.port)
    }
}

impl EnabledAdapter {
    /// Returns all addresses to listen on, including those with the adapter's extra ports.
    pub fn sockets(&self) -> Vec<SocketAddr> {
        let distances = [0].iter().chain(self.adapter.extra_ports());
        let ports = distances.filter_map(|distance| self.listener.port.checked_add(*distance));
        let addresses = &self.listener.addresses;
        ports.flat_map(|port| addresses.iter().map(move |ip| SocketAddr::new(*ip, port))).collect()
    }

    /// Binds the ports. Clients wait until [`BoundListener::start`] is called.
    pub async fn bind(self) -> Result<BoundListener, String> {
        let mut sockets = Vec::new();
        for address in self.sockets() {
            let bound = Listener::bind_tcp(address, self.listener.tls).await;
            sockets.push(bound.map_err(|cause| self.bind_error(address, &cause))?);
        }
        Ok(BoundListener { enabled: self, sockets })
    }

    fn bind_error(&self, address: SocketAddr, cause: &io::Error) -> String {
        let advice = listener::foreign_address(address, cause)
            .unwrap_or_else(|| format!("choose another port with {}", self.port_setting));
        let title = self.adapter.title();
        format!("cannot listen for clients of {title} on {address}: {cause}; {advice}")
    }
}

/// A listener of an adapter whose ports are bound.
pub struct BoundListener {
    enabled: EnabledAdapter,
    sockets: Vec<Listener>,
}

impl BoundListener {
    /// Starts the adapter, and accepts connections until `tasks` stop.
    pub fn start(
        self,
        agent: AgentServices,
        tls: &HttpsAcceptor,
        clock: Clock,
        rng: Rng,
        tasks: &Tasks,
    ) -> Result<(), String> {
        let EnabledAdapter { adapter, settings, listener, .. } = self.enabled;
        let (protocol, tasks) = (adapter.protocol(), tasks.clone());
        let context =
            Arc::new(AdapterContext { protocol, settings, listener, agent, clock, rng, tasks });
        let server = AdapterServer {
            handler: adapter.start(Arc::clone(&context))?,
            open: metrics::gauge!("muster.protocol.connections", "protocol" => protocol.name()),
            context: Arc::clone(&context),
            peer: SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0),
            certificate: None,
            checks_host: false,
        };
        for socket in self.sockets {
            let server = AdapterServer { checks_host: socket.checks_host(), ..server.clone() };
            let limit = context.agent.connections.clone();
            let accept =
                listener::accept(socket, tls.clone(), server, limit, context.tasks.clone());
            context.tasks.spawn("adapter.accept", accept);
        }
        Ok(())
    }
}

/// Passes accepted connections to the handler of an adapter.
#[derive(Clone)]
struct AdapterServer {
    handler: Arc<dyn ConnectionHandler>,
    open: metrics::Gauge,
    context: Arc<AdapterContext>,
    peer: SocketAddr,
    certificate: Option<Vec<u8>>,
    checks_host: bool,
}

impl ConnectionServer for AdapterServer {
    fn uses_http(&self) -> bool {
        self.handler.uses_http()
    }

    fn set_peer(&mut self, address: SocketAddr) {
        self.peer = address;
    }

    fn set_certificate(&mut self, der: &[u8]) {
        self.certificate = Some(der.to_vec());
    }

    async fn serve<S>(self, stream: S, _client: Option<IpAddr>, _permit: ConnectionPermit)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut connection =
            ClientConnection::new(&self.context, self.peer, self.certificate.as_deref());
        connection.checks_host = self.checks_host;
        let connection = Arc::new(connection);

        self.open.increment(1.0);
        self.handler.serve(Box::new(stream), Arc::clone(&connection)).await;
        self.open.decrement(1.0);
        connection.close();
        connection.closed.cancel();
    }
}
