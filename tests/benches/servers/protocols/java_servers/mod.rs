//! Compares one Muster server with one server of Nacos, Eureka or Spring Cloud Config. r-nacos gets the
//! same requests as Nacos, and the bare server gets those over gRPC.
//!
//! Java needs a long warm-up, so both servers stay up for all rounds, and take turns.

pub(crate) mod applications;
mod eureka;
mod nacos;
mod reconnect;
mod spring;

use std::time::Duration;

use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::{self, Run, Stepper};
use crate::measurements::appconfig::{self, connect};
use crate::options::Options;
use crate::programs::cluster::{Cluster, Extra};
use crate::programs::program::{Kind, Program};
use crate::protocols::zookeeper::{text, wait_until_quiet};
use crate::table::{Figures, Table};
use crate::{Bench, USUAL};

/// Compares Muster, the program of `bench`, with `peer` if that is one of these servers.
pub(crate) async fn run(
    bench: &Bench<'_>,
    peer: &Program,
    table: &mut Table,
) -> Result<(), String> {
    let protocol = match peer.kind {
        Kind::Nacos | Kind::Rnacos | Kind::Bare => "nacos",
        Kind::Eureka => "eureka",
        Kind::ConfigServer => "spring_config",
        _ => return Ok(()),
    };
    let servers = start(bench, peer, protocol).await?;
    let mut comparison = Comparison { servers: &servers, options: bench.options, table };
    match peer.kind {
        Kind::Nacos | Kind::Rnacos | Kind::Bare => nacos::run(&mut comparison).await?,
        Kind::Eureka => eureka::run(&mut comparison).await?,
        _ => spring::run(&mut comparison).await?,
    }
    for server in servers {
        let figures =
            Figures { each_kib: Some(server.resident_kib() as f64), ..Figures::default() };
        table.add(format!("{}: memory at the end", peer.kind.name()), server.kind(), figures);
        server.stop();
    }
    Ok(())
}

/// Like [`run`], for clients of Nacos that all connect again. They get servers of their own.
pub(crate) async fn run_reconnect(
    bench: &Bench<'_>,
    peer: &Program,
    table: &mut Table,
) -> Result<(), String> {
    if !matches!(peer.kind, Kind::Nacos | Kind::Rnacos) {
        return Ok(());
    }

    let servers = start(bench, peer, "nacos").await?;
    reconnect::run(&mut Comparison { servers: &servers, options: bench.options, table }).await?;
    servers.into_iter().for_each(Cluster::stop);
    Ok(())
}

/// Starts Muster with the adapter for this protocol, and the other server.
async fn start(
    bench: &Bench<'_>,
    peer: &Program,
    protocol: &'static str,
) -> Result<[Cluster; 2], String> {
    let extra = Extra { protocol: Some(protocol), ..Extra::default() };
    Ok([
        appconfig::start_with(bench, 1, "next-to-java", extra).await?.0,
        Cluster::start(peer, 1, &bench.dir.join(peer.kind.name())).await?,
    ])
}

/// Two running servers, Muster first, and the table for their results.
struct Comparison<'a> {
    servers: &'a [Cluster; 2],
    options: &'a Options,
    table: &'a mut Table,
}

impl Comparison<'_> {
    /// Whether the other server is the bare one, which stores nothing.
    fn is_limit(&self) -> bool {
        self.servers[1].kind() == Kind::Bare
    }

    fn storing_servers(&self) -> impl Iterator<Item = &Cluster> {
        self.servers.iter().filter(|server| server.kind() != Kind::Bare)
    }

    /// Warms both servers up, and runs all rounds of one measurement.
    async fn measure(
        &mut self,
        what: &str,
        run: impl AsyncFn(&Cluster, Duration) -> Result<Run, String>,
    ) -> Result<(), String> {
        let [muster, peer] = self.servers;
        let what = format!("{}: {what}", peer.kind().name());
        run(muster, Duration::ZERO).await?;
        let is_java = !matches!(peer.kind(), Kind::Rnacos | Kind::Bare);
        run(peer, Duration::from_secs(if is_java { self.options.warm_up } else { 0 })).await?;
        for _ in 0..self.options.rounds {
            for server in self.servers {
                wait_until_quiet(self.servers).await;
                let run = run(server, Duration::from_secs(self.options.secs)).await?;
                self.table.add(what.clone(), server.kind(), Figures::of(&run, None));
            }
        }
        Ok(())
    }

    async fn measure_http(&mut self, what: &str, requests: HttpRequests) -> Result<(), String> {
        if self.is_limit() {
            return Ok(());
        }
        self.measure(&format!("{what} c{USUAL}"), async |server, time| {
            let mut clients = Vec::new();
            for first in 0..USUAL as u64 {
                clients.push(HttpClient::connect(server, requests, first).await?);
            }
            load::repeat(clients, time, || server.cpu()).await
        })
        .await
    }

    /// Sends the first `count` requests to both servers.
    async fn fill(&self, requests: HttpRequests, count: u64) -> Result<(), String> {
        for server in self.storing_servers() {
            let mut client = HttpClient::connect(server, requests, 0).await?;
            for number in 0..count {
                client.send(number).await?;
            }
        }
        Ok(())
    }
}

/// A series of numbered requests.
#[derive(Clone, Copy)]
struct HttpRequests {
    method: &'static str,
    headers: &'static str,
    path_and_body: fn(u64) -> (String, String),
    /// A shorter response lacks its data, and ends the benchmark.
    response_bytes_min: usize,
}

struct HttpClient {
    http: Http,
    requests: HttpRequests,
    next: u64,
}

impl HttpClient {
    async fn connect(server: &Cluster, requests: HttpRequests, next: u64) -> Result<Self, String> {
        let target = Target::new(server.kind(), server.protocol_addresses()[0]);
        let http = connect(&Target { headers: requests.headers, ..target }).await?;
        Ok(Self { http, requests, next })
    }

    async fn send(&mut self, number: u64) -> Result<(), String> {
        let (path, body) = (self.requests.path_and_body)(number);
        match self.http.ask(self.requests.method, &path, body.as_bytes()).await.map_err(text)? {
            (200 | 204, body) if body.len() >= self.requests.response_bytes_min => Ok(()),
            (status, body) => Err(format!("{path}: {status} {}", String::from_utf8_lossy(&body))),
        }
    }
}

impl Stepper for HttpClient {
    async fn step(&mut self) -> Result<(), String> {
        self.next += USUAL as u64;
        self.send(self.next).await
    }
}
