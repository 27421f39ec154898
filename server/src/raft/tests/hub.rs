//! Simulated network between the servers of one process, and functions to start such servers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::backend::{BoxFuture, ByteStream};
use model::command::{Command, KvCommandV1, KvPutV1, Outcome, RetryV1};
use model::rpc::RpcError;
use model::{LogIndex, NodeId};
use net::{Channel, NetError};
use rt::{Clock, Tasks};
use tokio_util::sync::CancellationToken;

use crate::consensus::{Consensus as _, Proposal};
use crate::raft::fault::{StartError, StorageFaultHandler};
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::replication::transport::{RaftTransport, method};
use crate::raft::storage::log::{LogLocation, ThreadMode};
use crate::raft::{LAG_BYTES_MAX, Raft, RaftConfig, RaftEnvironment};

/// Maximum duration of a test in real time.
///
/// Tests run in virtual time. If a task loops without waiting, virtual time does not advance. The
/// test's own timeouts then never expire.
const REAL_TIME_MAX: Duration = Duration::from_secs(300);

/// Reported storage failures: the id of the server and the error text of each.
pub(super) type Faults = Arc<Mutex<Vec<(NodeId, String)>>>;

/// Simulated network that connects the servers of a test.
pub(super) struct Hub {
    wires: Arc<Mutex<Wires>>,
    /// Collects the storage failures that servers report. `None` if the test expects no storage
    /// failure. Any storage failure then fails the test.
    faults: Option<Faults>,
    /// Dropping this sender stops the watchdog thread. Servers hold no copy of the sender, so it is
    /// dropped when the test ends.
    _watchdog: Option<mpsc::Sender<()>>,
}

impl Default for Hub {
    fn default() -> Self {
        Self { wires: Arc::default(), faults: None, _watchdog: Some(watchdog()) }
    }
}

impl Clone for Hub {
    fn clone(&self) -> Self {
        Self { wires: Arc::clone(&self.wires), faults: self.faults.clone(), _watchdog: None }
    }
}

/// Starts a thread that ends the process after [`REAL_TIME_MAX`], unless the returned sender is
/// dropped before that time.
fn watchdog() -> mpsc::Sender<()> {
    let (held, gone) = mpsc::channel();
    let test = std::thread::current().name().unwrap_or("a test").to_owned();
    let watch = move || {
        if gone.recv_timeout(REAL_TIME_MAX) == Err(RecvTimeoutError::Timeout) {
            #[expect(clippy::print_stderr, reason = "says why the process ends")]
            {
                eprintln!("{test} has not ended after {REAL_TIME_MAX:?} of real time: it spins");
            }
            std::process::abort();
        }
    };
    // The watchdog needs a thread of its own, because the test's thread may be stuck in a loop.
    std::thread::Builder::new().name("watchdog".to_owned()).spawn(watch).expect("a thread");
    held
}

#[derive(Default)]
struct Wires {
    servers: BTreeMap<SocketAddr, (RaftRequestHandler, CancellationToken)>,
    cut: BTreeSet<SocketAddr>,
    /// The multiplier with which a server starts, if it is not 1.
    multipliers: BTreeMap<SocketAddr, u32>,
    /// Servers that receive log entries but never acknowledge them.
    hung: BTreeSet<SocketAddr>,
    /// How long each request with log entries takes to reach a server.
    delays: BTreeMap<SocketAddr, Duration>,
    /// Number of requests that each server has received in streams of log entries.
    appends: BTreeMap<SocketAddr, usize>,
    /// Number of bytes sent in each snapshot transfer, including lost bytes.
    snapshots: Vec<u64>,
    /// A server to cut off during a snapshot transfer, as soon as this many bytes have been sent to
    /// it.
    cut_within: Option<(SocketAddr, u64)>,
}

impl Wires {
    /// Breaks all open requests and streams.
    fn break_all(&mut self) {
        for (_, broken) in self.servers.values_mut() {
            std::mem::take(broken).cancel();
        }
    }
}

impl Hub {
    fn wires(&self) -> MutexGuard<'_, Wires> {
        self.wires.lock().expect("no test panics while it holds the wires")
    }

    /// Creates a hub that records reported storage failures, for tests that expect them.
    pub(super) fn watching() -> (Self, Faults) {
        let faults = Faults::default();
        (Self { faults: Some(Arc::clone(&faults)), ..Self::default() }, faults)
    }

    /// Sets the multiplier of the timeouts with which a server starts.
    pub(super) fn set_multiplier(&self, server: SocketAddr, multiplier: u32) {
        self.wires().multipliers.insert(server, multiplier);
    }

    /// Cuts a server off from all others. Open requests and streams to the server fail.
    pub(super) fn cut(&self, server: SocketAddr) {
        let mut wires = self.wires();
        wires.cut.insert(server);
        wires.break_all();
    }

    /// Makes a server receive log entries without acknowledging any, as if its disk hung. The
    /// server still answers heartbeats.
    pub(super) fn hang(&self, server: SocketAddr) {
        let mut wires = self.wires();
        wires.hung.insert(server);
        wires.break_all();
    }

    /// Delays each further request in the stream of log entries to a server.
    pub(super) fn delay(&self, server: SocketAddr, delay: Duration) {
        self.wires().delays.insert(server, delay);
    }

    /// Returns how many requests a server has received in streams of log entries since the last
    /// call.
    pub(super) fn take_appends(&self, server: SocketAddr) -> usize {
        self.wires().appends.remove(&server).unwrap_or(0)
    }

    /// Counts and delays the requests in a stream of log entries to a server.
    fn delayed(&self, to: SocketAddr, outgoing: ByteStream) -> ByteStream {
        let hub = self.clone();
        Box::pin(outgoing.then(move |request| {
            let mut wires = hub.wires();
            *wires.appends.entry(to).or_default() += 1;
            let delay = wires.delays.get(&to).copied();
            async move {
                if let Some(delay) = delay {
                    tokio::time::sleep(delay).await;
                }
                request
            }
        }))
    }

    /// Cuts a server off during the next snapshot transfer to it, once this many bytes have been
    /// sent.
    pub(super) fn cut_within_snapshot(&self, server: SocketAddr, bytes: u64) {
        self.wires().cut_within = Some((server, bytes));
    }

    /// Returns the number of bytes sent in each snapshot transfer, including lost bytes.
    pub(super) fn snapshots(&self) -> Vec<u64> {
        self.wires().snapshots.clone()
    }

    fn note_snapshot(&self, number: usize, to: SocketAddr, bytes: usize) {
        let mut wires = self.wires();
        wires.snapshots[number] += bytes as u64;
        let sent = wires.snapshots[number];
        if wires.cut_within.is_some_and(|(server, upto)| server == to && sent >= upto) {
            wires.cut_within = None;
            drop(wires);
            self.cut(to);
        }
    }

    /// Counts the bytes of a snapshot that are sent to a server.
    fn counted(&self, to: SocketAddr, outgoing: ByteStream) -> ByteStream {
        let number = {
            let mut wires = self.wires();
            wires.snapshots.push(0);
            wires.snapshots.len() - 1
        };
        let hub = self.clone();
        Box::pin(outgoing.inspect(move |block| {
            hub.note_snapshot(number, to, block.as_ref().map_or(0, Bytes::len));
        }))
    }

    /// Reconnects a server that was cut off. A server that hung acknowledges log entries again.
    pub(super) fn heal(&self, server: SocketAddr) {
        let mut wires = self.wires();
        wires.cut.remove(&server);
        if wires.hung.remove(&server) {
            wires.break_all();
        }
    }

    /// Makes a server report this version as the highest state version that it supports.
    pub(super) fn announce(&self, server: SocketAddr, version: u32) {
        let mut wires = self.wires();
        let (inbound, _) = wires.servers.get_mut(&server).expect("it runs");
        inbound.state_version = version;
    }

    fn on_fault(&self, id: NodeId) -> StorageFaultHandler {
        let faults = self.faults.clone();
        StorageFaultHandler::new(move |what, place, _| match &faults {
            Some(faults) => {
                faults.lock().expect("not poisoned").push((id, format!("{place}: {what}")));
            }
            None => panic!("{place}: {what}"),
        })
    }

    fn way(
        &self,
        from: SocketAddr,
        to: SocketAddr,
    ) -> Result<(RaftRequestHandler, CancellationToken), NetError> {
        let wires = self.wires();
        let refused = || NetError::Connect {
            address: to,
            cause: Arc::new(io::Error::from(io::ErrorKind::ConnectionRefused)),
        };
        if wires.cut.contains(&from) || wires.cut.contains(&to) {
            return Err(refused());
        }
        wires.servers.get(&to).cloned().ok_or_else(refused)
    }
}

struct Wire {
    hub: Hub,
    from: SocketAddr,
}

impl RaftTransport for Wire {
    fn call(
        &self,
        to: SocketAddr,
        _channel: Channel,
        method: u16,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        let way = self.hub.way(self.from, to);
        Box::pin(async move {
            let (inbound, broken) = way?;
            tokio::select! {
                biased;
                () = broken.cancelled() => Err(NetError::Closed(to)),
                answer = tokio::time::timeout(timeout, inbound.call(method, body)) => {
                    answer.unwrap_or(Err(NetError::Timeout(to)))
                }
            }
        })
    }

    fn stream(
        &self,
        to: SocketAddr,
        _channel: Channel,
        number: u16,
        first: Bytes,
        outgoing: ByteStream,
        _timeout: Duration,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        let (way, hub) = (self.hub.way(self.from, to), self.hub.clone());
        Box::pin(async move {
            let (inbound, broken) = way?;
            let outgoing = match number {
                method::SNAPSHOT => hub.counted(to, outgoing),
                _ => hub.delayed(to, outgoing),
            };
            let outgoing = Box::pin(outgoing.take_until(broken.clone().cancelled_owned()));
            let answers: ByteStream = match number {
                method::APPEND_STREAM if hub.wires().hung.contains(&to) => {
                    // Keep the stream of requests open without reading it, so that the sender
                    // notices no error.
                    Box::pin(stream::once(async move {
                        let _unread = outgoing;
                        std::future::pending().await
                    }))
                }
                method::APPEND_STREAM => inbound.append_stream(outgoing),
                _ => inbound.snapshot(first, outgoing),
            };
            let until = broken.clone().cancelled_owned();
            let end = stream::once(async move {
                broken.is_cancelled().then(|| Err(RpcError::Broken("cut".to_owned())))
            });
            let answers: ByteStream =
                Box::pin(answers.take_until(until).chain(end.filter_map(std::future::ready)));
            Ok(answers)
        })
    }
}

/// A server of a test.
pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) address: SocketAddr,
    pub(super) directory: Option<tempfile::TempDir>,
    pub(super) raft: Arc<Raft>,
    hub: Hub,
}

pub(super) fn node_id(number: u8) -> NodeId {
    NodeId([number; 16])
}

pub(super) fn address(number: u8) -> SocketAddr {
    ([127, 0, 0, number], 8300).into()
}

/// Returns the settings of a server.
pub(super) fn config(number: u8, address: SocketAddr, data_dir: &std::path::Path) -> RaftConfig {
    RaftConfig {
        node_id: node_id(number),
        boot_id: NodeId(rt::Rng::from_os().bytes16()),
        id_is_new: false,
        node_name: format!("node{number}").into(),
        advertise: address,
        data_dir: Some(data_dir.to_owned()),
        multiplier: 1,
        write_timeout: Duration::from_secs(7),
        snapshot_threshold: rt::Tunable::new(50_000),
        trailing_logs: rt::Tunable::new(20_000),
        lag_bytes_max: rt::Tunable::new(LAG_BYTES_MAX),
        disk_reserve: 0,
    }
}

impl Server {
    /// Starts a server on a fresh directory.
    pub(super) async fn start(hub: &Hub, number: u8) -> Self {
        let directory = tempfile::tempdir().expect("temporary directory");
        Self::start_at(hub, number, address(number), directory).await
    }

    /// Starts a server with the data in a directory.
    pub(super) async fn start_at(
        hub: &Hub,
        number: u8,
        address: SocketAddr,
        directory: tempfile::TempDir,
    ) -> Self {
        let started = Self::try_start_at(hub, number, address, directory).await;
        started.unwrap_or_else(|refused| panic!("{refused}"))
    }

    /// Like [`Self::start_at`], but returns the error if the server does not start.
    pub(super) async fn try_start_at(
        hub: &Hub,
        number: u8,
        address: SocketAddr,
        directory: tempfile::TempDir,
    ) -> Result<Self, StartError> {
        let multiplier = hub.wires().multipliers.get(&address).copied().unwrap_or(1);
        let config = RaftConfig { multiplier, ..config(number, address, directory.path()) };
        let parts = RaftEnvironment {
            transport: Arc::new(Wire { hub: hub.clone(), from: address }),
            disk: LogLocation::Directory(directory.path().to_owned()),
            stepping: ThreadMode::Inline,
            on_fault: hub.on_fault(node_id(number)),
        };
        let raft = Raft::assemble(config, parts, Clock::system(), &Tasks::new()).await?;
        let inbound = raft.0.inbound.clone();
        hub.wires().servers.insert(address, (inbound, CancellationToken::new()));
        let (id, directory, hub) = (node_id(number), Some(directory), hub.clone());
        Ok(Self { id, address, directory, raft, hub })
    }

    /// Stops the server as a crash would. Returns a copy of its directory from that moment.
    pub(super) async fn crash(mut self) -> tempfile::TempDir {
        let copy = tempfile::tempdir().expect("temporary directory");
        let directory = self.directory.take().expect("it has a directory");
        copy_tree(directory.path(), copy.path());
        if let Some((_, broken)) = self.hub.wires().servers.remove(&self.address) {
            broken.cancel();
        }
        self.raft.shutdown().await;
        copy
    }

    pub(super) async fn set(&self, key: &str, value: &str) -> Result<LogIndex, RpcError> {
        self.set_retried(key, value, None).await.map(|(index, _)| index)
    }

    pub(super) async fn set_retried(
        &self,
        key: &str,
        value: &str,
        retry: Option<RetryV1>,
    ) -> Result<(LogIndex, Outcome), RpcError> {
        let put = KvPutV1 { key: key.to_owned().into(), value: value.to_owned().into(), flags: 0 };
        let proposal = Proposal {
            namespace: "default".into(),
            retry,
            actor: "".into(),
            reason: "".into(),
            command: Command::KvV1(KvCommandV1::Set(put)),
        };
        self.raft.propose(proposal).await
    }

    pub(super) fn get(&self, key: &str) -> Option<String> {
        let entry = self.raft.state().kv("default", key.as_bytes())?;
        Some(String::from_utf8_lossy(&entry.value).into_owned())
    }
}

pub(super) fn copy_tree(from: &std::path::Path, to: &std::path::Path) {
    for item in std::fs::read_dir(from).expect("directory") {
        let item = item.expect("item");
        let target = to.join(item.file_name());
        if item.file_type().expect("type").is_dir() {
            std::fs::create_dir(&target).expect("made");
            copy_tree(&item.path(), &target);
        } else {
            std::fs::copy(item.path(), &target).expect("copied");
        }
    }
}

/// Waits until a condition is true, in virtual time.
pub(super) async fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let wait = async {
        loop {
            if let Some(value) = condition() {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.unwrap_or_else(|_| panic!("{what}"))
}

/// Waits until a leader has a quorum. Returns the position of the leader in `servers`.
pub(super) async fn leader(servers: &[Server]) -> usize {
    let leading = || {
        let leads = |server: &Server| {
            let known = server.raft.leadership().get();
            known.is_leader && server.raft.0.core.is_leader()
        };
        let mut leaders: Vec<(u64, usize)> = servers
            .iter()
            .enumerate()
            .filter(|(_, server)| leads(server))
            .map(|(at, server)| (server.raft.leadership().get().term, at))
            .collect();
        leaders.sort_unstable();
        leaders.pop().map(|(_, at)| at)
    };
    until("a leader", leading).await
}

/// Starts servers that form one cluster.
pub(super) async fn cluster(hub: &Hub, count: u8) -> Vec<Server> {
    let mut servers = Vec::new();
    for number in 1..=count {
        servers.push(Server::start(hub, number).await);
    }
    let voters = (1..=count)
        .map(|number| (node_id(number), format!("node{number}").into(), address(number)))
        .collect();
    assert!(servers.iter().all(|server| server.raft.is_uninitialized()));
    servers[0].raft.initialize(voters).await.expect("initialised");
    servers
}
