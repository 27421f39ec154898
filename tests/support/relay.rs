//! A TCP relay in front of a server's RPC port, which makes the link long or faulty without root.
//!
//! The server advertises the relay's address, and binds its gossip there. So all RPC connections to the
//! server pass the relay, while gossip is not disturbed.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

const RPC_PORT: u16 = 8300;
/// Maximum size of a *chunk*, which is the result of one read.
const CHUNK_BYTES_MAX: usize = 64 * 1_024;
/// Maximum number of chunks in flight in one direction. Beyond it, the relay stops reading.
const CHUNKS_MAX: usize = 1_024;

/// The bytes that have passed in both directions. `None` while nothing is recorded.
type Recording = Arc<Mutex<Option<Vec<u8>>>>;

/// A running relay. Its port and its connections are closed on drop.
#[derive(Debug)]
pub struct Relay {
    /// Size of the largest chunk that passes.
    size_limit: watch::Sender<usize>,
    recording: Recording,
}

impl Relay {
    /// Listens on the IP address `advertised` for the server that is bound to `bound`.
    pub fn start(advertised: &str, bound: &str, round_trip: Duration) -> Self {
        let listener = std::net::TcpListener::bind((advertised, RPC_PORT)).expect("a free port");
        listener.set_nonblocking(true).expect("an option");

        let size_limit = watch::Sender::new(CHUNK_BYTES_MAX);
        let recording = Recording::default();
        let link = Link {
            target: bound.to_owned(),
            round_trip,
            size_limit: size_limit.subscribe(),
            recording: Arc::clone(&recording),
        };
        // The thread ends when the sender is dropped.
        drop(crate::thread(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(link.serve(listener));
        }));

        Self { size_limit, recording }
    }

    /// Returns all bytes that pass while `work` runs.
    pub fn record(&self, work: impl FnOnce()) -> Vec<u8> {
        *self.recording.lock().expect("no panic") = Some(Vec::new());
        work();
        self.recording.lock().expect("no panic").take().unwrap_or_default()
    }

    /// Stalls each connection at its first chunk of more than this size, as a wrong MTU does.
    pub fn stall_above(&self, bytes: usize) {
        self.size_limit.send_replace(bytes);
    }

    /// Stalls all connections, and closes none.
    pub fn stall_all(&self) {
        self.stall_above(0);
    }

    /// Lets the stalled connections continue.
    pub fn repair(&self) {
        self.stall_above(CHUNK_BYTES_MAX);
    }
}

/// The way from the relay's port to its server.
#[derive(Clone)]
struct Link {
    target: String,
    round_trip: Duration,
    size_limit: watch::Receiver<usize>,
    recording: Recording,
}

impl Link {
    async fn serve(mut self, listener: std::net::TcpListener) {
        let listener = TcpListener::from_std(listener).expect("a listener");
        let mut connections = JoinSet::new();

        loop {
            tokio::select! {
                Ok((caller, _)) = listener.accept() => {
                    connections.spawn(self.clone().connect(caller));
                }
                Some(_) = connections.join_next() => {}
                changed = self.size_limit.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn connect(self, mut caller: TcpStream) -> io::Result<()> {
        // On a real link, the handshake of TCP takes a round trip too.
        sleep(self.round_trip).await;
        let mut server = TcpStream::connect((self.target.as_str(), RPC_PORT)).await?;
        caller.set_nodelay(true)?;
        server.set_nodelay(true)?;

        let (from_caller, to_caller) = caller.split();
        let (from_server, to_server) = server.split();
        tokio::try_join!(self.copy(from_caller, to_server), self.copy(from_server, to_caller))?;
        Ok(())
    }

    /// Copies one direction. Reading goes on while earlier chunks wait, so their delays do not add up.
    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let (sender, mut in_flight) = mpsc::channel(CHUNKS_MAX);
        let mut size_limit = self.size_limit.clone();

        let reading = async move {
            let mut buffer = vec![0; CHUNK_BYTES_MAX];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                if let Some(recorded) = &mut *self.recording.lock().expect("no panic") {
                    recorded.extend_from_slice(&buffer[..length]);
                }
                let arrival = Instant::now() + self.round_trip / 2;
                sender
                    .send((arrival, buffer[..length].to_vec()))
                    .await
                    .map_err(io::Error::other)?;
            }
            Ok(())
        };
        let writing = async {
            while let Some((arrival, chunk)) = in_flight.recv().await {
                sleep_until(arrival).await;
                size_limit
                    .wait_for(|limit| chunk.len() <= *limit)
                    .await
                    .map_err(io::Error::other)?;
                to.write_all(&chunk).await?;
            }
            to.shutdown().await
        };

        tokio::try_join!(reading, writing).map(drop)
    }
}
