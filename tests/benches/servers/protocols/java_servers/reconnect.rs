//! Measures how fast the clients of Nacos are registered again after all their connections broke.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde_json::{Value, json};
use support::nacos::{NacosConnection, NacosStream};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Comparison;
use super::nacos::session;
use crate::load::{Run, until_ready};
use crate::programs::cluster::Cluster;
use crate::protocols::nacos::{RETRY_PAUSE, acknowledge, registration, setup};
use crate::protocols::zookeeper::text;

/// Number of services that each client registers.
const SERVICES_PER_CLIENT: u64 = 10;
/// Number of clients that register the same services.
const CLIENTS_PER_SERVICE: u64 = 100;
/// How often a client repeats a request on the same connection.
const RETRIES: u32 = 3;

struct RegisteredClient {
    stream: NacosStream,
    latencies: Vec<Duration>,
}

pub(super) async fn run(comparison: &mut Comparison<'_>) -> Result<(), String> {
    let clients = comparison.options.connections.next_multiple_of(CLIENTS_PER_SERVICE);
    let muster = comparison.servers[0].kind();
    // The open connections of Muster, and those of the other server. The warm-up makes the first ones.
    let connections: [Cell<JoinSet<()>>; 2] = Default::default();
    // A server may still list an instance of a broken connection. The weight tells it from the new one.
    let weight = Cell::new(0);
    let (ports, _accepting) = open_ports().await?;

    let run = async |server: &Cluster, _: Duration| {
        let own = &connections[usize::from(server.kind() != muster)];
        own.take().shutdown().await;
        weight.set(weight.get() + 1);

        let (began, cpu) = (Instant::now(), server.cpu());
        let (streams, mut latencies) = register_all(server, clients, &ports, weight.get()).await?;
        own.set(streams);
        wait_for_lists(server, clients, weight.get()).await?;

        latencies.sort_unstable();
        Ok(Run { took: began.elapsed(), latencies, cpu: server.cpu().saturating_sub(cpu) })
    };
    let what = format!("{} instances register again", clients * SERVICES_PER_CLIENT);
    comparison.measure(&what, run).await
}

/// Opens a port for each client of a service, and returns the tasks that keep them open. The programs of
/// such clients still run. If their ports refused connections, Muster would take them for crashed.
async fn open_ports() -> Result<(Vec<SocketAddr>, JoinSet<()>), String> {
    let mut ports = Vec::new();
    let mut accepting = JoinSet::new();
    for host in 1..=CLIENTS_PER_SERVICE as u8 {
        let listener =
            TcpListener::bind((Ipv4Addr::new(127, 1, 0, host), 0)).await.map_err(text)?;
        ports.push(listener.local_addr().map_err(text)?);
        accepting.spawn(async move { while listener.accept().await.is_ok() {} });
    }
    Ok((ports, accepting))
}

/// Lets all clients connect and register at once. Returns the tasks that keep their connections open, and
/// the time of each registration.
async fn register_all(
    server: &Cluster,
    clients: u64,
    ports: &[SocketAddr],
    weight: u64,
) -> Result<(JoinSet<()>, Vec<Duration>), String> {
    let clients = (0..clients).zip(ports.iter().cycle());
    let mut registering: FuturesUnordered<_> =
        clients.map(|(client, port)| register(server, client, *port, weight)).collect();

    let mut streams = JoinSet::new();
    let mut latencies = Vec::new();
    while let Some(client) = registering.try_next().await? {
        streams.spawn(acknowledge(client.stream));
        latencies.extend(client.latencies);
    }
    Ok((streams, latencies))
}

/// Registers the services of one client. After a failure, it connects again, as the libraries of Nacos do.
async fn register(
    server: &Cluster,
    client: u64,
    address: SocketAddr,
    weight: u64,
) -> Result<RegisteredClient, String> {
    until_ready(async || {
        let connection = NacosConnection::connect(server.nacos_grpc_address()).await?;
        let stream = connection.set_up(&setup()).await?;

        let first = client / CLIENTS_PER_SERVICE * SERVICES_PER_CLIENT;
        let mut latencies = Vec::new();
        for service in first..first + SERVICES_PER_CLIENT {
            let mut request = registration(service, client, weight);
            request["instance"]["ip"] = address.ip().to_string().into();
            request["instance"]["port"] = address.port().into();

            let sent = Instant::now();
            send_registration(&connection, &request).await?;
            latencies.push(sent.elapsed());
        }
        Ok::<_, String>(RegisteredClient { stream, latencies })
    })
    .await
}

/// A server refuses requests while it is overloaded, or has not set up the connection yet.
async fn send_registration(connection: &NacosConnection, request: &Value) -> Result<(), String> {
    for _ in 0..RETRIES {
        if connection.ok("InstanceRequest", request).await.is_ok() {
            return Ok(());
        }
        sleep(RETRY_PAUSE).await;
    }
    connection.ok("InstanceRequest", request).await.map(drop)
}

/// Returns once each service lists all its instances with this weight.
async fn wait_for_lists(server: &Cluster, clients: u64, weight: u64) -> Result<(), String> {
    let (connection, _stream) = session(server).await?;
    for service in 0..clients / CLIENTS_PER_SERVICE * SERVICES_PER_CLIENT {
        until_ready(async || check_list(&connection, service, weight).await).await?;
    }
    Ok(())
}

async fn check_list(connection: &NacosConnection, service: u64, weight: u64) -> Result<(), String> {
    let request = json!({"namespace": "public", "groupName": "DEFAULT_GROUP",
        "serviceName": format!("web-{service}")});
    let list = connection.ok("ServiceQueryRequest", &request).await?;

    let hosts = list["serviceInfo"]["hosts"].as_array().into_iter().flatten();
    match hosts.filter(|host| host["weight"] == weight as f64).count() as u64 {
        CLIENTS_PER_SERVICE => Ok(()),
        count => Err(format!("web-{service} lists {count} of {CLIENTS_PER_SERVICE} instances")),
    }
}
