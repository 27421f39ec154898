//! The baseline for the benchmarks: a program that does only the work that every server must do. It
//! sends a fixed response to each request, and opens the connections of health checks. It runs as a
//! separate process, so that its processor time and memory can be measured.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use hyper::header::CONTENT_TYPE;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::measurements::checks::{CHECKS, INTERVAL};

/// First command-line argument that makes the benchmark program run as the baseline. The next
/// argument is the address to listen on. Health checks connect to the addresses after it.
pub(crate) const ARGUMENT: &str = "serve-bare";

/// How long the baseline server waits before it answers a request for `/sleep`. The benchmark uses
/// such requests in place of blocking queries.
const SLEEP: Duration = Duration::from_secs(600);

/// Serves requests, and opens connections, until the process is killed.
pub(crate) fn serve(mut arguments: impl Iterator<Item = String>) -> Result<(), String> {
    let parse = |text: String| -> Result<SocketAddr, String> {
        text.parse().map_err(|_| format!("{text} is not an address"))
    };
    let to = parse(arguments.next().unwrap_or_default())?;
    let probed: Vec<SocketAddr> = arguments.map(parse).collect::<Result<_, _>>()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let serving = async {
        let listener = TcpListener::bind(to).await?;
        let _probing = probe(probed);
        answer(listener).await
    };
    let served = runtime.and_then(|runtime| runtime.block_on(serving));
    served.map_err(|cause| format!("cannot serve on {to}: {cause}"))
}

async fn answer(listener: TcpListener) -> io::Result<()> {
    // The response is about as long as Consul's response for a key with a value of 256 bytes.
    let answer = format!("[{{\"Value\":\"{}\"}}]", "x".repeat(410));
    let answer = bytes::Bytes::from(answer);
    let router = Router::new()
        .route("/sleep", get(async || tokio::time::sleep(SLEEP).await))
        .fallback(async move || ([(CONTENT_TYPE, "application/json")], answer));
    let service = TowerToHyperService::new(router);
    // The set owns the tasks of all connections. The tasks end when the set is dropped.
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let http = hyper::server::conn::http1::Builder::new();
        let connection = http.serve_connection(TokioIo::new(stream), service.clone());
        connections.spawn(connection);
        while connections.try_join_next().is_some() {}
    }
}

/// Opens one connection per interval for each health check. The connections are spread evenly over
/// the interval.
fn probe(probed: Vec<SocketAddr>) -> JoinSet<()> {
    let mut probing = JoinSet::new();
    if probed.is_empty() {
        return probing;
    }
    probing.spawn(async move {
        let mut ticks = tokio::time::interval(INTERVAL / CHECKS as u32);
        let mut connecting = JoinSet::new();
        for to in probed.into_iter().cycle() {
            ticks.tick().await;
            // Ignore an error. A failed attempt costs about as much as a successful one.
            connecting.spawn(async move { drop(TcpStream::connect(to).await) });
            while connecting.try_join_next().is_some() {}
        }
    });
    probing
}
