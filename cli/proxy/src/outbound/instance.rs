//! One instance of an upstream, and the TLS handshake with it.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use client::health::HealthEntry;
use rt::Clock;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use serde::Deserialize as _;
use serde_json::Value;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::address::connect_tcp;
use crate::identity::MeshTls;
use crate::tickets::TicketStore;

/// Finds out that an idle connection is dead, and keeps firewalls from forgetting it.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(15));

/// A sidecar proxy, or a service that speaks mutual TLS itself.
pub(super) struct Instance {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) weight: u64,
    /// The service and the datacenter that its certificate must name.
    service: String,
    datacenter: String,
    /// Settings for TLS with the tickets of this instance, and what they were made from.
    config: Mutex<Option<(Arc<MeshTls>, Arc<ClientConfig>)>>,
}

impl Instance {
    /// Reads an element of a health read. `None` if it has no port.
    pub(super) fn of_entry(entry: &Value) -> Option<Self> {
        let HealthEntry { node, service, .. } = HealthEntry::deserialize(entry).ok()?;
        Some(Self {
            host: service.host(&node).to_string(),
            port: service.port.try_into().ok().filter(|port| *port > 0)?,
            weight: service.weights.passing.clamp(1, u32::MAX.into()).unsigned_abs(),
            service: service.mesh_name().to_owned(),
            datacenter: node.datacenter.to_string(),
            config: Mutex::default(),
        })
    }

    /// Connects, and checks the identity of the instance before any data is sent.
    pub(super) async fn connect(
        &self,
        tls: &Arc<MeshTls>,
        clock: &Clock,
    ) -> io::Result<(TcpStream, ClientConnection)> {
        let socket = connect_tcp(&self.host, self.port).await?;
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        // The name is neither sent nor compared.
        let name = ServerName::from(std::net::IpAddr::from([0_u8; 4]));
        let stream = TlsConnector::from(self.config(tls)).connect(name, socket).await?;
        let (socket, connection) = stream.into_inner();
        let peer = tls.peer(connection.peer_certificates(), clock).map_err(io::Error::other)?;
        if !peer.service.eq_ignore_ascii_case(&self.service)
            || !peer.datacenter.eq_ignore_ascii_case(&self.datacenter)
        {
            return Err(io::Error::other(format!(
                "its certificate is for {} in {}, not for {} in {}",
                peer.service, peer.datacenter, self.service, self.datacenter
            )));
        }
        Ok((socket, connection))
    }

    /// Returns the settings for a handshake. New certificates discard the tickets, because a resumed
    /// session would keep the old ones.
    fn config(&self, tls: &Arc<MeshTls>) -> Arc<ClientConfig> {
        let mut known = rt::lock(&self.config);
        known.take_if(|(source, _)| !Arc::ptr_eq(source, tls));
        let (_, config) = known.get_or_insert_with(|| {
            let mut config = tls.client.clone();
            config.resumption = Resumption::store(Arc::new(TicketStore::default()));
            (Arc::clone(tls), Arc::new(config))
        });
        Arc::clone(config)
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the instance at {} port {}", self.host, self.port)
    }
}
