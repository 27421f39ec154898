//! Test doubles for Raft, gossip and the other servers. The state machine is the real one.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
pub(crate) use fake_gossip::FakeMembership;
use futures_util::{StreamExt as _, stream};
use model::backend::{BoxFuture, ByteStream};
use model::command::{Command, EnvelopeV1, Outcome};
use model::gossip::members::{Member, MemberState};
use model::row::AutopilotV1;
use model::rpc::{RaftServer, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, Name, NodeId};
use rt::{Clock, Rng, Tasks};
use state::{State, WatchRegistry};
use tokio_util::sync::CancellationToken;

use super::{Endpoint, EndpointParts, Federation};
use crate::config::{BootstrapMode, Config};
use crate::consensus::{Consensus, Leadership, PeerStats, Proposal, StagedState};
use crate::datacenters::Datacenters;
use crate::leader::LeaderState;
use crate::peers::{Peers, ServerInfo, ServerInfoRequest, ServerStatus};
use crate::watched::{ValueReceiver, ValueSender};

pub(crate) const US: NodeId = NodeId([1; 16]);

pub(crate) fn address(n: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, n], 8300))
}

pub(crate) fn config() -> Config {
    Config {
        node_id: US,
        node_id_is_new: true,
        node_name: "n1".into(),
        datacenter: "dc1".into(),
        rpc_bind: SocketAddr::from(([127, 0, 0, 1], 0)),
        rpc_advertise: address(1),
        data_dir: None,
        bootstrap: BootstrapMode::Alone,
        raft_multiplier: 1,
        raft_snapshot_threshold: rt::Tunable::new(50_000),
        raft_trailing_logs: rt::Tunable::new(20_000),
        disk_reserve_bytes: 0,
        rpc_hold_timeout: Duration::from_secs(7),
        client_limits: Default::default(),
        rpc_handshake_timeout: Duration::from_secs(5),
        session_ttl_min: Duration::from_secs(10),
        session_grace_period: Duration::from_secs(8),
        kv_value_bytes_max: 1_024,
        protection_threshold: Default::default(),
        leave_drain_time: Duration::from_secs(5),
        reconnect_timeout: Duration::from_secs(72 * 3_600),
        non_voter: false,
        autopilot: AutopilotV1::default(),
        connect: None,
        snapshot_schedule: None,
        undo: Default::default(),
        agent_facts: Default::default(),
        znode_services: Vec::new(),
        grpc_port: None,
        acl: crate::config::AclConfig::default(),
        config_entries: crate::config::ConfigEntrySource::default(),
        tls: tls::RpcTls::off(),
        peer_policy: Default::default(),
        audit: None,
        master_keys: Default::default(),
    }
}

/// Returns a log entry's content with this command, in the default namespace and at time 0.
pub(crate) fn envelope(command: Command) -> EnvelopeV1 {
    EnvelopeV1 {
        namespace: "default".into(),
        retry: None,
        actor: Name::default(),
        reason: Name::default(),
        cluster_time_ms: 0,
        wall_ms: 0,
        command,
    }
}

/// Raft with a single server that applies proposals immediately.
pub(crate) struct FakeConsensus {
    state: Mutex<Arc<State>>,
    registry: Arc<WatchRegistry>,
    leadership: ValueSender<Leadership>,
    pub(crate) proposals: Mutex<Vec<Proposal>>,
    pub(crate) confirmations: AtomicU64,
    pub(crate) ready: AtomicBool,
    pub(crate) lags: ValueSender<bool>,
    /// Duration of a leadership confirmation in milliseconds.
    pub(crate) confirm_ms: AtomicU64,
    pub(crate) is_sole_leader: AtomicBool,
    /// The cluster time of an entry is its index plus this many milliseconds.
    pub(crate) elapsed_ms: AtomicU64,
    /// Errors that the next proposals and removals of servers return. The last error in the list is
    /// used first. The flag says whether a proposal is applied in spite of the error. When the list
    /// is empty, they succeed.
    pub(crate) faults: Mutex<Vec<(bool, RpcError)>>,
    /// Committed entries that are not applied yet, as on a new leader. Confirming the lease applies
    /// them.
    pub(crate) unapplied: Mutex<Vec<Proposal>>,
    /// Entries that get into the log just before the next proposal.
    pub(crate) overtaking: Mutex<Vec<Proposal>>,
    pub(crate) servers: Mutex<Vec<RaftServer>>,
    pub(crate) peer_stats: ValueSender<Arc<PeerStats>>,
    pub(crate) epoch: ValueSender<u64>,
}

impl FakeConsensus {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            registry: Arc::default(),
            leadership: ValueSender::default(),
            proposals: Mutex::default(),
            confirmations: AtomicU64::new(0),
            ready: AtomicBool::new(true),
            lags: ValueSender::default(),
            confirm_ms: AtomicU64::new(0),
            is_sole_leader: AtomicBool::new(false),
            elapsed_ms: AtomicU64::new(0),
            faults: Mutex::default(),
            unapplied: Mutex::default(),
            overtaking: Mutex::default(),
            servers: Mutex::new(vec![raft_server(1, true)]),
            peer_stats: ValueSender::default(),
            epoch: ValueSender::new(0),
        })
    }

    /// Starts a new term with this leader.
    pub(crate) fn lead(&self, leader: Option<u8>) {
        self.leadership.modify(|now| {
            *now = Leadership {
                term: now.term + 1,
                leader: leader.map(|n| (NodeId([n; 16]), address(n))),
                is_leader: leader == Some(1),
            };
        });
    }

    /// Applies a command without proposing it, as a follower does.
    pub(crate) fn apply(&self, proposal: Proposal) -> (LogIndex, Outcome) {
        let Proposal { namespace, retry, actor, reason, command } = proposal;
        let mut guard = self.state.lock().expect("no panic");
        let mut state = State::clone(&guard);
        // Index 1 is the entry that Raft itself writes first.
        let index = LogIndex(state.applied().0.max(1) + 1);
        let envelope = EnvelopeV1 {
            namespace,
            retry,
            actor,
            reason,
            cluster_time_ms: index.0 + self.elapsed_ms.load(Ordering::Relaxed),
            wall_ms: 0,
            command,
        };
        let mut done = state::apply(&mut state, &[(index, envelope)]);
        let (outcome, changes) = done.pop().expect("one entry");
        *guard = Arc::new(state);
        drop(guard);
        self.registry.wake(&changes);
        (index, outcome)
    }

    pub(crate) fn proposed(&self) -> usize {
        self.proposals.lock().expect("no panic").len()
    }

    fn is_leader(&self) -> bool {
        self.leadership.get().is_leader
    }
}

fn ready<T: Send + 'static>(value: T) -> BoxFuture<'static, T> {
    Box::pin(std::future::ready(value))
}

impl Consensus for FakeConsensus {
    fn state(&self) -> Arc<State> {
        Arc::clone(&self.state.lock().expect("no panic"))
    }

    fn registry(&self) -> &Arc<WatchRegistry> {
        &self.registry
    }

    fn leadership(&self) -> ValueReceiver<Leadership> {
        self.leadership.watch()
    }

    fn lags(&self) -> ValueReceiver<bool> {
        self.lags.watch()
    }

    fn last_contact_ms(&self) -> Option<u64> {
        self.ready.load(Ordering::SeqCst).then_some(0)
    }

    fn propose(
        &self,
        proposal: Proposal,
    ) -> BoxFuture<'static, Result<(LogIndex, Outcome), RpcError>> {
        if !self.is_leader() {
            return ready(Err(RpcError::NoLeader));
        }
        self.proposals.lock().expect("no panic").push(proposal.clone());
        for earlier in std::mem::take(&mut *self.overtaking.lock().expect("no panic")) {
            self.apply(earlier);
        }
        let fault = self.faults.lock().expect("no panic").pop();
        match fault {
            Some((applied, error)) => {
                if applied {
                    self.apply(proposal);
                }
                ready(Err(error))
            }
            None => ready(Ok(self.apply(proposal))),
        }
    }

    fn is_sole_leader(&self) -> bool {
        self.is_sole_leader.load(Ordering::SeqCst)
    }

    fn confirm_lease(&self) -> BoxFuture<'static, Result<(), RpcError>> {
        self.confirmations.fetch_add(1, Ordering::SeqCst);
        let unapplied = std::mem::take(&mut *self.unapplied.lock().expect("no panic"));
        for proposal in unapplied {
            self.apply(proposal);
        }
        let answer = if self.is_leader() { Ok(()) } else { Err(RpcError::NoLeader) };
        let pause = Duration::from_millis(self.confirm_ms.load(Ordering::SeqCst));
        Box::pin(async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            answer
        })
    }

    fn read_index(&self) -> BoxFuture<'static, Result<LogIndex, RpcError>> {
        self.confirmations.fetch_add(1, Ordering::SeqCst);
        let applied = self.state().applied();
        ready(if self.is_leader() { Ok(applied) } else { Err(RpcError::NoLeader) })
    }

    fn applied(&self, index: LogIndex) -> BoxFuture<'static, Result<(), RpcError>> {
        ready(if self.state().applied() >= index { Ok(()) } else { Err(RpcError::NotReady) })
    }

    fn last_position(&self) -> LogIndex {
        LogIndex::ZERO
    }

    fn ready(&self) -> bool {
        self.ready.load(Ordering::SeqCst)
    }

    fn configuration(&self) -> (u64, Vec<RaftServer>) {
        (1, self.servers.lock().expect("no panic").clone())
    }

    fn peer_stats(&self) -> ValueReceiver<Arc<PeerStats>> {
        self.peer_stats.watch()
    }

    fn add_server(
        &self,
        id: NodeId,
        _node: Name,
        address: SocketAddr,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        let mut servers = self.servers.lock().expect("no panic");
        match servers.iter_mut().find(|server| server.id == id) {
            Some(server) => server.address = address.to_string().into(),
            None => servers.push(raft_server(id.0[0], false)),
        }
        ready(Ok(()))
    }

    fn promote(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>> {
        let mut servers = self.servers.lock().expect("no panic");
        servers.iter_mut().filter(|server| server.id == id).for_each(|server| server.voter = true);
        ready(Ok(()))
    }

    fn demote(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>> {
        let mut servers = self.servers.lock().expect("no panic");
        servers.iter_mut().filter(|server| server.id == id).for_each(|server| server.voter = false);
        ready(Ok(()))
    }

    fn remove_server(&self, id: NodeId) -> BoxFuture<'static, Result<(), RpcError>> {
        if let Some((_, error)) = self.faults.lock().expect("no panic").pop() {
            return ready(Err(error));
        }
        self.servers.lock().expect("no panic").retain(|server| server.id != id);
        ready(Ok(()))
    }

    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<(), RpcError>> {
        self.lead(Some(to.map_or(2, |id| id.0[0])));
        ready(Ok(()))
    }

    fn is_uninitialized(&self) -> bool {
        self.state().applied() == LogIndex::ZERO
    }

    fn initialize(
        &self,
        _voters: Vec<(NodeId, Name, SocketAddr)>,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        self.lead(Some(1));
        ready(Ok(()))
    }

    fn epoch(&self) -> ValueReceiver<u64> {
        self.epoch.watch()
    }

    fn archive_of(&self, _: &State, _datacenter: &str) -> Result<ByteStream, RpcError> {
        Ok(Box::pin(stream::iter([Ok(Bytes::from_static(b"archive"))])))
    }

    fn read_archive(&self, _: ByteStream) -> BoxFuture<'static, Result<State, RpcError>> {
        Box::pin(async { Err(RpcError::Protocol("no archive".to_owned())) })
    }

    fn restore_state(
        &self,
        _: StagedState,
    ) -> BoxFuture<'static, Result<(LogIndex, Outcome), RpcError>> {
        Box::pin(async { Err(RpcError::NoLeader) })
    }

    fn restore(
        &self,
        mut archive: ByteStream,
        _: Name,
    ) -> BoxFuture<'static, Result<LogIndex, RpcError>> {
        let epoch = self.epoch.clone();
        Box::pin(async move {
            let mut all = Vec::new();
            while let Some(part) = archive.next().await {
                all.extend_from_slice(&part?);
            }
            if all != b"archive" {
                return Err(RpcError::Protocol("no archive".to_owned()));
            }
            epoch.modify(|epoch| *epoch += 1);
            Ok(LogIndex(77))
        })
    }

    fn stats(&self) -> Vec<(String, String)> {
        vec![("state".into(), "Leader".into())]
    }
}

/// Returns the entry of server `n<n>` in the Raft configuration.
pub(crate) fn raft_server(n: u8, voter: bool) -> RaftServer {
    RaftServer {
        id: NodeId([n; 16]),
        node: format!("n{n}").into(),
        address: address(n).to_string().into(),
        leader: false,
        voter,
        last_index: 0,
    }
}

/// Returns the gossip member `n<n>` of datacenter `dc1`. `tags` override the default tags.
pub(crate) fn member(
    n: u8,
    state: MemberState,
    server: bool,
    tags: &[(&str, &str)],
) -> Arc<Member> {
    let role = if server { "consul" } else { "node" };
    let usual = [("role", role), ("dc", "dc1"), ("build", "1.21.4:abc")];
    let port = server.then_some(("port", "8300"));
    let all = usual.into_iter().chain(port).chain(tags.iter().copied());
    Arc::new(Member {
        id: NodeId([n; 16]),
        generation: 1,
        name: format!("n{n}").into(),
        address: SocketAddr::from(([127, 0, 0, n], 8301)),
        tags: all.map(|(key, value)| (key.into(), value.into())).collect(),
        state,
    })
}

type AnswerFn = dyn Fn(SocketAddr, Request) -> BoxFuture<'static, RpcResult> + Send + Sync;

/// The other servers, simulated by a function.
pub(crate) struct FakePeers {
    pub(crate) asked: Mutex<Vec<(SocketAddr, Request)>>,
    answer: Box<AnswerFn>,
    pub(crate) read_index: AtomicU64,
    /// Error that the leader returns instead of a read index.
    pub(crate) read_index_error: Mutex<Option<RpcError>>,
    /// Addresses of servers that refuse connections.
    pub(crate) down: Mutex<Vec<SocketAddr>>,
    /// Addresses of servers whose machines do not respond to an attempt to connect.
    pub(crate) unresponsive: Mutex<Vec<SocketAddr>>,
}

impl FakePeers {
    pub(crate) fn new(
        answer: impl Fn(SocketAddr, Request) -> BoxFuture<'static, RpcResult> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            asked: Mutex::default(),
            answer: Box::new(answer),
            read_index: AtomicU64::new(0),
            read_index_error: Mutex::default(),
            down: Mutex::default(),
            unresponsive: Mutex::default(),
        })
    }

    pub(crate) fn silent() -> Arc<Self> {
        Self::new(|_, _| Box::pin(std::future::pending()))
    }
}

impl Peers for FakePeers {
    fn report_deaf(
        &self,
        leader: SocketAddr,
        _: NodeId,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        self.connect(leader, net::DEAF_REPORT_EVERY)
    }

    fn connect(
        &self,
        server: SocketAddr,
        limit: Duration,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        if self.unresponsive.lock().expect("no panic").contains(&server) {
            return Box::pin(async move {
                tokio::time::sleep(limit).await;
                Err(RpcError::Broken("timed out".into()))
            });
        }
        let down = self.down.lock().expect("no panic").contains(&server);
        ready(if down { Err(RpcError::Broken("refused".into())) } else { Ok(()) })
    }

    fn ask(
        &self,
        server: SocketAddr,
        request: Request,
        limit: Duration,
    ) -> BoxFuture<'static, RpcResult> {
        self.asked.lock().expect("no panic").push((server, request.clone()));
        let answer = (self.answer)(server, request);
        Box::pin(async move {
            let late = || Err(RpcError::Broken("too late".into()));
            tokio::time::timeout(limit, answer).await.unwrap_or_else(|_| late())
        })
    }

    fn exchange(
        &self,
        server: SocketAddr,
        request: Request,
        body: ByteStream,
        limit: Duration,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        let asked = self.ask(server, request, limit);
        // The function that produces the reply does not read the request's body, so send the body
        // back.
        Box::pin(async move { Ok((asked.await?, body)) })
    }

    fn read_index(
        &self,
        _leader: SocketAddr,
        _mode: model::rpc::Consistency,
    ) -> BoxFuture<'static, Result<LogIndex, RpcError>> {
        let error = self.read_index_error.lock().expect("no panic").clone();
        ready(error.map_or_else(|| Ok(LogIndex(self.read_index.load(Ordering::SeqCst))), Err))
    }

    fn info(
        &self,
        _server: SocketAddr,
        _question: ServerInfoRequest,
    ) -> BoxFuture<'static, Result<ServerInfo, RpcError>> {
        ready(Err(RpcError::NoLeader))
    }

    fn relay(
        &self,
        server: SocketAddr,
        request: Request,
        limit: Duration,
    ) -> BoxFuture<'static, RpcResult> {
        self.ask(server, request, limit)
    }

    fn status(&self, _server: SocketAddr, _limit: Duration) -> BoxFuture<'static, ServerStatus> {
        ready(ServerStatus::Silent)
    }
}

/// Creates access to the datacenters that the fake gossip knows. Requests go to the fake servers.
pub(crate) fn datacenters(
    config: Arc<Config>,
    gossip: Arc<FakeMembership>,
    peers: Arc<FakePeers>,
) -> Arc<dyn Datacenters> {
    Arc::new(Federation::new(config, gossip, peers, Clock::system()))
}

/// Creates access to the other datacenters for a server that knows none.
pub(crate) fn no_datacenters() -> Arc<dyn Datacenters> {
    datacenters(Arc::new(config()), FakeMembership::new(Vec::new()), FakePeers::silent())
}

/// An endpoint with test doubles.
pub(crate) struct TestEndpoint {
    pub(crate) consensus: Arc<FakeConsensus>,
    pub(crate) peers: Arc<FakePeers>,
    pub(crate) gossip: Arc<FakeMembership>,
    pub(crate) duties: Arc<LeaderState>,
    pub(crate) endpoint: Arc<Endpoint>,
}

impl TestEndpoint {
    pub(crate) fn new(peers: Arc<FakePeers>) -> Self {
        Self::with(config(), peers)
    }

    pub(crate) fn with(config: Config, peers: Arc<FakePeers>) -> Self {
        let consensus = FakeConsensus::new();
        let gossip = FakeMembership::new(vec![member(1, MemberState::Alive, true, &[])]);
        let duties = Arc::new(LeaderState::default());
        let config = Arc::new(config);
        let endpoint = Endpoint::new(EndpointParts {
            config: config.clone(),
            consensus: consensus.clone(),
            gossip: gossip.clone(),
            peers: peers.clone(),
            search: Arc::default(),
            datacenters: datacenters(config, gossip.clone(), peers.clone()),
            duties: duties.clone(),
            clock: Clock::system(),
            rng: Rng::from_seed(7),
            stop: CancellationToken::new(),
            tasks: Tasks::new(),
        });
        Tasks::new().spawn("parked reads", Arc::clone(&endpoint).wake_all_on_leadership_loss());
        Self { consensus, peers, gossip, duties, endpoint }
    }

    /// Creates the endpoint of a leader.
    pub(crate) fn leading() -> Self {
        let stage = Self::new(FakePeers::silent());
        stage.consensus.lead(Some(1));
        stage
    }
}

/// Catalog objects with default values.
pub(crate) mod rows {
    use model::NodeId;
    use model::row::{CheckV1, NodeV1, ServiceV1, Status, WeightsV1};

    pub(crate) fn node(name: &str, n: u8) -> NodeV1 {
        NodeV1 {
            name: name.into(),
            id: Some(NodeId([n; 16])),
            address: format!("127.0.0.{n}").into(),
            tagged_addresses: None,
            meta: None,
            locality: None,
            ..NodeV1::default()
        }
    }

    pub(crate) fn service(node: &str, id: &str, name: &str) -> ServiceV1 {
        ServiceV1 {
            node: node.into(),
            id: id.into(),
            name: name.into(),
            kind: "".into(),
            tags: Vec::new(),
            address: "".into(),
            port: 80,
            socket_path: "".into(),
            tagged_addresses: Default::default(),
            meta: None,
            weights: WeightsV1::default(),
            enable_tag_override: false,
            proxy_json: None,
            connect_native: false,
            locality: None,
            ..ServiceV1::default()
        }
    }

    pub(crate) fn check(node: &str, id: &str, service_id: &str) -> CheckV1 {
        CheckV1 {
            node: node.into(),
            id: id.into(),
            name: id.into(),
            status: Status::Passing,
            notes: "".into(),
            output: "".into(),
            service_id: service_id.into(),
            service_name: "".into(),
            service_tags: Vec::new(),
            kind: "".into(),
            interval: "".into(),
            timeout: "".into(),
            exposed_port: 0,
            definition_json: None,
            ..CheckV1::default()
        }
    }
}
