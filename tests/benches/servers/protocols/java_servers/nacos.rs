//! The requests with which Muster is compared to Nacos's server, over HTTP and gRPC.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use support::nacos::{NacosConnection, NacosStream, Payload};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Comparison, HttpRequests};
use crate::USUAL;
use crate::clients::grpc::Grpc;
use crate::clients::nacos::{registration, setup};
use crate::load::{self, Run, Stepper, until_ready};
use crate::measurements::appconfig::{self, FEW_FILES, READ_BYTES};
use crate::measurements::fanout::{self, Heard};
use crate::programs::cluster::Cluster;
use crate::programs::program::Kind;
use crate::protocols::nacos::{
    self, FORM, SERVICES, acknowledge, file_path, instance_query, subscribe,
};
use crate::protocols::zookeeper::text;

/// Number of instances of each listed service, and the least size of such a list in bytes.
const LISTED: u64 = 10;
const LIST_BYTES_MIN: usize = 2_500;
/// Number of new instances that the subscribers get in one round, and the pause before each.
const NEW_INSTANCES: u64 = 4;
const PAUSE: Duration = Duration::from_millis(600);

pub(super) async fn run(comparison: &mut Comparison<'_>) -> Result<(), String> {
    read_files(comparison).await?;
    list_instances(comparison).await?;
    let (count, service) = (comparison.options.watchers, Cell::new(2 * SERVICES));
    if !comparison.is_limit() {
        let run = async |server: &Cluster, _| {
            push(server, service.replace(service.get() + 1), count).await
        };
        comparison.measure(&format!("new instance to {count} subscribers"), run).await?;
    }
    register(comparison).await
}

async fn read_files(comparison: &mut Comparison<'_>) -> Result<(), String> {
    let publications = post(|n| {
        let content = appconfig::content(n, 0, READ_BYTES).replace(' ', "+");
        (file_path(n), format!("content={content}"))
    });
    comparison.fill(publications, FEW_FILES).await?;
    let reads = get(READ_BYTES, |n| (file_path(n), String::new()));
    comparison.measure_http("get file of 4 KiB over HTTP", reads).await?;
    let reads = GrpcRequests {
        kind: "ConfigQueryRequest",
        body: |n| json!({"tenant": "", "group": "bench", "dataId": format!("{}.yml", n % FEW_FILES)}),
        response_bytes_min: READ_BYTES,
    };
    measure_grpc(comparison, "get file of 4 KiB", reads).await
}

async fn list_instances(comparison: &mut Comparison<'_>) -> Result<(), String> {
    let mut providers = JoinSet::new();
    for server in comparison.storing_servers() {
        for provider in 0..LISTED {
            let (connection, stream) = session(server).await?;
            providers.spawn(acknowledge(stream));
            for service in SERVICES..2 * SERVICES {
                connection.ok("InstanceRequest", &registration(service, provider, 1)).await?;
            }
        }
    }
    fn name(n: u64) -> String {
        format!("web-{}", SERVICES + n % SERVICES)
    }
    // Nacos updates its lists half a second after a change.
    sleep(2 * PAUSE).await;
    let lists = get(LIST_BYTES_MIN, |n| {
        (format!("/nacos/v1/ns/instance/list?serviceName={}", name(n)), String::new())
    });
    comparison.measure_http(&format!("list {LISTED} instances over HTTP"), lists).await?;
    let lists = GrpcRequests {
        kind: "ServiceQueryRequest",
        body: |n| json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": name(n)}),
        response_bytes_min: LIST_BYTES_MIN,
    };
    measure_grpc(comparison, &format!("list {LISTED} instances"), lists).await
}

async fn register(comparison: &mut Comparison<'_>) -> Result<(), String> {
    // Each connection has an address of its own, and changes the weights of its instances.
    let registrations = GrpcRequests {
        kind: "InstanceRequest",
        body: |n| registration(n % SERVICES, n % USUAL as u64, 1 + n % 997),
        response_bytes_min: 0,
    };
    measure_grpc(comparison, "register a changed instance", registrations).await?;
    let registrations = post(|n| {
        let form = format!("{}&metadata=%7B%22n%22:%22{n}%22%7D", instance_query(n));
        ("/nacos/v1/ns/instance".to_owned(), form)
    });
    comparison.measure_http("register a changed instance over HTTP", registrations).await?;

    // A service has either ephemeral or persistent instances. r-nacos takes the latter only over HTTP.
    let registrations = post(|n| {
        let (service, host) = (n % SERVICES, n / SERVICES % 10);
        let form = format!(
            "serviceName=database-{service}&ip=127.1.0.{host}&port=8080&ephemeral=false\
             &metadata=%7B%22n%22:%22{n}%22%7D"
        );
        ("/nacos/v1/ns/instance".to_owned(), form)
    });
    comparison.measure_http("register a persistent instance over HTTP", registrations).await
}

/// Measures the time from just before a registration until each subscriber has the new instance.
async fn push(server: &Cluster, service: u64, count: usize) -> Result<Run, String> {
    let mut streams = JoinSet::new();
    // One slot for each subscriber is enough, because the next instance waits for all of them.
    let (heard, mut answers) = mpsc::channel::<Heard>(count);
    for _ in 0..count {
        let ((connection, mut stream), heard) = (session(server).await?, heard.clone());
        subscribe(&connection, service).await?;
        streams.spawn(async move {
            let mut known = 0;
            while let Ok((_, push)) = stream.next_push().await {
                let listed = push["serviceInfo"]["hosts"].as_array().map_or(0, Vec::len);
                if listed > known && heard.send(Ok(Instant::now())).await.is_err() {
                    return;
                }
                known = known.max(listed);
            }
        });
    }
    sleep(PAUSE).await;
    let (mut latencies, before) = (Vec::new(), server.cpu());
    for provider in 0..NEW_INSTANCES {
        let (connection, stream) = session(server).await?;
        streams.spawn(acknowledge(stream));
        sleep(PAUSE).await;
        let sent = Instant::now();
        connection.ok("InstanceRequest", &registration(service, provider, 1)).await?;
        latencies.extend(fanout::all(&mut answers, count).await?.into_iter().map(|at| at - sent));
    }
    latencies.sort_unstable();
    Ok(Run { took: Duration::ZERO, latencies, cpu: server.cpu().saturating_sub(before) })
}

/// Opens a connection with its stream. r-nacos does not confirm that, so it is asked until it answers.
pub(super) async fn session(server: &Cluster) -> Result<(NacosConnection, NacosStream), String> {
    if server.kind() != Kind::Rnacos {
        return nacos::session(server.nacos_grpc_address()).await;
    }
    let connection = NacosConnection::connect(server.nacos_grpc_address()).await?;
    let stream = connection.set_up(&setup()).await?;
    until_ready(async || connection.ok("HealthCheckRequest", &json!({})).await.map(drop)).await?;
    Ok((connection, stream))
}

fn get(response_bytes_min: usize, path_and_body: fn(u64) -> (String, String)) -> HttpRequests {
    HttpRequests { method: "GET", headers: "", path_and_body, response_bytes_min }
}

fn post(path_and_body: fn(u64) -> (String, String)) -> HttpRequests {
    HttpRequests { method: "POST", headers: FORM, path_and_body, response_bytes_min: 0 }
}

async fn measure_grpc(
    comparison: &mut Comparison<'_>,
    what: &str,
    requests: GrpcRequests,
) -> Result<(), String> {
    let run = async |server: &Cluster, time| {
        let mut clients = Vec::new();
        for next in 0..USUAL as u64 {
            let connecting =
                Grpc::connect(server.nacos_grpc_address(), "/BiRequestStream/requestBiStream");
            let mut grpc = connecting.await.map_err(text)?;
            grpc.open();
            grpc.send(&[Payload::new("ConnectionSetupRequest", BTreeMap::new(), &setup())]);
            grpc.change_method("/Request/request");
            clients.push(GrpcClient { grpc, requests, next });
        }
        for client in &mut clients {
            until_ready(async || client.step().await).await?;
        }
        load::repeat(clients, time, || server.cpu()).await
    };
    comparison.measure(&format!("{what} over gRPC c{USUAL}"), run).await
}

/// A series of numbered requests of one kind.
#[derive(Clone, Copy)]
struct GrpcRequests {
    kind: &'static str,
    body: fn(u64) -> Value,
    /// A shorter response lacks its data, and ends the benchmark.
    response_bytes_min: usize,
}

struct GrpcClient {
    grpc: Grpc,
    requests: GrpcRequests,
    next: u64,
}

impl Stepper for GrpcClient {
    async fn step(&mut self) -> Result<(), String> {
        const SUCCESS: &[u8] = b"\"resultCode\":200";
        let GrpcRequests { kind, body, response_bytes_min } = self.requests;
        self.next += USUAL as u64;
        let request = Payload::new(kind, BTreeMap::new(), &body(self.next));
        let response = self.grpc.call(&request).await.map_err(text)?;
        // Parsing the response would cost the client more than the request costs Muster.
        if response.len() >= response_bytes_min
            && response.windows(SUCCESS.len()).any(|part| part == SUCCESS)
        {
            return Ok(());
        }
        Err(format!("{kind}: {}", String::from_utf8_lossy(&response)))
    }
}
