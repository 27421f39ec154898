//! Measures DNS queries for the instances of services, over UDP.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::catalog::{self, Size};
use crate::clients::target::Target;
use crate::load::Work;
use crate::programs::cluster::Cluster;
use crate::programs::program::Kind;
use crate::table::Table;
use crate::{Bench, USUAL};

/// The catalog. Three instances fit into a response without EDNS.
pub(crate) const SIZE: Size = Size { services: 100, instances: 3, nodes: 10 };
/// Time without a response after which a query counts as lost.
const LOST: Duration = Duration::from_secs(5);
/// Maximum size of a response without EDNS, in bytes (RFC 1035 §2.3.4).
const RESPONSE_BYTES: usize = 512;
/// The header of a query after its id: recursion desired, and one question (RFC 1035 §4.1.1).
const HEADER: [u8; 10] = [1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
pub(crate) const TYPE_A: u8 = 1;
pub(crate) const TYPE_PTR: u8 = 12;
pub(crate) const TYPE_SRV: u8 = 33;

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let cluster = Cluster::start(bench.program, 1, &bench.dir.join("dns")).await?;
    if cluster.kind() != Kind::Bare {
        catalog::fill(&cluster.target().await?, SIZE).await?;
    }
    let target = Target::new(cluster.kind(), cluster.dns_address(0));
    let what = format!("{} c{USUAL}, 1 server", Work::Resolve.name());
    bench.measure(&cluster, &target, Work::Resolve, USUAL, &what, table).await?;
    cluster.stop();
    Ok(())
}

/// Returns a query for the name with these labels.
fn query(id: u16, labels: &[&str], record_type: u8) -> Vec<u8> {
    let mut query = [&id.to_be_bytes()[..], &HEADER].concat();
    for label in labels {
        query.push(label.len() as u8);
        query.extend_from_slice(label.as_bytes());
    }
    // The root label, the type, and class IN.
    query.extend_from_slice(&[0, 0, record_type, 0, 1]);
    query
}

/// Returns the response with the addresses of a service. One over UDP would have only a few of them.
pub(crate) async fn addresses_over_tcp(
    socket: &mut TcpStream,
    service: &str,
) -> std::io::Result<Vec<u8>> {
    let query = query(1, &[service, "service", "consul"], TYPE_A);
    socket.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat()).await?;

    let mut response = vec![0; socket.read_u16().await?.into()];
    socket.read_exact(&mut response).await?;
    Ok(response)
}

/// A DNS client with its own socket.
pub(crate) struct Resolver {
    socket: UdpSocket,
    /// Id of the last query.
    id: u16,
}

impl Resolver {
    pub(crate) async fn connect(to: SocketAddr) -> std::io::Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        socket.connect(to).await?;
        Ok(Self { socket, id: 0 })
    }

    /// Asks for the SRV records of a service. Fails unless the response has one for each instance.
    pub(crate) async fn resolve(&mut self, service: &str) -> Result<(), String> {
        match self.count(service).await? {
            records if u64::from(records) == SIZE.instances => Ok(()),
            records => Err(format!("DNS query for {service}: the response has {records} records")),
        }
    }

    /// Returns the number of SRV records of a service.
    pub(crate) async fn count(&mut self, service: &str) -> Result<u16, String> {
        self.ask(&[service, "service", "consul"], TYPE_SRV).await
    }

    /// Returns the number of records in the answer for the name with these labels.
    pub(crate) async fn ask(&mut self, labels: &[&str], record_type: u8) -> Result<u16, String> {
        self.id = self.id.wrapping_add(1);
        let query = query(self.id, labels, record_type);
        let failed =
            |cause: &dyn std::fmt::Display| format!("DNS query for {}: {cause}", labels.join("."));
        self.socket.send(&query).await.map_err(|cause| failed(&cause))?;
        let mut response = [0; RESPONSE_BYTES];
        let received = timeout(LOST, self.socket.recv(&mut response)).await;
        received.map_err(|cause| failed(&cause))?.map_err(|cause| failed(&cause))?;
        let number_at = |at: usize| u16::from_be_bytes([response[at], response[at + 1]]);
        let (id, records) = (number_at(0), number_at(6));
        if id != self.id {
            return Err(failed(&format!("the response has the id {id}")));
        }
        Ok(records)
    }
}
