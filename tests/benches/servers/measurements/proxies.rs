//! Measures two sidecar proxies with mutual TLS between them.

use std::io;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use support::child::Processes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::load::{self, Stepper};
use crate::programs::cluster::{Cluster, Extra};
use crate::table::{Figures, Table};

/// Size of a request, and of a small response, in bytes.
const SMALL: usize = 64;
/// Size of a large response, in bytes.
const LARGE: usize = 1 << 20;

/// Starts a server and two proxies of the same program. The clients and the service are part of the
/// benchmark. Processor time is that of the proxies and the server.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (program, dir) = (bench.program, bench.dir.join("proxies"));
    let extra = Extra { settings: json!({"connect": {"enabled": true}}), ..Extra::default() };
    let cluster = Cluster::start_with(program, 1, &dir, extra).await?;
    let failed = |cause: io::Error| format!("proxies of {}: {cause}", program.kind.name());
    let (service, local) = listen().await.map_err(failed)?;
    let mut serving = JoinSet::new();
    serving.spawn(serve(service));
    let ((_, public), (_, upstream)) = tokio::try_join!(listen(), listen()).map_err(failed)?;

    let mut agent = Http::connect(cluster.address(0)).await.map_err(failed)?;
    let intention = json!({"SourceName": "web", "DestinationName": "db", "Action": "allow"});
    let intention = intention.to_string().into_bytes();
    // A new leader of Consul refuses intentions until it has converted them to config entries.
    let create = async || asked(&mut agent, "POST", "/v1/connect/intentions", &intention).await;
    load::until_ready(create).await?;

    let mut proxies = Processes::default();
    for (name, flags) in [
        ("db", format!("-listen={public} -service-addr={local} -register")),
        ("web", format!("-upstream=db:{upstream}")),
    ] {
        let mut command = Command::new(&program.path);
        command.args(["connect", "proxy", "-log-level=warn", "-service", name]);
        command.arg(format!("-http-addr={}", cluster.address(0))).args(flags.split(' '));
        proxies.start(&mut command, &dir.join(format!("{name}.log"))).map_err(failed)?;
    }
    load::until_ready(async || Caller::new(upstream, SMALL, false).step().await).await?;

    for (what, clients, bytes, keeps_connection) in [
        ("new connections", 16, SMALL, false),
        ("round trips", 16, SMALL, true),
        ("MiB", 1, LARGE, true),
        ("MiB", 4, LARGE, true),
    ] {
        let callers = (0..clients).map(|_| Caller::new(upstream, bytes, keeps_connection));
        let time = Duration::from_secs(bench.options.secs);
        let run = load::repeat(callers.collect(), time, || proxies.cpu() + cluster.cpu()).await?;
        let what = format!("{what} through two proxies c{clients}");
        table.add(what, program.kind, Figures::of(&run, None));
    }
    drop(proxies);
    cluster.stop();
    Ok(())
}

async fn listen() -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

/// Answers each request with a small response, or with a large one if its first byte is not 0.
async fn serve(listener: TcpListener) -> io::Result<()> {
    static RESPONSE: [u8; LARGE] = [0; LARGE];
    let mut connections: JoinSet<io::Result<()>> = JoinSet::new();
    loop {
        let (mut socket, _) = listener.accept().await?;
        while connections.try_join_next().is_some() {}
        connections.spawn(async move {
            socket.set_nodelay(true)?;
            let mut request = [0; SMALL];
            loop {
                socket.read_exact(&mut request).await?;
                socket.write_all(&RESPONSE[..if request[0] == 0 { SMALL } else { LARGE }]).await?;
            }
        });
    }
}

/// A client of the service.
struct Caller {
    address: SocketAddr,
    response: Vec<u8>,
    keeps_connection: bool,
    socket: Option<TcpStream>,
}

impl Caller {
    fn new(address: SocketAddr, bytes: usize, keeps_connection: bool) -> Self {
        Self { address, response: vec![0; bytes], keeps_connection, socket: None }
    }

    async fn call(&mut self) -> io::Result<()> {
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => TcpStream::connect(self.address).await?,
        };
        socket.write_all(&[u8::from(self.response.len() == LARGE); SMALL]).await?;
        socket.read_exact(&mut self.response).await?;
        self.socket = self.keeps_connection.then_some(socket);
        Ok(())
    }
}

impl Stepper for Caller {
    async fn step(&mut self) -> Result<(), String> {
        self.call().await.map_err(|cause| format!("a call through the proxies failed: {cause}"))
    }
}
