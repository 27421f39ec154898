//! Compares one Muster server with one server of Nacos, Eureka or Spring Cloud Config.
//!
//! Java needs a long warm-up, so both servers stay up for all rounds, and take turns.

mod eureka;
mod nacos;
mod spring;

use std::time::Duration;

pub(crate) use self::nacos::grpc_address;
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

/// Compares Muster, the program of `bench`, with `peer` if that is one of the three servers.
pub(crate) async fn run(
    bench: &Bench<'_>,
    peer: &Program,
    table: &mut Table,
) -> Result<(), String> {
    let protocol = match peer.kind {
        Kind::Nacos => "nacos",
        Kind::Eureka => "eureka",
        Kind::ConfigServer => "spring_config",
        _ => return Ok(()),
    };
    let extra = Extra { protocol: Some(protocol), ..Extra::default() };
    let servers = [
        appconfig::start_with(bench, 1, "next-to-java", extra).await?.0,
        Cluster::start(peer, 1, &bench.dir.join(peer.kind.name())).await?,
    ];
    let mut comparison = Comparison { servers: &servers, options: bench.options, table };
    match peer.kind {
        Kind::Nacos => nacos::run(&mut comparison).await?,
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

/// Two running servers, Muster first, and the table for their results.
struct Comparison<'a> {
    servers: &'a [Cluster; 2],
    options: &'a Options,
    table: &'a mut Table,
}

impl Comparison<'_> {
    /// Warms both servers up, and runs all rounds of one measurement.
    async fn measure(
        &mut self,
        what: &str,
        run: impl AsyncFn(&Cluster, Duration) -> Result<Run, String>,
    ) -> Result<(), String> {
        let [muster, peer] = self.servers;
        let what = format!("{}: {what}", peer.kind().name());
        run(muster, Duration::ZERO).await?;
        run(peer, Duration::from_secs(self.options.warm_up)).await?;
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
        for server in self.servers {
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
