//! Tests with real connections on loopback, threads and real time.

use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::command::{Command, KvCommandV1, KvPutV1};
use model::{Name, NodeId};
use net::{Channel, Identity, Limits, NodeRole, Pool};
use rt::{Clock, Rng, Tasks};
use tls::RpcTls;
use tokio::net::TcpListener;

use crate::consensus::{Consensus as _, Proposal};
use crate::raft::encoding::{
    AddressedRequestV1, SnapshotAnswerV1, SnapshotOpenV1, message, read_message,
};
use crate::raft::membership::peer_stats;
use crate::raft::replication::transport::method;
use crate::raft::{LAG_BYTES_MAX, Raft, RaftConfig, StartError, metrics};

async fn start(
    number: u8,
    listener: TcpListener,
    data_dir: Option<&tempfile::TempDir>,
    tasks: &Tasks,
) -> Arc<Raft> {
    start_with_pool(number, listener, data_dir, tasks).await.0
}

async fn start_with_pool(
    number: u8,
    listener: TcpListener,
    data_dir: Option<&tempfile::TempDir>,
    tasks: &Tasks,
) -> (Arc<Raft>, Pool) {
    let advertise = listener.local_addr().expect("bound");
    let identity = Identity {
        node_id: NodeId([number; 16]),
        role: NodeRole::Server,
        datacenter: "dc1".to_owned(),
        state_version: model::command::STATE_VERSION,
    };
    let (clock, rng) = (Clock::system(), Rng::from_seed(number.into()));
    // On a busy machine, connecting may take longer than the default limit of 2 s.
    let limits = Limits { connect_timeout: Duration::from_secs(60), ..Limits::default() };
    let pool =
        Pool::new(identity.clone(), limits.clone(), RpcTls::off(), clock.clone(), rng, tasks);
    let config = RaftConfig {
        node_id: identity.node_id,
        id_is_new: true,
        boot_id: NodeId(rt::Rng::from_os().bytes16()),
        node_name: format!("node{number}").into(),
        advertise,
        data_dir: data_dir.map(|directory| directory.path().to_owned()),
        multiplier: 2,
        write_timeout: Duration::from_secs(7),
        snapshot_threshold: rt::Tunable::new(50_000),
        trailing_logs: rt::Tunable::new(20_000),
        lag_bytes_max: rt::Tunable::new(LAG_BYTES_MAX),
        disk_reserve: 0,
    };
    let starting = async {
        loop {
            match Raft::start(config.clone(), pool.clone(), clock.clone(), tasks).await {
                // The previous log was just closed. Its writer thread releases the file a moment
                // later.
                Err(StartError::InUse { .. }) => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                started => return started.expect("starts"),
            }
        }
    };
    let started = tokio::time::timeout(Duration::from_secs(60), starting).await;
    let raft = started.expect("the file is free in time");
    let handler = raft.handler();
    let (serving, connections) = (tasks.clone(), limits.connection_limit());
    tasks.spawn("listener", async move {
        net::serve(listener, identity, handler, limits, connections, RpcTls::off(), &serving).await;
    });
    (raft, pool)
}

/// Creates a cluster of these servers. Retries, because this fails if another server does not
/// answer within 2 s.
async fn create_cluster(raft: &Raft, voters: Vec<(NodeId, Name, SocketAddr)>) {
    let creating = async {
        while raft.initialize(voters.clone()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), creating).await.expect("initialised");
}

fn tick() -> Proposal {
    Proposal {
        namespace: "default".into(),
        retry: None,
        actor: "".into(),
        reason: "".into(),
        command: Command::TickV1,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_servers_agree_over_sockets() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let tasks = Tasks::new();
    let mut listeners = Vec::new();
    for _ in 0..3 {
        let any: SocketAddr = ([127, 0, 0, 1], 0).into();
        listeners.push(TcpListener::bind(any).await.expect("a free port"));
    }
    let mut voters = Vec::new();
    for (listener, number) in listeners.iter().zip(1_u8..) {
        let at = listener.local_addr().expect("bound");
        voters.push((NodeId([number; 16]), format!("node{number}").into(), at));
    }
    let mut servers = Vec::new();
    for (listener, number) in listeners.into_iter().zip(1_u8..) {
        // The first server keeps its log on disk and writes it on a separate thread. The others
        // keep their logs in memory.
        let on_disk = (number == 1).then_some(&directory);
        servers.push(start(number, listener, on_disk, &tasks).await);
    }
    create_cluster(&servers[0], voters).await;
    let agree = async {
        let mut written = 0;
        while written < 50 {
            for server in &servers {
                if server.propose(tick()).await.is_ok() {
                    written += 1;
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let at = loop {
            let mut indexes = Vec::new();
            for server in &servers {
                indexes.push(server.read_index().await);
            }
            if let Some(index) = indexes.into_iter().find_map(Result::ok) {
                break index;
            }
        };
        for server in &servers {
            while server.applied(at).await.is_err() {}
        }
        // The leader may have added entries of its own since then, for example to raise the version
        // of the state. Not all servers apply them at the same moment.
        while servers.iter().any(|server| server.state().hash() != servers[0].state().hash()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), agree).await.expect("they agree in time");
    for server in &servers {
        server.shutdown().await;
    }
    tasks.stop_and_wait(Duration::from_secs(10)).await;
}

/// Transfers the beginning of a snapshot as the leader would, and stops after this many bytes.
/// Returns how many bytes the receiver already had from earlier transfers.
async fn send_in_part(from: &Raft, to: (NodeId, SocketAddr), bytes: u64) -> u64 {
    let stored = from.0.inbound.snapshots.current().expect("a snapshot");
    let vote = metrics::look(&from.0.core, |metrics| metrics.vote);
    let request = SnapshotOpenV1 {
        vote: (&vote).into(),
        meta: (&stored.meta).into(),
        bytes: stored.bytes(),
        outline: stored.outline().expect("read"),
    };
    let open = message(&AddressedRequestV1 { to: to.0, request });
    let mut part = Vec::new();
    stored.read().expect("open").take(bytes).read_to_end(&mut part).expect("read");
    let parts: Vec<_> = part.chunks(100_000).map(|part| Ok(Bytes::copy_from_slice(part))).collect();
    let outgoing = stream::iter(parts).chain(stream::pending());
    let limit = Duration::from_secs(60);
    let (channel, number) = (Channel::Snapshot, method::SNAPSHOT);
    let opening = from.0.transport.stream(to.1, channel, number, open, outgoing.boxed(), limit);
    let mut answers = opening.await.expect("accepted");
    let answer = answers.next().await.expect("an answer").expect("no error");
    let SnapshotAnswerV1::Held(held) = read_message(&answer).expect("an answer") else {
        panic!("it was installed")
    };
    // Wait long enough for most of the bytes to arrive. The exact amount does not matter.
    let _ = tokio::time::timeout(Duration::from_millis(500), answers.next()).await;
    held
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_snapshot_transfer_resumes_over_sockets() {
    let (one, two) = (tempfile::tempdir().expect("made"), tempfile::tempdir().expect("made"));
    let tasks = Tasks::new();
    let any: SocketAddr = ([127, 0, 0, 1], 0).into();
    let first = TcpListener::bind(any).await.expect("a free port");
    let second = TcpListener::bind(any).await.expect("a free port");
    let (first_at, to) = (
        first.local_addr().expect("bound"),
        (NodeId([2; 16]), second.local_addr().expect("bound")),
    );
    let first = start(1, first, Some(&one), &tasks).await;
    let second = start(2, second, Some(&two), &tasks).await;
    first.initialize(vec![(NodeId([1; 16]), "node1".into(), first_at)]).await.expect("ok");
    let done = async {
        for number in 0..12 {
            let (key, value) = (format!("k{number}").into(), vec![number; 400_000].into());
            let put = KvCommandV1::Set(KvPutV1 { key, value, flags: 0 });
            let proposal = || Proposal { command: Command::KvV1(put.clone()), ..tick() };
            while first.propose(proposal()).await.is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        first.0.core.trigger().snapshot().await.expect("running");
        let upto = loop {
            let snapshot = metrics::look(&first.0.core, |metrics| metrics.snapshot);
            if let Some(id) = snapshot {
                break id.index;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        first.0.core.trigger().purge_log(upto).await.expect("running");
        while first.0.log.bounds().last_purged_log_id.is_none() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // Each transfer continues after the bytes that the receiver has kept. This works only once
        // the receiver has noticed the end of the previous transfer.
        assert_eq!(send_in_part(&first, to, 3_000_000).await, 0);
        while send_in_part(&first, to, 0).await == 0 {
            send_in_part(&first, to, 3_000_000).await;
        }
        // At first, the server is not added, because it has just heard from a leader. Retry until
        // that contact is long enough ago.
        while first.add_server(to.0, "node2".into(), to.1).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        while second.state().hash() != first.state().hash() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // Only a snapshot makes the new server purge its log, and it does so after installing it.
        while second.0.log.bounds().last_purged_log_id.is_none() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), done).await.expect("in time, by snapshot");
    let left = std::fs::read_dir(two.path().join("raft/snapshots")).expect("a directory");
    let left: Vec<_> = left.map(|item| item.expect("item").file_name()).collect();
    assert_eq!(left.len(), 1, "{left:?}");
    for server in [first, second] {
        server.shutdown().await;
    }
    tasks.stop_and_wait(Duration::from_secs(10)).await;
}

/// Binds an address that was in use a moment ago. Retries until the address is free.
async fn bind_again(at: SocketAddr) -> TcpListener {
    let bound = async {
        loop {
            match TcpListener::bind(at).await {
                Ok(listener) => return listener,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), bound).await.expect("free again")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_does_not_count_as_the_former_one_at_its_address() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let (tasks, lost) = (Tasks::new(), Tasks::new());
    let mut voters = Vec::new();
    let mut listeners = Vec::new();
    for number in 1..=2_u8 {
        // Each server has its own IP address. No other test can therefore take the port of a server
        // that was stopped.
        let own: SocketAddr = ([127, 78, 0, number], 0).into();
        let listener = TcpListener::bind(own).await.expect("a free port");
        let at = listener.local_addr().expect("bound");
        voters.push((NodeId([number; 16]), format!("node{number}").into(), at));
        listeners.push(listener);
    }
    let (first_at, second_at) = (voters[0].2, voters[1].2);
    let second = listeners.pop().expect("two");
    let first = start(1, listeners.pop().expect("two"), Some(&directory), &lost).await;
    let second = start(2, second, None, &lost).await;
    create_cluster(&first, voters).await;
    let written = async {
        while first.propose(tick()).await.is_err() && second.propose(tick()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), written).await.expect("they agree in time");
    // Both servers stop. The second one loses its data, and another server starts at its address.
    first.shutdown().await;
    second.shutdown().await;
    drop((first, second));
    lost.stop_and_wait(Duration::from_secs(10)).await;
    let third = start(3, bind_again(second_at).await, None, &tasks).await;
    let first = start(1, bind_again(first_at).await, Some(&directory), &tasks).await;
    let reached = async {
        let asked = || peer_stats::ask(&*first.0.transport, second_at);
        while !matches!(asked().await, Ok(stats) if stats.id == NodeId([3; 16])) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), reached).await.expect("the first asks it");
    // The third server now has the address of the second one, and would vote for the first one. But
    // only the vote of the second server counts, so there is no majority.
    let wait = tokio::time::Instant::now() + Duration::from_secs(5);
    while tokio::time::Instant::now() < wait {
        assert!(!first.leadership().get().is_leader);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for raft in [first, third] {
        raft.shutdown().await;
    }
    tasks.stop_and_wait(Duration::from_secs(10)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_servers_connect_to_each_other_in_advance() {
    let tasks = Tasks::new();
    let (mut servers, mut voters) = (Vec::new(), Vec::new());
    for number in 1..=3_u8 {
        let any: SocketAddr = ([127, 0, 0, 1], 0).into();
        let listener = TcpListener::bind(any).await.expect("a free port");
        let at = listener.local_addr().expect("bound");
        voters.push((NodeId([number; 16]), format!("node{number}").into(), at));
        servers.push((at, start_with_pool(number, listener, None, &tasks).await));
    }
    create_cluster(&servers[0].1.0, voters).await;
    let missing = || {
        let pairs = servers.iter().flat_map(|from| servers.iter().map(move |to| (from, to)));
        let others = pairs.filter(|((from, _), (to, _))| from != to);
        let each = others.flat_map(|((_, (_, pool)), (to, _))| {
            let channels = [Channel::RaftControl, Channel::RaftLog, Channel::Rpc];
            channels.map(|channel| pool.connected(*to, channel))
        });
        each.filter(|connected| !connected).count()
    };
    let all = async {
        while missing() > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), all).await.expect("connected in time");
    for (_, (raft, _)) in servers {
        raft.shutdown().await;
    }
    tasks.stop_and_wait(Duration::from_secs(10)).await;
}
