//! The baseline for the benchmarks: a program that does only the work that every server must do. It
//! sends a fixed response to each request, and opens the connections of health checks. It runs as a
//! separate process, so that its processor time and memory can be measured.

mod responses;

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;

use crate::measurements::checks::{CHECKS, INTERVAL};

/// First command-line argument that makes the benchmark program run as the baseline. The next
/// argument is the address to listen on. Health checks connect to the addresses after it.
pub(crate) const ARGUMENT: &str = "serve-bare";

/// Serves requests, and opens connections, until the process is killed.
pub(crate) fn serve(mut arguments: impl Iterator<Item = String>) -> Result<(), String> {
    let parse = |text: String| -> Result<SocketAddr, String> {
        text.parse().map_err(|_| format!("{text} is not an address"))
    };
    let to = parse(arguments.next().unwrap_or_default())?;
    let probed: Vec<SocketAddr> = arguments.map(parse).collect::<Result<_, _>>()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let serving = async {
        let (socket, listener) = (UdpSocket::bind(to).await?, TcpListener::bind(to).await?);
        let _probing = probe(probed);
        tokio::try_join!(answer(listener), responses::dns(socket)).map(drop)
    };
    let served = runtime.and_then(|runtime| runtime.block_on(serving));
    served.map_err(|cause| format!("cannot serve on {to}: {cause}"))
}

/// Serves HTTP/1, gRPC and ZooKeeper's protocol, which their first bytes tell apart.
async fn answer(listener: TcpListener) -> io::Result<()> {
    let router = responses::router();
    // The set owns the tasks of all connections. The tasks end when the set is dropped.
    let mut connections = JoinSet::new();
    loop {
        let ((stream, _), router) = (listener.accept().await?, router.clone());
        stream.set_nodelay(true)?;
        connections.spawn(async move {
            let mut first = [0; 3];
            stream.peek(&mut first).await?;
            match &first {
                b"PRI" => Box::pin(responses::grpc(stream)).await,
                [0, ..] => responses::zookeeper(stream).await,
                _ => responses::http(stream, router).await.map_err(io::Error::other),
            }
        });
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
