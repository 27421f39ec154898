//! The clients that follow a service during a deployment. They search each list for the addresses of new
//! instances, because parsing it would take longer than the server needs to send it.

use std::fmt;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::time::Duration;

use flate2::bufread::GzDecoder;
use support::nacos::NacosConnection;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use super::{Deployment, STEPS};
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::nacos::setup;
use crate::clients::target::Target;
use crate::measurements::appconfig::connect;
use crate::measurements::dns;
use crate::programs::program::Kind;
use crate::protocols::{eureka, nacos};

/// Pause between two requests of a client that polls.
const POLL: Duration = Duration::from_secs(1);
const DNS_PORT: u16 = 8_600;

/// A way to follow a service.
#[derive(Clone, Copy)]
pub(super) enum Way {
    Nacos { gzip: bool },
    Blocking,
    Dns,
    Eureka,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Nacos { gzip: false } => "Nacos's gRPC",
            Way::Nacos { gzip: true } => "Nacos's gRPC with gzip",
            Way::Blocking => "blocking queries through client agents",
            Way::Dns => "DNS over TCP each second through client agents",
            Way::Eureka => "Eureka's delta each second",
        })
    }
}

pub(super) struct Follower {
    deployment: Deployment,
    /// When the first instance is replaced.
    start: Instant,
    /// When each new instance became known.
    pub(super) arrivals: Vec<Instant>,
    /// Size of the lists since the start, as they were sent.
    pub(super) bytes: u64,
}

impl Follower {
    pub(super) fn new(deployment: Deployment, start: Instant) -> Self {
        Self { deployment, start, arrivals: Vec::new(), bytes: 0 }
    }

    /// Returns when the last new instance is known.
    pub(super) async fn follow(mut self, way: Way, to: SocketAddr) -> Result<Self, String> {
        match way {
            Way::Nacos { gzip } => self.subscribe(to, gzip).await?,
            Way::Blocking => self.block(to).await?,
            Way::Dns => self.resolve(to).await.map_err(|cause| format!("DNS: {cause}"))?,
            Way::Eureka => self.fetch_deltas(to).await?,
        }
        Ok(self)
    }

    async fn subscribe(&mut self, to: SocketAddr, gzip: bool) -> Result<(), String> {
        let mut connection = NacosConnection::connect(to).await?;
        if gzip {
            connection.client = connection.client.with("grpc-accept-encoding", "gzip");
        }
        let mut stream = connection.set_up(&setup()).await?;
        stream.next_push().await?;
        nacos::subscribe(&connection, self.deployment.number.into()).await?;
        while !self.is_done() {
            let before = stream.total_bytes();
            let list = stream.next_text().await?;
            self.on_text(&list, stream.total_bytes() - before);
        }
        Ok(())
    }

    async fn block(&mut self, to: SocketAddr) -> Result<(), String> {
        let mut http = Http::connect(to).await.map_err(|cause| cause.to_string())?;
        let service = self.deployment.service();
        while !self.is_done() {
            let path = format!("/v1/health/service/{service}?passing&index={}", http.index());
            let list = asked(&mut http, "GET", &path, b"").await?;
            self.on_text(str::from_utf8(&list).map_err(|it| it.to_string())?, list.len() as u64);
        }
        Ok(())
    }

    async fn resolve(&mut self, agent: SocketAddr) -> io::Result<()> {
        let mut socket = TcpStream::connect((agent.ip(), DNS_PORT)).await?;
        // The data of a record follows its length.
        let prefix = [&[0, 4][..], &self.deployment.new_network()].concat();
        while !self.is_done() {
            let response = dns::addresses_over_tcp(&mut socket, &self.deployment.service()).await?;
            let records = response.windows(prefix.len() + 1).filter(|it| it.starts_with(&prefix));
            self.on_list(records.map(|record| record[prefix.len()]).max(), response.len() as u64);
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn fetch_deltas(&mut self, to: SocketAddr) -> Result<(), String> {
        let target = Target { headers: eureka::HEADERS, ..Target::new(Kind::Muster, to) };
        let mut http = connect(&target).await?;
        while !self.is_done() {
            let (body, mut delta) =
                (asked(&mut http, "GET", "/eureka/apps/delta", b"").await?, String::new());
            GzDecoder::new(&body[..]).read_to_string(&mut delta).map_err(|it| it.to_string())?;
            self.on_text(&delta, body.len() as u64);
            sleep(POLL).await;
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.arrivals.len() == usize::from(STEPS)
    }

    fn on_text(&mut self, list: &str, bytes: u64) {
        let [a, b, c] = self.deployment.new_network();
        let prefix = format!("\"{a}.{b}.{c}.");
        let steps = list.split(&prefix).skip(1).filter_map(|it| it.split('"').next()?.parse().ok());
        self.on_list(steps.max(), bytes);
    }

    fn on_list(&mut self, last_step: Option<u8>, bytes: u64) {
        let (now, known) = (Instant::now(), last_step.map_or(0, |step| usize::from(step) + 1));
        self.arrivals.resize(known.max(self.arrivals.len()), now);
        if now >= self.start {
            self.bytes += bytes;
        }
    }
}
